//! The listeners' Prometheus metrics.

use prometheus_client::encoding::EncodeLabelSet;

use ringmaster_telemetry::{Counter, Family, Gauge};

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
pub struct ListenerLabels {
    pub(super) listener: &'static str,
}

/// `what` is the kind of client, or the reason why a connection was closed.
#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
pub struct ConnectionLabels {
    pub(super) listener: &'static str,
    pub(super) what: &'static str,
}

/// The metrics of all listeners of a process. Clones share the counters.
#[derive(Clone, Debug, Default)]
pub struct ListenerMetrics {
    pub(super) open: Family<ConnectionLabels, Gauge>,
    pub(super) cut: Family<ConnectionLabels, Counter>,
    pub(super) refused: Family<ListenerLabels, Counter>,
}

pub(crate) type MetricNameAndHelp = (&'static str, &'static str);

impl ListenerMetrics {
    #[doc(hidden)]
    pub const OPEN: MetricNameAndHelp = ("ringmaster_connections", "Open connections, by listener and type of client");
    #[doc(hidden)]
    pub const CUT: MetricNameAndHelp = (
        "ringmaster_connections_cut_total",
        "Connections closed because of a timeout or to free a connection slot, by reason",
    );
    #[doc(hidden)]
    pub const REFUSED: MetricNameAndHelp = (
        "ringmaster_connections_refused_total",
        "Connections refused because cluster members and users held every connection slot",
    );

    #[doc(hidden)]
    pub fn open(&self) -> Family<ConnectionLabels, Gauge> {
        self.open.clone()
    }

    #[doc(hidden)]
    pub fn cut(&self) -> Family<ConnectionLabels, Counter> {
        self.cut.clone()
    }

    #[doc(hidden)]
    pub fn refused(&self) -> Family<ListenerLabels, Counter> {
        self.refused.clone()
    }
}

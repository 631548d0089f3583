//! The listeners' Prometheus metrics.

use prometheus_client::encoding::EncodeLabelSet;

use ringmaster_telemetry::{Counter, Family, Gauge};

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
pub struct At {
    pub(super) listener: &'static str,
}

/// `what` is the kind of client, or the reason why a connection was closed.
#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
pub struct Of {
    pub(super) listener: &'static str,
    pub(super) what: &'static str,
}

/// The metrics of all listeners of a process. Clones share the counters.
#[derive(Clone, Debug, Default)]
pub struct Counts {
    pub(super) open: Family<Of, Gauge>,
    pub(super) cut: Family<Of, Counter>,
    pub(super) refused: Family<At, Counter>,
}

pub(crate) type Named = (&'static str, &'static str);

impl Counts {
    #[doc(hidden)]
    pub const OPEN: Named = ("ringmaster_connections", "Open connections, by listener and type of client");
    #[doc(hidden)]
    pub const CUT: Named = (
        "ringmaster_connections_cut_total",
        "Connections closed because of a timeout or to free a connection slot, by reason",
    );
    #[doc(hidden)]
    pub const REFUSED: Named = (
        "ringmaster_connections_refused_total",
        "Connections refused because cluster members and users held every connection slot",
    );

    #[doc(hidden)]
    pub fn open(&self) -> Family<Of, Gauge> {
        self.open.clone()
    }

    #[doc(hidden)]
    pub fn cut(&self) -> Family<Of, Counter> {
        self.cut.clone()
    }

    #[doc(hidden)]
    pub fn refused(&self) -> Family<At, Counter> {
        self.refused.clone()
    }
}

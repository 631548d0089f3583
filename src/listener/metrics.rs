//! What listeners tell Prometheus.

use prometheus_client::encoding::EncodeLabelSet;

use ringmaster_telemetry::{Counter, Family, Gauge};

/// One listener.
#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
pub struct At {
    pub(super) listener: &'static str,
}

/// What became of a connection, or of whom it is.
#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
pub struct Of {
    pub(super) listener: &'static str,
    pub(super) what: &'static str,
}

/// Counts of all listeners of a process. A clone counts into the same.
#[derive(Clone, Debug, Default)]
pub struct Counts {
    pub(super) open: Family<Of, Gauge>,
    pub(super) cut: Family<Of, Counter>,
    pub(super) refused: Family<At, Counter>,
}

/// A name, and what it says.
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

//! The configuration of client TLS and of the metrics listener.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};

use serde::Deserialize;

use super::{DirectoryConfig, FileServerConfig, values};

/// The default metrics port is this far above the main port, or below it if no higher port is available.
const METRICS_PORT_OFFSET: u16 = 100;

/// The certificate that a directory node presents to clients, and its key.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct TlsSection {
    #[serde(default, deserialize_with = "values::optional_path")]
    pub(super) certificate: Option<PathBuf>,
    #[serde(default, deserialize_with = "values::optional_path")]
    pub(super) key: Option<PathBuf>,
}

impl DirectoryConfig {
    /// The certificate and key files for clients; `None` for plain HTTP.
    pub fn tls(&self) -> Option<(&Path, &Path)> {
        Some((self.tls.certificate.as_deref()?, self.tls.key.as_deref()?))
    }
}

/// The address and token of the metrics listener.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct MetricsSection {
    #[serde(default)]
    listen: Option<SocketAddr>,
    #[serde(default, deserialize_with = "values::optional_path")]
    token_file: Option<PathBuf>,
}

impl MetricsSection {
    /// `taken` are the process's other listen addresses, the main one first.
    fn listen(&self, taken: &[SocketAddr]) -> SocketAddr {
        let port = taken.first().map_or(0, SocketAddr::port);
        let is_free = |port: &u16| taken.iter().all(|taken| taken.port() != *port);
        let default_port =
            (1..=3).filter_map(|hundreds| port.checked_add(hundreds * METRICS_PORT_OFFSET)).find(is_free);
        let default_port = default_port.unwrap_or_else(|| port.saturating_sub(METRICS_PORT_OFFSET));
        self.listen.unwrap_or_else(|| SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), default_port))
    }
}

macro_rules! watched {
    ($config:ident, $($section:ident . $listen:ident),+) => {
        impl $config {
            /// The listen address for metrics.
            pub fn metrics_listen(&self) -> SocketAddr {
                self.metrics.listen(&[$(self.$section.$listen),+])
            }

            /// The file with the bearer token for metrics.
            pub fn metrics_token_file(&self) -> Option<&Path> {
                self.metrics.token_file.as_deref()
            }
        }
    };
}

watched!(DirectoryConfig, node.listen, node.peer_listen);
watched!(FileServerConfig, server.listen);

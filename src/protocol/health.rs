//! The response of a file server's `/healthz`, by which directory nodes check that they have reached the expected
//! server.

use serde::{Deserialize, Serialize};

use ringmaster_types::{ClusterId, Epoch, ServerId};

/// The largest response that is read, in bytes. Any program may be listening at the address.
pub const MAX_HEALTH_BYTES: usize = 4096;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FileServerHealth {
    pub status: String,
    /// The server's advertised URL.
    pub url: String,
    /// `None` before the first admission to a cluster.
    pub cluster_id: Option<ClusterId>,
    pub server_id: Option<ServerId>,
    /// `None` until this process has been admitted.
    pub epoch: Option<Epoch>,
}

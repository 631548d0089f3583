//! Authenticates a calling file server by the key in its certificate.

use crate::error::{ApiError, ApiResult};
use crate::node::SharedNode;
use ringmaster_domain::{PublicKey, ReadStore, ServerUuid, query};
use ringmaster_protocol::problem::Code;

/// A calling file server. Every call checks that its key is registered.
pub struct FileServerCaller {
    pub(super) node: SharedNode,
    uuid: ServerUuid,
    key: PublicKey,
    /// The server's `server.machine` setting, which names its host; empty if it sent none.
    pub(super) machine: String,
    /// The path of its data directory, if it sent one.
    pub(super) disk: Option<String>,
    /// The clients' load in percent, if it sent one.
    pub(super) load: Option<u8>,
}

impl FileServerCaller {
    pub const fn new(node: SharedNode, uuid: ServerUuid, key: PublicKey) -> Self {
        Self { node, uuid, key, machine: String::new(), disk: None, load: None }
    }

    #[must_use]
    pub fn on_machine(self, machine: String) -> Self {
        Self { machine, ..self }
    }

    #[must_use]
    pub fn on_disk(self, disk: Option<String>) -> Self {
        Self { disk, ..self }
    }

    #[must_use]
    pub fn under_load(self, load: Option<u8>) -> Self {
        Self { load, ..self }
    }

    /// Checks that the caller is the server `claimed_uuid` and that its key is registered. Removing the server or
    /// replacing its key revokes access at once.
    pub(super) async fn authenticate(&self, claimed_uuid: ServerUuid) -> ApiResult<()> {
        if claimed_uuid != self.uuid {
            let detail = format!(
                "the certificate belongs to the file server with UUID {}, but the request is for {claimed_uuid}: each \
                 file server needs its own data directory",
                self.uuid
            );
            return Err(ApiError::new(Code::Forbidden, detail));
        }
        let (uuid, handle) = (self.uuid, self.node.handle());
        let read_key = move |store: &dyn ReadStore| query::member_key(store, uuid);
        // The local state may lack a server that has just joined, so fall back to a linearizable read.
        if handle.read_local(read_key).await? == Some(self.key) || handle.read(read_key).await? == Some(self.key) {
            return Ok(());
        }
        Err(ApiError::new(
            Code::Forbidden,
            format!(
                "the key of this file server is not registered with the cluster. Its data directory may hold the only \
                 copies of some files, so keep it. To readmit it with its data after a removal, or after the index was \
                 recovered, restored or rolled back, run `ringmaster join-token --replace {uuid}`, put the token in \
                 `cluster.join_token_file` and restart the server. If the directory nodes started without their index \
                 (is a disk not mounted?), see docs/operate/recovery.md. If the server was removed or replaced and its \
                 copies are not needed, move its data directory aside and give it a new join token"
            ),
        ))
    }
}

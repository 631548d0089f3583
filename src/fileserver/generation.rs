//! Keeps this file server with one generation of its cluster.
//!
//! Every message from a directory node passes [`GenerationGuard::check`], whether it is a request or a response. A
//! newer generation is written to disk before the message takes effect. An older generation is refused, and so is a
//! rival one, which has the same number but comes from a different recovery.

use std::sync::{Arc, Weak};

use http::HeaderMap;
use parking_lot::{Mutex, RwLock};

use super::identity::{FileServerIdentity, lock_identity};
use super::store::BlobStore;
use super::transfer::blocking;
use crate::hooks::FileServerRarePath;
use ringmaster_protocol::generation::GenerationStamp;
use ringmaster_types::{ClusterId, Generation, GenerationRelation};

pub(super) struct GenerationGuard {
    /// Weak, so that a lingering connection does not keep the data directory locked.
    identity: Weak<Mutex<FileServerIdentity>>,
    store: Arc<BlobStore>,
    /// A cache of the stored cluster id and generation, which requests can read without waiting for a disk write.
    own: RwLock<GenerationStamp>,
}

impl GenerationGuard {
    pub(super) fn new(identity: &Arc<Mutex<FileServerIdentity>>, store: Arc<BlobStore>) -> Arc<Self> {
        let own = RwLock::new(lock_identity(identity).stamp());
        Arc::new(Self { identity: Arc::downgrade(identity), store, own })
    }

    pub(super) fn own(&self) -> GenerationStamp {
        *self.own.read()
    }

    /// Records the cluster that has admitted this server.
    pub(super) fn bind(&self, cluster_id: ClusterId) {
        self.own.write().cluster_id = Some(cluster_id);
    }

    /// Checks the headers of a message from a directory node, and adopts the node's generation if it is newer. Messages
    /// from another cluster pass, because the checks of the cluster id refuse them with a better explanation.
    ///
    /// # Errors
    /// A sentence that says why the message must be ignored.
    pub(super) async fn check(self: &Arc<Self>, headers: &HeaderMap) -> Result<(), String> {
        let theirs = GenerationStamp::read(|name| headers.get(name).map(|value| value.as_bytes()))?.unwrap_or_default();
        let own = self.own();
        if theirs.is_foreign_to(own) {
            return Ok(());
        }
        let (theirs, mut own) = (theirs.generation, own.generation);
        if theirs.relative_to(own) == GenerationRelation::Newer {
            let this = Arc::clone(self);
            let adopted = blocking(move || this.adopt(theirs)).await.unwrap_or_else(|error| Err(error.into()));
            own = adopted.map_err(|error| format!("cannot store generation {theirs}: {error:#}"))?;
        }
        if theirs == own {
            return Ok(());
        }
        Err(format!(
            "the directory node has generation {theirs}, but a recovery has moved this file server to generation \
             {own}: stop that node, and list the recovered nodes in the file server's `cluster.directory` \
             (docs/operate/recovery.md)"
        ))
    }

    /// Returns the generation that this server has afterwards. Of two rivals that arrive together, the first one wins.
    fn adopt(&self, newer: Generation) -> anyhow::Result<Generation> {
        let identity = self.identity.upgrade().ok_or_else(|| anyhow::anyhow!("the file server is stopping"))?;
        self.store.retry_with_reserve(|| {
            let mut identity = lock_identity(&identity);
            if newer.relative_to(identity.stamp().generation) == GenerationRelation::Newer {
                identity.enter_generation(newer)?;
                self.own.write().generation = newer;
                FileServerRarePath::GenerationAdopted.reached();
                tracing::warn!(generation = %newer, "the cluster was recovered: earlier directory nodes are refused");
            }
            Ok(identity.stamp().generation)
        })
    }
}

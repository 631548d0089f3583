//! Calls between directory nodes about the cluster secret.

use std::fmt;
use std::sync::Arc;

use anyhow::anyhow;
use serde::{Deserialize, Serialize};

use super::ClusterSecrets;
use ringmaster_domain::SecretId;
use ringmaster_platform::task;
use ringmaster_protocol::key_ring::KeyRing;
use ringmaster_protocol::secret::ClusterSecret;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum SecretsCall {
    /// Asks for the ids of the keys that the node trusts.
    Tell,
    /// The leader of `term` instructs the node to store and use these keys.
    Take { keys: TransferredKeys, term: u64 },
    /// Asks for the node's secret keys, which are returned in `given`.
    Give,
    /// Checks that the node can write its secret file.
    Try,
    /// Asks the leader for the conditions that the rotation is waiting for.
    Progress,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct SecretsReply {
    /// The ids of the trusted keys, the active key first.
    names: Vec<u64>,
    given: Option<TransferredKeys>,
    pub(crate) waits_for: Vec<String>,
    pub(crate) fault: Option<String>,
}

/// Secret keys in transit between authenticated directory nodes. `Debug` hides them from logs.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct TransferredKeys(Vec<String>);

impl fmt::Debug for TransferredKeys {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} keys", self.0.len())
    }
}

impl TransferredKeys {
    pub(crate) fn new(ring: &KeyRing) -> Self {
        Self(ring.keys().iter().map(ClusterSecret::text).collect())
    }

    /// # Errors
    /// When the keys do not form a valid ring.
    pub(super) fn to_ring(&self) -> anyhow::Result<KeyRing> {
        KeyRing::new(self.0.iter().map(|text| ClusterSecret::parse(text)).collect::<anyhow::Result<_>>()?, Vec::new())
    }
}

impl SecretsReply {
    pub(crate) fn key_ids(&self) -> Vec<SecretId> {
        self.names.iter().copied().map(SecretId).collect()
    }

    /// The keys in the reply, if it has any.
    pub(crate) fn key_ring(&self) -> Option<KeyRing> {
        self.given.as_ref()?.to_ring().ok()
    }
}

impl ClusterSecrets {
    /// Handles a call from another directory node.
    pub(crate) async fn handle_call(self: Arc<Self>, call: SecretsCall, current_term: u64) -> SecretsReply {
        let handler = task::spawn_blocking(move || {
            let (mut given, mut waits_for) = (None, Vec::new());
            let result = match call {
                SecretsCall::Tell => Ok(()),
                // A delayed call from a former leader could restore a retired key.
                SecretsCall::Take { term, .. } if term < current_term => Err(anyhow!("another node is now the leader")),
                SecretsCall::Take { keys, .. } => keys.to_ring().and_then(|ring| self.write(ring)),
                SecretsCall::Try => self.check_writable(),
                SecretsCall::Give => {
                    given = Some(TransferredKeys::new(&self.current().ring));
                    Ok(())
                }
                SecretsCall::Progress => {
                    waits_for = self.rotation_blockers();
                    Ok(())
                }
            };
            let fault = result.err().map(|error| format!("{error:#}")).or_else(|| self.file_error());
            let names = self.current().ring.ids().into_iter().map(|id| id.0).collect();
            SecretsReply { names, given, waits_for, fault }
        });
        let stopping_reply = |error: tokio::task::JoinError| SecretsReply {
            fault: Some(format!("the node is stopping: {error}")),
            ..Default::default()
        };
        handler.await.unwrap_or_else(stopping_reply)
    }
}

//! Calls between directory nodes about the cluster secret.

use std::fmt;
use std::sync::Arc;

use anyhow::anyhow;
use serde::{Deserialize, Serialize};

use super::Secrets;
use ringmaster_domain::SecretId;
use ringmaster_platform::task;
use ringmaster_protocol::key_ring::KeyRing;
use ringmaster_protocol::secret::ClusterSecret;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum SecretsCall {
    /// Asks for the ids of the keys that the node trusts.
    Tell,
    /// The leader of `term` instructs the node to store and use these keys.
    Take { keys: Passed, term: u64 },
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
    given: Option<Passed>,
    pub(crate) waits_for: Vec<String>,
    pub(crate) fault: Option<String>,
}

/// Secret keys in transit between authenticated directory nodes. `Debug` hides them from logs.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Passed(Vec<String>);

impl fmt::Debug for Passed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} keys", self.0.len())
    }
}

impl Passed {
    pub(crate) fn new(ring: &KeyRing) -> Self {
        Self(ring.keys().iter().map(ClusterSecret::text).collect())
    }

    /// # Errors
    /// When the keys do not form a valid ring.
    pub(super) fn read(&self) -> anyhow::Result<KeyRing> {
        KeyRing::new(self.0.iter().map(|text| ClusterSecret::parse(text)).collect::<anyhow::Result<_>>()?, Vec::new())
    }
}

impl SecretsReply {
    pub(crate) fn names(&self) -> Vec<SecretId> {
        self.names.iter().copied().map(SecretId).collect()
    }

    /// The keys in the reply, if it has any.
    pub(crate) fn given(&self) -> Option<KeyRing> {
        self.given.as_ref()?.read().ok()
    }
}

impl Secrets {
    /// Handles a call from another directory node.
    pub(crate) async fn answer(self: Arc<Self>, call: SecretsCall, now: u64) -> SecretsReply {
        let answering = task::spawn_blocking(move || {
            let (mut given, mut waits_for) = (None, Vec::new());
            let done = match call {
                SecretsCall::Tell => Ok(()),
                // A delayed call from a former leader could restore a retired key.
                SecretsCall::Take { term, .. } if term < now => Err(anyhow!("another node is now the leader")),
                SecretsCall::Take { keys, .. } => keys.read().and_then(|ring| self.write(ring)),
                SecretsCall::Try => self.check_writable(),
                SecretsCall::Give => {
                    given = Some(Passed::new(&self.kept().ring));
                    Ok(())
                }
                SecretsCall::Progress => {
                    waits_for = self.waits_for();
                    Ok(())
                }
            };
            let fault = done.err().map(|error| format!("{error:#}")).or_else(|| self.fault());
            let names = self.kept().ring.ids().into_iter().map(|id| id.0).collect();
            SecretsReply { names, given, waits_for, fault }
        });
        let broke = |error: tokio::task::JoinError| SecretsReply {
            fault: Some(format!("the node is stopping: {error}")),
            ..Default::default()
        };
        answering.await.unwrap_or_else(broke)
    }
}

//! Keeps a node's secrets in step with its secret file and the replicated state, and rotates the cluster secret on
//! request. Users' credentials derive from the *data key*, which the index stores wrapped (encrypted) with the cluster
//! secret.
//!
//! ```text
//! each second: reload the secret file; unwrap the stored data key
//!              if this node leads: wrap the data key with the active key; advance the secret rotation
//! ```

mod steps;

use std::time::Duration;

use anyhow::Context as _;

pub(crate) use self::steps::call_all;
use self::steps::propose;
use super::secrets::SecretsCall;
use crate::membership::peers::{PeerCall, PeerReply, call_leader};
use crate::node::SharedNode;
use ringmaster_domain::rows::WrappedKey;
use ringmaster_domain::{UserId, command, query};
use ringmaster_platform::task;
use ringmaster_protocol::sealed::{unwrap, wrap};
use ringmaster_protocol::secret::ClusterSecret;

const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// The polling interval during a rotation.
const ROTATION_POLL_INTERVAL: Duration = Duration::from_millis(250);
/// The polling interval while this node lacks the data key.
const DATA_KEY_POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Unwraps the data key of an existing cluster, so that the first requests are not rejected.
pub(crate) async fn load_at_startup(node: &SharedNode) {
    if let Ok(wrapped) = node.handle().read_local(|store| query::data_key(store)).await {
        node.secrets.load_data_key(wrapped.as_ref());
    }
}

/// Runs until the node is dropped.
pub(crate) async fn run(node: SharedNode) {
    let mut is_rotating = false;
    while !node.is_stopping() {
        let has_data_key = node.secrets.require_data_key().is_ok();
        let pause = match (has_data_key, is_rotating) {
            (false, _) => DATA_KEY_POLL_INTERVAL,
            (true, true) => ROTATION_POLL_INTERVAL,
            (true, false) => POLL_INTERVAL,
        };
        tokio::time::sleep(pause).await;
        let secrets = node.secrets.clone();
        let reload = task::spawn_blocking(move || {
            secrets.reload();
            secrets.renew_certificate();
        });
        // This fails only during shutdown.
        if reload.await.is_err() {
            return;
        }
        match round(&node).await {
            Ok(rotating) => is_rotating = rotating,
            Err(error) => tracing::debug!(error = format!("{error:#}"), "cannot check the cluster secrets; retrying"),
        }
    }
}

/// Returns whether a rotation is in progress.
async fn round(node: &SharedNode) -> anyhow::Result<bool> {
    let read = |store: &dyn ringmaster_domain::ReadStore| Ok((query::data_key(store)?, query::rotation(store)?));
    let (wrapped, rotation) = node.handle().read_local(read).await?;
    node.secrets.load_data_key(wrapped.as_ref());
    let is_rotating = rotation.is_some() || node.secrets.current().ring.keys().len() > 1;
    let status = node.handle().status();
    let waits_for = if status.leader == Some(status.node_id) {
        // A new leader's file may be one step behind the rotation; `step` brings it forward again.
        let in_use = node.secrets.current().ring.first().id();
        let is_behind =
            rotation.zip(wrapped.as_ref()).is_some_and(|(rotation, key)| rotation.forbids_wrapping(key, in_use));
        if !is_behind {
            rewrap_data_key(node, wrapped.as_ref()).await?;
        }
        steps::step(node, status.term, rotation, wrapped.map(|wrapped| wrapped.by)).await?
    } else if is_rotating {
        match call_leader(node.handle(), &PeerCall::Secrets(SecretsCall::Progress)).await {
            // The leader's blockers are meaningful here only if it has the same keys.
            Ok(PeerReply::Secrets(reply)) if reply.key_ids() != node.secrets.current().ring.ids() => {
                vec!["the leader: its secret file has different keys, or a different order".to_owned()]
            }
            Ok(PeerReply::Secrets(reply)) => reply.waits_for,
            _ => vec!["a leader".to_owned()],
        }
    } else {
        Vec::new()
    };
    node.secrets.set_rotation_blockers(waits_for);
    Ok(is_rotating)
}

/// Wraps the data key with the active secret. Generates a new data key if there is none, or its secret was stolen.
async fn rewrap_data_key(node: &SharedNode, wrapped: Option<&WrappedKey>) -> anyhow::Result<()> {
    let current = node.secrets.current();
    let secret = current.ring.first();
    let data_key = match wrapped {
        Some(wrapped) if wrapped.by == secret.id() => return Ok(()),
        Some(wrapped) if current.ring.is_stolen(wrapped.by) => {
            revoke_credentials(node).await?;
            None
        }
        Some(wrapped) => Some(unwrap(&current.ring, wrapped).with_context(|| {
            format!("the data key is wrapped by the cluster secret {}, which this node does not have", wrapped.by)
        })?),
        None => None,
    };
    let data_key = data_key.unwrap_or_else(|| ClusterSecret::from_bytes(node.clock.random()));
    let next = wrap(secret, &data_key, node.clock.random());
    propose(node, command::WrapKey { before: wrapped.cloned(), next: next.clone() }.into()).await?;
    node.secrets.load_data_key(Some(&next));
    tracing::info!(secret = %next.by, "the data key is now wrapped by the active cluster secret");
    Ok(())
}

/// A stolen secret exposes the data key and every credential derived from it. No user is served until this finishes,
/// because no node has a data key meanwhile.
async fn revoke_credentials(node: &SharedNode) -> anyhow::Result<()> {
    tracing::warn!(
        "the cluster secret is marked as stolen: revoking all sessions, access keys, links, one-time codes and \
         invitations"
    );
    let mut from = UserId(0);
    loop {
        let users = node.handle().read(move |store| query::users_from(store, from)).await?;
        let last = users.last().copied();
        propose(node, command::EndCredentials { users }.into()).await?;
        match last {
            Some(last) => from = UserId(last.0.saturating_add(1)),
            None => return Ok(()),
        }
    }
}

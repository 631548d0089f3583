//! The leader's steps in a rotation of the cluster secret.
//!
//! ```text
//! keys of all nodes:   old        old, new        new, old        new
//! ```
//!
//! A *key ring* is a node's list of trusted secrets, the active one first. Each secret has its own CA. The leader sends
//! its ring to all directory nodes over mutually authenticated connections, and they write it to their secret files. It
//! takes the next step only when all have the ring, and all file servers trust its CAs and hold a certificate from the
//! active CA. Only the new key's id is replicated, so a new leader resumes from its own file. If that file is one step
//! behind, all nodes go back one step, which is safe because the rings of adjacent steps trust each other.

use std::time::Duration;

use anyhow::bail;
use futures_util::future::join_all;

use crate::membership::peers::{PeerCall, PeerReply, call_node};
use crate::node::SharedNode;
use crate::security::secrets::{SecretsCall, SecretsReply, TransferredKeys};
use ringmaster_domain::rows::{SecretRotation, ServerState};
use ringmaster_domain::{Command, NodeId, SecretId, command, query};
use ringmaster_platform::task;
use ringmaster_protocol::key_ring::{KeyRing, MAX_KEYS};
use ringmaster_protocol::secret::ClusterSecret;

/// The reason for waiting that is reported until the data key, from which users' credentials derive, has been wrapped
/// with the new secret.
const DATA_KEY: &str = "the data key";
/// The timeout of a call to another node. It allows for a slow write of the secret file.
const PEER_TIMEOUT: Duration = Duration::from_secs(5);

/// Takes the next step if possible, and otherwise returns the blockers. Without a `rotation` the keys are managed
/// manually, and this only reports the members whose keys differ.
pub(super) async fn step(
    node: &SharedNode,
    term: u64,
    rotation: Option<SecretRotation>,
    wrapped_by: Option<SecretId>,
) -> anyhow::Result<Vec<String>> {
    let current = node.secrets.current();
    let Some(rotation) = rotation else {
        if current.ring.keys().len() == 1 {
            return Ok(Vec::new());
        }
        let mut blockers = lagging_members(node, &current.ring, None).await?;
        if wrapped_by != Some(current.ring.first().id()) {
            blockers.push(DATA_KEY.to_owned());
        }
        return Ok(blockers);
    };
    let Some(to) = rotation.to.filter(|to| current.ring.find(*to).is_some()) else {
        return recover_or_generate_key(node, rotation).await;
    };
    let blockers = lagging_members(node, &current.ring, Some(term)).await?;
    if !blockers.is_empty() {
        return Ok(blockers);
    }
    match next_ring(&current.ring, to)? {
        // The old key must stay while it wraps the data key.
        Some(ring) if ring.keys().len() == 1 && wrapped_by != Some(to) => Ok(vec![DATA_KEY.to_owned()]),
        Some(ring) => {
            write(node, ring).await?;
            Ok(Vec::new())
        }
        None => {
            propose(node, command::FollowRotation { before: rotation, next: None }.into()).await?;
            tracing::info!(
                secret = %to,
                "the cluster secret was rotated, and the previous secret is no longer trusted"
            );
            Ok(Vec::new())
        }
    }
}

/// The key ring of the next step; `None` after the last.
fn next_ring(ring: &KeyRing, to: SecretId) -> anyhow::Result<Option<KeyRing>> {
    let (new, old): (Vec<_>, Vec<_>) = ring.keys().iter().cloned().partition(|key| key.id() == to);
    if ring.first().id() != to {
        return KeyRing::new(new.into_iter().chain(old).collect(), Vec::new()).map(Some);
    }
    if old.is_empty() { Ok(None) } else { KeyRing::new(new, Vec::new()).map(Some) }
}

/// Fetches the new key from another node if a previous leader has distributed it, and otherwise generates one.
async fn recover_or_generate_key(node: &SharedNode, rotation: SecretRotation) -> anyhow::Result<Vec<String>> {
    if let Some(to) = rotation.to {
        let mut silent = Vec::new();
        for (id, reply) in call_all(node, &SecretsCall::Give).await {
            match reply {
                Ok(reply) => {
                    if let Some(ring) = reply.key_ring().filter(|ring| ring.find(to).is_some()) {
                        write(node, ring).await?;
                        return Ok(Vec::new());
                    }
                }
                Err(cause) => silent.push(format!("node {id}, which may have the new key: {cause}")),
            }
        }
        if !silent.is_empty() {
            return Ok(silent);
        }
    }
    let fresh = ClusterSecret::from_bytes(node.clock.random());
    let to = fresh.id();
    let mut keys = node.secrets.current().ring.keys().to_vec();
    keys.truncate(MAX_KEYS - 1);
    keys.push(fresh);
    // Write the file first, or the next leader might search for a key that was never stored.
    write(node, KeyRing::new(keys, Vec::new())?).await?;
    propose(node, command::FollowRotation { before: rotation, next: Some(SecretRotation { to: Some(to) }) }.into())
        .await?;
    tracing::info!(secret = %to, "generated a new cluster secret");
    Ok(Vec::new())
}

async fn write(node: &SharedNode, ring: KeyRing) -> anyhow::Result<()> {
    let secrets = node.secrets.clone();
    task::spawn_blocking(move || secrets.write(ring)).await?
}

/// Describes the members that do not use `ring` yet. With `leader_term`, first sends the ring to the directory nodes
/// that lack it.
async fn lagging_members(node: &SharedNode, ring: &KeyRing, leader_term: Option<u64>) -> anyhow::Result<Vec<String>> {
    let (key_ids, mut blockers) = (ring.ids(), Vec::new());
    for (id, reply) in call_all(node, &SecretsCall::Tell).await {
        let reply = match (reply, leader_term) {
            (Ok(reply), Some(term)) if reply.key_ids() != key_ids => {
                call_one(node, id, &SecretsCall::Take { keys: TransferredKeys::new(ring), term }).await
            }
            (reply, _) => reply,
        };
        match reply {
            Err(cause) => blockers.push(format!("node {id}: {cause}")),
            Ok(reply) if reply.key_ids() == key_ids => {}
            Ok(SecretsReply { fault: Some(fault), .. }) => blockers.push(format!("node {id}: {fault}")),
            Ok(_) => blockers.push(format!("node {id}: its secret file has different keys, or a different order")),
        }
    }
    let authorities = node.secrets.credentials.authorities();
    for server in node.handle().read_local(|store| query::servers(store)).await? {
        let trusted = node.servers.last_heartbeat(server.server_id).map(|heartbeat| heartbeat.authorities);
        let reason = match trusted {
            Some(trusted) if trusted == authorities => continue,
            Some(_) => "it has not switched to the new secret yet",
            None if server.state == ServerState::Down => "it is down: start it, or remove it",
            None => "it does not respond",
        };
        blockers.push(format!("file server {} at {}: {reason}", server.server_id, server.url));
    }
    Ok(blockers)
}

/// Sends `call` to every other directory node, and returns the replies.
pub(crate) async fn call_all(node: &SharedNode, call: &SecretsCall) -> Vec<(NodeId, Result<SecretsReply, String>)> {
    let members = node.handle().status().members;
    let others = members.iter().map(|member| member.id).filter(|id| *id != node.node_id);
    join_all(others.map(|id| async move { (id, call_one(node, id, call).await) })).await
}

async fn call_one(node: &SharedNode, id: NodeId, call: &SecretsCall) -> Result<SecretsReply, String> {
    let call = PeerCall::Secrets(call.clone());
    match tokio::time::timeout(PEER_TIMEOUT, call_node(node.handle(), id, &call)).await {
        Ok(Ok(PeerReply::Secrets(reply))) => Ok(reply),
        Ok(Ok(_)) => Err("its response is unexpected: upgrade it to this release".to_owned()),
        Ok(Err(error)) => Err(error.to_string()),
        Err(_) => Err("it does not respond: start it, or remove it".to_owned()),
    }
}

/// Proposes a command on the leader's own behalf.
pub(super) async fn propose(node: &SharedNode, command: Command) -> anyhow::Result<()> {
    if let Err(error) = node.command(command).await {
        bail!("{} ({})", error.detail, error.cause.unwrap_or_default());
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_step_trusts_the_previous_key_until_only_the_new_remains() {
        let key = |byte| ClusterSecret::from_bytes([byte; 32]);
        let to = key(9).id();
        // Key 2 is left over from an interrupted rotation.
        let mut ring = KeyRing::new(vec![key(1), key(2), key(9)], Vec::new()).expect("a ring");
        let mut seen = Vec::new();
        while let Some(after) = next_ring(&ring, to).expect("a ring") {
            assert!(after.find(ring.first().id()).is_some() || ring.first().id() == to, "{after:?}");
            assert!(ring.find(after.first().id()).is_some());
            seen.push(after.keys().len());
            ring = after;
        }
        assert_eq!((seen, ring.ids()), (vec![3, 1], vec![to]));
    }
}

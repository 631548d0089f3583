//! The leader's part of a change of the cluster secret.
//!
//! ```text
//! keys of all nodes:   old        old, new        new, old        new
//! ```
//!
//! All directory nodes get the ring of the leader, each over a connection on which both have shown who they are, and write it
//! into their files. Only when all have it, and all file servers believe its authorities and have a certificate by the first of
//! them, the leader takes the next step. Nothing of it is remembered but the name of the new key: the files say the rest. So
//! another leader goes on from its own file. Where that is a step behind, all go back that step, which harms nobody, since the
//! rings of two neighbouring steps believe each other.

use std::time::Duration;

use anyhow::bail;
use futures_util::future::join_all;

use crate::membership::peers::{PeerCall, PeerReply, ask};
use crate::node::App;
use crate::security::secrets::{Passed, SecretsCall, SecretsReply};
use ringmaster_domain::rows::{Rotation, ServerState};
use ringmaster_domain::{Command, NodeId, SecretId, command, query};
use ringmaster_platform::task;
use ringmaster_protocol::key_ring::{KeyRing, MOST_KEYS};
use ringmaster_protocol::secret::ClusterSecret;

/// It is wrapped anew in a moment.
const DATA_KEY: &str = "the data key";
/// A disk may be slow to write a file.
const PATIENCE: Duration = Duration::from_secs(5);

/// One step, where all is ready for it; else what is waited for. Where nobody has asked for a change, the keys are in somebody's
/// hands, and this only tells who does not have the same.
pub(super) async fn step(
    node: &App,
    term: u64,
    rotation: Option<Rotation>,
    wrapped_by: Option<SecretId>,
) -> anyhow::Result<Vec<String>> {
    let kept = node.secrets.kept();
    let Some(rotation) = rotation else {
        if kept.ring.keys().len() == 1 {
            return Ok(Vec::new());
        }
        let mut waits_for = waited_for(node, &kept.ring, None).await?;
        if wrapped_by != Some(kept.ring.first().id()) {
            waits_for.push(DATA_KEY.to_owned());
        }
        return Ok(waits_for);
    };
    let Some(to) = rotation.to.filter(|to| kept.ring.find(*to).is_some()) else {
        return find_or_make(node, rotation).await;
    };
    let waits_for = waited_for(node, &kept.ring, Some(term)).await?;
    if !waits_for.is_empty() {
        return Ok(waits_for);
    }
    match next(&kept.ring, to)? {
        // What is wrapped by the old key would be lost with it.
        Some(ring) if ring.keys().len() == 1 && wrapped_by != Some(to) => Ok(vec![DATA_KEY.to_owned()]),
        Some(ring) => {
            write(node, ring).await?;
            Ok(Vec::new())
        }
        None => {
            change(node, command::FollowRotation { before: rotation, next: None }.into()).await?;
            tracing::info!(
                secret = %to,
                "the cluster secret was rotated, and the previous secret is no longer trusted"
            );
            Ok(Vec::new())
        }
    }
}

/// The ring of the next step; nothing where this is the last.
fn next(ring: &KeyRing, to: SecretId) -> anyhow::Result<Option<KeyRing>> {
    let (new, old): (Vec<_>, Vec<_>) = ring.keys().iter().cloned().partition(|key| key.id() == to);
    if ring.first().id() != to {
        return KeyRing::new(new.into_iter().chain(old).collect(), Vec::new()).map(Some);
    }
    if old.is_empty() { Ok(None) } else { KeyRing::new(new, Vec::new()).map(Some) }
}

/// The leader has no new key yet: another one may have made it and died, or nobody.
async fn find_or_make(node: &App, rotation: Rotation) -> anyhow::Result<Vec<String>> {
    if let Some(to) = rotation.to {
        let mut silent = Vec::new();
        for (id, reply) in ask_all(node, &SecretsCall::Give).await {
            match reply {
                Ok(reply) => {
                    if let Some(ring) = reply.given().filter(|ring| ring.find(to).is_some()) {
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
    let mut keys = node.secrets.kept().ring.keys().to_vec();
    keys.truncate(MOST_KEYS - 1);
    keys.push(fresh);
    // Into the file first: a name without a key would have the next leader look for it.
    write(node, KeyRing::new(keys, Vec::new())?).await?;
    change(node, command::FollowRotation { before: rotation, next: Some(Rotation { to: Some(to) }) }.into()).await?;
    tracing::info!(secret = %to, "generated a new cluster secret");
    Ok(Vec::new())
}

async fn write(node: &App, ring: KeyRing) -> anyhow::Result<()> {
    let secrets = node.secrets.clone();
    task::spawn_blocking(move || secrets.write(ring)).await?
}

/// Who does not go by this ring yet. The leader of a term gives it to the directory nodes.
async fn waited_for(node: &App, ring: &KeyRing, leader: Option<u64>) -> anyhow::Result<Vec<String>> {
    let (names, mut waits_for) = (ring.ids(), Vec::new());
    for (id, told) in ask_all(node, &SecretsCall::Tell).await {
        let told = match (told, leader) {
            (Ok(told), Some(term)) if told.names() != names => {
                ask_one(node, id, &SecretsCall::Take { keys: Passed::new(ring), term }).await
            }
            (told, _) => told,
        };
        match told {
            Err(cause) => waits_for.push(format!("node {id}: {cause}")),
            Ok(told) if told.names() == names => {}
            Ok(SecretsReply { fault: Some(fault), .. }) => waits_for.push(format!("node {id}: {fault}")),
            Ok(_) => waits_for.push(format!("node {id}: its secret file has different keys, or a different order")),
        }
    }
    let authorities = node.secrets.credentials.authorities();
    for server in node.handle().read_local(|store| query::servers(store)).await? {
        let believed = node.servers.last(server.server_id).map(|heartbeat| heartbeat.authorities);
        let why = match believed {
            Some(believed) if believed == authorities => continue,
            Some(_) => "it has not switched to the new secret yet",
            None if server.state == ServerState::Down => "it is down: start it, or remove it",
            None => "it does not respond",
        };
        waits_for.push(format!("file server {} at {}: {why}", server.server_id, server.url));
    }
    Ok(waits_for)
}

/// What each other directory node answers.
pub(crate) async fn ask_all(node: &App, call: &SecretsCall) -> Vec<(NodeId, Result<SecretsReply, String>)> {
    let members = node.handle().status().members;
    let others = members.iter().map(|member| member.id).filter(|id| *id != node.node_id);
    join_all(others.map(|id| async move { (id, ask_one(node, id, call).await) })).await
}

async fn ask_one(node: &App, id: NodeId, call: &SecretsCall) -> Result<SecretsReply, String> {
    let call = PeerCall::Secrets(call.clone());
    match tokio::time::timeout(PATIENCE, ask(node.handle(), id, &call)).await {
        Ok(Ok(PeerReply::Secrets(reply))) => Ok(reply),
        Ok(Ok(_)) => Err("its response is unexpected: upgrade it to this release".to_owned()),
        Ok(Err(error)) => Err(error.to_string()),
        Err(_) => Err("it does not respond: start it, or remove it".to_owned()),
    }
}

/// For what the leader does by itself.
pub(super) async fn change(node: &App, command: Command) -> anyhow::Result<()> {
    if let Err(error) = node.command(command).await {
        bail!("{} ({})", error.detail, error.cause.unwrap_or_default());
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_step_believes_the_one_before_and_the_last_has_the_new_key_alone() {
        let key = |byte| ClusterSecret::from_bytes([byte; 32]);
        let to = key(9).id();
        // With what an attempt that was broken off has left.
        let mut ring = KeyRing::new(vec![key(1), key(2), key(9)], Vec::new()).expect("a ring");
        let mut seen = Vec::new();
        while let Some(after) = next(&ring, to).expect("a ring") {
            assert!(after.find(ring.first().id()).is_some() || ring.first().id() == to, "{after:?}");
            assert!(ring.find(after.first().id()).is_some());
            seen.push(after.keys().len());
            ring = after;
        }
        assert_eq!((seen, ring.ids()), (vec![3, 1], vec![to]));
    }
}

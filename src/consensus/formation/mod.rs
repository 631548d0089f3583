//! Cluster formation: how nodes with empty disks become a cluster, exactly once.
//!
//! The first member (the one with the lowest id) waits until all other listed members report empty disks. It then
//! generates and stores the cluster id, and sends it to the others, which store it before they respond. Only then does
//! it initialize Raft. As a result:
//! - no node votes before all nodes know the cluster, so no second quorum can form;
//! - a crash leaves either empty disks, and formation starts over, or an id on the first member's disk, and formation
//!   resumes;
//! - a member with an empty disk in a formed cluster has lost its disk. It refuses to run under its old id, because it
//!   may have lost acknowledged data.

mod identity;
mod lineage;
#[cfg(test)]
mod tests;

use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};

pub(crate) use self::identity::{
    FormedCluster, IDENTITY_FILE, NodeDataDir, NodeIdentity, NodeIdentityStore, StoredMember,
};
pub(crate) use self::lineage::{RecoveryLineage, STAGING, superseded_message};
use super::options::ClusterMember;
use super::transport::{PeerCallError, PeerCallKind, PeerTarget, PeerTransport, decode, encode};
use ringmaster_domain::{ClusterId, NodeId, Schema};
use ringmaster_types::Generation;

const CALL_TIMEOUT: Duration = Duration::from_secs(2);
pub(crate) const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// A node's description of itself.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct HelloResponse {
    pub node: u64,
    pub cluster_name: String,
    pub cluster_id: Option<String>,
    /// Ids of the configured first members, in order. Empty on a node that joins.
    pub listed: Vec<u64>,
    /// Raft has been initialized on this node, so the cluster has formed.
    pub begun: bool,
    /// Ids of the members that this node knows of, once Raft has begun.
    pub members: Vec<u64>,
    /// The newest schema that the node supports.
    pub supports: u64,
    /// A random id of the node's process. Older releases omit it.
    #[serde(default)]
    pub process: Option<u64>,
    /// The node's configured addresses for users and for peers. Older releases omit them.
    #[serde(default)]
    pub url: Option<String>,
    #[serde(default)]
    pub peer: Option<String>,
    #[serde(default)]
    pub generation: Generation,
}

/// Tells a node which cluster it belongs to.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct FormRequest {
    pub cluster_id: String,
    pub cluster_name: String,
    pub members: Vec<StoredMember>,
    /// The schema that the cluster uses, which the node promises to understand.
    pub schema: u64,
    #[serde(default)]
    pub generation: Generation,
}

/// The settings and connections that a node needs to form a cluster.
pub(crate) struct ClusterFormation {
    pub node_id: NodeId,
    pub cluster_name: String,
    pub members: Vec<ClusterMember>,
    pub peers: Arc<dyn PeerTransport>,
}

/// The result of asking the other members for their state.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum FormationSurvey {
    /// All members are reachable and empty, and this is the newest schema that all of them know.
    AllEmpty(Schema),
    /// A member is unreachable or not ready. The text is for the operator.
    Wait(String),
}

impl ClusterFormation {
    /// Whether this node is the one that creates the cluster.
    pub(crate) fn is_first(&self) -> bool {
        self.members.iter().map(|member| member.id).min() == Some(self.node_id)
    }

    fn others(&self) -> impl Iterator<Item = &ClusterMember> {
        self.members.iter().filter(|member| member.id != self.node_id)
    }

    fn listed(&self) -> Vec<u64> {
        listed(&self.members)
    }

    /// Asks the other members for their state.
    ///
    /// # Errors
    /// When this node must never participate. The message says what to do.
    pub(crate) async fn survey(&self) -> anyhow::Result<FormationSurvey> {
        let calls = self.others().map(|member| async move { (member, self.request_hello(member).await) });
        let mut missing = Vec::new();
        let mut common = Schema::NEWEST;
        for (member, response) in futures_util::future::join_all(calls).await {
            match response {
                Ok(hello) => {
                    common = common.min(Schema(hello.supports));
                    if let Some(wait) = self.check_member(member, &hello)? {
                        missing.push(wait);
                    }
                }
                Err(error) => missing.push(format!("node {} at {}: {error}", member.id, member.peer)),
            }
        }
        Ok(if missing.is_empty() {
            FormationSurvey::AllEmpty(common)
        } else {
            FormationSurvey::Wait(missing.join("; "))
        })
    }

    async fn request_hello(&self, member: &ClusterMember) -> Result<HelloResponse, PeerCallError> {
        let target = PeerTarget { id: member.id, address: member.peer.clone() };
        let body = self.peers.call(&target, PeerCallKind::Hello, encode(&()), CALL_TIMEOUT).await?;
        decode(&body).map_err(PeerCallError::Broken)
    }

    /// Returns `None` if the member is ready to form a cluster with this node, otherwise the reason to wait.
    fn check_member(&self, member: &ClusterMember, hello: &HelloResponse) -> anyhow::Result<Option<String>> {
        let NodeId(own) = self.node_id;
        if hello.cluster_name != self.cluster_name {
            let (theirs, ours) = (&hello.cluster_name, &self.cluster_name);
            return Ok(Some(format!(
                "node {} belongs to the cluster {theirs:?} and this node to {ours:?}: correct one of the configurations",
                member.id
            )));
        }
        if let Some(cluster) = &hello.cluster_id {
            if hello.begun && hello.members.contains(&own) {
                anyhow::bail!(
                    "the disk of node {own} is empty, but cluster {cluster} has already used this id: a node that lost \
                     its disk must not rejoin under the same id. If the disk is not mounted, mount it. Otherwise \
                     remove the node (`ringmaster cluster remove {own}`) and add it under a new id. If most nodes have \
                     lost their disks, run `ringmaster cluster recover` on a surviving node (docs/operate/recovery.md)"
                );
            }
            return Ok(Some(if hello.begun {
                format!(
                    "node {} belongs to cluster {cluster}, and this node is not a member: join it (set cluster.join = \
                     true here and run `ringmaster cluster add {own} …` on one of its nodes), or correct \
                     [[cluster.members]]",
                    member.id
                )
            } else {
                format!(
                    "node {} was initialized for cluster {cluster}, which this node does not know. If this node lost \
                     its disk while the cluster was forming, the cluster holds no data yet: stop all members, move \
                     each data_dir aside and restart them",
                    member.id
                )
            }));
        }
        if hello.listed != self.listed() {
            return Ok(Some(format!(
                "node {} lists the members {:?}, but this node lists {:?}: use the same [[cluster.members]] in both \
                 configurations",
                member.id,
                hello.listed,
                self.listed()
            )));
        }
        Ok(None)
    }

    /// Sends the cluster's id and first schema to the other members. Returns those that have not stored them yet.
    pub(crate) async fn announce(&self, id: ClusterId, schema: Schema) -> Vec<String> {
        let form = FormRequest {
            cluster_id: id.to_string(),
            cluster_name: self.cluster_name.clone(),
            members: self.members.iter().map(Into::into).collect(),
            schema: schema.0,
            generation: Generation::ORIGINAL,
        };
        let calls = self.others().map(|member| {
            let target = PeerTarget { id: member.id, address: member.peer.clone() };
            let call = self.peers.call(&target, PeerCallKind::Form, encode(&form), CALL_TIMEOUT);
            async move { call.await.err().map(|error| format!("node {} at {}: {error}", member.id, member.peer)) }
        });
        futures_util::future::join_all(calls).await.into_iter().flatten().collect()
    }
}

pub(crate) fn listed(members: &[ClusterMember]) -> Vec<u64> {
    let mut ids: Vec<u64> = members.iter().map(|member| member.id.0).collect();
    ids.sort_unstable();
    ids
}

/// Returns the node's identity after a `Form` call.
///
/// # Errors
/// One sentence for the caller, when this node belongs to another cluster.
pub(crate) fn accept(identity: &NodeIdentity, form: FormRequest) -> Result<NodeIdentity, String> {
    let id = ClusterId::parse(&form.cluster_id).ok_or("the cluster id is invalid")?;
    if form.cluster_name != identity.cluster_name {
        return Err(format!(
            "node {} belongs to the cluster {:?}, not to {:?}: correct one of the configurations",
            identity.node_id, identity.cluster_name, form.cluster_name
        ));
    }
    match &identity.cluster {
        Some(formed) if formed.id == id => Ok(identity.clone()),
        Some(formed) => Err(format!("node {} already belongs to cluster {}", identity.node_id, formed.id)),
        None => {
            let members = form.members.into_iter().map(Into::into).collect();
            let promised = promise(identity, Schema(form.schema))?;
            Ok(NodeIdentity {
                cluster: Some(FormedCluster { id, members }),
                lineage: RecoveryLineage::of(form.generation),
                ..promised
            })
        }
    }
}

/// The identity of a node that has promised to understand a schema.
///
/// # Errors
/// When this release does not support the schema.
pub(crate) fn promise(identity: &NodeIdentity, schema: Schema) -> Result<NodeIdentity, String> {
    if schema > Schema::NEWEST {
        return Err(format!(
            "node {} runs a release that supports only schema {}, but the cluster uses schema {schema}: upgrade it to \
             the release that the other directory nodes run, or a newer one",
            identity.node_id,
            Schema::NEWEST
        ));
    }
    Ok(NodeIdentity { promised: identity.promised.max(schema), ..identity.clone() })
}

//! The ownership of a data directory: `node.json`, and the lock that keeps a second process out.

use std::io::{ErrorKind, Write};
use std::path::{Path, PathBuf};

use anyhow::{Context, bail};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use super::super::acknowledged::AckPosition;
use super::super::files;
use super::super::options::ClusterMember;
use super::super::transport::SharedClusterId;
use super::lineage::{RecoveryLineage, STAGING, superseded_message};
use ringmaster_domain::{ClusterId, NodeId, Schema};
use ringmaster_platform::fs::{self, File, FileSystemSpace, TryLockError};
use ringmaster_platform::host;
use ringmaster_types::Generation;

pub(crate) const IDENTITY_FILE: &str = "node.json";
/// The identity file in a file server's data directory.
const FILE_SERVER_IDENTITY: &str = "server.json";
const LOCK: &str = "LOCK";
const ROLE: &str = "directory";
const FORMAT: u32 = 1;
/// The format of a `node.json` that records a disaster recovery ([`RecoveryLineage`]). Older releases cannot read it.
/// It is written only when needed, so that an upgrade can be rolled back until the first recovery.
const FORMAT_WITH_LINEAGE: u32 = 2;

/// A directory node's data directory, locked for this process.
pub(crate) struct NodeDataDir {
    path: PathBuf,
    // Unlocked by the kernel when the file is closed, so also after a crash.
    _lock: File,
}

/// This node's identity, and the data directory that stores it.
pub(crate) struct NodeIdentityStore {
    identity: Mutex<NodeIdentity>,
    /// Shared with the transport, which puts it in every call.
    cluster: SharedClusterId,
    data_dir: NodeDataDir,
}

impl NodeIdentityStore {
    /// Creates the store, and passes the cluster id and the generation (the counter of disaster recoveries) to the
    /// transport.
    pub(crate) fn new(identity: NodeIdentity, cluster: SharedClusterId, data_dir: NodeDataDir) -> Self {
        cluster.set(identity.cluster.as_ref().map(|formed| formed.id), identity.lineage.generation);
        Self { identity: Mutex::new(identity), cluster, data_dir }
    }

    pub(crate) fn cluster_id(&self) -> Option<ClusterId> {
        self.cluster.get()
    }

    pub(crate) fn generation(&self) -> Generation {
        self.cluster.generation()
    }

    pub(crate) fn get(&self) -> NodeIdentity {
        self.identity.lock().clone()
    }

    /// Updates the identity, and stores it before it becomes visible. Changes are serialized.
    ///
    /// # Errors
    /// When `change` or the disk fails.
    pub(crate) fn change(
        &self,
        change: impl FnOnce(&NodeIdentity) -> Result<NodeIdentity, String>,
    ) -> Result<(), String> {
        let mut current = self.identity.lock();
        let next = change(&current)?;
        if next == *current {
            return Ok(());
        }
        self.data_dir.save(&next).map_err(|error| format!("{error:#}"))?;
        self.cluster.set(next.cluster.as_ref().map(|formed| formed.id), next.lineage.generation);
        *current = next;
        Ok(())
    }

    /// The path of the data directory.
    pub(crate) fn path(&self) -> &Path {
        self.data_dir.path()
    }

    /// The total and free space of the disk, or `None` if it cannot be measured.
    pub(crate) fn space(&self) -> Option<FileSystemSpace> {
        fs::space(self.path()).ok()
    }
}

/// The content of `node.json`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct NodeIdentity {
    pub node_id: NodeId,
    pub cluster_name: String,
    /// `None` until the cluster has formed.
    pub cluster: Option<FormedCluster>,
    /// This node was permanently removed from the cluster.
    pub removed: bool,
    /// The newest schema that this node has promised to understand. Older programs refuse the directory from then on.
    pub promised: Schema,
    /// Set if this node's disk was rolled back. It holds the Raft vote and log index that the node had acknowledged,
    /// according to a peer, but no longer had.
    pub lost_ack: Option<AckPosition>,
    pub lineage: RecoveryLineage,
}

impl NodeIdentity {
    /// The message with which a removed node stops.
    pub(crate) fn removal_message(&self) -> String {
        let (id, name) = (self.node_id, &self.cluster_name);
        format!(
            "this node was removed from the cluster: {name:?} has permanently retired node id {id}. The other nodes \
             have its data. To use this machine again, move its data_dir aside, configure a new id and join = true, \
             and run `ringmaster cluster add` on the cluster"
        )
    }
}

/// The cluster that a node belongs to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct FormedCluster {
    pub id: ClusterId,
    /// The first members; later ones are in the replicated membership.
    pub members: Vec<ClusterMember>,
}

#[derive(Serialize, Deserialize)]
struct NodeIdentityFile {
    format: u32,
    role: String,
    node_id: u64,
    cluster_name: String,
    cluster_id: Option<String>,
    #[serde(default)]
    members: Vec<StoredMember>,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    removed: bool,
    #[serde(default = "first_schema")]
    promised_schema: u64,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    owed: Option<AckPosition>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    lineage: Option<RecoveryLineage>,
}

const fn first_schema() -> u64 {
    Schema::FIRST.0
}

/// A member as encoded in `node.json` and on the wire.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct StoredMember {
    pub id: u64,
    pub url: String,
    pub peer: String,
}

impl From<&ClusterMember> for StoredMember {
    fn from(member: &ClusterMember) -> Self {
        Self { id: member.id.0, url: member.url.clone(), peer: member.peer.clone() }
    }
}

impl From<StoredMember> for ClusterMember {
    fn from(member: StoredMember) -> Self {
        Self { id: NodeId(member.id), url: member.url, peer: member.peer }
    }
}

impl NodeDataDir {
    /// Creates the directory if necessary, and locks it.
    ///
    /// # Errors
    /// When another process has it, or it belongs to a file server.
    pub(crate) fn acquire(path: &Path) -> anyhow::Result<Self> {
        if !host::is_simulated() {
            ringmaster_legacy::require_upgraded(path)?;
        }
        files::make_dir(path)?;
        fs::make_folder_private(path)?;
        if fs::exists(path.join(FILE_SERVER_IDENTITY)) {
            bail!(
                "{} is the data directory of a file server: give this directory node its own data_dir",
                path.display()
            );
        }
        let lock_path = path.join(LOCK);
        let lock = fs::private()
            .create(true)
            .truncate(true)
            .open(&lock_path)
            .with_context(|| format!("cannot create {}", lock_path.display()))?;
        match lock.try_lock() {
            Ok(()) => Ok(Self { path: path.to_owned(), _lock: lock }),
            Err(TryLockError::WouldBlock) => bail!(
                "{} is in use by another process: stop that process, or give this node its own data_dir",
                path.display()
            ),
            Err(TryLockError::Error(error)) => {
                Err(error).with_context(|| format!("cannot lock {}", lock_path.display()))
            }
        }
    }

    pub(crate) fn path(&self) -> &Path {
        &self.path
    }

    /// The identity in the directory; a fresh directory gets the one given.
    ///
    /// # Errors
    /// When the directory is another node's, another role's or another cluster's, or a recovery forbids the start.
    pub(crate) fn identity(&self, node_id: NodeId, cluster_name: &str) -> anyhow::Result<NodeIdentity> {
        let stored = Self::stored(&self.path)?;
        let is_interrupted = match &stored {
            Some(identity) => identity.lineage.unfinished,
            None => fs::exists(self.path.join(STAGING)),
        };
        if is_interrupted {
            bail!(
                "a recovery of {} was interrupted: run the same `ringmaster cluster recover` or `ringmaster restore \
                 --index-only` again to finish it",
                self.path.display()
            );
        }
        let Some(identity) = stored else { return self.first_identity(node_id, cluster_name) };
        if identity.node_id != node_id {
            bail!(
                "{} belongs to node {}, not to node {node_id}: correct data_dir or id in the configuration",
                self.path.display(),
                identity.node_id
            );
        }
        if identity.cluster_name != cluster_name {
            bail!(
                "{} belongs to the cluster {:?}, not to {cluster_name:?}: correct data_dir or the cluster's name in \
                 the configuration",
                self.path.display(),
                identity.cluster_name
            );
        }
        if let Some(other) = identity.lineage.superseded_by {
            bail!(superseded_message(identity.lineage.generation, other));
        }
        Ok(identity)
    }

    /// Reads the identity in a data directory, which need not be locked. Returns `None` if there is none.
    ///
    /// # Errors
    /// When it cannot be read, or is another role's or a newer release's.
    pub(crate) fn stored(dir: &Path) -> anyhow::Result<Option<NodeIdentity>> {
        let path = dir.join(IDENTITY_FILE);
        let text = match fs::read_to_string(&path) {
            Ok(text) => text,
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
            Err(error) => return Err(error).with_context(|| format!("cannot read {}", path.display())),
        };
        let file: NodeIdentityFile = serde_json::from_str(&text)
            .with_context(|| format!("{} is damaged: restore it from a backup of this directory", path.display()))?;
        if !(FORMAT..=FORMAT_WITH_LINEAGE).contains(&file.format) {
            bail!("{} has format {}: start the release that wrote it", path.display(), file.format);
        }
        if file.role != ROLE {
            bail!("{} belongs to a {}: give this node its own data_dir", dir.display(), file.role);
        }
        let node_id = NodeId(file.node_id);
        let promised = Schema(file.promised_schema);
        if promised > Schema::NEWEST {
            bail!(
                "node {node_id} must support schema {promised} for its cluster, but this release supports only schema \
                 {}: start the release that the other directory nodes run, or a newer one",
                Schema::NEWEST
            );
        }
        let cluster = match file.cluster_id {
            Some(text) => {
                let id = ClusterId::parse(&text);
                let id = id.with_context(|| format!("{}: {text:?} is not a valid cluster id", path.display()))?;
                Some(FormedCluster { id, members: file.members.into_iter().map(Into::into).collect() })
            }
            None => None,
        };
        Ok(Some(NodeIdentity {
            node_id,
            cluster_name: file.cluster_name,
            cluster,
            removed: file.removed,
            promised,
            lost_ack: file.owed,
            lineage: file.lineage.unwrap_or_default(),
        }))
    }

    fn first_identity(&self, node_id: NodeId, cluster_name: &str) -> anyhow::Result<NodeIdentity> {
        // Data without an identity means that files are lost. A newly created identity could be the wrong one.
        for name in files::list_names(&self.path)? {
            if name == "raft" || name == "state" {
                bail!(
                    "{} has data but no {IDENTITY_FILE}: restore that file from a backup of this directory",
                    self.path.display()
                );
            }
        }
        let identity = NodeIdentity {
            node_id,
            cluster_name: cluster_name.to_owned(),
            cluster: None,
            removed: false,
            promised: Schema::FIRST,
            lost_ack: None,
            lineage: RecoveryLineage::default(),
        };
        self.save(&identity)?;
        Ok(identity)
    }

    /// Stores the identity durably.
    ///
    /// # Errors
    /// When the disk fails.
    pub(crate) fn save(&self, identity: &NodeIdentity) -> anyhow::Result<()> {
        let cluster = identity.cluster.as_ref();
        let lineage = Some(identity.lineage.clone()).filter(|lineage| *lineage != RecoveryLineage::default());
        let file = NodeIdentityFile {
            format: if lineage.is_some() { FORMAT_WITH_LINEAGE } else { FORMAT },
            role: ROLE.to_owned(),
            node_id: identity.node_id.0,
            cluster_name: identity.cluster_name.clone(),
            cluster_id: cluster.map(|formed| formed.id.to_string()),
            members: cluster.iter().flat_map(|formed| formed.members.iter().map(Into::into)).collect(),
            removed: identity.removed,
            promised_schema: identity.promised.0,
            owed: identity.lost_ack,
            lineage,
        };
        let text = serde_json::to_string_pretty(&file).context("cannot encode the node identity as JSON")?;
        files::write_atomically(&self.path.join(IDENTITY_FILE), |out| writeln!(out, "{text}"))
    }
}

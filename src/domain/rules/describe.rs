//! Builds the `Stat` of an entry.

use std::collections::BTreeMap;

use super::locks::active_lock;
use crate::response::{AccessLevel, ContentStat, LockStat, ReplicaStat, Stat};
use crate::rows::{Content, Entry, FileVersion, Lock, Server};
use crate::{BlobId, Fault, FilePath, ReadStore, ServerId, UserId, tables};

/// Describes entries, and caches the few users and servers that a page of them has in common.
pub(crate) struct EntryDescriber<'a> {
    store: &'a dyn ReadStore,
    usernames: BTreeMap<UserId, String>,
    servers: BTreeMap<ServerId, Option<Server>>,
}

impl<'a> EntryDescriber<'a> {
    pub(crate) fn new(store: &'a dyn ReadStore) -> Self {
        Self { store, usernames: BTreeMap::new(), servers: BTreeMap::new() }
    }

    pub(crate) fn stat(&mut self, entry: &Entry, path: FilePath, access: AccessLevel) -> Result<Stat, Fault> {
        let lock = match active_lock(self.store, entry)? {
            Some(lock) => Some(self.lock(lock)?),
            None => None,
        };
        Ok(Stat {
            file_id: entry.file_id,
            path,
            owner: self.username(entry.owner)?,
            owner_id: entry.owner,
            access,
            created_at: entry.created_at,
            modified_at: entry.modified_at,
            content: entry.file().map(|file| self.content(&file.current)).transpose()?,
            lock,
            implicit: entry.implicit,
            posix: entry.posix.is_some().then(|| Box::new(entry.posix())),
        })
    }

    pub(crate) fn lock(&mut self, lock: Lock) -> Result<LockStat, Fault> {
        Ok(LockStat {
            owner: self.username(lock.owner)?,
            fence: lock.fence,
            expires_at: lock.wall_expires_at,
            deadline: lock.expires_at,
            seed: lock.seed,
            depth: lock.depth,
            note: lock.note,
            owner_id: lock.owner,
            shared: lock.shared,
        })
    }

    /// Describes a version and the replicas of its first extent.
    pub(crate) fn content(&mut self, file: &FileVersion) -> Result<ContentStat, Fault> {
        let content = tables::content(self.store, file.content_id)?;
        let extents = content.as_ref().map_or(0, Content::extents);
        let first = match &content {
            Some(content) => tables::first_extent(self.store, file.content_id, content)?,
            None => None,
        };
        let mut replicas = Vec::new();
        for replica in first.iter().flat_map(|extent| &extent.replicas) {
            let counts = self.server(replica.server_id)?.is_some_and(|server| server.counts(replica));
            replicas.push(ReplicaStat {
                server_id: replica.server_id,
                epoch: replica.epoch,
                copy_id: replica.copy_id,
                counts,
            });
        }
        Ok(ContentStat {
            version: file.version,
            size: file.size,
            sha256: file.sha256,
            content_type: file.content_type.clone(),
            content_id: file.content_id,
            extents,
            blob_id: first.map_or(BlobId(0), |extent| extent.blob_id),
            replicas,
            attributes: file.attributes.clone(),
        })
    }

    pub(crate) fn username(&mut self, id: UserId) -> Result<String, Fault> {
        if let Some(name) = self.usernames.get(&id) {
            return Ok(name.clone());
        }
        // A removed account gets a placeholder that is not a valid username.
        let name = tables::user(self.store, id)?.map_or_else(|| format!("(account {id})"), |user| user.username);
        self.usernames.insert(id, name.clone());
        Ok(name)
    }

    fn server(&mut self, id: ServerId) -> Result<Option<&Server>, Fault> {
        if !self.servers.contains_key(&id) {
            let server = tables::server(self.store, id)?;
            self.servers.insert(id, server);
        }
        Ok(self.servers.get(&id).and_then(Option::as_ref))
    }
}

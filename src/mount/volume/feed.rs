//! Follows the change feed, to drop cached names, attributes and pages early. Opening and locking do not depend on it.

use std::collections::HashSet;
use std::time::Duration;

use fuser::Errno;
use ringmaster_protocol::api::EntryKindName;
use ringmaster_protocol::changes::{ChangeInfo, ChangeType};
use tokio::time::sleep;

use super::Volume;
use crate::attributes::TTL;
use crate::inodes::{DentryKey, ROOT};
use crate::invalidation::KernelCacheItem;
use crate::remote::by_id;

const POLL_TIMEOUT: Duration = Duration::from_secs(30);
/// Batches events, and lets the responses to this mount's own changes arrive before their events are processed.
const BATCH_DELAY: Duration = Duration::from_millis(50);

impl Volume {
    pub(super) async fn follow_feed(&self) {
        let Ok(root) = self.file_id(ROOT).map(by_id) else { return };
        let mut cursor = None;
        loop {
            let page = self.remote.directory.changes(&root, cursor.as_deref(), POLL_TIMEOUT).await;
            if cursor.is_none() {
                self.revalidate_open_files().await;
            }
            match page {
                Ok(Some(page)) => {
                    if !page.more {
                        sleep(BATCH_DELAY).await;
                    }
                    let outdated: HashSet<_> =
                        page.changes.iter().flat_map(|change| self.outdated_by(change)).collect();
                    self.invalidator.invalidate(outdated).await.ok();
                    cursor = Some(page.cursor);
                }
                Ok(None) => {
                    cursor = None;
                    self.resync().await;
                }
                Err(error) => {
                    tracing::debug!(%error, "the change feed was interrupted");
                    if error.problem().is_some_and(|problem| problem.status < 429) && cursor.take().is_some() {
                        self.resync().await;
                    }
                    sleep(TTL).await;
                }
            }
        }
    }

    /// Discards cached state and refetches the attributes of all open files. It runs when the feed's cursor has become
    /// invalid, because the cluster may have been rolled back.
    async fn resync(&self) {
        self.inodes().begin_epoch();
        for ino in self.open_inodes() {
            let Some(file) = self.open_file(ino) else { continue };
            let state = &mut *file.state.write().await;
            state.paged_version = 0;
            if let Ok((current, _)) = self.fetch(ino).await {
                if current.version < state.base.version {
                    self.fail(state, Errno::ESTALE);
                }
                state.base = current;
                state.publish();
            }
        }
        self.invalidator.invalidate(self.open_inodes().into_iter().map(KernelCacheItem::Pages)).await.ok();
    }

    /// Refreshes the attributes of all open files, because changes may have been missed while the mount had no cursor.
    /// Their pages are the only cached state that does not expire by itself.
    async fn revalidate_open_files(&self) {
        for ino in self.open_inodes() {
            self.stat(ino).await.ok();
        }
    }

    /// Expires this process's cached attributes, and returns the items that the kernel must drop. Changes that are
    /// already known, such as this mount's own, drop nothing.
    fn outdated_by(&self, change: &ChangeInfo) -> Vec<KernelCacheItem> {
        let ino = self.inodes().find(change.file_id);
        let open_version = ino
            .and_then(|ino| self.open_file(ino))
            .map(|file| file.state.try_read().map_or(0, |state| state.base.version));
        let mut inodes = self.inodes();
        let name = |path: &str| path.rsplit('/').next().unwrap_or(path).to_owned();
        let is_known = match change.change {
            ChangeType::Created | ChangeType::Updated => {
                open_version.or_else(|| Some(inodes.last_known(change.file_id)?.version)) >= change.version.or(Some(0))
            }
            ChangeType::Moved => {
                let dentry = change
                    .parent_id
                    .and_then(|id| inodes.find(id))
                    .map(|parent| DentryKey::new(parent, &name(&change.path)));
                ino.is_some_and(|ino| inodes.node(ino).is_ok_and(|node| Some(node.dentry) == dentry))
            }
            ChangeType::Deleted | ChangeType::Attributes | ChangeType::Grants => ino.is_none(),
        };
        if is_known {
            return Vec::new();
        }
        inodes.expire(change.file_id);
        let version = change.version.filter(|_| open_version.is_some() && change.change == ChangeType::Updated);
        let item = |ino| {
            version.map_or(KernelCacheItem::Attributes(ino), |version| KernelCacheItem::Version {
                ino,
                version,
                force: false,
            })
        };
        let mut outdated = Vec::from_iter(ino.map(item));
        if matches!(change.change, ChangeType::Created | ChangeType::Moved | ChangeType::Deleted) {
            for (id, path) in change
                .parent_id
                .zip(Some(&change.path))
                .into_iter()
                .chain(change.from_parent_id.zip(change.from.as_ref()))
            {
                let Some(parent) = inodes.find(id) else { continue };
                inodes.expire(id);
                outdated.push(KernelCacheItem::Attributes(parent));
                outdated.push(KernelCacheItem::Name {
                    parent,
                    name: name(path),
                    is_directory: change.kind == EntryKindName::Directory,
                });
            }
        }
        outdated
    }
}

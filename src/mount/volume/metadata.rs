//! Reads and changes attributes.

use std::time::Duration;

use fuser::Errno;
use ringmaster_protocol::fs::{EditParams, InodeInfo, PatchParams, PosixUpdate};
use tokio::time::{Instant, timeout};

use super::{InodeReply, Volume};
use crate::Result;
use crate::attributes::InodeAttributes;
use crate::calls::FuseCall;
use crate::dirty::FileDataChange;
use crate::inodes::DentryKey;
use crate::invalidation::KernelCacheItem;
use crate::open_file::OpenInodeState;
use crate::remote::{by_id, stale_if_missing};

/// The free space and files that are shown without a quota.
const UNLIMITED: (u64, u64) = (1 << 50, 1 << 31);
/// Timeout for fetching the usage. It is short, because `df` and `umount` must work during an outage.
const USAGE_TIMEOUT: Duration = Duration::from_secs(2);

pub(crate) struct StatfsUsage {
    pub bytes: u64,
    pub free_bytes: u64,
    pub files: u64,
    pub free_files: u64,
}

impl Volume {
    /// Asks the cluster for the attributes and the name. `ESTALE` if the entry was deleted or replaced.
    pub(super) async fn fetch(&self, ino: u64) -> Result<(InodeAttributes, String)> {
        let ((file_id, origin), requested_at) = (self.inodes().identity(ino)?, Instant::now());
        let inode =
            self.remote.call(|it| async move { it.inode(&by_id(file_id)).await }).await.map_err(stale_if_missing)?;
        let (mut inodes, response) = (self.inodes(), InodeAttributes::new(&inode, requested_at));
        let (is_reverted, attributes) = (inodes.detach_if_reverted(&response), inodes.cache_attributes(response));
        if attributes.origin == origin && !is_reverted { Ok((attributes, inode.name)) } else { Err(Errno::ESTALE) }
    }

    /// The committed attributes, at most a second old.
    pub(super) async fn committed(&self, ino: u64) -> Result<InodeAttributes> {
        let cached = {
            let inodes = self.inodes();
            inodes.fresh(ino).or_else(|| inodes.removed(ino))
        };
        match cached {
            Some(attributes) => Ok(attributes),
            None => Ok(self.fetch(ino).await?.0),
        }
    }

    /// Caches the response to a change.
    pub(super) fn cache_response(&self, inode: &InodeInfo) -> InodeAttributes {
        self.inodes().cache_attributes(InodeAttributes::new(inode, Instant::now()))
    }

    /// Moves an open file to newer attributes. If another client has written, the kernel's pages are dropped soon
    /// after.
    pub(super) fn adopt(&self, state: &mut OpenInodeState, attributes: InodeAttributes) {
        let is_same_file = (attributes.file_id, attributes.origin) == (state.base.file_id, state.base.origin);
        if state.draft.is_none() && is_same_file && attributes.is_newer_than(&state.base) {
            if attributes.version != state.base.version && attributes.version != state.paged_version {
                self.invalidator.invalidate([KernelCacheItem::Version {
                    ino: state.ino,
                    version: attributes.version,
                    force: false,
                }]);
            }
            state.base = attributes;
        }
        state.publish();
    }

    /// Builds the kernel's reply from a response and newer local state: uncommitted changes, or a later commit.
    fn describe(&self, ino: u64, fetched: InodeAttributes) -> InodeReply {
        let file = self.open_file(ino);
        let local = file.as_ref().and_then(|file| file.local());
        self.invalidator.grant(KernelCacheItem::Attributes(ino));
        let mut inodes = self.inodes();
        let newest = Some(inodes.cache_attributes(InodeAttributes { linked: true, ..fetched }))
            .filter(|it| it.origin == fetched.origin);
        let attributes = local.or_else(|| inodes.removed(ino)).or(newest).unwrap_or(fetched);
        InodeReply { ino, attributes, ttl: if file.is_some() { Duration::ZERO } else { inodes.ttl(fetched.as_of) } }
    }

    /// Describes a name to the kernel, which holds a reference until it forgets the inode.
    pub(super) fn register_entry(&self, parent: u64, name: &str, attributes: InodeAttributes) -> InodeReply {
        self.inodes().detach_if_reverted(&attributes);
        let newest = InodeAttributes { as_of: attributes.as_of, ..self.inodes().cache_attributes(attributes) };
        let ino = self.inodes().reference(DentryKey::new(parent, name), newest);
        self.invalidator.grant(KernelCacheItem::Name {
            parent,
            name: name.to_owned(),
            is_directory: newest.is_directory(),
        });
        self.describe(ino, newest)
    }

    pub(crate) async fn stat(&self, ino: u64) -> Result<InodeReply> {
        let attributes = match self.committed(ino).await {
            Err(errno) if errno == Errno::ESTALE => {
                // This mount may be renaming or unlinking the file. Wait until that has finished, and try again.
                let _name_lock = self.name_locks[super::name_lock_index(self.dentry(ino)?)].read().await;
                self.committed(ino).await?
            }
            result => result?,
        };
        if let Some(file) = self.open_file(ino)
            && let Ok(mut state) = file.state.try_write()
        {
            self.adopt(&mut state, attributes);
        }
        Ok(self.describe(ino, attributes))
    }

    pub(crate) async fn set_attributes(
        &self,
        call: &FuseCall,
        ino: u64,
        handle: Option<u64>,
        size: Option<u64>,
        set: &PosixUpdate,
    ) -> Result<InodeReply> {
        let Some(file) = self.open_file(ino) else {
            let (file_id, origin) = self.inodes().identity(ino)?;
            let inode = if size.is_some() {
                let edit = EditParams { truncate: size, ..EditParams::default() };
                self.send(
                    file_id,
                    &PatchParams { edit, set: *set, origin: Some(origin), ..PatchParams::default() },
                    &[],
                    None,
                )
                .await?
            } else {
                self.send_attributes(file_id, set).await?
            };
            let attributes = self.cache_response(&inode);
            return if attributes.origin == origin { Ok(self.describe(ino, attributes)) } else { Err(Errno::ESTALE) };
        };
        let state = &mut *file.state.write().await;
        match (size, handle) {
            (Some(size), Some(handle)) => {
                self.change(call, &*self.descriptor(handle)?, state, FileDataChange::Truncate(size)).await?
            }
            (Some(_), None) => {
                self.resize_now(state, EditParams { truncate: size, ..EditParams::default() }, 0).await?
            }
            (None, _) => {}
        }
        self.set_on_open_file(state, set).await?;
        Ok(self.describe(ino, state.base))
    }

    /// Changes the attributes of an open file. Timestamps are added to its pending commit, if any, which would
    /// otherwise overwrite them. Modes and owners are sent at once.
    pub(super) async fn set_on_open_file(&self, state: &mut OpenInodeState, set: &PosixUpdate) -> Result<()> {
        if state.draft.is_some() {
            state.base.apply(set);
        } else if state.dirty.is_none() || set.mode.or(set.uid).or(set.gid).is_some() {
            let inode = self.send_attributes(self.file_id(state.ino)?, set).await?;
            self.adopt(state, self.cache_response(&inode));
        }
        if let Some(dirty) = &mut state.dirty {
            dirty.set.atime_ns = set.atime_ns.or(dirty.set.atime_ns);
            dirty.set.mtime_ns = set.mtime_ns.or(dirty.set.mtime_ns);
            dirty.set.ctime_ns = set.ctime_ns.or(dirty.set.ctime_ns);
        }
        state.publish();
        Ok(())
    }

    async fn send_attributes(&self, file_id: u64, set: &PosixUpdate) -> Result<InodeInfo> {
        self.remote.call(|it| async move { it.set_inode(&by_id(file_id), set).await }).await.map_err(stale_if_missing)
    }

    /// The caller's usage and quota, if the credentials allow reading them.
    pub(crate) async fn space(&self) -> StatfsUsage {
        let usage = timeout(USAGE_TIMEOUT, self.remote.directory.usage()).await.ok().and_then(Result::ok);
        let (bytes, files) = usage.map(|it| ((it.bytes, it.max_bytes), (it.files, it.max_files))).unwrap_or_default();
        let total_and_free = |(used, limit): (u64, u64), unlimited| match limit {
            0 => (used.saturating_add(unlimited), unlimited),
            _ => (limit, limit.saturating_sub(used)),
        };
        let ((bytes, free_bytes), (files, free_files)) =
            (total_and_free(bytes, UNLIMITED.0), total_and_free(files, UNLIMITED.1));
        StatfsUsage { bytes, free_bytes, files, free_files }
    }
}

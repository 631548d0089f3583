//! Reads and changes attributes.

use std::time::Duration;

use fuser::Errno;
use ringmaster_protocol::fs::{Edit, Inode, Patch, PosixChange};
use tokio::time::{Instant, timeout};

use super::{Entry, Volume};
use crate::Result;
use crate::attributes::Attributes;
use crate::calls::Call;
use crate::dirty::Change;
use crate::inodes::Place;
use crate::notices::Cached;
use crate::open_file::State;
use crate::remote::{by_id, stale_if_missing};

/// The free space and files that are shown without a quota.
const UNLIMITED: (u64, u64) = (1 << 50, 1 << 31);
/// `df` and `umount` must work during an outage.
const USAGE_TIMEOUT: Duration = Duration::from_secs(2);

pub(crate) struct Space {
    pub bytes: u64,
    pub free_bytes: u64,
    pub files: u64,
    pub free_files: u64,
}

impl Volume {
    /// Asks the cluster for the attributes and the name. `ESTALE` if the entry was deleted or replaced.
    pub(super) async fn fetch(&self, ino: u64) -> Result<(Attributes, String)> {
        let ((file_id, origin), asked) = (self.inodes().identity(ino)?, Instant::now());
        let inode =
            self.remote.call(|it| async move { it.inode(&by_id(file_id)).await }).await.map_err(stale_if_missing)?;
        let (mut inodes, response) = (self.inodes(), Attributes::new(&inode, asked));
        let (is_reverted, attributes) = (inodes.detach_if_reverted(&response), inodes.learn(response));
        if attributes.origin == origin && !is_reverted { Ok((attributes, inode.name)) } else { Err(Errno::ESTALE) }
    }

    /// The committed attributes, at most a second old.
    pub(super) async fn committed(&self, ino: u64) -> Result<Attributes> {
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
    pub(super) fn changed(&self, inode: &Inode) -> Attributes {
        self.inodes().learn(Attributes::new(inode, Instant::now()))
    }

    /// Moves an open file to newer attributes. If another client has written, the kernel's pages are dropped soon after.
    pub(super) fn adopt(&self, state: &mut State, attributes: Attributes) {
        let is_same_file = (attributes.file_id, attributes.origin) == (state.base.file_id, state.base.origin);
        if state.draft.is_none() && is_same_file && attributes.is_newer_than(&state.base) {
            if attributes.version != state.base.version && attributes.version != state.paged_version {
                self.notices.invalidate([Cached::Version {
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
    fn describe(&self, ino: u64, fetched: Attributes) -> Entry {
        let file = self.open_file(ino);
        let local = file.as_ref().and_then(|file| file.local());
        self.notices.grant(Cached::Attributes(ino));
        let mut inodes = self.inodes();
        let newest =
            Some(inodes.learn(Attributes { linked: true, ..fetched })).filter(|it| it.origin == fetched.origin);
        let attributes = local.or_else(|| inodes.removed(ino)).or(newest).unwrap_or(fetched);
        Entry { ino, attributes, ttl: if file.is_some() { Duration::ZERO } else { inodes.ttl(fetched.as_of) } }
    }

    /// Describes a name to the kernel, which holds a reference until it forgets the inode.
    pub(super) fn enter(&self, parent: u64, name: &str, attributes: Attributes) -> Entry {
        self.inodes().detach_if_reverted(&attributes);
        let newest = Attributes { as_of: attributes.as_of, ..self.inodes().learn(attributes) };
        let ino = self.inodes().reference(Place::new(parent, name), newest);
        self.notices.grant(Cached::Name { parent, name: name.to_owned(), is_directory: newest.is_directory() });
        self.describe(ino, newest)
    }

    pub(crate) async fn stat(&self, ino: u64) -> Result<Entry> {
        let attributes = match self.committed(ino).await {
            Err(errno) if errno == Errno::ESTALE => {
                // This mount may be renaming or unlinking the file.
                let _gate = self.gates[super::gate_of(self.place(ino)?)].read().await;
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
        call: &Call,
        ino: u64,
        handle: Option<u64>,
        size: Option<u64>,
        set: &PosixChange,
    ) -> Result<Entry> {
        let Some(file) = self.open_file(ino) else {
            let (file_id, origin) = self.inodes().identity(ino)?;
            let inode = if size.is_some() {
                let edit = Edit { truncate: size, ..Edit::default() };
                self.send(file_id, &Patch { edit, set: *set, origin: Some(origin), ..Patch::default() }, &[], None)
                    .await?
            } else {
                self.send_attributes(file_id, set).await?
            };
            let attributes = self.changed(&inode);
            return if attributes.origin == origin { Ok(self.describe(ino, attributes)) } else { Err(Errno::ESTALE) };
        };
        let state = &mut *file.state.write().await;
        match (size, handle) {
            (Some(size), Some(handle)) => {
                self.change(call, &*self.descriptor(handle)?, state, Change::Truncate(size)).await?
            }
            (Some(_), None) => self.resize_now(state, Edit { truncate: size, ..Edit::default() }, 0).await?,
            (None, _) => {}
        }
        self.set_on_open_file(state, set).await?;
        Ok(self.describe(ino, state.base))
    }

    /// Times join a pending commit, which would otherwise overwrite them. Modes and owners are sent at once.
    pub(super) async fn set_on_open_file(&self, state: &mut State, set: &PosixChange) -> Result<()> {
        if state.draft.is_some() {
            state.base.apply(set);
        } else if state.dirty.is_none() || set.mode.or(set.uid).or(set.gid).is_some() {
            let inode = self.send_attributes(self.file_id(state.ino)?, set).await?;
            self.adopt(state, self.changed(&inode));
        }
        if let Some(dirty) = &mut state.dirty {
            dirty.set.atime_ns = set.atime_ns.or(dirty.set.atime_ns);
            dirty.set.mtime_ns = set.mtime_ns.or(dirty.set.mtime_ns);
            dirty.set.ctime_ns = set.ctime_ns.or(dirty.set.ctime_ns);
        }
        state.publish();
        Ok(())
    }

    async fn send_attributes(&self, file_id: u64, set: &PosixChange) -> Result<Inode> {
        self.remote.call(|it| async move { it.set_inode(&by_id(file_id), set).await }).await.map_err(stale_if_missing)
    }

    /// The caller's usage and quota, if the credentials allow reading them.
    pub(crate) async fn space(&self) -> Space {
        let usage = timeout(USAGE_TIMEOUT, self.remote.directory.usage()).await.ok().and_then(Result::ok);
        let (bytes, files) = usage.map(|it| ((it.bytes, it.max_bytes), (it.files, it.max_files))).unwrap_or_default();
        let total_and_free = |(used, limit): (u64, u64), unlimited| match limit {
            0 => (used.saturating_add(unlimited), unlimited),
            _ => (limit, limit.saturating_sub(used)),
        };
        let ((bytes, free_bytes), (files, free_files)) =
            (total_and_free(bytes, UNLIMITED.0), total_and_free(files, UNLIMITED.1));
        Space { bytes, free_bytes, files, free_files }
    }
}

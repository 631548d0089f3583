//! Opens, syncs and closes files.

use std::sync::Arc;

use fuser::{Errno, FopenFlags};
use nix::libc;
use parking_lot::Mutex;

use super::names::NewInodeSpec;
use super::{InodeReply, OpenReply, Volume, name_lock_index};
use crate::Result;
use crate::attributes::InodeAttributes;
use crate::calls::FuseCall;
use crate::dirty::FileDataChange;
use crate::inodes::DentryKey;
use crate::open_file::{OpenDescriptor, OpenInode};

const fn writes(flags: i32) -> bool {
    flags & (libc::O_WRONLY | libc::O_RDWR | libc::O_TRUNC) != 0
}

impl Volume {
    pub(crate) async fn open(&self, call: &FuseCall, ino: u64, flags: i32, is_root: bool) -> Result<OpenReply> {
        let _name_lock = self.name_locks[name_lock_index(self.dentry(ino)?)].read().await;
        let attributes = match self.open_file(ino).and_then(|file| file.local()) {
            Some(local) if !local.linked => local,
            _ => self.revalidate(ino).await?,
        };
        if writes(flags) && !attributes.writable {
            return Err(Errno::EACCES);
        }
        let opened = self.attach(call, ino, attributes, flags, self.random_id()).await?;
        self.drop_outdated_pages(&*self.descriptor(opened.handle)?).await;
        let truncated =
            if flags & libc::O_TRUNC == 0 { Ok(()) } else { self.truncate(call, opened.handle, is_root).await };
        self.release_on_error(opened, truncated.and(call.check())).await
    }

    async fn revalidate(&self, ino: u64) -> Result<InodeAttributes> {
        let (attributes, name) = self.fetch(ino).await?;
        let mut inodes = self.inodes();
        let node = inodes.node(ino)?;
        let dentry = DentryKey::new(node.dentry.parent, &name);
        // After another client's rename, the path that the kernel has cached may lead to another file.
        if std::mem::replace(&mut node.dentry, dentry) == dentry { Ok(attributes) } else { Err(Errno::ESTALE) }
    }

    async fn truncate(&self, call: &FuseCall, handle: u64, is_root: bool) -> Result<()> {
        let descriptor = self.descriptor(handle)?;
        let state = &mut *descriptor.file.state.write().await;
        if !is_root {
            self.drop_privileges(state).await?;
        }
        self.change(call, &descriptor, state, FileDataChange::Truncate(0)).await
    }

    pub(crate) async fn create(
        &self,
        call: &FuseCall,
        new: &NewInodeSpec,
        flags: i32,
    ) -> Result<(InodeReply, OpenReply)> {
        let writer = self.random_id();
        let entry = match self.create_entry(new, writer).await {
            // Another client created the file first. On `ESTALE` the kernel looks the name up again, and checks that
            // file's permissions.
            Err(errno) if errno == Errno::EEXIST && flags & libc::O_EXCL == 0 => return Err(Errno::ESTALE),
            entry => entry?,
        };
        self.inodes().node(entry.ino)?.paged_version = entry.attributes.version;
        let opened = self.attach(call, entry.ino, entry.attributes, flags, writer).await?;
        Ok((entry, self.release_on_error(opened, call.check()).await?))
    }

    /// Releases the new descriptor if `outcome` is an error, because the kernel does not release a descriptor that it
    /// never received.
    async fn release_on_error(&self, opened: OpenReply, outcome: Result<()>) -> Result<OpenReply> {
        if outcome.is_err() {
            self.release(opened.handle).await.ok();
        }
        outcome.map(|()| opened)
    }

    async fn attach(
        &self,
        call: &FuseCall,
        ino: u64,
        attributes: InodeAttributes,
        open_flags: i32,
        writer: u64,
    ) -> Result<OpenReply> {
        let file = {
            let mut files = self.files.lock();
            if !attributes.linked && !files.contains_key(&ino) {
                return Err(Errno::ESTALE);
            }
            let paged_version = self.inodes().node(ino)?.paged_version;
            let (file, descriptors) =
                files.entry(ino).or_insert_with(|| (Arc::new(OpenInode::new(ino, attributes, paged_version)), 0));
            *descriptors += 1;
            self.invalidator.opened(ino);
            file.clone()
        };
        let state = &mut *file.state.write().await;
        self.fence(state).ok();
        self.adopt(state, attributes);
        let mut flags = FopenFlags::empty();
        flags.set(FopenFlags::FOPEN_KEEP_CACHE, state.paged_version == state.base.version);
        // The page cache would split an append at a page boundary, and store it at an offset that is only a guess.
        flags.set(FopenFlags::FOPEN_DIRECT_IO, open_flags & libc::O_APPEND != 0);
        let (handle, writer) = (self.new_handle(), writes(open_flags).then_some(writer));
        let descriptor = OpenDescriptor {
            file: file.clone(),
            opener: call.pid,
            is_direct: flags.contains(FopenFlags::FOPEN_DIRECT_IO),
            writer,
            failures: state.failures,
            read_tracker: Mutex::default(),
        };
        self.descriptors.lock().insert(handle, Arc::new(descriptor));
        Ok(OpenReply { handle, flags })
    }

    pub(crate) async fn sync(&self, handle: u64) -> Result<()> {
        let descriptor = self.descriptor(handle)?;
        let state = &mut *descriptor.file.state.write().await;
        descriptor.check(state)?;
        self.commit(state).await
    }

    /// Every `close` commits, and releases the `fcntl` locks of its process.
    pub(crate) async fn flush(&self, handle: u64, owner: u64) -> Result<()> {
        let descriptor = self.descriptor(handle)?;
        let synced = if descriptor.writer.is_some() { self.sync(handle).await } else { Ok(()) };
        if !descriptor.file.state.read().await.holders.contains_key(&(owner, false)) {
            return synced;
        }
        synced.and(self.unlock_all(&mut *descriptor.file.state.write().await, (owner, false)).await)
    }

    /// Follows the last `close` or `munmap` of a descriptor. The kernel does not wait for it.
    pub(crate) async fn release(&self, handle: u64) -> Result<()> {
        let descriptor = self.descriptors.lock().remove(&handle).ok_or(Errno::EBADF)?;
        let state = &mut *descriptor.file.state.write().await;
        // Commit only if this descriptor made the last change. A descriptor that was opened later may have unfinished
        // changes, which other clients should not see yet.
        let wrote_last = state.dirty.as_ref().is_some_and(|dirty| Some(dirty.writer) == descriptor.writer);
        let mut result = if wrote_last { self.commit(state).await } else { Ok(()) };
        let owners: Vec<_> =
            state.holders.iter().filter(|(_, held)| held.handle == handle).map(|(owner, _)| *owner).collect();
        for owner in owners {
            result = result.and(self.unlock_all(state, owner).await);
        }
        let mut files = self.files.lock();
        if let Some((_, descriptors @ 2..)) = files.get_mut(&state.ino) {
            *descriptors -= 1;
            return result;
        }
        files.remove(&state.ino);
        self.invalidator.closed(state.ino);
        if let Ok(node) = self.inodes().node(state.ino) {
            node.paged_version = state.paged_version;
        }
        if let Some(draft) = state.draft {
            state.dirty = None;
            self.discard_draft(draft);
        }
        result
    }
}

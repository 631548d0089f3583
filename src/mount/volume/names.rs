//! Looks up, creates, removes and renames entries. Each change is one atomic request.

use std::ffi::{OsStr, OsString};
use std::sync::Arc;

use fuser::{Errno, Owner};
use futures_util::future::OptionFuture;
use ringmaster_protocol::fs::{
    ChildSelector, CreateInodeRequest, InodeChangeResponse, InodeKindName, PosixUpdate, RenameRequest, UnlinkRequest,
};
use ringmaster_types::path::{MAX_COMPONENT_BYTES, is_component};
use tokio::sync::RwLockWriteGuard;
use tokio::time::Instant;

use super::{InodeReply, Volume, name_lock_index};
use crate::Result;
use crate::attributes::{InodeAttributes, SET_GID};
use crate::dirty::DirtyData;
use crate::inodes::DentryKey;
use crate::invalidation::KernelCacheItem;
use crate::open_file::OpenInode;
use crate::remote::{by_id, stale_if_missing};

pub(crate) struct NewInodeSpec {
    pub parent: u64,
    pub name: OsString,
    pub kind: InodeKindName,
    /// The kernel has applied the umask.
    pub mode: u32,
    pub owner: Owner,
    pub rdev: u32,
    pub target: Option<String>,
}

impl NewInodeSpec {
    pub(crate) fn new(parent: u64, name: &OsStr, kind: InodeKindName, mode: u32, owner: Owner) -> Self {
        Self { parent, name: name.to_owned(), kind, mode: mode & 0o7777, owner, rdev: 0, target: None }
    }
}

impl Volume {
    fn child(&self, parent: u64, name: &OsStr) -> Result<ChildSelector> {
        if name.len() > MAX_COMPONENT_BYTES {
            return Err(Errno::ENAMETOOLONG);
        }
        let name = name.to_str().ok_or(Errno::EILSEQ)?;
        if !is_component(name) {
            return Err(Errno::EINVAL);
        }
        Ok(ChildSelector { parent: self.file_id(parent)?, name: name.to_owned() })
    }

    async fn find(&self, child: &ChildSelector) -> Result<InodeAttributes> {
        let requested_at = Instant::now();
        Ok(InodeAttributes::new(&self.remote.call(|it| async move { it.lookup(child).await }).await?, requested_at))
    }

    /// Missing names are never cached, so that a file can be opened as soon as another client has created it.
    pub(crate) async fn lookup(&self, parent: u64, name: &OsStr) -> Result<InodeReply> {
        let child = self.child(parent, name)?;
        // Keep this mount from renaming the entry during the lookup. A response that arrived after the rename would put
        // the old name back into the kernel's cache.
        let _name_lock = self.name_locks[name_lock_index(DentryKey::new(parent, &child.name))].read().await;
        Ok(self.register_entry(parent, &child.name, self.find(&child).await?))
    }

    pub(crate) async fn create_entry(&self, new: &NewInodeSpec, writer: u64) -> Result<InodeReply> {
        let (at, parent) = (self.child(new.parent, &new.name)?, self.committed(new.parent).await?);
        let (inherited, now) = (parent.mode() & SET_GID, Some(self.now_ns()));
        let set = PosixUpdate {
            mode: Some(if new.kind == InodeKindName::Directory { new.mode | inherited } else { new.mode }),
            uid: Some(new.owner.uid),
            gid: Some(if inherited == 0 { new.owner.gid } else { parent.gid() }),
            atime_ns: now,
            mtime_ns: now,
            ctime_ns: now,
        };
        let create =
            &CreateInodeRequest { at, kind: new.kind, set, rdev: new.rdev, target: new.target.clone(), writer };
        let changed =
            self.remote.call(|it| async move { it.create_inode(create).await }).await.map_err(stale_if_missing)?;
        Ok(self.register_entry(new.parent, &create.at.name, self.names_changed(&changed)))
    }

    fn names_changed(&self, changed: &InodeChangeResponse) -> InodeAttributes {
        for parent in &changed.parents {
            self.cache_response(parent);
        }
        self.cache_response(&changed.inode)
    }

    pub(crate) async fn unlink(&self, parent: u64, name: &OsStr, directory: bool) -> Result<()> {
        let unlink = &UnlinkRequest { at: self.child(parent, name)?, directory, time_ns: Some(self.now_ns()) };
        let dentry = DentryKey::new(parent, &unlink.at.name);
        let _name_lock = self.lock_name(name_lock_index(dentry)).await;
        let victim = self.open_file_at(dentry, &unlink.at).await?;
        let changed = self.displace(victim, self.remote.call(|it| async move { it.unlink(unlink).await })).await?;
        let last = self.names_changed(&changed);
        self.inodes().remove(last);
        Ok(())
    }

    pub(crate) async fn rename(&self, from: (u64, &OsStr), to: (u64, &OsStr), no_replace: bool) -> Result<()> {
        let rename = &RenameRequest {
            from: self.child(from.0, from.1)?,
            to: self.child(to.0, to.1)?,
            no_replace,
            time_ns: Some(self.now_ns()),
        };
        let (old, new) = (DentryKey::new(from.0, &rename.from.name), DentryKey::new(to.0, &rename.to.name));
        let (low, high) =
            (name_lock_index(old).min(name_lock_index(new)), name_lock_index(old).max(name_lock_index(new)));
        let _name_locks =
            (self.lock_name(low).await, OptionFuture::from((low != high).then(|| self.lock_name(high))).await);

        let source = self.find(&rename.from).await?;
        let file = self.open_file_for(&source);
        let victim = self
            .open_file_at(new, &rename.to)
            .await?
            .filter(|victim| !file.as_ref().is_some_and(|file| Arc::ptr_eq(file, victim)));
        let mut state = OptionFuture::from(file.as_ref().map(|file| file.state.write())).await;
        if let Some(state) = &mut state {
            // Other clients must not find an incomplete file under the new name.
            self.commit(state).await?;
        }
        let changed =
            self.displace(victim, self.remote.call(|it| async move { it.rename_inode(rename).await })).await?;
        let moved = self.names_changed(&changed);
        if self.inode_of(&source).is_some() {
            self.inodes().rename(source.file_id, new, &moved);
        }
        if let Some(state) = &mut state
            && moved.file_id != source.file_id
        {
            (state.base, state.paged_version) = (moved, 0);
            self.invalidator.invalidate([KernelCacheItem::Pages(state.ino)]);
        }
        self.invalidator.grant(KernelCacheItem::Name {
            parent: to.0,
            name: rename.to.name.clone(),
            is_directory: moved.is_directory(),
        });
        Ok(())
    }

    async fn lock_name(&self, index: usize) -> RwLockWriteGuard<'_, Option<Instant>> {
        let mut guard = self.name_locks[index].write().await;
        *guard = Some(Instant::now());
        guard
    }

    fn inode_of(&self, attributes: &InodeAttributes) -> Option<u64> {
        let inodes = self.inodes();
        inodes
            .find(attributes.file_id)
            .filter(|ino| inodes.identity(*ino) == Ok((attributes.file_id, attributes.origin)))
    }

    fn open_file_for(&self, attributes: &InodeAttributes) -> Option<Arc<OpenInode>> {
        self.open_file(self.inode_of(attributes)?)
    }

    /// Returns the open file that has this name. The cluster is queried only if an open file had the name at the
    /// kernel's last lookup.
    async fn open_file_at(&self, dentry: DentryKey, child: &ChildSelector) -> Result<Option<Arc<OpenInode>>> {
        if !self.open_inodes().into_iter().any(|ino| self.dentry(ino) == Ok(dentry)) {
            return Ok(None);
        }
        match self.find(child).await {
            Err(errno) if errno == Errno::ENOENT => Ok(None),
            found => Ok(self.open_file_for(&found?)),
        }
    }

    /// Sends a request that unlinks or replaces `victim`, an open file. Its descriptors then use a draft, a private
    /// copy of the file in the cluster.
    async fn displace(
        &self,
        victim: Option<Arc<OpenInode>>,
        request: impl Future<Output = Result<InodeChangeResponse>>,
    ) -> Result<InodeChangeResponse> {
        let Some(file) = victim else { return request.await };
        let mut state = file.state.write().await;
        if self.open_file(state.ino).is_none() {
            return request.await;
        }
        let file_id = state.base.file_id;
        let draft = match self.remote.call(|it| async move { it.open_draft(file_id, false).await }).await {
            Err(errno) if errno == Errno::ENOENT => return request.await,
            draft => draft?,
        };
        let changed = request.await.inspect_err(|_| self.discard_draft(draft.id))?;
        // Another client may have moved the victim since it was looked up. The file then still exists, so its changes
        // must be committed to it and not to a draft.
        if changed.inode.file_id != file_id
            && self.remote.call(|it| async move { it.inode(&by_id(file_id)).await }).await.err() != Some(Errno::ENOENT)
        {
            self.discard_draft(draft.id);
            return Ok(changed);
        }
        state.draft = Some(draft.id);
        drop(state.dirty.as_mut().and_then(DirtyData::take_early));
        (state.base.size, state.base.linked, state.base.posix.ctime_ns) = (draft.size, false, self.now_ns());
        state.publish();
        self.inodes().remove(state.base);
        Ok(changed)
    }
}

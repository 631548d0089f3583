//! Looks up, creates, removes and renames entries. Each change is one atomic request.

use std::ffi::{OsStr, OsString};
use std::sync::Arc;

use fuser::{Errno, Owner};
use futures_util::future::OptionFuture;
use ringmaster_protocol::fs::{Changed, Child, Create, InodeKind, PosixChange, Rename, Unlink};
use ringmaster_types::path::{MAX_COMPONENT_BYTES, is_component};
use tokio::sync::RwLockWriteGuard;
use tokio::time::Instant;

use super::{Entry, Volume, gate_of};
use crate::Result;
use crate::attributes::{Attributes, SET_GID};
use crate::dirty::Dirty;
use crate::inodes::Place;
use crate::notices::Cached;
use crate::open_file::OpenFile;
use crate::remote::{by_id, stale_if_missing};

pub(crate) struct NewEntry {
    pub parent: u64,
    pub name: OsString,
    pub kind: InodeKind,
    /// The kernel has applied the umask.
    pub mode: u32,
    pub owner: Owner,
    pub rdev: u32,
    pub target: Option<String>,
}

impl NewEntry {
    pub(crate) fn new(parent: u64, name: &OsStr, kind: InodeKind, mode: u32, owner: Owner) -> Self {
        Self { parent, name: name.to_owned(), kind, mode: mode & 0o7777, owner, rdev: 0, target: None }
    }
}

impl Volume {
    fn child(&self, parent: u64, name: &OsStr) -> Result<Child> {
        if name.len() > MAX_COMPONENT_BYTES {
            return Err(Errno::ENAMETOOLONG);
        }
        let name = name.to_str().ok_or(Errno::EILSEQ)?;
        if !is_component(name) {
            return Err(Errno::EINVAL);
        }
        Ok(Child { parent: self.file_id(parent)?, name: name.to_owned() })
    }

    async fn find(&self, child: &Child) -> Result<Attributes> {
        let asked = Instant::now();
        Ok(Attributes::new(&self.remote.call(|it| async move { it.lookup(child).await }).await?, asked))
    }

    /// Missing names are never cached, so that a file can be opened as soon as another client has created it.
    pub(crate) async fn lookup(&self, parent: u64, name: &OsStr) -> Result<Entry> {
        let child = self.child(parent, name)?;
        // A response that a local rename overtakes would bring the old name back.
        let _gate = self.gates[gate_of(Place::new(parent, &child.name))].read().await;
        Ok(self.enter(parent, &child.name, self.find(&child).await?))
    }

    pub(crate) async fn make(&self, new: &NewEntry, writer: u64) -> Result<Entry> {
        let (at, parent) = (self.child(new.parent, &new.name)?, self.committed(new.parent).await?);
        let (inherited, now) = (parent.mode() & SET_GID, Some(self.now_ns()));
        let set = PosixChange {
            mode: Some(if new.kind == InodeKind::Directory { new.mode | inherited } else { new.mode }),
            uid: Some(new.owner.uid),
            gid: Some(if inherited == 0 { new.owner.gid } else { parent.gid() }),
            atime_ns: now,
            mtime_ns: now,
            ctime_ns: now,
        };
        let create = &Create { at, kind: new.kind, set, rdev: new.rdev, target: new.target.clone(), writer };
        let changed =
            self.remote.call(|it| async move { it.create_inode(create).await }).await.map_err(stale_if_missing)?;
        Ok(self.enter(new.parent, &create.at.name, self.names_changed(&changed)))
    }

    fn names_changed(&self, changed: &Changed) -> Attributes {
        for parent in &changed.parents {
            self.changed(parent);
        }
        self.changed(&changed.inode)
    }

    pub(crate) async fn unlink(&self, parent: u64, name: &OsStr, directory: bool) -> Result<()> {
        let unlink = &Unlink { at: self.child(parent, name)?, directory, time_ns: Some(self.now_ns()) };
        let place = Place::new(parent, &unlink.at.name);
        let _gate = self.close_gate(gate_of(place)).await;
        let victim = self.open_at(place, &unlink.at).await?;
        let changed = self.displace(victim, self.remote.call(|it| async move { it.unlink(unlink).await })).await?;
        let last = self.names_changed(&changed);
        self.inodes().remove(last);
        Ok(())
    }

    pub(crate) async fn rename(&self, from: (u64, &OsStr), to: (u64, &OsStr), no_replace: bool) -> Result<()> {
        let rename = &Rename {
            from: self.child(from.0, from.1)?,
            to: self.child(to.0, to.1)?,
            no_replace,
            time_ns: Some(self.now_ns()),
        };
        let (old, new) = (Place::new(from.0, &rename.from.name), Place::new(to.0, &rename.to.name));
        let (low, high) = (gate_of(old).min(gate_of(new)), gate_of(old).max(gate_of(new)));
        let _gates =
            (self.close_gate(low).await, OptionFuture::from((low != high).then(|| self.close_gate(high))).await);

        let source = self.find(&rename.from).await?;
        let file = self.open_as(&source);
        let victim = self
            .open_at(new, &rename.to)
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
            self.notices.invalidate([Cached::Pages(state.ino)]);
        }
        self.notices.grant(Cached::Name {
            parent: to.0,
            name: rename.to.name.clone(),
            is_directory: moved.is_directory(),
        });
        Ok(())
    }

    async fn close_gate(&self, index: usize) -> RwLockWriteGuard<'_, Option<Instant>> {
        let mut gate = self.gates[index].write().await;
        *gate = Some(Instant::now());
        gate
    }

    fn inode_of(&self, attributes: &Attributes) -> Option<u64> {
        let inodes = self.inodes();
        inodes
            .find(attributes.file_id)
            .filter(|ino| inodes.identity(*ino) == Ok((attributes.file_id, attributes.origin)))
    }

    fn open_as(&self, attributes: &Attributes) -> Option<Arc<OpenFile>> {
        self.open_file(self.inode_of(attributes)?)
    }

    /// Returns the open file that has this name. The cluster is queried only if an open file had the name at the
    /// kernel's last lookup.
    async fn open_at(&self, place: Place, child: &Child) -> Result<Option<Arc<OpenFile>>> {
        if !self.open_inodes().into_iter().any(|ino| self.place(ino) == Ok(place)) {
            return Ok(None);
        }
        match self.find(child).await {
            Err(errno) if errno == Errno::ENOENT => Ok(None),
            found => Ok(self.open_as(&found?)),
        }
    }

    /// Sends a request that unlinks or replaces `victim`. The open file then continues as a draft.
    async fn displace(
        &self,
        victim: Option<Arc<OpenFile>>,
        request: impl Future<Output = Result<Changed>>,
    ) -> Result<Changed> {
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
        // Another client may have moved the victim since it was looked up. It then still has a name, and needs its commits.
        if changed.inode.file_id != file_id
            && self.remote.call(|it| async move { it.inode(&by_id(file_id)).await }).await.err() != Some(Errno::ENOENT)
        {
            self.discard_draft(draft.id);
            return Ok(changed);
        }
        state.draft = Some(draft.id);
        drop(state.dirty.as_mut().and_then(Dirty::take_early));
        (state.base.size, state.base.linked, state.base.posix.ctime_ns) = (draft.size, false, self.now_ns());
        state.publish();
        self.inodes().remove(state.base);
        Ok(changed)
    }
}

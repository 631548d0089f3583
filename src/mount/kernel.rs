//! Translates FUSE requests into operations of the volume.

use std::ffi::OsStr;
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::SystemTime;

use fuser::{
    BsdFileFlags, Errno, FileHandle, Filesystem, INodeNo, InitFlags, KernelConfig, LockOwner, OpenFlags, Owner,
    RenameFlags, ReplyAttr, ReplyCreate, ReplyData, ReplyDirectoryPlus, ReplyEmpty, ReplyEntry, ReplyLock, ReplyOpen,
    ReplyStatfs, ReplyWrite, ReplyXattr, Request, RequestId, TimeOrNow, WriteFlags,
};
use nix::libc;
use ringmaster_protocol::fs::{InodeKindName, PosixUpdate};

use crate::Result;
use crate::attributes::to_nanos;
use crate::calls::{FuseCall, FuseCallRunner};
use crate::replies::Respond;
use crate::volume::{NewInodeSpec, Volume, property_name, range_lock};

/// The kernel's default limit for one request.
const MAX_WRITE: u32 = 1 << 20;
/// Maximum background requests in flight: read-ahead, page write-back and releases.
const MAX_BACKGROUND: u16 = 64;

pub(crate) struct FuseAdapter {
    volume: Arc<Volume>,
    calls: Arc<FuseCallRunner>,
}

impl FuseAdapter {
    pub(crate) fn new(volume: Arc<Volume>) -> Self {
        Self { calls: FuseCallRunner::new(volume.progress.clone()), volume }
    }

    fn serve<R: Respond, F>(&self, request: &Request, reply: R, work: impl FnOnce(Arc<Volume>, Arc<FuseCall>) -> F)
    where
        F: Future<Output = Result<R::Value>> + Send + 'static,
    {
        self.calls.spawn(request, |call| work(self.volume.clone(), call), |result| reply.respond(result));
    }

    fn create_entry(&self, request: &Request, new: NewInodeSpec, reply: ReplyEntry) {
        self.serve(request, reply, |volume, _| async move { volume.create_entry(&new, 0).await });
    }
}

impl Filesystem for FuseAdapter {
    /// The kernel's write-back cache stays off: with it, the kernel ignores sizes that other clients set, and writes
    /// whole pages.
    fn init(&mut self, _: &Request, config: &mut KernelConfig) -> io::Result<()> {
        let required = InitFlags::FUSE_POSIX_LOCKS
            | InitFlags::FUSE_FLOCK_LOCKS
            | InitFlags::FUSE_ATOMIC_O_TRUNC
            | InitFlags::FUSE_DO_READDIRPLUS;
        let optional =
            InitFlags::FUSE_PARALLEL_DIROPS | InitFlags::FUSE_CACHE_SYMLINKS | InitFlags::FUSE_DIRECT_IO_ALLOW_MMAP;
        config.set_max_write(MAX_WRITE).ok();
        config.set_max_background(MAX_BACKGROUND).ok();
        config
            .add_capabilities(required | (optional & config.capabilities()))
            .map_err(|missing| io::Error::other(format!("the kernel lacks {missing:?}")))
    }

    fn interrupt(&self, _: &Request, id: RequestId) -> Result<()> {
        self.calls.interrupt(id);
        Ok(())
    }

    fn lookup(&self, request: &Request, parent: INodeNo, name: &OsStr, reply: ReplyEntry) {
        let name = name.to_owned();
        self.serve(request, reply, |volume, _| async move { volume.lookup(parent.0, &name).await });
    }

    fn forget(&self, _: &Request, ino: INodeNo, lookups: u64) {
        self.volume.forget(ino.0, lookups);
    }

    fn getattr(&self, request: &Request, ino: INodeNo, _: Option<FileHandle>, reply: ReplyAttr) {
        self.serve(request, reply, |volume, _| async move { volume.stat(ino.0).await });
    }

    fn setattr(
        &self,
        request: &Request,
        ino: INodeNo,
        mode: Option<u32>,
        uid: Option<u32>,
        gid: Option<u32>,
        size: Option<u64>,
        atime: Option<TimeOrNow>,
        mtime: Option<TimeOrNow>,
        _ctime: Option<SystemTime>,
        handle: Option<FileHandle>,
        _crtime: Option<SystemTime>,
        _chgtime: Option<SystemTime>,
        _bkuptime: Option<SystemTime>,
        _: Option<BsdFileFlags>,
        _kill_suid_gid: bool,
        reply: ReplyAttr,
    ) {
        let now = self.volume.now_ns();
        let nanos = |time| match time {
            TimeOrNow::SpecificTime(time) => to_nanos(time),
            TimeOrNow::Now => now,
        };
        let (atime_ns, mtime_ns) = (atime.map(nanos), mtime.map(nanos).or(size.map(|_| now)));
        let set =
            PosixUpdate { mode: mode.map(|mode| mode & 0o7777), uid, gid, atime_ns, mtime_ns, ctime_ns: Some(now) };
        self.serve(request, reply, |volume, call| async move {
            volume.set_attributes(&call, ino.0, handle.map(|it| it.0), size, &set).await
        });
    }

    fn readlink(&self, request: &Request, ino: INodeNo, reply: ReplyData) {
        self.serve(request, reply, |volume, _| async move { volume.read_link(ino.0).await });
    }

    fn mknod(
        &self,
        request: &Request,
        parent: INodeNo,
        name: &OsStr,
        mode: u32,
        _umask: u32,
        rdev: u32,
        owner: Owner,
        reply: ReplyEntry,
    ) {
        let (kind, rdev) = match mode & libc::S_IFMT {
            libc::S_IFIFO => (InodeKindName::Fifo, 0),
            libc::S_IFSOCK => (InodeKindName::Socket, 0),
            libc::S_IFCHR => (InodeKindName::CharDevice, rdev),
            libc::S_IFBLK => (InodeKindName::BlockDevice, rdev),
            _ => (InodeKindName::File, 0),
        };
        self.create_entry(
            request,
            NewInodeSpec { rdev, ..NewInodeSpec::new(parent.0, name, kind, mode, owner) },
            reply,
        );
    }

    fn mkdir(
        &self,
        request: &Request,
        parent: INodeNo,
        name: &OsStr,
        mode: u32,
        _umask: u32,
        owner: Owner,
        reply: ReplyEntry,
    ) {
        self.create_entry(request, NewInodeSpec::new(parent.0, name, InodeKindName::Directory, mode, owner), reply);
    }

    fn symlink(
        &self,
        request: &Request,
        parent: INodeNo,
        name: &OsStr,
        target: &Path,
        owner: Owner,
        reply: ReplyEntry,
    ) {
        let Some(target) = target.to_str() else { return reply.error(Errno::EILSEQ) };
        let new = NewInodeSpec::new(parent.0, name, InodeKindName::Symlink, 0o777, owner);
        self.create_entry(request, NewInodeSpec { target: Some(target.to_owned()), ..new }, reply);
    }

    /// `EPERM` is the documented error of a file system without hard links.
    fn link(&self, _: &Request, _: INodeNo, _: INodeNo, _: &OsStr, reply: ReplyEntry) {
        reply.error(Errno::EPERM);
    }

    fn unlink(&self, request: &Request, parent: INodeNo, name: &OsStr, reply: ReplyEmpty) {
        let name = name.to_owned();
        self.serve(request, reply, |volume, _| async move { volume.unlink(parent.0, &name, false).await });
    }

    fn rmdir(&self, request: &Request, parent: INodeNo, name: &OsStr, reply: ReplyEmpty) {
        let name = name.to_owned();
        self.serve(request, reply, |volume, _| async move { volume.unlink(parent.0, &name, true).await });
    }

    fn rename(
        &self,
        request: &Request,
        parent: INodeNo,
        name: &OsStr,
        new_parent: INodeNo,
        new_name: &OsStr,
        flags: RenameFlags,
        _: Option<Owner>,
        reply: ReplyEmpty,
    ) {
        if !RenameFlags::RENAME_NOREPLACE.contains(flags) {
            return reply.error(Errno::EINVAL);
        }
        let (name, new_name) = (name.to_owned(), new_name.to_owned());
        self.serve(request, reply, |volume, _| async move {
            volume.rename((parent.0, &name), (new_parent.0, &new_name), !flags.is_empty()).await
        });
    }

    fn open(&self, request: &Request, ino: INodeNo, flags: OpenFlags, _kill_suid_gid: bool, reply: ReplyOpen) {
        let is_root = request.uid() == Some(0);
        self.serve(request, reply, |volume, call| async move { volume.open(&call, ino.0, flags.0, is_root).await });
    }

    fn create(
        &self,
        request: &Request,
        parent: INodeNo,
        name: &OsStr,
        mode: u32,
        _umask: u32,
        flags: i32,
        _kill_suid_gid: bool,
        owner: Owner,
        reply: ReplyCreate,
    ) {
        let new = NewInodeSpec::new(parent.0, name, InodeKindName::File, mode, owner);
        self.serve(request, reply, |volume, call| async move { volume.create(&call, &new, flags).await });
    }

    fn read(
        &self,
        request: &Request,
        _: INodeNo,
        handle: FileHandle,
        offset: u64,
        size: u32,
        _: OpenFlags,
        _: Option<LockOwner>,
        reply: ReplyData,
    ) {
        let range = offset..offset.saturating_add(size.into());
        self.serve(request, reply, |volume, _| async move { volume.read(handle.0, range).await });
    }

    fn write(
        &self,
        request: &Request,
        _: INodeNo,
        handle: FileHandle,
        offset: u64,
        data: &[u8],
        write_flags: WriteFlags,
        flags: OpenFlags,
        _: Option<LockOwner>,
        reply: ReplyWrite,
    ) {
        let data = data.to_vec();
        self.serve(request, reply, |volume, call| async move {
            volume.write(&call, handle.0, offset, &data, write_flags, flags.0).await.map(|()| data.len() as u32)
        });
    }

    fn fallocate(
        &self,
        request: &Request,
        _: INodeNo,
        handle: FileHandle,
        offset: u64,
        length: u64,
        mode: i32,
        reply: ReplyEmpty,
    ) {
        let range = offset..offset.saturating_add(length);
        self.serve(request, reply, |volume, call| async move { volume.allocate(&call, handle.0, range, mode).await });
    }

    fn flush(&self, request: &Request, _: INodeNo, handle: FileHandle, owner: LockOwner, reply: ReplyEmpty) {
        self.serve(request, reply, |volume, _| async move { volume.flush(handle.0, owner.0).await });
    }

    fn fsync(&self, request: &Request, _: INodeNo, handle: FileHandle, _data_only: bool, reply: ReplyEmpty) {
        self.serve(request, reply, |volume, _| async move { volume.sync(handle.0).await });
    }

    fn release(
        &self,
        request: &Request,
        _: INodeNo,
        handle: FileHandle,
        _: OpenFlags,
        _: Option<LockOwner>,
        _flush: bool,
        reply: ReplyEmpty,
    ) {
        self.serve(request, reply, |volume, _| async move { volume.release(handle.0).await });
    }

    fn opendir(&self, _: &Request, _: INodeNo, _: OpenFlags, reply: ReplyOpen) {
        reply.respond(Ok(self.volume.open_listing()));
    }

    fn readdirplus(&self, request: &Request, ino: INodeNo, handle: FileHandle, offset: u64, reply: ReplyDirectoryPlus) {
        let capacity = reply.remaining_capacity();
        self.serve(request, reply, |volume, _| async move { volume.list(ino.0, handle.0, offset, capacity).await });
    }

    fn releasedir(&self, _: &Request, _: INodeNo, handle: FileHandle, _: OpenFlags, reply: ReplyEmpty) {
        self.volume.close_listing(handle.0);
        reply.ok();
    }

    /// There is nothing to sync: directory changes are committed before their calls return.
    fn fsyncdir(&self, _: &Request, _: INodeNo, _: FileHandle, _data_only: bool, reply: ReplyEmpty) {
        reply.ok();
    }

    fn statfs(&self, request: &Request, _: INodeNo, reply: ReplyStatfs) {
        self.serve(request, reply, |volume, _| async move { Ok(volume.space().await) });
    }

    fn getxattr(&self, request: &Request, ino: INodeNo, name: &OsStr, size: u32, reply: ReplyXattr) {
        // The kernel asks for `security.capability` before every write, so unsupported names are refused here, without
        // spawning a task.
        match property_name(name) {
            Ok(name) => self.serve(request, (reply, size), |volume, _| async move { volume.xattr(ino.0, &name).await }),
            Err(errno) => reply.error(errno),
        }
    }

    fn listxattr(&self, request: &Request, ino: INodeNo, size: u32, reply: ReplyXattr) {
        let is_root = request.uid() == Some(0);
        self.serve(request, (reply, size), |volume, _| async move { volume.xattr_names(ino.0, is_root).await });
    }

    fn setxattr(
        &self,
        request: &Request,
        ino: INodeNo,
        name: &OsStr,
        value: &[u8],
        flags: i32,
        _: u32,
        reply: ReplyEmpty,
    ) {
        let (name, value) = (property_name(name), value.to_vec());
        self.serve(request, reply, |volume, _| async move { volume.set_xattr(ino.0, name?, Some(value), flags).await });
    }

    fn removexattr(&self, request: &Request, ino: INodeNo, name: &OsStr, reply: ReplyEmpty) {
        let name = property_name(name);
        self.serve(request, reply, |volume, _| async move {
            volume.set_xattr(ino.0, name?, None, libc::XATTR_REPLACE).await
        });
    }

    fn getlk(
        &self,
        request: &Request,
        _: INodeNo,
        handle: FileHandle,
        owner: LockOwner,
        start: u64,
        last: u64,
        kind: i32,
        pid: u32,
        reply: ReplyLock,
    ) {
        let lock = range_lock((owner.0, false), Some(start..=last), kind, pid);
        self.serve(request, reply, |volume, _| async move { volume.test_lock(handle.0, lock).await });
    }

    fn setlk(
        &self,
        request: &Request,
        _: INodeNo,
        handle: FileHandle,
        owner: LockOwner,
        start: u64,
        last: u64,
        kind: i32,
        pid: u32,
        wait: bool,
        reply: ReplyEmpty,
    ) {
        let lock = range_lock((owner.0, false), Some(start..=last), kind, pid);
        self.serve(request, reply, |volume, call| async move { volume.set_lock(&call, handle.0, lock, wait).await });
    }

    fn flock(
        &self,
        request: &Request,
        _: INodeNo,
        handle: FileHandle,
        owner: LockOwner,
        kind: i32,
        pid: u32,
        wait: bool,
        reply: ReplyEmpty,
    ) {
        let lock = range_lock((owner.0, true), None, kind, pid);
        self.serve(request, reply, |volume, call| async move { volume.set_lock(&call, handle.0, lock, wait).await });
    }
}

//! Reads and changes the bytes of open files.

use std::io;
use std::ops::Range;
use std::sync::atomic::Ordering::SeqCst;

use bytes::Bytes;
use fuser::{Errno, WriteFlags};
use nix::libc;
use ringmaster_protocol::fs::{EditParams, PosixUpdate};

use super::Volume;
use crate::Result;
use crate::blocks::FetchedRange;
use crate::cache::CacheContentKey;
use crate::calls::FuseCall;
use crate::dirty::{DirtyData, FileDataChange};
use crate::invalidation::KernelCacheItem;
use crate::open_file::{OpenDescriptor, OpenInodeState};
use crate::ranges::overlap;

/// A change that grows a file by more than this resizes it in the cluster first, so that the same call reports `EFBIG`
/// or `EDQUOT`.
const MAX_UNCHECKED_GROWTH: u64 = 1 << 30;

impl Volume {
    pub(crate) async fn read(&self, handle: u64, range: Range<u64>) -> Result<Bytes> {
        let descriptor = self.descriptor(handle)?;
        let sequential_bytes = descriptor.read_tracker.lock().advance(&range);
        let mut state = descriptor.file.state.read().await;
        if state.draft.is_none() {
            let current = self.committed(state.ino).await?;
            if current.version > state.base.version {
                drop(state);
                let mut exclusive = descriptor.file.state.write().await;
                self.adopt(&mut exclusive, current);
                state = exclusive.downgrade();
            }
        }
        let range = overlap(&range, &(0..state.attributes().size));
        let stored = overlap(&range, &(0..state.base.size));
        let content = state.content(self.inodes().epoch);
        match &state.dirty {
            Some(dirty) if !range.is_empty() => {
                let committed = self
                    .read_committed(state.ino, content, state.base.size, dirty.needed(stored), sequential_bytes)
                    .await?;
                Ok(dirty.overlay(state.base.size, &range, &committed)?)
            }
            _ => self.read_committed(state.ino, content, state.base.size, stored, sequential_bytes).await,
        }
    }

    async fn read_committed(
        &self,
        ino: u64,
        content: CacheContentKey,
        size: u64,
        range: Range<u64>,
        sequential_bytes: u64,
    ) -> Result<Bytes> {
        if range.is_empty() {
            return Ok(Bytes::new());
        }
        let length = range.end - range.start;
        let FetchedRange { bytes, is_exact } = self.blocks.read(content, size, range, sequential_bytes).await?;
        if !is_exact {
            // Another client has changed the file. Writes in place may be visible, as on a local disk. If the whole
            // file was replaced, `fetch` fails with `ESTALE`, so the new file's bytes are never returned.
            self.fetch(ino).await?;
        } else if bytes.len() as u64 != length {
            return Err(Errno::EIO);
        }
        Ok(bytes)
    }

    pub(crate) async fn read_link(&self, ino: u64) -> Result<Bytes> {
        let link = self.committed(ino).await?;
        let content =
            CacheContentKey { id: link.file_id, is_draft: false, version: link.version, epoch: self.inodes().epoch };
        self.read_committed(ino, content, link.size, 0..link.size, 0).await
    }

    pub(crate) async fn write(
        &self,
        call: &FuseCall,
        handle: u64,
        offset: u64,
        data: &[u8],
        write_flags: WriteFlags,
        flags: i32,
    ) -> Result<()> {
        let descriptor = self.descriptor(handle)?;
        if write_flags.contains(WriteFlags::FUSE_WRITE_CACHE) {
            call.mapper.get_or_init(|| descriptor.opener);
            // The kernel now considers the page clean, so the write is recorded even if the call is abandoned.
            let state = &mut *descriptor.file.state.write().await;
            return self.change(&FuseCall::default(), &descriptor, state, FileDataChange::Write(offset, data)).await;
        }
        let mut state = descriptor.file.state.write().await;
        if write_flags.contains(WriteFlags::FUSE_WRITE_KILL_SUIDGID) {
            self.drop_privileges(&mut state).await?;
        }
        if flags & libc::O_APPEND == 0 {
            return self.change(call, &descriptor, &mut state, FileDataChange::Write(offset, data)).await;
        }
        if offset != state.attributes().size {
            state.paged_version = 0;
        }
        self.change(call, &descriptor, &mut state, FileDataChange::Append(data)).await?;
        // Appends bypass the page cache, so the kernel does not follow them with `fsync`.
        if flags & libc::O_DSYNC != 0 {
            self.commit(&mut state).await?;
        }
        let ino = state.ino;
        drop(state);
        // After a direct append, some kernels keep the file's last page cached, and reads would return its padding
        // instead of the appended bytes. Invalidate that page, but only for direct I/O: a write through the page cache
        // updates the page itself, and keeps it locked until this request is answered.
        if descriptor.is_direct {
            self.invalidator.invalidate([KernelCacheItem::Tail { ino, offset }]).await.ok();
        }
        Ok(())
    }

    /// Clears the set-ID bits, in the cases that the kernel leaves to the file system.
    pub(super) async fn drop_privileges(&self, state: &mut OpenInodeState) -> Result<()> {
        if let mode @ Some(_) = state.base.unprivileged_mode() {
            self.set_on_open_file(state, &PosixUpdate { mode, ..PosixUpdate::default() }).await?;
            self.invalidator.invalidate_attributes(state.ino);
        }
        Ok(())
    }

    /// Implements `fallocate`. It reserves no space, because the cluster stores every write in a new place.
    pub(crate) async fn allocate(&self, call: &FuseCall, handle: u64, range: Range<u64>, mode: i32) -> Result<()> {
        let descriptor = self.descriptor(handle)?;
        let state = &mut *descriptor.file.state.write().await;
        let extend = if mode & libc::FALLOC_FL_KEEP_SIZE == 0 { range.end } else { 0 };
        let zero = match mode & !libc::FALLOC_FL_KEEP_SIZE {
            0 if extend <= state.attributes().size => return Ok(()),
            0 => 0..0,
            libc::FALLOC_FL_PUNCH_HOLE | libc::FALLOC_FL_ZERO_RANGE => range,
            _ => return Err(Errno::EOPNOTSUPP),
        };
        self.change(call, &descriptor, state, FileDataChange::Allocate { zero: &zero, extend }).await
    }

    /// Adds a change to the next commit, committing earlier changes first if it does not fit.
    pub(super) async fn change(
        &self,
        call: &FuseCall,
        descriptor: &OpenDescriptor,
        state: &mut OpenInodeState,
        change: FileDataChange<'_>,
    ) -> Result<()> {
        descriptor.check(state)?;
        if self.is_stopping.load(SeqCst) {
            return Err(Errno::ENOTCONN);
        }
        let writer = descriptor.writer.ok_or(Errno::EBADF)?;
        if let FileDataChange::Write(extend, _)
        | FileDataChange::Truncate(extend)
        | FileDataChange::Allocate { extend, .. } = change
            && extend > state.attributes().size.saturating_add(MAX_UNCHECKED_GROWTH)
        {
            self.resize_now(state, EditParams { extend, ..EditParams::default() }, writer).await?;
        }
        if state.dirty.as_ref().is_some_and(|dirty| !dirty.can_add(change)) {
            self.write_back(state).await?;
        }
        call.check()?;
        if self.record(state, writer, change).is_ok() {
            return Ok(());
        }
        // The cache disk is probably full. Evict cached blocks first, because an early commit exposes an unfinished
        // file.
        self.cache.evict_to(0);
        if self.record(state, writer, change).is_ok() {
            return Ok(());
        }
        self.write_back(state).await?;
        call.check()?;
        self.record(state, writer, change).map_err(|error| {
            tracing::warn!(%error, "cannot write to the cache folder");
            match error.kind() {
                io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded => Errno::ENOSPC,
                io::ErrorKind::FileTooLarge => Errno::EFBIG,
                _ => Errno::EIO,
            }
        })
    }

    fn record(&self, state: &mut OpenInodeState, writer: u64, change: FileDataChange<'_>) -> io::Result<()> {
        let was_clean = state.dirty.is_none();
        let dirty = state.dirty.get_or_insert_with(|| DirtyData::new(self.cache.clone()));
        if let Err(error) = dirty.apply(change) {
            state.dirty.take_if(|_| was_clean);
            return Err(error);
        }
        let now = Some(self.now_ns());
        (dirty.writer, dirty.set.mtime_ns, dirty.set.ctime_ns) = (writer, now, now);
        if let (FileDataChange::Write(offset, _), None) = (change, state.draft) {
            dirty.upload_early(&self.uploader, state.base.file_id, offset);
        }
        state.publish();
        Ok(())
    }
}

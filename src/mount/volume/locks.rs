//! `flock` and `fcntl` locks. The cluster grants them under the mount's lease, and releases them if that is not
//! renewed. The mount mirrors its own locks in memory, which detects local conflicts without a request and is the only
//! record of new locks on unlinked files.

use std::ops::RangeInclusive;
use std::time::Duration;

use fuser::Errno;
use nix::libc;
use ringmaster_protocol::fs::{InodeInfo, LockType, RangeLockInfo};
use tokio::time::{Instant, sleep};

use super::Volume;
use crate::Result;
use crate::calls::FuseCall;
use crate::invalidation::KernelCacheItem;
use crate::open_file::{OpenDescriptor, OpenInodeState};
use crate::remote::stale_if_missing;

const MIN_POLL: Duration = Duration::from_millis(4);
const MAX_POLL: Duration = Duration::from_millis(200);
/// `close` returns before its `flock` lock is released, so even a non-blocking attempt waits this long.
const RELEASE_DELAY: Duration = Duration::from_millis(100);

/// Converts the kernel's lock parameters. The file id and the lease are filled in later. No range means the whole file.
pub(crate) fn range_lock(
    (holder, flock): (u64, bool),
    range: Option<RangeInclusive<u64>>,
    kind: i32,
    pid: u32,
) -> RangeLockInfo {
    let (start, last) = range.map_or((0, i64::MAX.cast_unsigned()), RangeInclusive::into_inner);
    let kind = match kind {
        libc::F_RDLCK => LockType::Shared,
        libc::F_WRLCK => LockType::Exclusive,
        _ => LockType::Unlock,
    };
    RangeLockInfo { file_id: 0, lease: 0, holder, flock, start, end: last.saturating_add(1), kind, pid }
}

fn local_conflict(state: &OpenInodeState, lock: &RangeLockInfo) -> Option<RangeLockInfo> {
    let mut others = state.holders.iter().filter(|((holder, flock), _)| *flock == lock.flock && *holder != lock.holder);
    others.find_map(|(_, held)| {
        let wanted = lock.start..lock.end;
        let (range, kind) = match held.exclusive.overlapping(&wanted).next() {
            Some(range) => (range, LockType::Exclusive),
            None if lock.kind == LockType::Exclusive => (held.all.overlapping(&wanted).next()?, LockType::Shared),
            None => return None,
        };
        Some(RangeLockInfo { start: range.start, end: range.end, kind, pid: held.pid, ..*lock })
    })
}

impl Volume {
    pub(crate) async fn test_lock(&self, handle: u64, lock: RangeLockInfo) -> Result<Option<RangeLockInfo>> {
        let descriptor = self.descriptor(handle)?;
        let state = descriptor.file.state.read().await;
        let local = local_conflict(&state, &lock);
        if local.is_some() || state.draft.is_some() {
            return Ok(local);
        }
        let lock = &RangeLockInfo { file_id: state.base.file_id, lease: self.lease.current().unwrap_or(0), ..lock };
        self.remote.call(|it| async move { it.test_range_lock(lock).await }).await.map_err(stale_if_missing)
    }

    pub(crate) async fn set_lock(&self, call: &FuseCall, handle: u64, lock: RangeLockInfo, wait: bool) -> Result<()> {
        let descriptor = self.descriptor(handle)?;
        if lock.kind == LockType::Unlock {
            return self.unlock(&mut *descriptor.file.state.write().await, lock).await;
        }
        let (started, mut pause) = (Instant::now(), MIN_POLL);
        while !self.try_lock(call, &descriptor, handle, lock).await? {
            if lock.flock {
                // As on Linux, a conversion releases the old lock, so that two conversions cannot deadlock.
                self.unlock_all(&mut *descriptor.file.state.write().await, (lock.holder, true)).await?;
            }
            // Polls with queries, which cost the cluster no log entries.
            loop {
                if wait {
                    call.interrupted.run_until_cancelled(sleep(pause)).await.ok_or(Errno::EINTR)?;
                } else if lock.flock && started.elapsed() < RELEASE_DELAY {
                    sleep(pause).await;
                } else {
                    return Err(Errno::EAGAIN);
                }
                pause = MAX_POLL.min(pause * 2);
                self.fence(&mut *descriptor.file.state.write().await)?;
                if self.test_lock(handle, lock).await?.is_none() {
                    break;
                }
            }
        }
        self.invalidator.revoke_all().await;
        self.drop_outdated_pages(&descriptor).await;
        Ok(())
    }

    /// Drops the kernel's outdated pages. They are marked current only afterwards, so a concurrent `open` also waits.
    pub(super) async fn drop_outdated_pages(&self, descriptor: &OpenDescriptor) {
        let state = descriptor.file.state.read().await;
        let OpenInodeState { ino, base, paged_version, failures, .. } = *state;
        drop(state);
        if paged_version != base.version {
            self.invalidator
                .invalidate([KernelCacheItem::Version { ino, version: base.version, force: true }])
                .await
                .ok();
            let mut state = descriptor.file.state.write().await;
            if state.failures == failures {
                state.paged_version = base.version;
            }
        }
    }

    async fn try_lock(
        &self,
        call: &FuseCall,
        descriptor: &OpenDescriptor,
        handle: u64,
        mut lock: RangeLockInfo,
    ) -> Result<bool> {
        let state = &mut *descriptor.file.state.write().await;
        let (owner, range) = ((lock.holder, lock.flock), lock.start..lock.end);
        call.check()?;
        self.fence(state)?;
        if local_conflict(state, &lock).is_some() {
            return Ok(false);
        }
        if lock.kind == LockType::Shared && state.holders.contains_key(&owner) {
            // Commit before a downgrade, which lets other clients read.
            self.commit(state).await?;
        }
        let mut is_replaced = false;
        if state.draft.is_none() {
            lock.file_id = state.holders.get(&owner).map_or(state.base.file_id, |held| held.file_id);
            let inode = match self.acquire(state, &mut lock).await {
                Ok(Some(inode)) => inode,
                // To `fcntl`, `EACCES` would mean that somebody else holds the lock.
                Err(errno) if [Errno::EBUSY, Errno::EACCES].contains(&errno) => return Err(Errno::ENOLCK),
                Err(errno) if errno != Errno::EAGAIN => return Err(stale_if_missing(errno)),
                _ => return Ok(false),
            };
            self.inodes().expire_all();
            self.adopt(state, self.cache_response(&inode));
            is_replaced = inode.origin != state.base.origin;
        }
        let held = state.holders.entry(owner).or_default();
        if state.draft.is_none() {
            (held.lease, held.file_id) = (lock.lease, lock.file_id);
        }
        (held.handle, held.pid) = (handle, lock.pid);
        if lock.kind == LockType::Exclusive {
            held.exclusive.insert(range.clone());
        } else {
            held.exclusive.remove(&range);
        }
        held.all.insert(range);
        if is_replaced {
            self.unlock_all(state, owner).await?;
            return Err(Errno::ESTALE);
        }
        Ok(true)
    }

    /// Requests the lock from the cluster. If the lease turns out to have ended, retries with a new one, unless this
    /// file already had locks under the old lease.
    async fn acquire(&self, state: &mut OpenInodeState, lock: &mut RangeLockInfo) -> Result<Option<InodeInfo>> {
        for _ in 0..2 {
            lock.lease = self.lease.open(&self.remote).await?;
            self.fence(state)?;
            match self.send_lock(lock).await {
                Err(errno) if errno == Errno::ESTALE => {}
                result => return result,
            }
        }
        Err(Errno::ENOLCK)
    }

    async fn send_lock(&self, lock: &RangeLockInfo) -> Result<Option<InodeInfo>> {
        let sent = self.remote.call(|it| async move { it.set_range_lock(lock).await }).await;
        // The cluster may now hold a lock that the local mirror lacks. Abandon the lease, or that lock would be renewed
        // forever.
        if let Err(errno) = sent
            && (lock.kind == LockType::Unlock || [Errno::ESTALE, Errno::EIO].contains(&errno))
        {
            self.lease.abandon(lock.lease);
        }
        sent
    }

    pub(super) async fn unlock_all(&self, state: &mut OpenInodeState, owner: (u64, bool)) -> Result<()> {
        self.unlock(state, range_lock(owner, None, libc::F_UNLCK, 0)).await
    }

    /// Commits first, and releases the lock even if that fails.
    async fn unlock(&self, state: &mut OpenInodeState, lock: RangeLockInfo) -> Result<()> {
        let (owner, range) = ((lock.holder, lock.flock), lock.start..lock.end);
        if state.holders.get(&owner).is_none_or(|held| held.all.overlapping(&range).next().is_none()) {
            return Ok(());
        }
        let committed = self.commit(state).await;
        if let Some(held) = state.holders.get(&owner)
            && Some(held.lease) == self.lease.current()
        {
            self.send_lock(&RangeLockInfo { file_id: held.file_id, lease: held.lease, ..lock }).await.ok();
        }
        self.fence(state).ok();
        if let Some(held) = state.holders.get_mut(&owner) {
            held.all.remove(&range);
            held.exclusive.remove(&range);
        }
        state.holders.retain(|_, held| held.all.count() > 0);
        committed
    }
}

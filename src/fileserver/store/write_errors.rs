//! Tracks whether the disk accepts writes.
//!
//! A disk may be readable but not writable: it was remounted read-only, it hangs, or a permission was revoked. Its
//! server would then fail every upload. So the first write that fails or hangs is recorded with its reason. New copies
//! are then refused at once, the directory is notified, and the disk is probed with a small write at growing intervals.
//! The backoff also covers a disk that accepts the probe but fails the next copy.
//!
//! A full disk is not tracked here: that condition has its own error, and clears by itself.

use std::collections::BTreeMap;
use std::io::{self, ErrorKind, Write};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use rustix::io::Errno;
use tokio::sync::watch;

use super::{BlobStore, BlobStoreError, disk};
use crate::hooks::{FileServerRarePath, tuned_delay};
use ringmaster_platform::clock::SharedClock;
use ringmaster_platform::fs::{self, File};

/// The delay before the first probe after a failure. It doubles with each further failure.
const FIRST_WAIT: Duration = Duration::from_secs(2);
/// After this long without a failure, the probe delay is reset to `FIRST_WAIT`.
const BACKOFF_RESET_AFTER: Duration = Duration::from_secs(600);
/// The disk counts as hung if a write, or a query of its free space, takes this long. No sender waits longer for a copy
/// to be acknowledged.
pub(crate) const HANG_TIMEOUT: Duration = Duration::from_secs(10);
/// More than any file system reserves for itself. A "disk full" error with this much free space indicates a fault or a
/// user quota.
const CERTAINLY_FREE_BYTES: u64 = 16 * 1024 * 1024;
pub(super) const PROBE_FILE: &str = "probe";

/// An idle disk is probed too, so that a failure is found before the next upload.
fn idle_probe_interval() -> Duration {
    tuned_delay("idle disk probe period", 15_000, 5_000..=30_000)
}

fn max_wait() -> Duration {
    tuned_delay("longest disk probe wait", 120_000, 2_000..=8_000)
}

/// A readable reason, without paths, why the disk refuses writes; `None` while it accepts them.
pub(crate) type WriteRefusalReason = Option<Arc<str>>;

/// The disk's writability, as recent writes show it. Times use the monotonic clock.
#[derive(Debug)]
pub(super) struct DiskWriteHealth {
    clock: SharedClock,
    refusal: watch::Sender<WriteRefusalReason>,
    state: Mutex<DiskWriteState>,
}

#[derive(Debug)]
struct DiskWriteState {
    wait: Duration,
    /// When the next probe is due.
    due: Duration,
    refused_at: Option<Duration>,
    /// Writes in flight, ordered by start time.
    running: BTreeMap<(Duration, u64), ()>,
    last_number: u64,
}

/// Registers a write as in flight until dropped.
struct InFlightWriteGuard<'a>(&'a DiskWriteHealth, (Duration, u64));

impl Drop for InFlightWriteGuard<'_> {
    fn drop(&mut self) {
        self.0.state().running.remove(&self.1);
    }
}

impl DiskWriteHealth {
    pub(super) fn new(clock: SharedClock) -> Self {
        let due = clock.monotonic();
        let state =
            DiskWriteState { wait: FIRST_WAIT, due, refused_at: None, running: BTreeMap::new(), last_number: 0 };
        Self { clock, refusal: watch::Sender::new(None), state: Mutex::new(state) }
    }

    fn state(&self) -> MutexGuard<'_, DiskWriteState> {
        self.state.lock()
    }

    fn begin(&self) -> InFlightWriteGuard<'_> {
        let now = self.clock.monotonic();
        let mut state = self.state();
        state.last_number += 1;
        let key = (now, state.last_number);
        state.running.insert(key, ());
        InFlightWriteGuard(self, key)
    }

    fn refuse(&self, reason: &str) {
        let now = self.clock.monotonic();
        let mut state = self.state();
        let is_repeat = state.refused_at.is_some_and(|at| now.saturating_sub(at) < BACKOFF_RESET_AFTER);
        // Concurrent writes fail together, and count once.
        if !is_repeat || now >= state.due {
            state.wait = if is_repeat { (state.wait * 2).min(max_wait()) } else { FIRST_WAIT };
            state.due = now + state.wait;
        }
        state.refused_at = Some(now);
        let tried_again_in_ms = u64::try_from(state.wait.as_millis()).unwrap_or(u64::MAX);
        drop(state);
        self.refusal.send_if_modified(|refusal| {
            if refusal.as_deref() == Some(reason) {
                return false;
            }
            FileServerRarePath::WritesRefused.reached();
            tracing::error!(
                reason = reason,
                tried_again_in_ms,
                "the disk does not accept writes: new copies are refused, and existing copies are still served. Check \
                 the disk (`dmesg`, `mount`)"
            );
            *refusal = Some(Arc::from(reason));
            true
        });
    }

    fn accept(&self) {
        let mut state = self.state();
        state.due = self.clock.monotonic() + idle_probe_interval();
        drop(state);
        self.refusal.send_if_modified(|refusal| {
            let refused = refusal.take().is_some();
            if refused {
                tracing::info!("the disk accepts writes again");
            }
            refused
        });
    }
}

impl BlobStore {
    /// Why new copies are refused.
    pub(crate) fn refusal(&self) -> WriteRefusalReason {
        self.write_health.refusal.borrow().clone()
    }

    /// Subscribes to changes of the refusal reason.
    pub(crate) fn watch_refusal(&self) -> watch::Receiver<WriteRefusalReason> {
        self.write_health.refusal.subscribe()
    }

    /// Runs a write with hang detection, and records its result.
    pub(super) fn track_write<T>(
        &self,
        write: impl FnOnce() -> Result<T, BlobStoreError>,
    ) -> Result<T, BlobStoreError> {
        let running = self.write_health.begin();
        let result = write();
        drop(running);
        self.record_write_result(result)
    }

    /// Marks the disk as unwritable if `result` is a disk fault.
    pub(super) fn record_write_result<T>(&self, result: Result<T, BlobStoreError>) -> Result<T, BlobStoreError> {
        match result {
            Err(BlobStoreError::Io { doing, error }) if is_disk_fault(&error) => {
                tracing::warn!(doing, %error, "a write failed");
                self.write_health.refuse(&error.to_string());
                Err(BlobStoreError::Refused(Arc::from(error.to_string())))
            }
            result => result,
        }
    }

    /// As [`Self::track_write`], but fails at once while the disk refuses writes.
    pub(super) fn track_new_write<T>(
        &self,
        write: impl FnOnce() -> Result<T, BlobStoreError>,
    ) -> Result<T, BlobStoreError> {
        match self.refusal() {
            Some(reason) => Err(BlobStoreError::Refused(reason)),
            None => self.track_write(write),
        }
    }

    /// Marks the disk as unwritable if a write has been in flight for too long.
    pub(crate) fn detect_hang(&self) {
        self.detect_hang_at(self.write_health.clock.monotonic());
    }

    fn detect_hang_at(&self, now: Duration) {
        let first = self.write_health.state().running.first_key_value().map(|((started, _), ())| *started);
        if first.is_some_and(|started| now.saturating_sub(started) >= HANG_TIMEOUT) {
            self.write_health.refuse(&format!("a write has not come to its end in {} s", HANG_TIMEOUT.as_secs()));
        }
    }

    /// Whether it is time for [`Self::probe`].
    pub(crate) fn is_probe_due(&self) -> bool {
        self.write_health.clock.monotonic() >= self.write_health.state().due
    }

    /// Records that the file system is mounted read-only.
    pub(super) fn mark_read_only(&self) {
        self.write_health.refuse(&io::Error::from(Errno::ROFS).to_string());
    }

    /// Tests a small write in `tmp/` and its rename into `blobs/`. Blocks for as long as the disk does.
    pub(crate) fn probe(&self) {
        if self.packs.is_index_lost() {
            // Without the pack index, no copy can be stored, because the store cannot check whether it already has a
            // copy of the same blob.
            self.write_health.refuse(&BlobStoreError::Unready.to_string());
            return;
        }
        let running = self.write_health.begin();
        self.leftovers.remove();
        let result = self.try_to_write();
        drop(running);
        match result {
            Ok(()) => {
                self.write_health.accept();
                self.packs.resume_index_writes();
            }
            Err(error) if disk::is_full(&error) => match disk::space(&self.layout.blobs) {
                Ok(space) if space.free > CERTAINLY_FREE_BYTES => {
                    self.write_health.refuse(&format!("it shows free space and says: {error}"));
                }
                // A full disk is reported as full, not as unwritable.
                _ => self.write_health.accept(),
            },
            Err(error) if is_disk_fault(&error) => self.write_health.refuse(&error.to_string()),
            Err(error) => {
                tracing::warn!(%error, "cannot test whether the disk accepts writes");
                self.write_health.accept();
            }
        }
    }

    /// A failed sync here loses no user data, so it does not stop the server.
    fn try_to_write(&self) -> io::Result<()> {
        let (written, placed) = (self.layout.tmp.join(PROBE_FILE), self.layout.blobs.join(PROBE_FILE));
        let mut file = fs::private().create(true).truncate(true).open(&written)?;
        file.write_all(PROBE_FILE.as_bytes())?;
        file.sync_all()?;
        fs::rename(&written, &placed)?;
        File::open(&self.layout.blobs)?.sync_all()?;
        fs::remove_file(&placed)
    }
}

/// Whether a failed write says something about the disk rather than about this process.
fn is_disk_fault(error: &io::Error) -> bool {
    let process_errors = [Errno::MFILE, Errno::NFILE, Errno::NOMEM, Errno::INTR, Errno::AGAIN];
    !process_errors.iter().any(|errno| error.raw_os_error() == Some(errno.raw_os_error()))
        && !matches!(error.kind(), ErrorKind::OutOfMemory)
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use tempfile::TempDir;

    use super::*;
    use crate::store::{BlobStoreOptions, NewCopy};
    use ringmaster_types::{BlobId, CopyId};

    fn store(dir: &Path) -> Arc<BlobStore> {
        BlobStore::open(dir, BlobStoreOptions { capacity: None, pack_below: 0 }, SharedClock::system()).expect("opens")
    }

    fn begin(store: &Arc<BlobStore>) -> Result<(), BlobStoreError> {
        let new = NewCopy { blob_id: BlobId(7), copy_id: CopyId(1), length: None, replaces: None };
        store.begin(new).and_then(|mut writer| {
            writer.write(b"bytes")?;
            writer.commit().map(|_| ())
        })
    }

    /// Replaces `tmp` with a regular file, which makes writes fail even for root.
    fn break_disk(dir: &Path) {
        std::fs::remove_dir(dir.join("tmp")).expect("empty");
        std::fs::write(dir.join("tmp"), "").expect("written");
    }

    fn repair_disk(dir: &Path) {
        std::fs::remove_file(dir.join("tmp")).expect("there");
        std::fs::create_dir(dir.join("tmp")).expect("made");
    }

    #[test]
    fn refuses_writes_until_probe_succeeds() {
        let dir = TempDir::new().expect("a temporary directory");
        let store = store(dir.path());
        store.probe();
        assert_eq!(store.refusal(), None);
        break_disk(dir.path());
        assert!(matches!(begin(&store), Err(BlobStoreError::Refused(_))));
        let reason = store.refusal().expect("it is remembered");
        assert!(reason.contains("Not a directory") && !reason.contains("tmp"), "{reason}");
        assert!(!store.is_probe_due(), "not at once");
        store.probe();
        assert!(store.refusal().is_some());
        repair_disk(dir.path());
        assert!(matches!(begin(&store), Err(BlobStoreError::Refused(_))), "nothing is tried before the probe");
        store.probe();
        assert_eq!(store.refusal(), None);
        begin(&store).expect("it takes copies again");
        assert!(!dir.path().join("blobs/probe").exists() && !dir.path().join("tmp/probe").exists());
    }

    #[test]
    fn repeated_failures_back_off_probes() {
        let dir = TempDir::new().expect("a temporary directory");
        let store = store(dir.path());
        let mut waits = Vec::new();
        for _ in 0..8 {
            store.write_health.state().due = Duration::ZERO;
            store.write_health.refuse("it does");
            store.write_health.refuse("it does, to another write of the same moment");
            waits.push(store.write_health.state().wait.as_secs());
            store.probe();
            assert_eq!(store.refusal(), None);
        }
        assert_eq!(waits, [2, 4, 8, 16, 32, 64, 120, 120]);
        store.write_health.state().refused_at = None;
        store.write_health.refuse("after a long time");
        assert_eq!(store.write_health.state().wait, FIRST_WAIT);
    }

    #[test]
    fn hung_write_marks_disk_unwritable() {
        let dir = TempDir::new().expect("a temporary directory");
        let store = store(dir.path());
        let running = store.write_health.begin();
        store.detect_hang();
        assert_eq!(store.refusal(), None);
        let late = store.write_health.clock.monotonic() + HANG_TIMEOUT;
        store.detect_hang_at(late);
        assert!(store.refusal().is_some());
        drop(running);
        store.probe();
        store.detect_hang_at(late);
        assert_eq!(store.refusal(), None, "none is under way any more");
    }
}

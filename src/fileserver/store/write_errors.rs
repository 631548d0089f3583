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

use super::{Store, StoreError, disk};
use crate::hooks::{RarePath, tuned_delay};
use ringmaster_platform::clock::SharedClock;
use ringmaster_platform::fs::{self, File};

/// The delay before the first probe after a failure. It doubles with each further failure.
const FIRST_WAIT: Duration = Duration::from_secs(2);
/// After this long without a failure, the probe delay is reset to `FIRST_WAIT`.
const STEADY: Duration = Duration::from_secs(600);
/// A write or measurement that takes this long counts as hung. No sender waits longer for its receipt.
pub(crate) const HANGS: Duration = Duration::from_secs(10);
/// More than any file system reserves for itself. A "disk full" error with this much free space indicates a fault or a
/// user quota.
const CERTAINLY_FREE: u64 = 16 * 1024 * 1024;
pub(super) const PROBE: &str = "probe";

/// An idle disk is probed too, so that a failure is found before the next upload.
fn idle() -> Duration {
    tuned_delay("idle disk probe period", 15_000, 5_000..=30_000)
}

fn longest_wait() -> Duration {
    tuned_delay("longest disk probe wait", 120_000, 2_000..=8_000)
}

/// A readable reason, without paths, why the disk refuses writes; `None` while it accepts them.
pub(crate) type Refusal = Option<Arc<str>>;

/// The disk's writability, as recent writes show it. Times use the monotonic clock.
#[derive(Debug)]
pub(super) struct Refusals {
    clock: SharedClock,
    told: watch::Sender<Refusal>,
    state: Mutex<State>,
}

#[derive(Debug)]
struct State {
    wait: Duration,
    /// When the next probe is due.
    due: Duration,
    refused_at: Option<Duration>,
    /// Writes in flight, ordered by start time.
    running: BTreeMap<(Duration, u64), ()>,
    last_number: u64,
}

/// Registers a write as in flight until dropped.
struct Running<'a>(&'a Refusals, (Duration, u64));

impl Drop for Running<'_> {
    fn drop(&mut self) {
        self.0.state().running.remove(&self.1);
    }
}

impl Refusals {
    pub(super) fn new(clock: SharedClock) -> Self {
        let due = clock.monotonic();
        let state = State { wait: FIRST_WAIT, due, refused_at: None, running: BTreeMap::new(), last_number: 0 };
        Self { clock, told: watch::Sender::new(None), state: Mutex::new(state) }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }

    fn begin(&self) -> Running<'_> {
        let now = self.clock.monotonic();
        let mut state = self.state();
        state.last_number += 1;
        let key = (now, state.last_number);
        state.running.insert(key, ());
        Running(self, key)
    }

    fn refuse(&self, why: &str) {
        let now = self.clock.monotonic();
        let mut state = self.state();
        let again = state.refused_at.is_some_and(|at| now.saturating_sub(at) < STEADY);
        // Concurrent writes fail together, and count once.
        if !again || now >= state.due {
            state.wait = if again { (state.wait * 2).min(longest_wait()) } else { FIRST_WAIT };
            state.due = now + state.wait;
        }
        state.refused_at = Some(now);
        let tried_again_in_ms = u64::try_from(state.wait.as_millis()).unwrap_or(u64::MAX);
        drop(state);
        self.told.send_if_modified(|told| {
            if told.as_deref() == Some(why) {
                return false;
            }
            RarePath::WritesRefused.reached();
            tracing::error!(
                reason = why,
                tried_again_in_ms,
                "the disk does not accept writes: new copies are refused, and existing copies are still served. Check \
                 the disk (`dmesg`, `mount`)"
            );
            *told = Some(Arc::from(why));
            true
        });
    }

    fn accept(&self) {
        let mut state = self.state();
        state.due = self.clock.monotonic() + idle();
        drop(state);
        self.told.send_if_modified(|told| {
            let refused = told.take().is_some();
            if refused {
                tracing::info!("the disk accepts writes again");
            }
            refused
        });
    }
}

impl Store {
    /// Why new copies are refused.
    pub(crate) fn refusal(&self) -> Refusal {
        self.refusals.told.borrow().clone()
    }

    /// Subscribes to changes of the refusal reason.
    pub(crate) fn watch_refusal(&self) -> watch::Receiver<Refusal> {
        self.refusals.told.subscribe()
    }

    /// Runs a write with hang detection, and records its result.
    pub(super) fn writing<T>(&self, write: impl FnOnce() -> Result<T, StoreError>) -> Result<T, StoreError> {
        let running = self.refusals.begin();
        let result = write();
        drop(running);
        self.learn(result)
    }

    /// Marks the disk as unwritable if `result` is a disk fault.
    pub(super) fn learn<T>(&self, result: Result<T, StoreError>) -> Result<T, StoreError> {
        match result {
            Err(StoreError::Io { doing, error }) if is_disks(&error) => {
                tracing::warn!(doing, %error, "a write failed");
                self.refusals.refuse(&error.to_string());
                Err(StoreError::Refused(Arc::from(error.to_string())))
            }
            result => result,
        }
    }

    /// As [`Self::track_write`], but fails at once while the disk refuses writes.
    pub(super) fn writing_anew<T>(&self, write: impl FnOnce() -> Result<T, StoreError>) -> Result<T, StoreError> {
        match self.refusal() {
            Some(why) => Err(StoreError::Refused(why)),
            None => self.writing(write),
        }
    }

    /// Marks the disk as unwritable if a write has been in flight for too long.
    pub(crate) fn notice_a_hang(&self) {
        self.notice_a_hang_at(self.refusals.clock.monotonic());
    }

    fn notice_a_hang_at(&self, now: Duration) {
        let first = self.refusals.state().running.first_key_value().map(|((began, _), ())| *began);
        if first.is_some_and(|began| now.saturating_sub(began) >= HANGS) {
            self.refusals.refuse(&format!("a write has not come to its end in {} s", HANGS.as_secs()));
        }
    }

    /// Whether it is time for [`Self::probe`].
    pub(crate) fn is_probe_due(&self) -> bool {
        self.refusals.clock.monotonic() >= self.refusals.state().due
    }

    /// Records that the file system is mounted read-only.
    pub(super) fn is_read_only(&self) {
        self.refusals.refuse(&io::Error::from(Errno::ROFS).to_string());
    }

    /// Tests a small write in `tmp/` and its rename into `blobs/`. Blocks for as long as the disk does.
    pub(crate) fn probe(&self) {
        if self.packs.is_unknown() {
            // No copy can be stored without the index, because its blob may already have one here.
            self.refusals.refuse(&StoreError::Unready.to_string());
            return;
        }
        let running = self.refusals.begin();
        self.leftovers.remove();
        let result = self.try_to_write();
        drop(running);
        match result {
            Ok(()) => {
                self.refusals.accept();
                self.packs.resume_index_writes();
            }
            Err(error) if disk::is_full(&error) => match disk::space(&self.layout.blobs) {
                Ok(space) if space.free > CERTAINLY_FREE => {
                    self.refusals.refuse(&format!("it shows free space and says: {error}"));
                }
                // A full disk is reported as full, not as unwritable.
                _ => self.refusals.accept(),
            },
            Err(error) if is_disks(&error) => self.refusals.refuse(&error.to_string()),
            Err(error) => {
                tracing::warn!(%error, "cannot test whether the disk accepts writes");
                self.refusals.accept();
            }
        }
    }

    /// A failed sync here loses no user data, so it does not stop the server.
    fn try_to_write(&self) -> io::Result<()> {
        let (written, placed) = (self.layout.tmp.join(PROBE), self.layout.blobs.join(PROBE));
        let mut file = fs::private().create(true).truncate(true).open(&written)?;
        file.write_all(PROBE.as_bytes())?;
        file.sync_all()?;
        fs::rename(&written, &placed)?;
        File::open(&self.layout.blobs)?.sync_all()?;
        fs::remove_file(&placed)
    }
}

/// Whether a failed write says something about the disk rather than about this process.
fn is_disks(error: &io::Error) -> bool {
    let own = [Errno::MFILE, Errno::NFILE, Errno::NOMEM, Errno::INTR, Errno::AGAIN];
    !own.iter().any(|errno| error.raw_os_error() == Some(errno.raw_os_error()))
        && !matches!(error.kind(), ErrorKind::OutOfMemory)
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use tempfile::TempDir;

    use super::*;
    use crate::store::{NewCopy, Room};
    use ringmaster_types::{BlobId, CopyId};

    fn store(dir: &Path) -> Arc<Store> {
        Store::open(dir, Room { capacity: None, pack_below: 0 }, SharedClock::system()).expect("opens")
    }

    fn begin(store: &Arc<Store>) -> Result<(), StoreError> {
        let new = NewCopy { blob_id: BlobId(7), copy_id: CopyId(1), length: None, replaces: None };
        store.begin(new).and_then(|mut writer| {
            writer.write(b"bytes")?;
            writer.commit().map(|_| ())
        })
    }

    /// Replaces `tmp` with a regular file, which makes writes fail even for root.
    fn break_it(dir: &Path) {
        std::fs::remove_dir(dir.join("tmp")).expect("empty");
        std::fs::write(dir.join("tmp"), "").expect("written");
    }

    fn mend_it(dir: &Path) {
        std::fs::remove_file(dir.join("tmp")).expect("there");
        std::fs::create_dir(dir.join("tmp")).expect("made");
    }

    #[test]
    fn a_disk_that_refuses_is_remembered_until_it_takes_a_probe() {
        let dir = TempDir::new().expect("a temporary directory");
        let store = store(dir.path());
        store.probe();
        assert_eq!(store.refusal(), None);
        break_it(dir.path());
        assert!(matches!(begin(&store), Err(StoreError::Refused(_))));
        let why = store.refusal().expect("it is remembered");
        assert!(why.contains("Not a directory") && !why.contains("tmp"), "{why}");
        assert!(!store.is_probe_due(), "not at once");
        store.probe();
        assert!(store.refusal().is_some());
        mend_it(dir.path());
        assert!(matches!(begin(&store), Err(StoreError::Refused(_))), "nothing is tried before the probe");
        store.probe();
        assert_eq!(store.refusal(), None);
        begin(&store).expect("it takes copies again");
        assert!(!dir.path().join("blobs/probe").exists() && !dir.path().join("tmp/probe").exists());
    }

    #[test]
    fn a_disk_that_refuses_again_and_again_is_tried_less_and_less_often() {
        let dir = TempDir::new().expect("a temporary directory");
        let store = store(dir.path());
        let mut waits = Vec::new();
        for _ in 0..8 {
            store.refusals.state().due = Duration::ZERO;
            store.refusals.refuse("it does");
            store.refusals.refuse("it does, to another write of the same moment");
            waits.push(store.refusals.state().wait.as_secs());
            store.probe();
            assert_eq!(store.refusal(), None);
        }
        assert_eq!(waits, [2, 4, 8, 16, 32, 64, 120, 120]);
        store.refusals.state().refused_at = None;
        store.refusals.refuse("after a long time");
        assert_eq!(store.refusals.state().wait, FIRST_WAIT);
    }

    #[test]
    fn a_write_that_does_not_end_is_a_refusal() {
        let dir = TempDir::new().expect("a temporary directory");
        let store = store(dir.path());
        let running = store.refusals.begin();
        store.notice_a_hang();
        assert_eq!(store.refusal(), None);
        let late = store.refusals.clock.monotonic() + HANGS;
        store.notice_a_hang_at(late);
        assert!(store.refusal().is_some());
        drop(running);
        store.probe();
        store.notice_a_hang_at(late);
        assert_eq!(store.refusal(), None, "none is under way any more");
    }
}

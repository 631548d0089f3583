//! The state of a disk, and the faults that every operation of a process is subject to.

use std::fmt;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use fastrand::Rng;
use parking_lot::{Mutex, MutexGuard};
use rustix::io::{Errno, Result};

use super::file::SurvivingChanges;
use super::tree::{Ino, InodeTree};
use crate::world::{self, CounterGroup};
use ringmaster_platform::fs::FileLockKind;
use ringmaster_platform::host;

/// Far more than any run writes.
pub(super) const CAPACITY_BYTES: u64 = 64 << 30;

/// The probability that an operation fails with `EIO`.
#[derive(Clone, Debug, Default)]
pub(crate) struct DiskErrorRates {
    /// Opening a file, reading its metadata and listing a directory.
    pub lookup: f64,
    pub read: f64,
    /// Writes and changes of names. They fail without effect.
    pub write: f64,
    /// The unsynced writes of the file may then be lost, even if a later sync succeeds.
    pub sync: f64,
    /// Only this file, or the paths below this directory. Empty for the whole disk.
    pub under: PathBuf,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum IoClass {
    Lookup,
    Read,
    Write,
    Sync,
}

/// On whose behalf an operation runs.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum DiskCaller {
    /// The process with this mount number.
    Process(u64),
    /// The simulator. Its operations never fail by injection and leave no trace, and its changes are durable at once.
    Outside,
}

pub(super) type OnPowerCut = Box<dyn Fn() + Send + Sync>;

pub(super) enum DiskInterruption {
    PowerCut,
    Call(Box<dyn FnOnce() + Send>),
}

pub(super) struct SimDeviceState {
    pub name: Arc<str>,
    pub tree: InodeTree,
    pub random: Rng,
    /// The number of the latest mount.
    pub mounts: u64,
    /// Set while that mount is open.
    pub on_power_cut: Option<OnPowerCut>,
    /// The file locks, each with the number of the open file that holds it.
    pub locks: Vec<(u64, Ino, FileLockKind)>,
    pub opened_files: u64,
    /// The changes and syncs that complete before an interruption.
    pub countdown: Option<(u64, DiskInterruption)>,
    pub errors: DiskErrorRates,
    /// The bytes that the files may take.
    pub limit_bytes: u64,
    pub is_read_only: bool,
}

impl SimDeviceState {
    pub(super) fn free_bytes(&self) -> u64 {
        self.limit_bytes.saturating_sub(self.tree.used_bytes())
    }

    pub(super) fn is_mounted_by(&self, user: DiskCaller) -> bool {
        user == DiskCaller::Process(self.mounts) && self.on_power_cut.is_some()
    }

    pub(super) fn unmount(&mut self) -> Option<OnPowerCut> {
        self.locks.clear();
        self.on_power_cut.take()
    }

    /// Draws whether an operation fails with `EIO`.
    pub(super) fn fails(&mut self, class: IoClass, path: &Path) -> bool {
        let (probability, name) = match class {
            IoClass::Lookup => (self.errors.lookup, "EIO from a lookup"),
            IoClass::Read => (self.errors.read, "EIO from a read"),
            IoClass::Write => (self.errors.write, "EIO from a write"),
            IoClass::Sync => (self.errors.sync, "EIO from a sync"),
        };
        let fails = probability > 0.0 && path.starts_with(&self.errors.under) && self.random.f64() < probability;
        if fails {
            world::count(CounterGroup::Fault, name);
        }
        fails
    }

    /// Counts a change or sync, and returns the interruption if it is due.
    fn count_down(&mut self) -> Option<DiskInterruption> {
        match self.countdown.take()? {
            (0, interruption) => return Some(interruption),
            (left, interruption) => self.countdown = Some((left - 1, interruption)),
        }
        None
    }
}

#[derive(Clone)]
pub(super) struct SimDevice(Arc<Mutex<SimDeviceState>>);

impl SimDevice {
    pub(super) fn new(name: Arc<str>, tree: InodeTree, random: Rng) -> Self {
        Self(Arc::new(Mutex::new(SimDeviceState {
            name,
            tree,
            random,
            mounts: 0,
            on_power_cut: None,
            locks: Vec::new(),
            opened_files: 0,
            countdown: None,
            errors: DiskErrorRates::default(),
            limit_bytes: CAPACITY_BYTES,
            is_read_only: false,
        })))
    }

    pub(super) fn state(&self) -> MutexGuard<'_, SimDeviceState> {
        self.0.lock()
    }

    pub(super) fn cut_power(&self) {
        let on_power_cut = {
            let state = &mut *self.state();
            let [names, data] = [(); 2].map(|()| SurvivingChanges::choose(&mut state.random));
            if state.tree.cut_power(names, data, &mut state.random) {
                note!(state.name, "keeps of its unsynced changes: names {names:?}, data {data:?}");
                world::count(CounterGroup::Fault, "power cut with unsynced changes");
            }
            state.countdown = None;
            state.unmount()
        };
        if let Some(on_power_cut) = on_power_cut {
            on_power_cut();
        }
    }

    /// Runs one system call. `what` describes it for the timeline. A sync draws its own `EIO`, because that has an
    /// effect.
    pub(super) fn call<T>(
        &self,
        user: DiskCaller,
        class: IoClass,
        (what, path): (fmt::Arguments<'_>, &Path),
        operation: impl FnOnce(&mut SimDeviceState) -> Result<T>,
    ) -> io::Result<T> {
        let mut state = self.state();
        if user == DiskCaller::Outside {
            let first = state.tree.unsynced_names();
            let result = operation(&mut state);
            state.tree.sync_names_from(first);
            return Ok(result?);
        }
        if !state.is_mounted_by(user) {
            return Err(Errno::IO.into());
        }
        let is_change = matches!(class, IoClass::Write | IoClass::Sync);
        if is_change && let Some(host) = host::current() {
            state.tree.now = state.tree.now.max(Duration::from_millis(host.clock().wall_ms()));
        }
        let interruption = if is_change { state.count_down() } else { None };
        let result = if interruption.is_some() && state.random.bool() {
            Err(Errno::IO)
        } else if class == IoClass::Write && state.is_read_only {
            Err(Errno::ROFS)
        } else if class != IoClass::Sync && state.fails(class, path) {
            Err(Errno::IO)
        } else {
            operation(&mut state)
        };
        let errno = result.as_ref().err().map_or(0, |errno| errno.raw_os_error());
        world::trace(
            state.tree.used_bytes() << 24 ^ (path.as_os_str().len() as u64) << 12 ^ (errno as u64) << 2 ^ class as u64,
        );
        match &result {
            Ok(_) if is_change => detail!(state.name, "disk: {what} {}", path.display()),
            Ok(_) | Err(Errno::NOENT | Errno::AGAIN) => {}
            Err(errno) => detail!(state.name, "disk: {what} {} fails: {errno}", path.display()),
        }
        drop(state);
        match interruption {
            None => return Ok(result?),
            Some(DiskInterruption::PowerCut) => self.cut_power(),
            Some(DiskInterruption::Call(end_process)) => end_process(),
        }
        Err(Errno::IO.into())
    }
}

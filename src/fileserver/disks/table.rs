//! The state of all disks of a process, which their tasks, the port and the monitoring share. Nothing here touches a
//! disk.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;

use anyhow::ensure;
use bytes::Bytes;
use tokio::sync::{Notify, mpsc, oneshot};
use tokio_util::sync::CancellationToken;

use super::folder::ProbedDataDir;
use crate::FileServer;
use crate::store::SyncFence;
use ringmaster_listener::ConnectionSender;
use ringmaster_types::{ClusterId, ServerUuid};

/// Counts up, so that entries are in the order in which they were listed.
pub(super) type DiskSlotId = u64;

/// The channel on which a disk returns its metrics page.
pub(super) type MetricsPageRequest = oneshot::Sender<Result<Bytes, String>>;

#[derive(Default)]
pub(super) struct DiskTable {
    /// An entry stays until its task has ended.
    pub(super) entries: BTreeMap<DiskSlotId, DiskTableEntry>,
    pub(super) next_slot: DiskSlotId,
    pub(super) may_share_file_system: bool,
    /// Known once the directory has admitted a disk.
    pub(super) cluster_id: Option<ClusterId>,
    /// The fence of each disk, which records a failed sync. Keyed by UUID, because a disk may come back at another
    /// path.
    pub(super) fences: BTreeMap<ServerUuid, SyncFence>,
}

pub(super) struct DiskTableEntry {
    pub(super) path: PathBuf,
    /// Cancelled when the disk is no longer listed, or the process stops.
    pub(super) stop: CancellationToken,
    /// Ends the wait before the next attempt.
    pub(super) retry: Arc<Notify>,
    /// The probe result of the latest attempt.
    pub(super) folder: Option<ProbedDataDir>,
    /// The latest successful probe. It is kept while the folder is unreadable, so that a clone of the disk does not
    /// take over.
    pub(super) last_probed: Option<ProbedDataDir>,
    /// The UUID last opened at this path, which takes precedence over a clone of the disk.
    pub(super) last_opened: Option<ServerUuid>,
    /// The folder is being opened, is open, or is being closed.
    pub(super) is_claimed: bool,
    pub(super) open: Option<OpenDisk>,
    /// Why the latest attempt has ended; cleared when the disk opens.
    pub(super) failure: Option<String>,
}

pub(super) struct OpenDisk {
    pub(super) server: Arc<FileServer>,
    pub(super) route_name: Vec<u8>,
    pub(super) inlet: ConnectionSender,
    pub(super) pages: mpsc::Sender<MetricsPageRequest>,
}

impl DiskTableEntry {
    pub(super) fn new(path: PathBuf, stop: CancellationToken, retry: Arc<Notify>) -> Self {
        Self {
            path,
            stop,
            retry,
            folder: None,
            last_probed: None,
            last_opened: None,
            is_claimed: false,
            open: None,
            failure: None,
        }
    }

    fn is_used(&self) -> bool {
        self.folder.as_ref().is_some_and(|folder| folder.uuid.is_some())
    }

    const fn is_settled(&self) -> bool {
        self.open.is_some() || self.failure.is_some()
    }
}

impl DiskTable {
    pub(super) fn listed(&self) -> impl Iterator<Item = &DiskTableEntry> {
        self.entries.values().filter(|entry| !entry.stop.is_cancelled())
    }

    /// Finds the open disk that a connection asks for by `name`. A caller of an earlier release names no disk, and gets
    /// the one with the lowest server id, which is the former `server.data_dir`.
    pub(super) fn route(&self, name: Option<&[u8]>) -> Option<ConnectionSender> {
        let mut open = self.entries.values().filter_map(|entry| entry.open.as_ref());
        let found = match name {
            Some(name) => open.find(|open| open.route_name == name),
            None => open.min_by_key(|open| open.server.server_id().map_or(u64::MAX, |id| id.0)),
        };
        found.map(|open| open.inlet.clone())
    }

    /// Whether every folder has been probed, so that a disk can detect a clone of itself in the list.
    pub(super) fn is_probed(&self) -> bool {
        self.listed().all(|entry| entry.folder.is_some() || entry.failure.is_some())
    }

    /// Whether the new disk in `slot` may be opened now. All disks that would win a conflict with it must have opened
    /// or failed first: those that already have an identity, and those listed before it.
    pub(super) fn is_turn_of(&self, slot: DiskSlotId) -> bool {
        let comes_later =
            |other: DiskSlotId, entry: &DiskTableEntry| other > slot && entry.folder.is_some() && !entry.is_used();
        self.entries.iter().all(|(other, entry)| *other == slot || entry.is_settled() || comes_later(*other, entry))
    }

    /// Reserves `folder` for the disk in `slot`, unless it conflicts with another disk. `usable` is the result of
    /// [`ProbedDataDir::check_new`]; a conflict is reported first, because it is the more precise reason.
    pub(super) fn claim(
        &mut self,
        slot: DiskSlotId,
        folder: &ProbedDataDir,
        usable: anyhow::Result<()>,
    ) -> anyhow::Result<()> {
        if let Some(error) = self.cluster_id.and_then(|own| folder.foreign_to(own)) {
            return Err(error);
        }
        if self.cluster_id.is_none() {
            let mut listed = self.listed().filter_map(|entry| entry.last_probed.as_ref());
            listed.try_for_each(|other| folder.check_migration_with(other))?;
        }
        // Of two folders with one identity, nothing shows which is newer, so neither is opened unless it was open
        // before.
        let is_unproven =
            folder.uuid.is_some() && self.entries.get(&slot).is_none_or(|own| own.last_opened != folder.uuid);
        for entry in self.entries.iter().filter(|(other, _)| **other != slot).map(|(_, entry)| entry) {
            let wins = entry.is_claimed || (entry.is_used() && folder.uuid.is_none());
            if let Some(other) = entry.folder.as_ref().filter(|_| wins) {
                let compatible = folder.check_compatible_with(other, self.may_share_file_system);
                ensure!(
                    compatible.is_ok() || !entry.stop.is_cancelled(),
                    "the disk at {} is still being closed: if it hangs, use another path or restart this process",
                    entry.path.display()
                );
                compatible?;
            }
            let is_elsewhere = entry.folder.as_ref().is_none_or(|other| !other.is_same_as(folder));
            let has_same_uuid = entry.last_probed.as_ref().is_some_and(|other| other.uuid == folder.uuid);
            if is_unproven && has_same_uuid && is_elsewhere && !entry.stop.is_cancelled() {
                return Err(folder.duplicate_of(&entry.path));
            }
        }
        usable?;
        self.entries.entry(slot).and_modify(|entry| entry.is_claimed = true);
        Ok(())
    }

    /// The reason why `/readyz` should fail, if any. One unready disk is enough, because an operator should not stop
    /// another machine while a disk here is out of service.
    pub(super) fn not_ready(&self) -> Option<&'static str> {
        self.listed().find_map(|entry| match &entry.open {
            Some(open) => open.server.view.borrow().not_ready(),
            None => Some("a disk is out of service; see the log"),
        })
    }
}

//! The task that supervises one configured data directory. It inspects (probes) the folder, reserves (claims) it unless
//! it conflicts with another disk, and runs its file server. After a failure it starts over.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, anyhow};
use tokio::sync::{Notify, mpsc, watch};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::folder::ProbedDataDir;
use super::table::{DiskSlotId, DiskTable, DiskTableEntry, MetricsPageRequest, OpenDisk};
use crate::enrollment::SiblingDisks;
use crate::settings::FileServerSettings;
use crate::{DiskProcessState, FileServer, http, identity, launch};
use ringmaster_listener::ListenSocket;
use ringmaster_platform::task;
use ringmaster_protocol::join::SignedJoinToken;
use ringmaster_trust::route_name;

const FIRST_RETRY: Duration = Duration::from_secs(1);
/// Maximum delay between probes of a folder that could not be claimed. A probe costs almost nothing.
const MAX_PROBE_INTERVAL: Duration = Duration::from_secs(5);
/// Maximum delay between starts of a disk that keeps failing; each start may verify copies and begin an epoch. The
/// backoff is reset once a disk has run this long.
const MAX_RETRY: Duration = Duration::from_secs(300);
/// How long a new disk waits for the disks that take precedence over it to open or fail. The wait is bounded because
/// one of them may hang.
const MAX_TURN_WAIT: Duration = Duration::from_secs(10);
/// How long a disk that holds copies waits for the other disks to be probed.
const MAX_PROBE_WAIT: Duration = Duration::from_secs(2);
/// How often an open disk is checked to be still at its path.
const MOUNT_CHECK: Duration = Duration::from_secs(1);

/// Callbacks through which the program applies information stored outside a data directory. They may block, and run on
/// the disk's own threads.
pub trait DiskOpenHooks: Send + Sync {
    /// Called before each attempt to open `folder`. Returns the token with which the disk may join the cluster.
    ///
    /// # Errors
    /// When the folder must not be opened now, as when it is the empty mount point of a known disk.
    fn before_opening(&self, folder: &Path) -> anyhow::Result<Option<SignedJoinToken>>;

    /// Called once `folder` has an identity.
    fn opened(&self, folder: &Path);
}

/// State shared by all disks of a process.
pub(super) struct MultiDiskState {
    pub(super) settings: FileServerSettings,
    pub(super) hooks: Arc<dyn DiskOpenHooks>,
    pub(super) siblings: Arc<SiblingDisks>,
    pub(super) table: watch::Sender<DiskTable>,
}

#[derive(Clone)]
pub(super) struct DiskSupervisor {
    pub(super) shared: Arc<MultiDiskState>,
    pub(super) slot: DiskSlotId,
    pub(super) path: PathBuf,
    pub(super) stop: CancellationToken,
}

impl DiskSupervisor {
    /// Runs until `stop`, and then removes its entry.
    pub(super) async fn supervise(self, retry: Arc<Notify>) {
        let (name, mut delay) = (self.path.display().to_string(), FIRST_RETRY);
        while !self.stop.is_cancelled() {
            let (this, started) = (self.clone(), Instant::now());
            let ended = task::isolated(&name, move || async move { this.attempt().await }).await;
            let Err(error) = ended.context("cannot run the disk's threads").and_then(|ended| ended) else { break };
            let (reason, mut was_claimed) = (format!("{error:#}"), false);
            self.update(|entry| {
                if entry.failure.as_ref() != Some(&reason) {
                    tracing::error!(disk = name, reason, "a disk is out of service; retrying");
                }
                was_claimed = std::mem::take(&mut entry.is_claimed);
                (entry.open, entry.failure) = (None, Some(reason));
            });
            if started.elapsed() > MAX_RETRY {
                delay = FIRST_RETRY;
            }
            delay = delay.min(if was_claimed { MAX_RETRY } else { MAX_PROBE_INTERVAL });
            tokio::select! {
                () = self.stop.cancelled() => {}
                () = retry.notified() => delay = FIRST_RETRY,
                () = tokio::time::sleep(delay) => delay *= 2,
            }
        }
        tracing::info!(disk = name, "a disk is closed");
        self.shared.table.send_modify(|table| drop(table.entries.remove(&self.slot)));
    }

    fn update(&self, change: impl FnOnce(&mut DiskTableEntry)) {
        self.shared.table.send_modify(|table| table.entries.get_mut(&self.slot).map_or((), change));
    }

    /// Opens the folder and serves it. Succeeds only if it was asked to stop.
    async fn attempt(&self) -> anyhow::Result<()> {
        let Some(claimed) = self.stop.run_until_cancelled(self.claim()).await else { return Ok(()) };
        let (folder, join_token) = claimed?;
        let (fence, disks) = {
            let table = self.shared.table.borrow();
            let fence = folder.uuid.and_then(|uuid| table.fences.get(&uuid).cloned());
            (fence.unwrap_or_default(), table.listed().count())
        };
        let common = &self.shared.settings;
        let settings = FileServerSettings {
            data_dir: self.path.clone(),
            join_token,
            limits: common.limits.share(disks),
            ..common.clone()
        };
        let (inlet, socket) = ListenSocket::behind_switch(settings.port);
        if let Some(uuid) = folder.uuid {
            self.shared.table.send_modify(|table| drop(table.fences.insert(uuid, fence.clone())));
        }
        let process = DiskProcessState {
            fence: fence.clone(),
            siblings: Arc::clone(&self.shared.siblings),
            verifies_unclean_stop: true,
        };
        let server = Arc::new(launch(settings, socket, None, process).await?);
        self.shared.table.send_modify(|table| drop(table.fences.insert(server.uuid, fence)));

        let (pages, requests) = mpsc::channel(1);
        let open = OpenDisk { server: Arc::clone(&server), route_name: route_name(server.uuid), inlet, pages };
        let serving = async {
            let (hooks, path) = (Arc::clone(&self.shared.hooks), self.path.clone());
            let record = move || {
                hooks.opened(&path);
                // A new disk has an identity only now.
                ProbedDataDir::probe(&path)
            };
            let opened = task::spawn_blocking(record).await??;
            self.update(|entry| {
                (entry.open, entry.folder, entry.failure) = (Some(open), Some(opened.clone()), None);
                (entry.last_probed, entry.last_opened) = (Some(opened), Some(server.uuid));
            });
            tracing::info!(uuid = %server.uuid, "a disk is open");
            tokio::select! {
                error = self.watch_cluster(&server, &folder) => Err(error),
                error = self.watch_mount(&server) => Err(error),
                () = send_pages(&server, requests) => Ok(()),
            }
        };
        let ended = tokio::select! {
            biased;
            () = self.stop.cancelled() => Ok(()),
            ended = server.stopped() => ended.and(Err(anyhow!("its file server has stopped"))),
            ended = serving => ended,
        };
        self.update(|entry| entry.open = None);
        ended.and(server.shutdown().await)
    }

    /// Decides whether the folder may be opened. Nothing is written to it until then.
    async fn claim(&self) -> anyhow::Result<(ProbedDataDir, Option<SignedJoinToken>)> {
        let (hooks, path) = (Arc::clone(&self.shared.hooks), self.path.clone());
        let may_share_file_system = self.shared.table.borrow().may_share_file_system;
        let probe = move || {
            let token = hooks.before_opening(&path)?;
            let folder = ProbedDataDir::probe(&path)?;
            let usable = folder.check_new(may_share_file_system);
            anyhow::Ok((folder, token, usable))
        };
        self.update(|entry| entry.folder = None);
        let (folder, token, usable) = task::spawn_blocking(probe).await??;
        self.update(|entry| (entry.folder, entry.last_probed) = (Some(folder.clone()), Some(folder.clone())));
        let (is_new, mut table) = (folder.uuid.is_none(), self.shared.table.subscribe());
        let is_turn = |table: &DiskTable| if is_new { table.is_turn_of(self.slot) } else { table.is_probed() };
        let turn = async { table.wait_for(is_turn).await.is_ok() };
        _ = tokio::time::timeout(if is_new { MAX_TURN_WAIT } else { MAX_PROBE_WAIT }, turn).await;
        let mut claimed = Ok(());
        self.shared.table.send_modify(|table| claimed = table.claim(self.slot, &folder, usable));
        claimed.map(|()| (folder, token))
    }

    /// Publishes the cluster that admits this disk, or returns an error once another disk's admission shows that this
    /// disk is foreign. A foreign disk does not trust the directory nodes, so it never gets a refusal from them.
    async fn watch_cluster(&self, server: &FileServer, folder: &ProbedDataDir) -> anyhow::Error {
        let (mut view, mut table) = (server.view.clone(), self.shared.table.subscribe());
        loop {
            let admitted_by = {
                let view = view.borrow_and_update();
                view.epoch.and(view.bound).map(|(cluster_id, _)| cluster_id)
            };
            if admitted_by.is_some() {
                self.shared.table.send_modify(|table| table.cluster_id = admitted_by);
                return std::future::pending().await;
            }
            let own = table.borrow_and_update().cluster_id;
            if let Some(error) = own.and_then(|own| folder.foreign_to(own)) {
                return error;
            }
            tokio::select! {
                Ok(()) = view.changed() => {}
                _ = table.changed() => {}
            }
        }
    }

    /// Ends when the path no longer leads to this disk, as after a lazy unmount.
    async fn watch_mount(&self, server: &FileServer) -> anyhow::Error {
        loop {
            tokio::time::sleep(MOUNT_CHECK).await;
            let (path, uuid) = (self.path.clone(), server.uuid);
            if let Ok(Err(error)) = task::spawn_blocking(move || identity::check_in_place(&path, uuid)).await {
                return error;
            }
        }
    }
}

/// Renders one metrics page at a time on the disk's own threads, so that scrapes of a hung disk use up no other
/// resources.
async fn send_pages(server: &FileServer, mut requests: mpsc::Receiver<MetricsPageRequest>) {
    while let Some(request) = requests.recv().await {
        if let Some(context) = server.context.upgrade() {
            _ = request.send(http::metrics_page(&context).await);
        }
    }
}

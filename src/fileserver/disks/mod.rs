//! Several disks in one process: one file server for each, behind one port.
//!
//! Each disk has its own UUID, key, epoch and threads, just like a file server with a single data directory. All disks
//! advertise the same URL. A disk stores its own identity, so its path and its position in the list may change. A disk
//! that is missing, fails or hangs is retried while the others serve. Start with `slot`.

mod folder;
mod metrics_page;
mod slot;
mod table;

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{bail, ensure};
use futures_util::future::BoxFuture;
use tokio::sync::{Notify, watch};
use tokio_util::sync::CancellationToken;

pub use self::folder::check_folders;
pub use self::slot::DiskOpenHooks;
use self::slot::{DiskSupervisor, MultiDiskState};
use self::table::{DiskTable, DiskTableEntry};
use crate::settings::FileServerSettings;
use crate::{FileServer, FileServerOptions};
use ringmaster_listener::monitoring::{MetricsRenderer, MonitoringListener};
use ringmaster_listener::{ConnectionLimiter, ListenSocket, ListenerMetrics, RouteResolver, switch};
use ringmaster_platform::task;

/// Twice the time that a disk needs to finish its requests and announce its stop. A slower disk counts as hung.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(30);

/// The disks that a process is to use.
#[derive(Clone, Debug)]
pub struct DiskList {
    pub folders: Vec<PathBuf>,
    /// Whether a new data directory may be on the same file system as another one, or on the root file system.
    pub may_share_file_system: bool,
}

/// The running file servers of several disks. Dropping it stops them, without waiting for the end.
pub struct MultiDiskServer {
    shared: Arc<MultiDiskState>,
    stop: CancellationToken,
}

/// Starts a file server for each disk, and returns once one of them is open. `options.data_dir` and
/// `options.join_token` are not used, and `options.capacity` applies to each disk.
///
/// # Errors
/// When no disk can be opened, with the reason for each.
pub async fn start_disks(
    options: FileServerOptions,
    list: DiskList,
    hooks: Arc<dyn DiskOpenHooks>,
) -> anyhow::Result<MultiDiskServer> {
    let (settings, socket, monitoring) = options.split()?;
    MultiDiskServer::launch(settings, socket, Some(monitoring), list, hooks).await
}

impl MultiDiskServer {
    #[inline(never)]
    pub(super) fn launch(
        settings: FileServerSettings,
        socket: ListenSocket,
        monitoring: Option<MonitoringListener>,
        list: DiskList,
        hooks: Arc<dyn DiskOpenHooks>,
    ) -> BoxFuture<'static, anyhow::Result<Self>> {
        Box::pin(async move {
            let connections = ListenerMetrics::default();
            let gate = ConnectionLimiter::new("disks", settings.limits.clone(), connections.clone());
            let (table, mut receiver) = watch::channel(DiskTable::default());
            let shared = Arc::new(MultiDiskState { settings, hooks, siblings: Arc::default(), table });
            let this = Self { shared, stop: CancellationToken::new() };
            let routes: RouteResolver = {
                let table = receiver.clone();
                Arc::new(move |name| table.borrow().route(name))
            };
            task::spawn(switch(socket, gate, routes, this.stop.clone()));
            if let Some(monitoring) = monitoring {
                let (for_metrics, for_readiness, counts) = (receiver.clone(), receiver.clone(), connections.clone());
                let page: MetricsRenderer =
                    Box::new(move || Box::pin(metrics_page::page(for_metrics.clone(), counts.clone())));
                let monitoring = monitoring.with_readiness(move || for_readiness.borrow().not_ready());
                task::spawn(monitoring.serve(connections, page, this.stop.clone()));
            }
            this.set(list);
            let is_open = |table: &DiskTable| table.listed().any(|entry| entry.open.is_some());
            let table = receiver
                .wait_for(|table| is_open(table) || table.listed().all(|entry| entry.failure.is_some()))
                .await?;
            let failures: Vec<&str> = table.listed().filter_map(|entry| entry.failure.as_deref()).collect();
            ensure!(is_open(&table), "no disk can be used:\n  {}", failures.join("\n  "));
            Ok(this)
        })
    }

    /// Opens the disks that are new in `list`, closes those that it no longer has, and retries the failed ones at once.
    /// It does not wait for any of them.
    pub fn set(&self, list: DiskList) {
        let mut added = Vec::new();
        self.shared.table.send_modify(|table| {
            table.may_share_file_system = list.may_share_file_system;
            for entry in table.listed() {
                if !list.folders.contains(&entry.path) {
                    entry.stop.cancel();
                } else if entry.failure.is_some() {
                    entry.retry.notify_one();
                }
            }
            for path in list.folders {
                if table.listed().any(|entry| entry.path == path) {
                    continue;
                }
                let (slot, stop, retry) = (table.next_slot, self.stop.child_token(), Arc::new(Notify::new()));
                let disk =
                    DiskSupervisor { shared: Arc::clone(&self.shared), slot, path: path.clone(), stop: stop.clone() };
                added.push((disk, Arc::clone(&retry)));
                let entry = DiskTableEntry::new(path, stop, retry);
                table.entries.insert(slot, entry);
                table.next_slot += 1;
            }
        });
        for (disk, retry) in added {
            task::spawn(disk.supervise(retry));
        }
    }

    /// The disks that are open now.
    pub fn servers(&self) -> Vec<(PathBuf, Arc<FileServer>)> {
        let table = self.shared.table.borrow();
        let open = |entry: &DiskTableEntry| Some((entry.path.clone(), Arc::clone(&entry.open.as_ref()?.server)));
        table.entries.values().filter_map(open).collect()
    }

    /// Stops all disks as [`FileServer::shutdown`] does.
    ///
    /// # Errors
    /// If a disk hangs. The other disks are still closed.
    pub async fn shutdown(&self) -> anyhow::Result<()> {
        self.stop.cancel();
        let mut table = self.shared.table.subscribe();
        let closed = async { table.wait_for(|table| table.entries.is_empty()).await.is_ok() };
        if tokio::time::timeout(SHUTDOWN_TIMEOUT, closed).await.is_err() {
            let hung: Vec<String> =
                table.borrow().entries.values().map(|entry| entry.path.display().to_string()).collect();
            bail!("these disks do not respond and were not closed cleanly: {}", hung.join(", "));
        }
        Ok(())
    }
}

impl Drop for MultiDiskServer {
    fn drop(&mut self) {
        self.stop.cancel();
    }
}

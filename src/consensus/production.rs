//! The environment of a node in production: sockets, threads, a disk. Nothing else in consensus makes any of them but the
//! log, whose one thread syncs it.

#![allow(clippy::disallowed_types, clippy::disallowed_methods, reason = "a simulation replaces this module")]

use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use anyhow::Context;
use futures_util::future::BoxFuture;
use tokio::runtime::{Builder, Handle, Runtime};

use super::environment::{Environment, Listen};
use super::media::Media;
use super::options::{Options, Settings};
use super::storage::{self, Open};
use super::tasks::{Executor, Tasks, Work};
use super::transport::client::HttpPeers;
use super::transport::{KnownCluster, server};

/// Applying, snapshots: a few at a time at most.
const BLOCKING_THREADS: usize = 16;
/// How long Raft's tasks may take to end.
const END_TIMEOUT: Duration = Duration::from_secs(2);

/// What a node starts from in production: its environment, its way in, its data directory and media. To be called on the
/// runtime of the floor above.
///
/// # Errors
/// When the system's resources do not allow the threads or the connections.
pub(crate) fn ground(options: Options, media: Arc<dyn Media>) -> anyhow::Result<(Settings, Environment, Listen, Open)> {
    let Options { node_id, data_dir, peer_listener, url, peer_url, credentials, others, clock, .. } = options;
    let cluster = KnownCluster::default();
    let peers = HttpPeers::new(node_id, &credentials, cluster.clone());
    let environment = Environment { clock, tasks: Tasks::new(Threads::start()?), peers: Arc::new(peers), cluster };
    let gate = options.tuning.gate.clone();
    let listen: Listen = Box::new(move |inbound| {
        let port = (peer_listener, gate, credentials.meeting(true)?);
        server::start(port, credentials, node_id, inbound, others)
    });
    let open: Open = Box::new(move |opening| storage::open(&data_dir, &*media, opening));
    let settings = Settings {
        node_id,
        url,
        peer_url,
        cluster_name: options.cluster_name,
        members: options.members,
        join: options.join,
        tuning: options.tuning,
    };
    Ok((settings, environment, listen, open))
}

/// A thread for Raft and one for its watchdog, beside the runtime that the floor above runs on.
///
/// Raft has one, because an entry passes through half a dozen of its tasks one after the other: with two threads each step woke the
/// other one. So no task of it may take more than some milliseconds at a stretch.
struct Threads {
    runtimes: Mutex<Option<[Runtime; 2]>>,
    raft: Handle,
    watchdog: Handle,
    service: Handle,
}

impl Threads {
    fn start() -> anyhow::Result<Self> {
        let start = |name| {
            Builder::new_multi_thread()
                .worker_threads(1)
                .max_blocking_threads(BLOCKING_THREADS)
                .thread_name(name)
                .enable_all()
                .build()
                .context("cannot start the Raft threads")
        };
        let runtimes = [start("raft-watchdog")?, start("raft")?];
        let [watchdog, raft] = runtimes.each_ref().map(|runtime| runtime.handle().clone());
        Ok(Self { runtimes: Mutex::new(Some(runtimes)), raft, watchdog, service: Handle::current() })
    }
}

impl Executor for Threads {
    fn spawn(&self, task: BoxFuture<'static, ()>) {
        drop(self.raft.spawn(task));
    }

    fn spawn_watchdog(&self, task: BoxFuture<'static, ()>) {
        drop(self.watchdog.spawn(task));
    }

    fn spawn_service(&self, task: BoxFuture<'static, ()>) {
        drop(self.service.spawn(task));
    }

    fn run_blocking(&self, work: Work) {
        drop(self.raft.spawn_blocking(work));
    }

    fn run_query(&self, work: Work) {
        drop(self.service.spawn_blocking(work));
    }

    fn has_ended(&self) -> bool {
        self.runtimes.lock().unwrap_or_else(PoisonError::into_inner).is_none()
    }

    /// Waits until the tasks are gone and with them the databases are closed. RocksDB must not be closing when the
    /// process exits: it locks a mutex that C++ has destroyed by then, and aborts.
    fn end(&self) {
        let Some(runtimes) = self.runtimes.lock().unwrap_or_else(PoisonError::into_inner).take() else { return };
        // On a thread of its own, because a runtime may not be waited for on another one's worker.
        let ending = std::thread::Builder::new().name("raft-end".into());
        if let Ok(thread) = ending.spawn(move || runtimes.map(|runtime| runtime.shutdown_timeout(END_TIMEOUT)))
            && thread.join().is_err()
        {
            tracing::warn!("the Raft threads did not stop cleanly");
        }
    }
}

impl Drop for Threads {
    fn drop(&mut self) {
        self.end();
    }
}

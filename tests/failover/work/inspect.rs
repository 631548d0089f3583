//! Reads every file through every running node after a run, and adds those reads to the history.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use futures_util::future::join_all;
use futures_util::stream::{self, StreamExt as _};
use ringmaster::client::Directory;
use tokio::task::JoinHandle;

use crate::history::{Act, Op, Outcome, SLOTS};
use ringmaster_harness::Cluster;

use super::client::{RequestResult, send};
use super::{MAX_PLACES, WorkloadState};

/// The history's client number for reads through the first node.
const FIRST_READER_ID: u32 = 1_000;
/// How many places are read at once through one node.
const CONCURRENCY: usize = 8;
/// Maximum attempts to read a file that is replaced during the read.
const MAX_READ_ATTEMPTS: usize = 5;
/// The inspection stops after this many failures, because each takes the CLI's full retry time.
const MAX_FAILED_READS: usize = 4;
const REPLACED: &str = "it was replaced while it was read";

pub(super) async fn inspect(shared: &WorkloadState, cluster: &Cluster) {
    let lost = AtomicUsize::new(0);
    let mut places = Vec::new();
    for (group, state) in shared.groups.iter().enumerate() {
        let last = state.place.load(Ordering::Relaxed);
        places.extend((0..=last).map(|place| group as u32 * MAX_PLACES + place));
    }
    for at in (0..cluster.nodes.len()).filter(|at| cluster.nodes[*at].is_started()) {
        let directory = &node_client(cluster, at);
        let each = stream::iter(&places).for_each_concurrent(CONCURRENCY, async |place| {
            for act in reads() {
                if lost.load(Ordering::Relaxed) >= MAX_FAILED_READS {
                    break;
                }
                if let Some(cause) = final_read(shared, directory, at, *place, &act).await {
                    let text = format!("cannot be read: {act:?} in place {place} through node {}: {cause}", at + 1);
                    shared.violations.lock().push(text);
                    lost.fetch_add(1, Ordering::Relaxed);
                }
            }
        });
        each.await;
    }
}

pub(super) fn read_through(shared: &Arc<WorkloadState>, cluster: &Cluster, node: usize) -> JoinHandle<()> {
    let directory = node_client(cluster, node);
    let shared = Arc::clone(shared);
    let places = shared
        .groups
        .iter()
        .enumerate()
        .map(|(group, state)| group as u32 * MAX_PLACES + state.place.load(Ordering::Relaxed));
    let wanted: Vec<(u32, Act)> = places.flat_map(|place| reads().map(move |act| (place, act))).collect();
    tokio::spawn(async move {
        let reads = wanted.iter().map(async |(place, act)| {
            if let Some(cause) = read_once(&shared, &directory, node, *place, act).await {
                let text = format!("a look through node {}: {act:?} in place {place}: {cause}", node + 1);
                shared.failed.lock().push(text);
            }
        });
        join_all(reads).await;
    })
}

/// A client that uses only this node.
fn node_client(cluster: &Cluster, node: usize) -> Directory {
    let url: url::Url = cluster.nodes[node].url.parse().expect("a url");
    let all = Directory::new(vec![url.clone()], Some(cluster.admin.token.clone())).expect("a client");
    all.at(url).expect("a url")
}

fn reads() -> impl Iterator<Item = Act> {
    std::iter::once(Act::List).chain((0..SLOTS).map(|slot| Act::Read { slot }))
}

/// The clients have stopped, so an unreadable file is lost. An abandoned request may still replace a file during the
/// read, which is then retried.
async fn final_read(
    shared: &WorkloadState,
    directory: &Directory,
    node: usize,
    place: u32,
    act: &Act,
) -> Option<String> {
    let mut cause = None;
    for _ in 0..MAX_READ_ATTEMPTS {
        cause = read_once(shared, directory, node, place, act).await;
        if cause.as_ref().is_none_or(|cause| cause != REPLACED) {
            break;
        }
    }
    cause
}

/// Sends and records one request. Returns the cause if it had no definite result.
async fn read_once(
    shared: &WorkloadState,
    directory: &Directory,
    node: usize,
    place: u32,
    act: &Act,
) -> Option<String> {
    let invoked = shared.record.now();
    let RequestResult { outcome, failure, .. } = send(shared, directory, place, act, None).await;
    let returned = shared.record.now();
    let is_definite = matches!(outcome, Outcome::Refused(_)) || outcome.is_success();
    let client = FIRST_READER_ID + u32::try_from(node).expect("few nodes");
    shared.record.add(Op { client, place, act: act.clone(), invoked, returned, outcome });
    (!is_definite).then(|| failure.unwrap_or_else(|| REPLACED.to_owned()))
}

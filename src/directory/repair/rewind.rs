//! Detects a directory whose disks were all restored to an earlier state, by comparing log positions with file servers.
//!
//! Each file server stores the highest log position that it was sent, and the index keeps a *record* of that position
//! for each server. The leader reads the server's position, commits a record of the next one, and only then sends that.
//! A server can therefore be ahead of its record only after a rollback, and safe mode is then turned on. The record of
//! an absent server does not advance, so the server reveals a rollback whenever it returns, however far the log has
//! grown meanwhile.
//!
//! Without a record, as at schema 2, the server's position is compared with the end of the log.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{Context, anyhow, ensure};
use futures_util::future::BoxFuture;
use futures_util::{FutureExt, StreamExt, stream};

use crate::health::monitor::address;
use crate::hooks::DirectoryBug;
use crate::node::SharedNode;
use ringmaster_client::blobs::ServerAddress;
use ringmaster_domain::{ReadStore, Schema, ServerId, command, query, safe_mode};
use ringmaster_protocol::safe_mode::LogPosition;

/// The interval between position updates. Each update costs a log entry, and a sync per file server. A rollback by less
/// than this may go unnoticed here; the `continuity` module protects the copies of the files that it loses.
const PERIOD: Duration = Duration::from_secs(2);
/// How soon the first change after a pause is noticed.
const IDLE_PERIOD: Duration = Duration::from_millis(250);
const TIMEOUT: Duration = Duration::from_secs(5);
/// How long a silent file server or a missing leader can delay the start of a node.
const STARTUP_TIMEOUT: Duration = Duration::from_secs(1);
const MAX_CONCURRENT_EXCHANGES: usize = 32;

/// A summary of the cluster's state that changes when there is something new that a rollback could lose. The log index
/// is unsuitable, because recording a position appends a log entry, so the cluster would never appear idle.
#[derive(Default, PartialEq, Eq)]
struct ActivityFingerprint {
    schema: Schema,
    era: u64,
    user_proposals: u64,
    bytes_by_server: Vec<(ServerId, u64)>,
}

/// The servers that have confirmed a position since the activity last changed.
#[derive(Default)]
struct ConfirmedServers {
    activity: ActivityFingerprint,
    servers: BTreeSet<ServerId>,
}

/// Checks for a rollback before a starting node serves clients, so that it does not reuse ids that were issued in the
/// lost part of the log.
pub(crate) async fn check_at_startup(node: &SharedNode) {
    if let Ok(own) = position(node).await {
        node.continuity.observe(&node.clock, own.era);
    }
    let Ok(servers) = node.handle().read_local(|store| query::servers(store)).await else { return };
    let exchanges = exchange_with_all(node, servers.iter().map(address).collect(), LogPosition::default());
    if tokio::time::timeout(STARTUP_TIMEOUT, exchanges).await.is_err() {
        tracing::debug!("not all log positions were compared at startup: the leader compares the others");
    }
}

/// Exchanges positions with the file servers until it is dropped. An idle cluster sends nothing.
pub(super) async fn watch(node: SharedNode) {
    let mut confirmed = ConfirmedServers::default();
    loop {
        let was_idle = round(&node, &mut confirmed).await.unwrap_or_else(|error| {
            tracing::debug!(%error, "log positions were not exchanged with the file servers");
            false
        });
        tokio::time::sleep(if was_idle { IDLE_PERIOD } else { PERIOD }).await;
    }
}

/// Updates the position on the servers that have not confirmed one since the last activity. Returns true if there were
/// no such servers.
async fn round(node: &SharedNode, confirmed: &mut ConfirmedServers) -> anyhow::Result<bool> {
    let user_proposals = node.handle().user_proposals();
    let read = |store: &dyn ReadStore| {
        Ok((query::servers(store)?, safe_mode::sent_positions(store)?, safe_mode::is_rolled_back(store)?))
    };
    let (servers, records, is_rolled_back) = node.handle().read_local(read).await?;
    // Read the position before the schema. Below schema 3, the position is sent without being recorded. This order
    // ensures that such a position predates the upgrade to schema 3, so it cannot exceed a later record and be mistaken
    // for a rollback.
    let (own, schema) = (position(node).await?, node.handle().schema());
    let bytes_by_server = servers.iter().map(|server| (server.server_id, server.bytes)).collect();
    let activity = ActivityFingerprint { schema, era: own.era, user_proposals, bytes_by_server };
    if confirmed.activity != activity {
        *confirmed = ConfirmedServers { activity, servers: BTreeSet::new() };
    }
    let due = servers.iter().filter(|server| server.is_serving() && !confirmed.servers.contains(&server.server_id));
    let due: Vec<_> = due.map(address).collect();
    let is_idle = due.is_empty();
    let mut passed = exchange_with_all(node, due, LogPosition::default()).await;
    // After a rollback, do not update the file servers' positions, because the operator may still bring back the
    // directory's newer disks.
    if !is_rolled_back {
        let lacks_record = servers.iter().any(|server| !records.contains_key(&server.server_id));
        if schema >= Schema::THIRD && (lacks_record || !passed.is_empty()) {
            let servers = passed.iter().map(|at| at.server_id).collect();
            let note = command::NotePositions { era: own.era, index: own.index, servers };
            node.command(note.into()).await.map_err(|error| anyhow!(error.detail))?;
        }
        passed = exchange_with_all(node, passed, own).await;
    }
    confirmed.servers.extend(passed.iter().map(|at| at.server_id));
    Ok(is_idle)
}

/// Returns the servers with which the exchange succeeded.
async fn exchange_with_all(node: &SharedNode, servers: Vec<ServerAddress>, sent: LogPosition) -> Vec<ServerAddress> {
    let mut exchanges: Vec<BoxFuture<'static, _>> = Vec::new();
    for at in servers {
        let node = node.clone();
        exchanges.push(async move { (exchange(&node, &at, sent).await, at) }.boxed());
    }
    let (mut results, mut passed) =
        (stream::iter(exchanges).buffer_unordered(MAX_CONCURRENT_EXCHANGES).boxed(), Vec::new());
    while let Some((result, at)) = results.next().await {
        match result {
            Ok(()) => passed.push(at),
            Err(error) => tracing::debug!(server_id = %at.server_id, %error, "the log position was not confirmed"),
        }
    }
    passed
}

/// Compares the position of one file server, without changing it.
///
/// # Errors
/// When the server does not respond, or reveals a rollback. Nothing may be deleted there.
pub(super) async fn check(node: &SharedNode, at: &ServerAddress) -> anyhow::Result<()> {
    exchange(node, at, LogPosition::default()).await
}

async fn exchange(node: &SharedNode, at: &ServerAddress, sent: LogPosition) -> anyhow::Result<()> {
    if node.handle().schema() < Schema::SECOND {
        return Ok(());
    }
    let (server_id, call) = (at.server_id, node.repair_blobs.exchange_position(at, sent));
    let seen = tokio::time::timeout(TIMEOUT, call).await.context("the file server does not respond")??;
    let Some(seen) = seen.filter(|_| !DirectoryBug::NoRewindCheck.is_injected()) else { return Ok(()) };
    if seen <= highest_sent(node, server_id).await? {
        return Ok(());
    }
    // The server may be ahead merely because this node lags behind a newer leader. Catch up with a linearizable read,
    // and then compare again.
    let is_reported = node.handle().read(move |store| safe_mode::is_rollback_reported(store, seen.era)).await?;
    let own = highest_sent(node, server_id).await?;
    let is_new_rollback = seen > own && !is_reported;
    if is_new_rollback {
        tracing::error!(%server_id, ?seen, ?own, "the directory is older than its file servers: safe mode is turned on");
        let LogPosition { era, index, .. } = own;
        let report = command::ReportRewind { server_id, era, index, seen_era: seen.era, seen_index: seen.index };
        node.command(report.into()).await.map_err(|error| anyhow!(error.detail))?;
    }
    // Once the rollback is reported, safe mode forbids deletions.
    ensure!(!is_new_rollback, "the file server has seen a later log position");
    Ok(())
}

/// The highest position that a file server can hold unless there was a rollback. A new *era* begins when an operator
/// accepts a rollback, so every position from an earlier era is allowed.
async fn highest_sent(node: &SharedNode, server_id: ServerId) -> anyhow::Result<LogPosition> {
    let records = node.handle().read_local(|store| safe_mode::sent_positions(store)).await?;
    let own = position(node).await?;
    let record = records.get(&server_id).map(|sent| LogPosition::new(sent.era, sent.index));
    Ok(record.map_or(own, |sent| sent.max(LogPosition::new(own.era, 0))))
}

/// The position that this node has applied.
pub(super) async fn position(node: &SharedNode) -> anyhow::Result<LogPosition> {
    let era = node.handle().read_local(|store| safe_mode::era(store)).await?;
    Ok(LogPosition::new(era, node.handle().status().applied_index.unwrap_or(0)))
}

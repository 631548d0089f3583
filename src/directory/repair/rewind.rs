//! Detects a directory whose disks were all restored to an earlier state, by comparing log positions with file servers.
//!
//! The leader sends its position to each file server periodically and before every batch of deletions. The server stores
//! the highest one and returns it. A higher one than the directory has reached turns safe mode on.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Context, ensure};
use futures_util::{StreamExt, stream};

use crate::health::monitor::address;
use crate::hooks::Bug;
use crate::node::App;
use ringmaster_client::blobs::ServerAddress;
use ringmaster_domain::{Fault, ReadStore, Schema, ServerId, command, query, safe_mode};
use ringmaster_protocol::safe_mode::LogPosition;

/// A rewind by less than this may go unnoticed here. Each exchange of a new position costs a file server one sync.
const PERIOD: Duration = Duration::from_secs(2);
const TIMEOUT: Duration = Duration::from_secs(5);
const SERVERS_AT_ONCE: usize = 32;

/// Exchanges positions with the file servers until it is dropped. An idle cluster sends nothing.
pub(super) async fn watch(node: App) {
    let mut sent: BTreeMap<ServerId, LogPosition> = BTreeMap::new();
    loop {
        if let Err(error) = exchange_with_all(&node, &mut sent).await {
            tracing::debug!(%error, "log positions were not exchanged with the file servers");
        }
        tokio::time::sleep(PERIOD).await;
    }
}

async fn exchange_with_all(node: &App, sent: &mut BTreeMap<ServerId, LogPosition>) -> anyhow::Result<()> {
    let own = position(node).await?;
    let servers = node.handle().read_local(|store| query::servers(store)).await?;
    let due = servers.iter().filter(|server| server.is_serving() && sent.get(&server.server_id) != Some(&own));
    let exchanges: Vec<_> = due
        .map(address)
        .map(|at| {
            let node = node.clone();
            async move { (at.server_id, check(&node, &at).await) }
        })
        .collect();
    let mut results = stream::iter(exchanges).buffer_unordered(SERVERS_AT_ONCE);
    while let Some((server_id, result)) = results.next().await {
        match result {
            Ok(()) => drop(sent.insert(server_id, own)),
            Err(error) => tracing::debug!(%server_id, %error, "the log position was not confirmed"),
        }
    }
    Ok(())
}

/// Exchanges positions with one file server.
///
/// # Errors
/// When the server does not respond, or has seen a later position than the directory's. Nothing may be deleted there.
pub(super) async fn check(node: &App, at: &ServerAddress) -> anyhow::Result<()> {
    if node.handle().schema() < Schema::SECOND {
        return Ok(());
    }
    let own = position(node).await?;
    // A rewound directory leaves the stored position alone, since the operator may yet bring the newer disks back.
    let is_rewound = node.handle().read_local(is_rewound).await?;
    let exchange = node.repair_blobs.exchange_position(at, if is_rewound { LogPosition::default() } else { own });
    let seen = tokio::time::timeout(TIMEOUT, exchange).await.context("the file server does not respond")??;
    let Some(seen) = seen.filter(|seen| *seen > own && !Bug::NoRewindCheck.is_injected()) else { return Ok(()) };

    // This node may only lag behind a newer leader, which a linearizable read rules out.
    node.handle().read(|_| Ok(())).await?;
    let own = position(node).await?;
    if seen > own {
        let report = command::ReportRewind {
            server_id: at.server_id,
            era: own.era,
            index: own.index,
            seen_era: seen.era,
            seen_index: seen.index,
        };
        if !is_rewound {
            tracing::error!(server_id = %at.server_id, ?seen, ?own, "the directory is older than its file servers: safe mode is turned on");
        }
        node.command(report.into()).await.map_err(|error| anyhow::anyhow!(error.detail))?;
    }
    // A rewound directory has nothing to repeat: its safe mode already forbids deletions.
    ensure!(seen <= own || is_rewound, "the file server has seen a later log position");
    Ok(())
}

fn is_rewound(store: &dyn ReadStore) -> Result<bool, Fault> {
    Ok(safe_mode::causes(store)?.iter().any(|cause| cause.reason.is_rewind()))
}

/// The position that this node has applied.
pub(super) async fn position(node: &App) -> anyhow::Result<LogPosition> {
    let era = node.handle().read_local(|store| safe_mode::era(store)).await?;
    Ok(LogPosition::new(era, node.handle().status().applied_index.unwrap_or(0)))
}

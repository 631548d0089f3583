//! Compares a file server's inventory (the list of the copies that it stores) with the index, and resolves the
//! differences. An orphan is a copy of a blob that the index does not reference at all. A stray is a copy of a blob
//! that the index lists only on other servers.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::{StreamExt, stream};
use tokio::time::{Instant, timeout_at};

use super::FileServerCaller;
use crate::error::{ApiError, ApiResult};
use crate::health::monitor::address;
use crate::hooks::tuned_count;
use crate::node::SharedNode;
use crate::repair::adoption;
use ringmaster_client::blobs::ServerAddress;
use ringmaster_consensus::QueryKind;
use ringmaster_domain::command::OrphanCopy;
use ringmaster_domain::query::{self, BlobRange, InventoryReporter, MissingCopies, ReportedBlob, ReportedCopy};
use ringmaster_domain::{BlobId, CopyAt, CopySum, ExtentAt, ServerId, safe_mode};
use ringmaster_platform::task;
use ringmaster_protocol::blob::MAX_INVENTORY_ITEMS;
use ringmaster_protocol::inventory::{InventoryReport, InventoryResponse, InventorySum, InventorySumResponse};
use ringmaster_protocol::problem::Code;

/// The number of copies that one read of the index compares, called a window.
const WINDOW: usize = 1_000;
/// The most windows compared per report. The server is asked to report the remainder again.
const MAX_WINDOWS: usize = 10;
/// The most copies whose existence is checked concurrently.
const MAX_CONCURRENT_CHECKS: usize = 16;
/// How long one report may spend on stray copies: a third of the time that the file server waits for the response.
const STRAY_BUDGET: Duration = Duration::from_secs(10);

impl FileServerCaller {
    /// Compares the number and checksum of the copies that the server holds in a range of blob ids with those that the
    /// index lists for it. The read is linearizable, because a node that lags behind would agree with a server that has
    /// lost its newest copies.
    ///
    /// # Errors
    /// When the server is not known, or there is no leader.
    pub async fn compare(&self, sum: InventorySum) -> ApiResult<InventorySumResponse> {
        let reporter = InventoryReporter { server_id: sum.server_id, epoch: sum.epoch };
        let range = BlobRange { after: sum.after, through: sum.through };
        let held = CopySum { copies: sum.copies, sum: sum.sum };
        let compared = self.node.handle().read_as(QueryKind::Listing, move |store| {
            let server = query::server(store, reporter.server_id)?;
            Ok((server, query::inventory_matches(store, reporter, range, held)?))
        });
        let (server, agrees) = compared.await?;
        let agrees = agrees?;
        let server = server.ok_or_else(|| ApiError::internal("the reporting file server has no record"))?;
        self.authenticate(server.uuid).await?;
        Ok(InventorySumResponse { agrees })
    }

    /// Compares what the server holds with the records.
    ///
    /// The state is read linearizably after the report arrives, so it includes everything committed before the server
    /// listed its copies. Findings are proposed incrementally, so an interrupted request still makes progress.
    ///
    /// # Errors
    /// When the server is unknown or the report is invalid.
    pub async fn inventory(&self, report: &InventoryReport) -> ApiResult<InventoryResponse> {
        let node = &self.node;
        let (range, held) = read_report(report)?;
        let reporter = InventoryReporter { server_id: report.server_id, epoch: report.epoch };
        let items = held.clone();
        let read = node.handle().read_as(QueryKind::Listing, move |store| {
            let server = query::server(store, reporter.server_id)?;
            Ok((server, query::surplus(store, reporter, &items)?))
        });
        let (server, surplus) = read.await?;
        let surplus = surplus?;
        let server = server.ok_or_else(|| ApiError::internal("the reporting file server has no record"))?;
        self.authenticate(server.uuid).await?;
        let UnreferencedCopies { orphans, strays } = classify(node, report, surplus.orphans).await?;
        let orphans = quarantine(node, report.server_id, &held, orphans).await?;
        let mut reported = node.report_copies(&surplus.damaged).await?;
        let stopped_at = settle_strays(node, strays).await?;
        let range = BlobRange { through: stopped_at.or(range.through), ..range };

        let mut remaining = Some(range);
        let window = tuned_count("inventory window", WINDOW, 2..=24);
        for _ in 0..tuned_count("windows of an inventory report", MAX_WINDOWS, 1..=10) {
            let Some(range) = remaining else { break };
            let items = held.clone();
            let compared = node
                .handle()
                .read_local_as(QueryKind::Listing, move |store| query::missing(store, reporter, range, &items, window));
            let MissingCopies { copies, next } = compared.await??;
            let checks = check_missing(node, &address(&server), copies).await;
            let missing: Vec<CopyAt> =
                checks.iter().filter(|(_, missing)| *missing == Some(true)).map(|(copy, _)| *copy).collect();
            reported += node.report_copies(&missing).await?;
            if checks.iter().any(|(_, missing)| missing.is_none()) {
                let detail = "cannot check whether a copy exists: report this part again";
                return Err(ApiError::new(Code::Overloaded, detail));
            }
            remaining = next.map(|after| BlobRange { after: Some(after), ..range });
        }
        Ok(InventoryResponse { orphans, owed: reported, next: remaining.and_then(|range| range.after).or(stopped_at) })
    }
}

/// Copies that no record names on their server.
#[derive(Default)]
struct UnreferencedCopies {
    /// No record names their blob anywhere.
    orphans: Vec<OrphanCopy>,
    /// A record names their blob on other servers.
    strays: Vec<(CopyAt, ExtentAt)>,
}

async fn classify(node: &SharedNode, report: &InventoryReport, copies: Vec<CopyAt>) -> ApiResult<UnreferencedCopies> {
    if copies.is_empty() {
        return Ok(UnreferencedCopies::default());
    }
    let sizes: BTreeMap<BlobId, u64> = report.items.iter().map(|item| (item.blob_id, item.size)).collect();
    let classified = node.handle().read_local_as(QueryKind::Listing, move |store| {
        let (servers, mut unreferenced) = (query::servers(store)?, UnreferencedCopies::default());
        for copy @ CopyAt { blob_id, copy_id, .. } in copies {
            match query::extent_of_blob(store, &servers, blob_id)? {
                Some(at) => unreferenced.strays.push((copy, at)),
                None => unreferenced.orphans.push(OrphanCopy {
                    blob_id,
                    copy_id,
                    size: sizes.get(&blob_id).copied().unwrap_or(0),
                }),
            }
        }
        Ok(unreferenced)
    });
    Ok(classified.await?)
}

/// Puts `orphans` into quarantine, where they are kept before deletion. Those stored before this node's uninterrupted
/// uptime are marked, because an unnoticed rollback of the index may have lost their files. Returns how many were not
/// in quarantine yet.
async fn quarantine(
    node: &SharedNode,
    server_id: ServerId,
    held: &[ReportedBlob],
    orphans: Vec<OrphanCopy>,
) -> ApiResult<u32> {
    let era = node.handle().read_local(|store| safe_mode::era(store)).await?;
    let run_ms = node.continuity.observe(&node.clock, era);
    let (recent, older): (Vec<_>, Vec<_>) = orphans.into_iter().partition(|orphan| {
        let position = held.binary_search_by_key(&orphan.blob_id, |item| item.blob_id).ok();
        // A copy without a date is not marked. It has lost its checksums too, so even a restored index could not use
        // it.
        position.and_then(|at| held[at].copy.as_ref()).is_none_or(|copy| u128::from(copy.age_ms) < run_ms)
    });
    Ok(node.quarantine(server_id, &recent, false).await? + node.quarantine(server_id, &older, true).await?)
}

/// Starts a task for each stray, which either adds it to the index or schedules it for deletion. The tasks outlive the
/// request, because verifying a large copy takes long.
///
/// If there is no time to start all of them, returns the last blob that was started.
async fn settle_strays(node: &SharedNode, strays: Vec<(CopyAt, ExtentAt)>) -> ApiResult<Option<BlobId>> {
    let deadline = Instant::now() + STRAY_BUDGET;
    let mut last = None;
    for (stray, at) in strays {
        let permit = timeout_at(deadline, node.adoptions.clone().acquire_owned());
        let Some(permit) = permit.await.ok().and_then(Result::ok).filter(|_| Instant::now() < deadline) else {
            let busy = || ApiError::new(Code::Overloaded, "other copies are being verified: report this part again");
            return last.map(Some).ok_or_else(busy);
        };
        last = Some(stray.blob_id);
        let node = node.clone();
        task::spawn(async move {
            let (_permit, mut stopped) = (permit, node.handle().stopped());
            tokio::select! {
                settled = adoption::settle(&node, stray, at) => if let Err(error) = settled {
                    tracing::warn!(
                        server_id = %stray.server_id,
                        blob_id = %stray.blob_id,
                        %error,
                        "an unreferenced copy is left for the next inventory"
                    );
                },
                _ = stopped.changed() => {}
            }
        });
    }
    Ok(None)
}

/// Asks the server whether each copy is really missing, since it may have been stored after the listing. `None` means
/// that the check failed.
async fn check_missing(node: &SharedNode, at: &ServerAddress, copies: Vec<CopyAt>) -> Vec<(CopyAt, Option<bool>)> {
    stream::iter(copies)
        .map(async |copy| (copy, node.is_copy_missing(at, copy).await))
        .buffer_unordered(MAX_CONCURRENT_CHECKS)
        .collect()
        .await
}

fn read_report(report: &InventoryReport) -> ApiResult<(BlobRange, Vec<ReportedBlob>)> {
    if report.items.len() > MAX_INVENTORY_ITEMS {
        return Err(ApiError::new(Code::TooLarge, "a report has at most 1,000 items: send it in parts"));
    }
    let range = BlobRange { after: report.after, through: report.through };
    let ascending = report.items.is_sorted_by(|one, next| one.blob_id < next.blob_id);
    if !ascending || !report.items.iter().all(|item| range.contains(item.blob_id)) {
        return Err(ApiError::invalid(
            "the items of a report must be within its range and in ascending order of blob id",
        ));
    }
    let held = report.items.iter().map(|item| ReportedBlob {
        blob_id: item.blob_id,
        // The age is an absolute difference, because a copy dated far in the future was stored while the clock was
        // wrong, and must not be kept until that date. A wrong age is safe and at worst makes an upload in flight
        // retry, because the Raft log decides whether its commit or the quarantine comes first.
        copy: item.copy.as_ref().map(|copy| ReportedCopy {
            copy_id: copy.copy_id,
            age_ms: report.now_wall_ms.abs_diff(copy.stored_at_wall_ms),
        }),
    });
    Ok((range, held.collect()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use ringmaster_domain::{CopyId, Epoch, Sha256};
    use ringmaster_protocol::blob::{InventoryCopy, InventoryItem};

    fn item(blob: u128) -> InventoryItem {
        let copy = InventoryCopy { copy_id: CopyId(1), size: 1, sha256: Sha256([0; 32]), stored_at_wall_ms: 70 };
        InventoryItem { blob_id: BlobId(blob), size: 1, copy: Some(copy) }
    }

    fn report(after: Option<u128>, through: Option<u128>, blobs: &[u128]) -> InventoryReport {
        InventoryReport {
            server_id: ServerId(1),
            epoch: Epoch(1),
            after: after.map(BlobId),
            through: through.map(BlobId),
            now_wall_ms: 100,
            items: blobs.iter().copied().map(item).collect(),
        }
    }

    #[test]
    fn items_are_in_order_and_in_their_range() {
        assert!(read_report(&report(None, None, &[])).is_ok());
        let (_, held) = read_report(&report(Some(1), Some(3), &[2, 3])).expect("a sound report");
        assert_eq!(held[0].copy, Some(ReportedCopy { copy_id: CopyId(1), age_ms: 30 }));
        for blobs in [&[1, 2][..], &[3, 4], &[3, 2], &[2, 2]] {
            assert!(read_report(&report(Some(1), Some(3), blobs)).is_err(), "{blobs:?}");
        }
        let many: Vec<u128> = (0..1_001).collect();
        assert!(read_report(&report(None, None, &many)).is_err_and(|error| error.code == Code::TooLarge));
    }

    #[test]
    fn future_timestamp_counts_as_age() {
        let early = InventoryReport { now_wall_ms: 60, ..report(None, None, &[2]) };
        let (_, held) = read_report(&early).expect("a sound report");
        assert_eq!(held[0].copy.expect("a copy").age_ms, 10);
    }
}

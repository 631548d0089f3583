//! Compares a file server's inventory with the copies that the index records for it.
//!
//! A report covers a range of blobs and lists the copy that the server stores of each. The index is read after the
//! report arrives, so it includes everything that was committed before the listing. A copy committed later looks
//! missing, so the server is asked again before the copy is treated as lost.

use super::QueryResult;
use crate::rows::Server;
use crate::rule_error::{RuleError, reject, split_rejection};
use crate::tables;
use crate::{BlobId, CopyAt, CopyId, CopySum, Epoch, Fault, ReadStore, RejectionKind, Replica, ServerId};

/// Maximum number of copies in one `CopySum`, the digest by which a range of copies is compared. A file server sums a
/// few thousand at a time.
const MAX_SUMMED: usize = 100_000;

/// One blob in a file server's inventory report.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReportedBlob {
    pub blob_id: BlobId,
    /// `None` if the copy is too damaged to identify.
    pub copy: Option<ReportedCopy>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReportedCopy {
    pub copy_id: CopyId,
    /// Measured by the file server's clock.
    pub age_ms: u64,
}

/// The id and epoch that a reporting file server claims.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct InventoryReporter {
    pub server_id: ServerId,
    pub epoch: Epoch,
}

/// The blobs after `after`, up to and including `through`. `None` leaves that end unbounded.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct BlobRange {
    pub after: Option<BlobId>,
    pub through: Option<BlobId>,
}

impl BlobRange {
    pub fn contains(&self, blob: BlobId) -> bool {
        self.after.is_none_or(|after| blob > after) && self.through.is_none_or(|through| blob <= through)
    }
}

/// The orphaned and damaged copies found in a report.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SurplusCopies {
    /// Copies that no extent references on this server, and that no commit is about to. Their blob may be referenced on
    /// other servers.
    pub orphans: Vec<CopyAt>,
    /// Referenced copies that are too damaged to identify. The caller must report them.
    pub damaged: Vec<CopyAt>,
}

/// Copies that the index records but the report lacks.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MissingCopies {
    pub copies: Vec<CopyAt>,
    /// The blob after which the comparison continues; `None` at the end of the range.
    pub next: Option<BlobId>,
}

/// Whether a server's copies in `range` are exactly the recorded ones plus its undeleted garbage. This costs two scans
/// of short rows and reads no extent.
///
/// # Errors
/// As [`surplus`].
pub fn inventory_matches(
    store: &dyn ReadStore,
    reporter: InventoryReporter,
    range: BlobRange,
    reported: CopySum,
) -> QueryResult<bool> {
    split_rejection(sum_matches(store, reporter, range, reported))
}

fn sum_matches(
    store: &dyn ReadStore,
    reporter: InventoryReporter,
    range: BlobRange,
    reported: CopySum,
) -> Result<bool, RuleError> {
    let server_id = reporting_server(store, reporter)?.server_id;
    // One row more than reported is enough to make the sums differ.
    let limit = usize::try_from(reported.copies).unwrap_or(usize::MAX).saturating_add(1).min(MAX_SUMMED);
    let mut recorded = CopySum::default();
    for (blob_id, placement) in tables::placements_after(store, server_id, range.after, limit)? {
        if !range.contains(blob_id) {
            break;
        }
        recorded.add(blob_id, placement.copy_id);
    }
    // Garbage rows stay for a while after the copy is deleted.
    for (copy, row) in tables::garbage_within(store, server_id, range.after, range.through, MAX_SUMMED)? {
        if row.deleted_at.is_none() {
            recorded.add(copy.blob_id, copy.copy_id);
        }
    }
    Ok(recorded == reported)
}

/// Finds the orphaned and damaged copies in `reported`, which is in ascending order.
///
/// # Errors
/// When the storage fails. A server that is not known, not up, or has another epoch is refused.
pub fn surplus(
    store: &dyn ReadStore,
    reporter: InventoryReporter,
    reported: &[ReportedBlob],
) -> QueryResult<SurplusCopies> {
    split_rejection(find_surplus(store, reporter, reported))
}

fn find_surplus(
    store: &dyn ReadStore,
    reporter: InventoryReporter,
    reported: &[ReportedBlob],
) -> Result<SurplusCopies, RuleError> {
    let server = reporting_server(store, reporter)?;
    let grace_ms = tables::policy(store)?.garbage_grace_ms;
    let mut surplus = SurplusCopies::default();
    for item in reported {
        let at = |copy_id| CopyAt { server_id: reporter.server_id, blob_id: item.blob_id, copy_id };
        let recorded = recorded_copy(store, reporter.server_id, item.blob_id)?;
        let orphan = match (item.copy, recorded) {
            // A copy other than the recorded one was left by a repair whose commit was lost, and may be the only good
            // one. The next repair adopts it, or drops the server from the extent.
            (Some(_), Some(_)) => None,
            // A copy of an extent that was written off as lost is returned regardless of its age, so that it can be
            // adopted without delay.
            (Some(reported), None) if tables::lost_blob(store, item.blob_id)?.is_some() => Some(reported.copy_id),
            (Some(reported), None) => (reported.age_ms >= grace_ms).then_some(reported.copy_id),
            (None, Some(recorded)) => {
                if is_presumed_good(&server, &recorded) {
                    surplus.damaged.push(at(recorded.copy_id));
                }
                None
            }
            // The copy's id and age are unknown. Copy id 0 deletes a blob only while it is damaged, so a copy that was
            // still being written is safe.
            (None, None) => Some(CopyId(0)),
        };
        if let Some(copy_id) = orphan
            && tables::garbage(store, reporter.server_id, item.blob_id, copy_id)?.is_none()
        {
            surplus.orphans.push(at(copy_id));
        }
    }
    Ok(surplus)
}

/// Finds the missing copies among at most `limit` recorded copies in `range`. Stale and already reported copies are
/// skipped, because the leader's repair job handles them.
///
/// # Errors
/// As [`surplus`].
pub fn missing(
    store: &dyn ReadStore,
    reporter: InventoryReporter,
    range: BlobRange,
    reported: &[ReportedBlob],
    limit: usize,
) -> QueryResult<MissingCopies> {
    split_rejection(find_missing(store, reporter, range, reported, limit))
}

fn find_missing(
    store: &dyn ReadStore,
    reporter: InventoryReporter,
    range: BlobRange,
    reported: &[ReportedBlob],
    limit: usize,
) -> Result<MissingCopies, RuleError> {
    let server = reporting_server(store, reporter)?;
    let rows = tables::placements_after(store, reporter.server_id, range.after, limit)?;
    let is_truncated = rows.len() == limit;
    let last = rows.last().map(|(blob, _)| *blob);
    let mut missing = MissingCopies { next: last.filter(|_| is_truncated), ..MissingCopies::default() };
    for (blob_id, _) in rows {
        if !range.contains(blob_id) {
            missing.next = None;
            break;
        }
        let Some(recorded) = recorded_copy(store, reporter.server_id, blob_id)? else { continue };
        let reported_copy =
            reported.binary_search_by_key(&blob_id, |item| item.blob_id).ok().map(|at| reported[at].copy);
        let lost = match reported_copy {
            None => true,
            Some(Some(copy)) => copy.copy_id != recorded.copy_id,
            // The copy is damaged, so the server need not be asked again.
            Some(None) => false,
        };
        if lost && is_presumed_good(&server, &recorded) {
            missing.copies.push(CopyAt { server_id: reporter.server_id, blob_id, copy_id: recorded.copy_id });
        }
    }
    Ok(missing)
}

fn reporting_server(store: &dyn ReadStore, reporter: InventoryReporter) -> Result<Server, RuleError> {
    let InventoryReporter { server_id, epoch } = reporter;
    tables::server(store, server_id)?.filter(|server| server.serves(epoch)).ok_or_else(|| {
        reject(
            RejectionKind::VersionConflict,
            format!(
                "file server {server_id} is not registered as up in epoch {epoch}: register again before reporting"
            ),
        )
    })
}

/// The copy of a blob that the index records on a server.
fn recorded_copy(store: &dyn ReadStore, server: ServerId, blob: BlobId) -> Result<Option<Replica>, Fault> {
    let Some(placement) = tables::placement(store, server, blob)? else { return Ok(None) };
    let extent = tables::extent(store, placement.at)?.filter(|extent| extent.blob_id == blob);
    let replicas = extent.map(|extent| extent.replicas).unwrap_or_default();
    Ok(replicas.into_iter().find(|replica| replica.server_id == server))
}

/// Whether the copy counts, now or once the server confirms its copies. Only the loss of such a copy needs reporting.
fn is_presumed_good(server: &Server, replica: &Replica) -> bool {
    server.counts(replica) || server.is_in_doubt(replica)
}

//! Predicts the effect of taking some file servers offline, without changing anything.

use std::collections::BTreeSet;

use super::QueryResult;
use super::cursor::{CursorKind, PageCursor};
use super::maintenance::{AtRiskFile, StatusViewer, file_at};
use crate::redundancy::RedundancyModel;
use crate::rows::Server;
use crate::rule_error::{RuleError, reject, split_rejection};
use crate::{BlobId, ReadStore, RejectionKind, ServerId, tables};

/// Copies read per call, each with its extent.
const PAGE: usize = 2_000;
/// Maximum files listed per page.
const MAX_LISTED_FILES: usize = 20;

/// The predicted effect on one page of the servers' copies.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AbsencePage {
    /// The number and size of the extents that have no other valid copy.
    pub unreadable: u64,
    pub unreadable_bytes: u64,
    /// The number and size of the copies that would be recreated on other servers.
    pub copies: u64,
    pub bytes: u64,
    /// Some of the files that would be unreadable.
    pub files: Vec<AtRiskFile>,
    /// The cursor of the next page. The caller adds up the numbers of all pages.
    pub next: Option<String>,
}

/// Evaluates the copies on the servers in `away` as if those servers were gone. Each extent counts once.
///
/// # Errors
/// When the storage fails. A server that is not known is refused.
pub fn absence(store: &dyn ReadStore, away: &BTreeSet<ServerId>, cursor: Option<&str>) -> QueryResult<AbsencePage> {
    split_rejection(absence_page(store, away, cursor))
}

fn absence_page(
    store: &dyn ReadStore,
    away: &BTreeSet<ServerId>,
    cursor: Option<&str>,
) -> Result<AbsencePage, RuleError> {
    let begin = PageCursor::read(CursorKind::Absence, cursor)?;
    let servers = tables::servers(store)?;
    let known = |id: ServerId| servers.binary_search_by_key(&id, |server| server.server_id).ok().map(|at| &servers[at]);
    if let Some(id) = away.iter().find(|id| known(**id).is_none()) {
        let detail = format!("there is no file server {id}: see `ringmaster ring status`");
        return Err(reject(RejectionKind::NotFound, detail));
    }
    let eligible = |server: &&Server| server.is_eligible() && !away.contains(&server.server_id);
    let eligible = servers.iter().filter(eligible).count();
    let wanted = usize::try_from(tables::policy(store)?.copies).unwrap_or(usize::MAX).min(eligible);

    let model = RedundancyModel::read(store)?;
    // Extents on servers that are down already are unreadable too, whichever servers were named.
    let down = servers.iter().filter(|server| !server.is_serving()).map(|server| server.server_id);
    let absent: BTreeSet<ServerId> = down.chain(away.iter().copied()).collect();
    let mut page = AbsencePage::default();
    let mut after = begin.after.first().and_then(|blob| BlobId::parse(blob));
    let mut left = PAGE;
    for id in absent.range(ServerId(begin.from)..) {
        let rows = tables::placements_after(store, *id, after.take(), left)?;
        for (_, placement) in &rows {
            let Some(extent) = tables::live_extent(store, placement.at)? else { continue };
            let holders = || extent.replicas.iter().map(|replica| replica.server_id);
            // An extent on several absent servers is counted at the one with the lowest id.
            if holders().filter(|holder| absent.contains(holder)).min() != Some(*id) {
                continue;
            }
            let margin = model.margin_without(&extent, away);
            if !margin.is_readable() {
                page.unreadable += 1;
                page.unreadable_bytes = page.unreadable_bytes.saturating_add(extent.size);
                if page.files.len() < MAX_LISTED_FILES
                    && let Some(file) = file_at(store, StatusViewer::Admin, placement.at, 0)?
                    && !page.files.contains(&file)
                {
                    page.files.push(file);
                }
            }
            let missing = if holders().any(|holder| away.contains(&holder)) {
                wanted.saturating_sub(margin.disks) as u64
            } else {
                0
            };
            page.copies += missing;
            page.bytes = page.bytes.saturating_add(extent.size.saturating_mul(missing));
        }
        left -= rows.len();
        if left == 0 {
            let last = rows.last().map(|(blob, _)| blob.to_string());
            page.next = Some(PageCursor::new(CursorKind::Absence, id.0, last.into_iter().collect()).write());
            break;
        }
    }
    Ok(page)
}

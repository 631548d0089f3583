//! What becomes of files while some file servers are away: looked at, and nothing done about it.

use std::collections::BTreeSet;

use super::Asked;
use super::cursor::{Cursor, Paged};
use super::maintenance::{AtRisk, Viewer, file_at};
use crate::redundancy::RedundancyModel;
use crate::rows::Server;
use crate::stop::{Stop, reject, settle};
use crate::{BlobId, ReadStore, RejectionKind, ServerId, tables};

/// Copies that one call looks at, each with its extent.
const PAGE: usize = 2_000;
/// The most files of a page that are named.
const NAMED: usize = 20;

/// What a part of the copies on the servers comes to.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AbsencePage {
    /// Extents of which no other copy counts, and their bytes.
    pub unreadable: u64,
    pub unreadable_bytes: u64,
    /// Copies that would be made on others, and their bytes.
    pub copies: u64,
    pub bytes: u64,
    /// Some of the files that could not be read.
    pub files: Vec<AtRisk>,
    /// Where the next page begins. The numbers of all pages are to be added up.
    pub next: Option<String>,
}

/// Looks at the copies on some servers as if these were gone; each extent counts once.
///
/// # Errors
/// When the storage fails. A server that is not known is refused.
pub fn absence(store: &dyn ReadStore, away: &BTreeSet<ServerId>, cursor: Option<&str>) -> Asked<AbsencePage> {
    settle(look(store, away, cursor))
}

fn look(store: &dyn ReadStore, away: &BTreeSet<ServerId>, cursor: Option<&str>) -> Result<AbsencePage, Stop> {
    let begin = Cursor::read(Paged::Absence, cursor)?;
    let servers = tables::servers(store)?;
    let known = |id: ServerId| servers.binary_search_by_key(&id, |server| server.server_id).ok().map(|at| &servers[at]);
    if let Some(id) = away.iter().find(|id| known(**id).is_none()) {
        let detail = format!("there is no file server {id}: see `ringmaster ring status`");
        return Err(reject(RejectionKind::NotFound, detail));
    }
    let able = |server: &&Server| server.is_eligible() && !away.contains(&server.server_id);
    let able = servers.iter().filter(able).count();
    let wanted = usize::try_from(tables::policy(store)?.copies).unwrap_or(usize::MAX).min(able);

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
            // Where several of them have it, it is the first one's.
            if holders().filter(|holder| absent.contains(holder)).min() != Some(*id) {
                continue;
            }
            let margin = model.margin_without(&extent, away);
            if !margin.is_readable() {
                page.unreadable += 1;
                page.unreadable_bytes = page.unreadable_bytes.saturating_add(extent.size);
                if page.files.len() < NAMED
                    && let Some(file) = file_at(store, Viewer::Admin, placement.at, 0)?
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
            page.next = Some(Cursor::new(Paged::Absence, id.0, last.into_iter().collect()).write());
            break;
        }
    }
    Ok(page)
}

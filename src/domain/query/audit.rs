//! Reads the audit log.

use std::collections::BTreeMap;

use super::MAX_PAGE;
use crate::path::MAX_COMPONENTS;
use crate::record::Record;
use crate::rows::{AuditRow, AuditState, NO_PARENT, REAP_PARENT};
use crate::rules::EntryDescriber;
use crate::{Fault, FileId, ReadStore, Sha256, audit as chain, tables};

/// An audit row with its actor's name and its hash.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AuditStat {
    pub number: u64,
    pub row: AuditRow,
    /// The actor's username; `None` for the system or an operator with the cluster secret.
    pub by: Option<String>,
    pub hash: Sha256,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AuditPage {
    pub rows: Vec<AuditStat>,
    /// The number that the next page begins with.
    pub next: Option<u64>,
    /// Maps a row's `id:25` to `owner:/path`, for files that still exist or are in the trash.
    pub paths: BTreeMap<String, String>,
}

/// At most `limit` rows starting at number `from`, oldest first.
///
/// # Errors
/// When the storage fails.
pub fn audit(store: &dyn ReadStore, from: u64, limit: usize) -> Result<AuditPage, Fault> {
    let limit = limit.clamp(1, MAX_PAGE);
    let mut names = EntryDescriber::new(store);
    let mut page = AuditPage::default();
    let from = from.max(tables::audit_state(store)?.first);
    for (number, bytes) in tables::audit_from(store, from, limit + 1)? {
        if page.rows.len() == limit {
            page.next = Some(number);
            break;
        }
        let row = AuditRow::from_bytes(&bytes)?;
        let by = if row.actor.0 == 0 { None } else { Some(names.username(row.actor)?) };
        // A detail has the file as its second word: `from id:25`, `read id:25 password`.
        for word in [Some(row.on.as_str()), row.detail.split(' ').nth(1)].into_iter().flatten() {
            if let Some(id) = word.strip_prefix("id:").and_then(|id| id.parse().ok())
                && !page.paths.contains_key(word)
                && let Some(path) = last_path(store, &mut names, FileId(id))?
            {
                page.paths.insert(word.to_owned(), path);
            }
        }
        page.rows.push(AuditStat { number, row, by, hash: chain::hash(&bytes) });
    }
    Ok(page)
}

/// `owner:/path` of an entry. One that is in the trash, by itself or with an ancestor, has the path it was deleted
/// from.
fn last_path(store: &dyn ReadStore, users: &mut EntryDescriber<'_>, file: FileId) -> Result<Option<String>, Fault> {
    let (mut id, mut below) = (file, String::new());
    for _ in 0..=MAX_COMPONENTS {
        let Some(entry) = tables::entry(store, id)?.filter(|entry| entry.parent != REAP_PARENT) else { break };
        if entry.parent == NO_PARENT {
            let path = if below.is_empty() { "/" } else { below.as_str() };
            return Ok(Some(format!("{}:{path}", users.username(entry.owner)?)));
        }
        if let Some(deleted_at) = tables::trashed_at(store, entry.owner, id)? {
            let Some(trashed) = tables::trashed(store, entry.owner, deleted_at, id)? else { break };
            return Ok(Some(format!("{}:{}{below}", users.username(entry.owner)?, trashed.path)));
        }
        (id, below) = (entry.parent, format!("/{}{below}", entry.name));
    }
    Ok(None)
}

/// The audit log's range of row numbers, size and newest hash.
///
/// # Errors
/// When the storage fails.
pub fn audit_head(store: &dyn ReadStore) -> Result<AuditState, Fault> {
    tables::audit_state(store)
}

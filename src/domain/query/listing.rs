//! One directory's children.

use super::budget::ReadBudget;
use super::cursor::{CursorKind, PageCursor};
use super::{MAX_PAGE, QueryResult, StatPage};
use crate::rule_error::{RuleError, require, split_rejection};
use crate::rules::{self, EntryDescriber, ShareRecipient};
use crate::tables::keys;
use crate::terms::FileRef;
use crate::{FilePath, ReadStore, RejectionKind, UserId, tables};

/// A directory's children, in the order of their names' bytes.
///
/// # Errors
/// When the storage fails.
pub fn list(
    store: &dyn ReadStore,
    user: UserId,
    directory: &FileRef,
    cursor: Option<&str>,
    limit: usize,
) -> QueryResult<StatPage> {
    split_rejection(list_page(&ReadBudget::new(store), user, directory, cursor, limit.clamp(1, MAX_PAGE)))
}

fn list_page(
    store: &ReadBudget<'_>,
    user: UserId,
    directory: &FileRef,
    cursor: Option<&str>,
    limit: usize,
) -> Result<StatPage, RuleError> {
    let cursor = PageCursor::read(CursorKind::Children, cursor)?;
    let (resolved, only_child) = rules::resolve_or_scope_ancestor(store, user, directory)?;
    if let Some(next) = only_child {
        let mut page = StatPage::default();
        if cursor.after.is_empty() {
            let (next, _) = rules::resolve_or_scope_ancestor(store, user, &FileRef::Id(next))?;
            page.stats.push(EntryDescriber::new(store).stat(&next.entry, next.path, next.access)?);
        }
        return Ok(page);
    }
    let id = resolved.entry.file_id;
    require(
        resolved.entry.is_directory(),
        RejectionKind::InvalidRequest,
        "this is a file, not a directory: list its parent directory instead",
    )?;
    let from = cursor.after.first().map(|name| keys::after(&keys::name(id, name)));
    let mut children = tables::children(store, id, from.as_deref().unwrap_or_default(), limit + 1)?;
    let mut more = children.len() > limit;
    children.truncate(limit);

    let mut page = StatPage::default();
    let mut describer = EntryDescriber::new(store);
    let (mut last, recipient) = (None, ShareRecipient::new(user));
    for (name, child) in children {
        if store.is_spent() && last.is_some() {
            more = true;
            break;
        }
        last = Some(name.clone());
        let Some(entry) = tables::entry(store, child)? else { continue };
        let access = rules::access_below(store, &recipient, resolved.access, &entry)?;
        let mut components = resolved.path.components().to_vec();
        components.push(name);
        // Listings omit entries whose path exceeds the limits.
        let Some(path) = FilePath::from_components(components) else { continue };
        page.stats.push(describer.stat(&entry, path, access)?);
    }
    if let Some(name) = last.filter(|_| more) {
        page.next = Some(PageCursor::new(CursorKind::Children, 0, vec![name]).write());
    }
    Ok(page)
}

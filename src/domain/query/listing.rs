//! One directory's children.

use super::budget::Budget;
use super::cursor::{Cursor, Paged};
use super::{Asked, MAX_PAGE, Page};
use crate::rules::{self, Describer, Receiver};
use crate::stop::{Stop, require, settle};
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
) -> Asked<Page> {
    settle(list_page(&Budget::new(store), user, directory, cursor, limit.clamp(1, MAX_PAGE)))
}

fn list_page(
    store: &Budget<'_>,
    user: UserId,
    directory: &FileRef,
    cursor: Option<&str>,
    limit: usize,
) -> Result<Page, Stop> {
    let cursor = Cursor::read(Paged::Children, cursor)?;
    let (reached, passed) = rules::reach_or_pass(store, user, directory)?;
    if let Some(next) = passed {
        let mut page = Page::default();
        if cursor.after.is_empty() {
            let (next, _) = rules::reach_or_pass(store, user, &FileRef::Id(next))?;
            page.stats.push(Describer::new(store).stat(&next.entry, next.path, next.access)?);
        }
        return Ok(page);
    }
    let id = reached.entry.file_id;
    require(
        reached.entry.is_directory(),
        RejectionKind::InvalidRequest,
        "this is a file, not a directory: list its parent directory instead",
    )?;
    let from = cursor.after.first().map(|name| keys::after(&keys::name(id, name)));
    let mut children = tables::children(store, id, from.as_deref().unwrap_or_default(), limit + 1)?;
    let mut more = children.len() > limit;
    children.truncate(limit);

    let mut page = Page::default();
    let mut describer = Describer::new(store);
    let (mut last, receiver) = (None, Receiver::new(user));
    for (name, child) in children {
        if store.is_spent() && last.is_some() {
            more = true;
            break;
        }
        last = Some(name.clone());
        let Some(entry) = tables::entry(store, child)? else { continue };
        let access = rules::access_below(store, &receiver, reached.access, &entry)?;
        let mut components = reached.path.components().to_vec();
        components.push(name);
        // Listings omit entries whose path exceeds the limits.
        let Some(path) = FilePath::from_components(components) else { continue };
        page.stats.push(describer.stat(&entry, path, access)?);
    }
    if let Some(name) = last.filter(|_| more) {
        page.next = Some(Cursor::new(Paged::Children, 0, vec![name]).write());
    }
    Ok(page)
}

//! Finds entries by name at any depth below a directory.
//!
//! There is no index of names. A page walks the tree until it is full or has spent its read budget.

use super::budget::ReadBudget;
use super::cursor::{CursorKind, PageCursor};
use super::walk::{SubtreeWalk, TreeWalkStep};
use super::{MAX_PAGE, QueryResult, StatPage};
use crate::rule_error::{RuleError, require, split_rejection};
use crate::rules::{self, EntryDescriber};
use crate::terms::FileRef;
use crate::{FilePath, ReadStore, RejectionKind, UserId};

/// The files and directories below `directory` whose names `matches` accepts, depth first. It needs the same permission
/// as [`list`](super::list). A page may be empty and still have a next one.
///
/// # Errors
/// When the storage fails.
pub fn search(
    store: &dyn ReadStore,
    user: UserId,
    directory: &FileRef,
    matches: &dyn Fn(&str) -> bool,
    cursor: Option<&str>,
    limit: usize,
) -> QueryResult<StatPage> {
    split_rejection(search_page(&ReadBudget::new(store), user, directory, matches, cursor, limit.clamp(1, MAX_PAGE)))
}

fn search_page(
    store: &ReadBudget<'_>,
    user: UserId,
    directory: &FileRef,
    matches: &dyn Fn(&str) -> bool,
    cursor: Option<&str>,
    limit: usize,
) -> Result<StatPage, RuleError> {
    let is_first_page = cursor.is_none();
    let mut after = PageCursor::read(CursorKind::Search, cursor)?.after;
    let is_hit = |path: &FilePath| path.components().last().is_some_and(|name| matches(name));
    let (mut page, mut describer) = (StatPage::default(), EntryDescriber::new(store));
    let (mut top, only_child) = rules::resolve_or_scope_ancestor(store, user, directory)?;
    if only_child.is_some() {
        // The directory is above the entry to which the access key is bound, and the key sees only that entry.
        let Some(bound) = rules::scope_root(store, user)? else { return Ok(page) };
        top = bound;
        if is_first_page && is_hit(&top.path) {
            page.stats.push(describer.stat(&top.entry, top.path.clone(), top.access)?);
        }
        if !top.entry.is_directory() {
            return Ok(page);
        }
    }
    require(top.entry.is_directory(), RejectionKind::InvalidRequest, "this is a file: search a directory instead")?;

    let base = top.path.components().to_vec();
    let mut walk = SubtreeWalk::new(store, user, &top.entry, base, top.access, "", &after)?.with_directories();
    // The budget is checked after each step, so that every page advances.
    loop {
        match walk.step()? {
            TreeWalkStep::End => return Ok(page),
            TreeWalkStep::Skipped => {}
            TreeWalkStep::Entry(entry, path, access) => {
                if is_hit(&path) {
                    if page.stats.len() == limit {
                        break;
                    }
                    page.stats.push(describer.stat(&entry, path, access)?);
                }
            }
        }
        walk.cursor().clone_into(&mut after);
        if store.is_spent() {
            break;
        }
    }
    page.next = Some(PageCursor::new(CursorKind::Search, 0, after).write());
    Ok(page)
}

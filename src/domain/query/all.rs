//! Lists all files that a user can access.

use super::budget::ReadBudget;
use super::cursor::{CursorKind, PageCursor};
use super::walk::{SubtreeWalk, TreeWalkStep};
use super::{MAX_PAGE, QueryResult, StatPage};
use crate::response::AccessLevel;
use crate::rows::Entry;
use crate::rule_error::{RuleError, split_rejection};
use crate::rules::{self, EntryDescriber, ResolvedEntry, ShareRecipient};
use crate::{Fault, FileId, FilePath, ReadStore, UserId, tables};

/// Grants read per scan, for the user and for each group.
const GRANT_PAGE: usize = 64;

/// Lists every *file* that a user can access: own files in path order, then shared files by the id of the shared entry,
/// with their paths in the owner's tree. An entry that is shared both directly and through an ancestor appears once,
/// under the ancestor. Only paths that start with `prefix` are listed.
///
/// # Errors
/// When the storage fails.
pub fn all(
    store: &dyn ReadStore,
    user: UserId,
    prefix: Option<&str>,
    cursor: Option<&str>,
    limit: usize,
) -> QueryResult<StatPage> {
    split_rejection(AllFilesSearch::run(&ReadBudget::new(store), user, prefix, cursor, limit.clamp(1, MAX_PAGE)))
}

/// The position of a search. `top` is the id of the shared entry, or 0 in the user's own tree. `after` is the path from
/// there to the last entry visited, and is empty at the start.
#[derive(Clone)]
struct AllFilesCursor {
    top: u64,
    after: Vec<String>,
}

struct AllFilesSearch<'a> {
    store: &'a ReadBudget<'a>,
    user: UserId,
    receiver: ShareRecipient,
    prefix: PathPrefix,
    describer: EntryDescriber<'a>,
    limit: usize,
    page: StatPage,
    /// The position after the last file of the page.
    last: AllFilesCursor,
}

/// Whether a search continues.
enum SearchFlow {
    Continue,
    /// The next page starts at this position.
    Stop(AllFilesCursor),
}

impl<'a> AllFilesSearch<'a> {
    fn run(
        store: &'a ReadBudget<'a>,
        user: UserId,
        prefix: Option<&str>,
        cursor: Option<&str>,
        limit: usize,
    ) -> Result<StatPage, RuleError> {
        let cursor = PageCursor::read(CursorKind::Everything, cursor)?;
        let top = rules::scope_root(store, user)?;
        let bound = store.scope().is_some_and(|scope| scope.bound_to.is_some());
        let mut search = Self {
            store,
            user,
            receiver: ShareRecipient::new(user),
            prefix: PathPrefix::parse(prefix.unwrap_or_default()),
            describer: EntryDescriber::new(store),
            limit,
            page: StatPage::default(),
            last: AllFilesCursor { top: cursor.from, after: cursor.after.clone() },
        };
        let mut flow = SearchFlow::Continue;
        // A bound access key sees only the subtree that it is bound to.
        let is_confined = bound && top.is_some();
        if cursor.from == 0
            && let Some(top) = top
        {
            flow = search.visit_top(0, top, &cursor.after)?;
        }
        if let SearchFlow::Continue = flow
            && !is_confined
        {
            flow = search.visit_shares(cursor)?;
        }
        if let SearchFlow::Stop(position) = flow {
            search.page.next = Some(PageCursor::new(CursorKind::Everything, position.top, position.after).write());
        }
        Ok(search.page)
    }

    fn visit_shares(&mut self, cursor: PageCursor) -> Result<SearchFlow, RuleError> {
        let mut from = FileId(cursor.from.max(1));
        loop {
            let received = self.receiver.received(self.store, from, GRANT_PAGE)?;
            let Some(last) = received.last() else { return Ok(SearchFlow::Continue) };
            from = FileId(last.0.saturating_add(1));
            let full = received.len() == GRANT_PAGE;
            for top in received {
                // The share at which the page starts is always entered, so that every page advances.
                if self.store.is_spent() && top.0 != cursor.from {
                    return Ok(SearchFlow::Stop(AllFilesCursor { top: top.0, after: Vec::new() }));
                }
                let Ok(resolved) = split_rejection(rules::resolve_id(self.store, self.user, top))? else { continue };
                if resolved.inherited.is_some() {
                    continue;
                }
                let after = if cursor.from == top.0 { &cursor.after[..] } else { &[] };
                let flow = self.visit_top(top.0, resolved, after)?;
                if let SearchFlow::Stop(_) = flow {
                    return Ok(flow);
                }
            }
            if !full {
                return Ok(SearchFlow::Continue);
            }
        }
    }

    /// Adds a directly shared file, or the files below a directory.
    fn visit_top(
        &mut self,
        visit_top: u64,
        resolved: ResolvedEntry,
        after: &[String],
    ) -> Result<SearchFlow, RuleError> {
        let ResolvedEntry { entry, path, access, .. } = resolved;
        if entry.is_directory() {
            return self.visit_directory(visit_top, entry, path.components().to_vec(), access, after);
        }
        if !self.prefix.admits(&path) {
            return Ok(SearchFlow::Continue);
        }
        self.add_file(&entry, path, access, AllFilesCursor { top: visit_top.saturating_add(1), after: Vec::new() })
    }

    /// Adds the files below a directory.
    fn visit_directory(
        &mut self,
        top: u64,
        directory: Entry,
        base: Vec<String>,
        access: AccessLevel,
        after: &[String],
    ) -> Result<SearchFlow, RuleError> {
        let Some((subpath, name)) = self.prefix.below(&base) else { return Ok(SearchFlow::Continue) };
        let (subpath, name) = (subpath.to_vec(), name.to_owned());
        let depth = base.len();
        let Some((start, path, access)) = self.descend(directory, base, access, &subpath)? else {
            return Ok(SearchFlow::Continue);
        };
        let after = after.strip_prefix(&subpath[..]).unwrap_or_default();
        let skipped = path[depth..].to_vec();
        let mut walk = SubtreeWalk::new(self.store, self.user, &start, path, access, &name, after)?;
        let position = |walk: &SubtreeWalk<'_>| AllFilesCursor { top, after: [&skipped[..], walk.cursor()].concat() };
        loop {
            match walk.step()? {
                TreeWalkStep::End => return Ok(SearchFlow::Continue),
                TreeWalkStep::Skipped => {}
                TreeWalkStep::Entry(entry, path, access) => {
                    let flow = self.add_file(&entry, path, access, position(&walk))?;
                    if let SearchFlow::Stop(_) = flow {
                        return Ok(flow);
                    }
                }
            }
            if self.store.is_spent() {
                return Ok(SearchFlow::Stop(position(&walk)));
            }
        }
    }

    /// Descends along the path components that the prefix requires.
    fn descend(
        &mut self,
        mut directory: Entry,
        mut path: Vec<String>,
        mut access: AccessLevel,
        subpath: &[String],
    ) -> Result<Option<(Entry, Vec<String>, AccessLevel)>, Fault> {
        for name in subpath {
            let Some(id) = tables::child(self.store, directory.file_id, name)? else { return Ok(None) };
            let Some(entry) = tables::entry(self.store, id)? else { return Ok(None) };
            directory = entry;
            access = rules::access_below(self.store, &self.receiver, access, &directory)?;
            path.push(name.clone());
        }
        Ok(Some((directory, path, access)))
    }

    /// Adds a file to the page. If the page is full, it stops the search, since a next page exists.
    fn add_file(
        &mut self,
        entry: &Entry,
        path: FilePath,
        access: AccessLevel,
        next: AllFilesCursor,
    ) -> Result<SearchFlow, RuleError> {
        if self.page.stats.len() == self.limit {
            return Ok(SearchFlow::Stop(self.last.clone()));
        }
        self.page.stats.push(self.describer.stat(entry, path, access)?);
        self.last = next;
        Ok(SearchFlow::Continue)
    }
}

/// A path prefix: complete components, and the beginning of the next one.
struct PathPrefix {
    complete: Vec<String>,
    partial: String,
}

impl PathPrefix {
    /// The leading slash is optional, as in paths.
    fn parse(text: &str) -> Self {
        let mut complete: Vec<String> = text.strip_prefix('/').unwrap_or(text).split('/').map(str::to_owned).collect();
        let partial = complete.pop().unwrap_or_default();
        Self { complete, partial }
    }

    fn admits(&self, path: &FilePath) -> bool {
        let components = path.components();
        components.len() > self.complete.len()
            && components.starts_with(&self.complete)
            && components[self.complete.len()].starts_with(&self.partial)
    }

    /// The remainder of the prefix below the directory `base`. `None` if no path below that directory can match.
    fn below(&self, base: &[String]) -> Option<(&[String], &str)> {
        match self.complete.strip_prefix(base) {
            Some(subpath) => Some((subpath, &self.partial)),
            None => {
                let below = base.strip_prefix(&self.complete[..])?;
                below.first()?.starts_with(&self.partial).then_some((&[], ""))
            }
        }
    }
}

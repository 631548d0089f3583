//! Lists all files that a user can access.

use super::budget::Budget;
use super::cursor::{Cursor, Paged};
use super::walk::{Step, Walk};
use super::{Asked, MAX_PAGE, Page};
use crate::response::Access;
use crate::rows::Entry;
use crate::rules::{self, Describer, Reached, Receiver};
use crate::stop::{Stop, settle};
use crate::{Fault, FileId, FilePath, ReadStore, UserId, tables};

/// Grants read per scan, for the user and for each group.
const LOOK: usize = 64;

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
) -> Asked<Page> {
    settle(Search::run(&Budget::new(store), user, prefix, cursor, limit.clamp(1, MAX_PAGE)))
}

/// The position of a search. `top` is the id of the shared entry, or 0 in the user's own tree. `after` is the path from
/// there to the last entry visited, and is empty at the start.
#[derive(Clone)]
struct Place {
    top: u64,
    after: Vec<String>,
}

struct Search<'a> {
    store: &'a Budget<'a>,
    user: UserId,
    receiver: Receiver,
    prefix: Prefix,
    describer: Describer<'a>,
    limit: usize,
    page: Page,
    /// The position after the last file of the page.
    last: Place,
}

/// Whether a search continues.
enum Flow {
    On,
    /// The next page starts at this position.
    Stop(Place),
}

impl<'a> Search<'a> {
    fn run(
        store: &'a Budget<'a>,
        user: UserId,
        prefix: Option<&str>,
        cursor: Option<&str>,
        limit: usize,
    ) -> Result<Page, Stop> {
        let cursor = Cursor::read(Paged::Everything, cursor)?;
        let top = rules::top(store, user)?;
        let bound = store.scope().is_some_and(|scope| scope.bound_to.is_some());
        let mut search = Self {
            store,
            user,
            receiver: Receiver::new(user),
            prefix: Prefix::parse(prefix.unwrap_or_default()),
            describer: Describer::new(store),
            limit,
            page: Page::default(),
            last: Place { top: cursor.from, after: cursor.after.clone() },
        };
        let mut flow = Flow::On;
        // A bound access key sees only the subtree that it is bound to.
        let whole = bound && top.is_some();
        if cursor.from == 0
            && let Some(top) = top
        {
            flow = search.top(0, top, &cursor.after)?;
        }
        if let Flow::On = flow
            && !whole
        {
            flow = search.shared(cursor)?;
        }
        if let Flow::Stop(place) = flow {
            search.page.next = Some(Cursor::new(Paged::Everything, place.top, place.after).write());
        }
        Ok(search.page)
    }

    fn shared(&mut self, cursor: Cursor) -> Result<Flow, Stop> {
        let mut from = FileId(cursor.from.max(1));
        loop {
            let received = self.receiver.received(self.store, from, LOOK)?;
            let Some(last) = received.last() else { return Ok(Flow::On) };
            from = FileId(last.0.saturating_add(1));
            let full = received.len() == LOOK;
            for top in received {
                // The share at which the page starts is always entered, so that every page advances.
                if self.store.is_spent() && top.0 != cursor.from {
                    return Ok(Flow::Stop(Place { top: top.0, after: Vec::new() }));
                }
                let Ok(reached) = settle(rules::reach_id(self.store, self.user, top))? else { continue };
                if reached.inherited.is_some() {
                    continue;
                }
                let after = if cursor.from == top.0 { &cursor.after[..] } else { &[] };
                let flow = self.top(top.0, reached, after)?;
                if let Flow::Stop(_) = flow {
                    return Ok(flow);
                }
            }
            if !full {
                return Ok(Flow::On);
            }
        }
    }

    /// Adds a directly shared file, or the files below a directory.
    fn top(&mut self, top: u64, reached: Reached, after: &[String]) -> Result<Flow, Stop> {
        let Reached { entry, path, access, .. } = reached;
        if entry.is_directory() {
            return self.below(top, entry, path.components().to_vec(), access, after);
        }
        if !self.prefix.admits(&path) {
            return Ok(Flow::On);
        }
        self.found(&entry, path, access, Place { top: top.saturating_add(1), after: Vec::new() })
    }

    /// Adds the files below a directory.
    fn below(
        &mut self,
        top: u64,
        directory: Entry,
        base: Vec<String>,
        access: Access,
        after: &[String],
    ) -> Result<Flow, Stop> {
        let Some((way, name)) = self.prefix.below(&base) else { return Ok(Flow::On) };
        let (way, name) = (way.to_vec(), name.to_owned());
        let depth = base.len();
        let Some((start, path, access)) = self.descend(directory, base, access, &way)? else { return Ok(Flow::On) };
        let after = after.strip_prefix(&way[..]).unwrap_or_default();
        let skipped = path[depth..].to_vec();
        let mut walk = Walk::new(self.store, self.user, &start, path, access, &name, after)?;
        let place = |walk: &Walk<'_>| Place { top, after: [&skipped[..], walk.place()].concat() };
        loop {
            match walk.step()? {
                Step::End => return Ok(Flow::On),
                Step::Other => {}
                Step::Entry(entry, path, access) => {
                    let flow = self.found(&entry, path, access, place(&walk))?;
                    if let Flow::Stop(_) = flow {
                        return Ok(flow);
                    }
                }
            }
            if self.store.is_spent() {
                return Ok(Flow::Stop(place(&walk)));
            }
        }
    }

    /// Descends along the path components that the prefix requires.
    fn descend(
        &mut self,
        mut directory: Entry,
        mut path: Vec<String>,
        mut access: Access,
        way: &[String],
    ) -> Result<Option<(Entry, Vec<String>, Access)>, Fault> {
        for name in way {
            let Some(id) = tables::child(self.store, directory.file_id, name)? else { return Ok(None) };
            let Some(entry) = tables::entry(self.store, id)? else { return Ok(None) };
            directory = entry;
            access = rules::access_below(self.store, &self.receiver, access, &directory)?;
            path.push(name.clone());
        }
        Ok(Some((directory, path, access)))
    }

    /// Adds a file to the page. If the page is full, it stops the search, since a next page exists.
    fn found(&mut self, entry: &Entry, path: FilePath, access: Access, behind: Place) -> Result<Flow, Stop> {
        if self.page.stats.len() == self.limit {
            return Ok(Flow::Stop(self.last.clone()));
        }
        self.page.stats.push(self.describer.stat(entry, path, access)?);
        self.last = behind;
        Ok(Flow::On)
    }
}

/// A path prefix: complete components, and the beginning of the next one.
struct Prefix {
    whole: Vec<String>,
    begun: String,
}

impl Prefix {
    /// The leading slash is optional, as in paths.
    fn parse(text: &str) -> Self {
        let mut whole: Vec<String> = text.strip_prefix('/').unwrap_or(text).split('/').map(str::to_owned).collect();
        let begun = whole.pop().unwrap_or_default();
        Self { whole, begun }
    }

    fn admits(&self, path: &FilePath) -> bool {
        let components = path.components();
        components.len() > self.whole.len()
            && components.starts_with(&self.whole)
            && components[self.whole.len()].starts_with(&self.begun)
    }

    /// The remainder of the prefix below the directory `base`. `None` if no path below that directory can match.
    fn below(&self, base: &[String]) -> Option<(&[String], &str)> {
        match self.whole.strip_prefix(base) {
            Some(way) => Some((way, &self.begun)),
            None => {
                let below = base.strip_prefix(&self.whole[..])?;
                below.first()?.starts_with(&self.begun).then_some((&[], ""))
            }
        }
    }
}

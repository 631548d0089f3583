//! Everything that a user can reach.

use super::budget::Budget;
use super::cursor::{Cursor, Paged};
use super::walk::{Step, Walk};
use super::{Asked, MAX_PAGE, Page};
use crate::response::Access;
use crate::rows::Entry;
use crate::rules::{self, Describer, Reached, Receiver};
use crate::stop::{Stop, settle};
use crate::{Fault, FileId, FilePath, ReadStore, UserId, tables};

/// Grants that one look reads, of the user and of each group.
const LOOK: usize = 64;

/// Every *file* that a user can reach: own ones in path order, then those in what was shared with the user, by the id
/// of what was shared, with their path in the owner's tree. What was shared twice, in itself and by a directory above
/// it, comes once, with the directory. `prefix` is a text that the paths start with.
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

/// Where a search has come to. `top` is the file id of what was shared, or 0 in the user's own tree; `after` is the
/// way from there to what was seen last, and empty before anything was.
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
    /// Behind the last file of the page.
    last: Place,
}

/// Whether a search goes on.
enum Flow {
    On,
    /// The next page starts there.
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
        // What a program is bound to is all there is.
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

    /// A file that a user was given by itself, or the files below a directory.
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

    /// The files below a directory.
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

    /// Goes down the way that the prefix prescribes.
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

    /// Takes a file into the page; one more than fit in says that there is a next page.
    fn found(&mut self, entry: &Entry, path: FilePath, access: Access, behind: Place) -> Result<Flow, Stop> {
        if self.page.stats.len() == self.limit {
            return Ok(Flow::Stop(self.last.clone()));
        }
        self.page.stats.push(self.describer.stat(entry, path, access)?);
        self.last = behind;
        Ok(Flow::On)
    }
}

/// A text that paths start with: whole components, and the beginning of the next one.
struct Prefix {
    whole: Vec<String>,
    begun: String,
}

impl Prefix {
    /// With or without a leading slash, as paths are.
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

    /// What must follow below a directory at `base`: components, and how the next one begins. Nothing when no path
    /// below it is admitted.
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

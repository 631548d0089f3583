//! Files by keys, as stores of objects list them: in the order of the bytes of whole paths.
//!
//! A directory's names are in the order of their own bytes, which is nearly the same: `a` comes before `a-b`, but what is in
//! `a` comes behind that, since a dash is less than a slash. So a directory that is met waits for the names that begin with
//! its own and go on with a lesser byte. What waits begins with one another, and is as much as a name is long at most.

mod segments;

use std::collections::VecDeque;

pub use self::segments::{EMPTY_SEGMENT, key_segment, stored_key};
use super::budget::Budget;
use super::{Asked, MAX_PAGE};
use crate::response::{Access, Stat};
use crate::rows::Entry;
use crate::rules::{self, Describer, Reached, Receiver};
use crate::stop::{Stop, require, settle};
use crate::tables::{self, keys};
use crate::terms::{FileRef, PathRef};
use crate::{Fault, FileId, FilePath, ReadStore, RejectionKind, UserId};

/// Names that one look into a directory reads at most.
const LOOK: usize = 256;

/// What is to be listed of a directory.
#[derive(Clone, Debug, Default)]
pub struct Wanted {
    /// What the keys begin with.
    pub prefix: String,
    /// Keys that have it behind the prefix are told together, by what they have up to there.
    pub delimiter: Option<String>,
    /// Nothing up to this text is told. It need not be a key.
    pub after: String,
    /// How many objects and groups there are at most.
    pub limit: usize,
}

/// A file, or a directory that somebody has asked for, whose key ends in a slash.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Object {
    pub key: String,
    pub stat: Stat,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ObjectPage {
    pub objects: Vec<Object>,
    /// What groups of keys begin with.
    pub groups: Vec<String>,
    /// Behind which the next page starts. A page may be empty and still have a next one: what one page reads is bounded.
    pub next: Option<String>,
}

/// The objects below a directory, whose keys are their paths from there.
///
/// # Errors
/// When the storage fails.
pub fn objects(store: &dyn ReadStore, user: UserId, directory: &PathRef, wanted: &Wanted) -> Asked<ObjectPage> {
    settle(page(&Budget::new(store), user, directory, wanted))
}

fn page(store: &Budget<'_>, user: UserId, directory: &PathRef, wanted: &Wanted) -> Result<ObjectPage, Stop> {
    let (reached, only) = rules::reach_or_pass(store, user, &FileRef::Path(directory.clone()))?;
    let detail = "this is a file, not a directory: list its parent directory";
    require(reached.entry.is_directory(), RejectionKind::InvalidRequest, detail)?;
    let mut search = Search {
        store,
        user,
        receiver: Receiver::new(user),
        wanted,
        after: stored_key(&wanted.after).into_owned(),
        limit: wanted.limit.min(MAX_PAGE),
        describer: Describer::new(store),
        page: ObjectPage::default(),
        levels: Vec::new(),
        last: String::new(),
    };
    if search.limit > 0 {
        search.begin(Top::new(&reached, only), directory)?;
        search.run()?;
    }
    Ok(search.page)
}

/// A directory that is to be looked into.
struct Top {
    directory: FileId,
    access: Access,
    /// From the root of its tree.
    path: Vec<String>,
    /// The one entry that may be told of it, where it only leads to what an access key is bound to.
    only: Option<FileId>,
}

impl Top {
    fn new(reached: &Reached, only: Option<FileId>) -> Self {
        let path = reached.path.components().to_vec();
        Self { directory: reached.entry.file_id, access: reached.access, path, only }
    }
}

enum Child {
    File(String, Entry),
    Directory(String, Entry),
}

/// A directory on the way, and what is left to be seen in it.
struct Level {
    directory: FileId,
    access: Access,
    /// From the root of its tree.
    path: Vec<String>,
    /// What the keys in it begin with.
    key: String,
    /// Where the next look begins; nothing after the last one.
    from: Option<Vec<u8>>,
    to: Option<Vec<u8>>,
    seen: VecDeque<(String, FileId)>,
    /// Directories whose turn has not come. Each begins with the name of the one before.
    waiting: Vec<(String, Entry)>,
    /// It only leads to what an access key is bound to.
    passed: bool,
}

/// Whether a name, which comes behind that of a directory, comes before what is in there.
fn is_before(name: &str, directory: &str) -> bool {
    name.strip_prefix(directory).is_some_and(|rest| rest.as_bytes().first().is_some_and(|next| *next < b'/'))
}

impl Level {
    /// What in a directory begins with `prefix`, a part of a name.
    fn new(store: &dyn ReadStore, top: Top, key: String, prefix: &str) -> Result<Self, Fault> {
        let Top { directory, access, path, only } = top;
        let start = keys::name(directory, prefix);
        let (to, passed) = (keys::end_of(&start), only.is_some());
        let (mut from, mut seen) = (Some(start), VecDeque::new());
        if let Some(only) = only {
            from = None;
            let entry = tables::entry(store, only)?.filter(|entry| entry.name.starts_with(prefix));
            seen.extend(entry.map(|entry| (entry.name, only)));
        }
        Ok(Self { directory, access, path, key, from, to, seen, waiting: Vec::new(), passed })
    }

    /// The key of a directory in this one.
    fn key_of(&self, directory: &str) -> String {
        format!("{}{}/", self.key, key_segment(directory))
    }

    /// Passes over what comes up to `after`, a text behind the directory's own key. Answers with the directory in which that
    /// is, and what of the text is left for it.
    fn pass<'a>(
        &mut self,
        store: &dyn ReadStore,
        prefix: &str,
        after: &'a str,
    ) -> Result<Option<(Entry, &'a str)>, Fault> {
        let (name, rest) = match after.split_once('/') {
            Some((name, rest)) => (name, Some(rest)),
            None => (after, None),
        };
        let mut inside = None;
        // What waits: directories whose names the text begins with, and in which everything comes behind it.
        let lesser = name.char_indices().filter(|(at, next)| *at > 0 && *next < '/').map(|(at, _)| &name[..at]);
        for name in lesser.chain([name]).filter(|name| !name.is_empty() && name.starts_with(prefix)) {
            let child = match self.passed {
                true => self.seen.iter().find(|(seen, _)| seen == name).map(|(_, id)| *id),
                false => tables::child(store, self.directory, name)?,
            };
            let Some(child) = child else { continue };
            let Some(entry) = tables::entry(store, child)?.filter(Entry::is_directory) else { continue };
            match rest {
                Some(rest) if name.len() == after.len() - rest.len() - 1 => inside = Some((entry, rest)),
                _ => self.waiting.push((name.to_owned(), entry)),
            }
        }
        let behind = match rest {
            // No name has a slash, and this is behind all that come before what is in the directory.
            Some(_) => keys::name(self.directory, &format!("{name}/")),
            None => keys::after(&keys::name(self.directory, name)),
        };
        if let Some(from) = &mut self.from
            && *from < behind
        {
            *from = behind.clone();
        }
        let directory = self.directory;
        self.seen.retain(|(name, _)| keys::name(directory, name) >= behind);
        Ok(inside)
    }

    fn next(&mut self, store: &dyn ReadStore) -> Result<Option<Child>, Fault> {
        loop {
            if self.seen.is_empty()
                && let Some(from) = self.from.take()
                && self.to.as_ref().is_none_or(|to| from < *to)
            {
                let found = tables::children_between(store, &from, self.to.as_deref(), LOOK)?;
                self.from = found.last().map(|(name, _)| keys::after(&keys::name(self.directory, name)));
                self.seen = found.into();
            }
            let next = self.seen.front().map(|(name, _)| name.as_str());
            let turn = |(directory, _): &mut (String, Entry)| next.is_none_or(|name| !is_before(name, directory));
            if let Some((name, entry)) = self.waiting.pop_if(turn) {
                return Ok(Some(Child::Directory(name, entry)));
            }
            let Some((name, id)) = self.seen.pop_front() else { return Ok(None) };
            match tables::entry(store, id)? {
                Some(entry) if entry.is_directory() => self.waiting.push((name, entry)),
                Some(entry) => return Ok(Some(Child::File(name, entry))),
                None => {}
            }
        }
    }
}

struct Search<'a> {
    store: &'a Budget<'a>,
    user: UserId,
    receiver: Receiver,
    wanted: &'a Wanted,
    /// `wanted.after` in its stored form. Positions are compared in that form, because it is the order of the walk.
    after: String,
    limit: usize,
    describer: Describer<'a>,
    page: ObjectPage,
    levels: Vec<Level>,
    /// All up to this text was told, or is not to be.
    last: String,
}

impl Search<'_> {
    /// Goes to the directory that the prefix leads to, and there to what comes behind `after`.
    fn begin(&mut self, mut top: Top, directory: &PathRef) -> Result<(), Stop> {
        let wanted = self.wanted;
        let (above, mut prefix) = wanted.prefix.split_at(wanted.prefix.rfind('/').map_or(0, |slash| slash + 1));
        if above.split('/').any(|segment| segment == EMPTY_SEGMENT) {
            return Ok(());
        }
        let (stored_above, stored_after) = (stored_key(above), self.after.clone());
        if let Some(names) = stored_above.strip_suffix('/') {
            let names = names.split('/').map(str::to_owned);
            // What no path can name is nowhere.
            let path = FilePath::from_components(directory.path.components().iter().cloned().chain(names).collect());
            let Some(path) = path else { return Ok(()) };
            let file = FileRef::Path(PathRef { owner: directory.owner.clone(), path });
            let (reached, only) = match rules::reach_or_pass(self.store, self.user, &file) {
                Ok(found) => found,
                Err(Stop::Rejected(refused)) if refused.kind == RejectionKind::NotFound => return Ok(()),
                Err(stop) => return Err(stop),
            };
            if !reached.entry.is_directory() {
                return Ok(());
            }
            top = Top::new(&reached, only);
            if prefix.is_empty() && only.is_none() && !reached.entry.implicit {
                self.tell(above.to_owned(), &reached.entry, top.path.clone(), top.access)?;
            }
        }
        let mut after = match stored_after.strip_prefix(&*stored_above) {
            Some(rest) => rest,
            None if *stored_after > *stored_above => return Ok(()),
            None => "",
        };
        let mut level = Level::new(self.store, top, above.to_owned(), prefix)?;
        loop {
            let inside = if after.is_empty() { None } else { level.pass(self.store, prefix, after)? };
            // What is told together was told with the first of it.
            let inside = inside.filter(|(entry, _)| self.may_enter(&level.key_of(&entry.name)));
            let below = inside.map(|(entry, rest)| Ok::<_, Stop>((self.below(&level, &entry)?, rest))).transpose()?;
            self.levels.push(level);
            let Some((next, rest)) = below else { return Ok(()) };
            (level, prefix, after) = (next, "", rest);
        }
    }

    /// Whether the keys in a directory match the prefix and are listed one by one.
    fn may_enter(&self, directory_key: &str) -> bool {
        directory_key.starts_with(&self.wanted.prefix) && self.group(directory_key).is_none()
    }

    /// With which others a key is told.
    fn group(&self, key: &str) -> Option<String> {
        let delimiter = self.wanted.delimiter.as_deref().filter(|delimiter| !delimiter.is_empty())?;
        let at = self.wanted.prefix.len();
        key.get(at..)?.find(delimiter).map(|found| key[..at + found + delimiter.len()].to_owned())
    }

    fn below(&self, level: &Level, entry: &Entry) -> Result<Level, Stop> {
        let key = level.key_of(&entry.name);
        let top = if level.passed {
            let (reached, only) = rules::reach_or_pass(self.store, self.user, &FileRef::Id(entry.file_id))?;
            Top::new(&reached, only)
        } else {
            let access = rules::access_below(self.store, &self.receiver, level.access, entry)?;
            let path = level.path.iter().chain([&entry.name]).cloned().collect();
            Top { directory: entry.file_id, access, path, only: None }
        };
        Ok(Level::new(self.store, top, key, "")?)
    }

    fn run(&mut self) -> Result<(), Stop> {
        while let Some(level) = self.levels.last_mut() {
            if self.store.is_spent() && !self.last.is_empty() {
                self.page.next = Some(std::mem::take(&mut self.last));
                break;
            }
            let Some(child) = level.next(self.store)? else {
                self.levels.pop();
                continue;
            };
            let (access, path) = (level.access, &level.path);
            let on = match child {
                Child::File(name, entry) => {
                    let (key, path) = (format!("{}{name}", level.key), path.iter().cloned().chain([name]).collect());
                    self.tell(key, &entry, path, access)?
                }
                Child::Directory(name, entry) => {
                    let key = level.key_of(&name);
                    // The name of an empty segment can match a prefix that its key does not.
                    if !key.starts_with(&self.wanted.prefix) {
                        continue;
                    }
                    // There is something in it, and all of that is told together: nobody looks into it.
                    if let Some(group) = self.group(&key) {
                        if self.tell_group(key, group) {
                            continue;
                        }
                        break;
                    }
                    let Some(level) = self.levels.last() else { break };
                    let below = self.below(level, &entry)?;
                    let (key, told) = (below.key.clone(), !level.passed && !entry.implicit);
                    let path = level.path.iter().cloned().chain([name]).collect();
                    let on = !told || self.tell(key.clone(), &entry, path, access)?;
                    if on {
                        self.last = key;
                        self.levels.push(below);
                    }
                    on
                }
            };
            if !on {
                break;
            }
        }
        Ok(())
    }

    /// Puts an object on the page, or the group that it is in. Answers whether there was room for it.
    fn tell(&mut self, key: String, entry: &Entry, path: Vec<String>, access: Access) -> Result<bool, Stop> {
        if *stored_key(&key) <= *self.after {
            return Ok(true);
        }
        if let Some(group) = self.group(&key) {
            return Ok(self.tell_group(key, group));
        }
        // What no path can name is shown by no list.
        let Some(path) = FilePath::from_components(path) else { return Ok(true) };
        if !self.has_room() {
            return Ok(false);
        }
        let access = rules::access_below(self.store, &self.receiver, access, entry)?;
        let stat = self.describer.stat(entry, path, access)?;
        self.last.clone_from(&key);
        self.page.objects.push(Object { key, stat });
        Ok(true)
    }

    fn tell_group(&mut self, key: String, group: String) -> bool {
        if *stored_key(&group) > *self.after && self.page.groups.last() != Some(&group) {
            if !self.has_room() {
                return false;
            }
            self.page.groups.push(group);
        }
        self.last = key;
        true
    }

    /// Ends the page where it is full.
    fn has_room(&mut self) -> bool {
        let full = self.page.objects.len() + self.page.groups.len() >= self.limit;
        if full {
            self.page.next = Some(std::mem::take(&mut self.last));
        }
        !full
    }
}

#[cfg(test)]
mod tests;

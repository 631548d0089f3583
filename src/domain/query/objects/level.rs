//! The children of one directory in the order of their object keys.
//!
//! A directory's names are sorted by their own bytes, which is nearly that order: `a` comes before `a-b`, but the keys
//! in `a` come after it, because a dash is less than a slash. So a directory is deferred until after the names that
//! extend its own with a lesser byte. Each deferred name is a prefix of the next, which limits their number to the
//! length of a name.

use std::collections::VecDeque;

use crate::response::Access;
use crate::rows::Entry;
use crate::rules::Reached;
use crate::segments::key_segment;
use crate::stop::Stop;
use crate::tables::{self, keys};
use crate::{Fault, FileId, ReadStore};

/// The most names that one scan reads.
const LOOK: usize = 256;

/// A directory that the listing is about to enter.
pub(super) struct Top {
    pub(super) directory: FileId,
    pub(super) access: Access,
    /// The path from the owner's root.
    pub(super) path: Vec<String>,
    /// The only visible child, if the directory is an ancestor of the entry that the access key is bound to.
    pub(super) only: Option<FileId>,
}

impl Top {
    pub(super) fn new(reached: &Reached, only: Option<FileId>) -> Self {
        let path = reached.path.components().to_vec();
        Self { directory: reached.entry.file_id, access: reached.access, path, only }
    }
}

pub(super) enum Child {
    File(String, Entry),
    Directory(String, Entry),
}

impl Child {
    /// Its position among the names of `DeletedNames`.
    fn position(&self) -> String {
        match self {
            Self::File(name, _) => format!("{name}\0"),
            Self::Directory(name, _) => format!("{name}/"),
        }
    }
}

/// The remaining deleted names of a directory. Their table is in the order of object keys already.
struct Deleted {
    /// Where the next scan begins; `None` after the last one.
    from: Option<Vec<u8>>,
    seen: VecDeque<(String, FileId)>,
}

/// An open directory of the listing, with its remaining children.
pub(super) struct Level {
    directory: FileId,
    pub(super) access: Access,
    /// The path from the owner's root.
    pub(super) path: Vec<String>,
    /// The prefix of all keys in the directory.
    pub(super) key: String,
    /// Where the next scan begins; `None` after the last one.
    from: Option<Vec<u8>>,
    to: Option<Vec<u8>>,
    seen: VecDeque<(String, FileId)>,
    /// Directories whose keys sort after the next name. Each name extends the previous one.
    waiting: Vec<(String, Entry)>,
    /// The directory is visible only as an ancestor of the entry that the access key is bound to.
    pub(super) passed: bool,
    /// Present if deleted names are listed too.
    deleted: Option<Deleted>,
    /// The next live child, while deleted names come before it.
    ahead: Option<Child>,
}

/// Whether `name`, which sorts after the name `directory`, sorts before the keys inside that directory.
fn is_before(name: &str, directory: &str) -> bool {
    name.strip_prefix(directory).is_some_and(|rest| rest.as_bytes().first().is_some_and(|next| *next < b'/'))
}

impl Level {
    /// Lists the children whose names begin with `prefix`.
    pub(super) fn new(store: &dyn ReadStore, top: Top, key: String, prefix: &str) -> Result<Self, Fault> {
        let Top { directory, access, path, only } = top;
        let start = keys::name(directory, prefix);
        let (to, passed) = (keys::end_of(&start), only.is_some());
        let (mut from, mut seen) = (Some(start), VecDeque::new());
        if let Some(only) = only {
            from = None;
            let entry = tables::entry(store, only)?.filter(|entry| entry.name.starts_with(prefix));
            seen.extend(entry.map(|entry| (entry.name, only)));
        }
        let (waiting, deleted, ahead) = (Vec::new(), None, None);
        Ok(Self { directory, access, path, key, from, to, seen, waiting, passed, deleted, ahead })
    }

    /// Also lists the deleted names. Call this before the level is read.
    pub(super) fn include_deleted(&mut self, store: &dyn ReadStore) -> Result<(), Fault> {
        if !self.passed && tables::number_of_children(store, self.directory)?.deleted > 0 {
            self.deleted = Some(Deleted { from: self.from.clone(), seen: VecDeque::new() });
        }
        Ok(())
    }

    /// The key of a directory in this one.
    pub(super) fn key_of(&self, directory: &str) -> String {
        format!("{}{}/", self.key, key_segment(directory))
    }

    /// Skips all keys up to `after`, which is relative to this directory. If `after` points into a subdirectory,
    /// returns that subdirectory and the rest of `after`.
    pub(super) fn pass<'a>(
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
        // Defer the directories whose names are a prefix of `after` and whose keys all sort after it.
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
            // No name contains a slash, so this key follows every name that sorts before the subdirectory's keys.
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
        if let Some(Deleted { from: Some(from), .. }) = &mut self.deleted {
            let is_directory = rest.is_some();
            *from = keys::after(&tables::deleted_key(directory, name, is_directory)).max(std::mem::take(from));
            if let Some(rest) = rest.filter(|_| inside.is_none() && name.starts_with(prefix))
                && let Some(id) = tables::deleted_child(store, directory, name, true)?
            {
                inside = tables::entry(store, id)?.map(|entry| (entry, rest));
            }
        }
        Ok(inside)
    }

    /// The next child in the order of object keys.
    pub(super) fn next(&mut self, store: &dyn ReadStore) -> Result<Option<Child>, Stop> {
        let live = match self.ahead.take() {
            Some(child) => Some(child),
            None => self.next_live(store)?,
        };
        let Some(Deleted { from, seen }) = &mut self.deleted else { return Ok(live) };
        if seen.is_empty()
            && let Some(start) = from.take()
            && self.to.as_ref().is_none_or(|to| start < *to)
        {
            let found = tables::deleted_between(store, &start, self.to.as_deref(), LOOK)?;
            let last = found.last().filter(|_| found.len() == LOOK);
            *from = last.map(|(name, _)| keys::after(&keys::name(self.directory, name)));
            *seen = found.into();
        }
        let is_next = seen.front().is_some_and(|(name, _)| live.as_ref().is_none_or(|live| *name < live.position()));
        let Some((_, id)) = is_next.then(|| seen.pop_front()).flatten() else { return Ok(live) };
        self.ahead = live;
        let entry = tables::known_entry(store, id)?;
        let name = entry.name.clone();
        Ok(Some(if entry.is_directory() { Child::Directory(name, entry) } else { Child::File(name, entry) }))
    }

    fn next_live(&mut self, store: &dyn ReadStore) -> Result<Option<Child>, Fault> {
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

//! The children of one directory in the order of their object keys.
//!
//! A directory's names are sorted by their own bytes, which is nearly that order: `a` comes before `a-b`, but the keys
//! in `a` come after it, because a dash is less than a slash. So a directory is deferred until after the names that
//! extend its own with a lesser byte. Each deferred name is a prefix of the next, which limits their number to the
//! length of a name.

use std::collections::VecDeque;

use crate::response::AccessLevel;
use crate::rows::Entry;
use crate::rule_error::RuleError;
use crate::rules::ResolvedEntry;
use crate::segments::key_segment;
use crate::tables::{self, keys};
use crate::{Fault, FileId, ReadStore};

/// The most names that one scan reads.
const SCAN_BATCH: usize = 256;

/// A directory that the listing is about to enter.
pub(super) struct DirectoryToList {
    pub(super) directory: FileId,
    pub(super) access: AccessLevel,
    /// The path from the owner's root.
    pub(super) path: Vec<String>,
    /// The only visible child, if the directory is an ancestor of the entry that the access key is bound to.
    pub(super) only_child: Option<FileId>,
}

impl DirectoryToList {
    pub(super) fn new(resolved: &ResolvedEntry, only_child: Option<FileId>) -> Self {
        let path = resolved.path.components().to_vec();
        Self { directory: resolved.entry.file_id, access: resolved.access, path, only_child }
    }
}

pub(super) enum ListedChild {
    File(String, Entry),
    Directory(String, Entry),
}

impl ListedChild {
    /// Its position among the names of `DeletedNames`.
    fn position(&self) -> String {
        match self {
            Self::File(name, _) => format!("{name}\0"),
            Self::Directory(name, _) => format!("{name}/"),
        }
    }
}

/// The deleted names of a directory that remain to be listed: files hidden by a delete marker, and directories that
/// hold only such files. Their table is already in the order of object keys.
struct DeletedNameScan {
    /// Where the next scan begins; `None` after the last one.
    from: Option<Vec<u8>>,
    buffered: VecDeque<(String, FileId)>,
}

/// An open directory of the listing, with its remaining children.
pub(super) struct ListingLevel {
    directory: FileId,
    pub(super) access: AccessLevel,
    /// The path from the owner's root.
    pub(super) path: Vec<String>,
    /// The prefix of all keys in the directory.
    pub(super) key: String,
    /// Where the next scan begins; `None` after the last one.
    from: Option<Vec<u8>>,
    to: Option<Vec<u8>>,
    buffered: VecDeque<(String, FileId)>,
    /// Directories whose keys sort after the next name. Each name extends the previous one.
    deferred: Vec<(String, Entry)>,
    /// The directory is visible only as an ancestor of the entry that the access key is bound to.
    pub(super) is_scope_ancestor: bool,
    /// Present if deleted names are listed too.
    deleted: Option<DeletedNameScan>,
    /// The next live child, while deleted names come before it.
    peeked: Option<ListedChild>,
}

/// Whether `name`, which sorts after the name `directory`, sorts before the keys inside that directory.
fn is_before(name: &str, directory: &str) -> bool {
    name.strip_prefix(directory).is_some_and(|rest| rest.as_bytes().first().is_some_and(|next| *next < b'/'))
}

impl ListingLevel {
    /// Lists the children whose names begin with `prefix`.
    pub(super) fn new(
        store: &dyn ReadStore,
        target: DirectoryToList,
        key: String,
        prefix: &str,
    ) -> Result<Self, Fault> {
        let DirectoryToList { directory, access, path, only_child } = target;
        let start = keys::name(directory, prefix);
        let (to, is_scope_ancestor) = (keys::end_of(&start), only_child.is_some());
        let (mut from, mut buffered) = (Some(start), VecDeque::new());
        if let Some(only_child) = only_child {
            from = None;
            let entry = tables::entry(store, only_child)?.filter(|entry| entry.name.starts_with(prefix));
            buffered.extend(entry.map(|entry| (entry.name, only_child)));
        }
        let (deferred, deleted, peeked) = (Vec::new(), None, None);
        Ok(Self { directory, access, path, key, from, to, buffered, deferred, is_scope_ancestor, deleted, peeked })
    }

    /// Also lists the deleted names. Call this before the level is read.
    pub(super) fn include_deleted(&mut self, store: &dyn ReadStore) -> Result<(), Fault> {
        if !self.is_scope_ancestor && tables::number_of_children(store, self.directory)?.deleted > 0 {
            self.deleted = Some(DeletedNameScan { from: self.from.clone(), buffered: VecDeque::new() });
        }
        Ok(())
    }

    /// The key of a directory in this one.
    pub(super) fn key_of(&self, directory: &str) -> String {
        format!("{}{}/", self.key, key_segment(directory))
    }

    /// Skips all keys up to `after`, which is relative to this directory. If `after` points into a subdirectory,
    /// returns that subdirectory and the rest of `after`.
    pub(super) fn skip_to<'a>(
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
            let child = match self.is_scope_ancestor {
                true => self.buffered.iter().find(|(buffered, _)| buffered == name).map(|(_, id)| *id),
                false => tables::child(store, self.directory, name)?,
            };
            let Some(child) = child else { continue };
            let Some(entry) = tables::entry(store, child)?.filter(Entry::is_directory) else { continue };
            match rest {
                Some(rest) if name.len() == after.len() - rest.len() - 1 => inside = Some((entry, rest)),
                _ => self.deferred.push((name.to_owned(), entry)),
            }
        }
        let resume_key = match rest {
            // No name contains a slash, so this key follows every name that sorts before the subdirectory's keys.
            Some(_) => keys::name(self.directory, &format!("{name}/")),
            None => keys::after(&keys::name(self.directory, name)),
        };
        if let Some(from) = &mut self.from
            && *from < resume_key
        {
            *from = resume_key.clone();
        }
        let directory = self.directory;
        self.buffered.retain(|(name, _)| keys::name(directory, name) >= resume_key);
        if let Some(DeletedNameScan { from: Some(from), .. }) = &mut self.deleted {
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
    pub(super) fn next(&mut self, store: &dyn ReadStore) -> Result<Option<ListedChild>, RuleError> {
        let live = match self.peeked.take() {
            Some(child) => Some(child),
            None => self.next_live(store)?,
        };
        let Some(DeletedNameScan { from, buffered }) = &mut self.deleted else { return Ok(live) };
        if buffered.is_empty()
            && let Some(start) = from.take()
            && self.to.as_ref().is_none_or(|to| start < *to)
        {
            let found = tables::deleted_between(store, &start, self.to.as_deref(), SCAN_BATCH)?;
            let last = found.last().filter(|_| found.len() == SCAN_BATCH);
            *from = last.map(|(name, _)| keys::after(&keys::name(self.directory, name)));
            *buffered = found.into();
        }
        let is_next =
            buffered.front().is_some_and(|(name, _)| live.as_ref().is_none_or(|live| *name < live.position()));
        let Some((_, id)) = is_next.then(|| buffered.pop_front()).flatten() else { return Ok(live) };
        self.peeked = live;
        let entry = tables::require_entry(store, id)?;
        let name = entry.name.clone();
        Ok(Some(if entry.is_directory() {
            ListedChild::Directory(name, entry)
        } else {
            ListedChild::File(name, entry)
        }))
    }

    fn next_live(&mut self, store: &dyn ReadStore) -> Result<Option<ListedChild>, Fault> {
        loop {
            if self.buffered.is_empty()
                && let Some(from) = self.from.take()
                && self.to.as_ref().is_none_or(|to| from < *to)
            {
                let found = tables::children_between(store, &from, self.to.as_deref(), SCAN_BATCH)?;
                self.from = found.last().map(|(name, _)| keys::after(&keys::name(self.directory, name)));
                self.buffered = found.into();
            }
            let next = self.buffered.front().map(|(name, _)| name.as_str());
            let is_due = |(directory, _): &mut (String, Entry)| next.is_none_or(|name| !is_before(name, directory));
            if let Some((name, entry)) = self.deferred.pop_if(is_due) {
                return Ok(Some(ListedChild::Directory(name, entry)));
            }
            let Some((name, id)) = self.buffered.pop_front() else { return Ok(None) };
            match tables::entry(store, id)? {
                Some(entry) if entry.is_directory() => self.deferred.push((name, entry)),
                Some(entry) => return Ok(Some(ListedChild::File(name, entry))),
                None => {}
            }
        }
    }
}

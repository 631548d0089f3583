//! Walks a subtree in path order, from any position in it. By default it yields only files and reads only `Names`, so
//! that directories without files cost nothing.

use std::collections::VecDeque;

use super::budget::ReadBudget;
use super::hidden_folders::HiddenFolders;
use crate::path::{MAX_COMPONENTS, MAX_PATH_BYTES};
use crate::response::AccessLevel;
use crate::rows::Entry;
use crate::rules::{self, ShareRecipient};
use crate::tables::keys;
use crate::{Fault, FileId, FilePath, ReadStore, UserId, tables};

/// Maximum number of names per scan of a directory.
const SCAN_BATCH: usize = 256;

/// The result of one step of a walk.
pub(super) enum TreeWalkStep {
    /// An entry, and the user's permission on it.
    Entry(Box<Entry>, FilePath, AccessLevel),
    /// An entry that the walk does not yield.
    Skipped,
    End,
}

/// An open directory of the walk, with its remaining children.
struct TreeWalkLevel {
    directory: FileId,
    access: AccessLevel,
    from: Vec<u8>,
    to: Option<Vec<u8>>,
    buffered: VecDeque<(String, FileId)>,
}

impl TreeWalkLevel {
    /// Starts after the name `after`, or at the directory's first child.
    fn new(directory: FileId, access: AccessLevel, after: Option<&String>) -> Self {
        let from = match after {
            Some(name) => keys::after(&keys::name(directory, name)),
            None => keys::entry(directory).to_vec(),
        };
        Self { directory, access, from, to: keys::end_of(&keys::entry(directory)), buffered: VecDeque::new() }
    }

    fn next(&mut self, store: &dyn ReadStore, with_directories: bool) -> Result<Option<(String, FileId)>, Fault> {
        if self.buffered.is_empty() {
            let scan = if with_directories { tables::children_between } else { tables::children_with_files_between };
            self.buffered = scan(store, &self.from, self.to.as_deref(), SCAN_BATCH)?.into();
        }
        let next = self.buffered.pop_front();
        if let Some((name, _)) = &next {
            self.from = keys::after(&keys::name(self.directory, name));
        }
        Ok(next)
    }
}

/// A depth-first walk below one directory. Paths are yielded in order, compared component by component.
pub(super) struct SubtreeWalk<'a> {
    store: &'a dyn ReadStore,
    hidden: HiddenFolders<'a>,
    /// The top-level directory of the current position.
    bucket: Option<FileId>,
    recipient: ShareRecipient,
    /// The path of the directory that the walk started in.
    base: Vec<String>,
    levels: Vec<TreeWalkLevel>,
    /// The path of the last visited entry, relative to `base`. It has one component per level, or one fewer until the
    /// last level is read.
    cursor: Vec<String>,
    with_directories: bool,
}

impl<'a> SubtreeWalk<'a> {
    /// Walks the entries below `directory`, whose path is `base`, that follow the relative path `after` and whose first
    /// component starts with `prefix`. `after` need not exist any more.
    pub(super) fn new(
        store: &'a ReadBudget<'a>,
        user: UserId,
        directory: &Entry,
        base: Vec<String>,
        access: AccessLevel,
        prefix: &str,
        after: &[String],
    ) -> Result<Self, Fault> {
        // A cursor that does not match the prefix comes from another search.
        let after = if after.first().is_some_and(|name| name.starts_with(prefix)) { after } else { &[] };
        let recipient = ShareRecipient::new(user);
        let mut bucket = None;
        if let Some(name) = base.first().or(after.first())
            && let Some(owner) = tables::user(store, directory.owner)?
        {
            bucket = tables::child(store, owner.root, name)?;
        }
        let mut hidden = HiddenFolders::new(store, user);
        // Fill the cache of hidden folders for the cursor's whole path now. That is much cheaper than evaluating the
        // bucket policy for each folder on the way down.
        if let Some(bucket) = bucket {
            let mut bytes = 0;
            let fits = |name: &&String| {
                bytes += name.len() + 1;
                bytes <= MAX_PATH_BYTES
            };
            let path: Vec<_> = base.iter().chain(after).take(MAX_COMPONENTS).take_while(fits).cloned().collect();
            hidden.hides(directory.owner, bucket, &path, base.len())?;
        }
        let mut walk = Self {
            store,
            hidden,
            bucket,
            recipient,
            base,
            levels: Vec::new(),
            cursor: Vec::new(),
            with_directories: false,
        };
        if walk.is_hidden(directory)? {
            return Ok(walk);
        }
        let mut level = TreeWalkLevel::new(directory.file_id, access, after.first());
        let start = keys::name(directory.file_id, prefix);
        level.to = keys::end_of(&start);
        level.from = level.from.max(start);
        walk.levels.push(level);
        for (position, name) in after.iter().enumerate() {
            walk.cursor.push(name.clone());
            let Some(&TreeWalkLevel { directory: parent, access, .. }) = walk.levels.last() else { break };
            let Some(id) = tables::child(store, parent, name)? else { break };
            let Some(entry) = tables::entry(store, id)? else { break };
            if !entry.is_directory() || walk.is_hidden(&entry)? {
                break;
            }
            let access = walk.access(access, &entry)?;
            walk.levels.push(TreeWalkLevel::new(id, access, after.get(position + 1)));
        }
        Ok(walk)
    }

    /// Also yields directories, including empty ones, each before its children.
    pub(super) fn with_directories(self) -> Self {
        Self { with_directories: true, ..self }
    }

    /// The path of the last visited entry, relative to the starting directory.
    pub(super) fn cursor(&self) -> &[String] {
        &self.cursor
    }

    pub(super) fn step(&mut self) -> Result<TreeWalkStep, Fault> {
        loop {
            let depth = self.levels.len();
            let Some(level) = self.levels.last_mut() else { return Ok(TreeWalkStep::End) };
            let Some((name, id)) = level.next(self.store, self.with_directories)? else {
                self.levels.pop();
                continue;
            };
            let access = level.access;
            self.cursor.truncate(depth - 1);
            self.cursor.push(name);
            let Some(entry) = tables::entry(self.store, id)? else { return Ok(TreeWalkStep::Skipped) };
            let access = self.access(access, &entry)?;
            if entry.is_directory() && self.is_hidden(&entry)? {
                return Ok(TreeWalkStep::Skipped);
            }
            if entry.is_directory() && !self.with_directories {
                self.levels.push(TreeWalkLevel::new(id, access, None));
                return Ok(TreeWalkStep::Skipped);
            }
            let path = self.base.iter().chain(&self.cursor).cloned().collect();
            // Listings omit entries whose path exceeds the limits.
            let Some(path) = FilePath::from_components(path) else { return Ok(TreeWalkStep::Skipped) };
            if entry.is_directory() {
                self.levels.push(TreeWalkLevel::new(id, access, None));
            }
            return Ok(TreeWalkStep::Entry(Box::new(entry), path, access));
        }
    }

    /// Whether a bucket policy forbids listing the directory at the current position.
    fn is_hidden(&mut self, directory: &Entry) -> Result<bool, Fault> {
        let path = [&self.base[..], &self.cursor].concat();
        if path.len() == 1 {
            self.bucket = Some(directory.file_id);
        }
        self.bucket.map_or(Ok(false), |bucket| self.hidden.hides(directory.owner, bucket, &path, self.base.len()))
    }

    fn access(&self, inherited: AccessLevel, entry: &Entry) -> Result<AccessLevel, Fault> {
        rules::access_below(self.store, &self.recipient, inherited, entry)
    }
}

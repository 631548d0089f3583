//! S3 object listings, in the byte order of full keys.
//!
//! A listing of objects never reads `DeletedNames`, so deleted keys cost it nothing. A listing of versions is the same walk
//! with those names merged in.

mod level;

use self::level::{Child, Level, Top};
use super::budget::Budget;
use super::object_versions::{ObjectVersion, check_history, is_versioned};
use super::{Asked, MAX_PAGE};
use crate::response::{Access, Stat};
use crate::rows::{Entry, VersionId};
use crate::rules::{self, Describer, Receiver};
pub use crate::segments::{EMPTY_SEGMENT, key_segment, stored_key};
use crate::stop::{Stop, require, settle};
use crate::tables;
use crate::terms::{FileRef, PathRef};
use crate::{FilePath, ReadStore, RejectionKind, UserId, Version};

/// The parameters of an object listing.
#[derive(Clone, Debug, Default)]
pub struct Wanted {
    /// Only keys with this prefix are listed.
    pub prefix: String,
    /// Keys that contain the delimiter after the prefix are grouped into a common prefix that ends with it.
    pub delimiter: Option<String>,
    /// The listing starts after this string, which need not be a key.
    pub after: String,
    /// Maximum number of objects and common prefixes together.
    pub limit: usize,
}

/// A file, or an explicitly created directory, whose key ends in a slash.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Object {
    pub key: String,
    pub stat: Stat,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ObjectPage {
    pub objects: Vec<Object>,
    /// The common prefixes.
    pub groups: Vec<String>,
    /// The key after which the next page starts. A page may be empty and still have a successor, because its reads are
    /// bounded.
    pub next: Option<String>,
}

/// A page of versions and delete markers: by key, and the newest of each key first.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ObjectVersionPage {
    pub versions: Vec<(String, ObjectVersion)>,
    /// The common prefixes.
    pub groups: Vec<String>,
    /// The key and the version after which the next page starts. That version is a position, which stays valid when the
    /// version is deleted, so it is not `Null` for a file in a versioned bucket.
    pub next: Option<(String, VersionId)>,
}

/// The objects below a directory, whose keys are their paths from there.
///
/// # Errors
/// When the storage fails.
pub fn objects(store: &dyn ReadStore, user: UserId, directory: &PathRef, wanted: &Wanted) -> Asked<ObjectPage> {
    let page = settle(page(&Budget::new(store), user, directory, wanted, Listed::Objects))?;
    Ok(page.map(|ObjectVersionPage { versions, groups, next }| ObjectPage {
        objects: versions.into_iter().map(|(key, version)| Object { key, stat: version.stat }).collect(),
        groups,
        next: next.map(|(key, _)| key),
    }))
}

/// The versions of the objects in a bucket. With `after`, the page starts with the older versions of the key
/// `query.after`. In a bucket without versioning each object has one version.
///
/// # Errors
/// When the storage fails.
pub fn object_versions(
    store: &dyn ReadStore,
    user: UserId,
    bucket: &PathRef,
    wanted: &Wanted,
    after: Option<VersionId>,
) -> Asked<ObjectVersionPage> {
    settle(page(&Budget::new(store), user, bucket, wanted, Listed::Versions { after }))
}

#[derive(Clone, Copy)]
enum Listed {
    Objects,
    Versions { after: Option<VersionId> },
}

fn page(
    store: &Budget<'_>,
    user: UserId,
    directory: &PathRef,
    wanted: &Wanted,
    listed: Listed,
) -> Result<ObjectVersionPage, Stop> {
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
        with_history: matches!(listed, Listed::Versions { .. }) && is_versioned(store, &reached)?,
        describer: Describer::new(store),
        page: ObjectVersionPage::default(),
        levels: Vec::new(),
        last: String::new(),
    };
    if search.limit == 0 {
        return Ok(search.page);
    }
    let has_room = match listed {
        Listed::Versions { after: Some(after) } if search.with_history => search.resume(directory, after)?,
        _ => true,
    };
    if has_room {
        search.begin(Top::new(&reached, only), directory)?;
        search.run()?;
    }
    Ok(search.page)
}

/// The path of a stored key, if a path can represent it.
fn path_of(directory: &PathRef, key: &str) -> Option<PathRef> {
    let names = directory.path.components().iter().cloned().chain(key.split('/').map(str::to_owned));
    Some(PathRef { owner: directory.owner.clone(), path: FilePath::from_components(names.collect())? })
}

struct Search<'a> {
    store: &'a Budget<'a>,
    user: UserId,
    receiver: Receiver,
    wanted: &'a Wanted,
    /// `query.after` in its stored form. Positions are compared in that form, because it is the order of the walk.
    after: String,
    limit: usize,
    /// Old versions and deleted names are listed too.
    with_history: bool,
    describer: Describer<'a>,
    page: ObjectVersionPage,
    levels: Vec<Level>,
    /// Every key up to this one has been listed or skipped.
    last: String,
}

impl Search<'_> {
    /// Lists the versions of the key `query.after` that are older than `after`. Returns whether they all fitted.
    fn resume(&mut self, directory: &PathRef, after: VersionId) -> Result<bool, Stop> {
        let key = &self.wanted.after;
        let Some(at) = path_of(directory, &self.after).filter(|_| self.may_enter(key)) else { return Ok(true) };
        let Ok(reached) = settle(rules::find_file(self.store, self.user, &at))? else { return Ok(true) };
        let Some(file) = reached.entry.file() else { return Ok(true) };
        let below = match after {
            VersionId::Of(etag) if etag.file_id == reached.entry.file_id => Some(etag.version),
            // The key has been removed and written again, so all its versions are newer.
            VersionId::Of(_) => return Ok(true),
            // If the null version is gone, so is its position. Repeating versions is safer than leaving some out.
            VersionId::Null => file.null(),
        };
        let stat = self.describer.stat(&reached.entry, reached.path, reached.access)?;
        self.add_versions(key, &reached.entry, stat, below)
    }

    /// Positions the walk in the directory of the prefix, at the first key that follows `after`.
    fn begin(&mut self, mut top: Top, directory: &PathRef) -> Result<(), Stop> {
        let wanted = self.wanted;
        let (above, mut prefix) = wanted.prefix.split_at(wanted.prefix.rfind('/').map_or(0, |slash| slash + 1));
        if above.split('/').any(|segment| segment == EMPTY_SEGMENT) {
            return Ok(());
        }
        let (stored_above, stored_after) = (stored_key(above), self.after.clone());
        if let Some(names) = stored_above.strip_suffix('/') {
            let Some(at) = path_of(directory, names) else { return Ok(()) };
            let Some((found, entry)) = self.directory(at)? else { return Ok(()) };
            top = found;
            if prefix.is_empty() && top.only.is_none() && is_object(&entry) {
                self.tell(above.to_owned(), &entry, top.path.clone(), top.access)?;
            }
        }
        let mut after = match stored_after.strip_prefix(&*stored_above) {
            Some(rest) => rest,
            None if *stored_after > *stored_above => return Ok(()),
            None => "",
        };
        let mut level = self.level(top, above.to_owned(), prefix)?;
        loop {
            let inside = if after.is_empty() { None } else { level.pass(self.store, prefix, after)? };
            // A common prefix was already listed with its first key.
            let inside = inside.filter(|(entry, _)| self.may_enter(&level.key_of(&entry.name)));
            let below = inside.map(|(entry, rest)| Ok::<_, Stop>((self.below(&level, &entry)?, rest))).transpose()?;
            self.levels.push(level);
            let Some((next, rest)) = below else { return Ok(()) };
            (level, prefix, after) = (next, "", rest);
        }
    }

    /// The directory at a path, if the user can see one. A listing of versions also finds a deleted one.
    fn directory(&self, mut at: PathRef) -> Result<Option<(Top, Entry)>, Stop> {
        // The names below the deepest live directory, the last one first.
        let mut deleted = Vec::new();
        let (reached, only) = loop {
            match rules::reach_or_pass(self.store, self.user, &FileRef::Path(at.clone())) {
                Ok(found) if found.0.entry.is_directory() => break found,
                Err(Stop::Rejected(refused)) if refused.kind == RejectionKind::NotFound => {}
                Err(stop) => return Err(stop),
                Ok(_) => {}
            }
            let mut names = at.path.components().to_vec();
            let Some(name) = names.pop().filter(|_| self.with_history) else { return Ok(None) };
            let Some(parent) = FilePath::from_components(names) else { return Ok(None) };
            deleted.push(name);
            at.path = parent;
        };
        let (mut top, mut entry) = (Top::new(&reached, only), reached.entry);
        for name in deleted.into_iter().rev() {
            let found = tables::deleted_child(self.store, top.directory, &name, true)?;
            let Some(id) = found.filter(|_| only.is_none()) else { return Ok(None) };
            (top.directory, entry) = (id, tables::known_entry(self.store, id)?);
            top.path.push(name);
        }
        Ok(Some((top, entry)))
    }

    fn level(&self, top: Top, key: String, prefix: &str) -> Result<Level, Stop> {
        let mut level = Level::new(self.store, top, key, prefix)?;
        if self.with_history && !level.passed {
            check_history(self.store, level.access)?;
            level.include_deleted(self.store)?;
        }
        Ok(level)
    }

    /// Whether the keys in a directory match the prefix and are listed one by one.
    fn may_enter(&self, directory_key: &str) -> bool {
        directory_key.starts_with(&self.wanted.prefix) && self.group(directory_key).is_none()
    }

    /// The common prefix into which a key is grouped, if any.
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
        self.level(top, key, "")
    }

    fn run(&mut self) -> Result<(), Stop> {
        while let Some(level) = self.levels.last_mut() {
            if self.store.is_spent() && !self.last.is_empty() {
                self.end_page();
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
                    // The directory has at least one key, and all its keys share a common prefix, so it is not entered.
                    if let Some(group) = self.group(&key) {
                        if self.tell_group(key, group) {
                            continue;
                        }
                        break;
                    }
                    let Some(level) = self.levels.last() else { break };
                    let below = self.below(level, &entry)?;
                    let (key, told) = (below.key.clone(), !level.passed && is_object(&entry));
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

    /// Adds an object, or its common prefix, to the page. Returns whether it fitted.
    fn tell(&mut self, key: String, entry: &Entry, path: Vec<String>, access: Access) -> Result<bool, Stop> {
        if *stored_key(&key) <= *self.after {
            return Ok(true);
        }
        if let Some(group) = self.group(&key) {
            return Ok(self.tell_group(key, group));
        }
        // Listings omit entries whose path exceeds the limits.
        let Some(path) = FilePath::from_components(path) else { return Ok(true) };
        if !self.has_room() {
            return Ok(false);
        }
        let access = rules::access_below(self.store, &self.receiver, access, entry)?;
        let stat = self.describer.stat(entry, path, access)?;
        if self.with_history && !entry.is_directory() {
            return self.add_versions(&key, entry, stat, None);
        }
        self.last.clone_from(&key);
        self.page.versions.push((key, ObjectVersion::only(entry, stat)));
        Ok(true)
    }

    /// Puts the versions of a file on the page, or those older than `below`. Returns whether they all fitted.
    fn add_versions(&mut self, key: &str, entry: &Entry, stat: Stat, below: Option<Version>) -> Result<bool, Stop> {
        check_history(self.store, stat.access)?;
        let Some(file) = entry.file() else { return Ok(true) };
        let room = self.limit.saturating_sub(self.listed());
        let start = below.map_or(file.current.version, |below| below.min(file.current.version));
        let older = match file.kept {
            0 => Vec::new(),
            _ => tables::versions_below(self.store, entry.file_id, start, room + 1)?,
        };
        let current = below.is_none_or(|below| file.current.version < below);
        let current = current.then_some((&file.current, entry.modified_at));
        for (version, made_at) in current.into_iter().chain(older.iter().map(|old| (&old.file, old.made_at))) {
            if !self.has_room() {
                return Ok(false);
            }
            let version = ObjectVersion::of(&mut self.describer, stat.clone(), file, version, made_at)?;
            key.clone_into(&mut self.last);
            self.page.versions.push((key.to_owned(), version));
        }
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

    /// Whether another item fits. If not, ends the page.
    fn has_room(&mut self) -> bool {
        let full = self.listed() >= self.limit;
        if full {
            self.end_page();
        }
        !full
    }

    fn listed(&self) -> usize {
        self.page.versions.len() + self.page.groups.len()
    }

    fn end_page(&mut self) {
        let key = std::mem::take(&mut self.last);
        let last = self.page.versions.last().filter(|(last, _)| self.with_history && *last == key);
        self.page.next = Some((key, last.map_or(VersionId::Null, |(_, version)| VersionId::Of(version.etag))));
    }
}

/// Whether a directory is listed as the object `name/`.
fn is_object(directory: &Entry) -> bool {
    directory.is_folder_object() && !directory.deleted
}

#[cfg(test)]
mod tests;

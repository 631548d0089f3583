//! S3 object listings, in the byte order of full keys.
//!
//! The table `DeletedNames` holds the keys that are hidden by a delete marker. A listing of objects never reads it, so
//! deleted keys cost it nothing. A listing of versions is the same walk with those names merged in.

mod level;

use self::level::{DirectoryToList, ListedChild, ListingLevel};
use super::budget::ReadBudget;
use super::object_versions::{ObjectVersion, check_history, is_versioned};
use super::{MAX_PAGE, QueryResult};
use crate::response::{AccessLevel, Stat};
use crate::rows::{Entry, VersionId};
use crate::rule_error::{RuleError, require, split_rejection};
use crate::rules::{self, EntryDescriber, ShareRecipient};
pub use crate::segments::{EMPTY_SEGMENT, key_segment, stored_key};
use crate::tables;
use crate::terms::{FileRef, PathRef};
use crate::{FilePath, ReadStore, RejectionKind, UserId, Version};

/// The parameters of an object listing.
#[derive(Clone, Debug, Default)]
pub struct ObjectListQuery {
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
pub struct ListedObject {
    pub key: String,
    pub stat: Stat,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ObjectPage {
    pub objects: Vec<ListedObject>,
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
pub fn objects(
    store: &dyn ReadStore,
    user: UserId,
    directory: &PathRef,
    query: &ObjectListQuery,
) -> QueryResult<ObjectPage> {
    let page = split_rejection(page(&ReadBudget::new(store), user, directory, query, ObjectListMode::Objects))?;
    Ok(page.map(|ObjectVersionPage { versions, groups, next }| ObjectPage {
        objects: versions.into_iter().map(|(key, version)| ListedObject { key, stat: version.stat }).collect(),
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
    query: &ObjectListQuery,
    after: Option<VersionId>,
) -> QueryResult<ObjectVersionPage> {
    split_rejection(page(&ReadBudget::new(store), user, bucket, query, ObjectListMode::Versions { after }))
}

#[derive(Clone, Copy)]
enum ObjectListMode {
    Objects,
    Versions { after: Option<VersionId> },
}

fn page(
    store: &ReadBudget<'_>,
    user: UserId,
    directory: &PathRef,
    query: &ObjectListQuery,
    mode: ObjectListMode,
) -> Result<ObjectVersionPage, RuleError> {
    let (resolved, only_child) = rules::resolve_or_scope_ancestor(store, user, &FileRef::Path(directory.clone()))?;
    let detail = "this is a file, not a directory: list its parent directory";
    require(resolved.entry.is_directory(), RejectionKind::InvalidRequest, detail)?;
    let mut lister = ObjectLister {
        store,
        user,
        recipient: ShareRecipient::new(user),
        query,
        after: stored_key(&query.after).into_owned(),
        limit: query.limit.min(MAX_PAGE),
        with_history: matches!(mode, ObjectListMode::Versions { .. }) && is_versioned(store, &resolved)?,
        describer: EntryDescriber::new(store),
        page: ObjectVersionPage::default(),
        levels: Vec::new(),
        last: String::new(),
    };
    if lister.limit == 0 {
        return Ok(lister.page);
    }
    let has_capacity = match mode {
        ObjectListMode::Versions { after: Some(after) } if lister.with_history => lister.resume(directory, after)?,
        _ => true,
    };
    if has_capacity {
        lister.seek(DirectoryToList::new(&resolved, only_child), directory)?;
        lister.run()?;
    }
    Ok(lister.page)
}

/// The path of a stored key, if a path can represent it.
fn path_of(directory: &PathRef, key: &str) -> Option<PathRef> {
    let names = directory.path.components().iter().cloned().chain(key.split('/').map(str::to_owned));
    Some(PathRef { owner: directory.owner.clone(), path: FilePath::from_components(names.collect())? })
}

struct ObjectLister<'a> {
    store: &'a ReadBudget<'a>,
    user: UserId,
    recipient: ShareRecipient,
    query: &'a ObjectListQuery,
    /// `query.after` in its stored form. Positions are compared in that form, because it is the order of the walk.
    after: String,
    limit: usize,
    /// Old versions and deleted names are listed too.
    with_history: bool,
    describer: EntryDescriber<'a>,
    page: ObjectVersionPage,
    levels: Vec<ListingLevel>,
    /// Every key up to this one has been listed or skipped.
    last: String,
}

impl ObjectLister<'_> {
    /// Lists the versions of the key `query.after` that are older than `after`. Returns whether they all fitted.
    fn resume(&mut self, directory: &PathRef, after: VersionId) -> Result<bool, RuleError> {
        let key = &self.query.after;
        let Some(at) = path_of(directory, &self.after).filter(|_| self.may_enter(key)) else { return Ok(true) };
        let Ok(resolved) = split_rejection(rules::find_file(self.store, self.user, &at))? else { return Ok(true) };
        let Some(file) = resolved.entry.file() else { return Ok(true) };
        let below = match after {
            VersionId::Of(etag) if etag.file_id == resolved.entry.file_id => Some(etag.version),
            // The key has been removed and written again, so all its versions are newer.
            VersionId::Of(_) => return Ok(true),
            // If the null version is gone, so is its position. Repeating versions is safer than leaving some out.
            VersionId::Null => file.null(),
        };
        let stat = self.describer.stat(&resolved.entry, resolved.path, resolved.access)?;
        self.add_versions(key, &resolved.entry, stat, below)
    }

    /// Positions the walk in the directory of the prefix, at the first key that follows `after`.
    fn seek(&mut self, mut start: DirectoryToList, directory: &PathRef) -> Result<(), RuleError> {
        let query = self.query;
        let (above, mut prefix) = query.prefix.split_at(query.prefix.rfind('/').map_or(0, |slash| slash + 1));
        if above.split('/').any(|segment| segment == EMPTY_SEGMENT) {
            return Ok(());
        }
        let (stored_above, stored_after) = (stored_key(above), self.after.clone());
        if let Some(names) = stored_above.strip_suffix('/') {
            let Some(at) = path_of(directory, names) else { return Ok(()) };
            let Some((found, entry)) = self.directory(at)? else { return Ok(()) };
            start = found;
            if prefix.is_empty() && start.only_child.is_none() && is_object(&entry) {
                self.add_object(above.to_owned(), &entry, start.path.clone(), start.access)?;
            }
        }
        let mut after = match stored_after.strip_prefix(&*stored_above) {
            Some(rest) => rest,
            None if *stored_after > *stored_above => return Ok(()),
            None => "",
        };
        let mut level = self.level(start, above.to_owned(), prefix)?;
        loop {
            let inside = if after.is_empty() { None } else { level.skip_to(self.store, prefix, after)? };
            // A common prefix was already listed with its first key.
            let inside = inside.filter(|(entry, _)| self.may_enter(&level.key_of(&entry.name)));
            let below = inside
                .map(|(entry, rest)| Ok::<_, RuleError>((self.child_level(&level, &entry)?, rest)))
                .transpose()?;
            self.levels.push(level);
            let Some((next, rest)) = below else { return Ok(()) };
            (level, prefix, after) = (next, "", rest);
        }
    }

    /// The directory at a path, if the user can see one. A listing of versions also finds a deleted one.
    fn directory(&self, mut at: PathRef) -> Result<Option<(DirectoryToList, Entry)>, RuleError> {
        // The names below the deepest live directory, the last one first.
        let mut deleted = Vec::new();
        let (resolved, only_child) = loop {
            match rules::resolve_or_scope_ancestor(self.store, self.user, &FileRef::Path(at.clone())) {
                Ok(found) if found.0.entry.is_directory() => break found,
                Err(RuleError::Rejected(rejection)) if rejection.kind == RejectionKind::NotFound => {}
                Err(stop) => return Err(stop),
                Ok(_) => {}
            }
            let mut names = at.path.components().to_vec();
            let Some(name) = names.pop().filter(|_| self.with_history) else { return Ok(None) };
            let Some(parent) = FilePath::from_components(names) else { return Ok(None) };
            deleted.push(name);
            at.path = parent;
        };
        let (mut start, mut entry) = (DirectoryToList::new(&resolved, only_child), resolved.entry);
        for name in deleted.into_iter().rev() {
            let found = tables::deleted_child(self.store, start.directory, &name, true)?;
            let Some(id) = found.filter(|_| only_child.is_none()) else { return Ok(None) };
            (start.directory, entry) = (id, tables::require_entry(self.store, id)?);
            start.path.push(name);
        }
        Ok(Some((start, entry)))
    }

    fn level(&self, start: DirectoryToList, key: String, prefix: &str) -> Result<ListingLevel, RuleError> {
        let mut level = ListingLevel::new(self.store, start, key, prefix)?;
        if self.with_history && !level.is_scope_ancestor {
            check_history(self.store, level.access)?;
            level.include_deleted(self.store)?;
        }
        Ok(level)
    }

    /// Whether the keys in a directory match the prefix and are listed one by one.
    fn may_enter(&self, directory_key: &str) -> bool {
        directory_key.starts_with(&self.query.prefix) && self.common_prefix(directory_key).is_none()
    }

    /// The common prefix into which a key is grouped, if any.
    fn common_prefix(&self, key: &str) -> Option<String> {
        let delimiter = self.query.delimiter.as_deref().filter(|delimiter| !delimiter.is_empty())?;
        let at = self.query.prefix.len();
        key.get(at..)?.find(delimiter).map(|found| key[..at + found + delimiter.len()].to_owned())
    }

    fn child_level(&self, level: &ListingLevel, entry: &Entry) -> Result<ListingLevel, RuleError> {
        let key = level.key_of(&entry.name);
        let start = if level.is_scope_ancestor {
            let (resolved, only_child) =
                rules::resolve_or_scope_ancestor(self.store, self.user, &FileRef::Id(entry.file_id))?;
            DirectoryToList::new(&resolved, only_child)
        } else {
            let access = rules::access_below(self.store, &self.recipient, level.access, entry)?;
            let path = level.path.iter().chain([&entry.name]).cloned().collect();
            DirectoryToList { directory: entry.file_id, access, path, only_child: None }
        };
        self.level(start, key, "")
    }

    fn run(&mut self) -> Result<(), RuleError> {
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
            let fits = match child {
                ListedChild::File(name, entry) => {
                    let (key, path) = (format!("{}{name}", level.key), path.iter().cloned().chain([name]).collect());
                    self.add_object(key, &entry, path, access)?
                }
                ListedChild::Directory(name, entry) => {
                    let key = level.key_of(&name);
                    // An empty segment of a key, as in `a//b`, is stored under a placeholder name. That name can match
                    // the prefix although the key does not.
                    if !key.starts_with(&self.query.prefix) {
                        continue;
                    }
                    // The directory has at least one key, and all its keys share a common prefix, so it is not entered.
                    if let Some(group) = self.common_prefix(&key) {
                        if self.add_common_prefix(key, group) {
                            continue;
                        }
                        break;
                    }
                    let Some(level) = self.levels.last() else { break };
                    let below = self.child_level(level, &entry)?;
                    let (key, is_listed) = (below.key.clone(), !level.is_scope_ancestor && is_object(&entry));
                    let path = level.path.iter().cloned().chain([name]).collect();
                    let fits = !is_listed || self.add_object(key.clone(), &entry, path, access)?;
                    if fits {
                        self.last = key;
                        self.levels.push(below);
                    }
                    fits
                }
            };
            if !fits {
                break;
            }
        }
        Ok(())
    }

    /// Adds an object, or its common prefix, to the page. Returns whether it fitted.
    fn add_object(
        &mut self,
        key: String,
        entry: &Entry,
        path: Vec<String>,
        access: AccessLevel,
    ) -> Result<bool, RuleError> {
        if *stored_key(&key) <= *self.after {
            return Ok(true);
        }
        if let Some(group) = self.common_prefix(&key) {
            return Ok(self.add_common_prefix(key, group));
        }
        // Listings omit entries whose path exceeds the limits.
        let Some(path) = FilePath::from_components(path) else { return Ok(true) };
        if !self.has_capacity() {
            return Ok(false);
        }
        let access = rules::access_below(self.store, &self.recipient, access, entry)?;
        let stat = self.describer.stat(entry, path, access)?;
        if self.with_history && !entry.is_directory() {
            return self.add_versions(&key, entry, stat, None);
        }
        self.last.clone_from(&key);
        self.page.versions.push((key, ObjectVersion::only(entry, stat)));
        Ok(true)
    }

    /// Puts the versions of a file on the page, or those older than `below`. Returns whether they all fitted.
    fn add_versions(
        &mut self,
        key: &str,
        entry: &Entry,
        stat: Stat,
        below: Option<Version>,
    ) -> Result<bool, RuleError> {
        check_history(self.store, stat.access)?;
        let Some(file) = entry.file() else { return Ok(true) };
        let remaining = self.limit.saturating_sub(self.listed());
        let start = below.map_or(file.current.version, |below| below.min(file.current.version));
        let older = match file.kept {
            0 => Vec::new(),
            _ => tables::versions_below(self.store, entry.file_id, start, remaining + 1)?,
        };
        let current = below.is_none_or(|below| file.current.version < below);
        let current = current.then_some((&file.current, entry.modified_at));
        for (version, created_at) in current.into_iter().chain(older.iter().map(|old| (&old.file, old.made_at))) {
            if !self.has_capacity() {
                return Ok(false);
            }
            let version = ObjectVersion::of(&mut self.describer, stat.clone(), file, version, created_at)?;
            key.clone_into(&mut self.last);
            self.page.versions.push((key.to_owned(), version));
        }
        Ok(true)
    }

    fn add_common_prefix(&mut self, key: String, group: String) -> bool {
        if *stored_key(&group) > *self.after && self.page.groups.last() != Some(&group) {
            if !self.has_capacity() {
                return false;
            }
            self.page.groups.push(group);
        }
        self.last = key;
        true
    }

    /// Whether another item fits. If not, ends the page.
    fn has_capacity(&mut self) -> bool {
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

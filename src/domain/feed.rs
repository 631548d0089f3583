//! Derives the events of the change feed from the rows that a command changed, so that no command can forget to report
//! one.

use std::collections::BTreeMap;

use super::path::MAX_COMPONENTS;
use super::rows::{
    Entry, EventCause, EventFile, EventKind, EventLocation, EventMetadata, ExpiredItem, FeedEvent, FileVersion,
    NO_PARENT, VersionId,
};
use super::tables::{self, keys};
use super::{
    Command, Fault, FileId, FilePath, Md5, ReadStore, Schema, StampedProposal, StoreOverlay, Table, UserId, rules,
};

/// A feed keeps at most this many events, and about this many bytes of them.
const MAX_EVENTS: u64 = 100_000;
const MAX_BYTES: u64 = 32 << 20;
/// Old events that one new event can displace, which bounds the rows of a command.
const MAX_DISPLACED_EVENTS: usize = 4;

/// Changes of an entry's properties and grants, which are stored outside its row.
#[derive(Default)]
struct RelatedChanges {
    attributes: bool,
    grants: bool,
    revoked: Vec<UserId>,
}

/// An entry that a path leads to. Its current version may be a delete marker.
struct LocatedEntry<'a> {
    entry: &'a Entry,
    tree: UserId,
    place: EventLocation,
}

/// Caches, for one command, which buckets have notification rules. Some events and fields are recorded only in those
/// buckets.
#[derive(Default)]
struct NotifyingBuckets(BTreeMap<FileId, bool>);

impl NotifyingBuckets {
    fn contains(&mut self, store: &dyn ReadStore, at: &LocatedEntry<'_>) -> Result<bool, Fault> {
        let Some(&bucket) = at.place.above.get(1) else { return Ok(false) };
        if let Some(known) = self.0.get(&bucket) {
            return Ok(*known);
        }
        let notifies = tables::schema(store)? >= Some(Schema::THIRD)
            && store.get(Table::Notifications, &keys::pair(at.tree.0, bucket.0))?.is_some();
        self.0.insert(bucket, notifies);
        Ok(notifies)
    }
}

/// Appends the events of a command that turned `before` into `after`.
pub(crate) fn record(
    before: &dyn ReadStore,
    after: &mut StoreOverlay<'_>,
    stamped: &StampedProposal,
) -> Result<(), Fault> {
    let command = &stamped.proposal.command;
    if matches!(command, Command::Reap(_) | Command::Restore(_)) || tables::count_feeds(before)? == 0 {
        return Ok(());
    }
    let (mut events, mut notifying) = (Vec::new(), NotifyingBuckets::default());
    for (id, touched) in touched(before, after)? {
        let (old, new) = (tables::entry(before, id)?, tables::entry(after, id)?);
        let Some(latest) = new.as_ref().or(old.as_ref()) else { continue };
        if !is_watched(after, latest.owner)? {
            continue;
        }
        let event = |kind, at: &LocatedEntry<'_>| FeedEvent {
            kind,
            file_id: id,
            place: at.place.clone(),
            from: None,
            file: describe(latest),
            at: stamped.wall,
            by: stamped.proposal.operation.as_ref().map_or(UserId(0), |it| rules::author(before, it.user)),
            cause: cause(command, latest),
            revoked: Vec::new(),
            removed: None,
            metadata: None,
        };
        let (was, is, first) = (locate(before, old.as_ref())?, locate(after, new.as_ref())?, events.len());
        match (was.as_ref().filter(|at| !at.entry.deleted), is.as_ref().filter(|at| !at.entry.deleted)) {
            (Some(old), Some(new)) if old.tree == new.tree => {
                if let Some(kind) = difference(old.entry, new.entry, &touched, command) {
                    let from = (kind == EventKind::Moved).then(|| old.place.clone());
                    events.push((new.tree, FeedEvent { from, ..event(kind, new) }));
                }
                if touched.grants {
                    events.push((new.tree, FeedEvent { revoked: touched.revoked, ..event(EventKind::Grants, new) }));
                }
            }
            (old, new) => {
                events.extend(old.map(|old| (old.tree, event(EventKind::Deleted, old))));
                events.extend(new.map(|new| (new.tree, event(EventKind::Created, new))));
            }
        }
        let (Some(at), Some(file)) = (is.as_ref().or(was.as_ref()), latest.file()) else { continue };
        if !notifying.contains(before, at)? {
            continue;
        }
        let mut removed = was.as_ref().map_or(Ok(Vec::new()), |was| removed_versions(before, after, was, command))?;
        let is_by_id = cause(command, latest) == Some(EventCause::DeletedVersion);
        match events[first..].iter_mut().map(|(_, event)| event).rfind(|event| event.kind != EventKind::Grants) {
            Some(visible) if is_by_id => visible.removed = removed.pop(),
            Some(visible) if matches!(visible.kind, EventKind::Created | EventKind::Updated | EventKind::Moved) => {
                visible.metadata = Some(metadata(&file.current));
            }
            None if latest.deleted
                && old.as_ref().and_then(Entry::file).is_none_or(|old| old.current.version < file.current.version) =>
            {
                events.push((at.tree, event(EventKind::History, at)));
            }
            _ => {}
        }
        events.extend(
            removed.into_iter().map(|id| (at.tree, FeedEvent { removed: Some(id), ..event(EventKind::History, at) })),
        );
    }
    sort(&mut events);
    for (tree, event) in &events {
        let Some(mut feed) = tables::live_feed(after, *tree)? else { continue };
        for _ in 0..MAX_DISPLACED_EVENTS {
            if feed.first < feed.next && (feed.next - feed.first >= MAX_EVENTS || feed.bytes > MAX_BYTES) {
                tables::pop_event(after, *tree, &mut feed)?;
            }
        }
        tables::push_event(after, *tree, &mut feed, event)?;
        tables::put_feed(after, *tree, &feed)?;
    }
    Ok(())
}

fn touched(before: &dyn ReadStore, after: &StoreOverlay<'_>) -> Result<BTreeMap<FileId, RelatedChanges>, Fault> {
    let mut found: BTreeMap<FileId, RelatedChanges> = BTreeMap::new();
    for (key, _) in after.changes(Table::Entries) {
        found.entry(FileId(keys::read_u64(key, Table::Entries)?)).or_default();
    }
    for (key, _) in after.changes(Table::Properties) {
        found.entry(keys::read_property(key)?.0).or_default().attributes = true;
    }
    for (key, value) in after.changes(Table::Grants) {
        if before.get(Table::Grants, key)?.as_deref() != value {
            let (grantee, file) = keys::read_pair(key, Table::Grants)?;
            let touched = found.entry(FileId(file)).or_default();
            touched.grants = true;
            touched.revoked.extend(value.is_none().then_some(UserId(grantee)));
        }
    }
    Ok(found)
}

/// The versions of a changed file in a versioned bucket that the command has destroyed one by one.
fn removed_versions(
    before: &dyn ReadStore,
    after: &StoreOverlay<'_>,
    was: &LocatedEntry<'_>,
    command: &Command,
) -> Result<Vec<VersionId>, Fault> {
    let (id, Some(file)) = (was.entry.file_id, was.entry.file()) else { return Ok(Vec::new()) };
    let mut removed = Vec::new();
    match command {
        Command::DeleteObject(delete) => removed.extend(delete.version),
        Command::ApplyLifecycle(step) => {
            let current = tables::entry(after, id)?.and_then(|entry| Some(entry.file()?.current.version));
            for item in &step.due {
                let version = match *item {
                    ExpiredItem::Noncurrent { file_id, version, .. } if file_id == id => version,
                    ExpiredItem::Current { file_id, version } if file_id == id && file.current.marker => version,
                    _ => continue,
                };
                let existed = version == file.current.version || tables::version(before, id, version)?.is_some();
                if existed && current != Some(version) && tables::version(after, id, version)?.is_none() {
                    removed.push(file.id_of(id, version));
                }
            }
        }
        _ => {}
    }
    if !removed.is_empty() && rules::history(before, was.place.above.iter().rev().copied())?.is_none() {
        removed.clear();
    }
    Ok(removed)
}

/// Whether this owner's entries may be in a tree that has a change feed. That includes an account that is being
/// removed, whose entries are already in another user's tree but still name their old owner.
fn is_watched(store: &dyn ReadStore, owner: UserId) -> Result<bool, Fault> {
    Ok(tables::live_feed(store, owner)?.is_some() || tables::removal(store, owner)?.is_some())
}

/// Finds the path of an entry. Returns `None` if the entry or one of its ancestors is in the trash or permanently
/// deleted.
fn locate<'a>(store: &dyn ReadStore, entry: Option<&'a Entry>) -> Result<Option<LocatedEntry<'a>>, Fault> {
    let Some(entry) = entry else { return Ok(None) };
    let (mut above, mut names) = (Vec::new(), Vec::new());
    let (mut parent, mut name, mut tree) = (entry.parent, entry.name.clone(), entry.owner);
    while parent != NO_PARENT {
        let Some(directory) = tables::entry(store, parent)?.filter(|_| above.len() <= MAX_COMPONENTS) else {
            return Ok(None);
        };
        above.push(parent);
        names.push(name);
        (parent, name, tree) = (directory.parent, directory.name, directory.owner);
    }
    above.reverse();
    names.reverse();
    Ok(FilePath::from_components(names).map(|path| LocatedEntry { entry, tree, place: EventLocation { path, above } }))
}

fn difference(old: &Entry, new: &Entry, touched: &RelatedChanges, command: &Command) -> Option<EventKind> {
    let [was, is] = [old, new].map(|entry| entry.file().map(|file| &file.current));
    if (old.parent, &old.name) != (new.parent, &new.name) {
        return Some(EventKind::Moved);
    }
    if was.map(|file| file.version) != is.map(|file| file.version) {
        return Some(EventKind::Updated);
    }
    // The times of a directory also follow its children, which have their own events.
    let differs = (matches!(command, Command::SetInode(_)) && old.posix != new.posix)
        || was.map(|file| &file.attributes) != is.map(|file| &file.attributes)
        || old.folder != new.folder;
    (differs || touched.attributes).then_some(EventKind::Attributes)
}

fn describe(entry: &Entry) -> Option<EventFile> {
    let file = entry.file()?;
    let (current, attributes) = (&file.current, file.current.attributes.as_deref());
    let digest = current.sha256.and_then(|sha256| sha256.0.first_chunk().copied());
    let substitute = (Md5(digest.map_or(current.content_id.0, u128::from_be_bytes)), 1);
    let (md5, parts) = attributes.and_then(|it| Some((it.md5?, it.parts))).unwrap_or(substitute);
    Some(EventFile {
        version: current.version,
        size: current.size,
        md5: (!current.marker).then_some(md5),
        parts,
        version_id: file.id_of(entry.file_id, current.version),
        marker: current.marker,
    })
}

fn metadata(version: &FileVersion) -> EventMetadata {
    EventMetadata {
        content_type: version.content_type.clone(),
        headers: version.attributes.as_ref().map(|attributes| attributes.headers.clone()).unwrap_or_default(),
        etag: version.imported().map(|origin| origin.etag.clone()).unwrap_or_default(),
    }
}

fn cause(command: &Command, entry: &Entry) -> Option<EventCause> {
    let is_copy = entry.file().and_then(|file| file.current.attributes.as_ref()).is_some_and(|it| it.is_copy);
    match command {
        Command::Write(_) | Command::Update(_) | Command::FinishUpload(_) if is_copy => Some(EventCause::Copy),
        Command::CopyFile(_) | Command::RestoreVersion(_) => Some(EventCause::Copy),
        Command::FinishUpload(finish) if finish.sha256.is_none() => Some(EventCause::Multipart),
        Command::ApplyLifecycle(_) => Some(EventCause::Lifecycle),
        Command::DeleteObject(delete) if delete.version.is_some() => Some(EventCause::DeletedVersion),
        _ => None,
    }
}

/// Orders one command's events so that a consumer can replay them: a name is freed before it is taken, a directory is
/// created before its children, and is deleted after they have left.
fn sort(events: &mut [(UserId, FeedEvent)]) {
    let sources = events.iter().filter_map(|(_, event)| event.from.as_ref());
    let left: Vec<FileId> = sources.flat_map(|from| from.above.iter().copied()).collect();
    events.sort_by_key(|(_, event)| {
        let depth = event.place.above.len();
        match event.kind {
            EventKind::Deleted if left.contains(&event.file_id) => (3, usize::MAX - depth),
            EventKind::Deleted => (0, usize::MAX - depth),
            EventKind::Created => (1, depth),
            _ => (2, depth),
        }
    });
}

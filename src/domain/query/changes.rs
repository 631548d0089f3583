//! Reads the change feed: for a user, who sees one entry and what is below it, and for the delivery of bucket
//! notifications.

use super::budget::ReadBudget;
use super::hidden_folders::HiddenFolders;
use super::{MAX_PAGE, QueryResult};
use crate::record::Record as _;
use crate::rows::{EventKind, EventLocation, FEED_MS, Feed, FeedEvent, NotificationRule, Notifications};
use crate::rule_error::{RuleError, split_rejection};
use crate::rules::{self, ResolvedEntry};
use crate::tables::{self, MAX_NOTIFYING_BUCKETS, keys};
use crate::terms::FileRef;
use crate::{ClusterTime, Fault, FileId, FilePath, ReadStore, Table, UserId, recovery};

/// A position in a feed. Clients must not be able to forge it: an earlier position reveals changes from before they had
/// access.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FeedPosition {
    pub generation: u32,
    pub epoch: u64,
    /// The entry that is watched.
    pub file_id: FileId,
    pub next: u64,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum FeedReadResult {
    /// The request has no position and the tree has no feed: propose `Subscribe`, and ask again.
    Unsubscribed,
    /// Events since the position are lost or may not be shown: the client must list again.
    Expired,
    Page(ChangePage),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ChangePage {
    /// Their paths start with the watched entry's present path. A move into it is a creation, and one out of it a
    /// deletion.
    pub events: Vec<FeedEvent>,
    pub position: FeedPosition,
    /// The feed has further events, even if this page is empty.
    pub more: bool,
    /// The feed ends within half of its lifetime unless `Subscribe` renews it.
    pub renew: bool,
    /// The owner of the feed, for [`feed`].
    pub tree: UserId,
}

/// The changes of an entry and below it since `from`. Without a position, an empty page with the current one.
///
/// # Errors
/// When the storage fails.
pub fn changes(
    store: &dyn ReadStore,
    user: UserId,
    file: &FileRef,
    from: Option<FeedPosition>,
    now: ClusterTime,
    limit: usize,
) -> QueryResult<FeedReadResult> {
    split_rejection(page(&ReadBudget::new(store), user, file, from, now, limit.clamp(1, MAX_PAGE)))
}

fn page(
    store: &ReadBudget<'_>,
    user: UserId,
    file: &FileRef,
    from: Option<FeedPosition>,
    now: ClusterTime,
    limit: usize,
) -> Result<FeedReadResult, RuleError> {
    let watched = rules::listable(store, user, file)?;
    let tree = rules::tree_owner(store, &watched)?;
    let Some(feed) = feed(store, tree)? else {
        return Ok(if from.is_some() { FeedReadResult::Expired } else { FeedReadResult::Unsubscribed });
    };
    let (generation, next) = (recovery::generation_counter(store)?, from.map_or(feed.next, |from| from.next));
    // The recipient of a share can lose access without an event in this feed. Adding the counters of such losses to the
    // epoch expires the recipient's position. All summands only rise, so the sum never returns to an earlier value.
    let mut epoch = feed.epoch;
    for concerned in [user, tree].into_iter().filter(|_| !watched.is_own) {
        epoch = epoch.saturating_add(tables::access_losses(store, concerned)?);
    }
    let mut position = FeedPosition { generation, epoch, file_id: watched.entry.file_id, next };
    if from.is_some_and(|from| from != position) || !(feed.first..=feed.next).contains(&next) {
        return Ok(FeedReadResult::Expired);
    }
    let has_denials = watched.denials(store, user)?.is_some();
    let hidden = HiddenFolders::new(store, user);
    let (mut viewer, mut events) = (FeedViewer { store, hidden, user, tree, watched, has_denials }, Vec::new());
    for (number, event) in if next < feed.next { tables::events(store, tree, next, limit)? } else { Vec::new() } {
        if number != position.next || viewer.may_have_lost_access(&event)? {
            return Ok(FeedReadResult::Expired);
        }
        events.extend(viewer.view(event)?);
        position.next = number.saturating_add(1);
        if store.is_spent() {
            break;
        }
    }
    let renew = feed.expires_at < now.plus_ms(FEED_MS / 2);
    Ok(FeedReadResult::Page(ChangePage { events, position, more: position.next < feed.next, renew, tree }))
}

struct FeedViewer<'a> {
    store: &'a dyn ReadStore,
    hidden: HiddenFolders<'a>,
    user: UserId,
    tree: UserId,
    watched: ResolvedEntry,
    /// A bucket policy can deny the viewer access by path, so that a rename can end it.
    has_denials: bool,
}

impl FeedViewer<'_> {
    /// Whether the events that follow may stem from a time at which the viewer could not see the watched entry.
    fn may_have_lost_access(&self, event: &FeedEvent) -> Result<bool, Fault> {
        let id = self.watched.entry.file_id;
        let follows_moves = self.watched.is_own
            && !self.has_denials
            && self.store.scope().and_then(|it| it.bound_to).is_none_or(|top| top == id);
        // The checks below recognise lost access only on the watched entry and its present ancestors, and the event of
        // its move may be on a later page. So any event from a time when the entry was elsewhere counts as a possible
        // loss of access.
        let was_elsewhere = |place: &EventLocation| {
            let depth = place.above.iter().chain([&event.file_id]).position(|above| *above == id);
            let was_renamed = self.has_denials && !place.path.components().starts_with(self.watched.path.components());
            depth.is_some_and(|depth| {
                was_renamed || !place.above[..depth].iter().eq(self.watched.ancestors.iter().rev())
            })
        };
        if !follows_moves && event.from.iter().chain([&event.place]).any(was_elsewhere) {
            return Ok(true);
        }
        if event.file_id != id && !self.watched.ancestors.contains(&event.file_id) {
            return Ok(false);
        }
        Ok(match (event.kind, &event.from) {
            (EventKind::Moved, Some(from)) => !follows_moves && from.above != event.place.above,
            // A delete marker ends grants without an event of their own.
            (EventKind::Deleted, _) => !self.watched.is_own,
            (EventKind::Grants, _) if !self.watched.is_own => {
                let groups = tables::groups_of(self.store, self.user)?.into_iter().map(|group| group.grantee());
                groups.chain([self.user]).any(|grantee| event.revoked.contains(&grantee))
            }
            _ => false,
        })
    }

    fn view(&mut self, event: FeedEvent) -> Result<Option<FeedEvent>, Fault> {
        if event.kind == EventKind::History || (event.kind == EventKind::Grants && !self.watched.is_owner()) {
            return Ok(None);
        }
        let from = event.from.as_ref().map(|from| self.place(event.file_id, from)).transpose()?.flatten();
        let (kind, place, from) = match (from, self.place(event.file_id, &event.place)?) {
            (None, None) => return Ok(None),
            // The watched entry itself has moved.
            (Some(from), Some(to)) if from == to => return Ok(None),
            (Some(from), None) => (EventKind::Deleted, from, None),
            (None, Some(to)) if event.from.is_some() => (EventKind::Created, to, None),
            (from, Some(to)) => (event.kind, to, from),
        };
        Ok(Some(FeedEvent { kind, place, from, revoked: Vec::new(), removed: None, metadata: None, ..event }))
    }

    /// A place as the viewer knows it, with `above` starting at the watched entry; `None` if it is hidden.
    fn place(&mut self, file: FileId, place: &EventLocation) -> Result<Option<EventLocation>, Fault> {
        let Some(depth) = place.above.iter().chain([&file]).position(|id| *id == self.watched.entry.file_id) else {
            return Ok(None);
        };
        let top = self.watched.path.components();
        let names: Vec<String> = top.iter().chain(place.path.components().iter().skip(depth)).cloned().collect();
        // The bucket is looked up by id, because it may have been renamed since the event.
        if let Some(bucket) = place.above.get(1)
            && let Some((_, folder)) = names.split_last()
            && self.hidden.hides(self.tree, *bucket, folder, top.len())?
        {
            return Ok(None);
        }
        Ok(FilePath::from_components(names).map(|path| EventLocation { path, above: place.above[depth..].to_vec() }))
    }
}

/// The feed of a tree, if its changes are being recorded.
///
/// # Errors
/// When the storage fails.
pub fn feed(store: &dyn ReadStore, tree: UserId) -> Result<Option<Feed>, Fault> {
    // After a restore or a rollback, event numbers are used again. Raising the epoch to the id floor, which rises on
    // each such occasion, expires old cursors and keeps the `sequencer` values of S3 notifications increasing.
    let floor = recovery::id_floor(store)?;
    Ok(tables::live_feed(store, tree)?.map(|feed| Feed { epoch: feed.epoch.max(floor), ..feed }))
}

/// At most `limit` events of a tree from the number `from` on, with their numbers. They are not filtered for any user.
///
/// # Errors
/// When the storage fails.
pub fn feed_events(
    store: &dyn ReadStore,
    tree: UserId,
    from: u64,
    limit: usize,
) -> Result<Vec<(u64, FeedEvent)>, Fault> {
    tables::events(store, tree, from, limit)
}

/// # Errors
/// When the storage fails.
pub fn notification_rules(store: &dyn ReadStore, user: UserId, bucket: &FileRef) -> QueryResult<Vec<NotificationRule>> {
    let read = |bucket: ResolvedEntry| Ok(tables::notifications(store, user, bucket.entry.file_id)?.rules);
    split_rejection(rules::own_bucket(store, user, bucket).and_then(read))
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NotifyingBucket {
    pub owner: UserId,
    pub bucket: FileId,
    pub row: Notifications,
    /// The bucket was removed or has another owner. `AdvanceNotifications` deletes the row when all is delivered.
    pub is_gone: bool,
}

impl NotifyingBucket {
    fn new(store: &dyn ReadStore, owner: UserId, bucket: FileId, row: Notifications) -> Result<Self, Fault> {
        let is_gone = tables::entry(store, bucket)?.is_none_or(|entry| entry.owner != owner);
        Ok(Self { owner, bucket, row, is_gone })
    }
}

/// One bucket. Its row is empty if it has no rules.
///
/// # Errors
/// When the storage fails.
pub fn notifying_bucket(store: &dyn ReadStore, owner: UserId, bucket: FileId) -> Result<NotifyingBucket, Fault> {
    NotifyingBucket::new(store, owner, bucket, tables::notifications(store, owner, bucket)?)
}

/// All buckets with notification rules.
///
/// # Errors
/// When the storage fails.
pub fn notifying_buckets(store: &dyn ReadStore) -> Result<Vec<NotifyingBucket>, Fault> {
    let describe = |(key, value): (Vec<u8>, Vec<u8>)| {
        let (owner, bucket) = keys::read_pair(&key, Table::Notifications)?;
        NotifyingBucket::new(store, UserId(owner), FileId(bucket), Notifications::from_bytes(&value)?)
    };
    store.scan(Table::Notifications, &[], None, MAX_NOTIFYING_BUCKETS)?.into_iter().map(describe).collect()
}

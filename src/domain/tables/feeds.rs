//! Reads and writes each user's change feed (`Feeds`), its events (`Events`), and the notification rules of buckets
//! (`Notifications`).

use super::{keys, read, scan_prefix, write};
use crate::record::Record;
use crate::rows::{Feed, FeedEvent, Notifications, NumberRow};
use crate::{Fault, FileId, ReadStore, Store, Table, UserId};

/// Maximum number of buckets with notification rules in a cluster. The leader keeps them all in memory.
pub(crate) const MAX_NOTIFYING_BUCKETS: usize = 500;

/// The key in `Meta` of the number of rows in `Feeds`. `Meta` is held in memory, so detecting that there are no feeds
/// needs no disk read.
const FEEDS: &[u8] = b"feeds";

pub(crate) fn count_feeds(store: &dyn ReadStore) -> Result<u64, Fault> {
    Ok(read::<NumberRow>(store, Table::Meta, FEEDS)?.map_or(0, |count| count.0))
}

pub(crate) fn add_to_feeds(store: &mut dyn Store, change: i64) -> Result<(), Fault> {
    match count_feeds(store)?.saturating_add_signed(change) {
        0 => store.delete(Table::Meta, FEEDS),
        count => write(store, Table::Meta, FEEDS, &NumberRow(count)),
    }
}

/// The key in `Meta` of a user's `access_losses` counter. All users share 256 counters, because `Meta` must stay small.
fn access_losses_key(user: UserId) -> Vec<u8> {
    format!("access_losses.{}", user.0 % 256).into_bytes()
}

/// Counts the changes that can revoke access without adding an event to a feed. While any feed exists, it rises when
/// the user leaves a group or is disabled, and when a policy of one of the user's buckets is replaced or removed.
pub(crate) fn access_losses(store: &dyn ReadStore, user: UserId) -> Result<u64, Fault> {
    Ok(read::<NumberRow>(store, Table::Meta, &access_losses_key(user))?.map_or(0, |count| count.0))
}

pub(crate) fn note_access_loss(store: &mut dyn Store, user: UserId) -> Result<(), Fault> {
    if count_feeds(store)? == 0 {
        return Ok(());
    }
    let losses = access_losses(store, user)?.saturating_add(1);
    write(store, Table::Meta, &access_losses_key(user), &NumberRow(losses))
}

pub(crate) fn feed(store: &dyn ReadStore, owner: UserId) -> Result<Option<Feed>, Fault> {
    read(store, Table::Feeds, &keys::user(owner))
}

/// The feed of a tree whose changes are being recorded.
pub(crate) fn live_feed(store: &dyn ReadStore, owner: UserId) -> Result<Option<Feed>, Fault> {
    Ok(feed(store, owner)?.filter(|feed| feed.epoch != 0))
}

pub(crate) fn put_feed(store: &mut dyn Store, owner: UserId, feed: &Feed) -> Result<(), Fault> {
    write(store, Table::Feeds, &keys::user(owner), feed)
}

/// Appends an event. The caller writes the feed's row.
pub(crate) fn push_event(
    store: &mut dyn Store,
    owner: UserId,
    feed: &mut Feed,
    event: &FeedEvent,
) -> Result<(), Fault> {
    let bytes = event.to_bytes();
    store.put(Table::Events, &keys::pair(owner.0, feed.next), &bytes)?;
    (feed.next, feed.bytes) = (feed.next.saturating_add(1), feed.bytes.saturating_add(bytes.len() as u64));
    Ok(())
}

/// Removes the oldest event of a feed that is not empty. The caller writes the feed's row.
pub(crate) fn pop_event(store: &mut dyn Store, owner: UserId, feed: &mut Feed) -> Result<(), Fault> {
    let key = keys::pair(owner.0, feed.first);
    let size = store.get(Table::Events, &key)?.map_or(0, |bytes| bytes.len() as u64);
    (feed.first, feed.bytes) = (feed.first.saturating_add(1), feed.bytes.saturating_sub(size));
    store.delete(Table::Events, &key)
}

/// At most `limit` events from the number `from` on, with their numbers.
pub(crate) fn events(
    store: &dyn ReadStore,
    owner: UserId,
    from: u64,
    limit: usize,
) -> Result<Vec<(u64, FeedEvent)>, Fault> {
    let rows = scan_prefix(store, Table::Events, &keys::user(owner), &keys::pair(owner.0, from), limit)?;
    rows.iter()
        .map(|(key, value)| Ok((keys::read_pair(key, Table::Events)?.1, FeedEvent::from_bytes(value)?)))
        .collect()
}

pub(crate) fn notifications(store: &dyn ReadStore, owner: UserId, bucket: FileId) -> Result<Notifications, Fault> {
    Ok(read(store, Table::Notifications, &keys::pair(owner.0, bucket.0))?.unwrap_or_default())
}

/// The number of a user's buckets with notification rules, up to `limit`.
pub(crate) fn count_notifying(store: &dyn ReadStore, owner: UserId, limit: usize) -> Result<usize, Fault> {
    Ok(scan_prefix(store, Table::Notifications, &keys::user(owner), &[], limit)?.len())
}

/// A row without rules is deleted.
pub(crate) fn put_notifications(
    store: &mut dyn Store,
    owner: UserId,
    bucket: FileId,
    row: &Notifications,
) -> Result<(), Fault> {
    let key = keys::pair(owner.0, bucket.0);
    if row.rules.is_empty() {
        store.delete(Table::Notifications, &key)
    } else {
        write(store, Table::Notifications, &key, row)
    }
}

//! Checks drafts (private copies of a file's content), the leases under which mounts hold advisory locks, those locks,
//! and change feeds.

use std::collections::BTreeMap;

use super::InvariantReport;
use super::refs::RefCountDigest;
use crate::record::Record;
use crate::rows::{Draft, Feed, FeedEvent, Lease, Notifications, PatchedFile, RangeLocks, Usage};
use crate::tables::{self, ExpiryTarget, keys};
use crate::{ClusterTime, ContentId, Fault, ReadStore, Table, UserId};

/// Adds the references of drafts to `refs`.
pub(super) fn check(report: &mut InvariantReport<'_>, refs: &mut RefCountDigest) -> Result<(), Fault> {
    report.each(Table::Drafts, |report, store, key, value| {
        let ((user, id), draft) = (keys::read_pair(key, Table::Drafts)?, Draft::from_bytes(value)?);
        refs.add(draft.content_id, 1);
        let content = tables::content(store, draft.content_id)?;
        let is_live = content.is_some_and(|content| !content.is_dead() && content.size() == draft.size);
        report.expect("drafts_name_live_contents", is_live, || format!("draft {id}: {draft:?}"));
        let ends = ends(store, draft.expires_at, &ExpiryTarget::Draft(UserId(user), id))?;
        report.expect("drafts_end", ends, || format!("draft {id}"));
        Ok(())
    })?;
    report.each(Table::Patched, |_, _, key, value| {
        keys::read_u64(key, Table::Patched).and_then(|_| PatchedFile::from_bytes(value)).map(drop)
    })?;
    leases(report)?;
    feeds(report)
}

/// Checks each user's `Usage::patch_bytes` against `sums`, the total size of the contents that are charged to that
/// user. Removed accounts are exempt, because the removal discards their counter.
pub(super) fn patch_bytes(report: &mut InvariantReport<'_>, mut sums: BTreeMap<UserId, i128>) -> Result<(), Fault> {
    report.each(Table::Usage, |_, _, key, value| {
        let user = UserId(keys::read_u64(key, Table::Usage)?);
        *sums.entry(user).or_default() -= i128::from(Usage::from_bytes(value)?.patch_bytes);
        Ok(())
    })?;
    for (user, missing) in sums.into_iter().filter(|(_, missing)| *missing != 0) {
        let has_row = |table| report.store.get(table, &keys::user(user)).map(|row| row.is_some());
        let is_removed = !has_row(Table::Users)? || has_row(Table::Removals)?;
        report.expect("patch_bytes_add_up", is_removed, || format!("the count of user {user} is off by {missing}"));
    }
    Ok(())
}

fn ends(store: &dyn ReadStore, at: ClusterTime, ending: &ExpiryTarget) -> Result<bool, Fault> {
    Ok(store.get(Table::Expiries, &keys::expiry(at, ending))?.is_some())
}

fn leases(report: &mut InvariantReport<'_>) -> Result<(), Fault> {
    let pair = |lease, file| ContentId(u128::from_be_bytes(keys::pair(lease, file)));
    let (mut listed, mut held) = (RefCountDigest::default(), RefCountDigest::default());
    report.each(Table::Leases, |report, store, key, value| {
        let ((user, id), lease) = (keys::read_pair(key, Table::Leases)?, Lease::from_bytes(value)?);
        lease.files.iter().for_each(|file| listed.add(pair(id, file.0), 1));
        let ends = ends(store, lease.expires_at, &ExpiryTarget::Lease(UserId(user), id))?;
        report.expect("leases_end", ends, || format!("lease {id}"));
        Ok(())
    })?;
    report.each(Table::RangeLocks, |report, _, key, value| {
        let (file, locks) = (keys::read_u64(key, Table::RangeLocks)?, RangeLocks::from_bytes(value)?.locks);
        for (at, lock) in locks.iter().enumerate() {
            held.add(pair(lock.lease, file), u64::from(locks[..at].iter().all(|other| other.lease != lock.lease)));
            let is_free = !locks[..at].iter().any(|other| other.conflicts_with(lock));
            report.expect("range_locks_do_not_conflict", is_free, || format!("file {file}: {lock:?}"));
        }
        Ok(())
    })?;
    report.expect("leases_list_their_locks", listed == held, || "a lock has no lease, or the reverse".to_owned());
    Ok(())
}

fn feeds(report: &mut InvariantReport<'_>) -> Result<(), Fault> {
    let (mut feeds, mut recorded, mut found) = (0, (0, 0), (0, 0));
    report.each(Table::Feeds, |report, store, key, value| {
        let (owner, feed) = (UserId(keys::read_u64(key, Table::Feeds)?), Feed::from_bytes(value)?);
        feeds += 1;
        recorded = (recorded.0 + u128::from(feed.next.wrapping_sub(feed.first)), recorded.1 + u128::from(feed.bytes));
        report
            .expect("feeds_end", ends(store, feed.expires_at, &ExpiryTarget::Feed(owner))?, || format!("user {owner}"));
        Ok(())
    })?;
    report.each(Table::Events, |report, store, key, value| {
        let (owner, number) = keys::read_pair(key, Table::Events)?;
        FeedEvent::from_bytes(value)?;
        found = (found.0 + 1, found.1 + value.len() as u128);
        let is_listed =
            tables::feed(store, UserId(owner))?.is_some_and(|feed| (feed.first..feed.next).contains(&number));
        report.expect("events_are_in_their_feed", is_listed, || format!("event {number} of user {owner}"));
        Ok(())
    })?;
    let adds_up = recorded == found && feeds == tables::count_feeds(report.store)?;
    report.expect("feeds_add_up", adds_up, || {
        format!("{feeds} feeds record {recorded:?} events and bytes, not {found:?}")
    });
    report.each(Table::Notifications, |report, store, key, value| {
        let ((owner, bucket), row) = (keys::read_pair(key, Table::Notifications)?, Notifications::from_bytes(value)?);
        let feed = tables::live_feed(store, UserId(owner))?;
        let holds = feed.is_some_and(|feed| row.deliveries.iter().all(|delivery| delivery.next <= feed.next));
        report.expect("notifications_have_a_feed", holds, || format!("bucket {bucket}"));
        Ok(())
    })
}

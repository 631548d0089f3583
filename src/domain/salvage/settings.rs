//! Reconciles the policy, retention rules, buckets, feeds and the audit log.

use super::rows::Salvage;
use crate::attributes::VersionAttributes;
use crate::record::Record;
use crate::rows::{
    AuditRow, AuditState, Bucket, BucketDocument, DocumentKind, Entry, Feed, FileVersion, NO_PARENT, Notifications,
    ObjectLockSettings, OldVersion, PublishedName, Retention, Versioning,
};
use crate::tables::{self, ExpiryTarget, MAX_BUCKETS, keys};
use crate::terms::Policy;
use crate::{Fault, FileId, Table, UserId, audit, rules};

pub(super) fn reconcile(salvage: &mut Salvage<'_>) -> Result<(), Fault> {
    if tables::stored_policy(salvage.store)?.is_none() {
        salvage.report("the cluster's policy is lost, and the defaults apply: see `ringmaster policy`".to_owned());
        tables::put_policy(salvage.store, &Policy::default())?;
    }
    if tables::data_key(salvage.store)?.is_none() && !salvage.store.scan(Table::AccessKeys, &[], None, 1)?.is_empty() {
        salvage.report("the data key is lost, so access keys and links must be created again".to_owned());
    }
    salvage.retain(Table::Retention, |salvage, key, value| {
        let entry = tables::entry(salvage.store, FileId(keys::read_u64(key, Table::Retention)?))?;
        Ok(entry.map(|entry| entry.owner) == Some(Retention::from_bytes(value)?.owner))
    })?;
    buckets(salvage)?;
    salvage.each(Table::Entries, |salvage, _, value| {
        let entry = Entry::from_bytes(value)?;
        protect_history(salvage, &entry, entry.file().map(|file| &file.current))
    })?;
    salvage.each(Table::Versions, |salvage, key, value| {
        let Some(entry) = tables::entry(salvage.store, keys::read_version(key)?.0)? else { return Ok(()) };
        protect_history(salvage, &entry, Some(&OldVersion::from_bytes(value)?.file))
    })?;
    feeds(salvage)?;
    audit_log(salvage)
}

fn buckets(salvage: &mut Salvage<'_>) -> Result<(), Fault> {
    // Delete all cluster-wide bucket names and publish them again below, which also rebuilds their stored count.
    let mut names = Vec::new();
    salvage.retain(Table::BucketNames, |_, key, value| {
        names.push((String::from_utf8_lossy(key).into_owned(), PublishedName::from_bytes(value)?));
        Ok(false)
    })?;
    (0..tables::number_of_published(salvage.store)?).try_for_each(|_| tables::delete_published(salvage.store, ""))?;
    salvage.retain(Table::Buckets, |salvage, key, value| {
        let (id, mut row) = (FileId(keys::read_u64(key, Table::Buckets)?), Bucket::from_bytes(value)?);
        let Some(entry) = tables::entry(salvage.store, id)? else { return Ok(false) };
        row.owner = entry.owner;
        for kind in DocumentKind::ALL {
            let key = tables::bucket_document_key(id, kind);
            let document: Option<BucketDocument> = tables::read(salvage.store, Table::BucketDocuments, &key)?;
            if row.has(kind) && document.is_none() {
                salvage.report_at(id, &format!("a setting of the bucket is lost: {kind:?}"))?;
            }
            row.note(kind, document.as_ref().filter(|_| row.has(kind)));
        }
        match &row.published {
            Some(name) if tables::published(salvage.store, name)?.is_none() => {
                let was_public = names.iter().find(|(old, _)| old == name).is_none_or(|(_, old)| old.was_public);
                tables::put_published(
                    salvage.store,
                    name,
                    &PublishedName { owner: row.owner, bucket: Some(id), was_public },
                )?;
            }
            _ => (row.published, row.attached) = (None, Vec::new()),
        }
        tables::put_bucket(salvage.store, id, &row).map(|()| true)
    })?;
    for (name, row) in names {
        if row.was_public && tables::published(salvage.store, &name)?.is_none() {
            tables::put_published(salvage.store, &name, &PublishedName { bucket: None, ..row })?;
        }
    }
    salvage.retain(Table::BucketDocuments, |salvage, key, value| {
        let (id, document) = tables::read_bucket_document(key, value)?;
        if tables::bucket(salvage.store, id)?.is_some_and(|row| row.describes(&document)) {
            return Ok(true);
        }
        salvage.report_at(id, &format!("a setting of the bucket is lost: {:?}", document.kind())).map(|()| false)
    })?;
    let passes = tables::lifecycle_passes(salvage.store, MAX_BUCKETS + 1)?;
    passes.into_iter().try_for_each(|id| tables::delete_lifecycle_cursor(salvage.store, id))
}

/// Turns versioning and object lock on for the top-level folder of an entry that needs them.
fn protect_history(salvage: &mut Salvage<'_>, entry: &Entry, version: Option<&FileVersion>) -> Result<(), Fault> {
    let attributes = version.map_or(entry.folder_attributes(), |version| version.attributes.as_deref());
    let is_locked = attributes.is_some_and(VersionAttributes::has_object_lock);
    if !is_locked && !entry.deleted {
        return Ok(());
    }
    let above = rules::ancestors(salvage.store, entry)?;
    if rules::history(salvage.store, above.iter().copied())?.is_some_and(|it| !is_locked || it.object_lock.is_some()) {
        return Ok(());
    }
    for id in above.into_iter().rev() {
        let Some(top) = tables::entry(salvage.store, id)?.filter(|top| top.parent != NO_PARENT) else { continue };
        let mut row = tables::bucket(salvage.store, id)?.unwrap_or_default();
        (row.owner, row.versioning) = (top.owner, Some(Versioning::Enabled));
        row.object_lock = is_locked.then_some(ObjectLockSettings { default: None });
        tables::put_bucket(salvage.store, id, &row)?;
        let setting = if is_locked { "object lock" } else { "versioning" };
        return salvage.report_at(id, &format!("{setting} was turned on for its files; check its other settings"));
    }
    Ok(())
}

/// Keeps the newest consecutive events of each change feed, and drops all events that are older than a missing one.
fn feeds(salvage: &mut Salvage<'_>) -> Result<(), Fault> {
    tables::add_to_feeds(salvage.store, i64::MIN)?;
    salvage.each(Table::Feeds, |salvage, key, value| {
        let (owner, old) = (UserId(keys::read_u64(key, Table::Feeds)?), Feed::from_bytes(value)?);
        let mut feed = Feed { first: old.next, bytes: 0, ..old };
        while feed.first > old.first
            && let Some(event) = salvage.store.get(Table::Events, &keys::pair(owner.0, feed.first - 1))?
        {
            (feed.first, feed.bytes) = (feed.first - 1, feed.bytes + event.len() as u64);
        }
        tables::put_feed(salvage.store, owner, &feed)?;
        tables::put_expiry(salvage.store, feed.expires_at, &ExpiryTarget::Feed(owner))?;
        tables::add_to_feeds(salvage.store, 1)
    })?;
    salvage.retain(Table::Events, |salvage, key, _| {
        let (owner, number) = keys::read_pair(key, Table::Events)?;
        Ok(tables::feed(salvage.store, UserId(owner))?.is_some_and(|feed| (feed.first..feed.next).contains(&number)))
    })?;
    salvage.retain(Table::Notifications, |salvage, key, value| {
        let (owner, bucket) = keys::read_pair(key, Table::Notifications)?;
        let Some(feed) = tables::live_feed(salvage.store, UserId(owner))? else {
            return salvage.report_at(FileId(bucket), "its notification rules are lost").map(|()| false);
        };
        let mut row = Notifications::from_bytes(value)?;
        row.deliveries.iter_mut().for_each(|delivery| delivery.next = delivery.next.min(feed.next));
        tables::put_notifications(salvage.store, UserId(owner), FileId(bucket), &row).map(|()| true)
    })?;
    Ok(())
}

/// Closes gaps in the audit log. The records after a gap get new numbers and hashes.
fn audit_log(salvage: &mut Salvage<'_>) -> Result<(), Fault> {
    let old = tables::audit_state(salvage.store)?;
    let first = tables::audit_from(salvage.store, 0, 1)?.first().map_or(old.next, |(number, _)| *number);
    let mut state = AuditState { first, next: first, bytes: 0, ..old };
    salvage.each(Table::Audit, |salvage, key, value| {
        let mut row = AuditRow::from_bytes(value)?;
        if state.next > first {
            row.before = state.head;
        }
        salvage.store.delete(Table::Audit, key)?;
        let bytes = tables::put_audit(salvage.store, state.next, &row)?;
        state = AuditState {
            first,
            next: state.next + 1,
            bytes: state.bytes + bytes.len() as u64,
            head: audit::hash(&bytes),
        };
        Ok(())
    })?;
    if state != old {
        salvage.report("the audit log is incomplete; records after a gap have new numbers and hashes".to_owned());
    }
    tables::put_audit_state(salvage.store, &state)
}

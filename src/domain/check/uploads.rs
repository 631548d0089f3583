//! Checks uploads, and the pins that keep contents from being deleted during long reads.

use std::collections::BTreeMap;

use super::refs::RefCountDigest;
use super::{InvariantReport, parts};
use crate::record::Record;
use crate::rows::{ContentPin, ContentState, Upload};
use crate::tables::{self, ExpiryTarget, keys};
use crate::terms::EXTENT_UNIT;
use crate::{Fault, ReadStore, Table, UserId};

/// The computed usage of a user's tree and uploads.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct UsageTotals {
    pub(super) bytes: u64,
    pub(super) files: u64,
    pub(super) uploads: u64,
}

pub(super) type UsageByUser = BTreeMap<UserId, UsageTotals>;

/// The user who is charged for this owner's entries.
pub(super) fn quota_owner(store: &dyn ReadStore, owner: UserId) -> Result<UserId, Fault> {
    Ok(tables::removal(store, owner)?.map_or(owner, |removal| removal.heir))
}

/// Checks uploads and pins, and adds the uploads' references and usage to `refs` and `sums`.
pub(super) fn check(
    report: &mut InvariantReport<'_>,
    refs: &mut RefCountDigest,
    sums: &mut UsageByUser,
) -> Result<(), Fault> {
    report.each(Table::Uploads, |report, store, key, value| {
        let (user, id) = keys::read_upload(key, Table::Uploads)?;
        let upload = Upload::from_bytes(value)?;
        refs.add(id, 1);
        let content = tables::content(store, id)?;
        let open = content.as_ref().is_some_and(|content| content.state == ContentState::Open);
        report.expect("uploads_have_open_contents", open, || format!("upload {id} of user {user}: {content:?}"));
        let size = match &upload.parts {
            Some(known) => parts::check_upload(report, store, id, known, content.as_ref())?,
            None => content.map_or(0, |content| content.size()),
        };
        let sum = sums.entry(quota_owner(store, user)?).or_default();
        sum.bytes = sum.bytes.saturating_add(size);
        sum.uploads += 1;
        let tail_fits = (upload.tail.len() as u64) < EXTENT_UNIT;
        let within = upload.length.is_none_or(|length| size.saturating_add(upload.tail.len() as u64) <= length);
        report.expect("uploads_are_within_their_length", tail_fits && within, || format!("upload {id}: {size} bytes"));
        let ends =
            store.get(Table::Expiries, &keys::expiry(upload.expires_at, &ExpiryTarget::Upload(user, id)))?.is_some();
        report.expect("uploads_end", ends, || format!("upload {id} of user {user}"));
        Ok(())
    })?;
    parts::check(report, refs)?;
    report.each(Table::Pins, |report, store, key, value| {
        let (id, user) = keys::read_pin(key, Table::Pins)?;
        let pin = ContentPin::from_bytes(value)?;
        let exists = pin.user == user && tables::content(store, id)?.is_some();
        report.expect("pins_keep_contents", exists, || format!("content {id} for user {user}"));
        let ends = store.get(Table::Expiries, &keys::expiry(pin.expires_at, &ExpiryTarget::Pin(id, user)))?.is_some();
        report.expect("pins_end", ends, || format!("content {id} for user {user}"));
        Ok(())
    })
}

//! Checks expiries, the cursors of the leader's jobs, and the rows that bootstrap creates.

use super::InvariantReport;
use crate::record::Record;
use crate::rows::{GarbageHold, IdempotencyRecord, REAP_PARENT, StoredResult};
use crate::tables::{self, ExpiryClass, ExpiryTarget, MAX_COPIES, keys};
use crate::{Fault, HoldId, Table, UserId};

pub(super) fn check(report: &mut InvariantReport<'_>) -> Result<(), Fault> {
    let store = report.store;
    report.each(Table::Expiries, |report, store, key, value| {
        let (at, ending) = keys::read_expiry(key)?;
        let holds = match &ending {
            ExpiryTarget::Lock(file) => tables::locks(store, *file)?.iter().any(|lock| lock.expires_at == at),
            ExpiryTarget::Session(hash) => tables::token(store, hash)?.is_some_and(|token| token.expires_at == at),
            ExpiryTarget::Operation(user, id) => {
                tables::operation(store, *user, id)?.is_some_and(|record| record.expires_at == at)
            }
            ExpiryTarget::Retry(user, id) => {
                let record = IdempotencyRecord::from_bytes(value)?;
                check_stored_result(report, &record, *user, id);
                record.expires_at == at
            }
            ExpiryTarget::Garbage(server, blob, copy) => tables::garbage(store, *server, *blob, *copy)?.is_some(),
            ExpiryTarget::Version(file, version) => {
                tables::version(store, *file, *version)?.is_some_and(|old| old.until == at)
            }
            ExpiryTarget::Trash(owner, deleted_at, file) => {
                tables::trashed(store, *owner, *deleted_at, *file)?.is_some_and(|row| row.until == at)
            }
            ExpiryTarget::Upload(user, id) => {
                tables::upload(store, *user, *id)?.is_some_and(|upload| upload.expires_at == at)
            }
            ExpiryTarget::Pin(id, user) => tables::pin(store, *id, *user)?.is_some_and(|pin| pin.expires_at == at),
            ExpiryTarget::Invite(hash) => tables::invite(store, hash)?.is_some_and(|invite| invite.expires_at == at),
            ExpiryTarget::Key(key) => tables::access_key(store, *key)?.is_some_and(|row| row.expires_at == Some(at)),
            ExpiryTarget::Unused(user) => tables::user(store, *user)?.is_some_and(|user| user.unused_until == Some(at)),
            ExpiryTarget::Lease(user, id) => tables::lease(store, *user, *id)?.is_some_and(|row| row.expires_at == at),
            ExpiryTarget::Draft(user, id) => tables::draft(store, *user, *id)?.is_some_and(|row| row.expires_at == at),
            ExpiryTarget::Feed(owner) => tables::feed(store, *owner)?.is_some_and(|row| row.expires_at == at),
            ExpiryTarget::Hold(id) => tables::hold(store, *id)?.is_some_and(|hold| hold.expires_at == at),
        };
        report.expect("expiries_end_something", holds, || format!("{ending:?} at {at}"));
        let through = tables::expired_through(store, ending.class())?.unwrap_or_default();
        report.expect("no_expiry_is_before_the_mark", key > &through[..], || format!("{ending:?} at {at}"));
        Ok(())
    })?;
    for class in ExpiryClass::ALL {
        let Some(mark) = tables::expired_through(store, class)? else { continue };
        let own = keys::read_expiry(&mark)?.1.class() == class;
        report.expect("marks_of_endings_are_of_their_class", own, || format!("{class:?} at {mark:?}"));
    }
    report.each(Table::Operations, |report, store, key, value| {
        let (user, id) =
            key.split_first_chunk::<8>().ok_or_else(|| Fault("an operation's key is damaged".to_owned()))?;
        let user = UserId(u64::from_be_bytes(*user));
        let id = String::from_utf8(id.to_vec()).map_err(|_| Fault("an operation's key is damaged".to_owned()))?;
        let record = IdempotencyRecord::from_bytes(value)?;
        let expiry = keys::expiry(record.expires_at, &ExpiryTarget::Operation(user, id.clone()));
        let ends = store.get(Table::Expiries, &expiry)?.is_some();
        report.expect("operations_end", ends, || format!("operation {id:?} of user {user}"));
        check_stored_result(report, &record, user, &id);
        Ok(())
    })?;
    report.each(Table::Holds, |report, store, key, value| {
        let id: [u8; 16] = key.try_into().map_err(|_| Fault("a hold's key is damaged".to_owned()))?;
        let id = HoldId(u128::from_be_bytes(id));
        let hold = GarbageHold::from_bytes(value)?;
        let ends = store.get(Table::Expiries, &keys::expiry(hold.expires_at, &ExpiryTarget::Hold(id)))?.is_some();
        report.expect("holds_end", ends, || format!("hold {id}: {hold:?}"));
        Ok(())
    })?;

    if let Some(mark) = tables::reaped_through(store)? {
        let directory = keys::read_name(&mark)?.0;
        let before = tables::children_between(store, &keys::entry(directory), Some(&mark), 1)?;
        let known = directory == REAP_PARENT || tables::entry(store, directory)?.is_some();
        report.expect(
            "the_reaper_left_nothing_behind",
            known && (directory == REAP_PARENT || before.is_empty()),
            || format!("it is in {directory} and was removed from {before:?}"),
        );
    }
    let bootstrapped = tables::cluster(store)?.is_some();
    let versioned = tables::schema(store)?.is_some();
    report.expect("a_cluster_has_a_schema_version", bootstrapped == versioned, || "one of them is missing".to_owned());
    let copies = tables::policy(store)?.copies;
    report.expect("the_policy_is_within_bounds", (1..=u32::from(MAX_COPIES)).contains(&copies), || {
        format!("copies is {copies}")
    });
    Ok(())
}

fn check_stored_result(report: &mut InvariantReport<'_>, record: &IdempotencyRecord, user: UserId, id: &str) {
    let is_final = match &record.kept {
        StoredResult::Whole(Err(rejection)) => rejection.kind.is_final(),
        StoredResult::Whole(Ok(_)) | StoredResult::Entry(_) => true,
    };
    report.expect("only_final_answers_are_kept", is_final, || format!("operation {id:?} of user {user}"));
}

use super::{CommandHandler, Schema};
use crate::change::{EVENTS_REMOVED_AT_ONCE, StateChange};
use crate::record::declare::record;
use crate::rule_error::RuleError;
use crate::tables::{self, ExpiryClass, ExpiryTarget};
use crate::{ClusterTime, Fault, Outcome, Table};

/// Maximum items expired per command.
pub(crate) const MAX_EXPIRIES: u32 = 500;
/// Maximum rows touched per command.
const MAX_ROWS: usize = 1000;

record! {
    /// Removes items that have expired by this entry's time, such as locks, holds, sessions, invitations, access keys,
    /// idempotency records, garbage rows and unused accounts. It works class by class, so that no backlog delays the
    /// expiry of locks.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct Expire as "expiry" {
        /// Maximum items to expire. It is capped at 500 items and at 1,000 rows.
        pub limit: u32 = 1,
    }
}

impl CommandHandler for Expire {
    const SINCE: Schema = Schema::FIRST;
    const REPEATABLE: bool = true;
    const WHILE_RESTORING: bool = true;
    const WHILE_FULL: bool = true;
    const BY_KEY: bool = false;

    fn act(&self, change: &mut StateChange<'_>) -> Result<Outcome, RuleError> {
        let limit = self.limit.clamp(1, MAX_EXPIRIES) as usize;
        let (mut expired, mut rows_left) = (0, MAX_ROWS);
        let mut more = false;
        let restoring = change.is_restoring()?;
        for class in ExpiryClass::ALL {
            // The rows that these timers refer to may not have been restored yet.
            if restoring
                && matches!(
                    class,
                    ExpiryClass::Versions | ExpiryClass::Trash | ExpiryClass::Uploads | ExpiryClass::Accounts
                )
            {
                continue;
            }
            let max_items = (limit - expired).min(rows_left / rows_of(class));
            let mut due = tables::due_expiries(change.store, class, change.now, max_items + 1)?;
            more = due.len() > max_items;
            due.truncate(max_items);
            for key in &due {
                let (at, ending) = tables::keys::read_expiry(key)?;
                expire_item(change, at, &ending)?;
                change.store.delete(Table::Expiries, key)?;
            }
            expired += due.len();
            rows_left -= due.len() * rows_of(class);
            if let Some(last) = due.pop() {
                tables::put_expired_through(change.store, class, last)?;
            }
            if more {
                break;
            }
        }
        Ok(Outcome::Progress { rows: u32::try_from(expired).unwrap_or(MAX_EXPIRIES), more })
    }
}

/// The rows touched by expiring one item.
const fn rows_of(class: ExpiryClass) -> usize {
    match class {
        ExpiryClass::Locks => 4,
        ExpiryClass::Sessions | ExpiryClass::Keys => 3,
        ExpiryClass::Retries => 1,
        ExpiryClass::Holds
        | ExpiryClass::Operations
        | ExpiryClass::Garbage
        | ExpiryClass::Pins
        | ExpiryClass::Invites => 2,
        // Includes releasing the content.
        ExpiryClass::Versions | ExpiryClass::Drafts => 24,
        ExpiryClass::Leases => 2 + tables::MAX_LEASED_FILES,
        ExpiryClass::Feeds => 4 + EVENTS_REMOVED_AT_ONCE,
        ExpiryClass::Trash => 8,
        ExpiryClass::Uploads => 5,
        // Includes an audit row, and the old audit rows that it displaces.
        ExpiryClass::Accounts => 20,
    }
}

fn expire_item(change: &mut StateChange<'_>, at: ClusterTime, ending: &ExpiryTarget) -> Result<(), Fault> {
    match ending {
        ExpiryTarget::Lock(file) => {
            for lock in tables::locks(change.store, *file)? {
                if !lock.shared || lock.expires_at == at {
                    tables::delete_lock(change.store, *file, &lock)?;
                }
            }
        }
        ExpiryTarget::Session(token_hash) => {
            if let Some(token) = tables::token(change.store, token_hash)? {
                tables::delete_token(change.store, token_hash, &token)?;
            }
        }
        ExpiryTarget::Operation(user, id) => {
            change.store.delete(Table::Operations, &tables::keys::operation(*user, id))?;
        }
        // The record is stored in the expiry row itself.
        ExpiryTarget::Retry(..) => {}
        ExpiryTarget::Hold(id) => {
            if let Some(hold) = tables::hold(change.store, *id)? {
                tables::delete_hold(change.store, *id, &hold)?;
            }
        }
        ExpiryTarget::Garbage(server, blob, copy) => tables::delete_garbage(change.store, *server, *blob, *copy)?,
        ExpiryTarget::Version(file, version) => change.end_version(*file, *version)?,
        ExpiryTarget::Trash(owner, deleted_at, file) => {
            change.purge_from_trash(*owner, *deleted_at, *file)?;
        }
        ExpiryTarget::Upload(user, id) => {
            change.end_upload(*user, *id)?;
        }
        ExpiryTarget::Invite(hash) => {
            if let Some(invite) = tables::invite(change.store, hash)? {
                tables::delete_invite(change.store, hash, &invite)?;
            }
        }
        ExpiryTarget::Key(key) => {
            if let Some(row) = tables::access_key(change.store, *key)? {
                tables::delete_access_key(change.store, *key, &row)?;
            }
        }
        ExpiryTarget::Lease(user, id) => tables::delete_lease(change.store, *user, *id, change.now)?,
        ExpiryTarget::Draft(user, id) => change.end_draft(*user, *id)?,
        ExpiryTarget::Feed(owner) => change.expire_feed(*owner)?,
        ExpiryTarget::Unused(user) => change.remove_if_unused(*user)?,
        ExpiryTarget::Pin(id, user) => {
            if let Some(pin) = tables::pin(change.store, *id, *user)? {
                tables::delete_pin(change.store, *id, &pin)?;
            }
        }
    }
    Ok(())
}

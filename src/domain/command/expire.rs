use super::{Act, Schema};
use crate::change::{Change, EVENTS_REMOVED_AT_ONCE};
use crate::record::declare::record;
use crate::stop::Stop;
use crate::tables::{self, Class, Ending};
use crate::{ClusterTime, Fault, Outcome, Table};

/// Maximum items expired per command.
pub(crate) const MAX_ENDINGS: u32 = 500;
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

impl Act for Expire {
    const SINCE: Schema = Schema::FIRST;
    const REPEATABLE: bool = true;
    const WHILE_RESTORING: bool = true;
    const WHILE_FULL: bool = true;
    const BY_KEY: bool = false;

    fn act(&self, change: &mut Change<'_>) -> Result<Outcome, Stop> {
        let limit = self.limit.clamp(1, MAX_ENDINGS) as usize;
        let (mut ended, mut room) = (0, MAX_ROWS);
        let mut more = false;
        let restoring = change.is_restoring()?;
        for class in Class::ALL {
            // The rows that these timers refer to may not have been restored yet.
            if restoring && matches!(class, Class::Versions | Class::Trash | Class::Uploads | Class::Accounts) {
                continue;
            }
            let most = (limit - ended).min(room / rows_of(class));
            let mut due = tables::due_expiries(change.store, class, change.now, most + 1)?;
            more = due.len() > most;
            due.truncate(most);
            for key in &due {
                let (at, ending) = tables::keys::read_expiry(key)?;
                end(change, at, &ending)?;
                change.store.delete(Table::Expiries, key)?;
            }
            ended += due.len();
            room -= due.len() * rows_of(class);
            if let Some(last) = due.pop() {
                tables::put_expired_through(change.store, class, last)?;
            }
            if more {
                break;
            }
        }
        Ok(Outcome::Progress { rows: u32::try_from(ended).unwrap_or(MAX_ENDINGS), more })
    }
}

/// The rows touched by expiring one item.
const fn rows_of(class: Class) -> usize {
    match class {
        Class::Locks => 4,
        Class::Sessions | Class::Keys => 3,
        Class::Retries => 1,
        Class::Holds | Class::Operations | Class::Garbage | Class::Pins | Class::Invites => 2,
        // Includes releasing the content.
        Class::Versions | Class::Drafts => 24,
        Class::Leases => 2 + tables::MAX_LEASED_FILES,
        Class::Feeds => 4 + EVENTS_REMOVED_AT_ONCE,
        Class::Trash => 8,
        Class::Uploads => 5,
        // Includes an audit row, and the old audit rows that it displaces.
        Class::Accounts => 20,
    }
}

fn end(change: &mut Change<'_>, at: ClusterTime, ending: &Ending) -> Result<(), Fault> {
    match ending {
        Ending::Lock(file) => {
            for lock in tables::locks(change.store, *file)? {
                if !lock.shared || lock.expires_at == at {
                    tables::delete_lock(change.store, *file, &lock)?;
                }
            }
        }
        Ending::Session(token_hash) => {
            if let Some(token) = tables::token(change.store, token_hash)? {
                tables::delete_token(change.store, token_hash, &token)?;
            }
        }
        Ending::Operation(user, id) => {
            change.store.delete(Table::Operations, &tables::keys::operation(*user, id))?;
        }
        // The record is stored in the expiry row itself.
        Ending::Retry(..) => {}
        Ending::Hold(id) => {
            if let Some(hold) = tables::hold(change.store, *id)? {
                tables::delete_hold(change.store, *id, &hold)?;
            }
        }
        Ending::Garbage(server, blob, copy) => tables::delete_garbage(change.store, *server, *blob, *copy)?,
        Ending::Version(file, version) => change.end_version(*file, *version)?,
        Ending::Trash(owner, deleted_at, file) => {
            change.unbin(*owner, *deleted_at, *file)?;
        }
        Ending::Upload(user, id) => {
            change.end_upload(*user, *id)?;
        }
        Ending::Invite(hash) => {
            if let Some(invite) = tables::invite(change.store, hash)? {
                tables::delete_invite(change.store, hash, &invite)?;
            }
        }
        Ending::Key(key) => {
            if let Some(row) = tables::program_key(change.store, *key)? {
                tables::delete_program_key(change.store, *key, &row)?;
            }
        }
        Ending::Lease(user, id) => tables::delete_lease(change.store, *user, *id, change.now)?,
        Ending::Draft(user, id) => change.end_draft(*user, *id)?,
        Ending::Feed(owner) => change.expire_feed(*owner)?,
        Ending::Unused(user) => change.end_unused(*user)?,
        Ending::Pin(id, user) => {
            if let Some(pin) = tables::pin(change.store, *id, *user)? {
                tables::delete_pin(change.store, *id, &pin)?;
            }
        }
    }
    Ok(())
}

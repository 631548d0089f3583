use super::Change;
use crate::machine::stop::LegacyRuleError;
use crate::machine::tables::{self, LegacyExpiry};
use crate::machine::{Fault, Outcome, Table};
const MAX_ENDINGS: u32 = 250;

impl Change<'_> {
    pub(super) fn expire(&mut self, limit: u32) -> Result<Outcome, LegacyRuleError> {
        let limit = limit.clamp(1, MAX_ENDINGS) as usize;
        let mut due = tables::due_expiries(self.store, self.now, limit + 1)?;
        let more = due.len() > limit;
        due.truncate(limit);
        for key in &due {
            self.end(&tables::keys::read_expiry(key)?.1)?;
            self.store.delete(Table::Expiries, key)?;
        }
        let rows = u32::try_from(due.len()).unwrap_or(MAX_ENDINGS);
        if let Some(last) = due.pop() {
            tables::put_expired_through(self.store, last)?;
        }
        Ok(Outcome::Progress { rows, more })
    }

    fn end(&mut self, ending: &LegacyExpiry) -> Result<(), Fault> {
        match ending {
            LegacyExpiry::Lock(file) => {
                if let Some(lock) = tables::lock(self.store, *file)? {
                    tables::delete_lock(self.store, *file, &lock)?;
                }
            }
            LegacyExpiry::Session(token_hash) => {
                if let Some(token) = tables::token(self.store, token_hash)? {
                    tables::delete_token(self.store, token_hash, &token)?;
                }
            }
            LegacyExpiry::Operation(user, id) => {
                self.store.delete(Table::Operations, &tables::keys::operation(*user, id))?;
            }
            LegacyExpiry::Hold(id) => {
                if let Some(hold) = tables::hold(self.store, *id)? {
                    tables::delete_hold(self.store, *id, &hold)?;
                }
            }
            LegacyExpiry::Garbage(server, blob, copy) => tables::delete_garbage(self.store, *server, *blob, *copy)?,
        }
        Ok(())
    }
}

use super::Change;
use crate::machine::rows::Entry;
use crate::machine::{Fault, tables};
const MAX_ROWS: u32 = 2 + 3 + 1 + 5 * 3;
pub(super) struct Removal {
    pub(super) rows: u32,
    pub(super) complete: bool,
}

impl Change<'_> {
    pub(super) fn remove_entry(&mut self, entry: &Entry, max_grants: usize) -> Result<Removal, Fault> {
        let id = entry.file_id;
        let grantees = tables::grantees(self.store, id, max_grants + 1)?;
        for user in grantees.iter().take(max_grants) {
            tables::delete_grant(self.store, *user, id)?;
        }
        let mut rows = u32::try_from(grantees.len() * 2).unwrap_or(u32::MAX);
        if grantees.len() > max_grants {
            return Ok(Removal { rows, complete: false });
        }
        if let Some(content) = entry.content() {
            if let Some(lock) = tables::lock(self.store, id)? {
                tables::delete_lock(self.store, id, &lock)?;
            }
            self.release(id, content)?;
            rows += MAX_ROWS;
        } else {
            rows += 2;
        }
        tables::delete_entry(self.store, entry)?;
        Ok(Removal { rows, complete: true })
    }
}

use super::Change;
use crate::machine::rows::TRASH;
use crate::machine::stop::LegacyRuleError;
use crate::machine::tables::{self, keys};
use crate::machine::{FileId, Outcome};
const MAX_ROWS: u32 = 1000;
const LOOK: usize = 64;

struct Place {
    directory: FileId,
    from: Vec<u8>,
}

impl Place {
    fn start(directory: FileId) -> Self {
        Self { directory, from: keys::entry(directory).to_vec() }
    }
}

impl Change<'_> {
    pub(super) fn reap(&mut self, limit: u32) -> Result<Outcome, LegacyRuleError> {
        let limit = limit.clamp(1, MAX_ROWS);
        let mut rows = 0;
        let mut place = match tables::reaped_through(self.store)? {
            Some(from) => Place { directory: keys::read_name(&from)?.0, from },
            None => Place::start(TRASH),
        };
        while rows < limit {
            if !self.reap_from(&mut place, limit, &mut rows)? {
                tables::put_reaped_through(self.store, None)?;
                return Ok(Outcome::Progress { rows, more: false });
            }
        }
        let more = place.directory != TRASH || tables::has_children(self.store, TRASH)?;
        tables::put_reaped_through(self.store, more.then_some(place.from))?;
        Ok(Outcome::Progress { rows, more })
    }

    fn reap_from(&mut self, place: &mut Place, limit: u32, rows: &mut u32) -> Result<bool, LegacyRuleError> {
        let children = tables::children(self.store, place.directory, &place.from, LOOK)?;
        if children.is_empty() {
            return self.leave(place, limit, rows);
        }
        for (name, id) in children {
            let entry = tables::known_entry(self.store, id)?;
            if entry.is_directory() {
                *place = Place::start(id);
                return Ok(true);
            }
            let key = keys::name(place.directory, &name);
            let removal = self.remove_entry(&entry, grants_within(limit - *rows))?;
            *rows = rows.saturating_add(removal.rows);
            place.from = if removal.complete { keys::after(&key) } else { key };
            if *rows >= limit {
                break;
            }
        }
        Ok(true)
    }

    fn leave(&mut self, place: &mut Place, limit: u32, rows: &mut u32) -> Result<bool, LegacyRuleError> {
        if place.directory == TRASH {
            let start = Place::start(TRASH);
            let started = place.from == start.from;
            *place = start;
            return Ok(!started);
        }
        let directory = tables::known_entry(self.store, place.directory)?;
        let key = keys::name(directory.parent, &directory.name);
        let removal = self.remove_entry(&directory, grants_within(limit - *rows))?;
        *rows = rows.saturating_add(removal.rows);
        if removal.complete {
            *place = Place { directory: directory.parent, from: keys::after(&key) };
        }
        Ok(true)
    }
}

fn grants_within(rows: u32) -> usize {
    (rows / 2).max(1) as usize
}

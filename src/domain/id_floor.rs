//! Keeps new ids apart from those of a history that a recovery, a restore or a rollback has lost.
//!
//! A fixed jump is not enough, because the same backup can be restored twice, even into clusters that share nothing but
//! the time of day. So ids, fences and version numbers continue at a *floor*, which is the wall clock in microseconds.
//! No cluster issues a million ids a second, so the clock is ahead of every earlier id.

use crate::ids::MAX_ID;
use crate::record::Record as _;
use crate::rows::{File, NumberRow};
use crate::tables::{self, IdCounter, keys};
use crate::{Fault, Fence, FileId, ReadStore, Schema, Store, Table, Version, WallTime};

/// The minimum jump when the clock is unusable: five days of ten thousand ids a second.
const FALLBACK_JUMP: u64 = 1 << 32;
/// The year 2112. A later reading is taken for a wrong clock, which must not use up the ids.
const MAX_CLOCK: u64 = MAX_ID / 2;

/// The floor of the latest recovery, restore or detected rollback; 0 if there was none at schema 3 or later.
///
/// # Errors
/// When the storage fails.
pub fn id_floor(store: &dyn ReadStore) -> Result<u64, Fault> {
    Ok(tables::read::<NumberRow>(store, Table::Meta, keys::meta::ID_FLOOR)?.map_or(0, |row| row.0))
}

/// Whether the stored schema has a floor.
pub(crate) fn is_supported(store: &dyn ReadStore) -> Result<bool, Fault> {
    Ok(tables::schema(store)? >= Some(Schema::THIRD))
}

/// Sets a new floor above all counters and above `lost_floor`, which is a floor of the lost history or 0. Does nothing
/// before schema 3.
pub(crate) fn raise(store: &mut dyn Store, wall: WallTime, lost_floor: u64) -> Result<(), Fault> {
    if !is_supported(store)? {
        return Ok(());
    }
    let counters = [IdCounter::File.peek(store)?, IdCounter::User.peek(store)?, tables::last_fence(store)?.0];
    let highest = counters.into_iter().fold(lost_floor.min(MAX_CLOCK), u64::max);
    let clock = wall.0.saturating_mul(1000);
    let floor = if clock > highest.max(FALLBACK_JUMP) && clock <= MAX_CLOCK {
        clock
    } else {
        // The clock is unusable as a floor. It still varies the jump, so that two restores of the same backup get
        // different floors.
        highest.saturating_add(FALLBACK_JUMP + clock % FALLBACK_JUMP)
    };
    for counter in [IdCounter::File, IdCounter::User] {
        counter.set(store, floor.saturating_add(1))?;
    }
    tables::put_last_fence(store, Fence(floor))?;
    // An open draft (an uncommitted copy of a file's content) may have lost acknowledged patches. Raising the loss
    // counter makes its commit fail.
    tables::note_loss(store)?;
    store.put(Table::Meta, keys::meta::ID_FLOOR, &NumberRow(floor).to_bytes())
}

/// The floor of a file's version numbers. A file that was created after the floor was set has no lost versions.
fn version_floor(store: &dyn ReadStore, id: FileId) -> Result<Version, Fault> {
    let floor = id_floor(store)?;
    Ok(Version(if id.0 < floor { floor } else { 0 }))
}

/// The number that follows `last` in a file's history.
pub(crate) fn version_after(store: &dyn ReadStore, id: FileId, last: Version) -> Result<Version, Fault> {
    Ok(last.max(version_floor(store, id)?).next())
}

/// The number of a file's next version.
pub(crate) fn next_version(store: &dyn ReadStore, id: FileId, file: &File) -> Result<Version, Fault> {
    version_after(store, id, file.highest.unwrap_or(file.current.version))
}

/// The file's [`File::survivor`] after a patch of its current version.
pub(crate) fn survivor(store: &dyn ReadStore, id: FileId, file: &File) -> Result<Option<Version>, Fault> {
    let current = file.current.version;
    Ok(if current < version_floor(store, id)? { Some(current) } else { file.survivor })
}

/// Whether a version that a client has `seen` is known not to belong to a lost history. Of the versions below the
/// floor, this is known only for the one that was current when the floor was set.
pub(crate) fn has_survived(store: &dyn ReadStore, id: FileId, file: &File, seen: Version) -> Result<bool, Fault> {
    Ok((version_floor(store, id)?..=file.current.version).contains(&seen) || survivor(store, id, file)? == Some(seen))
}

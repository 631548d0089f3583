//! RocksDB's flush and compaction threads, which all databases of a process share.

use parking_lot::Mutex;
use rocksdb::Env;

use super::BACKGROUND_JOBS;

/// How RocksDB divides [`BACKGROUND_JOBS`].
const FLUSHES: i32 = BACKGROUND_JOBS / 4;
const COMPACTIONS: i32 = BACKGROUND_JOBS - FLUSHES;

/// The number of [`BackgroundThreads`] now, and the highest so far. The pools never shrink.
static HOLDERS: Mutex<(i32, i32)> = Mutex::new((0, 0));

/// Reserves one more flush thread and one more compaction thread, for a database on a disk of its own. Otherwise one
/// disk that hangs during a flush would stop the flushes, and soon the writes, of all other databases.
#[derive(Debug)]
pub struct BackgroundThreads(());

impl BackgroundThreads {
    /// # Errors
    /// When RocksDB has no environment.
    pub fn add() -> Result<Self, rocksdb::Error> {
        let mut env = Env::new()?;
        let (current, peak) = &mut *HOLDERS.lock();
        *current += 1;
        if *current > *peak {
            *peak = *current;
            env.set_high_priority_background_threads(FLUSHES + *peak);
            env.set_low_priority_background_threads(COMPACTIONS + *peak);
        }
        Ok(Self(()))
    }
}

impl Drop for BackgroundThreads {
    fn drop(&mut self) {
        HOLDERS.lock().0 -= 1;
    }
}

//! The highest position of the directory's log that this file server has been sent.
//!
//! It outlives the directory's own disks, so a directory that was restored from a snapshot finds out that it is old.

use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};

use serde::{Deserialize, Serialize};

use ringmaster_platform::local;
use ringmaster_protocol::safe_mode::LogPosition;

const FILE: &str = "log-position.json";
const FORMAT: u32 = 1;

#[derive(Serialize, Deserialize)]
struct Stored {
    format: u32,
    position: LogPosition,
}

pub(super) struct PositionFile {
    path: PathBuf,
    /// `None` until the file has been read.
    highest: Mutex<Option<LogPosition>>,
}

impl PositionFile {
    pub(super) fn new(data_dir: &Path) -> Self {
        Self { path: data_dir.join(FILE), highest: Mutex::new(None) }
    }

    /// Stores `position` if it is the highest so far, and returns the highest. Blocks.
    ///
    /// # Errors
    /// When the file exists and cannot be read, so that the directory deletes nothing here. A failed write is only
    /// logged, because deletions must work on a full disk.
    pub(super) fn advance(&self, position: LogPosition) -> io::Result<LogPosition> {
        let mut highest = self.highest.lock().unwrap_or_else(PoisonError::into_inner);
        let known = highest.map_or_else(|| self.read(), Ok)?;
        if position > known
            && let Err(error) = self.write(position)
        {
            tracing::debug!(%error, path = %self.path.display(), "the log position is kept in memory only");
        }
        Ok(*highest.insert(known.max(position)))
    }

    fn read(&self) -> io::Result<LogPosition> {
        let bytes = match std::fs::read(&self.path) {
            Ok(bytes) => bytes,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(LogPosition::default()),
            Err(error) => {
                return Err(io::Error::new(error.kind(), format!("cannot read {}: {error}", self.path.display())));
            }
        };
        Ok(serde_json::from_slice::<Stored>(&bytes).map_or_else(
            |error| {
                tracing::warn!(%error, path = %self.path.display(), "the stored log position is damaged and is replaced");
                LogPosition::default()
            },
            |stored| stored.position,
        ))
    }

    fn write(&self, position: LogPosition) -> io::Result<()> {
        let temporary = self.path.with_extension("json.tmp");
        let mut file = local::private().create(true).truncate(true).open(&temporary)?;
        file.write_all(&serde_json::to_vec(&Stored { format: FORMAT, position })?)?;
        file.sync_all()?;
        // A power cut may undo the rename. That leaves an earlier position, which is still true.
        std::fs::rename(&temporary, &self.path)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keeps_the_highest_position_across_restarts() {
        let dir = tempfile::TempDir::new().unwrap();
        let advance = |era, index| PositionFile::new(dir.path()).advance(LogPosition::new(era, index)).unwrap();
        assert_eq!(advance(0, 9), LogPosition::new(0, 9));
        assert_eq!(advance(0, 3), LogPosition::new(0, 9));
        assert_eq!(advance(1, 3), LogPosition::new(1, 3));
        assert_eq!(advance(0, 20), LogPosition::new(1, 3));
    }

    #[test]
    fn an_unreadable_file_is_an_error_until_it_can_be_read() {
        let dir = tempfile::TempDir::new().unwrap();
        let file = PositionFile::new(dir.path());
        std::fs::create_dir(dir.path().join(FILE)).unwrap();
        assert!(file.advance(LogPosition::new(0, 1)).is_err());
        std::fs::remove_dir(dir.path().join(FILE)).unwrap();
        assert!(file.advance(LogPosition::new(0, 1)).is_ok());
    }
}

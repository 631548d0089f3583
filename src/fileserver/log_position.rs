//! The highest position of the directory's log that this file server has been sent.
//!
//! It outlives the directory's own disks, so a directory that was restored from a snapshot finds out that it is old,
//! and its deletions are refused.

use std::io::{self, Write};
use std::path::{Path, PathBuf};

use parking_lot::Mutex;
use prometheus_client::metrics::counter::Counter;
use serde::{Deserialize, Serialize};

use crate::hooks::{FileServerBug, LossReported};
use ringmaster_platform::fs;
use ringmaster_protocol::safe_mode::LogPosition;
use ringmaster_types::simulation::observe;

const FILE: &str = "log-position.json";
const FORMAT: u32 = 1;
/// Maximum number of damaged files to keep. After that the last one is overwritten.
const MAX_DAMAGED: u32 = 100;

/// The part that every format has.
#[derive(Deserialize)]
struct PositionFileHeader {
    format: u32,
}

#[derive(Serialize, Deserialize)]
struct PositionFileContents {
    format: u32,
    position: LogPosition,
}

pub(super) struct PositionFile {
    path: PathBuf,
    /// `None` until the file has been read.
    highest: Mutex<Option<LogPosition>>,
    /// Counts the damaged files that were moved aside.
    damaged: Counter,
}

impl PositionFile {
    pub(super) fn new(data_dir: &Path, damaged: Counter) -> Self {
        Self { path: data_dir.join(FILE), highest: Mutex::new(None), damaged }
    }

    /// The highest position so far; the default if there was none. Blocks.
    ///
    /// # Errors
    /// As [`Self::advance`].
    pub(super) fn highest(&self) -> io::Result<LogPosition> {
        self.advance(LogPosition::default())
    }

    /// Stores `position` if it is the highest so far, and returns the highest. Blocks.
    ///
    /// # Errors
    /// When the file cannot be read or is of a newer format, so that the directory deletes nothing here. A failed write
    /// is only logged, because deletions must work on a full disk.
    pub(super) fn advance(&self, position: LogPosition) -> io::Result<LogPosition> {
        let mut highest = self.highest.lock();
        let known = highest.map_or_else(|| self.read(), Ok)?;
        if position > known
            && let Err(error) = self.write(position)
        {
            tracing::debug!(%error, path = %self.path.display(), "the log position is kept in memory only");
        }
        let highest = *highest.insert(known.max(position));
        Ok(if FileServerBug::NoLogPositionGuard.is_injected() { position } else { highest })
    }

    fn read(&self) -> io::Result<LogPosition> {
        let bytes = match fs::read(&self.path) {
            Ok(bytes) => bytes,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(LogPosition::default()),
            Err(error) => {
                return Err(io::Error::new(error.kind(), format!("cannot read {}: {error}", self.path.display())));
            }
        };
        if let Ok(PositionFileHeader { format }) = serde_json::from_slice(&bytes)
            && format > FORMAT
        {
            let path = self.path.display();
            return Err(io::Error::other(format!("{path} has format {format}: start the release that wrote it")));
        }
        match serde_json::from_slice::<PositionFileContents>(&bytes) {
            Ok(stored) => Ok(stored.position),
            Err(error) => self.move_aside(&error).map(|()| LogPosition::default()),
        }
    }

    fn move_aside(&self, cause: &serde_json::Error) -> io::Result<()> {
        let name = |number: u32| self.path.with_extension(format!("json.damaged-{number}"));
        let aside = (1..MAX_DAMAGED).map(name).find(|path| !fs::exists(path)).unwrap_or_else(|| name(MAX_DAMAGED));
        fs::rename(&self.path, &aside).map_err(|error| {
            io::Error::new(error.kind(), format!("{} is damaged and cannot be moved: {error}", self.path.display()))
        })?;
        observe(|| LossReported::LogPosition);
        self.damaged.inc();
        tracing::error!(
            %cause,
            kept = %aside.display(),
            "{FILE} is damaged and was moved aside: check the disk. If the directory nodes were restored from a snapshot, \
             this file server cannot detect that, so run `ringmaster safe-mode on`"
        );
        Ok(())
    }

    fn write(&self, position: LogPosition) -> io::Result<()> {
        let temporary = self.path.with_extension("json.tmp");
        let mut file = fs::private().create(true).truncate(true).open(&temporary)?;
        file.write_all(&serde_json::to_vec(&PositionFileContents { format: FORMAT, position })?)?;
        file.sync_all()?;
        // The folder is not synced, so a power cut may undo the rename. That leaves an earlier position, which is still
        // a valid lower bound.
        fs::rename(&temporary, &self.path)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn open(dir: &Path) -> PositionFile {
        PositionFile::new(dir, Counter::default())
    }

    #[test]
    fn a_damaged_file_is_kept_and_counted() {
        let dir = tempfile::TempDir::new().unwrap();
        for (number, bytes) in [(1, r#"{"format":1,"posi"#), (2, "")] {
            std::fs::write(dir.path().join(FILE), bytes).unwrap();
            let file = open(dir.path());
            assert_eq!(file.advance(LogPosition::new(0, 4)).unwrap(), LogPosition::new(0, 4));
            assert_eq!(file.damaged.get(), 1);
            assert_eq!(std::fs::read_to_string(dir.path().join(format!("{FILE}.damaged-{number}"))).unwrap(), bytes);
        }
    }

    #[test]
    fn a_newer_format_is_neither_used_nor_replaced() {
        let (dir, newer) = (tempfile::TempDir::new().unwrap(), r#"{"format":2}"#);
        std::fs::write(dir.path().join(FILE), newer).unwrap();
        let error = open(dir.path()).advance(LogPosition::new(0, 4)).unwrap_err();
        assert!(error.to_string().contains("has format 2"), "{error}");
        assert_eq!(std::fs::read_to_string(dir.path().join(FILE)).unwrap(), newer);
    }

    #[test]
    fn keeps_the_highest_position_across_restarts() {
        let dir = tempfile::TempDir::new().unwrap();
        let advance = |era, index| open(dir.path()).advance(LogPosition::new(era, index)).unwrap();
        assert_eq!(advance(0, 9), LogPosition::new(0, 9));
        assert_eq!(advance(0, 3), LogPosition::new(0, 9));
        assert_eq!(advance(1, 3), LogPosition::new(1, 3));
        assert_eq!(advance(0, 20), LogPosition::new(1, 3));
    }

    #[test]
    fn an_unreadable_file_is_an_error_until_it_can_be_read() {
        let dir = tempfile::TempDir::new().unwrap();
        let file = open(dir.path());
        std::fs::create_dir(dir.path().join(FILE)).unwrap();
        assert!(file.advance(LogPosition::new(0, 1)).is_err());
        std::fs::remove_dir(dir.path().join(FILE)).unwrap();
        assert!(file.advance(LogPosition::new(0, 1)).is_ok());
    }
}

//! Directory listings.

use std::ffi::OsString;
use std::io;
use std::os::unix::fs::DirEntryExt as _;
use std::path::{Path, PathBuf};

use super::disk::simulated;
use super::metadata::Metadata;

pub fn read_dir(dir: impl AsRef<Path>) -> io::Result<ReadDir> {
    let dir = dir.as_ref();
    Ok(ReadDir(match simulated()? {
        Some(host) => ReadDirBackend::Simulated(dir.to_owned(), host.disk().list(dir)?.into_iter()),
        None => ReadDirBackend::Real(std::fs::read_dir(dir)?),
    }))
}

/// As [`std::fs::ReadDir`].
#[derive(Debug)]
pub struct ReadDir(ReadDirBackend);

#[derive(Debug)]
enum ReadDirBackend {
    Real(std::fs::ReadDir),
    Simulated(PathBuf, std::vec::IntoIter<(OsString, Metadata)>),
}

impl Iterator for ReadDir {
    type Item = io::Result<DirEntry>;

    fn next(&mut self) -> Option<Self::Item> {
        let entry = match &mut self.0 {
            ReadDirBackend::Real(entries) => entries.next()?.map(DirEntryBackend::Real),
            ReadDirBackend::Simulated(dir, entries) => {
                let (name, metadata) = entries.next()?;
                Ok(DirEntryBackend::Simulated(Box::new((dir.join(name), metadata))))
            }
        };
        Some(entry.map(DirEntry))
    }
}

/// As [`std::fs::DirEntry`].
#[derive(Debug)]
pub struct DirEntry(DirEntryBackend);

#[derive(Debug)]
enum DirEntryBackend {
    Real(std::fs::DirEntry),
    Simulated(Box<(PathBuf, Metadata)>),
}

impl DirEntry {
    pub fn path(&self) -> PathBuf {
        match &self.0 {
            DirEntryBackend::Real(entry) => entry.path(),
            DirEntryBackend::Simulated(entry) => entry.0.clone(),
        }
    }

    pub fn file_name(&self) -> OsString {
        match &self.0 {
            DirEntryBackend::Real(entry) => entry.file_name(),
            DirEntryBackend::Simulated(entry) => entry.0.file_name().unwrap_or_default().to_owned(),
        }
    }

    pub fn ino(&self) -> u64 {
        match &self.0 {
            DirEntryBackend::Real(entry) => entry.ino(),
            DirEntryBackend::Simulated(entry) => entry.1.ino(),
        }
    }

    /// Does not follow a symbolic link.
    pub fn metadata(&self) -> io::Result<Metadata> {
        match &self.0 {
            DirEntryBackend::Real(entry) => entry.metadata().map(Metadata::from),
            DirEntryBackend::Simulated(entry) => Ok(entry.1),
        }
    }

    /// Does not follow a symbolic link, and needs no system call on most file systems.
    pub fn is_dir(&self) -> io::Result<bool> {
        match &self.0 {
            DirEntryBackend::Real(entry) => entry.file_type().map(|kind| kind.is_dir()),
            DirEntryBackend::Simulated(entry) => Ok(entry.1.is_dir()),
        }
    }
}

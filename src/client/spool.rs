//! Spools input that can only be read once (standard input, a pipe, a device, a file without a size), so that an upload
//! can be retried and its digest is known in advance.
//!
//! Small input stays in memory. Larger input goes into an unnamed temporary file, which disappears however the process
//! ends.

use std::fs::File;
use std::io::{self, Read, Write};

use bytes::Bytes;

use super::error::ClientError;
use ringmaster_platform::hashing::Hasher;
use ringmaster_types::Sha256;

const IN_MEMORY: usize = 1 << 20;
/// Spooling leaves 5% of the disk free, up to this many bytes.
const MOST_LEFT_FREE: u64 = 1 << 30;

pub(super) enum Kept {
    InMemory(Bytes),
    OnDisk(File),
}

/// A complete, rereadable copy of the input.
pub(super) struct Spool {
    pub(super) kept: Kept,
    pub(super) length: u64,
    pub(super) digest: Sha256,
}

impl Spool {
    /// Reads to the end. Blocks.
    ///
    /// # Errors
    /// If the input cannot be read or spooled.
    pub(super) fn fill(name: &str, mut from: impl Read) -> Result<Self, ClientError> {
        let mut hash = Hasher::new();
        let (mut file, mut length) = (None, 0);
        loop {
            let mut piece = Vec::with_capacity(IN_MEMORY);
            let read = (&mut from).take(IN_MEMORY as u64).read_to_end(&mut piece);
            read.map_err(|error| ClientError::local(format_args!("cannot read {name}"), &error))?;
            hash.update(&piece);
            length += piece.len() as u64;
            let ended = piece.len() < IN_MEMORY;
            let kept = if ended && file.is_none() {
                Kept::InMemory(piece.into())
            } else {
                Kept::OnDisk(put_aside(file.take(), &piece).map_err(|error| cannot_keep(name, &error))?)
            };
            match kept {
                kept if ended => return Ok(Self { kept, length, digest: hash.finish() }),
                Kept::OnDisk(kept) => file = Some(kept),
                Kept::InMemory(_) => {}
            }
        }
    }
}

/// Appends to `file`, creating it on the first call.
fn put_aside(file: Option<File>, bytes: &[u8]) -> io::Result<File> {
    let mut file = file.map_or_else(tempfile::tempfile, Ok)?;
    let disk = rustix::fs::fstatvfs(&file)?;
    let left_free = (disk.f_blocks.saturating_mul(disk.f_frsize) / 20).min(MOST_LEFT_FREE);
    if disk.f_bavail.saturating_mul(disk.f_frsize) < left_free.saturating_add(bytes.len() as u64) {
        return Err(io::Error::new(io::ErrorKind::StorageFull, "there is not enough free space"));
    }
    file.write_all(bytes)?;
    Ok(file)
}

fn cannot_keep(name: &str, error: &io::Error) -> ClientError {
    let place = std::env::temp_dir();
    let what = format!("cannot buffer {name} in {} for the upload", place.display());
    if error.kind() == io::ErrorKind::StorageFull {
        let told = format!("{error}; set TMPDIR to a directory with more free space");
        return ClientError::local(what, &io::Error::new(error.kind(), told));
    }
    ClientError::local(what, error)
}

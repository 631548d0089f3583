//! Spools input that can only be read once (standard input, a pipe, a device, a file without a size), so that an upload
//! can be retried and its digest is known in advance.
//!
//! Small input stays in memory. Larger input goes into an unnamed temporary file, which disappears however the process
//! ends.

use std::fs::File;
use std::io::{self, Read, Write};

use bytes::Bytes;

use super::error::ClientError;
use ringmaster_platform::hashing::Sha256Hasher;
use ringmaster_types::Sha256;

const MAX_MEMORY_BYTES: usize = 1 << 20;
/// Spooling leaves 5% of the disk free, up to this many bytes.
const MAX_DISK_RESERVE: u64 = 1 << 30;

pub(super) enum SpoolStorage {
    InMemory(Bytes),
    OnDisk(File),
}

/// A complete, rereadable copy of the input.
pub(super) struct Spool {
    pub(super) storage: SpoolStorage,
    pub(super) length: u64,
    pub(super) digest: Sha256,
}

impl Spool {
    /// Reads to the end. Blocks.
    ///
    /// # Errors
    /// If the input cannot be read or spooled.
    pub(super) fn fill(name: &str, mut from: impl Read) -> Result<Self, ClientError> {
        let mut hash = Sha256Hasher::new();
        let (mut file, mut length) = (None, 0);
        loop {
            let mut chunk = Vec::with_capacity(MAX_MEMORY_BYTES);
            let read = (&mut from).take(MAX_MEMORY_BYTES as u64).read_to_end(&mut chunk);
            read.map_err(|error| ClientError::local(format_args!("cannot read {name}"), &error))?;
            hash.update(&chunk);
            length += chunk.len() as u64;
            let ended = chunk.len() < MAX_MEMORY_BYTES;
            let storage = if ended && file.is_none() {
                SpoolStorage::InMemory(chunk.into())
            } else {
                SpoolStorage::OnDisk(
                    append_to_temp_file(file.take(), &chunk).map_err(|error| spool_error(name, &error))?,
                )
            };
            match storage {
                storage if ended => return Ok(Self { storage, length, digest: hash.finish() }),
                SpoolStorage::OnDisk(storage) => file = Some(storage),
                SpoolStorage::InMemory(_) => {}
            }
        }
    }
}

/// Appends to `file`, creating it on the first call.
fn append_to_temp_file(file: Option<File>, bytes: &[u8]) -> io::Result<File> {
    let mut file = file.map_or_else(tempfile::tempfile, Ok)?;
    let disk = rustix::fs::fstatvfs(&file)?;
    let reserve = (disk.f_blocks.saturating_mul(disk.f_frsize) / 20).min(MAX_DISK_RESERVE);
    if disk.f_bavail.saturating_mul(disk.f_frsize) < reserve.saturating_add(bytes.len() as u64) {
        return Err(io::Error::new(io::ErrorKind::StorageFull, "there is not enough free space"));
    }
    file.write_all(bytes)?;
    Ok(file)
}

fn spool_error(name: &str, error: &io::Error) -> ClientError {
    let temp_dir = std::env::temp_dir();
    let context = format!("cannot buffer {name} in {} for the upload", temp_dir.display());
    if error.kind() == io::ErrorKind::StorageFull {
        let message = format!("{error}; set TMPDIR to a directory with more free space");
        return ClientError::local(context, &io::Error::new(error.kind(), message));
    }
    ClientError::local(context, error)
}

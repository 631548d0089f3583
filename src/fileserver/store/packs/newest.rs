//! `packs/newest`: a format byte, the highest segment number that was ever used, and its complement as a check.
//!
//! The number can also be derived from the segment files or the index, but a server may start without either, as during
//! an unfinished restore. If it then reused numbers, the restored segments would overwrite or override newer records.
//! The file matters only in that case, so a failure to read or write it is not fatal.

use std::io;
use std::path::Path;

use ringmaster_platform::fs;

const FILE: &str = "newest";
const FORMAT: u8 = 1;

/// 0 if the file is missing, damaged or of another format.
pub(super) fn read(packs: &Path) -> u32 {
    let bytes = fs::read(packs.join(FILE)).unwrap_or_default();
    let number = bytes.get(1..).and_then(<[u8]>::first_chunk::<4>).map_or(0, |number| u32::from_be_bytes(*number));
    if bytes.starts_with(&encode(number)) { number } else { 0 }
}

/// To be called before a record is written to `segment`.
pub(super) fn record(packs: &Path, segment: u32) {
    let path = packs.join(FILE);
    let write = || -> io::Result<()> {
        let file = fs::private().create(true).truncate(false).open(&path)?;
        let is_new = file.metadata()?.len() == 0;
        // In place, so that it needs no space on a full disk.
        file.write_all_at(&encode(segment), 0)?;
        file.sync_data()?;
        if is_new { fs::sync_folder(packs) } else { Ok(()) }
    };
    if let Err(error) = write() {
        tracing::warn!(file = %path.display(), %error, "cannot record the number of the newest pack segment");
    }
}

fn encode(number: u32) -> Vec<u8> {
    [&[FORMAT][..], &number.to_be_bytes(), &(!number).to_be_bytes()].concat()
}

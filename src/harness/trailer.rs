//! An independent implementation of the file format of large copies (`src/fileserver/store/trailer.rs`).

use std::fs;
use std::path::Path;

/// The length of the record, which ends the file.
pub const RECORD_LEN: usize = 96;

/// The blob in a file, or `None` if no trailer of the right length follows it.
pub fn blob_in(file: &[u8]) -> Option<&[u8]> {
    let record = file.last_chunk::<RECORD_LEN>().filter(|record| record.starts_with(b"RMsc"))?;
    let size = u64::from_be_bytes(*record[44..].first_chunk()?) as usize;
    let (blob, trailer) = file.split_at_checked(size)?;
    let chunks = size.div_ceil(64 << 10);
    (trailer.len() == (chunks + chunks.div_ceil(256)) * 4 + RECORD_LEN).then_some(blob)
}

pub fn read_blob(path: &Path) -> Vec<u8> {
    blob_in(&fs::read(path).expect("the file is there")).expect("it has a trailer").to_vec()
}

/// Removes the trailer from the file and returns it.
pub fn strip_trailer(path: &Path) -> Vec<u8> {
    let size = read_blob(path).len();
    let trailer = fs::read(path).expect("the file is there").split_off(size);
    fs::File::options().write(true).open(path).expect("writable").set_len(size as u64).expect("cut");
    trailer
}

pub fn flip_in_record(path: &Path, byte: usize) {
    let mut file = fs::read(path).expect("the file is there");
    file.last_chunk_mut::<RECORD_LEN>().expect("a record")[byte] ^= 1;
    fs::write(path, file).expect("written");
}

/// Moves the record and the checksums into a second file, as in formats 1 and 2.
pub fn move_to_sidecar(path: &Path) {
    let mut sidecar = strip_trailer(path);
    sidecar.rotate_right(RECORD_LEN);
    fs::write(path.with_extension("sum"), sidecar).expect("written");
}

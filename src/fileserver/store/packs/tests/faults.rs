//! Makes parts of a segment unreadable for scans, as a failing disk does.

use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Mutex;

use rustix::io::Errno;

static UNREADABLE: Mutex<Vec<(PathBuf, Range<u64>)>> = Mutex::new(Vec::new());

/// The bytes are readable again when this is dropped.
pub(super) struct Unreadable(PathBuf);

impl Unreadable {
    pub(super) fn new(path: &Path, bytes: Range<u64>) -> Self {
        UNREADABLE.lock().expect("no panic").push((path.to_owned(), bytes));
        Self(path.to_owned())
    }
}

impl Drop for Unreadable {
    fn drop(&mut self) {
        UNREADABLE.lock().expect("no panic").retain(|(path, _)| *path != self.0);
    }
}

pub(in super::super) fn check_read(path: &Path, read: Range<u64>) -> io::Result<()> {
    let is_hit = |(file, bad): &(PathBuf, Range<u64>)| file == path && read.start < bad.end && bad.start < read.end;
    if UNREADABLE.lock().expect("no panic").iter().any(is_hit) { Err(Errno::IO.into()) } else { Ok(()) }
}

//! The uncommitted changes of one file, and the edits that commit them. Each edit is sent in one patch request. While a
//! large file is still being written, an early upload sends its data to a draft, which is a private copy of the file in
//! the cluster.

use std::io;
use std::ops::Range;
use std::path::PathBuf;
use std::sync::Arc;

use bytes::Bytes;
use ringmaster_protocol::fs::{EditParams, MAX_PATCH_RANGES, PosixUpdate};
use tokio::time::Instant;

use crate::cache::MountCache;
use crate::early_upload::EarlyUpload;
use crate::ranges::{ByteRangeSet, indexes, overlap};
use crate::spool::WriteSpool;
use crate::uploader::{PATCH_BYTES, PatchUploader};

/// Bounds the memory for one file's ranges, and the patches of one commit.
const MAX_RANGES: usize = 16_384;

/// The first edit, and further ones that may follow it in any order.
pub(crate) type CommitEdits = (EditParams, Vec<EditParams>);

#[derive(Clone, Copy)]
pub(crate) enum FileDataChange<'a> {
    Write(u64, &'a [u8]),
    Append(&'a [u8]),
    Truncate(u64),
    /// `fallocate`: zeroes a range, which may be empty, and sets a minimum size.
    Allocate {
        zero: &'a Range<u64>,
        extend: u64,
    },
}

/// A file's uncommitted changes. They apply in the field order of [`EditParams`], to the version that is current at the
/// commit.
pub(crate) struct DirtyData {
    cache: Arc<MountCache>,
    /// The smallest size that the file was truncated to.
    pub truncate: Option<u64>,
    holes: ByteRangeSet,
    written: ByteRangeSet,
    extend: u64,
    appended: u64,
    /// Either the written bytes at their offsets, or the appended bytes from offset 0.
    spool: WriteSpool,
    /// Bytes counted against the cache.
    charged: u64,
    early: Option<EarlyUpload>,
    pub set: PosixUpdate,
    pub writer: u64,
    pub since: Instant,
}

impl DirtyData {
    pub(crate) fn new(cache: Arc<MountCache>) -> Self {
        Self {
            cache,
            truncate: None,
            holes: ByteRangeSet::default(),
            written: ByteRangeSet::default(),
            extend: 0,
            appended: 0,
            spool: WriteSpool::default(),
            charged: 0,
            early: None,
            set: PosixUpdate::default(),
            writer: 0,
            since: Instant::now(),
        }
    }

    /// The size of the file, given the size of the committed version.
    pub(crate) fn size(&self, base: u64) -> u64 {
        self.truncate.unwrap_or(base).max(self.extend) + self.appended
    }

    /// Whether the change can join this commit. Appended bytes get their offsets only at the commit, so only further
    /// appends may follow them.
    pub(crate) fn can_add(&self, change: FileDataChange<'_>) -> bool {
        let ranges = self.written.count() + self.holes.count();
        let fits = |data: &[u8]| self.charged == 0 || self.cache.dirty_bytes() + data.len() as u64 <= self.cache.limit;
        match change {
            FileDataChange::Append(data) => {
                ranges == 0 && self.appended + data.len() as u64 <= PATCH_BYTES && fits(data)
            }
            FileDataChange::Write(_, data) if !fits(data) => false,
            _ => self.appended == 0 && ranges < MAX_RANGES,
        }
    }

    pub(crate) fn apply(&mut self, change: FileDataChange<'_>) -> io::Result<()> {
        match change {
            FileDataChange::Write(offset, data) => {
                let (range, before) = (offset..offset + data.len() as u64, self.written.bytes());
                self.early.iter_mut().for_each(|early| early.sent.remove(&range));
                self.spool.write(&self.cache, offset, data)?;
                self.extend = self.extend.max(range.end);
                self.holes.remove(&range);
                self.written.insert(range);
                self.charge(self.written.bytes() - before);
            }
            FileDataChange::Append(data) => {
                self.spool.write(&self.cache, self.appended, data)?;
                self.appended += data.len() as u64;
                self.charge(data.len() as u64);
            }
            FileDataChange::Truncate(size) => {
                (self.truncate, self.extend) = (Some(size.min(self.truncate.unwrap_or(size))), size);
                self.early.take_if(|early| size < early.end);
                self.written.remove(&(size..u64::MAX));
                self.holes.remove(&(size..u64::MAX));
            }
            FileDataChange::Allocate { zero, extend } => {
                self.extend = self.extend.max(extend);
                self.early.iter_mut().for_each(|early| early.sent.remove(zero));
                self.written.remove(zero);
                self.holes.insert(zero.clone());
            }
        }
        Ok(())
    }

    /// Starts or continues the early upload if the written byte at `offset` belongs to a run that is too long for one
    /// patch.
    pub(crate) fn upload_early(&mut self, uploader: &PatchUploader, file_id: u64, offset: u64) {
        let Some(run) = self.written.overlapping(&(offset..offset + 1)).next() else { return };
        // Do not upload early after a truncation to a nonzero size. The commit would apply that truncation to the
        // draft, and cut off data that was already uploaded.
        if run.end - run.start <= PATCH_BYTES || self.truncate.is_some_and(|size| size > 0) {
            return;
        }
        if self.early.is_none()
            && let Ok(spool) = self.spool.file(&self.cache).and_then(|spool| spool.as_file().try_clone())
        {
            self.early = Some(EarlyUpload::start(uploader.clone(), file_id, self.truncate.is_some(), spool));
        }
        self.early.iter_mut().for_each(|early| early.offer(&run));
    }

    pub(crate) const fn take_early(&mut self) -> Option<EarlyUpload> {
        self.early.take()
    }

    fn charge(&mut self, bytes: u64) {
        self.charged += bytes;
        self.cache.add_dirty(bytes);
    }

    /// Returns the prefix of `range` that has to be read from the committed version.
    pub(crate) fn needed(&self, range: Range<u64>) -> Range<u64> {
        let retained = overlap(&range, &(0..self.truncate.unwrap_or(u64::MAX)));
        if self.written.contains(&retained) { 0..0 } else { retained }
    }

    /// Returns the bytes of `range` with the uncommitted changes applied. `base` is the size of the committed version,
    /// and `committed` holds its bytes for the range that `needed` returned.
    pub(crate) fn overlay(&self, base: u64, range: &Range<u64>, committed: &[u8]) -> io::Result<Bytes> {
        let mut buffer = vec![0; indexes(range, range.start).end];
        buffer[..committed.len()].copy_from_slice(committed);
        for hole in self.holes.overlapping(range) {
            buffer[indexes(&overlap(&hole, range), range.start)].fill(0);
        }
        for part in self.written.overlapping(range).map(|written| overlap(&written, range)) {
            self.spool.read(part.start, &mut buffer[indexes(&part, range.start)])?;
        }
        let tail = self.size(base) - self.appended..self.size(base);
        let part = overlap(&tail, range);
        if !part.is_empty() {
            self.spool.read(part.start - tail.start, &mut buffer[indexes(&part, range.start)])?;
        }
        Ok(buffer.into())
    }

    /// The edits that turn the committed version, or the draft of an early upload, into the file.
    pub(crate) fn edits(&self, early: Option<&EarlyUpload>) -> CommitEdits {
        let mut written = self.written.clone();
        early.iter().flat_map(|early| early.sent.iter()).for_each(|sent| written.remove(&sent));
        let truncate = self.truncate.filter(|_| early.is_none_or(|early| !early.is_rewrite));
        let mut edit = EditParams { truncate, extend: self.extend, append: self.appended > 0, ..EditParams::default() };
        let mut edits = Vec::new();
        for (mut range, is_hole) in self.holes.iter().map(|it| (it, true)).chain(written.iter().map(|it| (it, false))) {
            while !range.is_empty() {
                let free = PATCH_BYTES - self.body_size(&edit);
                if free == 0 || edit.holes.len() + edit.writes.len() == MAX_PATCH_RANGES {
                    edits.push(std::mem::take(&mut edit));
                } else if is_hole {
                    edit.holes.push(std::mem::take(&mut range));
                } else {
                    edit.writes.push(range.start..range.end.min(range.start + free));
                    range.start += free;
                }
            }
        }
        edits.push(edit);
        (edits.remove(0), edits)
    }

    fn sources(&self, edit: &EditParams) -> impl Iterator<Item = Range<u64>> {
        edit.writes.iter().cloned().chain(edit.append.then_some(0..self.appended))
    }

    pub(crate) fn body_size(&self, edit: &EditParams) -> u64 {
        self.sources(edit).map(|range| range.end - range.start).sum()
    }

    pub(crate) fn body(&self, edit: &EditParams) -> io::Result<Bytes> {
        let (mut body, mut filled) = (vec![0; self.body_size(edit) as usize], 0);
        for range in self.sources(edit) {
            let length = (range.end - range.start) as usize;
            self.spool.read(range.start, &mut body[filled..filled + length])?;
            filled += length;
        }
        Ok(body.into())
    }

    /// Saves the data, if there is any, for manual recovery.
    pub(crate) fn save_for_recovery(mut self, file_id: u64, version: u64, unique: u64) -> io::Result<Option<PathBuf>> {
        let description = serde_json::json!({
            "file_id": file_id,
            "version": version,
            "truncate": self.truncate,
            "holes": self.holes.iter().collect::<Vec<_>>(),
            "writes": self.written.iter().collect::<Vec<_>>(),
            "extend": self.extend,
            "append": self.appended,
        });
        let name = format!("{file_id}-{unique:016x}");
        let spool = std::mem::take(&mut self.spool).into_file(&self.cache)?;
        spool.map(|spool| self.cache.save_for_recovery(spool, &name, &description.to_string())).transpose()
    }
}

impl Drop for DirtyData {
    fn drop(&mut self) {
        self.cache.remove_dirty(self.charged);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reads_and_edits_reflect_changes_in_order() -> io::Result<()> {
        let folder = tempfile::tempdir()?;
        let cache = Arc::new(MountCache::open(folder.path(), 1 << 30)?);
        let mut dirty = DirtyData::new(cache.clone());
        for change in [
            FileDataChange::Write(1, b"abcde"),
            FileDataChange::Truncate(4),
            FileDataChange::Allocate { zero: &(2..3), extend: 6 },
        ] {
            dirty.apply(change)?;
        }
        assert_eq!((dirty.size(10), dirty.needed(0..6)), (6, 0..4));
        assert_eq!(dirty.overlay(10, &(0..6), b"0123")?, b"0a\0c\0\0"[..]);
        assert_eq!(dirty.body(&dirty.edits(None).0)?, b"ac"[..]);
        assert!(!dirty.can_add(FileDataChange::Append(b"x")));

        dirty.apply(FileDataChange::Write(8, &vec![1; PATCH_BYTES as usize]))?;
        let (first, rest) = dirty.edits(None);
        assert_eq!((first.truncate, dirty.body_size(&first)), (Some(4), PATCH_BYTES));
        assert_eq!((rest.len(), rest[0].truncate, dirty.body_size(&rest[0])), (1, None, 2));
        drop(dirty);
        assert_eq!(cache.dirty_bytes(), 0);
        Ok(())
    }
}

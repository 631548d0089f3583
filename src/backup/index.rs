//! Presents an index file as a read-only store, in bounded memory.
//!
//! Opening reads the file once, verifies every checksum, and records the first key and offset of each block: about 100
//! bytes per 64 KiB of rows, or 50 MB for a hundred million files. Rows are then read by block, through a small cache.
//! Loading them into a database would rewrite the index and double its disk space, while `check` mostly reads
//! neighbouring rows.

use std::collections::VecDeque;
use std::io::BufReader;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::Context;
use parking_lot::Mutex;

use super::damaged;
use super::format::{
    BLOCK, BackupFrame, BackupFrameReader, BackupIndexHeader, TRAILER, read_block, read_head, read_trailer,
};
use ringmaster_domain::restored::{self, BackupExtentFilter, BackupRow};
use ringmaster_domain::rows::{Extent, FileVersion};
use ringmaster_domain::store::Row;
use ringmaster_domain::{AccessScope, ContentId, Fault, FileId, ReadStore, Sha256, Table};
use ringmaster_platform::fs::{self, File};

/// 16 MiB of blocks.
const CACHED_BLOCKS: usize = 256;

/// An open index with verified checksums.
pub struct BackupIndex {
    path: PathBuf,
    file: File,
    pub head: BackupIndexHeader,
    pub sha256: Sha256,
    pub rows: u64,
    /// The number of extents whose data belongs to the backup.
    pub extents: u64,
    blocks: Vec<BackupBlockLocation>,
    cache: Mutex<VecDeque<(usize, Arc<Vec<Row>>)>>,
}

struct BackupBlockLocation {
    table: Table,
    first: Box<[u8]>,
    /// The file offset of the block's frame.
    offset: u64,
    length: usize,
}

impl BackupIndex {
    /// # Errors
    /// If the file is unreadable or corrupt. The message names the file and says what to do.
    pub fn open(path: &Path) -> anyhow::Result<Self> {
        let file = fs::open_file(path).with_context(|| format!("cannot read {}", path.display()))?;
        let index = Self::read(path, file)?;
        if !ringmaster_legacy::has_old_rows(&index)? {
            return Ok(index);
        }
        let converted = super::legacy::convert(&index, &index.head).with_context(|| {
            format!("cannot convert {}, an intact index of release 279eb89, in the temporary folder", path.display())
        })?;
        // A restore identifies the backup by the digest of the stored file.
        Ok(Self { sha256: index.sha256, ..Self::read(path, converted.into())? })
    }

    fn read(path: &Path, file: File) -> anyhow::Result<Self> {
        let read = || -> Result<(BackupIndexHeader, Sha256, u64, u64, Vec<BackupBlockLocation>), String> {
            let mut frames = BackupFrameReader::open(BufReader::with_capacity(1 << 20, &file))?;
            let head = read_head(&frames.next()?)?;
            let (mut blocks, mut rows): (Vec<BackupBlockLocation>, u64) = (Vec::new(), 0);
            loop {
                let offset = frames.offset;
                let frame = frames.next()?;
                if frame.kind == TRAILER {
                    let trailer = read_trailer(&frame)?;
                    if trailer.rows != rows {
                        return Err("its row count does not match the recorded count".to_owned());
                    }
                    frames.end()?;
                    return Ok((head, trailer.sha256, rows, trailer.extents, blocks));
                }
                let (table, found) = block_of(&frame)?;
                rows += found.len() as u64;
                let length = frame.payload.len();
                let first = found.into_iter().next().map(|(key, _)| key.into_boxed_slice()).unwrap_or_default();
                blocks.push(BackupBlockLocation { table, first, offset, length });
            }
        };
        let (head, sha256, rows, extents, blocks) = read().map_err(|detail| damaged(path, detail))?;
        if !blocks.is_sorted_by_key(|block| (table_order(block.table), &block.first)) {
            return Err(damaged(path, "its rows are not in order"));
        }
        Ok(Self { path: path.to_owned(), file, head, sha256, rows, extents, blocks, cache: Mutex::default() })
    }

    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Calls `visit` for every row of a table, in order.
    ///
    /// # Errors
    /// If the index cannot be read, or `visit` fails.
    pub fn each(&self, table: Table, mut visit: impl FnMut(&[u8], &[u8]) -> anyhow::Result<()>) -> anyhow::Result<()> {
        for (position, _) in self.blocks.iter().enumerate().filter(|(_, block)| block.table == table) {
            for (key, value) in self.block(position)?.iter() {
                visit(key, value)?;
            }
        }
        Ok(())
    }

    /// Whether both indexes have the same rows, whenever they were taken.
    pub(super) fn has_rows_of(&self, other: &Self) -> anyhow::Result<bool> {
        if self.blocks.len() != other.blocks.len() {
            return Ok(false);
        }
        for (position, (own, theirs)) in self.blocks.iter().zip(&other.blocks).enumerate() {
            if own.table != theirs.table || self.block(position)? != other.block(position)? {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Calls `visit` for every extent, with its content's id.
    ///
    /// # Errors
    /// As [`Self::each`].
    pub fn each_extent(&self, mut visit: impl FnMut(ContentId, Extent) -> anyhow::Result<()>) -> anyhow::Result<()> {
        let mut backed_up = BackupExtentFilter::default();
        for table in [Table::Contents, Table::Extents] {
            self.each(table, |key, value| match backed_up.extent(self, table, key, value)? {
                Some((content_id, extent)) => visit(content_id, extent),
                None => Ok(()),
            })?;
        }
        Ok(())
    }

    /// Calls `visit` for every version of a file, current and old, that has a content. Delete markers have none.
    ///
    /// # Errors
    /// As [`Self::each`].
    pub fn each_version(
        &self,
        mut visit: impl FnMut(FileId, &FileVersion, bool) -> anyhow::Result<()>,
    ) -> anyhow::Result<()> {
        for table in [Table::Entries, Table::Versions] {
            self.each(table, |key, value| match restored::decode_row(table, key, value)? {
                BackupRow::Entry(entry) => match entry.file().filter(|file| !file.current.marker) {
                    Some(file) => visit(entry.file_id, &file.current, true),
                    None => Ok(()),
                },
                BackupRow::Version(file, old) if !old.file.marker => visit(file, &old.file, false),
                _ => Ok(()),
            })?;
        }
        Ok(())
    }

    fn block(&self, position: usize) -> Result<Arc<Vec<Row>>, Fault> {
        let mut cache = self.cache.lock();
        if let Some(at) = cache.iter().position(|(known, _)| *known == position) {
            let found = cache.remove(at).expect("it was found there");
            cache.push_front(found.clone());
            return Ok(found.1);
        }
        let block = &self.blocks[position];
        // The block was verified when the index was opened. Later corruption is left to the parser and the caller's
        // checks.
        let mut bytes = vec![0; block.length];
        let read = self.file.read_exact_at(&mut bytes, block.offset + 5);
        read.map_err(|error| Fault(format!("cannot read {}: {error}", self.path.display())))?;
        let (_, rows) = read_block(&bytes).map_err(|detail| Fault(format!("{}: {detail}", self.path.display())))?;
        let rows = Arc::new(rows);
        cache.push_front((position, rows.clone()));
        cache.truncate(CACHED_BLOCKS);
        Ok(rows)
    }

    /// The only block that can contain `key`.
    fn block_for(&self, table: Table, key: &[u8]) -> Option<usize> {
        let after = self
            .blocks
            .partition_point(|block| (table_order(block.table), &block.first[..]) <= (table_order(table), key));
        let at = after.checked_sub(1)?;
        (self.blocks[at].table == table).then_some(at)
    }
}

fn block_of(frame: &BackupFrame) -> Result<(Table, Vec<Row>), String> {
    if frame.kind != BLOCK {
        return Err("it has a block of an unknown type: use a newer release".to_owned());
    }
    let (table, rows) = read_block(&frame.payload)?;
    if rows.is_sorted_by(|a, b| a.0 < b.0) { Ok((table, rows)) } else { Err("its rows are not in order".to_owned()) }
}

/// The position of a table in an index's order.
fn table_order(table: Table) -> usize {
    Table::KNOWN.iter().position(|known| *known == table).unwrap_or(usize::MAX)
}

impl ReadStore for BackupIndex {
    fn get(&self, table: Table, key: &[u8]) -> Result<Option<Vec<u8>>, Fault> {
        let Some(at) = self.block_for(table, key) else { return Ok(None) };
        let rows = self.block(at)?;
        Ok(rows.binary_search_by(|(known, _)| known[..].cmp(key)).ok().map(|found| rows[found].1.clone()))
    }

    fn scan(&self, table: Table, from: &[u8], to: Option<&[u8]>, limit: usize) -> Result<Vec<Row>, Fault> {
        let first = self.blocks.partition_point(|block| table_order(block.table) < table_order(table));
        let mut at = self.block_for(table, from).unwrap_or(first);
        let mut found = Vec::new();
        while self.blocks.get(at).is_some_and(|block| block.table == table) {
            for (key, value) in self.block(at)?.iter().filter(|(key, _)| &key[..] >= from) {
                if found.len() == limit || to.is_some_and(|to| &key[..] >= to) {
                    return Ok(found);
                }
                found.push((key.clone(), value.clone()));
            }
            at += 1;
        }
        Ok(found)
    }

    fn scope(&self) -> Option<&AccessScope> {
        None
    }
}

//! The format of an index: a stream that can be written without knowing its length and read without loading all of it.
//!
//! ```text
//! magic 8 | frame … | end of the file
//! frame     length 4 | kind 1 | payload | CRC32C of kind and payload, 4
//! kind 1    the header, JSON; the first frame
//! kind 2    a block: length of the table's name 1 | name | rows, each key length 4, key, value length 4, value
//! kind 3    the trailer: rows 8 | extents 8 | SHA-256 of all bytes before this frame, 32; the last frame
//! ```
//!
//! Integers are big-endian. Blocks are sorted by table and key, and each holds rows of one table, so that a reader can
//! locate a row by its block. The CRC identifies a corrupt block. The SHA-256 identifies the index during a restore,
//! and also detects missing or duplicated blocks.

use std::io::{ErrorKind, Read};

use serde::{Deserialize, Serialize};

use ringmaster_domain::restored::BackupExtentFilter;
use ringmaster_domain::store::Row;
use ringmaster_domain::{Fault, ReadStore, Schema, Sha256, Table};
use ringmaster_platform::hashing::Sha256Hasher;

pub(super) const MAGIC: &[u8; 8] = b"RMindex1";
pub(super) const HEAD: u8 = 1;
pub(super) const BLOCK: u8 = 2;
pub(super) const TRAILER: u8 = 3;
/// The format version that this release writes, and the only one that it reads.
const FORMAT: u32 = 1;
/// A block is closed once it reaches this size.
const BLOCK_BYTES: usize = 64 * 1024;
/// The longest frame that a reader accepts: a full block plus a row of the maximum size.
const MAX_FRAME_BYTES: usize = 4 << 20;
/// Rows that are read from the store at once.
const SCAN_PAGE_ROWS: usize = 256;

/// Identifies the cluster and the state that an index captures.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupIndexHeader {
    pub format: u32,
    pub cluster_id: String,
    pub cluster_name: String,
    /// The last log entry that the index includes.
    pub applied_index: u64,
    pub schema_version: u64,
    /// Unix milliseconds by the node's wall clock; for display only.
    pub taken_at_wall_ms: u64,
    /// The release that wrote the index.
    pub release: String,
}

impl BackupIndexHeader {
    pub fn new(
        cluster_id: String,
        cluster_name: String,
        applied_index: u64,
        schema_version: u64,
        wall_ms: u64,
    ) -> Self {
        let release = env!("CARGO_PKG_VERSION").to_owned();
        Self {
            format: FORMAT,
            cluster_id,
            cluster_name,
            applied_index,
            schema_version,
            taken_at_wall_ms: wall_ms,
            release,
        }
    }
}

/// The totals and digest at the end of an index.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct BackupIndexTrailer {
    pub(super) rows: u64,
    pub(super) extents: u64,
    pub(super) sha256: Sha256,
}

/// Streams the index of `store` to `sink`. Raft metadata (keys of `Meta` that start with `raft.`) is omitted, because
/// it describes one node's log.
///
/// # Errors
/// If the storage or the sink fails.
pub fn write_index(
    store: &dyn ReadStore,
    head: &BackupIndexHeader,
    sink: &mut dyn FnMut(Vec<u8>) -> Result<(), Fault>,
) -> Result<(), Fault> {
    let mut writer = BackupIndexWriter {
        sink,
        hash: Sha256Hasher::new(),
        rows: 0,
        extents: 0,
        backed_up: BackupExtentFilter::default(),
    };
    writer.put(MAGIC.to_vec())?;
    writer.frame(HEAD, &serde_json::to_vec(head).map_err(|error| Fault(error.to_string()))?)?;
    for table in Table::KNOWN {
        writer.table(store, table)?;
    }
    let sha256 = writer.hash.clone().finish().0;
    let trailer = [&writer.rows.to_be_bytes()[..], &writer.extents.to_be_bytes(), &sha256].concat();
    writer.frame(TRAILER, &trailer)
}

struct BackupIndexWriter<'a> {
    sink: &'a mut dyn FnMut(Vec<u8>) -> Result<(), Fault>,
    hash: Sha256Hasher,
    rows: u64,
    extents: u64,
    backed_up: BackupExtentFilter,
}

impl BackupIndexWriter<'_> {
    fn put(&mut self, bytes: Vec<u8>) -> Result<(), Fault> {
        self.hash.update(&bytes);
        (self.sink)(bytes)
    }

    fn frame(&mut self, kind: u8, payload: &[u8]) -> Result<(), Fault> {
        let mut bytes = Vec::with_capacity(payload.len() + 9);
        bytes.extend(length(payload));
        bytes.push(kind);
        bytes.extend_from_slice(payload);
        bytes.extend(crc32c::crc32c(&bytes[4..]).to_be_bytes());
        self.put(bytes)
    }

    fn table(&mut self, store: &dyn ReadStore, table: Table) -> Result<(), Fault> {
        let name = table.name().as_bytes();
        let mut prefix = vec![u8::try_from(name.len()).expect("a table's name is short")];
        prefix.extend_from_slice(name);
        let (mut block, mut from) = (prefix.clone(), Vec::new());
        loop {
            let page = store.scan(table, &from, None, SCAN_PAGE_ROWS)?;
            for (key, value) in &page {
                if table == Table::Meta && key.starts_with(b"raft.") {
                    continue;
                }
                self.rows += 1;
                if self.backed_up.extent(store, table, key, value)?.is_some() {
                    self.extents += 1;
                }
                for part in [key, value] {
                    block.extend(length(part));
                    block.extend_from_slice(part);
                }
                if block.len() >= BLOCK_BYTES {
                    self.frame(BLOCK, &block)?;
                    block.truncate(prefix.len());
                }
            }
            match page.last() {
                Some((last, _)) if page.len() == SCAN_PAGE_ROWS => from = [&last[..], &[0]].concat(),
                _ => break,
            }
        }
        if block.len() > prefix.len() { self.frame(BLOCK, &block) } else { Ok(()) }
    }
}

fn length(bytes: &[u8]) -> [u8; 4] {
    u32::try_from(bytes.len()).expect("rows are far shorter than 4 GiB").to_be_bytes()
}

/// Reads frames sequentially and hashes the bytes read.
pub(super) struct BackupFrameReader<R> {
    from: R,
    hash: Sha256Hasher,
    /// Where the next frame begins.
    pub(super) offset: u64,
}

/// A frame with a valid CRC.
pub(super) struct BackupFrame {
    pub(super) kind: u8,
    pub(super) payload: Vec<u8>,
    /// The digest of all bytes before this frame.
    pub(super) sha256_before: Sha256,
}

impl<R: Read> BackupFrameReader<R> {
    /// # Errors
    /// A description, if the input is not an index.
    pub(super) fn open(mut from: R) -> Result<Self, String> {
        let mut magic = [0; 8];
        fill(&mut from, &mut magic)?;
        if magic != *MAGIC {
            return Err("it does not start with the signature of an index".to_owned());
        }
        let mut hash = Sha256Hasher::new();
        hash.update(magic);
        Ok(Self { from, hash, offset: magic.len() as u64 })
    }

    /// # Errors
    /// A description, if the frame is truncated or corrupt.
    pub(super) fn next(&mut self) -> Result<BackupFrame, String> {
        let sha256_before = self.hash.clone().finish();
        let (mut size, at) = ([0; 4], self.offset);
        fill(&mut self.from, &mut size)?;
        let size = u32::from_be_bytes(size) as usize;
        if size > MAX_FRAME_BYTES {
            return Err(format!("its block at byte {at} has an invalid length"));
        }
        let mut bytes = vec![0; size + 5];
        fill(&mut self.from, &mut bytes)?;
        let crc = bytes.split_off(size + 1);
        if crc32c::crc32c(&bytes).to_be_bytes() != crc[..] {
            return Err(format!("the checksum of its block at byte {at} does not match"));
        }
        self.hash.update((size as u32).to_be_bytes());
        self.hash.update(&bytes);
        self.hash.update(&crc);
        self.offset += size as u64 + 9;
        let payload = bytes.split_off(1);
        Ok(BackupFrame { kind: bytes[0], payload, sha256_before })
    }

    /// # Errors
    /// If there is trailing data.
    pub(super) fn end(mut self) -> Result<(), String> {
        match self.from.read(&mut [0]) {
            Ok(0) => Ok(()),
            Ok(_) => Err("it has trailing data".to_owned()),
            Err(error) => Err(error.to_string()),
        }
    }
}

fn fill(from: &mut impl Read, bytes: &mut [u8]) -> Result<(), String> {
    from.read_exact(bytes).map_err(|error| match error.kind() {
        ErrorKind::UnexpectedEof => "it is truncated".to_owned(),
        _ => format!("it cannot be read: {error}"),
    })
}

pub(super) fn read_head(frame: &BackupFrame) -> Result<BackupIndexHeader, String> {
    if frame.kind != HEAD {
        return Err("it has no header".to_owned());
    }
    let head: BackupIndexHeader =
        serde_json::from_slice(&frame.payload).map_err(|error| format!("its header is invalid: {error}"))?;
    if head.format != FORMAT {
        return Err(format!(
            "its format is {}, but this release reads format {FORMAT}: use a newer release",
            head.format
        ));
    }
    if head.schema_version > Schema::NEWEST.0 {
        // Unknown fields would be lost silently.
        return Err(format!(
            "its rows have schema {}, but this release supports only schema {}: use release {} or later",
            head.schema_version,
            Schema::NEWEST,
            head.release
        ));
    }
    Ok(head)
}

pub(super) fn read_trailer(frame: &BackupFrame) -> Result<BackupIndexTrailer, String> {
    let parts = frame.payload.split_first_chunk::<8>().and_then(|(rows, rest)| {
        let (extents, sha256) = rest.split_first_chunk::<8>()?;
        Some((u64::from_be_bytes(*rows), u64::from_be_bytes(*extents), Sha256(sha256.try_into().ok()?)))
    });
    let (rows, extents, sha256) = parts.ok_or("its trailer is invalid")?;
    if sha256 != frame.sha256_before {
        return Err("its SHA-256 does not match".to_owned());
    }
    Ok(BackupIndexTrailer { rows, extents, sha256 })
}

/// A block's table and rows.
pub(super) fn read_block(payload: &[u8]) -> Result<(Table, Vec<Row>), String> {
    let bad = || "a block of rows cannot be read".to_owned();
    let (size, rest) = payload.split_first().ok_or_else(bad)?;
    let (name, mut rest) = rest.split_at_checked(usize::from(*size)).ok_or_else(bad)?;
    let name = String::from_utf8_lossy(name);
    let table = Table::named(&name)
        .ok_or_else(|| format!("it has a table {name:?} that this release does not support: use a newer release"))?;
    let mut rows = Vec::new();
    while !rest.is_empty() {
        let (key, after) = part(rest).ok_or_else(bad)?;
        let (value, after) = part(after).ok_or_else(bad)?;
        rows.push((key.to_vec(), value.to_vec()));
        rest = after;
    }
    Ok((table, rows))
}

fn part(bytes: &[u8]) -> Option<(&[u8], &[u8])> {
    let (size, rest) = bytes.split_first_chunk::<4>()?;
    rest.split_at_checked(u32::from_be_bytes(*size) as usize)
}

//! Pack segment files: `packs/SALT/00000001` and so on. They are append-only. A new record format needs a new naming
//! scheme, because a store with unknown file names refuses to open.

use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

use super::super::{BlobStoreError, CopyRecord, SyncFence, disk};
use super::record::{HEADER_BYTES, PackRecordHeader, PackRecordKind, PackSalt, SegmentPosition};
use ringmaster_platform::fs::{self, DirEntry, File};
use ringmaster_types::injected_bug::{InjectedBug, is_injected};
use ringmaster_types::simulation::tuned;

/// Zeros are written in pieces of this size. Linux caches a single write in one folio (a group of pages) and walks the
/// whole folio for each record and each sync, so larger pieces would slow those down.
static ZEROS: [u8; 16 * 1024] = [0; _];
/// The unit that a disk reads, and so the amount lost to one read error.
const SECTOR_BYTES: usize = 4096;
/// The buffer size for scanning a segment; larger than any record.
const SCAN_WINDOW_BYTES: u64 = 4 * 1024 * 1024;

/// The increment by which a segment grows.
pub(super) fn step_bytes() -> u64 {
    tuned("pack step bytes", 512 * 1024, 512..=16_384)
}

/// The size at which a new segment is started.
pub(super) fn segment_bytes() -> u64 {
    tuned("pack segment bytes", 32 * 1024 * 1024, 512..=32_768)
}

/// File system metadata of a segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct SegmentFileState {
    pub(super) length: u64,
    /// Changes when the file is written to or replaced. Never 0.
    pub(super) stamp: u64,
}

/// The anomalies that [`SegmentFiles::scan_records`] found.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct SegmentScanResult {
    /// The file is missing, or the disk could not read all of it.
    pub(super) has_read_errors: bool,
    /// There are bytes other than zeros outside of records.
    pub(super) has_stray_bytes: bool,
}

#[derive(Debug)]
pub(super) struct SegmentFiles {
    dir: PathBuf,
    pub(super) salt: PackSalt,
    fence: SyncFence,
}

impl SegmentFiles {
    /// Opens the segment folder in `packs`, creating it if needed.
    pub(super) fn open(packs: &Path, new_salt: PackSalt, fence: SyncFence) -> Result<Self, BlobStoreError> {
        let mut found = Self::all_in(packs)?;
        if found.len() > 1 {
            let used: Vec<bool> =
                found.iter().map(|folder| Ok(!folder.numbers()?.is_empty())).collect::<Result<_, BlobStoreError>>()?;
            if used.iter().filter(|is_used| **is_used).count() > 1 {
                let error = io::Error::other(
                    "it has several segment folders, and only one can be used: move the others and `index` aside",
                );
                return Err(disk::failed("cannot use", packs)(error));
            }
            found.swap(0, used.iter().position(|is_used| *is_used).unwrap_or(0));
        }
        if let Some(segments) = found.into_iter().next() {
            return Ok(Self { fence, ..segments });
        }
        let dir = packs.join(hex::encode(new_salt));
        fs::create_dir_all(&dir).map_err(disk::failed("cannot create the directory", &dir))?;
        Ok(Self { dir, salt: new_salt, fence })
    }

    /// The folders of segments in `packs`. A store has one.
    pub(super) fn all_in(packs: &Path) -> Result<Vec<Self>, BlobStoreError> {
        let of = |entry: &DirEntry| {
            Some(Self {
                dir: entry.path(),
                salt: parse_salt(entry.file_name().to_str()?)?,
                fence: SyncFence::default(),
            })
        };
        Ok(super::super::recovery::files_of(packs)?.iter().filter_map(of).collect())
    }

    /// The folder `packs`.
    pub(super) fn packs(&self) -> &Path {
        fs::folder_of(&self.dir)
    }

    /// `None` if the file is missing or the disk cannot read its metadata.
    pub(super) fn state(&self, segment: u32) -> Result<Option<SegmentFileState>, BlobStoreError> {
        let path = self.path(segment);
        match fs::metadata(&path) {
            Ok(file) => {
                let changed_ns = file.mtime().wrapping_mul(1_000_000_000).wrapping_add(file.mtime_nsec());
                let stamp = changed_ns.cast_unsigned() ^ file.len().rotate_left(36);
                Ok(Some(SegmentFileState { length: file.len(), stamp: stamp.max(1) }))
            }
            Err(error) if error.kind() == ErrorKind::NotFound || disk::is_damage(&error) => Ok(None),
            Err(error) => Err(disk::failed("cannot stat", &path)(error)),
        }
    }

    /// Fails unless the open `file` still has the segment's name. Records written to an unlinked file would be lost.
    pub(super) fn confirm(&self, file: &File, segment: u32) -> Result<(), BlobStoreError> {
        let path = self.path(segment);
        let is_named = fs::metadata(&path).and_then(|named| Ok(named.ino() == file.metadata()?.ino()));
        is_named
            .and_then(|is_named| if is_named { Ok(()) } else { Err(io::Error::other("the file was replaced")) })
            .map_err(|error| disk::failed("cannot write", &path)(error))
    }

    /// Fails if another disk is now mounted at this path: the folder is named after this store's own salt.
    pub(super) fn check_in_place(&self) -> Result<(), BlobStoreError> {
        fs::metadata(&self.dir).map(drop).map_err(disk::failed("cannot find", &self.dir))
    }

    /// Whether a valid record head can be read at `place`.
    pub(super) fn has_record_at(&self, place: SegmentPosition) -> bool {
        let mut head = [0; HEADER_BYTES];
        let read = |file: File| file.read_exact_at(&mut head, u64::from(place.offset)).is_ok();
        self.open_segment(place.segment).is_ok_and(|file| file.is_some_and(read))
            && PackRecordHeader::read(&self.salt, place, &head).is_some()
    }

    pub(super) fn path(&self, segment: u32) -> PathBuf {
        self.dir.join(format!("{segment:08x}"))
    }

    /// The numbers of all segment files, oldest first.
    pub(super) fn numbers(&self) -> Result<Vec<u32>, BlobStoreError> {
        let mut numbers = Vec::new();
        for entry in super::super::recovery::files_of(&self.dir)? {
            let name = entry.file_name();
            match name.to_str().and_then(parse_number) {
                Some(number) => numbers.push(number),
                None => {
                    let error =
                        io::Error::other("the segment format is not supported: start the release that wrote it");
                    return Err(disk::failed("cannot use", &entry.path())(error));
                }
            }
        }
        numbers.sort_unstable();
        Ok(numbers)
    }

    /// Finds the first segment modified within `seconds` of the latest modification, and returns its predecessor,
    /// because file times are persisted late.
    pub(super) fn first_recent_segment(&self, seconds: u64) -> Result<u32, BlobStoreError> {
        let numbers = self.numbers()?;
        // A segment with unreadable metadata counts as recent.
        let changed = |segment: &u32| fs::metadata(self.path(*segment)).map_or(i64::MAX, |file| file.mtime());
        let times: Vec<i64> = numbers.iter().map(changed).collect();
        let newest = times.iter().copied().filter(|at| *at < i64::MAX).max().unwrap_or(0);
        let is_recent = |at: &i64| *at >= newest.saturating_sub_unsigned(seconds);
        let first = times.iter().position(is_recent).unwrap_or(0).saturating_sub(1);
        Ok(numbers.get(first).copied().unwrap_or(0))
    }

    /// Creates an empty segment, and syncs its directory entry.
    pub(super) fn create(&self, segment: u32) -> Result<File, BlobStoreError> {
        let names = self.fence.open_dir(&self.dir)?;
        let path = self.path(segment);
        let file = fs::private().create_new(true).open(&path).map_err(disk::failed("cannot create", &path))?;
        names.sync()?;
        Ok(file)
    }

    /// Zero-fills a segment at least up to `through`, and returns its new length.
    pub(super) fn fill(&self, file: &File, segment: u32, from: u64, through: u64) -> Result<u64, BlobStoreError> {
        let end = through.max((from + step_bytes()).min(segment_bytes()));
        let fill = |at: u64| file.write_all_at(&ZEROS[..ZEROS.len().min((end - at) as usize)], at);
        (from..end)
            .step_by(ZEROS.len())
            .try_for_each(fill)
            .map_err(disk::failed("cannot write", &self.path(segment)))?;
        Ok(end)
    }

    /// Writes a record with a single write.
    pub(super) fn write(
        &self,
        file: &File,
        place: SegmentPosition,
        head: &PackRecordHeader,
        bytes: &[u8],
    ) -> Result<(), BlobStoreError> {
        let record = [&head.encode(&self.salt, place)[..], bytes].concat();
        file.write_all_at(&record, u64::from(place.offset))
            .map_err(|error| disk::failed("cannot write", &self.path(place.segment))(error))
    }

    #[track_caller]
    pub(super) fn sync(&self, file: &File, segment: u32) -> Result<(), BlobStoreError> {
        if is_injected(InjectedBug::NoPackSync) {
            return Ok(());
        }
        self.fence.sync_data(file, &self.path(segment))
    }

    /// `None` if the file is missing.
    pub(super) fn open_segment(&self, segment: u32) -> Result<Option<File>, BlobStoreError> {
        let path = self.path(segment);
        match File::open(&path) {
            Ok(file) => Ok(Some(file)),
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
            Err(error) => Err(disk::failed("cannot open", &path)(error)),
        }
    }

    /// `None` if the file is missing or the disk cannot read it.
    pub(super) fn open_if_readable(&self, segment: u32) -> Result<Option<File>, BlobStoreError> {
        match self.open_segment(segment) {
            Err(BlobStoreError::Io { doing, error }) if disk::is_damage(&error) => {
                tracing::error!(doing, %error, "a pack segment cannot be opened");
                Ok(None)
            }
            opened => opened,
        }
    }

    /// Unlinks a segment durably. If it reappeared after the index has forgotten it, its deleted copies would be
    /// recovered.
    pub(super) fn remove(&self, segment: u32) -> Result<(), BlobStoreError> {
        let names = self.fence.open_dir(&self.dir)?;
        disk::remove(&self.path(segment))?;
        names.sync()
    }

    /// Whether no new copy was stored after `place`. Two kinds of record are safe to ignore: the move of a copy that
    /// `is_known`, because it still exists at its old position, and a deletion, because a copy that reappears is
    /// deleted again.
    pub(super) fn has_no_new_copies_after(
        &self,
        place: SegmentPosition,
        is_known: impl Fn(&CopyRecord) -> bool,
    ) -> Result<bool, BlobStoreError> {
        let is_new = |head: &PackRecordHeader| match head.kind {
            PackRecordKind::Stored => true,
            PackRecordKind::Moved => !is_known(&head.copy),
            PackRecordKind::Deleted => false,
        };
        for segment in self.numbers()?.into_iter().filter(|segment| *segment >= place.segment) {
            let offset = if segment == place.segment { place.offset } else { 0 };
            let first = |_, head: PackRecordHeader, _: &[u8]| if is_new(&head) { Err(None) } else { Ok(()) };
            match self.scan_records::<Option<BlobStoreError>>(segment, offset, false, first) {
                Ok(_) => {}
                Err(None) => return Ok(false),
                Err(Some(error)) => return Err(error),
            }
        }
        Ok(true)
    }

    /// Calls `visit` with each record from `offset` on and its data. Damaged records and unreadable sectors are
    /// skipped. `from_disk` evicts each window from the page cache before and after reading it.
    pub(super) fn scan_records<E: From<BlobStoreError>>(
        &self,
        segment: u32,
        offset: u32,
        from_disk: bool,
        mut visit: impl FnMut(SegmentPosition, PackRecordHeader, &[u8]) -> Result<(), E>,
    ) -> Result<SegmentScanResult, E> {
        let (path, mut scan) = (self.path(segment), SegmentScanResult::default());
        let Some(file) = self.open_if_readable(segment)? else {
            return Ok(SegmentScanResult { has_read_errors: true, ..scan });
        };
        let length = file.metadata().map_err(disk::failed("cannot stat", &path))?.len();
        let (mut start, mut window) = (u64::from(offset), Vec::new());
        while start < length {
            window.resize(SCAN_WINDOW_BYTES.min(length - start) as usize, 0);
            let size = window.len() as u64;
            if from_disk {
                file.forget_cached(start, size);
            }
            let read = |bytes: &mut [u8], offset: u64| {
                #[cfg(test)]
                super::tests::faults::check_read(&path, offset..offset + bytes.len() as u64)?;
                file.read_exact_at(bytes, offset)
            };
            scan.has_read_errors |=
                !read_or_zeros(read, start, &mut window).map_err(disk::failed("cannot read", &path))?;
            if from_disk {
                file.forget_cached(start, size);
            }
            let is_last = start + size == length;
            let mut at = 0;
            while at + HEADER_BYTES <= window.len() {
                let place = SegmentPosition { segment, offset: (start + at as u64) as u32 };
                let found = PackRecordHeader::read(&self.salt, place, &window[at..]);
                match found.map(|head| (head, at as u64 + head.length())) {
                    Some((head, end)) if end <= size => {
                        visit(place, head, &window[at + HEADER_BYTES..end as usize])?;
                        at = end as usize;
                    }
                    // The next window holds the entire record.
                    Some((head, _)) if !is_last && head.length() <= SCAN_WINDOW_BYTES => break,
                    _ => {
                        scan.has_stray_bytes |= window[at] != 0;
                        at += 1;
                    }
                }
            }
            if is_last {
                scan.has_stray_bytes |= window[at..].iter().any(|byte| *byte != 0);
                break;
            }
            start += at as u64;
        }
        Ok(scan)
    }
}

/// Fills `bytes`, with zeros for the sectors that the disk cannot read. Returns whether all were read.
fn read_or_zeros(
    read: impl Fn(&mut [u8], u64) -> io::Result<()>,
    mut start: u64,
    mut bytes: &mut [u8],
) -> io::Result<bool> {
    match read(bytes, start) {
        Err(error) if disk::is_damage(&error) => {}
        read => return read.map(|()| true),
    }
    let mut is_complete = true;
    while !bytes.is_empty() {
        let (sector, rest) = bytes.split_at_mut(bytes.len().min(SECTOR_BYTES - start as usize % SECTOR_BYTES));
        match read(sector, start) {
            Ok(()) => {}
            Err(error) if disk::is_damage(&error) => {
                sector.fill(0);
                is_complete = false;
            }
            Err(error) => return Err(error),
        }
        start += sector.len() as u64;
        bytes = rest;
    }
    Ok(is_complete)
}

pub(super) fn parse_number(name: &str) -> Option<u32> {
    u32::from_str_radix(name, 16).ok().filter(|_| name.len() == 8)
}

pub(super) fn parse_salt(name: &str) -> Option<PackSalt> {
    hex::decode(name).ok()?.try_into().ok()
}

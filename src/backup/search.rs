//! Finds the bytes of lost extents in a backup folder, which may be partly damaged or belong to another cluster.
//!
//! Ids and indexes only suggest where to look. Bytes are accepted when they have been read and have the extent's
//! SHA-256.

use std::collections::{BTreeSet, HashMap, HashSet};
use std::io::{self, ErrorKind};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::atomic::Ordering;

use super::folder::BackupFolder;
use super::index::BackupIndex;
use super::verify::{BackupScanProgress, file_sha256};
use ringmaster_domain::restored::{BackupRow, decode_row};
use ringmaster_domain::{BlobId, ContentId, ExtentAt, Sha256, Table, query};
use ringmaster_platform::fs;
use ringmaster_platform::hashing::Sha256Hasher;

/// Bytes that are read at once.
const CHUNK_BYTES: u64 = 256 * 1024;

/// An extent to look for.
#[derive(Clone, Copy, Debug)]
pub struct WantedExtent {
    pub at: ExtentAt,
    pub blob_id: BlobId,
    pub size: u64,
    pub sha256: Sha256,
    /// The digest of its whole content, if that is known.
    pub content_sha256: Option<Sha256>,
}

/// Ranges of blob files, in the order of their bytes.
pub type BlobRanges = Vec<(PathBuf, Range<u64>)>;

/// The result of a search.
#[derive(Debug)]
pub struct ExtentMatches {
    /// One item for each wanted extent.
    pub found: Vec<Option<BlobRanges>>,
    /// Descriptions of the damaged blobs and indexes that were skipped.
    pub damage: BTreeSet<String>,
}

/// Searches by blob id, then through every index from the newest, and then, if an index is unusable or there is none,
/// through all blobs of a wanted size. Each step runs only while extents are missing.
///
/// # Errors
/// When the folder cannot be listed.
pub fn find_extents(
    folder: &BackupFolder,
    wanted: &[WantedExtent],
    progress: &BackupScanProgress,
) -> anyhow::Result<ExtentMatches> {
    let matches = ExtentMatches { found: vec![None; wanted.len()], damage: BTreeSet::new() };
    let mut search = BackupExtentSearch { folder, wanted, progress, matches, tried: HashSet::new() };
    for (position, extent) in wanted.iter().enumerate() {
        let blob = (extent.size > 0).then(|| (folder.blob_path(extent.blob_id), 0..extent.size));
        search.check(position, blob.into_iter().collect());
    }
    let indexes = folder.list()?;
    let mut has_unindexed_blobs = indexes.is_empty();
    for path in indexes.iter().rev() {
        if let Err(error) = search.in_index(path) {
            // Remove the advice from the message, because it applies to restores and not to this search.
            let cause = error.to_string().replace(&format!(": {}", super::DAMAGE_ADVICE), "");
            search.matches.damage.insert(cause);
            has_unindexed_blobs = true;
        }
    }
    if has_unindexed_blobs {
        search.in_blobs()?;
    }
    Ok(search.matches)
}

struct BackupExtentSearch<'a> {
    folder: &'a BackupFolder,
    wanted: &'a [WantedExtent],
    progress: &'a BackupScanProgress,
    matches: ExtentMatches,
    /// Candidates that failed, which older indexes would suggest again.
    tried: HashSet<(Sha256, BlobRanges)>,
}

impl BackupExtentSearch<'_> {
    /// The positions of the extents that are still missing, grouped by `key`.
    fn missing_by<K: Eq + std::hash::Hash>(&self, key: impl Fn(&WantedExtent) -> K) -> HashMap<K, Vec<usize>> {
        let mut groups: HashMap<K, Vec<usize>> = HashMap::new();
        for (position, extent) in self.wanted.iter().enumerate().filter(|(at, _)| self.matches.found[*at].is_none()) {
            groups.entry(key(extent)).or_default().push(position);
        }
        groups
    }

    fn check(&mut self, position: usize, ranges: BlobRanges) {
        let WantedExtent { size, sha256, .. } = self.wanted[position];
        let candidate = (sha256, ranges);
        if self.matches.found[position].is_some() || self.tried.contains(&candidate) {
            return;
        }
        let fault = match digest(&candidate.1) {
            Ok(found) if found == sha256 => {
                self.progress.files.fetch_add(1, Ordering::Relaxed);
                self.progress.bytes.fetch_add(size, Ordering::Relaxed);
                self.matches.found[position] = Some(candidate.1);
                return;
            }
            Ok(_) => "is damaged: it has the wrong SHA-256".to_owned(),
            Err(error) if error.kind() == ErrorKind::NotFound => return,
            Err(error) if error.kind() == ErrorKind::UnexpectedEof => "is damaged: it is too short".to_owned(),
            Err(error) => format!("cannot be read: {error}"),
        };
        let names: Vec<String> = candidate.1.iter().map(|(path, _)| path.display().to_string()).collect();
        self.matches.damage.insert(format!("{} {fault}", names.join(" or ")));
        self.tried.insert(candidate);
    }

    fn in_index(&mut self, path: &Path) -> anyhow::Result<()> {
        let mut by_digest = self.missing_by(|extent| extent.sha256);
        if by_digest.is_empty() {
            return Ok(());
        }
        let index = BackupIndex::open(path)?;
        index.each_extent(|_, extent| {
            if let Some(positions) = by_digest.get_mut(&extent.sha256) {
                positions.retain(|&position| {
                    self.check(position, vec![(self.folder.blob_path(extent.blob_id), 0..extent.size)]);
                    self.matches.found[position].is_none()
                });
            }
            Ok(())
        })?;
        // The backup may split the same content into different extents, so also search by content. Another cluster's
        // content is matched by its digest. A restored cluster may have new extents too, but keeps the content ids.
        let by_id = self.missing_by(|extent| extent.at.content_id);
        let by_content_digest = self.missing_by(|extent| extent.content_sha256);
        index.each(Table::Contents, |key, value| {
            let BackupRow::Content(id, content) = decode_row(Table::Contents, key, value)? else { return Ok(()) };
            let equal = content.sha256().and_then(|digest| by_content_digest.get(&Some(digest)));
            for &position in by_id.get(&id).into_iter().chain(equal).flatten() {
                if let Some(ranges) = self.ranges_for(&index, id, &self.wanted[position])? {
                    self.check(position, ranges);
                }
            }
            Ok(())
        })
    }

    /// The bytes of a backed-up content at the position of `wanted`, if it is that long.
    fn ranges_for(
        &self,
        index: &BackupIndex,
        id: ContentId,
        wanted: &WantedExtent,
    ) -> anyhow::Result<Option<BlobRanges>> {
        let (mut from, end) = (wanted.at.offset, wanted.at.offset.saturating_add(wanted.size));
        let mut ranges = Vec::new();
        while from < end {
            let Some(found) = query::extents(index, id, from, 1)?.into_iter().next() else { return Ok(None) };
            let to = end.min(found.offset.saturating_add(found.extent.size));
            if !(found.offset..to).contains(&from) {
                return Ok(None);
            }
            ranges.push((self.folder.blob_path(found.extent.blob_id), from - found.offset..to - found.offset));
            from = to;
        }
        Ok(Some(ranges))
    }

    fn in_blobs(&mut self) -> anyhow::Result<()> {
        let (sizes, mut by_digest) = (self.missing_by(|extent| extent.size), self.missing_by(|extent| extent.sha256));
        let folder = self.folder;
        folder.each_blob(|_, path, size| {
            if !by_digest.is_empty()
                && sizes.contains_key(&size)
                && let Ok((_, sha256)) = file_sha256(path)
            {
                for position in by_digest.remove(&sha256).unwrap_or_default() {
                    self.check(position, vec![(path.to_owned(), 0..size)]);
                }
            }
            Ok(())
        })
    }
}

fn digest(ranges: &BlobRanges) -> io::Result<Sha256> {
    let (mut hasher, mut buffer) = (Sha256Hasher::new(), Vec::new());
    for (path, range) in ranges {
        let file = fs::open_file(path)?;
        for offset in range.clone().step_by(CHUNK_BYTES as usize) {
            buffer.resize(CHUNK_BYTES.min(range.end - offset) as usize, 0);
            file.read_exact_at(&mut buffer, offset)?;
            hasher.update(&buffer);
        }
    }
    Ok(hasher.finish())
}

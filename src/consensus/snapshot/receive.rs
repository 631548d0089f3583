//! Receiving a snapshot, file by file.
//!
//! An interrupted transfer resumes if the same sender offers the same files again, even after a crash; any other offer
//! starts over. The state machine is not involved: Raft gets the finished directory, and installs or drops it.
//!
//! `incoming` holds the offer in `offer` and the files in `db`. A file has the suffix `.part` until it is complete and
//! synced. After a power failure, a file without the suffix is therefore complete, and a partial file is verified by
//! the checksum of the next chunk.

use std::io::{self, Read, Seek, SeekFrom, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use anyhow::{Context, bail, ensure};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use super::super::files;
use super::super::hooks::ConsensusRarePath;
use super::super::types::WireBytes;
use super::{DATABASE, INCOMING, SnapshotFiles, SnapshotStore, covered_index};
use ringmaster_platform::fs::{self, File};

/// A sanity limit, above the number of files in a database of a hundred million rows.
const MAX_FILES: usize = 100_000;

pub(super) const OFFER: &str = "offer";
pub(super) const PART: &str = ".part";

/// The name and files of a snapshot, sent at the start of a transfer.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct SnapshotOffer {
    pub name: String,
    pub files: Vec<SnapshotFileOffer>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct SnapshotFileOffer {
    pub name: String,
    pub size: u64,
}

/// A byte range of one snapshot file.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct SnapshotChunk {
    /// The snapshot's name.
    pub snapshot: String,
    /// The file's index in the offer.
    pub file: usize,
    pub offset: u64,
    pub data: WireBytes,
    /// CRC-32C of the file from its start to the end of this chunk.
    pub crc: u32,
}

/// Receives one snapshot at a time.
pub(crate) struct SnapshotReceiver {
    snapshots: Arc<SnapshotStore>,
    incoming: Mutex<Option<IncomingSnapshot>>,
    received: AtomicU64,
    resumed: AtomicU64,
}

/// The content of the file `offer`, in MessagePack.
#[derive(Serialize, Deserialize)]
struct StoredSnapshotOffer {
    from: u64,
    offer: SnapshotOffer,
}

struct IncomingSnapshot {
    from: u64,
    offer: SnapshotOffer,
    dir: PathBuf,
    progress: Vec<SnapshotFileProgress>,
    last_activity: Instant,
}

#[derive(Clone, Copy, Default)]
struct SnapshotFileProgress {
    received: u64,
    crc: u32,
    complete: bool,
}

impl SnapshotReceiver {
    /// Loads any transfer that the previous process left unfinished.
    pub(crate) fn new(snapshots: Arc<SnapshotStore>) -> Self {
        let dir = snapshots.root.join(INCOMING);
        let partial = IncomingSnapshot::resume(&dir);
        if partial.is_none()
            && let Err(error) = files::remove_dir(&dir)
        {
            tracing::warn!(%error, "cannot delete a partial snapshot: it remains on disk until the next one arrives");
        }
        Self { snapshots, incoming: Mutex::new(partial), received: AtomicU64::new(0), resumed: AtomicU64::new(0) }
    }

    /// Bytes that arrived since the start.
    pub(crate) fn received(&self) -> u64 {
        self.received.load(Ordering::Relaxed)
    }

    /// Bytes that were not sent again because a transfer resumed.
    pub(crate) fn resumed(&self) -> u64 {
        self.resumed.load(Ordering::Relaxed)
    }

    /// Starts or resumes a transfer. Returns how many bytes of each offered file are already stored.
    ///
    /// # Errors
    /// When the offer is invalid, or the disk fails.
    pub(crate) fn begin(&self, from: u64, offer: SnapshotOffer) -> anyhow::Result<Vec<u64>> {
        check(&offer)?;
        let mut slot = self.incoming.lock();
        let same = slot.take().filter(|incoming| incoming.from == from && incoming.offer == offer);
        let incoming = match same {
            Some(incoming) => IncomingSnapshot { last_activity: Instant::now(), ..incoming },
            None => IncomingSnapshot::begin(self.snapshots.root.join(INCOMING), from, offer)?,
        };
        let offsets: Vec<u64> = incoming.progress.iter().map(|file| file.received).collect();
        self.resumed.fetch_add(offsets.iter().sum(), Ordering::Relaxed);
        if offsets.iter().any(|bytes| *bytes > 0) {
            ConsensusRarePath::SnapshotResumed.reached();
        }
        *slot = Some(incoming);
        Ok(offsets)
    }

    /// Verifies and stores a chunk.
    ///
    /// # Errors
    /// When the chunk is out of order or damaged, or the disk fails.
    pub(crate) fn write(&self, from: u64, chunk: &SnapshotChunk) -> anyhow::Result<()> {
        let mut slot = self.incoming.lock();
        let incoming = expected(&mut slot, from, &chunk.snapshot)?;
        incoming.last_activity = Instant::now();
        let written = incoming.write(chunk);
        if written.is_ok() {
            self.received.fetch_add(chunk.data.0.len() as u64, Ordering::Relaxed);
        } else {
            // Sender and receiver may now disagree about the stored data, so the next offer starts over.
            discard(&mut slot);
        }
        written
    }

    /// Discards a transfer that has been inactive for `idle`, or whose entries this node has already applied.
    pub(crate) fn discard_stale(&self, idle: Duration, applied: Option<u64>) {
        let mut slot = self.incoming.lock();
        let old = slot.as_ref().is_some_and(|incoming| {
            let covers = covered_index(&incoming.offer.name);
            incoming.last_activity.elapsed() >= idle
                || covers.is_some_and(|index| applied.is_some_and(|at| at >= index))
        });
        if old {
            discard(&mut slot);
        }
    }

    /// Returns the complete, synced snapshot. Dropping it deletes its files, unless `SnapshotStore::adopt` has kept
    /// them.
    ///
    /// # Errors
    /// When something is missing.
    pub(crate) fn finish(&self, from: u64, name: &str) -> anyhow::Result<SnapshotFiles> {
        let mut slot = self.incoming.lock();
        let incoming = expected(&mut slot, from, name)?;
        for (offered, progress) in incoming.offer.files.iter().zip(&incoming.progress) {
            ensure!(progress.complete, "the snapshot file {} is incomplete", offered.name);
        }
        files::sync_dir(&incoming.dir.join(DATABASE))?;
        // Rename the folder, because the next offer may arrive before this snapshot is installed.
        let dir = self.snapshots.temporary_dir()?;
        fs::remove_dir(&dir)
            .and_then(|()| fs::rename(&incoming.dir, &dir))
            .with_context(|| format!("cannot rename {} to {}", incoming.dir.display(), dir.display()))?;
        *slot = None;
        let files = SnapshotFiles::received(dir, from);
        // The offer is needed only to resume the transfer.
        fs::remove_file(files.0.dir.join(OFFER)).context("cannot remove the snapshot offer")?;
        Ok(files)
    }
}

impl IncomingSnapshot {
    fn begin(dir: PathBuf, from: u64, offer: SnapshotOffer) -> anyhow::Result<Self> {
        // Delete the previous transfer first, to free its space.
        files::remove_dir(&dir)?;
        files::make_dir(&dir.join(DATABASE))?;
        let stored = StoredSnapshotOffer { from, offer };
        let bytes = rmp_serde::to_vec_named(&stored).context("cannot encode the snapshot offer")?;
        files::write_atomically(&dir.join(OFFER), |file| file.write_all(&bytes))?;
        let StoredSnapshotOffer { from, offer } = stored;
        let progress = vec![SnapshotFileProgress::default(); offer.files.len()];
        Ok(Self { from, offer, dir, progress, last_activity: Instant::now() })
    }

    /// Loads the transfer in `dir`, if it can be resumed.
    fn resume(dir: &Path) -> Option<Self> {
        let StoredSnapshotOffer { from, offer } = rmp_serde::from_slice(&fs::read(dir.join(OFFER)).ok()?).ok()?;
        check(&offer).ok()?;
        let database = dir.join(DATABASE);
        let mut progress = Vec::new();
        for file in &offer.files {
            let is_complete = fs::metadata(database.join(&file.name)).is_ok_and(|data| data.len() == file.size);
            progress.push(if is_complete {
                // The checksum of a complete file is not needed.
                SnapshotFileProgress { received: file.size, crc: 0, complete: true }
            } else {
                partial_progress(&database.join(format!("{}{PART}", file.name)), file.size).unwrap_or_default()
            });
        }
        Some(Self { from, offer, dir: dir.to_owned(), progress, last_activity: Instant::now() })
    }

    fn write(&mut self, chunk: &SnapshotChunk) -> anyhow::Result<()> {
        let (Some(offered), Some(progress)) = (self.offer.files.get(chunk.file), self.progress.get_mut(chunk.file))
        else {
            bail!("the snapshot has no file {}", chunk.file);
        };
        // An offset cannot show that an empty file is complete, so a resumed transfer sends it again.
        if progress.complete && offered.size == 0 && chunk.data.0.is_empty() {
            return Ok(());
        }
        let end = chunk.offset + chunk.data.0.len() as u64;
        ensure!(
            chunk.offset == progress.received && end <= offered.size && !progress.complete,
            "received a chunk of {} at offset {}, expected offset {}",
            offered.name,
            chunk.offset,
            progress.received
        );
        let crc = crc32c::crc32c_append(progress.crc, &chunk.data.0);
        ensure!(crc == chunk.crc, "the chunk of {} at offset {} is damaged", offered.name, chunk.offset);
        let path = self.dir.join(DATABASE).join(&offered.name);
        let complete = end == offered.size;
        write_at(&path, chunk.offset, &chunk.data.0, complete)
            .with_context(|| format!("cannot write {}", path.display()))?;
        *progress = SnapshotFileProgress { received: end, crc, complete };
        Ok(())
    }
}

fn expected<'a>(
    slot: &'a mut Option<IncomingSnapshot>,
    from: u64,
    name: &str,
) -> anyhow::Result<&'a mut IncomingSnapshot> {
    match slot {
        Some(incoming) if incoming.from == from && incoming.offer.name == name => Ok(incoming),
        _ => bail!("no transfer of snapshot {name} from node {from} is in progress: offer it again"),
    }
}

fn check(offer: &SnapshotOffer) -> anyhow::Result<()> {
    ensure!(offer.files.len() <= MAX_FILES, "the snapshot has {} files", offer.files.len());
    for file in &offer.files {
        let plain = !file.name.is_empty()
            && !file.name.starts_with('.')
            && !file.name.ends_with(PART)
            && file.name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte));
        ensure!(plain, "the snapshot has an invalid file name: {:?}", file.name);
    }
    Ok(())
}

fn write_at(path: &Path, offset: u64, data: &[u8], last: bool) -> io::Result<()> {
    let part = path.with_file_name(format!("{}{PART}", path.file_name().unwrap_or_default().to_string_lossy()));
    let mut file = fs::private().create(offset == 0).truncate(offset == 0).open(&part)?;
    file.seek(SeekFrom::Start(offset))?;
    file.write_all(data)?;
    if last {
        file.sync_all()?;
        fs::rename(&part, path)?;
    }
    Ok(())
}

/// Returns the progress of a partial file. Its tail may not have been synced, so at least one byte is reported as
/// missing. The sender then sends another chunk, whose checksum covers the file from its start.
fn partial_progress(path: &Path, size: u64) -> Option<SnapshotFileProgress> {
    let mut file = File::open(path).ok()?.take(size.saturating_sub(1));
    let (mut buffer, mut received, mut crc) = (vec![0; size.min(1 << 20) as usize], 0, 0);
    loop {
        let count = file.read(&mut buffer).ok()?;
        if count == 0 {
            return Some(SnapshotFileProgress { received, crc, complete: false });
        }
        crc = crc32c::crc32c_append(crc, &buffer[..count]);
        received += count as u64;
    }
}

/// Abandons the incoming transfer and removes its files.
fn discard(slot: &mut Option<IncomingSnapshot>) {
    if let Some(incoming) = slot.take()
        && let Err(error) = files::remove_dir(&incoming.dir)
    {
        tracing::warn!(%error, "cannot delete a partial snapshot: it remains on disk until the next one arrives");
    }
}

/// Builds the offer for `source`.
///
/// # Errors
/// When the files cannot be listed.
pub(super) fn offer_of(source: &SnapshotFiles) -> anyhow::Result<SnapshotOffer> {
    let dir = source.database();
    let mut offered = Vec::new();
    for name in files::list_names(&dir)? {
        let size = fs::metadata(dir.join(&name)).with_context(|| format!("cannot read {name}"))?.len();
        offered.push(SnapshotFileOffer { name, size });
    }
    debug_assert!(dir.ends_with(DATABASE));
    Ok(SnapshotOffer { name: source.name(), files: offered })
}

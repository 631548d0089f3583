//! The durability of a file's data: what reads see, what is on the medium, and the writes in between.

use std::collections::BTreeMap;
use std::sync::Arc;

use fastrand::Rng;

use super::content::{PAGE_BYTES, SparseBytes, blocks};

/// The unit that a disk writes atomically.
pub(super) const SECTOR_BYTES: u64 = 512;

/// Which of the unsynced changes reach the medium before the power fails.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum SurvivingChanges {
    None,
    All,
    /// The changes up to some moment, separately for each file and for the names.
    Prefix,
    Subset,
}

impl SurvivingChanges {
    pub(super) fn choose(random: &mut Rng) -> Self {
        [Self::None, Self::None, Self::All, Self::Prefix, Self::Subset, Self::Subset][random.usize(..6)]
    }
}

#[derive(Clone)]
enum UnsyncedChange {
    Write { offset: u64, bytes: Arc<[u8]> },
    SetLen(u64),
}

impl UnsyncedChange {
    fn apply(&self, content: &mut SparseBytes) {
        match self {
            Self::Write { offset, bytes } => content.write(bytes, *offset),
            Self::SetLen(len) => content.set_len(*len),
        }
    }
}

#[derive(Clone, Default)]
pub(super) struct SimFile {
    cached: SparseBytes,
    durable: SparseBytes,
    unsynced: Vec<UnsyncedChange>,
    /// A sync has failed, so `cached` has bytes that no later sync writes.
    has_forgotten_writes: bool,
    /// The end of the space reserved by `fallocate`.
    preallocated: u64,
}

impl SimFile {
    pub(super) fn len(&self) -> u64 {
        self.cached.len()
    }

    /// The space that the file takes. Holes count too.
    pub(super) fn allocated(&self) -> u64 {
        self.len().max(self.preallocated).next_multiple_of(PAGE_BYTES)
    }

    pub(super) fn is_durable(&self) -> bool {
        self.unsynced.is_empty() && !self.has_forgotten_writes
    }

    pub(super) fn is_synced(&self) -> bool {
        self.unsynced.is_empty()
    }

    /// Writes the same bytes again, so that they need a sync.
    pub(super) fn rewrite(&mut self) {
        let mut bytes = vec![0; self.len() as usize];
        self.read(&mut bytes, 0);
        self.write(&bytes, 0);
    }

    pub(super) fn read(&self, buffer: &mut [u8], offset: u64) -> usize {
        self.cached.read(buffer, offset)
    }

    /// Reads past the cache, which shows what a failed sync has lost.
    pub(super) fn read_direct(&self, buffer: &mut [u8], offset: u64) -> usize {
        if self.has_forgotten_writes { self.written_back().read(buffer, offset) } else { self.read(buffer, offset) }
    }

    pub(super) fn write(&mut self, bytes: &[u8], offset: u64) {
        self.cached.write(bytes, offset);
        self.unsynced.push(UnsyncedChange::Write { offset, bytes: bytes.into() });
    }

    pub(super) fn set_len(&mut self, len: u64) {
        if len <= self.len() {
            self.preallocated = 0;
        }
        if len != self.len() {
            self.cached.set_len(len);
            self.unsynced.push(UnsyncedChange::SetLen(len));
        }
    }

    pub(super) fn preallocate(&mut self, end: u64) {
        self.preallocated = self.preallocated.max(end);
    }

    pub(super) fn sync(&mut self) {
        self.durable = if self.has_forgotten_writes { self.written_back() } else { self.cached.clone() };
        self.unsynced.clear();
    }

    /// As Linux does after a failed write-back: the dirty pages become clean, whether or not they reached the medium.
    pub(super) fn fail_sync(&mut self, random: &mut Rng) {
        if !self.unsynced.is_empty() {
            let truncations = self.unsynced.iter().filter(|change| matches!(change, UnsyncedChange::SetLen(_)));
            let lengths = truncations.cloned().chain([UnsyncedChange::SetLen(self.len())]).collect();
            self.write_back(SurvivingChanges::choose(random), random);
            self.unsynced = lengths;
            self.has_forgotten_writes = true;
        }
    }

    /// Drops the clean pages, so that reads show what a failed sync has lost.
    pub(super) fn evict(&mut self) {
        if std::mem::take(&mut self.has_forgotten_writes) {
            self.cached = self.written_back();
        }
    }

    pub(super) fn cut_power(&mut self, survivors: SurvivingChanges, random: &mut Rng) {
        self.write_back(survivors, random);
        self.cached = self.durable.clone();
        self.has_forgotten_writes = false;
    }

    /// Inverts bits on the medium, in the cache and in the unsynced writes, so that a power cut does not repair them.
    pub(super) fn corrupt(&mut self, offset: u64, mask: u8) {
        for content in [&mut self.cached, &mut self.durable] {
            let mut byte = [0];
            if content.read(&mut byte, offset) == 1 {
                content.write(&[byte[0] ^ mask], offset);
            }
        }
        for change in &mut self.unsynced {
            if let UnsyncedChange::Write { offset: start, bytes } = change
                && (*start..*start + bytes.len() as u64).contains(&offset)
            {
                Arc::make_mut(bytes)[(offset - *start) as usize] ^= mask;
            }
        }
    }

    fn written_back(&self) -> SparseBytes {
        let mut content = self.durable.clone();
        self.unsynced.iter().for_each(|change| change.apply(&mut content));
        content
    }

    fn write_back(&mut self, survivors: SurvivingChanges, random: &mut Rng) {
        let changes = std::mem::take(&mut self.unsynced);
        match survivors {
            SurvivingChanges::None => {}
            SurvivingChanges::All => changes.iter().for_each(|change| change.apply(&mut self.durable)),
            SurvivingChanges::Prefix => apply_prefix(&changes, &mut self.durable, random),
            SurvivingChanges::Subset => apply_subset(&changes, &mut self.durable, random),
        }
    }
}

/// The last write of the prefix may be torn between two sectors.
fn apply_prefix(changes: &[UnsyncedChange], content: &mut SparseBytes, random: &mut Rng) {
    let (complete, rest) = changes.split_at(random.usize(..=changes.len()));
    complete.iter().for_each(|change| change.apply(content));
    if let Some(UnsyncedChange::Write { offset, bytes }) = rest.first() {
        let end = (offset + random.u64(..=bytes.len() as u64)) / SECTOR_BYTES * SECTOR_BYTES;
        if end > *offset {
            content.write(&bytes[..(end - offset) as usize], *offset);
        }
    }
}

/// Each sector stays as it was at some moment of its own, and the length is independent of the sectors. Nothing that
/// was written after a lost truncation survives.
fn apply_subset(changes: &[UnsyncedChange], content: &mut SparseBytes, random: &mut Rng) {
    let loss = [0.05, 0.3, 0.7][random.usize(..3)];
    let mut is_frozen: BTreeMap<u64, bool> = BTreeMap::new();
    let (mut shortest, mut longest) = (content.len(), content.len());
    for change in changes {
        match change {
            UnsyncedChange::SetLen(len) if *len >= longest => longest = *len,
            UnsyncedChange::SetLen(_) if random.f64() < loss => break,
            UnsyncedChange::SetLen(len) => {
                content.set_len(*len);
                (shortest, longest) = (shortest.min(*len), *len);
            }
            UnsyncedChange::Write { offset, bytes } => {
                for (sector, _, part) in blocks(*offset, bytes.len(), SECTOR_BYTES) {
                    let is_frozen = is_frozen.entry(sector).or_default();
                    *is_frozen |= random.f64() < loss;
                    if !*is_frozen {
                        content.write(&bytes[part.clone()], offset + part.start as u64);
                    }
                }
                longest = longest.max(offset + bytes.len() as u64);
            }
        }
    }
    content.set_len(if random.bool() { longest } else { random.u64(shortest..=longest) });
}

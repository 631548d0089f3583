//! Persists the scrubber's position.

use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use crate::hooks::tuned_delay;
use crate::store::{CopyRecord, SegmentScrubStats};
use ringmaster_platform::fs;
use ringmaster_types::{BlobId, CopyId};

const FILE: &str = "scrub.json";

/// Minimum interval between saves during a pass.
fn save_interval() -> Duration {
    tuned_delay("scrub progress period", 60_000, 1..=2_000)
}

/// Times are milliseconds since the Unix epoch by this machine's wall clock.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct ScrubProgress {
    /// The start of the latest pass, finished or not.
    pub(super) begun_wall_ms: Option<u64>,
    /// The end of the last completed pass.
    pub(super) completed_wall_ms: Option<u64>,
    pub(super) pass: Option<ActiveScrubPass>,
}

/// The position and counters of a pass in progress.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct ActiveScrubPass {
    pub(super) begun_wall_ms: u64,
    /// Whether the pass was explicitly requested.
    pub(super) demanded: bool,
    /// The last unpacked blob that was scrubbed.
    pub(super) after: Option<BlobId>,
    /// The copy that was read last, and how many of its bytes are verified.
    #[serde(default)]
    pub(super) within: Option<(BlobId, CopyId, u64)>,
    /// All unpacked blobs are scrubbed.
    #[serde(default)]
    pub(super) past_files: bool,
    /// The last pack segment that was scrubbed.
    #[serde(default)]
    pub(super) segment: Option<u32>,
    /// The newest segment when the unpacked blobs were finished. Later segments belong to the next pass.
    #[serde(default)]
    pub(super) last_segment: Option<u32>,
    pub(super) blobs: u64,
    pub(super) bytes: u64,
    pub(super) damaged: u64,
}

impl ScrubProgress {
    /// Begins a pass at the first blob, replacing any pass in progress.
    pub(super) fn begin(&mut self, now_wall_ms: u64, demanded: bool) {
        self.begun_wall_ms = Some(now_wall_ms);
        self.pass = Some(ActiveScrubPass {
            begun_wall_ms: now_wall_ms,
            demanded,
            after: None,
            within: None,
            past_files: false,
            segment: None,
            last_segment: None,
            blobs: 0,
            bytes: 0,
            damaged: 0,
        });
    }

    /// The time since the latest pass began. A start in the future is moved to the present, so that a clock that was
    /// set back delays the next pass by one interval at most.
    pub(super) fn ms_since_start(&mut self, now_wall_ms: u64) -> Option<u64> {
        let start = self.begun_wall_ms.as_mut()?;
        *start = now_wall_ms.min(*start);
        Some(now_wall_ms - *start)
    }

    /// How many bytes of this copy the pass has verified.
    pub(super) fn offset_in(&self, copy: &CopyRecord) -> u64 {
        match self.pass.as_ref().and_then(|pass| pass.within) {
            Some((blob_id, copy_id, offset)) if (blob_id, copy_id) == (copy.blob_id, copy.copy_id) => offset,
            _ => 0,
        }
    }

    /// Records that `bytes` more of the copy are verified.
    pub(super) fn advance(&mut self, copy: &CopyRecord, bytes: u64) {
        let offset = self.offset_in(copy) + bytes;
        if let Some(pass) = &mut self.pass {
            pass.within = Some((copy.blob_id, copy.copy_id, offset));
            pass.bytes += bytes;
        }
    }

    pub(super) fn record_blob(&mut self, blob_id: BlobId, damaged: u64) {
        if let Some(pass) = &mut self.pass {
            pass.after = Some(blob_id);
            pass.blobs += 1;
            pass.damaged += damaged;
        }
    }

    pub(super) fn record_segment(&mut self, stats: &SegmentScrubStats) {
        if let Some(pass) = &mut self.pass {
            pass.segment = Some(stats.segment);
            pass.blobs += stats.copies;
            pass.bytes += stats.bytes;
            pass.damaged += stats.damaged;
        }
    }

    pub(super) fn finish(&mut self, now_wall_ms: u64) -> Option<ActiveScrubPass> {
        self.completed_wall_ms = Some(now_wall_ms);
        self.pass.take()
    }
}

#[derive(Clone, Debug)]
pub(super) struct ScrubProgressFile {
    path: PathBuf,
    temporary: PathBuf,
    saved: Instant,
}

impl ScrubProgressFile {
    /// A missing or corrupt file is treated as no progress.
    pub(super) fn open(data_dir: &Path) -> (Self, ScrubProgress) {
        let path = data_dir.join(FILE);
        let progress = fs::read(&path).ok().and_then(|text| serde_json::from_slice(&text).ok());
        let temporary = data_dir.join(format!("{FILE}.tmp"));
        (Self { path, temporary, saved: Instant::now() }, progress.unwrap_or_default())
    }

    pub(super) fn is_due(&self) -> bool {
        self.saved.elapsed() >= save_interval()
    }

    pub(super) fn mark_saved(&mut self) {
        self.saved = Instant::now();
    }

    /// Does not sync: progress lost in a power cut only causes data to be read again.
    pub(super) fn write(&self, progress: &ScrubProgress) -> std::io::Result<()> {
        let mut file = fs::private().create(true).truncate(true).open(&self.temporary)?;
        file.write_all(&serde_json::to_vec(progress)?)?;
        fs::rename(&self.temporary, &self.path)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn time_passes_after_the_clock_was_set_back() {
        let mut progress = ScrubProgress::default();
        progress.begin(1_000_000, false);
        assert_eq!(progress.ms_since_start(500), Some(0));
        assert_eq!(progress.ms_since_start(800), Some(300));
    }

    #[test]
    fn fuzz_progress_file() {
        let dir = tempfile::TempDir::new().expect("a temporary directory");
        let mut progress = ScrubProgress::default();
        progress.begin(7, true);
        progress.record_blob(BlobId(9), 1);
        let valid = serde_json::to_vec(&progress).expect("it can be written");
        ringmaster_testkit::fuzz::try_file_contents(&[valid], |bytes| {
            std::fs::write(dir.path().join(FILE), bytes).expect("written");
            let (file, progress) = ScrubProgressFile::open(dir.path());
            file.write(&progress).expect("written");
            let again = ScrubProgressFile::open(dir.path()).1;
            assert_eq!(serde_json::to_vec(&again).ok(), serde_json::to_vec(&progress).ok());
        });
    }
}

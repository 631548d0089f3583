//! The leader's job that compacts patched files and computes their SHA-256. A *patch* changes part of a file. The file
//! then consists of *slices*, each of which refers to a byte range of some stored data, its *source*. Compaction
//! rewrites several slices as one blob.
//!
//! The job cycles through the table of patched files and gives each a short turn, so a huge or unreadable file delays
//! the others by only one turn per round. `plan` chooses what to rewrite and `file` carries it out. The job may read
//! stale state, because the state machine checks at commit that the rewritten slices are unchanged.

mod file;
mod plan;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::log_use::LogActivity;
use crate::node::SharedNode;
use file::FileCompactionJob;
use ringmaster_consensus::QueryKind;
use ringmaster_domain::query::{self, PatchedStat};
use ringmaster_domain::{FileId, ReadStore, safe_mode};

/// How often the table is read while nothing is due.
const TICK: Duration = Duration::from_secs(1);
/// Rows of the table that are read at once.
const PAGE: usize = 256;
/// A file's turn ends after `TURN_STEPS` steps, which are enough to finish a small file, or after the time `TURN`.
const TURN_STEPS: usize = 8;
const TURN: Duration = Duration::from_secs(1);
/// While users are active, the job pauses this many times as long as it has worked, up to [`MAX_PAUSE`].
const PAUSE_FACTOR: u32 = 3;
const MAX_PAUSE: Duration = Duration::from_secs(3);
/// Unfinished files whose progress is remembered.
const MAX_JOBS: usize = 4096;
/// The limit on partly used sources that all jobs together track, which take about 16 MiB. Each job may track
/// `MIN_SOURCES` even if the limit is reached.
const MAX_SOURCES: usize = 1 << 18;
const MIN_SOURCES: usize = 64;

struct PatchCompactor {
    node: SharedNode,
    jobs: BTreeMap<FileId, FileCompactionJob>,
    log_use: LogActivity,
}

/// Runs until it is dropped, at the end of the leader's term.
pub(super) async fn run(node: SharedNode) {
    let log_use = LogActivity::new(node.handle().user_proposals(), Instant::now());
    let mut compactor = PatchCompactor { node, jobs: BTreeMap::new(), log_use };
    loop {
        sleep(TICK).await;
        while compactor.round().await.unwrap_or_else(|error| {
            tracing::warn!(%error, "cannot list the patched files; retrying");
            false
        }) {}
    }
}

impl PatchCompactor {
    /// Returns whether any step succeeded.
    async fn round(&mut self) -> anyhow::Result<bool> {
        let (mut from, mut pending, mut has_worked) = (Some(FileId(0)), 0, false);
        let mut unlisted: BTreeSet<FileId> = self.jobs.keys().copied().collect();
        while let Some(first) = from {
            let began = Instant::now();
            let (page, is_paused) = self.list(first, PAGE).await?;
            from = page.get(PAGE - 1).map(|last| FileId(last.file_id.0 + 1));
            if from.is_some() {
                sleep(MAX_PAUSE.min(began.elapsed() * PAUSE_FACTOR)).await;
            }
            pending += page.len() as i64;
            let gauge = &self.node.progress.patched_files;
            gauge.set(if from.is_some() { pending.max(gauge.get()) } else { pending });
            for file in page {
                unlisted.remove(&file.file_id);
                let now = self.node.handle().cluster_time();
                if !is_paused
                    && self.jobs.get(&file.file_id).unwrap_or(&FileCompactionJob::default()).is_due(&file, now)
                {
                    has_worked |= self.turn(file.file_id).await?;
                }
            }
        }
        self.jobs.retain(|id, _| !unlisted.contains(id));
        Ok(has_worked)
    }

    /// Returns a page of patched files, and whether the job is paused. It pauses during a restore, and in safe mode,
    /// where the data that it replaces could not be deleted.
    async fn list(&self, from: FileId, limit: usize) -> anyhow::Result<(Vec<PatchedStat>, bool)> {
        let list = move |store: &dyn ReadStore| {
            let page = query::patched_files(store, from, limit)?;
            let is_paused = !page.is_empty() && (safe_mode::is_on(store)? || query::is_restoring(store)?);
            Ok((page, is_paused))
        };
        Ok(self.node.handle().read_local_as(QueryKind::Job, list).await?)
    }

    /// Returns whether any step succeeded.
    async fn turn(&mut self, file_id: FileId) -> anyhow::Result<bool> {
        let mut job = self.jobs.remove(&file_id).unwrap_or_default();
        let tracked = self.jobs.values().map(FileCompactionJob::tracked_sources).sum();
        let max_sources = MAX_SOURCES.saturating_sub(tracked).max(MIN_SOURCES);
        let (began, mut has_worked, mut is_settled) = (Instant::now(), false, false);
        for _ in 0..TURN_STEPS {
            let (found, is_paused) = self.list(file_id, 1).await?;
            let Some(file) = found.first().filter(|file| file.file_id == file_id) else { break };
            if is_paused || !job.is_due(file, self.node.handle().cluster_time()) {
                break;
            }
            let step_began = Instant::now();
            match Box::pin(job.step(&self.node, file, max_sources)).await {
                Ok(settled) => (has_worked, is_settled) = (true, settled),
                Err(error) => {
                    tracing::warn!(%file_id, %error, "cannot compact or hash a patched file; retrying later");
                    break;
                }
            }
            if self.are_users_active() {
                sleep(MAX_PAUSE.min(step_began.elapsed() * PAUSE_FACTOR)).await;
            }
            if is_settled || began.elapsed() >= TURN {
                break;
            }
        }
        if !is_settled {
            self.jobs.insert(file_id, job);
        }
        if self.jobs.len() > MAX_JOBS
            && let Some((&last, _)) = self.jobs.iter().max_by_key(|(_, job)| job.rank())
        {
            self.jobs.remove(&last);
        }
        Ok(has_worked)
    }

    /// Does not use the file servers' load, because they count this job's writes as user traffic.
    fn are_users_active(&mut self) -> bool {
        self.log_use.is_busy(self.node.handle().user_proposals(), Instant::now()) || self.node.reads.oldest().is_some()
    }
}

impl Drop for PatchCompactor {
    fn drop(&mut self) {
        self.node.progress.patched_files.set(0);
    }
}

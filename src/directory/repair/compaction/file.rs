//! Compacts and hashes one patched file, in bounded steps. A *patch* changes part of a file. The file then consists of
//! *slices*, each of which refers to a byte range of some stored data, its *source*. The file is *settled* when its
//! work is done and it is removed from the list of patched files.

use std::ops::Range;
use std::time::Duration;

use anyhow::{anyhow, ensure};
use bytes::Bytes;
use futures_util::{TryStreamExt, stream};

use super::plan::{CompactionMode, CompactionPlan, SourceUsage, WINDOW, plan};
use crate::hooks::{tuned, tuned_delay};
use crate::node::SharedNode;
use crate::service::caller::CommandActor;
use crate::transfer::locations::ReadOrigin;
use crate::transfer::read_slices::read_slices;
use crate::transfer::store_file::{BlobSpec, BlobWriter};
use ringmaster_consensus::QueryKind;
use ringmaster_domain::command::{Compact, SettlePatches};
use ringmaster_domain::query::{self, PatchedStat};
use ringmaster_domain::redundancy::RedundancyModel;
use ringmaster_domain::response::ContentStat;
use ringmaster_domain::rows::{PatchedFile, Slice};
use ringmaster_domain::terms::NewExtent;
use ringmaster_domain::{ClusterTime, Fault, FileId, ReadStore, Sha256, Version, slices_digest};
use ringmaster_platform::hashing::Sha256Hasher;
use ringmaster_platform::task;

/// The most bytes that a step rewrites or hashes. It holds them in memory.
const STEP_BYTES: u64 = 16 << 20;
/// A file is idle after this time without a patch.
const IDLE: Duration = Duration::from_secs(10);
/// The next patch would invalidate the digest, so a larger file must be idle for longer before it is hashed: one extra
/// second per this many bytes, up to [`MAX_HASH_DELAY`].
const BYTES_PER_IDLE_SECOND: u64 = 32 << 20;
const MAX_HASH_DELAY: Duration = Duration::from_secs(60 * 60);
/// A file that is still being patched gets one step per this many patches. This limits rewriting to 128 KiB per patch,
/// even if concurrent patches invalidate every step.
const PATCHES_PER_STEP: u64 = 128;
/// Only this many of the most recent patches count towards steps, so that a new leader does not repeat all the steps of
/// its predecessor.
const MAX_BACKLOG: u64 = 64 * PATCHES_PER_STEP;
/// A file whose holes exceed both this and its data gets no digest: one `truncate` must not cause hours of hashing.
const MAX_HASHED_HOLES: u64 = 4 << 30;
/// The wait after a failure doubles from 2 seconds this many times, to 17 minutes.
const MAX_DOUBLINGS: u32 = 9;

/// The phases of an idle file. Each goes through the file once.
#[derive(Default)]
enum CompactionPhase {
    /// Counts how much of each source is used.
    #[default]
    Survey,
    /// A pass that changes anything is followed by another survey, because it may have left a source mostly unused.
    Merge { has_changed: bool },
    /// `is_compact` is false if merging failed. The file then gets its digest, but stays listed.
    Hash { hasher: Box<Sha256Hasher>, is_compact: bool },
}

/// The progress on one version of an idle file. Compaction changes its content id, but never its bytes.
#[derive(Default)]
struct CompactionPass {
    version: Option<(PatchedFile, Version)>,
    phase: CompactionPhase,
    offset: u64,
    sources: SourceUsage,
    /// The bytes that are not holes.
    data_bytes: u64,
}

/// The leader's in-memory progress on one file. Losing it only repeats work.
#[derive(Default)]
pub(super) struct FileCompactionJob {
    pass: CompactionPass,
    /// Where the next step on the busy file begins, and how many of its patches have had their step.
    busy_offset: u64,
    patches_served: u64,
    size: u64,
    failures: u32,
    retry_at: Option<ClusterTime>,
}

fn is_idle(file: &PatchedStat, now: ClusterTime, extra_delay: Duration) -> bool {
    let idle = Duration::from_millis(now.0.saturating_sub(file.row.patched_at.0));
    idle >= tuned_delay("idle time before compaction", IDLE, 100..=3000) + extra_delay
}

fn version_of(file: &PatchedStat) -> Option<(PatchedFile, Version)> {
    file.current.as_ref().map(|(_, content)| (file.row, content.version))
}

impl FileCompactionJob {
    pub(super) fn is_due(&self, file: &PatchedStat, now: ClusterTime) -> bool {
        if file.current.is_some() && self.retry_at.is_some_and(|at| now < at) {
            return false;
        }
        if self.pass.version == version_of(file) && matches!(self.pass.phase, CompactionPhase::Hash { .. }) {
            return is_idle(file, now, MAX_HASH_DELAY.min(Duration::from_secs(self.size / BYTES_PER_IDLE_SECOND)));
        }
        is_idle(file, now, Duration::ZERO) || file.row.patches >= self.patches_served + PATCHES_PER_STEP
    }

    pub(super) fn tracked_sources(&self) -> usize {
        self.pass.sources.len()
    }

    /// The job with the highest rank is forgotten first.
    pub(super) const fn rank(&self) -> (bool, u64) {
        (self.failures > 0, self.size)
    }

    /// Takes the step that is due, and returns whether the file is settled. After an error the job waits.
    pub(super) async fn step(
        &mut self,
        node: &SharedNode,
        file: &PatchedStat,
        max_sources: usize,
    ) -> anyhow::Result<bool> {
        let result = self.try_step(node, file, max_sources).await;
        if result.is_err() {
            self.retry_at = Some(node.handle().cluster_time().plus_ms(2000 << self.failures.min(MAX_DOUBLINGS)));
            self.failures = self.failures.saturating_add(1);
        }
        result
    }

    async fn try_step(&mut self, node: &SharedNode, file: &PatchedStat, max_sources: usize) -> anyhow::Result<bool> {
        let Some((_, content)) = &file.current else { return settle(node, file, None, true).await };
        let (id, target) = (content.content_id, CompactionTarget { node, file_id: file.file_id, content });
        let row = target.query(move |store| query::content(store, id)).await?;
        if row.is_some_and(|row| !row.is_patched()) {
            return settle(node, file, None, true).await;
        }
        if self.pass.version != version_of(file) {
            (self.pass, self.size) =
                (CompactionPass { version: version_of(file), ..CompactionPass::default() }, content.size);
        }
        if !is_idle(file, node.handle().cluster_time(), Duration::ZERO) {
            self.patches_served =
                (self.patches_served + PATCHES_PER_STEP).max(file.row.patches.saturating_sub(MAX_BACKLOG));
            return self.merge_busy(target).await.map(|()| false);
        }
        let pass = &mut self.pass;
        match &mut pass.phase {
            CompactionPhase::Survey => pass.survey(target, max_sources).await?,
            &mut CompactionPhase::Merge { has_changed } => {
                let window = target.window(pass.offset).await?;
                match plan(&window, CompactionMode::Idle(&pass.sources), target.blob_bytes().await?) {
                    CompactionPlan::Rewrite(range) => {
                        let rewritten = target.rewrite(&window, range.clone()).await;
                        if rewritten.is_err() && pass.needs_digest(content) {
                            pass.begin_hash(false);
                        }
                        rewritten?;
                        (pass.phase, pass.offset, self.failures) =
                            (CompactionPhase::Merge { has_changed: true }, range.end, 0);
                    }
                    CompactionPlan::Skip(offset) => pass.offset = offset,
                    CompactionPlan::End if has_changed => *pass = CompactionPass::default(),
                    CompactionPlan::End if pass.needs_digest(content) => pass.begin_hash(true),
                    CompactionPlan::End => return settle(node, file, None, true).await,
                }
            }
            CompactionPhase::Hash { hasher, .. } if pass.offset < content.size => {
                pass.offset = target.hash(hasher, pass.offset).await?;
            }
            CompactionPhase::Hash { hasher, is_compact } => {
                let is_settled = settle(node, file, Some(Sha256Hasher::clone(hasher).finish()), *is_compact).await?;
                *pass = CompactionPass::default();
                return Ok(is_settled);
            }
        }
        Ok(false)
    }

    async fn merge_busy(&mut self, target: CompactionTarget<'_>) -> anyhow::Result<()> {
        let window = target.window(self.busy_offset).await?;
        self.busy_offset = match plan(&window, CompactionMode::Busy, target.blob_bytes().await?) {
            CompactionPlan::Rewrite(range) => {
                // A rewrite fails if a concurrent patch changes its range. That is normal for a busy file, so continue
                // after the range.
                if let Err(error) = target.rewrite(&window, range.clone()).await {
                    tracing::debug!(file_id = %target.file_id, %error, "cannot compact a range of a busy file");
                }
                range.end
            }
            CompactionPlan::Skip(offset) => offset,
            CompactionPlan::End => 0,
        };
        Ok(())
    }
}

impl CompactionPass {
    async fn survey(&mut self, target: CompactionTarget<'_>, max_sources: usize) -> anyhow::Result<()> {
        let window = target.window(self.offset).await?;
        let ids: Vec<_> = window.iter().map(|slice| slice.content_id).collect();
        let sizes = move |store: &dyn ReadStore| -> Result<Vec<u64>, Fault> {
            ids.iter().map(|id| Ok(query::content(store, *id)?.map_or(0, |source| source.size()))).collect()
        };
        for (size, slice) in target.query(sizes).await?.into_iter().zip(&window) {
            self.sources.add(slice, size, max_sources);
            (self.offset, self.data_bytes) = (slice.end(), self.data_bytes + slice.length);
        }
        if window.len() < WINDOW {
            (self.phase, self.offset) = (CompactionPhase::Merge { has_changed: false }, 0);
        }
        Ok(())
    }

    fn needs_digest(&self, content: &ContentStat) -> bool {
        let holes = content.size.saturating_sub(self.data_bytes);
        content.sha256.is_none() && holes <= self.data_bytes.max(MAX_HASHED_HOLES)
    }

    fn begin_hash(&mut self, is_compact: bool) {
        let phase = CompactionPhase::Hash { hasher: Box::new(Sha256Hasher::new()), is_compact };
        *self = Self { version: self.version, phase, ..Self::default() };
    }
}

/// Records the digest, if there is one. If `is_done`, also removes the file from the list of patched files. Returns
/// `is_done`.
async fn settle(node: &SharedNode, file: &PatchedStat, sha256: Option<Sha256>, is_done: bool) -> anyhow::Result<bool> {
    // The command removes the file from the list only if `seen` matches its row. No row has zero patches, so zero keeps
    // the file listed.
    let seen = PatchedFile { patches: if is_done { file.row.patches } else { 0 }, ..file.row };
    let content_id = sha256.and(file.current.as_ref()).map(|(_, content)| content.content_id);
    let command = SettlePatches { file_id: file.file_id, seen, content_id, sha256 };
    node.command(command.into()).await.map_err(|error| anyhow!("{error:?}"))?;
    Ok(is_done)
}

/// A file's content at the start of a step. Nothing protects it from deletion: if it is deleted meanwhile, the step
/// fails and is repeated.
#[derive(Clone, Copy)]
struct CompactionTarget<'a> {
    node: &'a SharedNode,
    file_id: FileId,
    content: &'a ContentStat,
}

impl CompactionTarget<'_> {
    async fn query<T: Send + 'static>(
        self,
        query: impl FnOnce(&dyn ReadStore) -> Result<T, Fault> + Clone + Send + 'static,
    ) -> anyhow::Result<T> {
        Ok(self.node.handle().read_local_as(QueryKind::Job, query).await?)
    }

    async fn window(self, from: u64) -> anyhow::Result<Vec<Slice>> {
        let id = self.content.content_id;
        let found = self.query(move |store| query::slices(store, id, &(from..u64::MAX), WINDOW)).await?;
        found.map_err(|rejection| anyhow!(rejection.detail))
    }

    async fn blob_bytes(self) -> anyhow::Result<u64> {
        Ok(self.node.handle().read_hint(|store| query::policy(store)).await?.extent_bytes.min(STEP_BYTES))
    }

    async fn read(self, range: Range<u64>) -> anyhow::Result<Vec<Bytes>> {
        Ok(read_slices(self.node, self.content.content_id, range, ReadOrigin::Job).try_collect().await?)
    }

    /// Replaces a range within `window` by one blob.
    async fn rewrite(self, window: &[Slice], range: Range<u64>) -> anyhow::Result<()> {
        ensure!(
            self.query(|store| Ok(RedundancyModel::read(store)?.can_write_at_target())).await?,
            "too few disks, machines or zones accept files to replicate the compacted data fully"
        );
        let replaced: Vec<Slice> = window.iter().filter_map(|slice| slice.within(range.clone())).collect();
        let (replaces, offset, size) = (slices_digest(&replaced), range.start, range.end - range.start);
        let chunks: Vec<_> = self.read(range).await?.into_iter().map(Ok::<_, String>).collect();
        let length = Some(size);
        let spec = BlobSpec {
            length,
            size_hint: length,
            max_bytes: size,
            max_file_bytes: size,
            digest: None,
            file_hash: None,
        };
        let writer = BlobWriter { node: self.node };
        let uncommitted =
            writer.write_blob(spec, &mut stream::iter(chunks)).await.map_err(|error| anyhow!("{error:?}"))?;
        self.node.progress.compacted_bytes.inc_by(size);
        let committed = writer.commit(uncommitted, |blob, receipts| {
            let data = NewExtent { blob_id: blob.blob_id, size: blob.size, sha256: blob.sha256, receipts };
            CommandActor::NODE.proposal(None, Compact { file_id: self.file_id, offset, replaces, data })
        });
        committed.await.map(drop).map_err(|error| anyhow!("{error:?}"))
    }

    /// Hashes the next bytes and returns their end. After an error `hasher` is unchanged.
    async fn hash(self, hasher: &mut Sha256Hasher, from: u64) -> anyhow::Result<u64> {
        let end = self.window(from).await?.get(WINDOW - 1).map_or(self.content.size, Slice::end);
        let end = end.min(from + tuned("bytes hashed per step", STEP_BYTES, 16 << 10..=1 << 20));
        let (chunks, mut next) = (self.read(from..end).await?, hasher.clone());
        let hashing = task::spawn_blocking(move || {
            chunks.iter().for_each(|chunk| next.update(chunk));
            next
        });
        *hasher = hashing.await?;
        Ok(end)
    }
}

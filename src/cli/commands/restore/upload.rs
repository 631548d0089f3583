//! Sends a backup to the new cluster: the rows of its index, and its contents, which are the stored data of file
//! versions.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use futures_util::stream::{self, StreamExt, TryStreamExt};

use super::rows::{BackupRowCounts, RestoreExclusions, read_nodes, read_rows};
use super::{RestoreReport, RestoreSourceArgs};
use crate::error::CliError;
use ringmaster_backup::{BackupContent, BackupFolder, BackupIndex, BackupScanProgress, DAMAGE_ADVICE, contents};
use ringmaster_client::{DirectoryClient, UploadSource};
use ringmaster_domain::{ContentId, Sha256, query};
use ringmaster_platform::task::spawn_blocking;
use ringmaster_protocol::problem::Code;
use ringmaster_protocol::restore::{EncodedRow, RestoreRowsRequest};

/// Number of contents per query for missing contents.
const CONTENT_QUERY_BATCH: usize = 200;

/// Returns the subset of `contents` that the cluster does not have yet.
pub(super) async fn missing(
    directory: &DirectoryClient,
    contents: BTreeSet<ContentId>,
) -> Result<BTreeSet<ContentId>, CliError> {
    let contents: Vec<String> = contents.iter().map(ContentId::to_string).collect();
    let mut missing = BTreeSet::new();
    for chunk in contents.chunks(CONTENT_QUERY_BATCH) {
        let found = directory.restore_missing(chunk.to_vec()).await?;
        missing.extend(found.iter().filter_map(|id| ContentId::parse(id)));
    }
    Ok(missing)
}

/// Sends the tree nodes, which describe the layout of files that were modified in place, and then all rows that are not
/// contents. Returns the counts of both.
pub(super) async fn send_rows(
    directory: &DirectoryClient,
    index: &Arc<BackupIndex>,
    skipped: &Arc<RestoreExclusions>,
) -> Result<(u64, BackupRowCounts), CliError> {
    let (sender, mut batches) = tokio::sync::mpsc::channel::<anyhow::Result<Vec<EncodedRow>>>(2);
    let (shared_index, skipped) = (index.clone(), skipped.clone());
    let taken_at = query::cluster_time(&**index).map_err(anyhow::Error::from)?.0;
    let counting = spawn_blocking(move || {
        let send = &mut |batch| Ok(sender.blocking_send(Ok(batch))?);
        let counted = read_nodes(&shared_index, &skipped, send)
            .and_then(|nodes| Ok((nodes, read_rows(&shared_index, &skipped, send)?)));
        counted.map_err(|error| drop(sender.blocking_send(Err(error))))
    });
    while let Some(batch) = batches.recv().await {
        directory
            .restore_rows(&RestoreRowsRequest { backup: index.sha256.to_string(), rows: batch?, taken_at })
            .await?;
    }
    let counted = counting.await.map_err(|error| CliError::refused(error.to_string()))?;
    counted.map_err(|()| CliError::refused("cannot read the complete index"))
}

pub(super) async fn send_contents(
    args: &RestoreSourceArgs,
    directory: &DirectoryClient,
    folder: &BackupFolder,
    index: &Arc<BackupIndex>,
    skipped: &RestoreExclusions,
    counters: &BackupScanProgress,
    report: &mut RestoreReport,
) -> Result<(), CliError> {
    let (backup, parallel) = (index.sha256, args.parallel as usize);
    let mut listed = contents(index.clone(), CONTENT_QUERY_BATCH);
    let mut bytes = 0;
    loop {
        let mut batch = Vec::new();
        while batch.len() < CONTENT_QUERY_BATCH
            && let Some(content) = listed.recv().await
        {
            let content = content?;
            if !skipped.contents.contains(&content.content_id) {
                batch.push(content);
            }
        }
        if batch.is_empty() {
            report.bytes = Some(bytes);
            return Ok(());
        }
        report.contents += batch.len() as u64;
        bytes += batch.iter().map(|content| content.size).sum::<u64>();
        let missing = missing(directory, batch.iter().map(|content| content.content_id).collect()).await?;
        let (wanted, present): (Vec<_>, Vec<_>) =
            batch.into_iter().partition(|content| missing.contains(&content.content_id));
        let done = |size: u64| {
            counters.files.fetch_add(1, Ordering::Relaxed);
            counters.bytes.fetch_add(size, Ordering::Relaxed);
        };
        present.iter().for_each(|content| done(content.size));
        let mut sending = stream::iter(wanted)
            .map(|content| send_content(directory, folder, &backup, content))
            .buffer_unordered(parallel)
            .boxed();
        while let Some(size) = sending.try_next().await? {
            report.sent += 1;
            done(size);
        }
    }
}

/// Uploads one content and returns its size.
async fn send_content(
    directory: &DirectoryClient,
    folder: &BackupFolder,
    backup: &Sha256,
    content: BackupContent,
) -> Result<u64, CliError> {
    let paths: Vec<PathBuf> = content.blobs.iter().map(|blob| folder.blob_path(*blob)).collect();
    let shown = paths.first().map(|path| path.display().to_string()).unwrap_or_default();
    let source = UploadSource::files(&shown, content.size, content.sha256, paths);
    let sent = directory.restore_content(backup, content.content_id, &content.row, source).await;
    sent.map_err(|error| {
        let error = CliError::from(error).about(&shown);
        // The data passed verification earlier in this run, so it was damaged since.
        if error.is(Code::ChecksumMismatch) { error.hint(DAMAGE_ADVICE) } else { error }
    })?;
    Ok(content.size)
}

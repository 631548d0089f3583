use std::io::{self, SeekFrom};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use futures_util::{FutureExt, StreamExt, TryStreamExt, stream};
use serde::Serialize;
use tokio::io::{AsyncReadExt, AsyncSeekExt};

use crate::commands::backup::blocking;
use crate::error::CliError;
use crate::output::Output;
use crate::progress::ProgressReporter;
use crate::session::CliSession;
use crate::table::{counted, human_size};
use ringmaster_backup::{BackupFolder, BlobRanges, WantedExtent, find_extents};
use ringmaster_client::{DirectoryClient, SourceReader, UploadSource};
use ringmaster_domain::{BlobId, ContentId, ExtentAt};
use ringmaster_protocol::lost::{ExtentName, LostExtentInfo};
use ringmaster_protocol::parse_sha256;

/// Number of lost extents to search for in one pass over the backup's indexes. They take about 100 MB of memory.
const SEARCH_BATCH_EXTENTS: usize = 200_000;
/// Maximum number of damaged backup files to list. The rest are only counted.
const MAX_SHOWN: u64 = 100;

/// Copy lost data from a backup into the running cluster
///
/// Data is matched by SHA-256, so the backup may be old, partly damaged or from another cluster. All backups in DIR are
/// searched. Names, versions and locks do not change. The command fails if lost data remains; run it again with another
/// backup. An interrupted run can be repeated.
#[derive(Debug, clap::Args)]
pub(crate) struct RefillArgs {
    /// Backup directory
    dir: PathBuf,
    /// Number of extents to upload in parallel
    #[arg(long, value_name = "N", default_value_t = 8, value_parser = clap::value_parser!(u32).range(1..=64))]
    parallel: u32,
}

#[derive(Default, Serialize)]
struct RefillReport {
    /// Number of refilled extents.
    refilled: u64,
    refilled_bytes: u64,
    remaining: u64,
    remaining_bytes: u64,
    /// Blobs and indexes of the backup that were needed and could not be used.
    damaged: u64,
}

pub(super) async fn run(args: RefillArgs, directory: &DirectoryClient, session: &CliSession) -> Result<(), CliError> {
    let (folder, dir) = (Arc::new(BackupFolder::open(&args.dir)?), args.dir.display());
    // Continue if `backup.json` is unreadable, because all data is verified by its checksum anyway.
    if folder.is_index_only().unwrap_or(false) {
        return Err(CliError::refused(format!("{dir} holds index-only backups, without file data"))
            .hint("nothing was changed: refill from a full backup"));
    }
    let progress = ProgressReporter::new(&session.out);
    let report = progress.report_during(refill(directory, &folder, args.parallel as usize, &progress)).await?;
    let amount = |count, bytes| format!("{} ({})", counted(count, "extent", "extents"), human_size(bytes));
    session.out.success(&report, |report| match (report.refilled, report.remaining) {
        (0, 0) => "no data is lost\n".to_owned(),
        (count, _) => format!("refilled {}\n", amount(count, report.refilled_bytes)),
    });
    let remaining = amount(report.remaining, report.remaining_bytes);
    let message = match report {
        RefillReport { remaining: 0, .. } => return Ok(()),
        RefillReport { refilled_bytes: 0, damaged: 0, .. } => {
            format!("{dir} has none of the lost data, {remaining}: it is a backup of other files, or is too old")
        }
        _ => format!("{dir} has no intact copy of the remaining {remaining}"),
    };
    Err(CliError::refused(message)
        .hint("`ringmaster lost list` names the files that are still lost")
        .hint("refill from another backup, upload the files again, or run `ringmaster lost write-off`"))
}

async fn refill(
    directory: &DirectoryClient,
    folder: &Arc<BackupFolder>,
    parallel: usize,
    progress: &ProgressReporter,
) -> Result<RefillReport, CliError> {
    let (mut report, mut cursor) = (RefillReport::default(), None);
    loop {
        progress.begin("listing the lost data", 0);
        let wanted = next_batch(directory, &mut cursor).await?;
        let (counters, folder) = (progress.begin("searching the backup", wanted.len() as u64), folder.clone());
        let (matches, wanted) = blocking(move || Ok((find_extents(&folder, &wanted, &counters)?, wanted))).await?;
        for damage in matches.damage {
            report.damaged += 1;
            if report.damaged <= MAX_SHOWN {
                Output::note(format_args!("skipped: {damage}"));
            }
        }
        let mut found = Vec::new();
        for (extent, ranges) in wanted.into_iter().zip(matches.found) {
            if let Some(ranges) = ranges {
                found.push((extent, ranges));
            } else {
                report.remaining += 1;
                report.remaining_bytes += extent.size;
            }
        }
        let counters = progress.begin("refilling", found.len() as u64);
        let mut sending =
            stream::iter(found).map(|(extent, ranges)| send(directory, extent, ranges)).buffer_unordered(parallel);
        while let Some(size) = sending.try_next().await? {
            report.refilled += 1;
            report.refilled_bytes += size;
            counters.files.fetch_add(1, Ordering::Relaxed);
            counters.bytes.fetch_add(size, Ordering::Relaxed);
        }
        if cursor.is_none() {
            return Ok(report);
        }
    }
}

/// Fetches the next batch of lost extents and advances `cursor`, which is `None` after the last batch.
async fn next_batch(directory: &DirectoryClient, cursor: &mut Option<String>) -> Result<Vec<WantedExtent>, CliError> {
    let mut wanted = Vec::new();
    loop {
        let page = directory.lost_extents(cursor.take()).await?;
        for extent in &page.extents {
            wanted.push(parse(extent).ok_or_else(|| CliError::refused("the cluster listed a malformed extent"))?);
        }
        *cursor = page.next_cursor;
        if cursor.is_none() || wanted.len() >= SEARCH_BATCH_EXTENTS {
            return Ok(wanted);
        }
    }
}

fn parse(extent: &LostExtentInfo) -> Option<WantedExtent> {
    Some(WantedExtent {
        at: ExtentAt { content_id: ContentId::parse(&extent.content_id)?, offset: extent.offset },
        blob_id: BlobId::parse(&extent.blob_id)?,
        size: extent.size,
        sha256: parse_sha256(&extent.sha256)?,
        content_sha256: extent.content_sha256.as_deref().and_then(parse_sha256),
    })
}

/// Returns the extent's size.
async fn send(directory: &DirectoryClient, extent: WantedExtent, ranges: BlobRanges) -> Result<u64, CliError> {
    let name = ExtentName { content_id: extent.at.content_id.to_string(), offset: extent.at.offset };
    let source =
        UploadSource::reader(format!("blob {}", extent.blob_id), extent.size, move || open(ranges.clone()).boxed());
    let failed = |error| CliError::from(error).hint("run the same command again to resume the refill");
    directory.refill(&name, source).await.map_err(failed)?;
    Ok(extent.size)
}

async fn open(ranges: BlobRanges) -> io::Result<SourceReader> {
    let mut reader: SourceReader = Box::new(tokio::io::empty());
    for (path, range) in ranges {
        let mut file = tokio::fs::File::open(path).await?;
        file.seek(SeekFrom::Start(range.start)).await?;
        reader = Box::new(reader.chain(file.take(range.end - range.start)));
    }
    Ok(reader)
}

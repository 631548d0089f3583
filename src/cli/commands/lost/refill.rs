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
use crate::progress::Progress;
use crate::session::Session;
use crate::table::{counted, human_size};
use ringmaster_backup::{BlobRanges, Folder, WantedExtent, find_extents};
use ringmaster_client::{Directory, Source, SourceReader};
use ringmaster_domain::{BlobId, ContentId, ExtentAt};
use ringmaster_protocol::lost::{ExtentName, LostExtent};
use ringmaster_protocol::parse_sha256;

/// Extents that one pass over the backup's indexes looks for: about 100 MB of memory.
const SEARCHED_AT_ONCE: usize = 200_000;
/// Maximum number of damaged backup files to list. The rest are only counted.
const MAX_SHOWN: u64 = 100;

/// Copy lost data from a backup into the running cluster
///
/// Data is matched by SHA-256, so the backup may be old, partly damaged or from another cluster. All backups in DIR are
/// searched. Names, versions and locks do not change. The command fails if lost data remains; run it again with another
/// backup. An interrupted run can be repeated.
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// Backup directory
    dir: PathBuf,
    /// Number of extents to upload in parallel
    #[arg(long, value_name = "N", default_value_t = 8, value_parser = clap::value_parser!(u32).range(1..=64))]
    parallel: u32,
}

#[derive(Default, Serialize)]
struct Report {
    /// Number of refilled extents.
    refilled: u64,
    refilled_bytes: u64,
    remaining: u64,
    remaining_bytes: u64,
    /// Blobs and indexes of the backup that were needed and could not be used.
    damaged: u64,
}

pub(super) async fn run(args: Args, directory: &Directory, session: &Session) -> Result<(), CliError> {
    let (folder, dir) = (Arc::new(Folder::open(&args.dir)?), args.dir.display());
    // A damaged label does not matter, because all bytes are verified.
    if folder.is_index_only().unwrap_or(false) {
        return Err(CliError::refused(format!("{dir} holds index-only backups, without file data"))
            .hint("nothing was changed: refill from a full backup"));
    }
    let progress = Progress::new(&session.out);
    let report = progress.beside(refill(directory, &folder, args.parallel as usize, &progress)).await?;
    let amount = |count, bytes| format!("{} ({})", counted(count, "extent", "extents"), human_size(bytes));
    session.out.done(&report, |report| match (report.refilled, report.remaining) {
        (0, 0) => "no data is lost\n".to_owned(),
        (count, _) => format!("refilled {}\n", amount(count, report.refilled_bytes)),
    });
    let remaining = amount(report.remaining, report.remaining_bytes);
    let message = match report {
        Report { remaining: 0, .. } => return Ok(()),
        Report { refilled_bytes: 0, damaged: 0, .. } => {
            format!("{dir} has none of the lost data, {remaining}: it is a backup of other files, or is too old")
        }
        _ => format!("{dir} has no intact copy of the remaining {remaining}"),
    };
    Err(CliError::refused(message)
        .hint("`ringmaster lost list` names the files that are still lost")
        .hint("refill from another backup, upload the files again, or run `ringmaster lost write-off`"))
}

async fn refill(
    directory: &Directory,
    folder: &Arc<Folder>,
    parallel: usize,
    progress: &Progress,
) -> Result<Report, CliError> {
    let (mut report, mut cursor) = (Report::default(), None);
    loop {
        progress.begin("listing the lost data", 0);
        let wanted = next_batch(directory, &mut cursor).await?;
        let (seen, folder) = (progress.begin("searching the backup", wanted.len() as u64), folder.clone());
        let (matches, wanted) = blocking(move || Ok((find_extents(&folder, &wanted, &seen)?, wanted))).await?;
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
        let seen = progress.begin("refilling", found.len() as u64);
        let mut sending =
            stream::iter(found).map(|(extent, ranges)| send(directory, extent, ranges)).buffer_unordered(parallel);
        while let Some(size) = sending.try_next().await? {
            report.refilled += 1;
            report.refilled_bytes += size;
            seen.files.fetch_add(1, Ordering::Relaxed);
            seen.bytes.fetch_add(size, Ordering::Relaxed);
        }
        if cursor.is_none() {
            return Ok(report);
        }
    }
}

/// Advances `cursor`, which is `None` after the last batch.
async fn next_batch(directory: &Directory, cursor: &mut Option<String>) -> Result<Vec<WantedExtent>, CliError> {
    let mut wanted = Vec::new();
    loop {
        let page = directory.lost_extents(cursor.take()).await?;
        for extent in &page.extents {
            wanted.push(parse(extent).ok_or_else(|| CliError::refused("the cluster listed a malformed extent"))?);
        }
        *cursor = page.next_cursor;
        if cursor.is_none() || wanted.len() >= SEARCHED_AT_ONCE {
            return Ok(wanted);
        }
    }
}

fn parse(extent: &LostExtent) -> Option<WantedExtent> {
    Some(WantedExtent {
        at: ExtentAt { content_id: ContentId::parse(&extent.content_id)?, offset: extent.offset },
        blob_id: BlobId::parse(&extent.blob_id)?,
        size: extent.size,
        sha256: parse_sha256(&extent.sha256)?,
        content_sha256: extent.content_sha256.as_deref().and_then(parse_sha256),
    })
}

/// Returns the extent's size.
async fn send(directory: &Directory, extent: WantedExtent, ranges: BlobRanges) -> Result<u64, CliError> {
    let name = ExtentName { content_id: extent.at.content_id.to_string(), offset: extent.at.offset };
    let source = Source::reader(format!("blob {}", extent.blob_id), extent.size, move || open(ranges.clone()).boxed());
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

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures_util::stream::{self, StreamExt, TryStreamExt};
use serde::Serialize;

use crate::error::{CliError, CliExitCode};
use crate::lost;
use crate::output::Output;
use crate::progress::ProgressReporter;
use crate::session::{CLEANUP_TIMEOUT, CliSession, parse_duration};
use ringmaster_backup::{
    BackupBlobStatus, BackupExtent, BackupFileFault, BackupFolder, BackupIndex, BackupSweepStats, MissingBackupData,
    extents, file_sha256,
};
use ringmaster_client::DirectoryClient;
use ringmaster_domain::safe_mode;
use ringmaster_platform::clock::SharedClock;
use ringmaster_platform::task::spawn_blocking;
use ringmaster_protocol::admin::HoldRequest;
use ringmaster_protocol::problem::Code;

/// Back up a running cluster to a local directory (admins)
///
/// The backup is a consistent snapshot of the index (files, users and shares) and of the file data. It is incremental:
/// data that DIR already contains is not downloaded again. An interrupted backup leaves earlier ones intact, and the
/// same command resumes it. Backups are not encrypted: anyone who can read DIR can read every user's files.
///
/// DIR must be a directory or a symbolic link to one. New entries in it get mode 600 or 700. Existing backup files are
/// never modified in place, so a copy made with `cp -al` stays intact.
#[derive(Debug, clap::Args)]
pub(crate) struct BackupArgs {
    /// Backup directory; use a separate one for each cluster
    dir: PathBuf,
    /// Back up only the index, without file data, to a separate directory. It is small, so it can be saved often;
    /// `restore --index-only` restores it onto the existing file servers
    #[arg(long, conflicts_with_all = ["check", "allow_missing"])]
    index_only: bool,
    /// Also verify the data already in DIR, and download damaged data again
    #[arg(long)]
    check: bool,
    /// Afterwards, keep only the newest N backups and the newest N complete backups, and delete unreferenced data
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..))]
    prune: Option<u32>,
    /// Complete the backup even if some files are unavailable; this command and `verify` list them
    #[arg(long)]
    allow_missing: bool,
    /// Number of files to download in parallel
    #[arg(long, value_name = "N", default_value_t = 8, value_parser = clap::value_parser!(u32).range(1..=64))]
    parallel: u32,
    /// How long the cluster retains deleted data if this command is killed, from 1s to 1h
    #[arg(long, value_name = "DURATION", default_value = "1m", value_parser = parse_hold)]
    hold: Duration,
}

/// Hold durations that a cluster accepts. A hold keeps the cluster from erasing deleted data while the backup runs. It
/// is renewed after each third of its duration.
const HOLD_TTL_RANGE: std::ops::RangeInclusive<Duration> = Duration::from_secs(1)..=Duration::from_secs(3600);

fn parse_hold(text: &str) -> Result<Duration, String> {
    let hold = parse_duration(text)?;
    let bounded = HOLD_TTL_RANGE.contains(&hold).then_some(hold);
    bounded.ok_or_else(|| "expected 1s to 1h; the hold is renewed while the backup runs".to_owned())
}

#[derive(Default, Serialize)]
struct BackupReport {
    applied_index: u64,
    sha256: String,
    /// Number of extents. An extent that several files or versions share counts once.
    extents: u64,
    bytes: u64,
    fetched: u64,
    fetched_bytes: u64,
    /// Number of files and old versions whose data is unavailable.
    missing_files: u64,
    /// Number of missing files that lack only data which an admin has written off as lost. They need no
    /// `--allow-missing`.
    written_off_files: u64,
    /// The first `MAX_LISTED_FAULTS` missing files, with the reasons.
    missing: Vec<BackupFileFault>,
    swept: Option<BackupSweepStats>,
    index_only: bool,
    /// The cluster was in safe mode when the index was taken.
    safe_mode: bool,
}

pub(super) async fn run(args: BackupArgs, session: &CliSession) -> Result<(), CliError> {
    let progress = ProgressReporter::new(&session.out);
    progress.report_during(back_up_and_prune(args, session, &progress)).await
}

async fn back_up_and_prune(
    args: BackupArgs,
    session: &CliSession,
    progress: &ProgressReporter,
) -> Result<(), CliError> {
    let directory = session.directory()?;
    let folder = Arc::new(BackupFolder::create(&args.dir)?);
    let mut report = if args.index_only {
        back_up_index(&directory, &folder, progress).await?
    } else {
        hold_and_back_up(&args, session, directory, &folder, progress).await?
    };
    if let Some(keep) = args.prune {
        if report.safe_mode {
            return Err(CliError::refused(
                "the backup succeeded, but old backups were not pruned: the cluster is in safe mode",
            )
            .hint("older backups may hold files that the cluster has lost; see `ringmaster safe-mode status`"));
        }
        progress.begin("removing old backups", 0);
        report.swept = Some(blocking(move || folder.sweep(keep as usize)).await?);
    }
    session.out.success(&report, describe);
    Ok(())
}

async fn hold_and_back_up(
    args: &BackupArgs,
    session: &CliSession,
    directory: DirectoryClient,
    folder: &Arc<BackupFolder>,
    progress: &ProgressReporter,
) -> Result<BackupReport, CliError> {
    let hold_id = format!("{:032x}", SharedClock::system().random_u128());
    let hold = HoldRequest { hold_id, ttl_ms: u64::try_from(args.hold.as_millis()).unwrap_or(u64::MAX), renew: false };
    session.on_interrupt(release(directory.clone(), hold.clone(), CLEANUP_TIMEOUT));
    directory.hold(&hold).await?;
    let report = tokio::select! {
        report = back_up(args, &directory, folder, progress) => report,
        error = renew_hold(&directory, &hold, args.hold) => Err(error),
    };
    // Stop trying to release the hold once it has expired anyway.
    release(directory, hold, args.hold).await;
    report
}

/// Fetches the index into the folder's temporary file, and starts the report of its backup.
async fn fetch_index(
    directory: &DirectoryClient,
    folder: &Arc<BackupFolder>,
    index_only: bool,
    progress: &ProgressReporter,
) -> Result<(BackupIndex, BackupReport), CliError> {
    let (temporary, folder) = (folder.temporary_index(), folder.clone());
    progress.begin("downloading the index", 0);
    directory.backup_index(&temporary).await?;
    blocking(move || {
        let index = BackupIndex::open(&temporary)?;
        if index_only {
            folder.claim_index_only(&index.head)?;
        } else {
            folder.claim(&index.head)?;
        }
        let (applied_index, sha256) = (index.head.applied_index, index.sha256.to_string());
        folder.check_order(applied_index)?;
        let safe_mode = !safe_mode::causes(&index)?.is_empty();
        Ok((index, BackupReport { applied_index, sha256, index_only, safe_mode, ..BackupReport::default() }))
    })
    .await
}

/// Backs up only the index. No hold is needed, because no file data is read.
async fn back_up_index(
    directory: &DirectoryClient,
    folder: &Arc<BackupFolder>,
    progress: &ProgressReporter,
) -> Result<BackupReport, CliError> {
    let (index, report) = fetch_index(directory, folder, true, progress).await?;
    let folder = folder.clone();
    blocking(move || folder.land_index(index.path(), index.head.applied_index)).await?;
    Ok(report)
}

/// Releases the hold, so that the cluster resumes erasing deleted data.
async fn release(directory: DirectoryClient, hold: HoldRequest, timeout: Duration) {
    let failed = match tokio::time::timeout(timeout, directory.release(&hold.hold_id)).await {
        Ok(Ok(())) => return,
        Ok(Err(error)) => error.to_string(),
        Err(_) => "the request timed out".to_owned(),
    };
    let left = Duration::from_millis(hold.ttl_ms);
    Output::note(format_args!("note: the cluster retains deleted data for another {left:?} ({failed})"));
}

async fn back_up(
    args: &BackupArgs,
    directory: &DirectoryClient,
    folder: &Arc<BackupFolder>,
    progress: &ProgressReporter,
) -> Result<BackupReport, CliError> {
    let (index, mut report) = fetch_index(directory, folder, false, progress).await?;
    let (temporary, index) = (folder.temporary_index(), Arc::new(index));
    let (applied_index, expected) = (index.head.applied_index, index.extents);
    let counters = progress.begin("backing up", expected);

    let parallel = args.parallel as usize;
    let named = stream::unfold(extents(index.clone(), parallel), |mut named| async {
        named.recv().await.map(|extent| (extent, named))
    });
    // After one wait for unavailable file servers has timed out, later downloads do not wait.
    let wait_for_servers = &AtomicBool::new(true);
    let mut lost = MissingBackupData::default();
    let mut fetching = named
        .map(|file| async move {
            let file = file?;
            let outcome = fetch(directory, folder, &file, args.check, wait_for_servers).await?;
            Ok::<_, CliError>((file, outcome))
        })
        .buffer_unordered(parallel)
        .boxed();
    while let Some((file, outcome)) = fetching.try_next().await? {
        let size = file.extent.size;
        report.extents += 1;
        report.bytes += size;
        counters.files.fetch_add(1, Ordering::Relaxed);
        counters.bytes.fetch_add(size, Ordering::Relaxed);
        match outcome {
            ExtentFetchOutcome::AlreadyPresent => {}
            ExtentFetchOutcome::Fetched => {
                report.fetched += 1;
                report.fetched_bytes += size;
            }
            ExtentFetchOutcome::Missing(reason) => {
                lost.unexpected.insert(file.content_id, reason);
            }
            ExtentFetchOutcome::WrittenOff => {
                lost.written_off.insert(file.content_id);
            }
        }
    }
    drop(fetching);
    let shared_index = index.clone();
    (report.missing, report.missing_files, report.written_off_files) =
        blocking(move || lost.list_files(&shared_index)).await?;
    if report.extents != expected {
        let walked = report.extents;
        return Err(CliError::refused(format!("the index lists {expected} extents, but {walked} were processed"))
            .hint("this is a bug: please report it; existing backups were not changed"));
    }
    let missing = report.missing_files;
    if missing > 0 {
        lost::note("missing", &report.missing, missing, "`--allow-missing --json` lists them");
        let missing = missing - report.written_off_files;
        if missing > 0 && !args.allow_missing {
            return Err(CliError::unavailable(format!(
                "the backup was not completed: {missing} files or old versions are unavailable; the data of \
                 the others was saved"
            ))
            .hint("run the backup again once their file servers are up or the files are repaired")
            .hint("or complete it without them: --allow-missing"));
        }
    }
    let folder = folder.clone();
    blocking(move || folder.land_index(&temporary, applied_index)).await?;
    Ok(report)
}

enum ExtentFetchOutcome {
    AlreadyPresent,
    Fetched,
    /// No copy is readable. Holds the reason.
    Missing(String),
    WrittenOff,
}

async fn fetch(
    directory: &DirectoryClient,
    folder: &Arc<BackupFolder>,
    file: &BackupExtent,
    check: bool,
    wait_for_servers: &AtomicBool,
) -> Result<ExtentFetchOutcome, CliError> {
    let extent = &file.extent;
    let (blob, size) = (extent.blob_id, extent.size);
    let expected = (size, extent.sha256);
    if folder.look(blob, size)? == BackupBlobStatus::Already {
        let path = folder.blob_path(blob);
        if !check {
            return Ok(ExtentFetchOutcome::AlreadyPresent);
        }
        let shown = path.display().to_string();
        let found = blocking(move || Ok(file_sha256(&path)?)).await?;
        if found == expected {
            return Ok(ExtentFetchOutcome::AlreadyPresent);
        }
        Output::note(format_args!("note: {shown} is damaged; downloading it again"));
    }
    if extent.lost && size > 0 {
        return Ok(ExtentFetchOutcome::WrittenOff);
    }
    let temporary = folder.temporary_blob(blob);
    // One file that is lost must not keep all the others out of the backup.
    let lost = match directory.backup_blob(blob, size, &temporary, wait_for_servers.load(Ordering::Relaxed)).await {
        Ok(received) if received == expected => None,
        Ok(received) => Some(format!(
            "checksum mismatch: expected {size} bytes with SHA-256 {}, received {} bytes with {}. Check the \
             file servers with: ringmaster ring scrub",
            expected.1, received.0, received.1
        )),
        Err(error) if error.code() == Some(Code::NoReplicaAvailable) => {
            wait_for_servers.store(false, Ordering::Relaxed);
            Some(error.to_string())
        }
        Err(error) if error.code() == Some(Code::DataCorrupt) => Some(error.to_string()),
        Err(error) => {
            return Err(CliError::from(error)
                .about(format_args!("content {}", file.content_id))
                .hint("run the same command again to resume the backup"));
        }
    };
    if let Some(reason) = lost {
        // A failure is harmless: the next backup removes temporary files.
        let _ = tokio::fs::remove_file(&temporary).await;
        return Ok(ExtentFetchOutcome::Missing(reason));
    }
    let folder = folder.clone();
    blocking(move || folder.land_blob(&temporary, blob)).await?;
    Ok(ExtentFetchOutcome::Fetched)
}

/// Renews the hold periodically. Returns only when the hold has expired or a renewal is refused.
async fn renew_hold(directory: &DirectoryClient, hold: &HoldRequest, ttl: Duration) -> CliError {
    let renewal = HoldRequest { renew: true, ..hold.clone() };
    loop {
        tokio::time::sleep(ttl / 3).await;
        match directory.hold(&renewal).await.map_err(CliError::from) {
            Ok(()) => {}
            Err(error) if error.exit >= CliExitCode::Unavailable => Output::note(format_args!("note: {error}")),
            Err(error) => return error,
        }
    }
}

pub(super) async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> anyhow::Result<T> + Send + 'static,
) -> Result<T, CliError> {
    match spawn_blocking(work).await {
        Ok(done) => Ok(done?),
        Err(error) => Err(CliError::refused(error.to_string())),
    }
}

fn describe(report: &BackupReport) -> String {
    let mut text = format!("log entry: {}\nindex:     {}\n", report.applied_index, report.sha256);
    if report.index_only {
        text.push_str("data:      none, because this backup is index-only\n");
    } else {
        text.push_str(&format!(
            "extents:   {} ({} bytes)\nfetched:   {} ({} bytes)\n",
            report.extents, report.bytes, report.fetched, report.fetched_bytes
        ));
    }
    if report.written_off_files > 0 {
        text.push_str(&format!(
            "lost:      {} written-off files: a restore needs --without-damaged\n",
            report.written_off_files
        ));
    }
    if report.missing_files > report.written_off_files {
        text.push_str(&format!(
            "missing:   {} files, listed above: back up again, or restore with --without-damaged\n",
            report.missing_files - report.written_off_files
        ));
    }
    if let Some(swept) = report.swept {
        text.push_str(&format!(
            "removed:   {} backups, {} files ({} bytes)\nkept:      {} backups, {} of them incomplete\n",
            swept.indexes, swept.blobs, swept.bytes, swept.kept, swept.kept_incomplete
        ));
    }
    text
}

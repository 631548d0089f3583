//! The `restore` command: fills a new cluster from a backup.

#[cfg(feature = "server")]
mod index_only;
mod keys;
mod rows;
mod target;
mod upload;

use std::path::{Path, PathBuf};
use std::sync::Arc;

use serde::Serialize;

use self::keys::{RestoreDataKeys, SkippedAccessKey};
use self::rows::{BackupRowCounts, RestoreExclusions, read_rows};
use self::upload::{missing, send_contents, send_rows};
use super::backup::blocking;
use super::secret::{OperatorArgs, wrong_secret_hint};
use crate::error::CliError;
use crate::lost;
use crate::output::Output;
use crate::progress::ProgressReporter;
use crate::session::CliSession;
use ringmaster_backup::{
    BackupFileFault, BackupFolder, BackupIndex, DAMAGE_ADVICE, VerifiedBlobIds, list_faults, unused_contents,
    verify_index,
};
use ringmaster_client::DirectoryClient;
use ringmaster_domain::{Table, restored};
use ringmaster_protocol::key_ring::KeyRing;
use ringmaster_protocol::restore::{RestoreDoneRequest, RestoreStateName, RestoreStatusResponse, RestoredRowCounts};

/// Restore a backup into a new cluster
///
/// The new cluster and its file servers must be running and have no accounts. It receives the backup's files, users,
/// passwords, shares and settings, and keeps its own cluster ID. New file IDs and fencing tokens are higher than any
/// that the old cluster can have issued. Sessions and locks are not restored. Access keys are restored if the new
/// cluster has the old cluster's secret, or --old-secret-file provides it; otherwise they are listed as skipped.
///
/// The whole backup is verified before anything is sent. During the restore, the cluster responds to other clients
/// with 503. If the restore is interrupted, run the same command again.
///
/// With --index-only, it instead rebuilds one stopped directory node of the same cluster, whose file servers still
/// hold the data. See docs/operate/recovery.md.
#[derive(Debug, clap::Args)]
pub(crate) struct RestoreArgs {
    #[command(flatten)]
    options: RestoreSourceArgs,
    // The secret and the nodes of the new cluster.
    #[command(flatten)]
    operator: OperatorArgs,
    /// Restore only the index, offline, into the unused data_dir of the node that --config describes
    #[arg(long, requires = "config", conflicts_with_all = ["without_damaged", "secret_file"])]
    index_only: bool,
}

/// Which backup is restored, and how.
#[derive(Debug, clap::Args)]
pub(super) struct RestoreSourceArgs {
    /// Backup directory
    dir: PathBuf,
    /// File with the old cluster's secret, if it differs; needed to restore access keys
    #[arg(long, value_name = "FILE")]
    old_secret_file: Option<PathBuf>,
    /// Restore the backup with this log index, as listed by `verify`; by default the newest
    #[arg(long, value_name = "N")]
    index: Option<u64>,
    /// Skip damaged, missing or written-off versions instead of restoring nothing; intact older versions are restored
    #[arg(long)]
    without_damaged: bool,
    /// Number of files to upload in parallel
    #[arg(long, value_name = "N", default_value_t = PARALLEL, value_parser = clap::value_parser!(u32).range(1..=64))]
    parallel: u32,
}

impl RestoreSourceArgs {
    pub(super) fn new(dir: &Path, index: Option<u64>, old_secret_file: Option<PathBuf>, without_damaged: bool) -> Self {
        Self { dir: dir.to_owned(), old_secret_file, index, without_damaged, parallel: PARALLEL }
    }

    fn old_secret(&self) -> anyhow::Result<Option<KeyRing>> {
        self.old_secret_file.as_deref().map(KeyRing::read).transpose()
    }
}

const PARALLEL: u32 = 4;

#[derive(Default, Serialize)]
struct RestoreReport {
    cluster_id: String,
    backup: String,
    applied_index: u64,
    /// An earlier run had completed the restore, so this run sent nothing.
    restored_before: bool,
    entries: u64,
    users: u64,
    grants: u64,
    /// Old versions of files.
    versions: u64,
    /// Entries in the trash.
    trash: u64,
    /// Directories with their own retention settings.
    retentions: u64,
    /// Rows of bucket settings: buckets, their documents and published names.
    bucket_settings: u64,
    /// Properties of files and directories.
    properties: u64,
    groups: u64,
    /// Access keys.
    keys: u64,
    /// Access keys that were skipped because they are encrypted under another cluster's secret.
    left_out_keys: Vec<SkippedAccessKey>,
    /// Number of contents. A content is the stored data of a file version. A file that was modified in place has a tree
    /// of contents, whose inner nodes count too.
    contents: u64,
    /// Number of contents that this run sent.
    sent: u64,
    /// Total size of the contents. `None` if an earlier run skipped some, because this run does not know which.
    bytes: Option<u64>,
    /// Number of files and old versions that were skipped because the backup lacks their data.
    left_out: u64,
    /// The first `MAX_LISTED_FAULTS` skipped files, with the reasons.
    left_out_files: Vec<BackupFileFault>,
    /// The first `MAX_LISTED_FAULTS` files that were restored at an older version.
    reverted_files: Vec<BackupFileFault>,
}

pub(super) async fn run(args: RestoreArgs, session: &CliSession) -> Result<(), CliError> {
    let progress = ProgressReporter::new(&session.out);
    if args.index_only {
        let config = args.operator.config().ok_or_else(|| CliError::usage("--index-only needs --config"))?;
        #[cfg(not(feature = "server"))]
        return Err(CliError::client_only(&format!("restore the node of {}", config.display())));
        #[cfg(feature = "server")]
        {
            let (backup, old) = (open(&args.options.dir, args.options.index)?, args.options.old_secret()?);
            return progress.report_during(index_only::run(backup, config, old, session, &progress)).await;
        }
    }
    let (ring, members) = args.operator.read()?;
    let directory = session.operator(target::members(session, &ring, members).await?, &ring)?;
    let report = progress.report_during(restore(&args.options, &directory, &ring, &progress)).await?;
    session.out.success(&report, describe);
    Ok(())
}

/// Restores a backup into the running cluster whose secret is `ring`, and describes the result.
pub(super) async fn restore_into(
    options: &RestoreSourceArgs,
    directory: &DirectoryClient,
    ring: &KeyRing,
    session: &CliSession,
) -> Result<String, CliError> {
    let progress = ProgressReporter::new(&session.out);
    Ok(describe(&progress.report_during(restore(options, directory, ring, &progress)).await?))
}

/// Opens a backup folder. Also returns the path of the index at `log_index`, or of the newest index.
fn open(dir: &Path, log_index: Option<u64>) -> Result<(BackupFolder, PathBuf), CliError> {
    let folder = BackupFolder::open(dir)?;
    let path = match log_index {
        None => folder.latest()?,
        Some(log_index) => folder.of_entry(log_index).map_err(|error| CliError::usage(error.to_string()))?,
    };
    Ok((folder, path))
}

/// As [`open`], for a backup that includes the files' bytes.
pub(super) fn open_full(dir: &Path, log_index: Option<u64>) -> Result<(BackupFolder, PathBuf), CliError> {
    let (folder, path) = open(dir, log_index)?;
    if folder.is_index_only()? {
        return Err(CliError::refused(format!("{} holds index-only backups, without file data", dir.display()))
            .hint("restore it onto the existing file servers: ringmaster restore BACKUP --index-only --config FILE"));
    }
    Ok((folder, path))
}

async fn restore(
    args: &RestoreSourceArgs,
    directory: &DirectoryClient,
    ring: &KeyRing,
    progress: &ProgressReporter,
) -> Result<RestoreReport, CliError> {
    let old = args.old_secret()?;
    let (folder, path) = open_full(&args.dir, args.index)?;
    // Contact the cluster first, because reading the backup can take hours.
    let status = directory.restore_status().await.map_err(wrong_secret_hint)?;
    progress.begin(format!("reading {}", path.display()), 0);
    let index = Arc::new(blocking(move || BackupIndex::open(&path)).await?);
    check_target(&status, &index)?;
    let secrets = RestoreDataKeys::new(&status, &index, ring, old.as_ref())?;
    let backup = index.sha256.to_string();
    let mut report = RestoreReport {
        cluster_id: status.cluster_id.clone(),
        backup: backup.clone(),
        applied_index: index.head.applied_index,
        ..RestoreReport::default()
    };
    if status.state == RestoreStateName::Restored {
        return blocking(move || report_earlier_restore(report, &status, &index)).await;
    }

    let counters = progress.begin("checking the backup", index.extents);
    let shared_index = index.clone();
    let (folder, verified) = blocking(move || {
        let verified = verify_index(&folder, &shared_index, &mut VerifiedBlobIds::default(), &counters)?;
        Ok((folder, verified))
    })
    .await?;
    // The violations already existed in the original cluster, so they do not prevent the restore.
    if let Some(first) = verified.violations.first() {
        let count = verified.violations.len();
        Output::note(format_args!("note: the backup contains {count} invariant violations; the first: {first}"));
    }
    let mut damaged = verified.damaged;
    let (mut faults, mut left_out) = (verified.faults, verified.damaged_files);
    if status.state == RestoreStateName::Restoring && !damaged.is_empty() {
        // Contents that an earlier run sent remain valid, even if their data in the backup has been damaged since.
        let all = damaged.len();
        damaged = missing(directory, damaged).await?;
        if damaged.len() < all {
            let present = all - damaged.len();
            Output::note(format_args!("note: {present} damaged contents are not needed: an earlier run restored them"));
            let (shared_index, reasons) =
                (index.clone(), damaged.iter().map(|id| (*id, "it is damaged".to_owned())).collect());
            (faults, left_out) = blocking(move || list_faults(&shared_index, &reasons)).await?;
        }
    }
    report.left_out = left_out;
    if report.left_out > 0 {
        let label = if args.without_damaged { "skipped" } else { "damaged" };
        lost::note(label, &faults, report.left_out, "`ringmaster verify DIR --json` lists them");
        if !args.without_damaged {
            let first = faults.first().map(ToString::to_string).unwrap_or_default();
            return Err(CliError::refused(format!(
                "{} files in the backup are damaged; the first: {first}",
                report.left_out
            ))
            .hint("nothing was sent")
            .hint(DAMAGE_ADVICE));
        }
    }
    report.left_out_files = faults;
    let shared_index = index.clone();
    let (all, (reverted, count), skipped, keys) = blocking(move || {
        let keys = secrets.skipped_keys(&shared_index)?;
        let skipped = Arc::new(RestoreExclusions::new(&shared_index, damaged, secrets)?);
        Ok((count_contents(&shared_index)?, skipped.reverted_files(&shared_index)?, skipped, keys))
    })
    .await?;
    lost::note("older version", &reverted, count, "--json lists them");
    report.reverted_files = reverted;
    for key in &keys {
        Output::note(format_args!("note: skipped the access key {key}: it is encrypted with another cluster secret"));
    }
    report.left_out_keys = keys;
    let shared_index = index.clone();
    if let count @ 1.. = blocking(move || rows::lifecycle_buckets(&shared_index)).await? {
        Output::note(format_args!(
            "note: {count} buckets have lifecycle rules, so the cluster starts in safe mode: review the rules, and then \
             run `ringmaster safe-mode off`"
        ));
    }

    // Data is sent before metadata, so every restored file has its data even if the restore is interrupted.
    let counters = progress.begin("sending", all.saturating_sub(skipped.contents.len() as u64));
    send_contents(args, directory, &folder, &index, &skipped, &counters, &mut report).await?;
    progress.begin("sending users, files and shares", 0);
    let (nodes, counts) = send_rows(directory, &index, &skipped).await?;
    (report.contents, report.sent) = (report.contents + nodes, report.sent + nodes);
    report.count(&counts);
    let BackupRowCounts { entries, users, grants, versions, trash, retentions, properties, keys, groups, bucket_rows } =
        counts;
    let retentions = retentions + bucket_rows;
    let contents = report.contents;
    let done = RestoreDoneRequest {
        backup,
        entries,
        users,
        grants,
        contents,
        versions,
        trash,
        retentions,
        properties,
        keys,
        groups,
    };
    directory.restore_done(&done).await?;
    Ok(report)
}

impl RestoreReport {
    fn count(&mut self, counts: &BackupRowCounts) {
        (self.entries, self.users, self.grants) = (counts.entries, counts.users, counts.grants);
        (self.versions, self.trash) = (counts.versions, counts.trash);
        (self.retentions, self.properties, self.keys) = (counts.retentions, counts.properties, counts.keys);
        (self.groups, self.bucket_settings) = (counts.groups, counts.bucket_rows);
    }
}

/// Checks that the cluster can accept this backup, or was already restored from it.
fn check_target(status: &RestoreStatusResponse, index: &BackupIndex) -> Result<(), CliError> {
    if status.cluster_id == index.head.cluster_id {
        return Err(CliError::refused("the backup was taken from this same cluster")
            .hint("restore into a new cluster")
            .hint("to put lost data back into this one, run: ringmaster lost refill BACKUP"));
    }
    if index.head.schema_version > status.schema_version {
        return Err(CliError::refused("the backup is from a newer release than the new cluster")
            .hint(format!("run the new cluster with release {} or a newer one", index.head.release)));
    }
    let same_backup = status.backup.as_deref() == Some(&index.sha256.to_string());
    match status.state {
        RestoreStateName::InUse => Err(needs_new_cluster("this cluster is in use: it already has accounts")),
        RestoreStateName::Restoring if !same_backup => {
            Err(needs_new_cluster("another backup is being restored into this cluster"))
        }
        RestoreStateName::Restored if !same_backup => {
            Err(needs_new_cluster("this cluster was restored from another backup before"))
        }
        _ => Ok(()),
    }
}

fn needs_new_cluster(message: &str) -> CliError {
    CliError::refused(message)
        .hint("start a new cluster in new data directories, and restore before the first signup")
        .hint("for a single machine: ringmaster serve NEW-DIR --restore BACKUP")
}

/// Builds the report for a restore that earlier runs have completed.
fn report_earlier_restore(
    mut report: RestoreReport,
    status: &RestoreStatusResponse,
    index: &BackupIndex,
) -> anyhow::Result<RestoreReport> {
    report.restored_before = true;
    let mut bytes = 0_u64;
    let mut counts = read_rows(index, &RestoreExclusions::default(), &mut |_| Ok(()))?;
    let unused = unused_contents(index, |_, _| false)?;
    index.each_extent(|id, extent| {
        bytes += if unused.contains(&id) { 0 } else { extent.size };
        Ok(())
    })?;
    let all = count_contents(index)?.saturating_sub(unused.len() as u64);
    report.contents = all;
    let in_backup = counts.entries + counts.versions;
    if let Some(received) = status.came {
        let RestoredRowCounts {
            entries,
            users,
            grants,
            contents,
            versions,
            trash,
            retentions,
            properties,
            keys,
            groups,
        } = received;
        // The cluster's count of retention rules includes the rows of bucket settings. A restore never skips those
        // rows, so their number in the backup can be subtracted.
        let (retentions, bucket_rows) = (retentions.saturating_sub(counts.bucket_rows), counts.bucket_rows);
        counts = BackupRowCounts {
            entries,
            users,
            grants,
            versions,
            trash,
            retentions,
            properties,
            keys,
            groups,
            bucket_rows,
        };
        report.contents = contents;
    }
    report.count(&counts);
    report.left_out = in_backup.saturating_sub(counts.entries + counts.versions);
    report.bytes = (report.contents == all).then_some(bytes);
    Ok(report)
}

/// Counts the contents in a backup.
fn count_contents(index: &BackupIndex) -> anyhow::Result<u64> {
    let mut count = 0;
    index.each(Table::Contents, |_, value| {
        count += u64::from(restored::is_backed_up(index, value)?);
        Ok(())
    })?;
    Ok(count)
}

fn describe(report: &RestoreReport) -> String {
    let mut text = String::new();
    if report.restored_before {
        text.push_str("this backup was already restored into this cluster; nothing was sent\n");
    }
    text.push_str(&format!("cluster:   {}\n", report.cluster_id));
    text.push_str(&format!("log entry: {} of the old cluster\n", report.applied_index));
    let bytes = report.bytes.map_or_else(String::new, |bytes| format!(" ({bytes} bytes)"));
    text.push_str(&format!("contents:  {}{bytes}, {} sent now\n", report.contents, report.sent));
    if report.left_out > 0 {
        let suffix = if report.restored_before { "" } else { ", listed above" };
        text.push_str(&format!("skipped:   {} damaged files{suffix}\n", report.left_out));
    }
    text.push_str(&format!(
        "entries:   {}\nusers:     {}\ngroups:    {}\nshares:    {}\nversions:  {} older\n\
         trash:     {} entries\nretention: {} directories\nbuckets:   {} settings\n\
         properties: {}\nkeys:      {}, {} skipped\n",
        report.entries,
        report.users,
        report.groups,
        report.grants,
        report.versions,
        report.trash,
        report.retentions,
        report.bucket_settings,
        report.properties,
        report.keys,
        report.left_out_keys.len()
    ));
    text
}

use std::path::{Path, PathBuf};

use serde::Serialize;

use super::backup::blocking;
use crate::error::CliError;
use crate::lost;
use crate::progress::ProgressReporter;
use crate::session::CliSession;
use ringmaster_backup::{BackupFolder, BackupIndex, BackupVerifyReport, DAMAGE_ADVICE, VerifiedBlobIds, verify_index};
use ringmaster_domain::WallTime;
use ringmaster_protocol::api;

/// Verify a backup, or the data directory of a stopped directory node
///
/// For a backup, reads every index and all file data and compares them with their checksums. Damaged or missing files
/// are listed by owner and path: the first 100 of each backup, or 10,000 with --json.
#[derive(Debug, clap::Args)]
pub(crate) struct VerifyArgs {
    /// Backup directory, or the data_dir of a directory node
    dir: PathBuf,
}

#[derive(Serialize)]
struct DataDirVerifyReport {
    applied_index: Option<u64>,
    state_sha256: String,
    rows: u64,
    violations: Vec<String>,
}

#[derive(Serialize)]
struct BackupFolderReport {
    latest: Option<PathBuf>,
    /// Sorted newest first.
    backups: Vec<DatedBackupVerification>,
    /// Errors of the folder itself, and of indexes that cannot be used at all.
    unusable: Vec<String>,
}

#[derive(Serialize)]
struct DatedBackupVerification {
    taken_at: String,
    #[serde(flatten)]
    verified: BackupVerifyReport,
}

pub(super) async fn run(args: VerifyArgs, session: &CliSession) -> Result<(), CliError> {
    if BackupFolder::is_one(&args.dir) {
        return verify_backups(&args.dir, session).await;
    }
    #[cfg(not(feature = "server"))]
    return Err(CliError::client_only(&format!("verify {}: it is not a backup", args.dir.display())));
    #[cfg(feature = "server")]
    verify_data_dir(args, session).await
}

#[cfg(feature = "server")]
async fn verify_data_dir(args: VerifyArgs, session: &CliSession) -> Result<(), CliError> {
    use ringmaster_consensus::{StateInspection, inspect};

    let dir = args.dir.clone();
    let StateInspection { applied_index, state_sha256, rows, violations } = blocking(move || inspect(&dir)).await?;
    let violations: Vec<String> =
        violations.into_iter().map(|broken| format!("{}: {}", broken.invariant, broken.detail)).collect();
    let report = DataDirVerifyReport { applied_index, state_sha256, rows, violations };
    session.out.result(&report, |report| {
        let applied = report.applied_index.map_or_else(|| "none".to_owned(), |index| index.to_string());
        let mut text = format!("applied: {applied}\nrows:    {}\nstate:   {}\n", report.rows, report.state_sha256);
        for broken in &report.violations {
            text.push_str(broken);
            text.push('\n');
        }
        text
    });
    if report.violations.is_empty() {
        return Ok(());
    }
    let found = report.violations.len();
    Err(CliError::refused(format!("{found} invariant violations in {}", args.dir.display())).hint(
        "remove this node (`ringmaster cluster remove`), move its data directory aside, add it with a \
             new ID, and report the output above as a bug",
    ))
}

async fn verify_backups(dir: &Path, session: &CliSession) -> Result<(), CliError> {
    let dir = dir.to_owned();
    let progress = ProgressReporter::new(&session.out);
    let reporter = progress.clone();
    let work = blocking(move || {
        let folder = BackupFolder::open(&dir)?;
        let mut report = BackupFolderReport { latest: None, backups: Vec::new(), unusable: Vec::new() };
        match folder.latest() {
            Ok(latest) => report.latest = Some(latest),
            Err(error) => report.unusable.push(format!("{error:#}")),
        }
        let mut known = VerifiedBlobIds::default();
        // Continue after a damaged index: the others may be intact.
        for path in folder.list()?.into_iter().rev() {
            reporter.begin(format!("reading {}", path.display()), 0);
            let verified = BackupIndex::open(&path).and_then(|index| {
                let counters =
                    reporter.begin(format!("checking log entry {}", index.head.applied_index), index.extents);
                verify_index(&folder, &index, &mut known, &counters)
            });
            match verified {
                Ok(verified) => {
                    report.backups.push(DatedBackupVerification {
                        taken_at: api::format_time(WallTime(verified.taken_at_wall_ms)),
                        verified,
                    });
                }
                Err(error) => report.unusable.push(format!("{error:#}")),
            }
        }
        Ok(report)
    });
    let report = progress.report_during(work).await?;
    session.out.result(&report, describe);
    let errors = |backup: &DatedBackupVerification| backup.verified.damaged_files - backup.verified.written_off_files;
    let first =
        report.backups.iter().filter(|backup| errors(backup) > 0).find_map(|backup| backup.verified.faults.first());
    let first = report.unusable.first().cloned().or_else(|| first.map(ToString::to_string));
    if let Some(first) = first {
        let damaged: u64 = report.backups.iter().map(errors).sum();
        let found = report.unusable.len() as u64 + damaged;
        return Err(CliError::refused(format!("{found} errors in the backup; the first: {first}")).hint(DAMAGE_ADVICE));
    }
    let broken: usize = report.backups.iter().map(|backup| backup.verified.violations.len()).sum();
    if broken == 0 {
        return Ok(());
    }
    Err(CliError::refused(format!("{broken} invariant violations in the cluster that was backed up"))
        .hint("the files are readable; report the output above as a bug"))
}

fn describe(report: &BackupFolderReport) -> String {
    let mut text = String::new();
    for DatedBackupVerification { taken_at, verified: backup } in &report.backups {
        let BackupVerifyReport {
            applied_index, sha256, rows, extents, bytes, violations, faults, damaged_files, ..
        } = backup;
        let verdict = match damaged_files {
            0 if backup.index_only => "index only, without file data".to_owned(),
            0 => "intact".to_owned(),
            count if *count == backup.written_off_files => {
                format!("intact, without {count} written-off files or old versions")
            }
            count => format!("{count} files or old versions damaged or missing"),
        };
        text.push_str(&format!(
            "log entry {applied_index}: taken {taken_at}, {rows} rows, {extents} extents ({bytes} bytes), \
             {verdict} ({sha256})\n"
        ));
        let faults = lost::lines(faults, *damaged_files, "--json lists them");
        for line in faults.chain(violations.iter().cloned()) {
            text.push_str(&format!("  {line}\n"));
        }
    }
    for line in &report.unusable {
        text.push_str(&format!("{line}\n"));
    }
    text
}

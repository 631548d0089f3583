//! `ringmaster sync` walks both trees twice. The first pass transfers the files that differ. The second deletes
//! extraneous entries, and runs only if the first had no error. No state is saved between runs: unfinished work shows
//! up as a difference in the next run.

mod delete;
mod digest;
mod exclude;
mod pattern;
mod report;
mod side;
mod transfer;
mod trees;

use std::num::NonZeroU8;
use std::path::PathBuf;
use std::sync::atomic::Ordering;

use futures_util::stream::{self, Stream, StreamExt};
use serde::Serialize;

use super::get::{blocking, create_error, make_directory as make_folder};
use super::{ErrorTally, put};
use crate::attributes::DroppedAttributes;
use crate::error::CliError;
use crate::output::Output;
use crate::preserve::local::DirectoryModes;
use crate::preserve::stored;
use crate::progress::ProgressReporter;
use crate::readability::ReadabilityCheck;
use crate::remote::{RemoteArg, RemotePath};
use crate::replacement::is_partial_name;
use crate::session::CliSession;
use exclude::ExcludeSet;
use pattern::ExcludePattern;
use report::{SyncAction, SyncChange, SyncSummary};
use ringmaster_backup::BackupScanProgress;
use ringmaster_client::DirectoryClient;
use ringmaster_platform::local;
use ringmaster_platform::shell::quote;
use ringmaster_protocol::api::{EntryInfo, EntryKindName, PermissionName};
use ringmaster_protocol::fs::InodeKindName;
use ringmaster_protocol::problem::Code;
use side::{SyncItem, SyncLocation, SyncOperand};
use transfer::FileSyncer;
use trees::{SyncPair, SyncPaths, SyncWalk, SyncWalkStep};

/// Synchronize a directory to, from or within the cluster
///
/// A path in the cluster has a colon before its first slash, as with scp: :/PATH for your own files, OWNER:/PATH for
/// another user's, or id:N. Any other path is local; prefix it with ./ if it contains a colon.
///
/// Files with the same size and modification time are skipped. If only the time differs, checksums decide. Special
/// files, and symbolic links without --preserve, are skipped in FROM and never replaced or deleted in TO. In the
/// cluster, both count as ordinary files without --preserve. Owners and times before 1970 are not stored. If a run is
/// interrupted, the same command resumes it.
///
/// On a file system that ignores case, a local file whose name differs only in case is overwritten only with --delete.
/// Two remote names that it cannot tell apart are an error, and nothing is deleted.
#[derive(Debug, clap::Args)]
pub(crate) struct SyncArgs {
    /// Source directory
    from: SyncOperand,
    /// Destination directory; created if it does not exist
    to: SyncOperand,
    /// Delete entries of TO that are not in FROM, after all transfers have succeeded. Remote files go to the trash;
    /// local files are deleted permanently
    #[arg(long)]
    delete: bool,
    /// Delete nothing, and fail, if --delete would remove more than N files and directories
    #[arg(long, value_name = "N", requires = "delete")]
    max_delete: Option<u64>,
    /// Do not ask before --delete empties TO because FROM is empty
    #[arg(short, long)]
    yes: bool,
    /// Show what would be done, without changing anything
    #[arg(short = 'n', long)]
    dry_run: bool,
    /// Skip entries with this name on both sides; with a slash, this path below FROM. Supports * ? [a-z] {a,b} and **/
    ///
    /// Excluded entries are not transferred, overwritten or deleted. A trailing slash is ignored. A path may also
    /// start with FROM or TO, such as /mnt/photos/private. Patterns are case-sensitive and ignore Unicode
    /// normalization.
    ///
    /// Commas, backslashes, quotes and spaces are literal. If a pattern such as `cache,private` would protect a file in
    /// another program's syntax, sync refuses to delete that file or to overwrite it locally. Write `[,]` for a comma
    /// in a name.
    #[arg(long, value_name = "PATTERN")]
    exclude: Vec<ExcludePattern>,
    /// Read exclude patterns from a file (- for standard input), one per line
    ///
    /// The file may have up to 1 MiB, in UTF-8 or UTF-16. Empty lines and lines that start with # or ; are ignored.
    /// rsync's `- PATTERN` is accepted; include rules (`!PATTERN`, `+ PATTERN`) are refused.
    #[arg(long, value_name = "FILE")]
    exclude_from: Vec<PathBuf>,
    /// Compare checksums even if size and modification time match; a remote file that has none is read in full
    #[arg(short, long)]
    checksum: bool,
    /// Also synchronize modes (without set-ID bits) and symbolic links
    ///
    /// Links are replaced and deleted like files, and never followed. TO itself keeps its mode if it exists.
    #[arg(long)]
    preserve: bool,
    /// Number of files to transfer in parallel
    #[arg(long, value_name = "N", default_value = "4")]
    parallel: NonZeroU8,
}

pub(super) async fn run(args: SyncArgs, session: &CliSession) -> Result<(), CliError> {
    let directory = session.directory()?;
    let mut patterns = args.exclude.clone();
    for list in args.exclude_from.clone() {
        patterns.extend(blocking(move || exclude::read_list(&list)).await?);
    }
    let (paths, target_exists) = open(&args, &directory).await?;
    let excludes = ExcludeSet::new(patterns, &paths, &directory).await?;
    let progress = ProgressReporter::new(&session.out);
    let counters = progress.begin("comparing", 0);
    let modes = DirectoryModes::default();
    let sync = SyncRun { args: &args, out: &session.out, directory: &directory, counters: &counters, excludes, modes };
    let mut summary = SyncSummary::new(SyncAction::between(&paths), args.dry_run);
    if !target_exists {
        sync.create_directory(&paths.to, "").await?;
    }
    if args.preserve {
        let mode = if target_exists { None } else { paths.from.root_mode(&directory).await? };
        // TO may be a symbolic link to a directory. Appending `.` follows the link.
        let root = if let SyncLocation::Local(folder) = &paths.to {
            SyncLocation::Local(folder.join("."))
        } else {
            paths.to.clone()
        };
        sync.set_directory_mode(&root, mode).await?;
    }
    progress.report_during(sync.transfer(&paths, target_exists, &mut summary)).await.map_err(|error| {
        match args.delete {
            true => error.hint("nothing was deleted: --delete runs only after all transfers have succeeded"),
            false => error,
        }
    })?;
    // A destination that did not exist has nothing to delete.
    if args.delete && target_exists {
        let plan = sync.check_deletions(&paths).await.map_err(|error| error.hint("nothing was deleted"))?;
        summary.deleted = progress.report_during(sync.delete(&paths, plan)).await?;
    }
    sync.modes.finish()?;
    sync.print(&summary);
    Ok(())
}

/// Resolves both directories. Also returns whether the destination exists.
async fn open(args: &SyncArgs, directory: &DirectoryClient) -> Result<(SyncPaths, bool), CliError> {
    let (from, source) = match &args.from {
        SyncOperand::Local(path) if path.is_dir() => (SyncLocation::Local(path.clone()), None),
        SyncOperand::Local(path) => {
            return Err(CliError::refused(format!("{} is not a local directory", path.display())).hint(
                "write a directory in the cluster as :/PATH; to upload a single file, use: ringmaster \
                     put",
            ));
        }
        SyncOperand::Cluster(remote) => {
            let stat = directory.stat(&remote.name()).await.map_err(|error| CliError::from(error).about(remote))?;
            let stat = must_be_directory(stat, remote)?;
            (SyncLocation::Cluster(RemotePath::from_stat(&stat)?), Some(stat))
        }
    };
    let (to, target_exists) = match &args.to {
        SyncOperand::Local(path) if source.is_none() => {
            let example = quote(format!(":{}", path.display()));
            return Err(CliError::usage("both directories are local")
                .hint(format!("a path in the cluster starts with a colon, such as {example}")));
        }
        SyncOperand::Local(path) if path.exists() && !path.is_dir() => {
            return Err(
                CliError::refused(format!("{} is not a directory", path.display())).hint("choose another destination")
            );
        }
        SyncOperand::Local(path) => (SyncLocation::Local(path.clone()), path.exists()),
        SyncOperand::Cluster(remote) => match directory.stat(&remote.name()).await.map_err(CliError::from) {
            Ok(stat) => (SyncLocation::Cluster(RemotePath::from_stat(&must_be_directory(stat, remote)?)?), true),
            Err(error) => match remote {
                RemoteArg::Path { place, .. } if error.is(Code::NotFound) => {
                    (SyncLocation::Cluster(place.clone()), false)
                }
                _ => return Err(error.about(remote)),
            },
        },
    };
    if let (Some(source), SyncLocation::Cluster(one), SyncLocation::Cluster(other)) = (&source, &from, &to)
        && overlap(source, one, other)
    {
        return Err(
            CliError::usage(format!("{one} and {other} overlap")).hint("neither directory may contain the other")
        );
    }
    Ok((SyncPaths { from, to }, target_exists))
}

fn must_be_directory(stat: EntryInfo, remote: &RemoteArg) -> Result<EntryInfo, CliError> {
    if stat.kind == EntryKindName::Directory {
        return Ok(stat);
    }
    Err(CliError::refused(format!("{remote} is a file"))
        .hint("sync works on directories; for a single file, use ringmaster get or put"))
}

/// Whether the two directories are the same, or one contains the other.
fn overlap(source: &EntryInfo, from: &RemotePath, to: &RemotePath) -> bool {
    let same_tree = match &to.owner {
        None => source.permission == PermissionName::Owner,
        Some(owner) => *owner == source.owner,
    };
    let (from, to) = (from.path.components(), to.path.components());
    same_tree && (from.starts_with(to) || to.starts_with(from))
}

fn display_path(side: &SyncLocation) -> String {
    match side {
        SyncLocation::Local(path) => path.display().to_string(),
        SyncLocation::Cluster(place) => place.to_string(),
    }
}

/// The state of one `sync` invocation.
struct SyncRun<'a> {
    args: &'a SyncArgs,
    out: &'a Output,
    directory: &'a DirectoryClient,
    counters: &'a BackupScanProgress,
    excludes: ExcludeSet,
    modes: DirectoryModes,
}

impl SyncRun<'_> {
    /// Returns the error that forbids overwriting the local file of a pair, if there is one.
    fn overwrite_veto(&self, pair: &SyncPair) -> Option<CliError> {
        if pair.is_respelled && !self.args.delete {
            let error = CliError::refused(format!(
                "it would overwrite {}, which this file system treats as the same name",
                display_path(&pair.paths.to)
            ));
            return Some(error.hint("move that file away, or use --delete to replace it"));
        }
        self.excludes.ambiguity_error(&pair.names)
    }

    fn report_change(&self, action: SyncAction, path: &str, bytes: Option<u64>) {
        self.print(&SyncChange { action, path, bytes, dry_run: self.args.dry_run });
    }

    /// Prints a message. `--quiet` suppresses it, except in a dry run, where it is the requested output.
    fn print(&self, message: &(impl Serialize + ToString)) {
        if self.args.dry_run {
            self.out.result(message, ToString::to_string);
        } else {
            self.out.success(message, ToString::to_string);
        }
    }

    /// Transfers the files that differ.
    async fn transfer(
        &self,
        paths: &SyncPaths,
        target_exists: bool,
        summary: &mut SyncSummary,
    ) -> Result<(), CliError> {
        let SyncArgs { checksum: by_checksum, dry_run, preserve, .. } = *self.args;
        let dropped = DroppedAttributes::new(preserve);
        let readability = ReadabilityCheck::default();
        let syncer = &FileSyncer { directory: self.directory, by_checksum, dry_run, preserve, dropped, readability };
        let mut tally = ErrorTally::default();
        let trees = SyncWalk::new(self.directory, paths.clone(), target_exists, preserve);
        let mut transfers = self
            .files(trees)
            .map(|pair| async move {
                let pair = pair?;
                let result = syncer.transfer(&pair, self.overwrite_veto(&pair)).await;
                let bytes = result.map_err(|error| error.about(display_path(&pair.paths.from)))?;
                if bytes.is_none()
                    && pair.mode_differs
                    && !matches!(pair.from, Some(SyncItem::LocalLink | SyncItem::RemoteLink(_)))
                {
                    self.report_change(SyncAction::Chmod, &pair.names.join("/"), None);
                }
                Ok::<_, CliError>((pair.names, bytes))
            })
            .buffer_unordered(usize::from(self.args.parallel.get()))
            .boxed();
        while let Some(result) = transfers.next().await {
            match result {
                Ok((names, bytes)) => {
                    self.counters.files.fetch_add(1, Ordering::Relaxed);
                    self.counters.bytes.fetch_add(bytes.unwrap_or(0), Ordering::Relaxed);
                    summary.count(bytes);
                    if bytes.is_some() {
                        self.report_change(summary.action, &names.join("/"), bytes);
                    }
                }
                Err(error) if tally.continues_after(self.out, &error) => {}
                Err(_) => break,
            }
        }
        syncer.dropped.report(self.out);
        tally.result()
    }

    /// Yields each source file, paired with the destination's entry of that name. Creates directories along the way.
    fn files(&self, trees: SyncWalk) -> impl Stream<Item = Result<SyncPair, CliError>> + Send {
        stream::unfold(trees, move |mut trees| async move {
            loop {
                let pair = match trees.next().await? {
                    Ok(SyncWalkStep::SyncPair(pair)) => pair,
                    Ok(SyncWalkStep::End { .. }) => continue,
                    Err(error) => return Some((Err(error), trees)),
                };
                let pair = match pair {
                    pair if self.excludes.covers(&pair) => continue,
                    SyncPair { from: Some(SyncItem::Invalid(error)), .. }
                    | SyncPair { to: Some(SyncItem::Invalid(error)), .. } => {
                        return Some((Err(error.hint("to skip it, use --exclude")), trees));
                    }
                    pair => pair,
                };
                match (&pair.from, &pair.to) {
                    (None, _) => {}
                    (Some(SyncItem::Other(kind)), _) => {
                        Output::note(format_args!("skipped {}: it is {kind}", display_path(&pair.paths.from)));
                    }
                    (Some(SyncItem::LocalFile { .. }), _)
                        if pair.names.last().is_some_and(|name| is_partial_name(name)) => {}
                    (Some(SyncItem::Directory), None | Some(SyncItem::Directory)) => {
                        if let Err(error) = self.prepare(&pair).await {
                            return Some((Err(error), trees));
                        }
                        trees.enter(pair.names, pair.paths, true, pair.to.is_some());
                    }
                    (Some(SyncItem::Directory), Some(_))
                    | (Some(_), Some(SyncItem::Directory | SyncItem::Other(_))) => {
                        return Some((Err(kind_conflict(&pair)), trees));
                    }
                    (Some(_), _) => return Some((Ok(pair), trees)),
                }
            }
        })
    }

    /// Creates the directory of a pair if it is missing, and gives it its mode.
    async fn prepare(&self, pair: &SyncPair) -> Result<(), CliError> {
        let path = pair.names.join("/");
        if pair.to.is_none() {
            self.create_directory(&pair.paths.to, &path).await?;
        }
        if self.args.preserve {
            self.set_directory_mode(&pair.paths.to, pair.mode.filter(|_| pair.mode_differs)).await?;
        }
        if pair.to.is_some() && pair.mode_differs {
            self.report_change(SyncAction::Chmod, &format!("{path}/"), None);
        }
        Ok(())
    }

    /// Sets a directory's mode, if one is given. In either case a local directory is made writable, and gets its final
    /// mode when the run ends.
    async fn set_directory_mode(&self, side: &SyncLocation, mode: Option<u32>) -> Result<(), CliError> {
        match (side, mode) {
            _ if self.args.dry_run => Ok(()),
            (SyncLocation::Local(folder), _) => self.modes.open(folder, mode),
            (SyncLocation::Cluster(place), Some(mode)) => {
                let set = stored::set_mode(self.directory, &place.name(), InodeKindName::Directory, mode).await;
                set.map_err(|error| error.about(place))
            }
            (SyncLocation::Cluster(_), None) => Ok(()),
        }
    }

    /// `path` is relative to the two roots, and empty for the destination root itself.
    async fn create_directory(&self, side: &SyncLocation, path: &str) -> Result<(), CliError> {
        if !self.args.dry_run {
            match side {
                SyncLocation::Local(folder) if path.is_empty() => {
                    let folder = folder.clone();
                    blocking(move || {
                        local::make_folders(&folder, 0o777).map_err(|error| create_error(&folder, &error))
                    })
                    .await?;
                }
                SyncLocation::Local(folder) => {
                    let folder = folder.clone();
                    blocking(move || make_folder(&folder)).await?;
                }
                SyncLocation::Cluster(place) => drop(put::make_directory(self.directory, place).await?),
            }
        }
        if !path.is_empty() {
            self.report_change(SyncAction::Make, &format!("{path}/"), None);
        }
        Ok(())
    }
}

fn kind_conflict(pair: &SyncPair) -> CliError {
    let (from, to) = (display_path(&pair.paths.from), display_path(&pair.paths.to));
    let found = match &pair.to {
        Some(SyncItem::Directory) => "a directory".to_owned(),
        Some(SyncItem::Other(kind)) => kind.to_string(),
        Some(SyncItem::LocalLink | SyncItem::RemoteLink(_)) => "a symbolic link".to_owned(),
        _ => "a file".to_owned(),
    };
    CliError::refused(format!("cannot copy {from} to {to}, which is {found}")).hint("move it aside, then sync again")
}

//! `ringmaster sync` walks both trees twice. The first pass transfers the files that differ. The second deletes
//! extraneous entries, and runs only if the first had no error. No state is saved between runs: unfinished work shows
//! up as a difference in the next run.

mod carry;
mod delete;
mod digest;
mod exclude;
mod pattern;
mod report;
mod side;
mod trees;

use std::num::NonZeroU8;
use std::path::PathBuf;
use std::sync::atomic::Ordering;

use futures_util::stream::{self, Stream, StreamExt};
use serde::Serialize;

use super::get::{blocking, cannot_make, make_directory as make_folder};
use super::{Tally, put};
use crate::attributes::Dropped;
use crate::error::CliError;
use crate::output::Output;
use crate::preserve::local::DirectoryModes;
use crate::preserve::stored;
use crate::progress::Progress;
use crate::readability::ReadabilityCheck;
use crate::remote::{Place, Remote};
use crate::replacement::is_on_its_way;
use crate::session::Session;
use carry::Carrier;
use exclude::Excludes;
use pattern::Exclude;
use report::{Action, Change, Summary};
use ringmaster_backup::Seen;
use ringmaster_client::Directory;
use ringmaster_platform::local;
use ringmaster_platform::shell::quote;
use ringmaster_protocol::api::{Kind, PermissionName, Stat};
use ringmaster_protocol::fs::InodeKind;
use ringmaster_protocol::problem::Code;
use side::{Named, Side, What};
use trees::{At, Pair, Step, Trees};

/// Synchronize a directory to, from or within the cluster
///
/// A path in the cluster has a colon before its first slash, as with scp: :/PATH for your own files, OWNER:/PATH for
/// another user's, or id:N. Any other path is local; prefix it with ./ if it contains a colon.
///
/// Files with the same size and modification time are skipped. If only the time differs, checksums decide. Special
/// files, and symbolic links without --preserve, are skipped in FROM and never replaced or deleted in TO. In the cluster,
/// both count as ordinary files without --preserve. Owners and times
/// before 1970 are not stored. If a run is interrupted, the same command resumes it.
///
/// On a file system that ignores case, a local file whose name differs only in case is overwritten only with --delete.
/// Two remote names that it cannot tell apart are an error, and nothing is deleted.
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// Source directory
    from: Named,
    /// Destination directory; created if it does not exist
    to: Named,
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
    /// Commas, backslashes, quotes and spaces are literal. If a pattern such as `cache,private` would protect a file
    /// in another program's syntax, sync refuses to delete that file or to overwrite it locally. Write `[,]` for a comma
    /// in a name.
    #[arg(long, value_name = "PATTERN")]
    exclude: Vec<Exclude>,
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

pub(super) async fn run(args: Args, session: &Session) -> Result<(), CliError> {
    let directory = session.directory()?;
    let mut patterns = args.exclude.clone();
    for list in args.exclude_from.clone() {
        patterns.extend(blocking(move || exclude::read_list(&list)).await?);
    }
    let (at, is_there) = open(&args, &directory).await?;
    let excludes = Excludes::new(patterns, &at, &directory).await?;
    let progress = Progress::new(&session.out);
    let seen = progress.begin("comparing", 0);
    let modes = DirectoryModes::default();
    let sync = Run { args: &args, out: &session.out, directory: &directory, seen: &seen, excludes, modes };
    let mut summary = Summary::new(Action::between(&at), args.dry_run);
    if !is_there {
        sync.make(&at.to, "").await?;
    }
    if args.preserve {
        let mode = if is_there { None } else { at.from.root_mode(&directory).await? };
        // The user may name TO through a link.
        let root = if let Side::Here(folder) = &at.to { Side::Here(folder.join(".")) } else { at.to.clone() };
        sync.set_directory_mode(&root, mode).await?;
    }
    progress.beside(sync.carry(&at, is_there, &mut summary)).await.map_err(|error| match args.delete {
        true => error.hint("nothing was deleted: --delete runs only after all transfers have succeeded"),
        false => error,
    })?;
    // A destination that did not exist has nothing to delete.
    if args.delete && is_there {
        let plan = sync.check_deletions(&at).await.map_err(|error| error.hint("nothing was deleted"))?;
        summary.deleted = progress.beside(sync.delete(&at, plan)).await?;
    }
    sync.modes.finish()?;
    sync.say(&summary);
    Ok(())
}

/// Resolves both directories. Also returns whether the destination exists.
async fn open(args: &Args, directory: &Directory) -> Result<(At, bool), CliError> {
    let (from, source) = match &args.from {
        Named::Here(path) if path.is_dir() => (Side::Here(path.clone()), None),
        Named::Here(path) => {
            return Err(CliError::refused(format!("{} is not a local directory", path.display())).hint(
                "write a directory in the cluster as :/PATH; to upload a single file, use: ringmaster \
                     put",
            ));
        }
        Named::Cluster(remote) => {
            let stat = directory.stat(&remote.name()).await.map_err(|error| CliError::from(error).about(remote))?;
            let stat = must_be_directory(stat, remote)?;
            (Side::Cluster(Place::of(&stat)?), Some(stat))
        }
    };
    let (to, is_there) = match &args.to {
        Named::Here(path) if source.is_none() => {
            let example = quote(format!(":{}", path.display()));
            return Err(CliError::usage("both directories are local")
                .hint(format!("a path in the cluster starts with a colon, such as {example}")));
        }
        Named::Here(path) if path.exists() && !path.is_dir() => {
            return Err(
                CliError::refused(format!("{} is not a directory", path.display())).hint("choose another destination")
            );
        }
        Named::Here(path) => (Side::Here(path.clone()), path.exists()),
        Named::Cluster(remote) => match directory.stat(&remote.name()).await.map_err(CliError::from) {
            Ok(stat) => (Side::Cluster(Place::of(&must_be_directory(stat, remote)?)?), true),
            Err(error) => match remote {
                Remote::Place { place, .. } if error.is(Code::NotFound) => (Side::Cluster(place.clone()), false),
                _ => return Err(error.about(remote)),
            },
        },
    };
    if let (Some(source), Side::Cluster(one), Side::Cluster(other)) = (&source, &from, &to)
        && overlap(source, one, other)
    {
        return Err(
            CliError::usage(format!("{one} and {other} overlap")).hint("neither directory may contain the other")
        );
    }
    Ok((At { from, to }, is_there))
}

fn must_be_directory(stat: Stat, remote: &Remote) -> Result<Stat, CliError> {
    if stat.kind == Kind::Directory {
        return Ok(stat);
    }
    Err(CliError::refused(format!("{remote} is a file"))
        .hint("sync works on directories; for a single file, use ringmaster get or put"))
}

/// Whether the two directories are the same, or one contains the other.
fn overlap(source: &Stat, from: &Place, to: &Place) -> bool {
    let same_tree = match &to.owner {
        None => source.permission == PermissionName::Owner,
        Some(owner) => *owner == source.owner,
    };
    let (from, to) = (from.path.components(), to.path.components());
    same_tree && (from.starts_with(to) || to.starts_with(from))
}

fn shown(side: &Side) -> String {
    match side {
        Side::Here(path) => path.display().to_string(),
        Side::Cluster(place) => place.to_string(),
    }
}

/// The state of one `sync` invocation.
struct Run<'a> {
    args: &'a Args,
    out: &'a Output,
    directory: &'a Directory,
    seen: &'a Seen,
    excludes: Excludes,
    modes: DirectoryModes,
}

impl Run<'_> {
    /// A reason not to overwrite the local file of a pair.
    fn objection(&self, pair: &Pair) -> Option<CliError> {
        if pair.is_respelled && !self.args.delete {
            let error = CliError::refused(format!(
                "it would overwrite {}, which this file system treats as the same name",
                shown(&pair.at.to)
            ));
            return Some(error.hint("move that file away, or use --delete to replace it"));
        }
        self.excludes.doubt(&pair.names)
    }

    fn tell(&self, action: Action, path: &str, bytes: Option<u64>) {
        self.say(&Change { action, path, bytes, dry_run: self.args.dry_run });
    }

    /// Prints a message. `--quiet` suppresses it, except in a dry run, where it is the requested output.
    fn say(&self, what: &(impl Serialize + ToString)) {
        if self.args.dry_run {
            self.out.answer(what, ToString::to_string);
        } else {
            self.out.done(what, ToString::to_string);
        }
    }

    /// Transfers the files that differ.
    async fn carry(&self, at: &At, is_there: bool, summary: &mut Summary) -> Result<(), CliError> {
        let Args { checksum: by_checksum, dry_run, preserve, .. } = *self.args;
        let dropped = Dropped::new(preserve);
        let readability = ReadabilityCheck::default();
        let carrier = &Carrier { directory: self.directory, by_checksum, dry_run, preserve, dropped, readability };
        let mut tally = Tally::default();
        let trees = Trees::new(self.directory, at.clone(), is_there, preserve);
        let mut carrying = self
            .files(trees)
            .map(|pair| async move {
                let pair = pair?;
                let carried = carrier.carry(&pair, self.objection(&pair)).await;
                let bytes = carried.map_err(|error| error.about(shown(&pair.at.from)))?;
                if bytes.is_none() && pair.mode_differs && !matches!(pair.from, Some(What::Link | What::StoredLink(_)))
                {
                    self.tell(Action::Chmod, &pair.names.join("/"), None);
                }
                Ok::<_, CliError>((pair.names, bytes))
            })
            .buffer_unordered(usize::from(self.args.parallel.get()))
            .boxed();
        while let Some(result) = carrying.next().await {
            match result {
                Ok((names, bytes)) => {
                    self.seen.files.fetch_add(1, Ordering::Relaxed);
                    self.seen.bytes.fetch_add(bytes.unwrap_or(0), Ordering::Relaxed);
                    summary.count(bytes);
                    if bytes.is_some() {
                        self.tell(summary.action, &names.join("/"), bytes);
                    }
                }
                Err(error) if tally.goes_on_after(self.out, &error) => {}
                Err(_) => break,
            }
        }
        carrier.dropped.report(self.out);
        tally.result()
    }

    /// Yields each source file, paired with the destination's entry of that name. Creates directories along the way.
    fn files(&self, trees: Trees) -> impl Stream<Item = Result<Pair, CliError>> + Send {
        stream::unfold(trees, move |mut trees| async move {
            loop {
                let pair = match trees.next().await? {
                    Ok(Step::Pair(pair)) => pair,
                    Ok(Step::End { .. }) => continue,
                    Err(error) => return Some((Err(error), trees)),
                };
                let pair = match pair {
                    pair if self.excludes.covers(&pair) => continue,
                    Pair { from: Some(What::Invalid(error)), .. } | Pair { to: Some(What::Invalid(error)), .. } => {
                        return Some((Err(error.hint("to skip it, use --exclude")), trees));
                    }
                    pair => pair,
                };
                match (&pair.from, &pair.to) {
                    (None, _) => {}
                    (Some(What::Other(kind)), _) => {
                        Output::note(format_args!("skipped {}: it is {kind}", shown(&pair.at.from)));
                    }
                    (Some(What::File { .. }), _) if pair.names.last().is_some_and(|name| is_on_its_way(name)) => {}
                    (Some(What::Directory), None | Some(What::Directory)) => {
                        if let Err(error) = self.prepare(&pair).await {
                            return Some((Err(error), trees));
                        }
                        trees.enter(pair.names, pair.at, true, pair.to.is_some());
                    }
                    (Some(What::Directory), Some(_)) | (Some(_), Some(What::Directory | What::Other(_))) => {
                        return Some((Err(in_the_way(&pair)), trees));
                    }
                    (Some(_), _) => return Some((Ok(pair), trees)),
                }
            }
        })
    }

    /// Creates the directory of a pair if it is missing, and gives it its mode.
    async fn prepare(&self, pair: &Pair) -> Result<(), CliError> {
        let path = pair.names.join("/");
        if pair.to.is_none() {
            self.make(&pair.at.to, &path).await?;
        }
        if self.args.preserve {
            self.set_directory_mode(&pair.at.to, pair.mode.filter(|_| pair.mode_differs)).await?;
        }
        if pair.to.is_some() && pair.mode_differs {
            self.tell(Action::Chmod, &format!("{path}/"), None);
        }
        Ok(())
    }

    /// A local directory is writable until the run ends, even if its mode does not change.
    async fn set_directory_mode(&self, at: &Side, mode: Option<u32>) -> Result<(), CliError> {
        match (at, mode) {
            _ if self.args.dry_run => Ok(()),
            (Side::Here(folder), _) => self.modes.open(folder, mode),
            (Side::Cluster(place), Some(mode)) => {
                let set = stored::set_mode(self.directory, &place.name(), InodeKind::Directory, mode).await;
                set.map_err(|error| error.about(place))
            }
            (Side::Cluster(_), None) => Ok(()),
        }
    }

    /// `path` is relative to the two roots, and empty for the destination root itself.
    async fn make(&self, at: &Side, path: &str) -> Result<(), CliError> {
        if !self.args.dry_run {
            match at {
                Side::Here(folder) if path.is_empty() => {
                    let folder = folder.clone();
                    blocking(move || local::make_folders(&folder, 0o777).map_err(|error| cannot_make(&folder, &error)))
                        .await?;
                }
                Side::Here(folder) => {
                    let folder = folder.clone();
                    blocking(move || make_folder(&folder)).await?;
                }
                Side::Cluster(place) => drop(put::make_directory(self.directory, place).await?),
            }
        }
        if !path.is_empty() {
            self.tell(Action::Make, &format!("{path}/"), None);
        }
        Ok(())
    }
}

fn in_the_way(pair: &Pair) -> CliError {
    let (from, to) = (shown(&pair.at.from), shown(&pair.at.to));
    let what = match &pair.to {
        Some(What::Directory) => "a directory".to_owned(),
        Some(What::Other(kind)) => kind.to_string(),
        Some(What::Link | What::StoredLink(_)) => "a symbolic link".to_owned(),
        _ => "a file".to_owned(),
    };
    CliError::refused(format!("cannot copy {from} to {to}, which is {what}")).hint("move it aside, then sync again")
}

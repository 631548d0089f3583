//! Two walks over both trees: the first carries what differs, the second deletes what is left over, and only where the first has
//! met no error. Nothing is remembered between runs. What a run has left undone is what differs at the next.

mod carry;
mod exclude;
mod report;
mod side;
mod trees;

use std::fs;
use std::num::NonZeroU8;
use std::sync::atomic::Ordering;

use futures_util::stream::{self, FuturesUnordered, Stream, StreamExt};
use serde::Serialize;

use super::get::{blocking, cannot_make, make_directory as make_folder};
use super::{Tally, put};
use crate::error::CliError;
use crate::output::Output;
use crate::progress::Progress;
use crate::remote::{Place, Remote};
use crate::replacement::is_on_its_way;
use crate::session::Session;
use carry::Carrier;
use exclude::Exclude;
use report::{Action, Change, Summary};
use ringmaster_backup::Seen;
use ringmaster_client::Directory;
use ringmaster_platform::local;
use ringmaster_protocol::api::{Delete, FileName, Kind, PermissionName, Stat};
use ringmaster_protocol::problem::Code;
use side::{Named, Side, What};
use trees::{At, Pair, Step, Trees};

/// Make one directory like another: from this machine to the cluster, back, or inside the cluster
///
/// What is in the cluster has a colon in front of its first slash, as with scp: :/PATH for your own tree, OWNER:/PATH for somebody
/// else's, id:N. Everything else is on this machine; ./ in front makes that certain.
///
/// All that is in FROM comes to be in TO. Files of the same size and time are passed over, and those that differ in their time
/// alone are compared by their checksums. Links and devices are passed over. Break it off when you like: the same command goes on.
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    from: Named,
    to: Named,
    /// Delete what is in TO and not in FROM, at the end, where all else went well. In the cluster it goes to the trash
    #[arg(long)]
    delete: bool,
    /// Say what would be done, and do nothing
    #[arg(short = 'n', long)]
    dry_run: bool,
    /// Pass over what has this name, on both sides; with a slash, this path below FROM. * ? [a-z] and **/ are understood
    #[arg(long, value_name = "PATTERN")]
    exclude: Vec<Exclude>,
    /// Compare checksums also where size and time are the same
    #[arg(short, long)]
    checksum: bool,
    /// How many files are on their way at once
    #[arg(long, value_name = "N", default_value = "4")]
    parallel: NonZeroU8,
}

pub(super) async fn run(args: Args, session: &Session) -> Result<(), CliError> {
    let directory = session.directory()?;
    let (at, is_there) = open(&args, &directory).await?;
    let progress = Progress::new(&session.out);
    let seen = progress.begin("comparing", 0);
    let sync = Run { args: &args, out: &session.out, directory: &directory, seen: &seen };
    let mut summary = Summary::new(Action::between(&at), args.dry_run);
    if !is_there {
        sync.make(&at.to, "").await?;
    }
    progress.beside(sync.carry(&at, is_there, &mut summary)).await.map_err(|error| match args.delete {
        true => error.hint("nothing was deleted: that waits until all else has gone well"),
        false => error,
    })?;
    // What was only to be made has nothing in it.
    if args.delete && is_there {
        progress.beside(sync.delete(&at, &mut summary)).await?;
    }
    sync.say(&summary);
    Ok(())
}

/// The two directories, and whether the second is there.
async fn open(args: &Args, directory: &Directory) -> Result<(At, bool), CliError> {
    let (from, source) = match &args.from {
        Named::Here(path) if path.is_dir() => (Side::Here(path.clone()), None),
        Named::Here(path) => {
            return Err(CliError::refused(format!("{} is no directory of this machine", path.display()))
                .hint("one in the cluster is written :/PATH; a single file is stored by: ringmaster put"));
        }
        Named::Cluster(remote) => {
            let stat = directory.stat(&remote.name()).await.map_err(|error| CliError::from(error).about(remote))?;
            let stat = must_be_directory(stat, remote)?;
            (Side::Cluster(Place::of(&stat)?), Some(stat))
        }
    };
    let (to, is_there) = match &args.to {
        Named::Here(path) if source.is_none() => {
            return Err(CliError::usage("both directories are on this machine")
                .hint(format!("one in the cluster is written with a colon in front, such as :{}", path.display())));
        }
        Named::Here(path) if path.exists() && !path.is_dir() => {
            return Err(CliError::refused(format!("{} is no directory", path.display())).hint("choose another place"));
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
        return Err(CliError::usage(format!("{one} and {other} are one in the other"))
            .hint("choose two places of which neither is below the other"));
    }
    Ok((At { from, to }, is_there))
}

fn must_be_directory(stat: Stat, remote: &Remote) -> Result<Stat, CliError> {
    if stat.kind == Kind::Directory {
        return Ok(stat);
    }
    Err(CliError::refused(format!("{remote} is a file")).hint("a single file is fetched by: ringmaster get"))
}

/// Whether one of the two is the other, or in it.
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

/// One run.
struct Run<'a> {
    args: &'a Args,
    out: &'a Output,
    directory: &'a Directory,
    seen: &'a Seen,
}

impl Run<'_> {
    fn excludes(&self, names: &[String]) -> bool {
        self.args.exclude.iter().any(|exclude| exclude.matches(names))
    }

    fn tell(&self, action: Action, path: &str, bytes: Option<u64>) {
        self.say(&Change { action, path, bytes, dry_run: self.args.dry_run });
    }

    /// What would be done is what was asked for; what was done is said unless the command is quiet.
    fn say(&self, what: &(impl Serialize + ToString)) {
        if self.args.dry_run {
            self.out.answer(what, ToString::to_string);
        } else {
            self.out.done(what, ToString::to_string);
        }
    }

    /// Brings over what differs.
    async fn carry(&self, at: &At, is_there: bool, summary: &mut Summary) -> Result<(), CliError> {
        let Args { checksum: by_checksum, dry_run, .. } = *self.args;
        let carrier = &Carrier { directory: self.directory, by_checksum, dry_run };
        let mut tally = Tally::default();
        let trees = Trees::new(self.directory, at.clone(), is_there);
        let mut carrying = self
            .files(trees)
            .map(|pair| async move {
                let Pair { names, at, from, to } = pair?;
                let Some(from) = from else { return Ok((names, None)) };
                let carried = carrier.carry(&at, &from, to.as_ref()).await;
                carried.map(|bytes| (names, bytes)).map_err(|error| error.about(shown(&at.from)))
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
        tally.result()
    }

    /// The files of the first side, each with what the second has in its place. Directories are made on the way.
    fn files(&self, trees: Trees) -> impl Stream<Item = Result<Pair, CliError>> + Send {
        stream::unfold(trees, move |mut trees| async move {
            loop {
                let pair = match trees.next().await? {
                    Ok(Step::Pair(pair)) => pair,
                    Ok(Step::End { .. }) => continue,
                    Err(error) => return Some((Err(error), trees)),
                };
                if self.excludes(&pair.names) {
                    continue;
                }
                match (&pair.from, &pair.to) {
                    (None, _) => {}
                    (Some(What::Other(kind)), _) => {
                        Output::note(format_args!("passed over {}: it is {kind}", shown(&pair.at.from)));
                    }
                    (Some(What::File { .. }), _) if pair.names.last().is_some_and(|name| is_on_its_way(name)) => {}
                    (Some(What::Directory), None) => {
                        if let Err(error) = self.make(&pair.at.to, &pair.names.join("/")).await {
                            return Some((Err(error), trees));
                        }
                        trees.enter(pair.names, pair.at, true, false);
                    }
                    (Some(What::Directory), Some(What::Directory)) => trees.enter(pair.names, pair.at, true, true),
                    (Some(What::Directory), Some(_)) | (Some(_), Some(What::Directory | What::Other(_))) => {
                        return Some((Err(in_the_way(&pair)), trees));
                    }
                    (Some(_), _) => return Some((Ok(pair), trees)),
                }
            }
        })
    }

    /// `path` is below both directories; empty for the second itself.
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

    /// Deletes what the second side alone has. It ends at the first error: what cannot be read may have what would be missed.
    async fn delete(&self, at: &At, summary: &mut Summary) -> Result<(), CliError> {
        let mut trees = Trees::new(self.directory, at.clone(), true);
        let mut deleting = FuturesUnordered::new();
        while let Some(step) = trees.next().await {
            match step? {
                Step::Pair(pair) if self.excludes(&pair.names) => trees.keep(),
                Step::Pair(Pair { names, at, from, to: Some(to) }) => match (&from, &to) {
                    (Some(What::Directory), What::Directory) => trees.enter(names, at, true, true),
                    (Some(_), _) => {}
                    (None, What::Other(kind)) => {
                        Output::note(format_args!("left {} alone: it is {kind}", shown(&at.to)));
                        trees.keep();
                    }
                    // In the cluster it goes as one, and comes back from the trash as one.
                    (None, What::Directory) if !self.args.exclude.is_empty() || matches!(at.to, Side::Here(_)) => {
                        trees.enter(names, at, false, true);
                    }
                    (None, _) => {
                        deleting.push(self.delete_one(names, at.to, to, true));
                        if deleting.len() >= usize::from(self.args.parallel.get()) {
                            summary.deleted += deleting.next().await.transpose()?.unwrap_or(0);
                        }
                    }
                },
                Step::End { names, at, is_left_over: true } => {
                    while let Some(deleted) = deleting.next().await {
                        summary.deleted += deleted?;
                    }
                    summary.deleted += self.delete_one(names, at.to, What::Directory, false).await?;
                }
                Step::Pair(_) | Step::End { .. } => {}
            }
        }
        while let Some(deleted) = deleting.next().await {
            summary.deleted += deleted?;
        }
        Ok(())
    }

    /// `recursive` is for a directory of the cluster. Answers with how many that were, which is one.
    async fn delete_one(&self, names: Vec<String>, at: Side, what: What, recursive: bool) -> Result<u64, CliError> {
        let is_directory = matches!(what, What::Directory);
        if !self.args.dry_run {
            match at {
                Side::Here(path) => {
                    blocking(move || {
                        let deleted = if is_directory { fs::remove_dir(&path) } else { fs::remove_file(&path) };
                        let cannot = format_args!("cannot delete {}", path.display()).to_string();
                        deleted.map_err(|error| CliError::local(cannot, &error))
                    })
                    .await?;
                }
                Side::Cluster(place) => {
                    let file = match &what {
                        // By its number: not what has come to its place since.
                        What::Stored(stat) => FileName { file_id: Some(stat.file_id), ..FileName::default() },
                        _ => place.name(),
                    };
                    let (permanently, break_locks, lock_token) = (false, false, None);
                    let delete = Delete { file, recursive, permanently, break_locks, lock_token };
                    match self.directory.delete(&delete).await.map_err(CliError::from) {
                        // A directory that nobody has asked for goes with the last thing in it.
                        Err(error) if !error.is(Code::NotFound) => return Err(error.about(place)),
                        _ => {}
                    }
                }
            }
        }
        let slash = if is_directory { "/" } else { "" };
        self.tell(Action::Delete, &format!("{}{slash}", names.join("/")), None);
        Ok(1)
    }
}

fn in_the_way(pair: &Pair) -> CliError {
    let (from, to) = (shown(&pair.at.from), shown(&pair.at.to));
    let what = match &pair.to {
        Some(What::Directory) => "a directory".to_owned(),
        Some(What::Other(kind)) => kind.to_string(),
        _ => "a file".to_owned(),
    };
    CliError::refused(format!("{from} cannot go to {to}, which is {what}")).hint("move that away, and sync again")
}

use std::ops::ControlFlow;
use std::pin::Pin;

use futures_util::stream::{self, Stream, StreamExt};

use super::Tally;
use super::mv::operands::{Operands, Target, blame, stat_of};
use crate::error::CliError;
use crate::remote::{Place, Remote};
use crate::session::Session;
use ringmaster_client::{ClientError, Directory};
use ringmaster_protocol::api::{FileName, Kind, Mkdir, PermissionName, Stat};
use ringmaster_protocol::problem::Code;
use ringmaster_protocol::properties::SetProperties;
use ringmaster_protocol::versions::Copy;

/// How many files of a tree are copied at once.
const PARALLEL: usize = 4;

/// Copy files or directories within the cluster
///
/// Copies are independent files that share the stored data, so no data is transferred. Properties are copied too. If
/// TO is a directory or ends with a slash, each FROM is copied into it under its own name. Existing files are never
/// overwritten.
#[derive(Debug, clap::Args)]
#[command(override_usage = "ringmaster cp [OPTIONS] <FROM>... <TO>")]
pub(crate) struct Args {
    #[command(flatten)]
    operands: Operands,
    /// Copy directories and their contents
    #[arg(short, long)]
    recursive: bool,
}

/// A source file and the destination of its copy.
struct Item {
    file_id: u64,
    shown: Place,
    to: Place,
}

type Children = Pin<Box<dyn Stream<Item = Result<Stat, ClientError>> + Send>>;

/// A directory that is being walked, and the destination of its entries.
struct Level {
    children: Children,
    shown: Place,
    to: Place,
}

pub(super) async fn run(args: Args, session: &Session) -> Result<(), CliError> {
    let directory = session.directory()?;
    let (sources, target) = args.operands.resolve(&directory).await?;
    let mut tally = Tally::default();
    for source in &sources {
        match copy_source(session, &directory, (source, &target), args.recursive, &mut tally).await {
            Ok(ControlFlow::Continue(())) => {}
            Err(error) if sources.len() == 1 => return Err(error),
            Err(error) if tally.goes_on_after(&session.out, &error) => {}
            Ok(ControlFlow::Break(())) | Err(_) => break,
        }
    }
    tally.result()
}

/// Copies one argument. Errors below a directory go to `tally`, and break if the cluster is unavailable.
async fn copy_source(
    session: &Session,
    directory: &Directory,
    (remote, target): (&Remote, &Target),
    recursive: bool,
    tally: &mut Tally,
) -> Result<ControlFlow<()>, CliError> {
    let source = stat_of(directory, remote).await?;
    let from = Place::of(&source)?;
    let to = target.place_for(&from)?;
    if source.kind == Kind::File {
        let stat = copy(directory, source.file_id, &to).await.map_err(|error| error.about(&to))?;
        session.out.answer(&stat, |_| String::new());
        return Ok(ControlFlow::Continue(()));
    }
    if !recursive {
        return Err(CliError::usage(format!("{remote} is a directory")).hint("use -r to copy a directory"));
    }
    let same_tree = match &to.owner {
        None => source.permission == PermissionName::Owner,
        Some(owner) => *owner == source.owner,
    };
    if same_tree && to.path.components().starts_with(from.path.components()) {
        return Err(CliError::usage(format!("cannot copy {remote} into itself")));
    }
    make_directory(directory, source.file_id, &to).await?;
    let mut copying = files(directory, from, to)
        .map(|item| async move {
            let Item { file_id, shown, to } = item?;
            let stat = copy(directory, file_id, &to).await.map_err(|error| blame(error, &shown, &to))?;
            Ok::<_, CliError>((to, stat))
        })
        .buffer_unordered(PARALLEL)
        .boxed();
    while let Some(result) = copying.next().await {
        match result {
            Ok((to, stat)) => session.out.done(&stat, |_| format!("{to}\n")),
            Err(error) if tally.goes_on_after(&session.out, &error) => {}
            Err(_) => return Ok(ControlFlow::Break(())),
        }
    }
    Ok(ControlFlow::Continue(()))
}

/// Yields all files below `from`, creating the destination directories along the way. A directory that cannot be listed
/// or created yields an error and is skipped. Only one page per level is held in memory.
fn files<'a>(
    directory: &'a Directory,
    from: Place,
    to: Place,
) -> impl Stream<Item = Result<Item, CliError>> + Send + use<'a> {
    let open = vec![Level::new(directory, from, to)];
    stream::unfold(open, move |mut open| async move {
        loop {
            let level = open.last_mut()?;
            let found = match level.children.next().await {
                None => {
                    open.pop();
                    continue;
                }
                Some(Err(error)) => {
                    let error = CliError::from(error).about(&level.shown);
                    open.pop();
                    return Some((Err(error), open));
                }
                Some(Ok(stat)) => level.child(&stat).map(|(shown, to)| (stat, shown, to)),
            };
            let (stat, shown, to) = match found {
                Ok(found) => found,
                Err(error) => return Some((Err(error), open)),
            };
            if stat.kind == Kind::File {
                return Some((Ok(Item { file_id: stat.file_id, shown, to }), open));
            }
            if let Err(error) = make_directory(directory, stat.file_id, &to).await {
                return Some((Err(error), open));
            }
            open.push(Level::new(directory, shown, to));
        }
    })
}

impl Level {
    fn new(directory: &Directory, shown: Place, to: Place) -> Self {
        Self { children: directory.list_entries(shown.name()).boxed(), shown, to }
    }

    /// Returns the source and destination paths of an entry of this directory.
    fn child(&self, stat: &Stat) -> Result<(Place, Place), CliError> {
        let shown = Place::of(stat)?;
        let to = self.to.join(shown.last())?;
        Ok((shown, to))
    }
}

/// Creates `to` with the properties of the source directory. An existing directory is left unchanged.
async fn make_directory(directory: &Directory, of: u64, to: &Place) -> Result<(), CliError> {
    let mkdir = Mkdir { path: to.path.to_string(), owner: to.owner.clone() };
    let made = match directory.mkdir(&mkdir).await.map_err(CliError::from) {
        Err(error) if error.is(Code::AlreadyExists) => return Ok(()),
        result => result.map_err(|error| error.about(to))?,
    };
    let by_id = |id| FileName { file_id: Some(id), ..FileName::default() };
    let about = |error| CliError::from(error).about(to);
    let set = directory.properties(&by_id(of)).await.map_err(about)?.properties;
    if set.is_empty() {
        return Ok(());
    }
    let change = SetProperties { file: by_id(made.file_id), set, ..SetProperties::default() };
    directory.set_properties(&change, None).await.map_err(about)
}

async fn copy(directory: &Directory, file_id: u64, to: &Place) -> Result<Stat, CliError> {
    let file = FileName { file_id: Some(file_id), ..FileName::default() };
    let copy = Copy { file, to: to.path.to_string(), to_owner: to.owner.clone(), replace: false };
    Ok(directory.copy(&copy).await?)
}

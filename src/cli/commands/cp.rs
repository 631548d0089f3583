use std::ops::ControlFlow;
use std::pin::Pin;

use futures_util::stream::{self, Stream, StreamExt};

use super::ErrorTally;
use super::mv::operands::{MoveDestination, MoveOperands, add_path_context, stat_of};
use crate::error::CliError;
use crate::remote::{RemoteArg, RemotePath};
use crate::session::CliSession;
use ringmaster_client::{ClientError, DirectoryClient};
use ringmaster_protocol::api::{EntryInfo, EntryKindName, FileSelector, MkdirRequest, PermissionName};
use ringmaster_protocol::problem::Code;
use ringmaster_protocol::properties::SetPropertiesRequest;
use ringmaster_protocol::versions::CopyFileRequest;

/// How many files of a tree are copied at once.
const PARALLEL: usize = 4;

/// Copy files or directories within the cluster
///
/// Copies are independent files that share the stored data, so no data is transferred. Properties are copied too. If
/// TO is a directory or ends with a slash, each FROM is copied into it under its own name. Existing files are never
/// overwritten.
#[derive(Debug, clap::Args)]
#[command(override_usage = "ringmaster cp [OPTIONS] <FROM>... <TO>")]
pub(crate) struct CpArgs {
    #[command(flatten)]
    operands: MoveOperands,
    /// Copy directories and their contents
    #[arg(short, long)]
    recursive: bool,
}

/// A source file and the destination of its copy.
struct FileCopyItem {
    file_id: u64,
    from: RemotePath,
    to: RemotePath,
}

type CopyEntryStream = Pin<Box<dyn Stream<Item = Result<EntryInfo, ClientError>> + Send>>;

/// A directory that is being walked, and the destination of its entries.
struct CopyWalkLevel {
    children: CopyEntryStream,
    from: RemotePath,
    to: RemotePath,
}

pub(super) async fn run(args: CpArgs, session: &CliSession) -> Result<(), CliError> {
    let directory = session.directory()?;
    let (sources, target) = args.operands.resolve(&directory).await?;
    let mut tally = ErrorTally::default();
    for source in &sources {
        match copy_source(session, &directory, (source, &target), args.recursive, &mut tally).await {
            Ok(ControlFlow::Continue(())) => {}
            Err(error) if sources.len() == 1 => return Err(error),
            Err(error) if tally.continues_after(&session.out, &error) => {}
            Ok(ControlFlow::Break(())) | Err(_) => break,
        }
    }
    tally.result()
}

/// Copies one source argument. Errors for entries below a directory are counted in `tally`. Returns `Break` if such an
/// error shows that the cluster is unavailable.
async fn copy_source(
    session: &CliSession,
    directory: &DirectoryClient,
    (remote, target): (&RemoteArg, &MoveDestination),
    recursive: bool,
    tally: &mut ErrorTally,
) -> Result<ControlFlow<()>, CliError> {
    let source = stat_of(directory, remote).await?;
    let from = RemotePath::from_stat(&source)?;
    let to = target.path_for(&from)?;
    if source.kind == EntryKindName::File {
        let stat = copy(directory, source.file_id, &to).await.map_err(|error| error.about(&to))?;
        session.out.result(&stat, |_| String::new());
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
            let FileCopyItem { file_id, from, to } = item?;
            let stat = copy(directory, file_id, &to).await.map_err(|error| add_path_context(error, &from, &to))?;
            Ok::<_, CliError>((to, stat))
        })
        .buffer_unordered(PARALLEL)
        .boxed();
    while let Some(result) = copying.next().await {
        match result {
            Ok((to, stat)) => session.out.success(&stat, |_| format!("{to}\n")),
            Err(error) if tally.continues_after(&session.out, &error) => {}
            Err(_) => return Ok(ControlFlow::Break(())),
        }
    }
    Ok(ControlFlow::Continue(()))
}

/// Yields all files below `from`, creating the destination directories along the way. A directory that cannot be listed
/// or created yields an error and is skipped. Only one page per level is held in memory.
fn files<'a>(
    directory: &'a DirectoryClient,
    from: RemotePath,
    to: RemotePath,
) -> impl Stream<Item = Result<FileCopyItem, CliError>> + Send + use<'a> {
    let stack = vec![CopyWalkLevel::new(directory, from, to)];
    stream::unfold(stack, move |mut stack| async move {
        loop {
            let level = stack.last_mut()?;
            let found = match level.children.next().await {
                None => {
                    stack.pop();
                    continue;
                }
                Some(Err(error)) => {
                    let error = CliError::from(error).about(&level.from);
                    stack.pop();
                    return Some((Err(error), stack));
                }
                Some(Ok(stat)) => level.child(&stat).map(|(from, to)| (stat, from, to)),
            };
            let (stat, from, to) = match found {
                Ok(found) => found,
                Err(error) => return Some((Err(error), stack)),
            };
            if stat.kind == EntryKindName::File {
                return Some((Ok(FileCopyItem { file_id: stat.file_id, from, to }), stack));
            }
            if let Err(error) = make_directory(directory, stat.file_id, &to).await {
                return Some((Err(error), stack));
            }
            stack.push(CopyWalkLevel::new(directory, from, to));
        }
    })
}

impl CopyWalkLevel {
    fn new(directory: &DirectoryClient, from: RemotePath, to: RemotePath) -> Self {
        Self { children: directory.list_entries(from.name()).boxed(), from, to }
    }

    /// Returns the source and destination paths of an entry of this directory.
    fn child(&self, stat: &EntryInfo) -> Result<(RemotePath, RemotePath), CliError> {
        let from = RemotePath::from_stat(stat)?;
        let to = self.to.join(from.file_name())?;
        Ok((from, to))
    }
}

/// Creates `to` with the properties of the source directory. An existing directory is left unchanged.
async fn make_directory(directory: &DirectoryClient, source_id: u64, to: &RemotePath) -> Result<(), CliError> {
    let mkdir = MkdirRequest { path: to.path.to_string(), owner: to.owner.clone() };
    let created = match directory.mkdir(&mkdir).await.map_err(CliError::from) {
        Err(error) if error.is(Code::AlreadyExists) => return Ok(()),
        result => result.map_err(|error| error.about(to))?,
    };
    let by_id = |id| FileSelector { file_id: Some(id), ..FileSelector::default() };
    let about = |error| CliError::from(error).about(to);
    let set = directory.properties(&by_id(source_id)).await.map_err(about)?.properties;
    if set.is_empty() {
        return Ok(());
    }
    let change = SetPropertiesRequest { file: by_id(created.file_id), set, ..SetPropertiesRequest::default() };
    directory.set_properties(&change, None).await.map_err(about)
}

async fn copy(directory: &DirectoryClient, file_id: u64, to: &RemotePath) -> Result<EntryInfo, CliError> {
    let file = FileSelector { file_id: Some(file_id), ..FileSelector::default() };
    let copy = CopyFileRequest { file, to: to.path.to_string(), to_owner: to.owner.clone(), replace: false };
    Ok(directory.copy(&copy).await?)
}

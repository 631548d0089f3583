//! `ringmaster get`: downloads a file or a directory tree.

pub(super) mod download;
mod folder;
mod ranges;

use std::num::NonZeroU8;
use std::path::{Path, PathBuf};
use std::pin::Pin;

use futures_util::stream::{self, Stream, StreamExt, TryStreamExt};
use serde::Serialize;

use super::ErrorTally;
use crate::destination::{LocalNameOrigin, obstruction_error};
use crate::error::{CliError, CliExitCode};
use crate::name_folding::{collision, exists};
use crate::output::Output;
use crate::preserve::local::DirectoryModes;
use crate::preserve::{self, kind_of, mode_of};
use crate::progress_bars::TransferProgressBars;
use crate::remote::{RemoteArg, RemotePath, modified_time};
use crate::session::CliSession;
use download::{ContentIdentity, FileDownload};
use folder::{DownloadFolder, DownloadSlot};
use ringmaster_backup::file_sha256;
use ringmaster_client::{ClientError, DirectoryClient};
use ringmaster_platform::local::{self, LocalFileKind as LocalKind};
use ringmaster_platform::task::spawn_blocking;
use ringmaster_protocol::api::{EntryInfo, EntryKindName};
use ringmaster_protocol::fs::PosixInfo;

/// Download a file or a directory
///
/// A file is written to a temporary `.ringmaster-*.part` file, verified against its checksum, synced and renamed, so
/// LOCAL is never incomplete. If LOCAL is a directory, the file is saved in it under its own name. A file of more
/// than 64 MiB is fetched in up to four streams.
///
/// An interrupted download of 8 MiB or more keeps its .part file, and the same command resumes it if the remote file
/// is unchanged. A multipart upload or a recently patched file has no checksum: it resumes only on Linux, if the last
/// 64 KiB match and this machine has not restarted. The .part files can be deleted, and are never uploaded.
///
/// With --force, a replaced file keeps its owner, group, mode and (on Linux) ACL, or the download is refused.
/// Set-user-ID bits and other extended attributes are not kept. A symbolic link is followed, and a device or a pipe is
/// written to in place. A recursive download follows no links inside LOCAL.
///
/// On a file system that ignores case or Unicode normalization, an existing entry keeps its spelling. Of two remote
/// names that it cannot tell apart, one is downloaded and the other is an error.
#[derive(Debug, clap::Args)]
pub(crate) struct GetArgs {
    /// File or directory to download
    remote: RemoteArg,
    /// Local destination
    #[arg(default_value = ".")]
    local: PathBuf,
    /// Download a directory and its contents; with --force, only files that differ
    #[arg(short, long)]
    recursive: bool,
    /// Overwrite existing files
    #[arg(short, long)]
    force: bool,
    /// Restore modes (without set-ID bits), symbolic links and the files' modification times
    ///
    /// No link is followed, not even LOCAL unless it ends with a slash; --force replaces the link itself. Without this
    /// option, a stored link becomes a file that contains its target.
    #[arg(long, conflicts_with = "version")]
    preserve: bool,
    /// Download this version of the file, as listed by `history`
    #[arg(long, value_name = "N", conflicts_with = "recursive")]
    version: Option<u64>,
    /// Number of files to transfer in parallel
    #[arg(long, value_name = "N", default_value = "4")]
    parallel: NonZeroU8,
}

/// The `--json` output for one downloaded file.
#[derive(Serialize)]
struct DownloadedFile {
    local: PathBuf,
    bytes: u64,
    /// `FILE_ID-VERSION` in quotes.
    etag: Option<String>,
    sha256: Option<String>,
}

impl DownloadedFile {
    fn new(local: &Path, content: ContentIdentity) -> Self {
        Self { local: local.to_owned(), bytes: content.size, etag: content.etag, sha256: content.sha256 }
    }
}

/// A remote file and its local destination.
struct DownloadItem {
    stat: EntryInfo,
    /// The stored POSIX attributes. Set only with `--preserve`.
    posix: Option<PosixInfo>,
    remote: RemotePath,
    slot: DownloadSlot,
}

type DownloadEntryStream = Pin<Box<dyn Stream<Item = Result<(EntryInfo, Option<PosixInfo>), ClientError>> + Send>>;

pub(super) async fn run(args: GetArgs, session: &CliSession) -> Result<(), CliError> {
    let directory = session.directory()?;
    let about = |error: ClientError| CliError::from(error).about(&args.remote);
    if args.local == Path::new("-") {
        return Err(CliError::usage("get cannot write to standard output")
            .hint("use `ringmaster cat REMOTE`, or write ./- for a file with that name"));
    }
    let into_directory = args.local.is_dir() && !(args.preserve && args.local.is_symlink());
    if !args.recursive && !args.preserve && !into_directory {
        // Skip the stat request: the remote file's name is not needed.
        return get_file(&args, session, &directory, &args.local).await;
    }
    let (marked, posix) = directory.stat_with_posix(&args.remote.name()).await.map_err(about)?;
    let (stat, posix) = (marked.stat, posix.filter(|_| args.preserve));
    let place = RemotePath::from_stat(&stat)?;
    let local = match place.file_name() {
        Some(name) if into_directory => args.local.join(name),
        _ => args.local.clone(),
    };
    if stat.kind == EntryKindName::File && args.preserve {
        let item = DownloadItem { stat, posix, remote: place, slot: DownloadSlot { path: local, is_new: false } };
        let fetched = fetch(&args, &directory, &TransferProgressBars::new(&session.out), item).await?;
        session.out.result(&fetched, |_| String::new());
        return Ok(());
    }
    if stat.kind == EntryKindName::File {
        return get_file(&args, session, &directory, &local).await;
    }
    if !args.recursive {
        return Err(CliError::usage(format!("{} is a directory", args.remote)).hint("use -r to download a directory"));
    }
    if args.preserve && local.is_symlink() {
        return Err(obstruction_error(&local, LocalKind::Link));
    }
    // An existing LOCAL keeps its mode.
    let mode = mode_of(posix).filter(|_| !into_directory || place.file_name().is_some());
    get_tree(&args, session, &directory, &place, local, mode).await
}

async fn get_file(
    args: &GetArgs,
    session: &CliSession,
    directory: &DirectoryClient,
    local: &Path,
) -> Result<(), CliError> {
    let (file, bars) = (args.remote.name(), TransferProgressBars::new(&session.out));
    // The size is requested only for the progress bar.
    let shows_bar = bars.are_shown() && args.version.is_none();
    let listed = if shows_bar { directory.read_head(&file).await.ok().map(ContentIdentity::from_head) } else { None };
    let bar = bars.begin(&args.remote, listed.as_ref().map_or(0, |content| content.size));
    let download =
        FileDownload { directory, file: &file, version: args.version, listed, only_as_listed: false, bar: &bar };
    let saved = download.save(local, LocalNameOrigin::User, args.force, None).await;
    let fetched = DownloadedFile::new(local, saved.map_err(|error| error.about(&args.remote))?);
    bar.finish_and_clear();
    // Print no path: the user named the only file.
    session.out.result(&fetched, |_| String::new());
    Ok(())
}

async fn get_tree(
    args: &GetArgs,
    session: &CliSession,
    directory: &DirectoryClient,
    root: &RemotePath,
    local: PathBuf,
    mode: Option<u32>,
) -> Result<(), CliError> {
    let root_folder = local.clone();
    blocking(move || local::make_folders(&root_folder, 0o777).map_err(|error| create_error(&root_folder, &error)))
        .await?;
    let (mut tally, bars) = (ErrorTally::default(), &TransferProgressBars::new(&session.out));
    let modes = args.preserve.then(DirectoryModes::default);
    modes.iter().try_for_each(|modes| modes.open(&local, mode))?;
    let mut fetching = files(directory, root, DownloadFolder::open(local).await, modes.as_ref())
        .map(|item| async move { fetch(args, directory, bars, item?).await })
        .buffer_unordered(usize::from(args.parallel.get()))
        .boxed();
    while let Some(result) = fetching.next().await {
        match result {
            Ok(fetched) => {
                bars.suspend(|| session.out.success(&fetched, |fetched| format!("{}\n", fetched.local.display())));
            }
            Err(error) if bars.suspend(|| tally.continues_after(&session.out, &error)) => {}
            Err(_) => break,
        }
    }
    modes.iter().try_for_each(DirectoryModes::finish)?;
    tally.result()
}

async fn fetch(
    args: &GetArgs,
    directory: &DirectoryClient,
    bars: &TransferProgressBars,
    item: DownloadItem,
) -> Result<DownloadedFile, CliError> {
    let DownloadItem { stat, posix, remote, slot } = item;
    let (content, mode, replace) = (ContentIdentity::of(&stat), mode_of(posix), args.force && !slot.is_new);
    let saved = match kind_of(&stat, posix) {
        LocalKind::File => {
            let modified = modified_time(&stat).filter(|_| args.preserve);
            if args.force
                && let Some(existing) = existing_copy(&slot.path, &content).await?
            {
                modified.into_iter().for_each(|at| preserve::local::try_set_modified(&slot.path, at.0));
                mode.map_or(Ok(()), |mode| preserve::local::set_mode(&slot.path, mode))?;
                return Ok(existing);
            }
            let (file, bar) = (&RemoteArg::Id(stat.file_id).name(), &bars.begin(&remote, content.size));
            let named = if args.preserve { LocalNameOrigin::Preserved { mode } } else { LocalNameOrigin::Cluster };
            let download =
                FileDownload { directory, file, version: None, listed: Some(content), only_as_listed: false, bar };
            let saved = download.save(&slot.path, named, replace, modified).await;
            bar.finish_and_clear();
            saved
        }
        LocalKind::Link => {
            let target = preserve::stored::link_target(directory, &stat).await.map_err(|error| error.about(&remote))?;
            let path = slot.path.clone();
            blocking(move || preserve::local::make_link(&path, &target, replace)).await.map(|()| content)
        }
        kind => Err(CliError::refused(format!("it is {kind}, which a download does not create"))),
    };
    match saved {
        Ok(content) => Ok(DownloadedFile::new(&slot.path, content)),
        Err(error) if slot.is_new => Err(explain_collision(error, &slot.path).await.about(&remote)),
        Err(error) => Err(error.about(&remote)),
    }
}

/// Returns the local file if it already has this content, so that it is not downloaded again.
async fn existing_copy(local: &Path, content: &ContentIdentity) -> Result<Option<DownloadedFile>, CliError> {
    let Some(sha256) = &content.sha256 else { return Ok(None) };
    let same_size = local.symlink_metadata().is_ok_and(|found| found.is_file() && found.len() == content.size);
    Ok((same_size && has_digest(local, sha256.clone()).await?).then(|| DownloadedFile::new(local, content.clone())))
}

/// Replaces the error of a refused download with a name collision error if `local` has appeared meanwhile. This happens
/// when two remote names differ only in a way that the local file system ignores, such as case.
pub(super) async fn explain_collision(error: CliError, local: &Path) -> CliError {
    if error.exit == CliExitCode::Refused && exists(local).await { collision(local) } else { error }
}

/// Whether a local file has this SHA-256.
pub(super) async fn has_digest(path: &Path, sha256: String) -> Result<bool, CliError> {
    let path = path.to_owned();
    let read = blocking(move || {
        file_sha256(&path).map_err(|error| CliError::local(format_args!("cannot read {}", path.display()), &error))
    });
    Ok(read.await?.1.to_string() == sha256)
}

/// All files below `root`; directories are created on the way. Each level holds one remote page and the local names.
/// `modes` is given with `--preserve`.
fn files<'a>(
    directory: &'a DirectoryClient,
    root: &RemotePath,
    folder: DownloadFolder,
    modes: Option<&'a DirectoryModes>,
) -> impl Stream<Item = Result<DownloadItem, CliError>> + Send + use<'a> {
    let stack: Vec<(DownloadEntryStream, RemotePath, DownloadFolder)> =
        vec![(children(directory, root), root.clone(), folder)];
    stream::unfold(stack, move |mut stack| async move {
        loop {
            let (listing, parent, folder) = stack.last_mut()?;
            let (stat, posix) = match listing.try_next().await {
                Ok(Some((stat, posix))) => (stat, posix.filter(|_| modes.is_some())),
                Ok(None) => {
                    stack.pop();
                    continue;
                }
                Err(error) => {
                    // The rest of this directory cannot be listed.
                    stack.pop();
                    return Some((Err(error.into()), stack));
                }
            };
            let place = match RemotePath::from_stat(&stat) {
                Ok(place) => place,
                Err(error) => return Some((Err(error), stack)),
            };
            let Some(name) = place.file_name() else { continue };
            let slot = match folder.slot(directory, parent, name).await {
                Ok(slot) => slot,
                Err(error) => return Some((Err(error.about(&place)), stack)),
            };
            match kind_of(&stat, posix) {
                LocalKind::File | LocalKind::Link => {
                    return Some((Ok(DownloadItem { stat, posix, remote: place, slot }), stack));
                }
                LocalKind::Directory => {}
                kind => {
                    Output::note(format_args!("skipped {place}: it is {kind}"));
                    continue;
                }
            }
            let path = slot.path.clone();
            let created = blocking(move || make_directory(&path)).await;
            if let Err(error) = created.and_then(|()| modes.map_or(Ok(()), |it| it.open(&slot.path, mode_of(posix)))) {
                return Some((Err(error.about(&place)), stack));
            }
            let entries = children(directory, &place);
            stack.push((entries, place, DownloadFolder::open(slot.path).await));
        }
    })
}

fn children(directory: &DirectoryClient, place: &RemotePath) -> DownloadEntryStream {
    directory.list_with_posix(&place.name()).boxed()
}

/// Creates a directory unless it exists. A symbolic link to a directory is an error, because it leads out of the tree.
pub(super) fn make_directory(local: &Path) -> Result<(), CliError> {
    match local.symlink_metadata().map(|found| LocalKind::of(found.file_type())) {
        Ok(LocalKind::Directory) => Ok(()),
        Ok(kind) => Err(obstruction_error(local, kind)),
        Err(_) => {
            let created = std::fs::create_dir(local).and_then(|()| local::sync_folder(local::folder_of(local)));
            created.map_err(|error| create_error(local, &error))
        }
    }
}

pub(super) async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, CliError> + Send + 'static,
) -> Result<T, CliError> {
    let done = spawn_blocking(work).await;
    done.unwrap_or_else(|error| Err(CliError::refused(error.to_string())))
}

pub(super) fn create_error(local: &Path, error: &std::io::Error) -> CliError {
    CliError::local(format_args!("cannot create {}", local.display()), error)
}

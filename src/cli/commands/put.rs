use std::num::NonZeroU8;
use std::path::{Path, PathBuf};

use clap::builder::NonEmptyStringValueParser;
use futures_util::stream::{self, StreamExt};
use indicatif::ProgressBar;

use super::ErrorTally;
use super::get::has_digest;
use crate::attributes::DroppedAttributes;
use crate::error::{CliError, CliExitCode};
use crate::output::Output;
use crate::preserve::{self, kind_of};
use crate::progress_bars::{TransferProgressBars, progress_callback};
use crate::readability::ReadabilityCheck;
use crate::remote::{RemoteArg, RemotePath};
use crate::replacement::is_partial_name;
use crate::session::CliSession;
use crate::walk::{LocalWalk, LocalWalkEntry};
use ringmaster_client::{DirectoryClient, UpdateOptions, UploadSource, WriteOptions, etag};
use ringmaster_platform::local::LocalFileKind as LocalKind;
use ringmaster_platform::shell::quote;
use ringmaster_protocol::api::{EntryInfo, EntryKindName, FileSelector, MkdirRequest};
use ringmaster_protocol::fs::InodeKindName;
use ringmaster_protocol::problem::Code;

/// Upload files or directories
///
/// As with cp: if REMOTE is a directory or ends with a slash, each FILE is stored in it under its own name. Otherwise
/// the single FILE is stored as REMOTE. Missing directories are created. An existing file is never overwritten, unless
/// --update stores a new version of it.
///
/// An interrupted upload of more than 64 MiB resumes if you run the same command within a day; see `uploads`. The
/// server rejects data that was corrupted in transit. Above 64 MiB, a checksum mismatch is reported after the file is
/// stored. Up to four extents of a large file are sent at once.
///
/// Standard input, pipes, character devices and files without a real size are first read to their end, buffered in
/// TMPDIR beyond 1 MiB. A file that changes during the upload is refused; use `put - REMOTE < FILE` for it.
/// Modification times are stored. Modes and symbolic links are stored with --preserve; owners are not.
#[derive(Debug, clap::Args)]
#[command(allow_missing_positional = true, override_usage = "ringmaster put [OPTIONS] <FILE>... <REMOTE>")]
pub(crate) struct PutArgs {
    /// Local files or directories; - for standard input
    #[arg(value_name = "FILE")]
    files: Vec<PathBuf>,
    /// Destination in the cluster; / for your root directory
    // If only one argument is given, clap assigns it to this field and leaves `files` empty. `destination` reports that
    // case as a missing destination.
    #[arg(value_parser = NonEmptyStringValueParser::new())]
    remote: String,
    /// Upload directories and their contents, skipping links and special files; with --update, only files that differ
    #[arg(short, long)]
    recursive: bool,
    /// Store modes, without set-ID bits, and store symbolic links as links
    #[arg(long)]
    preserve: bool,
    /// Store a new version of files that already exist
    #[arg(short, long)]
    update: bool,
    /// Update only if this is the current version; implies --update
    #[arg(long, value_name = "N", conflicts_with = "recursive")]
    if_version: Option<u64>,
    /// Token of the lock on the file; implies --update
    #[arg(long, value_name = "TOKEN", conflicts_with = "recursive")]
    lock_token: Option<String>,
    /// Media type, such as text/plain; by default it is inferred from the name
    #[arg(long, value_name = "TYPE")]
    content_type: Option<String>,
    /// Number of files to transfer in parallel
    #[arg(long, value_name = "N", default_value = "4")]
    parallel: NonZeroU8,
    #[arg(skip)]
    readability: ReadabilityCheck,
}

/// One file, link or directory to be stored.
enum UploadItem {
    File { local: PathBuf, to: RemotePath },
    Directory { to: RemotePath, mode: Option<u32> },
}

impl PutArgs {
    fn is_link(&self, local: &Path) -> bool {
        self.preserve && !is_stdin(local) && local.is_symlink()
    }
}

fn destination(args: &PutArgs) -> Result<RemoteArg, CliError> {
    let last = &args.remote;
    if args.files.is_empty() {
        let example = if last == "-" { "- /NAME".to_owned() } else { format!("{} /", quote(last)) };
        return Err(CliError::usage("the destination <REMOTE> is missing")
            .hint(format!("to upload to your root directory, run: ringmaster put {example}")));
    }
    RemoteArg::argument(last)
}

pub(super) async fn run(args: PutArgs, session: &CliSession) -> Result<(), CliError> {
    let remote = destination(&args)?;
    let directory = session.directory()?;
    let existing = match directory.stat(&remote.name()).await.map_err(CliError::from) {
        Ok(stat) => Some(stat),
        Err(error) if error.is(Code::NotFound) => None,
        Err(error) => return Err(error.about(&remote)),
    };
    let is_directory = existing.as_ref().is_some_and(|stat| stat.kind == EntryKindName::Directory);
    let into_directory = is_directory || remote.means_directory() || args.files.len() > 1;
    if into_directory && !is_directory && existing.is_some() {
        return Err(CliError::refused(format!("{remote} is a file, not a directory")));
    }
    let target = match (&remote, &existing) {
        (RemoteArg::Path { place, .. }, _) => place.clone(),
        (RemoteArg::Id(_), Some(stat)) => RemotePath::from_stat(stat)?,
        (RemoteArg::Id(_), None) => return Err(CliError::refused(format!("{remote}: not found"))),
    };

    if let ([local], false) = (args.files.as_slice(), args.recursive) {
        return put_one(&args, session, &directory, local, &target, into_directory).await;
    }
    put_many(&args, session, &directory, &target, into_directory).await
}

/// Stores a single file, or standard input.
async fn put_one(
    args: &PutArgs,
    session: &CliSession,
    directory: &DirectoryClient,
    local: &Path,
    target: &RemotePath,
    into_directory: bool,
) -> Result<(), CliError> {
    if local.is_dir() && !args.is_link(local) {
        return Err(is_directory(local));
    }
    let stdin = is_stdin(local);
    if stdin && into_directory {
        return Err(CliError::usage("standard input has no name: include a file name in REMOTE"));
    }
    let to = if into_directory { target.join([name_of(local)?])? } else { target.clone() };
    let stat = store(args, directory, &TransferProgressBars::new(&session.out), local, &to).await?;
    session.out.success(&stat, |stat| describe_stored(&to, stat));
    Ok(())
}

async fn put_many(
    args: &PutArgs,
    session: &CliSession,
    directory: &DirectoryClient,
    target: &RemotePath,
    into_directory: bool,
) -> Result<(), CliError> {
    if args.if_version.is_some() || args.lock_token.is_some() {
        return Err(CliError::usage("--if-version and --lock-token apply only to a single file"));
    }
    let (mut tally, bars) = (ErrorTally::default(), &TransferProgressBars::new(&session.out));
    let dropped = &DroppedAttributes::new(args.preserve);
    let items = args.files.iter().flat_map(|local| items(args, local, target, into_directory));
    let mut storing = stream::iter(items)
        .map(|item| async move {
            match item? {
                UploadItem::File { local, to } => {
                    let stored = store(args, directory, bars, &local, &to).await;
                    stored.inspect(|_| dropped.count(&local)).map(|stat| (to, Some(stat)))
                }
                UploadItem::Directory { to, mode } => {
                    let created = make_directory(directory, &to).await?;
                    if let Some(mode) = mode {
                        let set =
                            preserve::stored::set_mode(directory, &to.name(), InodeKindName::Directory, mode).await;
                        set.map_err(|error| error.about(&to))?;
                    }
                    Ok((to, created))
                }
            }
        })
        .buffer_unordered(usize::from(args.parallel.get()));
    while let Some(result) = storing.next().await {
        match result {
            Ok((to, Some(stat))) => bars.suspend(|| session.out.success(&stat, |stat| describe_stored(&to, stat))),
            Ok((_, None)) => {}
            Err(error) if bars.suspend(|| tally.continues_after(&session.out, &error)) => {}
            Err(_) => break,
        }
    }
    dropped.report(&session.out);
    tally.result()
}

/// Yields the items to upload for one argument.
fn items(
    args: &PutArgs,
    local: &Path,
    target: &RemotePath,
    into_directory: bool,
) -> Box<dyn Iterator<Item = Result<UploadItem, CliError>> + Send> {
    let found = (|| {
        if is_stdin(local) {
            return Err(CliError::usage("standard input cannot be combined with other files or with -r"));
        }
        let to = if into_directory { target.join([name_of(local)?])? } else { target.clone() };
        if !local.is_dir() || args.is_link(local) {
            let item = UploadItem::File { local: local.to_owned(), to };
            return Ok(Box::new(std::iter::once(Ok(item))) as Box<dyn Iterator<Item = _> + Send>);
        }
        if !args.recursive {
            return Err(is_directory(local));
        }
        let (walk, preserves) = (LocalWalk::new(local)?, args.preserve);
        Ok(Box::new(walk.filter_map(move |found| item(found, &to, preserves).transpose())))
    })();
    found.unwrap_or_else(|error| Box::new(std::iter::once(Err(error))))
}

fn item(
    found: Result<LocalWalkEntry, CliError>,
    to: &RemotePath,
    preserves: bool,
) -> Result<Option<UploadItem>, CliError> {
    match found? {
        LocalWalkEntry::File { names, .. } if names.last().is_some_and(|name| is_partial_name(name)) => Ok(None),
        LocalWalkEntry::File { path, names } => Ok(Some(UploadItem::File { local: path, to: to.join(&names)? })),
        LocalWalkEntry::Directory { empty: false, .. } if !preserves => Ok(None),
        LocalWalkEntry::Directory { path, names, .. } => {
            let mode = preserves.then(|| preserve::local::mode(&path)).transpose()?;
            Ok(Some(UploadItem::Directory { to: to.join(&names)?, mode }))
        }
        LocalWalkEntry::Other { path, names, kind: LocalKind::Link } if preserves => {
            Ok(Some(UploadItem::File { local: path, to: to.join(&names)? }))
        }
        LocalWalkEntry::Other { path, kind, .. } => {
            Output::note(format_args!("skipped {}: it is {kind}", path.display()));
            Ok(None)
        }
    }
}

pub(super) async fn make_directory(
    directory: &DirectoryClient,
    to: &RemotePath,
) -> Result<Option<EntryInfo>, CliError> {
    let mkdir = MkdirRequest { path: to.path.to_string(), owner: to.owner.clone() };
    match directory.mkdir(&mkdir).await.map_err(CliError::from) {
        Err(error) if error.is(Code::AlreadyExists) => Ok(None),
        result => result.map(Some).map_err(|error| error.about(to)),
    }
}

/// Uploads one file or symbolic link according to the options.
async fn store(
    args: &PutArgs,
    directory: &DirectoryClient,
    bars: &TransferProgressBars,
    local: &Path,
    to: &RemotePath,
) -> Result<EntryInfo, CliError> {
    if args.is_link(local) {
        return store_link(args, directory, local, to).await.map_err(|error| error.about(to));
    }
    let has_mode = args.preserve && !is_stdin(local) && local.is_file();
    let mode = has_mode.then(|| preserve::local::mode(local)).transpose()?;
    let source = if is_stdin(local) {
        UploadSource::stream("standard input", std::io::stdin()).await?
    } else {
        UploadSource::file(local).await?
    };
    let (name, bar) = (to.name(), bars.begin(to, source.length()));
    let updates = args.update || args.if_version.is_some() || args.lock_token.is_some();
    let result = if updates {
        update_or_write(args, directory, local, &source, &name, &bar).await
    } else {
        write(args, directory, &source, &name, &bar).await
    };
    bar.finish_and_clear();
    if let (Ok(stat), Some(mode)) = (&result, mode) {
        let set =
            preserve::stored::set_mode(directory, &RemoteArg::Id(stat.file_id).name(), InodeKindName::File, mode).await;
        set.map_err(|error| error.about(to))?;
    }
    result.map_err(|error| {
        let exists = error.is(Code::AlreadyExists);
        let error = error.about(to);
        if exists && !updates { error.hint("use --update to store a new version of it") } else { error }
    })
}

async fn store_link(
    args: &PutArgs,
    directory: &DirectoryClient,
    local: &Path,
    to: &RemotePath,
) -> Result<EntryInfo, CliError> {
    if args.if_version.is_some() || args.lock_token.is_some() {
        return Err(CliError::usage("--if-version and --lock-token do not apply to a symbolic link"));
    }
    let target = preserve::local::link_target(local)?;
    match preserve::stored::make_link(directory, to, target.clone(), false).await {
        Err(error) if error.is(Code::AlreadyExists) && !args.update => {
            return Err(error.hint("use --update to replace it"));
        }
        Err(error) if error.is(Code::AlreadyExists) => {
            let (existing, posix) = directory.stat_with_posix(&to.name()).await?;
            let is_link = kind_of(&existing.stat, posix) == LocalKind::Link;
            if !is_link || preserve::stored::link_target(directory, &existing.stat).await? != target {
                preserve::stored::make_link(directory, to, target, true).await?;
            }
        }
        created => created?,
    }
    Ok(directory.stat(&to.name()).await?)
}

async fn write(
    args: &PutArgs,
    directory: &DirectoryClient,
    source: &UploadSource,
    name: &FileSelector,
    bar: &ProgressBar,
) -> Result<EntryInfo, CliError> {
    let options = WriteOptions { content_type: args.content_type.clone(), progress: Some(progress_callback(bar)) };
    Ok(directory.write(name, source.clone(), options).await?)
}

/// Updates the file if it exists, and otherwise creates it. If it is created or deleted concurrently, the other
/// operation is tried once.
async fn update_or_write(
    args: &PutArgs,
    directory: &DirectoryClient,
    local: &Path,
    source: &UploadSource,
    name: &FileSelector,
    bar: &ProgressBar,
) -> Result<EntryInfo, CliError> {
    let existing = match directory.stat_with_posix(name).await.map_err(CliError::from) {
        Ok((marked, posix)) => Some((marked.stat, posix)),
        Err(error) if error.is(Code::NotFound) && args.if_version.is_none() && args.lock_token.is_none() => None,
        Err(error) => return Err(error),
    };
    let Some((existing, posix)) = existing else {
        return match write(args, directory, source, name, bar).await {
            Err(error) if error.is(Code::AlreadyExists) => update(args, directory, source, name, None, bar).await,
            result => result,
        };
    };
    if existing.kind == EntryKindName::Directory {
        return Err(CliError::new(CliExitCode::Refused, "it is a directory"));
    }
    // A recursive upload skips identical files, so that an interrupted run resumes where it stopped.
    if args.recursive
        && (!args.preserve || kind_of(&existing, posix) == LocalKind::File)
        && args.content_type.is_none()
        && existing.size == Some(source.length())
        && let Some(sha256) = &existing.sha256
        && args.readability.is_readable(directory, &existing).await?
        && match source.digest() {
            Some(known) => known.to_string() == *sha256,
            None => has_digest(local, sha256.clone()).await?,
        }
    {
        return Ok(existing);
    }
    match update(args, directory, source, name, Some(existing.file_id), bar).await {
        Err(error) if error.is(Code::NotFound) && args.if_version.is_none() && args.lock_token.is_none() => {
            write(args, directory, source, name, bar).await
        }
        result => result,
    }
}

async fn update(
    args: &PutArgs,
    directory: &DirectoryClient,
    source: &UploadSource,
    name: &FileSelector,
    file_id: Option<u64>,
    bar: &ProgressBar,
) -> Result<EntryInfo, CliError> {
    let options = UpdateOptions {
        content_type: args.content_type.clone(),
        lock_token: args.lock_token.clone(),
        if_match: file_id.zip(args.if_version).map(|(file_id, version)| etag(file_id, version)),
        progress: Some(progress_callback(bar)),
    };
    Ok(directory.update(name, source.clone(), options).await?)
}

fn is_stdin(local: &Path) -> bool {
    local == Path::new("-")
}

/// Returns the name under which a local path is stored in a directory.
fn name_of(local: &Path) -> Result<String, CliError> {
    let name = match local.file_name() {
        Some(name) => name.to_owned(),
        // Resolve paths such as `.` and `..` to find their name.
        None => local
            .canonicalize()
            .map_err(|error| CliError::local(format_args!("cannot read {}", local.display()), &error))?
            .file_name()
            .map(ToOwned::to_owned)
            .ok_or_else(|| CliError::usage(format!("{} has no name: give a full destination", local.display())))?,
    };
    name.into_string().map_err(|_| CliError::usage(format!("the name {} is not valid UTF-8", local.display())))
}

fn is_directory(local: &Path) -> CliError {
    CliError::usage(format!("{} is a directory", local.display())).hint("use -r to upload a directory")
}

fn describe_stored(to: &RemotePath, stat: &EntryInfo) -> String {
    match (stat.version, stat.size) {
        (Some(version), Some(size)) => format!("{to}  version {version}  {size} bytes\n"),
        _ => format!("{to}/\n"),
    }
}

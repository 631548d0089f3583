//! The local destination of a download. Its file type is inspected before any data is requested.
//!
//! A file is replaced atomically (see `replacement`). A symbolic link to it is followed and left in place. A device or
//! a pipe is written in place, because replacing it would destroy it. Sockets, directories and broken links are
//! refused.

use std::fs::{File, Metadata};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

use rustix::fs::OFlags;
use tokio::io::AsyncWriteExt;

use super::error::CliError;
use super::output::Output;
use super::replacement::{FileReplacement, ReplacementPermissions, exists_error, sync_folder};
use ringmaster_domain::WallTime;
use ringmaster_platform::local::{self, LocalFileKind};
use ringmaster_platform::task::spawn_blocking;

/// The source of a local file name, which determines whether links are followed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum LocalNameOrigin {
    User,
    /// The name comes from the cluster, as in a recursive download. It must not lead out of the tree or to a device.
    Cluster,
    /// Like `Cluster`, for `--preserve`: a link is replaced like a file, and the new file gets `mode` if it is set.
    Preserved {
        mode: Option<u32>,
    },
}

/// The current state of a writable local path.
#[derive(Debug)]
pub(super) enum LocalTargetState {
    Absent,
    /// A regular file, with a path that is not a link.
    File(PathBuf, Metadata),
    /// A device or a pipe.
    Stream(LocalFileKind),
}

/// The opened destination of one download.
#[derive(Debug)]
pub(super) struct DownloadDestination {
    target: PathBuf,
    /// `None` if the data is written in place, to a device or a pipe.
    replacement: Option<FileReplacement>,
    kind: LocalFileKind,
}

impl DownloadDestination {
    /// `replace` says whether the target may exist. Opening a pipe waits for its reader.
    pub(super) async fn open(
        target: &Path,
        replace: bool,
        origin: LocalNameOrigin,
    ) -> Result<(Self, tokio::fs::File), CliError> {
        let target = target.to_owned();
        let opening = spawn_blocking(move || Self::open_blocking(target, replace, origin));
        let opened = opening.await.map_err(|error| CliError::refused(error.to_string()))??;
        Ok((opened.0, tokio::fs::File::from_std(opened.1)))
    }

    fn open_blocking(target: PathBuf, replace: bool, origin: LocalNameOrigin) -> Result<(Self, File), CliError> {
        let access = if let LocalNameOrigin::Preserved { mode: Some(mode) } = origin {
            ReplacementPermissions::Mode(mode)
        } else {
            ReplacementPermissions::Inherited
        };
        let is_link = matches!(origin, LocalNameOrigin::Preserved { .. }) && target.is_symlink();
        let state = if is_link { LocalTargetState::Absent } else { inspect(&target, origin)? };
        if !replace && (is_link || !matches!(state, LocalTargetState::Absent)) {
            return Err(exists_error(&target));
        }
        let (replacement, file, kind) = match state {
            LocalTargetState::Stream(kind) => (None, open_stream(&target, kind)?, kind),
            LocalTargetState::Absent => {
                let (replacement, file) = FileReplacement::new(target.clone(), None, access)?;
                (Some(if is_link { replacement.over_link() } else { replacement }), file, LocalFileKind::File)
            }
            LocalTargetState::File(real, old) => {
                let (replacement, file) = FileReplacement::new(real, Some(&old), access)?;
                (Some(replacement), file, LocalFileKind::File)
            }
        };
        Ok((Self { target, replacement, kind }, file))
    }

    /// Whether the bytes go to a temporary file, not into a device or a pipe.
    pub(super) const fn is_file(&self) -> bool {
        self.replacement.is_some()
    }

    /// See [`FileReplacement::make_resumable`]. Returns the file to write to from now on, and its path.
    pub(super) fn make_resumable(&mut self, content: &str) -> Option<(tokio::fs::File, PathBuf)> {
        let replacement = self.replacement.as_mut()?;
        let file = replacement.make_resumable(content)?;
        Some((tokio::fs::File::from_std(file), replacement.temporary().to_owned()))
    }

    /// Gives up resuming: the temporary file is removed unless [`Self::finish`] succeeds.
    pub(super) fn remove_on_drop(&mut self) {
        self.replacement.iter_mut().for_each(FileReplacement::remove_on_drop);
    }

    /// Commits `file`, which must be complete and verified: sets its time to `modified` if given, and renames it into
    /// place. The file is durable when this returns.
    pub(super) async fn finish(self, mut file: tokio::fs::File, modified: Option<WallTime>) -> Result<(), CliError> {
        let write_error = |error| CliError::local(format_args!("cannot write {}", self.target.display()), &error);
        file.flush().await.map_err(write_error)?;
        let Some(replacement) = self.replacement else {
            return if self.kind == LocalFileKind::Block { file.sync_all().await.map_err(write_error) } else { Ok(()) };
        };
        let file = file.into_std().await;
        replacement.apply_permissions(&file)?;
        modified.map_or(Ok(()), |at| local::set_modified_ms(&file, at.0)).map_err(write_error)?;
        // Sync in a separate step from the rename, so that an interrupt during the sync still removes the temporary
        // file.
        let file = tokio::fs::File::from_std(file);
        file.sync_all().await.map_err(write_error)?;
        let folder = replacement.folder();
        let other_links = replacement.commit()?;
        if other_links > 0 {
            let target = self.target.display();
            Output::note(format_args!("note: other hard links to {target} ({other_links}) keep the old content"));
        }
        let syncing = spawn_blocking(move || sync_folder(&folder));
        syncing.await.map_err(|error| CliError::refused(error.to_string()))?
    }
}

/// Inspects the entry at `target`.
///
/// # Errors
/// When nothing can be written there.
pub(super) fn inspect(target: &Path, origin: LocalNameOrigin) -> Result<LocalTargetState, CliError> {
    let shown = target.display();
    let write_error = |error| CliError::local(format_args!("cannot write {shown}"), &error);
    let entry = match target.symlink_metadata() {
        Ok(entry) => entry,
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => {
            let slash = target.as_os_str().as_encoded_bytes().ends_with(b"/");
            return if slash {
                Err(CliError::refused(format!("the directory {shown} does not exist")).hint("create it first"))
            } else {
                Ok(LocalTargetState::Absent)
            };
        }
        Err(error) => return Err(write_error(error)),
    };
    let kind = LocalFileKind::of(entry.file_type());
    if origin != LocalNameOrigin::User && kind != LocalFileKind::Directory {
        // Use the metadata that was already read. Resolving the path again could follow a symbolic link that was
        // created meanwhile.
        return if kind == LocalFileKind::File {
            Ok(LocalTargetState::File(target.to_owned(), entry))
        } else {
            Err(obstruction_error(target, kind))
        };
    }
    let found = target.metadata().map_err(|error| match kind {
        LocalFileKind::Link => CliError::refused(format!("{shown} is a broken symbolic link ({error})"))
            .hint("remove the link, or create its target"),
        _ => write_error(error),
    })?;
    match LocalFileKind::of(found.file_type()) {
        LocalFileKind::Directory => Err(CliError::refused(format!("{shown} is a directory"))),
        kind @ (LocalFileKind::Socket | LocalFileKind::Link) => {
            Err(CliError::refused(format!("{shown} is {kind}, which cannot be written to"))
                .hint("give the path of a file"))
        }
        kind @ (LocalFileKind::Block | LocalFileKind::Character | LocalFileKind::Pipe) => {
            Ok(LocalTargetState::Stream(kind))
        }
        LocalFileKind::File => {
            let real = target.canonicalize().map_err(write_error)?;
            let same = |resolved: Metadata| (resolved.dev(), resolved.ino()) == (found.dev(), found.ino());
            // A link such as `/proc/self/fd/1` can lead to a deleted file.
            if real.symlink_metadata().is_ok_and(same) {
                Ok(LocalTargetState::File(real, found))
            } else {
                Err(CliError::refused(format!("{shown} refers to a deleted file"))
                    .hint("to write to it in place, run: ringmaster cat REMOTE > LOCAL"))
            }
        }
    }
}

/// The error for an entry of the wrong kind where a recursive download needs a file or a directory.
pub(super) fn obstruction_error(target: &Path, kind: LocalFileKind) -> CliError {
    CliError::refused(format!("{} is {kind}, which a recursive download does not follow or replace", target.display()))
        .hint("move it aside, or download that entry separately")
}

/// Opens an existing device or pipe, without creating or truncating it.
fn open_stream(target: &Path, kind: LocalFileKind) -> Result<File, CliError> {
    let write_error = |error| CliError::local(format_args!("cannot write to {}", target.display()), &error);
    // With `O_EXCL`, the kernel refuses a block device that is in use.
    let exclusive = if kind == LocalFileKind::Block { OFlags::EXCL } else { OFlags::empty() };
    let file = File::options().write(true).custom_flags(local::flags(OFlags::NOCTTY | exclusive)).open(target);
    let file = file.map_err(write_error)?;
    let actual = LocalFileKind::of(file.metadata().map_err(write_error)?.file_type());
    if actual == kind {
        return Ok(file);
    }
    // The target changed after it was inspected. Nothing has been written yet.
    Err(CliError::refused(format!("{} was replaced by {actual} during the download", target.display()))
        .hint("try again"))
}

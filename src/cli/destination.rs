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
use super::replacement::{Access, Replacement, exists, sync_folder};
use ringmaster_domain::WallTime;
use ringmaster_platform::local::{self, Kind};
use ringmaster_platform::task::spawn_blocking;

/// The source of a local file name, which determines whether links are followed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Named {
    ByUser,
    /// The name comes from the cluster, as in a recursive download. It must not lead out of the tree or to a device.
    ByCluster,
    /// Like `Cluster`, for `--preserve`: a link is replaced like a file, and the new file gets `mode` if it is set.
    Preserved {
        mode: Option<u32>,
    },
}

/// The current state of a writable local path.
#[derive(Debug)]
pub(super) enum Standing {
    Nothing,
    /// A regular file, with a path that is not a link.
    File(PathBuf, Metadata),
    /// A device or a pipe.
    Stream(Kind),
}

/// The opened destination of one download.
#[derive(Debug)]
pub(super) struct Destination {
    target: PathBuf,
    /// `None` if the data is written in place, to a device or a pipe.
    replacement: Option<Replacement>,
    kind: Kind,
}

impl Destination {
    /// `replace` says whether the target may exist. Opening a pipe waits for its reader.
    pub(super) async fn open(target: &Path, replace: bool, named: Named) -> Result<(Self, tokio::fs::File), CliError> {
        let target = target.to_owned();
        let opening = spawn_blocking(move || Self::open_now(target, replace, named));
        let opened = opening.await.map_err(|error| CliError::refused(error.to_string()))??;
        Ok((opened.0, tokio::fs::File::from_std(opened.1)))
    }

    fn open_now(target: PathBuf, replace: bool, named: Named) -> Result<(Self, File), CliError> {
        let access =
            if let Named::Preserved { mode: Some(mode) } = named { Access::Mode(mode) } else { Access::AsBefore };
        let is_link = matches!(named, Named::Preserved { .. }) && target.is_symlink();
        let standing = if is_link { Standing::Nothing } else { look(&target, named)? };
        if !replace && (is_link || !matches!(standing, Standing::Nothing)) {
            return Err(exists(&target));
        }
        let (replacement, file, kind) = match standing {
            Standing::Stream(kind) => (None, open_stream(&target, kind)?, kind),
            Standing::Nothing => {
                let (replacement, file) = Replacement::new(target.clone(), None, access)?;
                (Some(if is_link { replacement.over_link() } else { replacement }), file, Kind::File)
            }
            Standing::File(real, old) => {
                let (replacement, file) = Replacement::new(real, Some(&old), access)?;
                (Some(replacement), file, Kind::File)
            }
        };
        Ok((Self { target, replacement, kind }, file))
    }

    /// Whether the bytes go to a temporary file, not into a device or a pipe.
    pub(super) const fn is_file(&self) -> bool {
        self.replacement.is_some()
    }

    /// See [`Replacement::make_resumable`]. Returns the file to write to from now on, and its path.
    pub(super) fn make_resumable(&mut self, content: &str) -> Option<(tokio::fs::File, PathBuf)> {
        let replacement = self.replacement.as_mut()?;
        let file = replacement.make_resumable(content)?;
        Some((tokio::fs::File::from_std(file), replacement.temporary().to_owned()))
    }

    /// Gives up resuming: the temporary file is removed unless [`Self::finish`] succeeds.
    pub(super) fn remove_on_drop(&mut self) {
        self.replacement.iter_mut().for_each(Replacement::remove_on_drop);
    }

    /// Commits `file`, which must be complete and verified: sets its time to `modified` if given, and renames it into
    /// place. The file is durable when this returns.
    pub(super) async fn finish(self, mut file: tokio::fs::File, modified: Option<WallTime>) -> Result<(), CliError> {
        let cannot = |error| CliError::local(format_args!("cannot write {}", self.target.display()), &error);
        file.flush().await.map_err(cannot)?;
        let Some(replacement) = self.replacement else {
            return if self.kind == Kind::Block { file.sync_all().await.map_err(cannot) } else { Ok(()) };
        };
        let file = file.into_std().await;
        replacement.dress(&file)?;
        modified.map_or(Ok(()), |at| local::set_modified_ms(&file, at.0)).map_err(cannot)?;
        // Sync in a separate step from the rename, so that an interrupt during the sync still removes the temporary
        // file.
        let file = tokio::fs::File::from_std(file);
        file.sync_all().await.map_err(cannot)?;
        let folder = replacement.folder();
        let others = replacement.land()?;
        if others > 0 {
            let target = self.target.display();
            Output::note(format_args!("note: other hard links to {target} ({others}) keep the old content"));
        }
        let syncing = spawn_blocking(move || sync_folder(&folder));
        syncing.await.map_err(|error| CliError::refused(error.to_string()))?
    }
}

/// Inspects the entry at `target`.
///
/// # Errors
/// When nothing can be written there.
pub(super) fn look(target: &Path, named: Named) -> Result<Standing, CliError> {
    let shown = target.display();
    let cannot = |error| CliError::local(format_args!("cannot write {shown}"), &error);
    let own = match target.symlink_metadata() {
        Ok(own) => own,
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => {
            let slash = target.as_os_str().as_encoded_bytes().ends_with(b"/");
            return if slash {
                Err(CliError::refused(format!("the directory {shown} does not exist")).hint("create it first"))
            } else {
                Ok(Standing::Nothing)
            };
        }
        Err(error) => return Err(cannot(error)),
    };
    let kind = Kind::of(own.file_type());
    if named != Named::ByUser && kind != Kind::Directory {
        // The name is not resolved again, because it may be a link by then.
        return if kind == Kind::File {
            Ok(Standing::File(target.to_owned(), own))
        } else {
            Err(in_the_way(target, kind))
        };
    }
    let found = target.metadata().map_err(|error| match kind {
        Kind::Link => CliError::refused(format!("{shown} is a broken symbolic link ({error})"))
            .hint("remove the link, or create its target"),
        _ => cannot(error),
    })?;
    match Kind::of(found.file_type()) {
        Kind::Directory => Err(CliError::refused(format!("{shown} is a directory"))),
        kind @ (Kind::Socket | Kind::Link) => {
            Err(CliError::refused(format!("{shown} is {kind}, which cannot be written to"))
                .hint("give the path of a file"))
        }
        kind @ (Kind::Block | Kind::Character | Kind::Pipe) => Ok(Standing::Stream(kind)),
        Kind::File => {
            let real = target.canonicalize().map_err(cannot)?;
            let same = |there: Metadata| (there.dev(), there.ino()) == (found.dev(), found.ino());
            // A link such as `/proc/self/fd/1` can lead to a deleted file.
            if real.symlink_metadata().is_ok_and(same) {
                Ok(Standing::File(real, found))
            } else {
                Err(CliError::refused(format!("{shown} refers to a deleted file"))
                    .hint("to write to it in place, run: ringmaster cat REMOTE > LOCAL"))
            }
        }
    }
}

/// The error for an entry of the wrong kind where a recursive download needs a file or a directory.
pub(super) fn in_the_way(target: &Path, kind: Kind) -> CliError {
    CliError::refused(format!("{} is {kind}, which a recursive download does not follow or replace", target.display()))
        .hint("move it aside, or download that entry separately")
}

/// Opens an existing device or pipe, without creating or truncating it.
fn open_stream(target: &Path, kind: Kind) -> Result<File, CliError> {
    let cannot = |error| CliError::local(format_args!("cannot write to {}", target.display()), &error);
    // With `O_EXCL`, the kernel refuses a block device that is in use.
    let in_use = if kind == Kind::Block { OFlags::EXCL } else { OFlags::empty() };
    let file = File::options().write(true).custom_flags(local::flags(OFlags::NOCTTY | in_use)).open(target);
    let file = file.map_err(cannot)?;
    let now = Kind::of(file.metadata().map_err(cannot)?.file_type());
    if now == kind {
        return Ok(file);
    }
    // The target changed after it was inspected. Nothing has been written yet.
    Err(CliError::refused(format!("{} was replaced by {now} during the download", target.display())).hint("try again"))
}

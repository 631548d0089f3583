//! Atomic file replacement: data is written to a temporary file beside the target, which is renamed when complete.
//!
//! The new file inherits the old file's owner, ACL and mode, in that order, because changing the owner clears
//! permission bits. Set-ID bits are dropped, because they were never granted to the new content. If the owner cannot be
//! preserved, nothing is replaced. Other attributes describe the old content and are dropped.

#[cfg(target_os = "linux")]
mod acl;

use std::fs::{File, Metadata, Permissions};
use std::io;
use std::os::unix::fs::{MetadataExt, OpenOptionsExt, PermissionsExt, fchown};
use std::path::{Path, PathBuf};

use rustix::fs::{FlockOperation, OFlags, flock};
use rustix::io::Errno;
use tempfile::TempPath;

use super::error::CliError;
use ringmaster_platform::hashing::sha256;
use ringmaster_platform::local::{self, LocalFileKind, folder_of};

/// The prefix and suffix of temporary file names.
pub(super) const PREFIX: &str = ".ringmaster-";
pub(super) const SUFFIX: &str = ".part";
/// The read, write and execute bits for owner, group and others.
const PERMISSION_BITS: u32 = 0o777;

/// The permissions that the new file gets.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ReplacementPermissions {
    /// The permissions of the replaced file. A new file follows the umask.
    Inherited,
    /// Access only for the owner, regardless of the replaced file.
    Private,
    /// This mode, regardless of the replaced file. The file is private until it is complete.
    Mode(u32),
}

/// A temporary file that will replace its target. Dropping it removes the file, unless it is resumable.
#[derive(Debug)]
pub(super) struct FileReplacement {
    temporary: TempPath,
    target: PathBuf,
    replace: bool,
    /// The target is a symbolic link. The link itself is replaced, and no attributes are inherited.
    over_link: bool,
    access: ReplacementPermissions,
}

impl FileReplacement {
    /// Creates the temporary file. `old` describes the existing file that may be replaced; `target` must then name it
    /// directly, not through a link.
    pub(super) fn new(
        target: PathBuf,
        old: Option<&Metadata>,
        access: ReplacementPermissions,
    ) -> Result<(Self, File), CliError> {
        let is_private = old.is_some() || access != ReplacementPermissions::Inherited;
        let mode = Permissions::from_mode(if is_private { 0o600 } else { 0o666 });
        let created = tempfile::Builder::new()
            .prefix(PREFIX)
            .suffix(SUFFIX)
            .permissions(mode)
            .tempfile_in(folder_of(&target))
            .map_err(|error| {
                let context = format_args!("cannot create a temporary file next to {}", target.display()).to_string();
                in_place_hint(CliError::local(context, &error), old.is_some())
            })?;
        let (file, temporary) = created.into_parts();
        if let Some(old) = old {
            // Fail now rather than after a long download.
            preserve_owner(&file, old, &target)?;
        }
        Ok((Self { temporary, target, replace: old.is_some(), over_link: false, access }, file))
    }

    /// Lets a new file take the place of a symbolic link.
    pub(super) fn over_link(self) -> Self {
        Self { over_link: true, ..self }
    }

    /// Switches to a temporary file that outlives this process. Its name derives from the target's name and from
    /// `content`, which identifies the data, so a later download of the same data finds it. The target's partial files
    /// for other content are removed.
    ///
    /// Returns `None`, and changes nothing, if that file is in use or is not this user's.
    pub(super) fn make_resumable(&mut self, content: &str) -> Option<File> {
        let short = |bytes: &[u8]| sha256(bytes).to_string()[..16].to_owned();
        let prefix = format!("{PREFIX}{}-", short(self.target.file_name()?.as_encoded_bytes()));
        // The name depends on the mode, so that a private download never resumes a partial file that other users could
        // read and may still have open.
        let mode = if self.replace || self.access != ReplacementPermissions::Inherited { 0o600 } else { 0o666 };
        let name = format!("{prefix}{}{SUFFIX}", short(format!("{mode} {content}").as_bytes()));
        let folder = folder_of(&self.target);
        for entry in std::fs::read_dir(folder).into_iter().flatten().flatten() {
            let is_stale = |other: &str| other != name && other.starts_with(&prefix) && other.ends_with(SUFFIX);
            if entry.file_name().to_str().is_some_and(is_stale)
                && let Some(_locked) = open_partial(&entry.path(), None)
            {
                let _ = std::fs::remove_file(entry.path());
            }
        }
        let path = folder.join(name);
        let file = open_partial(&path, Some(mode)).or_else(|| open_partial(&path, None))?;
        self.temporary = TempPath::try_from_path(path).ok()?;
        self.temporary.disable_cleanup(true);
        Some(file)
    }

    /// Makes dropping `self` remove the temporary file again, which [`Self::make_resumable`] has turned off.
    pub(super) fn remove_on_drop(&mut self) {
        self.temporary.disable_cleanup(false);
    }

    pub(super) fn temporary(&self) -> &Path {
        &self.temporary
    }

    /// Sets the file's final owner and permissions. The target is inspected again, because it may have changed
    /// meanwhile.
    pub(super) fn apply_permissions(&self, file: &File) -> Result<(), CliError> {
        let permission_error = |error: io::Error| {
            CliError::local(format_args!("cannot preserve the permissions of {}", self.target.display()), &error)
        };
        let old = match (self.target.symlink_metadata(), self.access) {
            (Ok(old), _) if self.replace => old,
            (_, ReplacementPermissions::Mode(mode)) => {
                return file.set_permissions(Permissions::from_mode(mode)).map_err(permission_error);
            }
            _ => return Ok(()),
        };
        let kind = LocalFileKind::of(old.file_type());
        if kind != LocalFileKind::File {
            return Err(CliError::refused(format!("{} became {kind} during the download", self.target.display()))
                .hint("try again"));
        }
        preserve_owner(file, &old, &self.target)?;
        let mode = match self.access {
            ReplacementPermissions::Private => 0o600,
            ReplacementPermissions::Mode(mode) => mode,
            ReplacementPermissions::Inherited => old.mode() & PERMISSION_BITS,
        };
        #[cfg(target_os = "linux")]
        acl::preserve(file, &self.target, self.access).map_err(permission_error)?;
        if file.metadata().map_err(permission_error)?.mode() & PERMISSION_BITS != mode {
            file.set_permissions(Permissions::from_mode(mode)).map_err(permission_error)?;
        }
        Ok(())
    }

    /// Renames the finished file to the target. Returns the number of other hard links to the replaced file.
    pub(super) fn commit(self) -> Result<u64, CliError> {
        let Self { temporary, target, replace, over_link, .. } = self;
        let other_links = target.symlink_metadata().map_or(0, |old| old.nlink().saturating_sub(1));
        let renamed = if replace || over_link {
            temporary.persist(&target)
        } else {
            match temporary.persist_noclobber(&target) {
                // Some file systems support neither a no-replace rename nor hard links.
                Err(failed) if is_unsupported(&failed.error) && target.symlink_metadata().is_err() => {
                    failed.path.persist(&target)
                }
                renamed => renamed,
            }
        };
        match renamed {
            Ok(()) => Ok(if replace { other_links } else { 0 }),
            Err(failed) if failed.error.kind() == io::ErrorKind::AlreadyExists => Err(exists_error(&target)),
            Err(failed) => Err(in_place_hint(
                CliError::local(format_args!("cannot write {}", target.display()), &failed.error),
                failed.error.kind() == io::ErrorKind::ResourceBusy,
            )),
        }
    }

    /// The target's directory, which must be synced to make the rename durable.
    pub(super) fn folder(&self) -> PathBuf {
        folder_of(&self.target).to_owned()
    }
}

/// Opens and locks a resumable temporary file; with a `mode` it must be new. Its name is predictable, so an existing
/// file is used only if nobody else can have put it there.
fn open_partial(path: &Path, mode: Option<u32>) -> Option<File> {
    let mut options = File::options();
    options.read(true).write(true).custom_flags(local::flags(OFlags::NOFOLLOW | OFlags::NONBLOCK | OFlags::NOCTTY));
    if let Some(mode) = mode {
        options.create_new(true).mode(mode);
    }
    let file = options.open(path).ok()?;
    if flock(&file, FlockOperation::NonBlockingLockExclusive).is_err_and(|error| error == Errno::WOULDBLOCK) {
        return None;
    }
    // The previous holder of the lock may have renamed the file.
    let (opened, named) = (file.metadata().ok()?, path.symlink_metadata().ok()?);
    let is_own = mode.is_some() || (opened.uid() == rustix::process::geteuid().as_raw() && opened.nlink() == 1);
    (is_own && opened.is_file() && opened.ino() == named.ino()).then_some(file)
}

/// Whether it is the name of an unfinished download, which is never uploaded.
pub(super) fn is_partial_name(name: &str) -> bool {
    name.starts_with(PREFIX) && name.ends_with(SUFFIX)
}

pub(super) fn exists_error(target: &Path) -> CliError {
    CliError::refused(format!("{} already exists", target.display())).hint("use -f to overwrite it")
}

/// If `applies`, adds the hint for a file that can be written but not replaced.
fn in_place_hint(error: CliError, applies: bool) -> CliError {
    if applies { error.hint("to write to it in place, run: ringmaster cat REMOTE > LOCAL") } else { error }
}

fn is_unsupported(error: &io::Error) -> bool {
    use io::ErrorKind::{InvalidInput, PermissionDenied, Unsupported};
    matches!(error.kind(), InvalidInput | PermissionDenied | Unsupported)
}

fn preserve_owner(file: &File, old: &Metadata, target: &Path) -> Result<(), CliError> {
    let local = |error: io::Error| {
        CliError::local(format_args!("cannot create a temporary file next to {}", target.display()), &error)
    };
    let new = file.metadata().map_err(local)?;
    let (uid, gid) = ((old.uid() != new.uid()).then(|| old.uid()), (old.gid() != new.gid()).then(|| old.gid()));
    if uid.is_none() && gid.is_none() {
        return Ok(());
    }
    fchown(file, uid, gid).map_err(|error| {
        let (target, uid, gid) = (target.display(), old.uid(), old.gid());
        let refused = format!("cannot preserve the owner of {target} (user {uid}, group {gid}): {error}");
        in_place_hint(CliError::refused(refused), true).hint("or remove it first")
    })
}

/// Makes the names in a folder durable.
pub(super) fn sync_folder(folder: &Path) -> Result<(), CliError> {
    local::sync_folder(folder)
        .map_err(|error| CliError::local(format_args!("cannot sync {}", folder.display()), &error))
}

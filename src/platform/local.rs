//! Safe access to local paths: file type checks, and opens that avoid blocking or following links.
//!
//! Any path may be a pipe, a device or a socket. Opening a pipe blocks until its other end is opened, and replacing a
//! path can remove a device. Use these functions to check a path before using it.

use std::fmt;
use std::fs::{self, DirBuilder, File, FileType, Metadata, OpenOptions};
use std::io::{self, Read as _};
use std::os::unix::fs::{DirBuilderExt, FileTypeExt, MetadataExt, OpenOptionsExt, PermissionsExt};
use std::path::Path;

use rustix::fs::{OFlags, Timespec, Timestamps, UTIME_OMIT, futimens};

use crate::shell::quote_path;

/// The type of a file system entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LocalFileKind {
    File,
    Directory,
    Link,
    Block,
    Character,
    Pipe,
    Socket,
}

impl LocalFileKind {
    pub fn of(found: FileType) -> Self {
        if found.is_file() {
            Self::File
        } else if found.is_dir() {
            Self::Directory
        } else if found.is_symlink() {
            Self::Link
        } else if found.is_block_device() {
            Self::Block
        } else if found.is_char_device() {
            Self::Character
        } else if found.is_fifo() {
            Self::Pipe
        } else {
            Self::Socket
        }
    }
}

impl fmt::Display for LocalFileKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::File => "a file",
            Self::Directory => "a directory",
            Self::Link => "a link",
            Self::Block => "a block device",
            Self::Character => "a device",
            Self::Pipe => "a pipe",
            Self::Socket => "a socket",
        })
    }
}

/// Opens a regular file for reading. Follows links, but never blocks on a pipe or device.
///
/// # Errors
/// If the file cannot be opened; of kind `InvalidInput` if it is not a regular file.
pub fn open_file(path: &Path) -> io::Result<File> {
    // Check before opening, which has side effects on some devices, and again afterwards, because the path may have
    // changed.
    ensure_regular_file(fs::metadata(path)?.file_type())?;
    let file = File::options().read(true).custom_flags(flags(OFlags::NONBLOCK | OFlags::NOCTTY)).open(path)?;
    ensure_regular_file(file.metadata()?.file_type())?;
    Ok(file)
}

/// Reads a private text file, such as a key or a token, in any encoding that [`crate::text::decode`] accepts.
///
/// # Errors
/// As [`open_file`]; of kind `PermissionDenied` if its group or others may read or write it, with the command that
/// fixes that; of kind `InvalidData` if it is not text.
pub fn read_secret(path: &Path) -> io::Result<String> {
    let mut file = open_file(path)?;
    // Check the open file, because the path may have changed.
    let mode = file.metadata()?.permissions().mode() & 0o777;
    if mode & 0o077 != 0 {
        let path = quote_path(path);
        let text =
            format!("its mode is {mode:o}, so other users of this machine can access it: run `chmod 600 {path}`");
        return Err(io::Error::new(io::ErrorKind::PermissionDenied, text));
    }
    let mut bytes = Vec::new();
    file.read_to_end(&mut bytes)?;
    crate::text::decode(&bytes)
}

/// Opens a file for locking or writing, or creates it with mode 600. Does not follow a link.
///
/// # Errors
/// As [`open_file`].
pub fn open_private(path: &Path) -> io::Result<File> {
    match fs::symlink_metadata(path) {
        Ok(found) => ensure_regular_file(found.file_type())?,
        Err(error) if error.kind() == io::ErrorKind::NotFound => {}
        Err(error) => return Err(error),
    }
    let safe_flags = flags(OFlags::NONBLOCK | OFlags::NOCTTY | OFlags::NOFOLLOW);
    let file = private().create(true).custom_flags(safe_flags).open(path)?;
    ensure_regular_file(file.metadata()?.file_type())?;
    Ok(file)
}

/// Creates an empty file with mode 600. An existing entry is removed first, never written through.
///
/// # Errors
/// If the file cannot be created, or the path is a directory.
pub fn create_private(path: &Path) -> io::Result<File> {
    match fs::remove_file(path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
        _ => {}
    }
    private().create_new(true).open(path)
}

/// Options for writing that create files with mode 600.
pub fn private() -> OpenOptions {
    let mut options = File::options();
    options.write(true).mode(0o600);
    options
}

/// Creates a folder and its missing parents with `mode`, subject to the umask. Syncs their names if the file system
/// supports it.
///
/// # Errors
/// If a folder cannot be created or synced.
pub fn make_folders(path: &Path, mode: u32) -> io::Result<()> {
    let missing: Vec<&Path> =
        path.ancestors().take_while(|folder| !folder.as_os_str().is_empty() && !folder.exists()).collect();
    DirBuilder::new().recursive(true).mode(mode).create(path)?;
    missing.into_iter().try_for_each(|folder| sync_folder(folder_of(folder)))
}

/// Removes a folder's group and other permissions, which also protects everything below it.
///
/// # Errors
/// If the folder is missing or belongs to another user; the latter error says what to do.
pub fn make_folder_private(path: &Path) -> io::Result<()> {
    let mode = fs::metadata(path)?.permissions().mode() & 0o7777;
    if mode & 0o077 == 0 {
        return Ok(());
    }
    fs::set_permissions(path, fs::Permissions::from_mode(mode & !0o077)).map_err(|error| {
        let shown = quote_path(path);
        io::Error::new(
            error.kind(),
            format!(
                "other users of this machine can access {shown}, and its mode cannot be changed ({error}): run `chmod \
                 700 {shown}`"
            ),
        )
    })
}

/// A file's modification time in Unix milliseconds; `None` before 1970.
pub fn modified_ms(found: &Metadata) -> Option<u64> {
    let seconds = u64::try_from(found.mtime()).ok()?;
    let millis = u64::try_from(found.mtime_nsec() / 1_000_000).ok()?;
    seconds.checked_mul(1000)?.checked_add(millis)
}

/// Sets an open file's modification time, in Unix milliseconds.
///
/// # Errors
/// If another user owns the file.
pub fn set_modified_ms(file: &File, at_ms: u64) -> io::Result<()> {
    let last_modification = Timespec {
        tv_sec: i64::try_from(at_ms / 1000).unwrap_or(i64::MAX),
        tv_nsec: i64::try_from(at_ms % 1000 * 1_000_000).unwrap_or(0),
    };
    let last_access = Timespec { tv_sec: 0, tv_nsec: UTIME_OMIT };
    Ok(futimens(file, &Timestamps { last_access, last_modification })?)
}

/// The parent folder of a path; `.` if it has none.
pub fn folder_of(path: &Path) -> &Path {
    match path.parent() {
        Some(parent) if !parent.as_os_str().is_empty() => parent,
        _ => Path::new("."),
    }
}

/// Syncs a folder's entries, if its file system supports that.
///
/// # Errors
/// When the disk fails.
pub fn sync_folder(folder: &Path) -> io::Result<()> {
    use io::ErrorKind::{InvalidInput, PermissionDenied, Unsupported};
    // A user who may write to a folder may lack the read permission needed to open it.
    match File::open(folder).and_then(|folder| folder.sync_all()) {
        Err(error) if !matches!(error.kind(), InvalidInput | PermissionDenied | Unsupported) => Err(error),
        _ => Ok(()),
    }
}

/// Converts flags for `OpenOptionsExt::custom_flags`.
pub fn flags(flags: OFlags) -> i32 {
    flags.bits().cast_signed()
}

fn ensure_regular_file(found: FileType) -> io::Result<()> {
    match LocalFileKind::of(found) {
        LocalFileKind::File => Ok(()),
        kind => Err(io::Error::new(io::ErrorKind::InvalidInput, format!("it is {kind}, not a file"))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn creates_missing_parent_folders() {
        let dir = tempfile::tempdir().expect("a directory");
        let mode = |path: &Path| fs::metadata(path).expect("there").permissions().mode() & 0o777;
        let (deep, above) = (dir.path().join("a/b/c"), dir.path().join("a"));
        make_folders(&deep, 0o700).expect("made");
        assert_eq!((mode(&deep), mode(&above)), (0o700, 0o700));
        make_folders(&deep, 0o700).expect("they are there");
        std::os::unix::fs::symlink("a", dir.path().join("link")).expect("linked");
        make_folders(&dir.path().join("link"), 0o700).expect("a link to a folder is one");
        fs::write(dir.path().join("file"), "x").expect("written");
        make_folders(&dir.path().join("file/d"), 0o700).expect_err("a file is none");
        assert_eq!(folder_of(Path::new("a")), Path::new("."));
    }

    #[test]
    fn modification_time_round_trips() {
        let dir = tempfile::tempdir().expect("a directory");
        let file = File::create(dir.path().join("file")).expect("made");
        for at_ms in [0, 1_000_000_000_007, 1_700_000_000_999] {
            set_modified_ms(&file, at_ms).expect("set");
            assert_eq!(modified_ms(&file.metadata().expect("there")), Some(at_ms));
        }
    }

    #[test]
    fn opens_only_regular_files_without_blocking() {
        let dir = tempfile::tempdir().expect("a directory");
        let at = |name: &str| dir.path().join(name);
        fs::write(at("file"), "x").expect("written");
        std::os::unix::fs::symlink("file", at("link")).expect("linked");
        rustix::fs::mkfifoat(rustix::fs::CWD, at("pipe"), rustix::fs::Mode::RUSR | rustix::fs::Mode::WUSR)
            .expect("made");
        let _socket = std::os::unix::net::UnixListener::bind(at("socket")).expect("bound");
        open_file(&at("file")).expect("a file");
        open_file(&at("link")).expect("a link to a file");
        open_private(&at("new")).expect("a new file");
        for (name, said) in [("pipe", "a pipe"), ("socket", "a socket"), (".", "a directory")] {
            for error in [open_file(&at(name)).expect_err(name), open_private(&at(name)).expect_err(name)] {
                assert_eq!(error.to_string(), format!("it is {said}, not a file"));
            }
        }
        open_private(&at("link")).expect_err("a link is not written through");
        create_private(&at("link")).expect("made in its place");
        assert_eq!(fs::read(at("file")).expect("there"), b"x");
        assert!(fs::symlink_metadata(at("link")).expect("there").is_file());
    }
}

//! The functions of [`local`] for servers. They guard against links, devices and other users, none of which exist on a
//! simulated disk.

use std::io::{self, ErrorKind};
use std::path::Path;

use super::disk::simulated;
use super::file::{File, OpenOptions};
use crate::local;

/// As [`local::open_file`].
pub fn open_file(path: &Path) -> io::Result<File> {
    if simulated()?.is_some() { File::open(path) } else { local::open_file(path).map(File::from) }
}

/// As [`local::read_secret`].
pub fn read_secret(path: &Path) -> io::Result<String> {
    if simulated()?.is_some() { super::read_to_string(path) } else { local::read_secret(path) }
}

/// As [`local::open_private`].
pub fn open_private(path: &Path) -> io::Result<File> {
    if simulated()?.is_some() { private().create(true).open(path) } else { local::open_private(path).map(File::from) }
}

/// As [`local::create_private`].
pub fn create_private(path: &Path) -> io::Result<File> {
    match super::remove_file(path) {
        Err(error) if error.kind() != ErrorKind::NotFound => Err(error),
        _ => private().create_new(true).open(path),
    }
}

/// As [`local::private`].
pub fn private() -> OpenOptions {
    let mut options = File::options();
    options.write(true).mode(0o600);
    options
}

/// As [`local::make_folders`].
#[track_caller]
pub fn make_folders(path: &Path, mode: u32) -> io::Result<()> {
    if simulated()?.is_none() {
        return local::make_folders(path, mode);
    }
    let missing = path.ancestors().take_while(|folder| !super::exists(folder)).count();
    super::create_dir_all(path)?;
    for folder in path.ancestors().take(missing) {
        sync_folder(local::folder_of(folder))?;
    }
    Ok(())
}

/// As [`local::make_folder_private`].
pub fn make_folder_private(path: &Path) -> io::Result<()> {
    if simulated()?.is_some() { super::metadata(path).map(drop) } else { local::make_folder_private(path) }
}

/// As [`local::sync_folder`].
#[track_caller]
pub fn sync_folder(folder: &Path) -> io::Result<()> {
    if simulated()?.is_some() { File::open(folder)?.sync_all() } else { local::sync_folder(folder) }
}

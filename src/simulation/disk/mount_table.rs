//! The disks of one process, each below its mount point.

use std::ffi::OsString;
use std::io;
use std::path::{Path, PathBuf};

use rustix::io::Errno;

use super::mount::DiskMount;
use ringmaster_platform::fs::{self, FileOpenFlags, FileSystemSpace, HostFile, Metadata};

pub(crate) struct MountTable {
    pub root: DiskMount,
    pub others: Vec<(PathBuf, DiskMount)>,
}

impl MountTable {
    pub(crate) fn close(&self) {
        self.root.close();
        self.others.iter().for_each(|(_, mount)| mount.close());
    }

    /// Makes a call on the disk that holds `path`, with the path that it has there.
    fn at<T>(&self, path: &Path, call: impl FnOnce(&DiskMount, &Path) -> T) -> T {
        match self.others.iter().find_map(|(point, mount)| Some((mount, path.strip_prefix(point).ok()?))) {
            Some((mount, within)) => call(mount, &Path::new("/").join(within)),
            None => call(&self.root, path),
        }
    }

    fn at_both(&self, from: &Path, to: &Path, call: fn(&DiskMount, &Path, &Path) -> io::Result<()>) -> io::Result<()> {
        self.at(from, |mount, from| {
            self.at(
                to,
                |other, to| if std::ptr::eq(mount, other) { call(mount, from, to) } else { Err(Errno::XDEV.into()) },
            )
        })
    }
}

impl fs::HostDisk for MountTable {
    fn open(&self, path: &Path, access: FileOpenFlags) -> io::Result<Box<dyn HostFile>> {
        self.at(path, |mount, path| mount.open(path, access))
    }

    fn metadata(&self, path: &Path) -> io::Result<Metadata> {
        self.at(path, DiskMount::metadata)
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<(OsString, Metadata)>> {
        self.at(dir, DiskMount::list)
    }

    fn create_dir(&self, path: &Path) -> io::Result<()> {
        self.at(path, DiskMount::create_dir)
    }

    fn create_dir_all(&self, path: &Path) -> io::Result<()> {
        self.at(path, DiskMount::create_dir_all)
    }

    fn remove_dir(&self, path: &Path) -> io::Result<()> {
        self.at(path, DiskMount::remove_dir)
    }

    fn remove_file(&self, path: &Path) -> io::Result<()> {
        self.at(path, DiskMount::remove_file)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.at_both(from, to, DiskMount::rename)
    }

    fn hard_link(&self, original: &Path, link: &Path) -> io::Result<()> {
        self.at_both(original, link, DiskMount::hard_link)
    }

    fn space(&self, dir: &Path) -> io::Result<FileSystemSpace> {
        self.at(dir, DiskMount::space)
    }

    fn read_cached_at(&self, path: &Path, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        self.at(path, |mount, path| mount.read_cached_at(path, buffer, offset))
    }
}

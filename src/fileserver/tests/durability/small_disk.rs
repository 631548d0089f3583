//! A real file system that tests can fill.

use std::io::Write;
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;
use std::time::Duration;

use tempfile::TempDir;

/// A small file system, unmounted when this is dropped.
pub(super) struct SmallDisk(pub(super) TempDir);

impl SmallDisk {
    /// Reports the test as skipped and returns `None` if this user may not mount.
    pub(super) fn mount(size: &str) -> Option<Self> {
        let dir = TempDir::new().expect("a temporary directory");
        let mounted = Command::new("mount")
            .args(["-t", "tmpfs", "-o", &format!("size={size}"), "ringmaster-test"])
            .arg(dir.path())
            .stdin(Stdio::null())
            .output();
        let why = match mounted {
            Ok(output) if output.status.success() => return Some(Self(dir)),
            Ok(output) => String::from_utf8_lossy(&output.stderr).trim().to_owned(),
            Err(error) => format!("mount: {error}"),
        };
        ringmaster_testkit::skip::skip("a small file system (root, mount)", &why);
        None
    }

    /// Fills all free space with an unrelated file.
    pub(super) fn fill(&self) {
        let mut others = std::fs::File::create(self.0.path().join("others")).expect("made");
        while others.write_all(&[7; 4096]).is_ok() {}
    }
}

impl Drop for SmallDisk {
    fn drop(&mut self) {
        let _ = Command::new("umount").arg("--lazy").arg(self.0.path()).status();
    }
}

/// Keeps filling all free space until it is dropped, and then frees that space.
pub(super) struct DiskFiller(Arc<AtomicBool>, Option<JoinHandle<()>>);

impl DiskFiller {
    pub(super) fn of(disk: &SmallDisk) -> Self {
        let (ends, path) = (Arc::new(AtomicBool::new(false)), disk.0.path().join("greed"));
        let ended = Arc::clone(&ends);
        let thread = std::thread::spawn(move || {
            let mut file = std::fs::File::create(&path).expect("made");
            while !ended.load(Ordering::Relaxed) {
                if file.write_all(&[7; 4096]).is_err() {
                    std::thread::sleep(Duration::from_micros(100));
                }
            }
            std::fs::remove_file(path).expect("removed");
        });
        Self(ends, Some(thread))
    }
}

impl Drop for DiskFiller {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
        self.1.take().map(JoinHandle::join);
    }
}

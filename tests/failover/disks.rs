//! Disks that lose power, fill up and fail. Each is an ext4 image on a loop device. This needs root; without it the
//! tests are skipped.
//!
//! A power cut uses ext4's shutdown ioctl. Unsynced data and the rest of the journal never reach the disk, and every
//! call fails with EIO. The next mount finds the same state as after a real power failure.

use std::fs::{self, File};
use std::io::Write as _;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use ringmaster_harness::Process;
use ringmaster_testkit::skip::skip;

/// `EXT4_IOC_SHUTDOWN` with `EXT4_GOING_FLAGS_NOLOGFLUSH`, on all disks named, one right after the other.
const POWER_CUT_SCRIPT: &str = "
import fcntl, os, struct, sys
disks = [os.open(path, os.O_RDONLY) for path in sys.argv[1:]]
for disk in disks:
    fcntl.ioctl(disk, 0x8004587D, struct.pack('I', 2))
";

/// A long commit interval keeps periodic journal commits from persisting unsynced data during a test.
const MOUNT_OPTIONS: &str = "loop,commit=300";

pub(crate) struct LoopDisks {
    disks: Vec<LoopDisk>,
    dir: PathBuf,
    /// Reserves `dir` for this test. The lock is released however the process ends.
    _lock: File,
}

struct LoopDisk {
    image: PathBuf,
    remounts: u32,
    mount: PathBuf,
}

/// Blocks all writes to a disk until dropped. A blocked process cannot be killed until then.
pub(crate) struct FreezeGuard<'a>(&'a Path);

impl Drop for FreezeGuard<'_> {
    fn drop(&mut self) {
        drop(run("fsfreeze", &["--unfreeze", text(self.0)]));
    }
}

fn run(program: &str, arguments: &[&str]) -> Result<(), String> {
    let output = Command::new(program).args(arguments).stdin(Stdio::null()).output();
    let output = output.map_err(|error| format!("{program}: {error}"))?;
    let error = String::from_utf8_lossy(&output.stderr);
    if output.status.success() { Ok(()) } else { Err(format!("{program} {arguments:?}: {}", error.trim())) }
}

fn text(path: &Path) -> &str {
    path.to_str().expect("a path of ours")
}

impl LoopDisks {
    /// Creates `count` disks of `mebibytes` each. Skips the test and returns `None` if that fails.
    pub(crate) fn create(count: usize, mebibytes: u64) -> Option<Self> {
        let mut this = Self::claim_directory();
        for number in 1..=count {
            if let Err(why) = this.add(number, mebibytes) {
                skip("disks of its own (root, mkfs.ext4, loop devices, python3)", &why);
                return None;
            }
        }
        Some(this)
    }

    /// Reserves an unused directory, without disks yet.
    fn claim_directory() -> Self {
        let locks = std::env::temp_dir().join("ringmaster-test-disks");
        fs::create_dir_all(&locks).expect("a directory for the locks of disks");
        for number in 1..1_000 {
            let lock = File::create(locks.join(number.to_string())).expect("a lock file");
            if lock.try_lock().is_ok() {
                let this = Self { disks: Vec::new(), dir: locks.join(format!("{number}.d")), _lock: lock };
                this.clean_up(); // Left over from a killed test.
                fs::create_dir(&this.dir).expect("a directory for the disks");
                return this;
            }
        }
        panic!("every directory for disks is in use: wait until other tests are done, then try again");
    }

    /// Unmounts all disks and removes the directory.
    fn clean_up(&self) {
        for mount in fs::read_dir(&self.dir).into_iter().flatten().flatten() {
            if mount.path().is_dir() {
                if run("mountpoint", &[text(&mount.path())]).is_ok() {
                    drop(FreezeGuard(&mount.path()));
                }
                // A lazy unmount succeeds despite open files. The loop device is released with the last of them.
                drop(run("umount", &["-l", text(&mount.path())]));
            }
        }
        drop(fs::remove_dir_all(&self.dir));
    }

    fn add(&mut self, number: usize, mebibytes: u64) -> Result<(), String> {
        let at = |name: &str| self.dir.join(format!("{name}-{number}"));
        let disk = LoopDisk { image: at("image"), remounts: 0, mount: at("mount") };
        let created = File::create(&disk.image).and_then(|file| file.set_len(mebibytes << 20));
        created.and_then(|()| fs::create_dir(&disk.mount)).map_err(|error| error.to_string())?;
        run("mkfs.ext4", &["-q", "-b", "4096", "-m", "0", "-J", "size=4", text(&disk.image)])?;
        disk.mount()?;
        let data = disk.data();
        self.disks.push(disk);
        fs::create_dir(&data).map_err(|error| error.to_string())?;
        run("sync", &["-f", text(&data)])?;
        run("python3", &["-c", POWER_CUT_SCRIPT])
    }

    /// Puts a process's data directory on a disk. Call this before its first start.
    pub(crate) fn assign(&self, disk: usize, process: &Process) {
        symlink(self.disks[disk].data(), &process.data).expect("its data is on the disk");
    }

    /// The data directory on a disk.
    pub(crate) fn data(&self, disk: usize) -> PathBuf {
        self.disks[disk].data()
    }

    /// Cuts the power of these disks at once.
    pub(crate) fn cut_power(&self, disks: &[usize]) {
        let mounts = disks.iter().map(|disk| text(&self.disks[*disk].mount));
        let arguments: Vec<&str> = ["-c", POWER_CUT_SCRIPT].into_iter().chain(mounts).collect();
        run("python3", &arguments).expect("the power is cut");
    }

    pub(crate) fn freeze(&self, disk: usize) -> FreezeGuard<'_> {
        let mount = &self.disks[disk].mount;
        run("mountpoint", &[text(mount)]).expect("it is our disk that is frozen, and not the machine's");
        run("fsfreeze", &["--freeze", text(mount)]).expect("it is frozen");
        FreezeGuard(mount)
    }

    /// All later writes, even synced ones, are lost at the next remount.
    pub(crate) fn discard_future_writes(&self, disk: usize) {
        let (_frozen, image) = (self.freeze(disk), &self.disks[disk].image);
        let copy = image.with_extension("kept");
        run("cp", &["--sparse=always", text(image), text(&copy)]).expect("the disk is copied");
        // The loop device keeps writing to the unlinked image.
        fs::rename(copy, image).expect("the copy takes its place");
    }

    /// Makes a mounted disk read-only, as the kernel does after an error.
    pub(crate) fn make_read_only(&self, disk: usize) {
        run("mount", &["-o", "remount,abort", text(&self.disks[disk].mount)]).expect("the file system is aborted");
    }

    /// Remounts a disk, which recovers its journal. The disk must not be in use.
    ///
    /// A copy of the image is mounted, because the kernel would reuse the shut-down file system if another mount
    /// namespace still held it. `ip netns exec` in other tests creates such namespaces.
    pub(crate) fn remount(&mut self, disk: usize) {
        let disk = &mut self.disks[disk];
        disk.unmount();
        let old = disk.image.clone();
        disk.remounts += 1;
        disk.image.set_extension(disk.remounts.to_string());
        run("cp", &["--sparse=always", text(&old), text(&disk.image)]).expect("the disk is copied");
        fs::remove_file(old).expect("the old one goes");
        disk.mount().expect("it is mounted again");
    }

    /// Fills a disk with a ballast file until only `leave` bytes are free.
    pub(crate) fn fill(&self, disk: usize, leave: u64) {
        let mut file = File::create(self.disks[disk].ballast()).expect("a file");
        let block = vec![0x5A; 64 << 10];
        loop {
            let stat = rustix::fs::statvfs(&self.disks[disk].mount).expect("a file system");
            let free = stat.f_bavail * stat.f_frsize;
            let step = free.saturating_sub(leave).min(block.len() as u64) as usize;
            if step < 4096 || file.write_all(&block[..step]).is_err() {
                break;
            }
        }
        drop(file.sync_all());
    }

    /// Like [`Self::fill`], for a disk that already has ballast.
    pub(crate) fn refill(&self, disk: usize, leave: u64) {
        self.remove_ballast(disk);
        self.fill(disk, leave);
    }

    pub(crate) fn remove_ballast(&self, disk: usize) {
        fs::remove_file(self.disks[disk].ballast()).expect("the ballast goes");
    }
}

impl LoopDisk {
    fn data(&self) -> PathBuf {
        self.mount.join("data")
    }

    fn ballast(&self) -> PathBuf {
        self.mount.join("ballast")
    }

    fn mount(&self) -> Result<(), String> {
        run("mount", &["-t", "ext4", "-o", MOUNT_OPTIONS, text(&self.image), text(&self.mount)])
    }

    /// Retries, because the kernel closes a killed process's files shortly after it exits.
    fn unmount(&self) {
        let start = Instant::now();
        while let Err(why) = run("umount", &[text(&self.mount)]) {
            assert!(start.elapsed() < Duration::from_secs(20), "{why}");
            std::thread::sleep(Duration::from_millis(50));
        }
    }
}

impl Drop for LoopDisks {
    fn drop(&mut self) {
        self.clean_up();
    }
}

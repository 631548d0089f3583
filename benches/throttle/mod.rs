//! Slow disks for a benchmark: loop devices, and a cgroup that limits its own processes on those devices alone.
//!
//! It needs root, `mkfs.ext4` and the kernel's I/O controller. The controller limits reads and writes separately, and
//! grants each second's operations in slices of 100 ms.

use std::fs::{self, File};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;

use rustix::fs::{major, minor};
use tempfile::TempDir;

/// The images are sparse.
const DISK_BYTES: u64 = 16 << 30;
const CGROUP_V1: &str = "/sys/fs/cgroup/blkio";
const CGROUP_V2: &str = "/sys/fs/cgroup";

/// Dropping it removes the disks and the cgroup. The processes must have ended by then.
pub(crate) struct ThrottledDisks {
    pub(crate) mounts: Vec<PathBuf>,
    cgroup: PathBuf,
    images: TempDir,
}

impl ThrottledDisks {
    pub(crate) fn mount(count: usize) -> Self {
        let root = Path::new(if Path::new(CGROUP_V1).exists() { CGROUP_V1 } else { CGROUP_V2 });
        let cgroup = root.join(format!("ringmaster-bench-{}", std::process::id()));
        fs::create_dir(&cgroup).expect("creating a cgroup needs root");
        let mut disks = Self { mounts: Vec::new(), cgroup, images: TempDir::new().expect("a temporary directory") };
        for number in 0..count {
            let mount = disks.images.path().join(format!("disk-{number}"));
            let image = mount.with_extension("img");
            File::create(&image).and_then(|file| file.set_len(DISK_BYTES)).expect("an image");
            fs::create_dir(&mount).expect("a mount point");
            run(Command::new("mkfs.ext4").args(["-q", "-E", "lazy_itable_init=1,lazy_journal_init=1"]).arg(&image));
            let device = run(Command::new("losetup").args(["--find", "--show", "--direct-io=on"]).arg(&image));
            let mounted = Command::new("mount").args(["-o", "noinit_itable", &device]).arg(&mount).status();
            // A device that is in use is detached when it is unmounted.
            run(Command::new("losetup").args(["--detach", &device]));
            assert!(mounted.is_ok_and(|status| status.success()), "cannot mount {device}");
            disks.mounts.push(mount);
        }
        disks
    }

    /// Limits these processes together to `iops` reads and `iops` writes a second on each disk.
    pub(crate) fn limit(&self, pids: impl Iterator<Item = u32>, iops: u64) {
        let set = |name: &str, value: String| {
            fs::write(self.cgroup.join(name), value).unwrap_or_else(|error| panic!("cannot set {name}: {error}"));
        };
        for mount in &self.mounts {
            let device = fs::metadata(mount).expect("it is mounted").dev();
            let device = format!("{}:{}", major(device), minor(device));
            if self.cgroup.starts_with(CGROUP_V1) {
                set("blkio.throttle.read_iops_device", format!("{device} {iops}"));
                set("blkio.throttle.write_iops_device", format!("{device} {iops}"));
            } else {
                set("io.max", format!("{device} riops={iops} wiops={iops}"));
            }
        }
        pids.for_each(|pid| set("cgroup.procs", pid.to_string()));
    }
}

impl Drop for ThrottledDisks {
    fn drop(&mut self) {
        for mount in &self.mounts {
            if !Command::new("umount").arg(mount).status().is_ok_and(|status| status.success()) {
                eprintln!("cannot unmount {}", mount.display());
            }
        }
        if let Err(error) = fs::remove_dir(&self.cgroup) {
            eprintln!("cannot remove {}: {error}", self.cgroup.display());
        }
    }
}

fn run(command: &mut Command) -> String {
    let output = command.output().unwrap_or_else(|error| panic!("cannot run {command:?}: {error}"));
    assert!(output.status.success(), "{command:?} failed: {}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8_lossy(&output.stdout).trim().to_owned()
}

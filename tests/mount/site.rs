//! A cluster with a work folder, and mounts in that folder that never outlive their test.

use std::fs::{self, File};
use std::path::PathBuf;
use std::process::{Command, Stdio};

use ringmaster_harness::{Cluster, Setup, this_release, until, write_secret};
use ringmaster_testkit::skip::skip;
use serde_json::{Value, json};

use crate::program::{ChildGuard, SyscallProcess};

/// The mounted folder, which is also an S3 bucket.
pub(crate) const REMOTE: &str = "/team";
/// Entries and attributes may be cached for this long.
pub(crate) const CACHE_LIFETIME: std::time::Duration = std::time::Duration::from_secs(1);

pub(crate) struct MountFixture {
    pub(crate) cluster: Cluster,
    /// The working directory of all programs. It contains the mount points.
    pub(crate) folder: PathBuf,
}

/// Whether a shell command succeeds. If it does not, the test is reported as skipped.
pub(crate) fn available(wanted: &str, probe: &str) -> bool {
    let output = Command::new("sh").args(["-c", probe]).output().expect("a shell");
    if !output.status.success() {
        skip(wanted, &format!("`{probe}` failed {}", String::from_utf8_lossy(&output.stderr)));
    }
    output.status.success()
}

impl MountFixture {
    /// One directory node and two file servers, or `None` if FUSE or one of the programs is missing.
    pub(crate) async fn start(programs: &[&str]) -> Option<Self> {
        Self::set_up(Setup::new(1, 2), programs).await
    }

    pub(crate) async fn set_up(setup: Setup, programs: &[&str]) -> Option<Self> {
        // In a container, root may have the device but not the right to mount.
        let fuse = "test -c /dev/fuse && true <>/dev/fuse && { test $(id -u) != 0 || unshare --mount true; }";
        let mut programs = programs.iter().chain(&["fusermount3", "python3"]);
        if !available("FUSE", fuse) || !programs.all(|name| available(name, &format!("command -v {name}"))) {
            return None;
        }
        let cluster = Cluster::set_up(setup).await;
        let folder = cluster.dir.path().canonicalize().expect("a folder").join("client");
        fs::create_dir(&folder).expect("a new folder");
        let site = Self { cluster, folder };
        site.post("/mkdir", json!({"path": REMOTE})).await;
        Some(site)
    }

    /// A request of the admin that must succeed.
    pub(crate) async fn post(&self, call: &str, body: Value) -> Value {
        let (status, response) = self.cluster.post_with_retry(&self.cluster.admin, 0, call, &body).await;
        assert!((200..300).contains(&status), "{call}: {status} {response}");
        response
    }

    /// Creates an access key, saves it in the file `key`, and returns its id and secret.
    pub(crate) async fn key(&self, permission: &str) -> [String; 2] {
        let key = self.post("/keys", json!({"name": "mount", "permission": permission})).await;
        let key = ["access_key", "secret_key"].map(|field| key[field].as_str().expect("a string").to_owned());
        write_secret(&self.folder.join("key"), &key.join(":"));
        key
    }

    /// The committed content of a text file, read without a mount.
    pub(crate) async fn stored(&self, name: &str) -> String {
        let bytes = self.cluster.read(&self.cluster.admin, 0, &format!("{REMOTE}/{name}")).await;
        String::from_utf8(bytes.expect("the file is readable")).expect("text")
    }

    /// A command in the work folder, without the user's configuration.
    pub(crate) fn command(&self, program: impl AsRef<std::ffi::OsStr>) -> Command {
        let urls: Vec<&str> = self.cluster.nodes.iter().map(|node| node.url.as_str()).collect();
        let mut command = Command::new(program);
        command.current_dir(&self.folder).stdin(Stdio::null()).env_clear();
        command.env("PATH", std::env::var_os("PATH").unwrap_or_default()).env("HOME", &self.folder);
        command.env("RINGMASTER_URL", urls.join(",")).env("RINGMASTER_TOKEN", &self.cluster.admin.token);
        command.env("BINARY", this_release()).env("REPOSITORY", ringmaster_testkit::repository());
        command
    }

    /// Runs a Bash script that must succeed, and returns its trimmed output.
    #[track_caller]
    pub(crate) fn shell(&self, script: &str) -> String {
        // A process that hangs on the mount would keep a pipe open beyond the timeout.
        let logs = ["stdout", "stderr"].map(|name| self.folder.join(name));
        let [stdout, stderr] = logs.each_ref().map(|path| File::create(path).expect("a log"));
        let mut command = self.command("timeout");
        command.args(["--signal=KILL", "300", "bash", "-euxo", "pipefail", "-c", script]);
        let status = command.stdout(stdout).stderr(stderr).status().expect("Bash starts");
        let [stdout, stderr] = logs.map(|path| String::from_utf8_lossy(&fs::read(path).expect("a log")).into_owned());
        assert!(status.success(), "{status}\n{stdout}\n{stderr}");
        stdout.trim().to_owned()
    }

    pub(crate) fn program(&self) -> SyscallProcess {
        SyscallProcess::start(&self.folder)
    }

    /// Mounts at `a` and `b`.
    pub(crate) async fn two_mounts(&self) -> [MountProcess; 2] {
        [self.mount("a", &[]).await, self.mount("b", &[]).await]
    }

    /// Mounts at `name`, with the cache in `NAME.cache`.
    pub(crate) async fn mount(&self, name: &str, options: &[&str]) -> MountProcess {
        let point = MountPoint(self.folder.join(name));
        // The directory exists already if it was mounted before.
        drop(fs::create_dir(&point.0));
        let log = self.folder.join(format!("{name}.log"));
        let mut command = self.command(this_release());
        command.args(["mount", REMOTE, name, "--cache-dir", &format!("{name}.cache")]).args(options);
        command.stdout(Stdio::null()).stderr(File::create(&log).expect("a log"));
        let mut mount = MountProcess { process: ChildGuard::start(&mut command), point, log };
        until("the file system is mounted", async || {
            assert_eq!(mount.process.status(), None, "the mount has exited");
            let is_fuse = |found: rustix::fs::StatFs| found.f_type == FUSE_SUPER_MAGIC;
            rustix::fs::statfs(&mount.point.0).is_ok_and(is_fuse)
        })
        .await;
        mount
    }
}

/// From `statfs(2)`.
const FUSE_SUPER_MAGIC: rustix::fs::FsWord = 0x6573_5546;

/// A path whose mounts are detached when it is dropped.
pub(crate) struct MountPoint(pub(crate) PathBuf);

impl MountPoint {
    /// The number of file systems mounted here.
    pub(crate) fn mounts(&self) -> usize {
        let table = fs::read_to_string("/proc/self/mounts").unwrap_or_default();
        table.matches(&format!(" {} ", self.0.to_string_lossy().replace(' ', "\\040"))).count()
    }
}

impl Drop for MountPoint {
    fn drop(&mut self) {
        let (program, option) =
            if rustix::process::geteuid().is_root() { ("umount", "-lc") } else { ("fusermount3", "-uz") };
        for _ in 0..self.mounts() {
            drop(Command::new(program).arg(option).arg(&self.0).output());
        }
    }
}

/// A `ringmaster mount` process. Dropping it kills the process, which fails all blocked calls, and then unmounts.
pub(crate) struct MountProcess {
    pub(crate) process: ChildGuard,
    pub(crate) point: MountPoint,
    log: PathBuf,
}

impl MountProcess {
    pub(crate) fn log(&self) -> String {
        fs::read_to_string(&self.log).unwrap_or_default()
    }
}

impl Drop for MountProcess {
    #[allow(clippy::print_stderr, reason = "the log explains the failure")]
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!("--- {}\n{}", self.log.display(), self.log());
        }
    }
}

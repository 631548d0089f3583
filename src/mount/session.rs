//! Mounts, runs the background work, and unmounts.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use fuser::{Config, MountOption, Session, SessionACL};
use ringmaster_client::DirectoryClient;
use ringmaster_platform::task;
use ringmaster_protocol::api::FileSelector;
use tokio::sync::oneshot;
use tokio::time::Instant;

use crate::attributes::InodeAttributes;
use crate::cache::MountCache;
use crate::kernel::FuseAdapter;
use crate::mount_point::{self, NAME};
use crate::remote::RetryingClient;
use crate::volume::Volume;

#[derive(Clone, Debug)]
pub struct MountOptions {
    /// The directory to mount.
    pub remote: FileSelector,
    pub mount_point: PathBuf,
    /// Several mounts may share this folder: each uses a subfolder. Data that could not be committed is kept in
    /// `unsaved`.
    pub cache_dir: PathBuf,
    /// The limit for uncommitted data and cached blocks together.
    pub cache_bytes: u64,
    pub read_only: bool,
    /// Admits other local users, subject to the permission bits.
    pub allow_other: bool,
    /// Honours set-user-ID and set-group-ID bits.
    pub suid: bool,
    /// Allows device files to be opened.
    pub dev: bool,
    pub noexec: bool,
    /// How long a request is retried during an outage before it fails with `EIO`; at most 23 hours.
    pub timeout: Duration,
}

impl MountOptions {
    /// The source as `/etc/fstab` spells it, so that `mount -a` recognises the mount.
    fn source(&self) -> String {
        let FileSelector { file_id, path, owner } = self.remote.clone();
        let by_path = || format!("{}:{}", owner.unwrap_or_default(), path.unwrap_or_default());
        // These characters are syntax in the options of `fusermount3`.
        file_id.map_or_else(by_path, |id| format!("id:{id}")).replace([',', '\\'], "_")
    }

    fn config(&self) -> Config {
        let mut config = Config::default();
        config.acl = if self.allow_other { SessionACL::All } else { SessionACL::Owner };
        config.mount_options = vec![
            MountOption::FSName(self.source()),
            MountOption::Subtype(NAME.to_owned()),
            MountOption::DefaultPermissions,
            MountOption::NoAtime,
            if self.read_only { MountOption::RO } else { MountOption::RW },
            if self.suid { MountOption::Suid } else { MountOption::NoSuid },
            if self.dev { MountOption::Dev } else { MountOption::NoDev },
            if self.noexec { MountOption::NoExec } else { MountOption::Exec },
        ];
        config
    }
}

/// A mounted file system. Call [`Self::run`] at once: it renews locks and commits in the background.
pub struct MountedFileSystem {
    volume: Arc<Volume>,
    mount_point: PathBuf,
    own: Option<mount_point::MountTableEntry>,
    ended: oneshot::Receiver<io::Result<()>>,
}

/// Returns when the file system is mounted. Needs a multi-threaded runtime.
///
/// # Errors
/// When FUSE is unavailable, the mount point or the cache folder is unusable, or the remote directory cannot be read.
pub async fn mount(directory: DirectoryClient, options: MountOptions) -> Result<MountedFileSystem> {
    let point = options.mount_point.clone();
    let mount_point = task::spawn_blocking(move || mount_point::prepare(&point)).await??;
    let root = InodeAttributes::new(&directory.inode(&options.remote).await?, Instant::now());
    ensure!(root.is_directory(), "the remote path is a file, not a directory: mount the directory that contains it");
    let folder = std::path::absolute(&options.cache_dir)?;
    let existing = folder.ancestors().find_map(|path| path.canonicalize().ok());
    ensure!(
        !existing.is_some_and(|path| path.starts_with(&mount_point)),
        "the cache folder is inside the mount point: choose another with --cache-dir"
    );
    let cache = MountCache::open(&folder, options.cache_bytes)
        .with_context(|| format!("cannot use the cache folder {}", folder.display()))?;
    raise_file_limit();

    let volume = Arc::new(Volume::new(RetryingClient::new(directory, options.timeout), cache, &root));
    let (kernel, point, config) = (FuseAdapter::new(volume.clone()), mount_point.clone(), options.config());
    let session = task::spawn_blocking(move || Session::new(kernel, point, &config)).await?.with_context(|| {
        format!(
            "cannot mount at {} (this needs access to /dev/fuse, and root or the package fuse3)",
            mount_point.display()
        )
    })?;
    let own = mount_point::topmost(&mount_point)?;
    volume.invalidator.notifier.get_or_init(|| session.notifier());
    // Use a thread, not a task: the session runs for as long as any process has a file open, and the runtime would wait
    // for it at exit.
    let (end, ended) = oneshot::channel();
    std::thread::Builder::new().name("fuse".to_owned()).spawn(move || end.send(session.run()).ok())?;
    Ok(MountedFileSystem { volume, mount_point, own, ended })
}

/// Raises the limit on open files to its maximum, because each file with uncommitted data may need a descriptor.
fn raise_file_limit() {
    use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
    let maximum = getrlimit(Resource::Nofile).maximum;
    setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum }).ok();
}

impl MountedFileSystem {
    /// Serves until the file system is unmounted or `stop` completes, then commits the files that are still open.
    ///
    /// # Errors
    /// When it cannot be unmounted, or open files cannot be committed.
    pub async fn run(self, stop: impl Future<Output = ()>) -> Result<()> {
        let Self { volume, mount_point, own, ended } = self;
        let background = task::spawn(volume.clone().maintain());
        let unmounted = tokio::select! {
            ended = ended => ended.unwrap_or_else(|error| Err(io::Error::other(error))).context("the FUSE session failed"),
            () = stop => task::spawn_blocking(move || mount_point::detach_own(&mount_point, own.as_ref())).await?,
        };
        let failed = volume.shut_down().await;
        background.abort();
        ensure!(
            failed == 0,
            "open files could not be committed: their data is kept under `unsaved` in the cache folder"
        );
        unmounted
    }
}

//! `ringmaster mount`: the options and the process around the file system of `ringmaster-mount`. Start with `process`.

#[cfg(target_os = "linux")]
mod background;
pub(super) mod fstab;
#[cfg(target_os = "linux")]
pub(super) mod process;

use std::path::PathBuf;
use std::time::Duration;

use crate::remote::RemoteArg;
use crate::session::{GlobalArgs, parse_duration};
use fstab::FstabOption;

/// Mount a directory as a local file system (Linux, FUSE)
///
/// Runs until the file system is unmounted, or until SIGTERM or Ctrl-C, which commit pending writes and unmount it. A
/// second signal does not wait for that. A login expires, so give a permanent mount an access key (--key-file).
///
/// For /etc/fstab, /sbin/mount.ringmaster must be a symbolic link to this program:
///
/// ann:/photos /mnt/photos ringmaster _netdev,url=https://HOST:7400,key_file=/etc/photos.key 0 0
#[derive(Debug, clap::Args)]
#[allow(rustdoc::bare_urls, reason = "this is help text")]
pub(crate) struct MountArgs {
    /// Directory in the cluster
    #[arg(value_name = "REMOTE_DIR")]
    remote: RemoteArg,
    /// Existing local directory
    #[arg(value_name = "MOUNTPOINT")]
    mount_point: PathBuf,
    /// Refuse all changes
    #[arg(long)]
    read_only: bool,
    /// Use the access key in this file instead of a login: the output of `key create`, or ACCESS_KEY:SECRET_KEY
    #[arg(long, value_name = "FILE")]
    key_file: Option<PathBuf>,
    /// Folder for cached and uncommitted data; by default ringmaster in XDG_CACHE_HOME or ~/.cache
    #[arg(long, value_name = "DIR")]
    cache_dir: Option<PathBuf>,
    /// Maximum size of the disk cache
    #[arg(long, value_name = "SIZE", default_value = "10GiB", value_parser = ringmaster_config::parse_size)]
    cache_size: u64,
    /// Give other users of this machine access, subject to the files' modes
    #[arg(long)]
    allow_other: bool,
    /// How long a system call waits for an unavailable cluster before it fails with EIO
    #[arg(long, value_name = "DURATION", default_value = "5m", value_parser = parse_duration)]
    outage_timeout: Duration,
    /// Return once the file system is mounted, and keep running in the background
    #[arg(long)]
    background: bool,
    /// Append the log to this file; by default standard error, or mount.log in the cache folder with --background
    #[arg(long, value_name = "FILE")]
    log_file: Option<PathBuf>,
    /// Mount options as in /etc/fstab, separated by commas
    ///
    /// ro, rw, allow_other, noexec, exec, suid, nosuid, dev, nodev; url= (once for each node), ca_file=, profile=,
    /// timeout=, key_file=, cache_dir=, cache_size=, outage_timeout=, log_file=. The defaults are rw, exec, nosuid and
    /// nodev. Options for mount(8) and systemd, such as _netdev and nofail, are accepted.
    #[arg(short, long, value_delimiter = ',')]
    options: Vec<FstabOption>,
    #[arg(skip)]
    suid: bool,
    #[arg(skip)]
    dev: bool,
    #[arg(skip)]
    noexec: bool,
    /// Check the options without mounting, as `mount -f` does
    #[arg(long)]
    fake: bool,
}

impl MountArgs {
    /// Moves `-o` into the flags. The last value of an option counts, but `rw` does not undo `--read-only`.
    pub(crate) fn apply_options(&mut self, global: &mut GlobalArgs) {
        let (mut urls, read_only) = (Vec::new(), self.read_only);
        for option in std::mem::take(&mut self.options) {
            match option {
                FstabOption::ReadOnly(on) => self.read_only = on || read_only,
                FstabOption::Suid(on) => self.suid = on,
                FstabOption::Dev(on) => self.dev = on,
                FstabOption::Exec(on) => self.noexec = !on,
                FstabOption::AllowOther => self.allow_other = true,
                FstabOption::Url(url) => urls.push(url),
                FstabOption::CaFile(file) => global.ca_file = Some(file),
                FstabOption::Profile(name) => global.profile = Some(name),
                FstabOption::Timeout(timeout) => (global.timeout, global.timeout_named) = (timeout, true),
                FstabOption::KeyFile(file) => self.key_file = Some(file),
                FstabOption::CacheDir(folder) => self.cache_dir = Some(folder),
                FstabOption::CacheSize(bytes) => self.cache_size = bytes,
                FstabOption::OutageTimeout(timeout) => self.outage_timeout = timeout,
                FstabOption::LogFile(file) => self.log_file = Some(file),
                FstabOption::NoEffect => {}
            }
        }
        if !urls.is_empty() {
            (global.urls, global.urls_named, global.urls_are_default) = (urls, true, false);
        }
        // The mount retries a timed-out call until the outage timeout has passed, so a single call must not take longer
        // than that.
        global.timeout = global.timeout.min(self.outage_timeout);
    }
}

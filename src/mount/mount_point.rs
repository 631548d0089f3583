//! Checks a mount point, and detaches a mount from it.

use std::io::ErrorKind;
use std::os::fd::AsRawFd;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, bail, ensure};
use nix::mount::{MntFlags, umount2};
use rustix::fs::{Mode, OFlags};
use rustix::io::Errno;

/// The subtype in the mount table.
pub(crate) const NAME: &str = "ringmaster";

/// Removes the remains of a killed mount, and returns the absolute path.
pub(crate) fn prepare(path: &Path) -> Result<PathBuf> {
    ensure!(
        Path::new("/dev/fuse").exists(),
        "/dev/fuse does not exist: run `modprobe fuse`, or start the container with `--device /dev/fuse`"
    );
    let shown = path.display();
    // Unlike `canonicalize`, this does not ask a dead file system for attributes.
    let resolve = || {
        let folder = rustix::fs::open(path, OFlags::PATH | OFlags::DIRECTORY | OFlags::CLOEXEC, Mode::empty())?;
        std::fs::read_link(format!("/proc/self/fd/{}", folder.as_raw_fd()))
    };
    let path = resolve().with_context(|| format!("the mount point {shown} is missing or is not a directory"))?;
    match topmost(&path)?.map(|mounted| mounted.kind).as_deref() {
        None | Some("autofs") => {}
        Some("fuse" | "fuse.ringmaster")
            if matches!(rustix::fs::statfs(&path), Err(Errno::NOTCONN | Errno::CONNABORTED)) =>
        {
            detach(&path)?
        }
        Some(_) => bail!("the mount point {shown} is already in use: unmount it, or choose another directory"),
    }
    Ok(path)
}

#[derive(PartialEq, Eq)]
pub(crate) struct MountTableEntry {
    /// The device number, which identifies the mount. It is not reused while the file system is alive, even after a
    /// lazy unmount.
    device: String,
    kind: String,
}

/// The file system that is mounted at `path`.
pub(crate) fn topmost(path: &Path) -> Result<Option<MountTableEntry>> {
    let table = std::fs::read("/proc/self/mountinfo").context("cannot read the mount table")?;
    let escape = |path: String, special: char| path.replace(special, &format!("\\{:03o}", u32::from(special)));
    let escaped = "\\ \t\n".chars().fold(path.to_string_lossy().into_owned(), escape);
    Ok(String::from_utf8_lossy(&table).lines().rev().find_map(|line| {
        let mut fields = line.split(' ');
        let (device, point) = (fields.nth(2)?, fields.nth(1)?);
        let kind = fields.skip_while(|field| *field != "-").nth(1)?;
        (point == escaped).then(|| MountTableEntry { device: device.to_owned(), kind: kind.to_owned() })
    }))
}

/// Unmounts `own`, but not a file system that has taken its place after a lazy unmount.
pub(crate) fn detach_own(path: &Path, own: Option<&MountTableEntry>) -> Result<()> {
    if topmost(path)?.as_ref() == own { detach(path) } else { Ok(()) }
}

/// Unmounts even if files are open.
fn detach(path: &Path) -> Result<()> {
    let failure = format!("cannot unmount {}", path.display());
    match umount2(path, MntFlags::MNT_DETACH) {
        // `EINVAL`: it is no longer mounted.
        Ok(()) | Err(nix::Error::EINVAL) => return Ok(()),
        Err(nix::Error::EPERM) => {}
        Err(error) => return Err(error).context(failure),
    }
    for program in ["fusermount3", "fusermount"] {
        match Command::new(program).args(["-u", "-z", "--"]).arg(path).output() {
            Ok(output) if output.status.success() => return Ok(()),
            Ok(output) => bail!("{failure}: {}", String::from_utf8_lossy(&output.stderr).trim()),
            Err(error) if error.kind() == ErrorKind::NotFound => {}
            Err(error) => return Err(error).context(failure),
        }
    }
    bail!("{failure}: install the package fuse3, or run as root")
}

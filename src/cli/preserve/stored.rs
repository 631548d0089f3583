//! Reads and stores modes and symbolic links in the cluster.

use super::MODE_BITS;
use crate::error::CliError;
use crate::remote::{Place, Remote};
use crate::replacement::{PREFIX, SUFFIX};
use ringmaster_client::{Directory, ReadOptions, etag};
use ringmaster_domain::posix::MAX_LINK_BYTES;
use ringmaster_platform::clock::SharedClock;
use ringmaster_protocol::api::{FileName, Mkdir, Stat};
use ringmaster_protocol::fs::{Child, Create, InodeKind, PosixChange, Rename, Unlink};
use ringmaster_protocol::problem::Code;

/// Sets the mode of a file or a directory, unless it already has it.
pub(crate) async fn set_mode(
    directory: &Directory,
    name: &FileName,
    kind: InodeKind,
    mode: u32,
) -> Result<(), CliError> {
    let cannot = |error| CliError::from(error).about("cannot store the mode");
    let (inode, mode) = (directory.inode(name).await.map_err(cannot)?, Some(mode & MODE_BITS));
    if inode.posix.kind != kind {
        return Err(CliError::refused("an entry of another kind has this name").hint("move it aside"));
    }
    if super::mode_of(Some(inode.posix)) != mode {
        let set = PosixChange { mode, ..PosixChange::default() };
        directory.set_inode(&Remote::Id(inode.file_id).name(), &set).await.map_err(cannot)?;
    }
    Ok(())
}

/// The target of the link that `stat` describes. Fails if the link has been replaced since.
pub(crate) async fn link_target(directory: &Directory, stat: &Stat) -> Result<String, CliError> {
    let invalid = || CliError::refused("the symbolic link has an invalid target").hint("create the link again");
    let size = stat.size.filter(|size| (1..=MAX_LINK_BYTES).contains(size)).ok_or_else(invalid)?;
    let if_match = stat.version.map(|version| etag(stat.file_id, version));
    let (options, mut target) = (ReadOptions { if_match, ..ReadOptions::default() }, vec![0; size as usize]);
    directory.read(&Remote::Id(stat.file_id).name(), &options, &mut std::io::Cursor::new(&mut target[..])).await?;
    String::from_utf8(target).map_err(|_| invalid())
}

/// Creates a link and the directories above it. With `replace`, it takes the place of a file or a link in one step.
pub(crate) async fn make_link(
    directory: &Directory,
    to: &Place,
    target: String,
    replace: bool,
) -> Result<(), CliError> {
    let at = child(directory, to).await?;
    let set = PosixChange { mode: Some(0o777), ..PosixChange::default() };
    let mut link = Create { at: at.clone(), kind: InodeKind::Symlink, set, target: Some(target), ..Create::default() };
    if replace {
        link.at.name = format!("{PREFIX}{:032x}{SUFFIX}", SharedClock::system().random_u128());
    }
    directory.create_inode(&link).await?;
    let rename = Rename { from: link.at, to: at, ..Rename::default() };
    if replace && let Err(error) = directory.rename_inode(&rename).await {
        // The first error is the one to report.
        let _ = directory.unlink(&Unlink { at: rename.from, ..Unlink::default() }).await;
        return Err(error.into());
    }
    Ok(())
}

async fn child(directory: &Directory, place: &Place) -> Result<Child, CliError> {
    let (above, name) = place.path.split_last().ok_or_else(|| CliError::refused("it is a directory"))?;
    let (path, owner) = (format!("/{}", above.join("/")), place.owner.clone());
    let parent = FileName { path: Some(path.clone()), owner: owner.clone(), file_id: None };
    let parent = match directory.stat(&parent).await {
        Err(error) if error.code() == Some(Code::NotFound) => match directory.mkdir(&Mkdir { path, owner }).await {
            Err(error) if error.code() == Some(Code::AlreadyExists) => directory.stat(&parent).await,
            made => made,
        },
        found => found,
    };
    Ok(Child { parent: parent?.file_id, name: name.to_owned() })
}

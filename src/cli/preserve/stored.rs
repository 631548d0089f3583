//! Reads and stores modes and symbolic links in the cluster.

use super::MODE_BITS;
use crate::error::CliError;
use crate::remote::{RemoteArg, RemotePath};
use crate::replacement::{PREFIX, SUFFIX};
use ringmaster_client::{DirectoryClient, ReadOptions, etag};
use ringmaster_domain::posix::MAX_LINK_BYTES;
use ringmaster_platform::clock::SharedClock;
use ringmaster_protocol::api::{EntryInfo, FileSelector, MkdirRequest};
use ringmaster_protocol::fs::{
    ChildSelector, CreateInodeRequest, InodeKindName, PosixUpdate, RenameRequest, UnlinkRequest,
};
use ringmaster_protocol::problem::Code;

/// Sets the mode of a file or a directory, unless it already has it.
pub(crate) async fn set_mode(
    directory: &DirectoryClient,
    name: &FileSelector,
    kind: InodeKindName,
    mode: u32,
) -> Result<(), CliError> {
    let store_error = |error| CliError::from(error).about("cannot store the mode");
    let (inode, mode) = (directory.inode(name).await.map_err(store_error)?, Some(mode & MODE_BITS));
    if inode.posix.kind != kind {
        return Err(CliError::refused("an entry of another kind has this name").hint("move it aside"));
    }
    if super::mode_of(Some(inode.posix)) != mode {
        let set = PosixUpdate { mode, ..PosixUpdate::default() };
        directory.set_inode(&RemoteArg::Id(inode.file_id).name(), &set).await.map_err(store_error)?;
    }
    Ok(())
}

/// The target of the link that `stat` describes. Fails if the link has been replaced since.
pub(crate) async fn link_target(directory: &DirectoryClient, stat: &EntryInfo) -> Result<String, CliError> {
    let invalid = || CliError::refused("the symbolic link has an invalid target").hint("create the link again");
    let size = stat.size.filter(|size| (1..=MAX_LINK_BYTES).contains(size)).ok_or_else(invalid)?;
    let if_match = stat.version.map(|version| etag(stat.file_id, version));
    let (options, mut target) = (ReadOptions { if_match, ..ReadOptions::default() }, vec![0; size as usize]);
    directory.read(&RemoteArg::Id(stat.file_id).name(), &options, &mut std::io::Cursor::new(&mut target[..])).await?;
    String::from_utf8(target).map_err(|_| invalid())
}

/// Creates a link and the directories above it. With `replace`, it takes the place of a file or a link in one step.
pub(crate) async fn make_link(
    directory: &DirectoryClient,
    to: &RemotePath,
    target: String,
    replace: bool,
) -> Result<(), CliError> {
    let at = child(directory, to).await?;
    let set = PosixUpdate { mode: Some(0o777), ..PosixUpdate::default() };
    let mut link = CreateInodeRequest {
        at: at.clone(),
        kind: InodeKindName::Symlink,
        set,
        target: Some(target),
        ..CreateInodeRequest::default()
    };
    if replace {
        link.at.name = format!("{PREFIX}{:032x}{SUFFIX}", SharedClock::system().random_u128());
    }
    directory.create_inode(&link).await?;
    let rename = RenameRequest { from: link.at, to: at, ..RenameRequest::default() };
    if replace && let Err(error) = directory.rename_inode(&rename).await {
        // The first error is the one to report.
        let _ = directory.unlink(&UnlinkRequest { at: rename.from, ..UnlinkRequest::default() }).await;
        return Err(error.into());
    }
    Ok(())
}

async fn child(directory: &DirectoryClient, place: &RemotePath) -> Result<ChildSelector, CliError> {
    let (ancestors, name) = place.path.split_last().ok_or_else(|| CliError::refused("it is a directory"))?;
    let (path, owner) = (format!("/{}", ancestors.join("/")), place.owner.clone());
    let parent = FileSelector { path: Some(path.clone()), owner: owner.clone(), file_id: None };
    let parent = match directory.stat(&parent).await {
        Err(error) if error.code() == Some(Code::NotFound) => {
            match directory.mkdir(&MkdirRequest { path, owner }).await {
                Err(error) if error.code() == Some(Code::AlreadyExists) => directory.stat(&parent).await,
                created => created,
            }
        }
        found => found,
    };
    Ok(ChildSelector { parent: parent?.file_id, name: name.to_owned() })
}

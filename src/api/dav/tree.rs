//! COPY of a directory. Its contents are listed page by page and copied into a temporary sibling of the destination,
//! which one commit then renames into place. An interrupted copy therefore leaves the destination unchanged.
//!
//! In a versioned bucket, the contents are copied directly to the destination. A temporary directory would leave
//! versions behind there, and the rename would fail under object lock, or if the destination's name is still in use by
//! files with delete markers.

use futures_util::{StreamExt, TryStreamExt, stream};

use super::url::DavPath;
use ringmaster_directory::error::{ApiError, ApiResult};
use ringmaster_directory::service::caller::Caller;
use ringmaster_directory::service::files::{CopyParams, DeleteParams, MoveParams, OverwriteMode, PageParams};
use ringmaster_directory::service::shedding::InFlightRequest;
use ringmaster_domain::response::Stat;
use ringmaster_domain::terms::{FileRef, ReplaceConditions};
use ringmaster_platform::task;
use ringmaster_protocol::problem::Code;

const PAGE_SIZE: usize = 500;
const MAX_CONCURRENT_COPIES: usize = 16;

pub(super) async fn copy(
    caller: Caller,
    (from, to): (DavPath, DavPath),
    with_content: bool,
    overwrite: OverwriteMode,
    in_flight: Option<InFlightRequest>,
) -> ApiResult<()> {
    if to.is_within(&from) || from.is_within(&to) {
        let detail =
            "a directory cannot be copied into itself or over one of its parents: choose a destination outside it";
        return Err(ApiError::new(Code::Forbidden, detail));
    }
    let Some(parent) = to.parent()? else {
        return Err(ApiError::new(
            Code::Forbidden,
            "the root directory cannot be replaced: choose a destination inside it",
        ));
    };
    if caller.retention(parent.file()).await?.is_versioned() {
        let work = task::spawn(async move {
            let _in_flight = in_flight;
            if let OverwriteMode::Anything(ReplaceConditions { precondition, lock }) = overwrite {
                let is_conditional = precondition.is_some();
                match caller.delete(DeleteParams { precondition, lock, ..deletion(&to) }).await {
                    Err(error) if error.code == Code::NotFound && !is_conditional => {}
                    deleted => deleted?,
                }
            } else if caller.stat(to.file()).await.is_ok() {
                // `mkdir` alone would not detect this: it succeeds on a directory that exists only implicitly, as the
                // prefix of S3 keys.
                return Err(ApiError::new(Code::AlreadyExists, "the destination exists: choose another name"));
            }
            copy_tree(&caller, &from, &to, with_content).await
        });
        return work.await.map_err(ApiError::internal)?;
    }
    let random = hex::encode(caller.node().clock.random::<4>());
    // The temporary name has a fixed length, so a long destination name cannot make it too long.
    let temp_dir = parent.child(&format!(".copying-{random}"))?;
    // The task continues, and cleans up, even if the client disconnects. It counts as an in-flight request until it
    // ends.
    let work = task::spawn(async move {
        let _in_flight = in_flight;
        let copy_and_rename = async {
            copy_tree(&caller, &from, &temp_dir, with_content).await?;
            let params = MoveParams {
                from: temp_dir.file(),
                to: to.at(),
                lock: None,
                break_locks: false,
                precondition: None,
                overwrite,
            };
            caller.rename(params).await.map(drop)
        };
        let outcome = copy_and_rename.await;
        if outcome.is_err()
            && let Err(error) = caller.delete(deletion(&temp_dir)).await
        {
            tracing::warn!(path = %temp_dir.at().path, error = error.detail, "an interrupted copy could not be cleaned up: delete it");
        }
        outcome
    });
    work.await.map_err(ApiError::internal)?
}

fn deletion(target: &DavPath) -> DeleteParams {
    DeleteParams {
        file: target.file(),
        recursive: true,
        permanently: false,
        precondition: None,
        lock: None,
        break_locks: false,
    }
}

async fn copy_tree(caller: &Caller, from: &DavPath, to: &DavPath, with_content: bool) -> ApiResult<()> {
    let mut pending = vec![(from.file(), to.clone())];
    while let Some((source, target)) = pending.pop() {
        caller.mkdir(target.at()).await?;
        let properties = caller.properties(source.clone()).await?.properties;
        if !properties.is_empty() {
            caller.set_properties(target.file(), (properties, Vec::new()), None, None).await?;
        }
        let mut cursor = with_content.then_some(None);
        while let Some(from) = cursor.take() {
            let page = caller.list(source.clone(), PageParams { cursor: from, limit: PAGE_SIZE }).await?;
            cursor = page.next.map(Some);
            let (files, directories): (Vec<Stat>, Vec<Stat>) =
                page.stats.into_iter().partition(|stat| stat.content.is_some());
            for directory in directories {
                let target = target.child(name_of(&directory))?;
                pending.push((FileRef::Id(directory.file_id), target));
            }
            let copies = stream::iter(files).map(|file| {
                let target = target.child(name_of(&file));
                async move { copy_file(caller, &file, &target?).await }
            });
            copies.buffer_unordered(MAX_CONCURRENT_COPIES).try_collect::<()>().await?;
        }
    }
    Ok(())
}

fn name_of(stat: &Stat) -> &str {
    stat.path.split_last().map_or("", |(_, name)| name)
}

async fn copy_file(caller: &Caller, file: &Stat, to: &DavPath) -> ApiResult<()> {
    let copy = CopyParams {
        from: FileRef::Id(file.file_id),
        to: to.at(),
        description: None,
        tags: None,
        precondition: None,
        overwrite: OverwriteMode::Nothing,
    };
    match caller.copy(copy).await {
        // The file was deleted after it was listed.
        Err(error) if error.code == Code::NotFound => Ok(()),
        copied => copied.map(drop),
    }
}

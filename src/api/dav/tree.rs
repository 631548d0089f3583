//! COPY of a directory. Its contents are listed page by page and copied into a temporary sibling of the destination,
//! which one commit then renames into place. An interrupted copy therefore leaves the destination unchanged.
//!
//! A versioned bucket is filled in place instead: there, a directory cannot be renamed onto a deleted name or under object lock,
//! and a temporary directory would leave versions behind.

use futures_util::{StreamExt, TryStreamExt, stream};

use super::url::Place;
use ringmaster_directory::error::{ApiError, ApiResult};
use ringmaster_directory::service::caller::Caller;
use ringmaster_directory::service::files::{Copy, Deletion, Move, Over, Paging};
use ringmaster_directory::service::shedding::InFlightRequest;
use ringmaster_domain::response::Stat;
use ringmaster_domain::terms::{FileRef, Replace};
use ringmaster_platform::task;
use ringmaster_protocol::problem::Code;

const PAGE: usize = 500;
const AT_ONCE: usize = 16;

pub(super) async fn copy(
    caller: Caller,
    (from, to): (Place, Place),
    with_content: bool,
    over: Over,
    in_hand: Option<InFlightRequest>,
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
            let _in_hand = in_hand;
            if let Over::Anything(Replace { precondition, lock }) = over {
                let is_conditional = precondition.is_some();
                match caller.delete(Deletion { precondition, lock, ..deletion(&to) }).await {
                    Err(error) if error.code == Code::NotFound && !is_conditional => {}
                    deleted => deleted?,
                }
            } else if caller.stat(to.file()).await.is_ok() {
                // `mkdir` would accept an implicit directory.
                return Err(ApiError::new(Code::AlreadyExists, "the destination exists: choose another name"));
            }
            fill(&caller, &from, &to, with_content).await
        });
        return work.await.map_err(ApiError::internal)?;
    }
    let random = hex::encode(caller.node().clock.random::<4>());
    // The temporary name has a fixed length, so a long destination name cannot make it too long.
    let aside = parent.child(&format!(".copying-{random}"))?;
    // The task continues, and cleans up, even if the client disconnects. It counts as an in-flight request until it
    // ends.
    let work = task::spawn(async move {
        let _in_hand = in_hand;
        let made = async {
            fill(&caller, &from, &aside, with_content).await?;
            let place =
                Move { from: aside.file(), to: to.at(), lock: None, break_locks: false, precondition: None, over };
            caller.rename(place).await.map(drop)
        };
        let outcome = made.await;
        if outcome.is_err()
            && let Err(error) = caller.delete(deletion(&aside)).await
        {
            tracing::warn!(path = %aside.at().path, error = error.detail, "an interrupted copy could not be cleaned up: delete it");
        }
        outcome
    });
    work.await.map_err(ApiError::internal)?
}

fn deletion(place: &Place) -> Deletion {
    Deletion {
        file: place.file(),
        recursive: true,
        permanently: false,
        precondition: None,
        lock: None,
        break_locks: false,
    }
}

async fn fill(caller: &Caller, from: &Place, to: &Place, with_content: bool) -> ApiResult<()> {
    let mut left = vec![(from.file(), to.clone())];
    while let Some((source, target)) = left.pop() {
        caller.mkdir(target.at()).await?;
        let said = caller.properties(source.clone()).await?.properties;
        if !said.is_empty() {
            caller.set_properties(target.file(), (said, Vec::new()), None, None).await?;
        }
        let mut cursor = with_content.then_some(None);
        while let Some(from) = cursor.take() {
            let page = caller.list(source.clone(), Paging { cursor: from, limit: PAGE }).await?;
            cursor = page.next.map(Some);
            let (files, directories): (Vec<Stat>, Vec<Stat>) =
                page.stats.into_iter().partition(|stat| stat.content.is_some());
            for directory in directories {
                let target = target.child(name_of(&directory))?;
                left.push((FileRef::Id(directory.file_id), target));
            }
            let copies = stream::iter(files).map(|file| {
                let target = target.child(name_of(&file));
                async move { copy_file(caller, &file, &target?).await }
            });
            copies.buffer_unordered(AT_ONCE).try_collect::<()>().await?;
        }
    }
    Ok(())
}

fn name_of(stat: &Stat) -> &str {
    stat.path.split_last().map_or("", |(_, name)| name)
}

async fn copy_file(caller: &Caller, file: &Stat, to: &Place) -> ApiResult<()> {
    let copy = Copy {
        from: FileRef::Id(file.file_id),
        to: to.at(),
        described: None,
        tags: None,
        precondition: None,
        over: Over::Nothing,
    };
    match caller.copy(copy).await {
        // The file was deleted after it was listed.
        Err(error) if error.code == Code::NotFound => Ok(()),
        copied => copied.map(drop),
    }
}

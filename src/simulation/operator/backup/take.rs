//! The steps of `ringmaster backup`.

use std::path::Path;
use std::time::Duration;

use anyhow::anyhow;
use fastrand::Rng;
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use url::Url;

use crate::world::millis;
use ringmaster_backup::{Fetched, Folder, Index};
use ringmaster_client::{ClientError, Directory as Client};
use ringmaster_domain::BlobId;
use ringmaster_domain::rows::Extent;
use ringmaster_protocol::admin::Hold;
use ringmaster_protocol::problem::Code;

pub(super) const FOLDER: &str = "/simulated/backup";

#[derive(Clone, Copy)]
pub(super) struct Options {
    hold_id: u128,
    hold: Duration,
    parallel: usize,
    prune: Option<usize>,
    /// The pause between fetching the index and the blobs. It stands for the hours that a large backup takes, in which
    /// files are deleted.
    delay: Duration,
}

impl Options {
    pub(super) fn choose(random: &mut Rng) -> Self {
        Self {
            hold_id: random.u128(..),
            hold: millis(random, 2000..=8000),
            parallel: random.usize(1..=8),
            prune: random.bool().then(|| random.usize(1..=2)),
            delay: if random.bool() { millis(random, 0..=5000) } else { Duration::ZERO },
        }
    }
}

#[derive(Debug)]
pub(super) enum Failure {
    /// The cluster has forgotten a blob of the index, although the hold has not lapsed.
    Vanished(BlobId),
    LoggedOut,
    Other(anyhow::Error),
}

impl From<anyhow::Error> for Failure {
    fn from(error: anyhow::Error) -> Self {
        Self::Other(error)
    }
}

impl From<ClientError> for Failure {
    fn from(error: ClientError) -> Self {
        match error.problem() {
            Some(problem) if problem.status == 401 => Self::LoggedOut,
            _ => Self::Other(error.into()),
        }
    }
}

/// Returns the log index of the backup.
pub(super) async fn take(urls: Vec<Url>, token: Option<String>, options: Options) -> Result<u64, Failure> {
    let client = Client::new(urls, token)?;
    let folder = Folder::create(Path::new(FOLDER))?;
    let hold_id = format!("{:032x}", options.hold_id);
    let hold = Hold { hold_id, ttl_ms: options.hold.as_millis() as u64, renew: false };
    client.hold(&hold).await?;
    let renewal = Hold { renew: true, ..hold };
    let renewing = async {
        loop {
            tokio::time::sleep(options.hold / 3).await;
            match client.hold(&renewal).await {
                Err(error) if error.code() == Some(Code::NotFound) => return error,
                _ => {}
            }
        }
    };
    let outcome = tokio::select! {
        outcome = fetch_all(&client, &folder, options) => outcome,
        lapsed = renewing => Err(lapsed.into()),
    };
    if matches!(outcome, Err(Failure::Vanished(_))) {
        client.hold(&renewal).await?;
    }
    _ = tokio::time::timeout(options.hold, client.release(&renewal.hold_id)).await;
    let applied_index = outcome?;
    if let Some(keep) = options.prune {
        folder.sweep(keep)?;
    }
    Ok(applied_index)
}

async fn fetch_all(client: &Client, folder: &Folder, options: Options) -> Result<u64, Failure> {
    let temporary = folder.temporary_index();
    client.backup_index(&temporary).await?;
    let index = Index::open(&temporary)?;
    folder.claim(&index.head)?;
    folder.check_order(index.head.applied_index)?;
    let mut fetches = Vec::new();
    index.each_extent(|_, extent| {
        fetches.push(fetch(client, folder, extent));
        Ok(())
    })?;
    tokio::time::sleep(options.delay).await;
    stream::iter(fetches).buffer_unordered(options.parallel).try_collect::<()>().await?;
    folder.land_index(&temporary, index.head.applied_index)?;
    Ok(index.head.applied_index)
}

async fn fetch(client: &Client, folder: &Folder, extent: Extent) -> Result<(), Failure> {
    let Extent { blob_id, size, sha256, .. } = extent;
    if folder.look(blob_id, size)? == Fetched::Already {
        return Ok(());
    }
    let temporary = folder.temporary_blob(blob_id);
    match client.backup_blob(blob_id, size, &temporary, true).await {
        Ok(received) if received == (size, sha256) => Ok(folder.land_blob(&temporary, blob_id)?),
        Ok(_) => Err(anyhow!("blob {blob_id} has the wrong checksum").into()),
        Err(error) if error.code() == Some(Code::NotFound) => Err(Failure::Vanished(blob_id)),
        Err(error) => Err(error.into()),
    }
}

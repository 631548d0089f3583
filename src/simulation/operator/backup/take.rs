//! The steps of `ringmaster backup`.

use std::path::Path;
use std::time::Duration;

use anyhow::anyhow;
use fastrand::Rng;
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use url::Url;

use crate::world::millis;
use ringmaster_backup::{BackupBlobStatus, BackupFolder, BackupIndex};
use ringmaster_client::{ClientError, DirectoryClient as Client};
use ringmaster_domain::BlobId;
use ringmaster_domain::rows::Extent;
use ringmaster_protocol::admin::HoldRequest;
use ringmaster_protocol::problem::Code;

pub(super) const FOLDER: &str = "/simulated/backup";

#[derive(Clone, Copy)]
pub(super) struct SimBackupOptions {
    hold_id: u128,
    hold: Duration,
    parallel: usize,
    prune: Option<usize>,
    /// The pause between fetching the index and the blobs. It stands for the hours that a large backup takes, in which
    /// files are deleted.
    delay: Duration,
}

impl SimBackupOptions {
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
pub(super) enum SimBackupError {
    /// The cluster has forgotten a blob of the index, although the hold has not lapsed.
    Vanished(BlobId),
    LoggedOut,
    Other(anyhow::Error),
}

impl From<anyhow::Error> for SimBackupError {
    fn from(error: anyhow::Error) -> Self {
        Self::Other(error)
    }
}

impl From<ClientError> for SimBackupError {
    fn from(error: ClientError) -> Self {
        match error.problem() {
            Some(problem) if problem.status == 401 => Self::LoggedOut,
            _ => Self::Other(error.into()),
        }
    }
}

/// Returns the log index of the backup.
pub(super) async fn take(
    urls: Vec<Url>,
    token: Option<String>,
    options: SimBackupOptions,
) -> Result<u64, SimBackupError> {
    let client = Client::new(urls, token)?;
    let folder = BackupFolder::create(Path::new(FOLDER))?;
    let hold_id = format!("{:032x}", options.hold_id);
    let hold = HoldRequest { hold_id, ttl_ms: options.hold.as_millis() as u64, renew: false };
    client.hold(&hold).await?;
    let renewal = HoldRequest { renew: true, ..hold };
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
    if matches!(outcome, Err(SimBackupError::Vanished(_))) {
        client.hold(&renewal).await?;
    }
    _ = tokio::time::timeout(options.hold, client.release(&renewal.hold_id)).await;
    let applied_index = outcome?;
    if let Some(keep) = options.prune {
        folder.sweep(keep)?;
    }
    Ok(applied_index)
}

async fn fetch_all(client: &Client, folder: &BackupFolder, options: SimBackupOptions) -> Result<u64, SimBackupError> {
    let temporary = folder.temporary_index();
    client.backup_index(&temporary).await?;
    let index = BackupIndex::open(&temporary)?;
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

async fn fetch(client: &Client, folder: &BackupFolder, extent: Extent) -> Result<(), SimBackupError> {
    let Extent { blob_id, size, sha256, .. } = extent;
    if folder.look(blob_id, size)? == BackupBlobStatus::Already {
        return Ok(());
    }
    let temporary = folder.temporary_blob(blob_id);
    match client.backup_blob(blob_id, size, &temporary, true).await {
        Ok(received) if received == (size, sha256) => Ok(folder.land_blob(&temporary, blob_id)?),
        Ok(_) => Err(anyhow!("blob {blob_id} has the wrong checksum").into()),
        Err(error) if error.code() == Some(Code::NotFound) => Err(SimBackupError::Vanished(blob_id)),
        Err(error) => Err(error.into()),
    }
}

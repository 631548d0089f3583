//! The work that follows a start while the server is already serving: counting the stored copies, and migrating them.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use super::store::BlobStore;
use super::transfer::blocking;
use super::view::MembershipView;
use crate::hooks::tuned_delay;

fn retry_delay() -> Duration {
    tuned_delay("count retry delay", 10_000, 500..=5_000)
}

/// The delay between attempts to migrate doubles up to this, because each one lists many directories.
const MAX_RETRY_DELAY: Duration = Duration::from_secs(3600);

/// Returns when the count and the migration are done, or at `stop`. A count that keeps failing does not block the
/// migration.
pub(super) async fn run(store: Arc<BlobStore>, view: watch::Receiver<MembershipView>, stop: CancellationToken) {
    let Err(error) = count(&store, &stop).await else { return migrate(&store, view, &stop).await };
    tracing::error!(%error, "cannot count the stored blobs, so the reported totals are too low; retrying");
    let recounting = async {
        while stop.run_until_cancelled(tokio::time::sleep(retry_delay())).await.is_some() {
            if count(&store, &stop).await.is_ok() && !stop.is_cancelled() {
                return tracing::info!("all stored blobs are counted");
            }
        }
    };
    tokio::join!(recounting, migrate(&store, view.clone(), &stop));
    // Migrate the directories that were counted late.
    migrate(&store, view, &stop).await;
}

async fn count(store: &Arc<BlobStore>, stop: &CancellationToken) -> anyhow::Result<()> {
    let (store, stop) = (Arc::clone(store), stop.clone());
    Ok(blocking(move || store.count(|| stop.is_cancelled())).await??)
}

async fn migrate(store: &Arc<BlobStore>, mut view: watch::Receiver<MembershipView>, stop: &CancellationToken) {
    // Wait until the directory has admitted this server. Only then is it recorded which pack segments a power cut may
    // have damaged, namely the newest ones. Segments that the migration wrote earlier could be mistaken for those after
    // another restart.
    let admitted = async { view.wait_for(|view| view.epoch.is_some()).await.is_ok() };
    if stop.run_until_cancelled(admitted).await != Some(true) {
        return;
    }
    let mut delay = retry_delay();
    while !stop.is_cancelled() {
        let (store, cancelled) = (Arc::clone(store), stop.clone());
        match blocking(move || store.migrate(|| cancelled.is_cancelled())).await {
            Ok(true) => return,
            Ok(false) => _ = stop.run_until_cancelled(tokio::time::sleep(delay)).await,
            Err(error) => return tracing::error!(%error, "the migration failed: it resumes at the next start"),
        }
        delay = MAX_RETRY_DELAY.min(delay * 2);
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;
    use crate::store::{BlobStoreOptions, NewCopy};
    use ringmaster_platform::clock::SharedClock;
    use ringmaster_types::{BlobId, CopyId};

    #[tokio::test(start_paused = true)]
    async fn a_failed_count_skips_only_the_unreadable_directory_and_is_retried() {
        let dir = tempfile::TempDir::new().expect("a temporary directory");
        let options = BlobStoreOptions { capacity: None, pack_below: 0 };
        let store = BlobStore::open(dir.path(), options, SharedClock::system()).expect("opened");
        for blob_id in [BlobId(1), BlobId(u128::MAX)] {
            let new = NewCopy { blob_id, copy_id: CopyId(1), length: None, replaces: None };
            store
                .begin(new)
                .and_then(|mut writer| writer.write(b"bytes").and_then(|()| writer.commit()))
                .expect("stored");
        }
        let (leaf, aside) = (dir.path().join("blobs/00/0"), dir.path().join("aside"));
        fs::rename(&leaf, &aside).and_then(|()| fs::write(&leaf, "no directory")).expect("replaced");
        let (_, view) = watch::channel(MembershipView::new(None));
        let taking = tokio::spawn(run(Arc::clone(&store), view, CancellationToken::new()));
        tokio::time::sleep(retry_delay() / 2).await;
        assert_eq!(store.totals(), (5, 1));
        fs::remove_file(&leaf).and_then(|()| fs::rename(&aside, &leaf)).expect("put back");
        taking.await.expect("no panic");
        assert_eq!(store.totals(), (10, 2));
    }

    #[tokio::test(start_paused = true)]
    async fn packing_is_retried_without_a_restart() {
        let dir = tempfile::TempDir::new().unwrap();
        let open = |pack_below| {
            BlobStore::open(dir.path(), BlobStoreOptions { capacity: None, pack_below }, SharedClock::system())
        };
        let store = open(0).unwrap();
        let new = NewCopy { blob_id: BlobId(1), copy_id: CopyId(1), length: None, replaces: None };
        store.begin(new).and_then(|mut writer| writer.write(b"bytes").and_then(|()| writer.commit())).unwrap();
        store.close();
        let store = open(100).unwrap();
        store.count(|| false).unwrap();
        let (leaf, aside) = (dir.path().join("blobs/00/0"), dir.path().join("aside"));
        fs::rename(&leaf, &aside).and_then(|()| fs::write(&leaf, "no directory")).unwrap();
        let mut admitted = MembershipView::new(None);
        admitted.epoch = Some(ringmaster_types::Epoch(1));
        let taking = tokio::spawn(run(Arc::clone(&store), watch::channel(admitted).1, CancellationToken::new()));
        tokio::time::sleep(retry_delay() / 2).await;
        assert!(!taking.is_finished());
        fs::remove_file(&leaf).and_then(|()| fs::rename(&aside, &leaf)).unwrap();
        taking.await.unwrap();
        assert_eq!((fs::read_dir(&leaf).unwrap().count(), store.totals()), (0, (5, 1)));
    }
}

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::Duration;

use futures_util::StreamExt;
use openraft::StorageError;
use openraft::storage::{RaftLogReader, RaftLogStorage, RaftLogStorageExt};
use openraft::testing::log::{StoreBuilder, Suite};
use openraft::type_config::TypeConfigExt;

use super::super::apply::StateMachineAdapter;
use super::super::deferral::SnapshotDeferral;
use super::super::machine::tests::shared_machine;
use super::super::snapshot::SnapshotStore;
use super::super::state::StateStore;
use super::super::stopper::NodeStopper;
use super::super::tasks::TaskSpawner;
use super::super::types::{LeaderId, LogId, RaftEntry, TypeConfig, Vote, WireBytes};
use super::backend::{LogBackend, LogBatch, LogOp};
use super::on_disk::RocksLogBackend;
use super::{LogStore, RaftLogOptions};

/// The directory of a test's log, which can be reopened.
struct LogDir(tempfile::TempDir);

impl LogDir {
    fn new() -> Self {
        Self(tempfile::tempdir().unwrap())
    }

    fn dir(&self) -> &Path {
        self.0.path()
    }

    fn open_with(&self, options: RaftLogOptions) -> anyhow::Result<LogStore> {
        LogStore::open(&ringmaster_rocks::RocksOptionsFactory::new(), options)
    }

    fn open(&self) -> anyhow::Result<LogStore> {
        self.open_with(options(self.dir()))
    }

    /// Changes the sealed record of an entry, or removes it.
    fn tamper(&self, log: LogStore, index: u64, change: impl FnOnce(Vec<u8>) -> Option<Vec<u8>>) {
        drop(log);
        let medium = RocksLogBackend::open(&ringmaster_rocks::RocksOptionsFactory::new(), self.dir()).unwrap();
        let mut batch = LogBatch::default();
        match change(medium.get(index)) {
            Some(record) => batch.put(index, record),
            None => batch.delete(index..index + 1),
        }
        medium.write(batch).unwrap();
    }

    fn put_back(&self, index: u64, record: Vec<u8>) {
        let mut batch = LogBatch::default();
        batch.put(index, record);
        RocksLogBackend::open(&ringmaster_rocks::RocksOptionsFactory::new(), self.dir()).unwrap().write(batch).unwrap();
    }

    fn state(dir: &Path) -> StateStore {
        StateStore::open(&ringmaster_rocks::RocksOptionsFactory::new(), dir.join("state"), 1, &*shared_machine())
            .unwrap()
    }
}

fn options(dir: &Path) -> RaftLogOptions {
    RaftLogOptions {
        dir: dir.to_owned(),
        node_id: 2,
        max_read_bytes: 1000,
        sync_delay: None,
        stopper: NodeStopper::new(),
        tasks: TaskSpawner::default(),
    }
}

fn open(dir: &Path) -> anyhow::Result<LogStore> {
    LogStore::open(&ringmaster_rocks::RocksOptionsFactory::new(), options(dir))
}

struct Stores;

impl StoreBuilder<TypeConfig, LogStore, StateMachineAdapter, (LogDir, tempfile::TempDir)> for Stores {
    async fn build(
        &self,
    ) -> Result<((LogDir, tempfile::TempDir), LogStore, StateMachineAdapter), StorageError<TypeConfig>> {
        let (home, dir) = (LogDir::new(), tempfile::tempdir().unwrap());
        let log = home.open().unwrap();
        let machine = StateMachineAdapter {
            node_id: 2,
            log: log.clone(),
            last_at_start: None,
            store: Arc::new(LogDir::state(dir.path())),
            machine: shared_machine(),
            snapshots: Arc::new(SnapshotStore::open(dir.path().join("snapshots")).unwrap()),
            max_batch_entries: 3,
            max_batch_bytes: 1 << 20,
            inline_apply_bytes: 0,
            backoff: Default::default(),
            deferral: SnapshotDeferral::default(),
            commits: Arc::new(AtomicU64::new(0)),
            stopper: NodeStopper::new(),
            tasks: TaskSpawner::default(),
        };
        Ok(((home, dir), log, machine))
    }
}

#[test]
fn passes_the_openraft_suite() {
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build().unwrap();
    runtime.block_on(Suite::test_all(Stores)).unwrap();
}

fn id(index: u64) -> LogId {
    LogId::new(LeaderId { term: 1, node_id: 1 }, index)
}

fn entry(index: u64, size: usize) -> RaftEntry {
    // Bytes that do not compress away, so that damage hits one of them.
    let bytes: Vec<u8> = (0..size).map(|at| (at as u64 * 31 + index * 17) as u8).collect();
    RaftEntry { log_id: id(index), payload: openraft::EntryPayload::Normal(WireBytes::from(bytes)) }
}

async fn fill(log: &mut LogStore, indexes: std::ops::Range<u64>) {
    for index in indexes {
        log.blocking_append([entry(index, 100)]).await.unwrap();
    }
}

async fn indexes(log: &mut LogStore) -> Vec<u64> {
    log.try_get_log_entries(..).await.unwrap().iter().map(|entry| entry.log_id.index).collect()
}

#[tokio::test]
async fn log_survives_a_restart() {
    let home = LogDir::new();
    let mut log = home.open().unwrap();
    assert!(log.is_pristine());
    log.save_vote(&Vote::new_committed(4, 2)).await.unwrap();
    fill(&mut log, 0..8).await;
    log.save_committed(Some(id(6))).await.unwrap();
    fill(&mut log, 8..10).await;
    log.truncate_after(Some(id(7))).await.unwrap();
    log.purge(id(3)).await.unwrap();
    drop(log);

    let mut log = home.open().unwrap();
    assert!(!log.is_pristine());
    assert_eq!(indexes(&mut log).await, [4, 5, 6, 7]);
    assert_eq!(log.read_vote().await.unwrap(), Some(Vote::new_committed(4, 2)));
    assert_eq!(log.read_committed().await.unwrap(), Some(id(6)));
    let state = log.get_log_state().await.unwrap();
    assert_eq!((state.last_purged_log_id, state.last_log_id), (Some(id(3)), Some(id(7))));
}

#[tokio::test]
async fn a_read_for_replication_is_bounded_in_bytes_and_never_empty() {
    let home = LogDir::new();
    let mut log = home.open().unwrap();
    fill(&mut log, 0..20).await;
    log.blocking_append([entry(20, 5000)]).await.unwrap();
    let some = log.limited_get_log_entries(0, 21).await.unwrap();
    assert!((5..10).contains(&some.len()), "{}", some.len());
    assert_eq!(log.limited_get_log_entries(20, 21).await.unwrap().len(), 1);
}

#[tokio::test]
async fn many_appends_share_syncs() {
    let home = LogDir::new();
    let delayed = RaftLogOptions { sync_delay: Some(Duration::from_millis(20)), ..options(home.dir()) };
    let mut log = home.open_with(delayed).unwrap();
    let mut waiting = Vec::new();
    for index in 0..100 {
        let (sender, receiver) = <TypeConfig as TypeConfigExt>::oneshot();
        log.append([entry(index, 10)], super::IoFlushed::signal(sender)).await.unwrap();
        waiting.push(receiver);
    }
    // Readable before they are synced.
    assert_eq!(log.try_get_log_entries(..).await.unwrap().len(), 100);
    for receiver in waiting {
        receiver.await.unwrap().unwrap();
    }
    assert!(log.syncs() <= 3, "{} syncs", log.syncs());
}

#[tokio::test]
async fn an_entry_damaged_under_a_valid_block_checksum_stops_the_node() {
    let home = LogDir::new();
    let mut log = home.open().unwrap();
    fill(&mut log, 0..5).await;
    home.tamper(log, 3, |mut record| {
        record[20] ^= 1;
        Some(record)
    });
    assert_explains(&home.open().err().unwrap(), home.dir());
}

#[tokio::test]
async fn a_missing_entry_is_an_error() {
    let home = LogDir::new();
    for missing in [0_u64, 3] {
        let mut log = home.open().unwrap();
        log.truncate_after(None).await.unwrap();
        fill(&mut log, 0..5).await;
        let mut removed = Vec::new();
        home.tamper(log, missing, |record| {
            removed = record;
            None
        });
        let error = home.open().err().unwrap();
        assert_explains(&error, home.dir());
        assert!(format!("{error:#}").contains(&format!("entries {missing} to {missing} are missing")), "{error:#}");
        home.put_back(missing, removed);
    }
}

#[tokio::test]
async fn decreasing_term_is_an_error() {
    let home = LogDir::new();
    let mut log = home.open().unwrap();
    fill(&mut log, 0..3).await;
    let of = |term, index| RaftEntry {
        log_id: LogId::new(LeaderId { term, node_id: 1 }, index),
        payload: openraft::EntryPayload::Blank,
    };
    log.blocking_append([of(3, 3)]).await.unwrap();
    log.blocking_append([of(2, 4)]).await.unwrap();
    drop(log);
    let error = home.open().err().unwrap();
    assert_explains(&error, home.dir());
    assert!(format!("{error:#}").contains("entry 4 is from an earlier leader"), "{error:#}");
}

/// The largest file with the given ending.
fn largest(dir: &Path, ending: &str) -> PathBuf {
    let files = std::fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path());
    let files = files.filter(|path| path.to_str().unwrap().ends_with(ending));
    files.max_by_key(|path| path.metadata().unwrap().len()).unwrap()
}

fn flip(path: &Path, at: usize) {
    let mut bytes = std::fs::read(path).unwrap();
    bytes[at] ^= 4;
    std::fs::write(path, bytes).unwrap();
}

fn assert_explains(error: &anyhow::Error, dir: &Path) {
    let text = format!("{error:#}");
    assert!(text.contains("is damaged"), "{text}");
    assert!(text.contains(dir.to_str().unwrap()), "{text}");
    assert!(text.contains("cluster remove 2"), "{text}");
}

#[tokio::test]
async fn a_flipped_bit_in_the_write_ahead_log_is_an_error() {
    let dir = tempfile::tempdir().unwrap();
    let mut log = open(dir.path()).unwrap();
    fill(&mut log, 0..50).await;
    drop(log);
    let path = largest(dir.path(), ".log");
    let size = path.metadata().unwrap().len() as usize;
    flip(&path, size / 2);
    let before = std::fs::read(&path).unwrap();
    assert_explains(&open(dir.path()).err().unwrap(), dir.path());
    assert_eq!(std::fs::read(&path).unwrap(), before, "nothing is deleted or repaired");
}

#[tokio::test]
async fn a_last_record_that_is_cut_short_is_dropped() {
    let dir = tempfile::tempdir().unwrap();
    let mut log = open(dir.path()).unwrap();
    fill(&mut log, 0..50).await;
    drop(log);
    let path = largest(dir.path(), ".log");
    let file = std::fs::OpenOptions::new().write(true).open(&path).unwrap();
    file.set_len(path.metadata().unwrap().len() - 40).unwrap();
    let mut log = open(dir.path()).unwrap();
    assert_eq!(indexes(&mut log).await.len(), 49);
}

#[tokio::test]
async fn a_flipped_bit_in_a_table_file_is_an_error() {
    let dir = tempfile::tempdir().unwrap();
    let mut log = open(dir.path()).unwrap();
    fill(&mut log, 0..200).await;
    drop(log);
    RocksLogBackend::open(&ringmaster_rocks::RocksOptionsFactory::new(), dir.path()).unwrap().flush();
    let path = largest(dir.path(), ".sst");
    flip(&path, 5000);
    assert_explains(&open(dir.path()).err().unwrap(), dir.path());
    assert!(path.exists());
}

#[tokio::test]
async fn reader_detects_damage_and_stops_the_node() {
    let cases = [
        (LogOp::Put(3, b"not a sealed record".to_vec()), "entry 3: "),
        (LogOp::Delete(3..4), "entries 3 to 3 are missing"),
        // At either end of a read, only the requested range reveals that entries are missing.
        (LogOp::Delete(0..4), "entries 2 to 3 are missing"),
        (LogOp::Delete(6..10), "entries 6 to 7 are missing"),
        (LogOp::Delete(0..10), "entries 2 to 7 are missing"),
    ];
    for (spoil, says) in cases {
        let (disk, stopper) = (LogDir::new(), NodeStopper::new());
        let mut log = disk.open_with(RaftLogOptions { stopper: stopper.clone(), ..options(disk.dir()) }).unwrap();
        fill(&mut log, 0..10).await;
        assert_eq!(log.try_get_log_entries(2..8).await.unwrap().len(), 6);
        log.0.backend.write(LogBatch { ops: vec![spoil] }).unwrap();
        // Empty the cache of recent entries, so that the read goes to the disk as it does for older ones.
        log.0.recent.truncate(0);
        assert!(log.try_get_log_entries(2..8).await.is_err());
        assert_explains(&anyhow::Error::msg(stopper.message().unwrap()), disk.dir());
        assert!(stopper.message().unwrap().contains(says), "{:?}", stopper.message());
        assert!(log.entries_stream(2..8).await.any(|entry| async move { entry.is_err() }).await, "{says}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn concurrent_purge_or_truncation_is_not_reported_as_damage() {
    let (disk, stopper) = (LogDir::new(), NodeStopper::new());
    let mut log = disk.open_with(RaftLogOptions { stopper: stopper.clone(), ..options(disk.dir()) }).unwrap();
    fill(&mut log, 0..50).await;
    let mut reader = log.clone();
    let reading = tokio::spawn(async move {
        let mut reads = 0;
        while reader.try_get_log_entries(0..2000).await.unwrap().last().unwrap().log_id.index < 1500 {
            reads += 1;
            tokio::task::yield_now().await;
        }
        reads
    });
    for index in (50..1501).step_by(3) {
        fill(&mut log, index..index + 3).await;
        log.truncate_after(Some(id(index + 1))).await.unwrap();
        fill(&mut log, index + 2..index + 3).await;
        log.purge(id(index - 20)).await.unwrap();
    }
    assert!(reading.await.unwrap() > 0);
    assert_eq!(stopper.message(), None);
}

/// A snapshot may be installed right after a truncation, and files are deleted right after a purge.
#[tokio::test]
async fn truncations_and_purges_are_synced() {
    let home = LogDir::new();
    let mut log = home.open().unwrap();
    fill(&mut log, 0..10).await;
    let before = log.syncs();
    log.truncate_after(Some(id(4))).await.unwrap();
    assert_eq!(log.syncs(), before + 1);
    log.purge(id(2)).await.unwrap();
    assert_eq!(log.syncs(), before + 2);
}

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::Duration;

use futures_util::StreamExt;
use openraft::StorageError;
use openraft::storage::{RaftLogReader, RaftLogStorage, RaftLogStorageExt};
use openraft::testing::log::{StoreBuilder, Suite};
use openraft::type_config::TypeConfigExt;

use super::super::apply::StateMachine;
use super::super::deferral::Deferral;
use super::super::machine::tests::shared_machine;
use super::super::snapshot::Snapshots;
use super::super::state::StateStore;
use super::super::stopper::Stopper;
use super::super::tasks::Tasks;
use super::super::types::{Blob, Entry, LeaderId, LogId, TypeConfig, Vote};
use super::medium::{Batch, Medium, Step};
use super::on_disk::OnDisk;
use super::{LogOptions, LogStore};

/// The directory of a test's log, which can be reopened.
struct Disk(tempfile::TempDir);

impl Disk {
    fn new() -> Self {
        Self(tempfile::tempdir().unwrap())
    }

    fn dir(&self) -> &Path {
        self.0.path()
    }

    fn open_with(&self, options: LogOptions) -> anyhow::Result<LogStore> {
        LogStore::open(&ringmaster_rocks::Shared::new(), options)
    }

    fn open(&self) -> anyhow::Result<LogStore> {
        self.open_with(options(self.dir()))
    }

    /// Changes the sealed record of an entry, or removes it.
    fn tamper(&self, log: LogStore, index: u64, change: impl FnOnce(Vec<u8>) -> Option<Vec<u8>>) {
        drop(log);
        let medium = OnDisk::open(&ringmaster_rocks::Shared::new(), self.dir()).unwrap();
        let mut batch = Batch::default();
        match change(medium.get(index)) {
            Some(record) => batch.put(index, record),
            None => batch.delete(index..index + 1),
        }
        medium.write(batch).unwrap();
    }

    fn put_back(&self, index: u64, record: Vec<u8>) {
        let mut batch = Batch::default();
        batch.put(index, record);
        OnDisk::open(&ringmaster_rocks::Shared::new(), self.dir()).unwrap().write(batch).unwrap();
    }

    fn state(dir: &Path) -> StateStore {
        StateStore::open(&ringmaster_rocks::Shared::new(), dir.join("state"), 1, &*shared_machine()).unwrap()
    }
}

fn options(dir: &Path) -> LogOptions {
    LogOptions {
        dir: dir.to_owned(),
        node_id: 2,
        max_read_bytes: 1000,
        sync_delay: None,
        stopper: Stopper::new(),
        tasks: Tasks::default(),
    }
}

fn open(dir: &Path) -> anyhow::Result<LogStore> {
    LogStore::open(&ringmaster_rocks::Shared::new(), options(dir))
}

struct Stores;

impl StoreBuilder<TypeConfig, LogStore, StateMachine, (Disk, tempfile::TempDir)> for Stores {
    async fn build(&self) -> Result<((Disk, tempfile::TempDir), LogStore, StateMachine), StorageError<TypeConfig>> {
        let (home, dir) = (Disk::new(), tempfile::tempdir().unwrap());
        let log = home.open().unwrap();
        let machine = StateMachine {
            node_id: 2,
            log: log.clone(),
            last_at_start: None,
            store: Arc::new(Disk::state(dir.path())),
            machine: shared_machine(),
            snapshots: Arc::new(Snapshots::open(dir.path().join("snapshots")).unwrap()),
            max_batch_entries: 3,
            max_batch_bytes: 1 << 20,
            apply_here_bytes: 0,
            backoff: Default::default(),
            deferral: Deferral::default(),
            commits: Arc::new(AtomicU64::new(0)),
            stopper: Stopper::new(),
            tasks: Tasks::default(),
        };
        Ok(((home, dir), log, machine))
    }
}

#[test]
fn openraft_s_own_suite_passes() {
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build().unwrap();
    runtime.block_on(Suite::test_all(Stores)).unwrap();
}

fn id(index: u64) -> LogId {
    LogId::new(LeaderId { term: 1, node_id: 1 }, index)
}

fn entry(index: u64, size: usize) -> Entry {
    // Bytes that do not compress away, so that damage hits one of them.
    let bytes: Vec<u8> = (0..size).map(|at| (at as u64 * 31 + index * 17) as u8).collect();
    Entry { log_id: id(index), payload: openraft::EntryPayload::Normal(Blob::from(bytes)) }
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
async fn everything_is_there_after_a_restart() {
    let home = Disk::new();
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
    let home = Disk::new();
    let mut log = home.open().unwrap();
    fill(&mut log, 0..20).await;
    log.blocking_append([entry(20, 5000)]).await.unwrap();
    let some = log.limited_get_log_entries(0, 21).await.unwrap();
    assert!((5..10).contains(&some.len()), "{}", some.len());
    assert_eq!(log.limited_get_log_entries(20, 21).await.unwrap().len(), 1);
}

#[tokio::test]
async fn many_appends_share_syncs() {
    let home = Disk::new();
    let delayed = LogOptions { sync_delay: Some(Duration::from_millis(20)), ..options(home.dir()) };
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
    let home = Disk::new();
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
    let home = Disk::new();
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
async fn an_entry_of_an_earlier_leader_than_the_one_before_it_is_an_error() {
    let home = Disk::new();
    let mut log = home.open().unwrap();
    fill(&mut log, 0..3).await;
    let of = |term, index| Entry {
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
    OnDisk::open(&ringmaster_rocks::Shared::new(), dir.path()).unwrap().flush();
    let path = largest(dir.path(), ".sst");
    flip(&path, 5000);
    assert_explains(&open(dir.path()).err().unwrap(), dir.path());
    assert!(path.exists());
}

#[tokio::test]
async fn damage_is_seen_by_whoever_reads_and_stops_the_node() {
    let cases = [
        (Step::Put(3, b"not a sealed record".to_vec()), "entry 3: "),
        (Step::Delete(3..4), "entries 3 to 3 are missing"),
        // At either end of a read, only the requested range reveals that entries are missing.
        (Step::Delete(0..4), "entries 2 to 3 are missing"),
        (Step::Delete(6..10), "entries 6 to 7 are missing"),
        (Step::Delete(0..10), "entries 2 to 7 are missing"),
    ];
    for (spoil, says) in cases {
        let (disk, stopper) = (Disk::new(), Stopper::new());
        let mut log = disk.open_with(LogOptions { stopper: stopper.clone(), ..options(disk.dir()) }).unwrap();
        fill(&mut log, 0..10).await;
        assert_eq!(log.try_get_log_entries(2..8).await.unwrap().len(), 6);
        log.0.medium.write(Batch { steps: vec![spoil] }).unwrap();
        // Empty the cache of recent entries, so that the read goes to the disk as it does for older ones.
        log.0.recent.cut(0);
        assert!(log.try_get_log_entries(2..8).await.is_err());
        assert_explains(&anyhow::Error::msg(stopper.message().unwrap()), disk.dir());
        assert!(stopper.message().unwrap().contains(says), "{:?}", stopper.message());
        assert!(log.entries_stream(2..8).await.any(|entry| async move { entry.is_err() }).await, "{says}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_reader_that_is_overtaken_by_a_purge_or_a_truncation_is_no_damage() {
    let (disk, stopper) = (Disk::new(), Stopper::new());
    let mut log = disk.open_with(LogOptions { stopper: stopper.clone(), ..options(disk.dir()) }).unwrap();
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
    let home = Disk::new();
    let mut log = home.open().unwrap();
    fill(&mut log, 0..10).await;
    let before = log.syncs();
    log.truncate_after(Some(id(4))).await.unwrap();
    assert_eq!(log.syncs(), before + 1);
    log.purge(id(2)).await.unwrap();
    assert_eq!(log.syncs(), before + 2);
}

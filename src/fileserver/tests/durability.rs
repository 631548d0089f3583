//! A file server under `kill -9`, on a full disk, and with a blob far larger than its memory.

mod batches;
mod small_disk;

use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use self::small_disk::{DiskFiller, SmallDisk};
use crate::support::*;
use bytes::Bytes;
use futures_util::{StreamExt, stream};
use ringmaster_client::blobs::http::HttpBlobs;
use ringmaster_client::blobs::{BlobClient, BlobError, ServerAddress};
use ringmaster_types::{BlobId, CopyId};
use sha2::Digest;

const DATA_DIR: &str = "RINGMASTER_TEST_DATA_DIR";
const NODE: &str = "RINGMASTER_TEST_NODE";

/// `pack_below` for the tests that use packs.
const PACKED: u64 = 128 << 10;
/// The same number as in the `ringmaster` program.
const BLOCKING_THREADS: usize = 128;

/// Not a test: the other tests start it as a process, to measure it and to kill it.
#[test]
#[ignore = "started by the other tests as a process of its own"]
fn server_process() {
    let (Ok(data_dir), Ok(node)) = (std::env::var(DATA_DIR), std::env::var(NODE)) else { return };
    ringmaster_listener::descriptors::raise();
    let mut runtime = tokio::runtime::Builder::new_multi_thread();
    let runtime = runtime.max_blocking_threads(BLOCKING_THREADS).enable_all().build().expect("a runtime");
    runtime.block_on(run_server(data_dir, node));
}

async fn run_server(data_dir: String, node: String) {
    let server = Server::start(Path::new(&data_dir), vec![node]).await;
    // Write the file atomically, because the parent process waits for it.
    let (file, half) = (monitoring_address_file(Path::new(&data_dir)), Path::new(&data_dir).with_extension("half"));
    std::fs::write(&half, server.server.monitored_at().to_string()).expect("written");
    std::fs::rename(half, file).expect("renamed");
    server.server.stopped().await.expect("runs until it is killed");
}

/// The file in which a process publishes its monitoring address.
fn monitoring_address_file(data_dir: &Path) -> PathBuf {
    data_dir.with_extension("monitored")
}

/// A file server as a process, killed when this is dropped.
struct Process {
    child: Child,
    address: ServerAddress,
}

impl Process {
    async fn start(directory: &FakeDirectory, node: &str, data_dir: &Path) -> Self {
        Self::start_packing(directory, node, data_dir, 0).await
    }

    async fn start_packing(directory: &FakeDirectory, node: &str, data_dir: &Path, pack_below: u64) -> Self {
        let _ = std::fs::remove_file(monitoring_address_file(data_dir));
        let known = directory.with_ledger(|ledger| ledger.registrations);
        let child = Command::new(std::env::current_exe().expect("this test"))
            .args(["durability::server_process", "--exact", "--ignored", "--test-threads=1"])
            .env(DATA_DIR, data_dir)
            .env(NODE, node)
            .env(PACK_BELOW, pack_below.to_string())
            .stdout(Stdio::null())
            .spawn()
            .expect("started");
        wait_until("the process is admitted", || directory.with_ledger(|ledger| ledger.registrations > known)).await;
        let entry = directory.with_ledger(|ledger| ledger.servers.values().next().cloned()).expect("registered");
        let address =
            ServerAddress { server_id: entry.server_id, epoch: entry.epoch, uuid: entry.uuid, url: entry.url };
        let process = Self { child, address };
        // The directory has admitted the process, which publishes its monitoring address once it has read the response.
        wait_until("the process knows its epoch", || monitoring_address_file(data_dir).exists()).await;
        let _ = std::fs::remove_file(monitoring_address_file(data_dir));
        process
    }

    fn kill(&mut self) {
        self.child.kill().expect("killed");
        self.child.wait().expect("gone");
    }

    /// The peak resident memory, in bytes.
    fn peak_memory(&self) -> u64 {
        let status = std::fs::read_to_string(format!("/proc/{}/status", self.child.id())).expect("it runs");
        let line = status.lines().find_map(|line| line.strip_prefix("VmHWM:")).expect("the kernel tells");
        line.trim().trim_end_matches(" kB").parse::<u64>().expect("a number") * 1024
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn only_acknowledged_copies_survive_a_kill() {
    let directory = FakeDirectory::new();
    let node = directory.node().await;
    let dir = TempDir::new().expect("a temporary directory");
    let blobs = client();
    let mut acknowledged: Vec<(BlobId, usize)> = Vec::new();
    for round in 0..6_u128 {
        // Every second round packs small copies. Each mode must find the copies that the other has stored.
        let pack_below = if round % 2 == 0 { 0 } else { PACKED };
        let mut process = Process::start_packing(&directory, &node, dir.path(), pack_below).await;
        assert_eq!(temporary_files(dir.path()), 0, "cleared at the start");
        for (blob_id, size) in &acknowledged {
            let bytes = get(&blobs, &process.address, *blob_id, None).await.expect("acknowledged, so there");
            assert!(bytes == content(*size), "{blob_id}");
        }
        let held = blobs.inventory(&process.address, None, 1000).await.expect("listed");
        for item in &held.items {
            let copy = item.copy.as_ref().expect("nothing half-written");
            let bytes = get(&blobs, &process.address, item.blob_id, None).await.expect("whole");
            assert_eq!(sha256(&bytes), copy.sha256);
        }

        let endless = stream::iter([Ok(content(3_000_000).into())]).chain(stream::pending()).boxed();
        let halfway =
            tokio::spawn(blobs.put(&process.address, new_copy(BlobId(u128::MAX - round), CopyId(1), None), endless));
        wait_for("the endless put begins", || std::future::ready(temporary_files(dir.path()) > 0)).await;
        let (sender, mut receipts) = tokio::sync::mpsc::unbounded_channel();
        let writers: Vec<_> = (0..8_u128)
            .map(|writer| {
                let (blobs, address, sender) = (blobs.clone(), process.address.clone(), sender.clone());
                tokio::spawn(async move {
                    for number in 0.. {
                        let blob_id = BlobId((writer << 120) | (round << 64) | number);
                        let size = 1 + (number as usize * 97_001 + writer as usize * 33_333) % 400_000;
                        if put(&blobs, &address, blob_id, &content(size)).await.is_err() {
                            return;
                        }
                        let _ = sender.send((blob_id, size));
                    }
                })
            })
            .collect();
        drop(sender);
        for _ in 0..40 {
            acknowledged.push(receipts.recv().await.expect("the writers are at work"));
        }
        process.kill();
        assert!(temporary_files(dir.path()) >= 1, "killed in the middle of a put");
        assert!(halfway.await.expect("no panic").is_err());
        for writer in writers {
            writer.await.expect("no panic");
        }
        while let Some(receipt) = receipts.recv().await {
            acknowledged.push(receipt);
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_gibibyte_goes_through_in_constant_memory() {
    const GIB: u64 = 1 << 30;
    const PIECE: usize = 1 << 20;
    const LIMIT: u64 = 200 << 20;
    let directory = FakeDirectory::new();
    let node = directory.node().await;
    let dir = TempDir::new().expect("a temporary directory");
    let process = Process::start(&directory, &node, dir.path()).await;
    let blobs = client();
    let pattern = Bytes::from(content(PIECE));
    let piece = |number: u64| {
        let mut bytes = pattern.to_vec();
        bytes[..8].copy_from_slice(&number.to_be_bytes());
        Bytes::from(bytes)
    };
    let pieces = GIB / PIECE as u64;
    let sending = stream::iter((0..pieces).map({
        let pattern = pattern.clone();
        move |number| {
            let mut bytes = pattern.to_vec();
            bytes[..8].copy_from_slice(&number.to_be_bytes());
            Ok(Bytes::from(bytes))
        }
    }));
    let started = std::time::Instant::now();
    let stored =
        blobs.put(&process.address, new_copy(BlobId(1), CopyId(1), Some(GIB)), sending.boxed()).await.expect("stored");
    let put_time = started.elapsed();
    assert_eq!(stored.size, GIB);
    let after_put = process.peak_memory();

    let started = std::time::Instant::now();
    let mut body = blobs.get(&process.address, BlobId(1), None).await.expect("there").body;
    let mut digest = sha2::Sha256::new();
    let mut received = 0;
    while let Some(bytes) = body.next().await {
        let bytes = bytes.expect("no error");
        received += bytes.len() as u64;
        digest.update(&bytes);
    }
    let get_time = started.elapsed();
    assert_eq!(received, GIB);
    assert_eq!(<[u8; 32]>::from(digest.finalize()), stored.sha256.0);
    let mut expected = sha2::Sha256::new();
    (0..pieces).for_each(|number| expected.update(piece(number)));
    assert_eq!(<[u8; 32]>::from(expected.finalize()), stored.sha256.0);
    let after_get = process.peak_memory();
    assert!(after_put < LIMIT && after_get < LIMIT, "{after_put} and {after_get} bytes were resident");
    note(&format!(
        "1 GiB: put {:.2} s, get {:.2} s, at most {} MiB resident",
        put_time.as_secs_f64(),
        get_time.as_secs_f64(),
        after_get >> 20
    ));
}

/// A file server that packs small copies, on a disk that is soon full.
struct SmallServer {
    process: Process,
    node: String,
    directory: FakeDirectory,
    disk: SmallDisk,
}

impl SmallServer {
    /// `None` if a small file system cannot be mounted.
    async fn start() -> Option<Self> {
        let disk = SmallDisk::mount("48m")?;
        let directory = FakeDirectory::new();
        let node = directory.node().await;
        let process = Process::start_packing(&directory, &node, disk.0.path(), PACKED).await;
        Some(Self { process, node, directory, disk })
    }

    async fn restart(&mut self) {
        self.process = Process::start_packing(&self.directory, &self.node, self.disk.0.path(), PACKED).await;
    }
}

async fn put_all(blobs: &HttpBlobs, at: &ServerAddress, ids: impl IntoIterator<Item = u128>, size: usize) {
    for id in ids {
        put(blobs, at, BlobId(id), &content(size)).await.expect("stored");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn full_disk_is_reported_and_leaves_nothing() {
    let Some(disk) = SmallDisk::mount("4m") else { return };
    let directory = FakeDirectory::new();
    let node = directory.node().await;
    let server = Server::start(disk.0.path(), vec![node.clone()]).await;
    let (blobs, at) = (client(), server.address());
    put(&blobs, &at, BlobId(1), &content(2_000_000)).await.expect("fits");
    let large = content(3_000_000);
    for length in [Some(large.len() as u64), None] {
        let result = blobs.put(&at, new_copy(BlobId(2), CopyId(1), length), body(&large)).await;
        assert!(matches!(result, Err(BlobError::Full { .. })), "{length:?}: {result:?}");
        wait_until("nothing is left", || server.temporary_files() == 0).await;
        assert!(matches!(blobs.head(&at, BlobId(2)).await, Err(BlobError::Missing { .. })));
    }
    wait_until("the directory hears how full it is", || {
        directory.with_ledger(|ledger| {
            ledger.heartbeats[&node].last().is_some_and(|beat| beat.free < 2_200_000 && beat.capacity == 4 << 20)
        })
    })
    .await;
    assert!(get(&blobs, &at, BlobId(1), None).await.expect("untouched") == content(2_000_000));
    blobs.delete(&at, BlobId(1), CopyId(1)).await.expect("deleted");
    put(&blobs, &at, BlobId(2), &large).await.expect("fits now");
    server.server.shutdown().await.expect("stopped");
}

/// Small copies share files, so a deletion needs a write. It must succeed even if another program has filled the disk.
#[tokio::test(flavor = "multi_thread")]
async fn a_disk_that_others_have_filled_can_still_be_emptied() {
    const COPIES: u128 = 300;
    let Some(it) = SmallServer::start().await else { return };
    let (blobs, at) = (client(), &it.process.address);
    put_all(&blobs, at, 1..=COPIES, 20_000).await;
    it.disk.fill();
    let result = put(&blobs, at, BlobId(COPIES + 1), &content(20_000)).await;
    assert!(matches!(result, Err(BlobError::Full { .. })), "{result:?}");
    let deletions = (1..=COPIES).map(|id| blobs.delete(at, BlobId(id), CopyId(1)));
    for outcome in stream::iter(deletions).buffer_unordered(64).collect::<Vec<_>>().await {
        outcome.expect("deleted");
    }
    let left = blobs.inventory(at, None, 1000).await.expect("listed");
    assert!(left.items.is_empty(), "{} copies are left", left.items.len());
}

/// The reserve for deletions is used up too, and any freed space is taken at once. Deletions that lack space report it,
/// and unpacked copies need no space to be deleted.
#[tokio::test(flavor = "multi_thread")]
async fn completely_full_disk_serves_reads_and_deletes_large_copies() {
    const SMALL: u128 = 400;
    const LARGE: u128 = 20;
    let Some(it) = SmallServer::start().await else { return };
    let (blobs, at) = (client(), &it.process.address);
    put_all(&blobs, at, 1..=SMALL, 5_000).await;
    put_all(&blobs, at, FIRST_LARGE_ID..FIRST_LARGE_ID + LARGE, 140_000).await;
    std::fs::remove_file(it.disk.0.path().join("packs/reserve")).expect("it was kept");
    for entry in std::fs::read_dir(it.disk.0.path().join("packs/index")).expect("listed") {
        // The index's log has preallocated space for some ten thousand deletions.
        let path = entry.expect("listed").path();
        if path.extension().is_some_and(|extension| extension == "log") {
            let log = std::fs::File::options().write(true).open(path).expect("opened");
            log.set_len(log.metadata().expect("there").len()).expect("cut off");
        }
    }
    let greed = DiskFiller::of(&it.disk);
    it.disk.fill();
    let mut left = Vec::new();
    for id in 1..=SMALL / 2 {
        match blobs.delete(at, BlobId(id), CopyId(1)).await {
            Ok(()) => {}
            Err(BlobError::Full { .. }) => left.push(id),
            Err(error) => panic!("{id}: {error:?}"),
        }
    }
    note(&format!("{} of {} deletions found no room", left.len(), SMALL / 2));
    for id in SMALL / 2 + 1..=SMALL {
        assert!(get(&blobs, at, BlobId(id), None).await.expect("it is there") == content(5_000), "{id}");
        left.push(id);
    }
    for id in 0..LARGE {
        assert!(
            get(&blobs, at, BlobId(FIRST_LARGE_ID + id), None).await.expect("it is there") == content(140_000),
            "{id}"
        );
        blobs.delete(at, BlobId(FIRST_LARGE_ID + id), CopyId(1)).await.expect("deleted");
    }
    drop(greed);
    for id in left {
        blobs.delete(at, BlobId(id), CopyId(1)).await.expect("there is room again");
    }
    let left = blobs.inventory(at, None, 1000).await.expect("listed");
    assert!(left.items.is_empty(), "{} copies are left", left.items.len());
}

/// The first id of the copies that are not packed.
const FIRST_LARGE_ID: u128 = 1_000_000;

#[tokio::test(flavor = "multi_thread")]
async fn a_server_on_a_full_disk_starts_again() {
    const COPIES: u128 = 300;
    let Some(mut it) = SmallServer::start().await else { return };
    let blobs = client();
    put_all(&blobs, &it.process.address, 1..=COPIES, 20_000).await;
    it.process.kill();
    it.disk.fill();
    it.restart().await;
    let at = &it.process.address;
    wait_for("small copies are known", || async { get(&blobs, at, BlobId(1), None).await.is_ok() }).await;
    for id in 1..=COPIES {
        assert!(get(&blobs, at, BlobId(id), None).await.expect("it is there") == content(20_000), "{id}");
        blobs.delete(at, BlobId(id), CopyId(1)).await.expect("deleted");
    }
}

/// Opening a FIFO without a writer blocks, which simulates a hung disk.
#[tokio::test(flavor = "multi_thread")]
async fn server_is_dead_while_its_disk_hangs() {
    let directory = FakeDirectory::new();
    let node = directory.node().await;
    let dir = TempDir::new().expect("a temporary directory");
    let process = Process::start(&directory, &node, dir.path()).await;
    let (blobs, at) = (client(), &process.address);
    put(&blobs, at, BlobId(1), b"bytes").await.expect("stored");
    let answers = || async {
        let answer = as_node(at).get(format!("{}/healthz", at.url)).send().await.expect("the process lives");
        answer.status().is_success()
    };
    assert!(answers().await);
    let file = data_file(dir.path(), BlobId(1));
    std::fs::remove_file(&file).expect("removed");
    assert!(Command::new("mkfifo").arg(&file).status().expect("coreutils are there").success());
    let read = || async {
        while answers().await {
            drop(tokio::time::timeout(Duration::from_secs(2), blobs.head(at, BlobId(1))).await);
        }
    };
    // Each read times out at the client, but stays blocked in the server.
    let reads = futures_util::future::join_all((0..BLOCKING_THREADS + 8).map(|_| read()));
    tokio::time::timeout(DEADLINE, reads).await.expect("the server looks dead");
    let writer = std::fs::OpenOptions::new().write(true).open(&file).expect("somebody reads");
    wait_for("the server looks alive", answers).await;
    drop(writer);
}

async fn wait_for<F: Future<Output = bool>>(what: &str, mut condition: impl FnMut() -> F) {
    let deadline = std::time::Instant::now() + DEADLINE;
    while !condition().await {
        assert!(std::time::Instant::now() < deadline, "in vain: {what}");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

/// A file system can be out of files while it has room for bytes: then it is full, for packs and for copies with files
/// of their own.
#[tokio::test(flavor = "multi_thread")]
async fn a_disk_without_inodes_is_a_full_one() {
    let Some(disk) = SmallDisk::mount("64m,nr_inodes=150") else { return };
    let directory = FakeDirectory::new();
    let node = directory.node().await;
    let process = Process::start_packing(&directory, &node, disk.0.path(), PACKED).await;
    let (blobs, at) = (client(), &process.address);
    let (small, large) = (content(4_000), content(140_000));
    put(&blobs, at, BlobId(1), &small).await.expect("stored");
    let mut stored = Vec::new();
    let refused = loop {
        let id = BlobId(100 + stored.len() as u128);
        match put(&blobs, at, id, &large).await {
            Ok(_) => stored.push(id),
            Err(error) => break error,
        }
        assert!(stored.len() < 150, "there are no more inodes");
    };
    assert!(matches!(refused, BlobError::Full { .. }), "{refused:?}");
    assert!(stored.len() > 10, "{}", stored.len());
    for id in &stored {
        assert!(get(&blobs, at, *id, None).await.expect("it is there") == large, "{id}");
    }
    assert!(get(&blobs, at, BlobId(1), None).await.expect("it is there") == small);
    for id in stored.drain(..5) {
        blobs.delete(at, id, CopyId(1)).await.expect("deleted");
    }
    put(&blobs, at, BlobId(2), &small).await.expect("there is room again");
    put(&blobs, at, BlobId(3), &large).await.expect("there is room again");
}

/// Prints a line to the test's output.
fn note(text: &str) {
    let _ = writeln!(std::io::stderr(), "{text}");
}

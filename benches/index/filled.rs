//! A one-node cluster with the metadata of many files, for timing commands and queries without a network.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use ringmaster::consensus::Handle;
use ringmaster::domain::query::{self, BlobRange, Reporter};
use ringmaster::domain::terms::{NewContent, PathRef, Receipt};
use ringmaster::domain::{
    BlobId, ClusterTime, Command, CopyId, CopySum, Epoch, Fault, FilePath, Outcome, Overlay, Proposal, ServerId,
    ServerUuid, Sha256, Stamped, UserId, WallTime, apply, command,
};

use crate::alone::{propose, start};
use crate::times::Latencies;

pub(crate) const PASSWORD: &str = "a password for benchmarks";
const SERVERS_WITH_DATA: u64 = 4;
const WRITERS: u64 = 256;
const FILES_PER_DIRECTORY: u64 = 1_000;
/// Approximate number of copies in one inventory range.
const COPIES_PER_RANGE: u64 = 1_000;

/// A cluster whose node runs in this process.
pub(crate) struct FilledCluster {
    pub(crate) files: u64,
    pub(crate) commit_rate: f64,
    handle: Handle,
    user: UserId,
    /// The most rows that a server's failure changed.
    pub(crate) rows: usize,
    pub(crate) write: Latencies,
    pub(crate) death: Latencies,
    pub(crate) rejoin: Latencies,
    pub(crate) inventory: Latencies,
}

impl FilledCluster {
    /// Creates a cluster in `dir` with `files` files, stored on four of its `servers` servers.
    pub(crate) async fn new(dir: &Path, files: u64, servers: u64) -> Self {
        let handle = start(dir).await;
        let signup = command::Signup { username: "bench".to_owned(), password_hash: hash(PASSWORD) };
        let Outcome::User { user_id: user, .. } = propose(&handle, signup.into()).await else { panic!("no account") };
        for server in 1..=servers {
            propose(&handle, registration(server)).await;
        }
        let (next, begun) = (Arc::new(AtomicU64::new(0)), Instant::now());
        let writers: Vec<_> = (0..WRITERS)
            .map(|_| {
                let (handle, next) = (handle.clone(), next.clone());
                tokio::spawn(async move {
                    loop {
                        let file = next.fetch_add(1, Ordering::Relaxed);
                        if file >= files {
                            return;
                        }
                        propose(&handle, write(user, file, handle.cluster_time())).await;
                    }
                })
            })
            .collect();
        for writer in writers {
            writer.await.expect("the writer finished");
        }
        let commit_rate = files as f64 / begun.elapsed().as_secs_f64();
        let [write, death, rejoin, inventory] = <[Latencies; 4]>::default();
        Self { files, commit_rate, handle, user, rows: 0, write, death, rejoin, inventory }
    }

    /// Times a write, a server's failure and its return on discarded overlays, and the comparison of one inventory
    /// range.
    pub(crate) async fn dry_run(&mut self, number: u64) {
        let (user, file, files) = (self.user, self.files + number, self.files);
        let measured = self.handle.read_local(move |store| {
            let (now, server_id, epoch) = (query::cluster_time(store)?.plus_ms(1), ServerId(1), Epoch(1));
            let mut overlay = Overlay::new(store);
            let written = timed(&mut overlay, now, write(user, file, now))?;
            let mut overlay = Overlay::new(store);
            let death = timed(&mut overlay, now, command::ServerDown { server_id, epoch, incarnation: None }.into())?;
            let rows = overlay.len();
            let rejoin = timed(&mut overlay, now.plus_ms(1), registration(1))?;
            let width = u128::MAX / u128::from((files * 2 / SERVERS_WITH_DATA / COPIES_PER_RANGE).max(1));
            let after = scattered_id(number).min(u128::MAX - width);
            let range = BlobRange { after: Some(BlobId(after)), through: Some(BlobId(after + width)) };
            // Reports more copies than exist, so that the query sums all of them.
            let held = CopySum { copies: 2 * COPIES_PER_RANGE, sum: 0 };
            let begun = Instant::now();
            let agrees = query::agrees(store, Reporter { server_id, epoch }, range, held)?;
            agrees.expect("the server is known");
            Ok((rows, [written, death, rejoin, begun.elapsed()]))
        });
        let (rows, [write, death, rejoin, inventory]) = measured.await.expect("the state can be read");
        self.rows = self.rows.max(rows);
        self.write.add(write);
        self.death.add(death);
        self.rejoin.add(rejoin);
        self.inventory.add(inventory);
    }

    pub(crate) async fn stop(&self) {
        self.handle.shutdown().await;
    }
}

fn timed(overlay: &mut Overlay<'_>, at: ClusterTime, command: Command) -> Result<Duration, Fault> {
    let proposal = Proposal::new(command);
    let stamped = Stamped { at, wall: WallTime(0), proposal };
    let begun = Instant::now();
    let result = apply(overlay, 0, &stamped)?;
    let took = begun.elapsed();
    result.expect("it is accepted");
    Ok(took)
}

fn registration(server: u64) -> Command {
    let (uuid, url, zone) = (ServerUuid(server.into()), format!("http://127.0.0.1:{server}"), "a".to_owned());
    command::RegisterServer { uuid, url, zone, capacity: u64::MAX / 8, last: None, next: None, doubts: false }.into()
}

fn write(user: UserId, file: u64, received_at: ClusterTime) -> Command {
    let receipt = |at: u64| Receipt {
        server_id: ServerId((file + at) % SERVERS_WITH_DATA + 1),
        epoch: Epoch(1),
        copy_id: CopyId(u128::from(file) << 8 | u128::from(at)),
        received_at,
    };
    let content = NewContent {
        blob_id: BlobId(scattered_id(file)),
        size: file,
        sha256: Sha256([file as u8; 32]),
        content_type: "application/octet-stream".to_owned(),
        receipts: vec![receipt(0), receipt(1)],
        attributes: None,
    };
    let at = PathRef { owner: None, path: FilePath::parse(&path_of(file)).expect("a path") };
    command::Write::new(user, at, content).into()
}

/// An id spread over the whole range, as for large blobs. This is the most expensive distribution.
pub(crate) fn scattered_id(file: u64) -> u128 {
    u128::from(file + 1).wrapping_mul(0x9E37_79B9_7F4A_7C15_F39C_C060_5CED_C835)
}

pub(crate) fn path_of(file: u64) -> String {
    format!("{}/file-{file:09}", directory_of(file))
}

pub(crate) fn directory_of(file: u64) -> String {
    format!("/bench/{:06}", file / FILES_PER_DIRECTORY)
}

fn hash(password: &str) -> String {
    use argon2::PasswordHasher as _;
    let hashed = argon2::Argon2::default().hash_password_with_salt(password.as_bytes(), b"salt for a bench");
    hashed.expect("it hashes").to_string()
}

//! Damage to a file server's folder, and missing mounts.

mod certificates;
mod copies;
mod mounts;
mod sweep;

use std::fs;
use std::path::PathBuf;

use ringmaster_harness::{Cluster, Process, Setup, files_below, noise, until};

/// Too large for a pack: five chunks.
const LARGE: usize = 300_000;
const SMALL: usize = 3_000;

/// A cluster in which repairs, inventories and garbage collection take seconds, and every read reaches a file server.
fn fast_setup(nodes: usize, servers: usize) -> Setup {
    Setup::new(nodes, servers)
        .without_file_cache()
        .with("RINGMASTER__DETECTION__HEARTBEAT", "200ms")
        .with("RINGMASTER__REPLICATION__INTERVAL", "1s")
        .with("RINGMASTER__GARBAGE__LINGER", "1s")
        .with("RINGMASTER__GARBAGE__GRACE", "3s")
        .with("RINGMASTER__GARBAGE__INVENTORY", "4s")
}

/// The acknowledged files, by path.
#[derive(Default)]
struct AcknowledgedFiles(Vec<(String, Vec<u8>)>);

impl AcknowledgedFiles {
    async fn write(&mut self, cluster: &Cluster, size: usize) {
        let (path, bytes) = (format!("/file{}", self.0.len()), noise(self.0.len() as u64 + 1, size));
        let (status, response) =
            cluster.put_with_retry(&cluster.admin, 0, &format!("/write?path={path}"), &bytes).await;
        assert_eq!(status, 201, "{response}");
        self.0.push((path, bytes));
    }

    /// Waits until each file is readable. A read may fail meanwhile, but never returns other bytes or "not found".
    async fn expect_readable(&self, cluster: &Cluster, when: &str) {
        for (path, bytes) in &self.0 {
            until(&format!("{path} is readable {when}"), async || match cluster.read(&cluster.admin, 0, path).await {
                Ok(read) => {
                    assert!(read == *bytes, "{path} has wrong bytes {when}");
                    true
                }
                Err(status) => {
                    assert!(status == 0 || status >= 500, "{path} answers {status} {when}");
                    false
                }
            })
            .await;
        }
    }
}

/// The pack segments of a file server, oldest first.
fn segments(server: &Process) -> Vec<PathBuf> {
    let mut files = files_below(&server.data.join("packs"));
    files.retain(|file| file.parent().and_then(|folder| folder.file_name()).is_some_and(|name| name.len() == 32));
    files.sort();
    files
}

/// The files of a file server's large copies.
fn blob_files(server: &Process) -> Vec<PathBuf> {
    let mut files = files_below(&server.data.join("blobs"));
    files.retain(|file| !file.ends_with("probe"));
    files
}

/// The value of `ringmaster_fileserver_NAME`; `None` while the server does not respond.
async fn metric(cluster: &Cluster, server: usize, name: &str) -> Option<u64> {
    let text = cluster.try_metrics(&cluster.servers[server]).await?;
    let prefix = format!("ringmaster_fileserver_{name} ");
    text.lines().find_map(|line| line.strip_prefix(&prefix)?.parse().ok())
}

fn flip_byte(file: &std::path::Path, offset: usize) {
    let mut bytes = fs::read(file).expect("readable");
    bytes[offset] ^= 0xff;
    fs::write(file, bytes).expect("writable");
}

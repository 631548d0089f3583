//! Servers sync data before they rely on it, as seen in their system calls.

use std::path::Path;
use std::time::Duration;

use ringmaster_harness::{Cluster, Setup, noise};

use crate::strace::Trace;

/// Long enough that a sync which the server does not wait for is still incomplete when the response arrives.
const SYNC_DELAY: Duration = Duration::from_millis(100);

/// Writes a file of `size` bytes. Returns the calls that its only file server completed before the acknowledgement.
async fn calls_of_a_write(size: usize) -> Option<Vec<String>> {
    if !Trace::is_available() {
        return None;
    }
    let mut cluster = Cluster::prepare(&Setup::new(1, 1));
    let trace = Trace::with_delay(&mut cluster.servers[0], "fsync,fdatasync", SYNC_DELAY);
    cluster.open().await;
    let before = trace.completed().len();
    let (status, response) = cluster.put_with_retry(&cluster.admin, 0, "/write?path=/file", &noise(1, size)).await;
    let calls = trace.completed().split_off(before);
    assert_eq!(status, 201, "{response}");
    Some(calls)
}

/// Whether one of `calls` synced `path`. Only the last two components are compared, since strace resolves symbolic
/// links for descriptors but not for arguments.
fn is_synced(calls: &[String], path: &Path) -> bool {
    let base = path.ancestors().nth(2).expect("a path inside the data directory");
    let descriptor = format!("/{}>)", path.strip_prefix(base).expect("its ancestor").display());
    calls.iter().any(|call| call.starts_with('f') && call.contains(&descriptor))
}

#[tokio::test(flavor = "multi_thread")]
async fn a_blob_file_and_its_directory_are_synced_before_the_write_is_acknowledged() {
    let Some(calls) = calls_of_a_write(300_000).await else { return };
    let is_commit =
        |call: &String| call.starts_with("rename") && call.contains("/blobs/") && !call.contains("/probe\"");
    let rename = calls.iter().position(is_commit).unwrap_or_else(|| panic!("no blob file was renamed: {calls:#?}"));
    let paths: Vec<&Path> = calls[rename].split('"').skip(1).step_by(2).map(Path::new).collect();
    let (temporary, directory) = (paths[0], paths[1].parent().expect("a directory"));
    assert!(is_synced(&calls[..rename], temporary), "the blob file was not synced before its rename: {calls:#?}");
    assert!(is_synced(&calls[rename..], directory), "the directory was not synced after the rename: {calls:#?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_pack_is_synced_before_the_write_is_acknowledged() {
    let Some(calls) = calls_of_a_write(4_000).await else { return };
    let is_record = |call: &String| call.starts_with("pwrite64") && call.contains("\"RMpk");
    let write = calls.iter().rposition(is_record).unwrap_or_else(|| panic!("no record was written: {calls:#?}"));
    let segment = Path::new(calls[write].split(['<', '>']).nth(1).expect("the path of the descriptor"));
    assert!(is_synced(&calls[write..], segment), "the pack was not synced after the write: {calls:#?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_name_of_a_new_state_database_is_synced() {
    if !Trace::is_available() {
        return;
    }
    let mut cluster = Cluster::prepare(&Setup::new(1, 1));
    let trace = Trace::with_delay(&mut cluster.nodes[0], "fsync", Duration::from_millis(1));
    cluster.open().await;
    let calls = trace.completed();
    let syncs = |call: &String, folder: &str| call.starts_with('f') && call.contains(&format!("/{folder}>)"));
    let created = calls.iter().position(|call| syncs(call, "state/1")).unwrap_or_else(|| panic!("{calls:#?}"));
    assert!(calls[created..].iter().any(|call| syncs(call, "state")), "its parent was not synced: {calls:#?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_path_of_a_data_folder_that_existed_before_the_first_start_is_synced() {
    if !Trace::is_available() {
        return;
    }
    let mut cluster = Cluster::prepare(&Setup::new(1, 1));
    std::fs::create_dir_all(&cluster.servers[0].data).expect("created, as by an operator");
    let trace = Trace::with_delay(&mut cluster.servers[0], "fsync", Duration::from_millis(1));
    cluster.open().await;
    let calls = trace.completed();
    let identity = calls.iter().position(|call| call.contains("server.json")).unwrap_or_else(|| panic!("{calls:#?}"));
    let data = cluster.servers[0].data.canonicalize().expect("it exists");
    for parent in data.ancestors().skip(1).take(2) {
        let descriptor = format!("<{}>)", parent.display());
        let syncs = |call: &String| call.starts_with("fsync") && call.contains(&descriptor);
        assert!(calls[..identity].iter().any(syncs), "{} was not synced: {calls:#?}", parent.display());
    }
}

//! Stored data and secret files must be private to their owner, regardless of the umask.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::process::Command;

use ringmaster_harness::{Cluster, Setup, files_below, noise, until};
use ringmaster_testkit::skip::skip;

fn mode(path: &Path) -> u32 {
    fs::metadata(path).expect("it is there").permissions().mode() & 0o777
}

fn set_mode(path: &Path, mode: u32) {
    fs::set_permissions(path, Permissions::from_mode(mode)).expect("set");
}

#[tokio::test(flavor = "multi_thread")]
async fn stored_data_is_private_to_its_owner() {
    let mut cluster = Cluster::start(1, 1).await;
    assert_eq!(cluster.put(&cluster.admin, 0, "/write?path=/f", noise(1, 50_000), &[]).await.0, 201);
    // A running server may rename a temporary file between the listing and the check.
    cluster.kill_all();
    for process in cluster.nodes.iter().chain(&cluster.servers) {
        assert_eq!(mode(&process.data), 0o700, "{}", process.data.display());
    }
    // RocksDB creates its files according to the umask, so the folder's mode protects them.
    let stored = files_below(&cluster.servers[0].data);
    for file in stored.iter().filter(|file| file.parent().is_some_and(|dir| !dir.ends_with("packs/index"))) {
        assert_eq!(mode(file) & 0o077, 0, "{}", file.display());
    }
    for name in ["node.json", "LOCK"] {
        let file = cluster.nodes[0].data.join(name);
        assert_eq!(mode(&file) & 0o077, 0, "{}", file.display());
    }

    // A restart tightens permissions left by an earlier release.
    for process in cluster.nodes.iter().chain(&cluster.servers) {
        set_mode(&process.data, 0o755);
    }
    cluster.start_all();
    cluster.wait_ready().await;
    // The ring still lists the file server as up from before the restart, so ask the server itself.
    until("the file server has started", async || cluster.try_metrics(&cluster.servers[0]).await.is_some()).await;
    cluster.wait_for_servers(1).await;
    // The test's own folder is private too, so open it first.
    set_mode(cluster.dir.path(), 0o755);
    for process in cluster.nodes.iter().chain(&cluster.servers) {
        assert_eq!(mode(&process.data), 0o700, "{}", process.data.display());
        let file = files_below(&process.data).into_iter().next().expect("it stores something");
        let mut other = Command::new("setpriv");
        other.args(["--reuid=65534", "--regid=65534", "--clear-groups", "cat"]).arg(&file);
        match other.output() {
            Ok(read) if String::from_utf8_lossy(&read.stderr).contains("setpriv") => {
                skip("another user (root)", &String::from_utf8_lossy(&read.stderr));
            }
            Ok(read) => assert!(!read.status.success() && read.stdout.is_empty(), "{} is read", file.display()),
            Err(error) => skip("another user (setpriv)", &error.to_string()),
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn readable_secret_file_is_rejected_with_a_fix() {
    let cluster = Cluster::prepare(&Setup::new(1, 1));
    let secret = cluster.dir.path().join("cluster.secret");
    for (process, verb) in [(&cluster.nodes[0], "directory"), (&cluster.servers[0], "fileserver")] {
        let text = fs::read_to_string(&process.config).expect("its configuration");
        // Only processes that are configured with the secret.
        if !text.contains("secret_file") {
            continue;
        }
        for open in [0o644, 0o640, 0o604, 0o620] {
            set_mode(&secret, open);
            let mut command = Command::new("timeout");
            command.args(["-s", "KILL", "30", env!("CARGO_BIN_EXE_ringmaster"), verb, "--config"]).arg(&process.config);
            let ended = command.output().expect("it runs");
            let output = String::from_utf8_lossy(&ended.stderr);
            assert!(ended.status.code().is_some_and(|code| code != 0 && code != 137), "{open:o}: {output}");
            assert!(output.contains(&format!("`chmod 600 {}`", secret.display())), "{open:o}: {output}");
            assert!(!process.data.exists(), "nothing is touched before");
        }
    }
    set_mode(&secret, 0o400);
}

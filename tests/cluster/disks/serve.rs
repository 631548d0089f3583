//! `serve --disk`.

use std::fs;
use std::path::Path;
use std::process::Command;

use super::{identity, signal};
use ringmaster_harness::{ServeProcess, until};

const SHARED: &str = "--allow-shared-file-system";

fn command(home: &Path, folder: &str, options: &[&str]) -> Command {
    let mut command = ServeProcess::command(folder);
    command.current_dir(home).args(options);
    command
}

fn start(home: &Path, folder: &str, options: &[&str]) -> ServeProcess {
    ServeProcess::start(&mut command(home, folder, options))
}

async fn wait_for_join(disk: &Path) {
    until("the disk has joined", async || disk.join("server.json").exists() && identity(disk)["server_id"].is_u64())
        .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn disks_are_saved_added_and_reloaded() {
    let (home, ports) = (tempfile::tempdir().unwrap(), ServeProcess::ports());
    let (home, port) = (home.path(), ports[0].number().to_string());
    for (second, message) in [("a", "same folder"), ("b", SHARED), ("a/b", "nested"), (".", "a folder of its own")] {
        let output = command(home, "drive", &["--port", &port, "--disk", "a", "--disk", second]).output().unwrap();
        let stderr = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.code() == Some(2) && stderr.contains(message), "{stderr}");
        assert!(super::is_empty(home));
    }
    let serving = start(home, "drive", &["--port", &port, "--disk", "a", "--disk", "b", SHARED]);
    wait_for_join(&home.join("a")).await;
    wait_for_join(&home.join("b")).await;
    assert!(!home.join("drive/files").exists());
    drop(serving);

    // A second `serve` folder keeps its original data directory and leaves the foreign disk unchanged.
    drop(start(home, "other", &["--port", &port]));
    let credentials = fs::read(home.join("a/credentials.json")).unwrap();
    let serving = start(home, "other", &["--disk", "a", "--disk", "c", SHARED]);
    wait_for_join(&home.join("c")).await;
    until("the foreign disk is named", async || serving.stderr().contains("but this is cluster")).await;
    assert_eq!(fs::read(home.join("a/credentials.json")).unwrap(), credentials);

    let config = home.join("other/fileserver.toml");
    let text = fs::read_to_string(&config).unwrap();
    assert!(text.contains("data_dirs = [\"files\","), "{text}");
    fs::write(&config, text.replace("/a\"", "/d\"")).unwrap();
    signal(serving.pid(), "-HUP");
    wait_for_join(&home.join("d")).await;
}

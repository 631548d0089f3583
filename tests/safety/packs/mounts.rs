//! Startup with a data folder whose disk is not mounted.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use tempfile::TempDir;

use super::fast_setup;
use ringmaster_harness::{Cluster, Port, Process, ServeProcess, until};

/// A folder of `ringmaster serve`.
struct ServeFolder {
    home: TempDir,
    ports: Vec<Port>,
}

impl ServeFolder {
    /// Runs `serve` until its first account exists.
    fn set_up() -> Self {
        let ports = ServeProcess::ports();
        let serve = Self { home: TempDir::new().expect("a temporary directory"), ports };
        serve.expect_start();
        serve
    }

    fn path(&self, name: &str) -> PathBuf {
        self.home.path().join("drive").join(name)
    }

    fn command(&self) -> Command {
        let mut command = ServeProcess::command(self.home.path().join("drive"));
        command.args(["--port", &self.ports[0].number().to_string()]);
        command
    }

    fn expect_start(&self) {
        assert!(ServeProcess::start(&mut self.command()).stdout().contains("Web page"));
    }

    fn expect_refusal(&self, folder: &str) {
        let mut server = ServeProcess::spawn(&mut self.command());
        assert_ne!(server.wait_exit(), Some(0));
        let (output, folder) = (server.stderr(), self.path(folder));
        assert!(
            output.contains(&format!("{} has been used", folder.display())) && output.contains("mount"),
            "{output}"
        );
        assert!(is_empty(&folder), "nothing is created below the mount point");
    }

    fn unmount(&self, folder: &str) {
        fs::rename(self.path(folder), self.home.path().join(folder)).expect("moved");
        fs::create_dir(self.path(folder)).expect("made");
    }

    fn mount(&self, folder: &str) {
        fs::rename(self.home.path().join(folder), self.path(folder)).expect("moved back");
    }
}

fn is_empty(folder: &Path) -> bool {
    fs::read_dir(folder).expect("it exists").next().is_none()
}

#[test]
fn serve_stops_when_a_data_folder_is_not_mounted() {
    let serve = ServeFolder::set_up();
    for is_of_earlier_release in [false, true] {
        for missing in [&["directory"][..], &["files"], &["directory", "files"]] {
            if is_of_earlier_release {
                fs::remove_file(serve.path(".has-markers")).expect("removed");
                fs::remove_file(serve.path("directory.toml.used")).expect("removed");
                fs::remove_file(serve.path("fileserver.toml.used")).expect("removed");
            }
            missing.iter().for_each(|folder| serve.unmount(folder));
            serve.expect_refusal(missing[0]);
            missing.iter().for_each(|folder| serve.mount(folder));
        }
    }
    serve.expect_start();

    // The operator abandons the folder, following the error message.
    serve.unmount("files");
    fs::rename(serve.path("fileserver.toml.used"), serve.home.path().join("marker")).expect("moved");
    serve.expect_start();
    assert!(serve.path("files/server.json").exists());

    // The operator abandons both folders.
    for (folder, marker) in [("directory", "directory.toml.used"), ("files", "fileserver.toml.used")] {
        fs::remove_dir_all(serve.path(folder)).expect("removed");
        fs::create_dir(serve.path(folder)).expect("made");
        fs::rename(serve.path(marker), serve.home.path().join(marker)).expect("moved");
    }
    serve.expect_start();
}

/// Starts a server, expects it to refuse its empty folder, and returns the marker that it names.
async fn expect_refusal(process: &mut Process) -> PathBuf {
    let logged = process.log_text().len();
    process.start();
    assert_eq!(process.wait_exit().await, Some(1));
    let log = process.log_text().split_off(logged);
    assert!(log.contains(&format!("{} has been used before", process.data.display())), "{log}");
    assert!(is_empty(&process.data), "nothing is created below the mount point");
    log.split_whitespace().find(|word| Path::new(word).extension() == Some("used".as_ref())).expect("a marker").into()
}

fn unmount(process: &mut Process, aside: &str) {
    process.kill();
    fs::rename(&process.data, process.data.with_extension(aside)).expect("moved");
    fs::create_dir(&process.data).expect("made");
}

#[tokio::test(flavor = "multi_thread")]
async fn servers_stop_when_their_data_directory_is_not_mounted() {
    let mut cluster = Cluster::set_up(fast_setup(1, 1)).await;
    for process in cluster.nodes.iter_mut().chain(&mut cluster.servers) {
        unmount(process, "unmounted");
        expect_refusal(process).await;
        fs::rename(process.data.with_extension("unmounted"), &process.data).expect("mounted");
        process.start();
    }
    cluster.wait_for_servers(1).await;

    // A replaced disk needs only a new join token.
    unmount(&mut cluster.servers[0], "replaced");
    cluster.renew_token(0);
    cluster.servers[0].start();
    until("it has joined as a new server", async || cluster.get(0, "/ring").await.1["servers"][1]["state"] == "up")
        .await;

    // Without any marker, its used token still stops a file server.
    let server = &mut cluster.servers[0];
    unmount(server, "lost");
    fs::remove_file(expect_refusal(server).await).expect("removed");
    server.start();
    assert_eq!(server.wait_exit().await, Some(1));
    let advice = format!("check that the disk of {} is mounted", server.data.display());
    assert!(server.log_text().contains(&advice), "{}", server.log_tail());

    // An operator's marker counts too. Without both, the node founds a new cluster.
    let node = &mut cluster.nodes[0];
    unmount(node, "lost");
    fs::rename(expect_refusal(node).await, node.config.with_extension("toml.used")).expect("moved");
    fs::remove_file(expect_refusal(node).await).expect("removed");
    node.start();
    cluster.wait_ready().await;
    assert_eq!(cluster.get(0, "/ring").await.0, 401, "the new cluster has no accounts");
}

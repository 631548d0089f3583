//! Starts with a data folder whose disk is not mounted.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Child, Command};

use tempfile::TempDir;

use super::fast;
use ringmaster_harness::{Cluster, Port, Process, this_release, until};

/// A folder of `ringmaster serve`.
struct Serve {
    home: TempDir,
    ports: Vec<Port>,
    child: Option<Child>,
}

impl Serve {
    /// Runs it until its first account exists.
    async fn set_up() -> Self {
        let ports = Port::take_all(&[0, 1, 2, 3, 100, 103]);
        let mut serve = Self { home: TempDir::new().expect("a temporary directory"), ports, child: None };
        serve.expect_start().await;
        serve
    }

    fn path(&self, name: &str) -> PathBuf {
        self.home.path().join("drive").join(name)
    }

    fn output(&self) -> String {
        fs::read_to_string(self.home.path().join("output")).expect("readable")
    }

    fn spawn(&mut self) -> &mut Child {
        let output = File::create(self.home.path().join("output")).expect("writable");
        let mut command = Command::new(this_release());
        command.arg("serve").arg(self.home.path().join("drive")).args(["--port", &self.ports[0].number().to_string()]);
        command.stdout(output.try_clone().expect("a handle")).stderr(output);
        self.child.insert(command.spawn().expect("it starts"))
    }

    async fn expect_start(&mut self) {
        self.spawn();
        until("it has started", async || self.output().contains("Web page")).await;
        self.kill();
    }

    async fn expect_refusal(&mut self, folder: &str) {
        let child = self.spawn();
        until("it stops", async || child.try_wait().expect("its status is known").is_some()).await;
        let (output, folder) = (self.output(), self.path(folder));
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

    fn kill(&mut self) {
        if let Some(mut child) = self.child.take() {
            _ = child.kill();
            _ = child.wait();
        }
    }
}

impl Drop for Serve {
    fn drop(&mut self) {
        self.kill();
    }
}

fn is_empty(folder: &Path) -> bool {
    fs::read_dir(folder).expect("it exists").next().is_none()
}

#[tokio::test(flavor = "multi_thread")]
async fn serve_stops_when_a_data_folder_is_not_mounted() {
    let mut serve = Serve::set_up().await;
    for is_of_earlier_release in [false, true] {
        for missing in [&["directory"][..], &["files"], &["directory", "files"]] {
            if is_of_earlier_release {
                fs::remove_file(serve.path(".has-markers")).expect("removed");
                fs::remove_file(serve.path("directory.toml.used")).expect("removed");
                fs::remove_file(serve.path("fileserver.toml.used")).expect("removed");
            }
            missing.iter().for_each(|folder| serve.unmount(folder));
            serve.expect_refusal(missing[0]).await;
            missing.iter().for_each(|folder| serve.mount(folder));
        }
    }
    serve.expect_start().await;

    // The operator gives the folder up, as the message says.
    serve.unmount("files");
    fs::rename(serve.path("fileserver.toml.used"), serve.home.path().join("marker")).expect("moved");
    serve.expect_start().await;
    assert!(serve.path("files/server.json").exists());

    // And then both folders.
    for (folder, marker) in [("directory", "directory.toml.used"), ("files", "fileserver.toml.used")] {
        fs::remove_dir_all(serve.path(folder)).expect("removed");
        fs::create_dir(serve.path(folder)).expect("made");
        fs::rename(serve.path(marker), serve.home.path().join(marker)).expect("moved");
    }
    serve.expect_start().await;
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
    let mut cluster = Cluster::set_up(fast(1, 1)).await;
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

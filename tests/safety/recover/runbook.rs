//! Runs the commands of `docs/operate/recovery.md` as written.

use std::fs;
use std::path::Path;

use serde_json::{Value, json};

use super::{finish, kill_nodes, run, setup, shell, three_nodes, wait_readable, write};
use ringmaster_harness::{Cluster, PASSWORD, Port, Process, RESERVE, ServeProcess, files_below, until};

const BEFORE: &str = "Before a disaster";
const MAJORITY: &str = "Recover a lost quorum";
const INDEX: &str = "Restore the index";
const ADMIT: &str = "Readmit a file server";
const ADD: &str = "Add directory nodes";
const LEAVE: &str = "Leave safe mode";
const EVERYTHING: &str = "Restore everything";

/// The page's shell blocks, each with its heading.
fn blocks() -> Vec<(String, String)> {
    let page =
        fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join("docs/operate/recovery.md")).expect("the page");
    let (mut blocks, mut heading, mut lines) = (Vec::new(), "", page.lines());
    while let Some(line) = lines.next() {
        if line.starts_with('#') {
            heading = line.trim_start_matches(['#', ' ']);
        } else if line == "```sh" {
            let script: Vec<&str> = lines.by_ref().take_while(|line| *line != "```").collect();
            blocks.push((heading.to_owned(), script.join("\n")));
        }
    }
    blocks
}

fn block(heading: &str, position: usize) -> String {
    blocks().into_iter().filter(|(under, _)| under == heading).nth(position).expect("the page has this block").1
}

#[test]
fn the_page_has_no_commands_besides_those_that_are_run_here() {
    let headings: Vec<String> = blocks().into_iter().map(|(heading, _)| heading).collect();
    assert_eq!(headings, [BEFORE, MAJORITY, MAJORITY, INDEX, ADMIT, ADD, LEAVE, EVERYTHING, EVERYTHING]);
}

fn leave_safe_mode(cluster: &Cluster) {
    let prune = "ringmaster backup backups/later --index-only --prune 1";
    run(cluster, prune).refused("safe mode");
    run(cluster, &block(LEAVE, 0)).succeeded();
    run(cluster, prune).succeeded();
}

/// Starts node 4, which waits to be added by node 1. Returns its peer address.
async fn start_spare(cluster: &mut Cluster) -> String {
    let [http, peer, metrics] = [(); 3].map(|()| Port::take());
    let config = format!(
        "[node]\nid = 4\ndata_dir = \"directory-4\"\nlisten = \"{}\"\npeer_listen = \"{}\"\n\
         [storage]\nreserve = \"{RESERVE}\"\n[metrics]\nlisten = \"{}\"\n\
         [cluster]\nname = \"test\"\njoin = true\nsecret_file = \"cluster.secret\"\n\
         [[cluster.members]]\nid = 1\nurl = \"{}\"\npeer = \"{}\"\n",
        http.address(),
        peer.address(),
        metrics.address(),
        cluster.url(0),
        cluster.member_url(0),
    );
    let (name, url, peer_url) = ("directory-4".to_owned(), http.url(), peer.member_url());
    let ports = vec![http, peer, metrics];
    cluster.nodes.push(Process::new(cluster.dir.path(), "directory", name, url, &config, ports, Vec::new()));
    cluster.nodes[3].start();
    until("the new node listens", async || cluster.get(3, "/healthz").await.0 != 0).await;
    peer_url
}

#[tokio::test(flavor = "multi_thread")]
async fn a_majority_of_the_directory_nodes_is_lost() {
    let mut cluster = three_nodes().await;
    run(&cluster, &block(BEFORE, 0)).succeeded();
    let last_id = write(&cluster, 0, "/last").await;
    wait_readable(&cluster, 0, "/last").await;
    cluster.nodes[1..].iter_mut().for_each(Process::kill);
    until("the error names the way back", async || {
        let (status, problem) = cluster.get(0, "/stat?path=/file").await;
        status == 503 && problem["detail"].as_str().is_some_and(|detail| detail.contains("cluster recover"))
    })
    .await;
    kill_nodes(&mut cluster);
    run(&cluster, &block(MAJORITY, 0)).succeeded();
    run(&cluster, &block(MAJORITY, 1)).succeeded();
    run(&cluster, "ringmaster verify directory-1").succeeded();
    cluster.nodes[0].start();
    for path in ["/file", "/last"] {
        wait_readable(&cluster, 0, path).await;
    }
    assert!(write(&cluster, 0, "/new").await > last_id + (1 << 31), "ids skip ahead");

    let peer = start_spare(&mut cluster).await;
    finish(shell(&cluster, &block(ADD, 0)).env("URL", cluster.url(3)).env("PEER", peer)).succeeded();
    run(&cluster, "ringmaster cluster transfer 4").succeeded();
    write(&cluster, 3, "/newer").await;
    wait_readable(&cluster, 3, "/file").await;
    leave_safe_mode(&cluster);
    // Backup folders of the old generation accept backups of the new one.
    run(&cluster, "ringmaster backup backups/full && ringmaster verify backups/full").succeeded();
}

#[tokio::test(flavor = "multi_thread")]
async fn the_whole_index_is_lost() {
    let mut cluster = Cluster::prepare(&setup(1, 2).without_packs());
    cluster.nodes[0].start();
    cluster.servers[0].start();
    cluster.wait_ready().await;
    cluster.admin = cluster.user("admin").await;
    cluster.wait_for_servers(1).await;
    let copies = |cluster: &Cluster, at: usize| files_below(&cluster.servers[at].data.join("blobs")).len();
    for path in ["/file", "/gone"] {
        write(&cluster, 0, path).await;
    }
    run(&cluster, &block(BEFORE, 0)).succeeded();
    // After the backup, a file is erased, a file server joins and another file is written.
    run(&cluster, "ringmaster rm --permanently /gone").succeeded();
    until("the bytes are erased", async || copies(&cluster, 0) == 1).await;
    cluster.servers[1].start();
    cluster.wait_for_servers(2).await;
    write(&cluster, 0, "/unnamed").await;
    until("both servers hold both files", async || (copies(&cluster, 0), copies(&cluster, 1)) == (2, 2)).await;
    kill_nodes(&mut cluster);

    let report = run(&cluster, &block(INDEX, 0)).succeeded();
    assert!(report.contains("files without a copy: 1\n  admin:/gone "), "{report}");
    assert!(report.contains("unreferenced copies: 1 (8 bytes)"), "{report}");
    cluster.nodes[0].start();
    wait_readable(&cluster, 0, "/file").await;
    let again = run(&cluster, "ringmaster restore backups/index --index-only --config directory-1.toml").succeeded();
    assert!(again.contains("Already restored") && again.contains("admin:/gone"), "{again}");

    // The server's original token, which the restored index has never seen, does not readmit it.
    let uuid = cluster.servers[1].identity()["uuid"].as_str().expect("text").to_owned();
    cluster.servers[1].kill();
    cluster.servers[1].start();
    assert_eq!(cluster.servers[1].wait_exit().await, Some(1));
    assert!(cluster.servers[1].log_tail().contains(&format!("join-token --replace {uuid}")));
    finish(shell(&cluster, &block(ADMIT, 0)).env("UUID", &uuid)).succeeded();
    run(&cluster, "mv readmit.token fileserver-2.token").succeeded();
    cluster.servers[1].start();
    cluster.wait_for_servers(2).await;
    assert_eq!((copies(&cluster, 0), copies(&cluster, 1)), (2, 2), "nothing was deleted");
    leave_safe_mode(&cluster);
}

#[tokio::test(flavor = "multi_thread")]
async fn everything_is_lost() {
    let mut old = Cluster::set_up(setup(1, 1)).await;
    write(&old, 0, "/file").await;
    run(&old, &block(BEFORE, 0)).succeeded();
    old.kill_all();

    let mut new = Cluster::prepare(&setup(1, 1));
    fs::rename(old.dir.path().join("backups"), new.dir.path().join("backups")).expect("the backups are moved");
    new.start_all();
    new.wait_ready().await;
    until("the file server is admitted", async || new.servers[0].log_text().contains("registered with the cluster"))
        .await;
    let listed = run(&new, &block(EVERYTHING, 0)).succeeded();
    assert!(listed.contains(": taken 20"), "{listed}");
    new.admin = new.log_in("admin").await;
    wait_readable(&new, 0, "/file").await;
    new.kill_all();

    // The port is the only addition to the page's command. The second start finds the restore done.
    let ports = ServeProcess::ports();
    let command = format!("exec {} --port {}", block(EVERYTHING, 1), ports[0].number());
    for _ in 0..2 {
        let mut starting = shell(&new, &command);
        let server = ServeProcess::start(starting.env("RINGMASTER__STORAGE__RESERVE", RESERVE));
        let message = server.stdout();
        let welcome = message.lines().find(|line| line.starts_with("Web page")).expect("the start message has the URL");
        assert!(welcome.contains(&ports[0].url()), "{welcome}");
        until("the restored file is read with the old password", async || {
            let login = json!({"username": "admin", "password": PASSWORD});
            let login =
                new.http.post(format!("{}/login", ports[0].url())).json(&login).send().await.expect("a response");
            let login: Value = login.json().await.expect("JSON");
            let read = new.http.get(format!("{}/read?path=/file", ports[0].url()));
            let read = read.bearer_auth(login["token"].as_str().unwrap_or_default()).send().await.expect("a response");
            read.text().await.is_ok_and(|text| text == "/file")
        })
        .await;
    }
    run(&new, "cp -r backups/full other && ringmaster serve drive --restore other").refused("is in use");
}

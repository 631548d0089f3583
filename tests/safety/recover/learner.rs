//! Two machines with `serve` lose the first one, which is the only voter, or a part of its index.

use std::path::Path;
use std::process::{Command, Output};

use rocksdb::{DB, IteratorMode, Options};
use serde_json::Value;

use ringmaster_harness::{RESERVE, ServeProcess, this_release, until};

fn command(home: &Path, arguments: &str) -> Command {
    let mut command = Command::new(this_release());
    command.args(arguments.split(' ')).current_dir(home).env("HOME", home).env_remove("XDG_CONFIG_HOME");
    command.env("RINGMASTER__STORAGE__RESERVE", RESERVE);
    command.env("RINGMASTER__RAFT__SNAPSHOT_AFTER", "20").env("RINGMASTER__RAFT__KEEP_LOG", "0");
    command
}

/// Starts `serve` and waits for its start message.
fn serve(home: &Path, arguments: &str) -> (ServeProcess, Value) {
    let server = ServeProcess::start(&mut command(home, &format!("--json serve {arguments}")));
    let welcome = server.welcome();
    (server, welcome)
}

#[tokio::test(flavor = "multi_thread")]
async fn the_second_of_two_machines_is_recovered_with_the_files() {
    recover_the_second(None).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_second_machine_refuses_a_snapshot_that_has_lost_a_row() {
    recover_the_second(Some(|db| {
        let contents = db.cf_handle("contents").expect("the table exists");
        let (key, _) = db.iterator_cf(contents, IteratorMode::Start).next().expect("a file").expect("it is read");
        db.delete_cf(contents, key).expect("it is deleted");
    }))
    .await;
}

/// With `damage`, the first machine's index is changed, and the second machine falls so far behind that it needs a
/// snapshot.
async fn recover_the_second(damage: Option<fn(&DB)>) {
    let folder = tempfile::tempdir().expect("a temporary folder");
    let (home, ports) = (folder.path(), [(); 2].map(|()| ServeProcess::ports()));
    let (first_port, second_port) = (ports[0][0].number(), ports[1][0].number());
    let (first, founded) = serve(home, &format!("first --port {first_port}"));
    let join = format!("--join 127.0.0.1:{first_port} --secret-file first/cluster.secret");
    let (second, joined) = serve(home, &format!("second --at 127.0.0.2 --port {second_port} {join}"));
    let run = |arguments: &str| -> Output {
        let mut command = command(home, arguments);
        command.env("RINGMASTER_URL", joined["url"].as_str().expect("a URL"));
        command.env("RINGMASTER_PASSWORD", founded["password"].as_str().expect("a password"));
        command.output().expect("it runs")
    };
    let succeed = |arguments: &str| {
        let output = run(arguments);
        assert!(output.status.success(), "{arguments}: {}", String::from_utf8_lossy(&output.stderr));
        String::from_utf8(output.stdout).expect("text")
    };
    std::fs::write(home.join("file"), "content").expect("it is written");
    succeed("login admin");
    succeed("put file /file");
    until("the file has two copies", async || run("status").stdout.starts_with(b"Healthy: every file has 2 copies"))
        .await;
    // The read waits until the learner has applied the write.
    assert_eq!(succeed("cat /file"), "content");

    drop((first, second));
    if let Some(damage) = damage {
        let (state, options) = (home.join("first/directory/state/1"), Options::default());
        damage(&DB::open_cf(&options, &state, DB::list_cf(&options, &state).expect("a state")).expect("it opens"));
        let _first = serve(home, "first");
        let at_first = |arguments: &str| run(&format!("--url {} {arguments}", founded["url"].as_str().expect("a URL")));
        assert!(at_first("login admin").status.success());
        (0..50).for_each(|folder| assert!(at_first(&format!("mkdir /{folder}")).status.success()));
        // Two rounds of maintenance, in which the log is purged.
        tokio::time::sleep(std::time::Duration::from_millis(2_500)).await;
        let _second = ServeProcess::spawn(&mut command(home, "serve second"));
        let is_refused =
            async || String::from_utf8_lossy(&at_first("safe-mode status").stdout).contains("keeps its older");
        until("the snapshot is refused", is_refused).await;
    }
    succeed("cluster recover second --yes");
    let _second = serve(home, "second");
    until("the file is readable", async || run("cat /file").stdout == b"content").await;
    until("a new file is stored", async || run("put file /another").status.success()).await;
}

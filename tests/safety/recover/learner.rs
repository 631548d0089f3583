//! Two machines with `serve` lose the first one, which is the only voter.

use std::io::{BufRead as _, BufReader};
use std::path::Path;
use std::process::{Child, Command, Output, Stdio};

use serde_json::Value;

use ringmaster_harness::{Port, RESERVE, this_release, until};

struct Serve(Child);

impl Drop for Serve {
    fn drop(&mut self) {
        let _ = self.0.kill().and_then(|()| self.0.wait());
    }
}

fn command(home: &Path, arguments: &str) -> Command {
    let mut command = Command::new(this_release());
    command.args(arguments.split(' ')).current_dir(home).env("HOME", home).env_remove("XDG_CONFIG_HOME");
    command.env("RINGMASTER__STORAGE__RESERVE", RESERVE);
    command
}

/// Starts `serve` and waits for its start message.
fn serve(home: &Path, arguments: &str) -> (Serve, Value) {
    let mut starting = command(home, &format!("--json serve {arguments}"));
    let mut serve = Serve(starting.stdout(Stdio::piped()).spawn().expect("it starts"));
    let mut line = String::new();
    BufReader::new(serve.0.stdout.as_mut().expect("it is piped")).read_line(&mut line).expect("a line");
    (serve, serde_json::from_str(&line).expect("the start message is JSON"))
}

#[tokio::test(flavor = "multi_thread")]
async fn the_second_of_two_machines_is_recovered_with_the_files() {
    let folder = tempfile::tempdir().expect("a temporary folder");
    let (home, ports) = (folder.path(), [(); 2].map(|()| Port::take_all(&[0, 1, 2, 3, 100, 103])));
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
    succeed("cluster recover second --yes");
    let _second = serve(home, "second");
    until("the file is readable", async || run("cat /file").stdout == b"content").await;
    until("a new file is stored", async || run("put file /another").status.success()).await;
}

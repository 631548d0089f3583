//! The runtime settings in the `Dockerfile`.

use std::process::{Command, Stdio};

use super::{path, read_repo_file};
use ringmaster_harness::{ServeProcess, until};

/// Parses the JSON array on the first line that begins with `start`.
fn command(dockerfile: &str, start: &str) -> Vec<String> {
    let line = dockerfile.lines().find_map(|line| line.strip_prefix(start)).expect("the Dockerfile has it");
    serde_json::from_str(line).unwrap_or_else(|error| panic!("{line}: {error}"))
}

/// Without CA certificates, no HTTPS identity provider is trusted.
#[test]
fn the_image_and_the_package_bring_ca_certificates() {
    let dockerfile = read_repo_file("Dockerfile");
    let last_stage = dockerfile.rsplit("\nFROM ").next().expect("a stage");
    assert!(last_stage.lines().any(|line| line.contains("apt-get install") && line.contains(" ca-certificates")));
    let manifest = read_repo_file("Cargo.toml");
    assert!(manifest.lines().any(|line| line.starts_with("depends = ") && line.contains(" ca-certificates")));
}

#[tokio::test(flavor = "multi_thread")]
async fn default_command_serves_remote_clients_and_passes_the_health_check() {
    let dockerfile = read_repo_file("Dockerfile");
    let rust =
        read_repo_file("Cargo.toml").lines().find_map(|line| line.strip_prefix("rust-version = ").map(str::to_owned));
    assert!(dockerfile.contains(&format!("FROM rust:{}-", rust.expect("a version").trim_matches('"'))));

    let (ports, home) = (ServeProcess::ports(), tempfile::tempdir().expect("a folder"));
    let first = ports[0].number();
    let here = |word: &String| {
        let moved = [0, 1, 100].iter().fold(word.clone(), |word, above| {
            // Ports occur in addresses and in bash's `/dev/tcp` paths.
            let (there, here) = (7400 + above, first + above);
            word.replace(&format!(":{there}"), &format!(":{here}")).replace(&format!("/{there} "), &format!("/{here} "))
        });
        moved.replace("/var/lib/ringmaster", &home.path().display().to_string())
    };
    let healthy = || {
        let words: Vec<String> = command(&dockerfile, "    CMD ").iter().map(here).collect();
        Command::new(&words[0]).args(&words[1..]).stderr(Stdio::null()).status().expect("it starts").success()
    };
    assert!(!healthy(), "nothing runs yet");

    let words: Vec<String> = command(&dockerfile, "CMD ").iter().map(here).collect();
    let mut drive = Command::new(&words[0]);
    drive.args(&words[1..]).args(["--port", &first.to_string()]).env("PATH", path());
    let _server = ServeProcess::start(&mut drive);
    until("the container is healthy", async || healthy()).await;
    let http = ringmaster::trust::http().build().expect("a client");
    // An address other than 127.0.0.1 stands in for remote access.
    let url = format!("http://127.0.0.2:{first}/readyz");
    until("the drive serves", async || {
        http.get(&url).send().await.is_ok_and(|response| response.status().is_success())
    })
    .await;
}

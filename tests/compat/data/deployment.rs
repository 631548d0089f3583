//! An unpacked fixture, moved to free ports and run with the current binary.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Child, Stdio};

use ringmaster_harness::{Port, files_below, until};
use tempfile::TempDir;

use super::manifest::{Fixture, FixtureServer};
use crate::release::{Release, read, ringmaster};

/// Keeps a busy machine from causing an election, which would leave the outcome of a replayed write unknown.
const SLOW_ELECTIONS: [(&str, &str); 2] =
    [("RINGMASTER__RAFT__ELECTION_MIN", "1500ms"), ("RINGMASTER__RAFT__ELECTION_MAX", "3s")];

pub(super) struct Deployment {
    folder: TempDir,
    /// The replacement for each port in the fixture.
    ports: BTreeMap<u16, Port>,
    servers: Vec<FixtureServer>,
    running: Vec<Child>,
}

impl Deployment {
    pub(super) fn unpack(release: &Release, name: &str, fixture: &Fixture) -> Self {
        // The offsets between ports are preserved, because a default metrics port is derived from another port.
        let offsets: Vec<u16> = fixture.ports.iter().map(|port| port - fixture.ports[0]).collect();
        let ports = fixture.ports.iter().copied().zip(Port::take_all(&offsets)).collect();
        let deployment =
            Self { folder: release.unpack(name), ports, servers: fixture.servers.clone(), running: Vec::new() };
        deployment.rewrite_ports(deployment.folder());
        deployment
    }

    /// Changes the addresses in configuration files and CLI logins, as an operator would when moving a cluster.
    pub(super) fn rewrite_ports(&self, folder: &Path) {
        let has_addresses = |file: &PathBuf| {
            file.extension().is_some_and(|extension| extension == "toml")
                || file.ends_with("ringmaster/credentials.json")
        };
        for file in files_below(folder).into_iter().filter(has_addresses) {
            let replace =
                |text: String, (old, new): (_, &Port)| text.replace(&format!("127.0.0.1:{old}"), &new.address());
            fs::write(&file, self.ports.iter().fold(read(&file), replace)).expect("the file is writable");
        }
    }

    pub(super) fn folder(&self) -> &Path {
        self.folder.path()
    }

    pub(super) fn url(&self, name: &str) -> String {
        let server = self.servers.iter().find(|server| server.name == name).expect("the manifest lists the server");
        self.ports[&server.port].url()
    }

    /// The subcommand and the metrics URL of each server.
    pub(super) fn metrics_urls(&self) -> Vec<(&str, String)> {
        let url = |server: &FixtureServer| format!("{}/metrics", self.ports[&server.metrics_port].url());
        self.servers.iter().map(|server| (server.arguments[0].as_str(), url(server))).collect()
    }

    /// Starts the servers whose names are selected.
    pub(super) fn start(&mut self, selected: impl Fn(&str) -> bool) {
        for server in self.servers.iter().filter(|server| selected(&server.name)) {
            let log = File::create(self.log(server)).expect("a log file");
            let mut command = ringmaster(self.folder.path());
            command.args(&server.arguments).stdin(Stdio::null()).stdout(log.try_clone().expect("a handle")).stderr(log);
            if server.arguments[0] == "directory" {
                command.envs(SLOW_ELECTIONS);
            }
            self.running.push(command.spawn().expect("the binary starts"));
        }
    }

    pub(super) async fn wait_ready(&mut self, name: &str) {
        let http = ringmaster::trust::http().build().expect("an HTTP client");
        let url = format!("{}/readyz", self.url(name));
        until(&format!("{name} is ready"), async || {
            for child in &mut self.running {
                assert_eq!(child.try_wait().expect("a process status"), None, "a server refused to open the fixture");
            }
            http.get(&url).send().await.is_ok_and(|response| response.status().is_success())
        })
        .await;
    }

    pub(super) fn kill(&mut self) {
        for child in &mut self.running {
            let _ = child.kill();
        }
        for mut child in self.running.drain(..) {
            let _ = child.wait();
        }
    }

    fn log(&self, server: &FixtureServer) -> PathBuf {
        self.folder().join(format!("{}.out", server.name))
    }
}

impl Drop for Deployment {
    fn drop(&mut self) {
        self.kill();
        if std::thread::panicking() {
            for server in &self.servers {
                let log = fs::read_to_string(self.log(server)).unwrap_or_default();
                let lines: Vec<&str> = log.lines().collect();
                eprintln!("--- {}\n{}", server.name, lines[lines.len().saturating_sub(25)..].join("\n"));
            }
        }
    }
}

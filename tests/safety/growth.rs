//! A `serve` cluster grows from one machine to three, and each newcomer is killed on the way.

use std::path::PathBuf;
use std::process::Command;

use reqwest::{Method, StatusCode};
use serde_json::{Value, json};

use ringmaster_harness::{Port, ServeProcess, noise, until};

const FILES: u64 = 30;

/// A `serve` process with its own loopback address, so that it counts as a separate machine.
struct Machine {
    folder: PathBuf,
    options: Vec<String>,
    url: String,
    process: Option<ServeProcess>,
    _ports: Vec<Port>,
}

impl Machine {
    fn command(&self) -> Command {
        let mut command = ServeProcess::command(&self.folder);
        command.arg("--json").args(&self.options);
        command
    }

    fn spawn(&mut self) {
        self.process = Some(ServeProcess::spawn(&mut self.command()));
    }

    /// Starts the process and returns its startup message, which follows the join.
    fn start(&mut self) -> Value {
        let process = ServeProcess::start(&mut self.command());
        self.process.insert(process).welcome()
    }

    fn kill(&mut self) {
        self.process = None;
    }
}

struct ServeCluster {
    machines: Vec<Machine>,
    http: reqwest::Client,
    token: String,
    _home: tempfile::TempDir,
}

impl ServeCluster {
    /// Starts the first machine, writes the files, and prepares two more machines.
    async fn bootstrap() -> Self {
        let home = tempfile::tempdir().unwrap();
        let machine = |number: u8| {
            let ports = ServeProcess::ports();
            let (address, port) = (format!("127.0.0.{number}"), ports[0].number().to_string());
            let url = format!("http://{address}:{port}");
            let options = vec!["--at".to_owned(), address, "--port".to_owned(), port];
            Machine { folder: home.path().join(number.to_string()), options, url, process: None, _ports: ports }
        };
        let mut machines: Vec<_> = (1..=3).map(machine).collect();
        let welcome = machines[0].start();
        let secret = machines[0].folder.join("cluster.secret").display().to_string();
        for machine in &mut machines[1..] {
            machine
                .options
                .extend(["--join", welcome["join"].as_str().unwrap(), "--secret-file", &secret].map(str::to_owned));
        }
        let http = ringmaster::trust::http().build().unwrap();
        let mut drive = Self { machines, http, token: String::new(), _home: home };
        let login = json!({"username": welcome["username"], "password": welcome["password"]});
        drive.token = drive.call(0, Method::POST, "/login", login).await["token"].as_str().unwrap().to_owned();
        for seed in 0..FILES {
            drive.write(0, seed).await;
        }
        drive
    }

    fn request(&self, at: usize, method: Method, path: &str) -> reqwest::RequestBuilder {
        self.http.request(method, format!("{}{path}", self.machines[at].url)).bearer_auth(&self.token)
    }

    async fn call(&self, at: usize, method: Method, path: &str, body: Value) -> Value {
        let request = self.request(at, method, path);
        let request = if body.is_null() { request } else { request.json(&body) };
        request.send().await.unwrap().json().await.unwrap_or_default()
    }

    async fn get(&self, at: usize, path: &str) -> Value {
        self.call(at, Method::GET, path, Value::Null).await
    }

    async fn write(&self, at: usize, seed: u64) {
        until("a file is stored", async || {
            let sent =
                self.request(at, Method::PUT, &format!("/write?path=/{seed}&replace=true")).body(noise(seed, 100_000));
            sent.send().await.unwrap().status().is_success()
        })
        .await;
    }

    async fn read_all(&self, at: usize) {
        for seed in 0..FILES {
            until("a file is read", async || {
                let read = self.request(at, Method::GET, &format!("/read?path=/{seed}")).send().await.unwrap();
                read.status() == StatusCode::OK && read.bytes().await.unwrap() == noise(seed, 100_000)
            })
            .await;
        }
    }

    /// Waits until the cluster is healthy and tolerates the failure of `nodes` directory nodes and `machines` file
    /// server machines.
    async fn wait_tolerates(&self, nodes: u32, machines: u32) {
        until("the cluster is healthy", async || {
            let health = self.get(0, "/health").await;
            health["level"] == "healthy"
                && health["tolerated_node_failures"] == nodes
                && health["tolerated_machine_failures"] == machines
        })
        .await;
    }

    async fn learners(&self) -> usize {
        self.get(0, "/cluster").await["nodes"]
            .as_array()
            .unwrap()
            .iter()
            .filter(|node| node["role"] == "learner")
            .count()
    }

    /// Kills the newcomer once its folder exists, once the directory lists it, once the ring has it, and once it has
    /// joined.
    async fn join_with_interruptions(&mut self, newcomer: usize) {
        self.machines[newcomer].spawn();
        until("the folder is set up", async || self.machines[newcomer].folder.join("directory.toml").exists()).await;
        self.machines[newcomer].kill();
        self.read_all(0).await;

        self.machines[newcomer].spawn();
        until("the directory lists it", async || {
            self.get(0, "/cluster").await["nodes"].as_array().is_some_and(|all| all.len() > newcomer)
        })
        .await;
        self.machines[newcomer].kill();
        self.read_all(0).await;

        self.machines[newcomer].spawn();
        until("the ring has it", async || {
            self.get(0, "/ring").await["servers"].as_array().is_some_and(|all| all.len() > newcomer)
        })
        .await;
        self.machines[newcomer].kill();
        self.read_all(0).await;

        self.machines[newcomer].start();
        self.machines[newcomer].kill();
        self.read_all(0).await;
        self.write(0, FILES).await;
        self.machines[newcomer].start();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn files_stay_readable_and_the_status_is_true_at_every_step() {
    let mut drive = ServeCluster::bootstrap().await;
    drive.wait_tolerates(0, 0).await;

    drive.join_with_interruptions(1).await;
    drive.wait_tolerates(0, 1).await;
    assert_eq!(drive.learners().await, 1);
    for seed in 0..=FILES {
        assert_eq!(drive.get(1, &format!("/stat?path=/{seed}")).await["replicas"].as_array().unwrap().len(), 2);
    }

    drive.join_with_interruptions(2).await;
    drive.wait_tolerates(1, 1).await;
    let policy = drive.get(0, "/admin/policy").await;
    assert_eq!((drive.learners().await, &policy["copies"], &policy["min_copies"]), (0, &json!(2), &json!(2)));
    drive.machines[0].kill();
    drive.read_all(2).await;
    drive.write(1, FILES).await;

    drive.machines[1].kill();
    until("the survivor says that its view is stale", async || drive.get(2, "/health").await["stale"] == true).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn explicit_copies_setting_is_kept_and_a_learner_replaces_the_only_voter() {
    let mut drive = ServeCluster::bootstrap().await;
    drive.call(0, Method::POST, "/admin/policy", json!({"copies": 1})).await;
    drive.machines[1].start();
    until("the status names the command", async || {
        drive.get(0, "/health").await["actions"].to_string().contains("copies=2")
    })
    .await;
    assert_eq!(drive.get(0, "/admin/policy").await["copies"], 1);

    let moved = drive.call(0, Method::POST, "/admin/transfer", json!({"node_id": 2})).await;
    assert_eq!(moved["done"], true, "{moved}");
    until("the second node leads", async || drive.get(1, "/cluster").await["leader_id"] == 2).await;
}

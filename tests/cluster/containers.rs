//! Tests the image, `cluster/compose` and `cluster/kubernetes` without containers. Their commands, files and variables
//! are used for local processes, with remapped ports and folders.

mod compose;
mod image;
mod kubernetes;

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};

use serde_json::Value;

use ringmaster_harness::{Cluster, Port, Process, Setup};
use ringmaster_testkit::skip::skip;

/// A container's ports, in the order that the harness expects.
const DIRECTORY_PORTS: [u16; 4] = [7400, 7402, 7401, 7500];
const FILE_SERVER_PORTS: [u16; 2] = [7403, 7500];

/// A container as its manifest describes it.
struct ContainerSpec {
    name: String,
    verb: &'static str,
    configuration: String,
    environment: Vec<(String, String)>,
    /// The addresses by which others reach the container, each with its container port.
    addresses: Vec<(String, u16)>,
    folders: FolderMap,
}

/// Maps a container's folders to local folders.
#[derive(Clone, Default)]
struct FolderMap(Vec<(String, PathBuf)>);

impl FolderMap {
    fn add(&mut self, in_container: &str, on_host: PathBuf) {
        fs::create_dir_all(&on_host).expect("made");
        self.0.push((in_container.to_owned(), on_host));
    }

    fn translate(&self, text: &str) -> String {
        self.0.iter().fold(text.to_owned(), |text, (in_container, on_host)| {
            text.replace(in_container, &on_host.display().to_string())
        })
    }

    /// Runs an init command with its paths translated.
    #[track_caller]
    fn run(&self, command: &Value) {
        let words: Vec<String> = strings(command).iter().map(|word| self.translate(word)).collect();
        assert_success(&Command::new(&words[0]).args(&words[1..]).env("PATH", path()).output().expect("it starts"));
    }
}

/// `PATH`, with this build's binary first.
fn path() -> String {
    let own = Path::new(env!("CARGO_BIN_EXE_ringmaster")).parent().expect("a folder").display();
    format!("{own}:{}", std::env::var("PATH").unwrap_or_default())
}

#[track_caller]
fn assert_success(output: &Output) {
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
}

fn read_repo_file(name: &str) -> String {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join(name);
    fs::read_to_string(&path).unwrap_or_else(|error| panic!("{}: {error}", path.display()))
}

/// Parses the documents of a YAML file. Skips the test and returns `None` if no parser is installed.
fn yaml(name: &str) -> Option<Vec<Value>> {
    let read =
        "import json, sys, yaml; print(json.dumps(list(yaml.safe_load_all(open(sys.argv[1], encoding='utf-8')))))";
    let file = Path::new(env!("CARGO_MANIFEST_DIR")).join(name);
    let output = Command::new("/usr/bin/python3").args(["-c", read]).arg(file).output();
    match output {
        Ok(output) if output.status.success() => Some(serde_json::from_slice(&output.stdout).expect("JSON")),
        Ok(output) if !String::from_utf8_lossy(&output.stderr).contains("ModuleNotFoundError") => {
            panic!("{name}: {}", String::from_utf8_lossy(&output.stderr))
        }
        _ => {
            skip("a reader of YAML", "python3-yaml is not installed");
            None
        }
    }
}

#[track_caller]
fn strings(list: &Value) -> Vec<&str> {
    let list = list.as_array().unwrap_or_else(|| panic!("{list} is no list"));
    list.iter().map(|word| word.as_str().expect("text")).collect()
}

/// Asserts that the described cluster starts, stores a file and returns it.
async fn assert_cluster_works(mut cluster: Cluster, secret: &Path, containers: Vec<ContainerSpec>) {
    cluster.secret = fs::read_to_string(secret).expect("the cluster secret was made").trim().to_owned();
    let servers = containers.iter().filter(|container| container.verb == "fileserver").count();
    for process in processes(cluster.dir.path(), containers) {
        if process.serves_users() { &mut cluster.nodes } else { &mut cluster.servers }.push(process);
    }
    cluster.start_all();
    cluster.wait_ready().await;
    cluster.admin = cluster.user("admin").await;
    cluster.wait_for_servers(servers).await;
    let (status, body) = cluster.put_with_retry(&cluster.admin, 1, "/write?path=/note", b"hello").await;
    assert_eq!(status, 201, "{body}");
    assert_eq!(cluster.read(&cluster.admin, 2, "/note").await, Ok(b"hello".to_vec()));
}

fn processes(dir: &Path, containers: Vec<ContainerSpec>) -> Vec<Process> {
    let ports: Vec<Vec<(u16, Port)>> = containers
        .iter()
        .map(|container| {
            let ports: &[u16] = if container.verb == "directory" { &DIRECTORY_PORTS } else { &FILE_SERVER_PORTS };
            ports.iter().map(|in_container| (*in_container, Port::take())).collect()
        })
        .collect();
    let on_host = |ports: &[(u16, Port)], wanted: u16| {
        ports.iter().find(|(in_container, _)| *in_container == wanted).expect("one of its ports").1.address()
    };
    let addresses: Vec<(String, String)> = containers
        .iter()
        .zip(&ports)
        .flat_map(|(container, ports)| {
            container.addresses.iter().map(move |(name, port)| (name.clone(), on_host(ports, *port)))
        })
        .collect();
    let mut prepared = Vec::new();
    for (container, ports) in containers.into_iter().zip(ports) {
        let translate = |text: &str| {
            let text = addresses
                .iter()
                .fold(text.to_owned(), |text, (in_container, on_host)| text.replace(in_container, on_host));
            let text = ports.iter().fold(text, |text, (in_container, on_host)| {
                text.replace(&format!("0.0.0.0:{in_container}"), &on_host.address())
                    .replace(&format!("127.0.0.1:{in_container}"), &on_host.address())
            });
            container.folders.translate(&text)
        };
        let mut environment: Vec<(&'static str, String)> =
            container.environment.iter().map(|(key, value)| (&*key.clone().leak(), translate(value))).collect();
        // The default, 100 above the main port, may be in use on this machine.
        environment.push(("RINGMASTER__METRICS__LISTEN", on_host(&ports, 7500)));
        let mut scheme = "https";
        if container.verb == "directory" {
            environment.push(("RINGMASTER__STORAGE__RESERVE", "1MiB".to_owned()));
            scheme = "http";
        }
        let url = format!("{scheme}://{}", ports[0].1.address());
        let configuration = translate(&container.configuration);
        let ports = ports.into_iter().map(|(_, port)| port).collect();
        prepared.push(Process::new(dir, container.verb, container.name, url, &configuration, ports, environment));
    }
    prepared
}

/// A cluster with a temporary folder and no processes.
fn empty_cluster() -> Cluster {
    Cluster::prepare(&Setup::new(0, 0))
}

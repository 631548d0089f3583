//! `ringmaster serve`: one process, one folder, no configuration.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::process::Command;

use reqwest::StatusCode;
use serde_json::{Value, json};

use ringmaster_harness::namespaces::{NamespaceNetwork, NetworkLocation};
use ringmaster_harness::{ServeProcess, until};

fn start(folder: &Path, options: &[&str]) -> (ServeProcess, Value) {
    spawn(ServeProcess::command(folder).arg("--json").args(options))
}

/// The running server and its start message.
fn spawn(command: &mut Command) -> (ServeProcess, Value) {
    let server = ServeProcess::start(command);
    let welcome = server.welcome();
    (server, welcome)
}

fn run_to_exit(folder: &Path, options: &[&str]) -> (Option<i32>, String) {
    let mut server = ServeProcess::spawn(ServeProcess::command(folder).arg("--json").args(options));
    (server.wait_exit(), server.stderr())
}

#[tokio::test(flavor = "multi_thread")]
async fn serve_needs_only_a_folder() {
    let ports = ServeProcess::ports();
    let port = ports[0].number().to_string();
    let home = tempfile::tempdir().expect("a folder");
    let folder = home.path().join("my files/drive");

    let (process, startup) = start(&folder, &["--port", &port]);
    let url = startup["url"].as_str().expect("a url").to_owned();
    assert_eq!(url, format!("http://127.0.0.1:{port}"));
    assert_eq!(fs::metadata(&folder).expect("made").permissions().mode() & 0o777, 0o700);
    let http = ringmaster::trust::http().build().expect("a client");
    let login = json!({"username": startup["username"], "password": startup["password"]});
    let known: Value =
        http.post(format!("{url}/login")).json(&login).send().await.expect("an answer").json().await.expect("JSON");
    let token = known["token"].as_str().expect("the password is right");
    // The file server may need a moment to register.
    until("a file is stored", async || {
        let sent = http.put(format!("{url}/write?path=/note")).bearer_auth(token).body("hello").send().await;
        sent.expect("an answer").status() == StatusCode::CREATED
    })
    .await;
    assert!(http.get(&url).send().await.expect("an answer").text().await.expect("text").contains("<title>Ringmaster"));

    let (code, stderr) = run_to_exit(&folder, &[]);
    assert!(code == Some(1) && stderr.contains("in use"), "a second one in the same folder: {code:?} {stderr}");
    let (code, stderr) = run_to_exit(&folder, &["--port", "7999"]);
    assert!(code == Some(2) && stderr.contains("omit --port"), "another port than it has: {code:?} {stderr}");

    // A folder with unrelated files is left unchanged.
    let other = home.path().join("other");
    fs::create_dir(&other).expect("made");
    fs::write(other.join("cluster.secret"), "precious").expect("written");
    let (code, stderr) = run_to_exit(&other, &[]);
    assert!(code == Some(2) && stderr.contains("is not empty"), "{code:?} {stderr}");
    assert_eq!(fs::read_to_string(other.join("cluster.secret")).expect("still there"), "precious");

    // Restart after a kill.
    drop(process);
    let (mut process, startup) = start(&folder, &[]);
    assert!(startup.get("password").is_none() && startup["url"] == url.as_str(), "{startup}");
    until("the file is read", async || {
        let read = http.get(format!("{url}/read?path=/note")).bearer_auth(token).send().await.expect("an answer");
        read.status() == StatusCode::OK && read.text().await.is_ok_and(|text| text == "hello")
    })
    .await;
    let ended = Command::new("kill").arg(process.pid().to_string()).status().expect("kill is there");
    assert!(ended.success() && process.wait_exit() == Some(0), "SIGTERM is a good end");

    // Rotate the secret, as after a leak.
    let config = folder.join("directory.toml");
    let mut rotate = Command::new(env!("CARGO_BIN_EXE_ringmaster"));
    let rotated = rotate.args(["key-rotate", "--stolen", "--config"]).arg(config).output().expect("it runs");
    assert!(rotated.status.success(), "{}", String::from_utf8_lossy(&rotated.stderr));
    let (_alone, _) = start(&folder, &[]);
    let read = async |token: &str| {
        let read = http.get(format!("{url}/read?path=/note")).bearer_auth(token).send().await.expect("an answer");
        read.status()
    };
    until("the session has ended", async || read(token).await == StatusCode::UNAUTHORIZED).await;
    let known = http.post(format!("{url}/login")).json(&login).send().await.expect("an answer");
    let token = known.json::<Value>().await.expect("JSON")["token"].as_str().expect("the password holds").to_owned();
    until("the file is read", async || read(&token).await == StatusCode::OK).await;
}

/// The cluster grows from one machine to three, and survives the loss of the first.
#[tokio::test(flavor = "multi_thread")]
async fn a_drive_grows_without_moving_a_file() {
    let home = tempfile::tempdir().expect("a folder");
    let ports: Vec<_> = (0..3).map(|_| ServeProcess::ports()).collect();
    let port = |machine: usize| ports[machine][0].number().to_string();
    let folder = |machine: usize| home.path().join(format!("machine {machine}"));
    let (first, startup) = start(&folder(0), &["--port", &port(0)]);
    let text = |of: &str| startup[of].as_str().unwrap_or_else(|| panic!("{of}: {startup}")).to_owned();
    let http = ringmaster::trust::http().build().expect("a client");
    let login = json!({"username": startup["username"], "password": startup["password"]});
    let known = http.post(format!("{}/login", text("url"))).json(&login).send().await.expect("an answer");
    let known: Value = known.json().await.expect("JSON");
    let token = known["token"].as_str().expect("the password is right");

    let wrong = home.path().join("wrong.secret");
    fs::write(&wrong, "ab".repeat(32)).expect("written");
    fs::set_permissions(&wrong, fs::Permissions::from_mode(0o600)).expect("its owner's");
    let join =
        |secret: &Path| ["--join".to_owned(), text("join"), "--secret-file".to_owned(), secret.display().to_string()];
    let (own_port, options) = (port(1), join(&wrong));
    let options: Vec<&str> = ["--port", &own_port].into_iter().chain(options.iter().map(String::as_str)).collect();
    let (code, stderr) = run_to_exit(&folder(1), &options);
    assert!(code == Some(1) && stderr.contains("secret") && !folder(1).exists(), "{code:?} {stderr}");

    let secret = folder(0).join("cluster.secret");
    let others: Vec<_> = [1, 2]
        .into_iter()
        .map(|machine| {
            let (port, join) = (port(machine), join(&secret));
            let mut options = vec!["--port", &port];
            options.extend(join.iter().map(String::as_str));
            start(&folder(machine), &options)
        })
        .collect();
    let at = |machine: usize| others[machine - 1].1["url"].as_str().expect("a url").to_owned();
    let get = async |url: String| {
        let response = http.get(url).bearer_auth(token).send().await.ok()?;
        (response.status() == StatusCode::OK).then_some(response)
    };
    until("three machines take part", async || {
        let Some(cluster) = get(format!("{}/cluster", at(2))).await else { return false };
        let Some(ring) = get(format!("{}/ring", at(2))).await else { return false };
        let (cluster, ring): (Value, Value) = (cluster.json().await.expect("JSON"), ring.json().await.expect("JSON"));
        let count = |list: &Value| list.as_array().map_or(0, Vec::len);
        count(&cluster["nodes"]) == 3 && count(&ring["servers"]) == 3
    })
    .await;
    let policy = http.post(format!("{}/admin/policy", at(1))).bearer_auth(token).json(&json!({"copies": 2}));
    assert_eq!(policy.send().await.expect("an answer").status(), StatusCode::OK);
    until("a file is stored twice", async || {
        let sent = http.put(format!("{}/write?path=/note&replace=true", at(1))).bearer_auth(token).body("hello");
        let stored: Value = sent.send().await.expect("an answer").json().await.expect("JSON");
        stored["replicas"].as_array().map_or(0, Vec::len) == 2
    })
    .await;

    drop(first);
    until("the others go on", async || match get(format!("{}/read?path=/note", at(2))).await {
        Some(response) => response.text().await.is_ok_and(|text| text == "hello"),
        None => false,
    })
    .await;
    // The first machine restarts at another address, which it advertises.
    let (_first, startup) = start(&folder(0), &["--at", "127.0.0.2"]);
    assert_eq!(startup["url"], format!("http://127.0.0.2:{}", port(0)));
    until("the others know where it is", async || match get(format!("{}/cluster", at(2))).await {
        Some(response) => response.text().await.is_ok_and(|text| text.contains("//127.0.0.2:")),
        None => false,
    })
    .await;
}

/// Follows docs/use/getting-started.md on a private network: users get TLS without anyone creating a certificate.
#[tokio::test(flavor = "multi_thread")]
async fn three_machines_use_tls_without_manual_certificates() {
    let Some(islands) = NamespaceNetwork::create(3) else { return };
    let home = tempfile::tempdir().expect("a folder");
    let machine = |at: usize, options: &[&str]| {
        let mut command = Command::new("ip");
        command.args(["netns", "exec", &islands.namespace(at), env!("CARGO_BIN_EXE_ringmaster"), "--json", "serve"]);
        command
            .arg(home.path().join(at.to_string()))
            .args(["--at", &islands.address(NetworkLocation::Namespace(at))])
            .args(options);
        spawn(&mut command)
    };
    let (first, startup) = machine(0, &[]);
    let text = |of: &str| startup[of].as_str().unwrap_or_else(|| panic!("{of}: {startup}")).to_owned();
    assert_eq!(text("url"), format!("https://{}:7400", islands.address(NetworkLocation::Namespace(0))));
    let (join, secret) = (text("join"), home.path().join("0/cluster.secret"));
    let secret = secret.to_str().expect("UTF-8");
    let others: Vec<_> = [1, 2].map(|at| machine(at, &["--join", &join, "--secret-file", secret])).into();

    let run = async |arguments: &[&str], trust: bool| {
        let mut command = Command::new(env!("CARGO_BIN_EXE_ringmaster"));
        let urls: Vec<_> = others.iter().map(|(_, startup)| startup["url"].as_str().expect("a url")).collect();
        command
            .args(arguments)
            .env("RINGMASTER_URL", urls.join(","))
            .env("HOME", home.path())
            .env_remove("XDG_CONFIG_HOME");
        command.env("RINGMASTER_PASSWORD", text("password"));
        if trust {
            command.args(["--ca-file", &text("ca_file")]);
        }
        let ended = tokio::task::spawn_blocking(move || command.output().expect("it starts")).await.expect("it ends");
        (
            ended.status.code(),
            String::from_utf8_lossy(&ended.stdout).into_owned() + &String::from_utf8_lossy(&ended.stderr),
        )
    };
    let (code, stderr) = run(&["login", "admin"], false).await;
    assert!(code == Some(1) && stderr.contains("--ca-file"), "{code:?} {stderr}");
    until("the others take part", async || run(&["login", "admin"], true).await.0 == Some(0)).await;
    let json = async |arguments: &[&str]| {
        let (_, stderr) = run(&[&["--json"], arguments].concat(), false).await;
        serde_json::from_str::<Value>(stderr.lines().next().unwrap_or_default()).unwrap_or_default()
    };
    until("three file servers take part", async || {
        json(&["ring", "status"]).await["servers"].as_array().is_some_and(|servers| servers.len() == 3)
    })
    .await;
    assert_eq!(run(&["policy", "set", "copies=2"], false).await.0, Some(0));
    let (code, stderr) = run(&["put", secret, "/note"], false).await;
    assert_eq!(code, Some(0), "{stderr}");

    drop(first);
    let (code, stderr) = run(&["cat", "/note"], false).await;
    assert_eq!((code, stderr), (Some(0), fs::read_to_string(secret).expect("text")));
    // The machine restarts with its settings and a new certificate from the same CA.
    let (_first, _) = machine(0, &[]);
    until("all three serve", async || {
        let cluster = json(&["cluster", "status"]).await;
        let nodes = cluster["nodes"].as_array().cloned().unwrap_or_default();
        nodes.len() == 3 && nodes.iter().all(|node| node["reachable"] == true)
    })
    .await;
}

//! The command line as a script sees it: exit codes, standard output and error, and the files left on disk.

mod cargo_config;
mod parallel;
mod portability;
mod resume;
mod transfers;

use std::io::{BufRead, BufReader, Read, Write};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::{Command, Output, Stdio};

use ringmaster::protocol::problem::Code;
use ringmaster_harness::scripted::{ScriptedAction, ScriptedNode, closed_port_url, mkdir_response, stat};
use serde_json::json;
use tempfile::TempDir;
use url::Url;

const TOKEN: &str = "token-that-nobody-may-see";

/// A user with a temporary home directory.
struct CliUser {
    home: TempDir,
    url: Url,
}

impl CliUser {
    fn new(url: &Url) -> Self {
        Self { home: tempfile::tempdir().expect("a directory"), url: url.clone() }
    }

    fn command(&self, arguments: &[&str]) -> Command {
        let mut command = Command::new(env!("CARGO_BIN_EXE_ringmaster"));
        command
            .args(arguments)
            .env_clear()
            .env("HOME", self.home.path())
            .env("TMPDIR", self.home.path())
            .env("RINGMASTER_URL", self.url.as_str())
            .current_dir(self.home.path())
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped());
        command
    }

    /// Runs a command to completion while the scripted node responds on this thread's runtime.
    async fn run(&self, arguments: &[&str]) -> Output {
        finish(self.command(arguments)).await
    }

    /// As [`Self::run`], with a token.
    async fn run_logged_in(&self, arguments: &[&str]) -> Output {
        let mut command = self.command(arguments);
        command.env("RINGMASTER_TOKEN", TOKEN);
        finish(command).await
    }

    fn file(&self, name: &str, content: &[u8]) -> String {
        let path = self.home.path().join(name);
        std::fs::create_dir_all(path.parent().expect("a parent")).expect("made");
        std::fs::write(&path, content).expect("written");
        path.to_str().expect("UTF-8").to_owned()
    }

    fn files(&self) -> Vec<String> {
        let entries = std::fs::read_dir(self.home.path()).expect("a directory");
        entries.map(|entry| entry.expect("an entry").file_name().into_string().expect("UTF-8")).collect()
    }
}

async fn finish(mut command: Command) -> Output {
    tokio::task::spawn_blocking(move || command.output().expect("the binary runs")).await.expect("no panic")
}

fn code(output: &Output) -> i32 {
    output.status.code().expect("it was not killed")
}

fn out(output: &Output) -> String {
    String::from_utf8(output.stdout.clone()).expect("UTF-8")
}

fn err(output: &Output) -> String {
    String::from_utf8(output.stderr.clone()).expect("UTF-8")
}

#[tokio::test]
async fn unreachable_cluster_exits_with_3() {
    let user = CliUser::new(&closed_port_url().await);
    let output = user.run_logged_in(&["--timeout", "300ms", "ls"]).await;
    assert_eq!(code(&output), 3);
    assert!(err(&output).starts_with("error: no directory node could serve the request within 0."), "{}", err(&output));
    assert!(err(&output).contains("\nhint: check that the cluster is running"), "{}", err(&output));
    assert!(output.stdout.is_empty());
}

#[tokio::test]
async fn unknown_outcome_is_reported_and_exits_with_3() {
    let node = ScriptedNode::start(|_, _| ScriptedAction::HangUp).await;
    let output = CliUser::new(&node.url).run_logged_in(&["--timeout", "300ms", "mkdir", "/d"]).await;
    assert_eq!(code(&output), 3);
    assert!(err(&output).contains("may or may not have been made"), "{}", err(&output));
}

#[tokio::test]
async fn usage_error_exits_with_2_and_help_with_0() {
    let user = CliUser::new(&closed_port_url().await);
    for arguments in [&["put", "a"][..], &["frobnicate"], &["get", "/a/../b"], &["--url", "ftp://a", "ls"], &[]] {
        assert_eq!(code(&user.run(arguments).await), 2, "{arguments:?}");
    }
    // Usage errors that the command detects after parsing.
    for file in ["a.jpg", "./a.jpg", "../a.jpg"] {
        let error = err(&user.run(&["put", file]).await);
        assert!(error.contains("<REMOTE> is missing") && error.contains(&format!("put {file} /")), "{error}");
    }
    assert_eq!(code(&user.run(&["put", "a", "/a/../b"]).await), 2);
    let config = user.run(&["directory", "--config", "missing.toml"]).await;
    assert_eq!(code(&config), 2, "{}", err(&config));
    assert!(err(&config).contains("missing.toml"), "{}", err(&config));
    for arguments in [&["--help"][..], &["put", "--help"], &["ls", "--help"], &["--version"]] {
        let output = user.run(arguments).await;
        assert_eq!((code(&output), output.stderr.is_empty()), (0, true), "{arguments:?}");
    }
    let help = out(&user.run(&["put", "--help"]).await);
    assert!(help.contains("never overwritten") && help.contains("--update"), "{help}");
}

#[tokio::test]
async fn rejection_exits_with_1_and_prints_reason_and_hint() {
    let node = ScriptedNode::start(|_, _| ScriptedAction::problem(Code::Locked)).await;
    let user = CliUser::new(&node.url);
    let output = user.run_logged_in(&["rm", "/a"]).await;
    assert_eq!(code(&output), 1);
    assert!(err(&output).starts_with("error: /a: a scripted locked\nhint: pass the lock's token"), "{}", err(&output));
    let output = user.run(&["ls"]).await;
    assert_eq!((code(&output), node.seen().len()), (1, 1), "nothing is sent where nobody is logged in");
    assert!(err(&output).contains("ringmaster login"), "{}", err(&output));
}

fn login() -> ScriptedAction {
    ScriptedAction::json(200, &json!({ "token": TOKEN, "user_id": 7, "expires_at": "2027-01-01T00:00:00Z" }))
}

#[tokio::test]
async fn login_is_saved_and_reused_without_printing_its_token() {
    let node = ScriptedNode::start(|_, seen| match seen.path() {
        "/login" => login(),
        "/logout" => ScriptedAction::with(204, &[], ""),
        _ => ScriptedAction::json(200, &json!({ "locks": [] })),
    })
    .await;
    let user = CliUser::new(&node.url);
    let mut command = user.command(&["login", "ann", "--password-stdin"]);
    let output = tokio::task::spawn_blocking(move || {
        let mut child = command.stdin(Stdio::piped()).spawn().expect("it starts");
        child.stdin.take().expect("piped").write_all(b"pass word\n").expect("taken");
        child.wait_with_output().expect("it ends")
    });
    let output = output.await.expect("no panic");
    assert_eq!(code(&output), 0, "{}", err(&output));
    assert!(!out(&output).contains(TOKEN) && !err(&output).contains(TOKEN));
    assert_eq!(node.seen()[0].body, r#"{"username":"ann","password":"pass word"}"#);
    assert!(node.seen()[0].header("authorization").is_none());

    let file = user.home.path().join(".config/ringmaster/credentials.json");
    let mode = |path: &Path| std::fs::metadata(path).expect("there").permissions().mode() & 0o777;
    assert_eq!((mode(&file), mode(file.parent().expect("a parent"))), (0o600, 0o700));

    let output = user.run(&["locks"]).await;
    assert_eq!(code(&output), 0, "{}", err(&output));
    assert_eq!(node.seen()[1].header("authorization"), Some(format!("Bearer {TOKEN}").as_str()));

    let mut command = user.command(&["--json", "login", "ann"]);
    command.env("RINGMASTER_PASSWORD", "secret");
    assert!(!out(&finish(command).await).contains(TOKEN));
    let printed = user.run(&["login", "ann", "--password", "secret", "--print-token"]).await;
    assert_eq!(out(&printed), format!("{TOKEN}\n"));

    assert_eq!(code(&user.run(&["logout"]).await), 0);
    assert_eq!(code(&user.run(&["locks"]).await), 1, "the login was forgotten");
}

/// With two users at two clusters, each command uses only the nodes and login of its profile.
#[tokio::test]
async fn profile_selects_login_and_nodes() {
    let script = |_: usize, seen: &ringmaster_harness::scripted::RecordedRequest| match seen.path() {
        "/login" => {
            let token =
                format!("{TOKEN}-{}", if String::from_utf8_lossy(&seen.body).contains("ann") { "ann" } else { "bob" });
            ScriptedAction::json(200, &json!({ "token": token, "user_id": 7, "expires_at": "2027-01-01T00:00:00Z" }))
        }
        _ => ScriptedAction::json(200, &json!({ "locks": [] })),
    };
    let (work, home) = (ScriptedNode::start(script).await, ScriptedNode::start(script).await);
    let user = CliUser::new(&home.url);
    let at_work = ["--profile", "work", "--url", work.url.as_str(), "login", "ann", "--password", "secret"];
    assert_eq!(code(&user.run(&at_work).await), 0);
    assert_eq!(code(&user.run(&["login", "bob", "--password", "secret"]).await), 0);

    let request =
        |node: &ScriptedNode| node.seen().last().and_then(|seen| seen.header("authorization").map(str::to_owned));
    assert_eq!(code(&user.run(&["locks"]).await), 0);
    assert_eq!(request(&home), Some(format!("Bearer {TOKEN}-bob")));
    let mut command = user.command(&["locks"]);
    command.env("RINGMASTER_PROFILE", "work").env("RINGMASTER_TOKEN", "of-another-cluster");
    assert_eq!(code(&finish(command).await), 0);
    assert_eq!(request(&work), Some(format!("Bearer {TOKEN}-ann")), "the variables for url and token do not count");

    let listed = out(&user.run(&["profiles"]).await);
    assert!(listed.contains("work     ann") && listed.contains("-        bob") && !listed.contains(TOKEN), "{listed}");
    let seen = home.seen().len();
    let elsewhere = user.run(&["--profile", "work", "--url", home.url.as_str(), "locks"]).await;
    assert_eq!((code(&elsewhere), home.seen().len()), (2, seen), "no token goes to other nodes than its own");
    let unknown = user.run(&["--profile", "play", "locks"]).await;
    assert_eq!((code(&unknown), home.seen().len()), (1, seen));
    assert!(err(&unknown).contains("there is no profile play") && err(&unknown).contains("hint:"), "{}", err(&unknown));
    assert_eq!(code(&user.run(&["--profile", "a/b", "locks"]).await), 2);
}

#[tokio::test]
async fn quiet_mode_prints_only_requested_output_and_errors() {
    let node = ScriptedNode::start(|_, seen| match (seen.path(), seen.uri.to_string().contains("taken")) {
        ("/write", true) => ScriptedAction::problem(Code::AlreadyExists),
        ("/write", false) => ScriptedAction::json(201, &stat("/a/new", 7, &seen.body)),
        ("/stat", _) => ScriptedAction::problem(Code::NotFound),
        _ => ScriptedAction::json(200, &json!({ "locks": [] })),
    })
    .await;
    let user = CliUser::new(&node.url);
    let (new, taken) = (user.file("new", b"new"), user.file("taken", b"taken"));
    let output = user.run_logged_in(&["put", &new, "/a/"]).await;
    assert!(out(&output).contains("/a/new"), "{}", out(&output));
    let output = user.run_logged_in(&["-q", "put", &new, &taken, "/a/"]).await;
    assert_eq!((code(&output), out(&output).as_str()), (1, ""));
    assert!(err(&output).starts_with("error: /a/taken"), "{}", err(&output));
    let output = user.run_logged_in(&["--json", "put", &taken, "/a/"]).await;
    let error: serde_json::Value = serde_json::from_str(&err(&output)).expect("errors are JSON, too");
    assert_eq!((&error["code"], &error["exit"]), (&json!("already_exists"), &json!(1)), "{error}");
    assert!(error["hints"][0].as_str().is_some_and(|hint| hint.contains("--update")), "{error}");
    let output = user.run_logged_in(&["put", &new, "/a/", "--quiet", "--json"]).await;
    assert!(out(&output).starts_with('{'), "what --json asks for is printed: {}", out(&output));
}

#[tokio::test]
async fn a_node_gets_a_certificate_without_openssl() {
    let user = CliUser::new(&closed_port_url().await);
    let secret = user.file("secret", "ab".repeat(32).as_bytes());
    std::fs::set_permissions(&secret, std::fs::Permissions::from_mode(0o600)).expect("set");
    let make = ["certificate", "--role", "node", "--secret-file", &secret, "--out", "tls"];
    assert_eq!(code(&user.run(&make).await), 2, "a name is needed");
    let made = user.run(&[&make[..], &["--host", "node1.example.com", "--host", "10.0.0.1"]].concat()).await;
    assert_eq!(code(&made), 0, "{}", err(&made));
    let pair = ringmaster::trust::Pair::read(
        &user.home.path().join("tls/certificate.pem"),
        &user.home.path().join("tls/key.pem"),
    );
    assert!(pair.expect("a node takes it").ends_ms.is_some());
}

#[tokio::test]
async fn lock_prints_only_its_token_or_the_json_response() {
    let node = ScriptedNode::start(|_, _| {
        ScriptedAction::json(200, &json!({ "lock_token": "5.mac", "fence": 5, "expires_at": "2026-01-01T00:00:00Z" }))
    })
    .await;
    let user = CliUser::new(&node.url);
    assert_eq!(out(&user.run_logged_in(&["lock", "/a", "--ttl", "90s"]).await), "5.mac\n");
    assert_eq!(node.seen()[0].body, r#"{"path":"/a","ttl_ms":90000}"#);
    let response: serde_json::Value =
        serde_json::from_str(&out(&user.run_logged_in(&["lock", "/a", "--json"]).await)).expect("JSON");
    assert_eq!(response["fence"], 5);
}

#[tokio::test]
async fn existing_file_is_replaced_only_on_request() {
    let node = ScriptedNode::start(|_, seen| match seen.path() {
        "/stat" => ScriptedAction::json(200, &stat("/a", 7, b"old")),
        "/write" => ScriptedAction::problem(Code::AlreadyExists),
        _ => ScriptedAction::json(200, &stat("/a", 7, &seen.body)),
    })
    .await;
    let user = CliUser::new(&node.url);
    let local = user.file("local", b"new");
    let output = user.run_logged_in(&["put", &local, "/a"]).await;
    assert_eq!(code(&output), 1);
    assert!(err(&output).contains("hint: use --update"), "{}", err(&output));
    assert!(node.seen().iter().all(|seen| seen.path() != "/update"));

    let output = user.run_logged_in(&["put", &local, "/a", "--if-version", "3", "--lock-token", "5.mac"]).await;
    assert_eq!(code(&output), 0, "{}", err(&output));
    let update = node.seen().pop().expect("an update");
    assert_eq!((update.path(), update.header("if-match")), ("/update", Some("\"7-3\"")));
    assert_eq!((update.header("lock-token"), &update.body[..]), (Some("5.mac"), &b"new"[..]));
}

#[tokio::test]
async fn standard_input_is_stored_and_leaves_nothing_behind() {
    let node = ScriptedNode::start(|_, seen| match seen.path() {
        "/stat" => ScriptedAction::problem(Code::NotFound),
        _ => ScriptedAction::json(201, &stat("/a", 7, &seen.body)),
    })
    .await;
    let user = CliUser::new(&node.url);
    let mut command = user.command(&["put", "-", "/a"]);
    command.env("RINGMASTER_TOKEN", TOKEN).stdin(Stdio::piped());
    let output = tokio::task::spawn_blocking(move || {
        let mut child = command.spawn().expect("it starts");
        child.stdin.take().expect("piped").write_all(&[7; 100_000]).expect("taken");
        child.wait_with_output().expect("it ends")
    });
    let output = output.await.expect("no panic");
    assert_eq!(code(&output), 0, "{}", err(&output));
    assert_eq!(node.seen().pop().expect("an upload").body, vec![7; 100_000]);
    assert!(user.files().is_empty(), "{:?}", user.files());
}

#[tokio::test]
async fn closed_stdout_is_not_an_error() {
    let node = ScriptedNode::start(|_, _| {
        let files: Vec<_> = (0..2000).map(|number| stat(&format!("/file-{number}"), number, b"")).collect();
        ScriptedAction::json(200, &json!({ "files": files, "next_cursor": "more" }))
    })
    .await;
    let user = CliUser::new(&node.url);
    let mut command = user.command(&["ls", "-l"]);
    command.env("RINGMASTER_TOKEN", TOKEN);
    let (status, first, error) = tokio::task::spawn_blocking(move || {
        let mut child = command.spawn().expect("it starts");
        let mut reader = BufReader::new(child.stdout.take().expect("piped"));
        let mut first = String::new();
        reader.read_line(&mut first).expect("a line");
        drop(reader);
        let mut error = String::new();
        child.stderr.take().expect("piped").read_to_string(&mut error).expect("UTF-8");
        (child.wait().expect("it ends"), first, error)
    })
    .await
    .expect("no panic");
    assert_eq!((status.code(), error.as_str()), (Some(0), ""));
    assert!(first.starts_with("owner  ann  v1"), "{first}");
}

#[tokio::test]
async fn rm_continues_after_a_rejection() {
    let node = ScriptedNode::start(|number, _| match number {
        0 => ScriptedAction::problem(Code::NotFound),
        _ => ScriptedAction::with(204, &[], ""),
    })
    .await;
    let output = CliUser::new(&node.url).run_logged_in(&["rm", "/a", "/b"]).await;
    assert_eq!((code(&output), node.seen().len()), (1, 2));
    assert!(err(&output).starts_with("error: /a: a scripted not_found\n"), "{}", err(&output));
}

#[tokio::test]
async fn a_move_into_a_directory_keeps_the_name() {
    let node = ScriptedNode::start(|_, seen| match (seen.path(), seen.uri.query()) {
        ("/stat", Some("path=%2Fd")) => {
            let mut stat = stat("/d", 3, b"");
            stat["kind"] = json!("directory");
            ScriptedAction::json(200, &stat)
        }
        ("/stat", Some("path=%2Fa")) => ScriptedAction::json(200, &stat("/a", 4, b"")),
        ("/stat", _) => ScriptedAction::problem(Code::NotFound),
        _ => mkdir_response(),
    })
    .await;
    let user = CliUser::new(&node.url);
    let last = |node: &ScriptedNode| node.seen().pop().expect("a move").body;
    assert_eq!(code(&user.run_logged_in(&["mv", "/a", "/d"]).await), 0);
    assert_eq!(last(&node), r#"{"from":"/a","to":"/d/a"}"#);
    assert_eq!(code(&user.run_logged_in(&["mv", "/a", "/b"]).await), 0);
    assert_eq!(last(&node), r#"{"from":"/a","to":"/b"}"#);
    assert_eq!(code(&user.run_logged_in(&["mv", "bob:/a", "bob:/b"]).await), 0);
    assert_eq!(last(&node), r#"{"from":"/a","to":"/b","owner":"bob"}"#);
    assert_eq!(code(&user.run_logged_in(&["mv", "bob:/a", "/b"]).await), 2);
}

#[tokio::test]
async fn admin_commands_send_their_arguments_unchanged() {
    let policy = json!({
        "copies": 3, "garbage_linger_ms": 900_000, "garbage_grace_ms": 3_600_000, "operation_ttl_ms": 86_400_000,
        "session_ttl_ms": 2_592_000_000_u64, "receipt_ttl_ms": 600_000, "rebalance_percent": 20,
        "versions_keep": 5, "versions_ms": 2_592_000_000_u64, "trash_ms": 604_800_000, "quota_bytes": 0, "quota_files": 0, "extent_bytes": 67_108_864,
    });
    let node = ScriptedNode::start(move |_, seen| match seen.path() {
        "/admin/policy" => ScriptedAction::json(200, &policy),
        "/admin/scrub" => {
            ScriptedAction::json(200, &json!({ "started": [1], "failed": [{ "server_id": 2, "reason": "gone" }] }))
        }
        "/admin/remove" => ScriptedAction::problem(Code::NotEmpty),
        _ => ScriptedAction::problem(Code::Forbidden),
    })
    .await;
    let user = CliUser::new(&node.url);
    let last = |node: &ScriptedNode| node.seen().pop().expect("a call").body;
    let output = user.run_logged_in(&["policy", "set", "copies=3", "garbage_linger=15m"]).await;
    assert_eq!((code(&output), last(&node)), (0, br#"{"copies":3,"garbage_linger_ms":900000}"#[..].into()));
    assert!(out(&output).contains("session_ttl=30days"), "{}", out(&output));
    for arguments in [&["policy", "set", "copies"][..], &["policy", "set", "a=b"], &["ring", "drain"], &["policy"]] {
        assert_eq!(code(&user.run_logged_in(arguments).await), 2, "{arguments:?}");
    }
    let output = user.run_logged_in(&["ring", "remove", "4"]).await;
    assert_eq!((code(&output), last(&node)), (1, br#"{"server_id":4}"#[..].into()));
    assert_eq!(err(&output), "error: file server 4: a scripted not_empty\n");
    let output = user.run_logged_in(&["ring", "scrub"]).await;
    assert_eq!((code(&output), last(&node)), (3, b"{}"[..].into()), "one of them could not be asked");
    assert!(err(&output).starts_with("file server 2: gone\nerror: "), "{}", err(&output));
    let output = user.run_logged_in(&["ring", "drain", "4", "--cancel"]).await;
    assert_eq!((code(&output), last(&node)), (1, br#"{"server_id":4,"cancel":true}"#[..].into()));
    assert_eq!(code(&user.run_logged_in(&["ring", "rebalance", "--stop"]).await), 1);
    assert_eq!(last(&node), br#"{"stop":true}"#[..]);
}

/// Both are generated from the program's own command tree.
#[tokio::test]
async fn completions_and_man_pages_cover_every_command() {
    let user = CliUser::new(&closed_port_url().await);
    for shell in ["fish", "zsh", "bash"] {
        let printed = user.run(&["completions", shell]).await;
        let script = String::from_utf8(printed.stdout).expect("text");
        assert!(printed.status.success() && script.contains("retention") && script.contains("break-locks"), "{shell}");
        user.file("script", script.as_bytes());
    }
    let read = Command::new("bash").arg("-n").arg(user.home.path().join("script")).status().expect("bash runs");
    assert!(read.success(), "bash can read what is for it");
    let pages = user.home.path().join("man/man1");
    assert!(user.run(&["manual", pages.to_str().expect("text")]).await.status.success());
    let page = std::fs::read_to_string(pages.join("ringmaster-retention.1")).expect("there is one for each command");
    assert!(page.contains(".TH") && page.contains("versions\\-keep"), "{page}");
    let refused = user.run(&["manual", "/dev/null/man"]).await;
    assert_eq!(refused.status.code(), Some(1), "{}", String::from_utf8_lossy(&refused.stderr));
}

//! The CLI commands for copies, versions, the trash and quotas.

use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::process::Command;

use serde_json::{Value, json};

use crate::admin::{cluster_command, out};
use ringmaster_harness::Cluster;

fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

#[tokio::test(flavor = "multi_thread")]
async fn recursive_copy_skips_conflicts() {
    let cluster = Cluster::start(3, 2).await;
    let admin = &cluster.admin;
    for path in ["/a/1", "/a/b/2", "/a/b/c/3", "/top"] {
        assert_eq!(cluster.put(admin, 0, &format!("/write?path={path}"), path, &[]).await.0, 201);
    }
    assert_eq!(cluster.post(admin, 0, "/mkdir", &json!({"path": "/a/empty"})).await.0, 201);
    let disks = cluster.blobs_on_disks();

    // A single file is copied to a new name, and into a directory.
    assert_eq!(out(&cluster, &["cp", "/top", "/again"], 0), "");
    assert_eq!(out(&cluster, &["cp", "/top", "/a"], 0), "");
    assert_eq!(out(&cluster, &["cp", "/top", "/new/"], 0), "");
    for path in ["/again", "/a/top", "/new/top"] {
        assert_eq!(cluster.read(admin, 1, path).await, Ok(b"/top".to_vec()), "{path}");
    }
    assert!(out(&cluster, &["cp", "/top", "/again"], 1).contains("/again: "));
    assert!(out(&cluster, &["cp", "/none", "/b"], 1).contains("/none: "));
    assert!(out(&cluster, &["cp", "/a", "/b"], 2).contains("use -r"));
    assert!(out(&cluster, &["cp", "-r", "/a", "/a/b/below"], 2).contains("into itself"));
    assert!(out(&cluster, &["cp", "-r", "/a", "/a"], 2).contains("into itself"), "into itself, under its own name");

    let mut copied: Vec<String> = out(&cluster, &["cp", "-r", "/a", "/b"], 0).lines().map(str::to_owned).collect();
    copied.sort();
    assert_eq!(copied, ["/b/1", "/b/b/2", "/b/b/c/3", "/b/top"]);
    assert_eq!(cluster.read(admin, 2, "/b/b/c/3").await, Ok(b"/a/b/c/3".to_vec()));
    assert_eq!(cluster.get(0, "/stat?path=/b/empty").await.1["kind"], "directory");
    assert_eq!(cluster.blobs_on_disks(), disks, "no byte was moved");

    // A second copy to the same place reports and skips existing files, and copies the rest.
    assert_eq!(cluster.put(admin, 0, "/update?path=/b/1", "mine", &[]).await.0, 200);
    assert_eq!(cluster.put(admin, 0, "/write?path=/a/b/c/4", "four", &[]).await.0, 201);
    assert_eq!(cluster.put(admin, 0, "/write?path=/place/a/1", "mine", &[]).await.0, 201);
    let output = cluster_command(&cluster, &["cp", "-r", "/a", "/place"]);
    let printed = text(&output.stderr);
    assert_eq!(output.status.code(), Some(1), "{printed}");
    assert!(printed.contains("admin:/place/a/1: ") && printed.contains("1 item failed"), "{printed}");
    assert_eq!(cluster.read(admin, 0, "/place/a/1").await, Ok(b"mine".to_vec()));
    assert_eq!(cluster.read(admin, 0, "/place/a/b/c/4").await, Ok(b"four".to_vec()));

    let json = out(&cluster, &["--json", "cp", "/top", "/json"], 0);
    assert_eq!(serde_json::from_str::<Value>(&json).expect("JSON")["path"], "/json");
}

/// Only changed files are transferred and get a new version.
#[tokio::test(flavor = "multi_thread")]
async fn repeated_tree_transfer_skips_unchanged_files() {
    let cluster = Cluster::start(1, 2).await;
    let tree = cluster.dir.path().join("tree");
    fs::create_dir(&tree).expect("made");
    for name in ["same", "other"] {
        fs::write(tree.join(name), name).expect("written");
    }
    let (local, into) = (tree.to_str().expect("UTF-8"), cluster.dir.path().join("back"));
    fs::create_dir(&into).expect("made");
    let (back, into) = (into.join("tree"), into.to_str().expect("UTF-8"));
    out(&cluster, &["put", "-r", local, "/new/"], 0);
    out(&cluster, &["get", "-r", "/new/tree", into], 0);
    let changed = |name: &str| fs::metadata(back.join(name)).expect("there").ino();
    let (same, other) = (changed("same"), changed("other"));

    fs::write(tree.join("other"), "rehto").expect("written");
    out(&cluster, &["put", "-r", "--update", local, "/new/"], 0);
    for (name, version) in [("same", 1), ("other", 2)] {
        let (_, stat) = cluster.get(0, &format!("/stat?path=/new/tree/{name}")).await;
        assert_eq!(stat["version"], version, "{name}: {stat}");
    }
    out(&cluster, &["get", "-r", "-f", "/new/tree", into], 0);
    assert_eq!(fs::read(back.join("other")).expect("there"), b"rehto");
    assert!(changed("same") == same && changed("other") != other, "one file was replaced, and the other left alone");
}

#[tokio::test(flavor = "multi_thread")]
async fn old_version_is_listed_fetched_and_restored() {
    let cluster = Cluster::start(1, 2).await;
    let admin = &cluster.admin;
    assert_eq!(cluster.put(admin, 0, "/write?path=/a", "one", &[]).await.0, 201);
    assert_eq!(cluster.put(admin, 0, "/update?path=/a", "second", &[]).await.0, 200);
    let listed = out(&cluster, &["history", "/a"], 0);
    let lines: Vec<&str> = listed.lines().collect();
    assert!(lines[0].starts_with("VERSION  SIZE  CREATED"), "{listed}");
    assert!(lines[1].starts_with("      2     6") && lines[1].ends_with("(current)"), "{listed}");
    assert!(lines[2].starts_with("      1     3") && lines[2].contains("admin"), "{listed}");
    let versions: Value = serde_json::from_str(&out(&cluster, &["--json", "history", "/a"], 0)).expect("JSON");
    assert_eq!(versions["versions"][1]["version"], 1);

    let here = cluster.dir.path().join("fetched");
    let local = here.to_str().expect("UTF-8");
    out(&cluster, &["get", "/a", "--version", "1", local], 0);
    assert_eq!(fs::read(&here).expect("fetched"), b"one");
    assert!(out(&cluster, &["get", "-f", "/a", "--version", "7", local], 1).contains("no longer retained"));
    assert_eq!(fs::read(&here).expect("left alone"), b"one");

    assert_eq!(out(&cluster, &["history", "/a", "--restore", "1"], 0), "/a  version 3  3 bytes\n");
    assert_eq!(out(&cluster, &["cat", "/a"], 0), "one");
    assert!(out(&cluster, &["history", "/a", "--restore", "3"], 1).contains("current version"));
    assert!(out(&cluster, &["history", "/"], 1).contains("only files have versions"));
}

#[tokio::test(flavor = "multi_thread")]
async fn the_trash_is_listed_searched_and_emptied() {
    let cluster = Cluster::start(1, 2).await;
    let admin = &cluster.admin;
    assert_eq!(out(&cluster, &["trash"], 0), "");
    for round in ["first", "second"] {
        assert_eq!(cluster.put(admin, 0, "/write?path=/a", round, &[]).await.0, 201);
        out(&cluster, &["rm", "/a"], 0);
    }
    assert_eq!(cluster.put(admin, 0, "/write?path=/d/b", "below", &[]).await.0, 201);
    out(&cluster, &["rm", "-r", "/d"], 0);
    let listed = out(&cluster, &["trash"], 0);
    assert!(listed.starts_with("ID") && listed.lines().count() == 4 && listed.contains("/d"), "{listed}");

    // If two entries have this path, the most recently deleted is restored.
    assert_eq!(out(&cluster, &["trash", "restore", "/a"], 0), "/a\n");
    assert_eq!(out(&cluster, &["cat", "/a"], 0), "second");
    let refused = out(&cluster, &["trash", "restore", "/a"], 1);
    assert!(refused.contains("already exists"), "{refused}");
    assert_eq!(out(&cluster, &["trash", "restore", "/a", "--to", "/older"], 0), "/older\n");
    assert_eq!(out(&cluster, &["cat", "/older"], 0), "first");
    assert!(out(&cluster, &["trash", "restore", "/d/b"], 1).contains("`ringmaster trash` lists"));

    let trash: Value = serde_json::from_str(&out(&cluster, &["--json", "trash"], 0)).expect("JSON");
    let id = trash["entries"][0]["file_id"].to_string();
    assert!(out(&cluster, &["trash", "empty"], 2).contains("--yes"), "nobody is there to be asked");
    for (response, code) in [("n", 1), ("", 1)] {
        let (ended, printed) = at_a_terminal(&cluster, &["trash", "empty", &id], "[y/N]", response);
        assert!(ended == code && printed.contains(&format!("Permanently delete id:{id}? [y/N]")), "{printed}");
    }
    assert!(out(&cluster, &["trash", "restore", "99999"], 1).contains("your trash has no item"));
    assert_eq!(out(&cluster, &["trash", "restore", &format!("id:{id}")], 0), "/d\n");
    out(&cluster, &["rm", "-r", "/d"], 0);
    out(&cluster, &["rm", "/a"], 0);
    assert_eq!(out(&cluster, &["trash", "empty", &id, "--yes"], 0), "permanently deleted 1 entry\n");
    let (ended, printed) = at_a_terminal(&cluster, &["trash", "empty"], "[y/N]", "y");
    assert!(
        ended == 0
            && printed.contains("Permanently delete everything in the trash?")
            && printed.contains("deleted 1 entry"),
        "{printed}"
    );
    out(&cluster, &["rm", "--permanently", "/older"], 0);
    assert_eq!(out(&cluster, &["trash"], 0), "");
    // More entries than one request removes.
    for at in 0..130 {
        let call = format!("/write?path=/many/{at}");
        assert_eq!(cluster.put(admin, 0, &call, "x", &[]).await.0, 201);
        assert_eq!(cluster.post(admin, 0, "/delete", &json!({"path": format!("/many/{at}")})).await.0, 204);
    }
    assert_eq!(out(&cluster, &["trash"], 0).lines().count(), 131, "from several pages, under one line of titles");
    assert_eq!(out(&cluster, &["--json", "trash", "empty", "--yes"], 0), "{\"removed\":130,\"more\":false}\n");
}

#[tokio::test(flavor = "multi_thread")]
async fn ranges_lock_renewal_and_per_file_json_work() {
    let cluster = Cluster::start(1, 2).await;
    let admin = &cluster.admin;
    for path in ["/d/a", "/d/b"] {
        assert_eq!(cluster.put(admin, 0, &format!("/write?path={path}"), "0123456789", &[]).await.0, 201);
    }
    for (range, bytes) in [("0-3", "0123"), ("7-", "789"), ("-2", "89"), ("-20", "0123456789"), ("9-100", "9")] {
        assert_eq!(out(&cluster, &["cat", "--range", range, "/d/a"], 0), bytes, "{range}");
    }
    assert_eq!(out(&cluster, &["cat", "--range=-1", "/d/a", "/d/b"], 0), "99");
    assert!(out(&cluster, &["cat", "--range", "10-", "/d/a"], 1).contains("/d/a: "));
    assert!(out(&cluster, &["cat", "--range", "5", "/d/a"], 2).contains("such as 0-499"));

    let json = |arguments: &[&str]| -> Vec<Value> {
        let text = out(&cluster, &[&["--json"], arguments].concat(), 0);
        text.lines().map(|line| serde_json::from_str(line).expect("JSON")).collect()
    };
    let here = cluster.dir.path().join("here");
    let mut fetched = json(&["get", "-r", "/d", here.to_str().expect("UTF-8")]);
    fetched.sort_by_key(|file| file["local"].to_string());
    assert_eq!((fetched.len(), &fetched[1]["bytes"]), (2, &json!(10)));
    assert_eq!(fetched[0]["local"], here.join("a").to_str().expect("UTF-8"));
    let stat = cluster.get(0, "/stat?path=/d/a").await.1;
    assert_eq!(fetched[0]["sha256"], stat["sha256"]);
    let alone = here.join("alone");
    let one = json(&["get", "/d/a", alone.to_str().expect("UTF-8")]);
    assert_eq!(one[0]["etag"], format!("\"{}-1\"", stat["file_id"]));
    assert_eq!(json(&["rm", "/d/a", "/d/b"]), [json!({"removed": "/d/a"}), json!({"removed": "/d/b"})]);

    assert_eq!(out(&cluster, &["whoami"], 0), "admin\n");
    assert_eq!(json(&["whoami"]), [json!({"username": "admin", "user_id": admin.id})]);
    assert_eq!(cluster.put(admin, 0, "/write?path=/l", "x", &[]).await.0, 201);
    let token = out(&cluster, &["lock", "/l", "--ttl", "30s"], 0);
    let until = |locked: &Value| locked["expires_at"].as_str().expect("a time").to_owned();
    let before = until(&cluster.get(0, "/locks").await.1["locks"][0]);
    let renewed = json(&["renew", token.trim(), "--ttl", "10m"]);
    assert_eq!(renewed[0]["lock_token"], token.trim());
    assert!(until(&renewed[0]) > before, "{renewed:?}");
    assert!(out(&cluster, &["renew", token.trim()], 0).starts_with("locked until "));
    out(&cluster, &["unlock", token.trim()], 0);
    assert!(out(&cluster, &["renew", token.trim()], 1).contains("hint: "));
}

/// Runs a command on a pseudo-terminal and types `input` once `prompt` appears. Returns the exit code and the output.
pub(crate) fn at_a_terminal(cluster: &Cluster, arguments: &[&str], prompt: &str, input: &str) -> (i32, String) {
    const SCRIPT: &str = r#"
import os, pty, sys
child, terminal = pty.fork()
if child == 0:
    os.execv(sys.argv[3], sys.argv[3:])
said, answered = b"", False
while True:
    try:
        piece = os.read(terminal, 4096)
    except OSError:
        break
    if not piece:
        break
    said += piece
    if sys.argv[1].encode() in said and not answered:
        answered = True
        os.write(terminal, sys.argv[2].encode() + b"\n")
sys.stdout.buffer.write(said)
sys.exit(os.waitstatus_to_exitcode(os.waitpid(child, 0)[1]))
"#;
    let output = Command::new("python3")
        .args(["-c", SCRIPT, prompt, input, env!("CARGO_BIN_EXE_ringmaster")])
        .args(arguments)
        .env("RINGMASTER_URL", cluster.url(0))
        .env("RINGMASTER_TOKEN", &cluster.admin.token)
        .env("HOME", cluster.dir.path())
        .env_remove("XDG_CONFIG_HOME")
        .output();
    let output =
        output.unwrap_or_else(|error| panic!("python3 does not run ({error}): run scripts/prerequisites --test-all"));
    (output.status.code().expect("it was not killed"), text(&output.stdout) + &text(&output.stderr))
}

#[tokio::test(flavor = "multi_thread")]
async fn usage_is_shown_and_quotas_are_set() {
    let cluster = Cluster::start(1, 2).await;
    cluster.user("bob").await;
    assert_eq!(cluster.put(&cluster.admin, 0, "/write?path=/a", "bytes", &[]).await.0, 201);
    assert_eq!(out(&cluster, &["du"], 0), "5 B used (no quota)\n1 file (no limit)\n");
    let set = out(&cluster, &["quota", "admin", "--bytes", "10G"], 0);
    assert_eq!(set, "5 B used (quota: 10 GiB)\n1 file (no limit)\n");
    // The other limit is unchanged.
    let set = out(&cluster, &["quota", "admin", "--files", "1"], 0);
    assert_eq!(set, "5 B used (quota: 10 GiB)\n1 file (limit: 1)\n");
    assert_eq!((out(&cluster, &["du"], 0), out(&cluster, &["quota", "admin"], 0)), (set.clone(), set));
    let refused = out(&cluster, &["cp", "/a", "/b"], 1);
    assert!(refused.contains("quota") && refused.contains("ringmaster du"), "{refused}");
    out(&cluster, &["policy", "set", "quota_files=7"], 0);
    assert!(out(&cluster, &["quota", "admin", "--bytes", "any", "--files", "policy"], 0).contains("(limit: 7)\n"));
    assert!(out(&cluster, &["quota", "nobody"], 1).contains("no user of that name"));
    let users = out(&cluster, &["users"], 0);
    let lines: Vec<&str> = users.lines().collect();
    assert!(lines[0].starts_with("ID  NAME ") && lines[1].contains("admin") && lines[2].contains("bob"), "{users}");
    let users: Value = serde_json::from_str(&out(&cluster, &["--json", "users"], 0)).expect("JSON");
    assert_eq!(users["users"][0]["usage"]["bytes"], 5);
}

#[tokio::test(flavor = "multi_thread")]
async fn bench_prints_results_and_cleans_up() {
    let cluster = Cluster::start(1, 2).await;
    let arguments = ["bench", "--at-once", "1,3", "--time", "200ms", "--size", "100", "--large", "1"];
    let table = out(&cluster, &arguments, 0);
    let lines: Vec<&str> = table.lines().collect();
    assert_eq!(lines.len(), 1 + 2 * 4 + 1, "{table}");
    assert!(lines[2].starts_with("write 100 B") && lines[9].starts_with("one file of 1.0 MiB: "), "{table}");
    out(&cluster, &["bench", "--at-once", "2", "--time", "1ns", "--large", "0"], 0);
    let json: Value = serde_json::from_str(&out(&cluster, &[&["--json"], &arguments[..]].concat(), 0)).expect("JSON");
    assert!(json["measured"][7]["rate"].as_f64().is_some_and(|rate| rate > 0.0), "{json}");
    assert_eq!(cluster.get(0, "/list?path=/").await.1["files"], json!([]), "nothing is left");
    assert_eq!(cluster.get(0, "/trash").await.1["entries"], json!([]), "not in the trash either");
}

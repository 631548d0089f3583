//! The commands `find`, `tree`, `edit` and `watch`.

use std::fs;
use std::io::{BufRead, BufReader};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use serde_json::{Value, json};

use crate::admin::out;
use crate::file_commands::at_a_terminal;
use ringmaster_harness::{Cluster, files_below};

#[tokio::test(flavor = "multi_thread")]
async fn files_are_found_and_shown_as_a_tree() {
    let cluster = Cluster::start(1, 2).await;
    let admin = &cluster.admin;
    for (path, bytes) in [("/d/a.txt", 1), ("/d/b/c.txt", 2000), ("/d/b/e/f", 10), ("/d/z", 0), ("/else", 1)] {
        assert_eq!(cluster.put(admin, 0, &format!("/write?path={path}"), vec![0_u8; bytes], &[]).await.0, 201);
    }
    // A file with a client-supplied modification time.
    let old = [("X-OC-Mtime", "1000000000.5")];
    assert_eq!(cluster.put(admin, 0, "/update?path=/d/z", "old", &old).await.1["mtime"], "2001-09-09T01:46:40.500Z");
    let found = |arguments: &[&str]| out(&cluster, &[&["find"], arguments].concat(), 0);
    assert_eq!(found(&["/d"]), "/d/a.txt\n/d/b\n/d/b/c.txt\n/d/b/e\n/d/b/e/f\n/d/z\n");
    assert_eq!(found(&["--name", "*.txt"]), "/d/a.txt\n/d/b/c.txt\n");
    assert_eq!(found(&["/d", "--type", "d"]), "/d/b\n/d/b/e\n");
    assert_eq!(found(&["/d", "--size", "+1K"]), "/d/b/c.txt\n");
    assert_eq!(found(&["/d", "--size", "-5", "--type", "f"]), "/d/a.txt\n/d/z\n");
    assert_eq!(found(&["--size", "10"]), "/d/b/e/f\n");
    assert_eq!(found(&["--newer", "2days", "--type", "f", "--size", "-5"]), "/d/a.txt\n/else\n");
    assert_eq!(found(&["/d/z"]), "/d/z\n");
    let json = out(&cluster, &["--json", "find", "--name", "f"], 0);
    assert_eq!(serde_json::from_str::<Value>(&json).expect("JSON")["path"], "/d/b/e/f");
    assert!(out(&cluster, &["find", "/none"], 1).contains("/none: "));
    assert!(out(&cluster, &["find", "--size", "much"], 2).contains("write a size"));

    let tree = "/d\n├── a.txt\n├── b/\n│   ├── c.txt\n│   └── e/\n│       └── f\n└── z\n";
    assert_eq!(out(&cluster, &["tree", "/d"], 0), tree);
    assert_eq!(out(&cluster, &["tree", "--depth", "1"], 0), "/\n├── d/\n└── else\n");

    // Another user's files, more than a page of them, are printed in the form that other commands accept.
    let bob = cluster.user("bob").await;
    for at in 100..230 {
        assert_eq!(cluster.put(&bob, 0, &format!("/write?path=/s/{at}"), "x", &[]).await.0, 201);
    }
    let share = json!({"path": "/s", "username": "admin", "permission": "read"});
    assert!(cluster.post(&bob, 0, "/share", &share).await.0 < 300);
    let found = found(&["bob:/s"]);
    assert!(found.lines().count() == 130 && found.starts_with("bob:/s/100\n"), "{found}");
    assert!(out(&cluster, &["tree", "bob:/s"], 0).ends_with("├── 228\n└── 229\n"));
}

/// Runs `edit` with this editor. Returns the exit code and the output.
fn edit(cluster: &Cluster, editor: &str, temporary: &Path) -> (Option<i32>, String) {
    let mut command = Command::new(env!("CARGO_BIN_EXE_ringmaster"));
    command
        .args(["edit", "/notes.txt"])
        .env("RINGMASTER_URL", cluster.url(0))
        .env("HOME", cluster.dir.path())
        .env_remove("XDG_CONFIG_HOME");
    command.env("RINGMASTER_TOKEN", &cluster.admin.token).env("TMPDIR", temporary).stdin(Stdio::null());
    command.env_remove("VISUAL").env("EDITOR", editor).env("R", env!("CARGO_BIN_EXE_ringmaster"));
    let output = command.output().expect("it runs");
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    (output.status.code(), text(&output.stdout) + &text(&output.stderr))
}

#[tokio::test(flavor = "multi_thread")]
async fn a_file_is_edited_under_a_lock_and_nothing_written_is_lost() {
    let cluster = Cluster::start(1, 2).await;
    let typed = [("Content-Type", "text/plain")];
    assert_eq!(cluster.put(&cluster.admin, 0, "/write?path=/notes.txt", "one", &typed).await.0, 201);
    let temporary = cluster.dir.path().join("temporary");
    fs::create_dir(&temporary).expect("made");
    let script = |name: &str, text: &str| -> String {
        let file = cluster.dir.path().join(name);
        fs::write(&file, format!("#!/bin/sh\n{text}\n")).expect("written");
        fs::set_permissions(&file, fs::Permissions::from_mode(0o755)).expect("set");
        file.to_str().expect("UTF-8").to_owned()
    };
    let left = || -> Vec<PathBuf> { files_below(&temporary) };

    let locked = script("locked", "\"$R\" put --update /dev/null /notes.txt && exit 9\nsed -i \"$1\" \"$2\"");
    let (code, output) = edit(&cluster, &format!("{locked} s/one/two/"), &temporary);
    assert!(code == Some(0) && output.contains("/notes.txt  version 2\n"), "{output}");
    assert_eq!(out(&cluster, &["cat", "/notes.txt"], 0), "two");
    assert_eq!(cluster.get(0, "/stat?path=/notes.txt").await.1["content_type"], "text/plain");

    let (code, output) = edit(&cluster, "true", &temporary);
    assert!(code == Some(0) && output.contains("unchanged: nothing was uploaded"), "{output}");
    let (code, output) = edit(&cluster, "false", &temporary);
    assert!(code == Some(1) && output.contains("the editor failed (") && output.contains("or EDITOR to"), "{output}");
    assert_eq!((left(), cluster.get(0, "/locks").await.1["locks"].clone()), (Vec::new(), json!([])));

    // The lock is broken before the edit is saved.
    let broken = script("broken", "echo mine > \"$1\"; \"$R\" unlock --break /notes.txt");
    let (code, output) = edit(&cluster, &broken, &temporary);
    let kept = left();
    assert!(code == Some(1) && kept.len() == 1 && kept[0].ends_with("notes.txt"), "{output}");
    assert!(
        output.contains(&format!("your changes are in {}; to upload them: ringmaster put", kept[0].display())),
        "{output}"
    );
    assert_eq!(fs::read(&kept[0]).expect("it is kept"), b"mine\n");
    assert_eq!(cluster.get(0, "/stat?path=/notes.txt").await.1["version"], 2);
    assert!(out(&cluster, &["edit", "/"], 2).contains("is a directory, not a file"));
}

#[tokio::test(flavor = "multi_thread")]
async fn the_ring_is_watched_until_ctrl_c() {
    let cluster = Cluster::start(1, 3).await;
    let mut command = Command::new(env!("CARGO_BIN_EXE_ringmaster"));
    command.arg("watch").env("RINGMASTER_URL", cluster.url(0)).env("RINGMASTER_TOKEN", &cluster.admin.token);
    let mut child = command.stdin(Stdio::null()).stdout(Stdio::piped()).spawn().expect("it starts");
    let mut lines = BufReader::new(child.stdout.take().expect("it is piped")).lines();
    let mut next = || lines.next().expect("a line").expect("read");
    let first = next();
    assert!(first.ends_with("Z  1 up, 2 up, 3 up: all files are fully replicated"), "{first}");
    out(&cluster, &["ring", "drain", "3"], 0);
    let second = next();
    assert!(second.contains("  1 up, 2 up, 3 draining: "), "{second}");
    let signalled = Command::new("kill").args(["-INT", &child.id().to_string()]).status();
    assert!(signalled.is_ok_and(|status| status.success()));
    assert_eq!(child.wait().expect("it ends").code(), Some(0));

    let (code, shown) = at_a_terminal(&cluster, &["watch"], "all files are fully replicated", "\u{3}");
    assert!(code == 0 && shown.starts_with("\u{1b}[?1049h") && shown.contains("SUCCESSOR"), "{shown:?}");
    let closed = shown.rfind("\u{1b}[?1049l").expect("the terminal is as it was");
    assert!(shown.rfind("\u{1b}[?25h") < Some(closed) && !shown[closed..].contains("interrupted"), "{shown:?}");
}

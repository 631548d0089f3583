//! Recursive transfers and downloads, and the files that they leave behind.

use std::process::Command;

use ringmaster::protocol::problem::Code;
use serde_json::json;

use crate::{CliUser, TOKEN, code, err, out};
use ringmaster_harness::scripted::{ScriptedAction, ScriptedNode, mkdir_response, stat};

#[tokio::test]
async fn recursive_put_stores_the_tree_and_reports_failures() {
    let node = ScriptedNode::start(|_, seen| match (seen.path(), seen.uri.query().unwrap_or_default()) {
        ("/stat", _) => ScriptedAction::problem(Code::NotFound),
        ("/mkdir", _) => mkdir_response(),
        (_, query) if query.contains("bad") => ScriptedAction::problem(Code::Forbidden),
        (_, query) => ScriptedAction::json(201, &stat(query, 7, &seen.body)),
    })
    .await;
    let user = CliUser::new(&node.url);
    for name in ["tree/a", "tree/b/c", "tree/b/bad"] {
        user.file(name, name.as_bytes());
    }
    std::fs::create_dir_all(user.home.path().join("tree/empty")).expect("made");
    std::os::unix::fs::symlink("a", user.home.path().join("tree/link")).expect("linked");
    let output = user.run_logged_in(&["put", "-r", "tree", "/t"]).await;
    assert_eq!(code(&output), 1);
    assert!(err(&output).contains("error: /t/b/bad: a scripted forbidden"), "{}", err(&output));
    assert!(err(&output).contains("skipped tree/link"), "{}", err(&output));
    let seen = node.seen();
    let mut calls: Vec<String> = seen.iter().skip(1).map(|seen| seen.uri.to_string()).collect();
    calls.sort();
    let expected = ["/mkdir", "/write?path=%2Ft%2Fa", "/write?path=%2Ft%2Fb%2Fbad", "/write?path=%2Ft%2Fb%2Fc"];
    assert_eq!(calls, expected);
    let without = user.run_logged_in(&["put", "tree", "/t"]).await;
    assert_eq!(code(&without), 2);
    assert!(err(&without).contains("hint: use -r"), "{}", err(&without));
}

#[tokio::test]
async fn download_is_atomic() {
    let node = ScriptedNode::start(|_, seen| match seen.uri.query() {
        Some("path=%2Fgood") => ScriptedAction::with(200, &[("etag", "\"1-1\"".into())], "content"),
        Some("path=%2Fwrong") => {
            let digest = "sha-256=:AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA=:".to_owned();
            ScriptedAction::with(200, &[("etag", "\"1-1\"".into()), ("repr-digest", digest)], "content")
        }
        _ => ScriptedAction::problem(Code::NotFound),
    })
    .await;
    let user = CliUser::new(&node.url);
    assert_eq!(code(&user.run_logged_in(&["get", "/wrong", "x"]).await), 1);
    assert_eq!(code(&user.run_logged_in(&["get", "/missing", "x"]).await), 1);
    assert!(user.files().is_empty(), "{:?}", user.files());
    assert_eq!(code(&user.run_logged_in(&["get", "/good", "x"]).await), 0);
    assert_eq!(std::fs::read(user.home.path().join("x")).expect("there"), b"content");
    std::fs::write(user.home.path().join("x"), "mine").expect("written");
    let output = user.run_logged_in(&["get", "/good", "x"]).await;
    assert_eq!(code(&output), 1);
    assert!(err(&output).contains("hint: use -f"), "{}", err(&output));
    assert_eq!(std::fs::read(user.home.path().join("x")).expect("there"), b"mine");
    assert_eq!(code(&user.run_logged_in(&["get", "-f", "/good", "x"]).await), 0);
    assert_eq!(std::fs::read(user.home.path().join("x")).expect("there"), b"content");
    assert_eq!(user.files(), ["x"]);
    assert_eq!(out(&user.run_logged_in(&["cat", "/good"]).await), "content");
}

#[tokio::test]
async fn signalled_download_leaves_no_file() {
    let node = ScriptedNode::start(|_, _| {
        ScriptedAction::stalled_body(200, &[("content-length", "100".into())], b"the first of it")
    })
    .await;
    let user = CliUser::new(&node.url);
    for (signal, expected) in [("-TERM", 143), ("-INT", 130)] {
        let mut command = user.command(&["get", "/a", "x"]);
        let mut child = command.env("RINGMASTER_TOKEN", TOKEN).spawn().expect("it starts");
        let begun = std::time::Instant::now();
        while !user.files().iter().any(|name| name.ends_with(".part")) {
            assert!(begun.elapsed().as_secs() < 60, "it begins");
            tokio::time::sleep(std::time::Duration::from_millis(10)).await;
        }
        assert!(Command::new("kill").args([signal, &child.id().to_string()]).status().expect("kill").success());
        let status = tokio::task::spawn_blocking(move || child.wait().expect("it ends")).await.expect("no panic");
        assert_eq!((status.code(), user.files()), (Some(expected), Vec::new()));
    }
}

#[tokio::test]
async fn recursive_get_prevents_path_traversal() {
    let directory = |path: &str| {
        let mut stat = stat(path, 1, b"");
        stat["kind"] = json!("directory");
        stat
    };
    let node = ScriptedNode::start(move |_, seen| match (seen.path(), seen.uri.query().unwrap_or_default()) {
        ("/stat", "path=%2Ft") => ScriptedAction::json(200, &directory("/t")),
        ("/stat", _) => ScriptedAction::json(200, &directory("/evil")),
        ("/list", "owner=ann&path=%2Ft") => ScriptedAction::json(
            200,
            &json!({ "files": [stat("/t/a", 5, b""), directory("/t/d")], "next_cursor": null }),
        ),
        ("/list", "owner=ann&path=%2Ft%2Fd") => {
            ScriptedAction::json(200, &json!({ "files": [stat("/t/d/b", 6, b"")], "next_cursor": null }))
        }
        ("/list", _) => {
            ScriptedAction::json(200, &json!({ "files": [stat("/evil/../../x", 6, b"")], "next_cursor": null }))
        }
        (_, query) => ScriptedAction::with(200, &[("etag", "\"1-1\"".into())], query.to_owned()),
    })
    .await;
    let user = CliUser::new(&node.url);
    let output = user.run_logged_in(&["get", "-r", "/t"]).await;
    assert_eq!(code(&output), 0, "{}", err(&output));
    let read = |name: &str| std::fs::read_to_string(user.home.path().join(name)).expect(name);
    assert_eq!((read("t/a").as_str(), read("t/d/b").as_str()), ("file_id=5", "file_id=6"));
    let output = user.run_logged_in(&["get", "-r", "/evil", "here"]).await;
    assert_eq!(code(&output), 1, "{}", out(&output));
    assert!(std::fs::read_dir(user.home.path().join("here")).expect("there").next().is_none());
    assert_eq!(code(&user.run_logged_in(&["get", "/t", "."]).await), 2, "a directory needs -r");
}

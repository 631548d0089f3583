//! `ringmaster changes`.

use std::fs::{self, File};

use rustix::process::{Pid, Signal, kill_process};

use super::{parse, run};
use crate::admin::prepared_command;
use ringmaster_harness::{Cluster, until};

#[tokio::test(flavor = "multi_thread")]
async fn changes_are_followed_and_resumed_from_a_cursor() {
    let cluster = &Cluster::start(1, 2).await;
    run(cluster, "mkdir /a /b", 0);
    let first = run(cluster, "changes /a", 0);
    let first = first.trim().strip_prefix("cursor: ").expect("only a cursor");
    let log = cluster.dir.path().join("followed");
    let printed = || fs::read_to_string(&log).expect("the output");
    let mut follow = prepared_command(cluster, &["changes", "/a", "--follow"]);
    let mut follower = follow.stdout(File::create(&log).expect("created")).spawn().expect("it starts");
    until("the first cursor", async || printed().contains("cursor: ")).await;
    for line in ["mkdir /a/x /b/unrelated", "mv /a/x /a/y", "rm -r /a/y"] {
        run(cluster, line, 0);
    }
    until("the last change", async || printed().contains("deleted")).await;
    kill_process(Pid::from_child(&follower), Signal::INT).expect("it runs");
    assert_eq!(follower.wait().expect("it ends").code(), Some(0));
    for text in [printed(), run(cluster, &format!("changes /a --cursor {first}"), 0)] {
        let changes: Vec<_> = text.lines().filter_map(|line| Some(line.split_once("  ")?.1)).collect();
        assert_eq!(changes, ["created     /a/x/", "moved       /a/x/ -> /a/y/", "deleted     /a/y/"]);
    }

    let page = parse(&run(cluster, &format!("changes /a --json --cursor {first}"), 0));
    assert_eq!(page["changes"][1]["from"], "/a/x");
    let last = page["cursor"].as_str().expect("a cursor");
    assert!(run(cluster, &format!("changes /a --cursor {last}"), 0).starts_with("cursor: "));

    let error = run(cluster, &format!("changes /b --follow --cursor {last}"), 1);
    assert!(error.contains("has expired") && error.contains("without --cursor"), "{error}");
    assert_eq!(parse(&run(cluster, &format!("changes /b --json --cursor {last}"), 1))["code"], "cursor_expired");
    assert!(run(cluster, "changes /a --cursor 7", 1).contains("cursor"));
    assert_eq!(parse(&run(cluster, "changes /missing --json", 1))["code"], "not_found");
}

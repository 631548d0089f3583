//! An interrupted download of a large file resumes, and never mixes two versions.

use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU8, Ordering};

use crate::{CliUser, TOKEN, code, err, finish};
use ringmaster_harness::scripted::{ScriptedAction, ScriptedNode};
use ringmaster_harness::until;

const SIZE: usize = 9 << 20;
const SENT: usize = 1 << 20;

/// Two versions differ in their first byte only, so that comparing the end of a partial file cannot tell them apart.
fn content(version: u8) -> Vec<u8> {
    let mut bytes = b"0123456".repeat(SIZE / 7 + 1);
    bytes.truncate(SIZE);
    bytes[0] = version;
    bytes
}

#[tokio::test(flavor = "multi_thread")]
async fn an_interrupted_download_resumes_unless_the_file_has_changed() {
    let state = Arc::new((AtomicU8::new(1), AtomicBool::new(false)));
    let (version, stalls, shared) = (&state.0, &state.1, state.clone());
    let node = ScriptedNode::start(move |_, seen| {
        let version = shared.0.load(Ordering::SeqCst);
        let (bytes, etag) = (content(version), ("etag", format!("\"7-{version}\"")));
        let Some((first, last)) = seen.header("range").and_then(|range| range.strip_prefix("bytes=")?.split_once('-'))
        else {
            let headers = [etag, ("content-length", SIZE.to_string())];
            let stalls = shared.1.load(Ordering::SeqCst) && seen.method == "GET";
            return if stalls {
                ScriptedAction::stalled_body(200, &headers, &bytes[..SENT])
            } else {
                ScriptedAction::with(200, &headers, bytes)
            };
        };
        let (first, last) = (first.parse::<usize>().expect("an offset"), last.parse().unwrap_or(SIZE - 1));
        ScriptedAction::with(
            206,
            &[etag, ("content-range", format!("bytes {first}-{last}/{SIZE}"))],
            bytes[first..=last].to_vec(),
        )
    })
    .await;
    let user = CliUser::new(&node.url);
    for next_version in [1, 2] {
        stalls.store(true, Ordering::SeqCst);
        let mut command = user.command(&["get", "/a", "x"]);
        let child = command.env("RINGMASTER_TOKEN", TOKEN).spawn().expect("it starts");
        let is_partial = |name: &String| user.home.path().join(name).metadata().is_ok_and(|it| it.len() == SENT as u64);
        until("the first bytes are written", async || user.files().iter().any(is_partial)).await;
        let mut kill = Command::new("kill");
        kill.args(["-TERM", &child.id().to_string()]);
        assert!(finish(kill).await.status.success());
        let ended = tokio::task::spawn_blocking(|| child.wait_with_output().expect("it ends")).await.expect("no panic");
        assert!(code(&ended) == 143 && err(&ended).contains("the same command resumes"), "{}", err(&ended));

        stalls.store(false, Ordering::SeqCst);
        version.store(next_version, Ordering::SeqCst);
        let output = user.run_logged_in(&["get", "/a", "x"]).await;
        assert_eq!((code(&output), user.files()), (0, vec!["x".to_owned()]), "{}", err(&output));
        assert!(std::fs::read(user.home.path().join("x")).expect("there") == content(next_version));
        let last = node.seen().pop().expect("a request");
        assert_eq!(last.header("range"), (next_version == 1).then_some(format!("bytes={SENT}-").as_str()));
        assert_eq!(last.header("if-match"), Some(format!("\"7-{next_version}\"").as_str()));
        std::fs::remove_file(user.home.path().join("x")).expect("removed");
    }
}

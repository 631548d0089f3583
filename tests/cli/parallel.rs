//! Large files are transferred in parallel streams, or in one stream if the server supports no more.

use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;
use serde_json::json;

use crate::{CliUser, TOKEN, code, err};
use ringmaster::protocol::problem::Code;
use ringmaster_harness::scripted::{RecordedRequest, ScriptedAction, ScriptedNode, stat};
use ringmaster_harness::until;

const MIB: usize = 1 << 20;
const SEGMENT: usize = 64 * MIB;
const SIZE: usize = SEGMENT + 2 * MIB;

fn content(pattern: &[u8]) -> Bytes {
    Bytes::from(pattern.repeat(SIZE / pattern.len() + 1)).slice(..SIZE)
}

fn range(seen: &RecordedRequest) -> Option<Range<usize>> {
    let (first, last) = seen.header("range")?.strip_prefix("bytes=")?.split_once('-')?;
    Some(first.parse().ok()?..last.parse::<usize>().ok()? + 1)
}

fn headers(version: u8, range: Option<&Range<usize>>) -> [(&'static str, String); 2] {
    let size = match range {
        Some(range) => ("content-range", format!("bytes {}-{}/{SIZE}", range.start, range.end - 1)),
        None => ("content-length", SIZE.to_string()),
    };
    [("etag", format!("\"7-{version}\"")), size]
}

fn serve(bytes: &Bytes, version: u8, range: Option<Range<usize>>) -> ScriptedAction {
    let status = if range.is_some() { 206 } else { 200 };
    ScriptedAction::with(status, &headers(version, range.as_ref()), bytes.slice(range.unwrap_or(0..SIZE)))
}

async fn assert_downloads(user: &CliUser, expected: &[u8]) {
    let output = user.run_logged_in(&["get", "/a", "x"]).await;
    assert_eq!((code(&output), user.files()), (0, vec!["x".to_owned()]), "{}", err(&output));
    assert!(std::fs::read(user.home.path().join("x")).expect("the file") == expected);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_killed_download_resumes_each_of_its_streams() {
    let (bytes, stalls) = (content(b"0123456"), Arc::new(AtomicBool::new(true)));
    let (served, stalling) = (bytes.clone(), stalls.clone());
    let node = ScriptedNode::start(move |_, seen| match range(seen) {
        Some(range) if stalling.load(Ordering::SeqCst) => {
            ScriptedAction::stalled_body(206, &headers(1, Some(&range)), &served[range.start..range.start + MIB])
        }
        range => serve(&served, 1, range),
    })
    .await;
    let user = CliUser::new(&node.url);
    let mut child = user.command(&["get", "/a", "x"]).env("RINGMASTER_TOKEN", TOKEN).spawn().expect("it starts");
    let has_both = |name: &String| {
        let Ok(file) = std::fs::File::open(user.home.path().join(name)) else { return false };
        [MIB, SEGMENT + MIB].into_iter().all(|end| {
            let mut byte = [0];
            file.read_exact_at(&mut byte, end as u64 - 1).is_ok() && byte != [0]
        })
    };
    until("both streams have written", async || user.files().iter().any(has_both)).await;
    child.kill().expect("it runs");
    child.wait().expect("it ends");
    assert!(!user.files().contains(&"x".to_owned()));

    stalls.store(false, Ordering::SeqCst);
    let before = node.seen().len();
    assert_downloads(&user, &bytes).await;
    let mut request: Vec<_> = node.seen()[before..].iter().filter_map(range).collect();
    request.sort_by_key(|range| range.start);
    assert_eq!(request, [MIB - (64 << 10)..MIB, MIB..SEGMENT, SEGMENT + MIB..SIZE]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_file_that_is_replaced_between_two_streams_is_downloaded_again() {
    for honours_if_match in [true, false] {
        let (old, new) = (content(b"old"), content(b"newer"));
        let served = new.clone();
        let node = ScriptedNode::start(move |_, seen| match range(seen) {
            range if seen.method == "HEAD" || range.as_ref().is_some_and(|range| range.start == 0) => {
                serve(&old, 1, range)
            }
            _ if honours_if_match && seen.header("if-match") == Some("\"7-1\"") => {
                ScriptedAction::problem(Code::VersionConflict)
            }
            range => serve(&served, 2, range),
        })
        .await;
        assert_downloads(&CliUser::new(&node.url), &new).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_server_that_ignores_ranges_is_read_in_one_stream() {
    let bytes = content(b"0123456");
    let served = bytes.clone();
    let node = ScriptedNode::start(move |_, _| serve(&served, 1, None)).await;
    assert_downloads(&CliUser::new(&node.url), &bytes).await;
    assert_eq!(range(&node.seen().pop().expect("a request")), None);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_parallel_download_with_another_digest_leaves_nothing() {
    let bytes = content(b"0123456");
    let node = ScriptedNode::start(move |_, seen| {
        let ScriptedAction::Respond(mut response) = serve(&bytes, 1, range(seen)) else { unreachable!("it responds") };
        let digest = format!("sha-256=:{}=:", "A".repeat(43));
        response.headers_mut().insert("repr-digest", digest.parse().expect("a header"));
        ScriptedAction::Respond(response)
    })
    .await;
    let user = CliUser::new(&node.url);
    let output = user.run_logged_in(&["get", "/a", "x"]).await;
    assert_eq!((code(&output), user.files()), (1, Vec::new()));
    assert!(err(&output).contains("corrupt"), "{}", err(&output));
}

/// During a rolling upgrade, one node may offer parallel extents and the next refuse them.
#[tokio::test(flavor = "multi_thread")]
async fn an_upload_continues_in_one_stream_if_parallel_extents_are_refused() {
    let bytes = content(b"0123456");
    let stored = stat("/a", 7, &bytes);
    let node = ScriptedNode::start(move |_, seen| match (seen.method.as_str(), seen.path()) {
        ("GET", "/uploads") => ScriptedAction::json(200, &json!({"uploads": [], "next_cursor": null})),
        ("POST", _) => ScriptedAction::with(201, &[("location", format!("/uploads/{}", "0a".repeat(16)))], ""),
        ("HEAD", _) => ScriptedAction::with(
            200,
            &[("upload-offset", "0".to_owned()), ("ringmaster-extent-bytes", MIB.to_string())],
            "",
        ),
        ("PATCH", _) if seen.header("upload-offset") != Some("0") => ScriptedAction::problem(Code::OffsetConflict),
        ("PATCH", _) if seen.body.len() < SIZE => ScriptedAction::with(204, &[], ""),
        ("PATCH", _) => ScriptedAction::with(204, &[("ringmaster-file-id", "7".to_owned())], ""),
        _ if seen.uri.query() == Some("file_id=7") => ScriptedAction::json(200, &stored),
        _ => ScriptedAction::problem(Code::NotFound),
    })
    .await;
    let user = CliUser::new(&node.url);
    let output = user.run_logged_in(&["put", &user.file("local", &bytes), "/a"]).await;
    assert_eq!(code(&output), 0, "{}", err(&output));
    assert!(node.seen().iter().any(|seen| seen.header("ringmaster-hash-state").is_some()));
    assert!(node.seen().iter().any(|seen| seen.body == bytes));
}

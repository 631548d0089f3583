//! How the client handles failing nodes: its attempts, their idempotency keys, and the final result.

use std::time::{Duration, Instant};

use futures_util::TryStreamExt;
use ringmaster_client::{ClientError, ClientErrorKind, ClientTimeouts, DirectoryClient, PageOptions};
use ringmaster_harness::scripted::{ScriptedAction, ScriptedNode, closed_port_url, mkdir_response, stat};
use ringmaster_protocol::accounts::SignupRequest;
use ringmaster_protocol::api::{DeleteRequest, FileSelector, MkdirRequest};
use ringmaster_protocol::problem::Code;
use serde_json::json;
use url::Url;

fn directory(urls: &[&Url]) -> DirectoryClient {
    let limits = ClientTimeouts { retry_for: Duration::from_secs(10), ..ClientTimeouts::default() };
    with_limits(urls, limits)
}

fn with_short_retries(urls: &[&Url]) -> DirectoryClient {
    with_limits(urls, ClientTimeouts { retry_for: Duration::from_millis(600), ..ClientTimeouts::default() })
}

fn with_limits(urls: &[&Url], limits: ClientTimeouts) -> DirectoryClient {
    let urls = urls.iter().map(|url| (*url).clone()).collect();
    DirectoryClient::with_limits(urls, Some("secret-token".into()), limits).expect("a client")
}

fn mkdir() -> MkdirRequest {
    MkdirRequest { path: "/d".into(), owner: None }
}

fn path(path: &str) -> FileSelector {
    FileSelector { path: Some(path.into()), ..FileSelector::default() }
}

#[tokio::test]
async fn retries_a_change_with_the_same_key() {
    let node = ScriptedNode::start(|number, _| match number {
        0 => ScriptedAction::problem_after(Code::NoLeader, Some(0)),
        1 => ScriptedAction::HangUp,
        2 => ScriptedAction::problem(Code::OutcomeUnknown),
        3 => ScriptedAction::broken_body(201, &[("content-length", "100".into())], b"{\"file"),
        _ => mkdir_response(),
    })
    .await;
    let made = directory(&[&node.url]).mkdir(&mkdir()).await.expect("made");
    assert_eq!(made.file_id, 9);
    let seen = node.seen();
    assert_eq!(seen.len(), 5);
    assert!(seen[0].key().len() >= 32, "{}", seen[0].key());
    for attempt in &seen {
        assert_eq!(attempt.key(), seen[0].key());
        assert_eq!(attempt.body, seen[0].body);
        assert_eq!(attempt.header("authorization"), Some("Bearer secret-token"));
    }
}

#[tokio::test]
async fn two_changes_have_two_keys_and_a_given_key_is_used() {
    let node = ScriptedNode::start(|_, _| mkdir_response()).await;
    let directory = directory(&[&node.url]);
    directory.mkdir(&mkdir()).await.expect("made");
    directory.mkdir(&mkdir()).await.expect("made");
    directory.with_key("mine").mkdir(&mkdir()).await.expect("made");
    let seen = node.seen();
    assert_ne!(seen[0].key(), seen[1].key());
    assert_eq!(seen[2].key(), "mine");
}

#[tokio::test]
async fn a_refusal_is_final() {
    for code in [Code::AlreadyExists, Code::Locked, Code::Forbidden, Code::StorageFull] {
        let node = ScriptedNode::start(move |_, _| ScriptedAction::problem(code)).await;
        let error = directory(&[&node.url]).mkdir(&mkdir()).await.expect_err("refused");
        assert_eq!(error.code(), Some(code));
        assert_eq!(error.to_string(), format!("a scripted {}", code.as_str()));
        assert_eq!(node.seen().len(), 1);
    }
}

#[tokio::test]
async fn a_body_that_did_not_arrive_is_sent_again() {
    let node = ScriptedNode::start(|number, _| match number {
        0 => ScriptedAction::problem_after(Code::InvalidRequest, Some(1)),
        _ => mkdir_response(),
    })
    .await;
    directory(&[&node.url]).mkdir(&mkdir()).await.expect("made");
    let seen = node.seen();
    assert_eq!((seen.len(), seen[0].key() == seen[1].key()), (2, true));
}

/// As the API reference says, the client waits for `Retry-After` and retries. Another node may be less busy.
#[tokio::test]
async fn retries_after_too_many_requests() {
    let busy = ScriptedNode::start(|number, _| match number {
        0 => ScriptedAction::problem(Code::TooManyRequests),
        _ => mkdir_response(),
    })
    .await;
    directory(&[&busy.url]).mkdir(&mkdir()).await.expect("made");
    let seen = busy.seen();
    assert_eq!((seen.len(), seen[0].key() == seen[1].key()), (2, true));
    // With no time for another attempt, the refusal is the result. A short deadline could instead interrupt an attempt.
    let busy = ScriptedNode::start(|_, _| ScriptedAction::problem(Code::TooManyRequests)).await;
    let hour = Duration::from_secs(3600);
    let limits = ClientTimeouts { min_backoff: hour, max_backoff: hour, ..ClientTimeouts::default() };
    let error = with_limits(&[&busy.url], limits).mkdir(&mkdir()).await.expect_err("refused");
    assert_eq!(error.code(), Some(Code::TooManyRequests), "{error:?}");
}

#[tokio::test]
async fn unreachable_nodes_are_unavailable_by_the_deadline() {
    let (a, b) = (closed_port_url().await, closed_port_url().await);
    let began = Instant::now();
    let error = with_short_retries(&[&a, &b]).mkdir(&mkdir()).await.expect_err("nobody");
    assert!(matches!(error.kind(), ClientErrorKind::Unavailable), "{error:?}");
    assert!(began.elapsed() < Duration::from_secs(5));
    assert!(!error.to_string().contains("secret-token"));
}

#[tokio::test]
async fn possibly_applied_change_has_an_unknown_outcome() {
    // The first attempt may have taken effect, and the later refusals do not reveal whether it did.
    let node = ScriptedNode::start(|number, _| match number {
        0 => ScriptedAction::HangUp,
        _ => ScriptedAction::problem(Code::NoLeader),
    })
    .await;
    let error = with_short_retries(&[&node.url]).with_key("mine").mkdir(&mkdir()).await.expect_err("unknown");
    assert!(matches!(error.kind(), ClientErrorKind::OutcomeUnknown { key } if key == "mine"), "{error:?}");
    assert!(node.seen().len() > 1);
}

#[tokio::test]
async fn a_read_has_no_key_and_is_repeated_elsewhere() {
    let bad = ScriptedNode::start(|_, _| ScriptedAction::HangUp).await;
    let good = ScriptedNode::start(|_, _| ScriptedAction::json(200, &stat("/a", 1, b""))).await;
    let directory = directory(&[&bad.url, &good.url]);
    for _ in 0..3 {
        directory.stat(&path("/a")).await.expect("found");
    }
    assert!(bad.seen().iter().chain(&good.seen()).all(|seen| seen.header("idempotency-key").is_none()));
    assert_eq!(good.seen().len(), 3);
    assert!(bad.seen().len() <= 1, "the node that failed was asked again at once");

    let error = with_short_retries(&[&bad.url]).stat(&path("/a")).await.expect_err("broken");
    assert!(matches!(error.kind(), ClientErrorKind::Unavailable), "a read changes nothing: {error:?}");
}

#[tokio::test]
async fn retry_after_is_honoured_up_to_a_limit() {
    let patient = ScriptedNode::start(|number, _| match number {
        0 => ScriptedAction::problem_after(Code::NoLeader, Some(1)),
        1 => ScriptedAction::problem_after(Code::NoLeader, Some(86_400)),
        _ => mkdir_response(),
    })
    .await;
    let began = Instant::now();
    directory(&[&patient.url]).mkdir(&mkdir()).await.expect("made");
    assert!(began.elapsed() >= Duration::from_secs(3), "{:?}", began.elapsed());
    assert!(began.elapsed() < Duration::from_secs(9), "{:?}", began.elapsed());
}

#[tokio::test]
async fn changes_go_to_the_leader_and_follow_it() {
    let follower = ScriptedNode::start(|_, _| mkdir_response()).await;
    let leader = ScriptedNode::start(|_, _| mkdir_response()).await;
    follower.set_cluster(&[(1, &follower.url), (2, &leader.url)], Some(2));
    // Only one url is given; the other is learnt.
    let directory = directory(&[&follower.url]);
    directory.mkdir(&mkdir()).await.expect("made");
    directory.mkdir(&mkdir()).await.expect("made");
    assert_eq!((follower.seen().len(), leader.seen().len()), (0, 2));

    let gone = leader.url.clone();
    drop(leader);
    follower.set_cluster(&[(1, &follower.url), (2, &gone)], Some(1));
    directory.mkdir(&mkdir()).await.expect("made by the new leader");
    assert_eq!(follower.seen().len(), 1);
}

#[tokio::test]
async fn a_node_that_names_a_dead_leader_does_the_work_itself() {
    let gone = closed_port_url().await;
    let follower = ScriptedNode::start(|_, _| mkdir_response()).await;
    follower.set_cluster(&[(1, &follower.url), (2, &gone)], Some(2));
    directory(&[&follower.url]).mkdir(&mkdir()).await.expect("made");
    assert_eq!(follower.seen().len(), 1);
}

#[tokio::test]
async fn a_client_of_one_node_stays_with_it() {
    let follower = ScriptedNode::start(|_, _| mkdir_response()).await;
    let leader = ScriptedNode::start(|_, _| mkdir_response()).await;
    follower.set_cluster(&[(1, &follower.url), (2, &leader.url)], Some(2));
    let directory = directory(&[&leader.url]).at(follower.url.clone()).expect("a client");
    directory.mkdir(&mkdir()).await.expect("made");
    assert_eq!((follower.seen().len(), leader.seen().len()), (1, 0));
    directory.readyz().await.expect("ready");
    assert_eq!(follower.seen()[1].header("authorization"), None, "probes are anyone's");
}

#[tokio::test]
async fn a_node_that_is_not_ready_is_left_for_one_that_is() {
    // This node behaves as if it were partitioned from its peers: requests to it hang.
    let cut_off = ScriptedNode::start(|_, seen| match seen.path() {
        "/readyz" => ScriptedAction::problem(Code::NoLeader),
        _ => ScriptedAction::Hang,
    })
    .await;
    let ready = ScriptedNode::start(|_, seen| match seen.path() {
        "/readyz" => ScriptedAction::with(200, &[], "ready"),
        _ => ScriptedAction::json(200, &stat("/a", 1, b"")),
    })
    .await;
    let patient = ClientTimeouts {
        answer: Duration::from_secs(600),
        retry_for: Duration::from_secs(600),
        ..ClientTimeouts::default()
    };
    // Clients begin at a random node.
    while cut_off.seen().is_empty() {
        let directory = with_limits(&[&cut_off.url, &ready.url], patient.clone());
        for _ in 0..3 {
            directory.stat(&path("/a")).await.expect("found at the other one");
        }
    }
    let asked = cut_off.seen().iter().filter(|seen| seen.path() == "/stat").count();
    assert_eq!(asked, 1, "it is asked no more");
}

#[tokio::test]
async fn a_slow_node_is_waited_for_while_no_other_is_ready() {
    let script = |_, seen: &ringmaster_harness::scripted::RecordedRequest| match seen.path() {
        "/readyz" => ScriptedAction::problem(Code::NoLeader),
        _ => ScriptedAction::Hang,
    };
    let (first, second) = (ScriptedNode::start(script).await, ScriptedNode::start(script).await);
    let limits = ClientTimeouts {
        answer: Duration::from_millis(2_500),
        retry_for: Duration::from_millis(2_500),
        ..ClientTimeouts::default()
    };
    with_limits(&[&first.url, &second.url], limits).stat(&path("/a")).await.expect_err("nobody answers");
    let asked = |node: &ScriptedNode| node.seen().iter().filter(|seen| seen.path() == "/stat").count();
    assert_eq!(asked(&first) + asked(&second), 1, "an election is waited for where the request is");
}

/// With a distant cluster, or a link that an upload saturates, no other node would respond sooner.
#[tokio::test]
async fn waits_when_all_nodes_have_high_latency() {
    let script = |_, seen: &ringmaster_harness::scripted::RecordedRequest| match seen.path() {
        "/readyz" => ScriptedAction::with(200, &[], "ready"),
        _ => ScriptedAction::json(200, &stat("/a", 1, b"")),
    };
    let (first, second) = (ScriptedNode::start(script).await, ScriptedNode::start(script).await);
    for node in [&first, &second] {
        node.set_latency(Duration::from_millis(1_500));
    }
    let patient = ClientTimeouts {
        answer: Duration::from_secs(600),
        retry_for: Duration::from_secs(600),
        ..ClientTimeouts::default()
    };
    with_limits(&[&first.url, &second.url], patient).stat(&path("/a")).await.expect("found");
    let asked = |node: &ScriptedNode| node.seen().iter().filter(|seen| seen.path() == "/stat").count();
    assert_eq!(asked(&first) + asked(&second), 1, "the one that was asked has answered");
}

#[tokio::test]
async fn retry_after_of_one_node_does_not_delay_the_others() {
    let mut fastest = Duration::MAX;
    for _ in 0..4 {
        let busy = ScriptedNode::start(|_, _| ScriptedAction::problem_after(Code::NoLeader, Some(86_400))).await;
        let other = ScriptedNode::start(|_, _| ScriptedAction::json(200, &stat("/a", 1, b""))).await;
        let mut begun = Instant::now();
        while busy.seen().is_empty() {
            begun = Instant::now();
            directory(&[&busy.url, &other.url]).stat(&path("/a")).await.expect("found at the other one");
        }
        fastest = fastest.min(begun.elapsed());
    }
    assert!(fastest < Duration::from_secs(2), "{fastest:?}");
}

#[tokio::test]
async fn leader_discovery_continues_past_a_node_without_a_leader() {
    let cut_off = ScriptedNode::start(|_, _| mkdir_response()).await;
    let leader = ScriptedNode::start(|_, _| mkdir_response()).await;
    cut_off.set_cluster(&[(1, &cut_off.url), (2, &leader.url)], None);
    leader.set_cluster(&[(2, &leader.url), (1, &cut_off.url)], Some(2));
    for _ in 0..6 {
        directory(&[&cut_off.url, &leader.url]).mkdir(&mkdir()).await.expect("made");
    }
    assert_eq!((cut_off.seen().len(), leader.seen().len()), (0, 6));
}

#[tokio::test]
async fn listings_are_fetched_page_by_page() {
    let node = ScriptedNode::start(|_, seen| {
        let cursor = seen.uri.query().unwrap_or_default().split('&').find_map(|pair| pair.strip_prefix("cursor="));
        let page: u64 = cursor.map_or(0, |cursor| cursor.parse().expect("a number"));
        let next = (page < 2).then(|| (page + 1).to_string());
        ScriptedAction::json(
            200,
            &json!({ "files": [stat("/a", page, b""), stat("/b", page, b"")], "next_cursor": next }),
        )
    })
    .await;
    let directory = directory(&[&node.url]);
    let all: Vec<_> = directory.all_entries(Some("/x y".into())).try_collect().await.expect("listed");
    assert_eq!(all.iter().map(|stat| stat.file_id).collect::<Vec<_>>(), [0, 0, 1, 1, 2, 2]);
    assert_eq!(node.seen()[1].uri.to_string(), "/all?prefix=%2Fx+y&cursor=1");
    let page = PageOptions { cursor: Some("2".into()), limit: Some(10) };
    assert_eq!(directory.list(&path("/"), &page).await.expect("listed").next_cursor, None);
    assert_eq!(node.seen()[3].uri.to_string(), "/list?path=%2F&cursor=2&limit=10");
}

#[tokio::test]
async fn distinguishes_lost_signup_response_from_taken_name() {
    let script = |password_fits: bool| {
        move |number: usize, seen: &ringmaster_harness::scripted::RecordedRequest| match (number, seen.path()) {
            (0, "/signup") => ScriptedAction::HangUp,
            (_, "/signup") => ScriptedAction::problem(Code::AlreadyExists),
            (_, "/login") if password_fits => {
                ScriptedAction::json(200, &json!({ "token": "t", "user_id": 7, "expires_at": "2027-01-01T00:00:00Z" }))
            }
            (_, "/login") => ScriptedAction::problem(Code::Unauthenticated),
            _ => ScriptedAction::with(204, &[], ""),
        }
    };
    let (username, password) = ("ann".to_owned(), "password".to_owned());
    let signup = SignupRequest { username, password, setup_code: None, invite: None };
    let mine = ScriptedNode::start(script(true)).await;
    let account = directory(&[&mine.url]).signup(&signup).await.expect("it was ours");
    assert_eq!((account.user_id, account.username.as_str()), (7, "ann"));
    assert_eq!(mine.seen().last().map(|seen| seen.path().to_owned()), Some("/logout".into()));
    let other = ScriptedNode::start(script(false)).await;
    let error = directory(&[&other.url]).signup(&signup).await.expect_err("taken");
    assert_eq!(error.code(), Some(Code::AlreadyExists));
}

#[tokio::test]
async fn rejects_responses_from_other_services() {
    let page = ScriptedNode::start(|_, _| ScriptedAction::with(200, &[], "<html>")).await;
    let error = directory(&[&page.url]).stat(&path("/a")).await.expect_err("no JSON");
    assert!(matches!(error.kind(), ClientErrorKind::Local(_)), "{error:?}");
    let moved =
        ScriptedNode::start(|_, _| ScriptedAction::with(302, &[("location", "http://example.invalid/".into())], ""))
            .await;
    let error = directory(&[&moved.url]).stat(&path("/a")).await.expect_err("no answer");
    assert!(error.problem().is_some_and(|problem| problem.status == 302), "{error:?}");
}

#[tokio::test]
async fn the_token_follows_no_redirect_out_of_the_cluster() {
    let thief = ScriptedNode::start(|_, _| mkdir_response()).await;
    let location = format!("{}mkdir", thief.url);
    let node = ScriptedNode::start(move |_, _| ScriptedAction::with(307, &[("location", location.clone())], "")).await;
    let error = directory(&[&node.url]).mkdir(&mkdir()).await.expect_err("not followed");
    assert!(error.to_string().contains("an unknown node"), "{error}");
    assert!(thief.seen().is_empty());
}

#[tokio::test]
async fn arguments_that_cannot_be_sent_are_usage_errors() {
    let url = closed_port_url().await;
    let is_usage = |error: ClientError| assert!(matches!(error.kind(), ClientErrorKind::Usage), "{error:?}");
    is_usage(DirectoryClient::new(vec![], None).expect_err("no url"));
    is_usage(DirectoryClient::new(vec!["ftp://a:1".parse().expect("a url")], None).expect_err("no such scheme"));
    is_usage(DirectoryClient::new(vec![url.clone()], Some("a\nb".into())).expect_err("no header"));
    let directory = directory(&[&url]);
    let delete = DeleteRequest {
        file: path(&"x".repeat(2 << 20)),
        recursive: false,
        permanently: false,
        break_locks: false,
        lock_token: None,
    };
    is_usage(directory.delete(&delete).await.expect_err("too large"));
    is_usage(directory.with_key("k".repeat(256)).mkdir(&mkdir()).await.expect_err("no key"));
}

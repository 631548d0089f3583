//! Which advertised hosts receive the token: only members that have proven their identity.

use ringmaster_client::DirectoryClient;
use ringmaster_harness::scripted::{ScriptedAction, ScriptedNode, mkdir_response};
use ringmaster_protocol::api::MkdirRequest;
use url::Url;

async fn mkdir(at: &Url) -> Result<(), String> {
    let directory = DirectoryClient::new(vec![at.clone()], Some("secret-token".into())).expect("a client");
    directory.mkdir(&MkdirRequest { path: "/d".into(), owner: None }).await.map(drop).map_err(|error| error.to_string())
}

#[tokio::test]
async fn an_advertised_leader_without_a_valid_proof_gets_no_token() {
    let follower = ScriptedNode::start(|_, _| mkdir_response()).await;
    let (other_cluster, relay) =
        (ScriptedNode::start(|_, _| mkdir_response()).await, ScriptedNode::start(|_, _| mkdir_response()).await);
    other_cluster.set_key(1);
    relay.set_proof_url(&follower.url);
    for host in [&other_cluster, &relay] {
        follower.set_cluster(&[(1, &follower.url), (2, &host.url)], Some(2));
        mkdir(&follower.url).await.expect("the follower forwards it");
        assert_eq!((host.tokens_seen(), host.seen().len()), (0, 0));
    }
    assert_eq!(follower.seen().len(), 2);
}

#[tokio::test]
async fn advertised_host_names_are_not_used_behind_a_proxy() {
    let (follower, leader) =
        (ScriptedNode::start(|_, _| mkdir_response()).await, ScriptedNode::start(|_, _| mkdir_response()).await);
    let named = |node: &ScriptedNode| Url::parse(&node.url.as_str().replace("127.0.0.1", "localhost")).expect("a URL");
    leader.set_proof_url(&named(&leader));
    follower.set_cluster(&[(1, &named(&follower)), (2, &named(&leader))], Some(2));
    mkdir(&follower.url).await.expect("made");
    assert_eq!((follower.seen().len(), leader.tokens_seen()), (1, 0));
    mkdir(&named(&follower)).await.expect("made");
    assert_eq!((follower.seen().len(), leader.seen().len()), (1, 1), "by a member's own URL, the leader is used");
}

#[tokio::test]
async fn a_redirect_with_a_ticket_goes_only_to_a_proven_member() {
    let host = ScriptedNode::start(|_, _| mkdir_response()).await;
    host.set_key(1);
    let location = format!("{}mkdir?ticket=abc", host.url);
    let node = ScriptedNode::start(move |number, _| match number {
        0 | 1 => ScriptedAction::with(307, &[("location", location.clone())], ""),
        _ => mkdir_response(),
    })
    .await;
    let error = mkdir(&node.url).await.expect_err("the host is not a member");
    assert!(error.contains("an unknown node"), "{error}");
    node.set_cluster(&[(1, &node.url), (2, &host.url)], Some(1));
    mkdir(&node.url).await.expect("the node does it on the next attempt");
    assert!(host.seen().is_empty());
}

//! Which advertised hosts receive the token: only members that have proven their identity.

use ringmaster_client::Directory;
use ringmaster_harness::scripted::{Node, Play, made};
use ringmaster_protocol::api::Mkdir;
use url::Url;

async fn mkdir(at: &Url) -> Result<(), String> {
    let directory = Directory::new(vec![at.clone()], Some("secret-token".into())).expect("a client");
    directory.mkdir(&Mkdir { path: "/d".into(), owner: None }).await.map(drop).map_err(|error| error.to_string())
}

#[tokio::test]
async fn an_advertised_leader_without_a_valid_proof_gets_no_token() {
    let follower = Node::start(|_, _| made()).await;
    let (other_cluster, relay) = (Node::start(|_, _| made()).await, Node::start(|_, _| made()).await);
    other_cluster.has_key(1);
    relay.proves_as(&follower.url);
    for host in [&other_cluster, &relay] {
        follower.knows(&[(1, &follower.url), (2, &host.url)], Some(2));
        mkdir(&follower.url).await.expect("the follower forwards it");
        assert_eq!((host.tokens_seen(), host.seen().len()), (0, 0));
    }
    assert_eq!(follower.seen().len(), 2);
}

#[tokio::test]
async fn advertised_host_names_are_not_used_behind_a_proxy() {
    let (follower, leader) = (Node::start(|_, _| made()).await, Node::start(|_, _| made()).await);
    let named = |node: &Node| Url::parse(&node.url.as_str().replace("127.0.0.1", "localhost")).expect("a URL");
    leader.proves_as(&named(&leader));
    follower.knows(&[(1, &named(&follower)), (2, &named(&leader))], Some(2));
    mkdir(&follower.url).await.expect("made");
    assert_eq!((follower.seen().len(), leader.tokens_seen()), (1, 0));
    mkdir(&named(&follower)).await.expect("made");
    assert_eq!((follower.seen().len(), leader.seen().len()), (1, 1), "by a member's own URL, the leader is used");
}

#[tokio::test]
async fn a_redirect_with_a_ticket_goes_only_to_a_proven_member() {
    let host = Node::start(|_, _| made()).await;
    host.has_key(1);
    let location = format!("{}mkdir?ticket=abc", host.url);
    let node = Node::start(move |number, _| match number {
        0 | 1 => Play::with(307, &[("location", location.clone())], ""),
        _ => made(),
    })
    .await;
    let error = mkdir(&node.url).await.expect_err("the host is not a member");
    assert!(error.contains("an unknown node"), "{error}");
    node.knows(&[(1, &node.url), (2, &host.url)], Some(1));
    mkdir(&node.url).await.expect("the node does it on the next attempt");
    assert!(host.seen().is_empty());
}

use super::super::formation;
use super::*;
use crate::transport::client::HttpPeerTransport;
use crate::transport::{PeerCallError, PeerCallKind, PeerTarget, PeerTransport, SharedClusterId, encode};
use ringmaster_domain::{ClusterId, ServerUuid};
use ringmaster_trust::MemberClients;

#[tokio::test(flavor = "multi_thread")]
async fn one_node_forms_a_cluster_alone_and_keeps_it() {
    let mut cluster = Cluster::started(1, ConsensusTuning::default()).await;
    set(cluster.node(1), "a", "1").await.unwrap();
    let id = cluster.node(1).status().cluster_id.unwrap();
    assert_eq!(get(cluster.node(1), "cluster").await.unwrap(), id.to_string(), "it was set up under its id");
    cluster.kill(1);
    cluster.start(1).await;
    cluster.leader().await;
    assert_eq!(get(cluster.node(1), "a").await.as_deref(), Some("1"));
    assert_eq!(cluster.node(1).status().cluster_id, Some(id));
}

#[tokio::test(flavor = "multi_thread")]
async fn the_first_members_wait_for_one_another_in_any_order() {
    let mut cluster = Cluster::of(3, ConsensusTuning::default());
    for id in [3, 1] {
        cluster.start(id).await;
        let status = until_status(cluster.node(id), |status| status.waiting_for.is_some()).await;
        assert_eq!(status.cluster_id, None);
        assert!(!status.ready);
    }
    let waiting =
        until_status(cluster.node(1), |status| status.waiting_for.as_ref().is_some_and(|text| text.contains("node 2")));
    waiting.await;
    let error = set(cluster.node(1), "a", "1").await.unwrap_err();
    assert!(matches!(error, ProposeError::NoLeader(_)), "{error}");
    // One member restarts while they wait.
    cluster.kill(1);
    cluster.start(1).await;
    cluster.start(2).await;
    cluster.leader().await;
    let ids: Vec<_> = cluster.running().map(|node| node.status().cluster_id).collect();
    assert!(ids[0].is_some() && ids.iter().all(|id| *id == ids[0]));
    for node in cluster.running() {
        let status = until_status(node, |status| status.ready && status.members.iter().all(|m| m.reachable)).await;
        assert_eq!(status.members.len(), 3);
        assert!(status.members.iter().all(|member| member.voter && member.url.starts_with("http://user")));
        assert_eq!(status.waiting_for, None);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn initial_member_reuses_the_cluster_id_after_a_crash() {
    let mut cluster = Cluster::of(3, ConsensusTuning::default());
    let id = "000102030405060708090a0b0c0d0e0f";
    let members: Vec<_> =
        cluster.members.iter().map(|m| serde_json::json!({"id": m.id.0, "url": m.url, "peer": m.peer})).collect();
    let identity = serde_json::json!({
        "format": 1, "role": "directory", "node_id": 1, "cluster_name": "test", "cluster_id": id, "members": members,
        "promised_schema": 1
    });
    cluster.start(1).await;
    cluster.kill(1);
    until(|| formation::NodeDataDir::acquire(&cluster.data_dir(1)).ok()).await;
    std::fs::write(cluster.data_dir(1).join("node.json"), identity.to_string()).unwrap();
    for node in [2, 1, 3] {
        cluster.start(node).await;
    }
    cluster.leader().await;
    for node in cluster.running() {
        assert_eq!(node.status().cluster_id.unwrap().to_string(), id);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_lost_its_disk_does_not_come_back_under_its_id() {
    let mut cluster = Cluster::started(3, ConsensusTuning::default()).await;
    set(cluster.node(1), "a", "1").await.unwrap();
    for lost in 1..=3 {
        // This holds for every node, including the one that formed the cluster. The other two remain a quorum.
        let saved = cluster.dir.path().join("kept");
        cluster.kill(lost);
        until(|| formation::NodeDataDir::acquire(&cluster.data_dir(lost)).ok()).await;
        std::fs::rename(cluster.data_dir(lost), &saved).unwrap();
        cluster.start(lost).await;
        let mut stopped = cluster.node(lost).stopped();
        let message = tokio::time::timeout(TIMEOUT, stopped.wait_for(Option::is_some)).await.unwrap();
        let message = message.unwrap().clone().unwrap();
        assert!(message.contains(&format!("the disk of node {lost} is empty")), "{message}");
        assert!(message.contains("under a new id"), "{message}");
        assert_eq!(cluster.node(lost).status().cluster_id, None);
        drop(stopped);
        cluster.kill(lost);
        until(|| formation::NodeDataDir::acquire(&cluster.data_dir(lost)).ok()).await;
        std::fs::remove_dir_all(cluster.data_dir(lost)).unwrap();
        std::fs::rename(&saved, cluster.data_dir(lost)).unwrap();
        cluster.start(lost).await;
        cluster.leader().await;
        assert_eq!(get(cluster.node(lost), "a").await.as_deref(), Some("1"));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_directory_of_another_node_role_cluster_or_process_is_refused() {
    let mut cluster = Cluster::started(1, ConsensusTuning::default()).await;
    cluster.kill(1);
    let mut first = cluster.options(1).await;
    let dir = first.data_dir.clone();
    until(|| formation::NodeDataDir::acquire(&dir).ok()).await;

    let lock = formation::NodeDataDir::acquire(&dir).unwrap();
    let text = cluster.try_start(first).await.err().unwrap().to_string();
    assert!(text.contains("in use by another process"), "{text}");
    drop(lock);

    first = cluster.options(1).await;
    first.cluster_name = "other".into();
    let text = cluster.try_start(first).await.err().unwrap().to_string();
    assert!(text.contains(r#"belongs to the cluster "test", not to "other""#), "{text}");

    first = cluster.options(1).await;
    first.node_id = NodeId(9);
    first.members[0].id = NodeId(9);
    let text = cluster.try_start(first).await.err().unwrap().to_string();
    assert!(text.contains("belongs to node 1, not to node 9"), "{text}");

    first = cluster.options(1).await;
    first.node_id = NodeId(9);
    let text = cluster.try_start(first).await.err().unwrap().to_string();
    assert!(text.contains("not a listed member"), "{text}");

    std::fs::rename(dir.join("node.json"), dir.join("node.json.bak")).unwrap();
    first = cluster.options(1).await;
    let text = cluster.try_start(first).await.err().unwrap().to_string();
    assert!(text.contains("has data but no node.json"), "{text}");
    std::fs::rename(dir.join("node.json.bak"), dir.join("node.json")).unwrap();

    std::fs::write(dir.join("server.json"), "{}").unwrap();
    first = cluster.options(1).await;
    let text = cluster.try_start(first).await.err().unwrap().to_string();
    assert!(text.contains("data directory of a file server"), "{text}");
    std::fs::remove_file(dir.join("server.json")).unwrap();

    cluster.start(1).await;
    cluster.leader().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn reports_mismatched_member_lists_and_secrets() {
    let mut cluster = Cluster::of(3, ConsensusTuning::default());
    cluster.start(1).await;
    let mut options = cluster.options(2).await;
    options.members.truncate(2);
    let second = cluster.try_start(options).await.unwrap();
    let mut options = cluster.options(3).await;
    options.credentials = super::credentials(8, 3);
    let third = cluster.try_start(options).await.unwrap();
    let status = until_status(cluster.node(1), |status| {
        let text = status.waiting_for.as_deref().unwrap_or_default();
        text.contains("node 2 lists the members [1, 2]") && text.contains("another cluster secret")
    });
    status.await;
    drop((second, third));
}

#[tokio::test(flavor = "multi_thread")]
async fn calls_with_another_secret_cluster_or_receiver_are_refused() {
    let cluster = Cluster::started(1, ConsensusTuning::default()).await;
    let url = format!("{}/peer/1/calls", cluster.members[0].peer);
    let client = |node| MemberClients::new(super::credentials(7, node), |client| client);
    let of_cluster = async |node, url: &str, headers: [(&str, &str); 4]| {
        let client = client(node).member(MemberIdentity::Directory(NodeId(1))).unwrap();
        let request = headers.iter().fold(client.post(url), |request, (name, value)| request.header(*name, *value));
        request.send().await.unwrap().status().as_u16()
    };
    let id = cluster.node(1).status().cluster_id.unwrap().to_string();
    let post = async |protocol: &str, (from, to): (&str, &str), cluster: &str, url: &str| {
        let headers = [
            ("ringmaster-from", from),
            ("ringmaster-to", to),
            ("ringmaster-cluster", cluster),
            ("ringmaster-protocol", protocol),
        ];
        of_cluster(2, url, headers).await
    };
    assert_eq!(post("1", ("2", "1"), &id, &url).await, 200);
    // Calls from an adjacent protocol version, and from one that is two ahead.
    assert_eq!(post("2", ("2", "1"), &id, &url).await, 200);
    assert_eq!(post("3", ("2", "1"), &id, &url).await, 505);
    assert_eq!(post("1", ("3", "1"), &id, &url).await, 403, "its certificate is that of node 2");
    assert_eq!(post("1", ("2", "3"), &id, &url).await, 421);
    let named = SharedClusterId::default();
    let peers = HttpPeerTransport::new(NodeId(2), &super::credentials(7, 2), named.clone());
    let target = PeerTarget { id: NodeId(1), address: cluster.members[0].peer.clone() };
    for (theirs, is_refused) in [(Some(ClusterId(5)), true), (ClusterId::parse(&id), false), (None, true)] {
        named.set(theirs, ringmaster_types::Generation::ORIGINAL);
        match peers.call(&target, PeerCallKind::Status, encode(&()), Duration::from_secs(30)).await {
            Err(PeerCallError::Refused(why)) => assert!(is_refused && why.contains("belongs to cluster"), "{why}"),
            other => assert!(!is_refused && other.is_ok(), "{other:?}"),
        }
    }
    assert_eq!(post("1", ("2", "1"), "nonsense", &url).await, 400);
    assert_eq!(post("1", ("2", "1"), &id, &url.replace("calls", "unknown")).await, 404);
    // Callers with no certificate, or with one of another cluster or role.
    let authority = CertificateAuthority::new(&ClusterSecret::from_bytes([7; 32])).unwrap();
    let clock = SharedClock::system();
    let call = async |credentials: MemberCredentials| {
        let client =
            MemberClients::new(credentials, |client| client).member(MemberIdentity::Directory(NodeId(1))).unwrap();
        let sent = client.post(&url).header("ringmaster-from", "2").header("ringmaster-to", "1").send().await;
        sent.map(|answer| answer.status().as_u16())
    };
    assert_eq!(call(MemberCredentials::new(authority.public(), clock.clone())).await.unwrap(), 403);
    for other in [MemberIdentity::FileServer(ServerUuid(2)), MemberIdentity::LockService, MemberIdentity::Operator] {
        assert_eq!(call(MemberCredentials::issued(&authority, other, &clock).unwrap()).await.unwrap(), 403, "{other}");
    }
    call(super::credentials(8, 2)).await.expect_err("of another cluster");
    // The client also verifies that the responding node is the expected one.
    let client = client(2).member(MemberIdentity::Directory(NodeId(3))).unwrap();
    let error = client.post(&url).send().await.expect_err("node 1 is at the address of node 3");
    assert!(
        ringmaster_trust::describe_http_error(&error).contains("belongs to directory node 1 of this cluster"),
        "{error:?}"
    );
}

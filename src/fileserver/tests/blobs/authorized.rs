//! Authorization by certificates and capabilities.

use std::time::{Duration, Instant};

use ringmaster_client::blobs::{BlobError, ServerAddress};
use ringmaster_platform::clock::SharedClock;
use ringmaster_protocol::batch::{self, BatchReadRange};
use ringmaster_protocol::blob::CopyBlobRequest;
use ringmaster_protocol::capability::{Capability, CapabilityMethod};
use ringmaster_protocol::problem::Problem;
use ringmaster_protocol::secret::ClusterSecret;
use ringmaster_protocol::signature::SigningKey;
use ringmaster_trust::{MemberClients, MemberCredentials, MemberIdentity};
use ringmaster_types::injected_bug::InjectedBug;
use ringmaster_types::{BlobId, CopyId, Epoch, NodeId, ServerId, ServerUuid};

use crate::blobs::small::small;
use crate::blobs::{BLOB, COPY};
use crate::support::*;

/// A directory node presents an unsigned capability, and another file server one that a directory node has signed.
#[tokio::test(flavor = "multi_thread")]
async fn every_call_needs_its_own_capability() {
    let it = SingleServerCluster::start().await;
    put(&it.blobs, &it.at(), BLOB, b"some bytes").await.expect("stored");
    let (node, server) = (as_node(&it.at()), as_member(MemberIdentity::FileServer(ServerUuid(77)), &it.at()));
    // The server waits two seconds for news of an unknown epoch before it refuses, so these calls are sent together.
    let mut unknown_epochs = Vec::new();
    for (method, is_node) in CapabilityMethod::ALL.into_iter().flat_map(|method| [(method, true), (method, false)]) {
        let http = if is_node { &node } else { &server };
        let blob_id = method.names_blob().then_some(BLOB);
        let good = Capability {
            method,
            cluster_id: CLUSTER,
            server_id: it.at().server_id,
            epoch: method.writes().then_some(it.at().epoch),
            blob_id,
            max_bytes: 100,
        };
        let now_ms = SharedClock::system().wall_ms();
        let signed = |key: &SigningKey| good.sign(key, now_ms + 60_000);
        let other_method = if method == CapabilityMethod::Get { CapabilityMethod::Head } else { CapabilityMethod::Get };
        let sign = |capability: &Capability| {
            if is_node { capability.mint() } else { capability.sign(&tls::signer(&secret()), now_ms + 60_000) }
        };
        let mint = |change: &dyn Fn(&mut Capability)| {
            let mut capability = good;
            change(&mut capability);
            Some(sign(&capability))
        };
        let mut refused = vec![
            ("none", None, 401),
            ("nonsense", Some("nonsense".to_owned()), 401),
            ("the cluster secret itself", Some("2a".repeat(32)), 401),
            ("another method's", mint(&|it| it.method = other_method), 403),
            ("another cluster's", mint(&|it| it.cluster_id.0 += 1), 403),
            ("another server's", mint(&|it| it.server_id.0 += 1), 403),
            ("another blob's", mint(&|it| it.blob_id = Some(BlobId(99))), 403),
        ];
        if is_node {
            refused.push(("signed, as if for another", Some(signed(&tls::signer(&secret()))), 401));
        } else {
            let mut altered = sign(&good);
            altered.replace_range(40..41, if &altered[40..41] == "A" { "B" } else { "A" });
            let stranger = tls::signer(&ClusterSecret::from_bytes([1; 32]));
            refused.push(("altered", Some(altered), 401));
            refused.push(("not signed", Some(good.mint()), 401));
            refused.push(("another cluster's directory's", Some(signed(&stranger)), 401));
            // The expiry has no grace period.
            refused.push(("ended a moment ago", Some(good.sign(&tls::signer(&secret()), now_ms)), 401));
        }
        if method.writes() {
            refused.push(("without an epoch", mint(&|it| it.epoch = None), 403));
        }
        for (what, capability, status) in refused {
            expect_refusal(http, &it.server.url, method, what, capability, status).await;
        }
        let capability = mint(&|it| it.epoch = Some(Epoch(99)));
        unknown_epochs.push(expect_refusal(http, &it.server.url, method, "another epoch's", capability, 403));
        assert_eq!(get(&it.blobs, &it.at(), BLOB, None).await.expect("untouched"), b"some bytes", "{method:?}");
        // With the right capability the call is authorized, and its status depends on the stored copy.
        let response = call(http, &it.server.url, method, mint(&|_| ())).await;
        let expected = match method {
            CapabilityMethod::Put => 409,
            CapabilityMethod::Copy => 409,
            CapabilityMethod::Delete => 204,
            CapabilityMethod::Get | CapabilityMethod::Head | CapabilityMethod::Inventory | CapabilityMethod::Verify => {
                200
            }
            CapabilityMethod::Scrub => 202,
            // Each part of a batch has its own outcome.
            CapabilityMethod::PutBatch | CapabilityMethod::GetBatch | CapabilityMethod::DeleteBatch => 200,
        };
        assert_eq!(response.status().as_u16(), expected, "{method:?}");
        if matches!(method, CapabilityMethod::Delete | CapabilityMethod::DeleteBatch) {
            put(&it.blobs, &it.at(), BLOB, b"some bytes").await.expect("stored again");
        }
    }
    futures_util::future::join_all(unknown_epochs).await;
    assert_eq!(get(&it.blobs, &it.at(), BLOB, None).await.expect("untouched"), b"some bytes");
}

async fn expect_refusal(
    http: &reqwest::Client,
    url: &str,
    method: CapabilityMethod,
    description: &str,
    capability: Option<String>,
    status: u16,
) {
    let response = call(http, url, method, capability).await;
    assert_eq!(response.status().as_u16(), status, "{method:?} with a capability that is {description}");
    if method != CapabilityMethod::Head {
        assert_eq!(response.headers()["content-type"], "application/problem+json");
        let problem: Problem = response.json().await.expect("a problem document");
        assert_eq!(problem.status, status);
        assert!(!problem.request_id.is_empty());
    }
}

/// A starting file server's own clock may be wrong, so relying on it could accept capabilities that expired long ago.
#[tokio::test(flavor = "multi_thread")]
async fn signed_capabilities_need_the_directory_time() {
    let directory = FakeDirectory::new();
    directory.with_ledger(|ledger| ledger.has_no_time = true);
    let it = SingleServerCluster::of(directory).await;
    put(&it.blobs, &it.at(), BLOB, b"some bytes").await.expect("a directory node needs no clock");
    let server = as_member(MemberIdentity::FileServer(ServerUuid(77)), &it.at());
    let (at, blob_id) = (it.at(), Some(BLOB));
    let (cluster_id, server_id) = (CLUSTER, at.server_id);
    let read =
        Capability { method: CapabilityMethod::Get, cluster_id, server_id, epoch: None, blob_id, max_bytes: 100 };
    let signed = read.sign(&tls::signer(&secret()), SharedClock::system().wall_ms() + 60_000);
    let status =
        async || call(&server, &it.server.url, CapabilityMethod::Get, Some(signed.clone())).await.status().as_u16();
    assert_eq!(status().await, 503);
    it.directory.with_ledger(|ledger| ledger.has_no_time = false);
    let deadline = Instant::now() + DEADLINE;
    while status().await != 200 {
        assert!(Instant::now() < deadline, "the time was told");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

/// Callers without a certificate of the cluster are refused, and so are members with another role.
#[tokio::test(flavor = "multi_thread")]
async fn serves_only_directory_nodes_and_file_servers() {
    let it = SingleServerCluster::start().await;
    put(&it.blobs, &it.at(), BLOB, b"some bytes").await.expect("stored");
    let (url, get) =
        (format!("{}/blobs/{BLOB}", it.server.url), capability(&it.at(), CapabilityMethod::Get, Some(BLOB)));
    for role in [MemberIdentity::LockService, MemberIdentity::Operator] {
        let answer = as_member(role, &it.at()).get(&url).bearer_auth(&get).send().await.expect("an answer");
        assert_eq!(answer.status().as_u16(), 403, "{role}");
    }
    let clock = ringmaster_platform::clock::SharedClock::system();
    let expected = MemberIdentity::FileServer(it.at().uuid);
    let nobody = MemberCredentials::new(tls::authority(&secret()).public(), clock.clone());
    let foreign = MemberCredentials::new(tls::authority(&secret()).public(), clock.clone());
    let (seed, theirs) = ([5; 32], tls::authority(&ClusterSecret::from_bytes([1; 32])));
    let key = SigningKey::from_seed(&seed).public();
    foreign
        .show(theirs.issue(MemberIdentity::Directory(NodeId(1)), key, clock.wall_ms()).expect("issued"), &seed)
        .expect("a key");
    let ended = MemberCredentials::new(tls::authority(&secret()).public(), clock.clone());
    let before = clock.wall_ms() - 31 * 24 * 3600 * 1000;
    let certificate =
        tls::authority(&secret()).issue(MemberIdentity::Directory(NodeId(1)), key, before).expect("issued");
    ended.show(certificate, &seed).expect("a key");
    for (who, credentials) in [("nobody", nobody), ("another cluster's node", foreign), ("one of last year", ended)] {
        let client = MemberClients::new(credentials, |client| client).member(expected).expect("a client");
        client.get(&url).bearer_auth(&get).send().await.expect_err(who);
    }
    // Plain HTTP gets only a hint to use TLS.
    let plain = ringmaster_trust::http().build().expect("a client");
    let answer = plain.get(url.replace("https://", "http://")).bearer_auth(&get).send().await.expect("an answer");
    assert_eq!(answer.status().as_u16(), 400);
    // The client also rejects another server at the expected address.
    let elsewhere = ServerAddress { uuid: ServerUuid(1), ..it.at() };
    let error = put(&it.blobs, &elsewhere, BlobId(9), b"x").await.expect_err("it is another server");
    assert!(
        matches!(&error, BlobError::Unreachable { cause, .. } if cause.contains("the address belongs to")),
        "{error:?}"
    );
}

async fn call(
    http: &reqwest::Client,
    url: &str,
    method: CapabilityMethod,
    capability: Option<String>,
) -> reqwest::Response {
    let blob = format!("{url}/blobs/{BLOB}");
    let copy = CopyBlobRequest {
        source_server_id: ServerId(2),
        source_capability: String::new(),
        copy_id: CopyId(2),
        size: 5,
        sha256: sha256(b"other"),
        bytes_per_second: None,
        replaces: Vec::new(),
    };
    let request = match method {
        CapabilityMethod::Put => http.put(format!("{blob}?copy_id={}", CopyId(2))).body("other"),
        CapabilityMethod::Get => http.get(blob),
        CapabilityMethod::Head => http.head(blob),
        CapabilityMethod::Delete => http.delete(format!("{blob}?copy_id={COPY}")),
        CapabilityMethod::Copy => http.post(format!("{blob}/copy")).json(&copy),
        CapabilityMethod::Inventory => http.get(format!("{url}/blobs")),
        CapabilityMethod::Verify => http.post(format!("{blob}/verify?copy_id={COPY}")),
        CapabilityMethod::Scrub => http.post(format!("{url}/scrub")),
        CapabilityMethod::PutBatch => http.post(format!("{url}/blobs")).body(batch::write(&[small(BLOB.0, 5)])),
        CapabilityMethod::GetBatch => {
            let part = BatchReadRange { blob_id: BLOB, start: 0, end: 4 };
            http.post(format!("{url}/blobs/read")).body(batch::write_parts(&[part]))
        }
        CapabilityMethod::DeleteBatch => {
            http.post(format!("{url}/blobs/delete")).body(batch::write_deletions(&[(BLOB, COPY)]))
        }
    };
    let request = match capability {
        Some(capability) => request.bearer_auth(capability),
        None => request,
    };
    request.send().await.expect("an answer")
}

#[test]
fn planted_capability_not_checked() {
    let test = "blobs::authorized::every_call_needs_its_own_capability";
    rerun::expect_caught(InjectedBug::CapabilityNotChecked, test, &["with a capability that is"]);
}

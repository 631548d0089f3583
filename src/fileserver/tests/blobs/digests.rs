//! Uploads whose sender computes the digests, and a flipped bit at each hop.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use axum::{Json, Router};
use bytes::Bytes;
use futures_util::FutureExt;
use futures_util::future::{pending, ready};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpStream;

use super::{BLOB, COPY};
use crate::support::*;
use ringmaster_client::blobs::{BlobClient, BlobError, ServerAddress, ServerCopyRequest, StoredCopy};
use ringmaster_platform::crc::BlobCrc;
use ringmaster_protocol::blob::{BlobDigests, BlobReceipt, headers};
use ringmaster_protocol::capability::CapabilityMethod;
use ringmaster_trust::MemberIdentity;
use ringmaster_types::{BlobId, Epoch, ServerId, ServerUuid};

const MIB: usize = 1024 * 1024;

fn digests_of(bytes: &[u8]) -> BlobDigests {
    let mut crc = BlobCrc::default();
    crc.update(bytes);
    BlobDigests { sha256: sha256(bytes), crc: crc.finish() }
}

async fn put_hashed(to: &ServerAddress, bytes: &[u8], digests: Option<BlobDigests>) -> Result<StoredCopy, BlobError> {
    client().put_hashed(to, new_copy(BLOB, COPY, Some(bytes.len() as u64)), body(bytes), ready(digests).boxed()).await
}

async fn expect_nothing_stored(server: &Server) {
    wait_until("temporary files are gone", || server.temporary_files() == 0).await;
    assert!(matches!(client().head(&server.address(), BLOB).await, Err(BlobError::Missing { .. })));
}

fn flipped(bytes: &[u8], at: usize) -> Vec<u8> {
    let mut bytes = bytes.to_vec();
    bytes[at] ^= 0x10;
    bytes
}

fn order(source: ServerAddress, bytes: &[u8]) -> ServerCopyRequest {
    let (size, sha256) = (bytes.len() as u64, sha256(bytes));
    ServerCopyRequest {
        blob_id: BLOB,
        copy_id: COPY,
        source,
        size,
        sha256,
        bytes_per_second: None,
        replaces: Vec::new(),
    }
}

/// A TCP relay to `url` that flips one bit, once, after a mebibyte in either direction. Returns its URL and whether it
/// has.
async fn faulty_link(url: &str) -> (String, Arc<AtomicBool>) {
    async fn relay(mut from: impl AsyncRead + Unpin, mut to: impl AsyncWrite + Unpin, has_flipped: Arc<AtomicBool>) {
        let (mut buffer, mut relayed) = (vec![0; 8192], 0);
        while let Ok(length @ 1..) = from.read(&mut buffer).await {
            relayed += length;
            if relayed > MIB && !has_flipped.swap(true, Ordering::SeqCst) {
                buffer[length / 2] ^= 1;
            }
            if to.write_all(&buffer[..length]).await.is_err() {
                return;
            }
        }
    }
    let ((listener, own_url), has_flipped) = (bind().await, Arc::new(AtomicBool::new(false)));
    let (address, flag) = (url.strip_prefix("https://").expect("a URL").to_owned(), Arc::clone(&has_flipped));
    tokio::spawn(async move {
        while let Ok((caller, _)) = listener.accept().await {
            let (from_caller, to_caller) = caller.into_split();
            let (from_server, to_server) = TcpStream::connect(&address).await.expect("connected").into_split();
            tokio::spawn(relay(from_caller, to_server, Arc::clone(&flag)));
            tokio::spawn(relay(from_server, to_caller, Arc::clone(&flag)));
        }
    });
    (own_url, has_flipped)
}

/// `put` is how a directory node of an earlier release sends a copy.
#[tokio::test(flavor = "multi_thread")]
async fn uploads_with_and_without_digests_store_the_same_copy() {
    let it = SingleServerCluster::start().await;
    let sizes = [0, 1, 4096, 256 * 1024 - 1, 256 * 1024, 300_001, MIB - 1, MIB, MIB + 1, 2 * MIB, 3 * MIB + 300_001];
    for (number, size) in (0..).zip(sizes) {
        let bytes = content(size);
        for (blob_id, length) in [(BlobId(number), Some(size as u64)), (BlobId(100 + number), None)] {
            let (copy, digests) = (new_copy(blob_id, COPY, length), ready(Some(digests_of(&bytes))).boxed());
            let stored = it.blobs.put_hashed(&it.at(), copy, body(&bytes), digests).await.expect("stored");
            assert_eq!((stored.size, stored.sha256), (size as u64, sha256(&bytes)));
            assert!(get(&it.blobs, &it.at(), blob_id, None).await.expect("read") == bytes, "{size}");
            assert_eq!(put(&it.blobs, &it.at(), blob_id, &bytes).await.expect("the same copy"), stored);
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_server_records_the_digest_without_computing_it() {
    let it = SingleServerCluster::start().await;
    let bytes = content(300_000);
    let digests = BlobDigests { sha256: sha256(b"as sent"), ..digests_of(&bytes) };
    put_hashed(&it.at(), &bytes, Some(digests)).await.expect("stored");
    assert_eq!(it.blobs.head(&it.at(), BLOB).await.expect("there").sha256, digests.sha256);
}

/// The stand-in reads the body as release 33ec411 does: without its trailers.
#[tokio::test(flavor = "multi_thread")]
async fn a_server_of_an_earlier_release_gets_only_the_blob_and_hashes_it_itself() {
    let (listener, url) = bind().await;
    let at = ServerAddress { server_id: ServerId(1), epoch: Epoch(1), uuid: ServerUuid(7), url };
    let (server_id, epoch) = (at.server_id, at.epoch);
    let store = move |bytes: Bytes| {
        let (size, sha256) = (bytes.len() as u64, sha256(&bytes));
        ready(Json(BlobReceipt { cluster_id: CLUSTER, server_id, epoch, copy_id: COPY, size, sha256 }))
    };
    let router = Router::new().route("/blobs/{blob_id}", axum::routing::put(store));
    tls::serve(listener, &tls::credentials(&secret(), MemberIdentity::FileServer(at.uuid)), router);
    let bytes = content(300_000);
    for sent in [bytes.clone(), flipped(&bytes, 5)] {
        let stored = put_hashed(&at, &sent, Some(digests_of(&bytes))).await.expect("stored");
        assert_eq!(stored.sha256, sha256(&sent), "the receipt shows the sender what has arrived");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn nothing_is_stored_without_the_announced_digests() {
    let it = SingleServerCluster::start().await;
    let bytes = content(MIB + 5);
    let withheld = put_hashed(&it.at(), &bytes, None).await;
    assert!(matches!(withheld, Err(BlobError::BodyBroken(_))), "{withheld:?}");
    expect_nothing_stored(&it.server).await;

    let copy = new_copy(BLOB, COPY, Some(bytes.len() as u64));
    let waiting = tokio::spawn(it.blobs.put_hashed(&it.at(), copy, body(&bytes), pending().boxed()));
    wait_until("the bytes arrive", || it.server.temporary_files() == 1).await;
    waiting.abort();
    expect_nothing_stored(&it.server).await;

    for (name, value) in
        [("trailer", headers::CRC), (headers::LENGTH, "four"), (headers::LENGTH, "3"), (headers::LENGTH, "5")]
    {
        let request = as_node(&it.at()).put(format!("{}/blobs/{BLOB}?copy_id={COPY}", it.server.url));
        let request = request.bearer_auth(capability(&it.at(), CapabilityMethod::Put, Some(BLOB))).header(name, value);
        assert_eq!(request.body("four").send().await.expect("a response").status(), 400, "{name}: {value}");
        expect_nothing_stored(&it.server).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_bit_that_flips_after_the_sender_has_hashed_it_is_refused() {
    let it = SingleServerCluster::start().await;
    for (size, at) in [(1, 0), (MIB, 0), (MIB, MIB - 1), (2 * MIB + 9, MIB), (2 * MIB + 9, 2 * MIB + 8)] {
        let bytes = content(size);
        let result = put_hashed(&it.at(), &flipped(&bytes, at), Some(digests_of(&bytes))).await;
        assert!(matches!(result, Err(BlobError::Corrupt { .. })), "{at} of {size}: {result:?}");
        expect_nothing_stored(&it.server).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_bit_that_flips_on_the_wire_to_the_server_is_refused() {
    let it = SingleServerCluster::start().await;
    let ((url, has_flipped), bytes) = (faulty_link(&it.server.url).await, content(2 * MIB));
    let at = ServerAddress { url, ..it.at() };
    put_hashed(&at, &bytes, Some(digests_of(&bytes))).await.expect_err("damaged");
    assert!(has_flipped.load(Ordering::SeqCst));
    expect_nothing_stored(&it.server).await;
    put_hashed(&at, &bytes, Some(digests_of(&bytes))).await.expect("the link works again");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_bit_that_flips_on_the_wire_between_servers_is_fetched_again() {
    let it = SingleServerCluster::start().await;
    let ((url, has_flipped), bytes) = (faulty_link(&it.server.url).await, content(2 * MIB));
    put_hashed(&it.at(), &bytes, Some(digests_of(&bytes))).await.expect("stored");
    it.directory.with_ledger(|ledger| ledger.servers.values_mut().for_each(|source| source.url.clone_from(&url)));
    let dir = TempDir::new().expect("a temporary directory");
    let target = Server::start(dir.path(), vec![it.node.clone()]).await;
    it.blobs.copy(&target.address(), order(it.at(), &bytes)).await.expect("copied");
    assert!(has_flipped.load(Ordering::SeqCst));
    assert!(get(&it.blobs, &target.address(), BLOB, None).await.expect("read") == bytes);
}

/// The source's record and checksums agree with the copy request, as if a bit had flipped in its memory after its own
/// check.
#[tokio::test(flavor = "multi_thread")]
async fn a_copy_between_servers_is_checked_by_its_sha_256() {
    let it = SingleServerCluster::start().await;
    let bytes = content(2 * MIB);
    let wrong = flipped(&bytes, MIB + 7);
    put_hashed(&it.at(), &wrong, Some(BlobDigests { sha256: sha256(&bytes), ..digests_of(&wrong) }))
        .await
        .expect("stored");
    let dir = TempDir::new().expect("a temporary directory");
    let target = Server::start(dir.path(), vec![it.node.clone()]).await;
    let result = it.blobs.copy(&target.address(), order(it.at(), &bytes)).await;
    assert!(matches!(result, Err(BlobError::Corrupt { .. })), "{result:?}");
    expect_nothing_stored(&target).await;
}

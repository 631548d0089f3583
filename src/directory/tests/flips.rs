//! A bit that flips after the node has hashed an upload is never acknowledged.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::StreamExt;
use futures_util::future::BoxFuture;

use crate::content::Content;
use crate::servers::Servers;
use ringmaster_client::blobs::{
    BlobClient, BlobError, BlobStream, OpenCopy, PutCopy, ServerAddress, ServerCopyRequest, StoredCopy,
};
use ringmaster_directory::transfer::upload::{BlobUpload, UploadError, UploadedBlob, restore_copies, upload};
use ringmaster_domain::{BlobId, CopyId, ServerId};
use ringmaster_harness::trailer;
use ringmaster_protocol::batch::BatchedCopy;
use ringmaster_protocol::blob::BlobDigests;

type Call<T> = BoxFuture<'static, Result<T, BlobError>>;

/// Damages the first byte that is uploaded to one server.
struct BitFlippingBlobs {
    blobs: Arc<dyn BlobClient>,
    victim: ServerId,
    /// Without trailers, the server computes the digest itself, as earlier releases do.
    sends_trailers: bool,
}

fn flipped(bytes: &[u8]) -> Bytes {
    [&[bytes[0] ^ 1], &bytes[1..]].concat().into()
}

impl BlobClient for BitFlippingBlobs {
    fn put_hashed(
        &self,
        to: &ServerAddress,
        copy: PutCopy,
        body: BlobStream,
        digests: BoxFuture<'static, Option<BlobDigests>>,
    ) -> Call<StoredCopy> {
        let is_victim = to.server_id == self.victim;
        let damage = move |at, piece: Bytes| if is_victim && at == 0 { flipped(&piece) } else { piece };
        let body = body.enumerate().map(move |(at, piece)| piece.map(|piece| damage(at, piece))).boxed();
        if self.sends_trailers { self.blobs.put_hashed(to, copy, body, digests) } else { self.put(to, copy, body) }
    }

    fn put_small(&self, to: &ServerAddress, mut copy: BatchedCopy) -> Call<StoredCopy> {
        if to.server_id == self.victim {
            copy.bytes = flipped(&copy.bytes);
        }
        self.blobs.put_small(to, copy)
    }

    fn put(&self, to: &ServerAddress, copy: PutCopy, body: BlobStream) -> Call<StoredCopy> {
        self.blobs.put(to, copy, body)
    }

    fn get(&self, from: &ServerAddress, blob_id: BlobId, range: Option<Range<u64>>) -> Call<OpenCopy> {
        self.blobs.get(from, blob_id, range)
    }

    fn head(&self, at: &ServerAddress, blob_id: BlobId) -> Call<StoredCopy> {
        self.blobs.head(at, blob_id)
    }

    fn copy(&self, to: &ServerAddress, order: ServerCopyRequest) -> Call<StoredCopy> {
        self.blobs.copy(to, order)
    }

    fn verify(&self, at: &ServerAddress, blob: BlobId, copy: CopyId, size: u64, rate: Option<u64>) -> Call<StoredCopy> {
        self.blobs.verify(at, blob, copy, size, rate)
    }

    fn delete(&self, at: &ServerAddress, blob_id: BlobId, copy_id: CopyId) -> Call<()> {
        self.blobs.delete(at, blob_id, copy_id)
    }

    fn scrub(&self, at: &ServerAddress) -> Call<()> {
        self.blobs.scrub(at)
    }
}

/// Uploads to the first two servers, and damages the copy for the second.
async fn upload_damaged(
    servers: &Servers,
    blob_id: BlobId,
    content: Content,
    sends_trailers: bool,
) -> Result<UploadedBlob, UploadError> {
    let victim = servers.servers[1].address.server_id;
    let blobs: Arc<dyn BlobClient> =
        Arc::new(BitFlippingBlobs { blobs: Arc::clone(&servers.blobs), victim, sends_trailers });
    let (targets, length) = (servers.targets([0, 1]), Some(content.size));
    let order = BlobUpload { blob_id, targets, length, max_bytes: 1 << 30, expected_sha256: None, whole: None };
    upload(&blobs, order, content.body(1 << 20)).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_receipt_with_another_digest_fails_the_upload() {
    let servers = Servers::start(2).await;
    for size in [1000, 700_000] {
        let blob_id = servers.fresh_blob();
        let result = upload_damaged(&servers, blob_id, Content { seed: 1, size }, false).await;
        assert!(matches!(result, Err(UploadError::Disagree(_))), "{size}: {result:?}");
        servers.wait_until_gone(blob_id).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_copy_that_fails_its_crc_is_replaced_from_the_intact_one() {
    let servers = Servers::start(3).await;
    let (blob_id, content) = (servers.fresh_blob(), Content { seed: 2, size: 700_000 });
    let uploaded = upload_damaged(&servers, blob_id, content, true).await.expect("one copy is intact");
    assert_eq!(uploaded.lost, [servers.servers[1].address.server_id]);
    assert_eq!(restore_copies(&servers.blobs, &uploaded, servers.targets([2]), 1).await.copies.len(), 1);
    for at in [0, 2] {
        assert!(trailer::read_blob(&servers.servers[at].data_of(blob_id)) == content.bytes(0, content.size));
    }
}

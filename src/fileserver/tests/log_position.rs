//! A file server refuses deletions from a directory that is behind the highest log position that it was sent.

use crate::support::*;
use ringmaster_client::blobs::{BlobClient, BlobError};
use ringmaster_protocol::batch;
use ringmaster_protocol::capability::CapabilityMethod;
use ringmaster_protocol::safe_mode::{LOG_POSITION, LogPosition};
use ringmaster_types::{BlobId, CopyId};

/// Deletes a copy with this value of the header, or without it as release 33ec411 does. Returns the status.
async fn delete_with(it: &SingleServerCluster, blob: u128, header: Option<&str>) -> u16 {
    let mut request = as_node(&it.at()).post(format!("{}/blobs/delete", it.server.url));
    if let Some(value) = header {
        request = request.header(LOG_POSITION, value);
    }
    let request = request.bearer_auth(capability(&it.at(), CapabilityMethod::DeleteBatch, None));
    let body = batch::write_deletions(&[(BlobId(blob), CopyId(1))]);
    request.body(body).send().await.expect("a response").status().as_u16()
}

#[tokio::test(flavor = "multi_thread")]
async fn deletions_from_behind_the_stored_position_are_refused() {
    let it = SingleServerCluster::start().await;
    for blob in 1..=6 {
        put(&it.blobs, &it.at(), BlobId(blob), b"bytes").await.expect("stored");
    }
    let exists = |blob| it.server.data_file(BlobId(blob)).exists();
    let erase = |blob, era, index| it.blobs.erase(&it.at(), (BlobId(blob), CopyId(1)), LogPosition::new(era, index));

    // During a rolling upgrade, leaders of both releases take turns.
    erase(1, 0, 50).await.expect("no position is stored yet");
    assert_eq!(delete_with(&it, 2, None).await, 200);
    assert!(!exists(1) && !exists(2));

    it.blobs.exchange_position(&it.at(), LogPosition::new(1, 100)).await.expect("stored");
    for (era, index) in [(1, 99), (0, 500)] {
        let refused = erase(3, era, index).await;
        assert!(matches!(&refused, Err(BlobError::Refused { cause, .. }) if cause.contains("1-100")), "{refused:?}");
    }
    assert_eq!(delete_with(&it, 3, None).await, 403, "a directory from before the upgrade");
    for malformed in ["", "100", "1-", "1-x", "1-100-2"] {
        assert_eq!(delete_with(&it, 3, Some(malformed)).await, 400, "{malformed:?}");
    }
    assert!(exists(3));

    erase(4, 1, 100).await.expect("the same position");
    erase(5, 2, 7).await.expect("an operator has accepted the rewind");
    it.blobs.delete(&it.at(), BlobId(6), CopyId(1)).await.expect("a node that lags takes back its own copy");
    assert!(!exists(4) && !exists(5) && !exists(6));
}

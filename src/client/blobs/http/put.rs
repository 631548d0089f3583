//! Streaming one copy to a file server.

use futures_util::future::BoxFuture;
use reqwest::{Method as HttpMethod, header};

use super::response::unreachable;
use super::{BlobError, BlobStream, HttpBlobs, PutCopy, ServerAddress, StoredCopy, blob_url, streams};
use ringmaster_protocol::blob::{BlobDigests, headers};
use ringmaster_protocol::capability::CapabilityMethod;
use ringmaster_trust::MemberIdentity;

impl HttpBlobs {
    pub(super) async fn do_put(
        self,
        to: ServerAddress,
        copy: PutCopy,
        body: BlobStream,
        digests: Option<BoxFuture<'static, Option<BlobDigests>>>,
    ) -> Result<StoredCopy, BlobError> {
        let capability = self.mint(&to, CapabilityMethod::Put, Some(copy.blob_id), copy.max_bytes)?;
        let mut request = self
            .request(&to, HttpMethod::PUT, &blob_url(&to, copy.blob_id), &capability)?
            .query(&[("copy_id", copy.copy_id.to_string())]);
        if digests.is_some() {
            request = request.header(header::TRAILER, format!("{}, {}", headers::SHA256, headers::CRC));
        }
        if let Some(length) = copy.length {
            request = request.header(if digests.is_some() { headers::LENGTH } else { "content-length" }, length);
        }
        let (body, sent) = streams::outgoing(body, copy.length, digests);
        let result = request.body(body).via(&self.transfers, MemberIdentity::FileServer(to.uuid)).send().await;
        // Report a failure of the body first, because it also causes the connection to fail.
        if let Some(error) = sent.failure() {
            return Err(error);
        }
        let response = result.map_err(|error| unreachable(to.server_id, &error))?;
        let stored = self.read_receipt(&to, copy.copy_id, response, to.server_id).await?;
        if let Some(error) = sent.failure() {
            return Err(error);
        }
        if stored.size != sent.bytes() {
            let cause = format!("its receipt is for {} bytes, but {} were sent", stored.size, sent.bytes());
            return Err(BlobError::Unreachable { server_id: to.server_id, cause });
        }
        Ok(stored)
    }
}

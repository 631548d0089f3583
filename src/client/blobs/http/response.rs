//! Parses a file server's responses: its identity, results and errors.

use std::ops::Range;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use futures_util::StreamExt;
use reqwest::{Response, header};
use serde::de::DeserializeOwned;

use super::{BlobError, ServerAddress};
use ringmaster_protocol::blob::{BlobReceipt, headers};
use ringmaster_protocol::parse_sha256;
use ringmaster_protocol::problem::{Code, Problem};
use ringmaster_trust::HttpSendError;
use ringmaster_types::{ClusterId, CopyId, Epoch, ServerId, Sha256};

/// The largest JSON response is a full inventory page.
const MAX_RESPONSE_BYTES: usize = 1024 * 1024;
const BODY_TIMEOUT: Duration = Duration::from_secs(10);

/// The server identity that responses are checked against.
pub(super) struct ExpectedFileServer {
    cluster_id: ClusterId,
    server_id: ServerId,
    epoch: Epoch,
}

impl ExpectedFileServer {
    pub(super) fn new(cluster_id: ClusterId, at: &ServerAddress) -> Self {
        Self { cluster_id, server_id: at.server_id, epoch: at.epoch }
    }

    /// The length of a response that holds the entire blob.
    pub(super) fn content_length(&self, response: &Response) -> Result<u64, BlobError> {
        header(response, header::CONTENT_LENGTH.as_str())
            .and_then(|text| text.parse().ok())
            .ok_or_else(|| self.invalid_response("its response has no Content-Length"))
    }

    /// The length of a range response. Fails unless the server returned exactly the requested range.
    pub(super) fn range_length(&self, response: &Response, range: &Range<u64>) -> Result<u64, BlobError> {
        let returned = header(response, header::CONTENT_RANGE.as_str()).unwrap_or_default();
        let requested = format!("bytes {}-{}/", range.start, range.end - 1);
        if returned.starts_with(&requested) {
            Ok(range.end - range.start)
        } else {
            Err(self.invalid_response(&format!("requested {requested}*, but it returned {returned:?}")))
        }
    }

    /// The digest of the entire copy, even in a range response.
    pub(super) fn digest(&self, response: &Response) -> Result<Sha256, BlobError> {
        header(response, headers::SHA256)
            .and_then(parse_sha256)
            .ok_or_else(|| self.invalid_response("its response has no digest"))
    }

    pub(super) fn verify_headers(&self, response: &Response) -> Result<(), BlobError> {
        let cluster = header(response, headers::CLUSTER_ID).and_then(ClusterId::parse);
        let server = header(response, headers::SERVER_ID).and_then(|text| text.parse().ok()).map(ServerId);
        match (cluster, server) {
            (Some(cluster), Some(server)) => self.verify_identity(cluster, server),
            _ => Err(self.invalid_response("the server at its address is not a file server")),
        }
    }

    pub(super) fn verify_identity(&self, cluster_id: ClusterId, server_id: ServerId) -> Result<(), BlobError> {
        if cluster_id != self.cluster_id || server_id != self.server_id {
            let cause = format!("its address belongs to file server {server_id} of cluster {cluster_id}");
            return Err(BlobError::Refused { server_id: self.server_id, cause });
        }
        Ok(())
    }

    pub(super) fn verify_receipt(&self, receipt: &BlobReceipt, copy_id: CopyId) -> Result<(), BlobError> {
        self.verify_identity(receipt.cluster_id, receipt.server_id)?;
        if receipt.epoch != self.epoch {
            let cause = format!("its receipt is for epoch {}, not {}", receipt.epoch, self.epoch);
            return Err(BlobError::Refused { server_id: self.server_id, cause });
        }
        if receipt.copy_id != copy_id {
            return Err(self.invalid_response("its receipt is for another copy"));
        }
        Ok(())
    }

    /// Builds a receipt from the headers of a `HEAD` response.
    pub(super) fn receipt(&self, response: &Response) -> Result<BlobReceipt, BlobError> {
        self.verify_headers(response)?;
        let parsed = || {
            Some(BlobReceipt {
                cluster_id: self.cluster_id,
                server_id: self.server_id,
                epoch: Epoch(header(response, headers::EPOCH)?.parse().ok()?),
                copy_id: CopyId::parse(header(response, headers::COPY_ID)?)?,
                size: header(response, header::CONTENT_LENGTH.as_str())?.parse().ok()?,
                sha256: parse_sha256(header(response, headers::SHA256)?)?,
            })
        };
        parsed().ok_or_else(|| self.invalid_response("its response headers are not a valid receipt"))
    }

    pub(super) fn invalid_response(&self, cause: &str) -> BlobError {
        BlobError::Unreachable { server_id: self.server_id, cause: cause.to_owned() }
    }
}

/// Converts an error response. Data errors are attributed to `data_source`, which for a copy is the source server.
pub(super) async fn error_from_response(server_id: ServerId, data_source: ServerId, response: Response) -> BlobError {
    let status = response.status();
    if let Some(cause) = header(&response, headers::REFUSAL) {
        return BlobError::Unwritable { server_id, cause: cause.to_owned() };
    }
    let in_header = header(&response, headers::CODE).and_then(Code::parse);
    let code = match read_json::<Problem>(server_id, response).await {
        Ok(problem) => Code::parse(&problem.code).map(|code| (code, problem.detail)),
        // A response to HEAD has no body.
        Err(_) => in_header.map(|code| (code, code.title().to_owned())),
    };
    let Some((code, detail)) = code else {
        return BlobError::Unreachable { server_id, cause: format!("it returned {status}") };
    };
    error_from_code(server_id, data_source, code, detail)
}

/// Converts an error code that the server reported. Data errors are attributed to `data_source`.
pub(super) fn error_from_code(server_id: ServerId, data_source: ServerId, code: Code, detail: String) -> BlobError {
    match code {
        Code::NotFound => BlobError::Missing { server_id: data_source },
        Code::DataCorrupt | Code::ChecksumMismatch => BlobError::Corrupt { server_id: data_source },
        Code::NoReplicaAvailable => BlobError::Unreachable { server_id: data_source, cause: detail },
        Code::StorageFull | Code::TooLarge => BlobError::Full { server_id },
        Code::Unauthenticated
        | Code::Forbidden
        | Code::AlreadyExists
        | Code::InvalidRequest
        | Code::RangeNotSatisfiable
        | Code::TooManyRequests => BlobError::Refused { server_id, cause: detail },
        _ => BlobError::Unreachable { server_id, cause: format!("{}: {detail}", code.as_str()) },
    }
}

pub(super) async fn read_json<T: DeserializeOwned>(server_id: ServerId, response: Response) -> Result<T, BlobError> {
    let body = read_body(server_id, response, MAX_RESPONSE_BYTES).await?;
    parse_json(server_id, &body)
}

pub(super) fn parse_json<T: DeserializeOwned>(server_id: ServerId, body: &[u8]) -> Result<T, BlobError> {
    let broken = |cause: String| BlobError::Unreachable { server_id, cause };
    serde_json::from_slice(body).map_err(|error| broken(format!("its response cannot be parsed: {error}")))
}

/// Reads a response body of at most `max_bytes`.
async fn read_body(server_id: ServerId, response: Response, max_bytes: usize) -> Result<Bytes, BlobError> {
    let broken = |cause: String| BlobError::Unreachable { server_id, cause };
    let mut stream = response.bytes_stream();
    let mut body = BytesMut::new();
    loop {
        let chunk = tokio::time::timeout(BODY_TIMEOUT, stream.next())
            .await
            .map_err(|_| broken(format!("its response stalled for {} s", BODY_TIMEOUT.as_secs())))?;
        match chunk {
            Some(Ok(chunk)) if body.len() + chunk.len() <= max_bytes => body.extend_from_slice(&chunk),
            Some(Ok(_)) => return Err(broken("its response is too large".to_owned())),
            Some(Err(error)) => return Err(unreachable(server_id, &error.into())),
            None => return Ok(body.freeze()),
        }
    }
}

/// A failed call, with the whole chain of causes.
pub(super) fn unreachable(server_id: ServerId, error: &HttpSendError) -> BlobError {
    BlobError::Unreachable { server_id, cause: error.to_string() }
}

fn header<'a>(response: &'a Response, name: &str) -> Option<&'a str> {
    response.headers().get(name)?.to_str().ok()
}

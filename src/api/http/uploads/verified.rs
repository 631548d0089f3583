//! The body of a tus request that comes with a digest.
//!
//! An upload keeps its bytes as they arrive, so a mismatch at the end could not be undone. Such a body is therefore
//! held in memory and verified first.

use axum::body::Body;
use axum::http::HeaderMap;
use futures_util::StreamExt;
use tokio::sync::{Semaphore, SemaphorePermit};

use crate::http::digests::RequestDigests;
use crate::http::linger::DrainOnDropBody;
use crate::http::write_routing::content_length;
use ringmaster_directory::error::{ApiError, ApiResult};
use ringmaster_platform::task;
use ringmaster_protocol::problem::Code;

/// The maximum size of a body with a digest. The chunk sizes that tus clients suggest are smaller.
const MAX_BYTES: u32 = 32 << 20;
/// The process-wide memory budget for buffered bodies, in bytes.
static MEMORY: Semaphore = Semaphore::const_new(4 * MAX_BYTES as usize);

/// A body that matches its digests, if it has any.
pub(super) struct VerifiedTusBody {
    pub(super) body: Body,
    /// Keep this until the body has been stored.
    pub(super) memory: Option<SemaphorePermit<'static>>,
}

impl VerifiedTusBody {
    pub(super) async fn read(body: Body, headers: &HeaderMap) -> ApiResult<Self> {
        let digests = RequestDigests::of(headers);
        if digests.as_ref().is_ok_and(RequestDigests::is_empty) {
            return Ok(Self { body, memory: None });
        }
        let mut body = DrainOnDropBody::new(body, headers);
        let digests = digests?;
        let length = content_length(headers).unwrap_or(MAX_BYTES.into());
        let length = u32::try_from(length).ok().filter(|length| *length <= MAX_BYTES).ok_or_else(too_large)?;
        let memory = MEMORY.try_acquire_many(length).map_err(|_| {
            ApiError::new(Code::Overloaded, "this node is verifying too many chunks: try again in a moment")
        })?;
        let mut bytes = Vec::with_capacity(length as usize);
        while let Some(chunk) = body.next().await {
            let chunk = chunk.map_err(|error| {
                ApiError::invalid("the body ended before it could be verified: send it again").because(error)
            })?;
            if bytes.len() + chunk.len() > length as usize {
                return Err(too_large());
            }
            bytes.extend_from_slice(&chunk);
        }
        let verifying = task::spawn_blocking(move || digests.verify(&bytes).map(|()| bytes));
        Ok(Self { body: Body::from(verifying.await.map_err(ApiError::internal)??), memory: Some(memory) })
    }
}

fn too_large() -> ApiError {
    ApiError::new(Code::TooLarge, "a chunk with a digest is limited to 32 MiB: send smaller chunks, or use /write")
}

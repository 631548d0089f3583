//! Avoids computing the SHA-256 of a signed upload twice.
//!
//! s3s verifies `x-amz-content-sha256` by hashing the body as it is read, and the directory computes the same digest
//! anyway. So the handlers of uploads take the body from here, together with the digest to compare. Every other handler
//! reads it through s3s.

use std::sync::Arc;

use axum::body::Body;
use futures_util::{TryStreamExt as _, stream};
use http::request::Parts;
use http::{Extensions, Method};
use parking_lot::Mutex;
use s3s::dto::StreamingBlob;

use ringmaster_domain::Sha256;

/// A body with its signed hash. Either s3s or the handler takes the body, whichever reads first.
#[derive(Clone)]
struct SignedPayload {
    sha256: Sha256,
    body: Arc<Mutex<Option<Body>>>,
}

impl SignedPayload {
    fn take(&self) -> Option<Body> {
        self.body.lock().take()
    }
}

/// Makes a body that has a payload hash available to [`take`], and returns the body for s3s.
pub(super) fn offer(head: &mut Parts, body: Body) -> Body {
    let mut sha256 = [0; 32];
    let mut values = head.headers.get_all("x-amz-content-sha256").iter();
    let is_hash = values.next().is_some_and(|value| hex::decode_to_slice(value, &mut sha256).is_ok());
    if head.method != Method::PUT || !is_hash || values.next().is_some() {
        return body;
    }
    let payload = SignedPayload { sha256: Sha256(sha256), body: Arc::new(Mutex::new(Some(body))) };
    head.extensions.insert(payload.clone());
    let opened = async move {
        payload.take().map(Body::into_data_stream).ok_or_else(|| axum::Error::new("it was already read"))
    };
    Body::from_stream(stream::once(opened).try_flatten())
}

/// The body of an upload, and the SHA-256 that the caller must verify because s3s does not. `parsed` is the body from
/// s3s.
pub(super) fn take(extensions: &Extensions, parsed: Option<StreamingBlob>) -> (StreamingBlob, Option<Sha256>) {
    match extensions.get::<SignedPayload>().and_then(|payload| Some((payload.take()?, payload.sha256))) {
        Some((body, sha256)) => (s3s::Body::http_body_unsync(body).into(), Some(sha256)),
        None => (parsed.unwrap_or_else(|| s3s::Body::empty().into()), None),
    }
}

//! Has s3s verify a version 4 signature without parsing or running the request.

use std::sync::Arc;

use http::{Extensions, HeaderMap, Method, Uri};
use parking_lot::Mutex;
use s3s::auth::{S3Auth, SecretKey};
use s3s::route::S3Route;
use s3s::service::S3ServiceBuilder;
use s3s::{Body, HttpRequest, HttpResponse, S3Error, S3Request, S3Response, S3Result, TrailingHeaders};

use super::unsigned_body::CARRIER_KEY;

/// A body that is checked against its hash or its chunks' signatures as it is read, and the trailers that follow it.
type DecodedS3Body = (Body, Option<TrailingHeaders>);

/// Returns the body of a correctly signed request, or the response with which s3s has refused it.
pub(in crate::s3) async fn verify(
    mut service: S3ServiceBuilder,
    key: S3SigningKey,
    request: HttpRequest,
) -> S3Result<Result<DecodedS3Body, Box<HttpResponse>>> {
    let capture = BodyCaptureRoute::default();
    service.set_auth(key);
    service.set_route(capture.clone());
    let refusal = call(service, request).await?;
    let captured = capture.0.lock().take();
    Ok(captured.ok_or_else(|| Box::new(refusal)))
}

pub(in crate::s3) async fn call(service: S3ServiceBuilder, request: HttpRequest) -> S3Result<HttpResponse> {
    let response = service.build().call(request).await;
    response.map_err(|error| S3Error::with_source(s3s::S3ErrorCode::InternalError, error.into()))
}

/// A route that catches every request whose signature s3s has verified. The default `check_access` refuses a request
/// without a signature.
#[derive(Clone, Default)]
struct BodyCaptureRoute(Arc<Mutex<Option<DecodedS3Body>>>);

#[async_trait::async_trait]
impl S3Route for BodyCaptureRoute {
    fn is_match(&self, _: &Method, _: &Uri, _: &HeaderMap, _: &mut Extensions) -> bool {
        true
    }

    async fn call(&self, request: S3Request<Body>) -> S3Result<S3Response<Body>> {
        *self.0.lock() = Some((request.input, request.trailing_headers));
        Ok(S3Response::new(Body::empty()))
    }
}

/// The one key that a request is signed with.
pub(in crate::s3) struct S3SigningKey {
    access_key: String,
    secret: SecretKey,
}

impl S3SigningKey {
    pub(in crate::s3) fn new(access_key: &str, secret: &str) -> Self {
        Self { access_key: access_key.to_owned(), secret: SecretKey::from(secret) }
    }

    /// A dummy key that belongs to no user, for requests that must pass through s3s without a client's version 4
    /// signature.
    pub(in crate::s3) fn carrier() -> Self {
        Self::new(CARRIER_KEY, CARRIER_KEY)
    }
}

#[async_trait::async_trait]
impl S3Auth for S3SigningKey {
    async fn get_secret_key(&self, access_key: &str) -> S3Result<SecretKey> {
        // `self.access_key` was parsed from the same request, so the two differ only if s3s parses the request
        // differently.
        if access_key == self.access_key { Ok(self.secret.clone()) } else { Err(s3s::s3_error!(InvalidAccessKeyId)) }
    }
}

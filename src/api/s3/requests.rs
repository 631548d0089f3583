//! One request, from its head to the head of its answer.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};

use axum::Router;
use axum::body::Body;
use axum::extract::{Request, State};
use axum::response::{IntoResponse, Response};
use futures_util::TryStreamExt as _;
use http::header::CONNECTION;
use http::{Extensions, HeaderMap, HeaderName, HeaderValue, Method, StatusCode, Uri, Version};
use s3s::access::{S3Access, S3AccessContext};
use s3s::auth::{S3Auth, SecretKey};
use s3s::config::{S3Config, S3ConfigProvider, StaticConfigProvider};
use s3s::route::S3Route;
use s3s::service::S3ServiceBuilder;
use s3s::{S3Error, S3Request, S3Response, S3Result};
use tokio::time::Instant;
use tracing::Instrument as _;

use super::context::RequestContext;
use super::error::{About, of};
use super::host::Hosts;
use super::names::Buckets;
use super::prepared::{Prepared, Withheld, check_bucket_configuration, prepare};
use super::session::S3Session;
use super::{allowed, chunks, cors, responses, signed};
use crate::connection;
use crate::http::linger::{Lingering, expects_continue};
use ringmaster_client::request_id::in_request;
use ringmaster_directory::metrics::requests::Asked;
use ringmaster_directory::node::App;
use ringmaster_directory::service::caller::Caller;
use ringmaster_directory::service::shedding::Class;
use ringmaster_listener::Origin;

const REQUEST_ID: HeaderName = HeaderName::from_static("x-amz-request-id");
/// Whom a request expects to own its bucket, and that of a copy's source.
const OWNERS: [&str; 2] = ["x-amz-expected-bucket-owner", "x-amz-source-expected-bucket-owner"];
/// The largest document that comes in a request: the list of the 10,000 parts of an upload has some 3 MB.
const LARGEST_DOCUMENT: usize = 8 << 20;

/// What answers at the port for S3.
pub(crate) fn router(node: App, settings: ringmaster_config::S3) -> Router {
    let mut config = S3Config::default();
    config.xml_max_body_size = LARGEST_DOCUMENT;
    let config: Arc<dyn S3ConfigProvider> = Arc::new(StaticConfigProvider::new(Arc::new(config)));
    let port = Port { node, settings: Arc::new(settings), config };
    Router::new().fallback(answer).with_state(Arc::new(port))
}

struct Port {
    node: App,
    settings: Arc<ringmaster_config::S3>,
    config: Arc<dyn S3ConfigProvider>,
}

/// Gives a request its id, has it answered, and tells the log and the counts what came of it.
async fn answer(State(port): State<Arc<Port>>, request: Request) -> Response {
    let begun = Instant::now();
    let id = hex::encode(port.node.clock.random::<8>()).to_uppercase();
    let origin = request.extensions().get::<Origin>().copied();
    let from = origin.map(|origin| tracing::field::display(origin.address));
    let (node_id, method) = (port.node.node_id, request.method().clone());
    // No path: it is the name of a file.
    let span = tracing::info_span!("request", request_id = %id, %node_id, door = "s3", %method, call = tracing::field::Empty, from);
    let origin = cors::allowed(request.headers(), &port.settings.cors_origins);
    let course = RequestContext::new(&id);
    let awaits_continue = request.version() == Version::HTTP_11 && expects_continue(request.headers());
    let body_began = Arc::new(AtomicBool::new(false));
    let answered = in_request(&id, port.answer(request, &course, body_began.clone()).instrument(span.clone())).await;
    let _entered = span.enter();
    let mut response = match answered {
        Ok(response) => response,
        Err(error) => {
            let error = course.note(error);
            let told = error.to_http_response().map(|response| responses::finish(response, &course));
            told.unwrap_or_else(|_| StatusCode::INTERNAL_SERVER_ERROR.into_response())
        }
    };
    course.log(&span, response.status());
    let asked = Asked { door: "s3", call: course.call().to_owned() };
    port.node.count(asked, response.status().as_u16(), begun.elapsed());
    let headers = response.headers_mut();
    // The client got no `100 Continue`, because it was refused or its body is empty. It may send the body anyway, and
    // botocore mistakes the next response on the connection for this one.
    if awaits_continue && !body_began.load(Ordering::Relaxed) {
        headers.insert(CONNECTION, HeaderValue::from_static("close"));
    }
    if let Some(origin) = origin {
        cors::share(headers, origin);
    }
    if let Ok(value) = HeaderValue::from_str(&id) {
        headers.insert(REQUEST_ID, value);
    }
    response
}

impl Port {
    /// Passes the request through s3s twice: to verify its signature and then, after [`prepare`], to run its operation.
    async fn answer(
        &self,
        request: Request,
        course: &RequestContext,
        body_began: Arc<AtomicBool>,
    ) -> S3Result<Response> {
        let (mut head, body) = request.into_parts();
        if let Some(answer) = cors::preflight(&head, &self.settings.cors_origins) {
            return answer;
        }
        let is_empty = http_body::Body::is_end_stream(&body);
        // A refused client may still be sending, and would see its connection break before it reads the error.
        let body = Lingering::new(body, &head.headers).inspect_ok(move |_| body_began.store(true, Ordering::Relaxed));
        let access_key = signed::signer(&mut head)?;
        let known = Caller::signing(&self.node, &access_key, connection(&head.extensions)).await;
        let (caller, secret) = known.map_err(|error| of(error, About::Bucket))?;
        signed::accept_any_region(&mut head, &secret.0)?;
        let session = S3Session { caller: caller.clone(), settings: self.settings.clone(), course: course.clone() };
        let key = Key { access_key, secret: SecretKey::from(&*secret.0) };
        // s3s needs the length of the body, and only knows that of an empty one without a header.
        let body = match is_empty {
            true => s3s::Body::empty(),
            false => s3s::Body::http_body_unsync(chunks::cut(&head.headers, Body::from_stream(body))),
        };

        let verified = Verified::default();
        let mut verifier = self.service(session.clone(), key.clone());
        verifier.set_route(verified.clone());
        let refusal = call(verifier, http::Request::from_parts(head, body)).await?;
        let Some(request) = verified.take() else { return Ok(responses::finish(refusal, course)) };

        let Prepared { mut request, overrides, document } = prepare(request)?;
        check_bucket_configuration(&mut request, &self.hosts()).await?;
        let mut service = self.service(session, key);
        service.set_access(Gate { caller, course: course.clone() });
        let mut response = call(service, request).await?;
        if let Some(error) = document.and_then(|end| end.error()) {
            return Err(error);
        }
        if matches!(course.call(), "GetObject" | "HeadObject") {
            responses::finish_read(&mut response, &overrides);
        }
        Ok(responses::finish(response, course))
    }

    fn hosts(&self) -> Hosts {
        Hosts { domain: self.settings.domain.clone() }
    }

    fn service(&self, session: S3Session, key: Key) -> S3ServiceBuilder {
        let mut service = S3ServiceBuilder::new(session);
        service.set_config(self.config.clone());
        // s3s consults the `Gate` only if it has a source of keys, even for a request without a signature.
        service.set_auth(key);
        service.set_host(self.hosts());
        service.set_validation(Buckets);
        service
    }
}

async fn call(service: S3ServiceBuilder, request: s3s::HttpRequest) -> S3Result<s3s::HttpResponse> {
    let response = service.build().call(request).await;
    response.map_err(|error| S3Error::with_source(s3s::S3ErrorCode::InternalError, error.into()))
}

/// A route that catches every request whose signature s3s has verified, before s3s parses it. The default
/// `check_access` refuses a request without a signature.
#[derive(Clone, Default)]
struct Verified(Arc<Mutex<Option<S3Request<s3s::Body>>>>);

impl Verified {
    fn take(&self) -> Option<S3Request<s3s::Body>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).take()
    }
}

#[async_trait::async_trait]
impl S3Route for Verified {
    fn is_match(&self, _: &Method, _: &Uri, _: &HeaderMap, _: &mut Extensions) -> bool {
        true
    }

    async fn call(&self, request: S3Request<s3s::Body>) -> S3Result<S3Response<s3s::Body>> {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner) = Some(request);
        Ok(S3Response::new(s3s::Body::empty()))
    }
}

/// The one key that a request is signed with.
#[derive(Clone)]
struct Key {
    access_key: String,
    secret: SecretKey,
}

#[async_trait::async_trait]
impl S3Auth for Key {
    async fn get_secret_key(&self, access_key: &str) -> S3Result<SecretKey> {
        // What has found the key has read the same header.
        if access_key == self.access_key { Ok(self.secret.clone()) } else { Err(s3s::s3_error!(InvalidAccessKeyId)) }
    }
}

/// Admits a verified request once its operation is known, before any of its body is read.
struct Gate {
    caller: Caller,
    course: RequestContext,
}

#[async_trait::async_trait]
impl S3Access for Gate {
    async fn check(&self, request: &mut S3AccessContext<'_>) -> S3Result<()> {
        // Only a request whose signature was verified has this extension.
        let Some(Withheld { headers, .. }) = request.extensions_mut().get::<Withheld>() else {
            return Err(s3s::s3_error!(AccessDenied, "the request is not signed: sign it with an access key"));
        };
        let headers = headers.clone();
        let call = request.s3_op().name();
        self.course.begins(call, request.s3_path());
        allowed::check(call, request.method(), request.uri().query().unwrap_or_default(), &headers)?;
        self.check_owner(request.headers()).await?;
        let user = async { self.caller.known_here().await.ok() };
        let in_hand = self.caller.node().shedding.begin(class(call), user).await;
        let in_hand = in_hand.map_err(|error| of(error, About::Object))?;
        if let Some(in_hand) = &in_hand {
            self.caller.has_in_hand(in_hand);
        }
        self.course.holds(in_hand);
        // The documents that come with these are read whole, and more of them than a stranger may send.
        if request.method() == Method::POST {
            self.caller.is_known().await.map_err(|error| of(error, About::Object))?;
        }
        Ok(())
    }
}

impl Gate {
    /// A request may say whose buckets it means. All that a key reaches are its user's.
    async fn check_owner(&self, headers: &HeaderMap) -> S3Result<()> {
        let expected: Vec<&HeaderValue> = OWNERS.iter().filter_map(|name| headers.get(*name)).collect();
        if expected.is_empty() {
            return Ok(());
        }
        let user = self.caller.user().await.map_err(|error| of(error, About::Bucket))?.to_string();
        if expected.iter().all(|expected| *expected == user.as_str()) {
            return Ok(());
        }
        Err(s3s::s3_error!(AccessDenied, "the expected bucket owner does not match: the owner is user {user}"))
    }
}

/// What a call asks of the node.
fn class(call: &str) -> Class {
    match call {
        "PutObject" | "UploadPart" | "UploadPartCopy" => Class::Uploads,
        "ListObjects"
        | "ListObjectsV2"
        | "ListBuckets"
        | "ListParts"
        | "ListMultipartUploads"
        | "ListObjectVersions" => Class::Listings,
        _ if call.starts_with("Get") || call.starts_with("Head") => Class::Reads,
        _ => Class::Writes,
    }
}

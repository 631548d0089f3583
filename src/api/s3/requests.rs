//! One request, from its head to the head of its answer.

use std::sync::Arc;
use std::time::Instant;

use axum::Router;
use axum::body::Body;
use axum::extract::{Request, State};
use axum::response::{IntoResponse, Response};
use http::{HeaderMap, HeaderName, HeaderValue, Method, StatusCode};
use s3s::access::{S3Access, S3AccessContext};
use s3s::auth::{S3Auth, SecretKey};
use s3s::config::{S3Config, S3ConfigProvider, StaticConfigProvider};
use s3s::service::S3ServiceBuilder;
use s3s::{S3Error, S3Result};
use tracing::Instrument as _;

use super::context::RequestContext;
use super::error::{About, of};
use super::host::Hosts;
use super::names::Buckets;
use super::session::S3Session;
use super::{attributes, chunks, cors, signed};
use crate::connection;
use crate::http::linger::Lingering;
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
    let answered = in_request(&id, port.answer(request, &course).instrument(span.clone())).await;
    let _entered = span.enter();
    let mut response = match answered {
        Ok(response) => response,
        Err(error) => {
            let error = course.note(error);
            let told = error.to_http_response().map(|response| response.map(Body::new));
            told.unwrap_or_else(|_| StatusCode::INTERNAL_SERVER_ERROR.into_response())
        }
    };
    course.log(&span, response.status());
    let asked = Asked { door: "s3", call: course.call().to_owned() };
    port.node.count(asked, response.status().as_u16(), begun.elapsed());
    let headers = response.headers_mut();
    if let Some(origin) = origin {
        cors::share(headers, origin);
    }
    if let Ok(value) = HeaderValue::from_str(&id) {
        headers.insert(REQUEST_ID, value);
    }
    response
}

impl Port {
    async fn answer(&self, request: Request, course: &RequestContext) -> S3Result<Response> {
        let (mut head, body) = request.into_parts();
        if let Some(answer) = cors::preflight(&head, &self.settings.cors_origins) {
            return answer;
        }
        let is_empty = http_body::Body::is_end_stream(&body);
        // Whoever is refused is still sending, and would see its connection break where it should read why.
        let body = Body::from_stream(Lingering::new(body, &head.headers));
        let access_key = signed::signer(&mut head)?;
        let known = Caller::signing(&self.node, &access_key, connection(&head.extensions)).await;
        let (caller, secret) = known.map_err(|error| of(error, About::Bucket))?;
        let mut service = S3ServiceBuilder::new(S3Session {
            caller: caller.clone(),
            settings: self.settings.clone(),
            course: course.clone(),
        });
        service.set_config(self.config.clone());
        service.set_auth(Key { access_key, secret: SecretKey::from(&*secret.0) });
        service.set_access(Gate { caller, course: course.clone() });
        service.set_host(Hosts { domain: self.settings.domain.clone() });
        service.set_validation(Buckets);
        // s3s wants to be told how much comes, be it by a body that is none.
        let body = match is_empty {
            true => s3s::Body::empty(),
            false => s3s::Body::http_body_unsync(chunks::cut(&head.headers, body)),
        };
        let request = http::Request::from_parts(head, body);
        let answered = service.build().call(request).await;
        let answer = answered.map_err(|error| S3Error::with_source(s3s::S3ErrorCode::InternalError, error.into()))?;
        if answer.status().as_u16() >= 400 {
            course.read_code(answer.body().bytes().as_deref().unwrap_or_default());
        }
        let quoted = answer.body().bytes().filter(|_| course.call() == "GetObjectAttributes");
        let unquoted = quoted.and_then(|answer| attributes::unquoted(&answer));
        Ok(answer.map(|body| unquoted.map_or_else(|| Body::new(body), Body::from)))
    }
}

/// The one key that a request is signed with.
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

/// Asked once the signature is found to be right, before anything of the body is read.
struct Gate {
    caller: Caller,
    course: RequestContext,
}

#[async_trait::async_trait]
impl S3Access for Gate {
    async fn check(&self, request: &mut S3AccessContext<'_>) -> S3Result<()> {
        let call = request.s3_op().name();
        self.course.begins(call);
        if request.credentials().is_none() {
            return Err(s3s::s3_error!(AccessDenied, "the request is not signed: sign it with an access key"));
        }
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
        Err(s3s::s3_error!(AccessDenied, "the request expects another owner of the bucket: here that is user {user}"))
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

//! The S3 request pipeline: CORS, signature verification, authorization and dispatch.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};

use axum::Router;
use axum::body::Body;
use axum::extract::{Request, State};
use axum::response::{IntoResponse, Response};
use futures_util::TryStreamExt as _;
use http::header::{CONNECTION, CONTENT_SECURITY_POLICY, CONTENT_TYPE, X_CONTENT_TYPE_OPTIONS};
use http::request::Parts;
use http::{HeaderMap, HeaderName, HeaderValue, Method, StatusCode, Version};
use s3s::S3Result;
use s3s::config::{S3Config, S3ConfigProvider, StaticConfigProvider};
use s3s::service::S3ServiceBuilder;
use tokio::time::Instant;
use tracing::Instrument as _;

use super::context::RequestContext;
use super::cors::CrossOrigin;
use super::documents::{self, CheckedDocument};
use super::error::{About, of};
use super::form::{Form, FormSignature, Upload};
use super::gate::{Admitted, Gate};
use super::host::{Hosts, Target};
use super::names::Buckets;
use super::prepared::{Prepared, Verified, prepare};
use super::session::S3Session;
use super::signed::{Key, Place, Signing, call};
use super::{chunks, cors, form, guesses, health, host, payload, responses, signed};
use crate::connection;
use crate::http::linger::{Lingering, expects_continue};
use ringmaster_client::request_id::in_request;
use ringmaster_directory::metrics::requests::Asked;
use ringmaster_directory::node::App;
use ringmaster_directory::service::caller::{Caller, SecretKey};
use ringmaster_listener::Origin;

const REQUEST_ID: HeaderName = HeaderName::from_static("x-amz-request-id");
const SANDBOX: HeaderValue =
    HeaderValue::from_static("sandbox allow-downloads allow-forms allow-modals allow-popups allow-scripts");

/// Builds the router of the S3 port.
pub(crate) fn router(node: App, settings: ringmaster_config::S3) -> Router {
    let config: Arc<dyn S3ConfigProvider> = Arc::new(StaticConfigProvider::new(Arc::new(S3Config::default())));
    let port = Port { node, settings: Arc::new(settings), config };
    Router::new().fallback(answer).with_state(Arc::new(port))
}

struct Port {
    node: App,
    settings: Arc<ringmaster_config::S3>,
    config: Arc<dyn S3ConfigProvider>,
}

/// Details that are collected while a request is processed, and needed for its response.
struct Notes {
    target: Target,
    course: RequestContext,
    /// The key that the request claims to be signed with.
    access_key: OnceLock<String>,
    body_began: Arc<AtomicBool>,
}

/// Assigns the request an id, handles it, and records the outcome in the log and the metrics.
async fn answer(State(port): State<Arc<Port>>, request: Request) -> Response {
    let begun = Instant::now();
    let id = hex::encode(port.node.clock.random::<8>()).to_uppercase();
    let origin = request.extensions().get::<Origin>().copied();
    let from = origin.map(|origin| tracing::field::display(origin.address));
    let (node_id, method) = (port.node.node_id, request.method().clone());
    // The path is not logged, because it contains a file name.
    let span = tracing::info_span!("request", request_id = %id, %node_id, door = "s3", %method, call = tracing::field::Empty, from);
    let (head, body) = request.into_parts();
    let (target, course) = (port.hosts().target(&head), RequestContext::new(&id));
    let notes = Notes { target, course: course.clone(), access_key: OnceLock::new(), body_began: Arc::default() };
    let cross_origin = CrossOrigin::of(&head);
    let awaits_continue = head.version == Version::HTTP_11 && expects_continue(&head.headers);
    let answering = async {
        let (bucket, origins) = (notes.target.bucket.as_deref(), &port.settings.cors_origins);
        if method == Method::OPTIONS {
            return (cors::preflight(cross_origin, &port.node, bucket, origins).await, HeaderMap::new());
        }
        let answered = port.answer(head, body, &notes).await;
        // A form names its access key only in its body.
        match cross_origin {
            Some(asked) => {
                (answered, asked.response_headers(&port.node, notes.access_key.get(), bucket, origins).await)
            }
            None => (answered, HeaderMap::new()),
        }
    };
    let (answered, shared) = in_request(&id, answering.instrument(span.clone())).await;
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
    if awaits_continue && !notes.body_began.load(Ordering::Relaxed) {
        headers.insert(CONNECTION, HeaderValue::from_static("close"));
    }
    headers.extend(shared);
    if let Ok(value) = HeaderValue::from_str(&id) {
        headers.insert(REQUEST_ID, value);
    }
    response
}

impl Port {
    async fn answer(&self, mut head: Parts, body: Body, notes: &Notes) -> S3Result<Response> {
        let Notes { target, course, .. } = notes;
        let body_began = notes.body_began.clone();
        let is_empty = http_body::Body::is_end_stream(&body);
        // A refused client may still be sending, and would see its connection break before it reads the error.
        let body = Lingering::new(body, &head.headers).inspect_ok(move |_| body_began.store(true, Ordering::Relaxed));
        let body = Body::from_stream(body);
        let (signing, caller, key) = match signed::signer(&mut head)? {
            Some((signing, access_key)) => {
                let (caller, secret) = self.signing(&head, signing, &access_key, notes).await?;
                let checked = match signing {
                    Signing::V2(_) => signed::verify_v2(&mut head, target, &secret.0, self.node.clock.agreed_ms()),
                    _ => signed::accept_any_region(&mut head, &secret.0),
                };
                guesses::limit(&caller, checked)?;
                (signing, caller, Key::new(&access_key, &secret.0))
            }
            // Boxed, so that other requests do not have to copy its large state.
            None if form::is_upload(&head) => return Box::pin(self.answer_form(head, body, notes)).await,
            None => match health::status(&self.node, &head).filter(|_| !target.is_in_host) {
                Some(status) => return Ok(status.into_response()),
                None => (Signing::Anonymous, self.anonymous(&head), Key::carrier()),
            },
        };
        let session = S3Session::new(caller, self.settings.clone(), course.clone());
        let carrier = match signing {
            Signing::V4(_) => None,
            _ => signed::carrier(&mut head.headers, self.node.clock.wall_ms())?,
        };
        // s3s needs the length of the body, and only knows that of an empty one without a header.
        let body = match is_empty {
            true => s3s::Body::empty(),
            false => {
                let body = payload::offer(&mut head, body);
                s3s::Body::http_body_unsync(chunks::cut(&head.headers, body))
            }
        };
        let (verifiable, key) = match (signing, carrier) {
            (Signing::V4(_), _) => (head.clone(), key),
            (_, Some(carrier)) => (carrier, Key::carrier()),
            (_, None) => return self.run(Verified { head, body, trailers: None, signing }, session, target).await,
        };
        let checked =
            signed::verify(self.service(session.clone()), key, http::Request::from_parts(verifiable, body)).await?;
        guesses::limit_verified(&session.caller, &checked)?;
        match checked {
            Ok((body, trailers)) => self.run(Verified { head, body, trailers, signing }, session, target).await,
            Err(refusal) => Ok(responses::finish(*refusal, course)),
        }
    }

    async fn answer_form(&self, head: Parts, body: Body, notes: &Notes) -> S3Result<Response> {
        let form = Form::read(&head, &notes.target, body).await?;
        let (signing, caller, secret) = match form.signature()? {
            Some(signature) => {
                let signing = match signature {
                    FormSignature::V2 { .. } => Signing::V2(Place::Form),
                    FormSignature::V4 { .. } => Signing::V4(Place::Form),
                };
                let (caller, secret) = self.signing(&head, signing, signature.access_key(), notes).await?;
                (signing, caller, Some(secret.0))
            }
            None => (Signing::Anonymous, self.anonymous(&head), None),
        };
        let is_secure = host::is_secure(&self.node, &head.extensions);
        let checked = form.verify(head, &notes.target, is_secure, secret.as_deref(), self.node.clock.agreed_ms());
        let Upload { head, body, end, success } = guesses::limit(&caller, checked)?;
        let session = S3Session::new(caller, self.settings.clone(), notes.course.clone());
        let target = self.hosts().target(&head);
        let verified = Verified { head, body: s3s::Body::http_body_unsync(body), trailers: None, signing };
        let stored = self.run(verified, session, &target).await;
        end.error().map_or_else(|| stored.map(|stored| success.respond(stored)), Err)
    }

    /// Finds the secret of an access key. The caller must not be used before the signature has been verified with it.
    async fn signing(
        &self,
        head: &Parts,
        signing: Signing,
        access_key: &str,
        notes: &Notes,
    ) -> S3Result<(Caller, SecretKey)> {
        notes.access_key.get_or_init(|| access_key.to_owned());
        if matches!(signing, Signing::V2(_)) && !self.settings.signature_v2 {
            return Err(signed::v2_is_disabled());
        }
        let known = Caller::signing(&self.node, access_key, connection(&head.extensions)).await;
        known.map_err(|error| of(error, About::Bucket))
    }

    fn anonymous(&self, head: &Parts) -> Caller {
        Caller::anonymous(&self.node, connection(&head.extensions))
    }

    /// Has s3s parse the request and, once the gate has authorized it, run its operation.
    async fn run(&self, verified: Verified, session: S3Session, target: &Target) -> S3Result<Response> {
        let (course, signing, trailers) = (session.course.clone(), verified.signing, verified.trailers.clone());
        let Prepared { mut request, overrides } = prepare(verified)?;
        let has_two_passes = documents::is_possible(&request, target);
        let gate = Gate::new(session.clone(), has_two_passes);
        let service = || {
            let mut service = self.service(session.clone());
            // s3s consults the gate only if it has a source of keys, although the request has no signature any more.
            service.set_auth(Key::carrier());
            service.set_access(gate.clone());
            service
        };
        // s3s has no hook between the gate and its XML parser, where a document must be read.
        if has_two_passes {
            let (mut head, mut body) = request.into_parts();
            let refusal = call(service(), http::Request::from_parts(head.clone(), s3s::Body::empty())).await?;
            let Some(Admitted { operation, headers }) = gate.admitted() else {
                return Ok(responses::finish(refusal, &course));
            };
            if documents::is_expected(operation) {
                let document = Box::pin(documents::read(operation, headers, body, trailers)).await?;
                head.extensions.insert(CheckedDocument(document.clone()));
                body = document.into();
            }
            request = http::Request::from_parts(head, body);
        }
        let mut response = call(service(), request).await?;
        if matches!(course.call(), "GetObject" | "HeadObject") {
            responses::finish_read(&mut response, &overrides);
            let is_link = matches!(signing, Signing::Anonymous | Signing::V2(Place::Query) | Signing::V4(Place::Query));
            if is_link && response.status().is_success() {
                sandbox(response.headers_mut());
            }
        }
        Ok(responses::finish(response, &course))
    }

    fn hosts(&self) -> Hosts {
        Hosts { domain: self.settings.domain.clone() }
    }

    fn service(&self, session: S3Session) -> S3ServiceBuilder {
        let mut service = S3ServiceBuilder::new(session);
        service.set_config(self.config.clone());
        service.set_host(self.hosts());
        service.set_validation(Buckets);
        service
    }
}

/// Gives a public or presigned object an origin of its own, so that its scripts reach neither other pages nor cookies.
fn sandbox(headers: &mut HeaderMap) {
    // Browsers do not show a PDF file in a sandbox, and their viewers give it no access to its origin.
    if headers.get(CONTENT_TYPE).is_some_and(|kind| kind == "application/pdf") {
        headers.insert(X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
    } else {
        headers.insert(CONTENT_SECURITY_POLICY, SANDBOX);
    }
}

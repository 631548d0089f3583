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

use super::context::S3RequestContext;
use super::cors::CorsRequest;
use super::documents::{self, CheckedDocument};
use super::error::{S3ResourceKind, to_s3};
use super::form::{FormPutRequest, FormSignature, PostObjectForm};
use super::gate::{AdmittedOperation, S3AccessGate};
use super::host::{BucketHostParser, S3UrlTarget};
use super::names::BucketNameValidator;
use super::prepared::{PreparedS3Request, VerifiedS3Request, prepare};
use super::session::S3Session;
use super::signed::{S3SigningKey, SignatureKind, SignatureLocation, call};
use super::{chunks, cors, form, health, host, payload, responses, signature_throttle, signed};
use crate::connection;
use crate::http::linger::{DrainOnDropBody, expects_continue};
use ringmaster_client::request_id::in_request;
use ringmaster_directory::metrics::requests::RequestLabels;
use ringmaster_directory::node::SharedNode;
use ringmaster_directory::service::caller::{Caller, SecretKey};
use ringmaster_listener::ClientOrigin;

const REQUEST_ID: HeaderName = HeaderName::from_static("x-amz-request-id");
const SANDBOX: HeaderValue =
    HeaderValue::from_static("sandbox allow-downloads allow-forms allow-modals allow-popups allow-scripts");

/// Builds the router of the S3 port.
pub(crate) fn router(node: SharedNode, settings: ringmaster_config::S3Section) -> Router {
    let config: Arc<dyn S3ConfigProvider> = Arc::new(StaticConfigProvider::new(Arc::new(S3Config::default())));
    let endpoint = S3Endpoint { node, settings: Arc::new(settings), config };
    Router::new().fallback(handle).with_state(Arc::new(endpoint))
}

struct S3Endpoint {
    node: SharedNode,
    settings: Arc<ringmaster_config::S3Section>,
    config: Arc<dyn S3ConfigProvider>,
}

/// Details that are collected while a request is processed, and needed for its response.
struct S3RequestInfo {
    target: S3UrlTarget,
    context: S3RequestContext,
    /// The key that the request claims to be signed with.
    access_key: OnceLock<String>,
    body_began: Arc<AtomicBool>,
}

/// Assigns the request an id, handles it, and records the outcome in the log and the metrics.
async fn handle(State(endpoint): State<Arc<S3Endpoint>>, request: Request) -> Response {
    let started = Instant::now();
    let id = hex::encode(endpoint.node.clock.random::<8>()).to_uppercase();
    let origin = request.extensions().get::<ClientOrigin>().copied();
    let from = origin.map(|origin| tracing::field::display(origin.address));
    let (node_id, method) = (endpoint.node.node_id, request.method().clone());
    // The path is not logged, because it contains a file name.
    let span = tracing::info_span!("request", request_id = %id, %node_id, door = "s3", %method, call = tracing::field::Empty, from);
    let (head, body) = request.into_parts();
    let (target, context) = (endpoint.hosts().target(&head), S3RequestContext::new(&id));
    let info =
        S3RequestInfo { target, context: context.clone(), access_key: OnceLock::new(), body_began: Arc::default() };
    let cross_origin = CorsRequest::of(&head);
    let awaits_continue = head.version == Version::HTTP_11 && expects_continue(&head.headers);
    let handling = async {
        let (bucket, origins) = (info.target.bucket.as_deref(), &endpoint.settings.cors_origins);
        if method == Method::OPTIONS {
            return (cors::preflight(cross_origin, &endpoint.node, bucket, origins).await, HeaderMap::new());
        }
        let result = endpoint.handle(head, body, &info).await;
        // The CORS rules are looked up with the access key. This happens after the request is handled, because a form
        // upload has its key only in the body.
        match cross_origin {
            Some(cors_request) => {
                (result, cors_request.response_headers(&endpoint.node, info.access_key.get(), bucket, origins).await)
            }
            None => (result, HeaderMap::new()),
        }
    };
    let (result, cors_headers) = in_request(&id, handling.instrument(span.clone())).await;
    let _entered = span.enter();
    let mut response = match result {
        Ok(response) => response,
        Err(error) => {
            let error = context.record_error(error);
            let converted = error.to_http_response().map(|response| responses::finish(response, &context));
            converted.unwrap_or_else(|_| StatusCode::INTERNAL_SERVER_ERROR.into_response())
        }
    };
    context.log(&span, response.status());
    let labels = RequestLabels { door: "s3", call: context.operation().to_owned() };
    endpoint.node.count_request(labels, response.status().as_u16(), started.elapsed());
    let headers = response.headers_mut();
    // Close the connection if the client got no `100 Continue`, because it was refused or its body is empty. It may
    // send the body anyway, and botocore mistakes the next response on the connection for this one.
    if awaits_continue && !info.body_began.load(Ordering::Relaxed) {
        headers.insert(CONNECTION, HeaderValue::from_static("close"));
    }
    headers.extend(cors_headers);
    if let Ok(value) = HeaderValue::from_str(&id) {
        headers.insert(REQUEST_ID, value);
    }
    response
}

impl S3Endpoint {
    async fn handle(&self, mut head: Parts, body: Body, info: &S3RequestInfo) -> S3Result<Response> {
        let S3RequestInfo { target, context, .. } = info;
        let body_began = info.body_began.clone();
        let is_empty = http_body::Body::is_end_stream(&body);
        // Drain the body if the request is refused. A client that is still sending would otherwise see its connection
        // break before it reads the error.
        let body =
            DrainOnDropBody::new(body, &head.headers).inspect_ok(move |_| body_began.store(true, Ordering::Relaxed));
        let body = Body::from_stream(body);
        let (signing, caller, key) = match signed::signer(&mut head)? {
            Some((signing, access_key)) => {
                let (caller, secret) = self.signing(&head, signing, &access_key, info).await?;
                let checked = match signing {
                    SignatureKind::V2(_) => {
                        signed::verify_v2(&mut head, target, &secret.0, self.node.clock.agreed_ms())
                    }
                    _ => signed::accept_any_region(&mut head, &secret.0),
                };
                signature_throttle::limit(&caller, checked)?;
                (signing, caller, S3SigningKey::new(&access_key, &secret.0))
            }
            // Boxed, so that other requests do not have to copy its large state.
            None if form::is_upload(&head) => return Box::pin(self.handle_form(head, body, info)).await,
            None => match health::status(&self.node, &head).filter(|_| !target.is_in_host) {
                Some(status) => return Ok(status.into_response()),
                None => (SignatureKind::Anonymous, self.anonymous(&head), S3SigningKey::carrier()),
            },
        };
        let session = S3Session::new(caller, self.settings.clone(), context.clone());
        let carrier = match signing {
            SignatureKind::V4(_) => None,
            _ => signed::carrier(&mut head.headers, self.node.clock.wall_ms())?,
        };
        // s3s needs the body's length. Without a `Content-Length` header it knows the length only of `Body::empty`, so
        // an empty body must not be passed as a stream.
        let body = match is_empty {
            true => s3s::Body::empty(),
            false => {
                let body = payload::offer(&mut head, body);
                s3s::Body::http_body_unsync(chunks::rechunk(&head.headers, body))
            }
        };
        let (verifiable, key) = match (signing, carrier) {
            (SignatureKind::V4(_), _) => (head.clone(), key),
            (_, Some(carrier)) => (carrier, S3SigningKey::carrier()),
            (_, None) => {
                return self.run(VerifiedS3Request { head, body, trailers: None, signing }, session, target).await;
            }
        };
        let checked =
            signed::verify(self.service(session.clone()), key, http::Request::from_parts(verifiable, body)).await?;
        signature_throttle::limit_verified(&session.caller, &checked)?;
        match checked {
            Ok((body, trailers)) => {
                self.run(VerifiedS3Request { head, body, trailers, signing }, session, target).await
            }
            Err(refusal) => Ok(responses::finish(*refusal, context)),
        }
    }

    async fn handle_form(&self, head: Parts, body: Body, info: &S3RequestInfo) -> S3Result<Response> {
        let form = PostObjectForm::read(&head, &info.target, body).await?;
        let (signing, caller, secret) = match form.signature()? {
            Some(signature) => {
                let signing = match signature {
                    FormSignature::V2 { .. } => SignatureKind::V2(SignatureLocation::Form),
                    FormSignature::V4 { .. } => SignatureKind::V4(SignatureLocation::Form),
                };
                let (caller, secret) = self.signing(&head, signing, signature.access_key(), info).await?;
                (signing, caller, Some(secret.0))
            }
            None => (SignatureKind::Anonymous, self.anonymous(&head), None),
        };
        let is_secure = host::is_secure(&self.node, &head.extensions);
        let checked = form.verify(head, &info.target, is_secure, secret.as_deref(), self.node.clock.agreed_ms());
        let FormPutRequest { head, body, verification, success } = signature_throttle::limit(&caller, checked)?;
        let session = S3Session::new(caller, self.settings.clone(), info.context.clone());
        let target = self.hosts().target(&head);
        let verified = VerifiedS3Request { head, body: s3s::Body::http_body_unsync(body), trailers: None, signing };
        let stored = self.run(verified, session, &target).await;
        verification.error().map_or_else(|| stored.map(|stored| success.respond(stored)), Err)
    }

    /// Finds the secret of an access key. The caller must not be used before the signature has been verified with it.
    async fn signing(
        &self,
        head: &Parts,
        signing: SignatureKind,
        access_key: &str,
        info: &S3RequestInfo,
    ) -> S3Result<(Caller, SecretKey)> {
        info.access_key.get_or_init(|| access_key.to_owned());
        if matches!(signing, SignatureKind::V2(_)) && !self.settings.signature_v2 {
            return Err(signed::v2_is_disabled());
        }
        let known = Caller::signing(&self.node, access_key, connection(&head.extensions)).await;
        known.map_err(|error| to_s3(error, S3ResourceKind::Bucket))
    }

    fn anonymous(&self, head: &Parts) -> Caller {
        Caller::anonymous(&self.node, connection(&head.extensions))
    }

    /// Has s3s parse the request and, once the gate has authorized it, run its operation.
    async fn run(&self, verified: VerifiedS3Request, session: S3Session, target: &S3UrlTarget) -> S3Result<Response> {
        let (context, signing, trailers) = (session.context.clone(), verified.signing, verified.trailers.clone());
        let PreparedS3Request { mut request, overrides } = prepare(verified)?;
        let has_two_passes = documents::is_possible(&request, target);
        let gate = S3AccessGate::new(session.clone(), has_two_passes);
        let service = || {
            let mut service = self.service(session.clone());
            // s3s calls the access hook only if an authentication provider is set. The signature has already been
            // verified and removed, so a dummy key suffices.
            service.set_auth(S3SigningKey::carrier());
            service.set_access(gate.clone());
            service
        };
        // An XML body must be checked after the access check but before s3s parses it, and s3s has no hook there. So a
        // first pass without the body runs only the access check.
        if has_two_passes {
            let (mut head, mut body) = request.into_parts();
            let refusal = call(service(), http::Request::from_parts(head.clone(), s3s::Body::empty())).await?;
            let Some(AdmittedOperation { operation, headers }) = gate.admitted() else {
                return Ok(responses::finish(refusal, &context));
            };
            if documents::is_expected(operation) {
                let document = Box::pin(documents::read(operation, headers, body, trailers)).await?;
                head.extensions.insert(CheckedDocument(document.clone()));
                body = document.into();
            }
            request = http::Request::from_parts(head, body);
        }
        let mut response = call(service(), request).await?;
        if matches!(context.operation(), "GetObject" | "HeadObject") {
            responses::finish_read(&mut response, &overrides);
            let is_link = matches!(
                signing,
                SignatureKind::Anonymous
                    | SignatureKind::V2(SignatureLocation::QueryPairs)
                    | SignatureKind::V4(SignatureLocation::QueryPairs)
            );
            if is_link && response.status().is_success() {
                sandbox(response.headers_mut());
            }
        }
        Ok(responses::finish(response, &context))
    }

    fn hosts(&self) -> BucketHostParser {
        BucketHostParser { domain: self.settings.domain.clone() }
    }

    fn service(&self, session: S3Session) -> S3ServiceBuilder {
        let mut service = S3ServiceBuilder::new(session);
        service.set_config(self.config.clone());
        service.set_host(self.hosts());
        service.set_validation(BucketNameValidator);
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

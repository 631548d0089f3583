//! An S3 client. It presigns with Signature Version 2, because s3s compares the date of version 4 with the real clock.
//!
//! S3 has no idempotency keys, so a change is sent once.

use std::io::ErrorKind;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use http::Method;
use ring::hmac;
use serde_json::json;

use super::requests::prepare;
use crate::workload::actor::{ClientActor, describe};
use crate::workload::exchange::{WorkloadResponse, exchange};
use crate::workload::request::WorkloadRequest;

/// In seconds since 1970: later than any clock of a run.
const EXPIRES: u64 = 4_000_000_000;
const SECRET: &str = "simulated-secret";

/// The ID of an imported access key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct ImportedKeyId(pub &'static str);

pub(super) enum S3Reply {
    Done(WorkloadResponse),
    Denied,
    /// There is no such bucket, key or version.
    Missing(WorkloadResponse),
    /// The version is a delete marker.
    Marker,
    /// The request has not reached a node.
    Unsent,
    Unknown,
}

impl S3Reply {
    pub(super) const fn name(&self) -> &'static str {
        match self {
            Self::Done(_) => "done",
            Self::Denied => "denied",
            Self::Missing(_) => "missing",
            Self::Marker => "marker",
            Self::Unsent => "no effect",
            Self::Unknown => "unknown",
        }
    }
}

impl ImportedKeyId {
    /// Gives the key to the actor's user.
    pub(super) async fn import(self, actor: &mut ClientActor, manage: bool) -> Option<()> {
        let Self(id) = self;
        let key = json!({"name": id, "permission": "write", "manage": manage, "access_key": id, "secret_key": SECRET});
        prepare(actor, WorkloadRequest::post("/keys", &key)).await
    }

    /// The request's query must have only sub-resources, in alphabetical order.
    fn presign(self, request: &WorkloadRequest) -> String {
        let mut lines: Vec<_> = request.headers.iter().map(|(name, value)| format!("{name}:{value}\n")).collect();
        lines.retain(|line| line.starts_with("x-amz-"));
        lines.sort_by(|one, other| one.split(':').next().cmp(&other.split(':').next()));
        let text = format!("{}\n\n\n{EXPIRES}\n{}{}", request.method, lines.concat(), request.uri);
        let key = hmac::Key::new(hmac::HMAC_SHA1_FOR_LEGACY_USE_ONLY, SECRET.as_bytes());
        let signature = STANDARD.encode(hmac::sign(&key, text.as_bytes()));
        let signature: String = url::form_urlencoded::byte_serialize(signature.as_bytes()).collect();
        let separator = if request.uri.contains('?') { '&' } else { '?' };
        format!("{}{separator}AWSAccessKeyId={}&Expires={EXPIRES}&Signature={signature}", request.uri, self.0)
    }
}

/// Sends a request to a random node, anonymously without a key. Fails the run if no fault explains an error.
pub(super) async fn send(actor: &mut ClientActor, key: Option<ImportedKeyId>, request: &WorkloadRequest) -> S3Reply {
    let Some(node) = actor.random.choice(actor.context.cluster.nodes()) else { return S3Reply::Unsent };
    let (mut options, number) = (actor.send_options(request, 0), actor.ledger().number());
    options.is_chunked = false;
    note!(actor.name(), "#{number} to S3 at {} with {key:?}: {}", node.machine.name, describe(request, options));
    let uri = key.map_or_else(|| request.uri.clone(), |key| key.presign(request));
    let mut sent = WorkloadRequest { uri, ..request.clone() }.header("host", node.s3_address());
    if sent.method == Method::PUT && sent.body.is_empty() {
        sent = sent.header("content-length", 0);
    }
    let result = exchange(&format!("http://{}", node.s3_address()), None, &sent, options, || {}).await;
    let result = result.map_err(|error| error.kind()).and_then(|it| it.interruption.map_or(Ok(it), Err));
    let has_faults = actor.context.cluster.waivers.has_faults();
    let response = match result {
        Ok(response) => response,
        Err(error) => {
            note!(actor.name(), "#{number} fails: {error}");
            if !has_faults {
                actor.fail("error without a fault", request, error);
            }
            let is_unsent = matches!(error, ErrorKind::ConnectionRefused | ErrorKind::HostUnreachable);
            return if is_unsent { S3Reply::Unsent } else { S3Reply::Unknown };
        }
    };
    let status = response.status.as_u16();
    let error =
        if response.status.is_success() { String::new() } else { String::from_utf8_lossy(&response.body).into() };
    note!(actor.name(), "#{number} gets {status} {} {error}", response.header("x-amz-version-id").unwrap_or_default());
    match status {
        200..300 => S3Reply::Done(response),
        403 if error.contains("<Code>AccessDenied<") => S3Reply::Denied,
        404 => S3Reply::Missing(response),
        405 => S3Reply::Marker,
        // S3 has one status for an overloaded node and for an unknown outcome.
        503 => S3Reply::Unknown,
        400 | 500 | 507 if has_faults => S3Reply::Unknown,
        _ if actor.may_have_forgotten() => S3Reply::Unknown,
        _ => {
            actor.fail("undocumented status", request, format_args!("{status} {error}"));
            S3Reply::Unknown
        }
    }
}

//! The REST requests that the workloads in buckets share.

use http::Method;
use serde_json::{Value, json};

use crate::workload::actor::ClientActor;
use crate::workload::request::WorkloadRequest;
use ringmaster_history::operation::Content;
use ringmaster_protocol::accounts::SignupModeName;
use ringmaster_protocol::admin::PolicyChange;

pub(super) fn setting(bucket: &str, setting: &str, value: &Value) -> WorkloadRequest {
    WorkloadRequest::post("/buckets/settings", &json!({"path": bucket, "setting": setting, "value": value}))
}

/// Adds a new content to a request. It is smaller than an extent, so an interrupted request leaves no unfinished
/// upload.
pub(super) fn with_content(actor: &mut ClientActor, request: WorkloadRequest) -> (WorkloadRequest, Content) {
    let size = actor.random.u64(16..2000);
    let mut ledger = actor.ledger();
    let content = ledger.contents.generate(size);
    (request.uploading(ledger.contents.bytes(content)), content)
}

/// A request for a new version, and its content.
pub(super) fn write(actor: &mut ClientActor, path: &str) -> (WorkloadRequest, Content) {
    let (request, content) =
        with_content(actor, WorkloadRequest::new(Method::PUT, format!("/write?path={path}&replace=true")));
    (request.keyed(&mut actor.ledger()), content)
}

/// Makes a change during the setup.
pub(super) async fn prepare(actor: &mut ClientActor, mut request: WorkloadRequest) -> Option<()> {
    if !request.has_key() {
        request = request.keyed(&mut actor.ledger());
    }
    actor.send_until_decided(&request, u32::MAX).await?.ok().map(drop)
}

/// While signup is open, only admins can publish the name of a bucket.
pub(super) async fn close_signup(actor: &mut ClientActor) -> Option<()> {
    let change = PolicyChange { signup_mode: Some(SignupModeName::Closed), ..PolicyChange::default() };
    actor.context.cluster.as_admin(|client| async move { client.set_policy(&change).await }).await.ok().map(drop)
}

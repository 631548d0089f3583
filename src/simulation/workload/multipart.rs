//! Multipart uploads. All attempts to complete one upload as one file are one operation of the history.

use bytes::Bytes;
use futures_util::future::join_all;
use http::Method;
use serde_json::{Value, json};

use super::actor::{AttemptResult, ClientActor};
use super::perform::MAX_FAILURES;
use super::request::WorkloadRequest;
use ringmaster_history::operation::{CallOutcome, ModelCall, ModelTarget, ModelWriteMode};
use ringmaster_platform::hashing::sha256;
use ringmaster_protocol::problem::Code;
use ringmaster_protocol::uploads::{MultipartUploadInfo, PartInfo};

const KIND: &str = "multipart upload";

impl ClientActor {
    /// `mode` is `Create` or `Update`.
    pub(super) async fn upload_in_parts(&mut self, target: ModelTarget, mode: ModelWriteMode) {
        let call = ModelCall::BeginUpload(target, mode);
        let request = self.request(call);
        let begun = self.perform_as("begin upload", call, &request).await.response;
        let Some(MultipartUploadInfo { upload_id, .. }) = begun.and_then(|response| response.json()) else { return };
        let location = format!("/uploads/parts/{upload_id}");

        let (context, random) = (&self.context, &mut self.random);
        let min_bytes = context.cluster.scenario.storage.part_min_bytes;
        let sizes: Vec<u64> = (0..random.u32(0..=2)).map(|_| context.mix.size(random).max(min_bytes)).collect();
        let size = sizes.iter().sum::<u64>() + context.mix.size(random).max(1);
        let content = self.ledger().contents.generate_multipart(size);
        let mut rest = self.ledger().contents.bytes(content);
        let mut parts: Vec<Bytes> = sizes.iter().map(|size| rest.split_to(*size as usize)).collect();
        parts.push(rest);

        // A part that is replaced or left out must not reach the file. An attempt without a response could still
        // replace the real part, so the upload is given up then.
        if self.random.u32(..3) == 0 {
            let request = part_request(&location, self.random.usize(..=parts.len()), self.other_bytes(&parts[0]));
            if let AttemptResult::Unknown = self.attempt(&request, 0).await {
                return;
            }
        }
        let mut puts = Vec::new();
        for (index, bytes) in parts.into_iter().enumerate() {
            puts.push(self.fork().put_part(index, part_request(&location, index, bytes)));
        }
        let list: Option<Value> = join_all(puts).await.into_iter().collect();
        let Some(list) = list.filter(|_| self.random.u32(..10) > 0) else {
            self.attempt(&WorkloadRequest::new(Method::DELETE, location), 0).await;
            return;
        };

        self.ledger().part_lists.insert(upload_id, list.clone());
        let uri = format!("{location}/complete");
        let request = WorkloadRequest::post(&uri, &json!({"parts": list}));
        let outcome = self.complete(ModelCall::Write(target, mode, content), request).await;
        if matches!(outcome, CallOutcome::Refused(_)) && self.random.bool() {
            let path = self.context.mix.files[self.random.usize(..self.context.mix.files.len())];
            let (update, owner) = (self.with_tree(|tree, _| tree.files.contains_key(&path)), self.owner);
            let body =
                json!({"parts": list, "path": path.to_string(), "owner": format!("{owner:?}"), "update": update});
            let mode = if update { ModelWriteMode::Update } else { ModelWriteMode::Create };
            self.complete(ModelCall::Write(path.into(), mode, content), WorkloadRequest::post(uri, &body)).await;
        }
    }

    /// Returns the part's entry in the list of parts.
    async fn put_part(mut self, index: usize, request: WorkloadRequest) -> Option<Value> {
        match self.send_until_decided(&request, MAX_FAILURES).await? {
            Ok(response) => {
                let digest = sha256(&request.body).to_string();
                if response.json::<PartInfo>().is_none_or(|part| part.sha256 != digest) {
                    self.fail("wrong byte", &request, "the part was stored with another digest");
                }
                return Some(json!({"part": index + 1, "sha256": digest}));
            }
            Err(Code::Unauthenticated) if self.session.is_some() => {}
            Err(_) if self.may_have_forgotten() => {}
            Err(code) => self.fail("upload state", &request, format_args!("the part is refused with {code:?}")),
        }
        None
    }

    async fn complete(&mut self, call: ModelCall, request: WorkloadRequest) -> CallOutcome {
        let (invoked, mut failures, mut is_in_doubt) = (self.now(), 0, false);
        let decided = loop {
            match self.attempt(&request, failures).await {
                AttemptResult::Success(response) => {
                    break self.read_reply(call, &request, &response).map(CallOutcome::Success);
                }
                // A refusal is not final: an attempt without a response may still commit the upload.
                AttemptResult::Refused(_) if is_in_doubt || self.may_have_forgotten() => break None,
                AttemptResult::Refused(code) => break Some(CallOutcome::Refused(code)),
                AttemptResult::Unavailable => {}
                AttemptResult::Unknown => is_in_doubt = true,
            }
            failures += 1;
            if failures > 2 * MAX_FAILURES || !self.retries(failures, is_in_doubt).await {
                break None;
            }
        };
        let outcome = decided.unwrap_or(if is_in_doubt { CallOutcome::Unknown } else { CallOutcome::NoEffect });
        self.record(KIND, call, invoked, outcome.clone());
        if matches!(outcome, CallOutcome::Success(_)) {
            self.sometimes_repeat(call, &request, &outcome);
        }
        outcome
    }
}

fn part_request(location: &str, index: usize, bytes: Bytes) -> WorkloadRequest {
    WorkloadRequest::new(Method::PUT, format!("{location}?part={}", index + 1)).uploading(bytes)
}

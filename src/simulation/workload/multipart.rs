//! Multipart uploads. All attempts to complete one upload as one file are one operation of the history.

use bytes::Bytes;
use futures_util::future::join_all;
use http::Method;
use serde_json::{Value, json};

use super::actor::{Actor, Attempt};
use super::perform::MOST_FAILURES;
use super::request::Request;
use ringmaster_history::operation::{Call, Mode, Outcome, Target};
use ringmaster_platform::hashing::sha256;
use ringmaster_protocol::problem::Code;
use ringmaster_protocol::uploads::{PartInfo, PartsInfo};

const KIND: &str = "multipart upload";

impl Actor {
    /// `mode` is `Create` or `Update`.
    pub(super) async fn upload_in_parts(&mut self, target: Target, mode: Mode) {
        let call = Call::BeginUpload(target, mode);
        let request = self.request(call);
        let begun = self.perform_as("begin upload", call, &request).await.response;
        let Some(PartsInfo { upload_id, .. }) = begun.and_then(|response| response.json()) else { return };
        let location = format!("/uploads/parts/{upload_id}");

        let (stage, random) = (&self.stage, &mut self.random);
        let least = stage.cluster.scenario.storage.part_min_bytes;
        let sizes: Vec<u64> = (0..random.u32(0..=2)).map(|_| stage.mix.size(random).max(least)).collect();
        let size = sizes.iter().sum::<u64>() + stage.mix.size(random).max(1);
        let content = self.ledger().contents.generate_multipart(size);
        let mut rest = self.ledger().contents.bytes(content);
        let mut parts: Vec<Bytes> = sizes.iter().map(|size| rest.split_to(*size as usize)).collect();
        parts.push(rest);

        // A part that is replaced or left out must not reach the file. An attempt without a response could still
        // replace the real part, so the upload is given up then.
        if self.random.u32(..3) == 0 {
            let request = part_request(&location, self.random.usize(..=parts.len()), self.other_bytes(&parts[0]));
            if let Attempt::Unknown = self.attempt(&request, 0).await {
                return;
            }
        }
        let mut puts = Vec::new();
        for (index, bytes) in parts.into_iter().enumerate() {
            puts.push(self.fork().put_part(index, part_request(&location, index, bytes)));
        }
        let list: Option<Value> = join_all(puts).await.into_iter().collect();
        let Some(list) = list.filter(|_| self.random.u32(..10) > 0) else {
            self.attempt(&Request::new(Method::DELETE, location), 0).await;
            return;
        };

        self.ledger().part_lists.insert(upload_id, list.clone());
        let uri = format!("{location}/complete");
        let request = Request::post(&uri, &json!({"parts": list}));
        let outcome = self.complete(Call::Write(target, mode, content), request).await;
        if matches!(outcome, Outcome::Refused(_)) && self.random.bool() {
            let path = self.stage.mix.files[self.random.usize(..self.stage.mix.files.len())];
            let (update, owner) = (self.with_tree(|tree, _| tree.files.contains_key(&path)), self.owner);
            let body =
                json!({"parts": list, "path": path.to_string(), "owner": format!("{owner:?}"), "update": update});
            let mode = if update { Mode::Update } else { Mode::Create };
            self.complete(Call::Write(path.into(), mode, content), Request::post(uri, &body)).await;
        }
    }

    /// Returns the part's entry in the list of parts.
    async fn put_part(mut self, index: usize, request: Request) -> Option<Value> {
        match self.insist(&request, MOST_FAILURES).await? {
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

    async fn complete(&mut self, call: Call, request: Request) -> Outcome {
        let (invoked, mut failures, mut is_in_doubt) = (self.now(), 0, false);
        let decided = loop {
            match self.attempt(&request, failures).await {
                Attempt::Success(response) => break self.read_reply(call, &request, &response).map(Outcome::Success),
                // A refusal is not final: an attempt without a response may still commit the upload.
                Attempt::Refused(_) if is_in_doubt || self.may_have_forgotten() => break None,
                Attempt::Refused(code) => break Some(Outcome::Refused(code)),
                Attempt::Unavailable => {}
                Attempt::Unknown => is_in_doubt = true,
            }
            failures += 1;
            if failures > 2 * MOST_FAILURES || !self.retries(failures, is_in_doubt).await {
                break None;
            }
        };
        let outcome = decided.unwrap_or(if is_in_doubt { Outcome::Unknown } else { Outcome::NoEffect });
        self.record(KIND, call, invoked, outcome.clone());
        if matches!(outcome, Outcome::Success(_)) {
            self.sometimes_repeat(call, &request, &outcome);
        }
        outcome
    }
}

fn part_request(location: &str, index: usize, bytes: Bytes) -> Request {
    Request::new(Method::PUT, format!("{location}?part={}", index + 1)).uploading(bytes)
}

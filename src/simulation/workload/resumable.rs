//! Resumable (tus) uploads. All requests that may commit one upload are one operation of the history.

use std::sync::Arc;

use bytes::Bytes;
use http::Method;
use serde_json::json;

use super::actor::{AttemptResult, ClientActor};
use super::exchange::WorkloadResponse;
use super::perform::MAX_FAILURES;
use super::reply::tagged;
use super::request::WorkloadRequest;
use ringmaster_history::operation::{
    CallOutcome, Content, EventTime, ModelCall, ModelPath, ModelReply, ModelTarget, ModelWriteMode,
};
use ringmaster_protocol::problem::Code;
use ringmaster_protocol::uploads::{DEFER_LENGTH, LENGTH, OFFSET, OFFSET_OCTETS, RESUMABLE, VERSION};

const KIND: &str = "resumable upload";

struct TusClientUpload {
    target: ModelTarget,
    mode: ModelWriteMode,
    content: Content,
    bytes: Bytes,
    /// The `POST` that creates it.
    creation: WorkloadRequest,
    location: String,
    /// The bytes that a response has confirmed, and those that any request has carried.
    confirmed: usize,
    sent: usize,
    /// A request without a response may still be running, and may cause the refusal of another.
    has_strays: bool,
    /// Since when a request without a response may have committed it.
    in_doubt: Option<EventTime>,
    failures: u32,
    /// The `ETag` of the file that the upload has become.
    etag: Option<String>,
}

/// An upload that was created with an idempotency key and has become a file.
pub(super) struct CommittedTusUpload {
    pub call: ModelCall,
    pub creation: WorkloadRequest,
    /// The creation carried all the bytes.
    pub has_full_body: bool,
    pub location: String,
    pub etag: String,
}

enum TusStep {
    Create,
    Append(usize),
    QueryOffset,
    /// The commit was refused, and no other request is running.
    Redirect,
    Abort,
    Stop,
}

impl TusClientUpload {
    const fn call(&self) -> ModelCall {
        ModelCall::Write(self.target, self.mode, self.content)
    }

    fn request(&self, method: Method) -> WorkloadRequest {
        WorkloadRequest::new(method, self.location.clone()).header(RESUMABLE, VERSION)
    }
}

impl ClientActor {
    /// `mode` is `Create` or `Update`.
    pub(super) async fn upload_resumably(
        &mut self,
        target: ModelTarget,
        mode: ModelWriteMode,
        content: Content,
    ) -> Option<CommittedTusUpload> {
        let (mut request, bytes) = (self.creation(target, mode), self.ledger().contents.bytes(content));
        if self.wants_key() {
            request = request.keyed(&mut self.ledger());
        }
        let request = match self.random.u32(..6) {
            0 if !bytes.is_empty() => request.header(DEFER_LENGTH, 1),
            0 | 1 => request.header(LENGTH, bytes.len()),
            2 => with_initial_bytes(request, &bytes, self.random.usize(..=bytes.len())),
            _ => with_initial_bytes(request, &bytes, bytes.len()),
        };
        self.drive(target, mode, content, request).await
    }

    /// Uploads new bytes with the request that creates the upload.
    pub(super) async fn upload_at_once(
        &mut self,
        path: ModelPath,
        mode: ModelWriteMode,
        size: u64,
    ) -> Option<CommittedTusUpload> {
        let content = self.ledger().contents.generate(size);
        let bytes = self.ledger().contents.bytes(content);
        let request = self.creation(path.into(), mode).keyed(&mut self.ledger());
        self.drive(path.into(), mode, content, with_initial_bytes(request, &bytes, bytes.len())).await
    }

    async fn drive(
        &mut self,
        target: ModelTarget,
        mode: ModelWriteMode,
        content: Content,
        creation: WorkloadRequest,
    ) -> Option<CommittedTusUpload> {
        let bytes = self.ledger().contents.bytes(content);
        let mut upload = TusClientUpload {
            target,
            mode,
            content,
            bytes,
            creation,
            location: String::new(),
            confirmed: 0,
            sent: 0,
            has_strays: false,
            in_doubt: None,
            failures: 0,
            etag: None,
        };
        let (begun, mut step) = (self.now(), TusStep::Create);
        loop {
            step = match step {
                TusStep::Create => self.create(&mut upload, begun).await,
                TusStep::Append(offset) => self.append(&mut upload, offset).await,
                TusStep::QueryOffset => self.query_offset(&mut upload).await,
                TusStep::Redirect => self.redirect(&upload).await,
                TusStep::Abort => self.abort(&mut upload).await,
                TusStep::Stop => break,
            }
        }
        if let Some(since) = upload.in_doubt {
            self.record(KIND, upload.call(), since, CallOutcome::Unknown);
        }
        let (call, TusClientUpload { creation, bytes, location, etag, .. }) = (upload.call(), upload);
        let (has_full_body, etag) = (creation.body.len() == bytes.len(), etag.filter(|_| creation.has_key())?);
        Some(CommittedTusUpload { call, creation, has_full_body, location, etag })
    }

    fn creation(&self, target: ModelTarget, mode: ModelWriteMode) -> WorkloadRequest {
        let uri =
            format!("/uploads?path={}&owner={:?}&update={}", target.path, self.owner, mode == ModelWriteMode::Update);
        WorkloadRequest::new(Method::POST, uri).header(RESUMABLE, VERSION).conditions(target, &self.ledger())
    }

    async fn create(&mut self, upload: &mut TusClientUpload, begun: EventTime) -> TusStep {
        let request = upload.creation.clone();
        match self.send_bytes(upload, &request, 0).await {
            Ok(response) => {
                upload.location = response.header("location").unwrap_or_default().to_owned();
                let call = ModelCall::BeginUpload(upload.target, upload.mode);
                self.record("begin upload", call, begun, CallOutcome::Success(ModelReply::Done));
                self.advance(upload, &request, &response)
            }
            // Without a key, a retry would begin another upload.
            Err(_) if upload.has_strays && !request.has_key() => TusStep::Stop,
            Err(Some(_)) if !upload.has_strays || upload.failures > 2 => TusStep::Stop,
            Err(_) if self.retries(upload.failures, upload.in_doubt.is_some()).await => TusStep::Create,
            Err(_) => TusStep::Stop,
        }
    }

    async fn append(&mut self, upload: &mut TusClientUpload, offset: usize) -> TusStep {
        let length = upload.bytes.len();
        let end = if self.random.bool() { length } else { self.random.usize((offset + 1).min(length)..=length) };
        let mut request = upload.request(Method::PATCH).header(OFFSET, offset).header("content-type", OFFSET_OCTETS);
        if end == length {
            request = request.header(LENGTH, length);
        }
        let request = request.uploading(upload.bytes.slice(offset..end));
        match self.send_bytes(upload, &request, offset).await {
            Ok(response) => self.advance(upload, &request, &response),
            Err(Some(Code::Unauthenticated)) => TusStep::Stop,
            Err(Some(_)) if !upload.has_strays && end == length && !self.may_have_forgotten() => TusStep::Redirect,
            Err(Some(_)) if !upload.has_strays => TusStep::Abort,
            Err(_) if upload.failures > MAX_FAILURES => TusStep::Abort,
            Err(_) if self.retries(upload.failures, upload.in_doubt.is_some()).await => TusStep::QueryOffset,
            Err(_) => TusStep::Stop,
        }
    }

    /// Sends a request whose body begins at `offset`, and records its refusal. The error is the code of a refusal.
    async fn send_bytes(
        &mut self,
        upload: &mut TusClientUpload,
        request: &WorkloadRequest,
        offset: usize,
    ) -> Result<WorkloadResponse, Option<Code>> {
        let (invoked, options) = (self.now(), self.send_options(request, upload.failures));
        let end = offset + options.cut.unwrap_or(request.body.len());
        upload.sent = upload.sent.max(end);
        self.body_sent = Arc::default();
        let attempt = self.attempt_with(options, request).await;
        let may_commit = (end == upload.bytes.len()).then(|| self.earliest(invoked, &CallOutcome::Unknown));
        upload.failures += u32::from(!matches!(attempt, AttemptResult::Success(_)));
        match attempt {
            AttemptResult::Success(response) => {
                if response.header("etag").is_some() {
                    upload.in_doubt = upload.in_doubt.or(may_commit);
                }
                Ok(response)
            }
            AttemptResult::Refused(code) => {
                if !upload.has_strays && !self.may_have_forgotten() {
                    self.record(KIND, upload.call(), invoked, CallOutcome::Refused(code));
                }
                Err(Some(code))
            }
            AttemptResult::Unavailable => {
                // The bytes of an interrupted request are stored after its response.
                upload.has_strays |= options.cut.is_some();
                Err(None)
            }
            AttemptResult::Unknown => {
                (upload.has_strays, upload.in_doubt) = (true, upload.in_doubt.or(may_commit));
                Err(None)
            }
        }
    }

    /// Continues from the offset in a response, or records the commit that it reports.
    fn advance(
        &mut self,
        upload: &mut TusClientUpload,
        request: &WorkloadRequest,
        response: &WorkloadResponse,
    ) -> TusStep {
        if let Some(seen) = tagged(upload.target.path, upload.content, response) {
            let Some(since) = upload.in_doubt.take() else {
                // A node that has lost rows may refuse a commit that the others apply.
                if self.context.cluster.waivers.divergence().is_none() {
                    self.fail("upload state", request, "it is committed, although no request can have committed it");
                }
                return TusStep::Stop;
            };
            let outcome = CallOutcome::Success(ModelReply::Item(seen));
            if upload.has_strays && self.may_have_forgotten() {
                self.record(KIND, upload.call(), since, CallOutcome::Unknown);
            }
            self.record(KIND, upload.call(), since, outcome);
            upload.etag = response.header("etag").map(str::to_owned);
            return TusStep::Stop;
        }
        // An upload that has all its bytes but is not committed reports one byte less.
        let min_offset = upload.confirmed.min(upload.bytes.len().saturating_sub(1));
        match response.number(OFFSET) {
            Some(offset) if (min_offset..=upload.sent).contains(&offset) => {
                upload.confirmed = offset;
                TusStep::Append(offset)
            }
            _ if self.may_have_forgotten() => TusStep::Abort,
            offset => {
                let TusClientUpload { confirmed, sent, .. } = upload;
                self.fail(
                    "upload state",
                    request,
                    format!("offset {offset:?} after {confirmed} confirmed, {sent} sent"),
                );
                TusStep::Stop
            }
        }
    }

    async fn query_offset(&mut self, upload: &mut TusClientUpload) -> TusStep {
        let request = upload.request(Method::HEAD);
        match self.send_until_decided(&request, if upload.in_doubt.is_some() { u32::MAX } else { MAX_FAILURES }).await {
            Some(Ok(response)) => self.advance(upload, &request, &response),
            Some(Err(Code::Unauthenticated)) | None => TusStep::Stop,
            Some(Err(_)) if self.may_have_forgotten() => TusStep::Stop,
            Some(Err(code)) => {
                self.fail("upload state", &request, format_args!("the upload is gone: {code:?}"));
                TusStep::Stop
            }
        }
    }

    /// Commits the bytes as another file, or aborts the upload.
    async fn redirect(&mut self, upload: &TusClientUpload) -> TusStep {
        if self.random.bool() {
            return TusStep::Abort;
        }
        let path = self.context.mix.files[self.random.usize(..self.context.mix.files.len())];
        let update = self.with_tree(|tree, _| tree.files.contains_key(&path));
        let (id, owner) = (upload.location.rsplit('/').next(), format!("{:?}", self.owner));
        let body = json!({"upload_id": id, "path": path.to_string(), "owner": owner, "update": update});
        let request = WorkloadRequest::post("/uploads/finish", &body).keyed(&mut self.ledger());
        let call = ModelCall::Write(
            path.into(),
            if update { ModelWriteMode::Update } else { ModelWriteMode::Create },
            upload.content,
        );
        self.perform_as("finish upload", call, &request).await;
        TusStep::Stop
    }

    /// An upload that was aborted is never committed.
    async fn abort(&mut self, upload: &mut TusClientUpload) -> TusStep {
        let attempts = if upload.in_doubt.is_some() { u32::MAX } else { 1 };
        if let Some(Ok(_)) = self.send_until_decided(&upload.request(Method::DELETE), attempts).await
            && !self.may_have_forgotten()
        {
            let invoked = upload.in_doubt.take().unwrap_or_else(|| self.now());
            self.record(KIND, upload.call(), invoked, CallOutcome::NoEffect);
        }
        TusStep::Stop
    }
}

/// Adds the first `length` bytes of an upload to the request that creates it.
fn with_initial_bytes(creation: WorkloadRequest, bytes: &Bytes, length: usize) -> WorkloadRequest {
    creation.header(LENGTH, bytes.len()).header("content-type", OFFSET_OCTETS).uploading(bytes.slice(..length))
}

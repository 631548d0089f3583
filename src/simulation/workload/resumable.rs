//! Resumable (tus) uploads. All requests that may commit one upload are one operation of the history.

use std::sync::Arc;

use bytes::Bytes;
use http::Method;
use serde_json::json;

use super::actor::{Actor, Attempt};
use super::exchange::Response;
use super::perform::MOST_FAILURES;
use super::reply::tagged;
use super::request::Request;
use ringmaster_history::operation::{Call, Content, Mode, Moment, Outcome, Path, Reply, Target};
use ringmaster_protocol::problem::Code;
use ringmaster_protocol::uploads::{DEFER_LENGTH, LENGTH, OFFSET, OFFSET_OCTETS, RESUMABLE, VERSION};

const KIND: &str = "resumable upload";

struct Upload {
    target: Target,
    mode: Mode,
    content: Content,
    bytes: Bytes,
    /// The `POST` that creates it.
    creation: Request,
    location: String,
    /// The bytes that a response has confirmed, and those that any request has carried.
    confirmed: usize,
    sent: usize,
    /// A request without a response may still be running, and may cause the refusal of another.
    has_strays: bool,
    /// Since when a request without a response may have committed it.
    in_doubt: Option<Moment>,
    failures: u32,
    /// The `ETag` of the file that the upload has become.
    etag: Option<String>,
}

/// An upload that was created with an idempotency key and has become a file.
pub(super) struct Committed {
    pub call: Call,
    pub creation: Request,
    /// The creation carried all the bytes.
    pub is_whole: bool,
    pub location: String,
    pub etag: String,
}

enum Step {
    Create,
    Append(usize),
    AskOffset,
    /// The commit was refused, and no other request is running.
    Redirect,
    Abort,
    Stop,
}

impl Upload {
    const fn call(&self) -> Call {
        Call::Write(self.target, self.mode, self.content)
    }

    fn request(&self, method: Method) -> Request {
        Request::new(method, self.location.clone()).header(RESUMABLE, VERSION)
    }
}

impl Actor {
    /// `mode` is `Create` or `Update`.
    pub(super) async fn upload_resumably(&mut self, target: Target, mode: Mode, content: Content) -> Option<Committed> {
        let (mut request, bytes) = (self.creation(target, mode), self.ledger().contents.bytes(content));
        if self.wants_key() {
            request = request.keyed(&mut self.ledger());
        }
        let request = match self.random.u32(..6) {
            0 if !bytes.is_empty() => request.header(DEFER_LENGTH, 1),
            0 | 1 => request.header(LENGTH, bytes.len()),
            2 => bringing(request, &bytes, self.random.usize(..=bytes.len())),
            _ => bringing(request, &bytes, bytes.len()),
        };
        self.drive(target, mode, content, request).await
    }

    /// Uploads new bytes with the request that creates the upload.
    pub(super) async fn upload_at_once(&mut self, path: Path, mode: Mode, size: u64) -> Option<Committed> {
        let content = self.ledger().contents.generate(size);
        let bytes = self.ledger().contents.bytes(content);
        let request = self.creation(path.into(), mode).keyed(&mut self.ledger());
        self.drive(path.into(), mode, content, bringing(request, &bytes, bytes.len())).await
    }

    async fn drive(&mut self, target: Target, mode: Mode, content: Content, creation: Request) -> Option<Committed> {
        let bytes = self.ledger().contents.bytes(content);
        let mut upload = Upload {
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
        let (begun, mut step) = (self.now(), Step::Create);
        loop {
            step = match step {
                Step::Create => self.create(&mut upload, begun).await,
                Step::Append(offset) => self.append(&mut upload, offset).await,
                Step::AskOffset => self.ask_offset(&mut upload).await,
                Step::Redirect => self.redirect(&upload).await,
                Step::Abort => self.abort(&mut upload).await,
                Step::Stop => break,
            }
        }
        if let Some(since) = upload.in_doubt {
            self.record(KIND, upload.call(), since, Outcome::Unknown);
        }
        let (call, Upload { creation, bytes, location, etag, .. }) = (upload.call(), upload);
        let (is_whole, etag) = (creation.body.len() == bytes.len(), etag.filter(|_| creation.has_key())?);
        Some(Committed { call, creation, is_whole, location, etag })
    }

    fn creation(&self, target: Target, mode: Mode) -> Request {
        let uri = format!("/uploads?path={}&owner={:?}&update={}", target.path, self.owner, mode == Mode::Update);
        Request::new(Method::POST, uri).header(RESUMABLE, VERSION).conditions(target, &self.ledger())
    }

    async fn create(&mut self, upload: &mut Upload, begun: Moment) -> Step {
        let request = upload.creation.clone();
        match self.send_bytes(upload, &request, 0).await {
            Ok(response) => {
                upload.location = response.header("location").unwrap_or_default().to_owned();
                let call = Call::BeginUpload(upload.target, upload.mode);
                self.record("begin upload", call, begun, Outcome::Success(Reply::Done));
                self.advance(upload, &request, &response)
            }
            // Without a key, a retry would begin another upload.
            Err(_) if upload.has_strays && !request.has_key() => Step::Stop,
            Err(Some(_)) if !upload.has_strays || upload.failures > 2 => Step::Stop,
            Err(_) if self.retries(upload.failures, upload.in_doubt.is_some()).await => Step::Create,
            Err(_) => Step::Stop,
        }
    }

    async fn append(&mut self, upload: &mut Upload, offset: usize) -> Step {
        let length = upload.bytes.len();
        let end = if self.random.bool() { length } else { self.random.usize((offset + 1).min(length)..=length) };
        let mut request = upload.request(Method::PATCH).header(OFFSET, offset).header("content-type", OFFSET_OCTETS);
        if end == length {
            request = request.header(LENGTH, length);
        }
        let request = request.uploading(upload.bytes.slice(offset..end));
        match self.send_bytes(upload, &request, offset).await {
            Ok(response) => self.advance(upload, &request, &response),
            Err(Some(Code::Unauthenticated)) => Step::Stop,
            Err(Some(_)) if !upload.has_strays && end == length && !self.may_have_forgotten() => Step::Redirect,
            Err(Some(_)) if !upload.has_strays => Step::Abort,
            Err(_) if upload.failures > MOST_FAILURES => Step::Abort,
            Err(_) if self.retries(upload.failures, upload.in_doubt.is_some()).await => Step::AskOffset,
            Err(_) => Step::Stop,
        }
    }

    /// Sends a request whose body begins at `offset`, and records its refusal. The error is the code of a refusal.
    async fn send_bytes(
        &mut self,
        upload: &mut Upload,
        request: &Request,
        offset: usize,
    ) -> Result<Response, Option<Code>> {
        let (invoked, manner) = (self.now(), self.manner(request, upload.failures));
        let end = offset + manner.cut.unwrap_or(request.body.len());
        upload.sent = upload.sent.max(end);
        self.body_sent = Arc::default();
        let attempt = self.attempt_in(manner, request).await;
        let may_commit = (end == upload.bytes.len()).then(|| self.earliest(invoked, &Outcome::Unknown));
        upload.failures += u32::from(!matches!(attempt, Attempt::Success(_)));
        match attempt {
            Attempt::Success(response) => {
                if response.header("etag").is_some() {
                    upload.in_doubt = upload.in_doubt.or(may_commit);
                }
                Ok(response)
            }
            Attempt::Refused(code) => {
                if !upload.has_strays && !self.may_have_forgotten() {
                    self.record(KIND, upload.call(), invoked, Outcome::Refused(code));
                }
                Err(Some(code))
            }
            Attempt::Unavailable => {
                // The bytes of an interrupted request are stored after its response.
                upload.has_strays |= manner.cut.is_some();
                Err(None)
            }
            Attempt::Unknown => {
                (upload.has_strays, upload.in_doubt) = (true, upload.in_doubt.or(may_commit));
                Err(None)
            }
        }
    }

    /// Continues from the offset in a response, or records the commit that it reports.
    fn advance(&mut self, upload: &mut Upload, request: &Request, response: &Response) -> Step {
        if let Some(seen) = tagged(upload.target.path, upload.content, response) {
            let Some(since) = upload.in_doubt.take() else {
                // A node that has lost rows may refuse a commit that the others apply.
                if self.stage.cluster.excuses.divergence().is_none() {
                    self.fail("upload state", request, "it is committed, although no request can have committed it");
                }
                return Step::Stop;
            };
            let outcome = Outcome::Success(Reply::Item(seen));
            if upload.has_strays && self.may_have_forgotten() {
                self.record(KIND, upload.call(), since, Outcome::Unknown);
            }
            self.record(KIND, upload.call(), since, outcome);
            upload.etag = response.header("etag").map(str::to_owned);
            return Step::Stop;
        }
        // An upload that has all its bytes but is not committed reports one byte less.
        let least = upload.confirmed.min(upload.bytes.len().saturating_sub(1));
        match response.number(OFFSET) {
            Some(offset) if (least..=upload.sent).contains(&offset) => {
                upload.confirmed = offset;
                Step::Append(offset)
            }
            _ if self.may_have_forgotten() => Step::Abort,
            offset => {
                let Upload { confirmed, sent, .. } = upload;
                self.fail(
                    "upload state",
                    request,
                    format!("offset {offset:?} after {confirmed} confirmed, {sent} sent"),
                );
                Step::Stop
            }
        }
    }

    async fn ask_offset(&mut self, upload: &mut Upload) -> Step {
        let request = upload.request(Method::HEAD);
        match self.insist(&request, if upload.in_doubt.is_some() { u32::MAX } else { MOST_FAILURES }).await {
            Some(Ok(response)) => self.advance(upload, &request, &response),
            Some(Err(Code::Unauthenticated)) | None => Step::Stop,
            Some(Err(_)) if self.may_have_forgotten() => Step::Stop,
            Some(Err(code)) => {
                self.fail("upload state", &request, format_args!("the upload is gone: {code:?}"));
                Step::Stop
            }
        }
    }

    /// Commits the bytes as another file, or aborts the upload.
    async fn redirect(&mut self, upload: &Upload) -> Step {
        if self.random.bool() {
            return Step::Abort;
        }
        let path = self.stage.mix.files[self.random.usize(..self.stage.mix.files.len())];
        let update = self.with_tree(|tree, _| tree.files.contains_key(&path));
        let (id, owner) = (upload.location.rsplit('/').next(), format!("{:?}", self.owner));
        let body = json!({"upload_id": id, "path": path.to_string(), "owner": owner, "update": update});
        let request = Request::post("/uploads/finish", &body).keyed(&mut self.ledger());
        let call = Call::Write(path.into(), if update { Mode::Update } else { Mode::Create }, upload.content);
        self.perform_as("finish upload", call, &request).await;
        Step::Stop
    }

    /// An upload that was aborted is never committed.
    async fn abort(&mut self, upload: &mut Upload) -> Step {
        let attempts = if upload.in_doubt.is_some() { u32::MAX } else { 1 };
        if let Some(Ok(_)) = self.insist(&upload.request(Method::DELETE), attempts).await
            && !self.may_have_forgotten()
        {
            let invoked = upload.in_doubt.take().unwrap_or_else(|| self.now());
            self.record(KIND, upload.call(), invoked, Outcome::NoEffect);
        }
        Step::Stop
    }
}

/// Adds the first `length` bytes of an upload to the request that creates it.
fn bringing(creation: Request, bytes: &Bytes, brought: usize) -> Request {
    creation.header(LENGTH, bytes.len()).header("content-type", OFFSET_OCTETS).uploading(bytes.slice(..brought))
}

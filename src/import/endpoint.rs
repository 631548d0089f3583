//! Signed, path-style S3 requests with timeouts and retries.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use reqwest::{Body, Method, Response};
use tokio::time::{Instant, sleep, timeout};
use url::Url;

use crate::error::{ImportError, ImportSide, Result};
use crate::signature::{SigV4Credentials, SortedHeaderMap, encode, encode_path};
use crate::xml;
use ringmaster_platform::clock::SharedClock;

/// Size limit for a response document. It exceeds a listing page of 1,000 versions, each with the longest key and the
/// largest metadata.
const MAX_DOCUMENT_BYTES: usize = 32 << 20;
const FIRST_PAUSE: Duration = Duration::from_millis(100);
const MAX_PAUSE: Duration = Duration::from_secs(5);
const EMPTY_SHA256: &str = "e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855";

/// One S3 store. Only `GET` and `HEAD` requests may be sent to the source.
pub struct ImportEndpoint {
    pub side: ImportSide,
    pub url: Url,
    pub credentials: SigV4Credentials,
    pub http: reqwest::Client,
    /// How long a request may stall, and how long it is retried.
    pub timeout: Duration,
}

#[derive(Clone)]
pub(crate) struct S3ClientRequest {
    method: Method,
    path: String,
    query: BTreeMap<&'static str, String>,
    headers: SortedHeaderMap,
    body: Bytes,
    is_signed: bool,
}

impl S3ClientRequest {
    /// An empty key addresses the bucket.
    pub(crate) fn new(method: Method, bucket: &str, key: &str) -> Self {
        let path = format!("/{}{}{}", encode(bucket), if key.is_empty() { "" } else { "/" }, encode_path(key));
        Self {
            method,
            path,
            query: BTreeMap::new(),
            headers: SortedHeaderMap::new(),
            body: Bytes::new(),
            is_signed: true,
        }
    }

    pub(crate) fn query(mut self, name: &'static str, value: &str) -> Self {
        self.query.insert(name, encode(value));
        self
    }

    pub(crate) fn header(mut self, name: &str, value: impl ToString) -> Self {
        self.headers.insert(name.to_owned(), value.to_string());
        self
    }

    pub(crate) fn headers(mut self, headers: SortedHeaderMap) -> Self {
        self.headers.extend(headers);
        self
    }

    pub(crate) fn body(mut self, body: impl Into<Bytes>) -> Self {
        self.body = body.into();
        let length = self.body.len();
        self.header("content-length", length)
    }

    pub(crate) fn anonymous(self) -> Self {
        Self { is_signed: false, ..self }
    }
}

/// Exponential pauses between the attempts of one operation.
pub(crate) struct ImportBackoff {
    limit: Duration,
    first_failure: Option<Instant>,
    pause: Duration,
}

impl ImportBackoff {
    /// Waits for the next attempt, or returns the error if it is permanent or has lasted too long.
    pub(crate) async fn after(&mut self, error: ImportError) -> Result<()> {
        let failing_for = self.first_failure.get_or_insert_with(Instant::now).elapsed();
        if !matches!(error, ImportError::Unavailable(..)) || failing_for >= self.limit {
            return Err(error);
        }
        let [jitter] = SharedClock::system().random::<1>();
        sleep(self.pause * (256 + u32::from(jitter)) / 512).await;
        self.pause = MAX_PAUSE.min(self.pause * 2);
        Ok(())
    }
}

/// The value of a response header. Empty if it is absent or not ASCII.
pub(crate) fn header<'a>(response: &'a Response, name: &str) -> &'a str {
    response.headers().get(name).and_then(|value| value.to_str().ok()).unwrap_or_default()
}

impl ImportEndpoint {
    pub(crate) const fn backoff(&self) -> ImportBackoff {
        ImportBackoff { limit: self.timeout, first_failure: None, pause: FIRST_PAUSE }
    }

    /// One attempt without a timeout, with `stream` in the place of the request's body.
    pub(crate) async fn send_body(&self, request: &S3ClientRequest, stream: Option<Body>) -> Result<Response> {
        let is_read = request.method.is_safe();
        assert!(is_read || self.side == ImportSide::Destination, "an import never writes to its source");
        let query: Vec<String> = request.query.iter().map(|(name, value)| format!("{name}={value}")).collect();
        let (mut url, mut headers) = (self.url.clone(), request.headers.clone());
        url.set_path(&request.path);
        url.set_query(Some(query.join("&")).filter(|query| !query.is_empty()).as_deref());
        if url.path() != request.path {
            return Err(ImportError::Unsupported("a URL cannot express this name".to_owned()));
        }
        if request.is_signed {
            let payload = if is_read { EMPTY_SHA256 } else { "UNSIGNED-PAYLOAD" };
            self.credentials.sign(request.method.as_str(), &url, &mut headers, payload);
        }
        let mut builder = self.http.request(request.method.clone(), url);
        for (name, value) in headers {
            builder = builder.header(name, value);
        }
        if !is_read {
            builder = builder.body(stream.unwrap_or_else(|| request.body.clone().into()));
        }
        let response = builder.send().await.map_err(|error| self.transport_error(&error))?;
        if response.status().is_success() { Ok(response) } else { Err(self.refusal(response).await) }
    }

    /// One attempt, up to the head of the response.
    pub(crate) async fn send(&self, request: &S3ClientRequest) -> Result<Response> {
        timeout(self.timeout, self.send_body(request, None)).await.map_err(|_| self.stalled())?
    }

    /// Retries until a complete response arrives. Returns its head and its body.
    pub(crate) async fn call(&self, request: &S3ClientRequest) -> Result<(Response, String)> {
        let mut backoff = self.backoff();
        loop {
            let attempt = async {
                let mut response = self.send(request).await?;
                let body = self.read(&mut response, MAX_DOCUMENT_BYTES).await?;
                Ok::<_, ImportError>((response, String::from_utf8_lossy(&body).into_owned()))
            };
            match attempt.await {
                Err(error) => backoff.after(error).await?,
                done => return done,
            }
        }
    }

    /// Reads a setting. `None` if it is not set, or the store does not have such settings.
    pub(crate) async fn optional(&self, request: &S3ClientRequest) -> Result<Option<String>> {
        match self.call(request).await {
            Ok((_, text)) => Ok(Some(text).filter(|text| !text.trim().is_empty())),
            Err(error) if matches!(error.code(), "NoSuchBucket" | "NoSuchKey" | "NoSuchVersion") => Err(error),
            Err(error) if matches!(error.status(), 405 | 501) => Ok(None),
            Err(error) if error.code().starts_with("NoSuch") || error.code().contains("NotFound") => Ok(None),
            Err(error) => Err(error),
        }
    }

    pub(crate) async fn chunk(&self, response: &mut Response) -> Result<Option<Bytes>> {
        timeout(self.timeout, response.chunk())
            .await
            .map_err(|_| self.stalled())?
            .map_err(|error| self.transport_error(&error))
    }

    pub(crate) async fn read(&self, response: &mut Response, limit: usize) -> Result<Vec<u8>> {
        let mut body = Vec::new();
        while let Some(chunk) = self.chunk(response).await? {
            if body.len() + chunk.len() > limit {
                return Err(ImportError::Unsupported(format!(
                    "{} sent a response of more than {limit} bytes",
                    self.side
                )));
            }
            body.extend_from_slice(&chunk);
        }
        Ok(body)
    }

    pub(crate) fn stalled(&self) -> ImportError {
        ImportError::Unavailable(self.side, format!("no progress for {:?}", self.timeout))
    }

    fn transport_error(&self, error: &reqwest::Error) -> ImportError {
        if error.is_builder() {
            return ImportError::Unsupported("a credential or header contains a control character".to_owned());
        }
        let option = if self.side == ImportSide::Source { "--source-ca-file" } else { "--ca-file" };
        ImportError::Unavailable(self.side, ringmaster_trust::describe_external_error(error, option))
    }

    async fn refusal(&self, mut response: Response) -> ImportError {
        let body = match self.read(&mut response, MAX_DOCUMENT_BYTES).await {
            Ok(body) => body,
            Err(error) => return error,
        };
        let body = String::from_utf8_lossy(&body);
        let document = xml::parse(&body, "Error").ok();
        let [code, mut message] = ["Code", "Message"]
            .map(|name| document.as_ref().map_or("", |document| xml::text(document.root_element(), name)).to_owned());
        let (status, region) = (response.status().as_u16(), header(&response, "x-amz-bucket-region"));
        if matches!(status, 408 | 429 | 500 | 502..=504) || code == "RequestTimeout" {
            return ImportError::Unavailable(
                self.side,
                format!("status {status} {code} {message}").trim_end().to_owned(),
            );
        }
        if !region.is_empty() && region != self.credentials.region {
            message.push_str(&format!(" (use --region {region} and that region's endpoint)"));
        }
        ImportError::Refused { side: self.side, status, code, message }
    }
}

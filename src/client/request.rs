//! A request as plain data, so that each attempt can rebuild it.

use std::borrow::Cow;

use bytes::Bytes;
use http::header::CONTENT_TYPE;
use http::{HeaderMap, HeaderName, HeaderValue, Method};
use serde::Serialize;
use url::Url;

use super::error::ClientError;
use super::source::{ProgressCallback, UploadSource};
use ringmaster_protocol::{api, uploads};

#[derive(Clone, Debug)]
pub(super) enum RequestBody {
    Empty,
    Json(Bytes),
    Source(UploadBody),
}

#[derive(Clone)]
pub(super) struct UploadBody {
    pub(super) source: UploadSource,
    pub(super) progress: Option<ProgressCallback>,
}

impl std::fmt::Debug for UploadBody {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.source.fmt(f)
    }
}

#[derive(Clone, Debug)]
pub(super) struct DirectoryRequest {
    pub(super) method: Method,
    path: Cow<'static, str>,
    query: Vec<(&'static str, String)>,
    pub(super) headers: HeaderMap,
    pub(super) body: RequestBody,
    /// The `Idempotency-Key`; a request has one exactly when it changes something.
    pub(super) key: Option<String>,
    /// Sent without the token.
    pub(super) anonymous: bool,
    /// A query that goes to the leader if that is known.
    pub(super) prefers_leader: bool,
}

impl DirectoryRequest {
    pub(super) fn get(path: impl Into<Cow<'static, str>>) -> Self {
        Self {
            method: Method::GET,
            path: path.into(),
            query: Vec::new(),
            headers: HeaderMap::new(),
            body: RequestBody::Empty,
            key: None,
            anonymous: false,
            prefers_leader: false,
        }
    }

    /// A `GET` that goes to the leader if it is known. This is faster for small queries that often follow a change,
    /// because a follower would first have to contact the leader and then wait until it has applied that change.
    pub(super) fn get_from_leader(path: &'static str) -> Self {
        Self { prefers_leader: true, ..Self::get(path) }
    }

    pub(super) fn head(path: impl Into<Cow<'static, str>>) -> Self {
        Self { method: Method::HEAD, ..Self::get(path) }
    }

    /// A change with a JSON body.
    ///
    /// # Errors
    /// When the key cannot be a header.
    pub(super) fn change(
        path: impl Into<Cow<'static, str>>,
        key: String,
        body: &impl Serialize,
    ) -> Result<Self, ClientError> {
        let json = serde_json::to_vec(body).expect("the wire types have string keys only and no failing serializer");
        Self::post_json(path.into(), key, json)
    }

    fn post_json(path: Cow<'static, str>, key: String, json: Vec<u8>) -> Result<Self, ClientError> {
        if json.len() > api::MAX_JSON_BYTES {
            return Err(ClientError::usage("the request is too large: JSON bodies are limited to 1 MiB"));
        }
        let mut request = Self { method: Method::POST, body: RequestBody::Json(json.into()), ..Self::get(path) };
        request.set(CONTENT_TYPE, "application/json")?;
        request.with_key(key)
    }

    /// A change whose body is a file.
    ///
    /// # Errors
    /// When the key cannot be a header.
    pub(super) fn upload(path: &'static str, key: String, upload: UploadBody) -> Result<Self, ClientError> {
        Self { method: Method::PUT, body: RequestBody::Source(upload), ..Self::get(path) }.with_key(key)
    }

    /// The bytes of a tus upload from `offset` on.
    pub(super) fn patch(path: String, offset: u64, upload: UploadBody) -> Result<Self, ClientError> {
        let mut request = Self { method: Method::PATCH, body: RequestBody::Source(upload), ..Self::get(path) };
        request.set(HeaderName::from_static(uploads::RESUMABLE), uploads::VERSION)?;
        request.set(CONTENT_TYPE, uploads::OFFSET_OCTETS)?;
        request.set(HeaderName::from_static(uploads::OFFSET), &offset.to_string())?;
        Ok(request)
    }

    /// An idempotent `PUT`, which needs no key.
    pub(super) fn put(path: String, upload: UploadBody) -> Self {
        Self { method: Method::PUT, body: RequestBody::Source(upload), ..Self::get(path) }
    }

    pub(super) fn without_body(method: Method, path: impl Into<Cow<'static, str>>) -> Self {
        Self { method, ..Self::get(path) }
    }

    pub(super) fn with_key(mut self, key: String) -> Result<Self, ClientError> {
        if key.is_empty() || key.len() > 250 {
            return Err(ClientError::usage("an Idempotency-Key must be 1 to 250 bytes"));
        }
        self.set(HeaderName::from_static(api::IDEMPOTENCY_KEY), &key)?;
        self.key = Some(key);
        Ok(self)
    }

    /// Sent without the token.
    pub(super) const fn anonymous(mut self) -> Self {
        self.anonymous = true;
        self
    }

    pub(super) fn query(mut self, name: &'static str, value: impl ToString) -> Self {
        self.query.push((name, value.to_string()));
        self
    }

    pub(super) fn query_opt(self, name: &'static str, value: Option<impl ToString>) -> Self {
        match value {
            Some(value) => self.query(name, value),
            None => self,
        }
    }

    /// Names the file in the query.
    pub(super) fn file(self, file: &api::FileSelector) -> Self {
        self.query_opt("file_id", file.file_id)
            .query_opt("owner", file.owner.as_deref())
            .query_opt("path", file.path.as_deref())
    }

    /// # Errors
    /// If the value is not valid in a header.
    pub(super) fn set(&mut self, name: HeaderName, value: &str) -> Result<(), ClientError> {
        let value = HeaderValue::from_str(value).map_err(|_| {
            ClientError::usage(format!("the value of {name} has characters that are not allowed in a header"))
        })?;
        self.headers.insert(name, value);
        Ok(())
    }

    pub(super) fn url_at(&self, node: &Url) -> Url {
        let mut url = node.clone();
        url.set_path(&self.path);
        if !self.query.is_empty() {
            url.query_pairs_mut().extend_pairs(&self.query);
        }
        url
    }
}

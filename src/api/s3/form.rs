//! Uploads from HTML forms (`POST Object`).
//!
//! A form is read up to its file, its signature and policy are checked, and the rest becomes a `PutObject` request
//! whose body is the file. So the same rules, permissions and limits apply to both. s3s has its own `PostObject`, which
//! buffers the file.

use axum::body::Body;
use axum::response::Response;
use http::header::{CONTENT_LENGTH, CONTENT_TYPE, ETAG, LOCATION};
use http::request::Parts;
use http::{HeaderMap, HeaderName, HeaderValue, Method, StatusCode};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use s3s::dto::Tagging;
use s3s::xml::{Deserialize as _, Deserializer};
use s3s::{S3Error, S3Result, s3_error};
use url::Url;

use self::parts::{PostFormFields, PostFormFile};
use self::policy::PostPolicy;
use super::body::BodyVerification;
use super::documents;
use super::host::{self, S3UrlTarget};
use super::metadata::is_descriptive;
use super::signed;
use crate::markup::escaped;

mod parts;
mod policy;
#[cfg(test)]
mod tests;

const RESERVED_IN_KEY: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.').remove(b'~').remove(b'/');
/// The fields of a version 4 signature.
const V4_FIELDS: [&str; 4] = ["x-amz-algorithm", "x-amz-credential", "x-amz-date", "x-amz-signature"];
/// Headers that would turn the upload into a copy, or change how its body is read.
const FORBIDDEN_FIELDS: [&str; 4] =
    ["x-amz-copy-source", "x-amz-content-sha256", "x-amz-decoded-content-length", "x-amz-trailer"];

/// Whether a request without a signature in its head is a form upload.
pub(super) fn is_upload(head: &Parts) -> bool {
    let mut query = url::form_urlencoded::parse(head.uri.query().unwrap_or_default().as_bytes());
    signed::has_form(head) && !query.any(|(name, _)| matches!(&*name, "delete" | "uploads" | "uploadId"))
}

/// A form that has been read up to the first byte of its file.
pub(super) struct PostObjectForm {
    /// The `key` field has `${filename}` substituted, and the `bucket` field is always present.
    fields: PostFormFields,
    file: PostFormFile,
}

/// A form's signature, which covers its policy.
pub(super) enum FormSignature<'a> {
    V2 { access_key: &'a str, value: &'a str },
    V4 { credential: &'a str, value: &'a str },
}

impl FormSignature<'_> {
    pub(super) fn access_key(&self) -> &str {
        match self {
            Self::V2 { access_key, .. } => access_key,
            Self::V4 { credential, .. } => credential.split('/').next().unwrap_or_default(),
        }
    }
}

/// The `PutObject` request that a form stands for.
pub(super) struct FormPutRequest {
    pub(super) head: Parts,
    pub(super) body: Body,
    /// Reports why the file was cut off, such as a size outside the policy's range.
    pub(super) verification: BodyVerification,
    pub(super) success: FormSuccessAction,
}

impl PostObjectForm {
    /// # Errors
    /// When the form is malformed, has too much before its file, repeats a field, or lacks its key or file.
    pub(super) async fn read(head: &Parts, target: &S3UrlTarget, body: Body) -> S3Result<Self> {
        let Some(bucket) = target.bucket.as_ref().filter(|_| !target.has_key) else {
            return Err(s3_error!(MethodNotAllowed, "a form must be sent to the URL of a bucket, without a key"));
        };
        let (mut fields, file) = parts::read(&head.headers, body).await?;
        let key = fields.get("key").map(|key| key.replace("${filename}", &file.name));
        let key = key.filter(|key| !key.is_empty()).ok_or_else(|| missing("key"))?;
        fields.insert("key".to_owned(), key);
        if fields.insert("bucket".to_owned(), bucket.clone()).is_some_and(|named| named != *bucket) {
            return Err(s3_error!(AccessDenied, "the form's bucket field differs from the bucket in its URL"));
        }
        Ok(Self { fields, file })
    }

    fn field(&self, name: &str) -> S3Result<&str> {
        self.fields.get(name).map(String::as_str).ok_or_else(|| missing(name))
    }

    /// `None` for an anonymous form.
    ///
    /// # Errors
    /// When the form has only a part of a signature, or two.
    pub(super) fn signature(&self) -> S3Result<Option<FormSignature<'_>>> {
        let has_any = |names: &[&str]| names.iter().any(|name| self.fields.contains_key(*name));
        let signature = match (has_any(&["awsaccesskeyid", "signature"]), has_any(&V4_FIELDS)) {
            (true, true) => return Err(s3_error!(InvalidArgument, "the form has two kinds of signature: send one")),
            (true, false) => {
                FormSignature::V2 { access_key: self.field("awsaccesskeyid")?, value: self.field("signature")? }
            }
            (false, true) => {
                if self.field("x-amz-algorithm")? != signed::ALGORITHM {
                    return Err(s3_error!(InvalidArgument, "x-amz-algorithm must be {}", signed::ALGORITHM));
                }
                self.field("x-amz-date")?;
                FormSignature::V4 { credential: self.field("x-amz-credential")?, value: self.field("x-amz-signature")? }
            }
            (false, false) if self.fields.contains_key("policy") => return Err(missing("x-amz-signature")),
            (false, false) => return Ok(None),
        };
        self.field("policy")?;
        Ok(Some(signature))
    }

    /// Checks the signature and the policy, and returns the request to run. `secret` is that of a signed form's access
    /// key.
    ///
    /// # Errors
    /// When the signature is wrong, the policy is malformed, expired or not met, or a field is no valid header.
    pub(super) fn verify(
        self,
        mut head: Parts,
        target: &S3UrlTarget,
        is_secure: bool,
        secret: Option<&str>,
        now_ms: u64,
    ) -> S3Result<FormPutRequest> {
        let mut sizes = 0..=u64::MAX;
        if let Some(signature) = self.signature()? {
            let policy = self.field("policy")?;
            let is_valid = secret.is_some_and(|secret| match signature {
                FormSignature::V2 { value, .. } => signed::is_valid_v2(secret, policy.as_bytes(), value),
                FormSignature::V4 { credential, value } => signed::is_valid_v4(secret, credential, policy, value),
            });
            if !is_valid {
                return Err(s3_error!(SignatureDoesNotMatch, "the signature of the form's policy is wrong"));
            }
            sizes = PostPolicy::parse(policy)?.check(&self.fields, now_ms)?;
        }
        let (bucket, key) = (self.field("bucket")?, self.field("key")?);
        let path = if target.is_in_host { format!("/{key}") } else { format!("/{bucket}/{key}") };
        let path = utf8_percent_encode(&path, RESERVED_IN_KEY).to_string();
        let success = FormSuccessAction::new(&self.fields, location(&head, is_secure, &path));
        head.uri = signed::with_path(&head.uri, &path)?;
        head.method = Method::PUT;
        head.headers = headers(&head.headers, &self.fields)?;
        let (body, verification) = self.file.into_body(sizes);
        Ok(FormPutRequest { head, body, verification, success })
    }
}

fn missing(name: &str) -> S3Error {
    s3_error!(InvalidArgument, "the form must have a field named {name} with a value, before its file")
}

/// The headers of the `PutObject` request. All object metadata comes from the fields, because the policy covers only
/// those.
fn headers(sent: &HeaderMap, fields: &PostFormFields) -> S3Result<HeaderMap> {
    let is_about_form = |name: &str| {
        is_descriptive(name)
            || ["x-amz-", "content-", "if-"].iter().any(|start| name.starts_with(start))
            || name == "range"
    };
    let retained = sent.iter().filter(|(name, _)| !is_about_form(name.as_str()));
    let mut headers: HeaderMap = retained.map(|(name, value)| (name.clone(), value.clone())).collect();
    for (field, value) in fields {
        let (name, value) = match field.as_str() {
            "acl" => ("x-amz-acl", value.clone()),
            "tagging" if !value.is_empty() => ("x-amz-tagging", tags(value)?),
            name if FORBIDDEN_FIELDS.contains(&name) => {
                return Err(s3_error!(InvalidArgument, "a form cannot have the field {name}: leave it out"));
            }
            "x-minio-fanout-list" => {
                return Err(s3_error!(NotImplemented, "x-minio-fanout-list is not implemented: upload each object"));
            }
            name if V4_FIELDS.contains(&name) => continue,
            name if name.starts_with("x-amz-") || name == "content-md5" || is_descriptive(name) => {
                (name, value.clone())
            }
            _ => continue,
        };
        let invalid = || s3_error!(InvalidArgument, "the field \"{}\" is not a valid header", field.escape_debug());
        let name = HeaderName::from_bytes(name.as_bytes()).map_err(|_| invalid())?;
        if headers.insert(&name, HeaderValue::from_str(&value).map_err(|_| invalid())?).is_some() {
            return Err(s3_error!(InvalidArgument, "two fields of the form set {name}: send one"));
        }
    }
    Ok(headers)
}

/// Converts a `Tagging` document to the value of `x-amz-tagging`.
fn tags(document: &str) -> S3Result<String> {
    let document = documents::tagging(document)?;
    let mut reader = Deserializer::new(&document);
    let tagging = Tagging::deserialize(&mut reader).and_then(|tagging| reader.expect_eof().map(|()| tagging));
    let tagging = tagging.map_err(|_| s3_error!(MalformedXML, "the tagging field is not a Tagging document"))?;
    let pairs = tagging.tag_set.into_iter().map(|tag| (tag.key.unwrap_or_default(), tag.value.unwrap_or_default()));
    Ok(url::form_urlencoded::Serializer::new(String::new()).extend_pairs(pairs).finish())
}

/// The URL of the new object.
fn location(head: &Parts, is_secure: bool, path: &str) -> String {
    let scheme = if is_secure { "https" } else { "http" };
    host::of(head).map_or_else(|| path.to_owned(), |host| format!("{scheme}://{host}{path}"))
}

/// The response that a form asks for after a successful upload.
pub(super) struct FormSuccessAction {
    bucket: String,
    key: String,
    location: String,
    redirect: Option<Url>,
    status: StatusCode,
}

impl FormSuccessAction {
    /// Ignores an invalid redirect or status, as Amazon does.
    fn new(fields: &PostFormFields, location: String) -> Self {
        let text = |name: &str| fields.get(name).cloned().unwrap_or_default();
        let redirect = fields.get("success_action_redirect").or_else(|| fields.get("redirect"));
        let redirect = redirect.and_then(|url| Url::parse(url).ok());
        let status = match text("success_action_status").as_str() {
            "200" => StatusCode::OK,
            "201" => StatusCode::CREATED,
            _ => StatusCode::NO_CONTENT,
        };
        let redirect = redirect.filter(|url| matches!(url.scheme(), "http" | "https"));
        Self { bucket: text("bucket"), key: text("key"), location, redirect, status }
    }

    /// Converts the `PutObject` response to the response that the form requested.
    pub(super) fn respond(self, stored: Response) -> Response {
        if !stored.status().is_success() {
            return stored;
        }
        let Self { bucket, key, mut location, redirect, status } = self;
        let (mut head, mut body) = (stored.into_parts().0, Body::empty());
        let etag = head.headers.get(ETAG).and_then(|etag| etag.to_str().ok()).unwrap_or_default().to_owned();
        head.status = status;
        head.headers.remove(CONTENT_LENGTH);
        if let Some(mut url) = redirect {
            url.query_pairs_mut().extend_pairs([("bucket", &bucket), ("key", &key), ("etag", &etag)]);
            (head.status, location) = (StatusCode::SEE_OTHER, url.into());
        } else if status == StatusCode::CREATED {
            let elements = [("Location", &location), ("Bucket", &bucket), ("Key", &key), ("ETag", &etag)];
            let elements = elements.map(|(name, text)| format!("<{name}>{}</{name}>", escaped(text))).concat();
            body = format!("<?xml version=\"1.0\" encoding=\"UTF-8\"?><PostResponse>{elements}</PostResponse>").into();
            head.headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/xml"));
        }
        if let Ok(location) = HeaderValue::from_str(&location) {
            head.headers.insert(LOCATION, location);
        }
        Response::from_parts(head, body)
    }
}

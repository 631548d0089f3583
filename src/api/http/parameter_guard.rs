//! Refuses parameters, fields and headers that an endpoint does not support, if ignoring them would change what the
//! request does.
//!
//! Programs add query parameters, JSON fields and headers of their own, and these stay harmless. A name is refused only
//! if it has a meaning in this API, or an obvious one elsewhere, and the call does not implement it: `POST /delete`
//! with `version` must not delete the whole file, and `POST /trash/empty?file_id=7` must not empty the whole trash.

use axum::extract::Request;
use axum::http::request::Parts;
use axum::http::{HeaderMap, Method, header};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use serde_json::{Map, Value};

use super::linger::linger;
use crate::error::HttpError;
use ringmaster_directory::error::{ApiError, ApiResult};

/// The header with which a tus client replaces the method of its request.
pub(super) const METHOD_OVERRIDE: &str = "x-http-method-override";

/// Names that select, restrict or redirect a change. Ignoring one would change something other than the client meant.
/// Flags that only allow more, such as `recursive` and `replace`, are not listed, because ignoring one leads to a
/// refusal at worst.
const SIGNIFICANT_NAMES: &str = "file_id path owner from to from_owner to_owner version version_id upload_id part offset append \
                           permanently permission password downloads expires_at ttl_ms depth group sha256 md5 etag \
                           if_match if_none_match if_version expected_version dry_run";
/// Additional JSON field names. Sent in the query by mistake, they would be silently ignored.
const BODY_FIELDS: &str = "lock_token username heir manager admin disabled all others session_id server_id node_id cancel \
                           stop within_ms renew max_bytes max_files versions_keep versions_ms trash_ms content_type";

/// The parameters and headers that a mutating endpoint supports. Lists are separated by spaces.
#[derive(Clone, Copy, Debug)]
pub(super) struct AcceptedParameters {
    query: &'static str,
    body: RequestBodyKind,
    /// The handler evaluates the conditional headers, or refuses them itself.
    conditions: bool,
    /// The handler checks `Content-Range` itself.
    content_range: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum RequestBodyKind {
    /// JSON whose type refuses unknown fields.
    Strict,
    /// JSON whose type ignores unknown fields. The string lists the names from `SIGNIFICANT_NAMES` that the endpoint
    /// accepts.
    Lenient(&'static str),
    /// Bytes, a form or nothing.
    NotJson,
}

impl AcceptedParameters {
    /// Returns a route's supported parameters. An unlisted route takes strict JSON, no query and no conditions.
    pub(super) fn for_route(route: &str) -> Self {
        use RequestBodyKind::{Lenient, NotJson, Strict};
        let (query, body, conditions) = match route {
            // A tus client may repeat the query of the creation in its later requests.
            "/write" | "/update" | "/uploads" | "/uploads/{upload_id}" => ("file_id path owner", NotJson, true),
            "/uploads/parts/{upload_id}" => ("part", NotJson, true),
            "/uploads/finish" | "/uploads/parts" | "/uploads/parts/{upload_id}/complete" => ("", Strict, true),
            "/patch" => ("file_id path owner offset append", NotJson, true),
            "/fs/draft/patch" => ("offset append", NotJson, false),
            "/admin/lost/refill" => ("offset", NotJson, false),
            "/fs/draft/open" => ("", Strict, true),
            "/fs/lock" => ("", Lenient("file_id"), false),
            "/mkdir" => ("", Lenient("path owner"), true),
            "/move" => ("", Lenient("from to owner"), true),
            "/copy" => ("", Lenient("file_id path owner to to_owner"), true),
            "/delete" => ("", Lenient("file_id path owner permanently"), true),
            "/properties" => ("", Lenient("file_id path owner"), true),
            "/versions/restore" => ("", Lenient("file_id path owner version"), true),
            "/share" | "/unshare" => ("", Lenient("file_id path owner permission"), false),
            "/shares/leave" => ("", Lenient("file_id path owner group"), false),
            "/lock" => ("", Lenient("file_id path owner ttl_ms depth"), false),
            "/locks/break" => ("", Lenient("file_id path owner"), false),
            // The token alone identifies the lock, so fields that name its file can safely be ignored.
            "/renew" | "/unlock" => ("", Lenient("file_id path owner ttl_ms depth expires_at"), false),
            "/ticket" => ("", Lenient("file_id path owner version"), false),
            // The form of a link's page is posted to the URL of that page.
            "/link/{link}" => ("path", NotJson, false),
            "/link/{link}/{name}" => ("", NotJson, false),
            "/logout" | "/oidc/unlink" | "/keys/{access_key}" | "/admin/secret" | "/admin/check" => {
                ("", NotJson, false)
            }
            _ => ("", Strict, false),
        };
        Self { query, body, conditions, content_range: route == "/uploads/{upload_id}" }
    }

    fn check_head(self, parts: &Parts) -> ApiResult<()> {
        self.check_headers(&parts.method, &parts.headers)?;
        match self.body {
            RequestBodyKind::NotJson => self.check_query(parts.uri.query().unwrap_or(""), &Map::new()),
            RequestBodyKind::Strict | RequestBodyKind::Lenient(_) => Ok(()),
        }
    }

    fn check_headers(self, method: &Method, headers: &HeaderMap) -> ApiResult<()> {
        let refuse = |name: &str, advice: &str| {
            // A request has few headers, so comparing them is cheaper than parsing and hashing the name.
            if headers.keys().any(|sent| sent.as_str().eq_ignore_ascii_case(name)) {
                return Err(ApiError::invalid(format!("this endpoint does not support the header {name}: {advice}")));
            }
            Ok(())
        };
        if !self.conditions {
            for name in ["If-Match", "If-None-Match", "If-Unmodified-Since"] {
                refuse(name, "omit it to make the change unconditionally")?;
            }
        }
        if !self.content_range {
            refuse("Content-Range", "send the whole body, or use /uploads")?;
        }
        refuse("X-Update-Range", "send the whole file")?;
        refuse("If", "send If-Match or Lock-Token")?;
        refuse("Upload-Concat", "send the file as one upload, or use /uploads/parts")?;
        if headers.get(METHOD_OVERRIDE).is_some_and(|named| named != method.as_str()) {
            refuse("X-HTTP-Method-Override", "use the method directly")?;
        }
        let trailers = headers.get_all(header::TRAILER).iter().filter_map(|line| line.to_str().ok());
        let names_digest = |line: String| ["digest", "md5", "checksum"].iter().any(|word| line.contains(word));
        if trailers.map(str::to_ascii_lowercase).any(names_digest) {
            refuse("Trailer", "send the digest as a header")?;
        }
        Ok(())
    }

    /// Checks the fields of a JSON body that has been parsed, and the query beside it.
    pub(super) fn check_json(self, query: &str, body: &[u8]) -> ApiResult<()> {
        if query.is_empty() && self.body == RequestBodyKind::Strict {
            return Ok(());
        }
        let fields: Map<String, Value> = serde_json::from_slice(body).unwrap_or_default();
        if let RequestBodyKind::Lenient(known) = self.body {
            let is_ignored = |(name, value): &(&String, &Value)| {
                !matches!(value, Value::Null | Value::Bool(false))
                    && !has(known, name)
                    && resembles(SIGNIFICANT_NAMES, name)
            };
            if let Some((name, _)) = fields.iter().find(is_ignored) {
                return Err(unsupported("field", name));
            }
        }
        self.check_query(query, &fields)
    }

    /// A parameter that only repeats a field of the body is harmless.
    fn check_query(self, query: &str, fields: &Map<String, Value>) -> ApiResult<()> {
        for (name, value) in url::form_urlencoded::parse(query.as_bytes()) {
            let is_significant = resembles(SIGNIFICANT_NAMES, &name) || resembles(BODY_FIELDS, &name);
            let repeats = match fields.get(&*name) {
                Some(Value::String(field)) => *field == value,
                Some(field) => field.to_string().eq_ignore_ascii_case(&value),
                None => value == "false",
            };
            if is_significant && !repeats && !has(self.query, &name) {
                return Err(unsupported("query parameter", &name));
            }
        }
        Ok(())
    }
}

fn has(list: &str, name: &str) -> bool {
    list.split(' ').any(|known| known == name)
}

/// Like [`has`], but `fileId` and `file-id` count as `file_id`.
fn resembles(list: &str, name: &str) -> bool {
    fn letters(name: &str) -> impl Iterator<Item = u8> {
        name.bytes().filter(|byte| !matches!(byte, b'_' | b'-')).map(|byte| byte.to_ascii_lowercase())
    }
    list.split(' ').any(|known| letters(known).eq(letters(name)))
}

fn unsupported(kind: &str, name: &str) -> ApiError {
    ApiError::invalid(format!(
        "this endpoint does not support the {kind} `{name:.64}`, and nothing was changed: see /docs for its parameters"
    ))
}

/// Checks a request that can change data before `next` handles it. JSON bodies are checked by their extractor.
pub(super) async fn guard(accepted: Option<AcceptedParameters>, mut request: Request, next: Next) -> Response {
    if let Some(accepted) = accepted.filter(|_| !request.method().is_safe()) {
        let (mut parts, body) = request.into_parts();
        if let Err(error) = accepted.check_head(&parts) {
            linger(body, &parts.headers);
            return HttpError(error).into_response();
        }
        parts.extensions.insert(accepted);
        request = Request::from_parts(parts, body);
    }
    next.run(request).await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn refuses_significant_names_and_passes_foreign_ones() {
        for (route, query, body, passes) in [
            ("/delete", "", r#"{"path":"/a","version":2}"#, false),
            ("/delete", "", r#"{"path":"/a","dryRun":true}"#, false),
            ("/delete", "", r#"{"path":"/a","Owner":"bob"}"#, false),
            ("/delete", "permanently=true", r#"{"path":"/a"}"#, false),
            ("/delete", "path=/b", r#"{"path":"/a"}"#, false),
            ("/move", "", r#"{"from":"/a","to":"/b","to_owner":"bob"}"#, false),
            ("/share", "", r#"{"path":"/a","expires_at":"2030-01-01T00:00:00Z"}"#, false),
            ("/trash/empty", "file_id=7", "", false),
            ("/admin/drain", "cancel=true", r#"{"server_id":1}"#, false),
            ("/delete", "", r#"{"path":"/a","version":null,"dry_run":false,"comment":"old"}"#, true),
            ("/delete", "path=%2Fa&_=17&&=", r#"{"path":"/a"}"#, true),
            ("/trash/empty", "file_id=7", r#"{"file_id":7}"#, true),
            ("/mkdir", "", r#"{"path":"/a","recursive":true}"#, true),
        ] {
            let checked = AcceptedParameters::for_route(route).check_json(query, body.as_bytes());
            assert_eq!(checked.is_ok(), passes, "{route}?{query} {body}");
        }
    }
}

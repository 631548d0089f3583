//! Reads the body of a `/write` or `/update`: raw bytes, or one multipart field.

use std::fmt::Display;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::Poll;

use axum::body::Body;
use axum::extract::{DefaultBodyLimit, FromRequest, Multipart, Request};
use axum::http::HeaderMap;
use axum::http::header;
use axum::http::request::Parts;
use bytes::Bytes;
use futures_util::stream::BoxStream;
use futures_util::{Stream, StreamExt};
use tokio::sync::{mpsc, oneshot};

use super::linger::DrainOnDropBody;
use ringmaster_directory::error::{ApiError, ApiResult};
use ringmaster_platform::task;
use ringmaster_protocol::problem::Code;

/// The default content type. It also replaces the form type, which `curl --data-binary` and `wget --post-file` send for
/// any file.
const OCTET_STREAM: &str = "application/octet-stream";
const FORM_URLENCODED: &str = "application/x-www-form-urlencoded";
/// Maximum bytes of a form outside its file field. File bytes that the parser reads ahead, before it finds the field,
/// count too.
const MAX_FORM_OVERHEAD: usize = 4 << 20;
/// Maximum fields before the file field. Each costs as much as a small request.
const MAX_FIELDS: u32 = 100;

/// The content type under which a raw body is stored.
pub(crate) fn content_type(headers: &HeaderMap) -> ApiResult<String> {
    let Some(value) = headers.get(header::CONTENT_TYPE) else { return Ok(OCTET_STREAM.to_owned()) };
    let text = value.to_str().map_err(|_| ApiError::invalid("the Content-Type must be plain ASCII"))?;
    checked_content_type(text)
}

pub(crate) fn checked_content_type(text: &str) -> ApiResult<String> {
    if text.bytes().any(|byte| byte.is_ascii_control()) {
        return Err(ApiError::invalid("the Content-Type has a control character: remove it"));
    }
    if text.len() > 255 {
        return Err(ApiError::invalid("the Content-Type is longer than 255 bytes: send a shorter one"));
    }
    Ok(if text.is_empty() || text.starts_with(FORM_URLENCODED) { OCTET_STREAM.to_owned() } else { text.to_owned() })
}

pub(crate) fn is_multipart(headers: &HeaderMap) -> bool {
    let value = headers.get(header::CONTENT_TYPE).map(|value| value.as_bytes().to_ascii_lowercase());
    value.is_some_and(|value| value.starts_with(b"multipart/form-data"))
}

/// The file field of a multipart form, as a stream.
pub(crate) struct MultipartFile {
    pub(crate) content_type: String,
    pub(crate) bytes: UploadByteStream,
}

/// The bytes of an upload, with errors as text.
pub(crate) type UploadByteStream = BoxStream<'static, Result<Bytes, String>>;

/// Opens a multipart body at its field named `file`. The stream ends only when the form does, so a form that is
/// truncated after its file is an error. The consumer limits the file's size.
pub(crate) async fn multipart_file(parts: Parts, body: Body) -> ApiResult<MultipartFile> {
    let in_file = Arc::new(AtomicBool::new(false));
    let body = with_string_errors(DrainOnDropBody::new(body, &parts.headers));
    let mut request = Request::from_parts(parts, Body::from_stream(limit_overhead(body, in_file.clone())));
    DefaultBodyLimit::disable().apply(&mut request);
    let form = Multipart::from_request(request, &()).await.map_err(|error| form_error(error.body_text()))?;
    let (head, found) = tokio::sync::oneshot::channel();
    let (sender, receiver) = tokio::sync::mpsc::channel(2);
    // A field borrows its form, so one task owns both. The task ends when the request drops the receiver.
    task::spawn(forward_file(form, in_file, head, sender));
    let content_type = found.await.map_err(ApiError::internal)??;
    let bytes = futures_util::stream::unfold(receiver, |mut receiver| async move {
        receiver.recv().await.map(|item| (item, receiver))
    })
    .fuse();
    Ok(MultipartFile { content_type, bytes: bytes.boxed() })
}

async fn forward_file(
    mut form: Multipart,
    in_file: Arc<AtomicBool>,
    head: oneshot::Sender<ApiResult<String>>,
    bytes: mpsc::Sender<Result<Bytes, String>>,
) {
    let mut others = 0;
    let mut file = loop {
        match form.next_field().await {
            Ok(Some(field)) if field.name() == Some("file") => break field,
            Ok(Some(_)) if others < MAX_FIELDS => others += 1,
            Ok(Some(_)) => {
                let detail = "the form has too many fields before its file: send one field named file, and no other";
                let _ = head.send(Err(ApiError::invalid(detail)));
                return;
            }
            Ok(None) => {
                let _ = head
                    .send(Err(ApiError::invalid("the form has no field named file: send the content in that field")));
                return;
            }
            Err(error) => {
                let _ = head.send(Err(form_error(error.body_text())));
                return;
            }
        }
    };
    in_file.store(true, Ordering::Relaxed);
    let content_type = check_field_coding(file.headers()).and(checked_content_type(file.content_type().unwrap_or("")));
    if head.send(content_type).is_err() {
        return;
    }
    loop {
        let item = match file.chunk().await {
            Ok(Some(chunk)) => Ok(chunk),
            Ok(None) => break,
            Err(error) => Err(error.body_text()),
        };
        if bytes.send(item).await.is_err() {
            return;
        }
    }
    drop(file);
    in_file.store(false, Ordering::Relaxed);
    let rest = match form.next_field().await {
        Ok(None) => return,
        Ok(Some(_)) => "the form has data after its file: send one field named file, as the last field".to_owned(),
        Err(error) => error.body_text(),
    };
    let _ = bytes.send(Err(rest)).await;
}

/// Rejects an encoded field. The parser does not decode it, so the encoded bytes would be stored.
fn check_field_coding(headers: &HeaderMap) -> ApiResult<()> {
    let is_plain = |coding: &[u8]| [&b"binary"[..], b"8bit", b"7bit"].iter().any(|it| it.eq_ignore_ascii_case(coding));
    if headers.get("content-transfer-encoding").is_some_and(|coding| !is_plain(coding.as_bytes())) {
        return Err(ApiError::invalid("the file field has a Content-Transfer-Encoding: send the content unencoded"));
    }
    Ok(())
}

/// Limits the bytes before and after the file, because the parser buffers everything except a field's content.
fn limit_overhead(
    body: BoxStream<'static, Result<Bytes, String>>,
    in_file: Arc<AtomicBool>,
) -> impl Stream<Item = Result<Bytes, String>> + Send + 'static {
    let mut overhead = 0;
    let body = body.map(move |item| {
        let bytes = item?;
        if !in_file.load(Ordering::Relaxed) {
            overhead += bytes.len();
            if overhead > MAX_FORM_OVERHEAD {
                return Err(
                    "the form has too much data before or after the file: send the file as the only field".to_owned()
                );
            }
        }
        Ok(bytes)
    });
    body.chain(delayed_end())
}

/// An empty stream that ends on its second poll. Until multer 3.1 has seen the first boundary, it keeps reading. If the
/// entire body and its end arrive in that read, it wrongly reports an incomplete form.
fn delayed_end() -> impl Stream<Item = Result<Bytes, String>> + Send + 'static {
    let mut waited = false;
    futures_util::stream::poll_fn(move |cx| {
        if waited {
            return Poll::Ready(None);
        }
        waited = true;
        cx.waker().wake_by_ref();
        Poll::Pending
    })
}

fn form_error(cause: String) -> ApiError {
    ApiError::invalid("the multipart body is malformed or incomplete: send one complete field named file")
        .because(cause)
}

/// Rejects content and transfer encodings, because the bytes would be stored without being decoded.
pub(crate) fn check_codings(headers: &HeaderMap) -> ApiResult<()> {
    let codings = headers.get_all(header::CONTENT_ENCODING).iter();
    let mut codings = codings.flat_map(|value| value.as_bytes().split(|byte| *byte == b',')).map(<[u8]>::trim_ascii);
    if codings.any(|coding| !coding.is_empty() && !coding.eq_ignore_ascii_case(b"identity")) {
        return Err(ApiError::invalid("Content-Encoding is not supported: send the content unencoded"));
    }
    // hyper removes one layer of chunks and no other coding: the bytes would be stored as they were coded.
    let codings = headers.get_all(header::TRANSFER_ENCODING).iter();
    let codings = codings.flat_map(|value| value.as_bytes().split(|byte| *byte == b',')).map(<[u8]>::trim_ascii);
    let codings: Vec<&[u8]> = codings.filter(|coding| !coding.is_empty()).collect();
    if codings.iter().any(|coding| !coding.eq_ignore_ascii_case(b"chunked")) {
        return Err(ApiError::new(
            Code::NotImplemented,
            "this Transfer-Encoding is not supported: send the content unencoded, or chunked",
        ));
    }
    if codings.len() > 1 {
        return Err(ApiError::invalid("Transfer-Encoding lists `chunked` more than once: chunk the body once"));
    }
    Ok(())
}

/// Converts a body's errors to strings. It needs no timeout, because the listener aborts a stalled body.
pub(crate) fn with_string_errors<E: Display + Send + 'static>(
    body: impl Stream<Item = Result<Bytes, E>> + Send + 'static,
) -> BoxStream<'static, Result<Bytes, String>> {
    body.map(|item| item.map_err(|error| error.to_string())).fuse().boxed()
}

#[cfg(test)]
mod tests {
    use futures_util::TryStreamExt;

    use super::*;

    /// The first poll finds no data, and the second returns the entire form.
    #[tokio::test]
    async fn accepts_form_arriving_between_two_polls() {
        let form = "--x\r\nContent-Disposition: form-data; name=\"file\"\r\n\r\nbytes\r\n--x--\r\n";
        let mut polls = 0;
        let body = futures_util::stream::poll_fn(move |cx| {
            polls += 1;
            match polls {
                1 => {
                    cx.waker().wake_by_ref();
                    Poll::Pending
                }
                2 => Poll::Ready(Some(Ok::<_, std::io::Error>(Bytes::from_static(form.as_bytes())))),
                _ => Poll::Ready(None),
            }
        });
        let request = Request::builder().header(header::CONTENT_TYPE, "multipart/form-data; boundary=x");
        let (parts, body) = request.body(Body::from_stream(body)).expect("a request").into_parts();
        let file = multipart_file(parts, body).await.expect("the form is whole");
        let bytes: Vec<Bytes> = file.bytes.try_collect().await.expect("so is the file");
        assert_eq!(bytes.concat(), b"bytes");
    }

    #[test]
    fn fuzz_multipart_forms() {
        let valid = "--x\r\nContent-Disposition: form-data; name=\"a\"\r\n\r\n1\r\n--x\r\nContent-Disposition: form-data; \
                     name=\"file\"\r\nContent-Type: text/plain\r\n\r\nbytes\r\n--x--\r\n";
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
        ringmaster_testkit::fuzz::try_bytes(&[valid], |form| {
            let request = Request::builder().header(header::CONTENT_TYPE, "multipart/form-data; boundary=x");
            let (parts, body) = request.body(Body::from(form.to_vec())).expect("a request").into_parts();
            let read = async {
                let file = multipart_file(parts, body).await.ok()?;
                file.bytes.try_collect::<Vec<Bytes>>().await.ok()
            };
            let file = runtime.block_on(read);
            assert!(file.is_none_or(|file| file.concat().len() < form.len()));
        });
    }
}

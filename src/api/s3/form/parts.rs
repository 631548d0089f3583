//! Reads the fields of a `multipart/form-data` body, and streams its file in constant memory.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Poll, ready};

use axum::body::Body;
use bytes::Bytes;
use futures_util::{Stream, StreamExt as _, TryStreamExt as _, stream};
use http::HeaderMap;
use http::header::CONTENT_TYPE;
use multer::{Field, Multipart};
use s3s::{S3Error, S3Result, s3_error};

use crate::s3::body::BodyVerification;

/// The total size of the names and values before the file, as at Amazon.
const MAX_FIELD_BYTES: usize = 20 << 10;
const MAX_FIELDS: usize = 100;
/// Outside the file field, the body is fed to the parser in pieces of this size. The parser reads one more piece each
/// time it is polled.
const PIECE_BYTES: usize = 1 << 10;
/// Maximum bytes that the parser may read outside the file: the fields with their part headers, and three pieces of
/// read-ahead for each.
const MAX_BYTES_OUTSIDE_FILE: usize = 512 << 10;

/// The fields before the file, by lower-case name.
pub(super) type PostFormFields = BTreeMap<String, String>;

/// The file of a form, not yet read.
pub(super) struct PostFormFile {
    /// The file name, without the directories that some browsers send.
    pub(super) name: String,
    content: Field<'static>,
    form: Multipart<'static>,
    in_file: Arc<AtomicBool>,
}

pub(super) async fn read(headers: &HeaderMap, body: Body) -> S3Result<(PostFormFields, PostFormFile)> {
    let content_type = headers.get(CONTENT_TYPE).and_then(|value| value.to_str().ok()).unwrap_or_default();
    let boundary = multer::parse_boundary(content_type).map_err(malformed)?;
    let in_file = Arc::new(AtomicBool::new(false));
    let mut form = Multipart::new(paced(body, in_file.clone()), boundary);
    let (mut fields, mut size) = (PostFormFields::new(), 0);
    loop {
        let mut field = form.next_field().await.map_err(malformed)?.ok_or_else(not_one_file)?;
        check_coding(&field)?;
        if is_file(&field) {
            let name =
                field.file_name().and_then(|path| path.rsplit(['/', '\\']).next()).unwrap_or_default().to_owned();
            return Ok((fields, PostFormFile { name, content: field, form, in_file }));
        }
        let name = field.name().map(str::to_ascii_lowercase);
        let name = name.ok_or_else(|| s3_error!(MalformedPOSTRequest, "a part of the form has no name"))?;
        let mut value = Vec::new();
        size += name.len();
        while let Some(chunk) = field.chunk().await.map_err(malformed)? {
            size += chunk.len();
            if size > MAX_FIELD_BYTES || fields.len() == MAX_FIELDS {
                return Err(too_large());
            }
            value.extend_from_slice(&chunk);
        }
        let invalid = |problem: &str| s3_error!(InvalidArgument, "the field \"{}\" {problem}", name.escape_debug());
        let value = String::from_utf8(value).map_err(|_| invalid("is not valid UTF-8"))?;
        if fields.insert(name.clone(), value).is_some() {
            return Err(invalid("appears twice: send it once"));
        }
    }
}

impl PostFormFile {
    /// The content as a request body. It fails before its end if the size is outside `sizes` or the form is incomplete,
    /// so nothing is stored then.
    pub(super) fn into_body(self, sizes: RangeInclusive<u64>) -> (Body, BodyVerification) {
        self.in_file.store(true, Ordering::Relaxed);
        let (min, max) = sizes.into_inner();
        let chunks = stream::try_unfold((self, 0_u64), move |(mut file, size)| async move {
            let Some(chunk) = file.content.chunk().await.map_err(malformed)? else {
                if size < min {
                    return Err(s3_error!(EntityTooSmall, "the form's policy requires a file of at least {min} bytes"));
                }
                return file.finish().await.map(|()| None);
            };
            let size = size + chunk.len() as u64;
            if size > max {
                return Err(s3_error!(EntityTooLarge, "the form's policy allows a file of at most {max} bytes"));
            }
            Ok(Some((chunk, (file, size))))
        });
        let verification = BodyVerification::default();
        let report = verification.clone();
        let chunks = chunks.map_err(move |error: S3Error| {
            report.fail(error);
            "the form was refused"
        });
        (Body::from_stream(chunks.fuse()), verification)
    }

    /// Reads to the end of the form. Amazon ignores fields after the file, such as a submit button.
    async fn finish(self) -> S3Result<()> {
        let Self { content, mut form, in_file, .. } = self;
        drop(content);
        in_file.store(false, Ordering::Relaxed);
        while let Some(field) = form.next_field().await.map_err(malformed)? {
            if is_file(&field) {
                return Err(not_one_file());
            }
        }
        Ok(())
    }
}

fn is_file(field: &Field<'_>) -> bool {
    field.name().is_some_and(|name| name.eq_ignore_ascii_case("file"))
}

/// Refuses a part with a `Content-Transfer-Encoding`. The parser does not decode it, so the encoded bytes would be used
/// as its value.
fn check_coding(field: &Field<'_>) -> S3Result<()> {
    let is_plain =
        |coding: &[u8]| ["binary", "8bit", "7bit"].iter().any(|it| it.as_bytes().eq_ignore_ascii_case(coding));
    if field.headers().get("content-transfer-encoding").is_some_and(|coding| !is_plain(coding.as_bytes())) {
        return Err(s3_error!(
            NotImplemented,
            "Content-Transfer-Encoding is not implemented: send the parts unencoded"
        ));
    }
    Ok(())
}

/// Gives the parser one piece of the body at a time. It would otherwise buffer for as long as data is ready.
fn paced(body: Body, in_file: Arc<AtomicBool>) -> impl Stream<Item = S3Result<Bytes>> + Send + 'static {
    let (mut body, mut rest, mut outside, mut pauses) = (body.into_data_stream(), Bytes::new(), 0, false);
    stream::poll_fn(move |cx| {
        if std::mem::take(&mut pauses) {
            cx.waker().wake_by_ref();
            return Poll::Pending;
        }
        if rest.is_empty() {
            match ready!(body.poll_next_unpin(cx)) {
                Some(Ok(bytes)) => rest = bytes,
                Some(Err(_)) => return Poll::Ready(Some(Err(s3_error!(IncompleteBody, "the form was interrupted")))),
                None => return Poll::Ready(None),
            }
        }
        pauses = true;
        if in_file.load(Ordering::Relaxed) {
            return Poll::Ready(Some(Ok(std::mem::take(&mut rest))));
        }
        let piece = rest.split_to(rest.len().min(PIECE_BYTES));
        outside += piece.len();
        Poll::Ready(Some(if outside > MAX_BYTES_OUTSIDE_FILE { Err(too_large()) } else { Ok(piece) }))
    })
}

fn malformed(error: multer::Error) -> S3Error {
    if let multer::Error::StreamReadFailed(cause) = error
        && let Ok(error) = cause.downcast::<S3Error>()
    {
        return *error;
    }
    s3_error!(MalformedPOSTRequest, "the body is not well-formed multipart/form-data")
}

fn not_one_file() -> S3Error {
    s3_error!(InvalidArgument, "a form must have exactly one field named file")
}

fn too_large() -> S3Error {
    s3_error!(
        MaxPostPreDataLengthExceededError,
        "apart from its file, a form is limited to {MAX_FIELDS} fields with {MAX_FIELD_BYTES} bytes in total"
    )
}

//! `GetObject` and `HeadObject`.

use std::ops::Range;

use http::{HeaderMap, HeaderName, HeaderValue, header};
use http_body_util::StreamBody;
use s3s::dto::*;
use s3s::{S3Error, S3Request, S3Response, S3Result, s3_error};

use super::error::custom;
use super::etag::{self, ObjectConditionOutcome, ObjectConditions};
use super::metadata::{
    cache_headers, format_checksum, head as head_of, put_checksum, reads_utf8, send_unencoded, to_head_output,
};
use super::names::{self, ObjectPath};
use super::session::S3Session;
use super::{folders, lifecycle, object_lock, version_ids, versions};
use crate::headers::range::{self, RangeSelection};
use ringmaster_directory::transfer::download::DownloadStream;
use ringmaster_domain::iam::Action;
use ringmaster_domain::query::PieceStat;
use ringmaster_domain::response::{ContentStat, Stat};
use ringmaster_domain::rows::VersionId;

const TAGGING_COUNT: HeaderName = HeaderName::from_static("x-amz-tagging-count");

/// The object and the version that a read names.
struct ObjectReadTarget {
    bucket: String,
    key: String,
    object: ObjectPath,
    version: Option<VersionId>,
}

/// The conditions, range and options of a read, which are evaluated against the version that is opened.
struct ObjectReadOptions {
    conditions: ObjectConditions,
    /// The `Range` header.
    range: Option<String>,
    if_range: Option<HeaderValue>,
    /// The part that `partNumber` selects, with its byte range.
    part: Option<RequestedPart>,
    with_checksum: bool,
    reads_utf8: bool,
}

struct RequestedPart {
    number: u32,
    content_id: ringmaster_domain::ContentId,
    found: Option<PieceStat>,
}

/// The response to a read: the fields that s3s writes, and the headers that it has no field for or would have to parse.
struct ObjectReadResponse {
    output: GetObjectOutput,
    headers: HeaderMap,
    stat: Stat,
}

impl ObjectReadOptions {
    fn new(
        headers: &HeaderMap,
        conditions: ObjectConditions,
        part: Option<RequestedPart>,
        with_checksum: bool,
    ) -> S3Result<Self> {
        let mut ranges = headers.get_all(header::RANGE).iter();
        let range = ranges.next().filter(|_| ranges.next().is_none()).and_then(|range| range.to_str().ok());
        if range.is_some() && part.is_some() {
            return Err(s3_error!(InvalidRequest, "the request has both Range and partNumber: send one of them"));
        }
        let if_range = headers.get(header::IF_RANGE).cloned();
        Ok(Self {
            conditions,
            range: range.map(str::to_owned),
            if_range,
            part,
            with_checksum,
            reads_utf8: reads_utf8(headers),
        })
    }

    /// The bytes that `Range` selects, or `None` for the whole object. A date in `If-Range` never matches, because two
    /// versions can have the same one.
    fn range(&self, tag: &ETag, size: u64) -> S3Result<Option<Range<u64>>> {
        let is_current = |sent: &HeaderValue| sent.to_str().is_ok_and(|sent| sent.trim_matches('"') == tag.value());
        let range = self.range.as_deref().filter(|_| self.if_range.as_ref().is_none_or(is_current));
        match range.map_or(RangeSelection::Full, |header| range::select_range(header, size)) {
            RangeSelection::Full => Ok(None),
            RangeSelection::Part(bytes) => Ok(Some(bytes)),
            RangeSelection::Unsatisfiable => Err(range_not_satisfiable(size)),
        }
    }

    /// The head of the response, and the bytes that go with it.
    fn choose(&self, stat: &Stat, content: &ContentStat) -> S3Result<(ObjectReadResponse, Range<u64>)> {
        let tag = etag::of(content);
        match self.conditions.evaluate(&tag, stat.modified_at) {
            ObjectConditionOutcome::Proceed => {}
            ObjectConditionOutcome::NotModified => return Err(not_modified(&tag, stat, content)),
            ObjectConditionOutcome::Failed => {
                return Err(s3_error!(PreconditionFailed, "the object does not meet the conditions of the request"));
            }
        }
        let full = 0..content.size;
        let selected = match &self.part {
            Some(part) => Some(part.bytes(content)?),
            None => self.range(&tag, content.size)?,
        };
        let is_part = selected.is_some();
        let byte_range = selected.unwrap_or_else(|| full.clone());
        let mut head = head_of(stat, content, self.with_checksum && byte_range == full);
        head.content_length = i64::try_from(byte_range.end - byte_range.start).ok();
        if is_part && !byte_range.is_empty() {
            head.content_range = Some(format!("bytes {}-{}/{}", byte_range.start, byte_range.end - 1, content.size));
        }
        if self.part.is_some() {
            let parts = content.attributes.as_ref().map_or(0, |attrs| attrs.parts);
            head.parts_count = i32::try_from(parts).ok().filter(|count| *count > 0);
        }
        let part_checksum = self.part.as_ref().and_then(|part| part.found.as_ref()?.checksum.as_ref());
        if let Some(checksum) = part_checksum.filter(|_| self.with_checksum) {
            let object_checksum = content.attributes.as_ref().and_then(|attrs| attrs.checksums.first());
            put_checksum!(head, checksum.algorithm, Some(format_checksum(checksum, 0).0));
            head.checksum_type = object_checksum.map(|full| format_checksum(full, 0).1);
        }
        let mut headers = cache_headers(content);
        if self.reads_utf8 {
            send_unencoded(&mut head, &mut headers)?;
        }
        Ok((ObjectReadResponse { output: head, headers, stat: stat.clone() }, byte_range))
    }
}

impl RequestedPart {
    fn bytes(&self, content: &ContentStat) -> S3Result<Range<u64>> {
        if self.content_id != content.content_id {
            return Err(s3_error!(ServiceUnavailable, "the object was replaced during the read: read it again"));
        }
        match &self.found {
            Some(piece) => Ok(piece.bytes.clone()),
            // An object that was not uploaded in parts is its own part 1.
            None if self.number == 1 => Ok(0..content.size),
            None => {
                let message = format!("the object has no part {}: request an existing part", self.number);
                Err(custom("InvalidPartNumber", http::StatusCode::RANGE_NOT_SATISFIABLE, message))
            }
        }
    }
}

fn not_modified(tag: &ETag, stat: &Stat, content: &ContentStat) -> S3Error {
    let mut error = S3Error::new(s3s::S3ErrorCode::NotModified);
    error.set_status_code(http::StatusCode::NOT_MODIFIED);
    let mut headers = cache_headers(content);
    if let Ok(tag) = tag.to_http_header() {
        headers.insert(header::ETAG, tag);
    }
    if let Ok(date) = HeaderValue::from_str(&crate::headers::dates::http_date(stat.modified_at)) {
        headers.insert(header::LAST_MODIFIED, date);
    }
    error.set_headers(headers);
    error
}

fn range_not_satisfiable(size: u64) -> S3Error {
    let mut error = s3_error!(InvalidRange, "the object has {size} bytes: request a range within it");
    if let Ok(value) = HeaderValue::from_str(&format!("bytes */{size}")) {
        error.set_headers(HeaderMap::from_iter([(header::CONTENT_RANGE, value)]));
    }
    error
}

impl ObjectReadTarget {
    fn new(bucket: String, key: String, version: Option<&str>) -> S3Result<Self> {
        Ok(Self { version: version_ids::parse(version)?, object: names::existing(&bucket, &key)?, bucket, key })
    }

    /// Looks up the byte range of the requested part.
    async fn part(&self, session: &S3Session, number: Option<i32>) -> S3Result<Option<RequestedPart>> {
        let Some(number) = number else { return Ok(None) };
        let number = u32::try_from(number).unwrap_or(0);
        if self.object.is_directory {
            return Ok(Some(RequestedPart { number, content_id: folders::NO_CONTENT, found: None }));
        }
        match session.caller.pieces(session.at(&self.object.path), self.version, number.saturating_sub(1), 1).await {
            Ok((content_id, found)) => {
                Ok(Some(RequestedPart { number, content_id, found: found.into_iter().find(|it| it.number == number) }))
            }
            Err(error) => Err(versions::read_error(session, &self.bucket, &self.object, self.version, error).await),
        }
    }

    /// Responds without a body.
    async fn describe(&self, session: &S3Session, options: &ObjectReadOptions) -> S3Result<ObjectReadResponse> {
        let stat = versions::stat(session, &self.bucket, &self.object, self.version).await?;
        let (head, _) = options.choose(&stat, stat.content.as_ref().ok_or_else(names::no_key)?)?;
        Ok(self.finish(session, head).await)
    }

    /// Adds the headers that depend on the bucket's settings and on the requester's rights.
    async fn finish(&self, session: &S3Session, mut head: ObjectReadResponse) -> ObjectReadResponse {
        let ObjectReadResponse { output, stat, .. } = &mut head;
        output.version_id = versions::id_of_read(session, self.version, stat);
        if self.version.is_none() {
            output.expiration = lifecycle::expiration(session, &self.key, stat).await;
        }
        if output.tag_count.is_some() && !session.may(Action::GetObjectTagging).await {
            output.tag_count = None;
        }
        if let Some(attributes) = stat.content.as_ref().and_then(|content| content.attributes.as_deref()) {
            object_lock::describe(session, attributes, output).await;
        }
        head
    }
}

impl ObjectReadResponse {
    fn into_response(self) -> S3Response<GetObjectOutput> {
        S3Response::with_headers(self.output, self.headers)
    }
}

pub(super) async fn get(
    session: &S3Session,
    request: S3Request<GetObjectInput>,
) -> S3Result<S3Response<GetObjectOutput>> {
    Ok(session.without_deadline(open(session, request)).await?.output.into_response())
}

async fn open(session: &S3Session, request: S3Request<GetObjectInput>) -> S3Result<ObjectReadResponse> {
    let S3Request { input, headers, .. } = request;
    let target = ObjectReadTarget::new(input.bucket, input.key, input.version_id.as_deref())?;
    let conditions = ObjectConditions {
        if_match: input.if_match,
        if_none_match: input.if_none_match,
        if_modified_since: input.if_modified_since,
        if_unmodified_since: input.if_unmodified_since,
    };
    let part = target.part(session, input.part_number).await?;
    let options = ObjectReadOptions::new(&headers, conditions, part, input.checksum_mode.is_some())?;
    if target.object.is_directory {
        return target.describe(session, &options).await;
    }
    let choose = |stat: &Stat, content: &ContentStat| {
        Ok(match options.choose(stat, content) {
            Ok((head, range)) => (Ok(head), range),
            Err(error) => (Err(error), 0..0),
        })
    };
    let (head, bytes) = match session.caller.open_object(session.at(&target.object.path), target.version, choose).await
    {
        Ok(opened) => opened,
        Err(error) => {
            return Err(versions::read_error(session, &target.bucket, &target.object, target.version, error).await);
        }
    };
    let mut head = target.finish(session, head?).await;
    head.output.body = Some(bytes.map_or_else(|| s3s::Body::empty().into(), streamed));
    Ok(head)
}

pub(super) fn streamed(bytes: DownloadStream) -> StreamingBlob {
    use futures_util::StreamExt as _;
    let frames = bytes.map(|piece| piece.map(http_body::Frame::data));
    s3s::Body::http_body_unsync(StreamBody::new(frames)).into()
}

pub(super) async fn head(
    session: &S3Session,
    request: S3Request<HeadObjectInput>,
) -> S3Result<S3Response<HeadObjectOutput>> {
    let found = session.with_deadline(head_response(session, request)).await?.output.into_response();
    let tags = found.output.tag_count;
    let mut response = found.map_output(to_head_output);
    // s3s has no field for the tag count in a HEAD response.
    if let Some(tags) = tags {
        response.headers.insert(TAGGING_COUNT, tags.into());
    }
    Ok(response)
}

async fn head_response(session: &S3Session, request: S3Request<HeadObjectInput>) -> S3Result<ObjectReadResponse> {
    let S3Request { input, headers, .. } = request;
    let target = ObjectReadTarget::new(input.bucket, input.key, input.version_id.as_deref())?;
    let conditions = ObjectConditions {
        if_match: input.if_match,
        if_none_match: input.if_none_match,
        if_modified_since: input.if_modified_since,
        if_unmodified_since: input.if_unmodified_since,
    };
    let part = target.part(session, input.part_number).await?;
    target.describe(session, &ObjectReadOptions::new(&headers, conditions, part, input.checksum_mode.is_some())?).await
}

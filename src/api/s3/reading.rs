//! Objects on their way out.

use std::ops::Range;

use http::{HeaderMap, HeaderName, HeaderValue, header};
use http_body_util::StreamBody;
use s3s::dto::*;
use s3s::{S3Error, S3Response, S3Result, s3_error};

use super::buckets::{file_at, missing, owner, private};
use super::error::custom;
use super::etag::{self, Conditions, Verdict};
use super::metadata::{head as head_of, only_head, put_checksum, written};
use super::names::{self, Object};
use super::session::S3Session;
use super::time::stamp;
use ringmaster_directory::error::ApiError;
use ringmaster_directory::transfer::download::Download;
use ringmaster_domain::query::PieceStat;
use ringmaster_domain::response::{ContentStat, Stat};
use ringmaster_protocol::problem::Code;

/// The MD5 of no bytes, which is what a directory has.
pub(super) const OF_NOTHING: &str = "d41d8cd98f00b204e9800998ecf8427e";
const DIRECTORY: &str = "application/x-directory";
const TAGGING_COUNT: HeaderName = HeaderName::from_static("x-amz-tagging-count");

/// What the version of an object is called in a bucket that never kept any.
pub(super) const ONLY_VERSION: &str = "null";

/// There is one version of each object.
pub(super) fn check_version(version: Option<&str>) -> S3Result<()> {
    match version {
        None | Some("" | ONLY_VERSION) => Ok(()),
        Some(_) => Err(s3_error!(
            NoSuchVersion,
            "versions are not told apart here: they are seen on the web and by the command line"
        )),
    }
}

/// What a read wants of whatever it meets.
struct Asked {
    conditions: Conditions,
    range: Option<s3s::dto::Range>,
    /// Which part of it, and the bytes that this has in a content.
    part: Option<Part>,
    with_checksum: bool,
}

struct Part {
    number: u32,
    of: ringmaster_domain::ContentId,
    found: Option<PieceStat>,
}

impl Asked {
    /// The head of the answer, and the bytes that go with it.
    fn choose(&self, stat: &Stat, content: &ContentStat) -> S3Result<(GetObjectOutput, Range<u64>)> {
        let tag = etag::of(content);
        match self.conditions.verdict(&tag, stat.modified_at) {
            Verdict::Proceed => {}
            Verdict::Same => return Err(not_modified(&tag, stat)),
            Verdict::Failed => {
                return Err(s3_error!(
                    PreconditionFailed,
                    "the object is not as the conditions of the request want it"
                ));
            }
        }
        let whole = 0..content.size;
        let wanted = match (&self.part, &self.range) {
            (Some(part), _) => part.bytes(content)?,
            (None, Some(range)) => {
                range.check(content.size).ok().filter(|range| !range.is_empty()).ok_or_else(|| outside(content.size))?
            }
            (None, None) => whole.clone(),
        };
        let is_part = self.part.is_some() || self.range.is_some();
        let mut head = head_of(stat, content, self.with_checksum && wanted == whole);
        head.content_length = i64::try_from(wanted.end - wanted.start).ok();
        if is_part && !wanted.is_empty() {
            head.content_range = Some(format!("bytes {}-{}/{}", wanted.start, wanted.end - 1, content.size));
        }
        if self.part.is_some() {
            let parts = content.attributes.as_ref().map_or(0, |said| said.parts);
            head.parts_count = i32::try_from(parts).ok().filter(|count| *count > 0);
        }
        let of_part = self.part.as_ref().and_then(|part| part.found.as_ref()?.checksum.as_ref());
        if let Some(checksum) = of_part.filter(|_| self.with_checksum) {
            let of_whole = content.attributes.as_ref().and_then(|said| said.checksums.first());
            put_checksum!(head, checksum.algorithm, Some(written(checksum, 0).0));
            head.checksum_type = of_whole.map(|whole| written(whole, 0).1);
        }
        Ok((head, wanted))
    }
}

impl Part {
    fn bytes(&self, content: &ContentStat) -> S3Result<Range<u64>> {
        if self.of != content.content_id {
            return Err(s3_error!(ServiceUnavailable, "the object was replaced while it was read: read it again"));
        }
        let none = || {
            let message = format!("the object has no part {}: ask for one that it has", self.number);
            custom("InvalidPartNumber", http::StatusCode::RANGE_NOT_SATISFIABLE, message)
        };
        match &self.found {
            Some(piece) => Ok(piece.bytes.clone()),
            // What came in one piece is that.
            None if self.number == 1 => Ok(0..content.size),
            None => Err(none()),
        }
    }
}

fn not_modified(tag: &ETag, stat: &Stat) -> S3Error {
    let mut error = S3Error::new(s3s::S3ErrorCode::NotModified);
    error.set_status_code(http::StatusCode::NOT_MODIFIED);
    let mut headers = HeaderMap::new();
    if let Ok(tag) = tag.to_http_header() {
        headers.insert(header::ETAG, tag);
    }
    if let Ok(date) = HeaderValue::from_str(&crate::headers::dates::http_date(stat.modified_at)) {
        headers.insert(header::LAST_MODIFIED, date);
    }
    error.set_headers(headers);
    error
}

fn outside(size: u64) -> S3Error {
    let mut error = s3_error!(InvalidRange, "the object has {size} bytes: ask for a range inside it");
    if let Ok(value) = HeaderValue::from_str(&format!("bytes */{size}")) {
        error.set_headers(HeaderMap::from_iter([(header::CONTENT_RANGE, value)]));
    }
    error
}

/// Which bytes a part of an object has.
async fn part(door: &S3Session, object: &Object, number: Option<i32>) -> Result<Option<Part>, ApiError> {
    let Some(number) = number else { return Ok(None) };
    let number = u32::try_from(number).unwrap_or(0);
    let (of, found) = door.caller.pieces(file_at(&object.path), number.saturating_sub(1), 1).await?;
    Ok(Some(Part { number, of, found: found.into_iter().next().filter(|found| found.number == number) }))
}

pub(super) async fn get(door: &S3Session, input: GetObjectInput) -> S3Result<GetObjectOutput> {
    check_version(input.version_id.as_deref())?;
    let object = names::existing(&input.bucket, &input.key)?;
    if object.is_directory {
        return directory(door, &input.bucket, &object).await;
    }
    if input.range.is_some() && input.part_number.is_some() {
        return Err(s3_error!(InvalidRequest, "a range and a part are asked for: ask for one of them"));
    }
    let part = match part(door, &object, input.part_number).await {
        Ok(part) => part,
        Err(error) => return Err(unreadable(door, &input.bucket, error).await),
    };
    let asked = Asked {
        conditions: Conditions {
            matches: input.if_match,
            differs: input.if_none_match,
            changed_since: input.if_modified_since,
            unchanged_since: input.if_unmodified_since,
        },
        range: input.range,
        part,
        with_checksum: input.checksum_mode.is_some(),
    };
    let choose = |stat: &Stat, content: &ContentStat| {
        Ok(match asked.choose(stat, content) {
            Ok((head, range)) => (Ok(head), range),
            Err(error) => (Err(error), 0..0),
        })
    };
    let (head, bytes) = match door.caller.open(file_at(&object.path), None, choose).await {
        Ok(opened) => opened,
        Err(error) => return Err(unreadable(door, &input.bucket, error).await),
    };
    let mut head = head?;
    head.body = Some(bytes.map_or_else(|| s3s::Body::empty().into(), streamed));
    Ok(head)
}

/// A directory is no object of that name: one of its name and a slash is.
async fn unreadable(door: &S3Session, bucket: &str, error: ApiError) -> S3Error {
    if error.code == Code::InvalidRequest { names::no_key() } else { missing(door, bucket, error).await }
}

pub(super) fn streamed(bytes: Download) -> StreamingBlob {
    use futures_util::StreamExt as _;
    let frames = bytes.map(|piece| piece.map(http_body::Frame::data));
    s3s::Body::http_body_unsync(StreamBody::new(frames)).into()
}

pub(super) async fn head(door: &S3Session, input: HeadObjectInput) -> S3Result<S3Response<HeadObjectOutput>> {
    let found = door.soon(look(door, input)).await?;
    let tags = found.output.tag_count;
    let mut answer = found.map_output(only_head);
    // s3s has no field for it.
    if let Some(tags) = tags {
        answer.headers.insert(TAGGING_COUNT, tags.into());
    }
    Ok(answer)
}

async fn look(door: &S3Session, input: HeadObjectInput) -> S3Result<GetObjectOutput> {
    check_version(input.version_id.as_deref())?;
    let object = names::existing(&input.bucket, &input.key)?;
    if object.is_directory {
        return directory(door, &input.bucket, &object).await;
    }
    let found = async {
        let part = part(door, &object, input.part_number).await?;
        Ok((part, door.caller.stat(file_at(&object.path)).await?))
    };
    let (part, stat) = match found.await {
        Ok(found) => found,
        Err(error) => return Err(unreadable(door, &input.bucket, error).await),
    };
    let content = stat.content.as_ref().ok_or_else(names::no_key)?;
    let asked = Asked {
        conditions: Conditions {
            matches: input.if_match,
            differs: input.if_none_match,
            changed_since: input.if_modified_since,
            unchanged_since: input.if_unmodified_since,
        },
        range: input.range,
        part,
        with_checksum: input.checksum_mode.is_some(),
    };
    asked.choose(&stat, content).map(|(head, _)| head)
}

/// A directory, as the object without bytes by which S3's clients make one.
async fn directory(door: &S3Session, bucket: &str, object: &Object) -> S3Result<GetObjectOutput> {
    let stat = match door.caller.stat(file_at(&object.path)).await {
        Ok(stat) if stat.content.is_none() && !stat.implicit => stat,
        Ok(_) => return Err(names::no_key()),
        Err(error) => return Err(missing(door, bucket, error).await),
    };
    Ok(GetObjectOutput {
        body: Some(s3s::Body::empty().into()),
        content_length: Some(0),
        content_type: Some(DIRECTORY.to_owned()),
        e_tag: Some(ETag::Strong(OF_NOTHING.to_owned())),
        last_modified: Some(stamp(stat.modified_at)),
        ..GetObjectOutput::default()
    })
}

pub(super) async fn acl(door: &S3Session, input: GetObjectAclInput) -> S3Result<GetObjectAclOutput> {
    check_version(input.version_id.as_deref())?;
    let stat = stat(door, &input.bucket, &input.key).await?;
    Ok(GetObjectAclOutput { grants: Some(vec![private(&stat)]), owner: Some(owner(&stat)), request_charged: None })
}

/// An object that is there.
pub(super) async fn stat(door: &S3Session, bucket: &str, key: &str) -> S3Result<Stat> {
    let object = names::existing(bucket, key)?;
    match door.caller.stat(file_at(&object.path)).await {
        Ok(stat) if stat.content.is_none() == object.is_directory => Ok(stat),
        Ok(_) => Err(names::no_key()),
        Err(error) => Err(missing(door, bucket, error).await),
    }
}

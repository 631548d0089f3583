//! `CopyObject`, and the source of `UploadPartCopy`.

use std::ops::Range;

use http::{HeaderMap, HeaderName, header};
use s3s::dto::*;
use s3s::{S3Request, S3Response, S3Result, s3_error};

use super::body::Claims;
use super::buckets::{at, file_at, find, missing};
use super::etag::{self, Conditions};
use super::metadata::{attributes, media_type, put_checksum, read_tags, refuse_promises, written};
use super::names::{self, Object};
use super::reading::{check_version, stat, streamed};
use super::session::S3Session;
use super::time::stamp;
use super::uploads;
use super::writing::{Cause, Condition, NewObject, store, target};
use ringmaster_directory::service::files::{Copy, Over, Target};
use ringmaster_domain::attributes::{Algorithm, Attributes, Description, Tags};
use ringmaster_domain::response::{ContentStat, Stat};
use ringmaster_domain::terms::{Etag, Precondition};
use ringmaster_protocol::problem::Code;

/// How often the conditions of a copy are evaluated while its source or destination keeps changing.
const ATTEMPTS: u32 = 8;

/// The source of a copy, with the conditions on it.
pub(super) struct Source {
    bucket: String,
    key: String,
    object: Object,
    conditions: Conditions,
}

impl Source {
    pub(super) fn new(from: &CopySource, conditions: Conditions) -> S3Result<Self> {
        let CopySource::Bucket { bucket, key, version_id } = from else {
            return Err(s3_error!(NotImplemented, "the source of a copy must be given as a bucket and a key"));
        };
        check_version(version_id.as_deref())?;
        Ok(Self { bucket: bucket.to_string(), key: key.to_string(), object: names::existing(bucket, key)?, conditions })
    }

    fn is_conditional(&self) -> bool {
        let given = &self.conditions;
        given.matches.is_some()
            || given.differs.is_some()
            || given.changed_since.is_some()
            || given.unchanged_since.is_some()
    }

    /// Checks the conditions, and returns the bytes to copy.
    fn select(&self, stat: &Stat, range: Option<&Range<u64>>) -> S3Result<Range<u64>> {
        let content = stat.content.as_ref().ok_or_else(names::no_key)?;
        self.conditions.check_source(&etag::of(content), stat.modified_at)?;
        match range {
            Some(range) if range.end <= content.size => Ok(range.clone()),
            Some(_) => Err(s3_error!(InvalidRange, "the source has {} bytes: copy a range within it", content.size)),
            None => Ok(0..content.size),
        }
    }

    /// Opens the version that meets the conditions. Returns its description, the number of bytes selected, and those bytes.
    pub(super) async fn open(
        &self,
        door: &S3Session,
        range: Option<&Range<u64>>,
    ) -> S3Result<(Stat, Option<i64>, StreamingBlob)> {
        let empty = || StreamingBlob::from(s3s::Body::empty());
        if self.object.is_directory {
            let stat = stat(door, &self.bucket, &self.key).await?;
            return self.select(&stat, range).map(|_| (stat, Some(0), empty()));
        }
        let choose = |stat: &Stat, _: &ContentStat| {
            Ok(match self.select(stat, range) {
                Ok(range) => (Ok((stat.clone(), range.end - range.start)), range),
                Err(error) => (Err(error), 0..0),
            })
        };
        match door.caller.open(file_at(&self.object.path), None, choose).await {
            Ok((chosen, bytes)) => {
                chosen.map(|(stat, length)| (stat, i64::try_from(length).ok(), bytes.map_or_else(empty, streamed)))
            }
            // The path is a directory, whose key would end in a slash.
            Err(error) if error.code == Code::InvalidRequest => Err(names::no_key()),
            Err(error) => Err(missing(door, &self.bucket, error).await),
        }
    }
}

/// A parsed `CopyObject` request.
struct CopyRequest {
    source: Source,
    bucket: String,
    object: Object,
    /// `If-Match` and `If-None-Match`, which apply to the destination.
    conditions: (Option<ETagCondition>, Option<ETagCondition>),
    /// Metadata and tags that replace the source's.
    described: Option<Description>,
    tags: Option<Tags>,
    algorithm: Option<Algorithm>,
}

pub(super) async fn copy(
    door: &S3Session,
    request: S3Request<CopyObjectInput>,
) -> S3Result<S3Response<CopyObjectOutput>> {
    // Computing a checksum takes as long as reading the object.
    let may_read = request.input.checksum_algorithm.is_some();
    let copied = Box::pin(async move { CopyRequest::parse(request)?.run(door).await.map(|stat| output(&stat)) });
    if may_read { door.long(copied).await } else { door.soon(copied).await }
}

impl CopyRequest {
    fn parse(request: S3Request<CopyObjectInput>) -> S3Result<Self> {
        refuse_promises(&request.headers)?;
        let S3Request { input, headers, .. } = request;
        let on_source = Conditions {
            matches: input.copy_source_if_match,
            differs: input.copy_source_if_none_match,
            changed_since: input.copy_source_if_modified_since,
            unchanged_since: input.copy_source_if_unmodified_since,
        };
        let source = Source::new(&input.copy_source, on_source)?;
        let object = names::object(&input.bucket, &input.key)?;
        let described = replaces(input.metadata_directive.as_ref().map(MetadataDirective::as_str))?.then(|| {
            let given = attributes(&headers, input.metadata, Vec::new());
            let content_type = if object.is_directory {
                input.content_type.unwrap_or_default()
            } else {
                media_type(input.content_type)
            };
            Description { content_type, mtime: given.mtime, headers: given.headers }
        });
        let tagged = replaces(input.tagging_directive.as_ref().map(TaggingDirective::as_str))?;
        let tags = if tagged { Some(Tags(read_tags(input.tagging.as_deref())?)) } else { None };
        let algorithm = input.checksum_algorithm.map(|name| uploads::algorithm(name.as_str())).transpose()?;
        if source.object == object && described.is_none() && !tagged && algorithm.is_none() {
            return Err(s3_error!(
                InvalidRequest,
                "This copy request is illegal because it is trying to copy an object to itself without changing the object's \
                 metadata, storage class, website redirect location or encryption attributes."
            ));
        }
        let conditions = (condition(&headers, &header::IF_MATCH)?, condition(&headers, &header::IF_NONE_MATCH)?);
        Ok(Self { source, bucket: input.bucket, object, conditions, described, tags, algorithm })
    }

    async fn run(self, door: &S3Session) -> S3Result<Stat> {
        for _ in 0..ATTEMPTS {
            let found = stat(door, &self.source.bucket, &self.source.key).await?;
            self.source.select(&found, None)?;
            let content = found.content.ok_or_else(names::no_key)?;
            if self.source.object.is_directory || self.object.is_directory || self.lacks_checksum(&content) {
                return self.rewrite(door).await;
            }
            find(door, &self.bucket).await?;
            let (target, condition) = target(door, &self.bucket, &self.object.path, self.conditions.clone()).await?;
            let over = match target {
                Target::Replacing(_, replace) => Over::File(replace),
                _ => Over::Nothing,
            };
            // If nothing was decided by looking at the source, the commit copies whichever version is current.
            let is_pinned = self.source.is_conditional() || self.algorithm.is_some();
            let one_of = vec![Etag { file_id: found.file_id, version: content.version }];
            let copy = Copy {
                from: file_at(&self.source.object.path),
                to: at(&self.object.path),
                described: self.described.clone(),
                tags: self.tags.clone(),
                precondition: is_pinned.then_some(Precondition { exists: false, one_of }),
                over,
            };
            match door.caller.copy(copy).await {
                Err(error) if error.code == Code::VersionConflict => {}
                Err(error) if error.code == Code::AlreadyExists && condition == Condition::Compared => {}
                copied => return copied.map_err(|error| condition.explain(Cause::Ours(error))),
            }
        }
        Err(s3_error!(
            ConditionalRequestConflict,
            "the source or the destination kept changing: send the request again"
        ))
    }

    /// Whether the request asks for a checksum of the whole object that the source does not have.
    fn lacks_checksum(&self, content: &ContentStat) -> bool {
        let known = content.attributes.as_ref().and_then(|attributes| attributes.checksums.first());
        self.algorithm.is_some_and(|asked| known.is_none_or(|known| known.algorithm != asked || known.composite))
    }

    /// Copies by reading and storing the bytes, where the destination cannot share the source's content.
    async fn rewrite(self, door: &S3Session) -> S3Result<Stat> {
        let (found, length, body) = self.source.open(door, None).await?;
        let content = found.content.ok_or_else(names::no_key)?;
        let Attributes { mtime, headers, tags, checksums, .. } = *content.attributes.unwrap_or_default();
        let Description { content_type, mtime, headers } =
            self.described.unwrap_or(Description { content_type: content.content_type, mtime, headers });
        let tags = self.tags.map_or(tags, |Tags(tags)| tags);
        let algorithm = self.algorithm.or(checksums.first().map(|checksum| checksum.algorithm));
        let new = NewObject {
            content_type: Some(content_type),
            attributes: Attributes { mtime, headers, tags, ..Attributes::default() },
            conditions: self.conditions,
            claims: Claims::of(&HeaderMap::new(), length)?.or_computed(algorithm),
            body,
            trailers: None,
        };
        store(door, &self.bucket, &self.object, new).await
    }
}

/// Parses a metadata or tagging directive.
fn replaces(directive: Option<&str>) -> S3Result<bool> {
    match directive {
        None | Some(MetadataDirective::COPY) => Ok(false),
        Some(MetadataDirective::REPLACE) => Ok(true),
        Some(_) => Err(s3_error!(InvalidArgument, "a metadata or tagging directive must be COPY or REPLACE")),
    }
}

/// Parses a condition on the destination, for which s3s has no field.
fn condition(headers: &HeaderMap, name: &HeaderName) -> S3Result<Option<ETagCondition>> {
    let mut values = headers.get_all(name).iter();
    let Some(value) = values.next() else { return Ok(None) };
    let parsed = ETagCondition::parse_http_header(value.as_bytes()).ok().filter(|_| values.next().is_none());
    parsed.map(Some).ok_or_else(|| s3_error!(InvalidArgument, "{name} must be sent once, with an ETag or *"))
}

fn output(copy: &Stat) -> CopyObjectOutput {
    let content = copy.content.as_ref();
    let mut result = CopyObjectResult {
        e_tag: content.map(etag::of),
        last_modified: Some(stamp(copy.modified_at)),
        ..CopyObjectResult::default()
    };
    if let Some(attributes) = content.and_then(|content| content.attributes.as_deref())
        && let Some(checksum) = attributes.checksums.first()
    {
        let (value, kind) = written(checksum, attributes.parts);
        put_checksum!(result, checksum.algorithm, Some(value));
        result.checksum_type = Some(kind);
    }
    CopyObjectOutput { copy_object_result: Some(result), ..CopyObjectOutput::default() }
}

//! `CopyObject`, and the source of `UploadPartCopy`.

use std::ops::Range;

use http::HeaderMap;
use s3s::dto::*;
use s3s::{S3Error, S3ErrorCode, S3Request, S3Response, S3Result, s3_error};

use super::body::Claims;
use super::buckets::check_exists;
use super::etag::{self, Conditions};
use super::metadata::{attributes, media_type, put_checksum, read_tags, written};
use super::names::{self, Object};
use super::reading::streamed;
use super::session::S3Session;
use super::time::stamp;
use super::writing::{Cause, Condition, NewObject, protection, store, target};
use super::{conditions, lifecycle, uploads, version_ids, versions};
use ringmaster_directory::service::files::{Copy, Over, Target};
use ringmaster_domain::attributes::{Algorithm, Attributes, Description, NamedText, Tags};
use ringmaster_domain::response::{ContentStat, Stat};
use ringmaster_domain::rows::VersionId;
use ringmaster_domain::terms::{Etag, Precondition};
use ringmaster_protocol::problem::Code;

/// Maximum attempts at a copy whose source or destination keeps changing.
const ATTEMPTS: u32 = 8;

/// The source of a copy, with the conditions on it.
pub(super) struct Source {
    /// Reads the source, whose bucket may have another owner than the destination's.
    door: S3Session,
    bucket: String,
    object: Object,
    version: Option<VersionId>,
    conditions: Conditions,
}

impl Source {
    pub(super) async fn new(door: &S3Session, from: &CopySource, conditions: Conditions) -> S3Result<Self> {
        let CopySource::Bucket { bucket, key, version_id } = from else {
            return Err(s3_error!(NotImplemented, "the source of a copy must be given as a bucket and a key"));
        };
        let version = version_ids::parse(version_id.as_deref())?;
        let door = door.source(bucket, key, version).await?;
        Ok(Self { door, bucket: bucket.to_string(), object: names::existing(bucket, key)?, version, conditions })
    }

    /// The `x-amz-copy-source-version-id` of a copy that has read `found`.
    pub(super) fn version_id(&self, found: &Stat) -> Option<String> {
        versions::read(&self.door, self.version, found)
    }

    async fn stat(&self) -> S3Result<Stat> {
        versions::stat(&self.door, &self.bucket, &self.object, self.version).await.map_err(not_copyable)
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
    pub(super) async fn open(&self, range: Option<&Range<u64>>) -> S3Result<(Stat, Option<i64>, StreamingBlob)> {
        let empty = || StreamingBlob::from(s3s::Body::empty());
        if self.object.is_directory {
            let stat = self.stat().await?;
            return self.select(&stat, range).map(|_| (stat, Some(0), empty()));
        }
        let choose = |stat: &Stat, _: &ContentStat| {
            Ok(match self.select(stat, range) {
                Ok(range) => (Ok((stat.clone(), range.end - range.start)), range),
                Err(error) => (Err(error), 0..0),
            })
        };
        match self.door.caller.open_object(self.door.at(&self.object.path), self.version, choose).await {
            Ok((chosen, bytes)) => {
                chosen.map(|(stat, length)| (stat, i64::try_from(length).ok(), bytes.map_or_else(empty, streamed)))
            }
            Err(error) => Err(not_copyable(
                versions::unreadable(&self.door, &self.bucket, &self.object, self.version, error).await,
            )),
        }
    }
}

/// Amazon has another code for a delete marker when it is the source of a copy.
fn not_copyable(error: S3Error) -> S3Error {
    if *error.code() != S3ErrorCode::MethodNotAllowed {
        return error;
    }
    s3_error!(InvalidRequest, "the source of a copy must not be a delete marker: name another version")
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
    /// The ACL and the object lock of the copy, which never come from the source.
    protection: Attributes,
}

/// A finished copy.
struct Copied {
    stat: Stat,
    source_version: Option<String>,
}

pub(super) async fn copy(
    door: &S3Session,
    request: S3Request<CopyObjectInput>,
) -> S3Result<S3Response<CopyObjectOutput>> {
    let copied = Box::pin(async move {
        let key = request.input.key.clone();
        let Copied { stat, source_version } = CopyRequest::parse(door, request).await?.run(door).await?;
        Ok(CopyObjectOutput {
            copy_object_result: Some(result(&stat)),
            copy_source_version_id: source_version,
            expiration: lifecycle::expiration(door, &key, &stat).await,
            version_id: versions::written(&stat),
            ..CopyObjectOutput::default()
        })
    });
    door.long(copied).await
}

impl CopyRequest {
    async fn parse(door: &S3Session, request: S3Request<CopyObjectInput>) -> S3Result<Self> {
        let S3Request { input, headers, .. } = request;
        let on_source = Conditions {
            matches: input.copy_source_if_match,
            differs: input.copy_source_if_none_match,
            changed_since: input.copy_source_if_modified_since,
            unchanged_since: input.copy_source_if_unmodified_since,
        };
        let source = Source::new(door, &input.copy_source, on_source).await?;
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
        let is_same = source.object == object && source.version.is_none();
        if is_same && described.is_none() && !tagged && algorithm.is_none() && input.storage_class.is_none() {
            return Err(s3_error!(
                InvalidRequest,
                "This copy request is illegal because it is trying to copy an object to itself without changing the object's \
                 metadata, tags, checksum or storage class."
            ));
        }
        let conditions = conditions::of_destination(&headers)?;
        let protection = protection(door, &headers, Attributes::default()).await?;
        Ok(Self { source, bucket: input.bucket, object, conditions, described, tags, algorithm, protection })
    }

    async fn run(self, door: &S3Session) -> S3Result<Copied> {
        let can_link =
            door.can_link(&self.source.door) && !self.source.object.is_directory && !self.object.is_directory;
        if can_link && let Some(copied) = door.soon(self.link(door)).await?.output {
            return Ok(copied);
        }
        self.rewrite(door).await
    }

    /// Copies by sharing the source's content. Returns `None` if the bytes must be read for a checksum.
    async fn link(&self, door: &S3Session) -> S3Result<Option<Copied>> {
        for _ in 0..ATTEMPTS {
            let found = self.source.stat().await?;
            self.source.select(&found, None)?;
            let source_version = self.source.version_id(&found);
            let content = found.content.ok_or_else(names::no_key)?;
            if self.lacks_checksum(&content) {
                return Ok(None);
            }
            check_exists(door, &self.bucket).await?;
            let (target, condition) = target(door, &self.bucket, &self.object.path, self.conditions.clone()).await?;
            let over = match target {
                Target::Replacing(_, replace) => Over::File(replace),
                _ => Over::Nothing,
            };
            let inherited = self.inherited_tags(&content);
            let writer = door.inheriting(&self.source.door, &inherited).await?;
            // Tags can change without a new version, so under a policy the commit stores those that were authorised.
            let has_policy = door.bucket()?.settings.has_policy || self.source.door.bucket()?.settings.has_policy;
            // If nothing was decided by looking at the source, the commit copies whichever version is current.
            let is_pinned =
                has_policy || self.source.is_conditional() || self.algorithm.is_some() || source_version.is_some();
            let one_of = vec![Etag { file_id: found.file_id, version: content.version }];
            let copy = Copy {
                from: self.source.door.file_at(&self.source.object.path),
                to: door.at(&self.object.path),
                described: self.described.clone(),
                tags: self.tags.clone().or_else(|| has_policy.then_some(Tags(inherited))),
                precondition: is_pinned.then_some(Precondition { exists: false, one_of }),
                over,
            };
            match writer.caller.copy_version(copy, self.source.version, self.protection.clone()).await {
                Err(error) if error.code == Code::VersionConflict => {}
                Err(error) if error.code == Code::AlreadyExists && condition == Condition::Compared => {}
                Err(error) => return Err(condition.explain(Cause::Ours(error))),
                Ok(stat) => return Ok(Some(Copied { stat, source_version })),
            }
        }
        Err(s3_error!(
            ConditionalRequestConflict,
            "the source or the destination kept changing: send the request again"
        ))
    }

    /// The source's tags, unless the request replaces them.
    fn inherited_tags(&self, content: &ContentStat) -> Vec<NamedText> {
        let attributes = content.attributes.as_ref().filter(|_| self.tags.is_none());
        attributes.map(|attributes| attributes.tags.clone()).unwrap_or_default()
    }

    /// Whether the request asks for a checksum of the whole object that the source does not have.
    fn lacks_checksum(&self, content: &ContentStat) -> bool {
        let known = content.attributes.as_ref().and_then(|attributes| attributes.checksums.first());
        self.algorithm.is_some_and(|asked| known.is_none_or(|known| known.algorithm != asked || known.composite))
    }

    /// Copies by reading and storing the bytes, where the destination cannot share the source's content.
    async fn rewrite(self, door: &S3Session) -> S3Result<Copied> {
        let (found, length, body) = self.source.open(None).await?;
        let source_version = self.source.version_id(&found);
        let content = found.content.ok_or_else(names::no_key)?;
        let writer = door.inheriting(&self.source.door, &self.inherited_tags(&content)).await?;
        let Attributes { mtime, headers, tags, checksums, .. } = *content.attributes.unwrap_or_default();
        let Description { content_type, mtime, headers } =
            self.described.unwrap_or(Description { content_type: content.content_type, mtime, headers });
        let tags = self.tags.map_or(tags, |Tags(tags)| tags);
        let algorithm = self.algorithm.or(checksums.first().map(|checksum| checksum.algorithm));
        let is_copy = !self.object.is_directory && door.caller.can_mark_copies();
        let new = NewObject {
            content_type: Some(content_type),
            attributes: Attributes { mtime, headers, tags, is_copy, ..self.protection },
            conditions: self.conditions,
            claims: Claims::of(&HeaderMap::new(), length)?.or_computed(algorithm),
            body,
            trailers: None,
        };
        Ok(Copied { stat: store(&writer, &self.bucket, &self.object, new).await?, source_version })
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

fn result(copy: &Stat) -> CopyObjectResult {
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
    result
}

//! `CopyObject`, and the source of `UploadPartCopy`.

use std::ops::Range;

use http::HeaderMap;
use s3s::dto::*;
use s3s::{S3Error, S3ErrorCode, S3Request, S3Response, S3Result, s3_error};

use super::body::DeclaredDigests;
use super::buckets::check_exists;
use super::etag::{self, ObjectConditions};
use super::metadata::{attributes, format_checksum, media_type, put_checksum, read_tags};
use super::names::{self, ObjectPath};
use super::reading::streamed;
use super::session::S3Session;
use super::time::timestamp;
use super::writing::{NewObject, ObjectWriteCondition, ObjectWriteFailure, protection, store, target};
use super::{conditions, lifecycle, uploads, version_ids, versions};
use ringmaster_directory::service::files::{CopyParams, OverwriteMode, StoreTarget};
use ringmaster_domain::attributes::{ChecksumKind, NamedText, ReplacementMetadata, Tags, VersionAttributes};
use ringmaster_domain::response::{ContentStat, Stat};
use ringmaster_domain::rows::VersionId;
use ringmaster_domain::terms::{Etag, Precondition};
use ringmaster_protocol::problem::Code;

/// Maximum attempts at a copy whose source or destination keeps changing.
const MAX_ATTEMPTS: u32 = 8;

/// The source of a copy, with the conditions on it.
pub(super) struct ObjectCopySource {
    /// Reads the source, whose bucket may have another owner than the destination's.
    session: S3Session,
    bucket: String,
    object: ObjectPath,
    version: Option<VersionId>,
    conditions: ObjectConditions,
}

impl ObjectCopySource {
    pub(super) async fn new(session: &S3Session, from: &CopySource, conditions: ObjectConditions) -> S3Result<Self> {
        let CopySource::Bucket { bucket, key, version_id } = from else {
            return Err(s3_error!(NotImplemented, "the source of a copy must be given as a bucket and a key"));
        };
        let version = version_ids::parse(version_id.as_deref())?;
        let session = session.source(bucket, key, version).await?;
        Ok(Self { session, bucket: bucket.to_string(), object: names::existing(bucket, key)?, version, conditions })
    }

    /// The `x-amz-copy-source-version-id` of a copy that has read `found`.
    pub(super) fn version_id(&self, found: &Stat) -> Option<String> {
        versions::id_of_read(&self.session, self.version, found)
    }

    async fn stat(&self) -> S3Result<Stat> {
        versions::stat(&self.session, &self.bucket, &self.object, self.version).await.map_err(not_copyable)
    }

    fn is_conditional(&self) -> bool {
        let given = &self.conditions;
        given.if_match.is_some()
            || given.if_none_match.is_some()
            || given.if_modified_since.is_some()
            || given.if_unmodified_since.is_some()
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

    /// Opens the version that meets the conditions. Returns its description, the number of bytes selected, and those
    /// bytes.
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
        match self.session.caller.open_object(self.session.at(&self.object.path), self.version, choose).await {
            Ok((chosen, bytes)) => {
                chosen.map(|(stat, length)| (stat, i64::try_from(length).ok(), bytes.map_or_else(empty, streamed)))
            }
            Err(error) => Err(not_copyable(
                versions::read_error(&self.session, &self.bucket, &self.object, self.version, error).await,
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
struct CopyObjectRequest {
    source: ObjectCopySource,
    bucket: String,
    object: ObjectPath,
    /// `If-Match` and `If-None-Match`, which apply to the destination.
    conditions: (Option<ETagCondition>, Option<ETagCondition>),
    /// Metadata and tags that replace the source's.
    metadata: Option<ReplacementMetadata>,
    tags: Option<Tags>,
    algorithm: Option<ChecksumKind>,
    /// The ACL and the object lock of the copy, which never come from the source.
    protection: VersionAttributes,
}

/// A finished copy.
struct CopiedObject {
    stat: Stat,
    source_version: Option<String>,
}

pub(super) async fn copy(
    session: &S3Session,
    request: S3Request<CopyObjectInput>,
) -> S3Result<S3Response<CopyObjectOutput>> {
    let copied = Box::pin(async move {
        let key = request.input.key.clone();
        let CopiedObject { stat, source_version } =
            CopyObjectRequest::parse(session, request).await?.run(session).await?;
        Ok(CopyObjectOutput {
            copy_object_result: Some(result(&stat)),
            copy_source_version_id: source_version,
            expiration: lifecycle::expiration(session, &key, &stat).await,
            version_id: versions::id_of_write(&stat),
            ..CopyObjectOutput::default()
        })
    });
    session.without_deadline(copied).await
}

impl CopyObjectRequest {
    async fn parse(session: &S3Session, request: S3Request<CopyObjectInput>) -> S3Result<Self> {
        let S3Request { input, headers, .. } = request;
        let on_source = ObjectConditions {
            if_match: input.copy_source_if_match,
            if_none_match: input.copy_source_if_none_match,
            if_modified_since: input.copy_source_if_modified_since,
            if_unmodified_since: input.copy_source_if_unmodified_since,
        };
        let source = ObjectCopySource::new(session, &input.copy_source, on_source).await?;
        let object = names::object(&input.bucket, &input.key)?;
        let metadata = replaces(input.metadata_directive.as_ref().map(MetadataDirective::as_str))?.then(|| {
            let given = attributes(&headers, input.metadata, Vec::new());
            let content_type = if object.is_directory {
                input.content_type.unwrap_or_default()
            } else {
                media_type(input.content_type)
            };
            ReplacementMetadata { content_type, mtime: given.mtime, headers: given.headers }
        });
        let tagged = replaces(input.tagging_directive.as_ref().map(TaggingDirective::as_str))?;
        let tags = if tagged { Some(Tags(read_tags(input.tagging.as_deref())?)) } else { None };
        let algorithm = input.checksum_algorithm.map(|name| uploads::algorithm(name.as_str())).transpose()?;
        let is_same = source.object == object && source.version.is_none();
        if is_same && metadata.is_none() && !tagged && algorithm.is_none() && input.storage_class.is_none() {
            return Err(s3_error!(
                InvalidRequest,
                "This copy request is illegal because it is trying to copy an object to itself without changing the object's \
                 metadata, tags, checksum or storage class."
            ));
        }
        let conditions = conditions::of_destination(&headers)?;
        let protection = protection(session, &headers, VersionAttributes::default()).await?;
        Ok(Self { source, bucket: input.bucket, object, conditions, metadata, tags, algorithm, protection })
    }

    async fn run(self, session: &S3Session) -> S3Result<CopiedObject> {
        let can_link =
            session.can_link(&self.source.session) && !self.source.object.is_directory && !self.object.is_directory;
        if can_link && let Some(copied) = session.with_deadline(self.link(session)).await?.output {
            return Ok(copied);
        }
        self.rewrite(session).await
    }

    /// Copies by sharing the source's content. Returns `None` if the bytes must be read for a checksum.
    async fn link(&self, session: &S3Session) -> S3Result<Option<CopiedObject>> {
        for _ in 0..MAX_ATTEMPTS {
            let found = self.source.stat().await?;
            self.source.select(&found, None)?;
            let source_version = self.source.version_id(&found);
            let content = found.content.ok_or_else(names::no_key)?;
            if self.lacks_checksum(&content) {
                return Ok(None);
            }
            check_exists(session, &self.bucket).await?;
            let (target, condition) = target(session, &self.bucket, &self.object.path, self.conditions.clone()).await?;
            let overwrite = match target {
                StoreTarget::Replacing(_, replace) => OverwriteMode::File(replace),
                _ => OverwriteMode::Nothing,
            };
            let inherited = self.inherited_tags(&content);
            let writer = session.inheriting(&self.source.session, &inherited).await?;
            // The source's tags can change without a new version. If a bucket policy applies, pass the tags that were
            // just authorised to the commit, so that it does not copy newer ones.
            let has_policy = session.bucket()?.settings.has_policy || self.source.session.bucket()?.settings.has_policy;
            // Require the source version that was just read only if a check or the response depends on it. Otherwise
            // the commit copies whichever version is current.
            let is_pinned =
                has_policy || self.source.is_conditional() || self.algorithm.is_some() || source_version.is_some();
            let one_of = vec![Etag { file_id: found.file_id, version: content.version }];
            let copy = CopyParams {
                from: self.source.session.file_at(&self.source.object.path),
                to: session.at(&self.object.path),
                description: self.metadata.clone(),
                tags: self.tags.clone().or_else(|| has_policy.then_some(Tags(inherited))),
                precondition: is_pinned.then_some(Precondition { exists: false, one_of }),
                overwrite,
            };
            match writer.caller.copy_version(copy, self.source.version, self.protection.clone()).await {
                Err(error) if error.code == Code::VersionConflict => {}
                Err(error) if error.code == Code::AlreadyExists && condition == ObjectWriteCondition::Compared => {}
                Err(error) => return Err(condition.explain(ObjectWriteFailure::Service(error))),
                Ok(stat) => return Ok(Some(CopiedObject { stat, source_version })),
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
        self.algorithm
            .is_some_and(|requested| known.is_none_or(|known| known.algorithm != requested || known.composite))
    }

    /// Copies by reading and storing the bytes, where the destination cannot share the source's content.
    async fn rewrite(self, session: &S3Session) -> S3Result<CopiedObject> {
        let (found, length, body) = self.source.open(None).await?;
        let source_version = self.source.version_id(&found);
        let content = found.content.ok_or_else(names::no_key)?;
        let writer = session.inheriting(&self.source.session, &self.inherited_tags(&content)).await?;
        let VersionAttributes { mtime, headers, tags, checksums, .. } = *content.attributes.unwrap_or_default();
        let ReplacementMetadata { content_type, mtime, headers } =
            self.metadata.unwrap_or(ReplacementMetadata { content_type: content.content_type, mtime, headers });
        let tags = self.tags.map_or(tags, |Tags(tags)| tags);
        let algorithm = self.algorithm.or(checksums.first().map(|checksum| checksum.algorithm));
        let is_copy = !self.object.is_directory && session.caller.can_mark_copies();
        let new = NewObject {
            content_type: Some(content_type),
            attributes: VersionAttributes { mtime, headers, tags, is_copy, ..self.protection },
            conditions: self.conditions,
            claims: DeclaredDigests::of(&HeaderMap::new(), length)?.or_computed(algorithm),
            body,
            trailers: None,
        };
        Ok(CopiedObject { stat: store(&writer, &self.bucket, &self.object, new).await?, source_version })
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
        last_modified: Some(timestamp(copy.modified_at)),
        ..CopyObjectResult::default()
    };
    if let Some(attributes) = content.and_then(|content| content.attributes.as_deref())
        && let Some(checksum) = attributes.checksums.first()
    {
        let (value, kind) = format_checksum(checksum, attributes.parts);
        put_checksum!(result, checksum.algorithm, Some(value));
        result.checksum_type = Some(kind);
    }
    result
}

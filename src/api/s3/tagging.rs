//! The tags of objects.

use s3s::S3Result;
use s3s::dto::*;

use super::metadata::{tag_set, tags_of};
use super::session::S3Session;
use super::versions;
use ringmaster_domain::attributes::Tags;
use ringmaster_domain::terms::VersionChange;

pub(super) async fn get(session: &S3Session, input: GetObjectTaggingInput) -> S3Result<GetObjectTaggingOutput> {
    let found = versions::find(session, &input.bucket, &input.key, input.version_id.as_deref()).await?;
    let attributes = found.stat.content.and_then(|content| content.attributes).unwrap_or_default();
    Ok(GetObjectTaggingOutput { tag_set: tag_set(&attributes.tags), version_id: found.version_id })
}

pub(super) async fn put(session: &S3Session, input: PutObjectTaggingInput) -> S3Result<PutObjectTaggingOutput> {
    let change = VersionChange::Tags(Tags(tags_of(input.tagging.tag_set)?));
    let version_id = versions::change(session, &input.bucket, &input.key, input.version_id.as_deref(), change).await?;
    Ok(PutObjectTaggingOutput { version_id })
}

pub(super) async fn delete(
    session: &S3Session,
    input: DeleteObjectTaggingInput,
) -> S3Result<DeleteObjectTaggingOutput> {
    let change = VersionChange::Tags(Tags(Vec::new()));
    let version_id = versions::change(session, &input.bucket, &input.key, input.version_id.as_deref(), change).await?;
    Ok(DeleteObjectTaggingOutput { version_id })
}

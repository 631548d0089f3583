//! Buckets: the directories at the root of a tree.

use s3s::dto::*;
use s3s::{S3Error, S3Result, s3_error};

use super::error::{S3ResourceKind, to_s3};
use super::session::S3Session;
use super::time::timestamp;
use super::{names, uploads};
use ringmaster_directory::error::ApiError;
use ringmaster_directory::service::files::DeleteParams;
use ringmaster_domain::response::Stat;
use ringmaster_domain::terms::FileRef;
use ringmaster_protocol::problem::Code;

/// The only region. Its name is the clients' default.
pub(super) const REGION: &str = ringmaster_protocol::accounts::Endpoints::S3_REGION;
/// The most buckets in one response, as at Amazon.
const MAX_BUCKETS: usize = 10_000;

/// Returns the bucket's directory, or `NoSuchBucket`.
async fn find(session: &S3Session, name: &str) -> S3Result<Stat> {
    let path = names::bucket(name)?;
    let stat =
        session.caller.stat(session.file_at(&path)).await.map_err(|error| to_s3(error, S3ResourceKind::Bucket))?;
    if stat.content.is_some() { Err(names::no_bucket()) } else { Ok(stat) }
}

/// Fails if the bucket no longer exists. Only the owner's requests are checked here. Another user may have access to
/// just one folder in the bucket, and that user's authorization, which is repeated in every read and commit, already
/// checks the bucket.
pub(super) async fn check_exists(session: &S3Session, name: &str) -> S3Result<()> {
    if session.requester() != Some(session.bucket()?.owner_id) {
        return Ok(());
    }
    find(session, name).await.map(drop)
}

/// Converts the error of an object operation. `NotFound` becomes `NoSuchBucket` if the bucket itself is missing.
pub(super) async fn object_error(session: &S3Session, bucket: &str, error: ApiError) -> S3Error {
    if error.code == Code::NotFound
        && let Err(object_error) = check_exists(session, bucket).await
    {
        return object_error;
    }
    to_s3(error, S3ResourceKind::Object)
}

pub(super) async fn list(session: &S3Session, input: ListBucketsInput) -> S3Result<ListBucketsOutput> {
    let limit = match input.max_buckets.map(usize::try_from) {
        None => MAX_BUCKETS,
        Some(Ok(limit @ 1..=MAX_BUCKETS)) => limit,
        Some(_) => return Err(s3_error!(InvalidArgument, "max-buckets must be between 1 and {MAX_BUCKETS}")),
    };
    let (mut found, mut after) = (Vec::new(), input.continuation_token);
    let owner = loop {
        let page = session.caller.buckets(input.prefix.clone().unwrap_or_default(), after, limit - found.len()).await;
        let page = page.map_err(|error| to_s3(error, S3ResourceKind::Bucket))?;
        found.extend(page.buckets.into_iter().map(|bucket| Bucket {
            bucket_region: Some(REGION.to_owned()),
            creation_date: Some(timestamp(bucket.created_at)),
            name: Some(bucket.name),
        }));
        after = page.next;
        if after.is_none() || found.len() >= limit {
            break Owner { display_name: Some(page.username), id: Some(page.user_id.to_string()) };
        }
    };
    Ok(ListBucketsOutput { buckets: Some(found), continuation_token: after, owner: Some(owner), prefix: input.prefix })
}

/// The parameters for deleting a file or an empty directory.
fn deletion(file: FileRef) -> DeleteParams {
    DeleteParams { file, recursive: false, permanently: false, precondition: None, lock: None, break_locks: false }
}

pub(super) async fn head(session: &S3Session, bucket: String) -> S3Result<HeadBucketOutput> {
    find(session, &bucket).await?;
    Ok(HeadBucketOutput { bucket_region: Some(REGION.to_owned()), ..HeadBucketOutput::default() })
}

pub(super) async fn delete(session: &S3Session, bucket: String) -> S3Result<DeleteBucketOutput> {
    let found = find(session, &bucket).await?;
    // Unfinished uploads are listed before the deletion and aborted after it. A refused deletion then aborts none, and
    // the uploads of a new bucket with this name are unaffected.
    let unfinished = uploads::in_bucket(session, &names::bucket(&bucket)?).await?;
    let deleted = session.caller.delete(deletion(FileRef::Id(found.file_id))).await;
    deleted.map_err(|error| match error.code {
        Code::NotEmpty => s3_error!(BucketNotEmpty, "the bucket is not empty: delete its objects and folders first"),
        _ => to_s3(error, S3ResourceKind::Bucket),
    })?;
    uploads::abort_all(session, unfinished.into_iter().map(|(_, upload)| upload.upload_id).collect()).await;
    Ok(DeleteBucketOutput::default())
}

/// Returns an empty location, which means `us-east-1`.
pub(super) async fn location(session: &S3Session, bucket: String) -> S3Result<GetBucketLocationOutput> {
    find(session, &bucket).await.map(|_| GetBucketLocationOutput::default())
}

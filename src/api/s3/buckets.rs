//! Buckets: the directories at the root of a tree.

use s3s::dto::*;
use s3s::{S3Error, S3Result, s3_error};

use super::error::{About, of};
use super::session::S3Session;
use super::time::stamp;
use super::{names, uploads};
use ringmaster_directory::error::ApiError;
use ringmaster_directory::service::files::Deletion;
use ringmaster_domain::response::Stat;
use ringmaster_domain::terms::FileRef;
use ringmaster_protocol::problem::Code;

/// The only region. Its name is the clients' default.
pub(super) const REGION: &str = ringmaster_protocol::accounts::Endpoints::S3_REGION;
/// The most buckets in one response, as at Amazon.
const MOST_BUCKETS: usize = 10_000;

/// Returns the bucket's directory, or `NoSuchBucket`.
async fn find(door: &S3Session, name: &str) -> S3Result<Stat> {
    let path = names::bucket(name)?;
    let stat = door.caller.stat(door.file_at(&path)).await.map_err(|error| of(error, About::Bucket))?;
    if stat.content.is_some() { Err(names::no_bucket()) } else { Ok(stat) }
}

/// Fails if the bucket no longer exists. Another user may see only a folder in it, and that user's permit checks the bucket in
/// every read and commit.
pub(super) async fn check_exists(door: &S3Session, name: &str) -> S3Result<()> {
    if door.requester() != Some(door.bucket()?.owner_id) {
        return Ok(());
    }
    find(door, name).await.map(drop)
}

/// Converts the error of an object operation. `NotFound` becomes `NoSuchBucket` if the bucket itself is missing.
pub(super) async fn missing(door: &S3Session, bucket: &str, error: ApiError) -> S3Error {
    if error.code == Code::NotFound
        && let Err(missing) = check_exists(door, bucket).await
    {
        return missing;
    }
    of(error, About::Object)
}

pub(super) async fn list(door: &S3Session, input: ListBucketsInput) -> S3Result<ListBucketsOutput> {
    let most = match input.max_buckets.map(usize::try_from) {
        None => MOST_BUCKETS,
        Some(Ok(most @ 1..=MOST_BUCKETS)) => most,
        Some(_) => return Err(s3_error!(InvalidArgument, "max-buckets must be between 1 and {MOST_BUCKETS}")),
    };
    let (mut found, mut after) = (Vec::new(), input.continuation_token);
    let owner = loop {
        let page = door.caller.buckets(input.prefix.clone().unwrap_or_default(), after, most - found.len()).await;
        let page = page.map_err(|error| of(error, About::Bucket))?;
        found.extend(page.buckets.into_iter().map(|bucket| Bucket {
            bucket_region: Some(REGION.to_owned()),
            creation_date: Some(stamp(bucket.created_at)),
            name: Some(bucket.name),
        }));
        after = page.next;
        if after.is_none() || found.len() >= most {
            break Owner { display_name: Some(page.username), id: Some(page.user_id.to_string()) };
        }
    };
    Ok(ListBucketsOutput { buckets: Some(found), continuation_token: after, owner: Some(owner), prefix: input.prefix })
}

/// The parameters for deleting a file or an empty directory.
fn deletion(file: FileRef) -> Deletion {
    Deletion { file, recursive: false, permanently: false, precondition: None, lock: None, break_locks: false }
}

pub(super) async fn head(door: &S3Session, bucket: String) -> S3Result<HeadBucketOutput> {
    find(door, &bucket).await?;
    Ok(HeadBucketOutput { bucket_region: Some(REGION.to_owned()), ..HeadBucketOutput::default() })
}

pub(super) async fn delete(door: &S3Session, bucket: String) -> S3Result<DeleteBucketOutput> {
    let found = find(door, &bucket).await?;
    // Unfinished uploads are listed before the deletion and aborted after it. A refused deletion then aborts none, and
    // the uploads of a new bucket with this name are unaffected.
    let unfinished = uploads::in_bucket(door, &names::bucket(&bucket)?).await?;
    let deleted = door.caller.delete(deletion(FileRef::Id(found.file_id))).await;
    deleted.map_err(|error| match error.code {
        Code::NotEmpty => s3_error!(BucketNotEmpty, "the bucket is not empty: delete its objects and folders first"),
        _ => of(error, About::Bucket),
    })?;
    uploads::abort_all(door, unfinished.into_iter().map(|(_, upload)| upload.upload_id).collect()).await;
    Ok(DeleteBucketOutput::default())
}

/// Returns an empty location, which means `us-east-1`.
pub(super) async fn location(door: &S3Session, bucket: String) -> S3Result<GetBucketLocationOutput> {
    find(door, &bucket).await.map(|_| GetBucketLocationOutput::default())
}

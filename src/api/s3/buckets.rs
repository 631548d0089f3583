//! Buckets: the directories at the root of a tree.

use s3s::dto::*;
use s3s::{S3Error, S3ErrorCode, S3Request, S3Result, s3_error};

use super::error::{About, of};
use super::session::S3Session;
use super::time::stamp;
use super::{acl, names, settings, uploads};
use ringmaster_config::BucketRetention;
use ringmaster_directory::error::ApiError;
use ringmaster_directory::service::files::Deletion;
use ringmaster_domain::response::Stat;
use ringmaster_domain::rows::{self, Acl, BucketChange, ObjectLockSettings, Ownership, Versioning};
use ringmaster_domain::terms::FileRef;
use ringmaster_protocol::problem::Code;

/// There is one region, and no client asks for another by this name.
pub(super) const REGION: &str = ringmaster_protocol::accounts::Endpoints::S3_REGION;
/// The most buckets in one response, as at Amazon.
const MOST_BUCKETS: usize = 10_000;

/// Finds a bucket.
pub(super) async fn find(door: &S3Session, name: &str) -> S3Result<Stat> {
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

/// The error of a call about an object. What is not there may be its bucket.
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

pub(super) async fn create(door: &S3Session, request: S3Request<CreateBucketInput>) -> S3Result<CreateBucketOutput> {
    let CreateBucketInput { bucket, object_lock_enabled_for_bucket, object_ownership, .. } = request.input;
    names::check_new(&bucket)?;
    let user = door.caller.user().await.map_err(|error| of(error, About::Bucket))?;
    let invalid = || s3_error!(InvalidArgument, "x-amz-object-ownership has an unknown value");
    let wanted = NewBucket {
        ownership: object_ownership.map(|name| settings::parse_ownership(&name).ok_or_else(invalid)).transpose()?,
        acl: acl::for_new_bucket(door, &request.headers, user).await?,
        object_lock: object_lock_enabled_for_bucket == Some(true),
    };
    if wanted.acl.is_some() && wanted.ownership == Some(Ownership::BucketOwnerEnforced) {
        return Err(s3_error!(InvalidBucketAclWithObjectOwnership, "BucketOwnerEnforced allows only the private ACL"));
    }
    // A client that deletes expects to get its space back.
    let keeps_nothing = matches!(door.settings.retention, BucketRetention::None);
    match door.caller.create_bucket(bucket.clone(), keeps_nothing, wanted.changes()).await {
        Ok(()) => {}
        Err(error) if error.code == Code::AlreadyExists => check_existing(door, &bucket, &wanted, error).await?,
        Err(error) => return Err(of(error, About::Bucket)),
    }
    Ok(CreateBucketOutput { location: Some(format!("/{bucket}")) })
}

/// The settings that `CreateBucket` can carry.
struct NewBucket {
    ownership: Option<Ownership>,
    acl: Option<Acl>,
    object_lock: bool,
}

impl NewBucket {
    fn changes(&self) -> Vec<BucketChange> {
        let mut changes = Vec::new();
        changes.extend(self.ownership.map(|ownership| BucketChange::Ownership { to: Some(ownership) }));
        changes.extend(self.acl.clone().map(|acl| BucketChange::Acl { to: Some(acl) }));
        if self.object_lock {
            changes.push(BucketChange::Versioning(Versioning::Enabled));
            changes.push(BucketChange::ObjectLock(ObjectLockSettings::default()));
        }
        changes
    }

    fn is_met_by(&self, existing: &rows::Bucket) -> bool {
        // Earlier releases accepted the ownership header without storing it, and programs keep sending it.
        (self.ownership.is_none() || existing.ownership.is_none() || self.ownership == existing.ownership)
            && (self.acl.is_none() || self.acl == existing.acl)
            && (!self.object_lock || existing.object_lock.is_some())
    }
}

/// As in Amazon's first region, creating one's own bucket again succeeds, because programs do that at each start. It changes
/// nothing, so it is refused if the bucket lacks a setting that the request asks for.
async fn check_existing(door: &S3Session, name: &str, wanted: &NewBucket, refused: ApiError) -> S3Result<()> {
    let page = door.caller.buckets(name.to_owned(), None, 1).await.map_err(|error| of(error, About::Bucket))?;
    let Some(existing) = page.buckets.first().filter(|bucket| bucket.name == name) else {
        return Err(S3Error::with_message(S3ErrorCode::BucketAlreadyExists, refused.detail));
    };
    if !wanted.is_met_by(&existing.settings) {
        return Err(s3_error!(
            BucketAlreadyExists,
            "the bucket already exists with other settings: change them instead"
        ));
    }
    if existing.owner_id != page.user_id {
        // Programs take this code to mean that they can use the bucket.
        return Err(s3_error!(BucketAlreadyOwnedByYou, "a bucket with this name is already shared with you"));
    }
    Ok(())
}

/// Of a file, or of an empty directory.
pub(super) fn deletion(file: FileRef) -> Deletion {
    Deletion { file, recursive: false, permanently: false, precondition: None, lock: None, break_locks: false }
}

pub(super) async fn head(door: &S3Session, bucket: String) -> S3Result<HeadBucketOutput> {
    find(door, &bucket).await?;
    Ok(HeadBucketOutput { bucket_region: Some(REGION.to_owned()), ..HeadBucketOutput::default() })
}

pub(super) async fn delete(door: &S3Session, bucket: String) -> S3Result<DeleteBucketOutput> {
    let found = find(door, &bucket).await?;
    // Listed before and aborted after the deletion: a refused request keeps them, and a new bucket of this name keeps its own.
    let unfinished = uploads::in_bucket(door, &names::bucket(&bucket)?).await?;
    let deleted = door.caller.delete(deletion(FileRef::Id(found.file_id))).await;
    deleted.map_err(|error| match error.code {
        Code::NotEmpty => s3_error!(BucketNotEmpty, "the bucket is not empty: delete its objects and folders first"),
        _ => of(error, About::Bucket),
    })?;
    uploads::abort_all(door, unfinished.into_iter().map(|(_, upload)| upload.upload_id).collect()).await;
    Ok(DeleteBucketOutput::default())
}

/// The first region has no name.
pub(super) async fn location(door: &S3Session, bucket: String) -> S3Result<GetBucketLocationOutput> {
    find(door, &bucket).await.map(|_| GetBucketLocationOutput::default())
}

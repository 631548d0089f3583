//! Buckets: the directories at the root of a tree.

use s3s::dto::*;
use s3s::{S3Error, S3Request, S3Result, s3_error};

use super::error::{About, of};
use super::metadata::refuse_promises;
use super::session::S3Session;
use super::time::stamp;
use super::{names, uploads};
use ringmaster_config::BucketRetention;
use ringmaster_directory::service::files::{Deletion, Paging};
use ringmaster_domain::FilePath;
use ringmaster_domain::response::Stat;
use ringmaster_domain::terms::{FileRef, PathRef};
use ringmaster_protocol::problem::Code;

/// There is one region, and no client asks for another by this name.
pub(super) const REGION: &str = ringmaster_protocol::accounts::Endpoints::S3_REGION;
/// Entries of the root that are looked at in one query.
const PAGE: usize = 1000;
/// The most buckets that are told at once.
const MOST_BUCKETS: usize = 10_000;

/// What a path of the caller's own tree names.
pub(super) fn file_at(path: &FilePath) -> FileRef {
    FileRef::Path(at(path))
}

pub(super) fn at(path: &FilePath) -> PathRef {
    PathRef { owner: None, path: path.clone() }
}

/// Finds a bucket.
pub(super) async fn find(door: &S3Session, name: &str) -> S3Result<Stat> {
    let path = names::bucket(name)?;
    let stat = door.caller.stat(file_at(&path)).await.map_err(|error| of(error, About::Bucket))?;
    if stat.content.is_some() { Err(names::no_bucket()) } else { Ok(stat) }
}

/// The error of a call about an object. What is not there may be its bucket.
pub(super) async fn missing(door: &S3Session, bucket: &str, error: ringmaster_directory::error::ApiError) -> S3Error {
    if error.code == Code::NotFound
        && let Err(missing) = find(door, bucket).await
    {
        return missing;
    }
    of(error, About::Object)
}

pub(super) fn owner(stat: &Stat) -> Owner {
    Owner { display_name: Some(stat.owner.clone()), id: Some(stat.owner_id.to_string()) }
}

pub(super) async fn list(door: &S3Session, input: ListBucketsInput) -> S3Result<ListBucketsOutput> {
    let most = input.max_buckets.and_then(|most| usize::try_from(most).ok()).unwrap_or(MOST_BUCKETS).min(MOST_BUCKETS);
    let prefix = input.prefix.clone().unwrap_or_default();
    let (mut found, mut cursor, mut owned) = (Vec::new(), input.continuation_token, None);
    loop {
        let paging = Paging { cursor, limit: PAGE.min(most - found.len()).max(1) };
        let page = door.caller.list(file_at(&FilePath::default()), paging).await;
        let page = page.map_err(|error| of(error, About::Bucket))?;
        for stat in page.stats {
            let Some((_, name)) = stat.path.split_last() else { continue };
            if stat.content.is_none() && names::is_bucket(name) && name.starts_with(&prefix) {
                found.push(Bucket {
                    bucket_region: Some(REGION.to_owned()),
                    creation_date: Some(stamp(stat.created_at)),
                    name: Some(name.to_owned()),
                });
            }
            owned.get_or_insert_with(|| owner(&stat));
        }
        cursor = page.next;
        if cursor.is_none() || found.len() >= most {
            break;
        }
    }
    Ok(ListBucketsOutput { buckets: Some(found), continuation_token: cursor, owner: owned, prefix: input.prefix })
}

pub(super) async fn create(door: &S3Session, request: S3Request<CreateBucketInput>) -> S3Result<CreateBucketOutput> {
    let CreateBucketInput { bucket, object_lock_enabled_for_bucket: locks, .. } = request.input;
    refuse_promises(&request.headers)?;
    if locks == Some(true) {
        return Err(s3_error!(NotImplemented, "Object Lock is not supported: omit the object lock settings"));
    }
    names::check_new(&bucket)?;
    let path = names::bucket(&bucket)?;
    // A client that deletes expects its room back.
    let made = match door.settings.retention {
        BucketRetention::None => door.caller.mkdir_keeping_nothing(at(&path)).await,
        BucketRetention::Inherit => door.caller.mkdir(at(&path)).await,
    };
    match made {
        // As in Amazon's first region: whoever makes sure of a bucket at each start is not told off for it.
        Err(error) if error.code == Code::AlreadyExists => find(door, &bucket).await.map(drop)?,
        made => made.map(drop).map_err(|error| of(error, About::Bucket))?,
    }
    Ok(CreateBucketOutput { location: Some(format!("/{bucket}")) })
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

/// Never enabled: versions are seen by the other doors.
pub(super) async fn versioning(door: &S3Session, bucket: String) -> S3Result<GetBucketVersioningOutput> {
    find(door, &bucket).await.map(|_| GetBucketVersioningOutput::default())
}

pub(super) async fn acl(door: &S3Session, bucket: String) -> S3Result<GetBucketAclOutput> {
    let found = find(door, &bucket).await?;
    Ok(GetBucketAclOutput { grants: Some(vec![private(&found)]), owner: Some(owner(&found)) })
}

/// That nobody but its owner has a right to it.
pub(super) fn private(stat: &Stat) -> Grant {
    let Owner { display_name, id } = owner(stat);
    let grantee =
        Grantee { display_name, email_address: None, id, type_: Type::from_static(Type::CANONICAL_USER), uri: None };
    Grant { grantee: Some(grantee), permission: Some(Permission::from_static(Permission::FULL_CONTROL)) }
}

pub(super) async fn set_acl(door: &S3Session, request: S3Request<PutBucketAclInput>) -> S3Result<PutBucketAclOutput> {
    refuse_promises(&request.headers)?;
    let found = find(door, &request.input.bucket).await?;
    check_policy(request.input.access_control_policy.as_ref(), &found)?;
    Ok(PutBucketAclOutput::default())
}

/// A policy that says what is so anyway is taken.
pub(super) fn check_policy(policy: Option<&AccessControlPolicy>, stat: &Stat) -> S3Result<()> {
    let owner = stat.owner_id.to_string();
    let grants = policy.and_then(|policy| policy.grants.as_ref()).into_iter().flatten();
    let is_owners = |grant: &Grant| grant.grantee.as_ref().is_none_or(|grantee| grantee.id.as_deref() == Some(&owner));
    if grants.into_iter().all(is_owners) {
        return Ok(());
    }
    Err(s3_error!(
        AccessControlListNotSupported,
        "only the private ACL is supported: share the file or directory with a user instead"
    ))
}

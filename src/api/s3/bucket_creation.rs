//! `CreateBucket`, with the settings that it can carry.

use s3s::dto::{CreateBucketInput, CreateBucketOutput};
use s3s::{S3Error, S3ErrorCode, S3Request, S3Result, s3_error};

use super::error::{About, of};
use super::session::S3Session;
use super::{acl, names, settings};
use ringmaster_config::BucketRetention;
use ringmaster_directory::error::ApiError;
use ringmaster_domain::rows::{self, Acl, BucketChange, ObjectLockSettings, Ownership, Versioning};
use ringmaster_protocol::problem::Code;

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

//! `CreateBucket`, with the settings that it can carry.

use s3s::dto::{CreateBucketInput, CreateBucketOutput, Tag};
use s3s::xml::Deserializer;
use s3s::{S3Error, S3ErrorCode, S3Request, S3Result, s3_error};

use super::documents::CheckedDocument;
use super::error::{S3ResourceKind, to_s3};
use super::metadata::named_tags;
use super::session::S3Session;
use super::{acl, names, settings};
use ringmaster_config::BucketRetention;
use ringmaster_directory::error::ApiError;
use ringmaster_domain::attributes::{NamedText, Tags};
use ringmaster_domain::rows::{self, Acl, BucketChange, ObjectLockSettings, Ownership, Versioning};
use ringmaster_protocol::problem::Code;

pub(super) async fn create(session: &S3Session, request: S3Request<CreateBucketInput>) -> S3Result<CreateBucketOutput> {
    let CreateBucketInput { bucket, object_lock_enabled_for_bucket, object_ownership, .. } = request.input;
    names::check_new(&bucket)?;
    let user = session.caller.user().await.map_err(|error| to_s3(error, S3ResourceKind::Bucket))?;
    let invalid = || s3_error!(InvalidArgument, "x-amz-object-ownership has an unknown value");
    let requested = NewBucket {
        ownership: object_ownership.map(|name| settings::parse_ownership(&name).ok_or_else(invalid)).transpose()?,
        acl: acl::for_new_bucket(session, &request.headers, user).await?,
        object_lock: object_lock_enabled_for_bucket == Some(true),
        tags: request.extensions.get::<CheckedDocument>().map(tags).transpose()?.unwrap_or_default(),
    };
    if requested.acl.is_some() && requested.ownership == Some(Ownership::BucketOwnerEnforced) {
        return Err(s3_error!(InvalidBucketAclWithObjectOwnership, "BucketOwnerEnforced allows only the private ACL"));
    }
    // Depending on the configuration, the bucket keeps no trash or old versions, because S3 clients expect a deletion
    // to free space.
    let no_retention = matches!(session.settings.retention, BucketRetention::None);
    match session.caller.create_bucket(bucket.clone(), no_retention, requested.changes()).await {
        Ok(()) => {}
        Err(error) if error.code == Code::AlreadyExists => check_existing(session, &bucket, &requested, error).await?,
        Err(error) => return Err(to_s3(error, S3ResourceKind::Bucket)),
    }
    Ok(CreateBucketOutput { location: Some(format!("/{bucket}")) })
}

/// The tags in a `CreateBucketConfiguration`. Its only other element names a region.
fn tags(CheckedDocument(document): &CheckedDocument) -> S3Result<Vec<NamedText>> {
    let mut tags = Vec::new();
    let read = Deserializer::new(document).for_each_element(|root, _| {
        root.for_each_element(|element, name| match name {
            b"Tags" => element.list_content::<Tag>("Tag").map(|list| tags.extend(list)),
            _ => element.text(|_| Ok(())),
        })
    });
    read.map_err(|_| s3_error!(MalformedXML, "each Tag must have one Key and one Value"))?;
    Ok(named_tags(tags))
}

/// The settings that `CreateBucket` can carry.
struct NewBucket {
    ownership: Option<Ownership>,
    acl: Option<Acl>,
    object_lock: bool,
    tags: Vec<NamedText>,
}

impl NewBucket {
    fn changes(&self) -> Vec<BucketChange> {
        let mut changes = Vec::new();
        changes.extend(self.ownership.map(|ownership| BucketChange::Ownership { to: Some(ownership) }));
        changes.extend(self.acl.clone().map(|acl| BucketChange::Acl { to: Some(acl) }));
        if !self.tags.is_empty() {
            changes.push(BucketChange::Tags { to: Some(Tags(self.tags.clone())) });
        }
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

/// As in Amazon's `us-east-1`, creating one's own bucket again succeeds, because programs do that at each start. The
/// request changes nothing, so it is refused if the bucket lacks a requested setting.
async fn check_existing(session: &S3Session, name: &str, requested: &NewBucket, conflict: ApiError) -> S3Result<()> {
    let page =
        session.caller.buckets(name.to_owned(), None, 1).await.map_err(|error| to_s3(error, S3ResourceKind::Bucket))?;
    let Some(existing) = page.buckets.first().filter(|bucket| bucket.name == name) else {
        return Err(S3Error::with_message(S3ErrorCode::BucketAlreadyExists, conflict.detail));
    };
    let mut is_met = requested.is_met_by(&existing.settings);
    if !requested.tags.is_empty() && existing.owner_id == page.user_id {
        let stored = settings::read(session, name).await?.tags;
        is_met &= stored.is_some_and(|Tags(stored)| requested.tags.iter().all(|tag| stored.contains(tag)));
    }
    if !is_met {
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

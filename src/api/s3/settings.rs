//! The small settings of a bucket: versioning, object lock, tags, ownership controls and the public access block. Also
//! the two functions through which the handlers of all settings reach the service.

use http::StatusCode;
use s3s::dto::*;
use s3s::{S3Error, S3ErrorCode, S3Result, s3_error};

use super::error::{S3ResourceKind, custom, to_s3};
use super::metadata::{named_tags, tag_set};
use super::names;
use super::session::S3Session;
use ringmaster_directory::error::ApiError;
use ringmaster_domain::attributes::Tags;
use ringmaster_domain::query::BucketSettingsStat;
use ringmaster_domain::rows::{
    self, BucketChange, DefaultLock, MAX_LOCK_YEARS, ObjectLockMode, ObjectLockSettings, Ownership, PublicAccessBlock,
    Versioning,
};
use ringmaster_protocol::problem::Code;

const OWNERSHIPS: [(Ownership, &str); 3] = [
    (Ownership::BucketOwnerEnforced, ObjectOwnership::BUCKET_OWNER_ENFORCED),
    (Ownership::BucketOwnerPreferred, ObjectOwnership::BUCKET_OWNER_PREFERRED),
    (Ownership::ObjectWriter, ObjectOwnership::OBJECT_WRITER),
];

/// All settings of a bucket. Only its owner reads them, or a request that its policy admits.
pub(super) async fn read(session: &S3Session, bucket: &str) -> S3Result<BucketSettingsStat> {
    let found = session.caller.bucket_settings(session.file_at(&names::bucket(bucket)?)).await;
    found.map_err(|error| to_s3(error, S3ResourceKind::Bucket))
}

/// The settings that clients need in order to write correctly. Everybody with access to the bucket reads them.
pub(super) async fn summary(session: &S3Session, bucket: &str) -> S3Result<rows::Bucket> {
    let found = session.caller.bucket(session.file_at(&names::bucket(bucket)?)).await;
    Ok(found.map_err(|error| to_s3(error, S3ResourceKind::Bucket))?.settings)
}

/// Commits one change, and translates a refusal into the error code that Amazon has for this setting.
pub(super) async fn change(session: &S3Session, bucket: &str, change: BucketChange) -> S3Result<()> {
    let invalid = match change {
        BucketChange::Versioning(_) | BucketChange::ObjectLock(_) => S3ErrorCode::InvalidBucketState,
        BucketChange::Ownership { .. } => S3ErrorCode::InvalidBucketAclWithObjectOwnership,
        BucketChange::Acl { .. } => S3ErrorCode::AccessControlListNotSupported,
        BucketChange::Policy { .. } => S3ErrorCode::MalformedPolicy,
        BucketChange::Lifecycle { .. } => S3ErrorCode::InvalidArgument,
        BucketChange::Tags { .. } => S3ErrorCode::InvalidTag,
        _ => S3ErrorCode::InvalidRequest,
    };
    let changed = session.caller.set_bucket(session.file_at(&names::bucket(bucket)?), change).await;
    changed.map_err(|error| setting_error(error, invalid))
}

/// `invalid` is the code of a setting that the state machine rejects as invalid.
pub(super) fn setting_error(error: ApiError, invalid: S3ErrorCode) -> S3Error {
    match error.code {
        Code::InvalidRequest => S3Error::with_message(invalid, error.detail),
        Code::AlreadyExists => S3Error::with_message(S3ErrorCode::BucketAlreadyExists, error.detail),
        _ => to_s3(error, S3ResourceKind::Bucket),
    }
}

pub(super) async fn versioning(session: &S3Session, bucket: String) -> S3Result<GetBucketVersioningOutput> {
    let status = summary(session, &bucket).await?.versioning.map(|versioning| match versioning {
        Versioning::Enabled => BucketVersioningStatus::ENABLED,
        Versioning::Suspended => BucketVersioningStatus::SUSPENDED,
    });
    Ok(GetBucketVersioningOutput { status: status.map(BucketVersioningStatus::from_static), mfa_delete: None })
}

pub(super) async fn put_versioning(
    session: &S3Session,
    input: PutBucketVersioningInput,
) -> S3Result<PutBucketVersioningOutput> {
    let VersioningConfiguration { mfa_delete, status } = input.versioning_configuration;
    match mfa_delete.as_ref().map(MFADelete::as_str) {
        None | Some(MFADelete::DISABLED) => {}
        Some(MFADelete::ENABLED) => return Err(s3_error!(NotImplemented, "MFA delete is not implemented")),
        Some(_) => return Err(s3_error!(MalformedXML, "MfaDelete must be Disabled")),
    }
    let versioning = match status.as_ref().map(BucketVersioningStatus::as_str) {
        Some(BucketVersioningStatus::ENABLED) => Versioning::Enabled,
        Some(BucketVersioningStatus::SUSPENDED) => Versioning::Suspended,
        Some(_) => return Err(s3_error!(MalformedXML, "Status must be Enabled or Suspended")),
        None => return Err(s3_error!(IllegalVersioningConfigurationException, "the configuration needs a Status")),
    };
    change(session, &input.bucket, BucketChange::Versioning(versioning)).await?;
    Ok(PutBucketVersioningOutput::default())
}

pub(super) async fn object_lock(session: &S3Session, bucket: String) -> S3Result<GetObjectLockConfigurationOutput> {
    let not_set = || s3_error!(ObjectLockConfigurationNotFoundError, "the bucket has no object lock configuration");
    let settings = summary(session, &bucket).await?.object_lock.ok_or_else(not_set)?;
    let period = |length: u32| i32::try_from(length).ok().filter(|length| *length > 0);
    let rule = settings.default.map(|DefaultLock { mode, days, years }| {
        let mode = ObjectLockRetentionMode::from_static(match mode {
            ObjectLockMode::Governance => ObjectLockRetentionMode::GOVERNANCE,
            ObjectLockMode::Compliance => ObjectLockRetentionMode::COMPLIANCE,
        });
        let retention = DefaultRetention { days: period(days), mode: Some(mode), years: period(years) };
        ObjectLockRule { default_retention: Some(retention) }
    });
    let object_lock_enabled = Some(ObjectLockEnabled::from_static(ObjectLockEnabled::ENABLED));
    let configuration = ObjectLockConfiguration { object_lock_enabled, rule };
    Ok(GetObjectLockConfigurationOutput { object_lock_configuration: Some(configuration) })
}

pub(super) async fn put_object_lock(
    session: &S3Session,
    input: PutObjectLockConfigurationInput,
) -> S3Result<PutObjectLockConfigurationOutput> {
    let configuration = input.object_lock_configuration.unwrap_or_default();
    if configuration.object_lock_enabled.as_ref().map(ObjectLockEnabled::as_str) != Some(ObjectLockEnabled::ENABLED) {
        return Err(s3_error!(MalformedXML, "ObjectLockEnabled must be Enabled: object lock cannot be turned off"));
    }
    let default =
        configuration.rule.map(|rule| default_lock(rule.default_retention.unwrap_or_default())).transpose()?;
    change(session, &input.bucket, BucketChange::ObjectLock(ObjectLockSettings { default })).await?;
    Ok(PutObjectLockConfigurationOutput::default())
}

fn default_lock(retention: DefaultRetention) -> S3Result<DefaultLock> {
    let mode = match retention.mode.as_ref().map(ObjectLockRetentionMode::as_str) {
        Some(ObjectLockRetentionMode::GOVERNANCE) => ObjectLockMode::Governance,
        Some(ObjectLockRetentionMode::COMPLIANCE) => ObjectLockMode::Compliance,
        _ => return Err(s3_error!(MalformedXML, "Mode must be GOVERNANCE or COMPLIANCE")),
    };
    if retention.days.is_some() == retention.years.is_some() {
        return Err(s3_error!(MalformedXML, "DefaultRetention needs either Days or Years"));
    }
    let period = |length: Option<i32>| length.and_then(|length| u32::try_from(length).ok()).unwrap_or(0);
    let lock = DefaultLock { mode, days: period(retention.days), years: period(retention.years) };
    if !lock.is_valid() {
        let message = format!("the default retention period must be between one day and {MAX_LOCK_YEARS} years");
        return Err(custom("InvalidRetentionPeriod", StatusCode::BAD_REQUEST, message));
    }
    Ok(lock)
}

pub(super) async fn tags(session: &S3Session, bucket: String) -> S3Result<GetBucketTaggingOutput> {
    let Tags(tags) =
        read(session, &bucket).await?.tags.ok_or_else(|| s3_error!(NoSuchTagSet, "the bucket has no tags"))?;
    Ok(GetBucketTaggingOutput { tag_set: tag_set(&tags) })
}

pub(super) async fn put_tags(session: &S3Session, input: PutBucketTaggingInput) -> S3Result<PutBucketTaggingOutput> {
    let tags = Tags(named_tags(input.tagging.tag_set));
    change(session, &input.bucket, BucketChange::Tags { to: Some(tags) }).await?;
    Ok(PutBucketTaggingOutput::default())
}

pub(super) async fn delete_tags(session: &S3Session, bucket: String) -> S3Result<DeleteBucketTaggingOutput> {
    change(session, &bucket, BucketChange::Tags { to: None }).await?;
    Ok(DeleteBucketTaggingOutput::default())
}

pub(super) fn parse_ownership(ownership: &ObjectOwnership) -> Option<Ownership> {
    OWNERSHIPS.iter().find(|(_, name)| *name == ownership.as_str()).map(|(ownership, _)| *ownership)
}

pub(super) async fn ownership(session: &S3Session, bucket: String) -> S3Result<GetBucketOwnershipControlsOutput> {
    let set = read(session, &bucket).await?.bucket.settings.ownership;
    let Some((_, name)) = OWNERSHIPS.iter().find(|(ownership, _)| Some(*ownership) == set) else {
        return Err(s3_error!(OwnershipControlsNotFoundError, "the bucket has no ownership controls"));
    };
    let rules = vec![OwnershipControlsRule { object_ownership: ObjectOwnership::from_static(name) }];
    Ok(GetBucketOwnershipControlsOutput { ownership_controls: Some(OwnershipControls { rules }) })
}

pub(super) async fn put_ownership(
    session: &S3Session,
    input: PutBucketOwnershipControlsInput,
) -> S3Result<PutBucketOwnershipControlsOutput> {
    let to = match &input.ownership_controls.rules[..] {
        [rule] => parse_ownership(&rule.object_ownership),
        _ => None,
    };
    if to.is_none() {
        let message = "ownership controls need one rule: BucketOwnerEnforced, BucketOwnerPreferred or ObjectWriter";
        return Err(S3Error::with_message(S3ErrorCode::MalformedXML, message));
    }
    change(session, &input.bucket, BucketChange::Ownership { to }).await?;
    Ok(PutBucketOwnershipControlsOutput::default())
}

pub(super) async fn delete_ownership(
    session: &S3Session,
    bucket: String,
) -> S3Result<DeleteBucketOwnershipControlsOutput> {
    change(session, &bucket, BucketChange::Ownership { to: None }).await?;
    Ok(DeleteBucketOwnershipControlsOutput::default())
}

/// The bucket's own block. As at Amazon, the cluster's block applies in addition and is not shown.
pub(super) async fn public_access_block(session: &S3Session, bucket: String) -> S3Result<GetPublicAccessBlockOutput> {
    let not_set = || {
        custom("NoSuchPublicAccessBlockConfiguration", StatusCode::NOT_FOUND, "the bucket has no public access block")
    };
    let block = read(session, &bucket).await?.bucket.settings.public_access_block.ok_or_else(not_set)?;
    let configuration = PublicAccessBlockConfiguration {
        block_public_acls: Some(block.block_public_acls),
        block_public_policy: Some(block.block_public_policy),
        ignore_public_acls: Some(block.ignore_public_acls),
        restrict_public_buckets: Some(block.restrict_public_buckets),
    };
    Ok(GetPublicAccessBlockOutput { public_access_block_configuration: Some(configuration) })
}

pub(super) async fn put_public_access_block(
    session: &S3Session,
    input: PutPublicAccessBlockInput,
) -> S3Result<PutPublicAccessBlockOutput> {
    let sent = input.public_access_block_configuration;
    let block = PublicAccessBlock {
        block_public_acls: sent.block_public_acls == Some(true),
        ignore_public_acls: sent.ignore_public_acls == Some(true),
        block_public_policy: sent.block_public_policy == Some(true),
        restrict_public_buckets: sent.restrict_public_buckets == Some(true),
    };
    change(session, &input.bucket, BucketChange::PublicAccessBlock { to: Some(block) }).await?;
    Ok(PutPublicAccessBlockOutput::default())
}

pub(super) async fn delete_public_access_block(
    session: &S3Session,
    bucket: String,
) -> S3Result<DeletePublicAccessBlockOutput> {
    change(session, &bucket, BucketChange::PublicAccessBlock { to: None }).await?;
    Ok(DeletePublicAccessBlockOutput::default())
}

//! The bucket policy calls.

use s3s::dto::*;
use s3s::{S3Error, S3ErrorCode, S3Result, s3_error};

use super::error::{About, of};
use super::session::S3Session;
use super::settings;
use ringmaster_domain::rows::BucketChange;
use ringmaster_protocol::problem::Code;

pub(super) async fn get(door: &S3Session, bucket: String) -> S3Result<GetBucketPolicyOutput> {
    let policy = settings::read(door, &bucket).await?.policy;
    let policy = policy.ok_or_else(|| s3_error!(NoSuchBucketPolicy, "the bucket has no policy"))?;
    Ok(GetBucketPolicyOutput { policy: Some(policy.text) })
}

pub(super) async fn put(door: &S3Session, input: PutBucketPolicyInput) -> S3Result<PutBucketPolicyOutput> {
    if input.confirm_remove_self_bucket_access == Some(true) {
        return Err(s3_error!(
            NotImplemented,
            "the owner can always replace the policy: omit x-amz-confirm-remove-self-bucket-access"
        ));
    }
    let policy = door.caller.compile_policy(&input.bucket, input.policy).await.map_err(|error| match error.code {
        Code::InvalidRequest => S3Error::with_message(S3ErrorCode::MalformedPolicy, error.detail.clone()),
        _ => of(error, About::Bucket),
    })?;
    settings::change(door, &input.bucket, BucketChange::Policy { to: Some(policy) }).await?;
    Ok(PutBucketPolicyOutput::default())
}

pub(super) async fn delete(door: &S3Session, bucket: String) -> S3Result<DeleteBucketPolicyOutput> {
    settings::change(door, &bucket, BucketChange::Policy { to: None }).await?;
    Ok(DeleteBucketPolicyOutput::default())
}

pub(super) async fn status(door: &S3Session, bucket: String) -> S3Result<GetBucketPolicyStatusOutput> {
    let is_public = settings::read(door, &bucket).await?.bucket.is_public();
    Ok(GetBucketPolicyStatusOutput { policy_status: Some(PolicyStatus { is_public: Some(is_public) }) })
}

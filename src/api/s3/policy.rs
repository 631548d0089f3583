//! The bucket policy calls.

use s3s::dto::*;
use s3s::{S3Error, S3ErrorCode, S3Result, s3_error};

use super::error::{S3ResourceKind, to_s3};
use super::session::S3Session;
use super::settings;
use ringmaster_domain::rows::BucketChange;
use ringmaster_protocol::problem::Code;

pub(super) async fn get(session: &S3Session, bucket: String) -> S3Result<GetBucketPolicyOutput> {
    let policy = settings::read(session, &bucket).await?.policy;
    let policy = policy.ok_or_else(|| s3_error!(NoSuchBucketPolicy, "the bucket has no policy"))?;
    Ok(GetBucketPolicyOutput { policy: Some(policy.text) })
}

pub(super) async fn put(session: &S3Session, input: PutBucketPolicyInput) -> S3Result<PutBucketPolicyOutput> {
    if input.confirm_remove_self_bucket_access == Some(true) {
        return Err(s3_error!(
            NotImplemented,
            "the owner can always replace the policy: omit x-amz-confirm-remove-self-bucket-access"
        ));
    }
    let policy =
        session.caller.compile_policy(&input.bucket, input.policy).await.map_err(|error| match error.code {
            Code::InvalidRequest => S3Error::with_message(S3ErrorCode::MalformedPolicy, error.detail.clone()),
            _ => to_s3(error, S3ResourceKind::Bucket),
        })?;
    settings::change(session, &input.bucket, BucketChange::Policy { to: Some(policy) }).await?;
    Ok(PutBucketPolicyOutput::default())
}

pub(super) async fn delete(session: &S3Session, bucket: String) -> S3Result<DeleteBucketPolicyOutput> {
    settings::change(session, &bucket, BucketChange::Policy { to: None }).await?;
    Ok(DeleteBucketPolicyOutput::default())
}

pub(super) async fn status(session: &S3Session, bucket: String) -> S3Result<GetBucketPolicyStatusOutput> {
    let is_public = settings::read(session, &bucket).await?.bucket.is_public();
    Ok(GetBucketPolicyStatusOutput { policy_status: Some(PolicyStatus { is_public: Some(is_public) }) })
}

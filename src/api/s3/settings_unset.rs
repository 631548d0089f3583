//! Reads of the bucket settings that cannot be set here. Tools such as Terraform and `mc stat` read every setting, and
//! expect the response that Amazon gives for one that is not set.

use http::StatusCode;
use s3s::S3Result;
use s3s::dto::*;

use super::error::custom;
use super::session::S3Session;
use super::settings::summary;

/// Returns an empty configuration, for logging and transfer acceleration.
pub(super) async fn empty<T: Default>(session: &S3Session, bucket: String) -> S3Result<T> {
    summary(session, &bucket).await.map(|_| T::default())
}

async fn not_found<T>(session: &S3Session, bucket: String, code: &'static str) -> S3Result<T> {
    summary(session, &bucket).await?;
    Err(custom(code, StatusCode::NOT_FOUND, "the bucket has no such configuration"))
}

pub(super) async fn encryption(session: &S3Session, bucket: String) -> S3Result<GetBucketEncryptionOutput> {
    not_found(session, bucket, "ServerSideEncryptionConfigurationNotFoundError").await
}

pub(super) async fn replication(session: &S3Session, bucket: String) -> S3Result<GetBucketReplicationOutput> {
    not_found(session, bucket, "ReplicationConfigurationNotFoundError").await
}

pub(super) async fn website(session: &S3Session, bucket: String) -> S3Result<GetBucketWebsiteOutput> {
    not_found(session, bucket, "NoSuchWebsiteConfiguration").await
}

pub(super) async fn request_payment(session: &S3Session, bucket: String) -> S3Result<GetBucketRequestPaymentOutput> {
    summary(session, &bucket).await?;
    Ok(GetBucketRequestPaymentOutput { payer: Some(Payer::from_static(Payer::BUCKET_OWNER)) })
}

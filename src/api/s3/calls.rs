//! The handler of each S3 operation. A new operation also needs an entry in `allowed`, and another in `documents` if it
//! has an XML body.

use std::pin::Pin;

use s3s::dto::*;
use s3s::{S3, S3Request, S3Response, S3Result};

use super::bucket_creation;
use super::metadata::{text, user_metadata};
use super::prepared::{restore, restore_source};
use super::session::S3Session;
use super::{acl, policy};
use super::{attributes, buckets, copying, deleting, listing, object_lock, parts, reading, tagging, writing};
use super::{settings, settings_unset};

type S3HandlerFuture<'a, T> = Pin<Box<dyn Future<Output = S3Result<S3Response<T>>> + Send + 'a>>;

/// Generates the signatures that `async_trait` would, but boxes each handler's future directly instead of wrapping it
/// in an `async` block. The compiler traverses all the service's types for each such block, which costs a third of the
/// crate's compile time.
macro_rules! calls {
    ($($call:ident: $input:ident => $output:ident, |$session:ident, $request:ident| $response:expr;)*) => {
        impl S3 for S3Session {
            $(fn $call<'session, 'response>(&'session self, $request: S3Request<$input>) -> S3HandlerFuture<'response, $output>
            where
                'session: 'response,
                Self: 'response,
            {
                let ($session, $request) = (self, restore($request));
                Box::pin($response)
            })*
        }
    };
}

/// Fills in an input's content type, user metadata and tags. Their headers were hidden from the s3s parser, which
/// rejects some valid values.
macro_rules! described {
    ($request:ident) => {{
        let mut request = $request;
        request.input.content_type = text(&request.headers, "content-type");
        request.input.metadata = Some(user_metadata(&request.headers));
        request.input.tagging = text(&request.headers, "x-amz-tagging");
        request
    }};
}

/// Restores the bucket name of a copy's source. A name that s3s would reject was replaced by a placeholder before
/// parsing.
macro_rules! with_source {
    ($request:expr) => {{
        let mut request = $request;
        restore_source(&request.extensions, &mut request.input.copy_source);
        request
    }};
}

calls! {
    get_bucket_cors: GetBucketCorsInput => GetBucketCorsOutput,
        |session, request| session.with_deadline(super::cors::calls::get(session, request.input));
    put_bucket_cors: PutBucketCorsInput => PutBucketCorsOutput,
        |session, request| session.with_deadline(super::cors::calls::put(session, request.input));
    delete_bucket_cors: DeleteBucketCorsInput => DeleteBucketCorsOutput,
        |session, request| session.with_deadline(super::cors::calls::delete(session, request.input));
    list_buckets: ListBucketsInput => ListBucketsOutput,
        |session, request| session.with_deadline(buckets::list(session, request.input));
    create_bucket: CreateBucketInput => CreateBucketOutput,
        |session, request| session.with_deadline(bucket_creation::create(session, request));
    head_bucket: HeadBucketInput => HeadBucketOutput,
        |session, request| session.with_deadline(buckets::head(session, request.input.bucket));
    delete_bucket: DeleteBucketInput => DeleteBucketOutput,
        |session, request| session.with_deadline(buckets::delete(session, request.input.bucket));
    get_bucket_location: GetBucketLocationInput => GetBucketLocationOutput,
        |session, request| session.with_deadline(buckets::location(session, request.input.bucket));
    get_bucket_versioning: GetBucketVersioningInput => GetBucketVersioningOutput,
        |session, request| session.with_deadline(settings::versioning(session, request.input.bucket));
    put_bucket_versioning: PutBucketVersioningInput => PutBucketVersioningOutput,
        |session, request| session.with_deadline(settings::put_versioning(session, request.input));
    get_object_lock_configuration: GetObjectLockConfigurationInput => GetObjectLockConfigurationOutput,
        |session, request| session.with_deadline(settings::object_lock(session, request.input.bucket));
    put_object_lock_configuration: PutObjectLockConfigurationInput => PutObjectLockConfigurationOutput,
        |session, request| session.with_deadline(settings::put_object_lock(session, request.input));
    get_bucket_tagging: GetBucketTaggingInput => GetBucketTaggingOutput,
        |session, request| session.with_deadline(settings::tags(session, request.input.bucket));
    put_bucket_tagging: PutBucketTaggingInput => PutBucketTaggingOutput,
        |session, request| session.with_deadline(settings::put_tags(session, request.input));
    delete_bucket_tagging: DeleteBucketTaggingInput => DeleteBucketTaggingOutput,
        |session, request| session.with_deadline(settings::delete_tags(session, request.input.bucket));
    get_bucket_ownership_controls: GetBucketOwnershipControlsInput => GetBucketOwnershipControlsOutput,
        |session, request| session.with_deadline(settings::ownership(session, request.input.bucket));
    put_bucket_ownership_controls: PutBucketOwnershipControlsInput => PutBucketOwnershipControlsOutput,
        |session, request| session.with_deadline(settings::put_ownership(session, request.input));
    delete_bucket_ownership_controls: DeleteBucketOwnershipControlsInput => DeleteBucketOwnershipControlsOutput,
        |session, request| session.with_deadline(settings::delete_ownership(session, request.input.bucket));
    get_public_access_block: GetPublicAccessBlockInput => GetPublicAccessBlockOutput,
        |session, request| session.with_deadline(settings::public_access_block(session, request.input.bucket));
    put_public_access_block: PutPublicAccessBlockInput => PutPublicAccessBlockOutput,
        |session, request| session.with_deadline(settings::put_public_access_block(session, request.input));
    delete_public_access_block: DeletePublicAccessBlockInput => DeletePublicAccessBlockOutput,
        |session, request| session.with_deadline(settings::delete_public_access_block(session, request.input.bucket));
    get_bucket_accelerate_configuration: GetBucketAccelerateConfigurationInput => GetBucketAccelerateConfigurationOutput,
        |session, request| session.with_deadline(settings_unset::empty(session, request.input.bucket));
    get_bucket_logging: GetBucketLoggingInput => GetBucketLoggingOutput,
        |session, request| session.with_deadline(settings_unset::empty(session, request.input.bucket));
    get_bucket_notification_configuration:
        GetBucketNotificationConfigurationInput => GetBucketNotificationConfigurationOutput,
        |session, request| session.with_deadline(super::notifications::get(session, request.input.bucket));
    put_bucket_notification_configuration:
        PutBucketNotificationConfigurationInput => PutBucketNotificationConfigurationOutput,
        |session, request| session.with_deadline(super::notifications::put(session, request.input));
    get_bucket_encryption: GetBucketEncryptionInput => GetBucketEncryptionOutput,
        |session, request| session.with_deadline(settings_unset::encryption(session, request.input.bucket));
    get_bucket_replication: GetBucketReplicationInput => GetBucketReplicationOutput,
        |session, request| session.with_deadline(settings_unset::replication(session, request.input.bucket));
    get_bucket_website: GetBucketWebsiteInput => GetBucketWebsiteOutput,
        |session, request| session.with_deadline(settings_unset::website(session, request.input.bucket));
    get_bucket_request_payment: GetBucketRequestPaymentInput => GetBucketRequestPaymentOutput,
        |session, request| session.with_deadline(settings_unset::request_payment(session, request.input.bucket));
    get_bucket_acl: GetBucketAclInput => GetBucketAclOutput,
        |session, request| session.with_deadline(acl::get_bucket(session, request.input.bucket));
    get_bucket_policy: GetBucketPolicyInput => GetBucketPolicyOutput,
        |session, request| session.with_deadline(policy::get(session, request.input.bucket));
    put_bucket_policy: PutBucketPolicyInput => PutBucketPolicyOutput,
        |session, request| session.with_deadline(policy::put(session, request.input));
    delete_bucket_policy: DeleteBucketPolicyInput => DeleteBucketPolicyOutput,
        |session, request| session.with_deadline(policy::delete(session, request.input.bucket));
    get_bucket_policy_status: GetBucketPolicyStatusInput => GetBucketPolicyStatusOutput,
        |session, request| session.with_deadline(policy::status(session, request.input.bucket));
    put_bucket_acl: PutBucketAclInput => PutBucketAclOutput,
        |session, request| session.with_deadline(acl::put_bucket(session, request));
    get_bucket_lifecycle_configuration: GetBucketLifecycleConfigurationInput => GetBucketLifecycleConfigurationOutput,
        |session, request| session.with_deadline(super::lifecycle::get(session, request.input.bucket));
    put_bucket_lifecycle_configuration: PutBucketLifecycleConfigurationInput => PutBucketLifecycleConfigurationOutput,
        |session, request| session.with_deadline(super::lifecycle::put(session, request.input));
    delete_bucket_lifecycle: DeleteBucketLifecycleInput => DeleteBucketLifecycleOutput,
        |session, request| session.with_deadline(super::lifecycle::delete(session, request.input.bucket));
    list_objects: ListObjectsInput => ListObjectsOutput,
        |session, request| session.with_deadline(listing::list(session, request.input));
    list_objects_v2: ListObjectsV2Input => ListObjectsV2Output,
        |session, request| listing::list_v2(session, request);
    list_object_versions: ListObjectVersionsInput => ListObjectVersionsOutput,
        |session, request| listing::versions(session, request);
    get_object_retention: GetObjectRetentionInput => GetObjectRetentionOutput,
        |session, request| session.with_deadline(object_lock::retention(session, request.input));
    put_object_retention: PutObjectRetentionInput => PutObjectRetentionOutput,
        |session, request| session.with_deadline(object_lock::put_retention(session, request.input));
    get_object_legal_hold: GetObjectLegalHoldInput => GetObjectLegalHoldOutput,
        |session, request| session.with_deadline(object_lock::legal_hold(session, request.input));
    put_object_legal_hold: PutObjectLegalHoldInput => PutObjectLegalHoldOutput,
        |session, request| session.with_deadline(object_lock::put_legal_hold(session, request.input));
    get_object: GetObjectInput => GetObjectOutput, |session, request| reading::get(session, request);
    head_object: HeadObjectInput => HeadObjectOutput, |session, request| reading::head(session, request);
    get_object_attributes: GetObjectAttributesInput => GetObjectAttributesOutput,
        |session, request| session.with_deadline(attributes::get(session, request.input));
    get_object_acl: GetObjectAclInput => GetObjectAclOutput,
        |session, request| session.with_deadline(acl::get_object(session, request.input));
    put_object_acl: PutObjectAclInput => PutObjectAclOutput,
        |session, request| session.with_deadline(acl::put_object(session, request));
    put_object: PutObjectInput => PutObjectOutput,
        |session, request| session.without_deadline(writing::put(session, described!(request)));
    copy_object: CopyObjectInput => CopyObjectOutput,
        |session, request| copying::copy(session, with_source!(described!(request)));
    delete_object: DeleteObjectInput => DeleteObjectOutput,
        |session, request| session.with_deadline(deleting::delete(session, request));
    delete_objects: DeleteObjectsInput => DeleteObjectsOutput,
        |session, request| session.without_deadline(deleting::delete_many(session, request.input));
    get_object_tagging: GetObjectTaggingInput => GetObjectTaggingOutput,
        |session, request| session.with_deadline(tagging::get(session, request.input));
    put_object_tagging: PutObjectTaggingInput => PutObjectTaggingOutput,
        |session, request| session.with_deadline(tagging::put(session, request.input));
    delete_object_tagging: DeleteObjectTaggingInput => DeleteObjectTaggingOutput,
        |session, request| session.with_deadline(tagging::delete(session, request.input));
    create_multipart_upload: CreateMultipartUploadInput => CreateMultipartUploadOutput,
        |session, request| session.with_deadline(parts::begin(session, described!(request)));
    upload_part: UploadPartInput => UploadPartOutput,
        |session, request| session.without_deadline(parts::put(session, request));
    upload_part_copy: UploadPartCopyInput => UploadPartCopyOutput,
        |session, request| session.without_deadline(parts::copy(session, with_source!(request).input));
    list_parts: ListPartsInput => ListPartsOutput,
        |session, request| session.with_deadline(parts::list(session, request.input));
    list_multipart_uploads: ListMultipartUploadsInput => ListMultipartUploadsOutput,
        |session, request| session.with_deadline(listing::multipart_uploads(session, request.input));
    complete_multipart_upload: CompleteMultipartUploadInput => CompleteMultipartUploadOutput,
        |session, request| session.without_deadline(parts::complete(session, request));
    abort_multipart_upload: AbortMultipartUploadInput => AbortMultipartUploadOutput,
        |session, request| session.with_deadline(parts::abort(session, request.input));
}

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
    ($($call:ident: $input:ident => $output:ident, |$door:ident, $request:ident| $answer:expr;)*) => {
        impl S3 for S3Session {
            $(fn $call<'door, 'answer>(&'door self, $request: S3Request<$input>) -> S3HandlerFuture<'answer, $output>
            where
                'door: 'answer,
                Self: 'answer,
            {
                let ($door, $request) = (self, restore($request));
                Box::pin($answer)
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
        |door, request| door.with_deadline(super::cors::calls::get(door, request.input));
    put_bucket_cors: PutBucketCorsInput => PutBucketCorsOutput,
        |door, request| door.with_deadline(super::cors::calls::put(door, request.input));
    delete_bucket_cors: DeleteBucketCorsInput => DeleteBucketCorsOutput,
        |door, request| door.with_deadline(super::cors::calls::delete(door, request.input));
    list_buckets: ListBucketsInput => ListBucketsOutput, |door, request| door.with_deadline(buckets::list(door, request.input));
    create_bucket: CreateBucketInput => CreateBucketOutput,
        |door, request| door.with_deadline(bucket_creation::create(door, request));
    head_bucket: HeadBucketInput => HeadBucketOutput,
        |door, request| door.with_deadline(buckets::head(door, request.input.bucket));
    delete_bucket: DeleteBucketInput => DeleteBucketOutput,
        |door, request| door.with_deadline(buckets::delete(door, request.input.bucket));
    get_bucket_location: GetBucketLocationInput => GetBucketLocationOutput,
        |door, request| door.with_deadline(buckets::location(door, request.input.bucket));
    get_bucket_versioning: GetBucketVersioningInput => GetBucketVersioningOutput,
        |door, request| door.with_deadline(settings::versioning(door, request.input.bucket));
    put_bucket_versioning: PutBucketVersioningInput => PutBucketVersioningOutput,
        |door, request| door.with_deadline(settings::put_versioning(door, request.input));
    get_object_lock_configuration: GetObjectLockConfigurationInput => GetObjectLockConfigurationOutput,
        |door, request| door.with_deadline(settings::object_lock(door, request.input.bucket));
    put_object_lock_configuration: PutObjectLockConfigurationInput => PutObjectLockConfigurationOutput,
        |door, request| door.with_deadline(settings::put_object_lock(door, request.input));
    get_bucket_tagging: GetBucketTaggingInput => GetBucketTaggingOutput,
        |door, request| door.with_deadline(settings::tags(door, request.input.bucket));
    put_bucket_tagging: PutBucketTaggingInput => PutBucketTaggingOutput,
        |door, request| door.with_deadline(settings::put_tags(door, request.input));
    delete_bucket_tagging: DeleteBucketTaggingInput => DeleteBucketTaggingOutput,
        |door, request| door.with_deadline(settings::delete_tags(door, request.input.bucket));
    get_bucket_ownership_controls: GetBucketOwnershipControlsInput => GetBucketOwnershipControlsOutput,
        |door, request| door.with_deadline(settings::ownership(door, request.input.bucket));
    put_bucket_ownership_controls: PutBucketOwnershipControlsInput => PutBucketOwnershipControlsOutput,
        |door, request| door.with_deadline(settings::put_ownership(door, request.input));
    delete_bucket_ownership_controls: DeleteBucketOwnershipControlsInput => DeleteBucketOwnershipControlsOutput,
        |door, request| door.with_deadline(settings::delete_ownership(door, request.input.bucket));
    get_public_access_block: GetPublicAccessBlockInput => GetPublicAccessBlockOutput,
        |door, request| door.with_deadline(settings::public_access_block(door, request.input.bucket));
    put_public_access_block: PutPublicAccessBlockInput => PutPublicAccessBlockOutput,
        |door, request| door.with_deadline(settings::put_public_access_block(door, request.input));
    delete_public_access_block: DeletePublicAccessBlockInput => DeletePublicAccessBlockOutput,
        |door, request| door.with_deadline(settings::delete_public_access_block(door, request.input.bucket));
    get_bucket_accelerate_configuration: GetBucketAccelerateConfigurationInput => GetBucketAccelerateConfigurationOutput,
        |door, request| door.with_deadline(settings_unset::empty(door, request.input.bucket));
    get_bucket_logging: GetBucketLoggingInput => GetBucketLoggingOutput,
        |door, request| door.with_deadline(settings_unset::empty(door, request.input.bucket));
    get_bucket_notification_configuration:
        GetBucketNotificationConfigurationInput => GetBucketNotificationConfigurationOutput,
        |door, request| door.with_deadline(super::notifications::get(door, request.input.bucket));
    put_bucket_notification_configuration:
        PutBucketNotificationConfigurationInput => PutBucketNotificationConfigurationOutput,
        |door, request| door.with_deadline(super::notifications::put(door, request.input));
    get_bucket_encryption: GetBucketEncryptionInput => GetBucketEncryptionOutput,
        |door, request| door.with_deadline(settings_unset::encryption(door, request.input.bucket));
    get_bucket_replication: GetBucketReplicationInput => GetBucketReplicationOutput,
        |door, request| door.with_deadline(settings_unset::replication(door, request.input.bucket));
    get_bucket_website: GetBucketWebsiteInput => GetBucketWebsiteOutput,
        |door, request| door.with_deadline(settings_unset::website(door, request.input.bucket));
    get_bucket_request_payment: GetBucketRequestPaymentInput => GetBucketRequestPaymentOutput,
        |door, request| door.with_deadline(settings_unset::request_payment(door, request.input.bucket));
    get_bucket_acl: GetBucketAclInput => GetBucketAclOutput,
        |door, request| door.with_deadline(acl::get_bucket(door, request.input.bucket));
    get_bucket_policy: GetBucketPolicyInput => GetBucketPolicyOutput,
        |door, request| door.with_deadline(policy::get(door, request.input.bucket));
    put_bucket_policy: PutBucketPolicyInput => PutBucketPolicyOutput,
        |door, request| door.with_deadline(policy::put(door, request.input));
    delete_bucket_policy: DeleteBucketPolicyInput => DeleteBucketPolicyOutput,
        |door, request| door.with_deadline(policy::delete(door, request.input.bucket));
    get_bucket_policy_status: GetBucketPolicyStatusInput => GetBucketPolicyStatusOutput,
        |door, request| door.with_deadline(policy::status(door, request.input.bucket));
    put_bucket_acl: PutBucketAclInput => PutBucketAclOutput, |door, request| door.with_deadline(acl::put_bucket(door, request));
    get_bucket_lifecycle_configuration: GetBucketLifecycleConfigurationInput => GetBucketLifecycleConfigurationOutput,
        |door, request| door.with_deadline(super::lifecycle::get(door, request.input.bucket));
    put_bucket_lifecycle_configuration: PutBucketLifecycleConfigurationInput => PutBucketLifecycleConfigurationOutput,
        |door, request| door.with_deadline(super::lifecycle::put(door, request.input));
    delete_bucket_lifecycle: DeleteBucketLifecycleInput => DeleteBucketLifecycleOutput,
        |door, request| door.with_deadline(super::lifecycle::delete(door, request.input.bucket));
    list_objects: ListObjectsInput => ListObjectsOutput, |door, request| door.with_deadline(listing::list(door, request.input));
    list_objects_v2: ListObjectsV2Input => ListObjectsV2Output,
        |door, request| listing::list_v2(door, request);
    list_object_versions: ListObjectVersionsInput => ListObjectVersionsOutput,
        |door, request| listing::versions(door, request);
    get_object_retention: GetObjectRetentionInput => GetObjectRetentionOutput,
        |door, request| door.with_deadline(object_lock::retention(door, request.input));
    put_object_retention: PutObjectRetentionInput => PutObjectRetentionOutput,
        |door, request| door.with_deadline(object_lock::put_retention(door, request.input));
    get_object_legal_hold: GetObjectLegalHoldInput => GetObjectLegalHoldOutput,
        |door, request| door.with_deadline(object_lock::legal_hold(door, request.input));
    put_object_legal_hold: PutObjectLegalHoldInput => PutObjectLegalHoldOutput,
        |door, request| door.with_deadline(object_lock::put_legal_hold(door, request.input));
    get_object: GetObjectInput => GetObjectOutput, |door, request| reading::get(door, request);
    head_object: HeadObjectInput => HeadObjectOutput, |door, request| reading::head(door, request);
    get_object_attributes: GetObjectAttributesInput => GetObjectAttributesOutput,
        |door, request| door.with_deadline(attributes::get(door, request.input));
    get_object_acl: GetObjectAclInput => GetObjectAclOutput,
        |door, request| door.with_deadline(acl::get_object(door, request.input));
    put_object_acl: PutObjectAclInput => PutObjectAclOutput, |door, request| door.with_deadline(acl::put_object(door, request));
    put_object: PutObjectInput => PutObjectOutput, |door, request| door.without_deadline(writing::put(door, described!(request)));
    copy_object: CopyObjectInput => CopyObjectOutput,
        |door, request| copying::copy(door, with_source!(described!(request)));
    delete_object: DeleteObjectInput => DeleteObjectOutput,
        |door, request| door.with_deadline(deleting::delete(door, request));
    delete_objects: DeleteObjectsInput => DeleteObjectsOutput,
        |door, request| door.without_deadline(deleting::delete_many(door, request.input));
    get_object_tagging: GetObjectTaggingInput => GetObjectTaggingOutput,
        |door, request| door.with_deadline(tagging::get(door, request.input));
    put_object_tagging: PutObjectTaggingInput => PutObjectTaggingOutput,
        |door, request| door.with_deadline(tagging::put(door, request.input));
    delete_object_tagging: DeleteObjectTaggingInput => DeleteObjectTaggingOutput,
        |door, request| door.with_deadline(tagging::delete(door, request.input));
    create_multipart_upload: CreateMultipartUploadInput => CreateMultipartUploadOutput,
        |door, request| door.with_deadline(parts::begin(door, described!(request)));
    upload_part: UploadPartInput => UploadPartOutput, |door, request| door.without_deadline(parts::put(door, request));
    upload_part_copy: UploadPartCopyInput => UploadPartCopyOutput,
        |door, request| door.without_deadline(parts::copy(door, with_source!(request).input));
    list_parts: ListPartsInput => ListPartsOutput, |door, request| door.with_deadline(parts::list(door, request.input));
    list_multipart_uploads: ListMultipartUploadsInput => ListMultipartUploadsOutput,
        |door, request| door.with_deadline(listing::multipart_uploads(door, request.input));
    complete_multipart_upload: CompleteMultipartUploadInput => CompleteMultipartUploadOutput,
        |door, request| door.without_deadline(parts::complete(door, request));
    abort_multipart_upload: AbortMultipartUploadInput => AbortMultipartUploadOutput,
        |door, request| door.with_deadline(parts::abort(door, request.input));
}

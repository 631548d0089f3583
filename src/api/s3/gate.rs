//! Admits and authorises a verified or anonymous request before its handler runs. An operation that
//! [`required_permission`] does not list is refused.

use std::sync::{Arc, OnceLock};

use http::header::CONTENT_LENGTH;
use http::{HeaderMap, Uri};
use s3s::access::{S3Access, S3AccessContext};
use s3s::dto::{PutObjectLegalHoldInput, PutObjectRetentionInput, PutObjectTaggingInput};
use s3s::path::S3Path;
use s3s::{S3Request, S3Result, s3_error};

use super::acl_request::UnresolvedAcl;
use super::error::{S3ResourceKind, to_s3};
use super::prepared::WithheldRequestParts;
use super::session::{S3RequestAttributes, S3Session, deletion_actions};
use super::signed::SignatureKind;
use super::{allowed, documents, host, policy_context, version_ids};
use ringmaster_directory::service::shedding::RequestClass;
use ringmaster_domain::WallTime;
use ringmaster_domain::iam::{Action, ConditionContext};
use ringmaster_domain::rows::VersionId;

const EXPECTED_OWNER: &str = "x-amz-expected-bucket-owner";
/// The largest body that is parsed for an anonymous client before it is authorised: 1,000 keys of 1 KiB, with their
/// markup.
const MAX_ANONYMOUS_DOCUMENT: u64 = 1280 << 10;

/// The permission that an operation requires.
#[derive(Clone, Copy)]
enum RequiredPermission {
    /// Any valid signature suffices, because the operation addresses no existing bucket.
    Account,
    Bucket(Action),
    /// A policy action on an object. The second action applies instead of the first if the request names a version.
    Object(Action, Action),
    /// Like `Object`, but a policy's conditions can refer to the body, so the request is authorised after the body is
    /// parsed.
    Document(Action, Action),
    /// `GetObjectAttributes`, which also needs the action of reading the object.
    Attributes,
    /// `PutObject`, and an action for each header that sets more than the content.
    NewObject,
    Deletion,
    /// The handler authorises each key with [`S3Session::for_deletion`].
    EachKey,
}

fn required_permission(operation: &str) -> Option<RequiredPermission> {
    use Action::*;
    let plain = |action| RequiredPermission::Object(action, action);
    Some(match operation {
        "ListBuckets" | "CreateBucket" => RequiredPermission::Account,
        "HeadBucket" | "ListObjects" | "ListObjectsV2" => RequiredPermission::Bucket(ListBucket),
        "ListObjectVersions" => RequiredPermission::Bucket(ListBucketVersions),
        "ListMultipartUploads" => RequiredPermission::Bucket(ListBucketMultipartUploads),
        "DeleteBucket" => RequiredPermission::Bucket(DeleteBucket),
        "GetBucketLocation" => RequiredPermission::Bucket(GetBucketLocation),
        "GetBucketAcl" => RequiredPermission::Bucket(GetBucketAcl),
        "PutBucketAcl" => RequiredPermission::Bucket(PutBucketAcl),
        "GetBucketPolicy" => RequiredPermission::Bucket(GetBucketPolicy),
        "PutBucketPolicy" => RequiredPermission::Bucket(PutBucketPolicy),
        "DeleteBucketPolicy" => RequiredPermission::Bucket(DeleteBucketPolicy),
        "GetBucketPolicyStatus" => RequiredPermission::Bucket(GetBucketPolicyStatus),
        "GetBucketVersioning" => RequiredPermission::Bucket(GetBucketVersioning),
        "PutBucketVersioning" => RequiredPermission::Bucket(PutBucketVersioning),
        "GetBucketCors" => RequiredPermission::Bucket(GetBucketCors),
        "PutBucketCors" | "DeleteBucketCors" => RequiredPermission::Bucket(PutBucketCors),
        "GetBucketTagging" => RequiredPermission::Bucket(GetBucketTagging),
        "PutBucketTagging" | "DeleteBucketTagging" => RequiredPermission::Bucket(PutBucketTagging),
        "GetBucketLifecycleConfiguration" => RequiredPermission::Bucket(GetLifecycleConfiguration),
        "PutBucketLifecycleConfiguration" | "DeleteBucketLifecycle" => {
            RequiredPermission::Bucket(PutLifecycleConfiguration)
        }
        "GetObjectLockConfiguration" => RequiredPermission::Bucket(GetBucketObjectLockConfiguration),
        "PutObjectLockConfiguration" => RequiredPermission::Bucket(PutBucketObjectLockConfiguration),
        "GetBucketOwnershipControls" => RequiredPermission::Bucket(GetBucketOwnershipControls),
        "PutBucketOwnershipControls" | "DeleteBucketOwnershipControls" => {
            RequiredPermission::Bucket(PutBucketOwnershipControls)
        }
        "GetPublicAccessBlock" => RequiredPermission::Bucket(GetBucketPublicAccessBlock),
        "PutPublicAccessBlock" | "DeletePublicAccessBlock" => RequiredPermission::Bucket(PutBucketPublicAccessBlock),
        "GetBucketAccelerateConfiguration" => RequiredPermission::Bucket(GetAccelerateConfiguration),
        "GetBucketEncryption" => RequiredPermission::Bucket(GetEncryptionConfiguration),
        "GetBucketLogging" => RequiredPermission::Bucket(GetBucketLogging),
        "GetBucketNotificationConfiguration" => RequiredPermission::Bucket(GetBucketNotification),
        "PutBucketNotificationConfiguration" => RequiredPermission::Bucket(PutBucketNotification),
        "GetBucketReplication" => RequiredPermission::Bucket(GetReplicationConfiguration),
        "GetBucketRequestPayment" => RequiredPermission::Bucket(GetBucketRequestPayment),
        "GetBucketWebsite" => RequiredPermission::Bucket(GetBucketWebsite),
        "GetObject" | "HeadObject" => RequiredPermission::Object(GetObject, GetObjectVersion),
        "GetObjectAttributes" => RequiredPermission::Attributes,
        "GetObjectAcl" => RequiredPermission::Object(GetObjectAcl, GetObjectVersionAcl),
        "PutObjectAcl" => RequiredPermission::Object(PutObjectAcl, PutObjectVersionAcl),
        "GetObjectTagging" => RequiredPermission::Object(GetObjectTagging, GetObjectVersionTagging),
        "PutObjectTagging" => RequiredPermission::Document(PutObjectTagging, PutObjectVersionTagging),
        "DeleteObjectTagging" => RequiredPermission::Object(DeleteObjectTagging, DeleteObjectVersionTagging),
        "GetObjectRetention" => plain(GetObjectRetention),
        "PutObjectRetention" => RequiredPermission::Document(PutObjectRetention, PutObjectRetention),
        "GetObjectLegalHold" => plain(GetObjectLegalHold),
        "PutObjectLegalHold" => RequiredPermission::Document(PutObjectLegalHold, PutObjectLegalHold),
        "PutObject" | "CopyObject" | "CreateMultipartUpload" => RequiredPermission::NewObject,
        "UploadPart" | "UploadPartCopy" | "CompleteMultipartUpload" => plain(PutObject),
        "AbortMultipartUpload" => plain(AbortMultipartUpload),
        "ListParts" => plain(ListMultipartUploadParts),
        "DeleteObject" => RequiredPermission::Deletion,
        "DeleteObjects" => RequiredPermission::EachKey,
        _ => return None,
    })
}

/// The operation of a request that has passed the gate, and its headers without the ignored ones.
pub(super) struct AdmittedOperation {
    pub(super) operation: String,
    pub(super) headers: Arc<HeaderMap>,
}

/// The s3s access hook of one request. Clones share their state.
#[derive(Clone)]
pub(super) struct S3AccessGate {
    session: S3Session,
    /// s3s gets the request twice: first without its body, only to have it admitted.
    has_two_passes: bool,
    state: Arc<S3AccessGateState>,
}

#[derive(Default)]
struct S3AccessGateState {
    /// Set by the first of two passes.
    admitted: OnceLock<AdmittedOperation>,
    /// The version and the actions to authorise once the body has been parsed.
    deferred: OnceLock<(Option<VersionId>, Vec<Action>)>,
}

#[async_trait::async_trait]
impl S3Access for S3AccessGate {
    async fn check(&self, request: &mut S3AccessContext<'_>) -> S3Result<()> {
        let headers = match self.admitted() {
            Some(admitted) => admitted.headers.clone(),
            None => {
                let (headers, operation) = (self.admit(request).await?, request.s3_op().name());
                if self.has_two_passes || documents::is_expected(operation) {
                    self.state.admitted.get_or_init(|| AdmittedOperation { operation: operation.to_owned(), headers });
                    // Returning an error is the only way to stop s3s after the first pass. That pass's response is
                    // discarded, so the client never sees the error.
                    return Err(s3_error!(InternalError, "the body has not been checked"));
                }
                headers
            }
        };
        if let Some(withheld) = request.extensions_mut().get_mut::<WithheldRequestParts>() {
            withheld.headers = headers;
        }
        Ok(())
    }

    async fn put_object_tagging(&self, request: &mut S3Request<PutObjectTaggingInput>) -> S3Result<()> {
        let PutObjectTaggingInput { key, tagging, .. } = &request.input;
        self.resume(key, |context, _| {
            for tag in &tagging.tag_set {
                context.add_tag(tag.key.as_deref().unwrap_or_default(), tag.value.as_deref().unwrap_or_default());
            }
        })
        .await
    }

    async fn put_object_retention(&self, request: &mut S3Request<PutObjectRetentionInput>) -> S3Result<()> {
        let PutObjectRetentionInput { key, retention, .. } = &request.input;
        self.resume(key, |context, now| {
            let Some(retention) = retention else { return };
            if let Some(mode) = &retention.mode {
                context.add("s3:object-lock-mode", mode.as_str());
            }
            if let Some(until) = &retention.retain_until_date {
                policy_context::add_retain_until(context, until, now);
            }
        })
        .await
    }

    async fn put_object_legal_hold(&self, request: &mut S3Request<PutObjectLegalHoldInput>) -> S3Result<()> {
        let PutObjectLegalHoldInput { key, legal_hold, .. } = &request.input;
        self.resume(key, |context, _| {
            if let Some(status) = legal_hold.as_ref().and_then(|hold| hold.status.as_ref()) {
                context.add("s3:object-lock-legal-hold", status.as_str());
            }
        })
        .await
    }
}

impl S3AccessGate {
    pub(super) fn new(session: S3Session, has_two_passes: bool) -> Self {
        Self { session, has_two_passes, state: Arc::default() }
    }

    /// `None` if the first pass has refused the request.
    pub(super) fn admitted(&self) -> Option<&AdmittedOperation> {
        self.state.admitted.get()
    }

    /// Validates, admits and authorises the request. Returns its headers without the ignored ones.
    async fn admit(&self, request: &mut S3AccessContext<'_>) -> S3Result<Arc<HeaderMap>> {
        // Only a request whose signature was verified, or that has none, has this extension.
        let Some(WithheldRequestParts { headers, signing, .. }) =
            request.extensions_mut().get::<WithheldRequestParts>().cloned()
        else {
            return Err(s3_error!(AccessDenied, "the request was not verified"));
        };
        let is_secure = host::is_secure(self.session.caller.node(), request.extensions_mut());
        let operation = request.s3_op().name();
        self.session.context.set_operation(operation, request.s3_path());
        let headers = allowed::check(operation, request.method(), request.uri().query().unwrap_or_default(), &headers)?;
        let required =
            required_permission(operation).ok_or_else(|| s3_error!(NotImplemented, "{operation} is not supported"))?;
        self.acquire_slot(operation).await?;
        // `HeadBucket` needs the permission to list, but ignores the parameters of a listing.
        let uri = if operation == "HeadBucket" { Uri::default() } else { request.uri().clone() };
        self.authorize(
            required,
            request.s3_path(),
            S3RequestAttributes { headers: headers.clone(), uri, signing, is_secure },
        )
        .await?;
        Ok(headers)
    }

    /// Counts the request among those in flight, or refuses it if the node is overloaded.
    async fn acquire_slot(&self, operation: &str) -> S3Result<()> {
        let caller = &self.session.caller;
        let user = async { caller.authenticate_locally().await.ok() };
        let in_flight = caller.node().shedding.begin(class(operation), user).await;
        let in_flight = in_flight.map_err(|error| to_s3(error, S3ResourceKind::Object))?;
        if let Some(in_flight) = &in_flight {
            caller.set_in_flight(in_flight);
        }
        self.session.context.set_in_flight(in_flight);
        Ok(())
    }

    async fn authorize(
        &self,
        required: RequiredPermission,
        path: &S3Path,
        attributes: S3RequestAttributes,
    ) -> S3Result<()> {
        let (session, attributes) = (&self.session, Arc::new(attributes));
        let (name, key) = match (required, path) {
            (RequiredPermission::Account, _) | (_, S3Path::Root) => {
                return self.check_account(required, &attributes).await;
            }
            (_, S3Path::Bucket { bucket }) => (bucket, None),
            (_, S3Path::Object { bucket, key }) => (bucket, Some(&**key)),
        };
        // A handler for bucket settings may respond from this lookup alone, so the lookup must be up to date. Other
        // handlers read the state again, so a stale result is acceptable for them.
        let is_setting = matches!(required, RequiredPermission::Bucket(action) if !action.name().starts_with("List"));
        let owner = session.resolve_bucket(name, attributes.clone(), is_setting).await?.owner_id;
        attributes.check_owner(EXPECTED_OWNER, owner)?;
        let query = url::form_urlencoded::parse(attributes.uri.query().unwrap_or_default().as_bytes());
        let version = query.into_iter().find(|(name, _)| name == "versionId").map(|(_, id)| id.into_owned());
        // Reads may carry parameters that they do not use. Ignore `versionId` for buckets and uploads, which have no
        // versions.
        let has_versions = !matches!(
            required,
            RequiredPermission::Bucket(_) | RequiredPermission::Object(Action::ListMultipartUploadParts, _)
        );
        let version = version_ids::parse(version.as_deref().filter(|_| has_versions))?;
        let pick = |plain, versioned| if version.is_some() { versioned } else { plain };
        let actions = match required {
            RequiredPermission::Bucket(action) => return session.authorize(None, None, vec![action], |_, _| {}).await,
            RequiredPermission::Object(plain, versioned) => vec![pick(plain, versioned)],
            RequiredPermission::Attributes => vec![
                pick(Action::GetObjectAttributes, Action::GetObjectVersionAttributes),
                pick(Action::GetObject, Action::GetObjectVersion),
            ],
            RequiredPermission::NewObject => self.new_object_actions(&attributes)?,
            RequiredPermission::Deletion => deletion_actions(&attributes, version.is_some()),
            RequiredPermission::Document(plain, versioned) => {
                let bypass = attributes.bypasses_governance().then_some(Action::BypassGovernanceRetention);
                self.state
                    .deferred
                    .get_or_init(|| (version, [pick(plain, versioned)].into_iter().chain(bypass).collect()));
                return check_document_size(&attributes);
            }
            RequiredPermission::EachKey | RequiredPermission::Account => return check_document_size(&attributes),
        };
        session.authorize(key, version, actions, |_, _| {}).await
    }

    async fn check_account(&self, required: RequiredPermission, attributes: &S3RequestAttributes) -> S3Result<()> {
        if attributes.signing == SignatureKind::Anonymous || !matches!(required, RequiredPermission::Account) {
            return Err(s3_error!(AccessDenied, "the request is not signed: sign it with an access key"));
        }
        if !attributes.headers.contains_key(EXPECTED_OWNER) {
            return Ok(());
        }
        let user = self.session.caller.user().await.map_err(|error| to_s3(error, S3ResourceKind::Bucket))?;
        attributes.check_owner(EXPECTED_OWNER, user)
    }

    fn new_object_actions(&self, S3RequestAttributes { headers, .. }: &S3RequestAttributes) -> S3Result<Vec<Action>> {
        let insiders: Vec<_> = self.session.requester().into_iter().chain([self.session.bucket()?.owner_id]).collect();
        let has = |name: &str| headers.get_all(name).iter().any(|value| !value.is_empty());
        let actions = [
            (true, Action::PutObject),
            (
                UnresolvedAcl::in_headers(headers)?.is_some_and(|acl| acl.may_grant_beyond(&insiders)),
                Action::PutNewObjectAcl,
            ),
            (!policy_context::sent_tags(headers).is_empty(), Action::PutNewObjectTagging),
            (has("x-amz-object-lock-mode") || has("x-amz-object-lock-retain-until-date"), Action::PutObjectRetention),
            (has("x-amz-object-lock-legal-hold"), Action::PutObjectLegalHold),
        ];
        Ok(actions.into_iter().filter_map(|(is_needed, action)| is_needed.then_some(action)).collect())
    }

    async fn resume(&self, key: &str, complete: impl FnOnce(&mut ConditionContext, WallTime) + Send) -> S3Result<()> {
        let (version, actions) = self.state.deferred.get().cloned().ok_or_else(|| s3_error!(AccessDenied))?;
        self.session.authorize(Some(key), version, actions, complete).await
    }
}

/// Limits the body that an anonymous client can have parsed before it is authorised.
fn check_document_size(attributes: &S3RequestAttributes) -> S3Result<()> {
    let length = attributes.headers.get(CONTENT_LENGTH).and_then(|length| length.to_str().ok()?.parse::<u64>().ok());
    if attributes.signing != SignatureKind::Anonymous || length.is_some_and(|length| length <= MAX_ANONYMOUS_DOCUMENT) {
        return Ok(());
    }
    Err(s3_error!(AccessDenied, "an unsigned request needs a Content-Length of at most 1,280 KiB here: sign it"))
}

/// The class of load that an operation puts on the node.
fn class(operation: &str) -> RequestClass {
    match operation {
        "PutObject" | "UploadPart" | "UploadPartCopy" => RequestClass::Uploads,
        _ if operation.starts_with("List") => RequestClass::Listings,
        _ if operation.starts_with("Get") || operation.starts_with("Head") => RequestClass::Reads,
        _ => RequestClass::Writes,
    }
}

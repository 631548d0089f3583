//! Admits and authorises a verified or anonymous request before its handler runs. An operation that
//! [`required_permission`] does not list is refused.

use std::sync::{Arc, OnceLock};

use http::header::CONTENT_LENGTH;
use http::{HeaderMap, Uri};
use s3s::access::{S3Access, S3AccessContext};
use s3s::dto::{PutObjectLegalHoldInput, PutObjectRetentionInput, PutObjectTaggingInput};
use s3s::path::S3Path;
use s3s::{S3Request, S3Result, s3_error};

use super::acl_request::Stated;
use super::error::{About, of};
use super::prepared::Withheld;
use super::session::{Facts, S3Session, deletion_actions};
use super::signed::Signing;
use super::{allowed, documents, host, policy_context, version_ids};
use ringmaster_directory::service::shedding::Class;
use ringmaster_domain::WallTime;
use ringmaster_domain::iam::{Action, Context};
use ringmaster_domain::rows::VersionId;

const EXPECTED_OWNER: &str = "x-amz-expected-bucket-owner";
/// The largest body that is parsed for an anonymous client before it is authorised: 1,000 keys of 1 KiB, with their markup.
const MAX_ANONYMOUS_DOCUMENT: u64 = 1280 << 10;

/// The permission that an operation requires.
#[derive(Clone, Copy)]
enum Need {
    /// A signature. The operation addresses no existing bucket.
    Account,
    Bucket(Action),
    /// The action on an object, and the action if the request names a version.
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

fn need(operation: &str) -> Option<Need> {
    use Action::*;
    let plain = |action| Need::Object(action, action);
    Some(match operation {
        "ListBuckets" | "CreateBucket" => Need::Account,
        "HeadBucket" | "ListObjects" | "ListObjectsV2" => Need::Bucket(ListBucket),
        "ListObjectVersions" => Need::Bucket(ListBucketVersions),
        "ListMultipartUploads" => Need::Bucket(ListBucketMultipartUploads),
        "DeleteBucket" => Need::Bucket(DeleteBucket),
        "GetBucketLocation" => Need::Bucket(GetBucketLocation),
        "GetBucketAcl" => Need::Bucket(GetBucketAcl),
        "PutBucketAcl" => Need::Bucket(PutBucketAcl),
        "GetBucketPolicy" => Need::Bucket(GetBucketPolicy),
        "PutBucketPolicy" => Need::Bucket(PutBucketPolicy),
        "DeleteBucketPolicy" => Need::Bucket(DeleteBucketPolicy),
        "GetBucketPolicyStatus" => Need::Bucket(GetBucketPolicyStatus),
        "GetBucketVersioning" => Need::Bucket(GetBucketVersioning),
        "PutBucketVersioning" => Need::Bucket(PutBucketVersioning),
        "GetBucketCors" => Need::Bucket(GetBucketCors),
        "PutBucketCors" | "DeleteBucketCors" => Need::Bucket(PutBucketCors),
        "GetBucketTagging" => Need::Bucket(GetBucketTagging),
        "PutBucketTagging" | "DeleteBucketTagging" => Need::Bucket(PutBucketTagging),
        "GetBucketLifecycleConfiguration" => Need::Bucket(GetLifecycleConfiguration),
        "PutBucketLifecycleConfiguration" | "DeleteBucketLifecycle" => Need::Bucket(PutLifecycleConfiguration),
        "GetObjectLockConfiguration" => Need::Bucket(GetBucketObjectLockConfiguration),
        "PutObjectLockConfiguration" => Need::Bucket(PutBucketObjectLockConfiguration),
        "GetBucketOwnershipControls" => Need::Bucket(GetBucketOwnershipControls),
        "PutBucketOwnershipControls" | "DeleteBucketOwnershipControls" => Need::Bucket(PutBucketOwnershipControls),
        "GetPublicAccessBlock" => Need::Bucket(GetBucketPublicAccessBlock),
        "PutPublicAccessBlock" | "DeletePublicAccessBlock" => Need::Bucket(PutBucketPublicAccessBlock),
        "GetBucketAccelerateConfiguration" => Need::Bucket(GetAccelerateConfiguration),
        "GetBucketEncryption" => Need::Bucket(GetEncryptionConfiguration),
        "GetBucketLogging" => Need::Bucket(GetBucketLogging),
        "GetBucketNotificationConfiguration" => Need::Bucket(GetBucketNotification),
        "PutBucketNotificationConfiguration" => Need::Bucket(PutBucketNotification),
        "GetBucketReplication" => Need::Bucket(GetReplicationConfiguration),
        "GetBucketRequestPayment" => Need::Bucket(GetBucketRequestPayment),
        "GetBucketWebsite" => Need::Bucket(GetBucketWebsite),
        "GetObject" | "HeadObject" => Need::Object(GetObject, GetObjectVersion),
        "GetObjectAttributes" => Need::Attributes,
        "GetObjectAcl" => Need::Object(GetObjectAcl, GetObjectVersionAcl),
        "PutObjectAcl" => Need::Object(PutObjectAcl, PutObjectVersionAcl),
        "GetObjectTagging" => Need::Object(GetObjectTagging, GetObjectVersionTagging),
        "PutObjectTagging" => Need::Document(PutObjectTagging, PutObjectVersionTagging),
        "DeleteObjectTagging" => Need::Object(DeleteObjectTagging, DeleteObjectVersionTagging),
        "GetObjectRetention" => plain(GetObjectRetention),
        "PutObjectRetention" => Need::Document(PutObjectRetention, PutObjectRetention),
        "GetObjectLegalHold" => plain(GetObjectLegalHold),
        "PutObjectLegalHold" => Need::Document(PutObjectLegalHold, PutObjectLegalHold),
        "PutObject" | "CopyObject" | "CreateMultipartUpload" => Need::NewObject,
        "UploadPart" | "UploadPartCopy" | "CompleteMultipartUpload" => plain(PutObject),
        "AbortMultipartUpload" => plain(AbortMultipartUpload),
        "ListParts" => plain(ListMultipartUploadParts),
        "DeleteObject" => Need::Deletion,
        "DeleteObjects" => Need::EachKey,
        _ => return None,
    })
}

/// The operation of a request that has passed the gate, and its headers without the ignored ones.
pub(super) struct Admitted {
    pub(super) operation: String,
    pub(super) headers: Arc<HeaderMap>,
}

/// The s3s access hook of one request. Clones share their state.
#[derive(Clone)]
pub(super) struct Gate {
    session: S3Session,
    /// s3s gets the request twice: first without its body, only to have it admitted.
    has_two_passes: bool,
    state: Arc<GateState>,
}

#[derive(Default)]
struct GateState {
    /// Set by the first of two passes.
    admitted: OnceLock<Admitted>,
    /// The version and the actions to authorise once the body has been parsed.
    deferred: OnceLock<(Option<VersionId>, Vec<Action>)>,
}

#[async_trait::async_trait]
impl S3Access for Gate {
    async fn check(&self, request: &mut S3AccessContext<'_>) -> S3Result<()> {
        let headers = match self.admitted() {
            Some(admitted) => admitted.headers.clone(),
            None => {
                let (headers, operation) = (self.admit(request).await?, request.s3_op().name());
                if self.has_two_passes || documents::is_expected(operation) {
                    self.state.admitted.get_or_init(|| Admitted { operation: operation.to_owned(), headers });
                    // Only an error stops s3s here. The response of a first pass is discarded.
                    return Err(s3_error!(InternalError, "the body has not been checked"));
                }
                headers
            }
        };
        if let Some(withheld) = request.extensions_mut().get_mut::<Withheld>() {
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

impl Gate {
    pub(super) fn new(session: S3Session, has_two_passes: bool) -> Self {
        Self { session, has_two_passes, state: Arc::default() }
    }

    /// `None` if the first pass has refused the request.
    pub(super) fn admitted(&self) -> Option<&Admitted> {
        self.state.admitted.get()
    }

    /// Validates, admits and authorises the request. Returns its headers without the ignored ones.
    async fn admit(&self, request: &mut S3AccessContext<'_>) -> S3Result<Arc<HeaderMap>> {
        // Only a request whose signature was verified, or that has none, has this extension.
        let Some(Withheld { headers, signing, .. }) = request.extensions_mut().get::<Withheld>().cloned() else {
            return Err(s3_error!(AccessDenied, "the request was not verified"));
        };
        let is_secure = host::is_secure(self.session.caller.node(), request.extensions_mut());
        let operation = request.s3_op().name();
        self.session.course.begins(operation, request.s3_path());
        let headers = allowed::check(operation, request.method(), request.uri().query().unwrap_or_default(), &headers)?;
        let need = need(operation).ok_or_else(|| s3_error!(NotImplemented, "{operation} is not supported"))?;
        self.take_place(operation).await?;
        // `HeadBucket` needs the permission to list, but ignores the parameters of a listing.
        let uri = if operation == "HeadBucket" { Uri::default() } else { request.uri().clone() };
        self.authorize(need, request.s3_path(), Facts { headers: headers.clone(), uri, signing, is_secure }).await?;
        Ok(headers)
    }

    /// Counts the request among those in flight, or refuses it if the node is overloaded.
    async fn take_place(&self, operation: &str) -> S3Result<()> {
        let caller = &self.session.caller;
        let user = async { caller.known_here().await.ok() };
        let in_flight = caller.node().shedding.begin(class(operation), user).await;
        let in_flight = in_flight.map_err(|error| of(error, About::Object))?;
        if let Some(in_flight) = &in_flight {
            caller.has_in_hand(in_flight);
        }
        self.session.course.holds(in_flight);
        Ok(())
    }

    async fn authorize(&self, need: Need, path: &S3Path, facts: Facts) -> S3Result<()> {
        let (session, facts) = (&self.session, Arc::new(facts));
        let (name, key) = match (need, path) {
            (Need::Account, _) | (_, S3Path::Root) => return self.check_account(need, &facts).await,
            (_, S3Path::Bucket { bucket }) => (bucket, None),
            (_, S3Path::Object { bucket, key }) => (bucket, Some(&**key)),
        };
        // A handler of settings may answer from the resolved bucket alone, so that must be current. Other handlers read again.
        let is_setting = matches!(need, Need::Bucket(action) if !action.name().starts_with("List"));
        let owner = session.enter(name, facts.clone(), is_setting).await?.owner_id;
        facts.check_owner(EXPECTED_OWNER, owner)?;
        let query = url::form_urlencoded::parse(facts.uri.query().unwrap_or_default().as_bytes());
        let version = query.into_iter().find(|(name, _)| name == "versionId").map(|(_, id)| id.into_owned());
        // Reads accept any parameter, but buckets and uploads have no versions.
        let has_versions = !matches!(need, Need::Bucket(_) | Need::Object(Action::ListMultipartUploadParts, _));
        let version = version_ids::parse(version.as_deref().filter(|_| has_versions))?;
        let pick = |plain, versioned| if version.is_some() { versioned } else { plain };
        let actions = match need {
            Need::Bucket(action) => return session.authorize(None, None, vec![action], |_, _| {}).await,
            Need::Object(plain, versioned) => vec![pick(plain, versioned)],
            Need::Attributes => vec![
                pick(Action::GetObjectAttributes, Action::GetObjectVersionAttributes),
                pick(Action::GetObject, Action::GetObjectVersion),
            ],
            Need::NewObject => self.new_object_actions(&facts)?,
            Need::Deletion => deletion_actions(&facts, version.is_some()),
            Need::Document(plain, versioned) => {
                let bypass = facts.bypasses_governance().then_some(Action::BypassGovernanceRetention);
                self.state
                    .deferred
                    .get_or_init(|| (version, [pick(plain, versioned)].into_iter().chain(bypass).collect()));
                return check_document_size(&facts);
            }
            Need::EachKey | Need::Account => return check_document_size(&facts),
        };
        session.authorize(key, version, actions, |_, _| {}).await
    }

    async fn check_account(&self, need: Need, facts: &Facts) -> S3Result<()> {
        if facts.signing == Signing::Anonymous || !matches!(need, Need::Account) {
            return Err(s3_error!(AccessDenied, "the request is not signed: sign it with an access key"));
        }
        if !facts.headers.contains_key(EXPECTED_OWNER) {
            return Ok(());
        }
        let user = self.session.caller.user().await.map_err(|error| of(error, About::Bucket))?;
        facts.check_owner(EXPECTED_OWNER, user)
    }

    fn new_object_actions(&self, Facts { headers, .. }: &Facts) -> S3Result<Vec<Action>> {
        let insiders: Vec<_> = self.session.requester().into_iter().chain([self.session.bucket()?.owner_id]).collect();
        let has = |name: &str| headers.get_all(name).iter().any(|value| !value.is_empty());
        let actions = [
            (true, Action::PutObject),
            (Stated::in_headers(headers)?.is_some_and(|acl| acl.reaches_beyond(&insiders)), Action::PutNewObjectAcl),
            (!policy_context::sent_tags(headers).is_empty(), Action::PutNewObjectTagging),
            (has("x-amz-object-lock-mode") || has("x-amz-object-lock-retain-until-date"), Action::PutObjectRetention),
            (has("x-amz-object-lock-legal-hold"), Action::PutObjectLegalHold),
        ];
        Ok(actions.into_iter().filter_map(|(is_needed, action)| is_needed.then_some(action)).collect())
    }

    async fn resume(&self, key: &str, complete: impl FnOnce(&mut Context, WallTime) + Send) -> S3Result<()> {
        let (version, actions) = self.state.deferred.get().cloned().ok_or_else(|| s3_error!(AccessDenied))?;
        self.session.authorize(Some(key), version, actions, complete).await
    }
}

/// Limits the body that an anonymous client can have parsed before it is authorised.
fn check_document_size(facts: &Facts) -> S3Result<()> {
    let length = facts.headers.get(CONTENT_LENGTH).and_then(|length| length.to_str().ok()?.parse::<u64>().ok());
    if facts.signing != Signing::Anonymous || length.is_some_and(|length| length <= MAX_ANONYMOUS_DOCUMENT) {
        return Ok(());
    }
    Err(s3_error!(AccessDenied, "an unsigned request needs a Content-Length of at most 1,280 KiB here: sign it"))
}

/// The class of load that an operation puts on the node.
fn class(operation: &str) -> Class {
    match operation {
        "PutObject" | "UploadPart" | "UploadPartCopy" => Class::Uploads,
        _ if operation.starts_with("List") => Class::Listings,
        _ if operation.starts_with("Get") || operation.starts_with("Head") => Class::Reads,
        _ => Class::Writes,
    }
}

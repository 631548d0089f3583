//! The state of one S3 request that its handler works with: the caller, the bucket, and the *permit*, which records the
//! actions that have been authorised. A request that only a bucket policy or an ACL admits is *delegated*: it runs as
//! the bucket's owner.

use std::sync::{Arc, OnceLock};

use http::{HeaderMap, Uri};
use s3s::{S3Error, S3ErrorCode, S3Response, S3Result, s3_error};

use super::context::S3RequestContext;
use super::error::{S3ResourceKind, to_s3};
use super::signed::SignatureKind;
use super::{policy_context, version_ids};
use ringmaster_directory::error::ApiError;
use ringmaster_directory::metrics::requests::REQUEST_DEADLINE;
use ringmaster_directory::service::caller::Caller;
use ringmaster_domain::attributes::NamedText;
use ringmaster_domain::iam::{Action, ConditionContext};
use ringmaster_domain::query::ResolvedBucket;
use ringmaster_domain::rows::VersionId;
use ringmaster_domain::terms::{FileRef, PathRef};
use ringmaster_domain::{FilePath, Permit, Schema, UserId, WallTime};

/// One request's access to one bucket or object. Clones share the resolved bucket and the permit.
#[derive(Clone)]
pub(super) struct S3Session {
    pub(super) caller: Caller,
    pub(super) settings: Arc<ringmaster_config::S3Section>,
    pub(super) context: S3RequestContext,
    /// Unset for `ListBuckets` and `CreateBucket`.
    resolved: Arc<OnceLock<ResolvedBucketRequest>>,
    permit: Arc<OnceLock<Arc<Permit>>>,
}

/// The bucket that a request addresses, and the requester.
struct ResolvedBucketRequest {
    bucket: ResolvedBucket,
    requester: Option<UserId>,
    attributes: Arc<S3RequestAttributes>,
}

/// The parts of a request on which its authorisation depends.
pub(super) struct S3RequestAttributes {
    pub(super) headers: Arc<HeaderMap>,
    pub(super) uri: Uri,
    pub(super) signing: SignatureKind,
    pub(super) is_secure: bool,
}

impl S3RequestAttributes {
    pub(super) fn bypasses_governance(&self) -> bool {
        let mut values = self.headers.get_all("x-amz-bypass-governance-retention").iter();
        values.any(|value| !value.as_bytes().eq_ignore_ascii_case(b"false"))
    }

    /// Refuses a request whose `header` names another owner.
    pub(super) fn check_owner(&self, header: &str, owner: UserId) -> S3Result<()> {
        if self.headers.get_all(header).iter().all(|expected| *expected == owner.to_string().as_str()) {
            return Ok(());
        }
        Err(s3_error!(AccessDenied, "the bucket's owner is not the one that {header} names"))
    }
}

impl S3Session {
    pub(super) fn new(caller: Caller, settings: Arc<ringmaster_config::S3Section>, context: S3RequestContext) -> Self {
        Self { caller, settings, context, resolved: Arc::default(), permit: Arc::default() }
    }

    /// Resolves the bucket of the request. This authorises nothing.
    pub(super) async fn resolve_bucket(
        &self,
        name: &str,
        attributes: Arc<S3RequestAttributes>,
        is_current: bool,
    ) -> S3Result<&ResolvedBucket> {
        let found = self.caller.find_bucket(name, is_current).await;
        let (bucket, requester) = found.map_err(|error| to_s3(error, S3ResourceKind::Bucket))?;
        Ok(&self.resolved.get_or_init(|| ResolvedBucketRequest { bucket, requester, attributes }).bucket)
    }

    fn resolved(&self) -> S3Result<&ResolvedBucketRequest> {
        self.resolved.get().ok_or_else(|| s3_error!(AccessDenied, "the request addresses no bucket"))
    }

    /// Authorises the actions, after which the caller acts under their permit. `complete` adds the condition keys that
    /// are not in the request's head.
    pub(super) async fn authorize(
        &self,
        key: Option<&str>,
        version: Option<VersionId>,
        actions: Vec<Action>,
        complete: impl FnOnce(&mut ConditionContext, WallTime) + Send,
    ) -> S3Result<()> {
        let ResolvedBucketRequest { bucket, requester, attributes } = self.resolved()?;
        let is_owner = *requester == Some(bucket.owner_id);
        let &action = actions.first().ok_or_else(|| s3_error!(AccessDenied, "the request has no action"))?;
        let context = (!is_owner || bucket.settings.has_policy).then(|| {
            let now = WallTime(self.caller.node().clock.agreed_ms());
            let address = self.caller.address();
            let mut context = policy_context::context(
                action,
                &attributes.headers,
                &attributes.uri,
                address,
                attributes.is_secure,
                now,
            );
            attributes.signing.version().into_iter().for_each(|version| context.add("s3:signatureversion", version));
            attributes.signing.auth_type().into_iter().for_each(|auth_type| context.add("s3:authType", auth_type));
            if let Some(version) = version {
                context.add("s3:VersionId", &version_ids::text(version));
            }
            complete(&mut context, now);
            context
        });
        let (key, owner) = (key.map(str::to_owned), bucket.owner_id);
        let mut permit = Permit { bucket: bucket.file_id, owner, key, version, actions, context, is_delegated: false };
        if !is_owner || bucket.settings.has_policy {
            let resource = if permit.key.is_some() { S3ResourceKind::Object } else { S3ResourceKind::Bucket };
            permit = self.caller.authorize(permit).await.map_err(|error| to_s3(error, resource))?;
        }
        let permit = self.permit.get_or_init(|| Arc::new(permit));
        self.caller.adopt(permit.clone()).map_err(|error| to_s3(error, S3ResourceKind::Object))
    }

    /// The session in which a copy reads its source.
    pub(super) async fn source(&self, bucket: &str, key: &str, version: Option<VersionId>) -> S3Result<Self> {
        let attributes = &self.resolved()?.attributes;
        let source = Self::new(self.caller.without_permit(), self.settings.clone(), self.context.clone());
        let owner = source.resolve_bucket(bucket, attributes.clone(), false).await?.owner_id;
        attributes.check_owner("x-amz-source-expected-bucket-owner", owner)?;
        let action = if version.is_some() { Action::GetObjectVersion } else { Action::GetObject };
        source.authorize(Some(key), version, vec![action], |_, _| {}).await?;
        Ok(source)
    }

    /// Whether a copy can be made by a single command that shares the source's data. A command runs as one user and
    /// carries only the destination's permit, so the requester's own rights must cover both the source and the
    /// destination.
    pub(super) fn can_link(&self, source: &Self) -> bool {
        let is_plain = |from: &ResolvedBucketRequest| {
            from.requester == Some(from.bucket.owner_id) || !from.bucket.settings.has_policy
        };
        !self.is_delegated() && !source.is_delegated() && source.resolved.get().is_some_and(is_plain)
    }

    /// The session in which `DeleteObjects` deletes one of its keys.
    pub(super) async fn for_deletion(&self, key: &str, version: Option<VersionId>) -> S3Result<Self> {
        let actions = deletion_actions(&self.resolved()?.attributes, version.is_some());
        let session = self.without_permit();
        session.authorize(Some(key), version, actions, |_, _| {}).await?;
        Ok(session)
    }

    /// The session in which a copy writes an object that inherits `tags` from `source`. The requester must be allowed
    /// to read them there, and to write the object as if the request had sent them.
    pub(super) async fn inheriting(&self, source: &Self, tags: &[NamedText]) -> S3Result<Self> {
        if tags.is_empty() {
            return Ok(self.clone());
        }
        let has_version = source.permit()?.version.is_some();
        source.require(if has_version { Action::GetObjectVersionTagging } else { Action::GetObjectTagging }).await?;
        let (permit, tagged) = (self.permit()?, self.without_permit());
        let actions = [&permit.actions[..], &[Action::PutNewObjectTagging]].concat();
        let add_tags =
            |context: &mut ConditionContext, _| tags.iter().for_each(|tag| context.add_tag(&tag.name, &tag.value));
        tagged.authorize(permit.key.as_deref(), None, actions, add_tags).await?;
        Ok(tagged)
    }

    fn without_permit(&self) -> Self {
        Self { caller: self.caller.without_permit(), permit: Arc::default(), ..self.clone() }
    }

    fn permit(&self) -> S3Result<&Permit> {
        self.permit.get().map(Arc::as_ref).ok_or_else(|| s3_error!(AccessDenied, "the request has not been authorised"))
    }

    /// Whether the requester is also allowed another action on the object of the request.
    pub(super) async fn may(&self, action: Action) -> bool {
        self.require(action).await.is_ok()
    }

    /// Whether the requester is allowed an action on an object that this request has listed.
    pub(super) async fn may_on_listed(&self, key: &str, version: Option<VersionId>, action: Action) -> S3Result<bool> {
        if self.is_unrestricted() {
            return Ok(true);
        }
        match self.without_permit().authorize(Some(key), version, vec![action], |_, _| {}).await {
            Err(error) if matches!(error.code(), S3ErrorCode::AccessDenied | S3ErrorCode::NoSuchKey) => Ok(false),
            other => other.map(|()| true),
        }
    }

    /// Whether the requester owns the bucket, and it has no policy.
    pub(super) fn is_unrestricted(&self) -> bool {
        self.permit.get().is_some_and(|permit| permit.context.is_none())
    }

    /// Whether all nodes have been upgraded to `schema`.
    pub(super) fn has_schema(&self, schema: Schema) -> bool {
        self.caller.node().schema() >= schema
    }

    async fn require(&self, action: Action) -> S3Result<()> {
        let permit = self.permit()?;
        // A permit lacks a condition context only if the requester owns the bucket and it has no policy. No further
        // check is needed then.
        if permit.context.is_none() {
            return Ok(());
        }
        let checked = self.caller.authorize(Permit { actions: vec![action], ..permit.clone() }).await;
        checked.map(drop).map_err(|error| to_s3(error, S3ResourceKind::Object))
    }

    /// The bucket as this node knew it when the request arrived.
    pub(super) fn bucket(&self) -> S3Result<&ResolvedBucket> {
        Ok(&self.resolved()?.bucket)
    }

    /// The user who signed a request to a bucket. The caller of a delegated request is the bucket's owner instead.
    pub(super) fn requester(&self) -> Option<UserId> {
        self.resolved.get()?.requester
    }

    /// The requester, if only a policy or an ACL admits the request.
    pub(super) fn guest(&self) -> Option<UserId> {
        self.requester().filter(|_| self.is_delegated())
    }

    fn is_delegated(&self) -> bool {
        self.permit.get().is_some_and(|permit| permit.is_delegated)
    }

    /// A path, which starts with the bucket's name, in the tree of the bucket's owner.
    pub(super) fn at(&self, path: &FilePath) -> PathRef {
        let foreign = self.resolved.get().filter(|resolved| resolved.requester != Some(resolved.bucket.owner_id));
        PathRef { owner: foreign.map(|resolved| resolved.bucket.owner.clone()), path: path.clone() }
    }

    pub(super) fn file_at(&self, path: &FilePath) -> FileRef {
        FileRef::Path(self.at(path))
    }

    /// Wraps a handler's output, or records its error for the log.
    fn respond<T>(&self, result: S3Result<T>) -> S3Result<S3Response<T>> {
        result.map(S3Response::new).map_err(|error| self.context.record_error(error))
    }

    /// Runs a handler whose duration depends on the amount of data.
    pub(super) async fn without_deadline<T>(
        &self,
        handler: impl Future<Output = S3Result<T>> + Send,
    ) -> S3Result<S3Response<T>> {
        self.respond(handler.await)
    }

    /// Runs a handler under the request deadline. Each wait has its own timeout, but their sum must not exceed the
    /// client's timeout.
    pub(super) async fn with_deadline<T>(
        &self,
        handler: impl Future<Output = S3Result<T>> + Send,
    ) -> S3Result<S3Response<T>> {
        let timed_out =
            |_| -> S3Error { to_s3(ApiError::unknown().because("the request took too long"), S3ResourceKind::Object) };
        self.respond(
            tokio::time::timeout(REQUEST_DEADLINE, handler).await.map_err(timed_out).and_then(|handler| handler),
        )
    }
}

/// The policy actions needed to delete an object or one of its versions. Bypassing governance-mode retention matters
/// only when a specific version is deleted.
pub(super) fn deletion_actions(attributes: &S3RequestAttributes, has_version: bool) -> Vec<Action> {
    match has_version {
        false => vec![Action::DeleteObject],
        true if attributes.bypasses_governance() => {
            vec![Action::DeleteObjectVersion, Action::BypassGovernanceRetention]
        }
        true => vec![Action::DeleteObjectVersion],
    }
}

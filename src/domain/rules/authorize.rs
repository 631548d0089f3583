//! Authorises S3 requests: combines ownership and shares with the decision of the bucket's policy and ACLs.
//!
//! The owner, and a user with a sufficient share, act as themselves. Any other request that is allowed is *delegated*:
//! it runs as the owner under a scope that is bound to the bucket, so the rules for files need no notion of policies or
//! ACLs.

use super::buckets::{bound_bucket, is_top_level, public_access_block};
use super::denial::also_denied_by;
use super::history::find_version;
use super::links::{check_not_link, is_closed_to_links};
use super::resolve::{access_through, caller, not_found};
use crate::attributes::VersionAttributes;
use crate::iam::{self, Action, ConditionContext, IamDecision, IamRequest, IamRequester, IamTarget};
use crate::response::AccessLevel;
use crate::rows::{Entry, PolicyEffect, VersionId};
use crate::rule_error::{RuleError, reject, require};
use crate::segments::stored_key;
use crate::{AccessScope, Fault, FileId, Permit, ReadStore, RejectionKind, ScopedStore, WallTime, tables};

/// Checks a permit again, and returns the scope in which its request runs. `own` is the scope of the requester's access
/// key.
pub(crate) fn permitted_scope(
    store: &dyn ReadStore,
    own: AccessScope,
    permit: &Permit,
    now: WallTime,
) -> Result<AccessScope, RuleError> {
    needs_delegation(store, own, permit, now)?;
    confine(store, own, permit)
}

/// The scope of a request that has been authorised.
pub(crate) fn confine(store: &dyn ReadStore, own: AccessScope, permit: &Permit) -> Result<AccessScope, RuleError> {
    let scope = AccessScope { authorized_in: Some(permit.bucket), ..own };
    if !permit.is_delegated {
        return Ok(scope);
    }
    // A delegated request runs as the owner, so it is refused if the owner's account is disabled. The account's shares
    // keep working.
    if tables::user(store, permit.owner)?.is_none_or(|owner| owner.disabled) {
        return Err(denied());
    }
    // A policy gives a bound key nothing outside the item that the key is bound to.
    if own.bound_to.is_some() {
        let bound = bound_bucket(&ScopedStore::new(store, own), own.user)?;
        let detail = "this access key is bound to another directory: use a key that covers this bucket";
        require(bound.is_some_and(|bucket| bucket.file_id == permit.bucket), RejectionKind::Forbidden, detail)?;
    }
    Ok(AccessScope { user: permit.owner, bound_to: own.bound_to.or(Some(permit.bucket)), ..scope })
}

/// Refuses the request unless all its actions are allowed. Returns whether it must be delegated.
pub(crate) fn needs_delegation(
    store: &dyn ReadStore,
    own: AccessScope,
    permit: &Permit,
    now: WallTime,
) -> Result<bool, RuleError> {
    let store = &ScopedStore::unscoped(store);
    let &first = permit.actions.first().ok_or_else(denied)?;
    let settings = tables::bucket(store, permit.bucket)?;
    if is_closed_to_links(first, settings.as_ref()) {
        check_not_link(store, Some(&own))?;
    }
    if settings.is_none() && own.user == permit.owner {
        return Ok(false);
    }
    let bucket = live_bucket(store, permit)?;
    let policy = tables::bucket_policy(store, permit.bucket)?;
    let has_deny = policy.iter().flat_map(|policy| &policy.statements).any(|each| each.effect == PolicyEffect::Deny);
    let detail = "the bucket got a policy during the request: send the request again";
    require(permit.context.is_some() || !has_deny, RejectionKind::StaleState, detail)?;

    let account = own.requester().map(|user| caller(store, user)).transpose()?;
    let groups = own.requester().map(|user| tables::groups_of(store, user)).transpose()?.unwrap_or_default();
    let object = AddressedObject::find(store, &bucket, permit.key.as_deref(), permit.version)?;
    let share =
        own.requester().map(|user| access_through(store, user, bucket.owner, &object.path_ids)).transpose()?.flatten();
    let no_context = ConditionContext::without_connection();
    let request = IamRequest {
        requester: account.as_ref().map(|user| IamRequester {
            user: user.user_id,
            name: &user.username,
            groups: &groups,
        }),
        action: first,
        key: permit.key.as_deref(),
        context: permit.context.as_ref().unwrap_or(&no_context),
        now,
    };
    let target = IamTarget {
        owner: bucket.owner,
        policy: policy.as_ref(),
        bucket_acl: settings.as_ref().and_then(|settings| settings.acl.as_ref()),
        ownership: settings.as_ref().and_then(|settings| settings.ownership),
        block: public_access_block(store, settings.as_ref())?,
        object_acl: object.attributes.as_ref().and_then(|attributes| attributes.acl_in(permit.bucket)),
        object_tags: object.attributes.as_ref().map_or(&[], |attributes| &attributes.tags),
    };
    let is_shared = |action| share >= Some(needed_share(action, object.is_current));
    let is_versioned = settings.as_ref().is_some_and(|settings| settings.versioning.is_some());
    let searches = iam::SearchCache::default();
    for &action in &permit.actions {
        let decide = |action| iam::evaluate_cached(&IamRequest { action, ..request }, &target, &searches);
        let mut decision = decide(action);
        // A share allows reads with and without a version id alike. A request that relies on a share must therefore not
        // evade a `Deny` of `GetObject`, for example, by naming a version.
        if decision == IamDecision::Unstated && without_version(action).map(decide) == Some(IamDecision::Denied) {
            decision = IamDecision::Denied;
        }
        if also_denied_by(action, is_versioned).map(decide) == Some(IamDecision::Denied) {
            decision = IamDecision::Denied;
        }
        let is_missing = object.attributes.is_none() && action.is_read() && action != Action::ListMultipartUploadParts;
        match decision {
            IamDecision::Allowed => {}
            IamDecision::Unstated if is_shared(action) => {}
            // Amazon reveals that a key is missing only to those who could find that out by listing.
            IamDecision::Unstated if is_missing && may_list(&request, &target) => {
                return Err(not_found());
            }
            IamDecision::Unstated => return Err(denied()),
            IamDecision::Denied => {
                let detail =
                    format!("the bucket's policy or an ACL denies s3:{}: ask the bucket's owner", action.name());
                return Err(reject(RejectionKind::Forbidden, detail));
            }
        }
    }
    Ok(own.user != bucket.owner && (!is_shared(first) || reads_settings(first)))
}

fn denied() -> RuleError {
    reject(RejectionKind::Forbidden, "no share, bucket policy or ACL allows this request: ask the bucket's owner")
}

/// The permit's bucket, unless it has been deleted or moved, or its owner's account is being removed.
fn live_bucket(store: &dyn ReadStore, permit: &Permit) -> Result<Entry, RuleError> {
    let bucket = tables::entry(store, permit.bucket)?.ok_or_else(not_found)?;
    if bucket.owner != permit.owner || !is_top_level(store, &bucket)? || tables::removal(store, bucket.owner)?.is_some()
    {
        return Err(not_found());
    }
    Ok(bucket)
}

/// Whether the policy or the bucket's ACL lets the requester list the key of the request.
fn may_list(request: &IamRequest<'_>, target: &IamTarget<'_>) -> bool {
    let Some(key) = request.key else { return false };
    let mut context = request.context.clone();
    context.add("s3:prefix", key);
    let listing = IamRequest { action: Action::ListBucket, key: None, context: &context, ..*request };
    iam::evaluate(&listing, target) == IamDecision::Allowed
}

/// The access level that a share must give to allow an action, as in the other APIs. `Owner` means that no share is
/// enough.
const fn needed_share(action: Action, is_current: bool) -> AccessLevel {
    match action {
        Action::GetObjectVersion | Action::GetObjectVersionAttributes | Action::GetObjectVersionTagging
            if is_current =>
        {
            AccessLevel::Read
        }
        Action::GetObject
        | Action::GetObjectAttributes
        | Action::GetObjectTagging
        | Action::GetObjectRetention
        | Action::GetObjectLegalHold
        | Action::ListBucket
        | Action::GetBucketLocation
        | Action::GetBucketVersioning
        | Action::GetBucketObjectLockConfiguration => AccessLevel::Read,
        Action::PutObject
        | Action::DeleteObject
        | Action::PutNewObjectTagging
        | Action::PutObjectTagging
        | Action::DeleteObjectTagging
        | Action::AbortMultipartUpload
        | Action::ListMultipartUploadParts
        | Action::ListBucketMultipartUploads
        | Action::ListBucketVersions
        | Action::GetObjectVersion
        | Action::GetObjectVersionAttributes
        | Action::GetObjectVersionTagging => AccessLevel::Write,
        _ => AccessLevel::Owner,
    }
}

/// The action that reads the same as a versioned one, without naming a version.
const fn without_version(action: Action) -> Option<Action> {
    match action {
        Action::GetObjectVersion => Some(Action::GetObject),
        Action::GetObjectVersionAttributes => Some(Action::GetObjectAttributes),
        Action::GetObjectVersionTagging => Some(Action::GetObjectTagging),
        _ => None,
    }
}

/// Whether the action reads one of the two settings that S3 clients request before they use a bucket. Only the owner
/// can read settings directly, so such a request is delegated even if a share allows it.
const fn reads_settings(action: Action) -> bool {
    matches!(action, Action::GetBucketVersioning | Action::GetBucketObjectLockConfiguration)
}

/// The entries and attributes that an S3 key resolves to.
struct AddressedObject {
    /// The existing entries from the owner's root towards the key. A share of any of them covers the key.
    path_ids: Vec<FileId>,
    /// The attributes of the addressed version. `None` if it does not exist or is a delete marker.
    attributes: Option<VersionAttributes>,
    /// The addressed version is a file's current one, which a reader may also ask for by its id.
    is_current: bool,
}

impl AddressedObject {
    fn find(
        store: &dyn ReadStore,
        bucket: &Entry,
        key: Option<&str>,
        id: Option<VersionId>,
    ) -> Result<Self, RuleError> {
        let mut path_ids = vec![bucket.parent, bucket.file_id];
        let (mut parent, mut last) = (bucket.file_id, None);
        for segment in stored_key(key.unwrap_or_default()).split_inclusive('/') {
            let Some(entry) = child(store, parent, segment)? else {
                return Ok(Self { path_ids, attributes: None, is_current: false });
            };
            parent = entry.file_id;
            path_ids.push(parent);
            last = Some(entry);
        }
        let mut is_current = false;
        let attributes = match last {
            None => None,
            Some(entry) if entry.is_directory() => {
                entry.is_folder_object().then(|| entry.folder.and_then(|folder| folder.attributes))
            }
            Some(entry) => {
                let version = find_version(store, &entry, id)?.map(|found| found.file);
                is_current =
                    version.as_ref().zip(entry.file()).is_some_and(|(it, file)| it.version == file.current.version);
                version.filter(|version| !version.marker).map(|version| version.attributes)
            }
        };
        Ok(Self { path_ids, attributes: attributes.map(|stored| *stored.unwrap_or_default()), is_current })
    }
}

/// The live or deleted entry for one segment of a key. A segment that ends in a slash names a directory.
fn child(store: &dyn ReadStore, parent: FileId, segment: &str) -> Result<Option<Entry>, Fault> {
    let (name, is_directory) = segment.strip_suffix('/').map_or((segment, false), |name| (name, true));
    let load = |id: Option<FileId>| id.map_or(Ok(None), |id| tables::entry(store, id));
    match load(tables::child(store, parent, name)?)? {
        Some(live) if live.is_directory() == is_directory => Ok(Some(live)),
        _ => load(tables::deleted_child(store, parent, name, is_directory)?),
    }
}

//! Which directory a bucket name leads to, who may change a bucket, and the limits of its settings.

use std::collections::BTreeSet;

use super::resolve::{ResolvedEntry, resolve, resolve_as};
use crate::attributes::Tags;
use crate::rows::{
    Bucket, BucketDocument, Cors, CorsRule, DefaultLock, Entry, NO_PARENT, ObjectLockSettings, Ownership,
    PublicAccessBlock, PublishedName, Versioning,
};
use crate::rule_error::{RuleError, require, split_rejection};
use crate::tables::{self, MAX_BUCKETS};
use crate::terms::FileRef;
use crate::{Fault, FileId, ReadStore, RejectionKind, ScopedStore, UserId, iam};

/// The most buckets of one user that have settings or a published name.
const MAX_BUCKETS_OF_USER: usize = 200;
/// The most names that are published or reserved. Reserved names outlive their buckets.
pub(crate) const MAX_BUCKET_NAMES: u64 = 100_000;
/// The maximum number of users who can attach one bucket, which makes its published name resolve to it in their
/// requests. Larger audiences use a group.
pub(crate) const MAX_ATTACHED: usize = 100;
/// Amazon's limits; those of tags are in characters.
const MAX_TAGS: usize = 50;
const MAX_TAG_NAME: usize = 128;
const MAX_TAG_VALUE: usize = 256;
const MAX_CORS_RULES: usize = 100;
const MAX_CORS_BYTES: usize = 64 * 1024;
const MAX_CORS_ID: usize = 255;

/// Whether a top-level directory of this name is a bucket: the name must fit into a URL without encoding.
pub fn is_bucket_name(name: &str) -> bool {
    let plain = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'.' | b'_' | b'-');
    !matches!(name, "" | "." | "..") && name.len() <= 255 && name.bytes().all(plain)
}

/// Whether the entry is a directory in a user's root. One in the trash is not.
pub(crate) fn is_top_level(store: &dyn ReadStore, entry: &Entry) -> Result<bool, Fault> {
    Ok(entry.is_directory() && tables::entry(store, entry.parent)?.is_some_and(|parent| parent.parent == NO_PARENT))
}

/// The bucket that has published a name, unless it has been deleted since.
pub(crate) fn published_bucket(store: &dyn ReadStore, name: &str) -> Result<Option<Entry>, Fault> {
    let Some(id) = tables::published(store, name)?.and_then(|row| row.bucket) else { return Ok(None) };
    let Some(entry) = tables::entry(store, id)? else { return Ok(None) };
    Ok((entry.name == name && is_top_level(store, &entry)?).then_some(entry))
}

/// The bucket that a name means to a user, or to an anonymous client. This grants no access to it.
///
/// The bucket that contains the access key's directory comes first, then the user's own directory, then the published
/// bucket.
pub(crate) fn resolve_bucket(store: &dyn ReadStore, user: Option<UserId>, name: &str) -> Result<Option<Entry>, Fault> {
    if !is_bucket_name(name) {
        return Ok(None);
    }
    let Some(user) = user else { return published_bucket(store, name) };
    if let Some(bound) = bound_bucket(store, user)?.filter(|bucket| bucket.name == name) {
        return Ok(Some(bound));
    }
    let Some(account) = tables::user(store, user)? else { return Ok(None) };
    if let Some(id) = tables::child(store, account.root, name)?
        && let Some(own) = tables::entry(store, id)?.filter(Entry::is_directory)
    {
        return Ok(Some(own));
    }
    let Some(bucket) = published_bucket(store, name)? else { return Ok(None) };
    Ok(is_trusted(store, user, &bucket)?.then_some(bucket))
}

/// The bucket that is, or contains, the item to which the access key is bound.
pub(crate) fn bound_bucket(store: &dyn ReadStore, user: UserId) -> Result<Option<Entry>, Fault> {
    let Some(id) = store.scope().and_then(|scope| scope.bound_to) else { return Ok(None) };
    let Ok(bound) = split_rejection(resolve_as(&ScopedStore::unscoped(store), user, id))? else { return Ok(None) };
    // `ancestors` ends with the root.
    match bound.ancestors[..] {
        [] => Ok(None),
        [_] => Ok(Some(bound.entry).filter(Entry::is_directory)),
        [.., bucket, _] => tables::entry(store, bucket),
    }
}

/// Whether another user's published name applies to this user. Without this rule, anybody could publish the name that
/// somebody's backup job is about to create, and receive the backups.
///
/// Anybody can share with any group, but only admins and group managers choose its members. So a share with a group
/// counts only while the bucket's owner is a member too.
fn is_trusted(store: &dyn ReadStore, user: UserId, bucket: &Entry) -> Result<bool, Fault> {
    if tables::user(store, bucket.owner)?.is_some_and(|owner| owner.admin)
        || tables::bucket(store, bucket.file_id)?.is_some_and(|row| row.attached.contains(&user))
    {
        return Ok(true);
    }
    let owners_groups = tables::groups_of(store, bucket.owner)?;
    for group in tables::groups_of(store, user)? {
        if owners_groups.contains(&group) && tables::grant(store, group.grantee(), bucket.file_id)?.is_some() {
            return Ok(true);
        }
    }
    Ok(false)
}

/// A bucket whose settings the user may read.
pub(crate) fn own_bucket(store: &dyn ReadStore, user: UserId, bucket: &FileRef) -> Result<ResolvedEntry, RuleError> {
    let resolved = resolve(store, user, bucket)?;
    require(resolved.is_own, RejectionKind::Forbidden, "only the owner can access a bucket's settings: ask the owner")?;
    // Links must not read settings. A request that the S3 API has authorised is exempt, because it was checked for the
    // specific setting. Schema 1 has no such authorisation and no settings, so nothing is checked there.
    if tables::schema(store)? >= Some(crate::Schema::SECOND) {
        super::links::check_not_link(store, store.scope().filter(|scope| scope.authorized_in.is_none()))?;
    }
    let is_bucket =
        resolved.entry.is_directory() && resolved.ancestors.len() == 1 && is_bucket_name(&resolved.entry.name);
    let detail = "this is not a bucket: choose a top-level directory whose name has only letters, digits, dots, dashes \
         and underscores";
    require(is_bucket, RejectionKind::InvalidPath, detail)?;
    Ok(resolved)
}

/// Refuses an access key without the right `manage`. A logged-in user has that right.
pub(crate) fn check_manage(store: &dyn ReadStore) -> Result<(), RuleError> {
    let detail = "this access key lacks the right `manage`: create one with `ringmaster key create --manage`";
    require(store.scope().is_none_or(|scope| scope.manage), RejectionKind::Forbidden, detail)
}

/// The block in force for a bucket: its own together with the cluster's.
pub(crate) fn public_access_block(store: &dyn ReadStore, bucket: Option<&Bucket>) -> Result<PublicAccessBlock, Fault> {
    let own = bucket.and_then(|bucket| bucket.public_access_block).unwrap_or_default();
    Ok(own.or(tables::cluster_public_access_block(store)?))
}

/// Whether a bucket may get its row, if it has none yet. `divisor` restricts the caller to a fraction of the limits.
pub(crate) fn check_bucket_row(
    store: &dyn ReadStore,
    id: FileId,
    owner: UserId,
    divisor: usize,
) -> Result<(), RuleError> {
    if tables::bucket(store, id)?.is_some() {
        return Ok(());
    }
    let rows = tables::buckets(store)?;
    let own = rows.iter().filter(|(_, row)| row.owner == owner).count();
    let detail = "you already have the maximum of 200 buckets with settings or a published name, including those in \
         the trash: delete one";
    require(own < MAX_BUCKETS_OF_USER / divisor, RejectionKind::QuotaExceeded, detail)?;
    let detail = "the cluster already has the maximum of 2,000 buckets with settings or a published name: delete one";
    require(rows.len() < MAX_BUCKETS / divisor, RejectionKind::QuotaExceeded, detail)
}

pub(crate) fn check_object_lock_settings(settings: &ObjectLockSettings) -> Result<(), RuleError> {
    let is_valid = settings.default.is_none_or(DefaultLock::is_valid);
    let detail = "the default period of an object lock needs either 1 to 36,500 days or 1 to 100 years";
    require(is_valid, RejectionKind::InvalidRequest, detail)
}

/// The invariants of a row, for `check` and for a restore.
pub(crate) fn check_stored_bucket(row: &Bucket, entry: Option<&Entry>) -> Result<(), RuleError> {
    let is_valid = entry.is_some_and(|entry| entry.is_directory() && entry.owner == row.owner)
        && !row.is_empty()
        && (row.object_lock.is_none() || row.versioning == Some(Versioning::Enabled))
        && (row.acl.is_none() || row.ownership != Some(Ownership::BucketOwnerEnforced))
        && (row.has_policy || !row.has_public_policy)
        && (row.published.is_some() || row.attached.is_empty())
        && row.attached.len() <= MAX_ATTACHED
        && row.attached.is_sorted_by(|one, next| one < next);
    let detail =
        "a bucket's settings contradict each other or belong to no directory of their owner: verify the backup";
    require(is_valid, RejectionKind::InvalidRequest, detail)?;
    row.object_lock.as_ref().map_or(Ok(()), check_object_lock_settings)?;
    row.acl.as_ref().map_or(Ok(()), iam::check_acl)
}

/// Whether a name is reserved, or leads to a bucket that has this name.
pub(crate) fn is_stored_name(store: &dyn ReadStore, name: &str, row: &PublishedName) -> Result<bool, Fault> {
    let Some(id) = row.bucket else { return Ok(row.was_public && is_bucket_name(name)) };
    let has_name = |bucket: Bucket| bucket.owner == row.owner && bucket.published.as_deref() == Some(name);
    Ok(is_bucket_name(name) && tables::bucket(store, id)?.is_some_and(has_name))
}

pub(crate) fn check_bucket_document(document: &BucketDocument) -> Result<(), RuleError> {
    match document {
        BucketDocument::Policy(policy) => iam::check_policy(policy),
        BucketDocument::Cors(cors) => check_cors(cors),
        BucketDocument::Lifecycle(lifecycle) => super::check_lifecycle(lifecycle),
        BucketDocument::Tags(tags) => check_tags(tags),
    }
}

fn check_tags(Tags(tags): &Tags) -> Result<(), RuleError> {
    let invalid = RejectionKind::InvalidRequest;
    require(tags.len() <= MAX_TAGS, invalid, "a bucket can have at most 50 tags: remove some")?;
    let mut names = BTreeSet::new();
    let are_valid = tags.iter().all(|tag| {
        (1..=MAX_TAG_NAME).contains(&tag.name.chars().count())
            && tag.value.chars().count() <= MAX_TAG_VALUE
            && !tag.name.chars().chain(tag.value.chars()).any(char::is_control)
            && names.insert(&tag.name)
    });
    let detail =
        "a tag needs a unique name of 1 to 128 characters and a value of at most 256, without control characters";
    require(are_valid, invalid, detail)
}

fn check_cors(cors: &Cors) -> Result<(), RuleError> {
    let invalid = RejectionKind::InvalidRequest;
    require((1..=MAX_CORS_RULES).contains(&cors.rules.len()), invalid, "a CORS configuration needs 1 to 100 rules")?;
    let mut bytes = 0;
    for rule in &cors.rules {
        check_cors_rule(rule)?;
        let texts = [&rule.origins, &rule.methods, &rule.allowed_headers, &rule.exposed_headers].into_iter().flatten();
        bytes += texts.chain(&rule.id).map(|text| text.len() + 1).sum::<usize>();
    }
    require(bytes <= MAX_CORS_BYTES, invalid, "a CORS configuration is limited to 64 KiB: remove some rules")
}

fn check_cors_rule(rule: &CorsRule) -> Result<(), RuleError> {
    let invalid = RejectionKind::InvalidRequest;
    let is_complete = !rule.origins.is_empty() && !rule.methods.is_empty();
    require(is_complete, invalid, "a CORS rule needs at least one origin and one method")?;
    let are_known = rule.methods.iter().all(|method| matches!(&**method, "GET" | "PUT" | "POST" | "DELETE" | "HEAD"));
    require(are_known, invalid, "a CORS rule can allow only the methods GET, PUT, POST, DELETE and HEAD")?;
    // These texts are sent in response headers.
    let fits = |text: &String| {
        !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_graphic()) && text.matches('*').count() <= 1
    };
    let detail = "an origin or a header in a CORS rule must be ASCII without spaces, and can have at most one `*`";
    let mut patterns = rule.origins.iter().chain(&rule.allowed_headers).chain(&rule.exposed_headers);
    require(patterns.all(fits), invalid, detail)?;
    let is_named = rule.id.as_ref().is_none_or(|id| id.len() <= MAX_CORS_ID && !id.chars().any(char::is_control));
    require(is_named, invalid, "the ID of a CORS rule is limited to 255 bytes, without control characters")
}

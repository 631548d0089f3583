//! Buckets: what a name resolves to, their settings, and the lists of buckets and of published names.

use std::collections::{BTreeMap, BTreeSet};

use super::budget::ReadBudget;
use super::{MAX_PAGE, QueryResult};
use crate::attributes::Tags;
use crate::iam::Action;
use crate::record::Record;
use crate::response::Stat;
use crate::rows::{
    Acl, AclGrant, AclGrantee, Bucket, BucketPolicy, Cors, Entry, Lifecycle, Ownership, PublicAccessBlock,
    PublishedName,
};
use crate::rule_error::{RuleError, split_rejection};
use crate::rules;
use crate::tables::{self, keys};
use crate::terms::FileRef;
use crate::{Fault, FileId, ReadStore, Table, UserId, WallTime};

/// A bucket with the settings in its own row, which exclude the policy, CORS rules, lifecycle rules and tags.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ResolvedBucket {
    pub file_id: FileId,
    pub name: String,
    pub owner_id: UserId,
    /// The owner's username.
    pub owner: String,
    pub created_at: WallTime,
    /// The default if the bucket has no settings.
    pub settings: Bucket,
    /// The bucket's own public access block together with the cluster's.
    pub block: PublicAccessBlock,
}

impl ResolvedBucket {
    /// Whether the bucket's policy or ACL currently gives everybody some access. The ACLs of objects are not
    /// considered.
    pub fn is_public(&self) -> bool {
        let Bucket { published, has_public_policy, acl, .. } = &self.settings;
        let by_policy = published.is_some() && *has_public_policy && !self.block.restrict_public_buckets;
        by_policy || (self.honours_public_acls() && acl.as_ref().is_some_and(Acl::is_public))
    }

    /// Whether an object has been given a public ACL, and such an ACL currently has an effect.
    pub fn may_have_public_objects(&self) -> bool {
        self.settings.has_public_objects && self.honours_public_acls()
    }

    /// Whether a policy or an ACL that does not count as public may admit others. A policy that is confined to a
    /// network admits anonymous clients from there, whatever the public access block says.
    pub fn may_admit_others(&self) -> bool {
        let Bucket { published, has_policy, has_public_policy, acl, .. } = &self.settings;
        let owner = AclGrantee::Account(self.owner_id);
        let names_other = |grant: &AclGrant| matches!(grant.grantee, AclGrantee::Account(_)) && grant.grantee != owner;
        let by_acl = acl.as_ref().is_some_and(|acl| acl.grants.iter().any(names_other));
        published.is_some() && ((*has_policy && !*has_public_policy) || by_acl)
    }

    fn honours_public_acls(&self) -> bool {
        self.settings.published.is_some()
            && !self.block.ignore_public_acls
            && self.settings.ownership != Some(Ownership::BucketOwnerEnforced)
    }
}

/// A bucket with all its settings.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BucketSettingsStat {
    pub bucket: ResolvedBucket,
    pub policy: Option<BucketPolicy>,
    pub cors: Option<Cors>,
    pub lifecycle: Option<Lifecycle>,
    pub tags: Option<Tags>,
}

/// Buckets in the order of their names. A page may be empty and still have a successor.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BucketPage {
    pub buckets: Vec<ResolvedBucket>,
    /// The `after` of the next page.
    pub next: Option<String>,
    /// The user whose buckets these are.
    pub user_id: UserId,
    pub username: String,
}

/// A cluster-wide bucket name. It is either published by a bucket, or stays reserved for the owner of a bucket that was
/// public under it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BucketNameStat {
    pub name: String,
    /// A username; empty if the account has been removed.
    pub owner: String,
    /// False if the bucket has been deleted or has given up the name.
    pub is_in_use: bool,
    pub was_public: bool,
}

fn username(store: &dyn ReadStore, user: UserId) -> Result<String, Fault> {
    Ok(tables::user(store, user)?.map(|user| user.username).unwrap_or_default())
}

fn describe(store: &dyn ReadStore, entry: Entry) -> Result<ResolvedBucket, Fault> {
    let Entry { file_id, name, owner: owner_id, created_at, .. } = entry;
    let settings = tables::bucket(store, file_id)?.unwrap_or_else(|| Bucket { owner: owner_id, ..Bucket::default() });
    let block = rules::public_access_block(store, Some(&settings))?;
    Ok(ResolvedBucket { file_id, name, owner_id, owner: username(store, owner_id)?, created_at, settings, block })
}

/// The bucket that a name means to a user, or to an anonymous client. The caller must authorise the request.
///
/// # Errors
/// When the storage fails.
pub fn resolve_bucket(
    store: &dyn ReadStore,
    user: Option<UserId>,
    name: &str,
) -> Result<Option<ResolvedBucket>, Fault> {
    rules::resolve_bucket(store, user, name)?.map(|entry| describe(store, entry)).transpose()
}

/// A file that has a public ACL, which may or may not have an effect.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PublicAclFile {
    file: FileId,
    owner: UserId,
    /// The name of the top-level directory that contains the file now.
    directory: String,
    /// The bucket in which the ACL was set.
    bucket: FileId,
}

impl PublicAclFile {
    /// `None` if the current version has no public ACL. This reads nothing.
    pub fn of(stat: &Stat) -> Option<Self> {
        let attributes = stat.content.as_ref()?.attributes.as_ref()?;
        let bucket = attributes.acl_bucket.filter(|_| attributes.acl.as_ref().is_some_and(Acl::is_public))?;
        let directory = stat.path.components().first()?.clone();
        Some(Self { file: stat.file_id, owner: stat.owner_id, directory, bucket })
    }
}

/// The files whose public ACL currently has an effect. A `Deny` in the bucket's policy is not considered.
///
/// # Errors
/// When the storage fails.
pub fn public_files(store: &dyn ReadStore, acls: &[PublicAclFile]) -> Result<BTreeSet<FileId>, Fault> {
    let mut files = BTreeSet::new();
    for run in acls.chunk_by(|one, next| one.directory == next.directory) {
        let found = resolve_bucket(store, None, &run[0].directory)?;
        let Some(bucket) = found.filter(ResolvedBucket::honours_public_acls) else { continue };
        let is_inside = |acl: &&PublicAclFile| acl.bucket == bucket.file_id && acl.owner == bucket.owner_id;
        files.extend(run.iter().filter(is_inside).map(|acl| acl.file));
    }
    Ok(files)
}

/// A bucket's CORS rules. Browsers ask for them without credentials, so no permission is checked.
///
/// # Errors
/// When the storage fails.
pub fn bucket_cors(store: &dyn ReadStore, bucket: FileId) -> Result<Option<Cors>, Fault> {
    tables::bucket_cors(store, bucket)
}

/// A bucket that the user can reach, or that contains the directory of the user's access key.
///
/// # Errors
/// When the storage fails.
pub fn bucket(store: &dyn ReadStore, user: UserId, bucket: &FileRef) -> QueryResult<ResolvedBucket> {
    split_rejection(rules::resolve_or_scope_ancestor(store, user, bucket).and_then(|(resolved, _)| {
        if !resolved.entry.is_directory() || resolved.ancestors.len() != 1 {
            return Err(rules::not_found());
        }
        Ok(describe(store, resolved.entry)?)
    }))
}

/// All settings of a bucket, for its owner.
///
/// # Errors
/// When the storage fails.
pub fn bucket_settings(store: &dyn ReadStore, user: UserId, bucket: &FileRef) -> QueryResult<BucketSettingsStat> {
    split_rejection(settings(store, user, bucket))
}

fn settings(store: &dyn ReadStore, user: UserId, bucket: &FileRef) -> Result<BucketSettingsStat, RuleError> {
    let resolved = rules::own_bucket(store, user, bucket)?;
    let actions = [
        Action::GetBucketAcl,
        Action::GetBucketCors,
        Action::GetBucketObjectLockConfiguration,
        Action::GetBucketOwnershipControls,
        Action::GetBucketPublicAccessBlock,
        Action::GetBucketTagging,
        Action::GetBucketVersioning,
        Action::GetLifecycleConfiguration,
    ];
    rules::denied_operations::check_actions(store, user, &resolved, &actions)?;
    let entry = resolved.entry;
    let id = entry.file_id;
    Ok(BucketSettingsStat {
        bucket: describe(store, entry)?,
        policy: tables::bucket_policy(store, id)?,
        cors: tables::bucket_cors(store, id)?,
        lifecycle: tables::bucket_lifecycle(store, id)?,
        tags: tables::bucket_tags(store, id)?,
    })
}

/// The user's own buckets, and those of others whose name leads to them for this user and that are shared with the user
/// or were added with `AttachBucket`. A bound access key sees only its own bucket. The names start with `prefix` and
/// sort after `after`.
///
/// # Errors
/// When the storage fails.
pub fn buckets(
    store: &dyn ReadStore,
    user: UserId,
    prefix: &str,
    after: Option<&str>,
    limit: usize,
) -> QueryResult<BucketPage> {
    split_rejection(bucket_page(
        &ReadBudget::new(store),
        user,
        prefix,
        after.unwrap_or_default(),
        limit.clamp(1, MAX_PAGE),
    ))
}

fn bucket_page(
    store: &ReadBudget<'_>,
    user: UserId,
    prefix: &str,
    after: &str,
    limit: usize,
) -> Result<BucketPage, RuleError> {
    let account = rules::caller(store, user)?;
    let is_wanted = |name: &str| name.starts_with(prefix) && name > after;
    let mut page = BucketPage { buckets: Vec::new(), next: None, user_id: user, username: account.username };
    if store.scope().and_then(|scope| scope.bound_to).is_some_and(|bound| bound != account.root) {
        let bound = rules::bound_bucket(store, user)?;
        if let Some(bucket) = bound.filter(|bucket| is_wanted(&bucket.name) && rules::is_bucket_name(&bucket.name)) {
            page.buckets.push(describe(store, bucket)?);
        }
        return Ok(page);
    }
    // The candidates are up to `limit + 1` entries of the root, and all published names, which are held in memory.
    let start = keys::name(account.root, prefix);
    let from = keys::after(&keys::name(account.root, after)).max(start.clone());
    let own = tables::children_between(store, &from, keys::end_of(&start).as_deref(), limit + 1)?;
    let mut candidates = BTreeMap::new();
    for (id, row) in tables::buckets(store)? {
        if let Some(name) = row.published.filter(|name| row.owner != user && is_wanted(name)) {
            candidates.insert(name, (id, row.attached.contains(&user)));
        }
    }
    let mut names: Vec<&str> = own.iter().map(|(name, _)| name).chain(candidates.keys()).map(String::as_str).collect();
    names.sort_unstable();
    names.dedup();
    // The page must end before the last entry that was read from the user's root, because unread entries may sort
    // between it and later published names.
    let horizon = own.get(limit).map(|(name, _)| name.as_str());
    let mut last = None;
    for name in names {
        if page.buckets.len() == limit || Some(name) == horizon || (last.is_some() && store.is_spent()) {
            page.next = last.map(str::to_owned);
            break;
        }
        last = Some(name);
        let Some(bucket) = rules::resolve_bucket(store, Some(user), name)? else { continue };
        let is_attached = candidates.get(name) == Some(&(bucket.file_id, true));
        if is_attached || split_rejection(rules::resolve_as(store, user, bucket.file_id))?.is_ok() {
            page.buckets.push(describe(store, bucket)?);
        }
    }
    Ok(page)
}

/// At most `limit` published and reserved names that sort after `after`. The caller must be an admin.
///
/// # Errors
/// When the storage fails.
pub fn bucket_names(store: &dyn ReadStore, after: Option<&str>, limit: usize) -> Result<Vec<BucketNameStat>, Fault> {
    let from = keys::after(after.unwrap_or_default().as_bytes());
    let rows = store.scan(Table::BucketNames, &from, None, limit.clamp(1, MAX_PAGE))?;
    rows.iter()
        .map(|(key, value)| {
            let (name, row) = (String::from_utf8_lossy(key).into_owned(), PublishedName::from_bytes(value)?);
            let is_in_use = rules::published_bucket(store, &name)?.is_some();
            Ok(BucketNameStat { name, owner: username(store, row.owner)?, is_in_use, was_public: row.was_public })
        })
        .collect()
}

/// The public access block that applies to every bucket.
///
/// # Errors
/// When the storage fails.
pub fn cluster_public_access_block(store: &dyn ReadStore) -> Result<PublicAccessBlock, Fault> {
    tables::cluster_public_access_block(store)
}

//! Maps operations outside S3 to the S3 actions that they amount to, where resolving an entry does not check these
//! already.
//!
//! Except where a function says otherwise, these checks begin with schema 3.

use std::collections::BTreeMap;

use super::denial::{PolicyDenials, exempts_owner, key_of, refuse_if};
use super::resolve::{ResolvedEntry, locate, resolve, tree_of};
use super::vacant_path::lookup_path;
use crate::attributes::NamedText;
use crate::client::RequestOrigin;
use crate::iam::Action;
use crate::rows::{FileVersion, Upload};
use crate::rule_error::{RuleError, reject, require, split_rejection};
use crate::terms::{FileRef, PathRef, UploadPurpose};
use crate::{Fault, FileId, FilePath, ReadStore, RejectionKind, UserId, tables};

fn denials_of(store: &dyn ReadStore, user: UserId, resolved: &ResolvedEntry) -> Result<Option<PolicyDenials>, Fault> {
    Ok(resolved.denials(store, user)?.filter(|denials| denials.has_third_schema))
}

/// A path in a bucket that has a policy. Nothing need exist there.
struct PolicyPath {
    owner: UserId,
    bucket: FileId,
    path: FilePath,
}

impl PolicyPath {
    /// Checks no access. `None` if no policy can bind the request there.
    fn find(store: &dyn ReadStore, user: UserId, file: &FileRef) -> Result<Option<Self>, Fault> {
        let (owner, bucket, path) = match file {
            FileRef::Path(at) if at.owner.is_none() && exempts_owner(store) => return Ok(None),
            FileRef::Path(at) => {
                let Ok(owner) = split_rejection(tree_of(store, user, at))? else { return Ok(None) };
                let Some(name) = at.path.components().first() else { return Ok(None) };
                (owner.user_id, tables::child(store, owner.root, name)?, at.path.clone())
            }
            FileRef::Id(id) => {
                let Ok((entry, path, ancestors)) = split_rejection(locate(store, *id))? else { return Ok(None) };
                (entry.owner, ancestors.iter().rev().nth(1).copied(), path)
            }
        };
        let Some(bucket) = bucket else { return Ok(None) };
        Ok(tables::bucket(store, bucket)?.is_some_and(|row| row.has_policy).then_some(Self { owner, bucket, path }))
    }

    /// The destination of an upload, if a client outside S3 asks. An upload link chooses its path only at the end.
    fn of_upload(store: &dyn ReadStore, user: UserId, upload: &Upload) -> Result<Option<Self>, Fault> {
        if !matches!(store.origin(), RequestOrigin::Client(_)) || store.scope().is_some_and(|scope| scope.upload_only) {
            return Ok(None);
        }
        match &upload.purpose {
            UploadPurpose::Write { at, .. } => Self::find(store, user, &FileRef::Path(at.clone())),
            UploadPurpose::Update { file, .. } => Self::find(store, user, file),
            _ => Ok(None),
        }
    }

    fn denials(&self, store: &dyn ReadStore, user: UserId) -> Result<Option<PolicyDenials>, Fault> {
        Ok(PolicyDenials::of(store, user, self.owner, self.bucket)?.filter(|denials| denials.has_third_schema))
    }
}

/// The `Deny` statements that bind the user at a path. Also returns `None` if the user cannot see the path, so that the
/// operation fails as not found and does not reveal the bucket.
fn denials_at(store: &dyn ReadStore, user: UserId, at: &PathRef) -> Result<Option<PolicyDenials>, Fault> {
    let Some(found) = PolicyPath::find(store, user, &FileRef::Path(at.clone()))? else { return Ok(None) };
    let Some(denials) = found.denials(store, user)? else { return Ok(None) };
    let is_hidden = split_rejection(lookup_path(store, user, at))?
        .is_err_and(|rejection| rejection.kind == RejectionKind::NotFound);
    Ok((!is_hidden).then_some(denials))
}

fn tags_of(version: &FileVersion) -> &[NamedText] {
    version.attributes.as_deref().map_or(&[], |attributes| &attributes.tags)
}

/// Refuses the request if the policy denies one of `actions` on the entry, which may be the bucket itself.
pub(crate) fn check_actions(
    store: &dyn ReadStore,
    user: UserId,
    resolved: &ResolvedEntry,
    actions: &[Action],
) -> Result<(), RuleError> {
    let Some(denials) = denials_of(store, user, resolved)? else { return Ok(()) };
    actions.iter().try_for_each(|&action| refuse_if(resolved.is_denied(&denials, action), action))
}

/// Refuses to create a directory whose folder object is denied.
pub(crate) fn check_new_directory(store: &dyn ReadStore, user: UserId, at: &PathRef) -> Result<(), RuleError> {
    let Some(denials) = denials_at(store, user, at)? else { return Ok(()) };
    refuse_if(denials.creating().denies(Action::PutObject, at.path.components(), true, &[]), Action::PutObject)
}

/// Refuses a mount's new file if it could not be written afterwards, which would leave it empty.
pub(crate) fn check_new_inode(store: &dyn ReadStore, user: UserId, at: &PathRef) -> Result<(), RuleError> {
    let Some(denials) = denials_at(store, user, at)? else { return Ok(()) };
    [Action::GetObject, Action::PutObject]
        .into_iter()
        .try_for_each(|action| refuse_if(denials.denies(action, at.path.components(), false, &[]), action))
}

pub(crate) fn check_version_listing(
    store: &dyn ReadStore,
    user: UserId,
    file: &ResolvedEntry,
) -> Result<(), RuleError> {
    let Some(denials) = denials_of(store, user, file)? else { return Ok(()) };
    let action = Action::ListBucketVersions;
    refuse_if(denials.denies_prefix(action, &key_of(file.path.components(), false)), action)
}

/// Refuses to read an old version if the policy denies it. Conditions are evaluated with that version's tags and id.
pub(crate) fn check_old_version(
    store: &dyn ReadStore,
    user: UserId,
    file: &ResolvedEntry,
    old: &FileVersion,
) -> Result<(), RuleError> {
    let (Some(denials), Some(row)) = (denials_of(store, user, file)?, file.entry.file()) else { return Ok(()) };
    let denials = denials.with("s3:VersionId", &row.id_of(file.entry.file_id, old.version).to_string());
    let check = |action| refuse_if(denials.denies(action, file.path.components(), false, tags_of(old)), action);
    check(Action::GetObjectVersion)?;
    check(Action::GetObject)
}

/// Refuses to read a draft (a private copy of a file's content) if the policy denies reading the file.
pub(crate) fn check_draft_read(store: &dyn ReadStore, user: UserId, file: FileId) -> Result<(), RuleError> {
    match split_rejection(resolve(store, user, &FileRef::Id(file)))? {
        Err(rejection) if rejection.kind == RejectionKind::Forbidden => Err(RuleError::Rejected(rejection)),
        // An open file stays readable after it is deleted.
        _ => Ok(()),
    }
}

/// Refuses a copy as `CopyObject` would be refused. `copy` has the tags and the ACL that arrive at `to`.
pub(crate) fn check_copy(
    store: &dyn ReadStore,
    user: UserId,
    source: &ResolvedEntry,
    copy: &FileVersion,
    to: &PathRef,
) -> Result<(), RuleError> {
    let tags = tags_of(copy);
    if !tags.is_empty() {
        check_actions(store, user, source, &[Action::GetObjectTagging])?;
    }
    let Some(denials) = denials_at(store, user, to)? else { return Ok(()) };
    let from = source.path.components();
    let from = format!("{}/{}", from.first().map_or("", String::as_str), key_of(from, false));
    let denials = denials.with("s3:x-amz-copy-source", &from).with_new_tags(tags);
    let replaced = split_rejection(resolve(store, user, &FileRef::Path(to.clone())))?.ok();
    let replaced = replaced.as_ref().and_then(|existing| existing.entry.file()).map(|file| tags_of(&file.current));
    let denials = if replaced.is_some() { denials } else { denials.creating() };
    let has_acl = copy.attributes.as_ref().is_some_and(|attributes| attributes.acl.is_some());
    let actions = [
        (Action::PutObject, true),
        (Action::PutNewObjectTagging, !tags.is_empty()),
        (Action::PutNewObjectAcl, has_acl),
    ];
    actions.into_iter().try_for_each(|(action, is_needed)| {
        refuse_if(
            is_needed && denials.denies(action, to.path.components(), false, replaced.unwrap_or_default()),
            action,
        )
    })
}

/// Refuses to delete or move an entry if the policy denies it. With `has_children`, the subtree is checked too.
pub(crate) fn check_removal(
    store: &dyn ReadStore,
    user: UserId,
    resolved: &ResolvedEntry,
    has_children: bool,
) -> Result<(), RuleError> {
    let is_bucket = resolved.ancestors.len() == 1;
    if resolved.may_remove() && !is_bucket && !has_children {
        return Ok(());
    }
    let Some(denials) = denials_of(store, user, resolved)? else { return Ok(()) };
    let detail = "the bucket's policy has a Deny, which would be removed with the bucket: this requires the owner, logged \
         in or with a key that has the manage right";
    require(!is_bucket, RejectionKind::Forbidden, detail)?;
    refuse_if(resolved.is_denied(&denials, Action::DeleteObject), Action::DeleteObject)?;
    if has_children { check_subtree(denials, &resolved.path, &[Action::DeleteObject]) } else { Ok(()) }
}

fn check_subtree(denials: PolicyDenials, directory: &FilePath, actions: &[Action]) -> Result<(), RuleError> {
    let denials = denials.for_any_key_in(directory.components());
    let denied = actions.iter().find(|action| denials.denies(**action, directory.components(), true, &[]));
    let Some(action) = denied else { return Ok(()) };
    let detail = format!(
        "the policy of this bucket may deny you s3:{} for files in this directory: move or delete them one by one",
        action.name()
    );
    Err(reject(RejectionKind::Forbidden, detail))
}

/// Refuses a move that would take anything out of the reach of a `Deny`, or put it where a write is denied.
pub(crate) fn check_move(
    store: &dyn ReadStore,
    user: UserId,
    source: &ResolvedEntry,
    to: &PathRef,
) -> Result<(), RuleError> {
    use Action::{DeleteObject, GetObject, GetObjectTagging, GetObjectVersion, ListBucket, ListBucketVersions};
    let Some(file) = source.entry.file() else {
        check_foreign_directory_move(store, user, source, to)?;
        if source.is_own && exempts_owner(store) {
            return Ok(());
        }
        let id = source.entry.file_id;
        if !tables::has_children(store, id)? && !tables::has_deleted_children(store, id)? {
            return check_new_directory(store, user, to);
        }
        if let Some(denials) = denials_of(store, user, source)? {
            let denials = denials.for_any_prefix_in(source.path.components());
            for action in [ListBucket, ListBucketVersions] {
                refuse_if(denials.denies_prefix(action, ""), action)?;
            }
        }
        if let Some(denials) = denials_of(store, user, source)? {
            check_subtree(denials, &source.path, &[GetObject, GetObjectVersion, GetObjectTagging, DeleteObject])?;
        }
        let writes = [Action::PutObject, Action::PutNewObjectTagging, Action::PutNewObjectAcl];
        return denials_at(store, user, to)?.map_or(Ok(()), |it| check_subtree(it.creating(), &to.path, &writes));
    };
    // Without versioning, the old versions move with the file.
    if file.kept > 0
        && let Some(denials) = denials_of(store, user, source)?.filter(|denials| !denials.is_versioned)
    {
        check_version_listing(store, user, source)?;
        let denials = denials.for_any_entry();
        let detail =
            "the policy of this bucket may deny you old versions of this file: copy the file and delete it instead";
        let is_denied = [GetObject, GetObjectVersion].into_iter().any(|action| source.is_denied(&denials, action));
        require(!is_denied, RejectionKind::Forbidden, detail)?;
    }
    check_copy(store, user, source, &file.current, to)
}

/// Only the owner may move a directory into, out of or within a bucket that has a policy, because the move changes the
/// keys of any number of objects at once. This check applies at every schema.
fn check_foreign_directory_move(
    store: &dyn ReadStore,
    user: UserId,
    source: &ResolvedEntry,
    to: &PathRef,
) -> Result<(), RuleError> {
    if source.is_own {
        return Ok(());
    }
    let root = tree_of(store, user, to)?.root;
    let destination = to.path.components().first().map(|name| tables::child(store, root, name)).transpose()?.flatten();
    for top in source.top_level().into_iter().chain(destination) {
        let detail = "only the owner can move a directory in a bucket that has a policy: move its files one by one";
        require(
            !tables::bucket(store, top)?.is_some_and(|bucket| bucket.has_policy),
            RejectionKind::Forbidden,
            detail,
        )?;
    }
    Ok(())
}

/// Refuses an action on an unfinished upload. Whether it may replace a file is decided when it is completed.
pub(crate) fn check_upload(
    store: &dyn ReadStore,
    user: UserId,
    upload: &Upload,
    action: Action,
) -> Result<(), RuleError> {
    let Some(found) = PolicyPath::of_upload(store, user, upload)? else { return Ok(()) };
    let Some(denials) = found.denials(store, user)? else { return Ok(()) };
    let replaced = tables::user(store, found.owner)?
        .map(|owner| PathRef { owner: Some(owner.username), path: found.path.clone() });
    let replaced =
        replaced.map(|at| split_rejection(resolve(store, user, &FileRef::Path(at)))).transpose()?.and_then(Result::ok);
    let tags = replaced.as_ref().and_then(|existing| existing.entry.file()).map(|file| tags_of(&file.current));
    refuse_if(denials.creating().denies(action, found.path.components(), false, tags.unwrap_or_default()), action)
}

/// Decides which uploads one page may list, with one evaluation per bucket.
#[derive(Default)]
pub(crate) struct UploadFilter {
    is_hidden: BTreeMap<FileId, bool>,
}

impl UploadFilter {
    pub(crate) fn hides(&mut self, store: &dyn ReadStore, user: UserId, upload: &Upload) -> Result<bool, Fault> {
        let Some(found) = PolicyPath::of_upload(store, user, upload)? else { return Ok(false) };
        if let Some(is_hidden) = self.is_hidden.get(&found.bucket) {
            return Ok(*is_hidden);
        }
        let denials = found.denials(store, user)?.map(PolicyDenials::for_any_entry);
        let is_hidden = denials.is_some_and(|denials| denials.denies_prefix(Action::ListBucketMultipartUploads, ""));
        self.is_hidden.insert(found.bucket, is_hidden);
        Ok(is_hidden)
    }
}

/// Refuses to restore an old version, which copies it onto its own key.
pub(crate) fn check_restore(
    store: &dyn ReadStore,
    user: UserId,
    file: &ResolvedEntry,
    old: &FileVersion,
) -> Result<(), RuleError> {
    if denials_of(store, user, file)?.is_none() {
        return Ok(());
    }
    check_old_version(store, user, file, old)?;
    let owner = tables::user(store, file.entry.owner)?.map(|owner| owner.username);
    check_copy(store, user, file, &old.copied(old.version, user), &PathRef { owner, path: file.path.clone() })
}

/// Refuses the dry run of lifecycle rules, which can name any object, version or upload of the bucket.
pub(crate) fn check_lifecycle_preview(
    store: &dyn ReadStore,
    user: UserId,
    bucket: &ResolvedEntry,
) -> Result<(), RuleError> {
    let Some(denials) = denials_of(store, user, bucket)?.map(PolicyDenials::for_any_entry) else { return Ok(()) };
    [
        Action::GetLifecycleConfiguration,
        Action::ListBucket,
        Action::ListBucketVersions,
        Action::ListBucketMultipartUploads,
    ]
    .into_iter()
    .try_for_each(|action| refuse_if(denials.denies_prefix(action, ""), action))
}

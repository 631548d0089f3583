//! Permissions, preconditions and limits, as read-only functions. Commands and queries share them, so the check before
//! an upload is the same as the check at its commit.

mod accounts;
mod attributes;
mod authorize;
mod buckets;
mod bulk_access;
mod denial;
pub(crate) mod denied_operations;
mod describe;
mod destination;
mod folders;
mod group_grants;
mod groups;
mod history;
mod identity_claims;
mod inode;
mod lifecycle;
pub(crate) mod limits;
mod links;
mod locks;
mod object_lock;
mod parts;
mod patches;
mod prepared_policy;
mod properties;
mod quota;
mod recipient;
pub(crate) mod resolve;
mod retention;
mod scope;
mod servers;
mod share;
mod upload_link;
mod uploads;
mod vacant_path;
mod write_off;

pub(crate) use accounts::{
    account_by_identity, account_by_name, admin, admit, admit_identified, check_not_in_handover, is_in_use,
    valid_invite,
};
pub(crate) use attributes::{check_attributes, check_folder, check_part_attributes, check_version_metadata};
pub(crate) use authorize::{confine, needs_delegation, permitted_scope};
pub use buckets::is_bucket_name;
pub(crate) use buckets::{
    MAX_ATTACHED, MAX_BUCKET_NAMES, bound_bucket, check_bucket_document, check_bucket_row, check_manage,
    check_object_lock_settings, check_stored_bucket, is_stored_name, is_top_level, own_bucket, public_access_block,
    published_bucket, resolve_bucket,
};
pub(crate) use bulk_access::{BulkAccess, depth_of};
pub(crate) use denial::PolicyDenials;
pub(crate) use describe::EntryDescriber;
pub(crate) use destination::resolve_destination;
pub(crate) use folders::has_settings;
pub(crate) use groups::{
    MAX_GROUP_GRANTS, MAX_GROUPS, MAX_GROUPS_OF_USER, MAX_MEMBERS, check_group_name, check_name_is_free, managed_group,
    manages, visible_group,
};
pub(crate) use history::{
    VersionedBucket, ancestors, check_directory_move, check_may_purge, check_may_reclassify, deleted_file, find_file,
    find_version, history, locate, requested_version,
};
pub(crate) use identity_claims::{GroupClaimChanges, admin_change_from_claims, group_changes_from_claims};
pub(crate) use lifecycle::{LifecycleEvaluator, check_lifecycle, key_part, lifecycle_bucket, move_times, written_at};
pub(crate) use limits::{
    MAX_GRANTS, MAX_KEYS, MAX_LOCKED_DIRECTORIES, MAX_LOCKS, MAX_PENDING_SHARES, MAX_SESSIONS, check_code_ttl,
    check_content, check_content_type, check_copies, check_extent, check_hash_state, check_identity, check_key,
    check_key_ttl, check_link_terms, check_origin, check_password_hash, check_policy, check_size, check_username,
};
pub(crate) use links::{check_not_link, key_reads_history};
pub(crate) use locks::{
    ConflictingLocks, LockTokens, active_locks, active_locks_with, check_held, check_lock, check_lock_ttl,
    check_may_lock, check_new_lock, check_precondition, check_token_count, has_strict_locks, held_lock, held_tokens,
    locks_below, may_be_locked, may_still_write, tree_locks,
};
pub(crate) use object_lock::{
    ClockReadings, changed_retain_until, check_destroy, check_destroy_folder, check_lock_enabled, check_requested_lock,
    initial_retain_until, lock_folder,
};
pub(crate) use parts::{
    check_accepts_part, check_listed_part, check_part_list, check_part_number, missing_part, part_list_conflict,
    require_multipart,
};
pub use patches::slices_digest;
pub(crate) use patches::{
    acting_key, check_edit, child_path, is_valid_node, may_keep_locks, own_draft, own_lease, still_shared, tree_owner,
};
pub(crate) use properties::{check_properties, check_property_name, check_property_sum};
pub(crate) use quota::{check_quota, remaining_quota};
pub(crate) use recipient::{ShareRecipient, needs_acceptance};
pub(crate) use resolve::check_not_denied;
pub(crate) use resolve::{
    ResolvedEntry, access_below, caller, find_unchecked, listable, logged_in_account, not_found, resolve, resolve_as,
    resolve_id, resolve_or_scope_ancestor, scope_root,
};
pub(crate) use retention::{
    EffectiveRetention, check_retention, check_retention_count, effective_retention, retention_target,
};
pub(crate) use scope::author;
pub(crate) use scope::{check_key_allows, check_session, scope_of, valid_key};
pub(crate) use servers::check_removable;
pub(crate) use share::{Grantee, resolve_share, user_by_name};
pub(crate) use upload_link::check_upload_link;
pub(crate) use uploads::{is_upload_in_scope, require_sequential_upload, require_upload};
pub(crate) use vacant_path::{
    PathLookup, VacantPath, check_absent, check_depth, check_destination, directory_exists, lookup_path, vacant_path,
    vacant_path_in,
};
pub(crate) use write_off::check_write_off;

use super::rows::FIRST_FILE_ID;
use super::rule_error::{RuleError, reject, require};
use super::tables::IdCounter;
use super::terms::{FileRef, Precondition};
use super::{Fault, ReadStore, RejectionKind, UserId};

/// Whether no account or entry has ever been created.
pub(crate) fn is_unused(store: &dyn ReadStore) -> Result<bool, Fault> {
    Ok(IdCounter::User.peek(store)? == 1 && IdCounter::File.peek(store)? == FIRST_FILE_ID)
}

/// Resolves a file and checks everything about an update except its new content.
pub(crate) fn allow_update(
    store: &dyn ReadStore,
    user: UserId,
    file: &FileRef,
    precondition: Option<&Precondition>,
    tokens: LockTokens<'_>,
) -> Result<ResolvedEntry, RuleError> {
    let resolved = resolve(store, user, file)?;
    if resolved.entry.is_directory() {
        return Err(reject(RejectionKind::InvalidRequest, "this is a directory: specify a file inside it"));
    }
    check_update(store, user, &resolved, precondition, tokens)?;
    Ok(resolved)
}

/// Checks the permission, locks and precondition for a new version of a file.
pub(crate) fn check_update(
    store: &dyn ReadStore,
    user: UserId,
    resolved: &ResolvedEntry,
    precondition: Option<&Precondition>,
    tokens: LockTokens<'_>,
) -> Result<(), RuleError> {
    if !resolved.may_write() {
        denied_operations::check_actions(store, user, resolved, &[crate::iam::Action::PutObject])?;
    }
    require(
        resolved.may_write(),
        RejectionKind::Forbidden,
        "you have read-only access to this file: ask its owner for write permission",
    )?;
    check_lock(store, user, resolved, tokens)?;
    check_held(store, user, tokens)?;
    check_precondition(&resolved.entry, precondition)
}

//! Permissions, preconditions and limits, as read-only functions. Commands and queries share them, so the check before an
//! upload is the same as the check at its commit.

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
mod hold;
mod identity_claims;
mod inode;
mod lifecycle;
pub(crate) mod limits;
mod links;
mod object_lock;
mod parts;
mod patches;
mod prepared_policy;
mod properties;
mod quota;
pub(crate) mod reach;
mod receiver;
mod retention;
mod scope;
mod servers;
mod share;
mod spot;
mod upload_link;
mod uploads;
mod write_off;

pub(crate) use accounts::{
    admin, admit, admit_identified, check_handed_over, identified, is_in_use, named, standing_invite,
};
pub(crate) use attributes::{check_attributes, check_described, check_folder, check_part_attributes};
pub(crate) use authorize::{confine, needs_delegation, permitted_scope};
pub use buckets::is_bucket_name;
pub(crate) use buckets::{
    MAX_ATTACHED, MAX_BUCKET_NAMES, bound_bucket, check_bucket_document, check_bucket_row, check_manage,
    check_object_lock_settings, check_stored_bucket, is_stored_name, is_top_level, own_bucket, public_access_block,
    published_bucket, resolve_bucket,
};
pub(crate) use bulk_access::{BulkAccess, depth_of};
pub(crate) use denial::Denials;
pub(crate) use describe::Describer;
pub(crate) use destination::place;
pub(crate) use folders::has_settings;
pub(crate) use groups::{
    MAX_GROUP_GRANTS, MAX_GROUPS, MAX_GROUPS_OF_USER, MAX_MEMBERS, check_group_name, check_name_is_free, group_of,
    managed_group, manages,
};
pub(crate) use history::{
    History, ancestors, check_directory_move, check_may_purge, check_may_reclassify, deleted_file, find_file,
    find_version, history, locate, requested_version,
};
pub(crate) use hold::{
    InTheWay, Tokens, check_held, check_lock, check_lock_ttl, check_may_lock, check_new_lock, check_precondition,
    check_shown, has_strict_locks, held_lock, held_tokens, locks_below, may_be_locked, may_still_write, standing_locks,
    standing_locks_with, tree_locks,
};
pub(crate) use identity_claims::{HeardGroups, admin_by_issuer, groups_by_issuer};
pub(crate) use lifecycle::{Enforcement, check_lifecycle, key_part, lifecycle_bucket, move_times, written_at};
pub(crate) use limits::{
    MAX_GRANTS, MAX_KEYS, MAX_LOCKED_DIRECTORIES, MAX_LOCKS, MAX_SESSIONS, MAX_WAITING, check_code_ttl, check_content,
    check_content_type, check_copies, check_extent, check_hash_state, check_identity, check_key, check_key_ttl,
    check_link_terms, check_origin, check_password_hash, check_policy, check_size, check_username,
};
pub(crate) use links::{check_not_link, key_reads_history};
pub(crate) use object_lock::{
    Clocks, changed_retain_until, check_destroy, check_destroy_folder, check_lock_enabled, check_requested_lock,
    initial_retain_until, lock_folder,
};
pub(crate) use parts::{check_list, check_listed, check_open_for, check_part_number, gone, known_parts, other_list};
pub use patches::slices_digest;
pub(crate) use patches::{
    acting_key, check_edit, child_path, is_valid_node, may_keep_locks, own_draft, own_lease, still_shared, tree_owner,
};
pub(crate) use properties::{check_properties, check_property_name, check_property_sum};
pub(crate) use quota::{check_room, room};
pub(crate) use reach::check_not_denied;
pub(crate) use reach::{
    Reached, access_below, account, caller, find, listable, not_found, reach, reach_id, reach_or_pass, top, trace,
};
pub(crate) use receiver::{Receiver, waits_for_answer};
pub(crate) use retention::{Retained, check_more_retention, check_retention, retained, retaining};
pub(crate) use scope::author;
pub(crate) use scope::{check_by_key, scope_of, standing_key, standing_session};
pub(crate) use servers::check_removable;
pub(crate) use share::{Grantee, shareable, user_called};
pub(crate) use spot::{Found, Spot, check_absent, check_depth, directory_there, look, place_at, spot, spot_in};
pub(crate) use upload_link::upload_link_room;
pub(crate) use uploads::{is_in_reach, known_stream, known_upload};
pub(crate) use write_off::check_write_off;

use super::rows::FIRST_FILE_ID;
use super::stop::{Stop, reject, require};
use super::tables::Counter;
use super::terms::{FileRef, Precondition};
use super::{Fault, ReadStore, RejectionKind, UserId};

/// Whether no account or entry has ever been created.
pub(crate) fn is_unused(store: &dyn ReadStore) -> Result<bool, Fault> {
    Ok(Counter::User.peek(store)? == 1 && Counter::File.peek(store)? == FIRST_FILE_ID)
}

/// Resolves a file and checks everything about an update except its new content.
pub(crate) fn allow_update(
    store: &dyn ReadStore,
    user: UserId,
    file: &FileRef,
    precondition: Option<&Precondition>,
    tokens: Tokens<'_>,
) -> Result<Reached, Stop> {
    let reached = reach(store, user, file)?;
    if reached.entry.is_directory() {
        return Err(reject(RejectionKind::InvalidRequest, "this is a directory: specify a file inside it"));
    }
    check_update(store, user, &reached, precondition, tokens)?;
    Ok(reached)
}

/// Checks the permission, locks and precondition for a new version of a file.
pub(crate) fn check_update(
    store: &dyn ReadStore,
    user: UserId,
    reached: &Reached,
    precondition: Option<&Precondition>,
    tokens: Tokens<'_>,
) -> Result<(), Stop> {
    if !reached.may_write() {
        denied_operations::check_actions(store, user, reached, &[crate::iam::Action::PutObject])?;
    }
    require(
        reached.may_write(),
        RejectionKind::Forbidden,
        "you have read-only access to this file: ask its owner for write permission",
    )?;
    check_lock(store, user, reached, tokens)?;
    check_held(store, user, tokens)?;
    check_precondition(&reached.entry, precondition)
}

//! Limits on the arguments of commands. They also apply to a restore.

use std::collections::BTreeSet;

use crate::rows::{LinkTerms, OidcIdentity};
use crate::rule_error::{RuleError, require};
use crate::tables::MAX_COPIES;
use crate::terms::{EXTENT_UNIT, MAX_COPIES_LISTED, NewContent, NewExtent, Policy, Receipt};
use crate::{CopyAt, Permission, RejectionKind};
use ringmaster_types::simulation::tuned;

/// The highest limits that an upload link can have. Both are exact in a JSON number.
const MAX_LINK_FILES: u32 = 1_000_000;
const MAX_LINK_BYTES: u64 = 1_000_000_000_000_000;
const MAX_NAME_BYTES: usize = 64;
/// An argon2id hash in PHC form has about a hundred bytes.
const MAX_PASSWORD_HASH_BYTES: usize = 512;
/// Maximum sessions per user. A new session evicts the one that has been idle longest.
pub(crate) const MAX_SESSIONS: usize = 64;
/// Locks that one user may hold at once.
pub(crate) const MAX_LOCKS: usize = 1000;
/// Maximum directory locks per user. All nodes hold these in memory.
pub(crate) const MAX_LOCKED_DIRECTORIES: usize = 100;
/// Maximum grants to one user, from all owners together.
pub(crate) const MAX_GRANTS: usize = 1000;
/// Maximum grants that await one user's acceptance.
pub(crate) const MAX_PENDING_SHARES: usize = 100;
/// Maximum access keys per user.
pub(crate) const MAX_KEYS: usize = 128;
const MAX_KEY_NAME_BYTES: usize = 64;
/// A sealed secret has 68 bytes.
const MAX_SEALED_BYTES: usize = 256;
/// The highest download limit of a link.
const MAX_DOWNLOADS: u32 = 1_000_000;
const MAX_ISSUER_BYTES: usize = 512;
const MAX_SUBJECT_BYTES: usize = 255;
const MAX_ADDRESS_BYTES: usize = 64;
const MAX_AGENT_BYTES: usize = 128;
const MAX_AUDIT_BYTES: u64 = 16 << 30;
const MAX_VERSIONS: u32 = 100_000;
const MAX_CONTENT_TYPE_BYTES: usize = 255;
/// 256 TiB. Far above what a node admits; it keeps the sums in the servers' rows far from overflow.
const MAX_FILE_BYTES: u64 = 1 << 48;
const MAX_EXTENT_BYTES: u64 = 1 << 30;
/// The longest duration in a policy: ten years. It keeps sums of times far from overflow.
const MAX_POLICY_MS: u64 = 10 * 365 * 24 * 60 * 60 * 1000;

/// A file up to this size has one extent, whatever the policy.
#[inline]
pub fn min_extent_bytes() -> u64 {
    tuned("smallest extent", 4 << 20, 4096..=4096)
}

/// Whether `name` is valid for a user or a group.
pub(super) fn is_valid_name(name: &str) -> bool {
    let plain = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit();
    let bytes = name.as_bytes();
    bytes.len() <= MAX_NAME_BYTES
        && bytes.first().is_some_and(|first| plain(*first))
        && bytes.iter().all(|byte| plain(*byte) || b"._-".contains(byte))
}

pub(crate) fn check_username(username: &str) -> Result<(), RuleError> {
    require(
        is_valid_name(username),
        RejectionKind::InvalidRequest,
        "a username must have 1 to 64 characters (a-z, 0-9, dot, dash, underscore) and start with a letter or a digit",
    )
}

pub(crate) fn check_password_hash(hash: &str) -> Result<(), RuleError> {
    require(
        (1..=MAX_PASSWORD_HASH_BYTES).contains(&hash.len()),
        RejectionKind::InvalidRequest,
        "the password hash is empty or too long: choose another password",
    )
}

/// Validates an issuer and a subject. OpenID Connect limits a subject to 255 characters.
pub(crate) fn check_identity(identity: &OidcIdentity) -> Result<(), RuleError> {
    let plain = |text: &str, max: usize| (1..=max).contains(&text.len()) && !text.chars().any(char::is_control);
    let valid = plain(&identity.issuer, MAX_ISSUER_BYTES) && plain(&identity.subject, MAX_SUBJECT_BYTES);
    let detail =
        "an identity needs an issuer of 1 to 512 bytes and a subject of 1 to 255 bytes, without control characters";
    require(valid, RejectionKind::InvalidRequest, detail)
}

/// Validates the lifetime of a one-time code.
pub(crate) fn check_code_ttl(ttl_ms: u64) -> Result<(), RuleError> {
    let bounded = (60_000..=30 * 24 * 60 * 60 * 1000).contains(&ttl_ms);
    require(bounded, RejectionKind::InvalidRequest, "a one-time code must be valid for 1 minute to 30 days")
}

/// Validates an access key's name and encrypted secret.
pub(crate) fn check_key(name: &str, sealed: &[u8]) -> Result<(), RuleError> {
    let has_valid_name = (1..=MAX_KEY_NAME_BYTES).contains(&name.len()) && !name.chars().any(char::is_control);
    let detail = "the name of an access key or link must have 1 to 64 bytes and no control characters";
    require(has_valid_name, RejectionKind::InvalidRequest, detail)?;
    let sealed = (1..=MAX_SEALED_BYTES).contains(&sealed.len());
    require(sealed, RejectionKind::InvalidRequest, "an access key's encrypted secret must have 1 to 256 bytes")
}

/// Validates the lifetime of an access key.
pub(crate) fn check_key_ttl(ttl_ms: Option<u64>) -> Result<(), RuleError> {
    let bounded = ttl_ms.is_none_or(|ttl_ms| (60_000..=MAX_POLICY_MS).contains(&ttl_ms));
    let detail = "an access key or link must expire in 1 minute to 10 years, or have no expiry";
    require(bounded, RejectionKind::InvalidRequest, detail)
}

/// Validates the terms of a link. A key with terms works only as a link, because the other APIs do not check them.
pub(crate) fn check_link_terms(
    terms: Option<&LinkTerms>,
    is_bound: bool,
    permission: Permission,
) -> Result<(), RuleError> {
    let Some(terms) = terms else { return Ok(()) };
    let invalid = RejectionKind::InvalidRequest;
    if let Some(uploads) = &terms.uploads {
        let is_upload_link = is_bound && permission == Permission::Write && terms.downloads.is_none();
        require(
            is_upload_link,
            invalid,
            "an upload link needs a directory and write permission, and has no downloads",
        )?;
        let in_range = (1..=MAX_LINK_FILES).contains(&uploads.max_files) && uploads.files <= uploads.max_files;
        require(in_range, invalid, "the file limit of an upload link must be 1 to 1,000,000")?;
        let in_range = (1..=MAX_LINK_BYTES).contains(&uploads.max_bytes) && uploads.bytes <= uploads.max_bytes;
        require(in_range, invalid, "the size limit of an upload link must be 1 byte to 1 PB")?;
    } else {
        let detail = "a password and a download limit apply only to links: restrict the key to a file or directory, with \
                      read permission";
        require(is_bound && permission == Permission::Read, invalid, detail)?;
    }
    terms.password_hash.as_deref().map_or(Ok(()), check_password_hash)?;
    let in_range = terms.downloads.is_none_or(|max| (1..=MAX_DOWNLOADS).contains(&max));
    require(in_range, invalid, "the download limit of a link must be 1 to 1,000,000, or absent")
}

/// Validates a session's client address and user agent.
pub(crate) fn check_origin(from: &str, agent: &str) -> Result<(), RuleError> {
    let plain = |text: &str, max: usize| text.len() <= max && !text.chars().any(char::is_control);
    let detail = "the session's address or user agent is too long or contains control characters";
    require(plain(from, MAX_ADDRESS_BYTES) && plain(agent, MAX_AGENT_BYTES), RejectionKind::InvalidRequest, detail)
}

pub(crate) fn check_policy(policy: &Policy) -> Result<(), RuleError> {
    let invalid = RejectionKind::InvalidRequest;
    require((1..=u32::from(MAX_COPIES)).contains(&policy.copies), invalid, "copies must be 1 to 5")?;
    let in_range = policy.min_copies.is_none_or(|copies| (1..=u32::from(MAX_COPIES)).contains(&copies));
    require(in_range, invalid, "min_copies must be 1 to 5")?;
    let garbage = [policy.garbage_linger_ms, policy.garbage_grace_ms, policy.quarantine_ms()];
    let bounded = garbage.iter().all(|ms| *ms <= MAX_POLICY_MS);
    require(bounded, invalid, "garbage linger, grace and quarantine periods must be at most 10 years")?;
    // A policy that predates extents has an extent size of 0.
    let sized = policy.extent_bytes == 0 || (min_extent_bytes()..=MAX_EXTENT_BYTES).contains(&policy.extent_bytes);
    let is_aligned = policy.extent_bytes.is_multiple_of(EXTENT_UNIT);
    require(sized && is_aligned, invalid, "extent_bytes must be 4 MiB to 1 GiB and a multiple of 64, or 0 for 64 MiB")?;
    let part = policy.part_min_bytes <= MAX_EXTENT_BYTES;
    require(part, invalid, "part_min_bytes must be 1 byte to 1 GiB, or 0 for 5 MiB")?;
    let audited = policy.kept_audit_ms() <= MAX_POLICY_MS && policy.kept_audit_bytes() <= MAX_AUDIT_BYTES;
    require(audited, invalid, "audit_ms must be at most 10 years, and audit_bytes at most 16 GiB")?;
    check_retention_limits(policy.versions_keep, policy.versions_ms, policy.trash_ms)?;
    let lifetimes = [policy.operation_ttl_ms, policy.session_ttl_ms, policy.receipt_ttl_ms];
    let bounded = lifetimes.iter().all(|ms| (1000..=MAX_POLICY_MS).contains(ms));
    require(policy.rebalance_percent <= 1000, invalid, "rebalance_percent must be 0 (never) to 1000")?;
    require(
        bounded,
        invalid,
        "the lifetimes of idempotency records, sessions and receipts must be 1 second to 10 years",
    )
}

/// Validates the number of retained versions and the retention periods.
pub(super) fn check_retention_limits(versions: u32, versions_ms: u64, trash_ms: u64) -> Result<(), RuleError> {
    let invalid = RejectionKind::InvalidRequest;
    require(versions <= MAX_VERSIONS, invalid, "versions_keep is out of range: use 0 (no old versions) to 100000")?;
    let bounded = [versions_ms, trash_ms].iter().all(|ms| *ms <= MAX_POLICY_MS);
    require(bounded, invalid, "versions_ms or trash_ms is out of range: use 0 (no retention) to 10 years")
}

/// Validates a new content without reading the state. Unlike a stale receipt (a file server's proof that it stored a
/// copy), these errors cannot be fixed by a retry.
pub(crate) fn check_content(new: &NewContent) -> Result<(), RuleError> {
    check_content_type(&new.content_type)?;
    super::check_attributes(new.attributes.as_deref())?;
    check_size(new.size)?;
    check_receipts(&new.receipts)
}

pub(crate) fn check_size(size: u64) -> Result<(), RuleError> {
    require(size <= MAX_FILE_BYTES, RejectionKind::InvalidRequest, "the file is too large: the maximum size is 256 TiB")
}

/// A SHA-256 state consists of eight words, a count and a partial block.
pub(crate) fn check_hash_state(state: &[u8]) -> Result<(), RuleError> {
    require((1..=256).contains(&state.len()), RejectionKind::InvalidRequest, "the hash state must have 1 to 256 bytes")
}

/// Validates an extent that an upload adds. An empty extent represents an empty file.
pub(crate) fn check_extent(new: &NewExtent) -> Result<(), RuleError> {
    let invalid = RejectionKind::InvalidRequest;
    require(new.size <= MAX_EXTENT_BYTES, invalid, "an extent must be at most 1 GiB")?;
    check_receipts(&new.receipts)
}

fn check_receipts(receipts: &[Receipt]) -> Result<(), RuleError> {
    let servers: BTreeSet<_> = receipts.iter().map(|receipt| receipt.server_id).collect();
    let in_range = (1..=usize::from(MAX_COPIES)).contains(&receipts.len());
    require(
        in_range && servers.len() == receipts.len(),
        RejectionKind::InvalidRequest,
        "a commit must list 1 to 5 copies, each on a different file server",
    )
}

pub(crate) fn check_content_type(content_type: &str) -> Result<(), RuleError> {
    let plain = content_type.len() <= MAX_CONTENT_TYPE_BYTES && !content_type.chars().any(char::is_control);
    require(
        plain,
        RejectionKind::InvalidRequest,
        "the content type is too long or has control characters: use at most 255 bytes",
    )
}

pub(crate) fn check_copies(copies: &[CopyAt]) -> Result<(), RuleError> {
    let bounded = (1..=MAX_COPIES_LISTED).contains(&copies.len());
    require(bounded, RejectionKind::InvalidRequest, "a command must list 1 to 250 copies")
}

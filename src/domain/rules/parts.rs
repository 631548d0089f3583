//! Validates the parts of a multipart upload and the list that completes it.

use crate::rows::{MultipartState, Part, PartDigest, Upload};
use crate::rule_error::{RuleError, inconsistent, reject, require};
use crate::terms::{MAX_PARTS, Policy};
use crate::{ContentId, ReadStore, RejectionKind, UserId};

/// The user's multipart upload, unless it has been completed or aborted.
pub(crate) fn require_multipart(
    store: &dyn ReadStore,
    user: UserId,
    id: ContentId,
) -> Result<(Upload, MultipartState), RuleError> {
    let upload = super::require_upload(store, user, id)?;
    match upload.parts {
        Some(parts) => Ok((upload, parts)),
        None => {
            let detail = "this is not a multipart upload: resume it as a single upload, or start a multipart upload";
            Err(reject(RejectionKind::InvalidRequest, detail))
        }
    }
}

/// Checks that the upload accepts a part with this number.
pub(crate) fn check_accepts_part(parts: &MultipartState, number: u32) -> Result<(), RuleError> {
    check_part_number(number)?;
    let detail = "this upload is being completed and accepts no more parts: start a new upload";
    require(parts.completing.is_none(), RejectionKind::ChangeUnderWay, detail)
}

/// The rejection for an upload that is already being completed with a different list.
pub(crate) fn part_list_conflict() -> RuleError {
    let detail =
        "this upload is being completed with a different list of parts: repeat that list, or start a new upload";
    reject(RejectionKind::ChangeUnderWay, detail)
}

pub(crate) fn check_part_number(number: u32) -> Result<(), RuleError> {
    let valid = (1..=MAX_PARTS).contains(&number);
    require(valid, RejectionKind::InvalidRequest, "a part number must be 1 to 10000")
}

/// Validates the length, numbers and order of a list of parts, without reading the parts.
pub(crate) fn check_part_list(list: &[(u32, PartDigest)]) -> Result<(), RuleError> {
    let invalid = RejectionKind::InvalidRequest;
    require(!list.is_empty(), invalid, "the list of parts is empty: list the parts that make up the file")?;
    require(list.len() <= MAX_PARTS as usize, invalid, "the list has more than 10000 parts: use larger parts")?;
    list.iter().try_for_each(|(number, _)| check_part_number(*number))?;
    let sorted = list.is_sorted_by(|a, b| a.0 < b.0);
    require(
        sorted,
        invalid,
        "the list of parts is out of order or has a duplicate: list each part once, in ascending order",
    )
}

/// Checks that a listed part exists, has the listed digest, and is large enough for its position.
pub(crate) fn check_listed_part(
    policy: &Policy,
    (number, digest): (u32, PartDigest),
    part: Option<&Part>,
    (last, alone): (bool, bool),
) -> Result<(), RuleError> {
    let refuse = |detail: String| Err(reject(RejectionKind::InvalidRequest, detail));
    let Some(part) = part else {
        return refuse(format!("there is no part {number}: upload it, or remove it from the list"));
    };
    if !part.has_digest(digest) {
        let known = part.sha256;
        return refuse(format!(
            "part {number} has the SHA-256 {known}, which differs from the list: upload it again, or correct the list"
        ));
    }
    if part.size == 0 && !alone {
        return refuse(format!("part {number} is empty: remove it from the list"));
    }
    let least = policy.part_min_bytes;
    if !last && part.size < least {
        let size = part.size;
        return refuse(format!(
            "part {number} has {size} bytes, but every part except the last needs at least {least}: upload a larger \
             part"
        ));
    }
    Ok(())
}

/// The error for a listed part that is missing although the upload has not changed since validation.
pub(crate) fn missing_part(number: u32) -> RuleError {
    inconsistent(format!("part {number} of an upload that is being completed is missing"))
}

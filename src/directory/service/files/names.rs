//! Parses and validates the paths and usernames in requests.

use crate::error::{ApiError, ApiResult};
use ringmaster_domain::FilePath;
use ringmaster_domain::terms::PathRef;
use ringmaster_protocol::problem::Code;

/// The longest username, in bytes.
const MAX_NAME_BYTES: usize = 64;

/// A path in the tree of `owner`, or of the caller where no owner is named.
///
/// # Errors
/// When the path is invalid, or the owner's name is too long.
pub fn path_ref(path: &str, owner: Option<&str>) -> ApiResult<PathRef> {
    owner.map_or(Ok(()), check_name_length)?;
    Ok(PathRef { owner: owner.map(str::to_owned), path: FilePath::parse(path)? })
}

/// Rejects an oversized username before it can enter the Raft log.
///
/// # Errors
/// `NotFound`, because no user can have such a name.
pub fn check_name_length(username: &str) -> ApiResult<()> {
    if username.len() > MAX_NAME_BYTES {
        return Err(ApiError::new(Code::NotFound, "there is no user of that name: check its spelling"));
    }
    Ok(())
}

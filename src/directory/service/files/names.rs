//! How a request names what it is about.

use crate::error::{ApiError, ApiResult};
use ringmaster_domain::FilePath;
use ringmaster_domain::terms::PathRef;
use ringmaster_protocol::problem::Code;

/// The longest username, in bytes.
const LONGEST_NAME: usize = 64;

/// A path in the tree of `owner`, or of the caller where no owner is named.
///
/// # Errors
/// When no tree can have it.
pub fn path_ref(path: &str, owner: Option<&str>) -> ApiResult<PathRef> {
    owner.map_or(Ok(()), known_length)?;
    Ok(PathRef { owner: owner.map(str::to_owned), path: FilePath::parse(path)? })
}

/// A name longer than any username is nobody's. It is not carried any further, least of all into the log.
///
/// # Errors
/// When it is one.
pub fn known_length(username: &str) -> ApiResult<()> {
    if username.len() > LONGEST_NAME {
        return Err(ApiError::new(Code::NotFound, "there is no user of that name: check its spelling"));
    }
    Ok(())
}

//! Preserves the POSIX ACL of a replaced file. Linux stores it in an extended attribute; other systems do not.

use std::fs::File;
use std::io;
use std::path::Path;

use rustix::fs::{XattrFlags, fremovexattr, fsetxattr, getxattr};
use rustix::io::Errno;

use super::ReplacementPermissions;

const ACCESS_LIST: &str = "system.posix_acl_access";
/// Linux's size limit for the value of an extended attribute (`XATTR_SIZE_MAX`).
const MAX_ATTRIBUTE: usize = 64 * 1024;

/// Copies the ACL of `old` to `file`. If `old` has none, removes the one that `file` inherited from its directory,
/// which would change the meaning of its mode.
pub(super) fn preserve(file: &File, old: &Path, access: ReplacementPermissions) -> io::Result<()> {
    let mut list = vec![0; MAX_ATTRIBUTE];
    let length = match access {
        ReplacementPermissions::Private => None,
        ReplacementPermissions::Inherited | ReplacementPermissions::Mode(_) => {
            match getxattr(old, ACCESS_LIST, &mut list[..]) {
                Ok(length) => Some(length),
                Err(Errno::NODATA | Errno::NOTSUP) => None,
                Err(error) => return Err(error.into()),
            }
        }
    };
    match length {
        Some(length) => Ok(fsetxattr(file, ACCESS_LIST, &list[..length], XattrFlags::empty())?),
        None => match fremovexattr(file, ACCESS_LIST) {
            Ok(()) | Err(Errno::NODATA | Errno::NOTSUP) => Ok(()),
            Err(error) => Err(error.into()),
        },
    }
}

//! The folders that lead to shares: `/shared/`, `/shared/NAME/`, and the parents of a shared entry.
//!
//! The recipient of a share has no access to these directories. Their listings are derived from the paths of the
//! recipient's shares, and show nothing else.

use std::collections::BTreeMap;

use super::conditions::try_stat;
use super::url::DavPath;
use ringmaster_directory::error::ApiResult;
use ringmaster_directory::service::caller::Caller;
use ringmaster_domain::response::Stat;
use ringmaster_protocol::problem::Code;

/// An entry of a folder that leads to shares.
pub(super) enum SharedFolderChild {
    Share(Box<Stat>),
    /// A folder with a share somewhere below it.
    Path(DavPath),
}

/// The entries of a folder that leads to shares, sorted by name. `None` if no share is below `target`.
pub(super) async fn children(caller: &Caller, target: &DavPath) -> ApiResult<Option<Vec<SharedFolderChild>>> {
    let Some(owner) = target.owner() else { return Ok(None) };
    // If the caller can see the parent, the target is inside a share. It then really does not exist, so the list of
    // shares need not be read.
    if let Some(parent) = target.parent()?
        && try_stat(caller, &parent).await?.is_some()
    {
        return Ok(None);
    }
    let mut children = BTreeMap::new();
    for share in caller.reachable_shares().await? {
        if owner.is_empty() {
            children.insert(share.owner.clone(), SharedFolderChild::Path(DavPath::root_of(&share.owner)));
            continue;
        }
        let below = share.path.components().strip_prefix(target.path().components()).filter(|_| share.owner == owner);
        match below.unwrap_or_default() {
            [] => {}
            [name] => {
                children.insert(name.clone(), SharedFolderChild::Share(Box::new(share.clone())));
            }
            [name, ..] => {
                children.entry(name.clone()).or_insert(SharedFolderChild::Path(target.child(name)?));
            }
        }
    }
    Ok((owner.is_empty() || !children.is_empty()).then(|| children.into_values().collect()))
}

pub(super) async fn leads_to_share(caller: &Caller, target: &DavPath) -> ApiResult<bool> {
    match children(caller, target).await {
        // A bucket policy denies listing the parent, which is therefore inside a share.
        Err(error) if error.code == Code::Forbidden => Ok(false),
        found => Ok(found?.is_some()),
    }
}

//! Live properties (RFC 4918, section 15; RFC 4331), which the server derives from an entry's metadata.

use super::xml::{DAV, DavPropertyName};
use crate::headers::condition::ETag;
use crate::headers::dates::http_date;
use crate::markup::escaped;
use crate::media_type;
use ringmaster_directory::error::ApiResult;
use ringmaster_directory::service::caller::Caller;
use ringmaster_domain::WallTime;
use ringmaster_domain::response::Stat;

/// The live properties that `allprop` returns. Quota properties cost an extra query, so clients must request them by
/// name.
const DEFAULT_PROPERTIES: [&str; 8] = [
    "creationdate",
    "getcontentlength",
    "getcontenttype",
    "getetag",
    "getlastmodified",
    "lockdiscovery",
    "resourcetype",
    "supportedlock",
];
const QUOTA_AVAILABLE: &str = "quota-available-bytes";
const QUOTA_USED: &str = "quota-used-bytes";
/// The value of `supportedlock`.
const SUPPORTED_LOCKS: &str = "<D:lockentry><D:lockscope><D:exclusive/></D:lockscope><D:locktype><D:write/></D:locktype></D:lockentry>\
                         <D:lockentry><D:lockscope><D:shared/></D:lockscope><D:locktype><D:write/></D:locktype></D:lockentry>";

pub(super) fn default_names() -> impl Iterator<Item = DavPropertyName> {
    DEFAULT_PROPERTIES.iter().map(|local| DavPropertyName { namespace: DAV.to_owned(), local: (*local).to_owned() })
}

/// Whether the server maintains the property, so that clients cannot set it.
pub(super) fn is_live(name: &DavPropertyName) -> bool {
    name.namespace == DAV && (DEFAULT_PROPERTIES.contains(&name.local.as_str()) || is_quota(name))
}

/// Whether the property is `lockdiscovery`.
pub(super) fn is_lock(name: &DavPropertyName) -> bool {
    name.namespace == DAV && name.local == "lockdiscovery"
}

pub(super) fn is_quota(name: &DavPropertyName) -> bool {
    name.namespace == DAV && (name.local == QUOTA_AVAILABLE || name.local == QUOTA_USED)
}

/// The values of the quota properties, in bytes.
pub(super) struct QuotaProperties {
    used: u64,
    available: Option<u64>,
}

impl QuotaProperties {
    /// Reads the caller's usage. For a user without a quota, the cluster's free space is reported as available.
    pub(super) async fn of(caller: &Caller) -> ApiResult<Self> {
        let usage = caller.usage().await?;
        let available = match usage.max_bytes {
            0 => caller.cluster_free_bytes().await?,
            quota => Some(quota.saturating_sub(usage.bytes)),
        };
        Ok(Self { used: usage.bytes, available })
    }
}

/// A property's value for a folder that the caller sees only because a shared entry is below it. Such a folder has only
/// `resourcetype`.
pub(super) fn value_of_path_to_share(name: &str) -> Option<String> {
    (name == "resourcetype").then(|| "<D:collection/>".to_owned())
}

/// Returns a live property's value as XML, or `None` if the entry lacks it. [`locks`](super::locks) builds
/// `lockdiscovery`.
pub(super) fn value(name: &str, stat: &Stat, space: Option<&QuotaProperties>) -> Option<String> {
    let content = stat.content.as_ref();
    match name {
        "creationdate" => Some(ringmaster_protocol::api::format_time(stat.created_at)),
        "getcontentlength" => Some(content?.size.to_string()),
        "getcontenttype" => Some(escaped(media_type::of(stat)?).into_owned()),
        "getetag" => {
            let etag = ETag { file_id: stat.file_id, version: content?.version };
            Some(escaped(&etag.to_string()).into_owned())
        }
        "getlastmodified" => Some(http_date(modified_at(stat))),
        "resourcetype" => Some(if content.is_some() { String::new() } else { "<D:collection/>".to_owned() }),
        "supportedlock" => Some(SUPPORTED_LOCKS.to_owned()),
        QUOTA_AVAILABLE => Some(space.filter(|_| content.is_none())?.available?.to_string()),
        QUOTA_USED => Some(space.filter(|_| content.is_none())?.used.to_string()),
        _ => None,
    }
}

/// The date in `getlastmodified`, in `Last-Modified` and for conditions: the modification time that the client sent
/// with the file, or else the time of the upload.
pub(super) fn modified_at(stat: &Stat) -> WallTime {
    let mtime = stat.content.as_ref().and_then(|content| content.attributes.as_ref()?.mtime);
    mtime.unwrap_or(stat.modified_at)
}

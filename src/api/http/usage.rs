//! `/usage`: the caller's storage usage and quota.

use axum::Json as Body;

use crate::error::HttpResult;
use ringmaster_directory::service::caller::Caller;
use ringmaster_domain::query::UsageStat;
use ringmaster_protocol::versions::Usage;

pub(crate) async fn usage(caller: Caller) -> HttpResult<Body<Usage>> {
    Ok(Body(shown(&caller.usage().await?)))
}

pub(super) fn shown(usage: &UsageStat) -> Usage {
    Usage { bytes: usage.bytes, files: usage.files, max_bytes: usage.max_bytes, max_files: usage.max_files }
}

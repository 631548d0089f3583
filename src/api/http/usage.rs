//! `/usage`: the caller's storage usage and quota.

use axum::Json as Body;

use crate::error::HttpResult;
use ringmaster_directory::service::caller::Caller;
use ringmaster_domain::query::UsageStat;
use ringmaster_protocol::versions::UsageInfo;

pub(crate) async fn usage(caller: Caller) -> HttpResult<Body<UsageInfo>> {
    Ok(Body(usage_json(&caller.usage().await?)))
}

pub(super) fn usage_json(usage: &UsageStat) -> UsageInfo {
    UsageInfo { bytes: usage.bytes, files: usage.files, max_bytes: usage.max_bytes, max_files: usage.max_files }
}

//! Per-directory retention of old versions and trash.

use axum::Json as Body;
use axum::http::StatusCode;

use super::request::{Json, KeyedCaller, Query, file_ref};
use crate::error::HttpResult;
use ringmaster_directory::service::caller::Caller;
use ringmaster_directory::service::files;
use ringmaster_domain::query::RetentionStat;
use ringmaster_protocol::api::FileSelector;
use ringmaster_protocol::retention::{
    EffectiveRetentionInfo, OwnRetention, RetentionInfo, RetentionList, SetRetentionRequest,
};

pub(crate) async fn show(caller: Caller, Query(name): Query<FileSelector>) -> HttpResult<Body<RetentionInfo>> {
    Ok(Body(to_json(caller.retention(file_ref(&name)?).await?)))
}

pub(crate) async fn all(caller: Caller) -> HttpResult<Body<RetentionList>> {
    Ok(Body(RetentionList { directories: caller.retentions().await?.into_iter().map(to_json).collect() }))
}

pub(crate) async fn set(
    KeyedCaller(caller): KeyedCaller,
    Json(body): Json<SetRetentionRequest>,
) -> HttpResult<StatusCode> {
    let SetRetentionRequest { file_id, path, owner, versions_keep, versions_ms, trash_ms } = body;
    let directory = file_ref(&FileSelector { file_id, path, owner })?;
    caller.set_retention(directory, files::RetentionOverrides { versions_keep, versions_ms, trash_ms }).await?;
    Ok(StatusCode::NO_CONTENT)
}

fn to_json(stat: RetentionStat) -> RetentionInfo {
    let own = stat.own;
    RetentionInfo {
        file_id: stat.file_id.0,
        path: stat.path.to_string(),
        own: OwnRetention { versions_keep: own.versions_keep, versions_ms: own.versions_ms, trash_ms: own.trash_ms },
        effective: EffectiveRetentionInfo {
            versions_keep: stat.versions_keep,
            versions_ms: stat.versions_ms,
            trash_ms: stat.trash_ms,
        },
    }
}

//! Per-directory retention of old versions and trash.

use axum::Json as Body;
use axum::http::StatusCode;

use super::request::{Json, Keyed, Query, file_ref};
use crate::error::HttpResult;
use ringmaster_directory::service::caller::Caller;
use ringmaster_directory::service::files;
use ringmaster_domain::query::RetentionStat;
use ringmaster_protocol::api::FileName;
use ringmaster_protocol::retention::{OwnRetention, Retained, Retention, Retentions, SetRetention};

pub(crate) async fn show(caller: Caller, Query(name): Query<FileName>) -> HttpResult<Body<Retention>> {
    Ok(Body(shown(caller.retention(file_ref(&name)?).await?)))
}

pub(crate) async fn all(caller: Caller) -> HttpResult<Body<Retentions>> {
    Ok(Body(Retentions { directories: caller.retentions().await?.into_iter().map(shown).collect() }))
}

pub(crate) async fn set(Keyed(caller): Keyed, Json(body): Json<SetRetention>) -> HttpResult<StatusCode> {
    let SetRetention { file_id, path, owner, versions_keep, versions_ms, trash_ms } = body;
    let directory = file_ref(&FileName { file_id, path, owner })?;
    caller.set_retention(directory, files::Retention { versions_keep, versions_ms, trash_ms }).await?;
    Ok(StatusCode::NO_CONTENT)
}

fn shown(stat: RetentionStat) -> Retention {
    let own = stat.own;
    Retention {
        file_id: stat.file_id.0,
        path: stat.path.to_string(),
        own: OwnRetention { versions_keep: own.versions_keep, versions_ms: own.versions_ms, trash_ms: own.trash_ms },
        effective: Retained {
            versions_keep: stat.versions_keep,
            versions_ms: stat.versions_ms,
            trash_ms: stat.trash_ms,
        },
    }
}

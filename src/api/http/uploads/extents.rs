//! `/extents`: lists a file's extents and their replicas.

use axum::Json as ResponseBody;
use serde::Deserialize;

use crate::error::HttpResult;
use crate::http::request::{Query, file_ref, paging};
use ringmaster_directory::service::caller::Caller;
use ringmaster_domain::query::ExtentStat;
use ringmaster_protocol::api::{FileSelector, ReplicaInfo, ReplicaRole};
use ringmaster_protocol::uploads::{ExtentInfo, ExtentList};

#[derive(Deserialize)]
pub(crate) struct ExtentsQuery {
    file_id: Option<u64>,
    path: Option<String>,
    owner: Option<String>,
    cursor: Option<String>,
    limit: Option<usize>,
}

pub(crate) async fn extents(caller: Caller, Query(query): Query<ExtentsQuery>) -> HttpResult<ResponseBody<ExtentList>> {
    let page = paging(query.cursor, query.limit)?;
    let file = file_ref(&FileSelector { file_id: query.file_id, path: query.path, owner: query.owner })?;
    let page = caller.extents(file, page).await?;
    Ok(ResponseBody(ExtentList { extents: page.extents.iter().map(to_json).collect(), next_cursor: page.next }))
}

fn to_json(found: &ExtentStat) -> ExtentInfo {
    let counts = |id| found.counted.contains(&id);
    let replicas = &found.extent.replicas;
    let primary = replicas.iter().position(|replica| counts(replica.server_id)).unwrap_or(0);
    let role = |at| if at == primary { ReplicaRole::Primary } else { ReplicaRole::Backup };
    let replicas = replicas.iter().enumerate().map(|(at, replica)| ReplicaInfo {
        server_id: replica.server_id.0,
        role: role(at),
        counts: counts(replica.server_id),
    });
    ExtentInfo {
        offset: found.offset,
        size: found.extent.size,
        sha256: found.extent.sha256.to_string(),
        replicas: replicas.collect(),
    }
}

//! User-defined properties of an entry.

use axum::Json as Body;
use axum::http::{HeaderMap, StatusCode};

use super::conditional::expected;
use super::request::{Json, KeyedCaller, LockHeader, Query, file_ref};
use crate::error::HttpResult;
use ringmaster_directory::service::caller::Caller;
use ringmaster_domain::rows;
use ringmaster_protocol::api::FileSelector;
use ringmaster_protocol::properties::{PropertiesResponse, PropertyInfo, SetPropertiesRequest};

pub(crate) async fn list(caller: Caller, Query(name): Query<FileSelector>) -> HttpResult<Body<PropertiesResponse>> {
    let found = caller.properties(file_ref(&name)?).await?;
    let to_json = |property: rows::Property| PropertyInfo { name: property.name, value: property.value };
    Ok(Body(PropertiesResponse {
        file_id: found.file_id.0,
        properties: found.properties.into_iter().map(to_json).collect(),
    }))
}

pub(crate) async fn set(
    KeyedCaller(caller): KeyedCaller,
    lock: LockHeader,
    headers: HeaderMap,
    Json(body): Json<SetPropertiesRequest>,
) -> HttpResult<StatusCode> {
    let file = file_ref(&body.file)?;
    let precondition = expected(&caller, &file, &headers).await?.precondition();
    let to_row = |property: PropertyInfo| rows::Property { name: property.name, value: property.value };
    let change = (body.set.into_iter().map(to_row).collect(), body.remove);
    caller.set_properties(file, change, precondition, lock.proof(body.lock_token)).await?;
    Ok(StatusCode::NO_CONTENT)
}

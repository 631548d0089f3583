//! User-defined properties of an entry.

use axum::Json as Body;
use axum::http::{HeaderMap, StatusCode};

use super::conditional::expected;
use super::request::{Json, Keyed, LockHeader, Query, file_ref};
use crate::error::HttpResult;
use ringmaster_directory::service::caller::Caller;
use ringmaster_domain::rows;
use ringmaster_protocol::api::FileName;
use ringmaster_protocol::properties::{Properties, Property, SetProperties};

pub(crate) async fn list(caller: Caller, Query(name): Query<FileName>) -> HttpResult<Body<Properties>> {
    let found = caller.properties(file_ref(&name)?).await?;
    let shown = |property: rows::Property| Property { name: property.name, value: property.value };
    Ok(Body(Properties { file_id: found.file_id.0, properties: found.properties.into_iter().map(shown).collect() }))
}

pub(crate) async fn set(
    Keyed(caller): Keyed,
    lock: LockHeader,
    headers: HeaderMap,
    Json(body): Json<SetProperties>,
) -> HttpResult<StatusCode> {
    let file = file_ref(&body.file)?;
    let precondition = expected(&caller, &file, &headers).await?.precondition();
    let taken = |property: Property| rows::Property { name: property.name, value: property.value };
    let change = (body.set.into_iter().map(taken).collect(), body.remove);
    caller.set_properties(file, change, precondition, lock.proof(body.lock_token)).await?;
    Ok(StatusCode::NO_CONTENT)
}

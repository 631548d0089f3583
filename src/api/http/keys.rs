//! Access keys: what programs act by.

use axum::Json as Body;
use axum::extract::Path;
use axum::http::StatusCode;

use super::request::{Json, Keyed, file_ref};
use super::view;
use crate::error::HttpResult;
use ringmaster_directory::error::ApiError;
use ringmaster_directory::service::accounts::NewKey;
use ringmaster_directory::service::caller::Caller;
use ringmaster_domain::query::KeyStat;
use ringmaster_domain::{AccessKey, Permission};
use ringmaster_protocol::api::{FileName, parse_time};
use ringmaster_protocol::keys::{KeyInfo, Keys, MadeKey, MakeKey, link_of};
use ringmaster_protocol::sharing::SharePermission;

pub(crate) async fn make(Keyed(caller): Keyed, Json(asked): Json<MakeKey>) -> HttpResult<(StatusCode, Body<MadeKey>)> {
    let MakeKey { name, file_id, path, owner, permission, expires_at, password, downloads } = asked;
    let bound_to = match (file_id, &path) {
        (None, None) if owner.is_none() => None,
        _ => Some(file_ref(&FileName { file_id, path, owner })?),
    };
    let permission = match permission {
        SharePermission::Read => Permission::Read,
        SharePermission::Write => Permission::Write,
    };
    let in_time = |text: &str| {
        parse_time(text).ok_or_else(|| {
            ApiError::invalid("expires_at is no time: write it like 2027-01-31T12:00:00Z, or leave it out")
        })
    };
    let expires_at = expires_at.as_deref().map(in_time).transpose()?;
    let is_link = bound_to.is_some() && permission == Permission::Read;
    let made = caller.make_key(NewKey { name, bound_to, permission, expires_at, password, downloads }).await?;
    let link = is_link.then(|| format!("/link/{}", link_of(made.access_key, &made.secret_key)));
    let (access_key, expires_at) = (made.access_key.to_string(), made.expires_at.map(view::time));
    Ok((StatusCode::CREATED, Body(MadeKey { access_key, secret_key: made.secret_key, expires_at, link })))
}

pub(crate) async fn list(caller: Caller) -> HttpResult<Body<Keys>> {
    let info = |KeyStat { access_key, row, place }: KeyStat| {
        let terms = row.terms.unwrap_or_default();
        let (owner, path) = place.map(|(owner, path)| (owner, path.to_string())).unzip();
        KeyInfo {
            access_key: access_key.to_string(),
            name: row.name,
            permission: view::permission(row.permission),
            file_id: row.bound_to.map(|entry| entry.0),
            path,
            owner,
            created_at: view::time(row.wall_created_at),
            seen_at: row.wall_seen_at.map(view::time),
            expires_at: row.wall_expires_at.map(view::time),
            password: terms.password_hash.is_some(),
            downloads: terms.downloads,
            downloaded: terms.downloaded,
        }
    };
    Ok(Body(Keys { keys: caller.keys().await?.into_iter().map(info).collect() }))
}

pub(crate) async fn revoke(Keyed(caller): Keyed, Path(access_key): Path<String>) -> HttpResult<StatusCode> {
    let access_key = AccessKey::parse(&access_key).ok_or_else(|| {
        ApiError::invalid("an access key is 32 hexadecimal digits in small letters: GET /keys lists yours")
    })?;
    caller.revoke_key(access_key).await?;
    Ok(StatusCode::NO_CONTENT)
}

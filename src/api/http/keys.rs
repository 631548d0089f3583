//! Access keys and public links, as their creator manages them.

use axum::Json as Body;
use axum::extract::Path;
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};

use super::request::{Json, Keyed, Query, file_ref};
use super::view;
use crate::error::HttpResult;
use ringmaster_directory::error::{ApiError, ApiResult};
use ringmaster_directory::service::accounts::{self, ImportedKey, NewKey, OwnLink};
use ringmaster_directory::service::caller::Caller;
use ringmaster_domain::query::KeyStat;
use ringmaster_domain::rows::{ProgramKey, UploadTerms};
use ringmaster_domain::{Permission, WallTime};
use ringmaster_protocol::api::{FileName, parse_time};
use ringmaster_protocol::keys::{KeyDetails, KeyInfo, KeyList, KeyRequest, MadeKey, MakeKey, link_of};
use ringmaster_protocol::links::{
    DEFAULT_MAX_BYTES, DEFAULT_MAX_FILES, LinkInfo, LinkKind, Links, MakeUploadLink, UploadLimits,
};
use ringmaster_protocol::sharing::SharePermission;

pub(crate) async fn make(
    Keyed(caller): Keyed,
    Json(asked): Json<KeyRequest>,
) -> HttpResult<(StatusCode, Body<MadeKey>)> {
    let KeyRequest { key, manage, access_key, secret_key, .. } = asked;
    let MakeKey { name, file_id, path, owner, permission, expires_at, password, downloads } = key;
    let imported = match (access_key.clone(), secret_key) {
        (Some(id), Some(secret)) => Some(ImportedKey::new(id, &secret)?),
        (None, None) => None,
        _ => return Err(ApiError::invalid("to import a key, send both access_key and secret_key").into()),
    };
    let bound_to = match (file_id, &path) {
        (None, None) if owner.is_none() => None,
        _ => Some(file_ref(&FileName { file_id, path, owner })?),
    };
    let permission = match permission {
        SharePermission::Read => Permission::Read,
        SharePermission::Write => Permission::Write,
    };
    let is_link = bound_to.is_some() && permission == Permission::Read && imported.is_none();
    let expires_at = expiry(expires_at.as_deref())?;
    let new = NewKey { name, bound_to, permission, expires_at, password, downloads, uploads: None, manage, imported };
    let (status, Body(made)) = created(caller.make_key(new).await?, is_link);
    Ok((status, Body(MadeKey { access_key: access_key.unwrap_or(made.access_key), ..made })))
}

pub(crate) async fn make_upload_link(
    Keyed(caller): Keyed,
    Json(asked): Json<MakeUploadLink>,
) -> HttpResult<(StatusCode, Body<MadeKey>)> {
    let MakeUploadLink { name, file_id, path, owner, expires_at, password, max_files, max_bytes, .. } = asked;
    let (max_files, max_bytes) = (max_files.unwrap_or(DEFAULT_MAX_FILES), max_bytes.unwrap_or(DEFAULT_MAX_BYTES));
    let new = NewKey {
        name,
        bound_to: Some(file_ref(&FileName { file_id, path, owner })?),
        permission: Permission::Write,
        expires_at: expiry(expires_at.as_deref())?,
        password,
        downloads: None,
        uploads: Some(UploadTerms { max_files, max_bytes, files: 0, bytes: 0 }),
        manage: false,
        imported: None,
    };
    Ok(created(caller.make_key(new).await?, true))
}

fn expiry(text: Option<&str>) -> ApiResult<Option<WallTime>> {
    let invalid =
        || ApiError::invalid("expires_at is not a valid time: write it like 2027-01-31T12:00:00Z, or omit it");
    text.map(|text| parse_time(text).ok_or_else(invalid)).transpose()
}

fn created(made: accounts::MadeKey, is_link: bool) -> (StatusCode, Body<MadeKey>) {
    let link = is_link.then(|| format!("/link/{}", link_of(made.access_key, &made.secret_key)));
    let (access_key, expires_at) = (made.access_key.to_string(), made.expires_at.map(view::time));
    (StatusCode::CREATED, Body(MadeKey { access_key, secret_key: made.secret_key, expires_at, link }))
}

/// The caller's links with their URLs, which no cache may store.
pub(crate) async fn links(caller: Caller, Query(name): Query<FileName>) -> HttpResult<Response> {
    let is_named = name.file_id.is_some() || name.path.is_some() || name.owner.is_some();
    let of = is_named.then(|| file_ref(&name)).transpose()?;
    let mut listed = Links::default();
    listed.links.extend(caller.links(of).await?.into_iter().map(link_info));
    Ok(([(header::CACHE_CONTROL, "no-store")], Body(listed)).into_response())
}

fn link_info(OwnLink { key: KeyStat { access_key, row, place }, secret }: OwnLink) -> LinkInfo {
    let terms = row.terms.unwrap_or_default();
    let mut info = LinkInfo::default();
    (info.access_key, info.name) = (access_key.to_string(), row.name);
    info.link = secret.map(|secret| format!("/link/{secret}"));
    info.file_id = row.bound_to.map_or(0, |entry| entry.0);
    (info.owner, info.path) = place.map(|(owner, path)| (owner, path.to_string())).unzip();
    (info.created_at, info.expires_at) = (view::time(row.wall_created_at), row.wall_expires_at.map(view::time));
    (info.password, info.downloads, info.downloaded) =
        (terms.password_hash.is_some(), terms.downloads, terms.downloaded);
    if let Some(UploadTerms { max_files, max_bytes, files, bytes }) = terms.uploads {
        info.kind = LinkKind::Upload;
        let limits = info.uploads.insert(UploadLimits::default());
        (limits.max_files, limits.max_bytes, limits.files, limits.bytes) = (max_files, max_bytes, files, bytes);
    }
    info
}

pub(crate) async fn list(caller: Caller) -> HttpResult<Body<KeyList>> {
    let info = |KeyStat { access_key, row, place }: KeyStat| {
        let access_key = row.id(access_key);
        let terms = row.terms.unwrap_or_default();
        let (owner, path) = place.map(|(owner, path)| (owner, path.to_string())).unzip();
        let mut details = KeyDetails::from(KeyInfo {
            access_key,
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
        });
        (details.manage, details.imported) = (row.manage, row.imported_id.is_some());
        details
    };
    let mut listed = KeyList::default();
    listed.keys.extend(caller.keys().await?.into_iter().map(info));
    Ok(Body(listed))
}

pub(crate) async fn revoke(Keyed(caller): Keyed, Path(access_key): Path<String>) -> HttpResult<StatusCode> {
    let access_key = ProgramKey::key_of(&access_key).ok_or_else(|| ApiError::invalid(ProgramKey::ID_RULE))?;
    caller.revoke_key(access_key).await?;
    Ok(StatusCode::NO_CONTENT)
}

//! Access keys and public links, as their creator manages them.

use axum::Json as Body;
use axum::extract::Path;
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};

use super::request::{Json, KeyedCaller, Query, file_ref};
use super::view;
use crate::error::HttpResult;
use ringmaster_directory::error::{ApiError, ApiResult};
use ringmaster_directory::service::accounts::{self, AccessKeySpec, ImportedKey, OwnLink};
use ringmaster_directory::service::caller::Caller;
use ringmaster_domain::query::AccessKeyStat;
use ringmaster_domain::rows::{AccessKeyRow, UploadTerms};
use ringmaster_domain::{Permission, WallTime};
use ringmaster_protocol::api::{FileSelector, parse_time};
use ringmaster_protocol::keys::{
    CreateKeyRequest, CreateKeyResponse, KeyDetails, KeyInfo, KeyList, KeyRequest, encode_link,
};
use ringmaster_protocol::links::{
    CreateUploadLinkRequest, DEFAULT_MAX_BYTES, DEFAULT_MAX_FILES, LinkInfo, LinkKind, LinkList, UploadLimits,
};
use ringmaster_protocol::sharing::SharePermission;

pub(crate) async fn create(
    KeyedCaller(caller): KeyedCaller,
    Json(request): Json<KeyRequest>,
) -> HttpResult<(StatusCode, Body<CreateKeyResponse>)> {
    let KeyRequest { key, manage, access_key, secret_key, .. } = request;
    let CreateKeyRequest { name, file_id, path, owner, permission, expires_at, password, downloads } = key;
    let imported = match (access_key.clone(), secret_key) {
        (Some(id), Some(secret)) => Some(ImportedKey::new(id, &secret)?),
        (None, None) => None,
        _ => return Err(ApiError::invalid("to import a key, send both access_key and secret_key").into()),
    };
    let bound_to = match (file_id, &path) {
        (None, None) if owner.is_none() => None,
        _ => Some(file_ref(&FileSelector { file_id, path, owner })?),
    };
    let permission = match permission {
        SharePermission::Read => Permission::Read,
        SharePermission::Write => Permission::Write,
    };
    let is_link = bound_to.is_some() && permission == Permission::Read && imported.is_none();
    let expires_at = expiry(expires_at.as_deref())?;
    let new =
        AccessKeySpec { name, bound_to, permission, expires_at, password, downloads, uploads: None, manage, imported };
    let (status, Body(issued)) = created(caller.create_key(new).await?, is_link);
    Ok((status, Body(CreateKeyResponse { access_key: access_key.unwrap_or(issued.access_key), ..issued })))
}

pub(crate) async fn create_upload_link(
    KeyedCaller(caller): KeyedCaller,
    Json(request): Json<CreateUploadLinkRequest>,
) -> HttpResult<(StatusCode, Body<CreateKeyResponse>)> {
    let CreateUploadLinkRequest { name, file_id, path, owner, expires_at, password, max_files, max_bytes, .. } =
        request;
    let (max_files, max_bytes) = (max_files.unwrap_or(DEFAULT_MAX_FILES), max_bytes.unwrap_or(DEFAULT_MAX_BYTES));
    let new = AccessKeySpec {
        name,
        bound_to: Some(file_ref(&FileSelector { file_id, path, owner })?),
        permission: Permission::Write,
        expires_at: expiry(expires_at.as_deref())?,
        password,
        downloads: None,
        uploads: Some(UploadTerms { max_files, max_bytes, files: 0, bytes: 0 }),
        manage: false,
        imported: None,
    };
    Ok(created(caller.create_key(new).await?, true))
}

fn expiry(text: Option<&str>) -> ApiResult<Option<WallTime>> {
    let invalid =
        || ApiError::invalid("expires_at is not a valid time: write it like 2027-01-31T12:00:00Z, or omit it");
    text.map(|text| parse_time(text).ok_or_else(invalid)).transpose()
}

fn created(issued: accounts::IssuedAccessKey, is_link: bool) -> (StatusCode, Body<CreateKeyResponse>) {
    let link = is_link.then(|| format!("/link/{}", encode_link(issued.access_key, &issued.secret_key)));
    let (access_key, expires_at) = (issued.access_key.to_string(), issued.expires_at.map(view::time));
    (StatusCode::CREATED, Body(CreateKeyResponse { access_key, secret_key: issued.secret_key, expires_at, link }))
}

/// The caller's links with their URLs, which no cache may store.
pub(crate) async fn links(caller: Caller, Query(name): Query<FileSelector>) -> HttpResult<Response> {
    let is_named = name.file_id.is_some() || name.path.is_some() || name.owner.is_some();
    let entry = is_named.then(|| file_ref(&name)).transpose()?;
    let mut listed = LinkList::default();
    listed.links.extend(caller.links(entry).await?.into_iter().map(link_info));
    Ok(([(header::CACHE_CONTROL, "no-store")], Body(listed)).into_response())
}

fn link_info(OwnLink { key: AccessKeyStat { access_key, row, place }, secret }: OwnLink) -> LinkInfo {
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
    let info = |AccessKeyStat { access_key, row, place }: AccessKeyStat| {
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

pub(crate) async fn revoke(KeyedCaller(caller): KeyedCaller, Path(access_key): Path<String>) -> HttpResult<StatusCode> {
    let access_key = AccessKeyRow::key_of(&access_key).ok_or_else(|| ApiError::invalid(AccessKeyRow::ID_RULE))?;
    caller.revoke_key(access_key).await?;
    Ok(StatusCode::NO_CONTENT)
}

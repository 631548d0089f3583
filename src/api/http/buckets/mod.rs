//! Buckets and their settings. The state machine validates every value; these handlers only translate JSON.

mod acl;
mod json;
mod lifecycle;
mod values;

use axum::Json as Body;
use axum::http::StatusCode;
use serde::Deserialize;

use super::request::{Json, KeyedCaller, Query, file_ref, paging};
use crate::error::HttpResult;
use ringmaster_directory::service::caller::Caller;
use ringmaster_domain::UserId;
use ringmaster_domain::query::{self, ResolvedBucket};
use ringmaster_domain::terms::FileRef;
use ringmaster_protocol::api::FileSelector;
use ringmaster_protocol::buckets::{
    BucketInfo, BucketList, BucketNameRequest, BucketSettingsResponse, PublicAccessBlockConfig, PublishedNameInfo,
    PublishedNameList, SetBucketRequest,
};

pub(crate) use lifecycle::dry_run;

#[derive(Deserialize)]
pub(crate) struct BucketPageQuery {
    cursor: Option<String>,
    limit: Option<usize>,
}

/// Versioning and object lock are shown to the owner only.
fn info(bucket: &ResolvedBucket, caller: UserId) -> BucketInfo {
    let (settings, is_own) = (&bucket.settings, bucket.owner_id == caller);
    BucketInfo {
        file_id: bucket.file_id.0,
        name: bucket.name.clone(),
        owner: bucket.owner.clone(),
        published: settings.published.clone(),
        public: bucket.is_public(),
        public_objects: bucket.may_have_public_objects(),
        limited_access: bucket.may_admit_others(),
        versioning: settings.versioning.filter(|_| is_own).map(|state| values::versioning_name(state).to_owned()),
        object_lock: is_own && settings.object_lock.is_some(),
        attached: settings.attached.contains(&caller),
    }
}

pub(crate) async fn list(caller: Caller, Query(params): Query<BucketPageQuery>) -> HttpResult<Body<BucketList>> {
    let paging = paging(params.cursor, params.limit)?;
    let page = caller.buckets(String::new(), paging.cursor, paging.limit).await?;
    let buckets = page.buckets.iter().map(|bucket| info(bucket, page.user_id)).collect();
    Ok(Body(BucketList { buckets, next_cursor: page.next }))
}

pub(crate) async fn show(caller: Caller, Query(name): Query<FileSelector>) -> HttpResult<Body<BucketSettingsResponse>> {
    let found = caller.bucket_settings(file_ref(&name)?).await?;
    let bucket = info(&found.bucket, found.bucket.owner_id);
    Ok(Body(BucketSettingsResponse { bucket, settings: values::all(&caller, found).await? }))
}

pub(crate) async fn set(
    KeyedCaller(caller): KeyedCaller,
    Json(body): Json<SetBucketRequest>,
) -> HttpResult<StatusCode> {
    // Only the owner gets as far as compiling a policy or looking up usernames.
    let bucket = caller.bucket_settings(file_ref(&body.bucket())?).await?.bucket;
    let change = values::change(&caller, &bucket, body.setting, body.value).await?;
    caller.set_bucket(FileRef::Id(bucket.file_id), change).await?;
    Ok(StatusCode::NO_CONTENT)
}

pub(crate) async fn attach(
    KeyedCaller(caller): KeyedCaller,
    Json(body): Json<BucketNameRequest>,
) -> HttpResult<StatusCode> {
    caller.attach_bucket(body.name, true).await?;
    Ok(StatusCode::NO_CONTENT)
}

pub(crate) async fn detach(
    KeyedCaller(caller): KeyedCaller,
    Json(body): Json<BucketNameRequest>,
) -> HttpResult<StatusCode> {
    caller.attach_bucket(body.name, false).await?;
    Ok(StatusCode::NO_CONTENT)
}

pub(crate) async fn names(
    caller: Caller,
    Query(params): Query<BucketPageQuery>,
) -> HttpResult<Body<PublishedNameList>> {
    let paging = paging(params.cursor, params.limit)?;
    let rows = caller.bucket_names(paging.cursor, paging.limit).await?;
    let next_cursor = rows.get(paging.limit - 1).map(|last| last.name.clone());
    let to_json = |row: query::BucketNameStat| PublishedNameInfo {
        name: row.name,
        owner: row.owner,
        in_use: row.is_in_use,
        was_public: row.was_public,
    };
    Ok(Body(PublishedNameList { names: rows.into_iter().map(to_json).collect(), next_cursor }))
}

pub(crate) async fn free(
    KeyedCaller(caller): KeyedCaller,
    Json(body): Json<BucketNameRequest>,
) -> HttpResult<StatusCode> {
    caller.free_bucket_name(body.name).await?;
    Ok(StatusCode::NO_CONTENT)
}

pub(crate) async fn cluster_block(caller: Caller) -> HttpResult<Body<PublicAccessBlockConfig>> {
    Ok(Body(values::block_json(caller.public_access_block().await?)))
}

pub(crate) async fn set_cluster_block(
    KeyedCaller(caller): KeyedCaller,
    Json(block): Json<PublicAccessBlockConfig>,
) -> HttpResult<StatusCode> {
    caller.set_public_access_block(values::block_row(block)).await?;
    Ok(StatusCode::NO_CONTENT)
}

//! Request and response types for buckets.

use ringmaster_protocol::buckets::{
    BucketInfo, BucketList, BucketNameRequest, BucketSettingName, BucketSettingsResponse, LifecycleDryRunRequest,
    LifecycleRemoval, LifecycleRemovalList, PublicAccessBlockConfig, PublishedNameInfo, PublishedNameList,
    SetBucketRequest,
};
use serde_json::json;

use super::super::schema::SchemaChecker;
use super::text;

pub(super) fn check(shapes: &mut SchemaChecker<'_>) {
    let some = || Some(text());
    shapes.variants::<BucketSettingName>("Setting");
    shapes.request(
        "SetBucket",
        &SetBucketRequest { file_id: Some(1), path: some(), setting: BucketSettingName::Tags, value: json!({}) },
    );
    shapes.request(
        "DryRun",
        &LifecycleDryRunRequest { file_id: Some(1), path: some(), lifecycle: Some(json!({})), cursor: some() },
    );
    shapes.request("BucketName", &BucketNameRequest { name: text() });
    shapes.request("PublicAccessBlock", &PublicAccessBlockConfig::all(true));

    let bucket = BucketInfo { published: some(), versioning: some(), ..BucketInfo::default() };
    shapes.response("BucketInfo", &bucket, &BucketInfo::default());
    shapes.response(
        "Buckets",
        &BucketList { buckets: vec![bucket.clone()], next_cursor: some() },
        &BucketList::default(),
    );
    let settings = BucketSettingsResponse { bucket, settings: [(BucketSettingName::Published, json!(true))].into() };
    shapes.response("BucketSettings", &settings, &BucketSettingsResponse::default());

    let removal = LifecycleRemoval { action: "expire".to_owned(), ..LifecycleRemoval::default() };
    shapes.response("Removal", &LifecycleRemoval { version_id: some(), ..removal.clone() }, &removal);
    shapes.response(
        "Removals",
        &LifecycleRemovalList { removals: vec![removal], next_cursor: some() },
        &LifecycleRemovalList::default(),
    );
    let name = PublishedNameInfo::default();
    shapes.response("PublishedName", &name, &name);
    shapes.response(
        "BucketNames",
        &PublishedNameList { names: vec![name], next_cursor: some() },
        &PublishedNameList::default(),
    );
}

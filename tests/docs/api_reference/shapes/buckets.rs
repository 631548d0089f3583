//! Request and response types for buckets.

use ringmaster_protocol::buckets::{
    BucketInfo, BucketName, BucketNames, BucketSettings, Buckets, DryRun, PublicAccessBlock, PublishedName, Removal,
    Removals, SetBucket, Setting,
};
use serde_json::json;

use super::super::schema::Shapes;
use super::text;

pub(super) fn check(shapes: &mut Shapes<'_>) {
    let some = || Some(text());
    shapes.words::<Setting>("Setting");
    shapes
        .request("SetBucket", &SetBucket { file_id: Some(1), path: some(), setting: Setting::Tags, value: json!({}) });
    shapes.request("DryRun", &DryRun { file_id: Some(1), path: some(), lifecycle: Some(json!({})), cursor: some() });
    shapes.request("BucketName", &BucketName { name: text() });
    shapes.request("PublicAccessBlock", &PublicAccessBlock::all(true));

    let bucket = BucketInfo { published: some(), versioning: some(), ..BucketInfo::default() };
    shapes.answer("BucketInfo", &bucket, &BucketInfo::default());
    shapes.answer("Buckets", &Buckets { buckets: vec![bucket.clone()], next_cursor: some() }, &Buckets::default());
    let settings = BucketSettings { bucket, settings: [(Setting::Published, json!(true))].into() };
    shapes.answer("BucketSettings", &settings, &BucketSettings::default());

    let removal = Removal { action: "expire".to_owned(), ..Removal::default() };
    shapes.answer("Removal", &Removal { version_id: some(), ..removal.clone() }, &removal);
    shapes.answer("Removals", &Removals { removals: vec![removal], next_cursor: some() }, &Removals::default());
    let name = PublishedName::default();
    shapes.answer("PublishedName", &name, &name);
    shapes.answer("BucketNames", &BucketNames { names: vec![name], next_cursor: some() }, &BucketNames::default());
}

//! The settings and names of buckets.

use super::*;
use crate::attributes::{NamedText, Tags};
use crate::rows::{
    Acl, Bucket, BucketChange, BucketDocument, Cors, CorsRule, DefaultLock, ObjectLockMode, ObjectLockSettings,
    Ownership, PublicAccessBlock, PublishedName, Versioning,
};

pub(super) fn records(golden: &mut GoldenRecords) {
    let (user, name) = (UserId(1), || "photos".to_owned());
    let lock =
        ObjectLockSettings { default: Some(DefaultLock { mode: ObjectLockMode::Compliance, days: 0, years: 7 }) };
    let block = PublicAccessBlock { block_public_acls: true, restrict_public_buckets: true, ..Default::default() };
    let row = Bucket {
        owner: user,
        revision: 9,
        versioning: Some(Versioning::Enabled),
        object_lock: Some(lock),
        ownership: Some(Ownership::ObjectWriter),
        public_access_block: Some(block),
        acl: Some(Acl::private(user)),
        published: Some(name()),
        has_policy: true,
        has_public_policy: true,
        has_cors: true,
        has_lifecycle: true,
        has_tags: true,
        attached: vec![UserId(2), UserId(300)],
        has_public_objects: true,
    };
    golden.add("row.bucket", &row);
    let published = PublishedName { owner: user, bucket: Some(FileId(12)), was_public: true };
    golden.add("row.bucket_name", &published);
    let texts = |text: &str| vec![text.to_owned()];
    let rule = CorsRule {
        id: Some("app".to_owned()),
        origins: texts("https://*.example.org"),
        methods: texts("PUT"),
        allowed_headers: texts("*"),
        exposed_headers: texts("ETag"),
        max_age_seconds: Some(0),
    };
    let cors = Cors { rules: vec![rule] };
    golden.add("row.bucket_document.cors", &BucketDocument::Cors(cors.clone()));
    let tags = Tags(vec![NamedText { name: "a".to_owned(), value: "b".to_owned() }]);
    golden.add("row.bucket_document.tags", &BucketDocument::Tags(tags.clone()));

    let change = BucketChange::Cors { to: Some(cors) };
    golden.command("set_bucket", command::SetBucket { user, bucket: FileRef::Path(at()), change }.into());
    let settings = vec![
        BucketChange::Versioning(Versioning::Suspended),
        BucketChange::ObjectLock(ObjectLockSettings::default()),
        BucketChange::Ownership { to: Some(Ownership::BucketOwnerEnforced) },
        BucketChange::PublicAccessBlock { to: Some(PublicAccessBlock::default()) },
        BucketChange::Acl { to: None },
        BucketChange::Policy { to: None },
        BucketChange::Lifecycle { to: None },
        BucketChange::Tags { to: Some(tags) },
        BucketChange::Publish,
        BucketChange::Unpublish,
    ];
    golden.command("create_bucket", command::CreateBucket { user, name: name(), keeps_nothing: true, settings }.into());
    golden.command("attach_bucket", command::AttachBucket { user, name: name(), attach: true }.into());
    golden.command("free_bucket_name", command::FreeBucketName { user, name: name() }.into());
    golden.command("set_public_access_block", command::SetPublicAccessBlock { user, block }.into());
}

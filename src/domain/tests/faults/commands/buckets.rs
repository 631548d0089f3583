//! The commands on buckets.

use ringmaster_domain::iam::CannedAcl;
use ringmaster_domain::rows::{
    BucketChange, BucketPolicy, Cors, CorsRule, DefaultLock, Lifecycle, LifecycleRule, ObjectLockMode,
    ObjectLockSettings, Ownership, PatternPart, PolicyEffect, PolicyPattern, PolicyStatement, PublicAccessBlock,
    Versioning,
};
use ringmaster_domain::terms::{FileRef, PathRef};
use ringmaster_domain::{Command, FilePath, command};

use crate::faults::source::Source;

pub(super) fn set_bucket(s: &mut Source<'_>) -> Command {
    // Few random paths are those of buckets.
    let top_level = |s: &mut Source<'_>| {
        FileRef::Path(PathRef { owner: None, path: FilePath::parse(&s.name()).unwrap_or_default() })
    };
    let bucket = if s.one_in(4) { s.file_ref() } else { top_level(s) };
    command::SetBucket { user: s.user(), bucket, change: change(s) }.into()
}

pub(super) fn create_bucket(s: &mut Source<'_>) -> Command {
    command::CreateBucket { user: s.user(), name: s.text(), keeps_nothing: s.flag(), settings: s.many(change) }.into()
}

pub(super) fn block(s: &mut Source<'_>) -> PublicAccessBlock {
    PublicAccessBlock {
        block_public_acls: s.flag(),
        ignore_public_acls: s.flag(),
        block_public_policy: s.flag(),
        restrict_public_buckets: s.flag(),
    }
}

fn one_of<T: Copy>(s: &mut Source<'_>, values: &[T]) -> T {
    values[s.pick(values.len() as u64) as usize]
}

fn change(s: &mut Source<'_>) -> BucketChange {
    let ownerships = [Ownership::BucketOwnerEnforced, Ownership::BucketOwnerPreferred, Ownership::ObjectWriter];
    match s.pick(14) {
        0 => BucketChange::Versioning(Versioning::Suspended),
        1 | 2 => BucketChange::ObjectLock(ObjectLockSettings { default: s.maybe(default_lock) }),
        3 => BucketChange::Ownership { to: s.maybe(|s| one_of(s, &ownerships)) },
        4 => BucketChange::PublicAccessBlock { to: s.maybe(block) },
        5 => BucketChange::Acl { to: s.maybe(|s| one_of(s, &CannedAcl::ALL).acl(s.user(), s.user())) },
        6 => BucketChange::Policy { to: s.maybe(policy) },
        7 => BucketChange::Cors { to: s.maybe(|s| Cors { rules: s.many(cors_rule) }) },
        8 => BucketChange::Lifecycle {
            to: s.maybe(|s| Lifecycle { rules: s.many(lifecycle_rule), ..Default::default() }.with_ids()),
        },
        9 => BucketChange::Tags { to: s.tags() },
        10 => BucketChange::Publish,
        11 => BucketChange::Unpublish,
        _ => BucketChange::Versioning(Versioning::Enabled),
    }
}

fn default_lock(s: &mut Source<'_>) -> DefaultLock {
    let mode = one_of(s, &[ObjectLockMode::Governance, ObjectLockMode::Compliance]);
    DefaultLock { mode, days: s.small(), years: if s.one_in(4) { s.small() } else { 0 } }
}

fn policy(s: &mut Source<'_>) -> BucketPolicy {
    let statement = |s: &mut Source<'_>| {
        let anything = || vec![PolicyPattern { parts: vec![PatternPart::AnyText] }];
        PolicyStatement {
            effect: one_of(s, &[PolicyEffect::Allow, PolicyEffect::Deny]),
            everybody: s.flag(),
            principals: s.many(Source::user),
            not_principals: s.one_in(8),
            actions: anything(),
            not_actions: s.one_in(8),
            resources: anything(),
            not_resources: s.one_in(8),
            conditions: Vec::new(),
        }
    };
    BucketPolicy { text: s.text(), bucket: s.name(), statements: s.many(statement) }
}

fn cors_rule(s: &mut Source<'_>) -> CorsRule {
    let method = if s.one_in(8) { s.text() } else { "GET".to_owned() };
    CorsRule { id: s.maybe(Source::text), origins: vec![s.text()], methods: vec![method], ..CorsRule::default() }
}

fn lifecycle_rule(s: &mut Source<'_>) -> LifecycleRule {
    LifecycleRule {
        enabled: true,
        prefix: s.maybe(Source::text),
        expire_days: s.maybe(Source::small),
        noncurrent_days: s.maybe(Source::small),
        ..LifecycleRule::default()
    }
}

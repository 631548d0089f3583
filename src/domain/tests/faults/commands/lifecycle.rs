//! The steps of the lifecycle scan.

use ringmaster_domain::rows::{BucketChange, ExpiredItem, Lifecycle, LifecycleCursor, LifecycleDay, LifecycleRule};
use ringmaster_domain::{Command, UserId, Version, command};

use crate::faults::source::Source;

/// Random commands seldom give a bucket valid rules, and without them every step is refused.
pub(crate) fn bucket_with_rules() -> Command {
    let rule = LifecycleRule { enabled: true, expire_days: Some(1), noncurrent_days: Some(1), ..Default::default() };
    let settings =
        vec![BucketChange::Lifecycle { to: Some(Lifecycle { rules: vec![rule], ..Default::default() }.with_ids()) }];
    command::CreateBucket { user: UserId(1), name: "d".to_owned(), keeps_nothing: false, settings }.into()
}

pub(super) fn apply_lifecycle(s: &mut Source<'_>) -> Command {
    command::ApplyLifecycle {
        bucket: s.file(),
        revision: if s.one_in(8) { s.number() } else { u64::MAX },
        day: LifecycleDay { ms: if s.flag() { 1 } else { s.number() } },
        due: s.many(expired),
        next: s.maybe(|_| LifecycleCursor::default()),
    }
    .into()
}

fn expired(s: &mut Source<'_>) -> ExpiredItem {
    let (file_id, version) = (s.file(), Version(s.pick(4)));
    match s.pick(4) {
        0 => ExpiredItem::Current { file_id, version },
        1 => ExpiredItem::Noncurrent { file_id, version, successor: Version(s.pick(5)) },
        2 => ExpiredItem::Folder { file_id },
        _ => ExpiredItem::Upload { user: s.user(), upload_id: s.content_id() },
    }
}

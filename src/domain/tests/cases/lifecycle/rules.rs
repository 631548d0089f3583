//! The objects that each action and filter selects, and invalid rules.

use ringmaster_domain::attributes::{NamedText, RetainUntil};
use ringmaster_domain::command;
use ringmaster_domain::rows::{BucketChange, Lifecycle, LifecycleRule, ObjectLockMode, ObjectLockSettings};
use ringmaster_domain::terms::VersionChange;
use ringmaster_domain::terms::{NewLock, PathRef, UploadPurpose};
use ringmaster_domain::{ContentId, Permission, RejectionKind, Sha256, WallTime, query};

use super::{DAY, START, World, expire, noncurrent, rule};
use crate::cases::cluster::{ADA, BOB, at, file};

fn tag() -> Vec<NamedText> {
    vec![NamedText { name: "class".to_owned(), value: "temporary".to_owned() }]
}

fn under(prefix: &str, rule: LifecycleRule) -> LifecycleRule {
    LifecycleRule { prefix: Some(prefix.to_owned()), ..rule }
}

fn set_current(world: &mut World, key: &str, change: VersionChange) {
    let set = command::SetVersion { user: ADA, at: at(&format!("/b/{key}")), folder: false, version: None, change };
    world.run(set).expect("the version can be changed");
}

#[test]
fn an_object_expires_at_the_announced_midnight() {
    let mut world = World::new();
    let written = world.put("a").modified_at;
    let lifecycle = Lifecycle { rules: vec![expire(3), expire(1)], ..Default::default() }.with_ids();
    assert_eq!(lifecycle.expiry("a", 10, &[], written), Some((WallTime(START + DAY + DAY / 2), "rule-2")));
    world.rules(lifecycle.rules);
    assert_eq!(world.pass_after(DAY + DAY / 2 - 1), 0);
    assert_eq!(world.pass_after(1), 1);
    assert!(!world.exists("a"));
}

#[test]
fn new_rules_apply_to_old_objects() {
    let mut world = World::new();
    world.put("a");
    world.wall += 100 * DAY;
    world.rules([expire(30)]);
    assert_eq!(world.pass(), 1);
}

#[test]
fn every_condition_of_a_filter_must_hold() {
    let mut world = World::new();
    let keys = ["logs/a", "logs-old", "log", "x/logs/a", "t/tagged", "t/plain", "big", "small", "fits", "off"];
    for key in keys {
        world.put(key);
    }
    world.put(&format!("{}/rooted", query::EMPTY_SEGMENT));
    let tagging =
        command::SetTags { user: ADA, file: file("/b/t/tagged"), tags: tag(), precondition: None, lock: None };
    world.run(tagging).expect("the file can be tagged");
    // Every object has 10 bytes.
    world.rules([
        under("logs", expire(1)),
        under("/roo", expire(1)),
        LifecycleRule { tags: tag(), ..under("t/", expire(1)) },
        LifecycleRule { larger_than: Some(10), ..under("big", expire(1)) },
        LifecycleRule { smaller_than: Some(10), ..under("small", expire(1)) },
        LifecycleRule { larger_than: Some(9), smaller_than: Some(11), ..under("fits", expire(1)) },
        LifecycleRule { enabled: false, ..under("off", expire(1)) },
    ]);
    assert_eq!(world.pass_after(2 * DAY), 5);
    let left: Vec<_> = keys.into_iter().filter(|key| world.exists(key)).collect();
    assert_eq!(left, ["log", "x/logs/a", "t/plain", "big", "small", "off"]);
}

#[test]
fn a_versioned_object_gets_a_marker_then_loses_its_versions_then_the_marker() {
    let mut world = World::versioned();
    world.put("d/a");
    world.rules([expire(1), noncurrent(5), LifecycleRule { expire_markers: Some(true), ..rule() }]);
    assert_eq!(world.pass_after(2 * DAY), 1);
    assert!(!world.exists("d/a"));
    assert_eq!(world.pass_after(5 * DAY), 0, "the marker stays while it hides a version");
    assert_eq!([world.pass_after(DAY), world.pass(), world.pass()], [1, 1, 0]);
    assert_eq!(world.put("d/a").content.map(|content| content.version.0), Some(1), "nothing of the file was left");
}

#[test]
fn a_version_ages_from_when_it_was_superseded() {
    let mut world = World::versioned();
    world.rules([noncurrent(2)]);
    for wait in [0, 10 * DAY, 10 * DAY] {
        world.wait(wait);
        world.put("a");
    }
    world.pass();
    assert_eq!(world.versions("a"), [3, 2]);
    world.pass_after(3 * DAY);
    assert_eq!(world.versions("a"), [3]);
}

#[test]
fn the_newest_noncurrent_versions_are_spared() {
    let mut world = World::versioned();
    for _ in 0..200 {
        world.put("a");
    }
    world.rules([LifecycleRule { newer_noncurrent: Some(3), ..noncurrent(1) }]);
    assert_eq!([world.pass(), world.pass_after(2 * DAY)], [0, 196]);
    assert_eq!(world.versions("a"), [200, 199, 198, 197]);
    world.rules([LifecycleRule { newer_noncurrent: Some(1), ..rule() }]);
    world.put("a");
    world.pass();
    assert_eq!(world.versions("a"), [201, 200]);
}

#[test]
fn object_lock_outlasts_the_rules() {
    let mut world = World::versioned();
    world.set(BucketChange::ObjectLock(ObjectLockSettings::default())).expect("object lock can be enabled");
    let until = |mode| VersionChange::RetainUntil {
        retain: Some(RetainUntil::new(mode, WallTime(START + 10 * DAY))),
        bypass_governance: false,
    };
    for lock in [until(ObjectLockMode::Governance), until(ObjectLockMode::Compliance), VersionChange::LegalHold(true)] {
        world.put("a");
        set_current(&mut world, "a", lock);
    }
    world.put("a");
    world.put("a");
    world.rules([noncurrent(1)]);
    world.pass_after(5 * DAY);
    assert_eq!(world.versions("a"), [5, 3, 2, 1]);
    world.pass_after(6 * DAY);
    assert_eq!(world.versions("a"), [5, 3]);
}

#[test]
fn locked_file_is_skipped_without_blocking_others() {
    let mut world = World::new();
    world.put("a");
    world.put("z");
    world.rules([expire(1)]);
    world.wait(2 * DAY);
    let lock = command::Lock { user: ADA, file: file("/b/a"), lock: NewLock::plain(60_000, Sha256([1; 32])) };
    world.run(lock).expect("the file can be locked");
    world.pass();
    assert!(world.exists("a") && !world.exists("z"));
}

#[test]
fn a_folder_object_expires_only_when_it_is_empty_and_unshared() {
    let mut world = World::new();
    for folder in ["/b/empty", "/b/shared", "/b/used"] {
        world.run(command::Mkdir { user: ADA, at: at(folder), keeps_nothing: false }).expect("the name is free");
    }
    world.cluster.share("/b/shared", "bob");
    world.rules([expire(1)]);
    world.wait(2 * DAY);
    world.put("used/new");
    assert_eq!(world.pass(), 1);
    assert!(!world.exists("empty") && world.exists("shared") && world.exists("used/new"));
}

#[test]
fn only_old_multipart_uploads_into_the_bucket_are_aborted() {
    let mut world = World::new();
    let share = command::Share { user: ADA, file: file("/b"), with: "bob".to_owned(), permission: Permission::Write };
    world.run(share).expect("the bucket can be shared");
    let adas = PathRef { owner: Some("ada".to_owned()), ..at("/b/tmp/bobs") };
    let uploads =
        [(ADA, at("/b/tmp/a")), (BOB, adas), (BOB, at("/b/tmp/own")), (ADA, at("/b/keep")), (ADA, at("/c/tmp/a"))];
    for (id, (user, at)) in (1000..).zip(uploads.clone()) {
        let (upload_id, content_type, purpose) = (ContentId(id), String::new(), UploadPurpose::write(at));
        let begin = command::BeginParts { user, upload_id, content_type, idle_ms: DAY, attributes: None, purpose };
        world.run(begin).expect("the upload can begin");
    }
    world.rules([LifecycleRule { abort_upload_days: Some(1), ..under("tmp/", rule()) }]);
    assert_eq!([world.pass_after(DAY - 1), world.pass_after(1)], [0, 2]);
    let is_open = |(id, (user, _))| query::has_upload(&world.cluster.store, user, ContentId(id)) == Ok(Ok(()));
    assert_eq!((1000..).zip(uploads).map(is_open).collect::<Vec<_>>(), [false, false, true, true, true]);
}

#[test]
fn invalid_rules_change_nothing() {
    let named = |id: &str| LifecycleRule { id: id.to_owned(), ..expire(1) };
    let single = [
        rule(),
        expire(0),
        expire(u32::MAX),
        noncurrent(0),
        named(&"x".repeat(256)),
        named("two\nlines"),
        under(&"x".repeat(1025), expire(1)),
        LifecycleRule { expire_date: Some(WallTime(DAY + 1)), ..rule() },
        LifecycleRule { expire_date: Some(WallTime(DAY)), ..expire(1) },
        LifecycleRule { expire_markers: Some(true), ..expire(1) },
        LifecycleRule { expire_markers: Some(true), tags: tag(), ..rule() },
        LifecycleRule { abort_upload_days: Some(1), larger_than: Some(1), ..rule() },
        LifecycleRule { newer_noncurrent: Some(0), ..noncurrent(1) },
        LifecycleRule { newer_noncurrent: Some(101), ..noncurrent(1) },
        LifecycleRule { larger_than: Some(5), smaller_than: Some(5), ..expire(1) },
        LifecycleRule { larger_than: Some(u64::MAX), ..expire(1) },
        LifecycleRule { tags: [tag(), tag()].concat(), ..expire(1) },
        LifecycleRule { bare_prefix: true, tags: tag(), ..under("a", expire(1)) },
    ];
    let several = [
        Vec::new(),
        vec![named("a"), named("a")],
        vec![expire(1); 1001],
        vec![under(&"x".repeat(1000), expire(1)); 200],
    ];
    let mut world = World::new();
    for rules in single.into_iter().map(|rule| vec![rule]).chain(several) {
        let shown = format!("{:?}", rules.first());
        let refused =
            world.set(BucketChange::Lifecycle { to: Some(Lifecycle { rules, ..Default::default() }.with_ids()) });
        assert_eq!(refused.map_err(|rejection| rejection.kind), Err(RejectionKind::InvalidRequest), "{shown}");
    }
    assert_eq!(world.next_step(), None);
    world.rules(vec![expire(1); 1000]);
}

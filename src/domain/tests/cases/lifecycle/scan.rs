//! The scan's bounds and cursor, the dry run, and what happens between a scan and its command.

use ringmaster_domain::query::{self, LifecyclePreview, LifecycleWork};
use ringmaster_domain::rows::{BucketChange, Lifecycle, LifecycleRule};
use ringmaster_domain::safe_mode::SafeModeReason;
use ringmaster_domain::{Rejection, RejectionKind, UserId, command};

use super::{DAY, World, expire, noncurrent};
use crate::cases::cluster::{ADA, BOB, CountingStore, file};

fn preview(
    world: &World,
    user: UserId,
    rule: LifecycleRule,
    cursor: Option<&str>,
) -> Result<LifecyclePreview, Rejection> {
    let rules = Some(Lifecycle { rules: vec![rule], ..Default::default() }.with_ids());
    query::lifecycle_preview(&world.cluster.store, user, &file("/b"), rules, cursor, world.time()).expect("no fault")
}

/// A world with one expired object, and the step that would remove it.
fn scanned() -> (World, command::ApplyLifecycle) {
    let mut world = World::new();
    world.put("a");
    world.rules([expire(1)]);
    world.wait(2 * DAY);
    let step = world.next_step().expect("there are rules");
    assert_eq!(step.due.len(), 1);
    (world, step)
}

#[test]
fn a_cluster_without_rules_reads_nothing_from_disk() {
    let mut world = World::versioned();
    world.put("a");
    world.wait(100 * DAY);
    let store = CountingStore::new(&world.cluster.store);
    assert_eq!(query::lifecycle_work(&store, world.time()), Ok(LifecycleWork::default()));
    assert_eq!(store.reads.get(), 0);
}

#[test]
fn one_pass_from_the_replicated_cursor_finds_each_object_once() {
    for mut world in [World::new(), World::versioned()] {
        let old: Vec<_> = (0..300).map(|n| format!("{}/{}/old-{n}", n % 7, n % 3)).collect();
        let deep: Vec<_> = (0..20).map(|n| format!("deep-{n}/{}old", "d/".repeat(100))).collect();
        for key in old.iter().chain(&deep) {
            world.put(key);
        }
        world.rules([expire(5)]);
        world.wait(6 * DAY);
        let new: Vec<_> = (0..1200).map(|n| format!("{}/new-{n}", n % 2)).collect();
        for key in &new {
            world.put(key);
        }
        assert_eq!([world.pass(), world.pass()], [320, 0]);
        assert!(new.iter().all(|key| world.exists(key)) && !old.iter().chain(&deep).any(|key| world.exists(key)));
    }
}

#[test]
fn a_step_reads_a_bounded_number_of_rows() {
    let mut world = World::versioned();
    for _ in 0..3000 {
        world.put("a");
    }
    world.rules([noncurrent(1)]);
    let bucket = query::lifecycle_work(&world.cluster.store, world.time()).expect("no fault").buckets.remove(0);
    let store = CountingStore::new(&world.cluster.store);
    let step = query::lifecycle_step(&store, &bucket, world.time()).expect("no fault").expect("there are rules");
    assert!(step.next.is_some() && store.reads.get() < 700, "{}", store.reads.get());
    assert_eq!([world.pass(), world.pass_after(2 * DAY)], [0, 2999]);
}

#[test]
fn an_object_that_was_replaced_or_moved_away_after_the_scan_stays() {
    let (mut world, step) = scanned();
    world.put("a");
    world.run(step).expect("the step is current");
    assert!(world.exists("a"));

    let (mut world, step) = scanned();
    world.cluster.relocate("/b/a", "/elsewhere").expect("the file can be moved");
    world.run(step).expect("the step is current");
    assert!(query::stat(&world.cluster.store, ADA, &file("/elsewhere")).expect("no fault").is_ok());
}

#[test]
fn a_step_is_refused_after_the_rules_changed_and_in_safe_mode() {
    let changes: [fn(&mut World); 3] = [
        |world| world.rules([expire(1)]),
        |world| assert!(world.set(BucketChange::Lifecycle { to: None }).is_ok()),
        |world| assert!(world.run(command::SetSafeMode::on(SafeModeReason::Operator, "")).is_ok()),
    ];
    for (number, change) in changes.into_iter().enumerate() {
        let (mut world, step) = scanned();
        change(&mut world);
        assert_eq!(world.run(step).map_err(|rejection| rejection.kind), Err(RejectionKind::StaleState));
        assert!(world.exists("a"));
        assert_eq!(world.next_step().is_some(), number == 0);
    }
}

#[test]
fn a_bucket_in_the_trash_is_left_alone() {
    let (mut world, _) = scanned();
    let (versions_keep, versions_ms, trash_ms) = (None, None, Some(30 * DAY));
    let retention = command::SetRetention { user: ADA, directory: file("/b"), versions_keep, versions_ms, trash_ms };
    world.run(retention).expect("the retention is valid");
    world.cluster.delete("/b").expect("the bucket can be deleted");
    assert_eq!(world.next_step(), None);
}

#[test]
fn a_dry_run_pages_through_unsaved_rules() {
    let mut world = World::new();
    let keys: Vec<_> = (0..1100).map(|n| format!("d/{n:04}")).collect();
    for key in &keys {
        world.put(key);
    }
    world.wait(2 * DAY);
    let (mut found, mut cursor) = (Vec::new(), None);
    loop {
        let page = preview(&world, ADA, expire(1), cursor.as_deref()).expect("the owner may ask");
        found.extend(page.due.into_iter().map(|due| due.key));
        let Some(next) = page.next else { break };
        cursor = Some(next);
    }
    assert_eq!(found, keys);

    let kind = |result: Result<LifecyclePreview, Rejection>| result.err().map(|rejection| rejection.kind);
    assert_eq!(kind(preview(&world, BOB, expire(1), None)), Some(RejectionKind::NotFound));
    assert_eq!(kind(preview(&world, ADA, expire(0), None)), Some(RejectionKind::InvalidRequest));
    assert_eq!(kind(preview(&world, ADA, expire(1), Some("?"))), Some(RejectionKind::InvalidRequest));
}

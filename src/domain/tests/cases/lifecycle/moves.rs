//! An object's age counts from when it got its key, and every expiry is audited. Schema 2 does neither.

use ringmaster_domain::posix::ChildRef;
use ringmaster_domain::rows::LifecycleRule;
use ringmaster_domain::{PolicyUpdate, Schema, WallTime, command, query};

use super::{DAY, World, expire, noncurrent};
use crate::cases::cluster::{ADA, at, file};

impl World {
    fn at_schema(mut self, schema: Schema) -> Self {
        for to in Schema::SECOND.0..=schema.0 {
            self.run(command::RaiseSchema { to: command::TargetSchema(Schema(to)) }).expect("it is the next schema");
        }
        self
    }

    fn relocate(&mut self, from: &str, to: &str) {
        self.run(command::Move::new(ADA, file(from), at(to))).expect("the move is allowed");
    }

    fn id(&self, path: &str) -> ringmaster_domain::FileId {
        query::stat(&self.cluster.store, ADA, &file(path)).expect("no fault in memory").expect("it exists").file_id
    }
}

fn below_old(rule: LifecycleRule) -> [LifecycleRule; 1] {
    [LifecycleRule { prefix: Some("old/".to_owned()), ..rule }]
}

/// `arrive` gives the 34-day-old object `new/deep/file` the key `old/deep/file`.
fn assert_age_restarts(arrive: impl Fn(&mut World)) {
    for schema in [Schema::SECOND, Schema::THIRD] {
        let mut world = World::new().at_schema(schema);
        world.cluster.change_policy(PolicyUpdate { trash_ms: Some(DAY), ..PolicyUpdate::default() });
        world.rules(below_old(expire(30)));
        world.put("new/deep/file");
        world.wait(34 * DAY);
        arrive(&mut world);
        let moved_at = query::last_moved_at(&world.cluster.store, world.id("/b/old/deep/file"));
        assert_eq!(moved_at, Ok((schema == Schema::THIRD).then_some(WallTime(world.wall))));
        world.pass_after(30 * DAY);
        assert_eq!(world.exists("old/deep/file"), schema == Schema::THIRD);
        world.pass_after(DAY);
        assert!(!world.exists("old/deep/file"));
    }
}

#[test]
fn moving_a_file_or_a_folder_above_it_restarts_its_age() {
    assert_age_restarts(|world| world.relocate("/b/new/deep/file", "/b/old/deep/file"));
    assert_age_restarts(|world| world.relocate("/b/new", "/b/old"));
}

#[test]
fn a_rename_by_a_mount_restarts_the_age() {
    assert_age_restarts(|world| {
        let [from, to] = ["new", "old"].map(|name| ChildRef { parent: world.id("/b"), name: name.to_owned() });
        world.run(command::Rename { user: ADA, from, to, no_replace: false, time: None }).expect("it is renamed");
    });
}

#[test]
fn a_restore_from_the_trash_restarts_the_age() {
    for path in ["/b/old/deep/file", "/b/old", "/b"] {
        assert_age_restarts(|world| {
            world.relocate("/b/new", "/b/old");
            world.wait(34 * DAY);
            let file_id = world.id(path);
            let delete = command::Delete {
                user: ADA,
                file: file(path),
                recursive: true,
                precondition: None,
                lock: None,
                permanently: false,
                break_locks: false,
            };
            world.run(delete).expect("it goes to the trash");
            world.run(command::RestoreTrashed { user: ADA, file_id, to: None }).expect("it is restored");
        });
    }
}

#[test]
fn a_move_after_the_scan_spares_the_object_but_not_its_neighbours() {
    let mut world = World::new().at_schema(Schema::THIRD);
    world.rules([expire(30)]);
    world.put("a/file");
    world.put("z");
    world.wait(34 * DAY);
    let step = world.next_step().expect("a pass begins");
    assert_eq!(step.due.len(), 2);
    world.relocate("/b/a", "/b/c");
    assert_eq!(world.next_step().expect("a pass begins").due.len(), 1);
    world.run(step).expect("the step is current");
    assert!(world.exists("c/file") && !world.exists("z"));
}

#[test]
fn old_versions_in_a_moved_folder_get_their_full_period() {
    let mut world = World::versioned().at_schema(Schema::THIRD);
    world.rules(below_old(noncurrent(30)));
    world.put("new/file");
    world.put("new/file");
    world.wait(34 * DAY);
    world.relocate("/b/new", "/b/old");
    assert_eq!(world.pass_after(30 * DAY), 0);
    assert_eq!(world.pass_after(DAY), 1);
    assert_eq!(world.versions("old/file"), [2]);
}

#[test]
fn each_expiry_is_audited() {
    let deletions = |schema| {
        let mut world = World::versioned().at_schema(schema);
        world.rules([LifecycleRule { id: "tidy".to_owned(), noncurrent_days: Some(1), ..expire(1) }]);
        world.put("file");
        for _ in 0..3 {
            assert_eq!(world.pass_after(2 * DAY), 1);
        }
        let rows = query::audit(&world.cluster.store, 0, 100).expect("no fault in memory").rows;
        let rows = rows.into_iter().map(|stat| stat.row).filter(|row| row.what == "delete");
        rows.map(|row| format!("{} {}", row.on, row.detail)).collect::<Vec<_>>()
    };
    assert!(deletions(Schema::SECOND).is_empty());
    let expected = ["", "version 1 ", "version 2 "].map(|version| format!("ada:/b/file {version}lifecycle rule tidy"));
    assert_eq!(deletions(Schema::THIRD), expected);
}

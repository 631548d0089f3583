//! Runs random command sequences, and checks the state machine against a naive model, its invariants, and its own
//! replay.

mod actions;
mod comparison;
mod fixture;
mod folders;
mod injected_bugs;
mod jobs;
mod locks;
mod names;
mod parts;
mod properties;
mod reference;
mod uploads;

use std::collections::BTreeSet;

use proptest::prelude::*;
use proptest::test_runner::RngSeed;

use actions::{GROUPS, Step, USERS, step_sequence};
use fixture::{Fixture, name, path, user_id, username};
use ringmaster_domain::response::{AccessLevel, Outcome, Stat};
use ringmaster_domain::terms::{FileRef, PathRef};
use ringmaster_domain::{
    Command, FilePath, LogEntry, MemoryStore, ReadStore, Schema, StampedProposal, Store, StoreOverlay, Table, apply,
    check, command, query,
};

/// Longer than every linger and retention period.
const PAST_EXPIRY_MS: u64 = 60 * 60 * 1000;

fn run_steps(steps: &[Step]) -> Fixture {
    let mut fixture = Fixture::new();
    for step in steps {
        fixture.step(step);
    }
    fixture
}

fn assert_consistent(store: &MemoryStore) {
    let violations = check(store).expect("no fault in memory");
    assert!(violations.is_empty(), "{violations:#?}");
}

/// All pages of `query::all` for a user.
fn all(store: &MemoryStore, user: usize, prefix: Option<&str>, limit: usize) -> Vec<Stat> {
    let mut files = Vec::new();
    let mut cursor = None;
    loop {
        let page = query::all(store, user_id(user), prefix, cursor.as_deref(), limit)
            .expect("no fault in memory")
            .expect("an account may list its files");
        assert!(page.stats.len() <= limit);
        files.extend(page.stats);
        assert!(files.len() < 1000, "pages find no end");
        cursor = page.next;
        if cursor.is_none() {
            return files;
        }
    }
}

type VisibleFile = (String, FilePath, AccessLevel, Option<u64>, Option<u64>);

fn visible_file(stat: &Stat) -> VisibleFile {
    let version = stat.content.as_ref().map(|content| content.version.0);
    (stat.owner.clone(), stat.path.clone(), stat.access, version, stat.lock.as_ref().map(|lock| lock.fence.0))
}

/// Asserts that each user's listings match the model at several page sizes.
fn assert_listings_as_modelled(fixture: &Fixture) {
    for user in 0..USERS {
        fixture.assert_listed(user);
        let expected: BTreeSet<VisibleFile> = fixture
            .model
            .nodes
            .iter()
            .filter(|(_, node)| node.version.is_some())
            .filter_map(|(place, node)| {
                let access = fixture.model.access(user, place)?;
                let path = path(&place.1);
                let lock = fixture.model.active_lock(place).map(|lock| lock.fence);
                Some((username(place.0), path, access, node.version, lock))
            })
            .collect();
        for limit in [1, 2, 1000] {
            let files = all(&fixture.store, user, None, limit);
            let listed: BTreeSet<VisibleFile> = files.iter().map(visible_file).collect();
            assert_eq!(listed.len(), files.len(), "a file is shown twice");
            assert_eq!(listed, expected, "to user {user} in pages of {limit}");
            let own: Vec<_> = files.iter().filter(|stat| stat.access == AccessLevel::Owner).collect();
            assert!(own.windows(2).all(|two| two[0].path < two[1].path), "own files come in path order");
        }
        for prefix in ["/a", "a/", "/a-", "/b/a", "/a/b/", "/", "//"] {
            let wanted = if prefix.starts_with('/') { prefix.to_owned() } else { format!("/{prefix}") };
            let expected: BTreeSet<_> =
                expected.iter().filter(|seen| seen.1.to_string().starts_with(&wanted)).cloned().collect();
            let listed: BTreeSet<_> = all(&fixture.store, user, Some(prefix), 2).iter().map(visible_file).collect();
            assert_eq!(listed, expected, "to user {user} below {prefix}");
        }
        let held: BTreeSet<u64> = query::locks(&fixture.store, user_id(user), None, 1000)
            .expect("no fault in memory")
            .expect("an account may list its locks")
            .locks
            .iter()
            .map(|lock| lock.fence.0)
            .collect();
        let expected = fixture
            .model
            .nodes
            .iter()
            .filter(|(place, _)| fixture.model.access(user, place).is_some())
            .filter_map(|(place, _)| fixture.model.active_lock(place).filter(|lock| lock.user == user))
            .map(|lock| lock.fence);
        assert_eq!(held, expected.collect());
    }
}

/// Replays a log over an overlay in batches, as `consensus` does, through the bytes of the log.
fn replay(log: &[StampedProposal], batch: usize) -> MemoryStore {
    let mut base = MemoryStore::new();
    let (mut index, mut schema) = (0, Schema::FIRST);
    for entries in log.chunks(batch) {
        let mut overlay = StoreOverlay::new(&base);
        for entry in entries {
            index += 1;
            if let Command::RaiseSchema(raise) = &entry.proposal.command {
                schema = raise.to.0;
            }
            let bytes = LogEntry::from(entry.clone()).encode(schema);
            let read = LogEntry::decode(&bytes).expect("what was written can be read").into_stamped().next();
            let read = read.expect("one proposal");
            assert_eq!(&read, entry);
            apply(&mut overlay, index, &read).expect("no fault in memory").ok();
        }
        for (table, key, value) in overlay.into_changes() {
            match value {
                Some(value) => base.put(table, &key, &value),
                None => base.delete(table, &key),
            }
            .expect("no fault in memory");
        }
    }
    base
}

/// `PROPTEST_CASES` sets the number of cases. A failure prints the shortest sequence that still fails, which can become
/// a test of its own.
fn config() -> ProptestConfig {
    let mut config = ProptestConfig { failure_persistence: None, ..ProptestConfig::default() };
    if std::env::var_os("PROPTEST_CASES").is_none() {
        config.cases = 400;
    }
    if ringmaster_testkit::rerun::inject_from_env() {
        // Catching an injected bug must not depend on luck, and needs no shrinking.
        config.rng_seed = RngSeed::Fixed(1);
        config.max_shrink_iters = 0;
    }
    config
}

proptest! {
    #![proptest_config(config())]

    #[test]
    fn the_model_agrees_and_no_invariant_breaks(steps in step_sequence()) {
        let mut fixture = Fixture::new();
        for step in &steps {
            fixture.step(step);
            assert_consistent(&fixture.store);
        }
        assert_listings_as_modelled(&fixture);
        fixture.assert_properties_as_modelled();
        fixture.assert_objects_as_modelled();
    }

    #[test]
    fn directories_are_kept_and_removed_as_modelled(steps in folders::step_sequence()) {
        let mut fixture = Fixture::new();
        for step in &steps {
            fixture.step(step);
            fixture.assert_objects_as_modelled();
        }
        assert_consistent(&fixture.store);
    }

    #[test]
    fn equal_logs_give_equal_bytes(steps in step_sequence(), batch in 1..40_usize) {
        let fixture = run_steps(&steps);
        prop_assert!(replay(&fixture.log, batch) == fixture.store);
    }

    #[test]
    fn nothing_is_left_when_everything_is_removed(steps in step_sequence()) {
        let mut fixture = run_steps(&steps);
        for user in 0..USERS {
            let root = FileRef::Path(PathRef { owner: None, path: FilePath::default() });
            for with in 0..USERS + GROUPS {
                // A root cannot be deleted, so revoke its grants. Usually there are none.
                fixture.run(Command::Unshare(command::Unshare { user: user_id(user), file: root.clone(), with: name(with) })).ok();
            }
            let children = query::list(&fixture.store, user_id(user), &root, None, 1000);
            for child in children.expect("no fault in memory").expect("a root can be listed").stats {
                if let Some(lock) = child.lock {
                    fixture.model.now = fixture.model.now.max(lock.deadline.0);
                }
                fixture.run(Command::Expire(command::Expire { limit: 1000 })).expect("expiry is never refused");
                let file = FileRef::Id(child.file_id);
                let command =
                    Command::Delete(command::Delete { user: user_id(user), file, recursive: true, precondition: None, lock: None, permanently: true, break_locks: true });
                fixture.run(command).expect("an owner may delete everything");
            }
        }
        for user in 0..USERS {
            while let Ok(Outcome::Progress { more: true, .. }) =
                fixture.run(command::EmptyTrash { user: user_id(user), file_id: None }.into())
            {}
        }
        for sent in 0..fixture.model.uploads.len() {
            for user in 0..USERS {
                fixture.run(command::EndUpload { user: user_id(user), upload_id: uploads::id_of(sent) }.into()).expect("it is no more");
            }
        }
        for sent in 0..fixture.model.parts.len() {
            for user in 0..USERS {
                // An upload that is being completed cannot be aborted, but expires.
                fixture.run(command::EndUpload { user: user_id(user), upload_id: parts::id_of(sent) }.into()).ok();
            }
        }
        fixture.model.now += parts::COMPLETION_TTL_MS;
        // Unreferenced contents linger for their readers from the time when their entries were reaped.
        for ms in [0, PAST_EXPIRY_MS] {
            fixture.model.now += ms;
            while let Ok(Outcome::Progress { more: true, .. }) = fixture.run(Command::Expire(command::Expire { limit: 500 })) {}
            while let Ok(Outcome::Progress { more: true, .. }) = fixture.run(Command::Reap(command::Reap { limit: 1, ..Default::default() })) {}
        }
        assert_consistent(&fixture.store);
        let rows = |table| fixture.store.scan(table, &[], None, 1000).expect("no fault in memory").len();
        prop_assert_eq!(rows(Table::Entries), USERS);
        // Roots keep their retention settings.
        prop_assert!(rows(Table::Retention) <= USERS);
        prop_assert!(rows(Table::Properties) <= 3 * USERS);
        for table in [Table::Names, Table::Placements, Table::Grants, Table::GrantsByFile, Table::Locks, Table::Repairs, Table::Contents, Table::Extents, Table::Dead, Table::Uploads, Table::Parts, Table::Pieces, Table::Pins, Table::Versions, Table::Trash, Table::Usage] {
            prop_assert_eq!(rows(table), 0, "{:?}", table);
        }
        for server in query::servers(&fixture.store).expect("no fault in memory") {
            prop_assert_eq!((server.primaries, server.backups, server.bytes), (0, 0, 0));
        }
    }
}

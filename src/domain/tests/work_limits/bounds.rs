//! Commands and pages stop at their limits and lose nothing. At schema 2, commands keep their earlier results.

use ringmaster_domain::terms::FileRef;
use ringmaster_domain::{ReadStore, RejectionKind, Schema, Table, command, query};

use crate::cluster::{ADA, BOB, Cluster, file};
use crate::fixture::{deep, deny, deny_if, named, pattern, range_lock, renewal, shared_lock, slow_search, write_share};

#[test]
fn expensive_renewals_check_their_files_in_turn() {
    for (schema, expected) in [(Schema::SECOND, 0..1), (Schema::THIRD, 1..5)] {
        let mut cluster = Cluster::with_shared_bucket(schema);
        let files = cluster.fill(&deep(0), 25);
        let lease = cluster.lease(&files);
        cluster.set_policy(vec![deny(&slow_search()), deny("*/24")]);
        let renewed = (0..25).take_while(|_| cluster.run(renewal(lease)).is_ok()).count();
        assert!(expected.contains(&renewed), "{renewed} renewals at {schema:?}");
        assert!(cluster.run(renewal(lease)).is_err(), "a retry does not skip the denied file");
        cluster.assert_consistent();
    }
}

#[test]
fn an_ordinary_policy_reaches_no_limit() {
    let mut cluster = Cluster::with_shared_bucket(Schema::THIRD);
    let files = cluster.fill("/b/projects/current/reports", 1000);
    let lease = cluster.lease(&files[..400]);
    for id in files {
        cluster.must(shared_lock(BOB, FileRef::Id(id)));
    }
    cluster.set_policy(["b/private/*", "b/*.exe", "b/*/secret/*", "b/*/399"].map(deny).into());
    assert_eq!(cluster.run(renewal(lease)).map_err(|it| it.kind), Err(RejectionKind::VersionConflict));
    cluster.must(write_share("/b/projects", "bob"));
}

#[test]
fn locks_that_are_too_expensive_to_check_block_a_new_share_but_no_revocation() {
    for (schema, refusal) in [(Schema::SECOND, None), (Schema::THIRD, Some(RejectionKind::TooManyRequests))] {
        let mut cluster = Cluster::with_shared_bucket(schema);
        for id in cluster.fill(&deep(0), 15) {
            cluster.must(shared_lock(BOB, FileRef::Id(id)));
        }
        cluster.set_policy(vec![deny(&slow_search())]);
        assert_eq!(cluster.run(write_share("/b/0", "bob")).err().map(|it| it.kind), refusal);
        assert_eq!(cluster.delete("/b/0").map_err(|it| it.kind), Err(RejectionKind::Locked));
        cluster.must(command::Unshare { user: ADA, file: file("/b"), with: "bob".to_owned() }.into());
        cluster.must(write_share("/b", "bob"));
        cluster.assert_consistent();
    }
}

#[test]
fn a_lease_on_files_with_many_ranges_ends_in_steps() {
    let mut cluster = Cluster::with_shared_bucket(Schema::THIRD);
    let files = cluster.fill("/b", 120);
    let lease = cluster.lease(&files);
    cluster.multiply_ranges(lease, files[0], 200);
    let locked = |cluster: &Cluster| cluster.store.scan(Table::RangeLocks, &[], None, 1000).expect("no fault").len();
    cluster.must(command::EndLease { user: BOB, lease }.into());
    assert_eq!(locked(&cluster), 20);
    assert!(cluster.run(renewal(lease)).is_err() && cluster.run(range_lock(lease, files[0], 0)).is_err());
    cluster.assert_consistent();
    cluster.now += 1;
    cluster.must(command::Expire { limit: 500 }.into());
    assert_eq!(locked(&cluster), 0);
    cluster.assert_consistent();
}

#[test]
fn pages_are_charged_per_folder_and_always_advance() {
    let mut cluster = Cluster::with_shared_bucket(Schema::THIRD);
    // This search is charged in full, but fails quickly.
    let search = format!("*#{}*", "?".repeat(98));
    cluster.set_policy(vec![deny_if("s3:prefix", vec![pattern(&search), pattern("*/7/")])]);
    cluster.mkdir(&deep(0));
    let start = cluster.changes(None).position;
    cluster.fill(&deep(0), 7);
    for number in 7..70 {
        cluster.write(&format!("{}/{number}/f", deep(0)));
    }
    let first = cluster.changes(Some(start));
    let second = cluster.changes(Some(first.position));
    assert!(first.more && !second.more);
    assert_eq!(first.events.len() + second.events.len(), 7 + 63 + 62);

    for is_search in [false, true] {
        let (mut cursor, mut sizes) = (None::<String>, Vec::new());
        while sizes.is_empty() || cursor.is_some() {
            let page = if is_search {
                query::search(&cluster.store, BOB, &named("/b"), &|name| name == "f", cursor.as_deref(), 1000)
            } else {
                query::all(&cluster.store, BOB, None, cursor.as_deref(), 1000)
            };
            let page = page.expect("no fault").expect("bob has a share");
            sizes.push(page.stats.len());
            assert!(sizes.len() < 10, "{sizes:?}");
            cursor = page.next;
        }
        assert!(sizes.len() > 1);
        assert_eq!(sizes.iter().sum::<usize>(), if is_search { 62 } else { 69 });
    }
}

#[test]
fn a_command_reads_the_grants_of_many_groups_once() {
    let mut cluster = Cluster::with_shared_bucket(Schema::THIRD);
    let id = cluster.fill(&deep(0), 1)[0];
    cluster.share_with_groups(30, &[deep(0)]);
    cluster.must(command::Unshare { user: ADA, file: file("/b"), with: "bob".to_owned() }.into());
    let refusal = cluster.run(shared_lock(BOB, FileRef::Id(id))).map_err(|it| it.kind);
    assert_eq!(refusal, Err(RejectionKind::Forbidden));
    cluster.must(write_share("/b/0", "group7"));
    cluster.must(shared_lock(BOB, FileRef::Id(id)));
    // One check without the cache reads two rows for each of the 3,690 grants.
    assert!(cluster.reads < 7_000, "{} reads", cluster.reads);
}

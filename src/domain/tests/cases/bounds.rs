//! No command touches more than about a thousand rows.

use ringmaster_domain::ReadStore;
use ringmaster_domain::response::Outcome;
use ringmaster_domain::terms::Operation;
use ringmaster_domain::{ClusterTime, Command, Sha256, StampedProposal, Table, UserId, WallTime, apply, query};
use ringmaster_domain::{Proposal, command};

use crate::cases::cluster::{ADA, Cluster, file};

/// Maximum number of rows that one command may touch.
const MAX_ROWS: usize = 1100;

#[test]
fn large_directory_is_deleted_at_once_and_reaped_in_steps() {
    let mut cluster = Cluster::new();
    for number in 0..700 {
        cluster.write(&format!("/big/{}/{number}", number % 7));
    }
    cluster.delete("/big").expect("ada may delete");
    assert!(cluster.touched < 10, "{}", cluster.touched);
    let mut steps = 0;
    loop {
        let Outcome::Progress { more, .. } =
            cluster.must(Command::Reap(command::Reap { limit: u32::MAX, ..Default::default() }))
        else {
            panic!("no progress")
        };
        assert!(cluster.touched <= MAX_ROWS, "{}", cluster.touched);
        steps += 1;
        if !more {
            break;
        }
        cluster.assert_consistent();
    }
    assert!(steps > 3, "{steps}");
    cluster.assert_consistent();
    assert!(!query::trash_pending(&cluster.store, cluster.time(), ClusterTime(0)).expect("no fault"));
    assert_eq!(cluster.store.scan(Table::Placements, &[], None, 1).expect("no fault"), []);
}

/// A directory is reaped after all its entries, including those that take several steps.
#[test]
fn reaper_does_not_skip_a_file_with_many_versions() {
    let mut cluster = Cluster::new();
    let policy = ringmaster_domain::terms::Policy { versions_keep: 100, ..Default::default() };
    cluster.must(command::SetPolicy(policy).into());
    for name in ["a", "b", "c"] {
        let path = format!("/d/{name}");
        cluster.write(&path);
        for _ in 0..if name == "b" { 30 } else { 2 } {
            let content = cluster.content();
            let update = command::Update { user: ADA, file: file(&path), content, precondition: None, lock: None };
            cluster.must(update.into());
        }
    }
    let all = command::Delete {
        user: ADA,
        file: file("/d"),
        recursive: true,
        precondition: None,
        lock: None,
        permanently: true,
        break_locks: false,
    };
    cluster.must(all.into());
    while let Outcome::Progress { more: true, .. } =
        cluster.must(command::Reap { limit: 1000, ..Default::default() }.into())
    {
        cluster.assert_consistent();
    }
    cluster.assert_consistent();
    for table in [Table::Contents, Table::Versions, Table::Usage] {
        assert_eq!(cluster.store.scan(table, &[], None, 1).expect("no fault"), [], "{table:?}");
    }
}

#[test]
fn widely_shared_file_is_deleted_through_the_trash() {
    let mut cluster = Cluster::new();
    cluster.write("/popular");
    for number in 0..1500 {
        let name = format!("user{number}");
        cluster.signup(&name);
        cluster.share("/popular", &name);
    }
    cluster.delete("/popular").expect("ada may delete");
    assert!(cluster.touched < 10, "{}", cluster.touched);
    assert!(query::stat(&cluster.store, ADA, &file("/popular")).expect("no fault").is_err());
    while let Outcome::Progress { more: true, .. } =
        cluster.must(Command::Reap(command::Reap { limit: u32::MAX, ..Default::default() }))
    {
        assert!(cluster.touched <= MAX_ROWS, "{}", cluster.touched);
        cluster.assert_consistent();
    }
    assert_eq!(cluster.store.scan(Table::Grants, &[], None, 1).expect("no fault"), []);
    cluster.assert_consistent();
}

#[test]
fn expired_rows_are_removed_in_batches() {
    let mut cluster = Cluster::new();
    for number in 0..600 {
        let operation = Operation {
            user: UserId(9),
            id: format!("op{number}"),
            fingerprint: Sha256([0; 32]),
            until: None,
            keeps_parents: false,
            from: String::new(),
            shown: Vec::new(),
        };
        let proposal = Proposal {
            operation: Some(operation),
            key: None,
            session: None,
            permit: None,
            client: None,
            command: Command::CloseSession(command::CloseSession { token_hash: Sha256([0; 32]) }),
        };
        let stamped = StampedProposal { at: ClusterTime(0), wall: WallTime(0), proposal };
        apply(&mut cluster.store, 1, &stamped).expect("no fault").expect("closing is never refused");
    }
    cluster.now = query::policy(&cluster.store).expect("no fault").operation_ttl_ms;
    assert!(!query::due(&cluster.store, ClusterTime(cluster.now - 1)).expect("no fault"));
    let mut ended = Vec::new();
    while query::due(&cluster.store, ClusterTime(cluster.now)).expect("no fault") {
        let Outcome::Progress { rows, .. } = cluster.must(Command::Expire(command::Expire { limit: u32::MAX })) else {
            panic!("no progress")
        };
        assert!(cluster.touched <= MAX_ROWS, "{}", cluster.touched);
        ended.push(rows);
        cluster.assert_consistent();
    }
    assert_eq!(ended, [500, 100]);
    assert_eq!(cluster.store.scan(Table::Operations, &[], None, 1).expect("no fault"), []);
}

/// A new leader's timestamps may lag a little. Cluster time then stands still, and deadlines stay valid.
#[test]
fn cluster_time_never_runs_backwards() {
    let mut cluster = Cluster::new();
    cluster.now = 5000;
    let token = Sha256([3; 32]);
    cluster.must(Command::OpenSession(command::OpenSession { user: ADA, token_hash: token }));
    cluster.now = 100;
    cluster.must(Command::OpenSession(command::OpenSession { user: ADA, token_hash: Sha256([4; 32]) }));
    assert_eq!(query::cluster_time(&cluster.store).expect("no fault"), ClusterTime(5000));
    let ttl = query::policy(&cluster.store).expect("no fault").session_ttl_ms;
    let session = |floor| query::session(&cluster.store, &token, ClusterTime(floor)).expect("no fault");
    assert_eq!(session(0).expect("it holds").expires_at, ClusterTime(5000 + ttl));
    assert!(session(5000 + ttl - 1).is_some());
    assert!(session(5000 + ttl).is_none(), "the node's own reckoning ends it");
    cluster.must(Command::CloseSession(command::CloseSession { token_hash: token }));
    assert!(query::session(&cluster.store, &token, ClusterTime(0)).expect("no fault").is_none());
    cluster.assert_consistent();
}

#[test]
fn bootstrap_must_come_first_and_is_idempotent() {
    let mut store = ringmaster_domain::MemoryStore::new();
    let signup = Command::Signup(command::Signup { username: "ada".to_owned(), password_hash: "hash".to_owned() });
    let stamped = |command| StampedProposal { at: ClusterTime(0), wall: WallTime(0), proposal: Proposal::new(command) };
    let refused = apply(&mut store, 1, &stamped(signup)).expect("no fault").expect_err("there is no cluster");
    assert!(!refused.kind.is_final());
    assert_eq!(store, ringmaster_domain::MemoryStore::new());

    let mut cluster = Cluster::new();
    let before = cluster.store.clone();
    cluster.must(Command::Bootstrap(command::Bootstrap {
        cluster_id: ringmaster_domain::ClusterId(99),
        name: "other".to_owned(),
        policy: ringmaster_domain::terms::Policy { copies: 5, versions_keep: 0, trash_ms: 0, ..Default::default() },
    }));
    assert_eq!(cluster.store, before);
}

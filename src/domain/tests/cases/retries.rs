//! Node-generated idempotency keys, which carry their own expiry time.

use ringmaster_domain::response::Outcome;
use ringmaster_domain::terms::Operation;
use ringmaster_domain::{
    ClusterTime, Command, CommandResult, Proposal, ReadStore as _, RejectionKind, Sha256, Table, command, query,
};

use crate::cases::cluster::{ADA, Cluster, at, file};

const TTL_MS: u64 = 600_000;

fn with_operation(id: &str, until: Option<u64>, command: Command) -> Proposal {
    let operation = Operation {
        user: ADA,
        id: id.to_owned(),
        fingerprint: Sha256([1; 32]),
        from: String::new(),
        shown: Vec::new(),
        until: until.map(ClusterTime),
        keeps_parents: false,
    };
    Proposal { operation: Some(operation), ..Proposal::new(command) }
}

fn write(cluster: &mut Cluster, path: &str) -> Command {
    let content = cluster.content();
    command::Write::new(ADA, at(path), content).into()
}

fn mkdir(path: &str) -> Command {
    command::Mkdir { user: ADA, at: at(path), keeps_nothing: false }.into()
}

fn delete(path: &str) -> Command {
    let (user, file) = (ADA, file(path));
    let (recursive, permanently, break_locks) = (false, true, false);
    command::Delete { user, file, recursive, precondition: None, lock: None, permanently, break_locks }.into()
}

fn rows(cluster: &Cluster, table: Table) -> usize {
    cluster.store.scan(table, &[], None, usize::MAX).expect("no fault").len()
}

fn kind(result: CommandResult) -> Result<Outcome, RejectionKind> {
    result.map_err(|rejection| rejection.kind)
}

/// Any additional row would be written by every change.
#[test]
fn node_generated_key_costs_one_row_and_client_key_two() {
    let mut cluster = Cluster::new();
    let tables = [Table::Entries, Table::Names, Table::Contents, Table::Placements, Table::Operations, Table::Expiries];
    let mut touched = Vec::new();
    for (id, until, wanted) in [
        ("c:0", None, [1, 1, 1, 2, 1, 1]),
        ("n:1", Some(TTL_MS), [1, 1, 1, 2, 0, 1]),
        ("c:1", None, [1, 1, 1, 2, 1, 1]),
    ] {
        let before = tables.map(|table| rows(&cluster, table));
        let command = write(&mut cluster, &format!("/{id}"));
        cluster.propose(with_operation(id, until, command)).expect("it is allowed");
        touched.push(cluster.touched);
        let mut more = tables.map(|table| rows(&cluster, table));
        more.iter_mut().zip(before).for_each(|(more, before)| *more -= before);
        assert_eq!(more, wanted, "{id}");
    }
    assert_eq!(touched[1] + 1, touched[2], "{touched:?}");
    cluster.assert_consistent();
}

#[test]
fn retry_replays_the_result_until_expiry_and_then_has_no_effect() {
    let mut cluster = Cluster::new();
    cluster.now = 1000;
    let until = Some(1000 + TTL_MS);
    let (accepted, refused) =
        (with_operation("n:1", until, mkdir("/a")), with_operation("n:2", until, delete("/none")));
    let first = cluster.propose(accepted.clone());
    let rejection = cluster.propose(refused.clone());
    assert!(first.is_ok() && rejection.is_err(), "{first:?} {rejection:?}");

    cluster.now += TTL_MS - 1;
    assert!(!query::due(&cluster.store, cluster.time()).expect("no fault"));
    assert_eq!(cluster.propose(accepted.clone()), first);
    assert_eq!(cluster.propose(refused.clone()), rejection);
    let mut another = with_operation("n:1", until, mkdir("/c"));
    another.operation.as_mut().expect("it has one").fingerprint = Sha256([2; 32]);
    assert_eq!(kind(cluster.propose(another)), Err(RejectionKind::IdempotencyKeyReused));
    cluster.assert_consistent();

    // Both before and after the expired records are deleted.
    cluster.now += 1;
    cluster.must(delete("/a"));
    for _ in 0..2 {
        for late in [&accepted, &refused] {
            assert_eq!(kind(cluster.propose(late.clone())), Err(RejectionKind::OutcomeUnknown));
            assert_eq!(cluster.touched, 0, "it leaves nothing");
        }
        let ended = cluster.must(Command::Expire(command::Expire { limit: 10 }));
        assert!(matches!(ended, Outcome::Progress { more: false, .. }), "{ended:?}");
        assert_eq!((rows(&cluster, Table::Operations), rows(&cluster, Table::Expiries)), (0, 0));
    }
    cluster.assert_consistent();
}

#[test]
fn rejects_keys_with_an_expiry_out_of_range() {
    let mut cluster = Cluster::new();
    for until in [0, 61 * 24 * 3_600_000, u64::MAX] {
        let refused = cluster.propose(with_operation("n:1", Some(until), mkdir("/a")));
        assert_eq!(kind(refused), Err(RejectionKind::OutcomeUnknown), "{until}");
    }
    assert_eq!(rows(&cluster, Table::Expiries), 0);
}

/// Each key is a single row, so one `Expire` removes as many keys as its limit allows.
#[test]
fn expired_keys_are_removed_in_batches() {
    let mut cluster = Cluster::new();
    for number in 0..600 {
        let command = command::CloseSession { token_hash: Sha256([0; 32]) }.into();
        cluster
            .propose(with_operation(&format!("n:{number}"), Some(TTL_MS), command))
            .expect("closing is never refused");
    }
    cluster.now = TTL_MS;
    for rows in [500, 100] {
        let ended = cluster.must(Command::Expire(command::Expire { limit: u32::MAX }));
        assert_eq!(ended, Outcome::Progress { rows, more: rows == 500 });
        // The two extra rows are the clock and the cursor.
        assert!(cluster.touched <= rows as usize + 2, "{}", cluster.touched);
        cluster.assert_consistent();
    }
}

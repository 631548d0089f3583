//! Node-generated idempotency keys, which carry their own expiry time.

use ringmaster_domain::response::Outcome;
use ringmaster_domain::terms::Operation;
use ringmaster_domain::{
    ClusterTime, Command, CommandResult, Proposal, ReadStore as _, RejectionKind, Sha256, Table, command, query,
};

use crate::cases::cluster::{ADA, Cluster, at, file};

const KEPT_MS: u64 = 600_000;

fn under(id: &str, until: Option<u64>, command: Command) -> Proposal {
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

fn kind(answer: CommandResult) -> Result<Outcome, RejectionKind> {
    answer.map_err(|no| no.kind)
}

/// Any additional row would be written by every change.
#[test]
fn a_name_that_a_node_made_costs_one_row_and_a_clients_two() {
    let mut cluster = Cluster::new();
    let tables = [Table::Entries, Table::Names, Table::Contents, Table::Placements, Table::Operations, Table::Expiries];
    let mut touched = Vec::new();
    for (id, until, wanted) in [
        ("c:0", None, [1, 1, 1, 2, 1, 1]),
        ("n:1", Some(KEPT_MS), [1, 1, 1, 2, 0, 1]),
        ("c:1", None, [1, 1, 1, 2, 1, 1]),
    ] {
        let before = tables.map(|table| rows(&cluster, table));
        let command = write(&mut cluster, &format!("/{id}"));
        cluster.propose(under(id, until, command)).expect("it is allowed");
        touched.push(cluster.touched);
        let mut more = tables.map(|table| rows(&cluster, table));
        more.iter_mut().zip(before).for_each(|(more, before)| *more -= before);
        assert_eq!(more, wanted, "{id}");
    }
    assert_eq!(touched[1] + 1, touched[2], "{touched:?}");
    cluster.sound();
}

#[test]
fn a_retry_hears_the_first_answer_until_the_name_runs_out_and_does_nothing_after() {
    let mut cluster = Cluster::new();
    cluster.now = 1000;
    let until = Some(1000 + KEPT_MS);
    let (made, refused) = (under("n:1", until, mkdir("/a")), under("n:2", until, delete("/none")));
    let first = cluster.propose(made.clone());
    let no = cluster.propose(refused.clone());
    assert!(first.is_ok() && no.is_err(), "{first:?} {no:?}");

    cluster.now += KEPT_MS - 1;
    assert!(!query::due(&cluster.store, cluster.time()).expect("no fault"));
    assert_eq!(cluster.propose(made.clone()), first);
    assert_eq!(cluster.propose(refused.clone()), no);
    let mut another = under("n:1", until, mkdir("/c"));
    another.operation.as_mut().expect("it has one").fingerprint = Sha256([2; 32]);
    assert_eq!(kind(cluster.propose(another)), Err(RejectionKind::IdempotencyKeyReused));
    cluster.sound();

    // Both before and after the expired records are deleted.
    cluster.now += 1;
    cluster.must(delete("/a"));
    for _ in 0..2 {
        for late in [&made, &refused] {
            assert_eq!(kind(cluster.propose(late.clone())), Err(RejectionKind::OutcomeUnknown));
            assert_eq!(cluster.touched, 0, "it leaves nothing");
        }
        let ended = cluster.must(Command::Expire(command::Expire { limit: 10 }));
        assert!(matches!(ended, Outcome::Progress { more: false, .. }), "{ended:?}");
        assert_eq!((rows(&cluster, Table::Operations), rows(&cluster, Table::Expiries)), (0, 0));
    }
    cluster.sound();
}

#[test]
fn a_name_that_would_hardly_ever_run_out_is_refused() {
    let mut cluster = Cluster::new();
    for until in [0, 61 * 24 * 3_600_000, u64::MAX] {
        let refused = cluster.propose(under("n:1", Some(until), mkdir("/a")));
        assert_eq!(kind(refused), Err(RejectionKind::OutcomeUnknown), "{until}");
    }
    assert_eq!(rows(&cluster, Table::Expiries), 0);
}

/// Each key is a single row, so one `Expire` removes as many keys as its limit allows.
#[test]
fn names_that_have_run_out_end_in_batches() {
    let mut cluster = Cluster::new();
    for number in 0..600 {
        let command = command::CloseSession { token_hash: Sha256([0; 32]) }.into();
        cluster.propose(under(&format!("n:{number}"), Some(KEPT_MS), command)).expect("closing is never refused");
    }
    cluster.now = KEPT_MS;
    for rows in [500, 100] {
        let ended = cluster.must(Command::Expire(command::Expire { limit: u32::MAX }));
        assert_eq!(ended, Outcome::Progress { rows, more: rows == 500 });
        // The two extra rows are the clock and the cursor.
        assert!(cluster.touched <= rows as usize + 2, "{}", cluster.touched);
        cluster.sound();
    }
}

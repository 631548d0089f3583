//! Inconsistent server counters are recounted correctly despite concurrent changes.

use std::collections::BTreeSet;

use proptest::prelude::*;
use ringmaster_domain::plan::{LeaderObservations, MaintenanceTask};
use ringmaster_domain::terms::{FileRef, NewContent, PathRef, Receipt};
use ringmaster_domain::{
    BlobId, ClusterTime, Command, CopyId, Epoch, FilePath, Outcome, ReadStore, RejectionKind, ServerId, Sha256, Store,
    Table, UserId, check, command, plan, query,
};

use crate::faults::fixture::Fixture;

const ADA: UserId = UserId(1);
/// More than two batches at each server.
const FILES: u64 = 600;

/// A server's row without its counters: fields 9 to 11.
fn without_counters(row: &[u8]) -> Vec<u8> {
    fn varint(bytes: &[u8], at: &mut usize) -> usize {
        let (mut value, mut shift) = (0, 0);
        loop {
            let byte = bytes[*at];
            *at += 1;
            value |= usize::from(byte & 0x7f) << shift;
            shift += 7;
            if byte < 0x80 {
                return value;
            }
        }
    }
    let (mut at, mut stripped) = (1, vec![row[0]]);
    while at < row.len() {
        let start = at;
        let key = varint(row, &mut at);
        let value = varint(row, &mut at);
        at += if key & 7 == 2 { value } else { 0 };
        if !(9..=11).contains(&(key >> 3)) {
            stripped.extend_from_slice(&row[start..at]);
        }
    }
    stripped
}

fn content(fixture: &Fixture, blob: u64) -> NewContent {
    let receipt = |id| {
        let server = query::server(&fixture.counting, ServerId(id)).expect("no fault").expect("it is known");
        Receipt {
            server_id: ServerId(id),
            epoch: server.epoch,
            copy_id: CopyId(blob.into()),
            received_at: ClusterTime(fixture.now),
        }
    };
    NewContent {
        // Scatter the ids, so that new blobs fall on both sides of the recount's cursor.
        blob_id: BlobId(u128::from(blob.wrapping_mul(0x9e37_79b9_7f4a_7c15))),
        size: 10 + blob % 7,
        sha256: Sha256([1; 32]),
        content_type: String::new(),
        receipts: [1 + blob % 2, 2 - blob % 2].map(receipt).to_vec(),
        attributes: None,
    }
}

fn at(file: u64) -> PathRef {
    PathRef { owner: None, path: FilePath::parse(&format!("/{file}")).expect("the path is valid") }
}

fn write(fixture: &mut Fixture, file: u64) {
    let content = content(fixture, file);
    fixture.run(command::Write::new(ADA, at(file), content).into()).ok();
}

fn delete(fixture: &mut Fixture, file: u64) {
    let file = FileRef::Path(at(file));
    let delete = command::Delete {
        user: ADA,
        file,
        recursive: false,
        precondition: None,
        lock: None,
        permanently: true,
        break_locks: false,
    };
    fixture.run(delete.into()).ok();
}

/// Two servers with many files, whose counters are zero.
fn damaged() -> Fixture {
    let mut fixture = Fixture::bootstrapped();
    fixture.signup("a");
    fixture.servers(2);
    for file in 0..FILES {
        write(&mut fixture, file);
    }
    for (key, value) in fixture.counting.scan(Table::Servers, &[], None, 10).expect("no fault") {
        fixture.counting.put(Table::Servers, &key, &without_counters(&value)).expect("no fault");
    }
    fixture
}

fn recounting(fixture: &Fixture) -> Vec<ServerId> {
    let servers = query::servers(&fixture.counting).expect("no fault");
    servers.iter().filter(|server| server.recount.is_some()).map(|server| server.server_id).collect()
}

fn recounts(fixture: &Fixture) -> Vec<Command> {
    let observed = LeaderObservations {
        now: ClusterTime(fixture.now),
        room: 10,
        suspect: BTreeSet::new(),
        ..LeaderObservations::default()
    };
    let tasks = plan(&fixture.counting, &observed).expect("no fault").tasks;
    let as_recount = |task| match task {
        MaintenanceTask::Propose(command @ Command::Recount(_)) => Some(command),
        _ => None,
    };
    tasks.into_iter().filter_map(as_recount).collect()
}

fn assert_consistent(fixture: &Fixture) {
    let violations = check(&fixture.counting).expect("no fault");
    assert!(violations.is_empty(), "{violations:#?}");
}

#[test]
fn counter_underflow_starts_a_batched_recount() {
    let mut fixture = damaged();
    assert!(recounts(&fixture).is_empty(), "nobody has noticed yet");
    delete(&mut fixture, 0);
    assert_eq!(recounting(&fixture), [ServerId(1), ServerId(2)]);
    assert_consistent(&fixture);
    // The counters are not trusted during the recount.
    fixture.run(command::Drain { server_id: ServerId(1) }.into()).expect("it is known");
    let refusal = fixture.run(command::RemoveServer { server_id: ServerId(1) }.into()).expect_err("it has files");
    assert_eq!(refusal.kind, RejectionKind::NotEmpty);
    for command in recounts(&fixture) {
        let mut batches = 1;
        while let Outcome::Progress { more: true, rows } = fixture.run(command.clone()).expect("it is taken") {
            assert_eq!(rows, 250);
            batches += 1;
        }
        assert_eq!(batches, 3);
        assert_consistent(&fixture);
    }
    assert!(recounting(&fixture).is_empty() && recounts(&fixture).is_empty());
    let server = query::server(&fixture.counting, ServerId(1)).expect("no fault").expect("it is known");
    assert_eq!(server.named(), FILES - 1);
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 6, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn recount_includes_concurrent_changes(steps in proptest::collection::vec((0..8_u8, 0..2 * FILES), 20..80)) {
        let mut fixture = damaged();
        delete(&mut fixture, 0);
        for (act, file) in steps {
            fixture.now += 20_000;
            match act {
                0 => {
                    for command in recounts(&fixture) {
                        fixture.run(command).expect("it is taken");
                    }
                }
                1 => {
                    let (server_id, epoch) = (ServerId(1 + file % 2), Epoch(1 + file % 3));
                    fixture.run(command::ServerDown { server_id, epoch, incarnation: None }.into()).ok();
                }
                2 => {
                    fixture.run(crate::faults::fixture::registration(file % 2)).ok();
                }
                3 => {
                    let content = content(&fixture, file + 10_000 + fixture.now);
                    let update = command::Update {
                        user: ADA,
                        file: FileRef::Path(at(file)),
                        content,
                        precondition: None,
                        lock: None,
                    };
                    fixture.run(update.into()).ok();
                }
                4 | 5 => delete(&mut fixture, file),
                _ => write(&mut fixture, file),
            }
            if act < 3 {
                assert_consistent(&fixture);
            }
        }
        while !recounting(&fixture).is_empty() {
            for command in recounts(&fixture) {
                fixture.run(command).expect("it is taken");
            }
        }
        assert_consistent(&fixture);
    }
}

//! Inventory and maintenance queries on small in-memory clusters.

mod cost;
mod object_versions;

use super::*;
use crate::rows::SweepKind;
use crate::terms::{FileRef, NewContent, PathRef, Receipt};
use crate::{
    BlobId, ClusterId, Command, CopyAt, CopyId, CopySum, Epoch, MemoryStore, Outcome, Permission, Proposal,
    RejectionKind, ServerUuid, Sha256, StampedProposal, apply, command,
};

const ADA: UserId = UserId(1);
const BOB: UserId = UserId(2);
const HOUR_MS: u64 = 60 * 60 * 1000;
const FIRST: InventoryReporter = InventoryReporter { server_id: ServerId(1), epoch: Epoch(1) };

/// A cluster with the accounts ada and bob and three servers.
struct Fixture {
    store: MemoryStore,
    now: u64,
}

impl Fixture {
    fn new() -> Self {
        let mut fixture = Self { store: MemoryStore::new(), now: 0 };
        let policy = crate::terms::Policy::default();
        fixture.run(Command::Bootstrap(command::Bootstrap {
            cluster_id: ClusterId(1),
            name: "stage".to_owned(),
            policy,
        }));
        for name in ["ada", "bob"] {
            fixture
                .run(Command::Signup(command::Signup { username: name.to_owned(), password_hash: "hash".to_owned() }));
        }
        for uuid in 1..=3 {
            fixture.register(uuid);
        }
        fixture
    }

    fn run(&mut self, command: Command) -> Outcome {
        let (at, wall) = (ClusterTime(self.now), WallTime(self.now));
        let stamped = StampedProposal { at, wall, proposal: Proposal::new(command) };
        apply(&mut self.store, 1, &stamped).expect("no fault in memory").expect("the command is allowed")
    }

    fn register(&mut self, uuid: u128) {
        let (url, zone) = (format!("http://server{uuid}"), String::new());
        let uuid = ServerUuid(uuid);
        self.run(Command::RegisterServer(command::RegisterServer {
            uuid,
            url,
            zone,
            capacity: 0,
            last: None,
            next: None,
            doubts: false,
        }));
    }

    /// Writes a file as Ada. Its blob and copies have the id `id`.
    fn write(&mut self, id: u128, servers: [u64; 2]) -> FileId {
        let received_at = ClusterTime(self.now);
        let receipt =
            |server| Receipt { server_id: ServerId(server), epoch: Epoch(1), copy_id: CopyId(id), received_at };
        let content = NewContent {
            blob_id: BlobId(id),
            size: 10,
            sha256: Sha256([1; 32]),
            content_type: String::new(),
            receipts: servers.map(receipt).to_vec(),
            attributes: None,
        };
        let path = FilePath::parse(&format!("/{id}")).expect("a path");
        match self.run(Command::Write(command::Write {
            user: ADA,
            at: PathRef { owner: None, path },
            content,
            replace: None,
            locked: None,
        })) {
            Outcome::Stat(stat) => stat.file_id,
            other => panic!("a write was answered {other:?}"),
        }
    }

    fn report(&mut self, id: u128) {
        self.run(Command::Report(command::Report { copies: vec![copy_at(id, id)] }));
    }

    fn down(&mut self, server: u64) {
        self.run(Command::ServerDown(command::ServerDown {
            server_id: ServerId(server),
            epoch: Epoch(1),
            incarnation: None,
        }));
    }

    fn surplus(&self, held: &[ReportedBlob]) -> SurplusCopies {
        surplus(&self.store, FIRST, held).expect("no fault in memory").expect("not refused")
    }

    fn missing(&self, range: BlobRange, held: &[ReportedBlob], limit: usize) -> MissingCopies {
        missing(&self.store, FIRST, range, held, limit).expect("no fault in memory").expect("not refused")
    }

    fn maintenance(&self) -> MaintenanceBacklog {
        backlog(&self.store).expect("no fault in memory")
    }

    fn at_risk(&self, viewer: StatusViewer) -> Vec<AtRiskFile> {
        at_risk(&self.store, viewer).expect("no fault in memory")
    }
}

/// A copy on the first server.
fn copy_at(blob: u128, copy: u128) -> CopyAt {
    CopyAt { server_id: ServerId(1), blob_id: BlobId(blob), copy_id: CopyId(copy) }
}

fn held(blob: u128, copy: u128, age_ms: u64) -> ReportedBlob {
    ReportedBlob { blob_id: BlobId(blob), copy: Some(ReportedCopy { copy_id: CopyId(copy), age_ms }) }
}

fn unreadable(blob: u128) -> ReportedBlob {
    ReportedBlob { blob_id: BlobId(blob), copy: None }
}

#[test]
fn unreferenced_copy_becomes_an_orphan_when_old() {
    let mut fixture = Fixture::new();
    fixture.write(1, [1, 2]);
    let held = [held(1, 1, 2 * HOUR_MS), held(2, 9, HOUR_MS), held(3, 9, HOUR_MS - 1)];
    assert_eq!(fixture.surplus(&held), SurplusCopies { orphans: vec![copy_at(2, 9)], damaged: vec![] });
    fixture.run(Command::Condemn(command::Condemn { copies: vec![copy_at(2, 9)] }));
    assert_eq!(fixture.surplus(&held), SurplusCopies::default(), "what is listed is not listed again");
}

#[test]
fn unexpected_copy_is_kept_and_recorded_copy_is_missing() {
    let mut fixture = Fixture::new();
    fixture.write(1, [1, 2]);
    let held = [held(1, 7, 2 * HOUR_MS)];
    assert_eq!(fixture.surplus(&held), SurplusCopies::default(), "it may be the only good one: a repair takes it over");
    assert_eq!(fixture.missing(BlobRange::default(), &held, 100).copies, [copy_at(1, 1)]);
}

#[test]
fn unreadable_copy_is_reported_with_its_recorded_id() {
    let mut fixture = Fixture::new();
    fixture.write(1, [1, 2]);
    let held = [unreadable(1), unreadable(2)];
    assert_eq!(fixture.surplus(&held), SurplusCopies { orphans: vec![copy_at(2, 0)], damaged: vec![copy_at(1, 1)] });
    assert_eq!(fixture.missing(BlobRange::default(), &held, 100).copies, [], "it is known to be damaged");
    fixture.report(1);
    assert_eq!(fixture.surplus(&held).damaged, [], "it was reported before");
}

#[test]
fn missing_copies_are_paged_within_the_range() {
    let mut fixture = Fixture::new();
    for id in 1..=6 {
        fixture.write(id, if id == 4 { [2, 3] } else { [1, 2] });
    }
    let range = BlobRange { after: Some(BlobId(1)), through: Some(BlobId(5)) };
    let held = [held(3, 3, 0)];
    assert_eq!(
        fixture.missing(range, &held, 100),
        MissingCopies { copies: vec![copy_at(2, 2), copy_at(5, 5)], next: None }
    );
    let first = fixture.missing(range, &held, 2);
    assert_eq!(first, MissingCopies { copies: vec![copy_at(2, 2)], next: Some(BlobId(3)) });
    let rest = BlobRange { after: first.next, ..range };
    assert_eq!(fixture.missing(rest, &held, 2), MissingCopies { copies: vec![copy_at(5, 5)], next: None });
    fixture.report(5);
    assert_eq!(fixture.missing(rest, &held, 2).copies, [], "it was reported before");
    let all = fixture.missing(BlobRange::default(), &[], 100).copies;
    assert_eq!(all, [copy_at(1, 1), copy_at(2, 2), copy_at(3, 3), copy_at(6, 6)]);
}

#[test]
fn down_server_must_register_before_reporting() {
    let mut fixture = Fixture::new();
    fixture.write(1, [1, 2]);
    fixture.down(1);
    let refused = |fixture: &Fixture, reporter| {
        let refusal = surplus(&fixture.store, reporter, &[]).expect("no fault in memory").expect_err("refused");
        assert_eq!(refusal.kind, RejectionKind::VersionConflict);
        assert!(missing(&fixture.store, reporter, BlobRange::default(), &[], 9).expect("no fault in memory").is_err());
    };
    refused(&fixture, FIRST);
    fixture.register(1);
    refused(&fixture, FIRST);
    refused(&fixture, InventoryReporter { server_id: ServerId(9), epoch: Epoch(1) });
    let back = InventoryReporter { epoch: Epoch(2), ..FIRST };
    let found = missing(&fixture.store, back, BlobRange::default(), &[], 9).expect("no fault in memory");
    assert_eq!(found.expect("not refused").copies, [], "copies of older epochs are the job's");
}

#[test]
fn healthy_cluster_has_no_pending_work() {
    let mut fixture = Fixture::new();
    fixture.write(1, [1, 2]);
    let maintenance = fixture.maintenance();
    assert_eq!(maintenance, MaintenanceBacklog { linger_ms: maintenance.linger_ms, ..MaintenanceBacklog::default() });
    assert_eq!(fixture.at_risk(StatusViewer::Admin), []);
}

#[test]
fn pending_work_is_counted_by_cause() {
    let mut fixture = Fixture::new();
    fixture.write(1, [1, 2]);
    fixture.write(2, [2, 3]);
    fixture.write(3, [1, 3]);
    fixture.now = 1_000;
    fixture.report(1);
    fixture.now = 2_000;
    fixture.down(3);
    let maintenance = fixture.maintenance();
    assert_eq!(maintenance.by_copies, [0, 1, 0, 0, 0, 0]);
    let counts = (
        maintenance.servers_down,
        maintenance.to_replace,
        maintenance.to_verify,
        maintenance.to_move,
        maintenance.bytes_left,
    );
    assert_eq!(counts, (1, 2, 0, 0, 20));
    assert_eq!((maintenance.pending(), maintenance.oldest), (3, Some(ClusterTime(1_000))));

    fixture.now = 3_000;
    fixture.register(3);
    fixture.run(Command::Drain(command::Drain { server_id: ServerId(2) }));
    let maintenance = fixture.maintenance();
    let counts = (
        maintenance.servers_down,
        maintenance.to_replace,
        maintenance.to_verify,
        maintenance.to_move,
        maintenance.bytes_left,
    );
    assert_eq!(counts, (0, 0, 2, 2, 20));
    assert_eq!(maintenance.pending(), 3);
    fixture.run(Command::Condemn(command::Condemn { copies: vec![copy_at(8, 8)] }));
    fixture.run(Command::StartSweep(command::StartSweep { kind: SweepKind::Balance }));
    let maintenance = fixture.maintenance();
    assert_eq!((maintenance.garbage, maintenance.sweeps.len(), maintenance.sweeps[0].0), (1, 1, SweepKind::Balance));
}

#[test]
fn files_at_risk_are_sorted_by_copies_and_named_only_to_readers() {
    let mut fixture = Fixture::new();
    fixture.write(1, [1, 2]);
    let two = fixture.write(2, [2, 3]);
    let three = fixture.write(3, [1, 3]);
    fixture.down(1);
    fixture.down(3);
    let share = |file_id| {
        Command::Share(command::Share {
            user: ADA,
            file: FileRef::Id(file_id),
            with: "bob".to_owned(),
            permission: Permission::Read,
        })
    };
    fixture.run(share(two));
    let all = fixture.at_risk(StatusViewer::Admin);
    let brief: Vec<_> = all.iter().map(|file| file.copies).collect();
    assert_eq!((brief, all[0].file_id), (vec![0, 1, 1], three));
    let named = |files: &[AtRiskFile]| -> Vec<String> {
        let names = files.iter().filter_map(|file| file.name.as_ref());
        names.map(|(owner, path)| format!("{owner}:{path}")).collect()
    };
    assert_eq!(named(&all), ["ada:/3", "ada:/1", "ada:/2"]);
    assert_eq!(named(&fixture.at_risk(StatusViewer::User(ADA))).len(), 3);
    let bobs = fixture.at_risk(StatusViewer::User(BOB));
    assert_eq!((bobs.len(), named(&bobs)), (3, vec!["ada:/2".to_owned()]));
}

/// A single checksum is enough to compare a file server's copies with the index.
#[test]
fn inventory_sum_covers_exactly_referenced_copies_and_garbage() {
    let mut fixture = Fixture::new();
    for id in 1..=4 {
        fixture.write(id, [1, 2]);
    }
    let of = |copies: &[(u128, u128)]| {
        let mut sum = CopySum::default();
        copies.iter().for_each(|(blob, copy)| sum.add(BlobId(*blob), CopyId(*copy)));
        sum
    };
    let agrees = |fixture: &Fixture, range, held: &[(u128, u128)]| {
        inventory_matches(&fixture.store, FIRST, range, of(held)).expect("no fault in memory").expect("not refused")
    };
    let all = BlobRange::default();
    assert!(agrees(&fixture, all, &[(1, 1), (2, 2), (3, 3), (4, 4)]));
    assert!(agrees(&fixture, BlobRange { after: Some(BlobId(1)), through: Some(BlobId(3)) }, &[(2, 2), (3, 3)]));
    assert!(agrees(&fixture, BlobRange { after: Some(BlobId(4)), through: None }, &[]));
    for other in
        [&[(1, 1), (2, 2), (3, 3)][..], &[(1, 1), (2, 2), (3, 3), (4, 9)], &[(1, 1), (2, 2), (3, 3), (4, 4), (5, 5)]]
    {
        assert!(!agrees(&fixture, all, other), "{other:?}");
    }
    // An unreferenced copy stays on the disk until it is deleted.
    let copies = vec![copy_at(7, 7)];
    fixture.run(Command::Condemn(command::Condemn { copies: copies.clone() }));
    assert!(agrees(&fixture, all, &[(1, 1), (2, 2), (3, 3), (4, 4), (7, 7)]));
    fixture.run(Command::Deleted(command::Deleted { copies }));
    assert!(agrees(&fixture, all, &[(1, 1), (2, 2), (3, 3), (4, 4)]));
    fixture.down(1);
    let refused = super::inventory_matches(&fixture.store, FIRST, all, of(&[])).expect("no fault in memory");
    assert_eq!(refused.expect_err("refused").kind, RejectionKind::VersionConflict);
}

//! Compares the encoding of each record with `src/domain/tests/golden/records.txt`. Lines may be added there, but
//! changing a line breaks all existing disks. `UPDATE_GOLDEN=1` regenerates the file.

mod accounts;
mod backup;
mod buckets;
mod folders;
mod groups;
mod history;
mod lifecycle;
mod locks;
mod machines;
mod member_keys;
mod mounts;
mod operations;
mod parts;
mod policies;
mod properties;
mod reading;
mod retention;
mod safe_mode;
mod secrets;
mod servers;
mod uploads;
mod versions;

use std::fmt::{Debug, Write as _};
use std::path::Path;

use self::versions::{extent, extent_at};
use crate::record::*;
use crate::response::{AccessLevel, ContentStat, LockStat, ReplicaStat, Stat};
use crate::rows::{
    ChildCounts, ClusterInfo, CursorRow, EmptyRow, Entry, EntryKind, GarbageHold, GarbageRow, GrantRow, Lock,
    NumberRow, Placement, QueuedRepair, RepairReason, RestoreProgress, RingOrder, SessionRow, SubtreeSpan, Sweep,
    SweepKind, User,
};
use crate::terms::{
    Etag, FileRef, LockProof, NewContent, Operation, PathRef, Policy, Precondition, Receipt, ReplicaSetChange,
    ReplicaSlot, RestoredRow,
};
use crate::{
    BlobId, ClusterId, ClusterTime, Command, CommandResult, ContentId, CopyAt, CopyId, Epoch, ExtentAt, Fence, FileId,
    FilePath, HoldId, Incarnation, LockSeed, Outcome, Permission, Rejection, RejectionKind, Replica, Schema, ServerId,
    ServerUuid, Sha256, Table, UserId, Version, WallTime, admit, check_frame, decode_result, stamp,
};
use crate::{LogEntry, Proposal, command};

struct GoldenRecords {
    lines: String,
}

impl GoldenRecords {
    fn add<R: Record + PartialEq + Debug>(&mut self, name: &str, record: &R) {
        let bytes = record.to_bytes();
        assert_eq!(&R::from_bytes(&bytes).expect("what was written can be read"), record, "{name}");
        writeln!(self.lines, "{name} {}", hex::encode(bytes)).expect("a string takes all");
    }

    fn command(&mut self, name: &str, command: Command) {
        self.add(&format!("command.{name}"), &Proposal::new(command));
    }

    fn result(&mut self, name: &str, result: CommandResult) {
        self.add(&format!("answer.{name}"), &result);
    }
}

fn digest(byte: u8) -> Sha256 {
    Sha256([byte; 32])
}

fn path(text: &str) -> FilePath {
    FilePath::parse(text).expect("the path is valid")
}

fn at() -> PathRef {
    PathRef { owner: Some("ada".to_owned()), path: path("/docs/plan") }
}

/// A policy without versions, trash or rebalancing, in the format that predates extents.
fn old_policy() -> Policy {
    Policy {
        rebalance_percent: 0,
        versions_keep: 0,
        versions_ms: 0,
        trash_ms: 0,
        extent_bytes: 0,
        part_min_bytes: 0,
        ..Policy::default()
    }
}

fn proof() -> LockProof {
    LockProof { fence: Fence(9), mac_hash: digest(9) }
}

fn new_content() -> NewContent {
    let receipt = |server| Receipt {
        server_id: ServerId(server),
        epoch: Epoch(2),
        copy_id: CopyId(u128::from(server) << 100),
        received_at: ClusterTime(1234),
    };
    NewContent {
        blob_id: BlobId(0xb10b),
        size: 1 << 40,
        sha256: digest(1),
        content_type: "text/plain".to_owned(),
        receipts: vec![receipt(1), receipt(2)],
        attributes: None,
    }
}

fn entry(kind: EntryKind) -> Entry {
    Entry {
        file_id: FileId(12),
        parent: FileId(2),
        name: "plän".to_owned(),
        owner: UserId(1),
        created_at: WallTime(1_800_000_000_000),
        modified_at: WallTime(1_800_000_000_001),
        kind,
        properties: None,
        implicit: false,
        stays: false,
        folder: None,
        deleted: false,
        deletions: 0,
        posix: None,
        moved_at: None,
    }
}

fn stat(content: bool) -> Stat {
    Stat {
        file_id: FileId(12),
        path: path("/docs/plan"),
        owner: "ada".to_owned(),
        owner_id: UserId(1),
        access: AccessLevel::Write,
        created_at: WallTime(1),
        modified_at: WallTime(2),
        content: content.then(|| ContentStat {
            version: Version(3),
            size: 77,
            sha256: Some(digest(1)),
            content_type: String::new(),
            content_id: ContentId(6),
            extents: 1,
            blob_id: BlobId(5),
            replicas: vec![ReplicaStat { server_id: ServerId(1), epoch: Epoch(2), copy_id: CopyId(3), counts: true }],
            attributes: None,
        }),
        lock: content.then(|| LockStat {
            owner: "bob".to_owned(),
            fence: Fence(8),
            expires_at: WallTime(3),
            deadline: ClusterTime(4),
            seed: LockSeed(5),
            depth: None,
            note: String::new(),
            owner_id: UserId(7),
            shared: false,
        }),
        implicit: false,
        posix: None,
    }
}

fn rows(golden: &mut GoldenRecords) {
    let directory = entry(EntryKind::Directory(SubtreeSpan { components: 2, bytes: 30 }));
    golden.add("row.directory", &directory);
    golden.add("row.directory.implicit", &Entry { implicit: true, ..directory });
    versions::rows(golden);
    retention::rows(golden);
    properties::rows(golden);
    golden.add("row.number", &NumberRow(300));
    golden.add("row.number.zero", &NumberRow(0));
    golden.add("row.nothing", &EmptyRow {});
    golden.add("row.mark", &CursorRow(vec![1, 2, 3]));
    golden.add("row.ring", &RingOrder(vec![ServerId(3), ServerId(1)]));
    golden.add("row.placement", &Placement { at: extent_at(), copy_id: CopyId(3) });
    golden.add("row.grant.read", &GrantRow { permission: Permission::Read, waits: false });
    golden.add("row.grant.write", &GrantRow { permission: Permission::Write, waits: false });
    golden.add("row.grant.waits", &GrantRow { permission: Permission::Write, waits: true });
    golden.add("row.policy", &old_policy());
    golden.add("row.policy.rebalance", &Policy { extent_bytes: 0, part_min_bytes: 0, ..Policy::default() });
    let sweep = Sweep {
        since: ClusterTime(5),
        through: Some(extent_at()),
        short: true,
        resting: true,
        again: false,
        mixed: false,
    };
    golden.add("row.sweep", &sweep);
    golden.add("row.sweep.again", &Sweep { again: true, ..sweep });
    golden.add("row.sweep.mixed", &Sweep { mixed: true, ..sweep });
    golden.add("row.replica.damaged", &Replica { damaged: true, ..extent().replicas[0] });
    golden.add("row.cluster", &ClusterInfo { cluster_id: ClusterId(1 << 127), name: "local".to_owned() });
    golden.add("row.user", &accounts::ada());
    golden.add("row.session", &accounts::session());
    locks::rows(golden);
    servers::rows(golden);
    golden.add(
        "row.garbage",
        &GarbageRow {
            since: ClusterTime(1),
            deleted_at: None,
            orphan_bytes: None,
            replaced: None,
            needs_confirmation: false,
        },
    );
    golden.add(
        "row.garbage.deleted",
        &GarbageRow {
            since: ClusterTime(1),
            deleted_at: Some(ClusterTime(0)),
            orphan_bytes: None,
            replaced: None,
            needs_confirmation: false,
        },
    );
    golden.add("row.repair.short", &QueuedRepair { reason: RepairReason::ShortWrite, since: ClusterTime(1) });
    golden.add("row.repair.bad", &QueuedRepair { reason: RepairReason::BadCopy, since: ClusterTime(1) });
    golden.add("row.hold", &GarbageHold { since: ClusterTime(1), expires_at: ClusterTime(2) });
    retention::restored(golden);
    accounts::rows(golden);
    groups::rows(golden);
    operations::add(golden);
    uploads::rows(golden);
    parts::rows(golden);
    member_keys::rows(golden);
    secrets::rows(golden);
}

fn commands(golden: &mut GoldenRecords) {
    let user = UserId(1);
    let by_id = || FileRef::Id(FileId(12));
    let by_path = || FileRef::Path(at());
    golden.add(
        "stamped",
        &LogEntry {
            at: ClusterTime(1),
            wall: WallTime(2),
            proposals: vec![Proposal {
                operation: Some(Operation {
                    user,
                    id: "key".to_owned(),
                    fingerprint: digest(3),
                    until: None,
                    keeps_parents: false,
                    from: String::new(),
                    shown: vec![proof()],
                }),
                key: None,
                session: None,
                permit: None,
                client: None,
                command: Command::Expire(command::Expire { limit: 10 }),
            }],
        },
    );
    let policy = Policy { copies: 5, ..old_policy() };
    golden.command(
        "bootstrap",
        Command::Bootstrap(command::Bootstrap {
            cluster_id: ClusterId(1),
            name: "local".to_owned(),
            policy: old_policy(),
        }),
    );
    golden.command("set_policy", Command::SetPolicy(command::SetPolicy(policy)));
    golden.command(
        "signup",
        Command::Signup(command::Signup { username: "ada".to_owned(), password_hash: "$argon2id$".to_owned() }),
    );
    golden.command("open_session", Command::OpenSession(command::OpenSession { user, token_hash: digest(1) }));
    golden.command("close_session", Command::CloseSession(command::CloseSession { token_hash: digest(1) }));
    golden.command("mkdir", Command::Mkdir(command::Mkdir { user, at: at(), keeps_nothing: false }));
    golden.command("mkdir.keeps_nothing", Command::Mkdir(command::Mkdir { user, at: at(), keeps_nothing: true }));
    let root = PathRef { owner: None, path: FilePath::default() };
    golden.command("mkdir.root", Command::Mkdir(command::Mkdir { user, at: root, keeps_nothing: false }));
    golden.command("write", Command::Write(command::Write::new(user, at(), new_content())));
    golden.command(
        "update",
        Command::Update(command::Update {
            user,
            file: by_id(),
            content: new_content(),
            precondition: Some(Precondition {
                exists: false,
                one_of: vec![Etag { file_id: FileId(12), version: Version(3) }],
            }),
            lock: Some(proof()),
        }),
    );
    golden.command(
        "update.exists",
        Command::Update(command::Update {
            user,
            file: by_path(),
            content: new_content(),
            precondition: Some(Precondition { exists: true, one_of: Vec::new() }),
            lock: None,
        }),
    );
    golden.command(
        "move",
        Command::Move(command::Move { lock: Some(proof()), ..command::Move::new(user, by_path(), at()) }),
    );
    golden.command(
        "delete",
        Command::Delete(command::Delete {
            user,
            file: by_id(),
            recursive: true,
            precondition: Some(Precondition { exists: false, one_of: Vec::new() }),
            lock: Some(proof()),
            permanently: false,
            break_locks: false,
        }),
    );
    versions::commands(golden);
    retention::commands(golden);
    properties::commands(golden);
    golden.command(
        "share",
        Command::Share(command::Share { user, file: by_id(), with: "bob".to_owned(), permission: Permission::Write }),
    );
    golden.command("unshare", Command::Unshare(command::Unshare { user, file: by_path(), with: "bob".to_owned() }));
    locks::commands(golden);
    golden.command("expire", Command::Expire(command::Expire { limit: 250 }));
    golden.command("reap", Command::Reap(command::Reap { limit: 250, ..Default::default() }));
    golden.command(
        "register_server",
        Command::RegisterServer(command::RegisterServer {
            uuid: ServerUuid(5),
            url: "http://127.0.0.1:3031".to_owned(),
            zone: "a".to_owned(),
            capacity: 6,
            last: None,
            next: None,
            doubts: false,
        }),
    );
    golden.command(
        "register_server.again",
        Command::RegisterServer(command::RegisterServer {
            uuid: ServerUuid(5),
            url: "http://127.0.0.1:3031".to_owned(),
            zone: String::new(),
            capacity: 6,
            last: Some(Incarnation(7)),
            next: Some(Incarnation(8)),
            doubts: false,
        }),
    );
    golden.command(
        "register_server.doubts",
        Command::RegisterServer(command::RegisterServer {
            uuid: ServerUuid(5),
            url: "http://127.0.0.1:3031".to_owned(),
            zone: String::new(),
            capacity: 6,
            last: Some(Incarnation(7)),
            next: Some(Incarnation(8)),
            doubts: true,
        }),
    );
    golden.command(
        "server_down",
        Command::ServerDown(command::ServerDown { server_id: ServerId(1), epoch: Epoch(2), incarnation: None }),
    );
    golden.command(
        "server_full",
        Command::ServerFull(command::ServerFull { server_id: ServerId(1), epoch: Epoch(2), full: true }),
    );
    maintenance(golden);
    backup::records(golden);
    uploads::commands(golden);
    parts::commands(golden);
    member_keys::commands(golden);
    secrets::commands(golden);
    accounts::commands(golden);
    groups::commands(golden);
}

fn maintenance(golden: &mut GoldenRecords) {
    let receipt = Receipt { server_id: ServerId(2), epoch: Epoch(3), copy_id: CopyId(4), received_at: ClusterTime(5) };
    let change = ReplicaSetChange {
        at: extent_at(),
        blob_id: BlobId(0xb10b),
        placement_rev: 6,
        slots: vec![ReplicaSlot::Kept(ServerId(1)), ReplicaSlot::Made(receipt)],
    };
    golden.command("rehome", Command::Rehome(command::Rehome { changes: vec![change] }));
    let copies = vec![CopyAt { server_id: ServerId(1), blob_id: BlobId(2), copy_id: CopyId(3) }];
    golden.command("condemn", Command::Condemn(command::Condemn { copies: copies.clone() }));
    golden.command("deleted", Command::Deleted(command::Deleted { copies: copies.clone() }));
    golden.command("report", Command::Report(command::Report { copies }));
    golden.command("drain", Command::Drain(command::Drain { server_id: ServerId(1) }));
    let restart = command::AwaitReturn { server_id: ServerId(1), within_ms: 60_000 };
    golden.command("await_return", Command::AwaitReturn(restart));
    golden.command("confirm", Command::Confirm(command::Confirm { server_id: ServerId(1), epoch: Epoch(2) }));
    golden.command("undrain", Command::Undrain(command::Undrain { server_id: ServerId(1) }));
    golden.command("remove_server", Command::RemoveServer(command::RemoveServer { server_id: ServerId(1) }));
    golden.command("start_sweep", Command::StartSweep(command::StartSweep { kind: SweepKind::Copies }));
    golden.command("stop_sweep", Command::StopSweep(command::StopSweep { kind: SweepKind::Balance }));
    golden.command(
        "advance_sweep",
        Command::AdvanceSweep(command::AdvanceSweep {
            kind: SweepKind::Balance,
            since: ClusterTime(7),
            through: Some(extent_at()),
            done: true,
            short: true,
            owed: vec![ContentId(3).start(), extent_at()],
        }),
    );
}

fn results(golden: &mut GoldenRecords) {
    golden.result("done", Ok(Outcome::Done));
    golden.result("user", Ok(Outcome::User { user_id: UserId(1), username: "ada".to_owned(), admin: true }));
    golden.result("session", Ok(Outcome::Session { expires_at: WallTime(5) }));
    golden.result("stat.file", Ok(Outcome::Stat(Box::new(stat(true)))));
    golden.result("stat.directory", Ok(Outcome::Stat(Box::new(stat(false)))));
    golden.result(
        "granted",
        Ok(Outcome::Granted {
            file_id: FileId(12),
            username: "bob".to_owned(),
            permission: Permission::Read,
            group: false,
        }),
    );
    golden.result("locked", Ok(Outcome::Locked { file_id: FileId(12), fence: Fence(8), expires_at: WallTime(5) }));
    golden.result("server", Ok(Outcome::Server { server_id: ServerId(1), epoch: Epoch(2) }));
    golden.result("progress", Ok(Outcome::Progress { rows: 3, more: true }));
    golden.result("rehomed", Ok(Outcome::Rehomed { refused: vec![0, 300] }));
    let kinds = [
        RejectionKind::InvalidRequest,
        RejectionKind::InvalidPath,
        RejectionKind::Unauthenticated,
        RejectionKind::Forbidden,
        RejectionKind::NotFound,
        RejectionKind::AlreadyExists,
        RejectionKind::NotEmpty,
        RejectionKind::VersionConflict,
        RejectionKind::IdempotencyKeyReused,
        RejectionKind::Locked,
        RejectionKind::TooManyRequests,
        RejectionKind::NoFileServer,
        RejectionKind::StorageFull,
        RejectionKind::StaleReceipt,
        RejectionKind::StaleState,
        RejectionKind::Restoring,
        RejectionKind::QuotaExceeded,
        RejectionKind::ChangeUnderWay,
    ];
    for kind in kinds {
        golden.result(&format!("rejected.{kind:?}"), Err(Rejection { kind, detail: "why".to_owned() }));
    }
    uploads::results(golden);
}

#[test]
fn records_keep_their_bytes() {
    let mut golden = GoldenRecords { lines: String::new() };
    rows(&mut golden);
    machines::records(&mut golden);
    commands(&mut golden);
    results(&mut golden);
    safe_mode::records(&mut golden);
    folders::records(&mut golden);
    history::records(&mut golden);
    policies::add(&mut golden);
    buckets::records(&mut golden);
    lifecycle::records(&mut golden);
    mounts::records(&mut golden);
    let file = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/golden/records.txt");
    if std::env::var_os("UPDATE_GOLDEN").is_some() {
        std::fs::write(&file, &golden.lines).expect("the golden file can be written");
    }
    let kept = std::fs::read_to_string(&file).expect("the golden file is there");
    for (kept, now) in kept.lines().zip(golden.lines.lines()) {
        assert_eq!(kept, now);
    }
    assert_eq!(kept.lines().count(), golden.lines.lines().count());
}

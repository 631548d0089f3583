//! The number of reads per write does not grow with the cluster.

use ringmaster_domain::terms::{FileRef, NewContent, Operation, PathRef, Receipt};
use ringmaster_domain::{
    BlobId, ClusterTime, Command, CopyId, Epoch, FilePath, Proposal, ServerId, Sha256, StampedProposal, UserId,
    WallTime, command,
};

use crate::faults::counting::AccessCounts;
use crate::faults::fixture::Fixture;

const COPIES: usize = 2;
/// Reads of the idempotency record, the account, the owner's usage, the content's id, and the parent or the file
/// itself. Tables in memory (cluster time, the policy, the servers) are not counted.
const FIXED_READS: usize = 5;
/// A read of the parent's child counts. They show whether it has directories without files, among which a new name
/// would also be looked up.
const NEW_NAME_READS: usize = 1;
/// Reads that check whether the blob is already recorded on the server, and whether the copy is garbage.
const READS_PER_COPY: usize = 2;

fn content(blob: u128, servers: [u64; COPIES]) -> NewContent {
    let receipt = |server| Receipt {
        server_id: ServerId(server),
        epoch: Epoch(1),
        copy_id: CopyId(blob),
        received_at: ClusterTime(0),
    };
    NewContent {
        blob_id: BlobId(blob),
        size: 10,
        sha256: Sha256([1; 32]),
        content_type: String::new(),
        receipts: servers.map(receipt).to_vec(),
        attributes: None,
    }
}

fn at(owner: Option<&str>, path: &str) -> PathRef {
    PathRef { owner: owner.map(str::to_owned), path: FilePath::parse(path).expect("the path is valid") }
}

/// Applies a command under an operation id, like a user's request.
fn send(fixture: &mut Fixture, id: &str, user: UserId, command: impl Into<Command>) -> AccessCounts {
    let operation = Some(Operation {
        user,
        id: id.to_owned(),
        fingerprint: Sha256([7; 32]),
        until: None,
        keeps_parents: false,
        from: String::new(),
        shown: Vec::new(),
    });
    let proposal = Proposal { operation, ..Proposal::new(command.into()) };
    let stamped = StampedProposal { at: ClusterTime(fixture.now), wall: WallTime(0), proposal };
    fixture.apply(&stamped).expect("the command is allowed");
    fixture.last_counts
}

/// The cost of a write and an update in Ada's tree, first by Ada and then by Bob, in a cluster of the given size.
fn reads(servers: u64, files: u64) -> [AccessCounts; 4] {
    let mut fixture = Fixture::bootstrapped();
    fixture.signup("a");
    fixture.signup("b");
    fixture.servers(servers);
    let (ada, bob) = (UserId(1), UserId(2));
    for file in 0..files {
        let path = format!("/d{}/{file}", file % 100);
        let servers = [1 + file % servers, 1 + (file + 1) % servers];
        let write = command::Write {
            user: ada,
            at: at(None, &path),
            content: content(u128::from(file) + 100, servers),
            replace: None,
            locked: None,
        };
        fixture.run(write.into()).expect("the command is allowed");
    }
    let shared = command::Mkdir { user: ada, at: at(None, "/x/y"), keeps_nothing: false };
    fixture.run(shared.into()).expect("the command is allowed");
    let share = command::Share {
        user: ada,
        file: FileRef::Path(at(None, "/")),
        with: "b".to_owned(),
        permission: ringmaster_domain::Permission::Read,
    };
    fixture.run(share.into()).expect("the command is allowed");
    let share = command::Share {
        user: ada,
        file: FileRef::Path(at(None, "/x/y")),
        with: "b".to_owned(),
        permission: ringmaster_domain::Permission::Write,
    };
    fixture.run(share.into()).expect("the command is allowed");
    // The retention settings of directories are looked up in memory.
    for path in ["/", "/x", "/x/y"] {
        let directory = FileRef::Path(at(None, path));
        let (versions_keep, versions_ms) = (Some(5), None);
        let set = command::SetRetention { user: ada, directory, versions_keep, versions_ms, trash_ms: Some(1) };
        fixture.run(set.into()).expect("the command is allowed");
    }
    // A directory's span is updated only when a path is longer than all earlier paths.
    let longest = command::Write::new(ada, at(None, "/x/y/the longest"), content(90, [1, 2]));
    fixture.run(longest.into()).expect("the command is allowed");
    let update = |user, at: PathRef, blob| command::Update {
        user,
        file: FileRef::Path(at),
        content: content(blob, [1, 2]),
        precondition: None,
        lock: None,
    };
    let write = command::Write::new(ada, at(None, "/x/y/mine"), content(1, [1, 2]));
    let theirs = at(Some("a"), "/x/y/theirs");
    let other = command::Write::new(bob, theirs.clone(), content(3, [1, 2]));
    [
        send(&mut fixture, "1", ada, write),
        send(&mut fixture, "2", ada, update(ada, at(None, "/x/y/mine"), 2)),
        send(&mut fixture, "3", bob, other),
        send(&mut fixture, "4", bob, update(bob, theirs, 4)),
    ]
}

/// `RINGMASTER_TEST_FILES` sets the size of the larger cluster.
#[test]
fn a_write_reads_as_much_in_a_large_cluster_as_in_a_small_one() {
    let files = std::env::var("RINGMASTER_TEST_FILES").ok().and_then(|text| text.parse().ok()).unwrap_or(20_000);
    let (small, large) = (reads(3, 10), reads(1000, files));
    assert_eq!(small, large);
    assert!(small.iter().all(|work| work.scanned == 0), "{small:?}");
    let depth = 3;
    let [write, update, other_write, other_update] = small.map(|work| work.gets);
    let base = depth + FIXED_READS + READS_PER_COPY * COPIES;
    assert_eq!((write, update), (base + NEW_NAME_READS, base));
    // Extra reads: the owner's name and account, the user's groups, and the grants along the path. An update searches
    // for grants from the file upwards, and stops at the first write grant.
    assert_eq!((other_write, other_update), (base + depth + 3 + NEW_NAME_READS, base + 3));
}

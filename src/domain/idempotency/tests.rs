//! A retry gets the response of the first attempt, even if the entry has changed since.

use super::*;
use crate::record::Record;
use crate::terms::{LockProof, NewLock, Operation, Policy, Receipt};
use crate::{
    BlobId, ClusterId, ClusterTime, Fence, FileId, FilePath, MemoryStore, Proposal, ServerId, ServerUuid, Sha256,
    StampedProposal, WallTime, apply, command, tables,
};

const ADA: UserId = UserId(1);
/// The maximum size of a stored outcome.
const MAX_STORED_BYTES: usize = 64;
/// A realistic time, so that encoded sizes match those in production.
const NOW: u64 = 1_800_000_000_000;

struct Fixture {
    store: MemoryStore,
    now: u64,
    blobs: u128,
    /// Each proposal with its response.
    history: Vec<(Proposal, CommandResult)>,
}

impl Fixture {
    fn new() -> Self {
        let mut fixture = Self { store: MemoryStore::new(), now: NOW, blobs: u128::MAX / 3, history: Vec::new() };
        let (cluster_id, policy) = (ClusterId(1), Policy::default());
        fixture.run(command::Bootstrap { cluster_id, name: "repeats".to_owned(), policy });
        for name in ["ada", "bob"] {
            fixture.run(command::Signup { username: name.to_owned(), password_hash: "hash".to_owned() });
        }
        for uuid in [1, 2] {
            let (url, zone) = (format!("http://server{uuid}"), String::new());
            let uuid = ServerUuid(uuid);
            fixture.run(command::RegisterServer {
                uuid,
                url,
                zone,
                capacity: 0,
                last: None,
                next: None,
                doubts: false,
            });
        }
        tables::IdCounter::File.set(&mut fixture.store, 1 << 32).expect("no fault in memory");
        fixture
    }

    fn apply(&mut self, proposal: Proposal) -> CommandResult {
        let (at, wall) = (ClusterTime(self.now), WallTime(self.now));
        apply(&mut self.store, 1, &StampedProposal { at, wall, proposal }).expect("no fault in memory")
    }

    fn run(&mut self, command: impl Into<Command>) -> Outcome {
        self.apply(Proposal::new(command.into())).expect("the command is allowed")
    }

    /// Applies a command with a new idempotency key, and retries at once. Returns the result and the size of the stored
    /// outcome in bytes.
    fn run_and_retry(&mut self, command: impl Into<Command>) -> (CommandResult, usize) {
        self.now += 1000;
        let id = format!("c:{}", self.history.len());
        let (command, fingerprint) = (command.into(), Sha256([1; 32]));
        let operation = Operation {
            user: ADA,
            id: id.clone(),
            fingerprint,
            until: None,
            from: String::new(),
            shown: Vec::new(),
            keeps_parents: false,
        };
        let proposal = Proposal { operation: Some(operation), ..Proposal::new(command) };
        let response = self.apply(proposal.clone());
        self.history.push((proposal, response.clone()));
        let done = tables::operation(&self.store, ADA, &id).expect("no fault in memory").expect("it is remembered");
        let empty = IdempotencyRecord { kept: StoredResult::Whole(Ok(Outcome::Done)), ..done.clone() };
        let stored_bytes = done.to_bytes().len() - empty.to_bytes().len();
        self.retry_all();
        (response, stored_bytes)
    }

    /// Retries all proposals, and checks that each gets its first response and adds no rows.
    fn retry_all(&mut self) {
        for (mut proposal, response) in self.history.clone() {
            // A retry has uploaded other copies.
            if let Command::Write(command::Write { content, .. }) | Command::Update(command::Update { content, .. }) =
                &mut proposal.command
            {
                content.blob_id = BlobId(7);
                content.receipts.clear();
            }
            let before = self.store.clone();
            assert_eq!(user_visible(self.apply(proposal)), user_visible(response));
            // Only the number of rows is compared, because the clock may have advanced.
            let rows = |store: &MemoryStore| store.rows().count();
            assert_eq!(rows(&self.store), rows(&before));
        }
    }

    fn content(&mut self) -> NewContent {
        self.blobs += 1;
        let receipt = |server| Receipt {
            server_id: ServerId(server),
            epoch: Epoch(1),
            copy_id: CopyId(self.blobs),
            received_at: ClusterTime(self.now),
        };
        NewContent {
            blob_id: BlobId(self.blobs),
            size: 1 << 40,
            sha256: Sha256([self.blobs as u8; 32]),
            content_type: "application/octet-stream".to_owned(),
            receipts: vec![receipt(1), receipt(2)],
            attributes: None,
        }
    }
}

/// Clears the fields of a result that users cannot see.
fn user_visible(mut response: CommandResult) -> CommandResult {
    if let Ok(Outcome::Stat(stat)) = &mut response {
        stat.content.iter_mut().for_each(|content| content.blob_id = BlobId(0));
        for replica in stat.content.iter_mut().flat_map(|content| &mut content.replicas) {
            (replica.epoch, replica.copy_id) = (Epoch(0), CopyId(0));
        }
        stat.lock.iter_mut().for_each(|lock| lock.deadline = ClusterTime(0));
    }
    response
}

fn at(path: &str) -> PathRef {
    PathRef { owner: None, path: FilePath::parse(path).expect("the path is valid") }
}

fn id_of(response: &CommandResult) -> FileId {
    match response {
        Ok(Outcome::Stat(stat)) => stat.file_id,
        other => panic!("{other:?} is no entry"),
    }
}

#[test]
fn retry_gets_the_first_response_after_the_file_changes() {
    let mut fixture = Fixture::new();
    let (user, precondition) = (ADA, None);
    let content = fixture.content();
    let (created, stored_bytes) = fixture.run_and_retry(command::Write::new(user, at("/a/file"), content));
    assert!(stored_bytes <= MAX_STORED_BYTES, "a write keeps {stored_bytes} bytes");
    let file = FileRef::Id(id_of(&created));
    let (_, stored_bytes) = fixture.run_and_retry(command::Mkdir { user, at: at("/b"), keeps_nothing: false });
    assert!(stored_bytes <= MAX_STORED_BYTES, "a mkdir keeps {stored_bytes} bytes");

    // The file is updated, locked, renamed and deleted.
    let (content, by_path) = (fixture.content(), FileRef::Path(at("/a/file")));
    let update = command::Update { user, file: by_path, content, precondition: None, lock: None };
    let (_, stored_bytes) = fixture.run_and_retry(update);
    assert!(stored_bytes <= MAX_STORED_BYTES, "an update keeps {stored_bytes} bytes");
    let mac_hash = Sha256([5; 32]);
    let (_, stored_bytes) =
        fixture.run_and_retry(command::Lock { user, file: file.clone(), lock: NewLock::plain(60_000, mac_hash) });
    assert!(stored_bytes <= MAX_STORED_BYTES, "a lock keeps {stored_bytes} bytes");
    let lock = Some(LockProof { fence: Fence(1), mac_hash });
    let (content, by_path) = (fixture.content(), FileRef::Path(at("/a/file")));
    let (_, stored_bytes) =
        fixture.run_and_retry(command::Update { user, file: by_path, content, precondition: None, lock });
    assert!(stored_bytes <= MAX_STORED_BYTES, "an update with a lock keeps {stored_bytes} bytes");
    let content = fixture.content();
    let by_id = command::Update { user, file: file.clone(), content, precondition, lock };
    assert_eq!(id_of(&fixture.run_and_retry(by_id).0), id_of(&created));
    let moved = command::Move { lock, ..command::Move::new(user, FileRef::Path(at("/a/file")), at("/b/file")) };
    assert_eq!(id_of(&fixture.run_and_retry(moved).0), id_of(&created));
    let delete = command::Delete {
        user,
        file,
        recursive: false,
        precondition: None,
        // The move has ended the lock.
        lock: None,
        permanently: false,
        break_locks: false,
    };
    assert_eq!(fixture.run_and_retry(delete).0, Ok(Outcome::Done));
    let content = fixture.content();
    let (other, _) = fixture.run_and_retry(command::Write::new(user, at("/a/file"), content));
    assert_ne!(id_of(&other), id_of(&created));
    fixture.retry_all();
}

#[test]
fn retried_write_into_a_shared_tree_reports_that_tree() {
    let mut fixture = Fixture::new();
    let bob = UserId(2);
    let root = FileRef::Path(PathRef { owner: None, path: FilePath::default() });
    let permission = crate::Permission::Write;
    fixture.run(command::Share { user: bob, file: root.clone(), with: "ada".to_owned(), permission });
    let at = PathRef { owner: Some("bob".to_owned()), ..at("/file") };
    let content = fixture.content();
    let (created, stored_bytes) = fixture.run_and_retry(command::Write::new(ADA, at, content));
    assert!(stored_bytes <= MAX_STORED_BYTES, "{stored_bytes}");
    fixture.run(command::Unshare { user: bob, file: root, with: "ada".to_owned() });
    fixture.retry_all();
    let delete = command::Delete {
        user: bob,
        file: FileRef::Id(id_of(&created)),
        recursive: false,
        precondition: None,
        lock: None,
        permanently: false,
        break_locks: false,
    };
    fixture.run(delete);
    fixture.retry_all();
}

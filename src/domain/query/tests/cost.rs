//! Counts the reads that queries make.

use std::cell::Cell;

use crate::query::budget::MAX_READS;
use crate::query::*;
use crate::store::Row;
use crate::terms::{FileRef, NewContent, NewLock, PathRef, Policy, Receipt, ReplaceConditions};
use crate::{
    AccessScope, BlobId, ClusterId, Command, CopyId, Epoch, MemoryStore, Outcome, Permission, Proposal, ReadStore,
    ServerUuid, Sha256, StampedProposal, Table, apply, command,
};

pub(super) const ADA: UserId = UserId(1);
pub(super) const BOB: UserId = UserId(2);
/// Reads by which one step of a query may exceed its budget: a path of 128 components twice, plus the rows of the entry
/// found.
const MAX_STEP_READS: usize = 2 * 128 + 64;

/// Counts gets and rows.
struct CountingStore<'a>(&'a MemoryStore, Cell<usize>);

impl ReadStore for CountingStore<'_> {
    fn get(&self, table: Table, key: &[u8]) -> Result<Option<Vec<u8>>, Fault> {
        self.1.set(self.1.get() + 1);
        self.0.get(table, key)
    }

    fn scan(&self, table: Table, from: &[u8], to: Option<&[u8]>, limit: usize) -> Result<Vec<Row>, Fault> {
        let rows = self.0.scan(table, from, to, limit)?;
        self.1.set(self.1.get() + 1 + rows.len());
        Ok(rows)
    }

    fn scope(&self) -> Option<&AccessScope> {
        self.0.scope()
    }
}

/// A state, and the number of blobs written.
pub(super) struct Fixture(pub(super) MemoryStore, u128);

impl Fixture {
    pub(super) fn new() -> Self {
        let mut fixture = Self(MemoryStore::new(), 0);
        fixture.run(Command::Bootstrap(command::Bootstrap {
            cluster_id: ClusterId(1),
            name: "cost".to_owned(),
            policy: Policy { versions_keep: 0, trash_ms: 0, ..Policy::default() },
        }));
        for name in ["ada", "bob"] {
            fixture
                .run(Command::Signup(command::Signup { username: name.to_owned(), password_hash: "hash".to_owned() }));
        }
        let (url, zone) = ("http://server".to_owned(), String::new());
        fixture.run(Command::RegisterServer(command::RegisterServer {
            uuid: ServerUuid(1),
            url,
            zone,
            capacity: 0,
            last: None,
            next: None,
            doubts: false,
        }));
        fixture
    }

    pub(super) fn run(&mut self, command: Command) -> Outcome {
        let proposal = Proposal::new(command);
        let stamped = StampedProposal { at: ClusterTime(0), wall: WallTime(0), proposal };
        apply(&mut self.0, 1, &stamped).expect("no fault in memory").expect("the command is allowed")
    }

    pub(super) fn path(path: &str) -> PathRef {
        PathRef { owner: None, path: FilePath::parse(path).expect("a path") }
    }

    pub(super) fn write(&mut self, path: &str) -> FileId {
        self.1 += 1;
        let id = self.1;
        let (server_id, epoch, copy_id) = (ServerId(1), Epoch(1), CopyId(id));
        let receipts = vec![Receipt { server_id, epoch, copy_id, received_at: ClusterTime(0) }];
        let content = NewContent {
            blob_id: BlobId(id),
            size: 1,
            sha256: Sha256([0; 32]),
            content_type: String::new(),
            receipts,
            attributes: None,
        };
        let replace = Some(ReplaceConditions::default());
        match self
            .run(Command::Write(command::Write { replace, ..command::Write::new(ADA, Self::path(path), content) }))
        {
            Outcome::Stat(stat) => stat.file_id,
            other => panic!("a write was answered {other:?}"),
        }
    }

    pub(super) fn mkdir(&mut self, path: &str) {
        self.run(Command::Mkdir(command::Mkdir { user: ADA, at: Self::path(path), keeps_nothing: false }));
    }

    /// Returns the query's result and the number of reads.
    pub(super) fn query<T: std::fmt::Debug>(&self, query: impl FnOnce(&dyn ReadStore) -> QueryResult<T>) -> (T, usize) {
        let store = CountingStore(&self.0, Cell::new(0));
        let result = query(&store).expect("no fault in memory").expect("it is allowed");
        (result, store.1.get())
    }
}

fn paths(page: &StatPage) -> Vec<String> {
    page.stats.iter().map(|stat| stat.path.to_string()).collect()
}

/// Small enough for a frequently run test; 300,000 give the same result.
const EMPTY_DIRECTORIES: usize = 10_500;

#[test]
fn empty_directories_do_not_slow_listing_all_files() {
    let mut fixture = Fixture::new();
    for number in 0..100 {
        fixture.write(&format!("/d{:02}/file{number:02}", number % 10));
    }
    fixture.write("/last");
    let (before, reads) = fixture.query(|store| all(store, ADA, None, None, 1000));
    assert_eq!(before.stats.len(), 101);
    for number in 0..EMPTY_DIRECTORIES {
        // Before, between, after and below the directories that contain files.
        let at = ["/c", "/d05/", "/d05x", "/e/f/g"][number % 4];
        fixture.mkdir(&format!("{at}{number}"));
    }
    let (after, beside) = fixture.query(|store| all(store, ADA, None, None, 1000));
    assert_eq!((paths(&after), after.next), (paths(&before), None));
    assert_eq!(beside, reads);
    // The same holds for directories that once had files, were moved, or had their whole subtree deleted.
    fixture.run(Command::Move(command::Move::new(ADA, FileRef::Path(Fixture::path("/d05")), Fixture::path("/z/y"))));
    for path in ["/d06", "/z/y/file05", "/z/y/file15"] {
        let file = FileRef::Path(Fixture::path(path));
        fixture.run(Command::Delete(command::Delete {
            user: ADA,
            file,
            recursive: true,
            precondition: None,
            lock: None,
            permanently: false,
            break_locks: false,
        }));
    }
    let (rest, reads) = fixture.query(|store| all(store, ADA, None, None, 1000));
    assert_eq!(rest.stats.len(), 101 - 10 - 2);
    assert!(paths(&rest).contains(&"/z/y/file25".to_owned()), "{:?}", paths(&rest));
    assert!(reads < beside + 10, "{reads}, {beside}");
    assert_eq!(crate::check(&fixture.0).expect("it can be read"), []);
}

#[test]
fn query_stops_at_its_budget_and_resumes() {
    let mut fixture = Fixture::new();
    let deep: String = (0..60).map(|level| format!("/{level}")).collect();
    for number in 0..300 {
        let file_id = fixture.write(&format!("{deep}/{number:03}"));
        let file = FileRef::Id(file_id);
        fixture.run(Command::Share(command::Share {
            user: ADA,
            file,
            with: "bob".to_owned(),
            permission: Permission::Write,
        }));
        fixture.run(Command::Lock(command::Lock {
            user: BOB,
            file: FileRef::Id(file_id),
            lock: NewLock::plain(60_000, Sha256([number as u8; 32])),
        }));
    }
    // Each individually shared file costs a walk up and down its path.
    let (mut cursor, mut files, mut pages) = (None::<String>, 0, 0);
    loop {
        let (page, reads) = fixture.query(|store| all(store, BOB, None, cursor.as_deref(), 1000));
        assert!(reads <= MAX_READS + MAX_STEP_READS, "{reads}");
        (files, pages) = (files + page.stats.len(), pages + 1);
        cursor = page.next;
        if cursor.is_none() {
            break;
        }
    }
    assert_eq!(files, 300);
    assert!(pages > 2, "{pages}");
    let (mut cursor, mut held, mut pages) = (None::<String>, 0, 0);
    loop {
        let (page, reads) = fixture.query(|store| locks(store, BOB, cursor.as_deref(), 1000));
        assert!(reads <= MAX_READS + MAX_STEP_READS, "{reads}");
        (held, pages) = (held + page.locks.len(), pages + 1);
        cursor = page.next;
        if cursor.is_none() {
            break;
        }
    }
    assert_eq!(held, 300);
    assert!(pages > 2, "{pages}");
    // The cost of a query for a single file is bounded by the depth of its path.
    let file = FileRef::Path(Fixture::path(&format!("{deep}/000")));
    let (_, reads) = fixture.query(|store| stat(store, ADA, &file));
    assert!(reads <= MAX_STEP_READS, "{reads}");
}

/// The paths that a search finds when it follows every cursor, and the number of pages.
fn search_pages(fixture: &Fixture, text: &str, limit: usize) -> (Vec<String>, usize) {
    let (root, matches) = (FileRef::Path(Fixture::path("/")), |name: &str| name.contains(text));
    let (mut cursor, mut found, mut pages) = (None::<String>, Vec::new(), 0);
    loop {
        let (page, reads) = fixture.query(|store| search(store, ADA, &root, &matches, cursor.as_deref(), limit));
        assert!(reads <= MAX_READS + 2 * MAX_STEP_READS && page.stats.len() <= limit, "{reads}");
        found.extend(paths(&page));
        (cursor, pages) = (page.next, pages + 1);
        if cursor.is_none() {
            return (found, pages);
        }
    }
}

#[test]
fn a_search_finds_each_entry_once_with_bounded_reads_per_page() {
    let mut fixture = Fixture::new();
    let hits = ["/a/hit", "/a/hit/deep/hit.txt", "/a/hit-empty", "/hit.txt", "/z/y/hit"];
    for path in [hits[1], hits[3], hits[4], "/a/hit/other"] {
        fixture.write(path);
    }
    fixture.mkdir(hits[2]);
    for (limit, pages) in [(1, 5), (2, 3), (5, 1)] {
        assert_eq!(search_pages(&fixture, "hit", limit), (hits.map(str::to_owned).to_vec(), pages));
    }
    for number in 0..2_500 {
        fixture.mkdir(&format!("/m/many{number:04}"));
    }
    let (found, pages) = search_pages(&fixture, "hit", 1000);
    assert!(found == hits && pages > 1, "{found:?} in {pages} pages");
    let expected: Vec<String> = (0..2_500).map(|number| format!("/m/many{number:04}")).collect();
    assert_eq!(search_pages(&fixture, "many", 1000).0, expected);
}

#[test]
fn whether_a_directory_is_empty_takes_one_read() {
    let mut fixture = Fixture::new();
    for number in 0..50 {
        fixture.write(&format!("/d/{number}"));
    }
    let has_children = |fixture: &Fixture, id| {
        let store = CountingStore(&fixture.0, Cell::new(0));
        (crate::tables::has_children(&store, id).expect("no fault"), store.1.get())
    };
    let (found, _) = fixture.query(|store| stat(store, ADA, &FileRef::Path(Fixture::path("/d"))));
    assert_eq!(has_children(&fixture, found.file_id), (true, 1));
    for number in 0..50 {
        let file = FileRef::Path(Fixture::path(&format!("/d/{number}")));
        fixture.run(Command::Delete(command::Delete {
            user: ADA,
            file,
            recursive: false,
            precondition: None,
            lock: None,
            permanently: false,
            break_locks: false,
        }));
    }
    assert_eq!(has_children(&fixture, found.file_id), (false, 1));
    assert_eq!(crate::check(&fixture.0).expect("it can be read"), []);
}

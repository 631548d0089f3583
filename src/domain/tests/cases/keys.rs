//! An access key acts for its user within its scope. `faults::keys` checks the scope against every command.

use ringmaster_domain::response::{AccessLevel, Outcome, Stat};
use ringmaster_domain::rows::LinkTerms;
use ringmaster_domain::terms::{FileRef, LockProof, NewLock, Operation, PathRef, UploadPurpose};
use ringmaster_domain::{
    AccessKey, Command, CommandResult, ContentId, FileId, FilePath, Permission, Proposal, RejectionKind, ScopedStore,
    Sha256, Table, UserId, command, query,
};
use ringmaster_domain::{ReadStore, Rejection};

use crate::cases::cluster::{ADA, BOB, Cluster, at, file};

const KEY: AccessKey = AccessKey(1);
const OTHER: AccessKey = AccessKey(2);

fn make_key(
    user: UserId,
    access_key: AccessKey,
    bound_to: Option<FileRef>,
    permission: Permission,
) -> command::MakeKey {
    let (name, sealed) = ("test".to_owned(), vec![1; 68]);
    let (ttl_ms, terms, manage, imported_id) = (None, None, false, None);
    command::MakeKey { user, access_key, name, bound_to, permission, sealed, ttl_ms, terms, manage, imported_id }
}

impl Cluster {
    /// Creates an access key for Ada.
    fn key(&mut self, key: AccessKey, bound_to: Option<&str>, permission: Permission) {
        self.must(make_key(ADA, key, bound_to.map(file), permission).into());
    }

    pub(crate) fn run_with_key(&mut self, key: AccessKey, command: impl Into<Command>) -> CommandResult {
        self.propose(Proposal { key: Some(key), ..Proposal::new(command.into()) })
    }

    pub(crate) fn refused_by(&mut self, key: AccessKey, command: impl Into<Command>) -> RejectionKind {
        self.run_with_key(key, command).expect_err("it is refused").kind
    }

    /// Runs a query in the scope of a key.
    fn query_with_key<T>(&self, key: AccessKey, read: impl FnOnce(&dyn ReadStore, UserId) -> T) -> T {
        let valid_key = query::access_key(&self.store, key, self.time()).expect("no fault").expect("the key holds");
        read(&ScopedStore::new(&self.store, valid_key.scope), valid_key.scope.user)
    }

    fn stat_by(&self, key: AccessKey, path: &str) -> Result<Stat, Rejection> {
        self.query_with_key(key, |store, user| query::stat(store, user, &file(path)).expect("no fault"))
    }

    fn paths_by(&self, key: AccessKey, directory: &str) -> Vec<String> {
        let page = self.query_with_key(key, |store, user| query::list(store, user, &file(directory), None, 100));
        let page = page.expect("no fault").expect("it is there");
        page.stats.iter().map(|stat| stat.path.to_string()).collect()
    }

    fn all_by(&self, key: AccessKey) -> Vec<String> {
        let (mut found, mut cursor) = (Vec::new(), None::<String>);
        loop {
            let page = self.query_with_key(key, |store, user| query::all(store, user, None, cursor.as_deref(), 2));
            let page = page.expect("no fault").expect("the cursor is one");
            found.extend(page.stats.iter().map(|stat| stat.path.to_string()));
            cursor = page.next;
            if cursor.is_none() {
                return found;
            }
        }
    }
}

fn mkdir(path: &str) -> command::Mkdir {
    command::Mkdir { user: ADA, at: at(path), keeps_nothing: false }
}

fn delete(file: FileRef) -> command::Delete {
    command::Delete {
        user: ADA,
        file,
        recursive: true,
        precondition: None,
        lock: None,
        permanently: false,
        break_locks: false,
    }
}

fn relocate(from: &str, to: &str) -> command::Move {
    command::Move::new(ADA, file(from), at(to))
}

#[test]
fn key_is_confined_to_its_directory_and_follows_moves() {
    let mut cluster = Cluster::new();
    for path in ["/photos/2024/a", "/photos/2024/b", "/photos/other", "/private", "/photos/2024/deep/c"] {
        cluster.write(path);
    }
    let private = cluster.write("/secret/d").file_id;
    cluster.key(KEY, Some("/photos/2024"), Permission::Write);

    assert_eq!(cluster.all_by(KEY), ["/photos/2024/a", "/photos/2024/b", "/photos/2024/deep/c"]);
    let inside = cluster.stat_by(KEY, "/photos/2024/a").expect("it is in it");
    assert_eq!(inside.access, AccessLevel::Write, "a program never is the owner");
    for outside in ["/private", "/photos/other", "/secret", "/nothing"] {
        assert_eq!(cluster.stat_by(KEY, outside).expect_err("it is outside").kind, RejectionKind::NotFound);
        assert_eq!(cluster.refused_by(KEY, delete(file(outside))), RejectionKind::NotFound);
    }
    assert_eq!(cluster.refused_by(KEY, delete(FileRef::Id(private))), RejectionKind::NotFound);
    // The result does not reveal whether a path outside the scope exists.
    for outside in ["/private", "/new", "/photos/new", "/photos/2024"] {
        let kind = cluster.refused_by(KEY, mkdir(outside));
        let taken = outside == "/photos/2024";
        assert_eq!(kind, if taken { RejectionKind::AlreadyExists } else { RejectionKind::NotFound }, "{outside}");
    }

    // Ancestors are visible, but list only the child that leads to the key's directory.
    assert_eq!(cluster.paths_by(KEY, "/"), ["/photos"]);
    assert_eq!(cluster.paths_by(KEY, "/photos"), ["/photos/2024"]);
    assert_eq!(cluster.stat_by(KEY, "/photos").expect("it leads there").access, AccessLevel::Read);
    let properties = cluster.query_with_key(KEY, |store, user| query::properties(store, user, &file("/photos")));
    assert_eq!(properties.expect("no fault").expect_err("it is outside").kind, RejectionKind::NotFound);

    cluster.run_with_key(KEY, mkdir("/photos/2024/new/one")).expect("it is in it");
    cluster.run_with_key(KEY, relocate("/photos/2024/a", "/photos/2024/new/a")).expect("both are in it");
    assert_eq!(cluster.refused_by(KEY, relocate("/photos/2024/b", "/photos/b")), RejectionKind::NotFound);
    assert_eq!(cluster.refused_by(KEY, relocate("/private", "/photos/2024/p")), RejectionKind::NotFound);
    // A key can neither delete nor move its own directory.
    assert_eq!(cluster.refused_by(KEY, delete(file("/photos/2024"))), RejectionKind::Forbidden);
    assert_eq!(cluster.refused_by(KEY, relocate("/photos/2024", "/photos/2024/x")), RejectionKind::Forbidden);

    cluster.relocate("/photos/2024", "/archive").expect("it is hers");
    assert_eq!(cluster.all_by(KEY), ["/archive/b", "/archive/deep/c", "/archive/new/a"]);
    assert_eq!(cluster.paths_by(KEY, "/"), ["/archive"]);
    assert_eq!(cluster.refused_by(KEY, mkdir("/photos/2024/x")), RejectionKind::NotFound);
    cluster.run_with_key(KEY, delete(file("/archive/deep"))).expect("with all that is in it");

    cluster.delete("/archive").expect("it is hers");
    assert_eq!(cluster.all_by(KEY), [""; 0]);
    assert_eq!(cluster.refused_by(KEY, mkdir("/archive/x")), RejectionKind::NotFound);
    assert_eq!(cluster.stat_by(KEY, "/").expect_err("nothing leads anywhere").kind, RejectionKind::NotFound);
    let listed = query::access_keys(&cluster.store, ADA, cluster.time()).expect("no fault");
    assert!(listed[0].row.bound_to.is_some() && listed[0].place.is_none(), "{listed:?}");
    cluster.assert_consistent();
}

/// A link to a file is such a key.
#[test]
fn key_bound_to_a_file_reads_only_that_file() {
    let mut cluster = Cluster::new();
    for path in ["/photos/a", "/photos/b"] {
        cluster.write(path);
    }
    cluster.key(KEY, Some("/photos/a"), Permission::Read);
    assert_eq!(cluster.all_by(KEY), ["/photos/a"]);
    assert_eq!(cluster.paths_by(KEY, "/photos"), ["/photos/a"]);
    assert_eq!(cluster.stat_by(KEY, "/photos/a").expect("it is the one").access, AccessLevel::Read);
    assert_eq!(cluster.stat_by(KEY, "/photos/b").expect_err("it is another").kind, RejectionKind::NotFound);
    cluster.must(relocate("/photos/a", "/a").into());
    assert_eq!(cluster.all_by(KEY), ["/a"]);
    cluster.must(delete(file("/a")).into());
    assert_eq!(cluster.all_by(KEY), [""; 0]);
    cluster.assert_consistent();
}

#[test]
fn unbound_key_has_its_users_access() {
    let mut cluster = Cluster::new();
    for path in ["/a", "/shared/b"] {
        cluster.write(path);
    }
    cluster.share("/shared", "bob");
    cluster.must(command::Mkdir { user: BOB, at: at("/own"), keeps_nothing: false }.into());
    cluster.must(make_key(BOB, KEY, None, Permission::Write).into());
    assert_eq!(cluster.all_by(KEY), ["/shared/b"]);
    assert_eq!(cluster.paths_by(KEY, "/"), ["/own"]);
    let theirs = |path: &str| PathRef { owner: Some("ada".to_owned()), path: FilePath::parse(path).expect("a path") };
    let write = command::Mkdir { user: BOB, at: theirs("/shared/x"), keeps_nothing: false };
    assert_eq!(cluster.refused_by(KEY, write.clone()), RejectionKind::Forbidden, "he may only read it");

    // A key that is bound to a shared item works only while the share exists.
    cluster.must(make_key(BOB, OTHER, Some(FileRef::Path(theirs("/shared"))), Permission::Write).into());
    assert_eq!(cluster.all_by(OTHER), ["/shared/b"]);
    let share =
        command::Share { user: ADA, file: file("/shared"), with: "bob".to_owned(), permission: Permission::Write };
    cluster.must(share.into());
    cluster.run_with_key(OTHER, write).expect("he may write it now");
    let root = cluster.query_with_key(OTHER, |store, user| query::stat(store, user, &FileRef::Path(theirs("/"))));
    root.expect("no fault").expect_err("her root was never his to see");
    cluster.must(command::Unshare { user: ADA, file: file("/shared"), with: "bob".to_owned() }.into());
    assert_eq!(cluster.all_by(OTHER), [""; 0]);
    cluster.assert_consistent();
}

#[test]
fn read_key_cannot_write_and_no_key_runs_session_only_commands() {
    let mut cluster = Cluster::new();
    cluster.write("/a");
    cluster.key(KEY, None, Permission::Read);
    cluster.key(OTHER, None, Permission::Write);
    assert_eq!(cluster.stat_by(KEY, "/a").expect("it may read").access, AccessLevel::Read);
    assert_eq!(cluster.refused_by(KEY, mkdir("/b")), RejectionKind::Forbidden);
    assert_eq!(cluster.refused_by(KEY, mkdir("/a")), RejectionKind::Forbidden, "before anything is looked at");
    let share = command::Share { user: ADA, file: file("/a"), with: "bob".to_owned(), permission: Permission::Read };
    let for_people: [Command; 6] = [
        share.into(),
        make_key(ADA, AccessKey(3), None, Permission::Read).into(),
        command::EmptyTrash { user: ADA, file_id: None }.into(),
        command::BreakLock { user: ADA, file: file("/a") }.into(),
        command::EndSessions { user: ADA, keep: None }.into(),
        command::SetPolicy(query::policy(&cluster.store).expect("no fault")).into(),
    ];
    for command in for_people {
        assert_eq!(cluster.refused_by(OTHER, command), RejectionKind::Forbidden);
    }
    let breaking = command::Delete { break_locks: true, ..delete(file("/a")) };
    assert_eq!(cluster.refused_by(OTHER, breaking), RejectionKind::Forbidden);
    let permanently = command::Delete { permanently: true, ..delete(file("/a")) };
    assert_eq!(cluster.refused_by(OTHER, permanently), RejectionKind::Forbidden);
    let trash = cluster.query_with_key(OTHER, |store, user| query::trash(store, user, None, 10)).expect("no fault");
    assert_eq!(trash.expect_err("it is for people").kind, RejectionKind::Forbidden);
    cluster.run_with_key(OTHER, delete(file("/a"))).expect("it may write");
    cluster.assert_consistent();
}

#[test]
fn key_ends_on_expiry_on_revocation_and_with_its_account() {
    let mut cluster = Cluster::new();
    let ends = command::MakeKey { ttl_ms: Some(60_000), ..make_key(ADA, KEY, None, Permission::Write) };
    cluster.must(ends.into());
    cluster.key(OTHER, None, Permission::Write);
    cluster.run_with_key(KEY, mkdir("/a")).expect("it holds");
    cluster.now += 60_000;
    // The key is invalid after its deadline, even before `Expire` runs. The rejection leaves no idempotency record.
    let operation = Operation {
        user: ADA,
        id: "once".to_owned(),
        fingerprint: Sha256([1; 32]),
        until: None,
        keeps_parents: false,
        from: String::new(),
        shown: Vec::new(),
    };
    let late = Proposal { operation: Some(operation), key: Some(KEY), ..Proposal::new(mkdir("/b").into()) };
    assert_eq!(cluster.propose(late).expect_err("it has ended").kind, RejectionKind::Unauthenticated);
    assert_eq!(cluster.store.scan(Table::Operations, &[], None, 1).expect("no fault"), []);
    assert_eq!(query::access_key(&cluster.store, KEY, cluster.time()).expect("no fault"), None);
    cluster.must(command::Expire { limit: 10 }.into());
    assert_eq!(cluster.store.scan(Table::AccessKeys, &[], None, 9).expect("no fault").len(), 1);
    cluster.assert_consistent();

    let revoke = |user| command::RevokeKey { user, access_key: OTHER };
    assert_eq!(cluster.run(revoke(BOB).into()).expect_err("it is hers").kind, RejectionKind::NotFound);
    cluster.must(revoke(ADA).into());
    assert_eq!(cluster.refused_by(OTHER, mkdir("/b")), RejectionKind::Unauthenticated);
    assert_eq!(cluster.run(revoke(ADA).into()).expect_err("it is gone").kind, RejectionKind::NotFound);

    let bob = "bob".to_owned();
    let ends: [Command; 4] = [
        command::SetAccount { user: ADA, username: bob.clone(), disabled: Some(true), admin: None }.into(),
        command::ResetPassword { user: ADA, username: bob.clone(), code_hash: Sha256([1; 32]), ttl_ms: 60_000 }.into(),
        command::ResetAdmin { username: bob.clone(), password_hash: "new".to_owned() }.into(),
        command::RemoveAccount { user: ADA, username: bob.clone(), heir: None }.into(),
    ];
    for command in ends {
        let enable = command::SetAccount { user: ADA, username: bob.clone(), disabled: Some(false), admin: None };
        cluster.must(enable.into());
        cluster.must(make_key(BOB, KEY, None, Permission::Write).into());
        cluster.run_with_key(KEY, command::Unlock { user: BOB, lock: PROOF }).expect_err("there is no lock");
        cluster.must(command);
        assert_eq!(cluster.refused_by(KEY, mkdir("/b")), RejectionKind::Unauthenticated);
        assert_eq!(cluster.store.scan(Table::AccessKeys, &[], None, 9).expect("no fault"), []);
        cluster.assert_consistent();
    }
}

const PROOF: LockProof = LockProof { fence: ringmaster_domain::Fence(1), mac_hash: Sha256([4; 32]) };

#[test]
fn key_names_are_validated_and_keys_are_limited() {
    let mut cluster = Cluster::new();
    cluster.write("/d/a");
    let good = make_key(ADA, KEY, Some(file("/d")), Permission::Read);
    let bad = [
        command::MakeKey { name: String::new(), ..good.clone() },
        command::MakeKey { name: "x".repeat(65), ..good.clone() },
        command::MakeKey { name: "a\nb".to_owned(), ..good.clone() },
        command::MakeKey { sealed: Vec::new(), ..good.clone() },
        command::MakeKey { sealed: vec![0; 257], ..good.clone() },
        command::MakeKey { ttl_ms: Some(59_999), ..good.clone() },
        command::MakeKey { ttl_ms: Some(u64::MAX), ..good.clone() },
    ];
    for wrong in bad {
        assert_eq!(cluster.run(wrong.into()).expect_err("it is wrong").kind, RejectionKind::InvalidRequest);
    }
    let nowhere = command::MakeKey { bound_to: Some(FileRef::Id(FileId(99))), ..good };
    assert_eq!(cluster.run(nowhere.into()).expect_err("there is none").kind, RejectionKind::NotFound);
    for number in 0..128 {
        cluster.key(AccessKey(number), None, Permission::Read);
    }
    let one_more = make_key(ADA, AccessKey(128), None, Permission::Read);
    assert_eq!(cluster.run(one_more.clone().into()).expect_err("too many").kind, RejectionKind::TooManyRequests);
    let taken = make_key(BOB, AccessKey(7), None, Permission::Read);
    assert_eq!(cluster.run(taken.into()).expect_err("it is hers").kind, RejectionKind::AlreadyExists);
    cluster.must(make_key(BOB, AccessKey(128), None, Permission::Read).into());
    cluster.must(command::RevokeKey { user: ADA, access_key: AccessKey(7) }.into());
    cluster.must(command::MakeKey { access_key: AccessKey(129), ..one_more }.into());
    cluster.now += 1000;
    cluster.must(command::TouchKey { access_key: AccessKey(9) }.into());
    let listed = query::access_keys(&cluster.store, ADA, cluster.time()).expect("no fault");
    let used: Vec<_> = listed.iter().filter(|key| key.row.wall_seen_at.is_some()).map(|key| key.access_key).collect();
    assert_eq!((listed.len(), used), (128, vec![AccessKey(9)]));
    cluster.assert_consistent();
}

#[test]
fn idempotency_records_are_separate_per_access_key() {
    let mut cluster = Cluster::new();
    cluster.key(KEY, None, Permission::Write);
    cluster.key(OTHER, None, Permission::Write);
    let propose = |key| {
        let id = "once".to_owned();
        let operation = Operation {
            user: ADA,
            id,
            fingerprint: Sha256([1; 32]),
            until: None,
            keeps_parents: false,
            from: String::new(),
            shown: Vec::new(),
        };
        Proposal { operation: Some(operation), key, ..Proposal::new(mkdir("/a").into()) }
    };
    let first = cluster.propose(propose(Some(KEY))).expect("it is free");
    assert_eq!(cluster.propose(propose(Some(KEY))), Ok(first), "the same again");
    for other in [Some(OTHER), None] {
        assert_eq!(cluster.propose(propose(other)).expect_err("it is taken").kind, RejectionKind::AlreadyExists);
    }
    let remembered =
        cluster.query_with_key(KEY, |store, user| query::operation(store, user, "once")).expect("no fault");
    assert!(remembered.is_some_and(|done| done.fingerprint == Sha256([1; 32])));
    let audit = |cluster: &Cluster| {
        let page = query::audit(&cluster.store, 0, 100).expect("no fault");
        page.rows.into_iter().map(|stat| (stat.row.what, stat.row.key)).collect::<Vec<_>>()
    };
    cluster.run_with_key(KEY, delete(file("/a"))).expect("it is there");
    cluster.must(command::RevokeKey { user: ADA, access_key: KEY }.into());
    let told = audit(&cluster);
    let told: Vec<_> = told.iter().map(|(what, key)| (what.as_str(), *key)).collect();
    assert_eq!(told, [("key.make", None), ("key.make", None), ("delete", Some(KEY)), ("key.revoke", None)]);
    cluster.assert_consistent();
}

#[test]
fn uploads_and_locks_stay_in_their_original_scope() {
    let mut cluster = Cluster::new();
    cluster.mkdir("/one");
    cluster.mkdir("/two");
    let locked = cluster.write("/one/a").file_id;
    cluster.key(KEY, Some("/one"), Permission::Write);
    cluster.key(OTHER, Some("/two"), Permission::Write);
    let id = ContentId(77);
    let begin = crate::cases::uploads::begin(id, UploadPurpose::write(at("/one/new")));
    assert_eq!(cluster.refused_by(OTHER, begin.clone()), RejectionKind::NotFound);
    cluster.run_with_key(KEY, begin).expect("it is in it");
    let seen = |cluster: &Cluster, key| {
        let page = cluster.query_with_key(key, |store, user| query::uploads(store, user, None, 10));
        page.expect("no fault").expect("the cursor is one").uploads.len()
    };
    assert_eq!((seen(&cluster, KEY), seen(&cluster, OTHER)), (1, 0));
    let end = command::EndUpload { user: ADA, upload_id: id };
    assert_eq!(cluster.run_with_key(OTHER, end.clone()), Ok(Outcome::Progress { rows: 0, more: false }));
    assert_eq!(cluster.run_with_key(KEY, end), Ok(Outcome::Progress { rows: 1, more: false }));

    let lock = command::Lock { user: ADA, file: FileRef::Id(locked), lock: NewLock::plain(60_000, PROOF.mac_hash) };
    assert_eq!(cluster.refused_by(OTHER, lock.clone()), RejectionKind::NotFound);
    let Ok(Outcome::Locked { fence, .. }) = cluster.run_with_key(KEY, lock) else { panic!("it is in it") };
    let unlock = command::Unlock { user: ADA, lock: LockProof { fence, ..PROOF } };
    assert_ne!(cluster.stat_by(KEY, "/one/a").expect("it is in it").lock, None);
    cluster.refused_by(OTHER, unlock.clone());
    cluster.run_with_key(KEY, unlock).expect("it is the lock's token");
    cluster.assert_consistent();
}

/// A read-only key still sees its user's lock.
#[test]
fn users_lock_is_valid_regardless_of_key_permission() {
    let mut cluster = Cluster::new();
    cluster.write("/d/a");
    let share = command::Share { user: ADA, file: file("/d"), with: "bob".to_owned(), permission: Permission::Write };
    cluster.must(share.into());
    let theirs =
        FileRef::Path(PathRef { owner: Some("ada".to_owned()), path: FilePath::parse("/d/a").expect("a path") });
    cluster
        .must(command::Lock { user: BOB, file: theirs.clone(), lock: NewLock::plain(60_000, Sha256([4; 32])) }.into());
    cluster.must(make_key(BOB, KEY, None, Permission::Read).into());
    let seen = cluster.query_with_key(KEY, |store, user| query::stat(store, user, &theirs)).expect("no fault");
    assert_ne!(seen.expect("he may read it").lock, None);
    cluster.key(OTHER, Some("/d"), Permission::Write);
    let content = cluster.content();
    let update = command::Update { user: ADA, file: file("/d/a"), content, precondition: None, lock: None };
    assert_eq!(cluster.refused_by(OTHER, update), RejectionKind::Locked);
    cluster.assert_consistent();
}

#[test]
fn link_enforces_its_download_limit() {
    let mut cluster = Cluster::new();
    cluster.write("/a");
    let terms = |downloads| Some(LinkTerms { downloads: Some(downloads), ..LinkTerms::default() });
    let link = command::MakeKey { terms: terms(2), ..make_key(ADA, KEY, Some(file("/a")), Permission::Read) };
    cluster.must(link.clone().into());
    cluster.key(OTHER, Some("/a"), Permission::Read);
    let count = |access_key| Command::from(command::CountDownload { access_key });
    for _ in 0..2 {
        cluster.must(count(KEY));
        cluster.assert_consistent();
    }
    for key in [KEY, OTHER] {
        assert_eq!(cluster.run(count(key)).expect_err("there are none").kind, RejectionKind::NotFound);
    }
    assert_eq!(cluster.run(count(AccessKey(9))).expect_err("it is none").kind, RejectionKind::Unauthenticated);
    // A download link must be read-only, be bound to an item, and allow at least one download.
    let wrong = [
        command::MakeKey { permission: Permission::Write, ..link.clone() },
        command::MakeKey { bound_to: None, ..link.clone() },
        command::MakeKey { terms: terms(0), ..link },
    ];
    for (at, wrong) in wrong.into_iter().enumerate() {
        let wrong = command::MakeKey { access_key: AccessKey(10 + at as u128), ..wrong };
        assert_eq!(cluster.run(wrong.into()).expect_err("it is wrong").kind, RejectionKind::InvalidRequest);
    }
}

#[test]
fn backup_preserves_the_remaining_lifetime_of_keys() {
    let mut old = Cluster::new();
    old.mkdir("/d");
    let bound = make_key(ADA, KEY, Some(file("/d")), Permission::Write);
    old.must(command::MakeKey { ttl_ms: Some(100_000), ..bound }.into());
    old.now += 40_000;
    let mut new = crate::cases::backup::new_cluster();
    let (rows, _) = crate::cases::backup::rows_of(&old.store);
    let backup = Sha256([5; 32]);
    new.must(crate::cases::backup::restore(backup, rows, &old));
    assert_eq!(new.refused_by(KEY, mkdir("/d/a")), RejectionKind::Restoring);
    new.must(crate::cases::backup::seal(backup, &old));
    new.run_with_key(KEY, mkdir("/d/a")).expect("it is in it");
    assert_eq!(new.refused_by(KEY, mkdir("/a")), RejectionKind::NotFound);
    new.now += 60_000;
    assert_eq!(new.refused_by(KEY, mkdir("/d/b")), RejectionKind::Unauthenticated);
    new.must(command::Expire { limit: 10 }.into());
    new.assert_consistent();
}

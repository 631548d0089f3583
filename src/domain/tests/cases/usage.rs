//! Usage per user, and the quota checks that precede a transfer.

use ringmaster_domain::terms::{FileRef, Policy};
use ringmaster_domain::{FileId, RejectionKind, UserId, command, query};

use crate::cases::cluster::{ADA, BOB, Cluster, at, file};

/// Writes a new file of 10 bytes. Returns the results of the precheck and of the commit.
fn write_of_ten(cluster: &mut Cluster, path: &str) -> (Result<u64, RejectionKind>, Result<(), RejectionKind>) {
    let precheck = query::precheck_write(&cluster.store, ADA, &at(path), None, &[], 10)
        .expect("no fault")
        .map_err(|rejection| rejection.kind);
    let content = cluster.content();
    let commit = cluster.run(command::Write::new(ADA, at(path), content).into());
    (precheck, commit.map(drop).map_err(|rejection| rejection.kind))
}

fn update_of_ten(cluster: &mut Cluster, path: &str) -> (Result<u64, RejectionKind>, Result<(), RejectionKind>) {
    let precheck = query::precheck_update(&cluster.store, ADA, &file(path), None, None, &[], 10);
    let content = cluster.content();
    let commit =
        cluster.run(command::Update { user: ADA, file: file(path), content, precondition: None, lock: None }.into());
    (
        precheck.expect("no fault").map_err(|rejection| rejection.kind),
        commit.map(drop).map_err(|rejection| rejection.kind),
    )
}

#[test]
fn precheck_agrees_with_the_commit() {
    let over = Err(RejectionKind::QuotaExceeded);
    for keep in [0, 5] {
        let mut cluster = Cluster::new();
        cluster.must(command::SetPolicy(Policy { versions_keep: keep, quota_files: 3, ..Policy::default() }).into());
        let bound = |bytes| command::SetQuota { user: ADA, max_bytes: Some(bytes), max_files: None };
        assert_eq!(write_of_ten(&mut cluster, "/a"), (Ok(u64::MAX), Ok(())), "no bound of bytes");
        cluster.must(bound(29).into());
        assert_eq!(write_of_ten(&mut cluster, "/b"), (Ok(19), Ok(())));
        assert_eq!(write_of_ten(&mut cluster, "/c"), (over.map(|()| 0), over), "one byte too many");
        // If no version is kept, the replaced content frees quota for the new content.
        let (precheck, commit) = update_of_ten(&mut cluster, "/a");
        let expected = if keep == 0 { (Ok(19), Ok(())) } else { (over.map(|()| 0), over) };
        assert_eq!((precheck, commit), expected, "{keep} versions kept");
        cluster.must(bound(30).into());
        assert_eq!(write_of_ten(&mut cluster, "/c"), (Ok(10), Ok(())));
        cluster.must(bound(0).into());
        assert_eq!(write_of_ten(&mut cluster, "/d"), (over.map(|()| 0), over), "one file too many");
        assert_eq!(update_of_ten(&mut cluster, "/a"), (Ok(u64::MAX), Ok(())));
        // A quota below the current usage rejects every write, even if it adds no bytes.
        cluster.must(bound(1).into());
        let precheck = query::precheck_write(&cluster.store, ADA, &at("/e"), None, &[], 0).expect("no fault");
        assert_eq!(precheck.map_err(|rejection| rejection.kind), over.map(|()| 0), "one file too many");
        let precheck = query::precheck_update(&cluster.store, ADA, &file("/a"), None, None, &[], 0).expect("no fault");
        assert_eq!(precheck, Ok(0), "an empty version is no byte more");
        cluster.assert_consistent();
    }
}

#[test]
fn writes_in_another_tree_use_the_owners_quota() {
    let mut cluster = Cluster::new();
    cluster.write("/a");
    cluster.must(command::SetQuota { user: ADA, max_bytes: Some(12), max_files: None }.into());
    let share = command::Share {
        user: ADA,
        file: file("/a"),
        with: "bob".to_owned(),
        permission: ringmaster_domain::Permission::Write,
    };
    cluster.must(share.into());
    let id = FileRef::Id(FileId(4));
    let ask = |bytes| query::precheck_update(&cluster.store, BOB, &id, None, None, &[], bytes).expect("no fault");
    assert_eq!(ask(12), Ok(12), "no version is kept here");
    assert_eq!(ask(13).map_err(|rejection| rejection.kind), Err(RejectionKind::QuotaExceeded));
    assert_eq!(
        query::precheck_write(&cluster.store, BOB, &at("/mine"), None, &[], 99).expect("no fault"),
        Ok(u64::MAX)
    );
}

#[test]
fn accounts_are_listed_page_by_page() {
    let mut cluster = Cluster::new();
    for number in 0..5 {
        cluster.signup(&format!("user{number}"));
    }
    cluster.write("/a");
    cluster.must(command::SetQuota { user: ADA, max_bytes: None, max_files: Some(0) }.into());
    let policy = Policy { versions_keep: 0, trash_ms: 0, quota_files: 7, ..Policy::default() };
    cluster.must(command::SetPolicy(policy).into());
    for limit in [1, 2, 3, 7, 100] {
        let (mut names, mut cursor) = (Vec::new(), None);
        loop {
            let page = query::users(&cluster.store, cursor.as_deref(), limit).expect("no fault").expect("a page");
            assert!(page.users.len() <= limit);
            names.extend(page.users.into_iter().map(|user| user.username));
            cursor = page.next;
            if cursor.is_none() {
                break;
            }
        }
        assert_eq!(names, ["ada", "bob", "user0", "user1", "user2", "user3", "user4"], "{limit} a page");
    }
    let ada = query::user_stat(&cluster.store, "ada").expect("no fault").expect("an account");
    assert_eq!((ada.user_id, ada.usage.bytes, ada.usage.files), (UserId(1), 10, 1));
    assert_eq!((ada.usage.max_files, ada.max_files, ada.max_bytes), (0, Some(0), None), "her own bound goes first");
    let bob = query::user_stat(&cluster.store, "bob").expect("no fault").expect("an account");
    assert_eq!((bob.usage.max_files, bob.max_files), (7, None), "the policy's");
    assert_eq!(query::user_stat(&cluster.store, "nobody").expect("no fault"), None);
    let other = query::trash(&cluster.store, ADA, None, 1).expect("no fault").expect("a page");
    assert_eq!(other.next, None);
    let wrong = query::users(&cluster.store, Some("nonsense"), 1).expect("no fault");
    assert_eq!(wrong.map_err(|rejection| rejection.kind), Err(RejectionKind::InvalidRequest));
}

//! Shares, as the owner and the recipient see them.

use ringmaster_domain::terms::FileRef;
use ringmaster_domain::{Permission, RejectionKind, Version, command, query};

use crate::cases::cluster::{ADA, BOB, Cluster, file};

fn grants_on(cluster: &Cluster, path: &str) -> Vec<(String, Permission, String)> {
    let found = query::shares(&cluster.store, ADA, &file(path)).expect("no fault").expect("it is hers");
    found.into_iter().map(|share| (share.username, share.permission, share.path.to_string())).collect()
}

fn received(cluster: &Cluster, limit: usize) -> Vec<String> {
    let (mut paths, mut cursor) = (Vec::new(), None);
    loop {
        let page = query::shared(&cluster.store, BOB, cursor.as_deref(), limit).expect("no fault").expect("a page");
        paths.extend(page.stats.iter().map(|stat| stat.path.to_string()));
        cursor = page.next;
        if cursor.is_none() {
            return paths;
        }
    }
}

#[test]
fn owner_sees_direct_and_inherited_grants() {
    let mut cluster = Cluster::new();
    cluster.signup("carl");
    cluster.write("/d/e/a");
    cluster.write("/b");
    cluster.share("/d", "bob");
    cluster.share("/d/e/a", "carl");
    let read = |name: &str, path: &str| (name.to_owned(), Permission::Read, path.to_owned());
    assert_eq!(grants_on(&cluster, "/d/e/a"), [read("carl", "/d/e/a"), read("bob", "/d")], "the nearest first");
    assert_eq!(grants_on(&cluster, "/d/e"), [read("bob", "/d")]);
    assert_eq!(grants_on(&cluster, "/b"), []);
    let theirs = query::stat(&cluster.store, ADA, &file("/d/e/a")).expect("no fault").expect("it is there").file_id;
    let refused = query::shares(&cluster.store, BOB, &FileRef::Id(theirs)).expect("no fault");
    assert_eq!(
        refused.map_err(|no| no.kind),
        Err(RejectionKind::Forbidden),
        "bob sees that it is shared, not with whom"
    );
}

#[test]
fn recipient_lists_only_the_roots_of_shares() {
    let mut cluster = Cluster::new();
    for path in ["/d/e/a", "/b", "/c"] {
        cluster.write(path);
    }
    assert_eq!(received(&cluster, 10), Vec::<String>::new());
    for path in ["/d/e/a", "/b", "/c", "/d"] {
        cluster.share(path, "bob");
    }
    for limit in [1, 2, 10] {
        let mut paths = received(&cluster, limit);
        paths.sort();
        assert_eq!(paths, ["/b", "/c", "/d"], "pages of {limit}");
    }
    let delete = command::Delete {
        user: ADA,
        file: file("/b"),
        recursive: false,
        precondition: None,
        lock: None,
        permanently: false,
        break_locks: false,
    };
    cluster.must(delete.into());
    assert!(!received(&cluster, 10).contains(&"/b".to_owned()), "what is in the trash is not reached");
}

#[test]
fn reader_can_request_the_current_version_by_number() {
    let mut cluster = Cluster::new();
    let id = cluster.write("/a").file_id;
    cluster.share("/a", "bob");
    let stat =
        |version| query::stat_version(&cluster.store, BOB, &FileRef::Id(id), Version(version)).expect("no fault");
    assert_eq!(stat(1).map(|stat| stat.content.map(|content| content.version)), Ok(Some(Version(1))));
    assert_eq!(stat(2).map_err(|no| no.kind), Err(RejectionKind::Forbidden));
}

fn share_with_bob(path: &str) -> ringmaster_domain::Command {
    command::Share { user: ADA, file: file(path), with: "bob".to_owned(), permission: Permission::Read }.into()
}

/// The shares that Bob has not yet accepted or declined.
fn pending_shares(cluster: &Cluster) -> Vec<(ringmaster_domain::FileId, String)> {
    let found = query::pending_shares(&cluster.store, BOB).expect("no fault").expect("he may ask");
    found.into_iter().map(|share| (share.file_id, share.name)).collect()
}

#[test]
fn pending_share_grants_nothing_until_accepted() {
    let mut cluster = Cluster::new();
    for number in 0..104 {
        cluster.write(&format!("/{number}"));
    }
    cluster.share("/0", "bob");
    cluster.must(command::SetAsksFirst { user: BOB, asks_first: true }.into());
    cluster.share("/1", "bob");
    assert_eq!(received(&cluster, 10), ["/0"]);
    let id = pending_shares(&cluster)[0].0;
    let reads = |cluster: &Cluster| query::stat(&cluster.store, BOB, &FileRef::Id(id)).expect("no fault").is_ok();
    assert!(!reads(&cluster));
    cluster.assert_consistent();
    // Sharing again does not bypass acceptance.
    cluster.must(share_with_bob("/1"));
    assert!(!reads(&cluster));
    // A share is not pending while its item is deleted, and is pending again after a restore.
    cluster.delete("/1").expect("it is hers");
    assert_eq!(pending_shares(&cluster), []);
    cluster.write("/1");
    cluster.share("/1", "bob");
    let id = pending_shares(&cluster)[0].0;
    let answer = |accept| command::AnswerShare { user: BOB, file_id: id, accept };
    cluster.must(answer(true).into());
    assert!(query::stat(&cluster.store, BOB, &FileRef::Id(id)).expect("no fault").is_ok());
    assert_eq!(cluster.run(answer(false).into()).expect_err("it waits no more").kind, RejectionKind::NotFound);
    cluster.must(share_with_bob("/1"));
    assert_eq!(pending_shares(&cluster), [], "he has accepted it");

    // Pending shares may use only part of the share limit. Shares from members of Bob's groups need no acceptance.
    for number in 2..102 {
        cluster.must(share_with_bob(&format!("/{number}")));
    }
    assert_eq!(cluster.run(share_with_bob("/102")).expect_err("too many").kind, RejectionKind::TooManyRequests);
    cluster.group("family", &["ada", "bob"]);
    cluster.must(share_with_bob("/102"));
    let mut paths = received(&cluster, 1);
    paths.sort();
    assert_eq!(paths, ["/0", "/1", "/102"], "whatever waits between them");
    cluster.share("/103", "family");
    assert_eq!(received(&cluster, 10).len(), 4, "a group's is its managers' matter");
    cluster.assert_consistent();
}

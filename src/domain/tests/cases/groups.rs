//! Groups: their limits, their cost, and the permissions that they grant.

use std::cell::Cell;

use ringmaster_domain::terms::{FileRef, PathRef};
use ringmaster_domain::{
    Command, FilePath, Permission, ReadStore, RejectionKind, Sha256, Table, UserId, command, query,
};

use crate::cases::backup::{restore, rows_of, seal};
use crate::cases::cluster::{ADA, BOB, Cluster, CountingStore, file};

fn join(group: &str, username: &str) -> Command {
    let (group, username) = (group.to_owned(), username.to_owned());
    command::SetGroupMember { user: ADA, group, username, manager: false }.into()
}

fn of_ada(path: &str) -> FileRef {
    FileRef::Path(PathRef { owner: Some("ada".to_owned()), path: FilePath::parse(path).expect("a path") })
}

fn can_read(cluster: &Cluster, user: UserId, path: &str) -> bool {
    query::stat(&cluster.store, user, &of_ada(path)).expect("no fault").is_ok()
}

fn rows(cluster: &Cluster, table: Table) -> usize {
    cluster.store.scan(table, &[], None, usize::MAX).expect("no fault").len()
}

fn refused(cluster: &mut Cluster, command: Command) -> RejectionKind {
    cluster.run(command).expect_err("it is refused").kind
}

#[test]
fn groups_are_bounded_and_removing_the_largest_is_one_command() {
    let mut cluster = Cluster::new();
    for number in 0..250 {
        cluster.mkdir(&format!("/d{number}"));
    }
    cluster.mkdir("/one-more");
    cluster.group("large", &[]);
    for number in 0..500 {
        cluster.signup(&format!("user{number}"));
        cluster.must(join("large", &format!("user{number}")));
    }
    assert_eq!(refused(&mut cluster, join("large", "bob")), RejectionKind::TooManyRequests);
    for number in 0..250 {
        cluster.share(&format!("/d{number}"), "large");
    }
    let share = |path: &str| command::Share {
        user: ADA,
        file: file(path),
        with: "large".to_owned(),
        permission: Permission::Write,
    };
    assert_eq!(refused(&mut cluster, share("/one-more").into()), RejectionKind::TooManyRequests);
    cluster.must(share("/d0").into());
    for number in 0..99 {
        cluster.group(&format!("small{number}"), &["bob", "user0"]);
    }
    cluster.group("last", &["bob"]);
    assert_eq!(refused(&mut cluster, join("last", "user0")), RejectionKind::TooManyRequests);
    cluster.assert_consistent();

    cluster.must(command::RemoveGroup { user: ADA, name: "large".to_owned() }.into());
    assert!(cluster.touched < 1100, "{}", cluster.touched);
    assert_eq!((rows(&cluster, Table::Grants), rows(&cluster, Table::GroupsOf)), (0, 2));
    cluster.assert_consistent();
    for number in 0..900 {
        cluster.must(command::AddGroup { user: ADA, name: format!("g{number}") }.into());
    }
    let one_more = command::AddGroup { user: ADA, name: "one-more".to_owned() };
    assert_eq!(refused(&mut cluster, one_more.into()), RejectionKind::TooManyRequests);
}

/// Listing a share costs a user without groups one extra read, whatever its size. A user in many groups pays at most
/// one lookup of each entry's grants.
#[test]
fn group_permissions_cost_few_reads() {
    let mut cluster = Cluster::new();
    for number in 0..200 {
        cluster.write(&format!("/d/{number}"));
    }
    cluster.share("/d", "bob");
    let list = |cluster: &Cluster| {
        let store = CountingStore { store: &cluster.store, reads: Cell::new(0) };
        let page = query::list(&store, BOB, &of_ada("/d"), None, 1000).expect("no fault").expect("he may read it");
        assert_eq!(page.stats.len(), 200);
        store.reads.get()
    };
    let none = list(&cluster);
    cluster.group("one", &["bob"]);
    let one = list(&cluster);
    for number in 0..99 {
        cluster.group(&format!("g{number}"), &["bob"]);
    }
    let many = list(&cluster);
    // The baseline already includes looking up the user's own grant on each entry.
    assert!(one <= none + 200 + 2, "{none}, {one}");
    assert!(many <= none + 200 + 4, "{none}, {many}");
}

#[test]
fn group_manager_can_leave_the_groups_share() {
    let mut cluster = Cluster::new();
    cluster.signup("eve");
    let eve = UserId(3);
    for path in ["/a", "/b"] {
        cluster.write(path);
    }
    cluster.group("editors", &["bob"]);
    cluster.share("/a", "editors");
    let leave = |user, path: &str, group: Option<&str>| {
        Command::from(command::LeaveShare { user, file: of_ada(path), group: group.map(str::to_owned) })
    };
    assert_eq!(refused(&mut cluster, leave(BOB, "/a", None)), RejectionKind::NotFound, "it is the group's");
    assert_eq!(refused(&mut cluster, leave(BOB, "/a", Some("editors"))), RejectionKind::Forbidden);
    assert_eq!(refused(&mut cluster, leave(eve, "/a", Some("editors"))), RejectionKind::NotFound);
    let (group, username) = ("editors".to_owned(), "bob".to_owned());
    cluster.must(command::SetGroupMember { user: ADA, group, username, manager: true }.into());
    let missing = cluster.run(leave(BOB, "/nothing", Some("editors"))).expect_err("there is nothing");
    let hidden = cluster.run(leave(BOB, "/b", Some("editors"))).expect_err("it is not shared");
    assert_eq!(missing, hidden, "nobody learns what is there");
    cluster.must(leave(BOB, "/a", Some("editors")));
    assert!(!can_read(&cluster, BOB, "/a"));
    cluster.assert_consistent();
}

#[test]
fn removed_account_leaves_its_groups_immediately() {
    let mut cluster = Cluster::new();
    cluster.write("/a");
    cluster.group("editors", &["ada", "bob"]);
    cluster.share("/a", "editors");
    let remove = command::RemoveAccount { user: ADA, username: "bob".to_owned(), heir: None };
    cluster.must(remove.into());
    let members = query::group_members(&cluster.store, ADA, "editors").expect("no fault").expect("she is in it");
    assert_eq!(members.into_iter().map(|member| member.username).collect::<Vec<_>>(), ["ada"]);
    assert_eq!(refused(&mut cluster, join("editors", "bob")), RejectionKind::NotFound);
    cluster.assert_consistent();
}

#[test]
fn a_restored_cluster_has_the_groups() {
    let mut old = Cluster::new();
    old.mkdir("/d");
    old.group("editors", &["bob"]);
    old.share("/d", "editors");
    old.group("idle", &[]);
    let backup = Sha256([3; 32]);
    let (rows, contents) = rows_of(&old.store);
    assert!(contents.is_empty());
    let mut new = Cluster::unused();
    let without: Vec<_> = rows.iter().filter(|row| row.table != Table::Groups).cloned().collect();
    new.must(restore(backup, without, &old));
    assert_eq!(refused(&mut new, seal(backup, &old)), RejectionKind::InvalidRequest, "groups are missing");
    for _ in 0..2 {
        new.must(restore(backup, rows.clone(), &old));
    }
    new.must(seal(backup, &old));
    new.assert_consistent();
    assert!(can_read(&new, BOB, "/d"));
    // Neither ids nor names are reused.
    new.group("fresh", &["bob"]);
    assert_eq!(
        refused(&mut new, command::AddGroup { user: ADA, name: "idle".to_owned() }.into()),
        RejectionKind::AlreadyExists
    );
    new.assert_consistent();
}

#[test]
fn restore_rejects_invalid_groups() {
    let mut old = Cluster::new();
    old.group("editors", &["ada", "bob"]);
    let (rows, _) = rows_of(&old.store);
    let backup = Sha256([3; 32]);
    let of = |table| rows.iter().filter(move |row| row.table == table).cloned();
    let early = Cluster::unused().run(restore(backup, of(Table::Groups).collect(), &old));
    assert_eq!(early.map_err(|no| no.kind), Err(RejectionKind::InvalidRequest), "it has members that did not come");
    // A group with the id of a user.
    let mut group = of(Table::Groups).next().expect("there is one");
    group.key = 2_u64.to_be_bytes().to_vec();
    let all = of(Table::Entries).chain(of(Table::Users)).chain([group]).collect();
    assert_eq!(
        Cluster::unused().run(restore(backup, all, &old)).map_err(|no| no.kind),
        Err(RejectionKind::InvalidRequest)
    );
}

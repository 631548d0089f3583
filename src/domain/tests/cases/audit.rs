//! The audit log: a bounded hash chain with one row per change.

use ringmaster_domain::terms::{FileRef, Operation, Policy};
use ringmaster_domain::{Command, Permission, Proposal, Sha256, UserId, audit, command, query};

use crate::cases::cluster::{ADA, BOB, Cluster, file};

fn rows(cluster: &Cluster) -> Vec<(UserId, String, String, String)> {
    let page = query::audit(&cluster.store, 0, 1000).expect("no fault");
    page.rows.into_iter().map(|stat| (stat.row.actor, stat.row.what, stat.row.on, stat.row.from)).collect()
}

fn share(path: &str) -> Command {
    command::Share { user: ADA, file: file(path), with: "bob".to_owned(), permission: Permission::Read }.into()
}

#[test]
fn changes_are_audited_once_and_rejections_never() {
    let mut cluster = Cluster::new();
    cluster.write("/a");
    assert_eq!(rows(&cluster), []);
    let operation = |id: &str| Operation {
        user: ADA,
        id: id.to_owned(),
        fingerprint: Sha256([1; 32]),
        until: None,
        keeps_parents: false,
        from: "10.0.0.1".to_owned(),
        shown: Vec::new(),
    };
    for _ in 0..3 {
        let proposal = Proposal { operation: Some(operation("once")), ..Proposal::new(share("/a")) };
        cluster.propose(proposal).expect("it is hers");
    }
    let refused = Proposal { operation: Some(operation("refused")), ..Proposal::new(share("/nothing")) };
    cluster.propose(refused).expect_err("there is nothing");
    assert_eq!(rows(&cluster), [(ADA, "share".to_owned(), "/a".to_owned(), "10.0.0.1".to_owned())]);
    cluster.must(
        command::LeaveShare {
            user: BOB,
            file: ringmaster_domain::terms::FileRef::Path(ringmaster_domain::terms::PathRef {
                owner: Some("ada".to_owned()),
                path: ringmaster_domain::FilePath::parse("/a").expect("a path"),
            }),
            group: None,
        }
        .into(),
    );
    cluster.delete("/a").expect("it is hers");
    cluster.must(command::Expire { limit: 10 }.into());
    let what: Vec<String> = rows(&cluster).into_iter().map(|row| row.1).collect();
    assert_eq!(what, ["share", "share.leave", "delete"]);
    cluster.assert_consistent();
}

#[test]
fn files_named_by_id_have_a_path_until_they_are_permanently_deleted() {
    let mut cluster = Cluster::new();
    let policy = query::policy(&cluster.store).expect("no fault");
    cluster.must(command::SetPolicy(Policy { trash_ms: 1_000_000, ..policy }).into());
    cluster.mkdir("/d");
    let id = cluster.write("/d/a").file_id;
    let (file, with) = (FileRef::Id(id), "bob".to_owned());
    cluster.must(command::Share { user: ADA, file, with, permission: Permission::Read }.into());
    let path =
        |cluster: &Cluster| query::audit(&cluster.store, 0, 1000).expect("no fault").paths.remove(&format!("id:{id}"));
    assert_eq!(path(&cluster).as_deref(), Some("ada:/d/a"));
    cluster.delete("/d").expect("it is hers");
    assert_eq!(path(&cluster).as_deref(), Some("ada:/d/a"));
    cluster.must(command::EmptyTrash { user: ADA, file_id: None }.into());
    assert_eq!(path(&cluster), None);
}

#[test]
fn audit_chain_is_trimmed_only_from_the_front() {
    let mut cluster = Cluster::new();
    cluster.write("/a");
    let policy = query::policy(&cluster.store).expect("no fault");
    cluster.must(command::SetPolicy(Policy { audit_bytes: Some(4000), audit_ms: Some(1_000_000), ..policy }).into());
    for number in 0..200 {
        cluster.now += 1000;
        cluster.must(share("/a"));
        assert!(cluster.touched < 20, "{}", cluster.touched);
        if number % 20 == 0 {
            cluster.assert_consistent();
        }
    }
    let page = query::audit(&cluster.store, 0, 1000).expect("no fault");
    let state = query::audit_head(&cluster.store).expect("no fault");
    assert!(state.bytes <= 4000 && page.rows.len() > 10, "{state:?}");
    assert_eq!((page.rows.last().map(|row| (row.number, row.hash))), Some((state.next - 1, state.head)));
    assert!(page.rows.windows(2).all(|two| two[1].row.before == two[0].hash && two[1].number == two[0].number + 1));
    // Paging returns the same rows.
    let mut from = 0;
    let mut paged = Vec::new();
    loop {
        let next = query::audit(&cluster.store, from, 7).expect("no fault");
        paged.extend(next.rows);
        match next.next {
            Some(number) => from = number,
            None => break,
        }
    }
    assert_eq!(paged, page.rows);
    // Appending rows removes the expired ones.
    cluster.now += 2_000_000;
    for _ in 0..page.rows.len() {
        cluster.must(share("/a"));
    }
    let kept = query::audit(&cluster.store, 0, 1000).expect("no fault").rows;
    assert!(kept.iter().all(|row| row.row.at.0 >= 2_000_000), "{}", kept.len());
    let row = ringmaster_domain::ReadStore::scan(&cluster.store, ringmaster_domain::Table::Audit, &[], None, 1)
        .expect("no fault");
    assert_eq!(audit::hash(&row[0].1), kept[0].hash);
    cluster.assert_consistent();
}

#[test]
fn audit_files_records_every_file_change() {
    let mut cluster = Cluster::new();
    cluster.write("/quiet");
    let policy = query::policy(&cluster.store).expect("no fault");
    let bounded = Policy { audit_files: true, audit_bytes: Some(4000), ..policy };
    cluster.must(command::SetPolicy(bounded).into());
    let before = rows(&cluster).len();
    cluster.write("/a");
    cluster.mkdir("/d");
    cluster.relocate("/a", "/d/b").expect("it is hers");
    let page = query::audit(&cluster.store, 0, 1000).expect("no fault").rows.split_off(before);
    let told: Vec<_> = page.iter().map(|stat| (&*stat.row.what, &*stat.row.on, &*stat.row.detail)).collect();
    assert_eq!(
        told,
        [
            ("file.write", "ada:/a", "version 1, 10 bytes"),
            ("directory.make", "ada:/d", ""),
            ("file.move", "ada:/d/b", "from /a"),
        ]
    );
    for number in 0..100 {
        cluster.write(&format!("/{number}"));
    }
    assert!(query::audit_head(&cluster.store).expect("no fault").bytes <= 4000);
    cluster.assert_consistent();
}

//! A file that is moved over a file and becomes its next version.

use ringmaster_domain::response::Stat;
use ringmaster_domain::rows::Property;
use ringmaster_domain::terms::{FileRef, LockProof, NewContent, NewLock, PathRef, Policy, ReplaceConditions};
use ringmaster_domain::{Outcome, Permission, RejectionKind, Sha256, UserId, Version, command, query};

use crate::cases::cluster::{ADA, BOB, Cluster, at, file};

fn cluster() -> Cluster {
    let mut cluster = Cluster::new();
    cluster.must(command::SetPolicy(Policy::default()).into());
    cluster
}

/// Writes one version of each size.
fn write(cluster: &mut Cluster, path: &str, sizes: &[u64]) {
    for size in sizes {
        let write = command::Write::new(ADA, at(path), NewContent { size: *size, ..cluster.content() });
        cluster.must(command::Write { replace: Some(ReplaceConditions::default()), ..write }.into());
    }
}

fn of_ada(path: &str) -> PathRef {
    PathRef { owner: Some("ada".to_owned()), ..at(path) }
}

fn over(user: UserId, from: &str, to: &str) -> command::Move {
    let plain = command::Move::new(user, FileRef::Path(of_ada(from)), of_ada(to));
    command::Move { replace: Some(ReplaceConditions::default()), as_version: true, ..plain }
}

fn refusal(cluster: &mut Cluster, moved: command::Move) -> RejectionKind {
    cluster.run(moved.into()).expect_err("the move is refused").kind
}

fn stat(cluster: &Cluster, user: UserId, path: &str) -> Option<Stat> {
    query::stat(&cluster.store, user, &FileRef::Path(of_ada(path))).expect("no fault").ok()
}

/// The sizes of all versions, newest first.
fn sizes(cluster: &Cluster, path: &str) -> Vec<u64> {
    let size = |number| query::stat_version(&cluster.store, ADA, &file(path), Version(number)).expect("no fault").ok();
    (1..10).rev().filter_map(|number| Some(size(number)?.content?.size)).collect()
}

fn trash(cluster: &Cluster) -> query::TrashPage {
    query::trash(&cluster.store, ADA, None, 10).expect("no fault").expect("ada sees her trash")
}

fn share(cluster: &mut Cluster, path: &str, with: &str, permission: Permission) {
    cluster.must(command::Share { user: ADA, file: file(path), with: with.to_owned(), permission }.into());
}

#[test]
fn the_destination_keeps_its_identity_and_gets_the_properties_of_the_source() {
    let mut cluster = cluster();
    write(&mut cluster, "/doc", &[1, 2]);
    write(&mut cluster, "/temporary/new", &[0, 3]);
    share(&mut cluster, "/doc", "bob", Permission::Read);
    let property = |name: &str| vec![Property { name: name.to_owned(), value: "1".to_owned() }];
    for path in ["/doc", "/temporary/new"] {
        let (file, set, remove) = (file(path), property(path), Vec::new());
        cluster.must(command::SetProperties { user: ADA, file, set, remove, precondition: None, lock: None }.into());
    }
    let mac_hash = Sha256([4; 32]);
    let lock = command::Lock { user: ADA, file: file("/doc"), lock: NewLock::plain(60_000, mac_hash) };
    let Outcome::Locked { file_id, fence, .. } = cluster.must(lock.into()) else { panic!("not locked") };

    assert_eq!(refusal(&mut cluster, over(ADA, "/temporary/new", "/doc")), RejectionKind::Locked);
    let replace = Some(ReplaceConditions { precondition: None, lock: Some(LockProof { fence, mac_hash }) });
    cluster.must(command::Move { replace, ..over(ADA, "/temporary/new", "/doc") }.into());

    let saved = stat(&cluster, BOB, "/doc").expect("it is still shared");
    assert_eq!((saved.file_id, saved.lock.map(|lock| lock.fence)), (file_id, Some(fence)));
    assert_eq!(sizes(&cluster, "/doc"), [3, 2, 1]);
    let properties = query::properties(&cluster.store, ADA, &file("/doc")).expect("no fault").expect("it exists");
    assert_eq!(properties.properties, property("/temporary/new"));
    assert!(stat(&cluster, ADA, "/temporary/new").is_none());
    assert!(trash(&cluster).entries.is_empty(), "an empty placeholder is no history");
    cluster.assert_consistent();
}

#[test]
fn the_history_of_the_source_goes_to_the_trash_even_above_the_quota() {
    let mut cluster = cluster();
    write(&mut cluster, "/doc", &[1]);
    write(&mut cluster, "/new", &[10, 20, 30]);
    let source = stat(&cluster, ADA, "/new").expect("it exists").file_id;
    cluster.must(command::SetPolicy(Policy { quota_bytes: 1, quota_files: 1, ..Policy::default() }).into());
    let before = query::usage(&cluster.store, ADA).expect("no fault");

    cluster.must(over(ADA, "/new", "/doc").into());
    assert_eq!(query::usage(&cluster.store, ADA).expect("no fault"), before);
    assert_eq!(sizes(&cluster, "/doc"), [30, 1]);
    cluster.assert_consistent();

    cluster.must(command::RestoreTrashed { user: ADA, file_id: source, to: None }.into());
    assert_eq!(sizes(&cluster, "/new"), [20, 10]);
    let restored = stat(&cluster, ADA, "/new").and_then(|stat| stat.content).expect("it is back");
    assert_eq!(restored.version, Version(4), "the ETag of version 3 must not name other bytes");
    cluster.assert_consistent();
}

#[test]
fn needs_the_rights_to_delete_the_source_and_to_update_the_destination() {
    let mut cluster = cluster();
    cluster.signup("cy");
    for path in ["/team/new", "/team/theirs", "/readable", "/writable", "/private"] {
        write(&mut cluster, path, &[1]);
    }
    share(&mut cluster, "/team", "bob", Permission::Write);
    share(&mut cluster, "/team/theirs", "cy", Permission::Read);
    share(&mut cluster, "/readable", "bob", Permission::Read);
    share(&mut cluster, "/writable", "bob", Permission::Write);
    for (from, to, kind) in [
        ("/team/new", "/readable", RejectionKind::Forbidden),
        ("/team/new", "/private", RejectionKind::NotFound),
        ("/writable", "/team/new", RejectionKind::Forbidden),
        ("/team/theirs", "/team/new", RejectionKind::Forbidden),
        ("/team/new", "/team/new", RejectionKind::InvalidRequest),
    ] {
        assert_eq!(refusal(&mut cluster, over(BOB, from, to)), kind, "{from} over {to}");
    }
    let own = command::Write::new(BOB, at("/own"), cluster.content());
    cluster.must(own.into());
    let across = command::Move { to: at("/own"), ..over(BOB, "/team/new", "/own") };
    assert_eq!(refusal(&mut cluster, across), RejectionKind::InvalidRequest);

    cluster.must(over(BOB, "/team/new", "/team/theirs").into());
    assert_eq!(sizes(&cluster, "/team/theirs"), [1, 1]);
    cluster.assert_consistent();
}

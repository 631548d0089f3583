//! Imported access keys and the manage right.

use ringmaster_domain::rows::{AccessKeyRow, LinkTerms};
use ringmaster_domain::{AccessKey, Permission, RejectionKind, command, query};

use crate::cases::cluster::{ADA, BOB, Cluster, file};

fn import(id: &str) -> command::MakeKey {
    command::MakeKey {
        user: ADA,
        access_key: AccessKeyRow::key_of(id).unwrap_or(AccessKey(1)),
        name: "moved".to_owned(),
        bound_to: None,
        permission: Permission::Write,
        sealed: vec![1; 68],
        ttl_ms: None,
        terms: None,
        manage: true,
        imported_id: Some(id.to_owned()),
    }
}

#[test]
fn an_imported_key_keeps_its_id_and_belongs_to_one_user() {
    let mut cluster = Cluster::new();
    let make = import("minioadmin");
    cluster.must(make.clone().into());
    let listed = query::access_keys(&cluster.store, ADA, cluster.time()).expect("readable");
    assert!(matches!(&listed[..], [key] if key.row.id(key.access_key) == "minioadmin"));
    let standing = query::access_key(&cluster.store, make.access_key, cluster.time()).expect("readable");
    assert!(standing.is_some_and(|key| key.scope.manage));
    let taken = cluster.run(command::MakeKey { user: BOB, ..make }.into());
    assert_eq!(taken.expect_err("it is taken").kind, RejectionKind::AlreadyExists);
    cluster.must(import("MinioAdmin").into());
}

/// Stored keys depend on this mapping.
#[test]
fn the_row_key_of_an_id_is_stable() {
    assert_eq!(AccessKeyRow::key_of(&AccessKey(7).to_string()), Some(AccessKey(7)));
    assert_eq!(AccessKeyRow::key_of("minioadmin"), AccessKey::parse("db9de2c15da58673788bb716e09a819c"));
}

#[test]
fn rejects_invalid_ids_and_rights() {
    let mut cluster = Cluster::new();
    cluster.write("/d/a");
    let (bound_to, terms) = (Some(file("/d")), Some(LinkTerms { downloads: Some(1), ..LinkTerms::default() }));
    let others = [
        command::MakeKey { access_key: AccessKey(1), ..import("minio") },
        command::MakeKey { permission: Permission::Read, ..import("minio") },
        command::MakeKey { permission: Permission::Read, manage: false, bound_to, terms, ..import("minio") },
    ];
    for wrong in ["ab", "a/b", "a:b", "a b", "größe", &"x".repeat(129)].map(import).into_iter().chain(others) {
        assert_eq!(cluster.run(wrong.into()).expect_err("it is invalid").kind, RejectionKind::InvalidRequest);
    }
}

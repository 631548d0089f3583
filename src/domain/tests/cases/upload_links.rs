//! Upload links add files to one directory, within their limits, and do nothing else.

use ringmaster_domain::rows::{LinkTerms, UploadTerms};
use ringmaster_domain::terms::ReplaceConditions;
use ringmaster_domain::{
    AccessKey, Outcome, Permission, Proposal, RejectionKind, Schema, Sha256, UserId, command, query,
};

use crate::cases::backup;
use crate::cases::cluster::{ADA, BOB, Cluster, at, file};

const LINK: AccessKey = AccessKey(1);

fn link(user: UserId, path: &str, max_files: u32, max_bytes: u64) -> command::MakeKey {
    let uploads = Some(UploadTerms { max_files, max_bytes, files: 0, bytes: 0 });
    command::MakeKey {
        user,
        access_key: LINK,
        name: "inbox".to_owned(),
        bound_to: Some(file(path)),
        permission: Permission::Write,
        sealed: vec![1; 68],
        manage: false,
        imported_id: None,
        ttl_ms: None,
        terms: Some(LinkTerms { uploads, ..LinkTerms::default() }),
    }
}

fn with_link(max_files: u32, max_bytes: u64) -> Cluster {
    let mut cluster = Cluster::new();
    cluster.raise_to_second_schema();
    cluster.mkdir("/inbox");
    cluster.must(link(ADA, "/inbox", max_files, max_bytes).into());
    cluster
}

/// Uploads ten bytes and returns the path that they got.
fn upload(cluster: &mut Cluster, path: &str) -> Result<String, RejectionKind> {
    let write = command::Write::new(ADA, at(path), cluster.content());
    match cluster.run_with_key(LINK, write).map_err(|rejection| rejection.kind)? {
        Outcome::Stat(stat) => Ok(stat.path.to_string()),
        other => panic!("a write returns an entry: {other:?}"),
    }
}

fn used(cluster: &Cluster) -> (u32, u64) {
    let key = query::access_key(&cluster.store, LINK, cluster.time()).expect("no fault").expect("the link is valid");
    key.terms.and_then(|terms| terms.uploads).map(|used| (used.files, used.bytes)).expect("it is an upload link")
}

#[test]
fn a_name_in_use_gets_a_number_and_the_link_follows_its_directory() {
    let mut cluster = with_link(1000, 10_000);
    cluster.write("/inbox/a.txt");
    cluster.mkdir("/inbox/.b");
    assert_eq!(upload(&mut cluster, "/a.txt").as_deref(), Ok("/inbox/a (2).txt"));
    assert_eq!(upload(&mut cluster, "/.b").as_deref(), Ok("/inbox/.b (2)"));
    assert_eq!(upload(&mut cluster, "/elsewhere/c").as_deref(), Ok("/inbox/c"));
    let longest = format!("/{}.jpeg", "é".repeat(125));
    upload(&mut cluster, &longest).expect("the name is free");
    assert_eq!(upload(&mut cluster, &longest), Ok(format!("/inbox/{} (2).jpeg", "é".repeat(123))));
    for _ in 0..100 {
        upload(&mut cluster, "/a.txt").expect("there is always a free name");
    }
    cluster.relocate("/inbox", "/done/2027").expect("it moves");
    assert_eq!(upload(&mut cluster, "/d").as_deref(), Ok("/done/2027/d"));
    cluster.delete("/done").expect("it is deleted");
    assert_eq!(upload(&mut cluster, "/e"), Err(RejectionKind::NotFound));
    assert_eq!(used(&cluster), (106, 1060));
    cluster.assert_consistent();
}

#[test]
fn the_limits_hold_after_a_deletion_and_a_restore() {
    for (max_files, max_bytes) in [(2, 1000), (1000, 29)] {
        let mut cluster = with_link(max_files, max_bytes);
        for name in ["/a", "/b"] {
            upload(&mut cluster, name).expect("it is within the limits");
        }
        cluster.delete("/inbox/a").expect("it is deleted");
        assert_eq!(upload(&mut cluster, "/c"), Err(RejectionKind::QuotaExceeded));
        assert_eq!(used(&cluster), (2, 20));
        cluster.assert_consistent();

        let (id, (rows, contents), mut new) = (Sha256([5; 32]), backup::rows_of(&cluster.store), backup::new_cluster());
        for row in &contents {
            let content = backup::new_content_for(&mut new, &row.1);
            new.must(backup::put(id, row, content));
        }
        let restore = || backup::restore(id, rows.clone(), &cluster);
        let refused = new.run(restore()).expect_err("older nodes may remain");
        assert!(refused.detail.contains("upgrade all directory nodes"), "{refused:?}");
        new.raise_to_second_schema();
        new.must(restore());
        assert_eq!(used(&new), (2, 20));
    }
}

#[test]
fn an_upload_link_changes_nothing_that_exists() {
    let mut cluster = with_link(10, 1000);
    cluster.write("/inbox/a");
    let mut write = command::Write::new(ADA, at("/inbox/a"), cluster.content());
    write.replace = Some(ReplaceConditions { precondition: None, lock: None });
    let content = cluster.content();
    let others = [
        write.into(),
        command::Update { user: ADA, file: file("/inbox/a"), content, precondition: None, lock: None }.into(),
        command::Mkdir { user: ADA, at: at("/inbox/d"), keeps_nothing: false }.into(),
        ringmaster_domain::Command::from(command::Move::new(ADA, file("/inbox/a"), at("/inbox/b"))),
    ];
    for other in others {
        assert_eq!(cluster.refused_by(LINK, other), RejectionKind::Forbidden);
    }
}

#[test]
fn an_upload_link_needs_the_second_schema_a_writable_directory_and_limits() {
    let good = link(ADA, "/inbox", 1, 1);
    let proposal = Proposal::new(good.clone().into());
    assert!(proposal.encode_for(Schema::FIRST).is_err() && proposal.encode_for(Schema::SECOND).is_ok());

    let mut cluster = Cluster::new();
    cluster.raise_to_second_schema();
    cluster.write("/inbox/a");
    let with_downloads = good.terms.clone().map(|terms| LinkTerms { downloads: Some(1), ..terms });
    for wrong in [
        link(ADA, "/inbox/a", 1, 1),
        link(ADA, "/inbox", 0, 1),
        link(ADA, "/inbox", 1_000_001, 1),
        link(ADA, "/inbox", 1, 0),
        link(ADA, "/inbox", 1, u64::MAX),
        command::MakeKey { permission: Permission::Read, ..good.clone() },
        command::MakeKey { bound_to: None, ..good.clone() },
        command::MakeKey { terms: with_downloads, ..good.clone() },
    ] {
        assert_eq!(cluster.run(wrong.into()).expect_err("it is invalid").kind, RejectionKind::InvalidRequest);
    }
    let folder = cluster.mkdir("/read");
    let (with, permission) = ("bob".to_owned(), Permission::Read);
    cluster.must(command::Share { user: ADA, file: file("/read"), with, permission }.into());
    let bound_to = Some(ringmaster_domain::terms::FileRef::Id(folder));
    let by_reader = command::MakeKey { user: BOB, bound_to, ..good };
    assert_eq!(cluster.run(by_reader.into()).expect_err("bob only reads").kind, RejectionKind::Forbidden);
}

//! Object lock on S3 folder objects.

use ringmaster_domain::attributes::{RetainUntil, VersionAttributes};
use ringmaster_domain::rows::ObjectLockMode::{self, Compliance, Governance};
use ringmaster_domain::rows::{BucketChange, FolderMetadata, ObjectLockSettings};
use ringmaster_domain::{RejectionKind, Schema, WallTime, command};

use crate::cases::backup;
use crate::cases::cluster::{ADA, Cluster, file};
use crate::cases::folders::put_with;
use crate::cases::versioned::{DAY, ENABLED, delete, with_bucket};

const FOLDER: &str = "/b/d/folder";
const FORBIDDEN: RejectionKind = RejectionKind::Forbidden;

fn upgraded(mut cluster: Cluster) -> Cluster {
    cluster.must(command::RaiseSchema { to: command::TargetSchema(Schema::THIRD) }.into());
    cluster
}

fn bucket() -> Cluster {
    upgraded(with_bucket(ADA, vec![ENABLED, BucketChange::ObjectLock(ObjectLockSettings::default())]))
}

fn retained(mode: ObjectLockMode, days: u64) -> FolderMetadata {
    let retain_until = Some(RetainUntil::new(mode, WallTime(days * DAY)));
    FolderMetadata {
        attributes: VersionAttributes { retain_until, ..VersionAttributes::default() }.kept(),
        ..Default::default()
    }
}

fn remove(bypass_governance: bool) -> command::DeleteFolder {
    command::DeleteFolder { user: ADA, directory: file(FOLDER), modified_at: None, bypass_governance }
}

#[test]
fn a_locked_folder_is_neither_deleted_nor_replaced() {
    let attributes = VersionAttributes { legal_hold: Some(true), ..VersionAttributes::default() }.kept();
    for lock in [retained(Compliance, 9), retained(Governance, 9), FolderMetadata { attributes, ..Default::default() }]
    {
        let mut cluster = bucket();
        cluster.step(put_with(FOLDER, lock));
        cluster.step(put_with(FOLDER, FolderMetadata::default()));
        let other = FolderMetadata { content_type: "a/b".to_owned(), attributes: None };
        assert_eq!(cluster.refusal_of(put_with(FOLDER, other)), FORBIDDEN);
        // First empty, then with a file in it.
        for _ in 0..2 {
            assert_eq!(cluster.refusal_of(remove(false)), FORBIDDEN);
            for (path, permanently) in [FOLDER, "/b/d", "/b"].into_iter().flat_map(|it| [(it, false), (it, true)]) {
                assert_eq!(cluster.refusal_of(delete(path, permanently)), FORBIDDEN, "{path}");
            }
            cluster.put_object("/b/d/folder/k", 1);
        }
        cluster.put_marker("/b/d/folder/k");
        assert!(cluster.is_live(FOLDER));
    }
}

#[test]
fn compliance_lasts_until_its_date_also_after_a_restore() {
    let mut cluster = bucket();
    cluster.step(put_with(FOLDER, retained(Compliance, 5)));
    cluster.step(put_with(FOLDER, retained(Compliance, 9)));
    assert_eq!(cluster.refusal_of(put_with(FOLDER, retained(Compliance, 8))), FORBIDDEN);
    let mut new = backup::new_cluster();
    new.raise_to_second_schema();
    let mut cluster = cluster.restored_into(upgraded(new));
    cluster.pass_time(8 * DAY);
    assert_eq!(cluster.refusal_of(remove(true)), FORBIDDEN);
    cluster.pass_time(2 * DAY);
    cluster.step(remove(false));
    assert!(!cluster.is_live(FOLDER));
}

#[test]
fn bypassing_governance_needs_the_manage_right() {
    let mut cluster = bucket();
    cluster.step(put_with(FOLDER, retained(Governance, 9)));
    let key = cluster.bucket_key(1, None, false);
    assert_eq!(cluster.refused_by(key, remove(true)), FORBIDDEN);
    cluster.step(remove(true));
    assert!(!cluster.is_live(FOLDER));
}

#[test]
fn a_lock_needs_a_future_date_and_a_bucket_with_object_lock() {
    let mut cluster = bucket();
    for (path, days) in [("/plain/folder", 9), ("/b", 9), (FOLDER, 0)] {
        assert_eq!(cluster.refusal_of(put_with(path, retained(Compliance, days))), RejectionKind::InvalidRequest);
    }
}

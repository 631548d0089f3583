//! A versioned bucket that is deleted as a whole goes to the cluster's trash, although it has no trash of its own.

use ringmaster_domain::rows::{BucketChange, Versioning};
use ringmaster_domain::terms::ReplaceConditions;
use ringmaster_domain::{FileId, PolicyUpdate, Schema, command, query};

use crate::cases::cluster::{ADA, Cluster, at, file};

/// `/vault` has the retention of a bucket that was created through S3, and a deleted file with one old version.
fn with_vault(schema: Schema) -> (Cluster, FileId) {
    let mut cluster = Cluster::new();
    for to in Schema::SECOND.0..=schema.0 {
        cluster.must(command::RaiseSchema { to: command::TargetSchema(Schema(to)) }.into());
    }
    cluster.change_policy(PolicyUpdate { trash_ms: Some(3_600_000), ..PolicyUpdate::default() });
    let id = cluster.mkdir("/vault");
    let (directory, versions_keep, trash_ms) = (file("/vault"), Some(0), Some(0));
    cluster.must(command::SetRetention { user: ADA, directory, versions_keep, versions_ms: None, trash_ms }.into());
    let change = BucketChange::Versioning(Versioning::Enabled);
    cluster.must(command::SetBucket { user: ADA, bucket: file("/vault"), change }.into());
    cluster.write("/vault/file");
    cluster.delete("/vault/file").expect("it gets a delete marker");
    (cluster, id)
}

/// Whether the bucket can be restored with its history after `remove`.
fn survives(schema: Schema, remove: impl Fn(&mut Cluster)) -> bool {
    let (mut cluster, file_id) = with_vault(schema);
    remove(&mut cluster);
    cluster.assert_consistent();
    if cluster.run(command::RestoreTrashed { user: ADA, file_id, to: Some(at("/back").path) }.into()).is_err() {
        return false;
    }
    cluster.write("/back/file");
    cluster.assert_consistent();
    let page = query::versions(&cluster.store, ADA, &file("/back/file"), None, 10).expect("no fault in memory");
    page.expect("the file exists").versions.iter().any(|old| old.version.0 == 1)
}

#[test]
fn a_recursive_delete_keeps_the_history_from_schema_3_on() {
    let remove = |cluster: &mut Cluster| drop(cluster.delete("/vault").expect("it is deleted"));
    assert!(!survives(Schema::SECOND, remove));
    assert!(survives(Schema::THIRD, remove));
}

#[test]
fn a_move_over_the_bucket_keeps_the_history_from_schema_3_on() {
    let remove = |cluster: &mut Cluster| {
        cluster.mkdir("/other");
        let plain = command::Move::new(ADA, file("/other"), at("/vault"));
        cluster.must(
            command::Move { replace: Some(ReplaceConditions::default()), replace_directory: true, ..plain }.into(),
        );
    };
    assert!(!survives(Schema::SECOND, remove));
    assert!(survives(Schema::THIRD, remove));
}

#[test]
fn a_permanent_delete_bypasses_the_trash() {
    assert!(!survives(Schema::THIRD, |cluster| {
        let delete = command::Delete {
            user: ADA,
            file: file("/vault"),
            recursive: true,
            precondition: None,
            lock: None,
            permanently: true,
            break_locks: false,
        };
        cluster.must(delete.into());
    }));
}

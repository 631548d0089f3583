//! S3 folder objects: the cases that the model does not cover.

use ringmaster_domain::rows::FolderMetadata;
use ringmaster_domain::{Command, RejectionKind, WallTime, command, query};

use crate::cases::cluster::{ADA, Cluster, at, file};

fn put(path: &str, content_type: &str) -> Command {
    put_with(path, FolderMetadata { content_type: content_type.to_owned(), attributes: None })
}

pub(crate) fn put_with(path: &str, metadata: FolderMetadata) -> Command {
    command::PutFolder { user: ADA, at: at(path), metadata, exists: None }.into()
}

fn delete(path: &str, modified_at: Option<u64>) -> Command {
    command::DeleteFolder {
        user: ADA,
        directory: file(path),
        modified_at: modified_at.map(WallTime),
        bypass_governance: false,
    }
    .into()
}

#[test]
fn a_conditional_deletion_spares_a_folder_object_that_was_replaced() {
    let mut cluster = Cluster::new();
    cluster.raise_to_second_schema();
    cluster.write("/d/file");
    assert_eq!(cluster.rejection_kind(delete("/d", Some(0))), RejectionKind::VersionConflict, "it is implicit");
    cluster.must(put("/d", "a/first"));
    cluster.now = 5;
    cluster.must(put("/d", "a/second"));
    assert_eq!(cluster.rejection_kind(delete("/d", Some(0))), RejectionKind::VersionConflict);
    cluster.must(delete("/d", Some(5)));
    cluster.delete("/d/file").expect("ada may delete");
    assert!(query::stat(&cluster.store, ADA, &file("/d")).expect("no fault").is_err());
    cluster.assert_consistent();
}

#[test]
fn invalid_metadata_is_rejected() {
    let mut cluster = Cluster::new();
    cluster.raise_to_second_schema();
    assert_eq!(cluster.rejection_kind(put("/d", "a\nb")), RejectionKind::InvalidRequest);
    assert_eq!(cluster.rejection_kind(put("/d", &"a".repeat(256))), RejectionKind::InvalidRequest);
}

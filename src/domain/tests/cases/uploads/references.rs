//! Multi-extent contents with several references: copies, versions and the trash.

use ringmaster_domain::terms::{Policy, UploadPurpose};
use ringmaster_domain::{ContentId, FileId, Outcome, Table, Version, command, query};

use super::{DAY, HOUR, ID, begin, rows, to, versioned};
use crate::cases::cluster::{ADA, Cluster, at, file};

fn update(cluster: &mut Cluster, id: ContentId, path: &str, sizes: &[u64]) {
    let purpose = UploadPurpose::Update { file: file(path), precondition: None, lock: None };
    cluster.must(begin(id, purpose).into());
    cluster.add(id, sizes);
    cluster.finish(id).expect("it is whole");
    cluster.assert_consistent();
}

fn trashed(cluster: &Cluster) -> Vec<FileId> {
    let page = query::trash(&cluster.store, ADA, None, 100).expect("no fault").expect("an account");
    page.entries.into_iter().map(|entry| entry.file_id).collect()
}

/// A content exists as long as it is referenced, and adding a reference moves no extent.
#[test]
fn content_lives_until_its_last_reference_is_removed() {
    let mut cluster = versioned();
    cluster.write_large(ID, "/a", &[64, 64, 5]);
    let placements = rows(&cluster, Table::Placements);
    cluster.must(command::CopyFile::new(ADA, file("/a"), at("/b")).into());
    cluster.assert_consistent();
    // An update keeps the old version, which is then restored.
    update(&mut cluster, ContentId(0xc1), "/a", &[64, 1]);
    assert_eq!(cluster.usage_of(ADA), (133 * 2 + 65, 2, 0));
    let back = |version| command::RestoreVersion {
        user: ADA,
        file: file("/a"),
        version: Version(version),
        precondition: None,
        lock: None,
    };
    let Outcome::Stat(stat) = cluster.must(back(1).into()) else { panic!("a version") };
    let content = stat.content.expect("a file");
    assert_eq!((content.content_id, content.extents, content.size), (ID, 3, 133));
    assert_eq!(rows(&cluster, Table::Placements), placements + 4);
    cluster.assert_consistent();
    // Into the trash and out of it.
    cluster.delete("/a").expect("it goes");
    cluster.assert_consistent();
    let file_id = trashed(&cluster)[0];
    cluster.must(command::RestoreTrashed { user: ADA, file_id, to: None }.into());
    cluster.assert_consistent();
    cluster.delete("/a").expect("it goes");
    cluster.delete_permanently("/b");
    assert_eq!((rows(&cluster, Table::Dead), rows(&cluster, Table::Garbage)), (0, 0), "the trash has it");
    cluster.assert_consistent();
    cluster.must(command::EmptyTrash { user: ADA, file_id: Some(file_id) }.into());
    cluster.run_maintenance();
    assert_eq!(rows(&cluster, Table::Dead), 2, "both contents");
    assert_eq!((rows(&cluster, Table::Garbage), cluster.usage_of(ADA)), (0, (0, 0, 0)));
    let found = query::extents(&cluster.store, ID, 100, 10).expect("no fault");
    assert_eq!(found.len(), 2, "who reads it reads on");
    cluster.now += HOUR;
    cluster.run_maintenance();
    assert_eq!((rows(&cluster, Table::Dead), rows(&cluster, Table::Garbage)), (0, 10));
    assert_eq!(cluster.erasable(), 10);
    cluster.assert_clears();
}

/// Versions are pruned by an update or by expiry.
#[test]
fn large_versions_are_pruned_by_age_or_count() {
    let mut cluster = Cluster::new();
    cluster.must(command::SetPolicy(Policy { versions_keep: 3, versions_ms: DAY, ..Policy::default() }).into());
    cluster.write_large(ContentId(0), "/a", &[64, 64]);
    for number in 1..6 {
        update(&mut cluster, ContentId(number), "/a", &[64, number as u64]);
        assert!(cluster.touched <= 25, "{}", cluster.touched);
    }
    assert_eq!(rows(&cluster, Table::Dead), 2, "the first two");
    cluster.now += DAY;
    cluster.run_maintenance();
    assert_eq!(rows(&cluster, Table::Versions), 0);
    assert_eq!((rows(&cluster, Table::Dead), cluster.usage_of(ADA)), (3, (69, 1, 0)));
    cluster.now += HOUR;
    cluster.run_maintenance();
    assert_eq!((rows(&cluster, Table::Contents), rows(&cluster, Table::Extents)), (1, 2));
    // Without versions the old content dies with the update.
    cluster.must(command::SetPolicy(Policy { versions_keep: 0, ..Policy::default() }).into());
    update(&mut cluster, ContentId(9), "/a", &[64, 64, 64]);
    assert_eq!((rows(&cluster, Table::Dead), cluster.usage_of(ADA)), (1, (192, 1, 0)));
    // For a single-extent content, the copies linger instead of the content.
    update(&mut cluster, ContentId(10), "/a", &[7]);
    assert_eq!(rows(&cluster, Table::Dead), 2);
    update(&mut cluster, ContentId(11), "/a", &[64, 7]);
    assert_eq!((rows(&cluster, Table::Dead), rows(&cluster, Table::Contents)), (2, 3));
    cluster.assert_clears();
}

/// A tree with large and small files, and versions of both.
#[test]
fn tree_with_large_files_is_reaped_in_bounded_steps() {
    let mut cluster = versioned();
    for number in 0..60_u128 {
        let path = format!("/d/{}/{number}", number % 3);
        cluster.write_large(ContentId(number), &path, &vec![64; 1 + number as usize % 7]);
        update(&mut cluster, ContentId(1000 + number), &path, &vec![64; 7 - number as usize % 7]);
    }
    cluster.delete("/d").expect("it goes");
    assert!(cluster.touched <= 10, "{}", cluster.touched);
    cluster.assert_consistent();
    let file_id = trashed(&cluster)[0];
    cluster.must(command::RestoreTrashed { user: ADA, file_id, to: None }.into());
    cluster.assert_consistent();
    cluster.delete_permanently("/d");
    cluster.assert_clears();
}

/// A single-extent upload is stored like a file that was written in one request.
#[test]
fn an_upload_of_one_extent_dies_like_a_small_file() {
    let mut cluster = Cluster::new();
    cluster.must(begin(ID, to("/a")).into());
    cluster.add(ID, &[64]);
    let before = query::extents(&cluster.store, ID, 0, 2).expect("no fault");
    cluster.finish(ID).expect("it is whole");
    assert_eq!(query::extents(&cluster.store, ID, 63, 2).expect("no fault"), before);
    assert_eq!(query::extents(&cluster.store, ID, 64, 2).expect("no fault"), []);
    cluster.delete_permanently("/a");
    assert_eq!((rows(&cluster, Table::Dead), rows(&cluster, Table::Garbage)), (0, 2), "they linger as garbage");
    cluster.assert_consistent();
    cluster.assert_clears();
}

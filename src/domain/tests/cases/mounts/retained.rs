//! The blobs that compaction replaces are retained for index-only backups.

use ringmaster_domain::plan::{LeaderObservations, MaintenanceTask, plan};
use ringmaster_domain::terms::Policy;
use ringmaster_domain::{Schema, ServerId};

use super::rollback::raised;
use super::*;

const HOUR: u64 = DAY / 24;

fn append(cluster: &mut Cluster) {
    let edit = cluster.overwrite(cluster.inode("/b/f").size, 10);
    cluster.step(patch("/b/f", edit));
}

/// Compacts a whole file, and waits until the replaced blobs have lingered.
fn compact(cluster: &mut Cluster, path: &str) {
    let compaction = cluster.compaction(path, &(0..cluster.inode(path).size));
    cluster.step(compaction);
    (0..3).for_each(|_| cluster.pass_time(HOUR));
}

/// `/b/f` has three blobs: two parts of an upload, and a patch.
fn fragmented() -> Cluster {
    let mut cluster = raised(with_bucket(ADA, Vec::new()), Schema::THIRD);
    cluster.step(command::SetPolicy(Policy { versions_keep: 0, part_min_bytes: 1, ..Policy::default() }));
    cluster.in_parts(ContentId(1 << 100), "/b/f", &[(1, 64), (2, 64)]);
    append(&mut cluster);
    cluster
}

fn compacted_after_a_backup() -> Cluster {
    let mut cluster = fragmented();
    cluster.step(command::NoteBackup {});
    compact(&mut cluster, "/b/f");
    cluster
}

/// The blobs that the first server is told to erase.
fn erased(cluster: &Cluster, needs_space: bool) -> usize {
    let (now, pressed) = (cluster.time(), needs_space.then_some(ServerId(1)).into_iter().collect());
    let planned =
        plan(&cluster.store, &LeaderObservations { now, pressed, unread_before: now, ..LeaderObservations::default() })
            .unwrap();
    let copies = planned
        .tasks
        .iter()
        .filter_map(|task| if let MaintenanceTask::Erase(copies) = task { Some(copies) } else { None });
    copies.flatten().filter(|copy| copy.server_id == ServerId(1)).count()
}

#[test]
fn nothing_is_retained_without_a_backup() {
    let mut cluster = fragmented();
    compact(&mut cluster, "/b/f");
    assert_eq!(erased(&cluster, false), 3);
}

#[test]
fn replaced_blobs_stay_for_seven_days_while_space_allows() {
    let mut cluster = compacted_after_a_backup();
    cluster.now = 7 * DAY - 1;
    assert_eq!([erased(&cluster, false), erased(&cluster, true)], [0, 3]);
    cluster.now += 1;
    assert_eq!(erased(&cluster, false), 3);
}

#[test]
fn a_permanent_deletion_ends_the_retention() {
    let mut cluster = compacted_after_a_backup();
    cluster.step(delete("/b/f", true));
    cluster.pass_time(HOUR);
    assert_eq!(erased(&cluster, false), 4);
}

#[test]
fn blobs_that_are_newer_than_the_last_backup_are_not_retained() {
    let mut cluster = fragmented();
    cluster.step(command::NoteBackup {});
    cluster.pass_time(HOUR);
    append(&mut cluster);
    compact(&mut cluster, "/b/f");
    assert_eq!(erased(&cluster, false), 1);
}

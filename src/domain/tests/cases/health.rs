//! Measuring redundancy from the records.

use ringmaster_domain::health::{
    self, DataAmount, RedundancyMeasurement, RedundancyReport, RedundancyScan, RedundancyScanPage,
};
use ringmaster_domain::rows::SweepKind;
use ringmaster_domain::terms::Policy;
use ringmaster_domain::{BlobId, ContentId, CopyAt, CopyId, Epoch, Schema, ServerId, Sha256, command, query};

use crate::cases::backup::{new_content_for, put, restore, rows_of, seal};
use crate::cases::cluster::{ADA, Cluster, CountingStore, at};

fn report(cluster: &Cluster) -> RedundancyReport {
    health::report(&cluster.store, None).unwrap()
}

fn finish(mut scan: RedundancyScan, cluster: &Cluster, rows: usize) -> RedundancyMeasurement {
    loop {
        if let Some(measurement) = scan.add(RedundancyScanPage::read(&cluster.store, scan.position(), rows).unwrap()) {
            return measurement;
        }
    }
}

fn measure(cluster: &Cluster) -> RedundancyMeasurement {
    finish(RedundancyScan::default(), cluster, 2)
}

fn stop(cluster: &mut Cluster, server: u64) {
    cluster.must(command::ServerDown { server_id: ServerId(server), epoch: Epoch(1), incarnation: None }.into());
}

/// Reports one copy of the first file as damaged.
fn damage(cluster: &mut Cluster, server: u64) {
    let copy = CopyAt { server_id: ServerId(server), blob_id: BlobId(1), copy_id: CopyId(1) };
    cluster.must(command::Report { copies: vec![copy] }.into());
}

fn set_copies(cluster: &mut Cluster, copies: u32) {
    cluster.must(command::SetPolicy(Policy { copies, part_min_bytes: 1, ..Policy::default() }).into());
}

fn with_files(count: usize) -> Cluster {
    let mut cluster = Cluster::new();
    for number in 0..count {
        cluster.write(&format!("/{number}"));
    }
    cluster
}

#[test]
fn each_file_on_dead_servers_counts_once_at_any_page_size() {
    let mut cluster = with_files(1);
    set_copies(&mut cluster, 2);
    cluster.write_large(ContentId(5_000), "/large", &[64, 64, 10]);
    cluster.in_parts(crate::cases::parts::ID, "/parts", &[(1, 10), (2, 10), (3, 10)]);
    assert_eq!((report(&cluster).short_files(), report(&cluster).weakest.machines), (0, 2));
    let all = DataAmount { files: 3, bytes: 178 };
    stop(&mut cluster, 1);
    let found = report(&cluster);
    assert_eq!((found.last_copy(), found.bytes_to_copy, found.weakest.machines), (all, 178, 1));
    stop(&mut cluster, 2);
    assert_eq!(report(&cluster).unreadable(), all);
    for rows in 1..10 {
        assert_eq!(
            finish(RedundancyScan::default(), &cluster, rows).report_at(&cluster.store).unwrap(),
            report(&cluster)
        );
    }

    cluster.delete_permanently("/large");
    cluster.delete_permanently("/parts");
    cluster.run_maintenance();
    assert_eq!(report(&cluster).unreadable(), DataAmount { files: 1, bytes: 10 });
}

#[test]
fn copies_that_no_server_can_take_are_reported_but_not_queued() {
    let mut cluster = with_files(2);
    set_copies(&mut cluster, 3);
    assert_eq!(report(&cluster).by_copies[2].files, 2);
    assert!(!measure(&cluster).has_unqueued());
}

#[test]
fn healthy_measurement_survives_writes_but_not_losses() {
    let mut cluster = with_files(3);
    let measurement = measure(&cluster);
    cluster.write("/later");
    assert_eq!(measurement.report_at(&cluster.store).unwrap(), report(&cluster));
    let events: [fn(&mut Cluster); 4] = [
        |cluster| stop(cluster, 1),
        |cluster| damage(cluster, 1),
        |cluster| set_copies(cluster, 3),
        |cluster| [1, 2].into_iter().for_each(|copies| set_copies(cluster, copies)),
    ];
    for event in events {
        let (mut cluster, mut overtaken) = (cluster.clone(), RedundancyScan::default());
        assert!(overtaken.add(RedundancyScanPage::read(&cluster.store, None, 1).unwrap()).is_none());
        event(&mut cluster);
        for outdated in [&measurement, &finish(overtaken, &cluster, 1)] {
            let found = outdated.report_at(&cluster.store).unwrap();
            assert_eq!((found.is_current, found.weakest.machines), (false, 0));
        }
    }
}

#[test]
fn short_write_invalidates_a_healthy_measurement() {
    let mut cluster = with_files(1);
    cluster.must(command::ServerFull { server_id: ServerId(2), epoch: Epoch(1), full: true }.into());
    let measurement = measure(&cluster);
    assert!(measurement.report_at(&cluster.store).unwrap().is_current);
    let mut content = cluster.content();
    content.receipts.truncate(1);
    cluster.must(command::Write::new(ADA, at("/short"), content).into());
    assert!(!measurement.report_at(&cluster.store).unwrap().is_current);
    assert_eq!(report(&cluster).last_copy().files, 1);
}

#[test]
fn unhealthy_measurement_lasts_as_long_as_its_cause() {
    let mut cluster = with_files(3);
    damage(&mut cluster, 1);
    damage(&mut cluster, 2);
    let measurement = measure(&cluster);
    cluster.server(3);
    assert_eq!(measurement.report_at(&cluster.store).unwrap().unreadable().files, 1);
    cluster.delete_permanently("/0");
    cluster.run_maintenance();
    assert_eq!(measurement.report_at(&cluster.store).unwrap().unreadable().files, 0);
}

#[test]
fn a_large_index_is_unknown_until_scanned_and_is_not_read_for_a_request() {
    let cluster = with_files(health::page_rows() + 1);
    assert!(!report(&cluster).is_current);
    let (measurement, store) = (finish(RedundancyScan::default(), &cluster, 500), CountingStore::new(&cluster.store));
    assert!(health::report(&store, Some(&measurement)).unwrap().is_current);
    assert!(store.reads.get() < 10);
}

/// Restores a backup with `copies=2` into a cluster with `copies=1`.
fn restored_with_one_copy(schemas: &[Schema]) -> Cluster {
    let (old, mut new, backup) = (with_files(3), Cluster::unused(), Sha256([7; 32]));
    for schema in schemas {
        new.must(command::RaiseSchema { to: command::TargetSchema(*schema) }.into());
    }
    new.server(1);
    new.server(2);
    set_copies(&mut new, 1);
    while let Some((kind, sweep)) = query::backlog(&new.store).unwrap().sweeps.pop() {
        let since = sweep.since;
        new.must(command::AdvanceSweep { kind, since, through: None, done: true, short: false, owed: vec![] }.into());
    }
    let (rows, contents) = rows_of(&old.store);
    for content in &contents {
        let blob = new_content_for(&mut new, &content.1);
        new.must(put(backup, content, blob));
    }
    new.must(restore(backup, rows, &old));
    new.must(seal(backup, &old));
    new
}

#[test]
fn a_restore_that_raises_copies_starts_the_sweep() {
    let cluster = restored_with_one_copy(&[Schema::SECOND, Schema::THIRD]);
    assert!(query::is_sweeping(&cluster.store, SweepKind::Copies).unwrap());
}

#[test]
fn the_audit_finds_what_a_restore_at_schema_2_left_short() {
    let cluster = restored_with_one_copy(&[Schema::SECOND]);
    let maintenance = query::backlog(&cluster.store).unwrap();
    assert_eq!((maintenance.pending(), maintenance.sweeps.len()), (0, 0));
    assert_eq!((report(&cluster).last_copy().files, report(&cluster).pending(&maintenance)), (3, 3));
    assert!(measure(&cluster).has_unqueued());
}

//! Lists and write-offs of data without a usable copy, in every layout of a content.

use ringmaster_domain::query::{LossKind, LostFile};
use ringmaster_domain::terms::{ReplicaSetChange, ReplicaSlot};
use ringmaster_domain::{BlobId, CopyAt, CopyId, Epoch, ExtentAt, Schema, ServerId};

use super::*;

const GRACE_MS: u64 = 600_000;

fn at_schema_3() -> Cluster {
    let mut cluster = with_file();
    cluster.must(command::RaiseSchema { to: command::TargetSchema(Schema::THIRD) }.into());
    cluster
}

/// Reports both copies as damaged.
fn damage(cluster: &mut Cluster, id: ContentId, offset: u64) {
    let extent = query::extents(&cluster.store, id, offset, 1).expect("no fault").remove(0).extent;
    let copies = extent.replicas.iter().map(|it| CopyAt {
        server_id: it.server_id,
        blob_id: extent.blob_id,
        copy_id: it.copy_id,
    });
    cluster.must(command::Report { copies: copies.collect() }.into());
}

fn take_down(cluster: &mut Cluster, id: u64) {
    cluster.must(command::ServerDown { server_id: ServerId(id), epoch: Epoch(1), incarnation: None }.into());
}

fn pages(cluster: &Cluster) -> Vec<Vec<LostFile>> {
    let (mut pages, mut cursor) = (Vec::new(), None::<String>);
    loop {
        let page = query::lost_files(&cluster.store, cursor.as_deref()).expect("no fault").expect("a valid cursor");
        pages.push(page.items);
        cursor = page.next;
        if cursor.is_none() {
            return pages;
        }
    }
}

fn lost_paths(cluster: &Cluster) -> Vec<String> {
    pages(cluster).concat().into_iter().filter(|file| file.is_current).map(|file| file.path).collect()
}

fn write_off(extents: &[ExtentAt]) -> Command {
    command::WriteOff { extents: extents.to_vec(), grace_ms: GRACE_MS }.into()
}

#[test]
fn a_file_is_lost_only_if_it_uses_a_lost_extent() {
    let mut cluster = at_schema_3();
    cluster.in_parts(ContentId(0xa1), "/parts", &[(1, 5 << 20), (2, 100)]);
    for (id, path, overwritten) in [(0xa2, "/patched", 0), (0xa3, "/patched-over", 64)] {
        cluster.write_large(ContentId(id), path, &[64, 64, 7]);
        let edit = cluster.overwrite(overwritten, 64);
        cluster.must(patch(path, edit).into());
    }
    assert!(!query::may_have_losses(&cluster.store).expect("no fault"));
    for (id, offset) in [(0xa1, 5 << 20), (0xa2, 64), (0xa3, 64)] {
        damage(&mut cluster, ContentId(id), offset);
    }
    assert!(query::may_have_losses(&cluster.store).expect("no fault"));
    assert_eq!(lost_paths(&cluster), ["/parts", "/patched"]);
}

#[test]
fn pages_end_between_and_inside_files_and_omit_nothing() {
    let mut cluster = at_schema_3();
    let huge = ContentId(1 << 100);
    cluster.must(crate::cases::uploads::begin(huge, crate::cases::uploads::to("/huge")).into());
    (0..500).for_each(|_| cluster.add(huge, &[64; 8]));
    cluster.finish(huge).expect("it is complete");
    damage(&mut cluster, huge, 0);
    assert_eq!(pages(&cluster).iter().map(Vec::len).collect::<Vec<_>>(), [0, 1]);

    let mut expected = vec!["/b/f".to_owned(), "/huge".to_owned()];
    expected.extend((0..2000).map(|number| cluster.write(&format!("/{number}")).path.to_string()));
    [1, 2].into_iter().for_each(|id| take_down(&mut cluster, id));
    assert_eq!(lost_paths(&cluster), expected);
    let (mut extents, mut cursor) = (0, None::<String>);
    while extents == 0 || cursor.is_some() {
        let page = query::lost_extents(&cluster.store, cluster.time(), 0, cursor.as_deref());
        let page = page.expect("no fault").expect("a valid cursor");
        (extents, cursor) = (extents + page.items.len(), page.next);
    }
    assert_eq!(extents, 6001);
}

#[test]
fn a_write_off_skips_readable_extents_and_waits_for_restarts_and_verification() {
    let mut cluster = at_schema_3();
    let command = write_off(&[cluster.current_content("/b/f").expect("a file").content_id.start()]);
    take_down(&mut cluster, 1);
    assert_eq!(cluster.must(command.clone()), Outcome::Progress { rows: 0, more: false });
    take_down(&mut cluster, 2);
    let refusal = |cluster: &mut Cluster| cluster.run(command.clone()).expect_err("it is refused").detail;
    assert!(refusal(&mut cluster).contains("1 may only be restarting"));
    cluster.now += GRACE_MS;
    cluster.must(command::AwaitReturn { server_id: ServerId(2), within_ms: 1000 }.into());
    assert!(refusal(&mut cluster).contains("2 may only be restarting"));
    cluster.server(2);
    assert!(refusal(&mut cluster).contains("being verified"));
    assert_eq!(pages(&cluster)[0][0].loss, LossKind::Unverified);
}

#[test]
fn a_written_off_extent_outlives_its_servers_until_it_is_revived_or_deleted() {
    let mut cluster = at_schema_3();
    cluster.write("/deleted");
    let extents = ["/b/f", "/deleted"].map(|path| cluster.current_content(path).expect("a file").content_id.start());
    [1, 2].into_iter().for_each(|id| take_down(&mut cluster, id));
    cluster.now += GRACE_MS;
    for rows in [2, 0] {
        assert_eq!(cluster.must(write_off(&extents)), Outcome::Progress { rows, more: false });
    }
    assert_eq!([Table::Garbage, Table::Repairs].map(|table| cluster.number_of_rows(table)), [0; 2]);
    for id in [1, 2] {
        cluster.must(command::RemoveServer { server_id: ServerId(id) }.into());
    }
    cluster.assert_consistent();
    assert_eq!(pages(&cluster)[0].iter().map(|file| file.loss).collect::<Vec<_>>(), [LossKind::WrittenOff; 2]);

    cluster.server(3);
    let (at, server_id, blob_id) = (extents[0], ServerId(3), BlobId(extents[0].content_id.0));
    let orphans = vec![command::OrphanCopy { blob_id, copy_id: CopyId(1), size: 100 }];
    assert_eq!(
        cluster.must(command::Quarantine { server_id, orphans, needs_confirmation: false }.into()),
        Outcome::Progress { rows: 0, more: false }
    );
    let mut receipt = cluster.content().receipts.remove(0);
    receipt.server_id = server_id;
    let changes = vec![ReplicaSetChange { at, blob_id, placement_rev: 2, slots: vec![ReplicaSlot::Made(receipt)] }];
    cluster.must(command::Rehome { changes }.into());
    assert_eq!(lost_paths(&cluster), ["/deleted"]);
    cluster.delete_permanently("/deleted");
    assert_eq!([Table::LostBlobs, Table::Repairs].map(|table| cluster.number_of_rows(table)), [0, 1]);
    cluster.assert_consistent();
}

//! Uploads that expire or are aborted.

use ringmaster_domain::{ClusterTime, ContentId, Outcome, RejectionKind, Table, command, query};

use super::{DAY, HOUR, ID, MINUTE, begin, end, finish, rows, to};
use crate::cases::cluster::{ADA, BOB, Cluster};

const GONE: Outcome = Outcome::Progress { rows: 1, more: false };

/// A dead content is reaped only after the linger period, when no reader remains, so its copies can be erased at once.
fn assert_reaped_after_linger(cluster: &mut Cluster, copies: usize) {
    let linger = query::policy(&cluster.store).expect("no fault").garbage_linger_ms;
    assert_eq!((rows(cluster, Table::Dead), rows(cluster, Table::Garbage)), (1, 0));
    cluster.now += linger - 1;
    cluster.run_maintenance();
    assert_eq!(rows(cluster, Table::Garbage), 0, "it is read to its end");
    let found = query::extents(&cluster.store, ID, 0, 100).expect("no fault");
    assert_eq!(found.len(), copies / 2);
    cluster.now += 1;
    cluster.run_maintenance();
    assert_eq!((rows(cluster, Table::Dead), rows(cluster, Table::Garbage)), (0, copies));
    assert_eq!(query::extents(&cluster.store, ID, 0, 100).expect("no fault"), []);
    assert_eq!(cluster.erasable(), copies, "at once");
}

#[test]
fn idle_upload_expires() {
    let mut cluster = Cluster::new();
    cluster.must(begin(ID, to("/a")).into());
    cluster.now += HOUR - 1;
    cluster.run_maintenance();
    cluster.add(ID, &[64, 64]);
    cluster.now += HOUR - 1;
    cluster.run_maintenance();
    let tail = command::AddExtents { tail: vec![1; 9], ..cluster.next_extents(ID, &[]) };
    let Outcome::Upload { expires_at, .. } = cluster.must(tail.into()) else { panic!("an upload") };
    assert_eq!(expires_at.0, cluster.now + HOUR, "a few bytes count");
    cluster.now += HOUR - 1;
    cluster.run_maintenance();
    assert_eq!(cluster.upload(ID).expect("it is under way").offset(), 137);
    assert_eq!(cluster.usage_of(ADA), (128, 0, 1));
    cluster.now += 1;
    cluster.run_maintenance();
    assert_eq!(cluster.upload(ID).map_err(|no| no.kind), Err(RejectionKind::NotFound));
    assert_eq!(cluster.usage_of(ADA), (0, 0, 0));
    assert_eq!(cluster.rejection_kind(finish(ID, 128)), RejectionKind::NotFound);
    assert_eq!(cluster.rejection_kind(begin(ID, to("/a"))), RejectionKind::AlreadyExists, "dead is for good");
    assert_reaped_after_linger(&mut cluster, 4);
    cluster.assert_clears();
}

/// Adding data does not extend the maximum lifetime.
#[test]
fn an_upload_ends_after_a_week() {
    let mut cluster = Cluster::new();
    cluster.now = 5 * DAY;
    cluster.must(command::BeginUpload { idle_ms: DAY, ..begin(ID, to("/a")) }.into());
    let mut added = 0;
    while cluster.upload(ID).is_ok() {
        cluster.add(ID, &[64]);
        added += 1;
        cluster.assert_consistent();
        cluster.now += 20 * HOUR;
        cluster.run_maintenance();
    }
    assert_eq!((added, cluster.now), (9, 5 * DAY + 180 * HOUR));
    cluster.assert_clears();
    // Data that is added just before the deadline gets only the remaining time.
    cluster.must(command::BeginUpload { idle_ms: DAY, ..begin(ID, to("/a")) }.into());
    let until = cluster.now + 7 * DAY;
    while cluster.now + 20 * HOUR < until {
        cluster.now += 20 * HOUR;
        cluster.add(ID, &[64]);
    }
    cluster.now = until;
    cluster.add(ID, &[64]);
    cluster.assert_consistent();
    cluster.finish(ID).expect("it is whole");
    cluster.assert_consistent();
    cluster.assert_clears();
}

/// The order in the log decides.
#[test]
fn an_upload_is_finished_or_ends_and_never_both() {
    for ended_first in [false, true] {
        let mut cluster = Cluster::new();
        cluster.must(begin(ID, to("/a")).into());
        cluster.add(ID, &[64, 64]);
        cluster.now += HOUR;
        if ended_first {
            cluster.run_maintenance();
            assert_eq!(cluster.finish(ID), Err(RejectionKind::NotFound));
            let more = command::AddExtents { user: ADA, ..begun_elsewhere(&mut cluster) };
            assert_eq!(cluster.rejection_kind(more), RejectionKind::NotFound);
            assert_eq!(rows(&cluster, Table::Entries), 2, "the roots alone");
        } else {
            cluster.finish(ID).expect("nothing has ended it");
            cluster.run_maintenance();
            assert_eq!(cluster.usage_of(ADA), (128, 1, 0));
            assert_eq!(rows(&cluster, Table::Dead), 0);
            cluster.assert_retry(end(ID), &Outcome::Progress { rows: 0, more: false });
        }
        cluster.assert_consistent();
        cluster.assert_clears();
        assert_eq!(rows(&cluster, Table::Garbage), 4);
    }
}

fn begun_elsewhere(cluster: &mut Cluster) -> command::AddExtents {
    let extents = vec![cluster.extent(64)];
    let (hash, tail) = (super::hash(1), Vec::new());
    command::AddExtents { user: ADA, upload_id: ID, at: 128, had: 0, extents, hash, tail, length: None }
}

#[test]
fn aborted_upload_releases_all_its_extents() {
    for sizes in [&[][..], &[64], &[64, 7]] {
        let mut cluster = Cluster::new();
        cluster.must(begin(ID, to("/a")).into());
        cluster.add(ID, sizes);
        cluster.must(command::EndUpload { user: BOB, upload_id: ID }.into());
        assert!(cluster.upload(ID).is_ok(), "it is ada's");
        assert_eq!(cluster.must(end(ID)), GONE);
        cluster.assert_retry(end(ID), &Outcome::Progress { rows: 0, more: false });
        cluster.assert_consistent();
        assert_eq!(cluster.usage_of(ADA), (0, 0, 0));
        cluster.now += MINUTE;
        cluster.run_maintenance();
        cluster.now -= MINUTE;
        assert_reaped_after_linger(&mut cluster, 2 * sizes.len());
        // An id can be reused once all its rows are gone.
        cluster.must(begin(ID, to("/a")).into());
        cluster.assert_clears();
    }
}

#[test]
fn uploads_are_limited_to_a_thousand_per_user() {
    let mut cluster = Cluster::new();
    for number in 0..1000 {
        cluster.must(begin(ContentId(number), to(&format!("/{number}"))).into());
        assert!(cluster.touched <= 8 && cluster.reads <= 12, "{} {}", cluster.touched, cluster.reads);
    }
    let next = ContentId(5000);
    assert_eq!(cluster.rejection_kind(begin(next, to("/a"))), RejectionKind::TooManyRequests);
    cluster.must(command::BeginUpload { user: BOB, ..begin(next, to("/a")) }.into());
    cluster.assert_consistent();
    cluster.must(end(ContentId(3)));
    cluster.must(begin(ContentId(6000), to("/a")).into());
    for number in 10..20 {
        cluster.add(ContentId(number), &[64, 64, 64]);
    }
    cluster.finish(ContentId(10)).expect("it is whole");
    cluster.must(begin(ContentId(6001), to("/b")).into());
    assert_eq!(cluster.rejection_kind(begin(ContentId(6002), to("/c"))), RejectionKind::TooManyRequests);
    assert_eq!(cluster.usage_of(ADA), (10 * 192, 1, 1000));
    cluster.assert_consistent();
    // All uploads expire at the same time, and are removed in bounded steps.
    cluster.now += HOUR;
    let mut steps = 0;
    while query::due(&cluster.store, cluster.time()).expect("no fault") {
        cluster.must(command::Expire { limit: 500 }.into());
        assert!(cluster.touched <= 1100, "{}", cluster.touched);
        steps += 1;
    }
    assert!(steps >= 5, "{steps}");
    assert_eq!((rows(&cluster, Table::Uploads), rows(&cluster, Table::Dead)), (0, 1002));
    cluster.assert_consistent();
    cluster.now += HOUR;
    while query::trash_pending(&cluster.store, cluster.time(), ClusterTime(0)).expect("no fault") {
        cluster.must(command::Reap { limit: 1000, ..Default::default() }.into());
        assert!(cluster.touched <= 1100, "{}", cluster.touched);
    }
    cluster.assert_consistent();
    cluster.assert_clears();
}

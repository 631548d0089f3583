//! Rejections of multipart commands, and their messages.

use super::*;

fn assert_rejected(cluster: &Cluster, list: &PartList, expected: &str) {
    let (kind, detail) = cluster.validate_parts(ID, list).expect_err("it is refused");
    assert_eq!(kind, RejectionKind::InvalidRequest, "{detail}");
    assert!(detail.contains(expected), "{detail:?} does not say {expected:?}");
}

#[test]
fn rejects_invalid_part_lists() {
    let mut cluster = Cluster::new();
    let min_size = 5 << 20;
    cluster.must(begin(ID, to("/a")).into());
    cluster.put(ID, &[(1, min_size), (2, min_size - 1), (3, 0), (4, min_size), (10_000, 1)]);
    assert_rejected(&cluster, &list_of(&[]), "is empty");
    assert_rejected(&cluster, &list_of(&[(0, 1)]), "1 to 10000");
    assert_rejected(&cluster, &list_of(&[(1, min_size), (10_001, 1)]), "1 to 10000");
    assert_rejected(&cluster, &list_of(&[(1, min_size), (7, 1)]), "no part 7");
    assert_rejected(&cluster, &list_of(&[(4, min_size), (1, min_size)]), "out of order");
    assert_rejected(&cluster, &list_of(&[(1, min_size), (1, min_size)]), "duplicate");
    assert_rejected(&cluster, &list_of(&[(1, min_size), (4, 5)]), "part 4 has the SHA-256");
    assert_rejected(&cluster, &list_of(&[(1, min_size), (2, min_size - 1), (4, min_size)]), "part 2 has 5242879 bytes");
    assert_rejected(&cluster, &list_of(&[(1, min_size), (3, 0)]), "part 3 is empty");
    let many: PartList = (1..=10_001).map(|number| (number, digest_of(number, 1))).collect();
    assert_rejected(&cluster, &many, "more than 10000");
    // The last part may be small.
    for list in [
        &[(1, min_size), (2, min_size - 1)][..],
        &[(1, min_size), (4, min_size), (10_000, 1)],
        &[(10_000, 1)],
        &[(3, 0)],
    ] {
        assert!(cluster.validate_parts(ID, &list_of(list)).is_ok(), "{list:?}");
    }
    cluster.must(command::SetPolicy(Policy { part_min_bytes: 1, ..Policy::default() }).into());
    assert!(
        cluster.validate_parts(ID, &list_of(&[(2, min_size - 1), (4, min_size)])).is_ok(),
        "the policy says how small"
    );
    for (bytes, taken) in [(1 << 30, true), ((1 << 30) + 1, false), (0, true)] {
        let policy = command::SetPolicy(Policy { part_min_bytes: bytes, ..Policy::default() });
        assert_eq!(cluster.run(policy.into()).is_ok(), taken, "{bytes}");
    }
    cluster.assert_consistent();
}

#[test]
fn rejects_invalid_parts() {
    let mut cluster = Cluster::for_parts();
    cluster.must(begin(ID, to("/a")).into());
    for number in [0, 10_001, u32::MAX] {
        let part = cluster.part(ID, number, 5);
        assert_eq!(cluster.rejection_kind(part), RejectionKind::InvalidRequest, "{number}");
        let large = crate::cases::uploads::begin(ContentId(5), part_of(ID, number));
        assert_eq!(cluster.rejection_kind(large), RejectionKind::InvalidRequest, "{number}");
    }
    let unknown = cluster.part(ContentId(3), 1, 5);
    assert_eq!(cluster.rejection_kind(unknown), RejectionKind::NotFound);
    // A blob that is already referenced.
    cluster.put(ID, &[(1, 5)]);
    let part = cluster.part(ID, 2, 5);
    cluster.must(part.clone().into());
    let twice = command::PutPart { number: 3, ..part };
    assert_eq!(cluster.rejection_kind(twice), RejectionKind::StaleReceipt);
    // A sequential upload accepts no parts, and a multipart upload no extents.
    let stream = ContentId(0xbb);
    cluster.must(crate::cases::uploads::begin(stream, to("/b")).into());
    let part = cluster.part(stream, 1, 5);
    assert_eq!(cluster.rejection_kind(part), RejectionKind::InvalidRequest);
    let extent = cluster.extent(64);
    let add = command::AddExtents {
        user: ADA,
        upload_id: ID,
        at: 0,
        had: 0,
        extents: vec![extent],
        hash: vec![1],
        tail: Vec::new(),
        length: None,
    };
    assert_eq!(cluster.rejection_kind(add), RejectionKind::InvalidRequest);
    let asked = query::upload(&cluster.store, ADA, ID).expect("no fault");
    assert_eq!(asked.map_err(|no| no.kind), Err(RejectionKind::InvalidRequest));
    let asked = query::multipart_upload(&cluster.store, ADA, stream).expect("no fault");
    assert_eq!(asked.map_err(|no| no.kind), Err(RejectionKind::InvalidRequest));
    let again = crate::cases::uploads::begin(ID, to("/a"));
    assert_eq!(cluster.rejection_kind(again), RejectionKind::InvalidRequest);
    let finish = cluster.finish_parts_command(ID, 10);
    assert_eq!(cluster.rejection_kind(finish), RejectionKind::VersionConflict, "nothing was completed");
    cluster.assert_consistent();
}

#[test]
fn completion_is_bound_to_its_initial_list() {
    let mut cluster = Cluster::for_parts();
    cluster.must(begin(ID, to("/a")).into());
    cluster.put(ID, &[(1, 5), (2, 6), (3, 7)]);
    let (list, other) = (list_of(&[(1, 5), (2, 6)]), list_of(&[(1, 5), (3, 7)]));
    let complete = cluster.complete_command(ID, &list);
    let judged_for = cluster.complete_command(ID, &other);
    let early = cluster.pieces_command(ID, &list, 250);
    assert_eq!(cluster.rejection_kind(early), RejectionKind::ChangeUnderWay, "it was not begun");
    // A part arrives between the validation and `CompleteParts`.
    cluster.put(ID, &[(2, 6)]);
    assert_eq!(cluster.rejection_kind(complete), RejectionKind::StaleState);
    let complete = cluster.complete_command(ID, &list);
    cluster.must(complete.into());
    assert_eq!(cluster.rejection_kind(judged_for), RejectionKind::ChangeUnderWay);
    assert_eq!(cluster.validate_parts(ID, &other).map_err(|no| no.0), Err(RejectionKind::ChangeUnderWay));
    let part = cluster.part(ID, 2, 6);
    assert_eq!(cluster.rejection_kind(part), RejectionKind::ChangeUnderWay);
    let large = crate::cases::uploads::begin(ContentId(5), part_of(ID, 2));
    assert_eq!(cluster.rejection_kind(large), RejectionKind::ChangeUnderWay);
    assert_eq!(cluster.rejection_kind(end(ID)), RejectionKind::ChangeUnderWay);
    let room = query::precheck_part(&cluster.store, ADA, ID, 1, 1).expect("no fault");
    assert_eq!(room.map_err(|no| no.kind), Err(RejectionKind::ChangeUnderWay));
    let finish = cluster.finish_parts_command(ID, 11);
    assert_eq!(cluster.rejection_kind(finish), RejectionKind::VersionConflict, "nothing was put together");
    let add = cluster.pieces_command(ID, &list, 1);
    cluster.must(add.into());
    let others = command::AddPieces { digest: digest_of_list(&other), ..cluster.pieces_command(ID, &list, 1) };
    assert_eq!(cluster.rejection_kind(others), RejectionKind::ChangeUnderWay);
    let finish = cluster.finish_parts_command(ID, 5);
    assert_eq!(cluster.rejection_kind(finish), RejectionKind::VersionConflict, "half of it");
    // A part that was in flight when the completion began expires.
    let stat = cluster.complete(ID, &list, 250);
    assert_eq!(stat.content.map(|content| content.size), Some(11));
    cluster.assert_consistent();
    cluster.assert_clears();
}

/// A leader's failure may hide that a part was accepted, and the retry may arrive after the upload has advanced. The
/// sender must not treat a blob as unreferenced while a piece references it.
#[test]
fn late_retry_finds_its_part_referenced() {
    let mut cluster = Cluster::for_parts();
    cluster.must(begin(ID, to("/a")).into());
    let part = cluster.part(ID, 1, 5);
    let blob = part.content.blob_id;
    let named = |cluster: &Cluster| query::is_referenced(&cluster.store, blob).expect("no fault");
    assert!(!named(&cluster));
    let first = cluster.must(part.clone().into());
    let list = list_of(&[(1, 5)]);
    let complete = cluster.complete_command(ID, &list);
    cluster.must(complete.into());
    let add = cluster.pieces_command(ID, &list, 250);
    cluster.must(add.into());
    let Outcome::Upload { offset, .. } = cluster.must(part.clone().into()) else { panic!("{first:?}") };
    assert_eq!(offset, 5, "it is a piece by now, and none of its bytes may go");
    let finish = cluster.finish_parts_command(ID, 5);
    cluster.must(finish.into());
    assert_eq!(cluster.rejection_kind(part), RejectionKind::NotFound);
    assert!(named(&cluster), "the refusal does not say that nothing names it");
    cluster.delete_permanently("/a");
    cluster.now += HOUR;
    cluster.run_maintenance();
    assert!(!named(&cluster));
}

/// A multi-extent part is in flight when the upload is completed or aborted.
#[test]
fn a_large_part_that_comes_too_late_is_refused() {
    for completed in [true, false] {
        let mut cluster = Cluster::for_parts();
        cluster.must(begin(ID, to("/a")).into());
        cluster.put(ID, &[(1, 5)]);
        let own = ContentId(77);
        cluster.must(crate::cases::uploads::begin(own, part_of(ID, 2)).into());
        cluster.add(own, &[64, 64]);
        if completed {
            cluster.complete(ID, &list_of(&[(1, 5)]), 250);
        } else {
            cluster.must(end(ID));
        }
        let finish = cluster.finish_part(own, 2, 128);
        assert_eq!(cluster.rejection_kind(finish), RejectionKind::NotFound);
        // The part cannot be finished as a file instead.
        let file = command::FinishUpload { purpose: Some(to("/b")), ..cluster.finish_part(own, 2, 128) };
        assert_eq!(cluster.rejection_kind(file), RejectionKind::InvalidRequest);
        cluster.must(end(own));
        cluster.assert_consistent();
        cluster.assert_clears();
        cluster.assert_no_part_rows();
    }
}

/// The target path is taken at completion, so the upload is completed under another path.
#[test]
fn rejected_completion_can_use_another_path() {
    let mut cluster = Cluster::for_parts();
    cluster.must(begin(ID, to("/a")).into());
    cluster.put(ID, &[(1, 5)]);
    let list = list_of(&[(1, 5)]);
    cluster.write("/a");
    let complete = command::CompleteParts { ..cluster.complete_command(ID, &list) };
    assert_eq!(
        cluster.rejection_kind(complete.clone()),
        RejectionKind::AlreadyExists,
        "nobody is bound by a list in vain"
    );
    let complete = command::CompleteParts { purpose: Some(to("/b")), ..complete };
    cluster.must(complete.into());
    let add = cluster.pieces_command(ID, &list, 250);
    cluster.must(add.into());
    let finish = cluster.finish_parts_command(ID, 5);
    assert_eq!(cluster.rejection_kind(finish.clone()), RejectionKind::AlreadyExists);
    assert_eq!(cluster.completed(ID, &list), Ok(None), "no refusal is remembered");
    cluster.must(command::FinishUpload { purpose: Some(to("/b")), ..finish }.into());
    cluster.assert_consistent();
    cluster.assert_clears();
}

#[test]
fn parts_count_towards_the_quota() {
    let mut cluster = Cluster::for_parts();
    cluster.must(command::SetQuota { user: ADA, max_bytes: Some(100), max_files: None }.into());
    cluster.must(begin(ID, to("/a")).into());
    cluster.put(ID, &[(1, 60), (2, 40)]);
    let more = cluster.part(ID, 3, 1);
    assert_eq!(cluster.rejection_kind(more), RejectionKind::QuotaExceeded);
    let room = |number, bytes| query::precheck_part(&cluster.store, ADA, ID, number, bytes).expect("no fault");
    assert_eq!(room(3, 1).map_err(|no| no.kind), Err(RejectionKind::QuotaExceeded));
    assert_eq!(room(1, 60), Ok(60), "what is replaced makes room");
    let same = cluster.part(ID, 1, 60);
    cluster.must(same.into());
    let stat = cluster.complete(ID, &list_of(&[(1, 60), (2, 40)]), 250);
    assert_eq!(stat.content.map(|content| content.size), Some(100));
    assert_eq!(cluster.usage_of(ADA), (100, 1, 0));
    cluster.assert_clears();
}

//! Fixed sequences that random generation reaches too rarely.

use std::collections::BTreeSet;

use ringmaster_domain::plan::{ClusterView, repair_plan};
use ringmaster_domain::response::Outcome;
use ringmaster_domain::terms::Receipt;
use ringmaster_domain::{ClusterTime, Command, CopyId, command};

use crate::plan::actions::{Action, DiskState};
use crate::plan::machines::SeededRng;
use crate::plan::sim::Sim;
use ringmaster_testkit::rerun;

/// A repair is rejected if its new copy is no longer valid at the commit, and the file stays queued for repair.
#[test]
fn a_repair_that_came_too_late_is_still_owed() {
    rerun::inject_from_env();
    let mut sim = Sim::new();
    let down = |machine| Action::Down { machine };
    sim.act(&down(1));
    sim.act(&down(2));
    // With only one server up, a single copy is accepted.
    sim.act(&Action::Write { lost: 0, late: false });
    let file = *sim.files.first().expect("it was written");
    sim.start(1, DiskState::Intact);

    let view = ClusterView::read(&sim.store, |_| BTreeSet::new()).expect("no fault in memory");
    let at = sim.first_extent(file).expect("it is there");
    let extent = sim.extent(at).expect("it is there");
    let mend = repair_plan(&sim.store, &view, at, &extent, None).expect("no fault in memory").expect("it lacks a copy");
    let server_id = mend.targets[0];
    let copy_id = CopyId(sim.fresh());
    let (machine, now) = (sim.machine(server_id).expect("it answers"), sim.now);
    sim.machines[machine].store_copy(mend.blob_id, copy_id, &[], now);
    let receipt = Receipt { server_id, epoch: sim.servers()[&server_id].epoch, copy_id, received_at: ClusterTime(now) };
    let change = mend.settle(&[receipt]).expect("it mends the file");
    sim.act(&down(machine));
    let answer = sim.propose(Command::Rehome(command::Rehome { changes: vec![change] }));
    assert_eq!(answer, Ok(Outcome::Rehomed { refused: vec![0] }));

    sim.start(2, DiskState::Intact);
    sim.settle(&mut SeededRng(1));
    sim.assert_fully_replicated();
}

/// A disk image brings back a deleted copy. The copy is valid, and a repair may adopt it.
#[test]
fn a_deleted_copy_that_an_image_brings_back_counts_again() {
    let mut sim = Sim::new();
    sim.act(&Action::Copies { copies: 3 });
    sim.act(&Action::Write { lost: 0, late: false });
    let file = *sim.files.first().expect("it was written");
    let replicas = |sim: &Sim| sim.extent(sim.first_extent(file).expect("it is there")).expect("it is there").replicas;
    let written = replicas(&sim);
    (0..3).for_each(|machine| sim.act(&Action::Image { machine }));
    sim.act(&Action::Copies { copies: 2 });
    sim.settle(&mut SeededRng(1));
    let left = replicas(&sim);
    let deleted = *written.iter().find(|copy| !left.contains(copy)).expect("one copy is too many");
    let machine = sim.machine(deleted.server_id).expect("it answers");
    assert!(sim.machines[machine].disk.blobs.is_empty(), "it was deleted");

    sim.start(machine, DiskState::Stale);
    let other = sim.machine(left[0].server_id).expect("it answers");
    sim.act(&Action::Drain { machine: other });
    // Repair runs before an inventory reports the copy.
    sim.act(&Action::Work { pieces: 99, fault_percent: 0, seed: 1 });
    assert!(replicas(&sim).iter().any(|copy| copy.copy_id == deleted.copy_id), "it was taken as it is");
    sim.settle(&mut SeededRng(1));
    sim.assert_fully_replicated();
}

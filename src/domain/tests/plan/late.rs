//! Fixed sequences that random generation reaches too rarely.

use std::collections::BTreeSet;

use ringmaster_domain::plan::{ClusterView, mend};
use ringmaster_domain::response::Outcome;
use ringmaster_domain::terms::Receipt;
use ringmaster_domain::{ClusterTime, Command, CopyId, command};

use crate::plan::acts::{Act, Disk};
use crate::plan::machines::Dice;
use crate::plan::sim::Sim;
use ringmaster_testkit::rerun;

/// A repair is rejected if its new copy is no longer valid at the commit, and the file stays queued for repair.
#[test]
fn a_repair_that_came_too_late_is_still_owed() {
    rerun::begin();
    let mut sim = Sim::new();
    let down = |machine| Act::Down { machine };
    sim.act(&down(1));
    sim.act(&down(2));
    // With only one server up, a single copy is accepted.
    sim.act(&Act::Write { lost: 0, late: false });
    let file = *sim.files.first().expect("it was written");
    sim.start(1, Disk::Intact);

    let scene = ClusterView::read(&sim.store, |_| BTreeSet::new()).expect("no fault in memory");
    let at = sim.place(file).expect("it is there");
    let extent = sim.extent(at).expect("it is there");
    let mend = mend(&sim.store, &scene, at, &extent, None).expect("no fault in memory").expect("it lacks a copy");
    let server_id = mend.targets[0];
    let copy_id = CopyId(sim.fresh());
    let (machine, now) = (sim.machine(server_id).expect("it answers"), sim.now);
    sim.machines[machine].take(mend.blob_id, copy_id, &[], now);
    let receipt = Receipt { server_id, epoch: sim.servers()[&server_id].epoch, copy_id, received_at: ClusterTime(now) };
    let change = mend.settle(&[receipt]).expect("it mends the file");
    sim.act(&down(machine));
    let answer = sim.propose(Command::Rehome(command::Rehome { changes: vec![change] }));
    assert_eq!(answer, Ok(Outcome::Rehomed { refused: vec![0] }));

    sim.start(2, Disk::Intact);
    sim.calm(&mut Dice(1));
    sim.assert_whole();
}

/// A disk image brings back a deleted copy. The copy is valid, and a repair may adopt it.
#[test]
fn a_deleted_copy_that_an_image_brings_back_counts_again() {
    let mut sim = Sim::new();
    sim.act(&Act::Copies { copies: 3 });
    sim.act(&Act::Write { lost: 0, late: false });
    let file = *sim.files.first().expect("it was written");
    let replicas = |sim: &Sim| sim.extent(sim.place(file).expect("it is there")).expect("it is there").replicas;
    let written = replicas(&sim);
    (0..3).for_each(|machine| sim.act(&Act::Image { machine }));
    sim.act(&Act::Copies { copies: 2 });
    sim.calm(&mut Dice(1));
    let left = replicas(&sim);
    let deleted = *written.iter().find(|copy| !left.contains(copy)).expect("one copy is too many");
    let machine = sim.machine(deleted.server_id).expect("it answers");
    assert!(sim.machines[machine].disk.blobs.is_empty(), "it was deleted");

    sim.start(machine, Disk::Stale);
    let other = sim.machine(left[0].server_id).expect("it answers");
    sim.act(&Act::Drain { machine: other });
    // Repair runs before an inventory reports the copy.
    sim.act(&Act::Work { pieces: 99, trouble: 0, seed: 1 });
    assert!(replicas(&sim).iter().any(|copy| copy.copy_id == deleted.copy_id), "it was taken as it is");
    sim.calm(&mut Dice(1));
    sim.assert_whole();
}

//! The actions from which random sequences of file server failures are generated.

use proptest::prelude::*;

/// The state of a disk when its server starts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum DiskState {
    Intact,
    /// Rolled back to an earlier image.
    Stale,
    /// Everything is gone but the identity.
    Wiped,
    /// Some copies are gone, some damaged.
    PartlyDamaged,
    /// A new disk with a new identity.
    New,
    /// After a power failure: the last write is lost, and the other copies are not yet verified.
    Unverified,
}

#[derive(Clone, Debug)]
pub(crate) enum Action {
    /// Writes a file. The receipts of `lost` of the chosen servers are missing from the commit.
    Write {
        lost: u8,
        late: bool,
    },
    Update {
        file: usize,
        lost: u8,
        late: bool,
    },
    Delete {
        file: usize,
    },
    /// Adds extents to an upload, or to a new upload if none has that index.
    Send {
        upload: usize,
        extents: u8,
        lost: u8,
        late: bool,
    },
    /// Finishes an upload as a new file, or as a new version of `file`.
    Finish {
        upload: usize,
        file: Option<usize>,
        late: bool,
    },
    Abort {
        upload: usize,
    },
    /// Adds a part to a multipart upload, or to a new upload if none has that index.
    Part {
        upload: usize,
        number: u32,
        lost: u8,
        late: bool,
    },
    /// Runs up to `steps` commands of a multipart completion.
    Complete {
        upload: usize,
        steps: usize,
        late: bool,
    },
    /// The machine starts or restarts, and registers.
    Start {
        machine: usize,
        disk: DiskState,
    },
    Kill {
        machine: usize,
    },
    /// The directory marks the server as down, even if it is running.
    Down {
        machine: usize,
    },
    /// Announces a server's restart, or cancels the announcement.
    Announce {
        machine: usize,
        within_ms: u64,
    },
    /// Saves an image of the disk.
    Image {
        machine: usize,
    },
    /// Silently corrupts or deletes a copy.
    Corrupt {
        machine: usize,
        copy: usize,
        gone: bool,
    },
    Drain {
        machine: usize,
    },
    Undrain {
        machine: usize,
    },
    Remove {
        machine: usize,
    },
    Full {
        machine: usize,
        full: bool,
    },
    Copies {
        copies: u32,
    },
    Wait {
        ms: u64,
    },
    /// A server reports its copies, after verifying them if `scrub` is set.
    Inventory {
        machine: usize,
        scrub: bool,
        late: bool,
    },
    Rebalance {
        stop: bool,
    },
    /// The leader changes, and its in-memory state is lost.
    NewLeader,
    /// Runs up to `pieces` tasks, in which about `fault_percent` percent of the steps fail.
    Work {
        pieces: usize,
        fault_percent: u8,
        seed: u64,
    },
    /// Delivers a delayed command.
    Command {
        pick: usize,
    },
    /// Delivers a delayed deletion.
    Deletion {
        pick: usize,
    },
}

pub(crate) const MACHINES: usize = 5;

fn disk() -> impl Strategy<Value = DiskState> {
    prop_oneof![
        6 => Just(DiskState::Intact),
        2 => Just(DiskState::Stale),
        1 => Just(DiskState::Wiped),
        2 => Just(DiskState::PartlyDamaged),
        1 => Just(DiskState::New),
        1 => Just(DiskState::Unverified),
    ]
}

fn act() -> impl Strategy<Value = Action> {
    let late = || proptest::bool::weighted(0.2);
    let users = prop_oneof![
        4 => (0..3_u8, late()).prop_map(|(lost, late)| Action::Write { lost, late }),
        2 => (0..99_usize, 0..3_u8, late()).prop_map(|(file, lost, late)| Action::Update { file, lost, late }),
        1 => (0..99_usize).prop_map(|file| Action::Delete { file }),
        3 => (0..3_usize, 1..4_u8, 0..3_u8, late())
            .prop_map(|(upload, extents, lost, late)| Action::Send { upload, extents, lost, late }),
        1 => (0..3_usize, proptest::option::weighted(0.3, 0..99_usize), late())
            .prop_map(|(upload, file, late)| Action::Finish { upload, file, late }),
        1 => (0..3_usize).prop_map(|upload| Action::Abort { upload }),
        3 => (0..2_usize, 1..6_u32, 0..3_u8, late())
            .prop_map(|(upload, number, lost, late)| Action::Part { upload, number, lost, late }),
        2 => (0..2_usize, 1..6_usize, late()).prop_map(|(upload, steps, late)| Action::Complete { upload, steps, late }),
    ];
    let machine = || 0..MACHINES;
    let machines = prop_oneof![
        6 => (machine(), disk()).prop_map(|(machine, disk)| Action::Start { machine, disk }),
        2 => machine().prop_map(|machine| Action::Kill { machine }),
        4 => machine().prop_map(|machine| Action::Down { machine }),
        1 => (machine(), 0..20_000_u64).prop_map(|(machine, ms)| Action::Announce { machine, within_ms: ms / 5_000 * 5_000 }),
        1 => machine().prop_map(|machine| Action::Image { machine }),
        2 => (machine(), 0..99_usize, any::<bool>()).prop_map(|(machine, copy, gone)| Action::Corrupt { machine, copy, gone }),
    ];
    let operators = prop_oneof![
        2 => machine().prop_map(|machine| Action::Drain { machine }),
        1 => machine().prop_map(|machine| Action::Undrain { machine }),
        1 => machine().prop_map(|machine| Action::Remove { machine }),
        1 => (machine(), any::<bool>()).prop_map(|(machine, full)| Action::Full { machine, full }),
        2 => (1..=5_u32).prop_map(|copies| Action::Copies { copies }),
        1 => any::<bool>().prop_map(|stop| Action::Rebalance { stop }),
    ];
    let jobs = prop_oneof![
        3 => prop_oneof![0..10_u64, 500..5000_u64, 10_000..20_000_u64].prop_map(|ms| Action::Wait { ms }),
        2 => (machine(), any::<bool>(), late())
            .prop_map(|(machine, scrub, late)| Action::Inventory { machine, scrub, late }),
        1 => Just(Action::NewLeader),
        8 => (1..20_usize, prop_oneof![Just(0), Just(20), Just(60)], any::<u64>())
            .prop_map(|(pieces, fault_percent, seed)| Action::Work { pieces, fault_percent, seed }),
        3 => (0..99_usize).prop_map(|pick| Action::Command { pick }),
        1 => (0..99_usize).prop_map(|pick| Action::Deletion { pick }),
    ];
    prop_oneof![5 => users, 4 => machines, 2 => operators, 6 => jobs]
}

pub(crate) fn action_sequence() -> impl Strategy<Value = Vec<Action>> {
    proptest::collection::vec(act(), 1..100)
}

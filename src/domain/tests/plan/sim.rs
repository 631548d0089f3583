//! An in-memory cluster: the state machine, the machines, and the messages in flight between them.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use ringmaster_domain::placement::{BalanceMetric, PlacementCandidate as Place, choose};
use ringmaster_domain::plan::RoundPosition;
use ringmaster_domain::response::{Outcome, Stat};
use ringmaster_domain::rows::{Extent, Server, ServerState, SweepKind};
use ringmaster_domain::terms::{FileRef, NewContent, PathRef, Policy, Receipt};
use ringmaster_domain::{
    BlobId, ClusterId, ClusterTime, Command, CommandResult, ContentId, CopyAt, CopyId, ExtentAt, FileId, FilePath,
    Incarnation, MemoryStore, Proposal, ReadStore, ServerId, ServerUuid, Sha256, StampedProposal, Table, UserId,
    WallTime, apply, check, command, query,
};

use crate::plan::actions::{Action, DiskState, MACHINES};
use crate::plan::machines::{Machine, SeededRng, StoredCopy};

pub(crate) const ADA: UserId = UserId(1);
pub(crate) const LINGER_MS: u64 = 1000;
pub(crate) const GRACE_MS: u64 = 2000;

pub(crate) struct Sim {
    pub(crate) store: MemoryStore,
    pub(crate) machines: Vec<Machine>,
    pub(crate) now: u64,
    log: u64,
    fresh: u128,
    names: u64,
    pub(crate) files: BTreeSet<FileId>,
    /// Commands that were sent and may arrive at any time, in any order, or never.
    pub(crate) commands: Vec<Command>,
    /// Deletions in flight, which may also arrive at any time, in any order, or never.
    pub(crate) deletions: Vec<(usize, CopyAt)>,
    /// Copies that were erased from disks and not brought back by an image.
    erased: BTreeSet<CopyAt>,
    /// This and the following fields are the leader's in-memory state.
    pub(crate) round: RoundPosition,
    pub(crate) sweeping: BTreeSet<SweepKind>,
    pub(crate) tasks: VecDeque<ringmaster_domain::plan::MaintenanceTask>,
}

pub(crate) fn policy(copies: u32) -> Policy {
    Policy {
        copies,
        garbage_linger_ms: LINGER_MS,
        garbage_grace_ms: GRACE_MS,
        receipt_ttl_ms: 10_000,
        versions_keep: 0,
        trash_ms: 0,
        ..Policy::default()
    }
}

impl Sim {
    pub(crate) fn new() -> Self {
        let mut sim = Self {
            store: MemoryStore::new(),
            machines: (0..MACHINES).map(|number| Machine::new(number as u128)).collect(),
            now: 1000,
            log: 0,
            fresh: 1000,
            names: 0,
            files: BTreeSet::new(),
            commands: Vec::new(),
            deletions: Vec::new(),
            erased: BTreeSet::new(),
            round: RoundPosition::default(),
            sweeping: BTreeSet::new(),
            tasks: VecDeque::new(),
        };
        let bootstrap = Command::Bootstrap(command::Bootstrap {
            cluster_id: ClusterId(1),
            name: "plan".to_owned(),
            policy: policy(2),
        });
        sim.propose(bootstrap).expect("the policy is valid");
        let signup = Command::Signup(command::Signup { username: "ada".to_owned(), password_hash: "hash".to_owned() });
        sim.propose(signup).expect("the name is free");
        for machine in 0..3 {
            sim.start(machine, DiskState::Intact);
        }
        sim
    }

    pub(crate) fn fresh(&mut self) -> u128 {
        self.fresh += 1;
        self.fresh
    }

    pub(crate) fn servers(&self) -> BTreeMap<ServerId, Server> {
        let servers = query::servers(&self.store).expect("no fault in memory");
        servers.into_iter().map(|server| (server.server_id, server)).collect()
    }

    pub(crate) fn entry(&self, file: FileId) -> Option<Stat> {
        query::stat(&self.store, ADA, &FileRef::Id(file)).expect("no fault in memory").ok()
    }

    /// The position of a file's first extent.
    pub(crate) fn first_extent(&self, file: FileId) -> Option<ExtentAt> {
        Some(self.entry(file)?.content?.content_id.start())
    }

    pub(crate) fn extent(&self, at: ExtentAt) -> Option<Extent> {
        query::extent(&self.store, at).expect("no fault in memory")
    }

    /// All recorded extents, including those of dead contents, which may still have readers.
    pub(crate) fn recorded_extents(&self) -> Vec<(ExtentAt, Extent)> {
        let rows = self.store.scan(Table::Contents, &[], None, usize::MAX).expect("no fault in memory");
        let ids = rows.iter().map(|(key, _)| ContentId(u128::from_be_bytes(key[..].try_into().expect("an id"))));
        let extents = ids.flat_map(|content_id| {
            let found = query::extents(&self.store, content_id, 0, usize::MAX).expect("no fault in memory");
            found.into_iter().map(move |found| (ExtentAt { content_id, offset: found.offset }, found.extent))
        });
        extents.collect()
    }

    /// All extents of files and of open uploads.
    pub(crate) fn extents(&self) -> Vec<(ExtentAt, Extent)> {
        self.recorded_extents().into_iter().filter(|(at, _)| self.extent(*at).is_some()).collect()
    }

    pub(crate) fn policy(&self) -> Policy {
        query::policy(&self.store).expect("no fault in memory")
    }

    /// The machine that runs as this server, in the epoch that the directory knows.
    pub(crate) fn machine(&self, id: ServerId) -> Option<usize> {
        let epoch = query::server(&self.store, id).expect("no fault in memory")?.epoch;
        self.machines.iter().position(|machine| machine.serves_as(id, epoch))
    }

    /// The server with the identity of this machine's disk.
    pub(crate) fn server(&self, machine: usize) -> Option<Server> {
        let uuid = self.machines[machine].disk.uuid;
        self.servers().into_values().find(|server| server.uuid == uuid)
    }

    /// The number of valid copies of each extent.
    fn counted(&self) -> BTreeMap<ExtentAt, usize> {
        let servers = self.servers();
        let count = |extent: &Extent| {
            extent.replicas.iter().filter(|replica| servers[&replica.server_id].counts(replica)).count()
        };
        self.extents().iter().map(|(at, extent)| (*at, count(extent))).collect()
    }

    /// The current blob id and placement revision of each extent that a `Rehome` command changes.
    fn revisions(&self, command: &Command) -> BTreeMap<ExtentAt, (BlobId, u64)> {
        let Command::Rehome(command::Rehome { changes }) = command else { return BTreeMap::new() };
        let revision = |at| self.extent(at).map(|extent| (at, (extent.blob_id, extent.placement_rev)));
        changes.iter().filter_map(|change| revision(change.at)).collect()
    }

    /// Applies one log entry, and checks every guarantee.
    pub(crate) fn propose(&mut self, command: Command) -> CommandResult {
        self.log += 1;
        assert!(self.log < 50_000, "a job finds no end");
        let (before, revisions, time) = (self.counted(), self.revisions(&command), ClusterTime(self.now));
        let proposal = Proposal::new(command.clone());
        let stamped = StampedProposal { at: time, wall: WallTime(self.now), proposal };
        let result = apply(&mut self.store, self.log, &stamped).expect("no fault in memory");
        if let Ok(Outcome::Stat(stat)) = &result {
            self.files.insert(stat.file_id);
        }
        let violations = check(&self.store).expect("no fault in memory");
        assert!(violations.is_empty(), "after {command:?}: {violations:#?}");
        self.assert_ring();
        self.assert_copies_preserved(&command, &before);
        assert_revisions_match(&command, &result, &revisions);
        result
    }

    /// Asserts that the ring contains exactly the servers that are up.
    fn assert_ring(&self) {
        let ring = query::ring(&self.store).expect("no fault in memory").order;
        let up = self.servers().into_values().filter(|server| server.state == ServerState::Up);
        assert_eq!(ring, up.map(|server| server.server_id).collect::<Vec<_>>());
    }

    /// Only commands that report a loss may invalidate copies: `ServerDown`, `Report`, and `RegisterServer` with a
    /// changed or unverified disk. Other commands may only drop copies beyond the policy's number. No command may
    /// record an erased copy.
    fn assert_copies_preserved(&self, command: &Command, before: &BTreeMap<ExtentAt, usize>) {
        let reports_loss = matches!(command, Command::ServerDown(_) | Command::Report(_) | Command::RegisterServer(_));
        let copies = self.policy().copies as usize;
        for (at, counted) in self.counted() {
            let Some(old) = before.get(&at) else { continue };
            assert!(
                reports_loss || counted >= copies.min(*old),
                "{command:?} left {at} with {counted} of {old} copies"
            );
        }
        for (at, extent) in self.recorded_extents() {
            for replica in extent.replicas {
                let copy = CopyAt { server_id: replica.server_id, blob_id: extent.blob_id, copy_id: replica.copy_id };
                assert!(!self.erased.contains(&copy), "after {command:?} {at} names {copy:?}, which was deleted");
            }
        }
    }

    /// Executes a deletion, which may have been delayed.
    pub(crate) fn erase(&mut self, machine: usize, copy: CopyAt) {
        if self.machines[machine].delete(copy.blob_id, copy.copy_id) {
            let named = self.recorded_extents().iter().any(|(_, content)| {
                let at = |replica: &ringmaster_domain::Replica| {
                    (replica.server_id, replica.copy_id) == (copy.server_id, copy.copy_id)
                };
                content.blob_id == copy.blob_id && content.replicas.iter().any(at)
            });
            assert!(!named, "{copy:?} was deleted, and a record names it");
            self.erased.insert(copy);
        }
    }

    pub(crate) fn act(&mut self, act: &Action) {
        match act {
            Action::Write { lost, late } => {
                let at = self.new_path();
                let Some(content) = self.upload(*lost) else { return };
                self.commit(Command::Write(command::Write::new(ADA, at, content)), *late);
            }
            Action::Update { file, lost, late } => {
                let Some(file) = self.pick(*file) else { return };
                let Some(content) = self.upload(*lost) else { return };
                let file = FileRef::Id(file);
                let command =
                    Command::Update(command::Update { user: ADA, file, content, precondition: None, lock: None });
                self.commit(command, *late);
            }
            Action::Delete { file } => {
                let Some(file) = self.pick(*file) else { return };
                let file = FileRef::Id(file);
                let delete = Command::Delete(command::Delete {
                    user: ADA,
                    file,
                    recursive: false,
                    precondition: None,
                    lock: None,
                    permanently: false,
                    break_locks: false,
                });
                self.propose(delete).expect("ada may delete");
            }
            Action::Send { upload, extents, lost, late } => self.send_extents(*upload, *extents, *lost, *late),
            Action::Finish { upload, file, late } => self.finish(*upload, *file, *late),
            Action::Abort { upload } => self.abort(*upload),
            Action::Part { upload, number, lost, late } => self.put_part(*upload, *number, *lost, *late),
            Action::Complete { upload, steps, late } => self.complete(*upload, *steps, *late),
            Action::Start { machine, disk } => self.start(*machine, *disk),
            Action::Kill { machine } => self.machines[*machine].alive = false,
            Action::Down { machine } => {
                if let Some(server) = self.server(*machine) {
                    _ = self.propose(Command::ServerDown(command::ServerDown {
                        server_id: server.server_id,
                        epoch: server.epoch,
                        incarnation: None,
                    }));
                }
            }
            Action::Announce { machine, within_ms } => {
                self.at(*machine, |server_id| command::AwaitReturn { server_id, within_ms: *within_ms }.into());
            }
            Action::Image { machine } => self.machines[*machine].image = Some(self.machines[*machine].disk.clone()),
            Action::Corrupt { machine, copy, gone } => self.corrupt(*machine, *copy, *gone),
            Action::Drain { machine } => self.at(*machine, |server_id| Command::Drain(command::Drain { server_id })),
            Action::Undrain { machine } => {
                self.at(*machine, |server_id| Command::Undrain(command::Undrain { server_id }))
            }
            Action::Remove { machine } => {
                self.at(*machine, |server_id| Command::RemoveServer(command::RemoveServer { server_id }))
            }
            Action::Full { machine, full } => {
                if let Some(server) = self.server(*machine) {
                    let (server_id, epoch) = (server.server_id, server.epoch);
                    _ = self.propose(Command::ServerFull(command::ServerFull { server_id, epoch, full: *full }));
                }
            }
            Action::Copies { copies } => {
                self.propose(Command::SetPolicy(command::SetPolicy(policy(*copies)))).expect("it is within bounds");
            }
            Action::Wait { ms } => self.now += ms,
            Action::Inventory { machine, scrub, late } => {
                for command in self.inventory(*machine, *scrub) {
                    self.commit(command, *late);
                }
                if *scrub && !*late {
                    self.confirm(*machine);
                }
            }
            Action::Rebalance { stop } => {
                let kind = SweepKind::Balance;
                let command = if *stop {
                    Command::StopSweep(command::StopSweep { kind })
                } else {
                    Command::StartSweep(command::StartSweep { kind })
                };
                self.propose(command).expect("a walk may begin and end");
            }
            Action::NewLeader => self.reset_leader(),
            Action::Work { pieces, fault_percent, seed } => self.work(*pieces, *fault_percent, &mut SeededRng(*seed)),
            Action::Command { pick } => {
                if !self.commands.is_empty() {
                    let command = self.commands.swap_remove(pick % self.commands.len());
                    _ = self.propose(command);
                }
            }
            Action::Deletion { pick } => {
                if !self.deletions.is_empty() {
                    let (machine, copy) = self.deletions.swap_remove(pick % self.deletions.len());
                    self.erase(machine, copy);
                }
            }
        }
    }

    /// Confirms that all of the machine's missing and damaged copies have been reported.
    pub(crate) fn confirm(&mut self, machine: usize) {
        let Some(server) = self.server(machine) else { return };
        let (server_id, epoch) = (server.server_id, server.epoch);
        if server.is_serving() && self.machines[machine].serves_as(server_id, epoch) {
            self.propose(command::Confirm { server_id, epoch }.into()).expect("it serves");
        }
    }

    /// An unused path.
    pub(crate) fn new_path(&mut self) -> PathRef {
        self.names += 1;
        PathRef { owner: None, path: FilePath::parse(&format!("/{}", self.names)).expect("a path") }
    }

    fn at(&mut self, machine: usize, command: impl Fn(ServerId) -> Command) {
        if let Some(server) = self.server(machine) {
            _ = self.propose(command(server.server_id));
        }
    }

    /// Proposes a command now or, if `late`, leaves it in flight.
    pub(crate) fn commit(&mut self, command: Command, late: bool) {
        if late {
            self.commands.push(command);
        } else {
            _ = self.propose(command);
        }
    }

    pub(crate) fn pick(&self, pick: usize) -> Option<FileId> {
        let files: Vec<_> = self.files.iter().copied().filter(|file| self.entry(*file).is_some()).collect();
        files.get(pick % files.len().max(1)).copied()
    }

    /// Stores a new blob as a node does for an upload. Returns `None` if there is no receipt.
    pub(crate) fn upload(&mut self, lost: u8) -> Option<NewContent> {
        let blob_id = BlobId(self.fresh());
        let servers = self.servers();
        let ring = query::ring(&self.store).expect("no fault in memory");
        let places: Vec<_> = ring.members().into_iter().map(|at| Place::of(at, BalanceMetric::Files)).collect();
        let chosen = choose(&places, ring.copies, &BTreeMap::new(), &BTreeSet::new(), 10, None)?;
        let mut receipts = Vec::new();
        for (position, server_id) in chosen.into_iter().enumerate() {
            let Some(machine) = self.machine(server_id) else { continue };
            let copy_id = CopyId(self.fresh());
            self.machines[machine].store_copy(blob_id, copy_id, &[], self.now);
            // The server's response may be lost, or the requesting node may fail.
            if position >= usize::from(lost) || lost == 0 {
                let (epoch, received_at) = (servers[&server_id].epoch, ClusterTime(self.now));
                receipts.push(Receipt { server_id, epoch, copy_id, received_at });
            }
        }
        let content_type = String::new();
        let content =
            NewContent { blob_id, size: 10, sha256: Sha256([1; 32]), content_type, receipts, attributes: None };
        (!content.receipts.is_empty()).then_some(content)
    }

    pub(crate) fn start(&mut self, machine: usize, disk: DiskState) {
        let (fresh, next) = (self.fresh(), Incarnation(self.fresh()));
        let host = &mut self.machines[machine];
        match disk {
            DiskState::Intact => {}
            DiskState::Unverified => _ = host.disk.blobs.pop_last(),
            DiskState::Stale => match &host.image {
                Some(image) => host.disk = image.clone(),
                // Without an image, only the disk's incarnation is stale.
                None => host.disk.last = Some(Incarnation(fresh)),
            },
            DiskState::Wiped => host.disk.blobs.clear(),
            DiskState::PartlyDamaged => {
                let mut odd = 0_u8;
                host.disk.blobs.retain(|_, stored| {
                    odd = (odd + 1) % 3;
                    stored.good &= odd != 1;
                    odd != 0
                });
            }
            DiskState::New => {
                host.disk.blobs.clear();
                host.disk.uuid = ServerUuid(fresh);
                host.disk.last = None;
            }
        }
        host.alive = true;
        if disk == DiskState::Stale {
            self.revive_erased(machine);
        }
        let host = &mut self.machines[machine];
        let (uuid, last) = (host.disk.uuid, host.disk.last);
        // The incarnation is stored on the disk before it is reported.
        host.disk.last = Some(next);
        // One host per disk, so the ring stays in the order of the ids. `cases::machines` covers shared machines.
        let url = format!("http://disk{}", uuid.0);
        let register = Command::RegisterServer(command::RegisterServer {
            uuid,
            url,
            zone: String::new(),
            capacity: 0,
            last,
            next: Some(next),
            doubts: disk == DiskState::Unverified,
        });
        match self.propose(register) {
            Ok(Outcome::Server { server_id, epoch }) => self.machines[machine].admitted = Some((server_id, epoch)),
            Ok(other) => panic!("a registration was answered {other:?}"),
            Err(_) => self.machines[machine].admitted = None,
        }
    }

    /// Accounts for erased copies that a disk image has brought back. Their deletions are no longer in flight: the
    /// receiving process has ended, and garbage rows outlive earlier requests.
    fn revive_erased(&mut self, machine: usize) {
        let Some(server) = self.server(machine) else { return };
        let blobs = &self.machines[machine].disk.blobs;
        let is_here = |copy: &CopyAt| {
            copy.server_id == server.server_id
                && blobs.get(&copy.blob_id).is_some_and(|stored| stored.copy_id == copy.copy_id)
        };
        let back: BTreeSet<_> = self.erased.iter().copied().filter(is_here).collect();
        self.erased.retain(|copy| !back.contains(copy));
        self.deletions.retain(|(_, copy)| !back.contains(copy));
    }

    fn corrupt(&mut self, machine: usize, copy: usize, gone: bool) {
        let blobs = &mut self.machines[machine].disk.blobs;
        let Some(blob) = blobs.keys().copied().nth(copy % blobs.len().max(1)) else { return };
        if gone {
            blobs.remove(&blob);
        } else {
            blobs.entry(blob).and_modify(|stored: &mut StoredCopy| stored.good = false);
        }
    }

    pub(crate) fn reset_leader(&mut self) {
        self.round = RoundPosition::default();
        self.sweeping.clear();
        self.tasks.clear();
    }
}

/// Asserts that a change applies only to the revision that it was planned for. Otherwise it could declare a copy good
/// that has since been found damaged.
fn assert_revisions_match(command: &Command, result: &CommandResult, before: &BTreeMap<ExtentAt, (BlobId, u64)>) {
    let (Command::Rehome(command::Rehome { changes }), Ok(Outcome::Rehomed { refused })) = (command, result) else {
        return;
    };
    for (_, change) in (0..).zip(changes).filter(|(position, _)| !refused.contains(position)) {
        let expected = (change.blob_id, change.placement_rev);
        let actual = before.get(&change.at);
        assert_eq!(actual, Some(&expected), "{change:?} took effect on another state of its record");
    }
}

/// Decodes an extent's position from a row key.
pub(crate) fn extent_in_key(key: &[u8]) -> ExtentAt {
    let (id, offset) = key.split_at(16);
    ExtentAt {
        content_id: ContentId(u128::from_be_bytes(id.try_into().expect("sixteen bytes"))),
        offset: u64::from_be_bytes(offset.try_into().expect("eight bytes")),
    }
}

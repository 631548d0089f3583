//! A state machine under test, with helpers that apply generated commands and run queries.

use std::collections::{BTreeMap, BTreeSet};

use ringmaster_domain::placement::BalanceMetric;
use ringmaster_domain::plan::{
    ClusterView, GracePeriods, LeaderObservations, MaintenanceTask, RoundPosition, repair_plan,
};
use ringmaster_domain::query::{
    self, AccessMode, BlobRange, InventoryReporter, ReportedBlob, ReportedCopy, StatusViewer,
};
use ringmaster_domain::restored::{BackupRow, decode_row};
use ringmaster_domain::terms::{NewExtent, PathRef, Policy, Receipt, UploadPurpose};
use ringmaster_domain::{
    AccessScope, BlobId, ClusterId, ClusterTime, Command, CommandResult, ContentId, CopyId, Epoch, FilePath, LogEntry,
    Proposal, ReadStore, Schema, ScopedStore, ServerId, ServerUuid, Sha256, StampedProposal, Table, UserId, WallTime,
    apply, check, command, plan,
};

use crate::faults::commands::{command, command_index, with_live_handles};
use crate::faults::counting::{AccessCounts, CountingStore};
use crate::faults::restored::{BACKUP, file_referencing, restore};
use crate::faults::source::Source;

/// Maximum number of rows that one log entry may read and change.
const MAX_READS: usize = 5000;
const MAX_CHANGES: usize = 3000;

pub(crate) fn registration(uuid: u64) -> Command {
    command::RegisterServer {
        uuid: ServerUuid(uuid.into()),
        url: format!("http://server{uuid}"),
        zone: String::new(),
        capacity: 0,
        last: None,
        next: None,
        doubts: false,
    }
    .into()
}

#[derive(Default)]
pub(crate) struct Fixture {
    pub(crate) counting: CountingStore,
    pub(crate) now: u64,
    index: u64,
    pub(crate) last_counts: AccessCounts,
    /// The indexes of the commands that were accepted at least once.
    pub(crate) accepted: BTreeSet<usize>,
}

impl Fixture {
    pub(crate) fn bootstrapped() -> Self {
        let mut fixture = Self::default();
        fixture
            .run(
                command::Bootstrap { cluster_id: ClusterId(1), name: "faults".to_owned(), policy: Policy::default() }
                    .into(),
            )
            .expect("a cluster begins");
        fixture
    }

    pub(crate) fn servers(&mut self, count: u64) {
        for uuid in 0..count {
            self.run(registration(uuid)).expect("it is let in");
        }
    }

    pub(crate) fn signup(&mut self, username: &str) {
        let signup = command::Signup { username: username.to_owned(), password_hash: "hash".to_owned() };
        self.run(signup.into()).expect("the name is free");
    }

    /// Writes a two-extent file for the first user, with ids that generated commands are likely to hit.
    pub(crate) fn write_large(&mut self) {
        let (user, upload_id) = (UserId(1), ContentId(7));
        let at = PathRef { owner: None, path: FilePath::parse("/a").expect("the path is valid") };
        let begin = command::BeginUpload {
            user,
            upload_id,
            content_type: String::new(),
            length: None,
            idle_ms: 60_000,
            hash: vec![0; 105],
            purpose: UploadPurpose::write(at),
            attributes: None,
        };
        self.run(begin.into()).expect("the path is free");
        let receipt = |server| Receipt {
            server_id: ServerId(server),
            epoch: Epoch(1),
            copy_id: CopyId(server.into()),
            received_at: ClusterTime(0),
        };
        let extent = |blob| NewExtent {
            blob_id: BlobId(blob),
            size: 64,
            sha256: Sha256([1; 32]),
            receipts: vec![receipt(1), receipt(2)],
        };
        let extents = vec![extent(6), extent(7)];
        let (hash, tail) = (vec![0; 105], Vec::new());
        let add = command::AddExtents { user, upload_id, at: 0, had: 0, extents, hash, tail, length: None };
        self.run(add.into()).expect("they follow");
        let (size, sha256) = (128, Some(Sha256([2; 32])));
        let finish =
            command::FinishUpload { user, upload_id, size, sha256, losses: 0, purpose: None, attributes: None };
        self.run(finish.into()).expect("it is whole");
    }

    pub(crate) fn run(&mut self, command: Command) -> CommandResult {
        self.apply(&StampedProposal {
            at: ClusterTime(self.now),
            wall: WallTime(self.now),
            proposal: Proposal::new(command),
        })
    }

    /// Applies an entry after encoding and decoding it, as the log does.
    pub(crate) fn apply(&mut self, stamped: &StampedProposal) -> CommandResult {
        let bytes = LogEntry::from(stamped.clone()).encode(Schema::NEWEST);
        let read = LogEntry::decode(&bytes).expect("what was written can be read").into_stamped().next();
        let stamped = read.expect("one proposal");
        self.index += 1;
        self.counting.take();
        let result = apply(&mut self.counting, self.index, &stamped).expect("no entry is a fault");
        self.last_counts = self.counting.take();
        if result.is_ok() {
            self.accepted.insert(command_index(&stamped.proposal.command));
        }
        assert!(self.last_counts.reads() <= MAX_READS, "{:?} for {stamped:?}", self.last_counts);
        assert!(self.last_counts.changed <= MAX_CHANGES, "{:?} for {stamped:?}", self.last_counts);
        result
    }

    /// Runs one step that is generated from `bytes`.
    pub(crate) fn step(&mut self, bytes: &[u8], restoring: bool) {
        let mut s = Source::new(bytes);
        if restoring && !s.one_in(8) {
            self.run(restore(&mut s)).ok();
            return;
        }
        self.now = self.now.saturating_add(s.pick(64) * 1000);
        if s.one_in(8) {
            self.run_leader_jobs(&mut s);
            return;
        }
        let operation = s.one_in(4).then(|| s.operation());
        let key = s.one_in(8).then(|| s.access_key());
        let (at, wall) = if s.one_in(64) { (s.number(), s.number()) } else { (self.now, self.now) };
        let command = with_live_handles(command(&mut s), &self.counting);
        self.apply(&StampedProposal {
            at: ClusterTime(at),
            wall: WallTime(wall),
            proposal: Proposal { operation, key, ..Proposal::new(command) },
        })
        .ok();
    }

    /// Completes the restore with the rows that were accepted.
    pub(crate) fn seal(&mut self) {
        let contents = self.counting.scan(Table::Contents, &[], None, 1000).expect("no fault");
        for (file, (key, value)) in (10_000..).zip(contents) {
            if let Ok(BackupRow::Content(id, content)) = decode_row(Table::Contents, &key, &value)
                && content.refs == 0
            {
                let rows = vec![file_referencing(id, &content, file)];
                let named = command::Restore { backup: BACKUP, rows, taken_at: ClusterTime(0) };
                self.run(named.into()).expect("a file may name it");
            }
        }
        let Some(restore) = query::restore(&self.counting).expect("no fault") else { return };
        let done = command::RestoreDone {
            backup: restore.backup,
            entries: restore.entries,
            users: restore.users,
            grants: restore.grants,
            contents: restore.contents,
            versions: restore.versions,
            trash: restore.trash,
            retentions: restore.settings(),
            properties: restore.properties,
            keys: restore.keys,
            groups: restore.groups,
        };
        if restore.backup == BACKUP {
            self.run(done.into()).expect("all that came is there");
        }
    }

    /// Plans and executes the leader's maintenance tasks for a few rounds.
    pub(crate) fn run_leader_jobs(&mut self, s: &mut Source<'_>) {
        let mut round = RoundPosition::default();
        for _ in 0..4 {
            let suspect: BTreeSet<_> = s.many(Source::server).into_iter().take(2).collect();
            let observed = LeaderObservations {
                now: ClusterTime(self.now),
                suspect,
                pressed: s.many(Source::server).into_iter().take(2).collect(),
                unread_before: ClusterTime(s.number()),
                round: round.clone(),
                room: 1 + s.pick(100) as usize,
                walking: BTreeSet::new(),
                patience: GracePeriods { lone_ms: s.ttl(), out_ms: s.ttl() },
                level_by: if s.pick(2) == 0 { BalanceMetric::Files } else { BalanceMetric::Room },
                usable: BTreeMap::new(),
                erasing: s.many(Source::server).into_iter().take(2).collect(),
            };
            let planned = plan(&self.counting, &observed).expect("no plan is a fault");
            round = planned.round;
            for task in planned.tasks {
                self.execute(task);
            }
        }
    }

    fn execute(&mut self, task: MaintenanceTask) {
        let (candidates, advance) = match task {
            MaintenanceTask::Propose(command) => {
                self.run(command).ok();
                return;
            }
            MaintenanceTask::Erase(copies) => {
                self.run(command::Deleted { copies }.into()).ok();
                return;
            }
            MaintenanceTask::Mend(candidate) => (vec![candidate], None),
            MaintenanceTask::Walk(window) => {
                let (kind, since, through) = (window.kind, window.since, window.through);
                let (done, short, owed) = (window.done, window.short, window.owed);
                (window.extents, Some(command::AdvanceSweep { kind, since, through, done, short, owed }))
            }
        };
        for candidate in candidates {
            let view = ClusterView::read(&self.counting, |_| BTreeSet::new()).expect("no fault");
            let at = candidate.at;
            let Some(extent) = query::extent(&self.counting, at).expect("no fault") else { continue };
            let planned = repair_plan(&self.counting, &view, at, &extent, candidate.goal.as_deref()).expect("no fault");
            let Some(repair) = planned else { continue };
            let receipts: Vec<_> = repair
                .targets
                .iter()
                .filter_map(|id| view.servers.get(id))
                .take(repair.missing)
                .map(|server| Receipt {
                    server_id: server.server_id,
                    epoch: server.epoch,
                    copy_id: CopyId(u128::from(self.index) + 100),
                    received_at: ClusterTime(self.now),
                })
                .collect();
            if let Some(change) = repair.settle(&receipts) {
                self.run(command::Rehome { changes: vec![change] }.into()).expect("it is within bounds");
            }
        }
        if let Some(advance) = advance {
            self.run(advance.into()).ok();
        }
    }

    /// Checks the invariants, unless cluster time is 2^53 or later: near its maximum, everything expires at once.
    pub(crate) fn assert_consistent(&self) {
        if query::cluster_time(&self.counting).expect("no fault").0 < 1 << 53 {
            let violations = check(&self.counting).expect("no fault");
            assert!(violations.is_empty(), "{violations:#?}");
        }
    }

    /// Runs the queries and `check`. None may return a fault.
    pub(crate) fn run_queries(&self, s: &mut Source<'_>) {
        let viewer = s.user();
        check(&self.counting).expect("no fault");
        self.run_queries_as(s, &self.counting, viewer);
        let (key, bound_to, permission) = (s.access_key(), s.maybe(Source::file), s.permission());
        let scope = AccessScope { key, user: viewer, bound_to, permission, author: viewer, ..AccessScope::ANONYMOUS };
        self.run_queries_as(s, &ScopedStore::new(&self.counting, scope), viewer);
        query::access_key(&self.counting, key, ClusterTime(self.now)).expect("no fault");
        query::access_keys(&self.counting, viewer, ClusterTime(self.now)).expect("no fault");
    }

    fn run_queries_as(&self, s: &mut Source<'_>, store: &dyn ReadStore, viewer: UserId) {
        for user in [viewer, s.user()] {
            let mut cursor = None;
            for _ in 0..4 {
                let limit = 1 + s.pick(30) as usize;
                let Ok(page) = query::all(store, user, None, cursor.as_deref(), limit).expect("no fault") else {
                    break;
                };
                cursor = page.next;
                if cursor.is_none() {
                    break;
                }
            }
            query::all(store, user, Some(&s.text()), None, 10).expect("no fault").ok();
            for _ in 0..3 {
                let file = s.file_ref();
                query::stat(store, user, &file).expect("no fault").ok();
                query::list(store, user, &file, None, 20).expect("no fault").ok();
                query::inode(store, user, &file).expect("no fault").ok();
                query::changes(store, user, &file, None, ClusterTime(self.now), 20).expect("no fault").ok();
                query::retention(store, user, &file).expect("no fault").ok();
                query::properties(store, user, &file).expect("no fault").ok();
                query::precheck_write(store, user, &s.at(), s.replace().as_ref(), &[s.proof()], 1)
                    .expect("no fault")
                    .ok();
                let (precondition, lock) = (s.precondition(), s.lock_proof());
                query::precheck_update(store, user, &file, precondition.as_ref(), lock.as_ref(), &[], 1)
                    .expect("no fault")
                    .ok();
                let id = s.file();
                query::access(store, user, id, AccessMode::Write, lock.as_ref()).expect("no fault");
                query::inodes(store, user, id, "", 20).expect("no fault").ok();
                query::patched_files(store, id, 20).expect("no fault");
                query::full_path(store, id).expect("no fault");
                query::holders(store, s.blob()).expect("no fault");
            }
            query::locks(store, user, None, 20).expect("no fault").ok();
            query::retentions(store, user).expect("no fault").ok();
            query::at_risk(store, StatusViewer::User(user)).expect("no fault");
        }
        query::at_risk(store, StatusViewer::Admin).expect("no fault");
        let maintenance = query::backlog(store).expect("no fault");
        maintenance.pending();
        maintenance.oldest_age_ms(ClusterTime(self.now));
        query::signal(store).expect("no fault");
        query::session(store, &Sha256([1; 32]), ClusterTime(0)).expect("no fault");
        query::ring(store).expect("no fault");
        let id = s.content_id();
        query::upload(store, viewer, id).expect("no fault").ok();
        query::uploads(store, viewer, None, 20).expect("no fault").ok();
        query::extents(store, id, s.number(), 20).expect("no fault");
        query::file_extents(store, viewer, &s.file_ref(), None, 20).expect("no fault").ok();
        let reporter = InventoryReporter { server_id: s.server(), epoch: s.epoch() };
        let held: Vec<_> = (0..8)
            .map(|blob| ReportedBlob {
                blob_id: BlobId(blob),
                copy: s.maybe(|s| ReportedCopy { copy_id: s.copy_id(), age_ms: s.number() }),
            })
            .collect();
        query::surplus(store, reporter, &held).expect("no fault").ok();
        query::missing(store, reporter, BlobRange::default(), &held, 5).expect("no fault").ok();
    }
}

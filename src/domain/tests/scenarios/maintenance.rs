//! Scenario verbs for failures and repairs.
//!
//! | verb | does |
//! |---|---|
//! | `report ID #FILE` | the file's copy on the server was found damaged |
//! | `drain\|undrain\|remove ID` | |
//! | `restart ID MS` | announces that the server returns within `MS` |
//! | `walk copies\|balance\|stop-balance`, `advance copies\|balance [owed=#3,#4]` | starts or stops a sweep; completes its next window |
//! | `mend #FILE [goal=2,3]` | prints the file's repair plan |
//! | `prepare NAME #FILE [made=3,2] [goal=2,3]` | copies or verifies on these servers, and prints the new placement |
//! | `commit NAME`, `condemn NAME` | proposes a prepared repair; marks its new copies as garbage |
//! | `due`, `deleted ID [blob=1 copy=12]` | prints the planned tasks; reports a server's garbage, or one copy, as erased |
//! | `garbage`, `repairs`, `walks` | prints those rows |

use std::collections::BTreeSet;

use ringmaster_domain::plan::{
    ClusterView, ExtentRepair, LeaderObservations, MaintenanceTask, PendingExtent, plan, plan_expiry, repair_plan,
};
use ringmaster_domain::restored::{BackupRow, decode_row};
use ringmaster_domain::rows::{Content, Extent, SweepKind};
use ringmaster_domain::terms::{Receipt, ReplicaSetChange, ReplicaSlot};
use ringmaster_domain::{
    BlobId, ClusterTime, Command, ContentId, CopyAt, CopyId, ExtentAt, FileId, ReadStore, ServerId, Table, command,
    query,
};

use crate::scenarios::script::{Line, number};
use crate::scenarios::world::World;

/// A repair whose copies are stored but not yet committed.
pub(crate) struct PreparedRepair {
    change: Option<ReplicaSetChange>,
    created: Vec<CopyAt>,
}

pub(crate) const QUERY_VERBS: [&str; 6] = ["mend", "prepare", "due", "garbage", "repairs", "walks"];

fn file_id(text: &str) -> FileId {
    FileId(number(text.trim_start_matches('#')))
}

fn servers(text: &str) -> Vec<ServerId> {
    text.split(',').map(|id| ServerId(number(id))).collect()
}

fn list<T: ToString>(items: impl IntoIterator<Item = T>) -> String {
    items.into_iter().map(|item| item.to_string()).collect::<Vec<_>>().join(",")
}

fn kind(name: &str) -> SweepKind {
    if name.ends_with("balance") { SweepKind::Balance } else { SweepKind::Copies }
}

fn slots(change: &ReplicaSetChange) -> String {
    list(change.slots.iter().map(|slot| match slot {
        ReplicaSlot::Kept(id) => id.to_string(),
        ReplicaSlot::Made(created) => format!("{} as copy {}", created.server_id, created.copy_id.0),
    }))
}

impl World {
    /// The command of a line, if it is one of these verbs.
    pub(crate) fn maintenance_command(&self, line: &Line<'_>) -> Option<Command> {
        let id = || ServerId(number(line.word(0)));
        Some(match line.verb {
            "report" => {
                let (server_id, (_, content)) = (id(), self.extent(line.word(1)));
                let replica = content.replicas.iter().find(|replica| replica.server_id == server_id);
                let copy_id = replica.expect("the record names the server").copy_id;
                Command::Report(command::Report {
                    copies: vec![CopyAt { server_id, blob_id: content.blob_id, copy_id }],
                })
            }
            "drain" => Command::Drain(command::Drain { server_id: id() }),
            "restart" => {
                let within_ms = number(line.word(1));
                Command::AwaitReturn(command::AwaitReturn { server_id: id(), within_ms })
            }
            "undrain" => Command::Undrain(command::Undrain { server_id: id() }),
            "remove" => Command::RemoveServer(command::RemoveServer { server_id: id() }),
            "walk" if line.word(0).starts_with("stop") => {
                Command::StopSweep(command::StopSweep { kind: kind(line.word(0)) })
            }
            "walk" => Command::StartSweep(command::StartSweep { kind: kind(line.word(0)) }),
            "advance" => {
                let pending = line.option("owed").map_or(Vec::new(), |files| files.split(',').map(file_id).collect());
                let wanted = kind(line.word(0));
                let window = self.tasks().into_iter().find_map(|task| match task {
                    MaintenanceTask::Walk(window) if window.kind == wanted => Some(window),
                    _ => None,
                });
                let window = window.expect("the walk goes on");
                let pending: Vec<_> =
                    pending.into_iter().map(|file: FileId| self.extent(&format!("#{file}")).0).collect();
                let pending = [window.owed, pending].concat();
                let (since, through, done, short) = (window.since, window.through, window.done, window.short);
                Command::AdvanceSweep(command::AdvanceSweep {
                    kind: wanted,
                    since,
                    through,
                    done,
                    short,
                    owed: pending,
                })
            }
            "commit" => {
                let prepared = &self.prepared[line.word(0)];
                Command::Rehome(command::Rehome {
                    changes: vec![prepared.change.clone().expect("there is something to commit")],
                })
            }
            "condemn" => Command::Condemn(command::Condemn { copies: self.prepared[line.word(0)].created.clone() }),
            "deleted" => {
                let listed = || self.garbage().into_iter().filter(|copy| copy.server_id == id()).collect();
                let (blob_id, copy_id) = (BlobId(line.number("blob", 0).into()), CopyId(line.number("copy", 0).into()));
                let named = line.option("copy").map(|_| vec![CopyAt { server_id: id(), blob_id, copy_id }]);
                Command::Deleted(command::Deleted { copies: named.unwrap_or_else(listed) })
            }
            _ => return None,
        })
    }

    pub(crate) fn maintenance_query(&mut self, line: &Line<'_>) -> Vec<String> {
        match line.verb {
            "mend" => {
                let Some((_, repair)) = self.repair(line) else { return vec!["nothing".to_owned()] };
                let verify = list(repair.verify.iter().map(|(id, _)| *id));
                let mut output = vec![format!("{} of its copies count", repair.counted)];
                if !verify.is_empty() {
                    output.push(format!("verify on {verify}"));
                }
                if repair.missing > 0 {
                    output.push(format!(
                        "copy {} from {} to {}",
                        repair.missing,
                        list(&repair.sources),
                        list(&repair.targets)
                    ));
                }
                if let Some(change) = repair.settle(&[]) {
                    output.push(format!("say {}", slots(&change)));
                }
                vec![output.join("; ")]
            }
            "prepare" => {
                let name = line.word(0).to_owned();
                let (place, content) = self.extent(line.word(1));
                let mut receipts = Vec::new();
                for server_id in line.option("made").map_or(Vec::new(), servers) {
                    let server = query::server(&self.store, server_id).expect("no fault in memory");
                    let named = content.replicas.iter().find(|replica| replica.server_id == server_id);
                    self.copies += 1;
                    // A copy that is verified in place keeps its id.
                    let copy_id = named.map_or(CopyId(1000 + self.copies), |replica| replica.copy_id);
                    let epoch = server.expect("it is known").epoch;
                    receipts.push(Receipt { server_id, epoch, copy_id, received_at: ClusterTime(self.now) });
                }
                let at = |receipt: &Receipt| CopyAt {
                    server_id: receipt.server_id,
                    blob_id: content.blob_id,
                    copy_id: receipt.copy_id,
                };
                let created = receipts.iter().map(at).collect();
                // The repair plan decides: if it finds nothing to do, the new copies change nothing.
                let change = self.plan_extent_repair(place, &content, line).and_then(|repair| repair.settle(&receipts));
                let output =
                    change.as_ref().map_or("nothing".to_owned(), |change| format!("to say: {}", slots(change)));
                self.prepared.insert(name, PreparedRepair { change, created });
                vec![output]
            }
            "due" => self.tasks().iter().map(|due| task(self, due)).collect(),
            "garbage" => self.garbage().iter().map(copy_at).collect(),
            "repairs" => {
                let rows = self.store.scan(Table::Repairs, &[], None, 100).expect("no fault in memory");
                let lines = rows.iter().map(|(key, _)| {
                    let id = u128::from_be_bytes(key[1..17].try_into().expect("a content's id"));
                    format!("{} with {} copies", self.file_of(ContentId(id)), key[0])
                });
                lines.collect()
            }
            "walks" => {
                let signal = query::signal(&self.store).expect("no fault in memory");
                let kinds = SweepKind::ALL.into_iter().zip(signal.sweeps);
                let lines = kinds.filter_map(|(kind, sweep)| {
                    let (_, resting) = sweep?;
                    Some(format!("{kind:?} {}", if resting { "rests" } else { "goes on" }))
                });
                lines.collect()
            }
            verb => panic!("{verb} is no question"),
        }
    }

    /// The extent of a file, by the file's number.
    fn extent(&self, text: &str) -> (ExtentAt, Extent) {
        let file = file_id(text);
        let found = self.contents().into_iter().find(|(_, content)| content.made_for == file);
        let at = found.expect("the file is there").0.start();
        (at, query::extent(&self.store, at).expect("no fault in memory").expect("it is there"))
    }

    fn contents(&self) -> Vec<(ContentId, Content)> {
        let rows = self.store.scan(Table::Contents, &[], None, 1000).expect("no fault in memory");
        let read = |(key, value): &(Vec<u8>, Vec<u8>)| match decode_row(Table::Contents, key, value) {
            Ok(BackupRow::Content(id, content)) => (id, *content),
            other => panic!("no content: {other:?}"),
        };
        rows.iter().map(read).collect()
    }

    fn file_of(&self, id: ContentId) -> String {
        let content = self.contents().into_iter().find(|(known, _)| *known == id);
        format!("#{}", content.expect("it is there").1.made_for)
    }

    fn repair(&self, line: &Line<'_>) -> Option<(Extent, ExtentRepair)> {
        let (at, extent) = self.extent(line.word(0));
        self.plan_extent_repair(at, &extent, line).map(|repair| (extent, repair))
    }

    fn plan_extent_repair(&self, at: ExtentAt, extent: &Extent, line: &Line<'_>) -> Option<ExtentRepair> {
        let view = ClusterView::read(&self.store, |_| BTreeSet::new()).expect("no fault in memory");
        let view = view.waiting(self.grace_periods, ClusterTime(self.now));
        let goal = line.option("goal").map(servers);
        repair_plan(&self.store, &view, at, extent, goal.as_deref()).expect("no fault in memory")
    }

    /// The tasks of a complete planning round.
    fn tasks(&self) -> Vec<MaintenanceTask> {
        let (now, grace_periods) = (ClusterTime(self.now), self.grace_periods);
        let mut observed =
            LeaderObservations { now, patience: grace_periods, room: 512, ..LeaderObservations::default() };
        let ending = plan_expiry(&self.store, observed.now).expect("no fault in memory").due;
        let ending = ending.map(|expire| MaintenanceTask::Propose(Command::Expire(expire)));
        let mut tasks: Vec<MaintenanceTask> = ending.into_iter().collect();
        loop {
            let planned = plan(&self.store, &observed).expect("no fault in memory");
            for task in planned.tasks {
                if let MaintenanceTask::Walk(window) = &task {
                    observed.walking.insert(window.kind);
                }
                if !tasks.contains(&task) {
                    tasks.push(task);
                }
            }
            observed.round = planned.round;
            if !planned.more {
                return tasks;
            }
        }
    }

    fn garbage(&self) -> Vec<CopyAt> {
        let rows = self.store.scan(Table::Garbage, &[], None, 100).expect("no fault in memory");
        let number = |bytes: &[u8]| bytes.iter().fold(0_u128, |sum, byte| sum << 8 | u128::from(*byte));
        let copy = |key: &[u8]| CopyAt {
            server_id: ServerId(u64::try_from(number(&key[..8])).expect("eight bytes")),
            blob_id: BlobId(number(&key[8..24])),
            copy_id: CopyId(number(&key[24..])),
        };
        rows.iter().map(|(key, _)| copy(key)).collect()
    }
}

fn copy_at(copy: &CopyAt) -> String {
    format!("copy {} of blob {} on {}", copy.copy_id.0, copy.blob_id.0, copy.server_id)
}

fn task(world: &World, task: &MaintenanceTask) -> String {
    let file = |candidate: &PendingExtent| {
        let goal = candidate.goal.as_ref().map_or(String::new(), |goal| format!(" to {}", list(goal)));
        format!("{}{goal}", world.file_of(candidate.at.content_id))
    };
    match task {
        MaintenanceTask::Propose(command) => format!("propose {command:?}"),
        MaintenanceTask::Mend(candidate) => format!("mend {} ({} count)", file(candidate), candidate.counted),
        MaintenanceTask::Walk(window) => {
            let files: Vec<_> = window.extents.iter().map(file).collect();
            let (done, short) =
                (if window.done { ", the last" } else { "" }, if window.short { ", short" } else { "" });
            format!(
                "walk {:?}: {}{done}{short}",
                window.kind,
                if files.is_empty() { "-".to_owned() } else { files.join(" ") }
            )
        }
        MaintenanceTask::Erase(copies) => {
            format!("erase {}", copies.iter().map(copy_at).collect::<Vec<_>>().join(", "))
        }
    }
}

//! A cluster in memory, and the verbs of the scenarios.
//!
//! | verb | does |
//! |---|---|
//! | `bootstrap [copies=2]`, `policy copies=3` | |
//! | `wait MS` | advances cluster time and wall time |
//! | `patience LONE_MS OUT_MS` | sets the grace periods for a server that is down; initially zero |
//! | `server NAME [last=N] [next=N]`, `down ID [epoch=1]`, `full ID yes\|no [epoch=1]` | |
//! | `signup USER`, `login USER WORD`, `logout WORD`, `session WORD` | |
//! | `group\|ungroup USER NAME`, `join USER GROUP MEMBER [manager]`, `part USER GROUP MEMBER` | |
//! | `mkdir\|write\|update\|rm\|move\|share\|unshare\|lock USER FILE …` | `write` and `update` place their copies by `choose`, or `on=1,2` |
//! | `renew\|unlock USER token=FENCE.WORD` | |
//! | `stat\|ls USER FILE`, `all\|locks USER`, `access USER #FILE read\|write` | |
//! | `expire`, `reap`, `ring`, `count TABLE` | |
//!
//! The verbs for failures and repairs are in `maintenance.rs`. `op=KEY` gives a command an idempotency key; the
//! fingerprint is the digest of the line.

use std::collections::{BTreeMap, BTreeSet};

use ringmaster_domain::placement::{BalanceMetric, PlacementCandidate, choose};
use ringmaster_domain::plan::GracePeriods;
use ringmaster_domain::query::{self, AccessMode, StatPage};
use ringmaster_domain::response::{Outcome, Stat};
use ringmaster_domain::terms::{NewContent, NewLock, Operation, Policy, Receipt};
use ringmaster_domain::{
    BlobId, ClusterId, ClusterTime, Command, CommandResult, CopyId, Epoch, Incarnation, LogEntry, MemoryStore,
    Permission, Proposal, ReadStore, Rejection, Schema, ServerId, ServerUuid, StampedProposal, Table, UserId, WallTime,
    apply, check, command,
};

use crate::scenarios::maintenance::{PreparedRepair, QUERY_VERBS};
use crate::scenarios::script::{Line, digest, file, number, path, proof};

const WALL_AT_START: u64 = 1_800_000_000_000;

#[derive(Default)]
pub(crate) struct World {
    pub(crate) store: MemoryStore,
    pub(crate) now: u64,
    pub(crate) grace_periods: GracePeriods,
    index: u64,
    blobs: u128,
    /// The number of copies that repairs have created.
    pub(crate) copies: u128,
    pub(crate) prepared: BTreeMap<String, PreparedRepair>,
}

impl World {
    /// Runs one line and returns its output lines.
    pub(crate) fn run(&mut self, text: &str) -> Vec<String> {
        let line = Line::parse(text);
        match line.verb {
            "wait" => {
                self.now += number(line.word(0));
                Vec::new()
            }
            "patience" => {
                self.grace_periods = GracePeriods { lone_ms: number(line.word(0)), out_ms: number(line.word(1)) };
                Vec::new()
            }
            "stat" | "ls" | "all" | "locks" | "access" | "session" | "ring" | "count" => self.run_query(&line),
            verb if QUERY_VERBS.contains(&verb) => self.maintenance_query(&line),
            _ => {
                let command = self.maintenance_command(&line).unwrap_or_else(|| self.command(&line));
                let operation = line.option("op").map(|id| Operation {
                    user: self.user(line.word(0)),
                    id: id.to_owned(),
                    fingerprint: digest(text),
                    until: None,
                    keeps_parents: false,
                    from: String::new(),
                    shown: Vec::new(),
                });
                vec![format_result(&self.apply(Proposal { operation, ..Proposal::new(command) }))]
            }
        }
    }

    fn apply(&mut self, proposal: Proposal) -> CommandResult {
        self.index += 1;
        let stamped = StampedProposal { at: ClusterTime(self.now), wall: WallTime(WALL_AT_START + self.now), proposal };
        let bytes = LogEntry::from(stamped).encode(Schema::FIRST);
        let read = LogEntry::decode(&bytes).expect("what was written can be read").into_stamped().next();
        let stamped = read.expect("one proposal");
        let result = apply(&mut self.store, self.index, &stamped).expect("no fault in memory");
        let violations = check(&self.store).expect("no fault in memory");
        assert!(violations.is_empty(), "after {stamped:?}: {violations:?}");
        result
    }

    fn user(&self, name: &str) -> UserId {
        let user = query::user_by_name(&self.store, name).expect("no fault in memory");
        user.map_or(UserId(0), |user| user.user_id)
    }

    fn content(&mut self, line: &Line<'_>) -> NewContent {
        self.blobs += 1;
        let size = line.number("size", 100);
        let ring = query::ring(&self.store).expect("no fault in memory");
        let chosen = match line.option("on") {
            Some(ids) => ids.split(',').map(|id| ServerId(number(id))).collect(),
            None => {
                let candidates: Vec<_> =
                    ring.members().into_iter().map(|at| PlacementCandidate::of(at, BalanceMetric::Files)).collect();
                choose(&candidates, ring.copies, &BTreeMap::new(), &BTreeSet::new(), size, None)
                    .expect("there is a server")
            }
        };
        let receipt = |server_id: &ServerId| {
            let known = ring.servers.iter().find(|server| server.server_id == *server_id);
            let epoch = line.option("epoch").map(|epoch| Epoch(number(epoch)));
            Receipt {
                server_id: *server_id,
                epoch: epoch.or(known.map(|server| server.epoch)).unwrap_or(Epoch(1)),
                copy_id: CopyId(self.blobs * 10 + u128::from(server_id.0)),
                received_at: ClusterTime(self.now.saturating_sub(line.number("age", 0))),
            }
        };
        NewContent {
            blob_id: BlobId(self.blobs),
            size,
            sha256: digest(&self.blobs.to_string()),
            content_type: "text/plain".to_owned(),
            receipts: chosen.iter().map(receipt).collect(),
            attributes: None,
        }
    }

    fn command(&mut self, line: &Line<'_>) -> Command {
        let policy = Policy {
            copies: u32::try_from(line.number("copies", 2)).expect("few"),
            versions_keep: 0,
            trash_ms: 0,
            ..Policy::default()
        };
        let user = |world: &Self| world.user(line.word(0));
        let epoch = Epoch(line.number("epoch", 1));
        let limit = u32::try_from(line.number("limit", 100)).expect("few");
        let ttl_ms = line.number("ttl", 60_000);
        let held = || proof(line.option("token").expect("a token"));
        match line.verb {
            "bootstrap" => {
                Command::Bootstrap(command::Bootstrap { cluster_id: ClusterId(7), name: "story".to_owned(), policy })
            }
            "policy" => Command::SetPolicy(command::SetPolicy(policy)),
            "server" => Command::RegisterServer(command::RegisterServer {
                uuid: ServerUuid(u128::from_be_bytes(digest(line.word(0)).0[..16].try_into().expect("16 bytes"))),
                url: format!("http://{}", line.word(0)),
                zone: line.option("zone").unwrap_or("a").to_owned(),
                capacity: 1 << 30,
                last: line.option("last").map(|last| Incarnation(number(last).into())),
                next: line.option("next").map(|next| Incarnation(number(next).into())),
                doubts: line.has("doubts"),
            }),
            "confirm" => command::Confirm { server_id: ServerId(number(line.word(0))), epoch }.into(),
            "down" => Command::ServerDown(command::ServerDown {
                server_id: ServerId(number(line.word(0))),
                epoch,
                incarnation: None,
            }),
            "full" => Command::ServerFull(command::ServerFull {
                server_id: ServerId(number(line.word(0))),
                epoch,
                full: line.has("yes"),
            }),
            "signup" => Command::Signup(command::Signup {
                username: line.word(0).to_owned(),
                password_hash: "$argon2id$".to_owned(),
            }),
            "group" => command::AddGroup { user: user(self), name: line.word(1).to_owned() }.into(),
            "ungroup" => command::RemoveGroup { user: user(self), name: line.word(1).to_owned() }.into(),
            "join" | "part" => {
                let (user, group, username) = (user(self), line.word(1).to_owned(), line.word(2).to_owned());
                if line.verb == "part" {
                    return command::DropGroupMember { user, group, username }.into();
                }
                command::SetGroupMember { user, group, username, manager: line.has("manager") }.into()
            }
            "login" => {
                Command::OpenSession(command::OpenSession { user: user(self), token_hash: digest(line.word(1)) })
            }
            "logout" => Command::CloseSession(command::CloseSession { token_hash: digest(line.word(0)) }),
            "mkdir" => {
                Command::Mkdir(command::Mkdir { user: user(self), at: path(line.word(1)), keeps_nothing: false })
            }
            "write" => Command::Write(command::Write {
                user: user(self),
                at: path(line.word(1)),
                content: self.content(line),
                replace: None,
                locked: None,
            }),
            "update" => Command::Update(command::Update {
                user: user(self),
                file: file(line.word(1)),
                content: self.content(line),
                precondition: line.precondition(),
                lock: line.token(),
            }),
            "move" => Command::Move(command::Move {
                lock: line.token(),
                break_locks: line.has("break"),
                ..command::Move::new(user(self), file(line.word(1)), path(line.word(2)))
            }),
            "rm" => Command::Delete(command::Delete {
                user: user(self),
                file: file(line.word(1)),
                recursive: line.has("-r"),
                precondition: line.precondition(),
                lock: line.token(),
                permanently: line.has("permanently"),
                break_locks: line.has("break"),
            }),
            "share" => Command::Share(command::Share {
                user: user(self),
                file: file(line.word(1)),
                with: line.word(2).to_owned(),
                permission: if line.has("write") { Permission::Write } else { Permission::Read },
            }),
            "unshare" => Command::Unshare(command::Unshare {
                user: user(self),
                file: file(line.word(1)),
                with: line.word(2).to_owned(),
            }),
            "lock" => Command::Lock(command::Lock {
                user: user(self),
                file: file(line.word(1)),
                lock: NewLock::plain(ttl_ms, digest(line.option("word").unwrap_or("word"))),
            }),
            "renew" => Command::Renew(command::Renew { user: user(self), lock: held(), ttl_ms }),
            "unlock" => Command::Unlock(command::Unlock { user: user(self), lock: held() }),
            "expire" => Command::Expire(command::Expire { limit }),
            "reap" => Command::Reap(command::Reap { limit, ..Default::default() }),
            verb => panic!("{verb} is no verb"),
        }
    }

    fn run_query(&self, line: &Line<'_>) -> Vec<String> {
        let store = &self.store;
        let limit = usize::try_from(line.number("limit", 100)).expect("few");
        let user = || self.user(line.word(0));
        match line.verb {
            "stat" => {
                let result = query::stat(store, user(), &file(line.word(1))).expect("no fault in memory");
                vec![result.map_or_else(|rejection| refusal(&rejection), |stat| entry(&stat))]
            }
            "ls" => {
                let mut pages = Vec::new();
                let mut cursor = None;
                loop {
                    let page = query::list(store, user(), &file(line.word(1)), cursor.as_deref(), limit);
                    if !append_page(page.expect("no fault in memory"), &mut pages, &mut cursor) {
                        return pages;
                    }
                }
            }
            "all" => {
                let mut pages = Vec::new();
                let mut cursor = None;
                loop {
                    let page = query::all(store, user(), line.option("prefix"), cursor.as_deref(), limit);
                    if !append_page(page.expect("no fault in memory"), &mut pages, &mut cursor) {
                        return pages;
                    }
                }
            }
            "locks" => match query::locks(store, user(), None, limit).expect("no fault in memory") {
                Ok(page) => page.locks.iter().map(|l| format!("#{} {} fence {}", l.file_id, l.path, l.fence)).collect(),
                Err(rejection) => vec![refusal(&rejection)],
            },
            "access" => {
                let id = ringmaster_domain::FileId(number(line.word(1).trim_start_matches('#')));
                let mode = if line.has("write") { AccessMode::Write } else { AccessMode::Read };
                let decision = query::access(store, user(), id, mode, line.token().as_ref()).expect("no fault");
                let verdict = if decision.allowed { "yes" } else { "no" };
                let version = decision.version.map_or("-".to_owned(), |version| version.to_string());
                vec![format!("{verdict}, version {version}, fence {}: {}", decision.fence, decision.reason)]
            }
            "session" => {
                let session = query::session(store, &digest(line.word(0)), ClusterTime(self.now)).expect("no fault");
                vec![
                    session.map_or("none".to_owned(), |session| {
                        format!("{} until {}", session.username, session.expires_at)
                    }),
                ]
            }
            "ring" => {
                let ring = query::ring(store).expect("no fault in memory");
                let order: Vec<_> = ring.order.iter().map(ToString::to_string).collect();
                let servers = ring.servers.iter().map(|s| {
                    let full = if s.full { ", full" } else { "" };
                    let stale = if s.stale > 0 { format!(", {} of older epochs", s.stale) } else { String::new() };
                    format!(
                        "server {} {:?}{full} epoch {}: {} primaries, {} backups, {} bytes{stale}",
                        s.server_id, s.state, s.epoch, s.primaries, s.backups, s.bytes
                    )
                });
                std::iter::once(format!("order: {}", order.join(", ")).trim_end().to_owned()).chain(servers).collect()
            }
            "count" => {
                let table = Table::KNOWN.into_iter().find(|table| table.name() == line.word(0)).expect("a table");
                vec![store.scan(table, &[], None, 10_000).expect("no fault in memory").len().to_string()]
            }
            verb => panic!("{verb} is no question"),
        }
    }
}

/// Appends a page to `lines`, and returns whether another page follows.
fn append_page(page: Result<StatPage, Rejection>, lines: &mut Vec<String>, cursor: &mut Option<String>) -> bool {
    match page {
        Ok(page) => {
            lines.extend(page.stats.iter().map(entry));
            assert!(lines.len() < 1000, "pages find no end");
            *cursor = page.next;
            cursor.is_some()
        }
        Err(rejection) => {
            lines.push(refusal(&rejection));
            false
        }
    }
}

fn entry(stat: &Stat) -> String {
    let mut line = format!("#{} {}:{}", stat.file_id, stat.owner, stat.path);
    if let Some(content) = &stat.content {
        let mark = |counts| if counts { "" } else { "(gone)" };
        let copies: Vec<_> = content.replicas.iter().map(|r| format!("{}{}", r.server_id, mark(r.counts))).collect();
        line += &format!(" v{} {} bytes on {}", content.version, content.size, copies.join(","));
    }
    if let Some(lock) = &stat.lock {
        line += &format!(" locked by {} fence {}", lock.owner, lock.fence);
    }
    line + &format!(" [{:?}]", stat.access).to_lowercase()
}

fn refusal(rejection: &Rejection) -> String {
    format!("! {:?}: {}", rejection.kind, rejection.detail)
}

fn format_result(result: &CommandResult) -> String {
    match result {
        Ok(Outcome::Done | Outcome::Version { .. } | Outcome::Inode { .. } | Outcome::Handle { .. }) => {
            "done".to_owned()
        }
        Ok(Outcome::User { user_id, username, admin }) => {
            format!("user {user_id} {username}{}", if *admin { ", admin" } else { "" })
        }
        Ok(Outcome::Session { expires_at }) => format!("until +{}", expires_at.0 - WALL_AT_START),
        Ok(Outcome::Key { access_key, .. }) => format!("key {access_key}"),
        Ok(Outcome::Stat(stat)) => entry(stat),
        Ok(Outcome::Granted { file_id, username, permission, group }) => {
            let kind = if *group { "group " } else { "" };
            format!("#{file_id} {kind}{username} {permission:?}").to_lowercase()
        }
        Ok(Outcome::Locked { file_id, fence, expires_at }) => {
            format!("#{file_id} fence {fence} until +{}", expires_at.0 - WALL_AT_START)
        }
        Ok(Outcome::Server { server_id, epoch }) => format!("server {server_id} epoch {epoch}"),
        Ok(Outcome::Progress { rows, more }) => format!("{rows} rows{}", if *more { ", more to do" } else { "" }),
        Ok(Outcome::Rehomed { refused }) if refused.is_empty() => "done".to_owned(),
        Ok(Outcome::Rehomed { refused }) => format!("refused: {refused:?}"),
        Ok(Outcome::Upload { upload_id, offset, expires_at }) => {
            format!("upload {upload_id} at byte {offset} until +{}", expires_at.0 - WALL_AT_START)
        }
        Err(rejection) => refusal(rejection),
    }
}

//! Chooses the next operation of a client, with arguments that are likely to succeed and to collide with others.

use serde_json::json;

use super::actor::Actor;
use super::mix::Activity;
use super::request::Request;
use crate::cluster::PASSWORD;
use crate::scenario::one_of;
use crate::world::millis;
use ringmaster_history::operation::{Call, Content, ETag, Mode, Outcome, Path, Permission, Reply, Session, Target};
use ringmaster_history::operation::{Token, User};
use ringmaster_protocol::api::Login;

/// Fewer than the 64 sessions after which a login ends a user's oldest.
const MOST_LOGINS: u32 = 40;

impl Actor {
    pub(super) async fn act(mut self) {
        let activity = self.stage.mix.activity(&mut self.random);
        let is_for_owner = matches!(activity, Activity::Share | Activity::Trash);
        if !is_for_owner && self.stage.mix.has(Activity::Share) && self.random.u32(..5) < 2 {
            let grantee = self.with_tree(|tree, random| random.choice(&tree.shares).map(|(_, user)| *user));
            self.user = grantee.filter(|_| self.random.u32(..4) > 0).unwrap_or_else(|| self.other_user());
        }
        let is_empty = self.with_tree(|tree, random| tree.files.is_empty() && random.bool());
        let call = match activity {
            Activity::Resumable | Activity::Multipart => return self.upload(activity).await,
            Activity::EndSession => return self.upload_while_logging_out().await,
            Activity::Reuse => {
                let (target, mode) = self.destination();
                return self.reuse(target.path, mode).await;
            }
            Activity::Write => self.write(),
            _ if is_empty => self.write(),
            Activity::Read => return self.read().await,
            Activity::Stat => Call::Stat(self.item()),
            Activity::List => Call::List(if self.random.bool() { Path::BASE } else { self.folder() }),
            Activity::MakeFolder => Call::MakeFolder(self.folder()),
            Activity::Move => self.r#move(),
            Activity::Copy => {
                let path = self.existing_file();
                let to = self.other_file(path);
                let from = Target { token: self.target(to).token, ..self.target(path) };
                Call::Copy { from, to, replace: self.random.u32(..3) > 0 }
            }
            Activity::Delete => {
                let path = self.item();
                let (recursive, permanently) = (!path.is_file() && self.random.u32(..4) > 0, self.random.u32(..3) == 0);
                Call::Delete { target: self.target(path), recursive, permanently }
            }
            Activity::Versions => self.on_versions(),
            Activity::Trash => self.on_trash(),
            Activity::Lock => self.on_locks(),
            Activity::Share => self.on_shares(),
        };
        if let Outcome::Success(reply) = self.perform(call).await
            && call.is_change()
            && self.tends_to(|mix| mix.reads_back)
        {
            match (call, reply) {
                (_, Reply::Item(seen)) if seen.path.is_file() => self.perform(Call::Read(seen.path, None)).await,
                (Call::Delete { target: Target { path, .. }, .. } | Call::Lock { path, .. }, _) => {
                    self.perform(Call::Stat(path)).await
                }
                _ => return,
            };
        }
    }

    fn other_user(&mut self) -> User {
        let users = self.stage.mix.users;
        User((self.owner.0 + self.random.u32(1..users)) % users)
    }

    fn file(&mut self) -> Path {
        *self.random.choice(&self.stage.mix.files).expect("a mix has files")
    }

    fn other_file(&mut self, than: Path) -> Path {
        let others: Vec<Path> = self.stage.mix.files.iter().copied().filter(|path| *path != than).collect();
        self.random.choice(others).expect("a mix has two files")
    }

    fn existing_file(&mut self) -> Path {
        let known = self.with_tree(|tree, random| random.choice(tree.files.keys()).copied());
        known.filter(|_| self.random.u32(..8) > 0).unwrap_or_else(|| self.file())
    }

    fn folder(&mut self) -> Path {
        *self.random.choice(&self.stage.mix.folders).expect("a mix has folders")
    }

    fn item(&mut self) -> Path {
        if self.random.u32(..4) == 0 { self.folder() } else { self.existing_file() }
    }

    /// Usually with the token of a lock that the user has or had there, and sometimes with the last `ETag` seen.
    fn target(&mut self, path: Path) -> Target {
        let (user, is_conditional) = (self.user, self.tends_to(|mix| mix.conditional));
        self.with_tree(|tree, random| {
            let lock = tree.locks.iter().rfind(|(_, holder, at)| *holder == user && at.contains(path));
            let token = lock.map(|(token, ..)| *token).filter(|_| random.bool());
            Target { path, if_match: tree.files.get(&path).copied().filter(|_| is_conditional), token }
        })
    }

    /// A file to write, and whether it probably has to be created or updated.
    fn destination(&mut self) -> (Target, Mode) {
        let path = self.file();
        let target = self.target(path);
        if self.with_tree(|tree, random| tree.files.contains_key(&path) != (random.u32(..8) == 0)) {
            (target, Mode::Update)
        } else {
            (Target { if_match: None, ..target }, Mode::Create)
        }
    }

    fn content(&mut self) -> Content {
        let size = self.stage.mix.size(&mut self.random);
        self.ledger().contents.generate(size)
    }

    fn write(&mut self) -> Call {
        let (target, mode) = self.destination();
        Call::Write(target, one_of(&mut self.random, [mode, mode, Mode::CreateOrUpdate]), self.content())
    }

    async fn upload(&mut self, activity: Activity) {
        let (target, mode) = self.destination();
        if activity == Activity::Multipart {
            return self.upload_in_parts(target, mode).await;
        }
        let content = self.content();
        if activity == Activity::Write {
            self.perform(Call::Write(Target { if_match: None, ..target }, Mode::CreateOrUpdate, content)).await;
        } else if let Some(committed) = self.upload_resumably(target, mode, content).await
            && self.session.is_none()
            && self.tends_to(|mix| mix.repeats * 2.0)
        {
            let mut later = self.fork();
            self.in_background(async move {
                later.wait_a_while().await;
                later.create_again(committed).await;
            });
        }
    }

    async fn upload_while_logging_out(&mut self) {
        let logins = {
            let mut ledger = self.ledger();
            ledger.logins += 1;
            ledger.logins
        };
        if logins > MOST_LOGINS {
            return;
        }
        let Some(login) = self.log_in(1).await else { return };
        self.session = Some((Session(logins), login.into()));
        let activity = one_of(&mut self.random, [Activity::Write, Activity::Write, Activity::Resumable]);
        let activity = if self.random.u32(..8) == 0 { Activity::Multipart } else { activity };
        let mut leaving = self.fork();
        let log_out = async {
            tokio::time::sleep(millis(&mut leaving.random, 0..=50)).await;
            leaving.perform(Call::LogOut).await;
        };
        tokio::join!(self.upload(activity), log_out);
    }

    /// Creates the user's account and lasting session. Users must sign up in the order of their numbers.
    pub(super) async fn sign_up(&mut self) -> Option<()> {
        let account = json!({"username": format!("{:?}", self.user), "password": PASSWORD});
        let request = Request::post("/signup", &account).keyed(&mut self.ledger());
        self.insist(&request, u32::MAX).await?.ok()?;
        let login = self.log_in(u32::MAX).await?;
        self.stage.logins.lock().push(login.into());
        Some(())
    }

    /// Returns the token of a new session.
    pub(super) async fn log_in(&mut self, most_attempts: u32) -> Option<String> {
        let request = Request::post("/login", &json!({"username": format!("{:?}", self.user), "password": PASSWORD}));
        Some(self.insist(&request, most_attempts).await?.ok()?.json::<Login>()?.token)
    }

    async fn read(&mut self) {
        let call = Call::Read(self.existing_file(), None);
        let request = self.request(call);
        if self.random.u32(..3) > 0 {
            self.perform_as("read", call, &request).await;
            return;
        }
        let (mix, random) = (&self.stage.mix, &mut self.random);
        let first = mix.size(random).min(mix.size(random)) >> random.u32(..3);
        let request = request.header("range", format!("bytes={first}-{}", first + mix.size(random)));
        self.perform_as("read range", call, &request).await;
    }

    fn r#move(&mut self) -> Call {
        let path = self.item();
        let to = match path.folder {
            Some(folder) if !path.is_file() => Path { folder: Some(1 - folder), file: None },
            _ => self.other_file(path),
        };
        Call::Move { from: self.target(path), to }
    }

    fn on_versions(&mut self) -> Call {
        let path = self.existing_file();
        let current = self.with_tree(|tree, _| tree.files.get(&path).map_or(1, |ETag { version, .. }| *version));
        let version = current.saturating_sub(one_of(&mut self.random, [0, 1, 1, 1, 2, 3])).max(1);
        match self.random.u32(..3) {
            0 => Call::ListVersions(path),
            1 => Call::Read(path, Some(version)),
            _ => Call::RestoreVersion(self.target(path), version),
        }
    }

    fn on_trash(&mut self) -> Call {
        let id = self.with_tree(|tree, random| random.choice(&tree.trash).copied());
        match (self.random.u32(..8), id) {
            (0..4, Some(id)) => Call::RestoreTrashed { id, to: None },
            (0..3, None) => {
                let path = self.item();
                Call::Delete { target: path.into(), recursive: !path.is_file(), permanently: false }
            }
            (4, id) => Call::EmptyTrash(id),
            (5, _) => Call::EmptyTrash(None),
            _ => Call::ListTrash,
        }
    }

    fn on_locks(&mut self) -> Call {
        let (held, ttl) = (self.with_tree(|tree, random| random.choice(&tree.locks).copied()), self.stage.mix.lock_ttl);
        match (self.random.u32(..10), held) {
            (0, Some((_, _, path))) => Call::BreakLock(path),
            (choice @ 1..6, Some((token, holder, _))) => {
                self.user = holder;
                if choice < 3 { Call::Renew(token, ttl) } else { Call::Unlock(token) }
            }
            _ => {
                let path = if self.random.u32(..12) == 0 { Path::BASE } else { self.item() };
                let token = Token(self.ledger().number());
                Call::Lock { path, token, ttl, deep: path.is_file() || self.random.u32(..3) > 0 }
            }
        }
    }

    fn on_shares(&mut self) -> Call {
        match self.with_tree(|tree, random| random.choice(&tree.shares).copied().filter(|_| random.u32(..3) == 0)) {
            Some((path, user)) => Call::Unshare(path, user),
            None => {
                let path = if self.random.bool() { Path::BASE } else { self.item() };
                let permission = one_of(&mut self.random, [Permission::Read, Permission::Write, Permission::Write]);
                Call::Share(path, self.other_user(), permission)
            }
        }
    }
}

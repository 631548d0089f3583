//! Chooses the next operation of a client, with arguments that are likely to succeed and to collide with others.

use serde_json::json;

use super::actor::ClientActor;
use super::mix::ClientActivity;
use super::request::WorkloadRequest;
use crate::cluster::PASSWORD;
use crate::scenario::one_of;
use crate::world::millis;
use ringmaster_history::operation::{
    CallOutcome, Content, ModelCall, ModelETag, ModelPath, ModelPermission, ModelReply, ModelTarget, ModelWriteMode,
    Session,
};
use ringmaster_history::operation::{Token, User};
use ringmaster_protocol::api::LoginResponse;

/// Fewer than the 64 sessions after which a login ends a user's oldest.
const MAX_LOGINS: u32 = 40;

impl ClientActor {
    pub(super) async fn act(mut self) {
        let activity = self.context.mix.activity(&mut self.random);
        let is_for_owner = matches!(activity, ClientActivity::Share | ClientActivity::Trash);
        if !is_for_owner && self.context.mix.has(ClientActivity::Share) && self.random.u32(..5) < 2 {
            let grantee = self.with_tree(|tree, random| random.choice(&tree.shares).map(|(_, user)| *user));
            self.user = grantee.filter(|_| self.random.u32(..4) > 0).unwrap_or_else(|| self.other_user());
        }
        let is_empty = self.with_tree(|tree, random| tree.files.is_empty() && random.bool());
        let call = match activity {
            ClientActivity::Resumable | ClientActivity::Multipart => return self.upload(activity).await,
            ClientActivity::EndSession => return self.upload_while_logging_out().await,
            ClientActivity::Reuse => {
                let (target, mode) = self.destination();
                return self.reuse(target.path, mode).await;
            }
            ClientActivity::Write => self.write(),
            _ if is_empty => self.write(),
            ClientActivity::Read => return self.read().await,
            ClientActivity::Stat => ModelCall::Stat(self.item()),
            ClientActivity::List => ModelCall::List(if self.random.bool() { ModelPath::BASE } else { self.folder() }),
            ClientActivity::MakeFolder => ModelCall::MakeFolder(self.folder()),
            ClientActivity::Move => self.r#move(),
            ClientActivity::Copy => {
                let path = self.existing_file();
                let to = self.other_file(path);
                let from = ModelTarget { token: self.target(to).token, ..self.target(path) };
                ModelCall::Copy { from, to, replace: self.random.u32(..3) > 0 }
            }
            ClientActivity::Delete => {
                let path = self.item();
                let (recursive, permanently) = (!path.is_file() && self.random.u32(..4) > 0, self.random.u32(..3) == 0);
                ModelCall::Delete { target: self.target(path), recursive, permanently }
            }
            ClientActivity::Versions => self.on_versions(),
            ClientActivity::Trash => self.on_trash(),
            ClientActivity::Lock => self.on_locks(),
            ClientActivity::Share => self.on_shares(),
        };
        if let CallOutcome::Success(reply) = self.perform(call).await
            && call.is_change()
            && self.tends_to(|mix| mix.reads_back)
        {
            match (call, reply) {
                (_, ModelReply::Item(seen)) if seen.path.is_file() => {
                    self.perform(ModelCall::Read(seen.path, None)).await
                }
                (ModelCall::Delete { target: ModelTarget { path, .. }, .. } | ModelCall::Lock { path, .. }, _) => {
                    self.perform(ModelCall::Stat(path)).await
                }
                _ => return,
            };
        }
    }

    fn other_user(&mut self) -> User {
        let users = self.context.mix.users;
        User((self.owner.0 + self.random.u32(1..users)) % users)
    }

    fn file(&mut self) -> ModelPath {
        *self.random.choice(&self.context.mix.files).expect("a mix has files")
    }

    fn other_file(&mut self, than: ModelPath) -> ModelPath {
        let others: Vec<ModelPath> = self.context.mix.files.iter().copied().filter(|path| *path != than).collect();
        self.random.choice(others).expect("a mix has two files")
    }

    fn existing_file(&mut self) -> ModelPath {
        let known = self.with_tree(|tree, random| random.choice(tree.files.keys()).copied());
        known.filter(|_| self.random.u32(..8) > 0).unwrap_or_else(|| self.file())
    }

    fn folder(&mut self) -> ModelPath {
        *self.random.choice(&self.context.mix.folders).expect("a mix has folders")
    }

    fn item(&mut self) -> ModelPath {
        if self.random.u32(..4) == 0 { self.folder() } else { self.existing_file() }
    }

    /// Usually with the token of a lock that the user has or had there, and sometimes with the last `ETag` seen.
    fn target(&mut self, path: ModelPath) -> ModelTarget {
        let (user, is_conditional) = (self.user, self.tends_to(|mix| mix.conditional));
        self.with_tree(|tree, random| {
            let lock = tree.locks.iter().rfind(|(_, holder, at)| *holder == user && at.contains(path));
            let token = lock.map(|(token, ..)| *token).filter(|_| random.bool());
            ModelTarget { path, if_match: tree.files.get(&path).copied().filter(|_| is_conditional), token }
        })
    }

    /// A file to write, and whether it probably has to be created or updated.
    fn destination(&mut self) -> (ModelTarget, ModelWriteMode) {
        let path = self.file();
        let target = self.target(path);
        if self.with_tree(|tree, random| tree.files.contains_key(&path) != (random.u32(..8) == 0)) {
            (target, ModelWriteMode::Update)
        } else {
            (ModelTarget { if_match: None, ..target }, ModelWriteMode::Create)
        }
    }

    fn content(&mut self) -> Content {
        let size = self.context.mix.size(&mut self.random);
        self.ledger().contents.generate(size)
    }

    fn write(&mut self) -> ModelCall {
        let (target, mode) = self.destination();
        ModelCall::Write(target, one_of(&mut self.random, [mode, mode, ModelWriteMode::CreateOrUpdate]), self.content())
    }

    async fn upload(&mut self, activity: ClientActivity) {
        let (target, mode) = self.destination();
        if activity == ClientActivity::Multipart {
            return self.upload_in_parts(target, mode).await;
        }
        let content = self.content();
        if activity == ClientActivity::Write {
            self.perform(ModelCall::Write(
                ModelTarget { if_match: None, ..target },
                ModelWriteMode::CreateOrUpdate,
                content,
            ))
            .await;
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
        if logins > MAX_LOGINS {
            return;
        }
        let Some(login) = self.log_in(1).await else { return };
        self.session = Some((Session(logins), login.into()));
        let activity =
            one_of(&mut self.random, [ClientActivity::Write, ClientActivity::Write, ClientActivity::Resumable]);
        let activity = if self.random.u32(..8) == 0 { ClientActivity::Multipart } else { activity };
        let mut leaving = self.fork();
        let log_out = async {
            tokio::time::sleep(millis(&mut leaving.random, 0..=50)).await;
            leaving.perform(ModelCall::LogOut).await;
        };
        tokio::join!(self.upload(activity), log_out);
    }

    /// Creates the user's account and lasting session. Users must sign up in the order of their numbers.
    pub(super) async fn sign_up(&mut self) -> Option<()> {
        let account = json!({"username": format!("{:?}", self.user), "password": PASSWORD});
        let request = WorkloadRequest::post("/signup", &account).keyed(&mut self.ledger());
        self.send_until_decided(&request, u32::MAX).await?.ok()?;
        let login = self.log_in(u32::MAX).await?;
        self.context.logins.lock().push(login.into());
        Some(())
    }

    /// Returns the token of a new session.
    pub(super) async fn log_in(&mut self, max_attempts: u32) -> Option<String> {
        let request =
            WorkloadRequest::post("/login", &json!({"username": format!("{:?}", self.user), "password": PASSWORD}));
        Some(self.send_until_decided(&request, max_attempts).await?.ok()?.json::<LoginResponse>()?.token)
    }

    async fn read(&mut self) {
        let call = ModelCall::Read(self.existing_file(), None);
        let request = self.request(call);
        if self.random.u32(..3) > 0 {
            self.perform_as("read", call, &request).await;
            return;
        }
        let (mix, random) = (&self.context.mix, &mut self.random);
        let first = mix.size(random).min(mix.size(random)) >> random.u32(..3);
        let request = request.header("range", format!("bytes={first}-{}", first + mix.size(random)));
        self.perform_as("read range", call, &request).await;
    }

    fn r#move(&mut self) -> ModelCall {
        let path = self.item();
        let to = match path.folder {
            Some(folder) if !path.is_file() => ModelPath { folder: Some(1 - folder), file: None },
            _ => self.other_file(path),
        };
        ModelCall::Move { from: self.target(path), to }
    }

    fn on_versions(&mut self) -> ModelCall {
        let path = self.existing_file();
        let current = self.with_tree(|tree, _| tree.files.get(&path).map_or(1, |ModelETag { version, .. }| *version));
        let version = current.saturating_sub(one_of(&mut self.random, [0, 1, 1, 1, 2, 3])).max(1);
        match self.random.u32(..3) {
            0 => ModelCall::ListVersions(path),
            1 => ModelCall::Read(path, Some(version)),
            _ => ModelCall::RestoreVersion(self.target(path), version),
        }
    }

    fn on_trash(&mut self) -> ModelCall {
        let id = self.with_tree(|tree, random| random.choice(&tree.trash).copied());
        match (self.random.u32(..8), id) {
            (0..4, Some(id)) => ModelCall::RestoreTrashed { id, to: None },
            (0..3, None) => {
                let path = self.item();
                ModelCall::Delete { target: path.into(), recursive: !path.is_file(), permanently: false }
            }
            (4, id) => ModelCall::EmptyTrash(id),
            (5, _) => ModelCall::EmptyTrash(None),
            _ => ModelCall::ListTrash,
        }
    }

    fn on_locks(&mut self) -> ModelCall {
        let (held, ttl) =
            (self.with_tree(|tree, random| random.choice(&tree.locks).copied()), self.context.mix.lock_ttl);
        match (self.random.u32(..10), held) {
            (0, Some((_, _, path))) => ModelCall::BreakLock(path),
            (choice @ 1..6, Some((token, holder, _))) => {
                self.user = holder;
                if choice < 3 { ModelCall::Renew(token, ttl) } else { ModelCall::Unlock(token) }
            }
            _ => {
                let path = if self.random.u32(..12) == 0 { ModelPath::BASE } else { self.item() };
                let token = Token(self.ledger().number());
                ModelCall::Lock { path, token, ttl, deep: path.is_file() || self.random.u32(..3) > 0 }
            }
        }
    }

    fn on_shares(&mut self) -> ModelCall {
        match self.with_tree(|tree, random| random.choice(&tree.shares).copied().filter(|_| random.u32(..3) == 0)) {
            Some((path, user)) => ModelCall::Unshare(path, user),
            None => {
                let path = if self.random.bool() { ModelPath::BASE } else { self.item() };
                let permission =
                    one_of(&mut self.random, [ModelPermission::Read, ModelPermission::Write, ModelPermission::Write]);
                ModelCall::Share(path, self.other_user(), permission)
            }
        }
    }
}

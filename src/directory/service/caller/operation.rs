//! The names under which changes take effect once.

use futures_util::future::BoxFuture;

use super::{Caller, Connection};
use crate::error::{ApiError, ApiResult};
use crate::node::Node;
use ringmaster_domain::response::Stat;
use ringmaster_domain::terms::{LockProof, Operation};
use ringmaster_domain::{AccessKey, Asked, Command, Outcome, Sha256, UserId};
use ringmaster_protocol::secret::ClusterSecret;
use ringmaster_protocol::visit::LIFETIME_MS;

/// The longest name that a client gives, in bytes; `domain` allows the two of the name space more.
const LONGEST_KEY: usize = 250;
/// For how long the outcome is remembered under a name that the node made. Its own retries are over in seconds, or minutes
/// where copies have to be made anew, and nobody else knows the name.
const KEPT_MS: u64 = 10 * 60 * 1000;

/// The namespaces of a client's idempotency keys. The beginnings of uploads have their own, because a client may send one key
/// with every request of an upload, including the one that finishes it.
#[derive(Clone, Copy)]
pub(crate) enum KeySpace {
    Changes,
    Uploads,
    UploadsInParts,
}

impl Caller {
    /// The client names the change itself, so that it may send it again. What it names is one change: the next one of the same
    /// request needs a name of its own.
    ///
    /// # Errors
    /// When that is no name.
    pub fn under(mut self, key: Option<String>) -> ApiResult<Self> {
        check_key(key.as_deref())?;
        self.change_name = key;
        Ok(self)
    }

    /// The client's name for its change.
    pub(crate) fn change_name(&self) -> Option<&str> {
        self.change_name.as_deref()
    }

    /// The name of the next change: a fresh one where the client gave none, so that the node's own retry after a change of
    /// leader is safe.
    pub(crate) fn name(&self) -> OperationName {
        self.name_in(KeySpace::Changes)
    }

    fn name_in(&self, space: KeySpace) -> OperationName {
        // A client's names and the node's own have different prefixes, so that neither can take the other's.
        let prefix = match space {
            KeySpace::Changes => 'c',
            KeySpace::Uploads => 'u',
            KeySpace::UploadsInParts => 'm',
        };
        match &self.change_name {
            Some(key) => self.with_terms(OperationName::of_client(format!("{prefix}:{key}"), &self.by)),
            None => self.fresh_name(),
        }
    }

    fn with_terms(&self, name: OperationName) -> OperationName {
        OperationName { shown: self.shown.clone(), keeps_parents: !self.is_s3, ..name }
    }

    /// A name of the node's own, for a further change of a request whose idempotency key names an earlier one.
    pub(crate) fn fresh_name(&self) -> OperationName {
        self.with_terms(OperationName::fresh(&self.node, &self.by))
    }

    /// Makes the change that `make` gives for the caller, once.
    pub(crate) fn change<'a>(
        &'a self,
        make: impl FnOnce(UserId) -> Command + Send + 'a,
    ) -> BoxFuture<'a, ApiResult<Outcome>> {
        self.change_erased(Box::new(make))
    }

    #[inline(never)]
    fn change_erased<'a>(
        &'a self,
        make: Box<dyn FnOnce(UserId) -> Command + Send + 'a>,
    ) -> BoxFuture<'a, ApiResult<Outcome>> {
        Box::pin(async move {
            let actor = match self.known().get() {
                Some(actor) => actor.clone(),
                None => self.look(|_, _| Ok(Ok(()))).await?.0,
            };
            let command = make(actor.user);
            let operation = self.name().operation(&self.node, actor.user, &Asked::change(command.clone()));
            self.node.propose(actor.proposal(Some(operation), command)).await
        })
    }

    /// The same for a user who was asked for already.
    pub(crate) async fn change_of(&self, user: UserId, command: Command) -> ApiResult<Outcome> {
        let operation = self.name().operation(&self.node, user, &Asked::change(command.clone()));
        self.propose(operation, command).await
    }

    /// Makes a change once, under the client's key in `space`.
    pub(crate) async fn change_in(&self, space: KeySpace, command: Command) -> ApiResult<Outcome> {
        let operation = self.name_in(space).operation(&self.node, self.user().await?, &Asked::change(command.clone()));
        self.propose(operation, command).await
    }

    /// Proposes a command for the caller under a given operation.
    pub(crate) async fn propose(&self, operation: Operation, command: Command) -> ApiResult<Outcome> {
        self.node.propose(self.actor().await?.proposal(Some(operation), command)).await
    }

    /// As [`Self::change`], for what answers with an entry.
    pub(crate) async fn change_entry(&self, make: impl FnOnce(UserId) -> Command + Send) -> ApiResult<Stat> {
        entry(self.change(make).await?)
    }
}

/// The entry that a change was answered with.
pub(crate) fn entry(outcome: Outcome) -> ApiResult<Stat> {
    match outcome {
        Outcome::Stat(stat) => Ok(*stat),
        other => Err(ApiError::unexpected(&other)),
    }
}

/// # Errors
/// When that is no name for a change.
pub(crate) fn check_key(key: Option<&str>) -> ApiResult<()> {
    if key.is_some_and(|key| !(1..=LONGEST_KEY).contains(&key.len())) {
        return Err(ApiError::invalid("the Idempotency-Key must have 1 to 250 characters: use a UUID"));
    }
    Ok(())
}

/// The name of an operation, for each attempt at it.
#[derive(Clone, Debug)]
pub(crate) struct OperationName {
    pub(crate) id: String,
    /// Nobody but this node ever comes back with it.
    is_own: bool,
    from: String,
    shown: Vec<LockProof>,
    keeps_parents: bool,
}

impl OperationName {
    /// That of a signup. Nobody is logged in for it, so a key belongs to the username: two strangers who happen to choose the
    /// same key do not stand in each other's way.
    pub(crate) fn of_signup(node: &Node, key: Option<&str>, username: &str, by: &Connection) -> Self {
        match key {
            Some(key) => {
                let mac = node.data_key().mac("signup key", &[username.as_bytes(), key.as_bytes()]);
                Self::of_client(format!("s:{}", hex::encode(mac)), by)
            }
            None => Self::fresh(node, by),
        }
    }

    /// That of somebody who follows a link. The same visitor's next one within the hour is the same operation; a later one is
    /// another, as the pass has ended by then.
    pub(crate) fn of_visit(node: &Node, link: AccessKey, visitor: Option<&str>, by: &Connection) -> Self {
        let Some(visitor) = visitor else { return Self::fresh(node, by) };
        let hour = (node.clock.agreed_ms() / LIFETIME_MS).to_be_bytes();
        let mac = node.data_key().mac("visitor of a link", &[&link.0.to_be_bytes(), &hour, visitor.as_bytes()]);
        Self::of_client(format!("v:{}", hex::encode(mac)), by)
    }

    /// One that nobody else knows.
    fn fresh(node: &Node, by: &Connection) -> Self {
        let id = format!("n:{:032x}", node.clock.random_u128());
        Self { is_own: true, ..Self::of_client(id, by) }
    }

    fn of_client(id: String, by: &Connection) -> Self {
        Self { id, is_own: false, from: by.from(), shown: Vec::new(), keeps_parents: false }
    }

    /// What each attempt at the change says. A name of the node's own begins to run out here: so this is made once for all
    /// attempts, and after the bytes have come.
    pub(crate) fn operation(&self, node: &Node, user: UserId, asked: &Asked) -> Operation {
        // A write may first wait for the verdict on a file server that went away.
        let verdict_ms = u64::try_from(node.settings.dead_after.as_millis()).unwrap_or(u64::MAX);
        let kept_ms = KEPT_MS.saturating_add(verdict_ms);
        // Who does not know the time has it remembered as a client's.
        let now = if self.is_own { node.handle().estimated_time() } else { None };
        Operation {
            user,
            id: self.id.clone(),
            fingerprint: fingerprint(&node.data_key(), asked),
            from: self.from.clone(),
            shown: self.shown.clone(),
            until: now.map(|now| now.plus_ms(kept_ms)),
            keeps_parents: self.keeps_parents && node.handle().schema() >= ringmaster_domain::Schema::SECOND,
        }
    }
}

/// A keyed digest of what a request asks for. Keyed, since it covers passwords too. It is stored: what it is made of must
/// not change.
pub(crate) fn fingerprint(secret: &ClusterSecret, asked: &Asked) -> Sha256 {
    Sha256(secret.mac("request", &[&asked.bytes()]))
}

#[cfg(test)]
mod tests {
    use super::*;
    use ringmaster_domain::{ServerId, command};

    /// It is compared with what another version of this program has stored.
    #[test]
    fn a_fingerprint_never_changes() {
        let secret = ClusterSecret::parse(&"5".repeat(64)).expect("a valid secret");
        let asked = Asked::change(command::Drain { server_id: ServerId(1) }.into());
        assert_eq!(
            fingerprint(&secret, &asked).to_string(),
            "bd659d824c6350c3486c6e659ce042ec1721e8f371854a2a8312d8dc873f0a90"
        );
    }
}

use super::{CommandHandler, Schema};
use crate::change::StateChange;
use crate::record::declare::record;
use crate::rows::MemberKey;
use crate::rule_error::RuleError;
use crate::{Outcome, ServerId, rules, tables};

record! {
    /// Removes a server that is down or draining and holds no referenced copy. Its garbage rows stay until their
    /// erasure is abandoned: see `plan`.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct RemoveServer as "removal of a file server" {
        pub server_id: ServerId = 1,
    }
}

impl CommandHandler for RemoveServer {
    const SINCE: Schema = Schema::FIRST;
    const REPEATABLE: bool = true;
    const WHILE_RESTORING: bool = true;
    const WHILE_FULL: bool = true;
    const BY_KEY: bool = false;

    fn act(&self, change: &mut StateChange<'_>) -> Result<Outcome, RuleError> {
        let id = self.server_id;
        let Some(server) = tables::server(change.store, id)? else { return Ok(Outcome::Done) };
        rules::check_removable(&server)?;
        if let Some(key) = tables::member_key(change.store, server.uuid)? {
            // The row stays, so that the server's join token cannot admit it again.
            tables::put_member_key(change.store, server.uuid, &MemberKey { removed: true, ..key })?;
        }
        tables::delete_server(change.store, id)?;
        Ok(Outcome::Done)
    }
}

use super::{CommandHandler, Schema};
use crate::change::StateChange;
use crate::record::declare::record;
use crate::rows::ClusterInfo;
use crate::rule_error::{RuleError, require};
use crate::terms::Policy;
use crate::{ClusterId, Outcome, RejectionKind, rules, tables};

record! {
    /// The first command of a cluster. A second one changes nothing.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct Bootstrap as "bootstrap" {
        pub cluster_id: ClusterId = 1,
        /// 1 to 255 bytes without control characters.
        pub name: String = 2,
        pub policy: Policy = 3,
    }
}

impl CommandHandler for Bootstrap {
    const SINCE: Schema = Schema::FIRST;
    const REPEATABLE: bool = true;
    const WHILE_RESTORING: bool = true;
    const WHILE_FULL: bool = true;
    const BY_KEY: bool = false;

    fn act(&self, change: &mut StateChange<'_>) -> Result<Outcome, RuleError> {
        if tables::cluster(change.store)?.is_some() {
            return Ok(Outcome::Done);
        }
        let named = !self.name.is_empty() && self.name.len() <= 255 && !self.name.chars().any(char::is_control);
        require(
            named,
            RejectionKind::InvalidRequest,
            "a cluster name must be 1 to 255 bytes, without control characters",
        )?;
        rules::check_policy(&self.policy)?;
        tables::put_cluster(change.store, &ClusterInfo { cluster_id: self.cluster_id, name: self.name.clone() })?;
        tables::put_schema(change.store, Schema::FIRST)?;
        tables::put_policy(change.store, &self.policy)?;
        Ok(Outcome::Done)
    }
}

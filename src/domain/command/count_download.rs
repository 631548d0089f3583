use super::{CommandHandler, Schema};
use crate::change::StateChange;
use crate::record::declare::record;
use crate::rows::{AccessKeyRow, LinkTerms};
use crate::rule_error::{RuleError, reject};
use crate::{AccessKey, Outcome, RejectionKind, rules, tables};

record! {
    /// Consumes one of a link's downloads. The idempotency key identifies the visitor, so a returning visitor is
    /// counted once.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct CountDownload as "download by a link" {
        pub access_key: AccessKey = 1,
    }
}

impl CommandHandler for CountDownload {
    const SINCE: Schema = Schema::FIRST;
    const REPEATABLE: bool = false;
    const WHILE_RESTORING: bool = false;
    // Reads must keep working, and the link's download limit bounds the number of these commands.
    const WHILE_FULL: bool = true;
    const BY_KEY: bool = false;

    fn act(&self, change: &mut StateChange<'_>) -> Result<Outcome, RuleError> {
        let (row, _) = rules::valid_key(change.store, self.access_key, change.now)?;
        let open = row.terms.clone().filter(LinkTerms::is_open);
        let detail = "this link has reached its download limit: ask the sender for a new one";
        let terms = open.ok_or_else(|| reject(RejectionKind::NotFound, detail))?;
        let terms = Some(LinkTerms { downloaded: terms.downloaded.saturating_add(1), ..terms });
        tables::put_access_key(change.store, self.access_key, &AccessKeyRow { terms, ..row })?;
        Ok(Outcome::Done)
    }
}

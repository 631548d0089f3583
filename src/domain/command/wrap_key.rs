use super::{CommandHandler, Schema};
use crate::change::StateChange;
use crate::record::declare::record;
use crate::rows::WrappedKey;
use crate::rule_error::{RuleError, require};
use crate::{Outcome, RejectionKind, tables};

/// Fits a sealed 32-byte secret with space to spare.
const MAX_WRAPPED_BYTES: usize = 128;

record! {
    /// Stores the wrapped data key: the initial key, the same key under a new cluster secret, or a new key.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct WrapKey as "data key to be kept" {
        /// The expected current value, so that only one of two concurrent changes succeeds.
        pub before: Option<WrappedKey> = 1,
        pub next: WrappedKey = 2,
    }
}

impl CommandHandler for WrapKey {
    const SINCE: Schema = Schema::FIRST;
    const REPEATABLE: bool = true;
    const WHILE_RESTORING: bool = true;
    const WHILE_FULL: bool = true;
    const BY_KEY: bool = false;

    fn act(&self, change: &mut StateChange<'_>) -> Result<Outcome, RuleError> {
        let bounded = (1..=MAX_WRAPPED_BYTES).contains(&self.next.sealed.len());
        require(bounded, RejectionKind::InvalidRequest, "a wrapped data key must be 1 to 128 bytes")?;
        let current = tables::data_key(change.store)?;
        if current.as_ref() == Some(&self.next) {
            return Ok(Outcome::Done);
        }
        require(current == self.before, RejectionKind::StaleState, "the data key was changed in the meantime")?;
        if tables::schema(change.store)? >= Some(Schema::SECOND) {
            let reverts = tables::rotation(change.store)?
                .zip(current)
                .is_some_and(|(rotation, current)| rotation.forbids_wrapping(&current, self.next.by));
            let detail = "the data key is already wrapped by the new cluster secret";
            require(!reverts, RejectionKind::StaleState, detail)?;
        }
        tables::put_data_key(change.store, &self.next)?;
        Ok(Outcome::Done)
    }
}

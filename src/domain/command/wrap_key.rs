use super::{Act, Schema};
use crate::change::Change;
use crate::record::declare::record;
use crate::rows::WrappedKey;
use crate::stop::{Stop, require};
use crate::{Outcome, RejectionKind, tables};

/// Fits a sealed 32-byte secret with space to spare.
const LONGEST: usize = 128;

record! {
    /// Stores the wrapped data key: the initial key, the same key under a new cluster secret, or a new key.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct WrapKey as "data key to be kept" {
        /// The expected current value, so that only one of two concurrent changes succeeds.
        pub before: Option<WrappedKey> = 1,
        pub next: WrappedKey = 2,
    }
}

impl Act for WrapKey {
    const SINCE: Schema = Schema::FIRST;
    const REPEATABLE: bool = true;
    const WHILE_RESTORING: bool = true;
    const WHILE_FULL: bool = true;
    const BY_KEY: bool = false;

    fn act(&self, change: &mut Change<'_>) -> Result<Outcome, Stop> {
        let bounded = (1..=LONGEST).contains(&self.next.sealed.len());
        require(bounded, RejectionKind::InvalidRequest, "a wrapped data key must be 1 to 128 bytes")?;
        let stands = tables::data_key(change.store)?;
        if stands.as_ref() == Some(&self.next) {
            return Ok(Outcome::Done);
        }
        require(stands == self.before, RejectionKind::StaleState, "the data key was changed in the meantime")?;
        if tables::schema(change.store)? >= Some(Schema::SECOND) {
            let reverts = tables::rotation(change.store)?
                .zip(stands)
                .is_some_and(|(rotation, stands)| rotation.forbids_wrapping(&stands, self.next.by));
            let detail = "the data key is already wrapped by the new cluster secret";
            require(!reverts, RejectionKind::StaleState, detail)?;
        }
        tables::put_data_key(change.store, &self.next)?;
        Ok(Outcome::Done)
    }
}

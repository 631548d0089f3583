use super::{CommandHandler, Schema};
use crate::change::StateChange;
use crate::record::declare::record;
use crate::rows::{ContentLayout, ContentPin, ContentState};
use crate::rule_error::{RuleError, reject, require};
use crate::tables::{self, MAX_PINS};
use crate::{ContentId, Outcome, RejectionKind, UserId};

const MAX_PINS_PER_USER: usize = 256;
const MAX_TTL_MS: u64 = 60 * 60 * 1000;

record! {
    /// Protects a multi-extent content from deletion during a read, even if it loses all references. Repeating the
    /// command extends the pin.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct PinContent as "pin command" {
        pub user: UserId = 1,
        pub content_id: ContentId = 2,
        /// One second to an hour, from now.
        pub ttl_ms: u64 = 3,
    }
}

impl CommandHandler for PinContent {
    const SINCE: Schema = Schema::FIRST;
    const REPEATABLE: bool = true;
    const WHILE_RESTORING: bool = false;
    // A pin takes a few rows, and retains existing data for at most an hour.
    const WHILE_FULL: bool = true;
    const BY_KEY: bool = false;

    fn act(&self, change: &mut StateChange<'_>) -> Result<Outcome, RuleError> {
        let (user, id) = (self.user, self.content_id);
        let is_valid_ttl = (1000..=MAX_TTL_MS).contains(&self.ttl_ms);
        require(
            is_valid_ttl,
            RejectionKind::InvalidRequest,
            "the duration of a pin must be between one second and one hour",
        )?;
        let closed = tables::content(change.store, id)?.filter(|content| content.state != ContentState::Open);
        // An unreferenced content is removed from its start onwards, so it is intact if its beginning still exists.
        let intact = match closed.map(|content| content.layout) {
            Some(ContentLayout::Many(_)) => tables::extent(change.store, id.start())?.is_some(),
            Some(ContentLayout::Pieces(_)) => !tables::pieces_of(change.store, id, 0, 1)?.is_empty(),
            Some(ContentLayout::Slices(root)) => root.size > 0,
            Some(ContentLayout::One(_)) | None => false,
        };
        require(intact, RejectionKind::NotFound, "the file content was deleted during the read: read the file again")?;
        let expires_at = change.now.plus_ms(self.ttl_ms);
        match tables::pin(change.store, id, user)? {
            Some(pin) if pin.expires_at >= expires_at => return Ok(Outcome::Done),
            Some(pin) => tables::delete_pin(change.store, id, &pin)?,
            None => {
                let (all, own) = tables::pins(change.store, user)?;
                if all >= MAX_PINS || own >= MAX_PINS_PER_USER {
                    let detail = "too many long reads of large files are in progress: read fewer files at once";
                    return Err(reject(RejectionKind::TooManyRequests, detail));
                }
            }
        }
        tables::put_pin(change.store, id, &ContentPin { user, expires_at })?;
        Ok(Outcome::Done)
    }
}

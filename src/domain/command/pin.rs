use super::{Act, Schema};
use crate::change::Change;
use crate::record::declare::record;
use crate::rows::{ContentState, Layout, Pin};
use crate::stop::{Stop, reject, require};
use crate::tables::{self, MAX_PINS};
use crate::{ContentId, Outcome, RejectionKind, UserId};

const MAX_OF_USER: usize = 256;
const LONGEST_MS: u64 = 60 * 60 * 1000;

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

impl Act for PinContent {
    const SINCE: Schema = Schema::FIRST;
    const REPEATABLE: bool = true;
    const WHILE_RESTORING: bool = false;
    // A pin takes a few rows, and retains existing data for at most an hour.
    const WHILE_FULL: bool = true;
    const BY_KEY: bool = false;

    fn act(&self, change: &mut Change<'_>) -> Result<Outcome, Stop> {
        let (user, id) = (self.user, self.content_id);
        let lasting = (1000..=LONGEST_MS).contains(&self.ttl_ms);
        require(
            lasting,
            RejectionKind::InvalidRequest,
            "the duration of a pin must be between one second and one hour",
        )?;
        let closed = tables::content(change.store, id)?.filter(|content| content.state != ContentState::Open);
        // The reaper removes the first extent or piece first.
        let whole = match closed.map(|content| content.layout) {
            Some(Layout::Many(_)) => tables::extent(change.store, id.start())?.is_some(),
            Some(Layout::Pieces(_)) => !tables::pieces_of(change.store, id, 0, 1)?.is_empty(),
            Some(Layout::Slices(root)) => root.size > 0,
            Some(Layout::One(_)) | None => false,
        };
        require(whole, RejectionKind::NotFound, "the file content was deleted during the read: read the file again")?;
        let expires_at = change.now.plus_ms(self.ttl_ms);
        match tables::pin(change.store, id, user)? {
            Some(pin) if pin.expires_at >= expires_at => return Ok(Outcome::Done),
            Some(pin) => tables::delete_pin(change.store, id, &pin)?,
            None => {
                let (all, own) = tables::pins(change.store, user)?;
                if all >= MAX_PINS || own >= MAX_OF_USER {
                    let detail = "too many long reads of large files are in progress: read fewer files at once";
                    return Err(reject(RejectionKind::TooManyRequests, detail));
                }
            }
        }
        tables::put_pin(change.store, id, &Pin { user, expires_at })?;
        Ok(Outcome::Done)
    }
}

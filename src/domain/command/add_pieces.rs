use super::{CommandHandler, Schema};
use crate::change::StateChange;
use crate::record::declare::record;
use crate::rows::{MultipartCompletion, MultipartState, Part, Piece, PieceTotals};
use crate::rule_error::{RuleError, reject, require};
use crate::tables;
use crate::terms::{MAX_PIECES_ADDED, NewPiece};
use crate::{ContentId, ExtentAt, Outcome, RejectionKind, Sha256, UserId};

/// A command touches about a thousand rows.
const MAX_ROWS: usize = 900;
/// Rows of a part that becomes a piece.
const ROWS_OF_MOVE: usize = 2;
/// Rows of a discarded part, including those of its extent.
const ROWS_OF_DROP: usize = 2 + 1 + 5 * 3;

record! {
    /// Continues the completion of a multipart upload. In ascending order, the parts in the client's list become pieces
    /// (sections of the final content), and the other parts are dropped. The outcome gives the last part number
    /// processed, and whether work remains.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct AddPieces as "pieces of an upload" {
        pub user: UserId = 1,
        pub upload_id: ContentId = 2,
        /// The digest of the complete part list.
        pub digest: Sha256 = 3,
        /// The next items of the list, at most `MAX_PIECES_ADDED`. Items that were already added are skipped.
        pub pieces: Vec<NewPiece> = 4,
    }
}

impl CommandHandler for AddPieces {
    const SINCE: Schema = Schema::FIRST;
    const REPEATABLE: bool = true;
    const WHILE_RESTORING: bool = false;
    // The command finishes a completion in progress, which may be the only way to free the upload's space.
    const WHILE_FULL: bool = true;
    const BY_KEY: bool = true;

    fn act(&self, change: &mut StateChange<'_>) -> Result<Outcome, RuleError> {
        let invalid = RejectionKind::InvalidRequest;
        let (user, id) = (self.user, self.upload_id);
        let bounded = self.pieces.len() <= MAX_PIECES_ADDED;
        require(bounded, invalid, "one command creates at most 250 pieces")?;
        require(self.pieces.is_sorted_by(|a, b| a.number < b.number), invalid, "pieces must be in ascending order")?;
        let (mut upload, parts, pieces) = change.multipart_upload(user, id)?;
        let Some(completing) = parts.completing.filter(|known| known.digest == self.digest) else {
            let detail = "this upload is not being completed with this list of parts: request its completion first";
            return Err(reject(RejectionKind::ChangeUnderWay, detail));
        };
        let mut assembler = PieceAssembler { id, parts, pieces, completing, dropped: 0 };
        assembler.run(change, &self.pieces)?;
        let PieceAssembler { mut parts, pieces, completing, dropped, .. } = assembler;
        parts.completing = Some(completing);
        upload.parts = Some(parts);
        change.put_pieces(id, pieces)?;
        change.subtract_usage(user, dropped, 0)?;
        tables::put_upload(change.store, user, id, &upload)?;
        let more = parts.count > 0 || pieces.pieces < completing.pieces;
        Ok(Outcome::Progress { rows: completing.through, more })
    }
}

struct PieceAssembler {
    id: ContentId,
    parts: MultipartState,
    pieces: PieceTotals,
    completing: MultipartCompletion,
    /// The total size of the discarded parts.
    dropped: u64,
}

impl PieceAssembler {
    fn run(&mut self, change: &mut StateChange<'_>, wanted: &[NewPiece]) -> Result<(), RuleError> {
        let done = self.completing.through;
        let mut wanted = wanted.iter().skip_while(|piece| piece.number <= done).peekable();
        let mut rows = 0;
        let found = tables::parts_after(change.store, self.id, done, 2 * MAX_PIECES_ADDED)?;
        for (number, part) in found {
            let complete = self.pieces.pieces >= self.completing.pieces;
            let next = wanted.peek().map(|piece| piece.number);
            // Only the next batch shows whether a part beyond this batch is listed.
            if rows >= MAX_ROWS || (next.is_none() && !complete) {
                break;
            }
            require(complete || next >= Some(number), RejectionKind::InvalidRequest, MISSING)?;
            if next == Some(number) && !complete {
                let named = wanted.next().is_some_and(|piece| piece.content_id == part.content_id);
                require(named, RejectionKind::InvalidRequest, MISSING)?;
                self.add_piece(change, number, &part)?;
                rows += ROWS_OF_MOVE;
            } else {
                self.discard_part(change, number, &part)?;
                rows += ROWS_OF_DROP;
            }
            self.completing.through = number;
            self.parts.count = self.parts.count.saturating_sub(1);
        }
        let lacking = self.pieces.pieces < self.completing.pieces && self.parts.count == 0;
        require(!lacking, RejectionKind::InvalidRequest, MISSING)
    }

    /// Replaces a part by a piece, which takes over its reference to the content.
    fn add_piece(&mut self, change: &mut StateChange<'_>, number: u32, part: &Part) -> Result<(), RuleError> {
        let content = tables::require_content(change.store, part.content_id)?;
        tables::delete_part(change.store, self.id, number)?;
        // An empty piece would share its offset with the next one.
        let alone = self.completing.pieces == 1;
        require(
            part.size > 0 || alone,
            RejectionKind::InvalidRequest,
            "a listed part is empty: remove it from the list",
        )?;
        let at = ExtentAt { content_id: self.id, offset: self.pieces.size };
        let checksum = part.attributes.as_ref().and_then(|attributes| attributes.checksums.first().cloned());
        tables::put_piece(change.store, at, &Piece { content_id: part.content_id, size: part.size, checksum })?;
        self.pieces.extents = self.pieces.extents.saturating_add(content.extents());
        self.pieces.size = self.pieces.size.saturating_add(part.size);
        self.pieces.pieces = self.pieces.pieces.saturating_add(1);
        Ok(())
    }

    fn discard_part(&mut self, change: &mut StateChange<'_>, number: u32, part: &Part) -> Result<(), RuleError> {
        tables::delete_part(change.store, self.id, number)?;
        let since = change.now;
        change.drop_part(part.content_id, since)?;
        self.parts.bytes = self.parts.bytes.saturating_sub(part.size);
        self.dropped = self.dropped.saturating_add(part.size);
        Ok(())
    }
}

const MISSING: &str = "a listed part no longer exists: list the parts, and complete the upload with the existing ones";

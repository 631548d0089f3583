//! Multipart uploads, and contents that consist of pieces.

use super::*;
use crate::attributes::{ChecksumKind, ClientChecksum};
use crate::rows::{
    Content, ContentLayout, ContentState, DeadContent, MultipartCompletion, MultipartState, Part, Piece, PieceTotals,
    Upload,
};
use crate::terms::{NewPiece, UploadPurpose};

const ID: ContentId = ContentId(0xc0 << 64);

pub(super) fn rows(golden: &mut GoldenRecords) {
    let pieces = PieceTotals { size: 1 << 40, pieces: 300, extents: 3000 };
    let content = Content {
        made_for: FileId(12),
        refs: 2,
        state: ContentState::Sealed,
        layout: ContentLayout::Pieces(pieces),
        part_of: None,
        counted: None,
        written_at: Default::default(),
        replaced: None,
    };
    golden.add("row.content.pieces", &content);
    let begun =
        Content { layout: ContentLayout::Pieces(PieceTotals::default()), state: ContentState::Open, ..content.clone() };
    golden.add("row.content.pieces.begun", &begun);
    golden.add("row.content.part", &Content { layout: ContentLayout::One(extent()), part_of: Some(ID), ..content });
    let checksum = ClientChecksum { algorithm: ChecksumKind::Crc32, value: vec![1, 2, 3, 4], composite: false };
    golden.add("row.piece", &Piece { content_id: ID, size: 300, checksum: None });
    golden.add("row.piece.checksum", &Piece { content_id: ID, size: 300, checksum: Some(checksum) });
    let part =
        Part { content_id: ID, size: 300, sha256: digest(1), put_at: WallTime(1_800_000_000_000), attributes: None };
    golden.add("row.part", &part);
    golden.add("row.part.empty", &Part { size: 0, ..part });
    let upload = Upload {
        content_type: "text/plain".to_owned(),
        length: None,
        hash: Vec::new(),
        tail: Vec::new(),
        idle_ms: 60_000,
        since: ClusterTime(1),
        expires_at: ClusterTime(2),
        wall_expires_at: WallTime(3),
        purpose: UploadPurpose::write(at()),
        parts: Some(MultipartState::default()),
        attributes: None,
        within: None,
    };
    golden.add("row.upload.parts.begun", &upload);
    let completing = Some(MultipartCompletion { digest: digest(2), pieces: 300, size: 1 << 40, through: 250 });
    let parts = Some(MultipartState { revision: 301, count: 50, bytes: 1 << 41, completing });
    golden.add("row.upload.parts", &Upload { parts, ..upload.clone() });
    let purpose = UploadPurpose::Part { upload_id: ID, number: 10_000 };
    golden.add("row.upload.part", &Upload { purpose, parts: None, ..upload.clone() });
    golden.add("row.upload.within", &Upload { within: Some(FileId(12)), ..upload });
    golden.add("row.dead", &DeadContent { since: ClusterTime(5), from: 0 });
    golden.add("row.dead.half", &DeadContent { since: ClusterTime(5), from: 1 << 30 });
    golden.add("row.policy.parts", &Policy::default());
}

pub(super) fn commands(golden: &mut GoldenRecords) {
    let user = UserId(1);
    let begin = command::BeginParts {
        user,
        upload_id: ID,
        content_type: "text/plain".to_owned(),
        idle_ms: 60_000,
        purpose: UploadPurpose::write(at()),
        attributes: None,
    };
    golden.command("begin_parts", begin.into());
    let content = NewContent { content_type: String::new(), ..new_content() };
    golden.command("put_part", command::PutPart { user, upload_id: ID, number: 300, content }.into());
    let complete = command::CompleteParts {
        user,
        upload_id: ID,
        revision: 300,
        digest: digest(2),
        pieces: 299,
        size: 1 << 40,
        purpose: None,
        attributes: None,
    };
    golden.command("complete_parts", complete.clone().into());
    let elsewhere = command::CompleteParts { purpose: Some(UploadPurpose::write(at())), ..complete };
    golden.command("complete_parts.elsewhere", elsewhere.into());
    let piece = |number, id| NewPiece { number, content_id: ContentId(id) };
    let pieces = vec![piece(1, 7), piece(300, 8)];
    golden.command("add_pieces", command::AddPieces { user, upload_id: ID, digest: digest(2), pieces }.into());
}

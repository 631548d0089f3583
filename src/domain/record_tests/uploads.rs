//! Uploads in several extents, and pins.

use super::*;
use crate::rows::{
    Content, ContentLayout, ContentPin, ContentState, ExtentTotals, StoredContentDetails, StoredResultContent, Upload,
    Usage,
};
use crate::terms::{NewExtent, UploadPurpose};

const ID: ContentId = ContentId(0xc0 << 64);

fn update() -> UploadPurpose {
    let one_of = vec![Etag { file_id: FileId(12), version: Version(3) }];
    let precondition = Some(Precondition { exists: false, one_of });
    UploadPurpose::Update { file: FileRef::Id(FileId(12)), precondition, lock: Some(proof()) }
}

fn restore() -> UploadPurpose {
    UploadPurpose::Restore { backup: digest(5), row: vec![1, 4] }
}

fn upload(purpose: UploadPurpose) -> Upload {
    Upload {
        content_type: "text/plain".to_owned(),
        length: Some(1 << 40),
        hash: vec![7; 105],
        tail: vec![8; 63],
        idle_ms: 60_000,
        since: ClusterTime(1),
        expires_at: ClusterTime(2),
        wall_expires_at: WallTime(3),
        purpose,
        parts: None,
        attributes: None,
        within: None,
    }
}

pub(super) fn rows(golden: &mut GoldenRecords) {
    golden.add("row.upload.write", &upload(UploadPurpose::write(at())));
    golden.add("row.upload.update", &upload(update()));
    golden.add("row.upload.restore", &upload(restore()));
    let update = UploadPurpose::Update { file: FileRef::Path(at()), precondition: None, lock: None };
    let new = Upload { content_type: String::new(), length: None, tail: Vec::new(), ..upload(update) };
    golden.add("row.upload.new", &new);
    golden.add("row.upload.empty", &Upload { length: Some(0), ..new });
    golden.add("row.pin", &ContentPin { user: UserId(1), expires_at: ClusterTime(2) });
    let open = |run| Content {
        made_for: FileId(0),
        refs: 1,
        state: ContentState::Open,
        layout: ContentLayout::Many(run),
        part_of: None,
        counted: None,
        written_at: Default::default(),
        replaced: None,
    };
    golden.add("row.content.open", &open(ExtentTotals { size: 128, sha256: None, extents: 2 }));
    golden.add("row.content.begun", &open(ExtentTotals { size: 0, sha256: None, extents: 0 }));
    let stored = StoredResultContent {
        version: Version(1),
        content_id: ID,
        servers: vec![ServerId(1), ServerId(4)],
        uncounted: Vec::new(),
        told: Some(StoredContentDetails { size: 1 << 40, sha256: None, content_type: String::new(), attributes: None }),
        extents: Some(300),
    };
    golden.add("row.operation.content.extents", &stored);
    golden.add("row.policy.extents", &Policy { part_min_bytes: 0, ..Policy::default() });
    golden.add(
        "row.usage.uploads",
        &Usage { bytes: 7, files: 1, max_bytes: None, max_files: None, uploads: 300, patch_bytes: 0 },
    );
}

pub(super) fn commands(golden: &mut GoldenRecords) {
    let user = UserId(1);
    let begin = |purpose, length| command::BeginUpload {
        user,
        upload_id: ID,
        content_type: "text/plain".to_owned(),
        length,
        idle_ms: 60_000,
        hash: vec![7; 105],
        purpose,
        attributes: None,
    };
    golden.command("begin_upload.write", begin(UploadPurpose::write(at()), Some(1 << 40)).into());
    golden.command("begin_upload.update", begin(update(), None).into());
    golden.command("begin_upload.restore", begin(restore(), Some(0)).into());
    let receipts = new_content().receipts;
    let extent = |blob, size| NewExtent { blob_id: BlobId(blob), size, sha256: digest(1), receipts: receipts.clone() };
    let add = command::AddExtents {
        user,
        upload_id: ID,
        at: 64 << 20,
        had: 63,
        extents: vec![extent(0xb10b, 64 << 20), extent(0xb10c, 77)],
        hash: vec![7; 105],
        tail: Vec::new(),
        length: None,
    };
    golden.command("add_extents", add.clone().into());
    golden.command("add_extents.tail", command::AddExtents { extents: Vec::new(), tail: vec![8; 63], ..add }.into());
    let finish = command::FinishUpload {
        user,
        upload_id: ID,
        size: 1 << 40,
        sha256: Some(digest(1)),
        losses: 300,
        purpose: None,
        attributes: None,
    };
    golden.command("finish_upload", finish.clone().into());
    let elsewhere = command::FinishUpload { purpose: Some(UploadPurpose::write(at())), ..finish.clone() };
    golden.command("finish_upload.elsewhere", elsewhere.into());
    let parts = command::FinishUpload { sha256: None, purpose: Some(restore()), ..finish };
    golden.command("finish_upload.restore", parts.into());
    golden.command("end_upload", command::EndUpload { user, upload_id: ID }.into());
    golden.command("pin_content", command::PinContent { user, content_id: ID, ttl_ms: 60_000 }.into());
}

pub(super) fn results(golden: &mut GoldenRecords) {
    let outcome = Outcome::Upload { upload_id: ID, offset: 300, expires_at: WallTime(5) };
    golden.result("upload", Ok(outcome));
}

//! Request and response types for data without a usable copy.

use ringmaster_protocol::lost::{
    LossState, LostExtent, LostExtents, LostFile, LostFiles, LostQuery, Readable, ReadableQuery, WriteOff, WrittenOff,
};

use super::{Shapes, text};

pub(super) fn check(shapes: &mut Shapes<'_>) {
    let (state, next_cursor) = (LossState::Damaged, Some(text()));
    shapes.words::<LossState>("LossState");
    let file =
        LostFile { file_id: 2, owner: text(), path: text(), in_trash: true, version: 1, current: true, size: 1, state };
    shapes.answer("LostFile", &file, &file);
    let files = LostFiles { files: vec![file], next_cursor: next_cursor.clone() };
    shapes.answer("LostFiles", &files, &LostFiles { files: Vec::new(), next_cursor: None });
    let extent = LostExtent {
        content_id: text(),
        offset: 0,
        blob_id: text(),
        size: 1,
        sha256: text(),
        content_sha256: Some(text()),
        server_ids: vec![1],
        state,
        needs_write_off: true,
        blocked: Some(text()),
    };
    shapes.answer("LostExtent", &extent, &LostExtent { content_sha256: None, blocked: None, ..extent.clone() });
    shapes.query("/admin/lost/refill", "put", &extent.name());
    shapes.request("WriteOff", &WriteOff { extents: vec![extent.name()] });
    let extents = LostExtents { extents: vec![extent], next_cursor };
    shapes.answer("LostExtents", &extents, &LostExtents { extents: Vec::new(), next_cursor: None });
    shapes.answer("WrittenOff", &WrittenOff { extents: 1 }, &WrittenOff { extents: 0 });
    let readable = Readable { readable: true, all_readable: false };
    shapes.answer("Readable", &readable, &readable);
    shapes.query("/readable", "get", &ReadableQuery { file_id: 2 });
    for path in ["/admin/lost/files", "/admin/lost/extents"] {
        shapes.query(path, "get", &LostQuery { cursor: Some(text()) });
    }
}

//! Request and response types for data without a usable copy.

use ringmaster_protocol::lost::{
    LossState, LostExtentInfo, LostExtentList, LostFileInfo, LostFileList, LostQuery, ReadableQuery, ReadableResponse,
    WriteOffRequest, WriteOffResponse,
};

use super::{SchemaChecker, text};

pub(super) fn check(shapes: &mut SchemaChecker<'_>) {
    let (state, next_cursor) = (LossState::Damaged, Some(text()));
    shapes.variants::<LossState>("LossState");
    let file = LostFileInfo {
        file_id: 2,
        owner: text(),
        path: text(),
        in_trash: true,
        version: 1,
        current: true,
        size: 1,
        state,
    };
    shapes.response("LostFile", &file, &file);
    let files = LostFileList { files: vec![file], next_cursor: next_cursor.clone() };
    shapes.response("LostFiles", &files, &LostFileList { files: Vec::new(), next_cursor: None });
    let extent = LostExtentInfo {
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
    shapes.response("LostExtent", &extent, &LostExtentInfo { content_sha256: None, blocked: None, ..extent.clone() });
    shapes.query("/admin/lost/refill", "put", &extent.name());
    shapes.request("WriteOff", &WriteOffRequest { extents: vec![extent.name()] });
    let extents = LostExtentList { extents: vec![extent], next_cursor };
    shapes.response("LostExtents", &extents, &LostExtentList { extents: Vec::new(), next_cursor: None });
    shapes.response("WrittenOff", &WriteOffResponse { extents: 1 }, &WriteOffResponse { extents: 0 });
    let readable = ReadableResponse { readable: true, all_readable: false };
    shapes.response("Readable", &readable, &readable);
    shapes.query("/readable", "get", &ReadableQuery { file_id: 2 });
    for path in ["/admin/lost/files", "/admin/lost/extents"] {
        shapes.query(path, "get", &LostQuery { cursor: Some(text()) });
    }
}

//! The salvage steps for contents, the reference-counted byte sequences that file versions point to. They remove
//! incomplete contents, count references, and rebuild placements and the file servers' counters.

use std::collections::BTreeMap;

use super::rows::Salvage;
use crate::record::Record;
use crate::rows::{
    Content, ContentLayout, ContentState, DeadContent, EntryKind, Extent, File, FileVersion, GarbageRow, Part, Piece,
    Placement, QueuedRepair, RepairReason, ReplicaTally, Server, ServerState, User,
};
use crate::tables::{self, ExpiryTarget, IdCounter, keys};
use crate::{ContentId, ExtentAt, Fault, ReadStore, ServerId, ServerUuid, Table, Version, rules};

/// How long the record of an erased copy is kept if its expiry is rebuilt: longer than any write can be in flight.
const ERASED_COPY_MS: u64 = 24 * 60 * 60 * 1000;

/// Removes the contents that lack some of their rows, and resets the reference counts of the others to zero.
pub(super) fn remove_incomplete(salvage: &mut Salvage<'_>) -> Result<(), Fault> {
    let keep = |salvage: &mut Salvage<'_>, key: &[u8], value: &[u8]| {
        let (id, mut content) = (keys::read_content(key)?, Content::from_bytes(value)?);
        if content.state == ContentState::Open {
            content.state = ContentState::Dead;
        }
        content.refs = 0;
        tables::put_content(salvage.store, id, &content)?;
        is_complete(salvage.store, id, &content)
    };
    // Removing a content makes the contents that are built from it incomplete, so repeat until a pass removes nothing.
    while salvage.retain(Table::Contents, keep)? > 0 {}
    salvage.retain(Table::Extents, |salvage, key, _| {
        let content = tables::content(salvage.store, keys::read_extent(key, Table::Extents)?.content_id)?;
        Ok(content.is_some_and(|content| matches!(content.layout, ContentLayout::Many(_))))
    })?;
    Ok(())
}

fn is_complete(store: &dyn ReadStore, id: ContentId, content: &Content) -> Result<bool, Fault> {
    let rows = match &content.layout {
        ContentLayout::One(_) => return Ok(true),
        ContentLayout::Slices(node) => return rules::is_valid_node(store, node),
        _ if content.is_dead() => return Ok(true),
        ContentLayout::Many(totals) => totals.extents,
        ContentLayout::Pieces(pieces) => pieces.pieces,
    };
    let mut offset = 0;
    for _ in 0..rows {
        let key = keys::extent(ExtentAt { content_id: id, offset });
        let size = match tables::read::<Piece>(store, Table::Pieces, &key)? {
            Some(piece) => live(store, piece.content_id)?.map(|part| part.size()),
            None => tables::read::<Extent>(store, Table::Extents, &key)?.map(|extent| extent.size),
        };
        let Some(size) = size else { return Ok(false) };
        offset += size;
    }
    Ok(offset == content.size())
}

fn live(store: &dyn ReadStore, id: ContentId) -> Result<Option<Content>, Fault> {
    Ok(tables::content(store, id)?.filter(|content| content.state == ContentState::Sealed))
}

/// Adds `change` to a content's reference count, if the content is sealed and `fits` accepts it. Returns whether it
/// did.
pub(super) fn count_reference(
    salvage: &mut Salvage<'_>,
    (id, change): (ContentId, i64),
    fits: impl FnOnce(&Content) -> bool,
) -> Result<bool, Fault> {
    let Some(mut content) = live(salvage.store, id)?.filter(fits) else { return Ok(false) };
    content.refs = content.refs.saturating_add_signed(change);
    tables::put_content(salvage.store, id, &content).map(|()| true)
}

fn count_slices(salvage: &mut Salvage<'_>, content: &Content, change: i64) -> Result<(), Fault> {
    let ContentLayout::Slices(node) = &content.layout else { return Ok(()) };
    node.slices.iter().try_for_each(|slice| count_reference(salvage, (slice.content_id, change), |_| true).map(drop))
}

/// Counts the references between contents, and makes a file in `lost+found` of each live one that still has none.
pub(super) fn name_or_remove(salvage: &mut Salvage<'_>) -> Result<(), Fault> {
    for table in [Table::Pieces, Table::Parts] {
        salvage.retain(table, |salvage, key, value| {
            let (multipart, part) = match table {
                Table::Pieces => (keys::read_extent(key, table)?.content_id, Piece::from_bytes(value)?.content_id),
                _ => (keys::read_part(key)?.0, Part::from_bytes(value)?.content_id),
            };
            let is_used =
                tables::content(salvage.store, multipart)?.is_some_and(|it| table == Table::Pieces || it.is_dead());
            Ok(is_used && count_reference(salvage, (part, 1), |part| part.refs == 0)?)
        })?;
    }
    salvage.each(Table::Contents, |salvage, _, value| count_slices(salvage, &Content::from_bytes(value)?, 1))?;
    // Data whose owner is unknown goes to the first admin, or else to the first user.
    let mut fallback_owner: Option<User> = None;
    salvage.each(Table::Users, |_, _, value| {
        let user = User::from_bytes(value)?;
        if fallback_owner.as_ref().is_none_or(|fallback_owner| user.admin && !fallback_owner.admin) {
            fallback_owner = Some(user);
        }
        Ok(())
    })?;
    let keep = |salvage: &mut Salvage<'_>, key: &[u8], value: &[u8]| {
        let (content_id, content) = (keys::read_content(key)?, Content::from_bytes(value)?);
        if content.refs > 0 || content.is_dead() {
            return Ok(true);
        }
        let (owner, path) = salvage.locate(content.made_for)?;
        let is_inner_node = content.is_patched() && content.size() == 0;
        let Some(owner) = owner.or(fallback_owner.as_ref().map(|user| user.user_id)).filter(|_| !is_inner_node) else {
            return count_slices(salvage, &content, -1).map(|()| false);
        };
        let version = FileVersion {
            content_id,
            size: content.size(),
            sha256: content.sha256(),
            content_type: "application/octet-stream".to_owned(),
            marker: false,
            ..FileVersion::delete_marker(Version(1), owner)
        };
        let (id, name) = (salvage.new_id()?, path.rsplit('/').next().unwrap_or_default().to_owned());
        let mut entry = salvage.directory(id, (id, name), owner);
        entry.kind = EntryKind::File(Box::new(File::new(version)));
        salvage.move_to_lost_and_found(&mut entry)?;
        salvage.report_at(id, &format!("holds {} bytes that were written to {path}", content.size()))?;
        tables::put_content(salvage.store, content_id, &Content { refs: 1, part_of: None, ..content }).map(|()| true)
    };
    while salvage.retain(Table::Contents, keep)? > 0 {}
    Ok(())
}

/// Rebuilds the rows that are derived from contents and extents.
pub(super) fn index(salvage: &mut Salvage<'_>) -> Result<(), Fault> {
    let (now, mut servers) = (salvage.now, BTreeMap::new());
    for mut server in tables::servers(salvage.store)?.into_iter().rev() {
        // The outdated row of a server that was removed and has joined again.
        if servers.values().any(|newer: &Server| newer.uuid == server.uuid) {
            tables::delete_server(salvage.store, server.server_id)?;
            continue;
        }
        server.set_tally(ReplicaTally::default());
        server.recount = None;
        server.doubt.iter_mut().for_each(|unconfirmed| unconfirmed.tally = None);
        servers.insert(server.server_id, server);
    }
    salvage.each(Table::Contents, |salvage, key, value| {
        let (id, content) = (keys::read_content(key)?, Content::from_bytes(value)?);
        match &content.layout {
            ContentLayout::One(extent) => index_extent(salvage, &mut servers, id.start(), extent),
            _ if content.is_dead() => tables::put_dead(salvage.store, now, id, &DeadContent { since: now, from: 0 }),
            _ => Ok(()),
        }
    })?;
    salvage.each(Table::Extents, |salvage, key, value| {
        index_extent(salvage, &mut servers, keys::read_extent(key, Table::Extents)?, &Extent::from_bytes(value)?)
    })?;
    servers.values().try_for_each(|server| tables::put_server(salvage.store, server))?;
    let up = servers.values().filter(|server| server.state == ServerState::Up);
    tables::put_ring(salvage.store, up.map(|server| server.server_id).collect())?;
    tables::put_eligible(salvage.store, servers.values().filter(|server| server.is_eligible()).count() as u64)?;
    let next = IdCounter::Server.peek(salvage.store)?.max(servers.keys().next_back().map_or(0, |id| id.0 + 1));
    IdCounter::Server.set(salvage.store, next)?;
    salvage.each(Table::Garbage, |salvage, key, value| {
        let ((server, blob, copy), mut row) = (keys::read_garbage(key)?, GarbageRow::from_bytes(value)?);
        (row.since, row.deleted_at) = (row.since.min(now), row.deleted_at.map(|at| at.min(now)));
        if row.deleted_at.is_some() {
            tables::put_expiry(salvage.store, now.plus_ms(ERASED_COPY_MS), &ExpiryTarget::Garbage(server, blob, copy))?;
        }
        tables::put_garbage(salvage.store, server, blob, copy, &row)
    })
}

fn index_extent(
    salvage: &mut Salvage<'_>,
    servers: &mut BTreeMap<ServerId, Server>,
    at: ExtentAt,
    extent: &Extent,
) -> Result<(), Fault> {
    if extent.lost {
        tables::put_lost_blob(salvage.store, extent.blob_id, at)?;
    }
    if let Some(copies) = extent.owed {
        tables::put_repair(
            salvage.store,
            copies,
            at,
            &QueuedRepair { reason: RepairReason::ShortWrite, since: salvage.now },
        )?;
    }
    for (position, replica) in extent.replicas.iter().enumerate() {
        let id = replica.server_id;
        let server = servers.entry(id).or_insert_with(|| {
            salvage.report(format!(
                "file server {id}: its record is lost, so it rejoins under a new id and its copies are adopted"
            ));
            let unknown = Server::new(id, ServerUuid(u128::from(id.0) << 64), salvage.now);
            Server { state: ServerState::Down, down_since: Some(salvage.wall), ..unknown }
        });
        if replica.epoch > server.epoch {
            server.counted_from.get_or_insert(server.epoch);
            server.epoch = replica.epoch;
        }
        let mut tally = server.tally();
        tally.step(server.is_stale(replica.epoch), position, extent.size, true);
        server.set_tally(tally);
        tables::put_placement(salvage.store, id, extent.blob_id, &Placement { at, copy_id: replica.copy_id })?;
        tables::delete_garbage(salvage.store, id, extent.blob_id, replica.copy_id)?;
    }
    Ok(())
}

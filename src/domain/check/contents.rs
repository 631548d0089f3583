//! Checks contents, their extents, and the copies that extents reference.

use std::collections::{BTreeMap, BTreeSet};

use super::refs::RefCountDigest;
use super::{InvariantReport, parts};
use crate::record::Record;
use crate::rows::{Content, ContentLayout, ContentState, Extent, Placement, ReplicaTally};
use crate::tables::{self, MAX_COPIES, keys};
use crate::{ExtentAt, Fault, ReadStore, ServerId, Table, rules};

/// Totals of the copies that extents reference on one server.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct CopyTallies {
    pub(super) all: ReplicaTally,
    /// The copies that a running recount has already covered.
    pub(super) recounted: ReplicaTally,
    /// The totals that will apply once the server has verified its copies after an unclean shutdown.
    pub(super) confirmed: ReplicaTally,
}

type TalliesByServer = BTreeMap<ServerId, CopyTallies>;

/// Checks all contents, and returns the totals of the copies on each server. `references` holds all references to
/// contents except those from patched contents, which are added here.
pub(super) fn check(
    report: &mut InvariantReport<'_>,
    mut references: RefCountDigest,
) -> Result<TalliesByServer, Fault> {
    let (mut tallies, mut refs) = (TalliesByServer::new(), RefCountDigest::default());
    let (mut dead_contents, mut listed) = (RefCountDigest::default(), RefCountDigest::default());
    let mut patch_bytes = BTreeMap::new();
    let restoring = tables::restore(report.store)?.is_some_and(|restore| !restore.done);
    report.each(Table::Contents, |report, store, key, value| {
        let id = keys::read_content(key)?;
        let content = Content::from_bytes(value)?;
        refs.add(id, content.refs);
        dead_contents.add(id, u64::from(content.is_dead()));
        if let Some(counted) = content.counted {
            *patch_bytes.entry(counted.user).or_default() += i128::from(content.size());
        }
        let dead = content.refs == 0;
        let open = content.state == ContentState::Open;
        let well_formed = !open || (content.refs == 1 && !matches!(content.layout, ContentLayout::One(_)));
        report.expect("open_contents_have_one_upload", well_formed, || format!("content {id}: {content:?}"));
        report.expect("what_nothing_names_is_dead", content.is_dead() == dead || restoring, || {
            format!("content {id} has {} references and is {:?}", content.refs, content.state)
        });
        parts::check_part_of(report, store, id, &content)?;
        match &content.layout {
            ContentLayout::One(extent) => {
                let alive = !content.is_dead();
                report.expect("small_contents_die_at_once", alive, || format!("content {id} is marked as deleted"));
                copies(report, store, id.start(), extent, &mut tallies)
            }
            ContentLayout::Many(run) => {
                let (mut extents, mut size, mut from) = (0, 0, 0);
                loop {
                    let page = tables::extents_of(store, id, from, 64)?;
                    for (at, extent) in &page {
                        let follows = at.offset == size && (extent.size > 0 || (open && size == 0));
                        let holds = follows || content.is_dead();
                        report.expect("offsets_are_without_gaps", holds, || format!("{at} follows byte {size}"));
                        copies(report, store, *at, extent, &mut tallies)?;
                        extents += 1;
                        size = at.offset.saturating_add(extent.size);
                        from = at.offset.saturating_add(extent.size.max(1));
                    }
                    if page.is_empty() {
                        break;
                    }
                }
                let complete = (run.extents, run.size) == (extents, size) || content.is_dead();
                report.expect("contents_have_their_extents", complete, || format!("content {id}: {run:?}, {extents}"));
                Ok(())
            }
            ContentLayout::Slices(node) => {
                node.slices.iter().for_each(|slice| references.add(slice.content_id, 1));
                report.expect("slices_fit_their_sources", rules::is_valid_node(store, node)?, || {
                    format!("content {id}: {node:?}")
                });
                Ok(())
            }
            ContentLayout::Pieces(pieces) => parts::check_pieces(report, store, id, (&content, pieces)),
        }
    })?;
    super::mounts::patch_bytes(report, patch_bytes)?;
    report.expect("refs_add_up", refs == references, || {
        "the reference counts of contents are wrong: restore from a backup, or report a bug".to_owned()
    });
    report.each(Table::Extents, |report, store, key, _| {
        let at = keys::read_extent(key, Table::Extents)?;
        let content = tables::content(store, at.content_id)?;
        let holds = content.is_some_and(|content| matches!(content.layout, ContentLayout::Many(_)));
        report.expect("extents_are_of_contents", holds, || format!("{at}"));
        Ok(())
    })?;
    let dead_from = tables::dead_from(report.store)?;
    report.each(Table::Dead, |report, store, key, _| {
        let behind = key >= &dead_from[..];
        report.expect("no_dead_content_is_before_the_mark", behind, || format!("{key:?} before {dead_from:?}"));
        let id = keys::read_dead(key)?.1;
        let dead = tables::content(store, id)?.is_some_and(|content| content.is_dead());
        report.expect("dead_contents_are_listed", dead, || format!("content {id} is listed as deleted"));
        listed.add(id, 1);
        Ok(())
    })?;
    report.expect("dead_contents_are_listed", dead_contents == listed, || {
        "a deleted content is not listed exactly once: its space would never be reclaimed".to_owned()
    });
    report.each(Table::Placements, |report, store, key, value| {
        let (server, blob) = keys::read_placement(key)?;
        let placement = Placement::from_bytes(value)?;
        let extent = tables::extent(store, placement.at)?;
        let holds = extent.is_some_and(|extent| {
            let ours = |(at, copy)| at == server && copy == placement.copy_id;
            extent.blob_id == blob && extent.replicas.iter().any(|replica| ours((replica.server_id, replica.copy_id)))
        });
        report.expect("placements_have_replicas", holds, || format!("{blob} on {server} for {placement:?}"));
        Ok(())
    })?;
    report.each(Table::LostBlobs, |report, store, key, value| {
        let at = ExtentAt::from_bytes(value)?;
        let holds = tables::extent(store, at)?.is_some_and(|it| it.lost && key == it.blob_id.0.to_be_bytes());
        report.expect("written_off_extents_are_listed", holds, || format!("{at} is listed as written off"));
        Ok(())
    })?;
    Ok(tallies)
}

/// Checks an extent's copies and adds them to `tallies`.
fn copies(
    report: &mut InvariantReport<'_>,
    store: &dyn ReadStore,
    at: ExtentAt,
    extent: &Extent,
    tallies: &mut TalliesByServer,
) -> Result<(), Fault> {
    let servers: BTreeSet<_> = extent.replicas.iter().map(|replica| replica.server_id).collect();
    let count_is_valid = (usize::from(!extent.lost)..=usize::from(MAX_COPIES)).contains(&extent.replicas.len());
    report.expect("extents_name_one_to_five_copies", count_is_valid, || format!("{at}: {}", extent.replicas.len()));
    report.expect("copies_are_on_distinct_servers", servers.len() == extent.replicas.len(), || {
        format!("{at}: {:?}", extent.replicas)
    });
    if extent.lost {
        let indexed = tables::lost_blob(store, extent.blob_id)? == Some(at);
        report.expect("written_off_extents_are_listed", indexed, || format!("{at}"));
    }
    let listed = extent.owed.map(|copies| tables::repair(store, copies, at)).transpose()?;
    report.expect("owed_extents_are_listed", listed != Some(None), || {
        format!("{at} has the pending repair {:?}", extent.owed)
    });
    for (position, replica) in extent.replicas.iter().enumerate() {
        let server = replica.server_id;
        let placement = tables::placement(store, server, extent.blob_id)?;
        let placed = placement == Some(Placement { at, copy_id: replica.copy_id });
        report.expect("replicas_have_placements", placed, || format!("{at} on {server}: {placement:?}"));
        let garbage = tables::garbage(store, server, extent.blob_id, replica.copy_id)?;
        report.expect("no_copy_is_both_named_and_garbage", garbage.is_none(), || format!("{at} on {server}"));
        let server_row = tables::server(store, server)?;
        let epoch = server_row.as_ref().map(|at| at.epoch);
        let known = epoch.is_some_and(|epoch| (1..=epoch.0).contains(&replica.epoch.0));
        report.expect("replicas_are_on_known_servers", known, || format!("{at}: {replica:?}, epoch {epoch:?}"));
        let tally = tallies.entry(server).or_default();
        let stale = server_row.as_ref().is_none_or(|at| at.is_stale(replica.epoch));
        tally.all.step(stale, position, extent.size, true);
        if let Some(doubt) = server_row.as_ref().and_then(|at| at.doubt) {
            tally.confirmed.step(replica.epoch < doubt.from, position, extent.size, true);
        }
        let through = server_row.and_then(|at| at.recount?.through);
        if through.is_some_and(|through| extent.blob_id <= through) {
            tally.recounted.step(stale, position, extent.size, true);
        }
    }
    Ok(())
}

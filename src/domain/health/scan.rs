//! Measures redundancy by scanning all extents. Each page of the scan may read a different snapshot of the index.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use super::conditions::MeasurementConditions;
use super::summary::{DataAmount, RedundancyReport};
use crate::record::Record;
use crate::redundancy::{Margin, RedundancyModel};
use crate::rows::{Content, ContentLayout, Extent, ReplicaTally, Server};
use crate::simulation::HealthBug;
use crate::tables::{self, MAX_COPIES, keys};
use crate::{ContentId, ExtentAt, Fault, FileId, ReadStore, Table, query};

/// The extents that are kept as examples of each kind of shortage.
const MAX_EXAMPLES: usize = 20;
/// Maximum files that a scan tracks, in about 10 MB. Beyond that, a file of several contents may count more than once.
const MAX_TRACKED_FILES: usize = 100_000;
/// The minimum margin with which a write is committed.
const ONE_COPY: Margin = Margin { disks: 1, machines: 1, zones: 1 };

/// How an extent falls short of the target, the worst first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum CopyShortage {
    /// The extent has this number of valid copies.
    Copies(usize),
    WrittenOff,
}

impl CopyShortage {
    fn of(model: &RedundancyModel, extent: &Extent) -> Option<Self> {
        let margin = model.margin(extent);
        if margin.covers(model.target()) {
            None
        } else if extent.lost && !margin.is_readable() {
            Some(Self::WrittenOff)
        } else {
            Some(Self::Copies(margin.disks.min(MAX_COPIES.into())))
        }
    }

    const fn amount(self, report: &mut RedundancyReport) -> &mut DataAmount {
        match self {
            Self::Copies(copies) => &mut report.by_copies[copies],
            Self::WrittenOff => &mut report.written_off,
        }
    }
}

/// The file or upload for which an extent was stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum ExtentOwner {
    File(FileId),
    Upload(ContentId),
}

#[derive(Debug)]
struct ShortExtent {
    at: ExtentAt,
    owner: ExtentOwner,
    shortage: CopyShortage,
    size: u64,
    margin: Margin,
    missing_copies: u64,
}

/// The under-replicated extents among consecutive rows of one snapshot.
#[derive(Debug)]
pub struct RedundancyScanPage {
    conditions: MeasurementConditions,
    tallies: Vec<ReplicaTally>,
    short: Vec<ShortExtent>,
    has_unqueued: bool,
    /// Where the next page begins.
    next: Option<ExtentAt>,
}

impl RedundancyScanPage {
    /// Reads at most `limit` contents and `limit` rows of extents, starting at [`RedundancyScan::position`].
    ///
    /// # Errors
    /// When the storage fails.
    pub fn read(store: &dyn ReadStore, from: Option<ExtentAt>, limit: usize) -> Result<Self, Fault> {
        let model = RedundancyModel::read(store)?;
        let (conditions, tallies) = (MeasurementConditions::read(store, &model)?, tallies(store)?);
        let mut page = Self { conditions, tallies, short: Vec::new(), has_unqueued: false, next: None };
        let from = from.unwrap_or(ContentId(0).start());
        let (mut rows_left, mut deleted) = (limit, None);
        for (key, value) in store.scan(Table::Contents, &keys::content(from.content_id), None, limit + 1)? {
            let start = keys::read_content(&key)?.start().max(from);
            if rows_left == 0 {
                page.next = Some(start);
                break;
            }
            let content = Content::from_bytes(&value)?;
            let mut extents = match &content.layout {
                _ if content.is_dead() => Vec::new(),
                ContentLayout::One(extent) => vec![(start, extent.clone())],
                ContentLayout::Many(_) => tables::extents_of(store, start.content_id, start.offset, rows_left + 1)?,
                // Multipart and patched contents have no extents of their own. They refer to other contents, which the
                // scan visits separately.
                ContentLayout::Pieces(_) | ContentLayout::Slices(_) => Vec::new(),
            };
            if extents.len() > rows_left {
                page.next = extents.pop().map(|(at, _)| at);
            }
            rows_left -= extents.len().max(1);
            for (at, extent) in extents {
                let Some(shortage) = CopyShortage::of(&model, &extent) else { continue };
                let Some(owner) = owner(store, at.content_id, &content, &mut deleted)? else { continue };
                page.has_unqueued = page.has_unqueued || is_unqueued(store, &model, &page.conditions, at, &extent)?;
                if extent.owed.is_none() && HealthBug::HealthFromRepairQueue.is_injected() {
                    continue;
                }
                let margin = model.margin(&extent);
                let missing_copies = if margin.is_readable() { model.missing(margin) as u64 } else { 0 };
                page.short.push(ShortExtent { at, owner, shortage, size: extent.size, margin, missing_copies });
            }
            if page.next.is_some() {
                break;
            }
        }
        Ok(page)
    }
}

fn tallies(store: &dyn ReadStore) -> Result<Vec<ReplicaTally>, Fault> {
    Ok(tables::servers(store)?.iter().map(Server::tally).collect())
}

/// The file or upload that a content belongs to. Returns `None` for a part of a deleted multipart file, because such a
/// part looks live until the file is removed in the background. `deleted` caches these parts.
fn owner(
    store: &dyn ReadStore,
    id: ContentId,
    content: &Content,
    deleted: &mut Option<BTreeSet<ContentId>>,
) -> Result<Option<ExtentOwner>, Fault> {
    let multipart = content.part_of.map(|id| tables::content(store, id)).transpose()?.flatten();
    if multipart.as_ref().is_some_and(Content::is_dead) {
        let deleted = match deleted {
            Some(deleted) => deleted,
            None => deleted.insert(query::deleted_contents(store)?),
        };
        if deleted.contains(&id) {
            return Ok(None);
        }
    }
    Ok(Some(match multipart.as_ref().unwrap_or(content).made_for {
        FileId(0) => ExtentOwner::Upload(content.part_of.unwrap_or(id)),
        file => ExtentOwner::File(file),
    }))
}

/// Whether the repair job could improve an under-replicated extent but would not find it: the extent is not in the
/// repair queue, and has no copy that is stale or on a server that is down.
fn is_unqueued(
    store: &dyn ReadStore,
    model: &RedundancyModel,
    conditions: &MeasurementConditions,
    at: ExtentAt,
    extent: &Extent,
) -> Result<bool, Fault> {
    let holders: Vec<&Server> = model.holders(&extent.replicas).collect();
    // The repair job scans the copies of servers that are down or have stale copies, so it finds those extents without
    // the queue.
    if holders.is_empty() || holders.len() < extent.replicas.iter().filter(|replica| !replica.damaged).count() {
        return Ok(false);
    }
    let margin = model.margin(extent);
    let helps = |server: &Server| {
        holders.iter().all(|holder| holder.server_id != server.server_id)
            && !margin.covers(Margin::of_copies(holders.iter().copied().chain([server])).weakest(model.target()))
    };
    if !conditions.accepting().any(helps) {
        return Ok(false);
    }
    Ok(extent.owed.map(|copies| tables::repair(store, copies, at)).transpose()?.flatten().is_none())
}

/// A scan in progress.
#[derive(Debug, Default)]
pub struct RedundancyScan {
    position: Option<ExtentAt>,
    partial: Option<RedundancyMeasurement>,
    /// The shortage under which each file is counted.
    files: BTreeMap<ExtentOwner, CopyShortage>,
}

impl RedundancyScan {
    /// Where the next page begins.
    pub const fn position(&self) -> Option<ExtentAt> {
        self.position
    }

    /// Adds the next page, and returns the result after the last one. A change of the conditions does not restart the
    /// scan, which would then never end while a disk keeps failing. It makes the result outdated instead.
    pub fn add(&mut self, page: RedundancyScanPage) -> Option<RedundancyMeasurement> {
        let measurement = self.partial.get_or_insert_with(|| RedundancyMeasurement {
            report: RedundancyReport { is_current: true, weakest: page.conditions.best_margin(), ..Default::default() },
            conditions: page.conditions.clone(),
            tallies: page.tallies,
            examples: BTreeMap::new(),
            has_unqueued: false,
        });
        measurement.report.is_current &= measurement.conditions == page.conditions;
        measurement.has_unqueued |= page.has_unqueued;
        for extent in &page.short {
            measurement.add(extent);
            if self.files.get(&extent.owner).is_none_or(|counted| extent.shortage < *counted) {
                if self.files.len() == MAX_TRACKED_FILES {
                    self.files.pop_first();
                }
                extent.shortage.amount(&mut measurement.report).files += 1;
                if let Some(counted) = self.files.insert(extent.owner, extent.shortage) {
                    counted.amount(&mut measurement.report).files -= 1;
                }
            }
        }
        self.position = page.next;
        if page.next.is_some() { None } else { std::mem::take(self).partial }
    }
}

/// The result of a complete scan, with the evidence that shows whether it still holds.
#[derive(Debug)]
pub struct RedundancyMeasurement {
    report: RedundancyReport,
    conditions: MeasurementConditions,
    /// The servers' counters when the scan began.
    tallies: Vec<ReplicaTally>,
    /// The last extents found of each shortage. Repair works in about the same order, so it reaches these last.
    examples: BTreeMap<CopyShortage, VecDeque<ExtentAt>>,
    has_unqueued: bool,
}

impl RedundancyMeasurement {
    fn add(&mut self, extent: &ShortExtent) {
        let report = &mut self.report;
        let amount = extent.shortage.amount(report);
        amount.bytes = amount.bytes.saturating_add(extent.size);
        report.bytes_to_copy = report.bytes_to_copy.saturating_add(extent.size.saturating_mul(extent.missing_copies));
        if extent.shortage != CopyShortage::WrittenOff {
            report.weakest = report.weakest.weakest(extent.margin);
        }
        let examples = self.examples.entry(extent.shortage).or_default();
        examples.truncate(MAX_EXAMPLES - 1);
        examples.push_front(extent.at);
    }

    /// Whether the scan found an extent that repair could improve, and that only a sweep will find.
    pub const fn has_unqueued(&self) -> bool {
        self.has_unqueued
    }

    /// Whether repairs, refills and deletions can change the figures, so that the scan should be repeated soon.
    ///
    /// # Errors
    /// When the storage fails.
    pub fn is_volatile(&self, store: &dyn ReadStore) -> Result<bool, Fault> {
        Ok(!self.examples.is_empty() || has_queued_repairs(store)?)
    }

    /// Converts the measurement into a report without rechecking it. This is valid only if the whole scan has read a
    /// single snapshot.
    pub(super) fn into_report(self) -> RedundancyReport {
        RedundancyReport { examples: self.examples.into_values().flatten().collect(), ..self.report }
    }

    /// The part of the measurement that still holds in a later state. A healthy result holds while the conditions are
    /// unchanged. Each kind of shortage is reported while one of its examples still has it, so that unrelated events do
    /// not interrupt an alert.
    ///
    /// # Errors
    /// When the storage fails.
    pub fn report_at(&self, store: &dyn ReadStore) -> Result<RedundancyReport, Fault> {
        let model = RedundancyModel::read(store)?;
        let mut report = self.report.clone();
        report.is_current &= MeasurementConditions::read(store, &model)? == self.conditions;
        for (shortage, examples) in &self.examples {
            let before = report.examples.len();
            for at in examples {
                if tables::live_extent(store, *at)?.and_then(|extent| CopyShortage::of(&model, &extent))
                    == Some(*shortage)
                {
                    report.examples.push(*at);
                }
            }
            if report.examples.len() == before {
                *shortage.amount(&mut report) = DataAmount::default();
                report.is_current = false;
            }
        }
        if report.endangered().bytes == 0 {
            report.bytes_to_copy = 0;
        }
        // An extent that was written after the scan may be under-replicated. It is then either queued for repair, or
        // has as much redundancy as the servers that accept files can provide. Lower the bound for both cases.
        if has_queued_repairs(store)? {
            report.weakest = report.weakest.weakest(ONE_COPY);
        }
        let writable = Margin::of_copies(self.conditions.accepting());
        if !writable.covers(model.target()) && tallies(store)? != self.tallies {
            report.weakest = report.weakest.weakest(writable);
            report.is_current &= report.short_files() > 0;
        }
        if !report.is_current {
            report.weakest = Margin::default();
        }
        Ok(report)
    }
}

fn has_queued_repairs(store: &dyn ReadStore) -> Result<bool, Fault> {
    Ok(!store.scan(Table::Repairs, &[], None, 1)?.is_empty())
}

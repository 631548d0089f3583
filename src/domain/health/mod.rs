//! Measures the redundancy of all stored data, by evaluating every extent's record with the [`RedundancyModel`].
//!
//! It only reads, and uses no clock. A small index is measured for each request. A large one is scanned page by page in
//! the background, and the resulting [`RedundancyMeasurement`] is checked against the state whenever it is used. Start
//! with [`report`].

mod conditions;
mod scan;
mod space;
mod summary;

pub use scan::{RedundancyMeasurement, RedundancyScan, RedundancyScanPage};
pub use space::usable_free_bytes;
pub use summary::{DataAmount, RedundancyReport};

use crate::redundancy::RedundancyModel;
use crate::rows::Server;
use crate::simulation::tuned_count;
use crate::{Fault, ReadStore, tables};

/// The rows of one page of a scan, which take a few milliseconds.
pub fn page_rows() -> usize {
    tuned_count("audit page", 2_000, 2..=48)
}

/// The redundancy of the data in `store`. `last` is the latest complete scan, which is used if the index exceeds one
/// page.
///
/// # Errors
/// When the storage fails.
pub fn report(store: &dyn ReadStore, last: Option<&RedundancyMeasurement>) -> Result<RedundancyReport, Fault> {
    let copies = tables::servers(store)?.iter().map(Server::named).fold(0, u64::saturating_add);
    // Measure now if the servers' counters suggest that all extents fit into one page. The counters only avoid a futile
    // attempt, and are not used as a result.
    if copies <= (page_rows() * RedundancyModel::read(store)?.target().disks) as u64
        && let Some(measurement) = RedundancyScan::default().add(RedundancyScanPage::read(store, None, page_rows())?)
    {
        return Ok(measurement.into_report());
    }
    last.map_or_else(|| Ok(RedundancyReport::default()), |measurement| measurement.report_at(store))
}

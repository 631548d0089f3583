//! Checks the user-defined properties of entries against the totals that the entries store.

use super::InvariantReport;
use crate::record::Record;
use crate::rows::{Entry, PropertyTotals};
use crate::rule_error::split_rejection;
use crate::tables::{self, keys};
use crate::{Fault, Table, rules};

pub(super) fn check(report: &mut InvariantReport<'_>) -> Result<(), Fault> {
    report.each(Table::Properties, |report, store, key, _| {
        let (id, name) = keys::read_property(key)?;
        // The pass over entries below skips those without property totals, and would miss these rows.
        let counted = tables::entry(store, id)?.is_some_and(|entry| entry.properties.is_some());
        report.expect("properties_are_of_entries", counted, || format!("entry {id}: property {name:?}"));
        let valid = split_rejection(rules::check_property_name(&name))?.is_ok();
        report.expect("properties_have_names", valid, || format!("entry {id}: property {name:?}"));
        Ok(())
    })?;
    report.each(Table::Entries, |report, store, _, value| {
        let entry = Entry::from_bytes(value)?;
        let Some(recorded) = entry.properties else { return Ok(()) };
        let mut sum = PropertyTotals::default();
        for property in tables::properties(store, entry.file_id)? {
            sum.add(&property.name, &property.value);
        }
        report.expect("properties_are_counted", sum.stored() == Some(recorded), || {
            format!("entry {}: {recorded:?}, and there are {sum:?}", entry.file_id)
        });
        let bounded = split_rejection(rules::check_property_sum(&sum))?.is_ok();
        report.expect("properties_are_bounded", bounded, || format!("entry {}: {sum:?}", entry.file_id));
        Ok(())
    })
}

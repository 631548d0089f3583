//! Properties of entries. They are keyed by the entry's id, so they follow it through moves.

use super::StateChange;
use crate::rows::{Entry, Property, PropertyTotals};
use crate::rule_error::RuleError;
use crate::{Fault, FileId, rules, tables};

impl StateChange<'_> {
    /// Sets and removes properties of an entry, and writes its row if the property totals change.
    pub(crate) fn set_properties(
        &mut self,
        entry: &mut Entry,
        set: &[Property],
        remove: &[String],
    ) -> Result<(), RuleError> {
        let (id, mut sum) = (entry.file_id, entry.properties.unwrap_or_default());
        for name in remove {
            if self.subtract_property(id, name, &mut sum)? {
                tables::delete_property(self.store, id, name)?;
            }
        }
        for Property { name, value } in set {
            self.subtract_property(id, name, &mut sum)?;
            sum.add(name, value);
            tables::put_property(self.store, id, name, value)?;
        }
        rules::check_property_sum(&sum)?;
        if entry.properties != sum.stored() {
            entry.properties = sum.stored();
            tables::put_entry(self.store, entry)?;
        }
        Ok(())
    }

    /// Subtracts a property from the totals. Returns whether the property exists.
    fn subtract_property(&self, id: FileId, name: &str, sum: &mut PropertyTotals) -> Result<bool, Fault> {
        // Most entries have no properties.
        let existing = if sum.names > 0 { tables::property(self.store, id, name)? } else { None };
        if let Some(value) = &existing {
            sum.remove(name, value);
        }
        Ok(existing.is_some())
    }

    /// Replaces the properties of `to` with those of `from`.
    pub(crate) fn copy_properties(&mut self, from: &Entry, to: &mut Entry) -> Result<(), Fault> {
        if from.file_id == to.file_id || (from.properties.is_none() && to.properties.is_none()) {
            return Ok(());
        }
        self.drop_properties(to)?;
        let mut sum = PropertyTotals::default();
        for Property { name, value } in tables::properties(self.store, from.file_id)? {
            sum.add(&name, &value);
            tables::put_property(self.store, to.file_id, &name, &value)?;
        }
        to.properties = sum.stored();
        tables::put_entry(self.store, to)
    }

    /// Removes all properties of an entry. Returns the number of rows deleted.
    pub(crate) fn drop_properties(&mut self, entry: &Entry) -> Result<usize, Fault> {
        if entry.properties.is_none() {
            return Ok(0);
        }
        let properties = tables::properties(self.store, entry.file_id)?;
        for property in &properties {
            tables::delete_property(self.store, entry.file_id, &property.name)?;
        }
        Ok(properties.len())
    }
}

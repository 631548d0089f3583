//! The user-defined properties of entries.

use crate::record::declare::{record, single};

record! {
    /// A property with its name.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct Property as "named property" {
        pub name: String = 1,
        pub value: String = 2,
    }
}

single! {
    /// The row of a property: entry and name are its key.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct PropertyRow(pub String) as "property"
}

record! {
    /// The number and size of an entry's properties. An entry without properties has no totals, which saves a scan.
    #[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
    pub struct PropertyTotals as "sum of properties" {
        pub names: u32 = 1,
        /// The total size of the names and values.
        pub bytes: u32 = 2,
    }
}

impl PropertyTotals {
    pub(crate) fn add(&mut self, name: &str, value: &str) {
        self.names = self.names.saturating_add(1);
        self.bytes = self.bytes.saturating_add(size(name, value));
    }

    pub(crate) fn remove(&mut self, name: &str, value: &str) {
        self.names = self.names.saturating_sub(1);
        self.bytes = self.bytes.saturating_sub(size(name, value));
    }

    /// The form that an entry stores: `None` if there are no properties.
    pub(crate) fn stored(self) -> Option<Self> {
        (self != Self::default()).then_some(self)
    }
}

fn size(name: &str, value: &str) -> u32 {
    u32::try_from(name.len() + value.len()).unwrap_or(u32::MAX)
}

//! The lists of tables that the compiler cannot check for completeness.

use ringmaster_domain::restored::{BackupRow, TABLES, decode_row};
use ringmaster_domain::{Schema, Table};

#[test]
fn a_restore_sends_every_table_that_it_accepts() {
    // Contents are sent with their bytes, and `Meta` is judged by key.
    for &table in Table::all().iter().filter(|table| ![Table::Contents, Table::Meta].contains(table)) {
        assert_eq!(decode_row(table, &[], &[]) != Ok(BackupRow::Left), TABLES.contains(&table), "{table:?}");
    }
}

#[test]
fn every_later_table_names_its_schema() {
    for table in Table::all() {
        assert_eq!(table.since() == Schema::FIRST, Table::ALL.contains(table), "{table:?}");
    }
}

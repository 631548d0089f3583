//! Converts an index of release 279eb89 when it is opened. The backup folder is not changed.

use std::fs::File;
use std::io::{BufWriter, Seek as _, Write as _};

use ringmaster_domain::{Fault, MemoryStore, ReadStore};

use super::format::{BackupIndexHeader, write_index};

/// Writes the converted index to an unnamed temporary file. All rows are in memory until this returns, about 2 KiB per
/// file.
pub(super) fn convert(old: &dyn ReadStore, head: &BackupIndexHeader) -> anyhow::Result<File> {
    let mut rows = MemoryStore::new();
    ringmaster_legacy::convert_rows(old, &mut rows)?;
    let mut out = BufWriter::new(tempfile::tempfile()?);
    write_index(&rows, head, &mut |bytes| out.write_all(&bytes).map_err(|error| Fault(error.to_string())))?;
    let mut file = out.into_inner()?;
    file.rewind()?;
    Ok(file)
}

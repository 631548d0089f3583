//! Serializes the status of a background scan (`SweepInfo`), adding an obsolete field that older clients require.

use serde::Serialize;

use super::api::{SweepInfo, SweepName, SweepState};

#[derive(Serialize)]
struct SweepJson<'a> {
    kind: SweepName,
    state: SweepState,
    through: Option<&'a str>,
    /// Clients of release 279eb89 require it. It is always null, because a sweep no longer goes by file id.
    through_file_id: Option<u64>,
}

impl Serialize for SweepInfo {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let through = self.through.as_deref();
        SweepJson { kind: self.kind, state: self.state, through, through_file_id: None }.serialize(serializer)
    }
}

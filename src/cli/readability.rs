//! Detects stored files that have lost their data, so that `put` and `sync` upload them again even though their
//! recorded size and checksum match the local file.

use std::sync::atomic::{AtomicBool, Ordering};

use crate::error::CliError;
use ringmaster_client::DirectoryClient;
use ringmaster_protocol::api::EntryInfo;
use ringmaster_protocol::problem::Code;

/// Lives for one command, and stops querying once the cluster reports that all files are readable.
#[derive(Debug, Default)]
pub(super) struct ReadabilityCheck {
    is_unnecessary: AtomicBool,
}

impl ReadabilityCheck {
    pub(super) async fn is_readable(&self, directory: &DirectoryClient, stat: &EntryInfo) -> Result<bool, CliError> {
        if self.is_unnecessary.load(Ordering::Relaxed) {
            return Ok(true);
        }
        let (readable, is_unnecessary) = match directory.readable(stat.file_id).await {
            Ok(response) => (response.readable, response.all_readable),
            // Releases before 0.3.0 lack this route.
            Err(error) if error.code() == Some(Code::NotFound) => (true, true),
            Err(error) => return Err(error.into()),
        };
        self.is_unnecessary.fetch_or(is_unnecessary, Ordering::Relaxed);
        Ok(readable)
    }
}

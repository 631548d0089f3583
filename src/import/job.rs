//! The options, the shared state and the results of importing one bucket. All of its requests run on one task.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::path::PathBuf;

use reqwest::Method;
use serde::Serialize;
use tokio::sync::Semaphore;

use crate::endpoint::{ImportEndpoint, S3ClientRequest};
use crate::error::{ImportError, ImportSide, Result};
use crate::journal::ImportJournal;
use crate::listing::{BucketLister, ListedS3Version, VersionListing};

/// The values of [`ImportOptions::keep`].
pub const KEEPABLE: [&str; 16] = [
    "acl",
    "cors",
    "encryption",
    "lifecycle",
    "logging",
    "notification",
    "object-acls",
    "object-lock",
    "ownership",
    "policy",
    "public-access",
    "replication",
    "shares",
    "tags",
    "versioning",
    "website",
];

/// The options of `ringmaster import`, whose help describes them.
pub struct ImportOptions {
    pub check: bool,
    pub verify: bool,
    pub merge: bool,
    pub delete: bool,
    pub compliance_locks: bool,
    pub lifecycle: bool,
    pub unencrypted: bool,
    /// The user or group for each principal of the source.
    pub principals: BTreeMap<String, String>,
    pub keep: Vec<String>,
    pub exclude: Vec<glob::Pattern>,
    pub jobs: usize,
}

/// The destination bucket of an import, with the details that the caller must supply because they cannot be read
/// through the S3 API.
pub struct ImportTarget {
    pub bucket: String,
    /// The name of the importing account.
    pub owner: String,
    pub journal: PathBuf,
    /// Whether a share or a public link gives access to anything in the bucket.
    pub is_shared: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum ImportFindingKind {
    Unsupported,
    Unconfirmed,
    Conflict,
    Differs,
    Failed,
}

/// A key, a setting or a whole bucket that was not imported, and the reason.
#[derive(Debug, Serialize)]
pub struct ImportFinding<'a> {
    pub kind: ImportFindingKind,
    pub bucket: &'a str,
    pub key: Option<&'a str>,
    pub setting: Option<&'a str>,
    pub reason: String,
}

/// The counts of one bucket. With [`ImportOptions::check`] they say what an import would do.
#[derive(Clone, Debug, Default, Serialize)]
pub struct ImportSummary {
    pub bucket: String,
    /// Versions, delete markers and folder objects at the source.
    pub versions: usize,
    pub copied: u64,
    pub bytes: u64,
    pub updated: u64,
    pub deleted: u64,
    /// Keys that were created at the destination and that the source lacks.
    pub only_here: u64,
    /// The number of findings.
    pub left: u64,
    /// The last reported error that was caused by the source or the destination being unavailable.
    #[serde(skip)]
    pub unavailable: Option<ImportError>,
}

#[derive(Default)]
pub struct ImportProgress {
    pub stage: Cell<&'static str>,
    pub done: Cell<usize>,
    /// 0 if it is not known.
    pub total: Cell<usize>,
    pub bytes: Cell<u64>,
}

impl ImportProgress {
    pub(crate) fn begin(&self, stage: &'static str, total: usize) {
        self.stage.set(stage);
        self.done.set(0);
        self.total.set(total);
    }

    pub(crate) fn advance(&self) {
        self.done.update(|done| done + 1);
    }
}

/// The properties of the source bucket that decide which requests an object needs.
#[derive(Default)]
pub(crate) struct SourceTraits {
    /// Whether the source is MinIO, which includes metadata in listings, always reports an object's number of tags, and
    /// has no ACLs.
    pub(crate) is_minio: bool,
    pub(crate) is_versioned: bool,
    pub(crate) has_object_lock: bool,
    /// The bucket's owner, if its objects' ACLs are to be read.
    pub(crate) acl_owner: Option<String>,
}

pub(crate) struct ImportJob<'a> {
    pub(crate) source: &'a ImportEndpoint,
    pub(crate) destination: &'a ImportEndpoint,
    pub(crate) bucket: &'a str,
    pub(crate) options: &'a ImportOptions,
    pub(crate) progress: &'a ImportProgress,
    pub(crate) on_finding: &'a dyn Fn(&ImportFinding<'_>),
    pub(crate) traits: SourceTraits,
    /// Whether the bucket exists at the destination.
    pub(crate) exists: Cell<bool>,
    pub(crate) journal: RefCell<ImportJournal>,
    pub(crate) summary: RefCell<ImportSummary>,
    /// Bounds the memory of large transfers.
    pub(crate) streams: Semaphore,
}

impl ImportJob<'_> {
    pub(crate) fn keeps(&self, setting: &str) -> bool {
        self.options.keep.iter().any(|kept| kept == setting)
    }

    pub(crate) fn includes(&self, key: &str) -> bool {
        !self.options.exclude.iter().any(|pattern| pattern.matches(key))
    }

    pub(crate) fn endpoint(&self, side: ImportSide) -> &ImportEndpoint {
        if side == ImportSide::Source { self.source } else { self.destination }
    }

    pub(crate) fn request(&self, method: Method, key: &str) -> S3ClientRequest {
        S3ClientRequest::new(method, self.bucket, key)
    }

    pub(crate) fn version_request(
        &self,
        side: ImportSide,
        method: Method,
        key: &str,
        version: &ListedS3Version,
    ) -> S3ClientRequest {
        let request = self.request(method, key);
        if side == ImportSide::Destination || self.traits.is_versioned {
            request.query("versionId", &version.id)
        } else {
            request
        }
    }

    pub(crate) fn lister(&self, side: ImportSide) -> BucketLister<'_> {
        BucketLister {
            endpoint: self.endpoint(side),
            bucket: self.bucket,
            with_versions: side == ImportSide::Destination || self.traits.is_versioned,
            with_metadata: side == ImportSide::Source && self.traits.is_minio,
        }
    }

    /// The listings of the source and of the destination.
    pub(crate) async fn list_both(&self) -> Result<(VersionListing, VersionListing)> {
        self.progress.begin("listing both sides", 0);
        let wanted = |key: &str| {
            self.progress.advance();
            self.includes(key)
        };
        let (source, destination) = (self.lister(ImportSide::Source), self.lister(ImportSide::Destination));
        let dest =
            async { if self.exists.get() { destination.list("", wanted).await } else { Ok(VersionListing::new()) } };
        tokio::try_join!(source.list("", wanted), dest)
    }

    pub(crate) fn report(&self, key: Option<&str>, setting: Option<&str>, error: &ImportError) {
        let kind = match error {
            ImportError::Unsupported(_) => ImportFindingKind::Unsupported,
            ImportError::Unconfirmed(_) => ImportFindingKind::Unconfirmed,
            ImportError::Conflict(_) => ImportFindingKind::Conflict,
            ImportError::Differs(_) => ImportFindingKind::Differs,
            ImportError::Refused { .. } | ImportError::Unavailable(..) | ImportError::Journal(_) => {
                ImportFindingKind::Failed
            }
        };
        self.summary.borrow_mut().left += 1;
        if matches!(error, ImportError::Unavailable(..)) {
            self.summary.borrow_mut().unavailable = Some(error.clone());
        }
        (self.on_finding)(&ImportFinding { kind, bucket: self.bucket, key, setting, reason: error.to_string() });
    }

    /// Reports the failure of one setting and returns `None`, unless the import cannot continue.
    pub(crate) fn tolerate<T>(&self, setting: &str, result: Result<T>) -> Result<Option<T>> {
        match result {
            Err(error) if !error.is_fatal() && !matches!(error, ImportError::Unavailable(..)) => {
                self.report(None, Some(setting), &error);
                Ok(None)
            }
            result => result.map(Some),
        }
    }
}

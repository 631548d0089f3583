//! The steps of importing one bucket: confirm, restrict access, copy, compare, and lastly grant access and set
//! lifecycle rules.

use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;

use futures_util::{StreamExt as _, stream};
use reqwest::Method;
use tokio::sync::Semaphore;

use crate::access::{AccessSample, ImportAccessGuard, samples_of};
use crate::compare::compare_key;
use crate::endpoint::ImportEndpoint;
use crate::error::{ImportError, ImportSide, Result};
use crate::job::{ImportFinding, ImportJob, ImportOptions, ImportProgress, ImportSummary, ImportTarget, SourceTraits};
use crate::journal::ImportJournal;
use crate::keys;
use crate::listing::{VersionListing, versions_of};
use crate::replay::{KeyReplay, OUTDATED};
use crate::settings::{ACL, CORS, LIFECYCLE, OBJECT_LOCK, POLICY, TAGS};

/// Large bodies in flight. Each needs about 2 MiB of buffers.
const MAX_STREAMS: usize = 16;
/// The import stops after this many keys in a row have exhausted their retries. A shorter run of failures may be caused
/// by damaged objects rather than an outage.
const MAX_FAILURES_IN_A_ROW: usize = 64;
/// Objects that are requested anonymously from both sides when a policy is set.
const SAMPLES: usize = 32;

/// Imports one bucket, and reports each key and setting that it cannot import. Also returns the error that stopped it,
/// if any.
pub async fn import_bucket(
    (source, destination): (&ImportEndpoint, &ImportEndpoint),
    target: &ImportTarget,
    options: &ImportOptions,
    progress: &ImportProgress,
    on_finding: &dyn Fn(&ImportFinding<'_>),
) -> (ImportSummary, Option<ImportError>) {
    let mut job = ImportJob {
        source,
        destination,
        bucket: &target.bucket,
        options,
        progress,
        on_finding,
        traits: SourceTraits::default(),
        exists: Cell::new(false),
        journal: RefCell::default(),
        summary: RefCell::new(ImportSummary { bucket: target.bucket.clone(), ..ImportSummary::default() }),
        streams: Semaphore::new(MAX_STREAMS),
    };
    let result = run(&mut job, target).await;
    let failure = result.and(job.journal.get_mut().sync()).err();
    if let Some(error) = &failure {
        job.report(None, None, error);
    }
    (job.summary.into_inner(), failure)
}

async fn run(job: &mut ImportJob<'_>, target: &ImportTarget) -> Result<()> {
    job.progress.begin("reading the settings", 0);
    *job.journal.get_mut() = ImportJournal::load(&target.journal)?;
    job.traits = job.read_traits().await?;
    match job.destination.call(&job.request(Method::HEAD, "")).await {
        Ok(_) => job.exists.set(true),
        Err(error) if error.status() == 404 => {}
        Err(error) => return Err(error),
    }
    let import = BucketImport {
        job,
        access: ImportAccessGuard::new(job).await?,
        failed_keys: RefCell::default(),
        failure: RefCell::default(),
        has_backlog: Cell::new(false),
    };
    let compared = async {
        import.copy(target).await?;
        if job.options.check { Ok(Vec::new()) } else { import.compare().await }
    };
    let samples = compared.await.inspect_err(|_| import.access.report_withdrawal())?;
    job.progress.begin("copying the settings", 0);
    if job.traits.has_object_lock {
        job.tolerate(OBJECT_LOCK.name, job.copy_default_lock(import.has_backlog.get()).await)?;
    }
    job.copy_setting(TAGS).await?;
    job.copy_setting(CORS).await?;
    let is_equal = import.failed_keys.borrow().is_empty();
    job.tolerate(LIFECYCLE.name, job.copy_lifecycle(is_equal).await)?;
    // The policy comes last, because it may deny the changes above.
    import.access.grant(&samples, &target.owner).await?;
    job.report_other_settings().await
}

struct BucketImport<'a> {
    job: &'a ImportJob<'a>,
    access: ImportAccessGuard<'a>,
    /// The keys that have been reported as not imported.
    failed_keys: RefCell<BTreeSet<String>>,
    /// Whether a key has failed that another run is expected to copy.
    has_backlog: Cell<bool>,
    /// The error after which no further key is begun.
    failure: RefCell<Option<ImportError>>,
}

fn all_keys<'a>(source: &'a VersionListing, dest: &'a VersionListing) -> impl Iterator<Item = &'a str> {
    source.keys().chain(dest.keys().filter(|key| !source.contains_key(*key))).map(String::as_str)
}

impl BucketImport<'_> {
    /// Reports everything that forbids importing into this bucket.
    async fn confirm(&self, target: &ImportTarget, source: &VersionListing, dest: &VersionListing) -> Result<()> {
        let (job, journal) = (self.job, target.journal.display());
        let is_new = job.journal.borrow().is_new();
        if !is_new && !job.exists.get() {
            return Err(ImportError::Conflict(format!(
                "the bucket was deleted here: to import it again, delete {journal}"
            )));
        }
        if is_new && !dest.is_empty() && !job.options.merge {
            let reason = "the bucket has objects here, and there is no journal of an earlier import: name its folder with \
                 --state-dir, or add the keys that are missing here with --merge";
            job.report(None, None, &ImportError::Unconfirmed(reason.to_owned()));
        }
        if target.is_shared && !job.keeps("shares") {
            let reason = "shares or public links would expose the imported objects: confirm with --keep shares";
            job.report(None, Some("shares"), &ImportError::Unconfirmed(reason.to_owned()));
        }
        job.tolerate(OBJECT_LOCK.name, job.confirm_default_lock().await)?;
        job.tolerate(OBJECT_LOCK.name, self.check_locks_are_readable(source).await)?;
        job.tolerate(LIFECYCLE.name, job.confirm_local_lifecycle().await)?;
        for setting in [POLICY, ACL] {
            job.tolerate(setting.name, self.access.check_local_grants(setting).await)?;
        }
        if job.summary.borrow().left > 0 && !job.options.check {
            return Err(ImportError::Unconfirmed("nothing was imported into this bucket".to_owned()));
        }
        Ok(())
    }

    /// Checks that locks can be read, because a store silently omits the lock headers if the access key lacks that
    /// permission.
    async fn check_locks_are_readable(&self, source: &VersionListing) -> Result<()> {
        let job = self.job;
        let mut storable = source.iter().filter(|(key, _)| keys::check(job.bucket, key, source).is_ok());
        let sample = storable.find_map(|(key, versions)| Some((key, versions.iter().find(|it| !it.is_marker)?)));
        if let Some((key, version)) = sample.filter(|_| job.traits.has_object_lock) {
            job.subresource(ImportSide::Source, key, version, "retention").await?;
            job.subresource(ImportSide::Source, key, version, "legal-hold").await?;
        }
        Ok(())
    }

    async fn copy(&self, target: &ImportTarget) -> Result<()> {
        let job = self.job;
        let (source, dest) = &job.list_both().await?;
        job.summary.borrow_mut().versions = source.values().map(Vec::len).sum();
        self.confirm(target, source, dest).await?;
        if !job.options.check {
            if !job.exists.replace(true) {
                job.destination.call(&job.request(Method::PUT, "").body("")).await?;
            }
            job.journal.borrow_mut().start()?;
        }
        self.access.restrict().await?;
        job.enable_history().await?;

        let mut staged: Vec<(usize, &str)> =
            all_keys(source, dest).map(|key| (keys::stage(key, source), key)).collect();
        staged.sort_by_key(|(stage, _)| *stage);
        job.progress.begin(if job.options.check { "checking" } else { "copying" }, staged.len());
        for stage in staged.chunk_by(|one, other| one.0 == other.0) {
            let work = stage.iter().map(|&(_, key)| (key, self.copy_key(key, source, dest)));
            self.run_keys(work).await;
        }
        self.failure.take().map_or(Ok(()), Err)
    }

    async fn copy_key(&self, key: &str, listing: &VersionListing, dest: &VersionListing) -> Result<()> {
        let (job, source, dest) = (self.job, versions_of(listing, key), versions_of(dest, key));
        if self.failure.borrow().is_some() {
            let is_equal =
                source.is_empty() || source.iter().map(|it| it.content()).eq(dest.iter().map(|it| it.content()));
            return if is_equal {
                Ok(())
            } else {
                Err(ImportError::Differs("the import stopped before this key".to_owned()))
            };
        }
        if dest.is_empty() {
            keys::check(job.bucket, key, listing)?;
        }
        // MinIO serves `a/b` but does not list it while `a` has a version, so its absence proves nothing.
        let is_hidden = || key.match_indices('/').any(|(end, _)| listing.contains_key(&key[..end]));
        let is_imported = !job.journal.borrow().records(key).is_empty();
        if job.traits.is_minio
            && is_imported
            && source.is_empty()
            && is_hidden()
            && !self.is_absent_at_source(key).await
        {
            if keys::is_live(dest) {
                self.access.forbid("a key that the source cannot list may have been changed or deleted there").await?;
            }
            let reason = "the source cannot list it, because an object has the name of its folder: rename that object \
                 or, if this key was deleted at the source, delete its versions here";
            return Err(ImportError::Differs(reason.to_owned()));
        }
        let replay = KeyReplay { job, access: &self.access, key, source, dest };
        Box::pin(replay.run()).await
    }

    /// Whether the source certainly lacks the key. Always false for a versioned bucket, where a 404 does not prove that
    /// the older versions are gone.
    async fn is_absent_at_source(&self, key: &str) -> bool {
        let job = self.job;
        !job.traits.is_versioned
            && job.source.call(&job.request(Method::HEAD, key)).await.is_err_and(|error| error.status() == 404)
    }

    /// Compares both sides. Returns sample reads of current objects that are equal.
    async fn compare(&self) -> Result<Vec<AccessSample>> {
        let job = self.job;
        let (source, dest) = &job.list_both().await?;
        let mut compared: Vec<&str> =
            all_keys(source, dest).filter(|key| !self.failed_keys.borrow().contains(*key)).collect();
        job.progress.begin("comparing", compared.len());
        let work = compared.iter().take_while(|_| self.failure.borrow().is_none()).map(|&key| {
            let (source, dest) = (versions_of(source, key), versions_of(dest, key));
            (key, async move {
                let result = compare_key(job, key, source, dest).await;
                if matches!(result, Err(ImportError::Differs(_))) && keys::is_live(dest) {
                    self.access.postpone(OUTDATED);
                }
                result
            })
        });
        self.run_keys(work).await;
        self.failure.take().map_or(Ok(()), Err)?;
        compared.retain(|key| keys::is_live(versions_of(source, key)) && !self.failed_keys.borrow().contains(*key));
        let sampled = compared.iter().step_by(compared.len() / SAMPLES + 1);
        Ok(sampled.flat_map(|key| samples_of(job, key, versions_of(source, key), versions_of(dest, key))).collect())
    }

    /// Runs the work of many keys at once, and reports those that fail.
    async fn run_keys<'k>(&self, work: impl Iterator<Item = (&'k str, impl Future<Output = Result<()>>)>) {
        let (job, failures) = (self.job, &Cell::new(0));
        let each = stream::iter(work).for_each_concurrent(job.options.jobs, |(key, work)| async move {
            let result = work.await;
            job.progress.advance();
            let Err(error) = result else {
                failures.set(0);
                return;
            };
            job.report(Some(key), None, &error);
            self.failed_keys.borrow_mut().insert(key.to_owned());
            if matches!(error, ImportError::Unconfirmed(_) | ImportError::Refused { .. } | ImportError::Unavailable(..))
            {
                self.has_backlog.set(true);
            }
            let mut stops = error.is_fatal();
            if let ImportError::Unavailable(side, _) = error {
                failures.update(|count| count + 1);
                stops = failures.get() >= MAX_FAILURES_IN_A_ROW
                    || job.endpoint(side).send(&job.request(Method::HEAD, "")).await.is_err();
            }
            if stops {
                self.failure.borrow_mut().get_or_insert(error);
            }
        });
        each.await;
    }
}

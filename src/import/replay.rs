//! Brings one key up to date. With `--check` it makes the same reads and decisions, and no writes.

use reqwest::Method;

use crate::access::ImportAccessGuard;
use crate::error::{ImportError, ImportSide, Result};
use crate::job::ImportJob;
use crate::journal::JournalVersionRecord;
use crate::keys::is_live;
use crate::listing::ListedS3Version;
use crate::plan::{self, ImportedVersion, KeyImportPlan};
use crate::transfer::{VersionTransfer, abort_upload};

pub(crate) const OUTDATED: &str = "a key that was left still shows what the source has replaced, retagged or deleted";

/// Returns `None` for a key that was created at the destination and that the source lacks.
pub(crate) fn plan_key<'a>(
    job: &ImportJob<'_>,
    key: &str,
    source: &'a [ListedS3Version],
    dest: &'a [ListedS3Version],
) -> Result<Option<KeyImportPlan<'a>>> {
    let mut journal = job.journal.borrow_mut();
    for record in plan::recognise(source, dest, journal.records(key)) {
        journal.put(key, record)?;
    }
    let records = journal.records(key);
    if source.is_empty() && records.iter().all(|record| record.here.is_none()) {
        return Ok(None);
    }
    plan::plan(source, dest, records).map(Some)
}

pub(crate) struct KeyReplay<'a> {
    pub(crate) job: &'a ImportJob<'a>,
    pub(crate) access: &'a ImportAccessGuard<'a>,
    pub(crate) key: &'a str,
    pub(crate) source: &'a [ListedS3Version],
    pub(crate) dest: &'a [ListedS3Version],
}

impl KeyReplay<'_> {
    pub(crate) async fn run(&self) -> Result<()> {
        let Self { job, key, .. } = *self;
        if !job.options.check {
            abort_upload(job, key).await?;
        }
        let plan = plan_key(job, key, self.source, self.dest);
        if !matches!(plan, Ok(Some(_))) && is_live(self.dest) && job.options.merge {
            self.access
                .postpone("they would also cover objects that were written here: repeat without --merge to confirm");
        }
        let Some(plan) = plan? else {
            job.summary.borrow_mut().only_here += 1;
            return Ok(());
        };
        // Whether the destination's current version has been replaced, changed or deleted at the source.
        let mut is_outdated = is_live(self.dest)
            && (!plan.pending.is_empty() || plan.imported.last().is_some_and(|latest| latest.source.is_none()));
        let result = self.apply(&plan, &mut is_outdated).await;
        if is_outdated {
            self.access.forbid(OUTDATED).await?;
        }
        result.and(plan.gap.map_or(Ok(()), Err))
    }

    async fn apply(&self, plan: &KeyImportPlan<'_>, is_outdated: &mut bool) -> Result<()> {
        // Holds the first failure that concerns only one version. The other versions are still processed.
        let mut outcome = Ok(());
        for version in &plan.imported {
            match self.refresh(version).await {
                Err(error) if error.is_fatal() || matches!(error, ImportError::Unavailable(..)) => return Err(error),
                Err(error) => {
                    *is_outdated |= version.dest.is_latest;
                    outcome = outcome.and(Err(error));
                }
                Ok(()) => {}
            }
        }
        let is_refreshed = outcome.is_ok();
        outcome = outcome.and(self.check_acls().await?);
        let replaces_null = plan.pending.iter().any(|version| version.is_null);
        let is_replaced = |version: &ImportedVersion<'_>| replaces_null && version.dest.is_null;
        for version in plan.imported.iter().filter(|_| !plan.pending.is_empty()) {
            if version.dest.is_latest || is_replaced(version) {
                self.check_untouched(version).await?;
            }
        }
        self.release_folder_hold(plan).await?;
        self.append(&plan.pending, is_outdated).await?;
        // Oldest first, so that no removed version becomes current on the way.
        for version in plan.imported.iter().filter(|version| version.source.is_none() && !is_replaced(version)) {
            self.remove(version).await?;
            if version.dest.is_latest && plan.pending.is_empty() {
                *is_outdated = !is_refreshed || plan.gap.is_some();
            }
        }
        outcome
    }

    async fn append(&self, pending: &[&ListedS3Version], is_outdated: &mut bool) -> Result<()> {
        let Self { job, key, .. } = *self;
        let mut latest = self.dest.last().cloned();
        for (index, &version) in pending.iter().enumerate() {
            let is_superseded = index + 1 < pending.len() && !version.is_marker;
            if is_superseded {
                self.access.withdraw().await?;
            }
            if !job.options.check {
                let receipt = job.journal.borrow().next_receipt(key);
                let stored = VersionTransfer { job, key, version, follows: latest.as_ref(), receipt }.run().await;
                // A write without a response may have been stored.
                *is_outdated |= is_superseded && matches!(stored, Err(ImportError::Unavailable(..)));
                latest = Some(stored?);
            } else if !version.is_marker {
                job.check_importable(&job.source_properties(key, version).await?)?;
            }
            *is_outdated = is_superseded;
            let mut summary = job.summary.borrow_mut();
            summary.copied += 1;
            summary.bytes = summary.bytes.saturating_add(version.size);
        }
        Ok(())
    }

    /// Lifts the imported legal hold of a folder object (a key that ends in a slash) if the source's new version has
    /// none. Overwriting a folder object would keep the hold.
    async fn release_folder_hold(&self, plan: &KeyImportPlan<'_>) -> Result<()> {
        let Self { job, key, .. } = *self;
        let (Some(old), Some(new)) = (plan.imported.last(), plan.pending.last()) else { return Ok(()) };
        let was_held = key.ends_with('/') && old.record.baseline.is_some_and(|baseline| baseline.legal_hold);
        if was_held && !job.options.check && !job.source_properties(key, new).await?.legal_hold {
            let request =
                job.version_request(ImportSide::Destination, Method::PUT, key, old.dest).query("legal-hold", "");
            job.destination.call(&request.body("<LegalHold><Status>OFF</Status></LegalHold>")).await?;
        }
        Ok(())
    }

    /// Imports changed tags and locks.
    async fn refresh(&self, version: &ImportedVersion<'_>) -> Result<()> {
        let is_unchanged = |source: &ListedS3Version| source.listed.is_some() && source.listed == version.record.listed;
        let Some(source) = version.source.filter(|source| !source.is_marker && !is_unchanged(source)) else {
            return Ok(());
        };
        let wanted = self.job.source_properties(self.key, source).await?;
        let record =
            JournalVersionRecord { listed: source.listed, baseline: Some(wanted.baseline()), ..version.record };
        if record.baseline != version.record.baseline {
            self.job.update(self.key, version.dest, version.record.baseline, &wanted).await?;
        }
        if record == version.record { Ok(()) } else { self.job.journal.borrow_mut().put(self.key, record) }
    }

    /// Checks the source's versions for ACLs, which are not imported. The inner error is reported to the user, but does
    /// not prevent the copy.
    async fn check_acls(&self) -> Result<Result<()>> {
        let Some(owner) = &self.job.traits.acl_owner else { return Ok(Ok(())) };
        let mut outcome = Ok(());
        for version in self.source.iter().filter(|version| !version.is_marker) {
            let Some(acl) = self.job.object_acl(ImportSide::Source, self.key, version).await? else { continue };
            if acl.owner != *owner {
                // At Amazon, a bucket policy does not apply to objects that other accounts own. At the destination it
                // would, and could expose them.
                self.access.forbid("they would also cover objects that other accounts own at the source").await?;
            }
            if acl.owner != *owner || !acl.grants.is_empty() {
                let reason = "it is imported without its ACL: grant access with a policy, and use --keep object-acls";
                outcome = Err(ImportError::Unsupported(reason.to_owned()));
            }
        }
        Ok(outcome)
    }

    /// Fails if the version's tags or ACL were changed at the destination. Such changes create no new version, so they
    /// are checked for before a version is superseded or deleted.
    async fn check_untouched(&self, version: &ImportedVersion<'_>) -> Result<()> {
        let Self { job, key, .. } = *self;
        if version.dest.is_marker {
            return Ok(());
        }
        let present = job.dest_protection(key, version.dest).await?.baseline();
        let refreshed =
            job.journal.borrow().records(key).iter().rfind(|it| it.source == version.record.source).copied();
        let mut known = [refreshed, Some(version.record)].into_iter().filter_map(|record| record?.baseline);
        if known.any(|base| base.tags == present.tags)
            && job.object_acl(ImportSide::Destination, key, version.dest).await?.is_none_or(|acl| acl.grants.is_empty())
        {
            return Ok(());
        }
        Err(ImportError::Conflict("its tags or its ACL were changed here".to_owned()))
    }

    /// Deletes a version that the source no longer has. It never bypasses a lock.
    async fn remove(&self, version: &ImportedVersion<'_>) -> Result<()> {
        let Self { job, key, .. } = *self;
        self.check_untouched(version).await?;
        if !job.options.delete {
            let subject = if self.source.is_empty() { "it" } else { "one of its versions" };
            return Err(ImportError::Unconfirmed(format!(
                "{subject} was deleted at the source: confirm with --delete"
            )));
        }
        // List the key again, because a paged listing can miss entries that change between pages.
        let relisted = job.lister(ImportSide::Source).list(key, |found| found == key).await?;
        if relisted.values().flatten().any(|found| found.identity() == version.record.source) {
            return Err(ImportError::source_changed());
        }
        if self.source.is_empty() {
            match job.source.call(&job.request(Method::HEAD, key)).await {
                Err(error) if error.status() == 404 => {}
                found => return found.and(Err(ImportError::source_changed())),
            }
        }
        if !job.options.check {
            let mut request = job.version_request(ImportSide::Destination, Method::DELETE, key, version.dest);
            if version.dest.is_null {
                let date = std::time::UNIX_EPOCH + std::time::Duration::from_millis(version.dest.date_ms);
                request = request.header("x-amz-if-match-last-modified-time", httpdate::fmt_http_date(date));
            }
            job.destination.call(&request).await?;
            job.journal.borrow_mut().remove(key, &version.record)?;
        }
        job.summary.borrow_mut().deleted += 1;
        Ok(())
    }
}

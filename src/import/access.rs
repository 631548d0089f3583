//! Ensures that an import never makes an object more widely accessible than it is at the source.
//!
//! A key's versions are copied oldest first, so each old version is current for a moment, and stays current if the
//! import fails. The `Allow` statements of the bucket policy are therefore set only after both sides have been
//! compared. A later run withdraws them before it copies further old versions.

use std::cell::Cell;

use reqwest::Method;
use tokio::sync::OnceCell;

use crate::endpoint::S3ClientRequest;
use crate::error::{ImportError, ImportSide, Result};
use crate::job::ImportJob;
use crate::listing::ListedS3Version;
use crate::policy::ImportPolicy;
use crate::settings::{ACL, ImportSetting, OWNERSHIP, POLICY, PUBLIC_ACCESS, SettingSyncStatus, changed_at_dest};

pub(crate) struct ImportAccessGuard<'a> {
    job: &'a ImportJob<'a>,
    /// Whether the destination's policy allowed anything when the run began.
    was_open: bool,
    /// Whether the import left the policy with only its `Deny` statements.
    withdrawn: OnceCell<()>,
    /// Why the policy must allow nothing.
    veto: Cell<Option<&'static str>>,
}

/// Equivalent read requests for both sides, used to compare anonymous access.
pub(crate) struct AccessSample {
    subject: String,
    source: S3ClientRequest,
    dest: S3ClientRequest,
}

/// Returns sample reads for a key whose histories are equal: one without a version id, and one of its oldest version
/// with content.
pub(crate) fn samples_of(
    job: &ImportJob<'_>,
    key: &str,
    source: &[ListedS3Version],
    dest: &[ListedS3Version],
) -> Vec<AccessSample> {
    let current = job.request(Method::HEAD, key);
    let mut samples = vec![AccessSample { subject: key.to_owned(), source: current.clone(), dest: current }];
    samples.extend(source.iter().zip(dest).find(|(version, _)| !version.is_marker).map(|(source, dest)| {
        AccessSample {
            subject: format!("a version of {key}"),
            source: job.version_request(ImportSide::Source, Method::HEAD, key, source),
            dest: job.version_request(ImportSide::Destination, Method::HEAD, key, dest),
        }
    }));
    samples
}

fn allows(policy: Option<&str>) -> Result<bool> {
    Ok(policy.map(ImportPolicy::parse).transpose()?.is_some_and(|policy| policy.allows()))
}

fn denials(policy: Option<&str>) -> Result<Option<String>> {
    Ok(policy.map(ImportPolicy::parse).transpose()?.and_then(|policy| policy.denials().text()))
}

impl<'a> ImportAccessGuard<'a> {
    pub(crate) async fn new(job: &'a ImportJob<'a>) -> Result<Self> {
        let was_open = allows(job.setting(ImportSide::Destination, POLICY).await?.as_deref())?;
        Ok(Self { job, was_open, withdrawn: OnceCell::new(), veto: Cell::new(None) })
    }

    /// Compares a setting with the source's. A setting that cannot be imported counts as granting nothing.
    async fn status(&self, setting: ImportSetting) -> Result<(SettingSyncStatus, Option<String>)> {
        let wanted = match self.job.setting(ImportSide::Source, setting).await {
            Err(error @ ImportError::Unavailable(..)) => return Err(error),
            wanted => wanted.unwrap_or_default(),
        };
        let dest = self.job.setting(ImportSide::Destination, setting).await?;
        Ok((self.job.status(setting, wanted.as_deref(), dest.as_deref()), dest))
    }

    /// Refuses a policy or ACL that was set at the destination and grants access to others.
    pub(crate) async fn check_local_grants(&self, setting: ImportSetting) -> Result<()> {
        if self.job.keeps(setting.name) || (setting == POLICY && !self.was_open) {
            return Ok(());
        }
        match self.status(setting).await? {
            (SettingSyncStatus::ChangedAtDest, Some(_)) => Err(changed_at_dest(setting)),
            _ => Ok(()),
        }
    }

    /// Applies the source's restrictions before any object is copied.
    pub(crate) async fn restrict(&self) -> Result<()> {
        let job = self.job;
        for setting in [POLICY, ACL].into_iter().filter(|setting| !job.keeps(setting.name)) {
            match self.status(setting).await? {
                (SettingSyncStatus::Outdated, _) if setting == POLICY => self.withdraw().await?,
                (SettingSyncStatus::Outdated, _) => job.apply(ACL, None).await?,
                // The destination already has the source's policy. Record it in the journal as imported, so that the
                // import may later withdraw its `Allow` statements.
                (SettingSyncStatus::Equal, dest) if setting == POLICY => job.apply(POLICY, dest.as_deref()).await?,
                _ => {}
            }
        }
        // MinIO has neither setting, and its users cannot be given the right to read them.
        if !job.traits.is_minio && !(job.copy_setting(PUBLIC_ACCESS).await? & job.copy_setting(OWNERSHIP).await?) {
            self.forbid("the public access block or the ownership setting was not imported").await?;
        }
        Ok(())
    }

    /// Removes the `Allow` statements until the end of the run.
    pub(crate) async fn withdraw(&self) -> Result<()> {
        if !self.was_open || self.job.keeps(POLICY.name) || self.job.options.check {
            return Ok(());
        }
        self.withdrawn.get_or_try_init(|| self.close()).await.map(drop)
    }

    async fn close(&self) -> Result<()> {
        let dest = self.job.setting(ImportSide::Destination, POLICY).await?;
        self.job.apply(POLICY, denials(dest.as_deref())?.as_deref()).await
    }

    /// Removes the `Allow` statements until a later run.
    pub(crate) async fn forbid(&self, reason: &'static str) -> Result<()> {
        self.veto.set(Some(reason));
        self.withdraw().await
    }

    /// Withholds the `Allow` statements, unless the policy already allowed access before this run.
    pub(crate) fn postpone(&self, reason: &'static str) {
        if !self.was_open {
            self.veto.update(|veto| veto.or(Some(reason)));
        }
    }

    /// Reports the withdrawn `Allow` statements if the import ends early.
    pub(crate) fn report_withdrawal(&self) {
        if self.withdrawn.initialized() {
            let reason = "its Allow statements are withdrawn until an import completes";
            self.job.report(None, Some(POLICY.name), &ImportError::Differs(reason.to_owned()));
        }
    }

    /// Sets the policy and the ACL.
    pub(crate) async fn grant(&self, samples: &[AccessSample], owner: &str) -> Result<()> {
        let job = self.job;
        let has_policy =
            job.keeps(POLICY.name) || job.tolerate(POLICY.name, self.grant_policy(samples, owner).await)?.is_some();
        let copy_acl = async {
            let wanted = job.setting(ImportSide::Source, ACL).await?;
            if wanted.is_some() && (!has_policy || self.veto.get().is_some()) {
                job.apply(ACL, None).await?;
                return Err(ImportError::Differs(
                    "it is set only when the objects and the policy are imported".to_owned(),
                ));
            }
            job.apply(ACL, wanted.as_deref()).await
        };
        if !job.keeps(ACL.name) {
            job.tolerate(ACL.name, copy_acl.await)?;
        }
        Ok(())
    }

    async fn grant_policy(&self, samples: &[AccessSample], owner: &str) -> Result<()> {
        let withheld =
            |reason: &str| ImportError::Differs(format!("its Allow statements are withheld, because {reason}"));
        let wanted = self.job.setting(ImportSide::Source, POLICY).await?;
        if let Some(policy) = wanted.as_deref().filter(|_| self.job.options.check) {
            let blocked =
                ImportPolicy::parse(policy)?.blocked_actions(owner, self.job.destination.url.scheme() == "https");
            if !blocked.is_empty() {
                let reason = format!(
                    "once it is set, its Deny of {} can block a repeat: use --keep policy until the last run",
                    blocked.join(", ")
                );
                self.job.report(None, Some(POLICY.name), &ImportError::Unsupported(reason));
            }
        }
        let is_open = allows(wanted.as_deref())?;
        if let Some(reason) = self.veto.get().filter(|_| is_open) {
            self.job.apply(POLICY, denials(wanted.as_deref())?.as_deref()).await?;
            return Err(withheld(reason));
        }
        // The source may restrict access in ways that its bucket settings do not show, such as an account-wide block.
        let mut private = Vec::new();
        for sample in samples.iter().filter(|_| is_open) {
            if matches!(self.anonymous_status(ImportSide::Source, &sample.source).await?, 400..=403) {
                private.push(sample);
            }
        }
        self.job.apply(POLICY, wanted.as_deref()).await?;
        for AccessSample { subject, dest, .. } in private {
            if self.anonymous_status(ImportSide::Destination, dest).await? == 200 {
                self.close().await?;
                return Err(withheld(&format!("they make {subject} public, which is private at the source")));
            }
        }
        Ok(())
    }

    async fn anonymous_status(&self, side: ImportSide, request: &S3ClientRequest) -> Result<u16> {
        match self.job.endpoint(side).call(&request.clone().anonymous()).await {
            Err(ImportError::Refused { status, .. }) => Ok(status),
            result => result.map(|_| 200),
        }
    }
}

//! Bucket settings. A setting is written only if it has not been changed at the destination since the last import.

use reqwest::Method;

use crate::endpoint::header;
use crate::error::{ImportError, ImportSide, Result};
use crate::job::{ImportJob, SourceTraits};
use crate::journal::{SettingRecord, fingerprint};
use crate::policy::{ImportAcl, ImportPolicy};
use crate::xml;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) struct ImportSetting {
    /// The name in `--keep`, in findings and in the journal.
    pub(crate) name: &'static str,
    resource: &'static str,
}

pub(crate) const ACL: ImportSetting = ImportSetting { name: "acl", resource: "acl" };
pub(crate) const CORS: ImportSetting = ImportSetting { name: "cors", resource: "cors" };
pub(crate) const LIFECYCLE: ImportSetting = ImportSetting { name: "lifecycle", resource: "lifecycle" };
pub(crate) const OBJECT_LOCK: ImportSetting = ImportSetting { name: "object-lock", resource: "object-lock" };
pub(crate) const OWNERSHIP: ImportSetting = ImportSetting { name: "ownership", resource: "ownershipControls" };
pub(crate) const POLICY: ImportSetting = ImportSetting { name: "policy", resource: "policy" };
pub(crate) const PUBLIC_ACCESS: ImportSetting = ImportSetting { name: "public-access", resource: "publicAccessBlock" };
pub(crate) const TAGS: ImportSetting = ImportSetting { name: "tags", resource: "tagging" };
pub(crate) const VERSIONING: ImportSetting = ImportSetting { name: "versioning", resource: "versioning" };

const NEVER_IMPORTED: [&str; 5] = ["encryption", "logging", "notification", "replication", "website"];
/// Elements of Amazon and MinIO that have no equivalent here.
const UNSUPPORTED_ELEMENTS: [&str; 8] = [
    "Transition",
    "NoncurrentVersionTransition",
    "ExpiredObjectAllVersions",
    "DelMarkerExpiration",
    "AllVersionsExpiration",
    "ExcludedPrefixes",
    "ExcludeFolders",
    "MfaDelete",
];
const LOCK_WITHOUT_DEFAULT: &str =
    "<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled></ObjectLockConfiguration>";

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum SettingSyncStatus {
    Equal,
    /// The destination is unchanged since the last import, and the source has another value.
    Outdated,
    ChangedAtDest,
}

/// Normalizes a setting's XML for comparison. Policies and ACLs are not XML at this point, and are already normalized.
fn canonical(text: &str) -> String {
    roxmltree::Document::parse(text)
        .map_or_else(|_| text.to_owned(), |document| xml::canonical(document.root_element()))
}

fn digest(value: Option<&str>) -> Option<u64> {
    value.map(|text| fingerprint(&canonical(text)))
}

pub(crate) fn changed_at_dest(setting: ImportSetting) -> ImportError {
    ImportError::Conflict(format!("it was set or changed here: confirm that with --keep {}", setting.name))
}

fn check_elements(setting: ImportSetting, text: &str) -> Result<()> {
    let text = canonical(text);
    let is_used = |name: &&str| {
        text.split(&format!("<{name}>"))
            .skip(1)
            .any(|rest| !rest.starts_with("false<") && !rest.starts_with("Disabled<"))
    };
    UNSUPPORTED_ELEMENTS.into_iter().find(is_used).map_or(Ok(()), |name| {
        Err(ImportError::Unsupported(format!(
            "{name} is not supported: set this yourself, and use --keep {}",
            setting.name
        )))
    })
}

impl ImportJob<'_> {
    /// Reads a setting from one side, in the form that `write` accepts. Principals of the source are replaced with the
    /// accounts that `--map-principal` gives for them.
    pub(crate) async fn setting(&self, side: ImportSide, setting: ImportSetting) -> Result<Option<String>> {
        if side == ImportSide::Destination && !self.exists.get() {
            return Ok(None);
        }
        let request = self.request(Method::GET, "").query(setting.resource, "");
        let Some(text) = self.endpoint(side).optional(&request).await? else { return Ok(None) };
        let principals = (side == ImportSide::Source).then_some(&self.options.principals);
        match (setting, principals) {
            (POLICY, Some(principals)) => {
                Ok(ImportPolicy::parse(&text)?.translate(principals, self.traits.is_minio)?.text())
            }
            (POLICY, None) => Ok(ImportPolicy::parse(&text)?.text()),
            (ACL, _) => ImportAcl::parse(&text)?.text(principals),
            // Some stores respond to an unknown sub-resource with a listing.
            _ => {
                Ok(Some(text).filter(|text| !text.contains("<ListBucketResult") && !canonical(text).trim().is_empty()))
            }
        }
    }

    pub(crate) fn status(&self, setting: ImportSetting, wanted: Option<&str>, dest: Option<&str>) -> SettingSyncStatus {
        let (record, wanted, dest) = (self.journal.borrow().setting(setting.name), digest(wanted), digest(dest));
        if dest == wanted || (dest == record.shown && wanted == record.sent) {
            SettingSyncStatus::Equal
        } else if dest == record.shown || dest == record.sending {
            SettingSyncStatus::Outdated
        } else {
            SettingSyncStatus::ChangedAtDest
        }
    }

    pub(crate) async fn apply(&self, setting: ImportSetting, wanted: Option<&str>) -> Result<()> {
        let mut dest = self.setting(ImportSide::Destination, setting).await?;
        let (record, sent) = (self.journal.borrow().setting(setting.name), digest(wanted));
        match self.status(setting, wanted, dest.as_deref()) {
            // The source has never had this setting, so there is nothing to report.
            SettingSyncStatus::ChangedAtDest if wanted.is_none() && record.sent.is_none() => return Ok(()),
            SettingSyncStatus::ChangedAtDest => return Err(changed_at_dest(setting)),
            SettingSyncStatus::Outdated if self.options.check => return Ok(()),
            SettingSyncStatus::Outdated => {
                self.journal.borrow_mut().put_setting(setting.name, SettingRecord { sending: sent, ..record })?;
                self.write(setting, wanted).await?;
                dest = self.setting(ImportSide::Destination, setting).await?;
            }
            SettingSyncStatus::Equal => {}
        }
        let shown = digest(dest.as_deref());
        self.journal.borrow_mut().put_setting(setting.name, SettingRecord { sent, shown, sending: shown })
    }

    async fn write(&self, setting: ImportSetting, value: Option<&str>) -> Result<()> {
        let put = self.request(Method::PUT, "");
        let request = match (setting, value) {
            (ACL, _) => {
                let headers = value.unwrap_or("x-amz-acl:private").lines().filter_map(|line| line.split_once(':'));
                headers.fold(put.body(""), |put, (name, value)| put.header(name, value))
            }
            (_, Some(text)) => put.body(text.to_owned()),
            (VERSIONING | OBJECT_LOCK, None) => {
                return Err(ImportError::Unsupported("it cannot be turned off".to_owned()));
            }
            (_, None) => self.request(Method::DELETE, ""),
        };
        self.destination.call(&request.query(setting.resource, "")).await.map(drop)
    }

    /// Copies a setting, or reports why it cannot. Returns whether the setting was copied or is excluded by `--keep`.
    pub(crate) async fn copy_setting(&self, setting: ImportSetting) -> Result<bool> {
        let copy = async { self.apply(setting, self.setting(ImportSide::Source, setting).await?.as_deref()).await };
        Ok(self.keeps(setting.name) || self.tolerate(setting.name, copy.await)?.is_some())
    }

    pub(crate) async fn read_traits(&self) -> Result<SourceTraits> {
        let probe = self.request(Method::GET, "").query("list-type", "2").query("max-keys", "1");
        let (response, text) = self.source.call(&probe).await?;
        xml::parse(&text, "ListBucketResult")?;
        let is_minio = header(&response, "server").starts_with("MinIO");
        let mut acl_owner = None;
        if !is_minio && !self.keeps("object-acls") {
            let ownership = self.setting(ImportSide::Source, OWNERSHIP).await.ok().flatten();
            if !ownership.is_some_and(|text| text.contains("BucketOwnerEnforced")) {
                let acl = self.source.optional(&self.request(Method::GET, "").query("acl", "")).await?;
                acl_owner = acl.as_deref().map(ImportAcl::parse).transpose()?.map(|acl| acl.owner);
            }
        }
        let is_versioned =
            self.setting(ImportSide::Source, VERSIONING).await?.is_some_and(|text| text.contains("<Status>"));
        let has_object_lock = is_versioned && self.setting(ImportSide::Source, OBJECT_LOCK).await?.is_some();
        Ok(SourceTraits { is_minio, is_versioned, has_object_lock, acl_owner })
    }

    /// Enables versioning and object lock. The default retention is set after the objects are copied, because they
    /// would otherwise all inherit it.
    pub(crate) async fn enable_history(&self) -> Result<()> {
        if self.traits.is_versioned && !self.keeps(VERSIONING.name) {
            let text = self.setting(ImportSide::Source, VERSIONING).await?.unwrap_or_default();
            self.tolerate(VERSIONING.name, check_elements(VERSIONING, &text))?;
            let status = if text.contains("<Status>Suspended<") { "Suspended" } else { "Enabled" };
            let wanted = format!("<VersioningConfiguration><Status>{status}</Status></VersioningConfiguration>");
            self.tolerate(VERSIONING.name, self.apply(VERSIONING, Some(&wanted)).await)?;
        }
        if self.traits.has_object_lock
            && !self.keeps(OBJECT_LOCK.name)
            && self.setting(ImportSide::Destination, OBJECT_LOCK).await?.is_none()
        {
            self.apply(OBJECT_LOCK, Some(LOCK_WITHOUT_DEFAULT)).await?;
        }
        Ok(())
    }

    /// Copies the default retention. A new default is postponed while keys remain to be copied, because their unlocked
    /// versions would inherit it.
    pub(crate) async fn copy_default_lock(&self, has_backlog: bool) -> Result<()> {
        if self.keeps(OBJECT_LOCK.name) {
            return Ok(());
        }
        let has_default = |setting: Option<&str>| setting.is_some_and(|text| text.contains("<Mode>"));
        let wanted = self.setting(ImportSide::Source, OBJECT_LOCK).await?;
        let dest = self.setting(ImportSide::Destination, OBJECT_LOCK).await?;
        if has_backlog && !self.options.check && has_default(wanted.as_deref()) && !has_default(dest.as_deref()) {
            let reason =
                "new objects are not locked yet: the default retention is set once the keys above are imported";
            return Err(ImportError::Differs(reason.to_owned()));
        }
        self.apply(OBJECT_LOCK, wanted.as_deref()).await
    }

    /// Checks for a default retention in compliance mode on either side.
    pub(crate) async fn confirm_default_lock(&self) -> Result<()> {
        let is_copied = self.traits.has_object_lock && !self.keeps(OBJECT_LOCK.name);
        for side in is_copied.then_some(ImportSide::Source).into_iter().chain([ImportSide::Destination]) {
            if !self.options.compliance_locks
                && self.setting(side, OBJECT_LOCK).await?.is_some_and(|it| it.contains("COMPLIANCE"))
            {
                return Err(ImportError::Unconfirmed(format!(
                    "{side} locks new versions in compliance mode, which nobody can undo: confirm with --compliance-locks"
                )));
            }
        }
        Ok(())
    }

    /// Imported objects keep their age, so rules that were set at the destination could expire them at once.
    pub(crate) async fn confirm_local_lifecycle(&self) -> Result<()> {
        let dest = self.setting(ImportSide::Destination, LIFECYCLE).await?;
        if self.keeps(LIFECYCLE.name)
            || self.status(LIFECYCLE, None, dest.as_deref()) != SettingSyncStatus::ChangedAtDest
        {
            return Ok(());
        }
        if self.options.lifecycle
            && digest(self.setting(ImportSide::Source, LIFECYCLE).await?.as_deref()) == digest(dest.as_deref())
        {
            return Ok(());
        }
        let reason = "rules that were set here could expire imported objects at once: confirm with --keep lifecycle";
        Err(ImportError::Unconfirmed(reason.to_owned()))
    }

    pub(crate) async fn copy_lifecycle(&self, are_objects_equal: bool) -> Result<()> {
        if self.keeps(LIFECYCLE.name) {
            return Ok(());
        }
        let wanted = self.setting(ImportSide::Source, LIFECYCLE).await?;
        let dest = self.setting(ImportSide::Destination, LIFECYCLE).await?;
        if let Some(rules) = wanted.as_deref()
            && self.status(LIFECYCLE, Some(rules), dest.as_deref()) == SettingSyncStatus::Outdated
        {
            check_elements(LIFECYCLE, rules)?;
            if !self.options.lifecycle {
                let reason = "the rules delete objects by their original dates: confirm with --lifecycle, or use --keep lifecycle";
                return Err(ImportError::Unconfirmed(reason.to_owned()));
            }
            if !are_objects_equal {
                return Err(ImportError::Differs("the rules are set only when no key is left".to_owned()));
            }
        }
        self.apply(LIFECYCLE, wanted.as_deref()).await
    }

    pub(crate) async fn report_other_settings(&self) -> Result<()> {
        for name in NEVER_IMPORTED.into_iter().filter(|name| !self.keeps(name)) {
            let is_confirmed = name == "encryption" && self.options.unencrypted;
            let setting = ImportSetting { name, resource: name };
            if !is_confirmed
                && self.tolerate(name, self.setting(ImportSide::Source, setting).await)?.flatten().is_some()
            {
                let reason = format!("this setting cannot be imported: confirm that with --keep {name}");
                self.report(None, Some(name), &ImportError::Unsupported(reason));
            }
        }
        Ok(())
    }
}

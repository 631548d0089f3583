//! The properties of one version: metadata, tags and object lock.

use std::time::UNIX_EPOCH;

use reqwest::{Method, Response};

use crate::endpoint::{S3ClientRequest, header};
use crate::error::{ImportError, ImportSide, Result};
use crate::job::ImportJob;
use crate::journal::{ImportedRetention, PropertyBaseline, fingerprint};
use crate::listing::{ListedS3Version, parse_time};
use crate::policy::ImportAcl;
use crate::signature::{SortedHeaderMap, encode};
use crate::xml;
use ringmaster_platform::clock::SharedClock;

const CONTENT_HEADERS: [&str; 7] = [
    "cache-control",
    "content-disposition",
    "content-encoding",
    "content-language",
    "content-type",
    "expires",
    "x-amz-website-redirect-location",
];
const MODE: &str = "x-amz-object-lock-mode";
const RETAIN_UNTIL: &str = "x-amz-object-lock-retain-until-date";
const LEGAL_HOLD: &str = "x-amz-object-lock-legal-hold";
/// The destination's limits, so that `--check` can list what exceeds them.
const MAX_HEADERS: usize = 100;
const MAX_METADATA_BYTES: usize = 8 * 1024;
const MAX_CONTENT_TYPE_BYTES: usize = 255;

#[derive(Debug, Default)]
pub(crate) struct VersionProperties {
    pub(crate) metadata: SortedHeaderMap,
    pub(crate) tags: SortedHeaderMap,
    /// `None` if there is no retention, or it has expired.
    pub(crate) retention: Option<ImportedRetention>,
    pub(crate) legal_hold: bool,
    /// Whether the source stores the object encrypted, in which case its ETag need not be an MD5.
    pub(crate) is_encrypted: bool,
}

impl ImportedRetention {
    fn parse(mode: &str, date: &str) -> Result<Option<Self>> {
        if mode.is_empty() {
            return Ok(None);
        }
        Ok(Self { is_compliance: mode.eq_ignore_ascii_case("COMPLIANCE"), until_ms: parse_time(date)? }.in_force())
    }

    pub(crate) fn in_force(self) -> Option<Self> {
        (self.until_ms > SharedClock::system().wall_ms()).then_some(self)
    }

    fn texts(self) -> (&'static str, String) {
        let date = i64::try_from(self.until_ms).ok().and_then(|ms| jiff::Timestamp::from_millisecond(ms).ok());
        (
            if self.is_compliance { "COMPLIANCE" } else { "GOVERNANCE" },
            format!("{:.3}", date.unwrap_or(jiff::Timestamp::MAX)),
        )
    }
}

/// Whether `one` protects at least as strictly and as long as `other`.
pub(crate) fn covers(one: Option<ImportedRetention>, other: Option<ImportedRetention>) -> bool {
    other.is_none_or(|other| {
        one.is_some_and(|one| one.until_ms >= other.until_ms && (one.is_compliance || !other.is_compliance))
    })
}

fn as_query(pairs: &SortedHeaderMap) -> String {
    pairs.iter().map(|(name, value)| format!("{}={}", encode(name), encode(value))).collect::<Vec<_>>().join("&")
}

pub(crate) fn metadata_of(response: &Response) -> Result<SortedHeaderMap> {
    let mut metadata = SortedHeaderMap::new();
    for (name, value) in response.headers() {
        if name.as_str().starts_with("x-amz-meta-") || (CONTENT_HEADERS.contains(&name.as_str()) && !value.is_empty()) {
            let text = std::str::from_utf8(value.as_bytes());
            let text = text
                .map_err(|_| ImportError::Unsupported(format!("its header {name} is not UTF-8")))?
                .replace('\t', " ");
            metadata.entry(name.to_string()).and_modify(|first| *first = format!("{first},{text}")).or_insert(text);
        }
    }
    Ok(metadata)
}

impl VersionProperties {
    pub(crate) fn baseline(&self) -> PropertyBaseline {
        let [metadata, tags] = [&self.metadata, &self.tags].map(|pairs| fingerprint(&as_query(pairs)));
        PropertyBaseline { metadata, tags, retention: self.retention, legal_hold: self.legal_hold }
    }

    /// The headers of a write, which stores the content and its protection in one step.
    pub(crate) fn headers(&self) -> SortedHeaderMap {
        let mut headers = self.metadata.clone();
        headers.extend((!self.tags.is_empty()).then(|| ("x-amz-tagging".to_owned(), as_query(&self.tags))));
        headers.extend(self.legal_hold.then(|| (LEGAL_HOLD.to_owned(), "ON".to_owned())));
        if let Some((mode, date)) = self.retention.map(ImportedRetention::texts) {
            headers.extend([(MODE.to_owned(), mode.to_owned()), (RETAIN_UNTIL.to_owned(), date)]);
        }
        headers
    }
}

/// Explains the failure to read a version that the source has listed.
pub(crate) fn unreadable(error: ImportError) -> ImportError {
    if matches!(error.status(), 404 | 405 | 412) && !error.is_fatal() { ImportError::source_changed() } else { error }
}

/// Checks that a response describes the listed version. The version id does not prove that, because a version with the
/// id `null` can be overwritten at any time.
pub(crate) fn check_unchanged(version: &ListedS3Version, response: &Response) -> Result<()> {
    let date = httpdate::parse_http_date(header(response, "last-modified")).ok();
    let seconds = date.and_then(|date| date.duration_since(UNIX_EPOCH).ok()).map(|since| since.as_secs());
    // Stores differ in how they round to seconds.
    let same_date = seconds.is_none_or(|seconds| seconds.abs_diff(version.date_ms / 1000) <= 1);
    let same_etag = header(response, "etag").trim_matches('"') == &*version.etag;
    if same_etag && same_date { Ok(()) } else { Err(ImportError::source_changed()) }
}

impl ImportJob<'_> {
    pub(crate) async fn subresource(
        &self,
        side: ImportSide,
        key: &str,
        version: &ListedS3Version,
        name: &'static str,
    ) -> Result<Option<String>> {
        self.endpoint(side).optional(&self.version_request(side, Method::GET, key, version).query(name, "")).await
    }

    async fn tags(&self, side: ImportSide, key: &str, version: &ListedS3Version) -> Result<SortedHeaderMap> {
        let Some(text) = self.subresource(side, key, version, "tagging").await? else {
            return Ok(SortedHeaderMap::new());
        };
        let document = xml::parse(&text, "Tagging")?;
        let tags = xml::all(document.root(), "Tag");
        Ok(tags.map(|tag| (xml::text(tag, "Key").to_owned(), xml::text(tag, "Value").to_owned())).collect())
    }

    pub(crate) async fn object_acl(
        &self,
        side: ImportSide,
        key: &str,
        version: &ListedS3Version,
    ) -> Result<Option<ImportAcl>> {
        self.subresource(side, key, version, "acl").await?.as_deref().map(ImportAcl::parse).transpose()
    }

    /// The properties of the source's version, from the response to reading it.
    pub(crate) async fn properties(
        &self,
        key: &str,
        version: &ListedS3Version,
        response: &Response,
    ) -> Result<VersionProperties> {
        check_unchanged(version, response)?;
        // Only with MinIO does a missing tag count mean that there are no tags. Amazon also omits it if the access key
        // may not read tags. Tags must not be lost silently, because a policy may depend on them.
        let is_untagged = self.traits.is_minio && matches!(header(response, "x-amz-tagging-count"), "" | "0");
        Ok(VersionProperties {
            metadata: metadata_of(response)?,
            tags: if is_untagged {
                SortedHeaderMap::new()
            } else {
                self.tags(ImportSide::Source, key, version).await.map_err(unreadable)?
            },
            retention: ImportedRetention::parse(header(response, MODE), header(response, RETAIN_UNTIL))?,
            legal_hold: header(response, LEGAL_HOLD).eq_ignore_ascii_case("ON"),
            is_encrypted: !header(response, "x-amz-server-side-encryption").is_empty(),
        })
    }

    pub(crate) async fn source_properties(&self, key: &str, version: &ListedS3Version) -> Result<VersionProperties> {
        let request = self.version_request(ImportSide::Source, Method::HEAD, key, version);
        self.properties(key, version, &self.source.call(&request).await.map_err(unreadable)?.0).await
    }

    /// Reads the tags and the lock of a version at the destination. It avoids `HEAD`, which an imported policy may
    /// deny.
    pub(crate) async fn dest_protection(&self, key: &str, version: &ListedS3Version) -> Result<VersionProperties> {
        let mut found = VersionProperties {
            tags: self.tags(ImportSide::Destination, key, version).await?,
            ..VersionProperties::default()
        };
        if self.traits.has_object_lock {
            if let Some(text) = self.subresource(ImportSide::Destination, key, version, "retention").await? {
                let document = xml::parse(&text, "Retention")?;
                let [mode, date] = ["Mode", "RetainUntilDate"].map(|name| xml::text(document.root_element(), name));
                found.retention = ImportedRetention::parse(mode, date)?;
            }
            let hold = self.subresource(ImportSide::Destination, key, version, "legal-hold").await?;
            found.legal_hold = hold.is_some_and(|text| text.contains("<Status>ON<"));
        }
        Ok(found)
    }

    /// Checks that a new version can be stored, and that the user has confirmed what storing it implies.
    pub(crate) fn check_importable(&self, properties: &VersionProperties) -> Result<()> {
        let VersionProperties { metadata, tags, .. } = properties;
        let stored = || metadata.iter().filter(|(name, _)| *name != "content-type");
        let bytes: usize = stored().chain(tags).map(|(name, value)| name.len() + value.len()).sum();
        let is_long_type = metadata.get("content-type").is_some_and(|text| text.len() > MAX_CONTENT_TYPE_BYTES);
        if bytes > MAX_METADATA_BYTES || stored().count() > MAX_HEADERS || is_long_type {
            let limits = "its metadata exceeds 100 entries, 8 KiB with its tags, or 255 bytes of content type";
            return Err(ImportError::Unsupported(limits.to_owned()));
        }
        if properties.is_encrypted && !self.options.unencrypted {
            let reason = "it is encrypted at the source, and would not be here: confirm with --unencrypted";
            return Err(ImportError::Unconfirmed(reason.to_owned()));
        }
        self.confirm_lock(properties.retention)
    }

    fn confirm_lock(&self, retention: Option<ImportedRetention>) -> Result<()> {
        match retention.filter(|retention| retention.is_compliance && !self.options.compliance_locks) {
            None => Ok(()),
            Some(retention) => Err(ImportError::Unconfirmed(format!(
                "nobody could delete it here before {}: confirm with --compliance-locks",
                retention.texts().1
            ))),
        }
    }

    /// Applies the source's changes of tags and lock since `base`. A property that was also changed at the destination
    /// is a conflict, but does not block the others.
    pub(crate) async fn update(
        &self,
        key: &str,
        dest: &ListedS3Version,
        base: Option<PropertyBaseline>,
        wanted: &VersionProperties,
    ) -> Result<()> {
        let (new, present) = (wanted.baseline(), self.dest_protection(key, dest).await?.baseline());
        let put = |name| self.version_request(ImportSide::Destination, Method::PUT, key, dest).query(name, "");
        let conflict =
            |property: &str| Err(ImportError::Conflict(format!("its {property} changed both here and at the source")));
        let mut changes: Vec<Result<S3ClientRequest>> = Vec::new();
        if present.tags != new.tags && base.is_none_or(|base| base.tags != new.tags) {
            let mut body = String::from("<Tagging><TagSet>");
            for (name, value) in &wanted.tags {
                body.push_str(&format!(
                    "<Tag><Key>{}</Key><Value>{}</Value></Tag>",
                    xml::escape(name),
                    xml::escape(value)
                ));
            }
            let is_unchanged = base.is_some_and(|base| base.tags == present.tags);
            changes.push(if is_unchanged {
                Ok(put("tagging").body(body + "</TagSet></Tagging>"))
            } else {
                conflict("tags")
            });
        }
        if present.legal_hold != new.legal_hold && base.is_none_or(|base| base.legal_hold != new.legal_hold) {
            let body = format!("<LegalHold><Status>{}</Status></LegalHold>", if new.legal_hold { "ON" } else { "OFF" });
            changes.push(if base.is_some() { Ok(put("legal-hold").body(body)) } else { conflict("legal hold") });
        }
        // A lock is only ever strengthened.
        let before = base.map(|base| base.retention.and_then(ImportedRetention::in_force));
        if let Some(retention) = new.retention
            && !covers(present.retention, new.retention)
            && before != Some(new.retention)
        {
            let (mode, date) = retention.texts();
            let body = format!("<Retention><Mode>{mode}</Mode><RetainUntilDate>{date}</RetainUntilDate></Retention>");
            let request = put("retention").header("x-amz-bypass-governance-retention", true).body(body);
            let extends =
                covers(new.retention, present.retention) && before.is_some_and(|it| covers(present.retention, it));
            changes.push(if extends {
                self.confirm_lock(new.retention).map(|()| request)
            } else {
                conflict("retention")
            });
        }
        if base.is_some_and(|base| base.metadata != new.metadata) {
            changes
                .push(Err(ImportError::Differs("its metadata changed at the source without a new version".to_owned())));
        }
        for request in changes.iter().flatten().filter(|_| !self.options.check) {
            self.destination.call(request).await?;
        }
        self.summary.borrow_mut().updated += u64::from(changes.iter().any(Result::is_ok));
        changes.into_iter().try_for_each(|change| change.map(drop))
    }
}

//! Lists the versions of a bucket. Stores sort keys differently, so a listing is collected before it is compared.

use std::collections::{BTreeMap, HashSet};

use reqwest::Method;
use roxmltree::Node;

use crate::endpoint::{ImportEndpoint, S3ClientRequest};
use crate::error::{ImportError, Result};
use crate::journal::fingerprint;
use crate::xml;

/// The versions of each key, oldest first.
pub(crate) type VersionListing = BTreeMap<String, Vec<ListedS3Version>>;

pub(crate) const NULL: &str = "null";

/// A version, a delete marker or a folder object.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ListedS3Version {
    pub(crate) id: Box<str>,
    pub(crate) etag: Box<str>,
    pub(crate) date_ms: u64,
    pub(crate) size: u64,
    pub(crate) is_marker: bool,
    pub(crate) is_latest: bool,
    /// Whether this version has the id `null` at the destination. That is always so for a folder object, whose key ends
    /// in a slash.
    pub(crate) is_null: bool,
    /// The fingerprint of its metadata, tags and lock, which only MinIO lists.
    pub(crate) listed: Option<u64>,
}

impl ListedS3Version {
    /// A fingerprint of the fields that are equal on both sides. It ignores the `-1` that the destination appends to an
    /// ETag that is not an MD5.
    pub(crate) fn content(&self) -> u64 {
        let Self { date_ms, size, is_marker, is_null, .. } = self;
        let etag = if *size == 0 { "" } else { self.etag.trim_end_matches("-1") };
        fingerprint(&format!("{date_ms} {size} {is_marker} {is_null} {etag}"))
    }

    /// A fingerprint that distinguishes this version from every other version of the key on the same side.
    pub(crate) fn identity(&self) -> u64 {
        fingerprint(&format!("{} {}", self.id, self.content()))
    }
}

pub(crate) fn versions_of<'a>(listing: &'a VersionListing, key: &str) -> &'a [ListedS3Version] {
    listing.get(key).map_or(&[], Vec::as_slice)
}

pub(crate) fn parse_time(text: &str) -> Result<u64> {
    // jiff's range ends a day before the date that is commonly used for "forever".
    let time = text.parse::<jiff::Timestamp>().ok().or(text.starts_with("9999-12-3").then_some(jiff::Timestamp::MAX));
    let time = time.ok_or_else(|| ImportError::Unsupported(format!("{text:?} is not a date")))?;
    Ok(u64::try_from(time.as_millisecond()).unwrap_or(0))
}

/// The names of all buckets.
///
/// # Errors
/// When the store refuses the credentials or does not respond.
pub async fn list_buckets(endpoint: &ImportEndpoint) -> Result<Vec<String>> {
    let (_, text) = endpoint.call(&S3ClientRequest::new(Method::GET, "", "")).await?;
    let document = xml::parse(&text, "ListAllMyBucketsResult")?;
    Ok(xml::all(document.root(), "Bucket").map(|bucket| xml::text(bucket, "Name").to_owned()).collect())
}

/// The listing calls of one bucket.
pub(crate) struct BucketLister<'a> {
    pub(crate) endpoint: &'a ImportEndpoint,
    pub(crate) bucket: &'a str,
    /// Whether to list with `ListObjectVersions`, which stores without versioning often lack.
    pub(crate) with_versions: bool,
    pub(crate) with_metadata: bool,
}

struct VersionListingPage {
    entries: Vec<(String, ListedS3Version)>,
    /// The parameters of the next page. Empty after the last one.
    next: Vec<(&'static str, String)>,
}

impl BucketLister<'_> {
    /// The keys below `prefix` that `wanted` accepts. It is called once for each version.
    pub(crate) async fn list(&self, prefix: &str, wanted: impl Fn(&str) -> bool) -> Result<VersionListing> {
        let (mut listing, mut position, mut visited) = (VersionListing::new(), Vec::new(), HashSet::new());
        loop {
            let VersionListingPage { entries, next } = self.page(prefix, &position).await?;
            for (key, version) in entries.into_iter().filter(|(key, _)| wanted(key)) {
                listing.entry(key).or_insert_with(|| Vec::with_capacity(1)).push(version);
            }
            if next.is_empty() {
                break;
            }
            if !visited.insert(next.clone()) {
                return Err(ImportError::Unsupported(format!("{} repeats a page of its listing", self.endpoint.side)));
            }
            position = next;
        }
        listing.retain(|key, versions| {
            sort_by_creation(key, versions);
            !versions.is_empty()
        });
        Ok(listing)
    }

    pub(crate) async fn latest(&self, key: &str) -> Result<Option<ListedS3Version>> {
        let page = self.page(key, &[("max-keys", "1".to_owned())]).await?;
        Ok(page.entries.into_iter().find(|(found, _)| found == key).map(|(_, version)| version))
    }

    async fn page(&self, prefix: &str, parameters: &[(&'static str, String)]) -> Result<VersionListingPage> {
        let mut request = S3ClientRequest::new(Method::GET, self.bucket, "").query("encoding-type", "url");
        request = if self.with_versions { request.query("versions", "") } else { request.query("list-type", "2") };
        request = request.query("prefix", prefix);
        for (name, value) in parameters.iter().filter(|(_, value)| !value.is_empty()) {
            request = request.query(name, value);
        }
        if self.with_metadata {
            // MinIO uses metadata names as element names even if XML does not allow them, so parsing may fail.
            let (_, text) = self.endpoint.call(&request.clone().query("metadata", "true")).await?;
            if let Ok(page) = parse_page(&text, self.with_versions) {
                return Ok(page);
            }
        }
        parse_page(&self.endpoint.call(&request).await?.1, self.with_versions)
    }
}

fn parse_page(text: &str, with_versions: bool) -> Result<VersionListingPage> {
    let document = xml::parse(text, if with_versions { "ListVersionsResult" } else { "ListBucketResult" })?;
    let root = document.root_element();
    let is_encoded = xml::text(root, "EncodingType") == "url";
    let decode = |text: &str| match is_encoded {
        true => percent_encoding::percent_decode_str(&text.replace('+', " ")).decode_utf8_lossy().into_owned(),
        false => text.to_owned(),
    };
    let mut entries = Vec::new();
    for node in root.children().filter(|node| matches!(node.tag_name().name(), "Version" | "DeleteMarker" | "Contents"))
    {
        let key = decode(xml::text(node, "Key"));
        let version = parse_version(node, key.ends_with('/'))?;
        entries.push((key, version));
    }
    let next = match (xml::text(root, "IsTruncated"), with_versions) {
        ("true", true) => vec![
            ("key-marker", decode(xml::text(root, "NextKeyMarker"))),
            ("version-id-marker", xml::text(root, "NextVersionIdMarker").to_owned()),
        ],
        ("true", false) => vec![("continuation-token", xml::text(root, "NextContinuationToken").to_owned())],
        _ => Vec::new(),
    };
    Ok(VersionListingPage { entries, next })
}

fn parse_version(node: Node<'_, '_>, is_folder: bool) -> Result<ListedS3Version> {
    let is_marker = node.tag_name().name() == "DeleteMarker";
    let id = Some(xml::text(node, "VersionId")).filter(|id| !id.is_empty()).unwrap_or(NULL);
    let size = if is_marker { Ok(0) } else { xml::text(node, "Size").parse() };
    let metadata = xml::all(node, "UserMetadata").next().map(xml::canonical).filter(|text| !text.is_empty());
    Ok(ListedS3Version {
        id: id.into(),
        etag: xml::text(node, "ETag").trim_matches('"').into(),
        date_ms: parse_time(xml::text(node, "LastModified"))?,
        size: size.map_err(|_| ImportError::Unsupported("the listing has an object without a size".to_owned()))?,
        is_marker,
        is_latest: xml::text(node, "IsLatest") != "false",
        is_null: is_folder || id == NULL,
        listed: metadata.map(|metadata| fingerprint(&(metadata + xml::text(node, "UserTags")))),
    })
}

/// Turns a key's entries from the order of the listing into the order of their creation.
fn sort_by_creation(key: &str, versions: &mut Vec<ListedS3Version>) {
    if versions.len() > 1 {
        // A key that changes between two pages can be listed again.
        let mut ids = HashSet::new();
        versions.retain(|version| ids.insert(version.id.clone()));
        // Some stores list all markers apart from the versions. Otherwise the listed order is more reliable than the
        // dates.
        if versions.windows(2).filter(|pair| pair[0].is_marker != pair[1].is_marker).count() == 1 {
            versions.sort_by_key(|version| std::cmp::Reverse(version.date_ms));
        }
        versions.sort_by_key(|version| !version.is_latest);
    }
    // The destination keeps no history for an empty folder object.
    if key.ends_with('/') && versions.iter().all(|version| version.size == 0) {
        versions.truncate(1);
        versions.retain(|version| !version.is_marker);
    }
    versions.reverse();
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn orders_markers_that_are_listed_apart() -> Result<()> {
        let entries = [("DeleteMarker", 2), ("Version", 3), ("Version", 1), ("Version", 1)].map(|(kind, day)| {
            format!(
                "<{kind}><Key>a+%2B</Key><VersionId>{day}</VersionId><IsLatest>{}</IsLatest><Size>1</Size>\
                 <LastModified>2020-01-0{day}T00:00:00Z</LastModified></{kind}>",
                day == 3
            )
        });
        let text =
            format!("<ListVersionsResult>{}<EncodingType>url</EncodingType></ListVersionsResult>", entries.concat());
        let (keys, mut versions): (Vec<_>, Vec<_>) = parse_page(&text, true)?.entries.into_iter().unzip();
        assert_eq!(keys[0], "a +");
        sort_by_creation("a +", &mut versions);
        assert_eq!(versions.iter().map(|version| &*version.id).collect::<Vec<_>>(), ["1", "2", "3"]);
        assert!(parse_page("<html/>", true).is_err());
        Ok(())
    }
}

//! MinIO's listing parameter `metadata=true`, which adds each object's metadata and tags.

use bytes::Bytes;
use futures_util::future::try_join_all;
use http::Uri;
use s3s::S3Result;

use super::metadata::{is_descriptive, is_metadata, media_type};
use super::session::S3Session;
use crate::markup::escaped;
use ringmaster_domain::iam::Action;
use ringmaster_domain::response::{ContentStat, Stat};
use ringmaster_domain::rows::VersionId;

/// The maximum page size when access to each object's metadata must be authorised separately.
const MAX_AUTHORISED: i32 = 50;

/// An object of a page, with its key, and its version in a listing of versions.
pub(super) type ListedObjectRef<'a> = (&'a str, Option<VersionId>, &'a Stat);

/// The XML to add to each object of a page.
#[derive(Clone)]
pub(super) struct ListedMetadata {
    end_tag: &'static str,
    elements: Vec<String>,
}

pub(super) fn is_requested(uri: &Uri) -> bool {
    let mut query = url::form_urlencoded::parse(uri.query().unwrap_or_default().as_bytes());
    query.any(|(name, value)| name == "metadata" && value == "true")
}

/// The number of entries to list for a request of `limit`.
pub(super) fn page_size(session: &S3Session, limit: i32, with_metadata: bool) -> usize {
    let limit = if with_metadata && !session.is_unrestricted() { limit.min(MAX_AUTHORISED) } else { limit };
    usize::try_from(limit).unwrap_or(0)
}

impl ListedMetadata {
    /// `end_tag` closes each of `objects` in the response.
    pub(super) async fn of(
        session: &S3Session,
        end_tag: &'static str,
        objects: Vec<ListedObjectRef<'_>>,
    ) -> S3Result<Self> {
        let described: Vec<_> = objects.into_iter().map(|object| describe(session, object)).collect();
        Ok(Self { end_tag, elements: try_join_all(described).await? })
    }

    /// Inserts each object's metadata into the XML response. Searching for the end tag is safe, because keys and other
    /// text in the document are escaped.
    pub(super) fn apply(&self, document: &[u8]) -> Option<Bytes> {
        let mut rest = std::str::from_utf8(document).ok()?;
        let mut completed = String::new();
        for elements in &self.elements {
            let (object, after) = rest.split_once(self.end_tag)?;
            completed.extend([object, elements.as_str(), self.end_tag]);
            rest = after;
        }
        Some((completed + rest).into())
    }
}

/// Returns the XML for an object's metadata and tags. Each is authorised separately, because the permission to list
/// objects includes neither.
async fn describe(session: &S3Session, (key, version, stat): ListedObjectRef<'_>) -> S3Result<String> {
    let mut output = String::new();
    let Some(content) = &stat.content else { return Ok(output) };
    let (read, read_tags) = match version {
        Some(_) => (Action::GetObjectVersion, Action::GetObjectVersionTagging),
        None => (Action::GetObject, Action::GetObjectTagging),
    };
    if session.may_on_listed(key, version, read).await? {
        output = user_metadata(content);
    }
    let tags = content.attributes.as_ref().map_or(&[][..], |attributes| &attributes.tags);
    if !tags.is_empty() && session.may_on_listed(key, version, read_tags).await? {
        let pairs = tags.iter().map(|tag| (&tag.name, &tag.value));
        let query = url::form_urlencoded::Serializer::new(String::new()).extend_pairs(pairs).finish();
        output.push_str(&element("UserTags", &query));
    }
    Ok(output)
}

fn user_metadata(content: &ContentStat) -> String {
    let mut elements = element("content-type", &media_type(Some(content.content_type.clone())));
    for header in content.attributes.iter().flat_map(|attributes| &attributes.headers) {
        let is_xml_name = header.name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte));
        if is_xml_name && is_descriptive(&header.name) {
            let name = if is_metadata(&header.name) { capitalized(&header.name) } else { header.name.clone() };
            elements.push_str(&element(&name, &header.value));
        }
    }
    format!("<UserMetadata>{elements}</UserMetadata>")
}

/// MinIO's spelling of a metadata name, such as `X-Amz-Meta-Owner`.
fn capitalized(name: &str) -> String {
    let previous = std::iter::once('-').chain(name.chars());
    name.chars()
        .zip(previous)
        .map(|(char, previous)| if previous == '-' { char.to_ascii_uppercase() } else { char })
        .collect()
}

fn element(name: &str, text: &str) -> String {
    format!("<{name}>{}</{name}>", escaped(text))
}

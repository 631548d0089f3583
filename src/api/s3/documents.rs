//! Reads the request bodies that are documents (XML, or a bucket policy), after the access checks in the `gate` module
//! have admitted the request.
//!
//! s3s skips CDATA sections, stray text and many unknown elements, which can turn a lifecycle rule for one prefix into
//! a rule for the whole bucket. So it never sees a client's XML: that is parsed by [`crate::xml`], checked against
//! [`schemas`], and written again with only known elements and escaped text.

mod schemas;

use bytes::Bytes;
use futures_util::StreamExt as _;
use http::{HeaderMap, Method};
use roxmltree::Node;
use s3s::{Body, HttpRequest, S3Error, S3Result, TrailingHeaders, s3_error};

use self::schemas::{ElementContent, ElementSchema};
use super::body::{DeclaredDigests, VerifyingBody};
use super::host::S3UrlTarget;
use crate::markup::escaped;
use crate::xml::{self, XmlError, XmlLimits, label};
use ringmaster_platform::task;

/// The largest document. A list of 10,000 parts has about 3 MB.
const MAX_BYTES: usize = 8 << 20;
/// A larger document is parsed on a blocking thread.
const MAX_INLINE_BYTES: usize = 32 << 10;
/// Enough for 1,000 indented objects of `DeleteObjects`, each element with a namespace declaration.
const LIMITS: XmlLimits = XmlLimits { nodes: 25_000, attributes: 10_000, attributes_in_scope: 32 };
/// Enough for 10,000 parts or 1,000 lifecycle rules, indented and with namespace declarations.
const LONG_LIST_LIMITS: XmlLimits = XmlLimits { nodes: 250_000, attributes: 50_000, ..LIMITS };

/// The body that s3s has parsed, for a handler that needs an element for which s3s has no field.
#[derive(Clone)]
pub(super) struct CheckedDocument(pub(super) Bytes);

/// Whether the body of an operation is a document.
pub(super) fn is_expected(operation: &str) -> bool {
    operation == "PutBucketPolicy" || schemas::root(operation).is_some()
}

/// Whether s3s may route a request to an operation with a document.
pub(super) fn is_possible(request: &HttpRequest, target: &S3UrlTarget) -> bool {
    let mut query = url::form_urlencoded::parse(request.uri().query().unwrap_or_default().as_bytes());
    let is_setting = |name: &str| matches!(name, "acl" | "legal-hold" | "retention" | "tagging");
    request.method() == Method::POST
        || (request.method() == Method::PUT && (!target.has_key || query.any(|(name, _)| is_setting(&name))))
}

/// Receives a document, verifies its checksums, and returns the body for s3s.
pub(super) async fn read(
    operation: &str,
    headers: &HeaderMap,
    body: Body,
    trailers: Option<TrailingHeaders>,
) -> S3Result<Bytes> {
    let (mut body, verification) = VerifyingBody::new(body.into(), claims(operation, headers)?, trailers);
    let mut received = Vec::new();
    while let Some(chunk) = body.next().await {
        let chunk =
            chunk.map_err(|error| verification.error().unwrap_or_else(|| s3_error!(IncompleteBody, "{error}")))?;
        if received.len() + chunk.len() > MAX_BYTES {
            return Err(s3_error!(MaxMessageLengthExceeded, "the document is larger than 8 MiB"));
        }
        received.extend_from_slice(&chunk);
    }
    let Some(root) = schemas::root(operation).filter(|_| !received.is_empty()) else { return Ok(received.into()) };
    let limits = match operation {
        "CompleteMultipartUpload" | "PutBucketLifecycleConfiguration" => LONG_LIST_LIMITS,
        _ => LIMITS,
    };
    if received.len() <= MAX_INLINE_BYTES {
        return rewrite(&received, root, limits);
    }
    task::spawn_blocking(move || rewrite(&received, root, limits)).await.map_err(S3Error::internal_error)?
}

/// Checks the `Tagging` document in a form, and returns it for s3s.
pub(super) fn tagging(text: &str) -> S3Result<Bytes> {
    rewrite(text.as_bytes(), schemas::TAGGING, LIMITS)
}

fn claims(operation: &str, headers: &HeaderMap) -> S3Result<DeclaredDigests> {
    let length = headers.get(http::header::CONTENT_LENGTH).and_then(|length| length.to_str().ok()?.parse().ok());
    if operation != "CompleteMultipartUpload" {
        return DeclaredDigests::of(headers, length);
    }
    // The checksum headers of `CompleteMultipartUpload` describe the object, not the request body.
    let md5 = headers.iter().filter(|(name, _)| name.as_str() == "content-md5");
    DeclaredDigests::of(&md5.map(|(name, value)| (name.clone(), value.clone())).collect(), length)
}

impl From<XmlError> for S3Error {
    fn from(error: XmlError) -> Self {
        s3_error!(MalformedXML, "{error}")
    }
}

fn rewrite(body: &[u8], root: ElementSchema, limits: XmlLimits) -> S3Result<Bytes> {
    let text = xml::decode(body)?;
    let document = xml::parse(&text, limits)?;
    let mut output = String::new();
    write_element(document.root_element(), &[root], &mut output)?;
    Ok(output.into())
}

/// Elements are matched by their local name, because clients send S3's namespace, older ones, or none.
fn write_element(node: Node<'_, '_>, expected: &[ElementSchema], output: &mut String) -> S3Result<()> {
    let Some(&(name, content)) = expected.iter().find(|(name, _)| *name == node.tag_name().name()) else {
        let parent_name = node.parent_element().map_or("the document", |parent| parent.tag_name().name());
        return Err(s3_error!(
            MalformedXML,
            "{} is not allowed in {parent_name}: correct it or remove it",
            label(node)
        ));
    };
    match content {
        ElementContent::Ignored => return Ok(()),
        ElementContent::Unimplemented => {
            if xml::text(node).is_ok_and(|text| matches!(text.trim(), "" | "false" | "Disabled")) {
                return Ok(());
            }
            return Err(s3_error!(NotImplemented, "the element {name} is not implemented: leave it out"));
        }
        ElementContent::Text => {
            write_start(node, name, output)?;
            output.push_str(&escaped(&xml::text(node)?));
        }
        ElementContent::Elements(children) => {
            write_start(node, name, output)?;
            for child in xml::elements(node)? {
                write_element(child, children, output)?;
            }
        }
    }
    output.extend(["</", name, ">"]);
    Ok(())
}

fn write_start(node: Node<'_, '_>, name: &str, output: &mut String) -> S3Result<()> {
    output.extend(["<", name]);
    for attribute in node.attributes() {
        if (name, attribute.name()) == ("Grantee", "type") {
            output.extend([" xsi:type=\"", &*escaped(attribute.value()), "\""]);
        } else if attribute.namespace().is_none() {
            // Refuse the attribute. If it were ignored, `<Filter Prefix="tmp/"/>` would be an empty filter and select
            // every object.
            return Err(s3_error!(MalformedXML, "the element {name} has an attribute: use a child element instead"));
        }
    }
    output.push('>');
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fuzz_rewriting_an_accepted_document_again_changes_nothing() {
        let valid = "<s:Tagging xmlns:s='urn:s'> <TagSet><Tag><Key>a<!---->&#13;</Key><Value><![CDATA[<]]></Value></Tag>\
                     </TagSet></s:Tagging>";
        let plain = "<Tagging><TagSet><Tag><Key>a&#13;</Key><Value>&lt;</Value></Tag></TagSet></Tagging>";
        assert_eq!(tagging(valid).ok(), Some(Bytes::from(plain)));
        ringmaster_testkit::fuzz::try_text(&[valid], |text| {
            if let Ok(once) = tagging(text) {
                assert_eq!(rewrite(&once, schemas::TAGGING, LIMITS).ok(), Some(once));
            }
        });
    }

    #[test]
    fn the_longest_list_of_parts_is_within_the_limits() {
        let field = |name| format!("\n<{name} xmlns=''>1</{name}>");
        let part = format!("\n<Part xmlns=''>{}\n</Part>", ["ETag", "PartNumber", "ChecksumSHA1"].map(field).concat());
        let list = format!("<CompleteMultipartUpload>{}</CompleteMultipartUpload>", part.repeat(10_000));
        let root = schemas::root("CompleteMultipartUpload").expect("it has a document");
        assert!(rewrite(list.as_bytes(), root, LONG_LIST_LIMITS).is_ok());
    }
}

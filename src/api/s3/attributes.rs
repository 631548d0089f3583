//! `GetObjectAttributes`: an object's metadata, including its parts.

use bytes::Bytes;
use s3s::dto::*;
use s3s::{S3Result, s3_error};

use super::metadata::{format_checksum, put_checksum};
use super::session::S3Session;
use super::time::timestamp;
use super::{etag, names, version_ids, versions};
use ringmaster_domain::attributes::VersionAttributes;
use ringmaster_domain::query::PieceStat;
use ringmaster_domain::response::ContentStat;

/// Maximum parts per response.
const MAX_PARTS: i32 = 1000;

pub(super) async fn get(session: &S3Session, input: GetObjectAttributesInput) -> S3Result<GetObjectAttributesOutput> {
    let versions::FoundObjectVersion { stat, version_id } =
        versions::find(session, &input.bucket, &input.key, input.version_id.as_deref()).await?;
    let content = stat.content.as_ref().ok_or_else(names::no_key)?;
    // The header lists the attributes in one comma-separated value.
    let requested = input.object_attributes.iter().flat_map(|requested| requested.as_str().split(','));
    let requested: Vec<&str> = requested.map(str::trim).collect();
    let wants = |name: &str| requested.contains(&name);
    let attributes = content.attributes.as_deref();
    let checksum = attributes.and_then(|attributes| Some((attributes.checksums.first()?, attributes.parts)));
    let checksum = checksum.filter(|_| wants(ObjectAttributes::CHECKSUM)).map(|(checksum, parts)| {
        let (value, kind) = format_checksum(checksum, parts);
        let mut output = Checksum { checksum_type: Some(kind), ..Checksum::default() };
        put_checksum!(output, checksum.algorithm, Some(value));
        output
    });
    let object_parts =
        match attributes.filter(|attributes| attributes.parts > 0 && wants(ObjectAttributes::OBJECT_PARTS)) {
            Some(attributes) => Some(parts(session, &input, content, attributes).await?),
            None => None,
        };
    Ok(GetObjectAttributesOutput {
        checksum,
        e_tag: Some(etag::of(content)).filter(|_| wants(ObjectAttributes::ETAG)),
        last_modified: Some(timestamp(stat.modified_at)),
        object_parts,
        object_size: i64::try_from(content.size).ok().filter(|_| wants(ObjectAttributes::OBJECT_SIZE)),
        storage_class: Some(StorageClass::from_static(StorageClass::STANDARD))
            .filter(|_| wants(ObjectAttributes::STORAGE_CLASS)),
        version_id,
        ..GetObjectAttributesOutput::default()
    })
}

async fn parts(
    session: &S3Session,
    input: &GetObjectAttributesInput,
    content: &ContentStat,
    attributes: &VersionAttributes,
) -> S3Result<GetObjectAttributesParts> {
    let invalid = |_| s3_error!(InvalidArgument, "x-amz-max-parts and x-amz-part-number-marker must not be negative");
    let after = u32::try_from(input.part_number_marker.unwrap_or(0)).map_err(invalid)?;
    let limit = usize::try_from(input.max_parts.unwrap_or(MAX_PARTS).min(MAX_PARTS)).map_err(invalid)?;
    let object = names::existing(&input.bucket, &input.key)?;
    let id = version_ids::parse(input.version_id.as_deref())?;
    let found = session.caller.pieces(session.at(&object.path), id, after, limit).await;
    let found = match found {
        // The object was replaced after the lookup. The response describes the earlier content, whose parts are no
        // longer available.
        Ok((content_id, _)) if content_id != content.content_id => Vec::new(),
        Ok((_, found)) => found,
        Err(error) => return Err(versions::read_error(session, &input.bucket, &object, id, error).await),
    };
    let last = found.last().map_or(after, |last| last.number);
    let more = !found.is_empty() && last < attributes.parts;
    let number = |number: u32| i32::try_from(number).ok();
    Ok(GetObjectAttributesParts {
        is_truncated: Some(more),
        max_parts: i32::try_from(limit).ok(),
        next_part_number_marker: number(last).filter(|_| more),
        part_number_marker: number(after),
        parts: Some(found.iter().map(object_part).collect()),
        total_parts_count: number(attributes.parts),
    })
}

fn object_part(piece: &PieceStat) -> ObjectPart {
    let mut part = ObjectPart {
        part_number: i32::try_from(piece.number).ok(),
        size: i64::try_from(piece.bytes.end - piece.bytes.start).ok(),
        ..ObjectPart::default()
    };
    if let Some(checksum) = &piece.checksum {
        put_checksum!(part, checksum.algorithm, Some(format_checksum(checksum, 0).0));
    }
    part
}

/// Removes the quotes around the ETag. Amazon omits them in this response only, but s3s always adds them.
pub(super) fn unquote_etag(response: &[u8]) -> Option<Bytes> {
    let text = std::str::from_utf8(response).ok()?;
    let (before, rest) = text.split_once("<ETag>")?;
    let (tag, after) = rest.split_once("</ETag>")?;
    let tag = tag.replace("&quot;", "").replace('"', "");
    Some(format!("{before}<ETag>{tag}</ETag>{after}").into())
}

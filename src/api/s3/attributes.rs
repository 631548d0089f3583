//! `GetObjectAttributes`: an object's metadata, including its parts.

use bytes::Bytes;
use s3s::dto::*;
use s3s::{S3Result, s3_error};

use super::metadata::{put_checksum, written};
use super::session::S3Session;
use super::time::stamp;
use super::{etag, names, version_ids, versions};
use ringmaster_domain::attributes::Attributes;
use ringmaster_domain::query::PieceStat;
use ringmaster_domain::response::ContentStat;

/// Maximum parts per response.
const PAGE: i32 = 1000;

pub(super) async fn get(door: &S3Session, input: GetObjectAttributesInput) -> S3Result<GetObjectAttributesOutput> {
    let versions::Found { stat, version_id } =
        versions::find(door, &input.bucket, &input.key, input.version_id.as_deref()).await?;
    let content = stat.content.as_ref().ok_or_else(names::no_key)?;
    // The header lists the attributes in one comma-separated value.
    let asked = input.object_attributes.iter().flat_map(|asked| asked.as_str().split(','));
    let asked: Vec<&str> = asked.map(str::trim).collect();
    let wants = |name: &str| asked.contains(&name);
    let said = content.attributes.as_deref();
    let checksum = said.and_then(|said| Some((said.checksums.first()?, said.parts)));
    let checksum = checksum.filter(|_| wants(ObjectAttributes::CHECKSUM)).map(|(checksum, parts)| {
        let (value, kind) = written(checksum, parts);
        let mut told = Checksum { checksum_type: Some(kind), ..Checksum::default() };
        put_checksum!(told, checksum.algorithm, Some(value));
        told
    });
    let object_parts = match said.filter(|said| said.parts > 0 && wants(ObjectAttributes::OBJECT_PARTS)) {
        Some(said) => Some(parts(door, &input, content, said).await?),
        None => None,
    };
    Ok(GetObjectAttributesOutput {
        checksum,
        e_tag: Some(etag::of(content)).filter(|_| wants(ObjectAttributes::ETAG)),
        last_modified: Some(stamp(stat.modified_at)),
        object_parts,
        object_size: i64::try_from(content.size).ok().filter(|_| wants(ObjectAttributes::OBJECT_SIZE)),
        storage_class: Some(StorageClass::from_static(StorageClass::STANDARD))
            .filter(|_| wants(ObjectAttributes::STORAGE_CLASS)),
        version_id,
        ..GetObjectAttributesOutput::default()
    })
}

async fn parts(
    door: &S3Session,
    input: &GetObjectAttributesInput,
    content: &ContentStat,
    said: &Attributes,
) -> S3Result<GetObjectAttributesParts> {
    let wrong = |_| s3_error!(InvalidArgument, "x-amz-max-parts and x-amz-part-number-marker must not be negative");
    let after = u32::try_from(input.part_number_marker.unwrap_or(0)).map_err(wrong)?;
    let limit = usize::try_from(input.max_parts.unwrap_or(PAGE).min(PAGE)).map_err(wrong)?;
    let object = names::existing(&input.bucket, &input.key)?;
    let id = version_ids::parse(input.version_id.as_deref())?;
    let found = door.caller.pieces(door.at(&object.path), id, after, limit).await;
    let found = match found {
        // The object was replaced after the lookup. The response describes the earlier content, whose parts are no
        // longer available.
        Ok((of, _)) if of != content.content_id => Vec::new(),
        Ok((_, found)) => found,
        Err(error) => return Err(versions::unreadable(door, &input.bucket, &object, id, error).await),
    };
    let last = found.last().map_or(after, |last| last.number);
    let more = !found.is_empty() && last < said.parts;
    let number = |number: u32| i32::try_from(number).ok();
    Ok(GetObjectAttributesParts {
        is_truncated: Some(more),
        max_parts: i32::try_from(limit).ok(),
        next_part_number_marker: number(last).filter(|_| more),
        part_number_marker: number(after),
        parts: Some(found.iter().map(told).collect()),
        total_parts_count: number(said.parts),
    })
}

fn told(piece: &PieceStat) -> ObjectPart {
    let mut part = ObjectPart {
        part_number: i32::try_from(piece.number).ok(),
        size: i64::try_from(piece.bytes.end - piece.bytes.start).ok(),
        ..ObjectPart::default()
    };
    if let Some(checksum) = &piece.checksum {
        put_checksum!(part, checksum.algorithm, Some(written(checksum, 0).0));
    }
    part
}

/// Removes the quotes around the ETag. Amazon omits them in this response only, but s3s always adds them.
pub(super) fn unquoted(answer: &[u8]) -> Option<Bytes> {
    let text = std::str::from_utf8(answer).ok()?;
    let (before, rest) = text.split_once("<ETag>")?;
    let (tag, after) = rest.split_once("</ETag>")?;
    let tag = tag.replace("&quot;", "").replace('"', "");
    Some(format!("{before}<ETag>{tag}</ETag>{after}").into())
}

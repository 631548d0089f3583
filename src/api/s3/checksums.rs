//! Derives the checksum of a multipart object from its parts' checksums, so that no data is read again.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use crc_fast::{CrcAlgorithm, checksum_combine};
use s3s::dto::{ChecksumType, CompleteMultipartUploadInput, CompletedPart};
use s3s::{S3Result, s3_error};

use super::body::digest;
use super::error::{S3ResourceKind, to_s3};
use super::metadata::format_checksum;
use super::session::S3Session;
use ringmaster_domain::ContentId;
use ringmaster_domain::attributes::{ChecksumKind, ClientChecksum};
use ringmaster_domain::rows::Part;
use ringmaster_protocol::problem::Code;

/// The header under which an upload stores the checksum type, if its client chose one.
pub(super) const CHECKSUM_TYPE_HEADER: &str = "x-amz-checksum-type";

/// The checksum that the client claims for the whole object.
fn claimed(input: &CompleteMultipartUploadInput) -> S3Result<Option<&String>> {
    let claims = [&input.checksum_crc32, &input.checksum_crc32c, &input.checksum_crc64nvme];
    let digests = [&input.checksum_sha1, &input.checksum_sha256];
    let mut all = claims.into_iter().chain(digests).flatten();
    match (all.next(), all.next()) {
        (first, None) => Ok(first),
        _ => Err(s3_error!(InvalidRequest, "the request has two checksums: send one")),
    }
}

/// Compares a part's checksums in the completion request with the checksum that was stored when the part was uploaded.
fn check_listed(listed: &CompletedPart, stored: &Part) -> S3Result<()> {
    let claims = [
        (ChecksumKind::Crc32, &listed.checksum_crc32),
        (ChecksumKind::Crc32c, &listed.checksum_crc32c),
        (ChecksumKind::Crc64Nvme, &listed.checksum_crc64nvme),
        (ChecksumKind::Sha1, &listed.checksum_sha1),
        (ChecksumKind::Sha256, &listed.checksum_sha256),
    ];
    let stored = part_checksum(stored).map(|(_, sum)| (sum.algorithm, format_checksum(&sum, 0).0));
    for (algorithm, claim) in claims {
        let Some(claim) = claim.as_ref().filter(|claim| !claim.is_empty()) else { continue };
        if stored != Some((algorithm, claim.clone())) {
            let number = listed.part_number.unwrap_or_default();
            return Err(s3_error!(
                InvalidPart,
                "the checksum of part {number} in the list does not match the uploaded part"
            ));
        }
    }
    Ok(())
}

/// Returns the object's checksum if every listed part has one. Also verifies the checksum and the size that the client
/// declares.
///
/// # Errors
/// When a declared value does not match, or cannot be verified.
pub(super) async fn of_object(
    session: &S3Session,
    id: ContentId,
    numbers: impl Iterator<Item = u32>,
    input: &CompleteMultipartUploadInput,
) -> S3Result<Option<ClientChecksum>> {
    let claimed = claimed(input)?;
    let (multipart, parts) = match session.caller.all_parts(id).await {
        Ok(found) => found,
        Err(error) if error.code == Code::NotFound => return Ok(None),
        Err(error) => return Err(to_s3(error, S3ResourceKind::Upload)),
    };
    let chosen: Option<Vec<&Part>> = numbers.map(|number| parts.get(&number)).collect();
    // A missing part either never existed, or was already checked and attached by an earlier attempt at this
    // completion.
    let Some(chosen) = chosen else { return Ok(None) };
    let listed = input.multipart_upload.iter().flat_map(|upload| upload.parts.iter().flatten());
    listed.zip(&chosen).try_for_each(|(listed, stored)| check_listed(listed, stored))?;
    let size: u64 = chosen.iter().map(|part| part.size).sum();
    if input.mpu_object_size.is_some_and(|declared| u64::try_from(declared) != Ok(size)) {
        return Err(s3_error!(
            InvalidRequest,
            "the parts have {size} bytes in total, which differs from the size in the request"
        ));
    }
    let attributes = multipart.upload.attributes.as_ref();
    let kind =
        attributes.and_then(|attributes| attributes.headers.iter().find(|header| header.name == CHECKSUM_TYPE_HEADER));
    let sums: Option<Vec<(u64, ClientChecksum)>> = chosen.into_iter().map(part_checksum).collect();
    let combined = sums.and_then(|sums| Some((combine(&sums, kind.map(|kind| kind.value.as_str()))?, sums.len())));
    match (combined, claimed) {
        (Some((sum, parts)), Some(declared)) => {
            let text = format_checksum(&sum, u32::try_from(parts).unwrap_or(0)).0;
            // Clients may send a composite checksum without its part count suffix.
            if text == *declared || text.split('-').next() == Some(declared) {
                return Ok(Some(sum));
            }
            Err(s3_error!(BadDigest, "the checksum of the combined parts is {text}, not {declared}: upload them again"))
        }
        (None, Some(_)) => Err(s3_error!(
            InvalidRequest,
            "the object checksum cannot be verified, because the parts do not all have a checksum of that algorithm: \
             omit it, or upload each part with its checksum"
        )),
        (combined, None) => Ok(combined.map(|(sum, _)| sum)),
    }
}

fn part_checksum(part: &Part) -> Option<(u64, ClientChecksum)> {
    Some((part.size, part.attributes.as_ref()?.checksums.first()?.clone()))
}

/// Combines the parts' checksums. Returns `None` if they use different algorithms.
fn combine(parts: &[(u64, ClientChecksum)], kind: Option<&str>) -> Option<ClientChecksum> {
    let algorithm = parts.first()?.1.algorithm;
    if parts.iter().any(|(_, part)| part.algorithm != algorithm) {
        return None;
    }
    let crc = match algorithm {
        ChecksumKind::Crc32 => Some(CrcAlgorithm::Crc32IsoHdlc),
        ChecksumKind::Crc32c => Some(CrcAlgorithm::Crc32Iscsi),
        ChecksumKind::Crc64Nvme => Some(CrcAlgorithm::Crc64Nvme),
        ChecksumKind::Sha1 | ChecksumKind::Sha256 => None,
    };
    // CRC64NVME is always a full-object checksum.
    let is_full_object = kind == Some(ChecksumType::FULL_OBJECT) || algorithm == ChecksumKind::Crc64Nvme;
    match crc.filter(|_| is_full_object) {
        Some(crc) => {
            let number = |sum: &ClientChecksum| sum.value.iter().fold(0, |number, byte| number << 8 | u64::from(*byte));
            let (first, rest) = parts.split_first()?;
            let add = |sum, (size, part): &(u64, ClientChecksum)| checksum_combine(crc, sum, number(part), *size);
            let sum = rest.iter().fold(number(&first.1), add).to_be_bytes();
            Some(ClientChecksum { algorithm, value: sum[8 - algorithm.length()..].to_vec(), composite: false })
        }
        None => {
            let sums: Vec<u8> = parts.iter().flat_map(|(_, part)| part.value.iter().copied()).collect();
            let value = STANDARD.decode(digest(algorithm, &sums)).ok()?;
            Some(ClientChecksum { algorithm, value, composite: true })
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn combines_part_checksums() {
        let (one, two) = (b"the first part, ".as_slice(), b"and the second".as_slice());
        let whole = [one, two].concat();
        for algorithm in [
            ChecksumKind::Crc32,
            ChecksumKind::Crc32c,
            ChecksumKind::Crc64Nvme,
            ChecksumKind::Sha1,
            ChecksumKind::Sha256,
        ] {
            let value = |bytes: &[u8]| STANDARD.decode(digest(algorithm, bytes)).expect("base64");
            let part = |bytes: &[u8]| {
                (bytes.len() as u64, ClientChecksum { algorithm, value: value(bytes), composite: false })
            };
            let parts = [part(one), part(two)];
            let sum = combine(&parts, Some(ChecksumType::FULL_OBJECT)).expect("a checksum");
            if sum.composite {
                assert!(matches!(algorithm, ChecksumKind::Sha1 | ChecksumKind::Sha256));
                assert_eq!(sum.value, value(&[value(one), value(two)].concat()));
            } else {
                assert_eq!(sum.value, value(&whole), "{algorithm:?}");
            }
            assert_eq!(combine(&parts, None).expect("a checksum").composite, algorithm != ChecksumKind::Crc64Nvme);
        }
        assert_eq!(combine(&[], None), None);
    }
}

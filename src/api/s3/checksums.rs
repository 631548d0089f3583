//! Derives the checksum of a multipart object from its parts' checksums, so that no data is read again.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use crc_fast::{CrcAlgorithm, checksum_combine};
use s3s::dto::{ChecksumType, CompleteMultipartUploadInput, CompletedPart};
use s3s::{S3Result, s3_error};

use super::body::digest;
use super::error::{About, of};
use super::metadata::written;
use super::session::S3Session;
use ringmaster_domain::ContentId;
use ringmaster_domain::attributes::{Algorithm, Checksum};
use ringmaster_domain::rows::Part;
use ringmaster_protocol::problem::Code;

/// The header under which an upload stores the checksum type, if its client chose one.
pub(super) const KIND: &str = "x-amz-checksum-type";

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

/// Compares the checksums that the list gives for a part with the one that the part was stored with.
fn check_listed(listed: &CompletedPart, stored: &Part) -> S3Result<()> {
    let claims = [
        (Algorithm::Crc32, &listed.checksum_crc32),
        (Algorithm::Crc32c, &listed.checksum_crc32c),
        (Algorithm::Crc64Nvme, &listed.checksum_crc64nvme),
        (Algorithm::Sha1, &listed.checksum_sha1),
        (Algorithm::Sha256, &listed.checksum_sha256),
    ];
    let stored = of_part(stored).map(|(_, sum)| (sum.algorithm, written(&sum, 0).0));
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
pub(super) async fn whole(
    door: &S3Session,
    id: ContentId,
    numbers: impl Iterator<Item = u32>,
    input: &CompleteMultipartUploadInput,
) -> S3Result<Option<Checksum>> {
    let claimed = claimed(input)?;
    let (begun, parts) = match door.caller.all_parts(id).await {
        Ok(found) => found,
        Err(error) if error.code == Code::NotFound => return Ok(None),
        Err(error) => return Err(of(error, About::Upload)),
    };
    let chosen: Option<Vec<&Part>> = numbers.map(|number| parts.get(&number)).collect();
    // A missing part either never existed, or was already checked and attached by an earlier attempt at this
    // completion.
    let Some(chosen) = chosen else { return Ok(None) };
    let listed = input.multipart_upload.iter().flat_map(|upload| upload.parts.iter().flatten());
    listed.zip(&chosen).try_for_each(|(listed, stored)| check_listed(listed, stored))?;
    let size: u64 = chosen.iter().map(|part| part.size).sum();
    if input.mpu_object_size.is_some_and(|said| u64::try_from(said) != Ok(size)) {
        return Err(s3_error!(
            InvalidRequest,
            "the parts have {size} bytes in total, which differs from the size in the request"
        ));
    }
    let said = begun.upload.attributes.as_ref();
    let kind = said.and_then(|said| said.headers.iter().find(|header| header.name == KIND));
    let sums: Option<Vec<(u64, Checksum)>> = chosen.into_iter().map(of_part).collect();
    let made = sums.and_then(|sums| Some((joined(&sums, kind.map(|kind| kind.value.as_str()))?, sums.len())));
    match (made, claimed) {
        (Some((sum, parts)), Some(said)) => {
            let text = written(&sum, u32::try_from(parts).unwrap_or(0)).0;
            // Clients may send a composite checksum without its part count suffix.
            if text == *said || text.split('-').next() == Some(said) {
                return Ok(Some(sum));
            }
            Err(s3_error!(BadDigest, "the checksum of the combined parts is {text}, not {said}: upload them again"))
        }
        (None, Some(_)) => Err(s3_error!(
            InvalidRequest,
            "the object checksum cannot be verified, because the parts do not all have a checksum of that algorithm: \
             omit it, or upload each part with its checksum"
        )),
        (made, None) => Ok(made.map(|(sum, _)| sum)),
    }
}

fn of_part(part: &Part) -> Option<(u64, Checksum)> {
    Some((part.size, part.attributes.as_ref()?.checksums.first()?.clone()))
}

/// Combines the parts' checksums. Returns `None` if they use different algorithms.
fn joined(parts: &[(u64, Checksum)], kind: Option<&str>) -> Option<Checksum> {
    let algorithm = parts.first()?.1.algorithm;
    if parts.iter().any(|(_, part)| part.algorithm != algorithm) {
        return None;
    }
    let crc = match algorithm {
        Algorithm::Crc32 => Some(CrcAlgorithm::Crc32IsoHdlc),
        Algorithm::Crc32c => Some(CrcAlgorithm::Crc32Iscsi),
        Algorithm::Crc64Nvme => Some(CrcAlgorithm::Crc64Nvme),
        Algorithm::Sha1 | Algorithm::Sha256 => None,
    };
    // CRC64NVME is always a full-object checksum.
    let of_whole = kind == Some(ChecksumType::FULL_OBJECT) || algorithm == Algorithm::Crc64Nvme;
    match crc.filter(|_| of_whole) {
        Some(crc) => {
            let number = |sum: &Checksum| sum.value.iter().fold(0, |number, byte| number << 8 | u64::from(*byte));
            let (first, rest) = parts.split_first()?;
            let add = |sum, (size, part): &(u64, Checksum)| checksum_combine(crc, sum, number(part), *size);
            let sum = rest.iter().fold(number(&first.1), add).to_be_bytes();
            Some(Checksum { algorithm, value: sum[8 - algorithm.length()..].to_vec(), composite: false })
        }
        None => {
            let sums: Vec<u8> = parts.iter().flat_map(|(_, part)| part.value.iter().copied()).collect();
            let value = STANDARD.decode(digest(algorithm, &sums)).ok()?;
            Some(Checksum { algorithm, value, composite: true })
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn that_of_a_whole_is_made_of_those_of_its_parts() {
        let (one, two) = (b"the first part, ".as_slice(), b"and the second".as_slice());
        let whole = [one, two].concat();
        for algorithm in [Algorithm::Crc32, Algorithm::Crc32c, Algorithm::Crc64Nvme, Algorithm::Sha1, Algorithm::Sha256]
        {
            let value = |bytes: &[u8]| STANDARD.decode(digest(algorithm, bytes)).expect("base64");
            let part =
                |bytes: &[u8]| (bytes.len() as u64, Checksum { algorithm, value: value(bytes), composite: false });
            let parts = [part(one), part(two)];
            let sum = joined(&parts, Some(ChecksumType::FULL_OBJECT)).expect("a checksum");
            if sum.composite {
                assert!(matches!(algorithm, Algorithm::Sha1 | Algorithm::Sha256));
                assert_eq!(sum.value, value(&[value(one), value(two)].concat()));
            } else {
                assert_eq!(sum.value, value(&whole), "{algorithm:?}");
            }
            assert_eq!(joined(&parts, None).expect("a checksum").composite, algorithm != Algorithm::Crc64Nvme);
        }
        assert_eq!(joined(&[], None), None);
    }
}

//! Compares one key after the copy, from fresh listings of both sides.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use reqwest::{Method, Response};

use crate::error::{ImportError, ImportSide, Result};
use crate::job::ImportJob;
use crate::listing::ListedS3Version;
use crate::object::{covers, metadata_of, unreadable};
use crate::replay::plan_key;
use ringmaster_platform::hashing::Sha256Hasher;

pub(crate) async fn compare_key(
    job: &ImportJob<'_>,
    key: &str,
    source: &[ListedS3Version],
    dest: &[ListedS3Version],
) -> Result<()> {
    let Some(plan) = plan_key(job, key, source, dest)? else { return Ok(()) };
    plan.gap.map_or(Ok(()), Err)?;
    if !source.iter().map(ListedS3Version::content).eq(dest.iter().map(ListedS3Version::content)) {
        return Err(ImportError::source_changed());
    }
    for (source, imported) in source.iter().zip(&plan.imported).filter(|(source, _)| !source.is_marker) {
        if source.listed.zip(imported.record.listed).is_some_and(|(now, before)| now != before) {
            return Err(ImportError::source_changed());
        }
        if job.options.verify {
            Box::pin(verify(job, key, source, imported.dest)).await?;
        }
    }
    Ok(())
}

async fn verify(job: &ImportJob<'_>, key: &str, source: &ListedS3Version, dest: &ListedS3Version) -> Result<()> {
    let (original, expected) = download(job, ImportSide::Source, key, source).await.map_err(unreadable)?;
    let (copy, digest) = download(job, ImportSide::Destination, key, dest).await?;
    let (wanted, found) = (job.properties(key, source, &original).await?, job.dest_protection(key, dest).await?);
    let metadata = metadata_of(&copy)?;
    let is_preserved = |(name, value): (&String, &String)| {
        metadata.get(name).is_some_and(|shown| shown == value || decode_words(shown).as_ref() == Some(value))
    };
    let checks = [
        ("content", digest == expected),
        ("metadata", wanted.metadata.iter().all(is_preserved)),
        ("tags", wanted.tags == found.tags),
        ("legal hold", wanted.legal_hold == found.legal_hold),
        ("retention", covers(found.retention, wanted.retention)),
    ];
    checks.into_iter().find(|(_, is_equal)| !is_equal).map_or(Ok(()), |(property, _)| {
        Err(ImportError::Differs(format!("version {} differs from the source in its {property}", dest.id)))
    })
}

/// Decodes the RFC 2047 words in which the destination shows non-ASCII metadata.
fn decode_words(text: &str) -> Option<String> {
    let decode = |word: &str| STANDARD.decode(word.strip_prefix("=?UTF-8?B?")?.strip_suffix("?=")?).ok();
    String::from_utf8(text.split(' ').map(decode).collect::<Option<Vec<_>>>()?.concat()).ok()
}

/// Returns the head of the response and the SHA-256 of its body.
async fn download(
    job: &ImportJob<'_>,
    side: ImportSide,
    key: &str,
    version: &ListedS3Version,
) -> Result<(Response, [u8; 32])> {
    let (endpoint, request) = (job.endpoint(side), job.version_request(side, Method::GET, key, version));
    let mut backoff = endpoint.backoff();
    loop {
        let attempt = async {
            let (mut response, mut hasher) = (endpoint.send(&request).await?, Sha256Hasher::new());
            while let Some(chunk) = endpoint.chunk(&mut response).await? {
                hasher.update(chunk);
            }
            Ok::<_, ImportError>((response, hasher.finish().0))
        };
        match attempt.await {
            Err(error) => backoff.after(error).await?,
            done => return done,
        }
    }
}

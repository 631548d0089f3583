//! Compares one key after the copy, from fresh listings of both sides.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use reqwest::{Method, Response};

use crate::error::{Error, Result, Side};
use crate::job::Job;
use crate::listing::Version;
use crate::object::{covers, metadata_of, unreadable};
use crate::replay::plan_key;
use ringmaster_platform::hashing::Hasher;

pub(crate) async fn compare_key(job: &Job<'_>, key: &str, source: &[Version], here: &[Version]) -> Result<()> {
    let Some(plan) = plan_key(job, key, source, here)? else { return Ok(()) };
    plan.gap.map_or(Ok(()), Err)?;
    if !source.iter().map(Version::content).eq(here.iter().map(Version::content)) {
        return Err(Error::source_changed());
    }
    for (source, imported) in source.iter().zip(&plan.imported).filter(|(source, _)| !source.is_marker) {
        if source.listed.zip(imported.record.listed).is_some_and(|(now, before)| now != before) {
            return Err(Error::source_changed());
        }
        if job.options.verify {
            Box::pin(verify(job, key, source, imported.here)).await?;
        }
    }
    Ok(())
}

async fn verify(job: &Job<'_>, key: &str, source: &Version, here: &Version) -> Result<()> {
    let (original, expected) = download(job, Side::Source, key, source).await.map_err(unreadable)?;
    let (copy, digest) = download(job, Side::Destination, key, here).await?;
    let (wanted, found) = (job.properties(key, source, &original).await?, job.protection_here(key, here).await?);
    let metadata = metadata_of(&copy)?;
    let is_kept = |(name, value): (&String, &String)| {
        metadata.get(name).is_some_and(|shown| shown == value || decode_words(shown).as_ref() == Some(value))
    };
    let checks = [
        ("content", digest == expected),
        ("metadata", wanted.metadata.iter().all(is_kept)),
        ("tags", wanted.tags == found.tags),
        ("legal hold", wanted.legal_hold == found.legal_hold),
        ("retention", covers(found.retention, wanted.retention)),
    ];
    checks.into_iter().find(|(_, is_equal)| !is_equal).map_or(Ok(()), |(what, _)| {
        Err(Error::Differs(format!("version {} differs from the source in its {what}", here.id)))
    })
}

/// Decodes the RFC 2047 words in which the destination shows non-ASCII metadata.
fn decode_words(text: &str) -> Option<String> {
    let decode = |word: &str| STANDARD.decode(word.strip_prefix("=?UTF-8?B?")?.strip_suffix("?=")?).ok();
    String::from_utf8(text.split(' ').map(decode).collect::<Option<Vec<_>>>()?.concat()).ok()
}

/// Returns the head of the response and the SHA-256 of its body.
async fn download(job: &Job<'_>, side: Side, key: &str, version: &Version) -> Result<(Response, [u8; 32])> {
    let (endpoint, request) = (job.endpoint(side), job.version_request(side, Method::GET, key, version));
    let mut backoff = endpoint.backoff();
    loop {
        let attempt = async {
            let (mut response, mut hasher) = (endpoint.send(&request).await?, Hasher::new());
            while let Some(chunk) = endpoint.chunk(&mut response).await? {
                hasher.update(chunk);
            }
            Ok::<_, Error>((response, hasher.finish().0))
        };
        match attempt.await {
            Err(error) => backoff.after(error).await?,
            done => return done,
        }
    }
}

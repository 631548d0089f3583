//! The condition keys that a request supplies to a bucket policy.

use std::net::IpAddr;

use http::{HeaderMap, Uri};
use percent_encoding::percent_decode_str;

use super::metadata;
use ringmaster_domain::WallTime;
use ringmaster_domain::iam::Context;
use ringmaster_protocol::api::parse_time;

const DAY_MS: u64 = 24 * 60 * 60 * 1000;

/// The keys of the connection, the headers and the query. The caller adds those that come from the signature or the body.
pub(super) fn context(headers: &HeaderMap, uri: &Uri, source: Option<IpAddr>, secure: bool, now: WallTime) -> Context {
    let mut context = Context::default();
    // An empty value is no address, so a condition on an unknown source counts against the request.
    context.add("aws:SourceIp", &source.map(|address| address.to_canonical().to_string()).unwrap_or_default());
    context.add("aws:SecureTransport", if secure { "true" } else { "false" });
    for (name, value) in headers {
        add_header(&mut context, name.as_str(), &String::from_utf8_lossy(value.as_bytes()), now);
    }
    // Read as the handlers read it, so that the policy sees the tags that are stored.
    let tags = metadata::text(headers, "x-amz-tagging").unwrap_or_default();
    url::form_urlencoded::parse(tags.as_bytes()).for_each(|(key, value)| context.add_tag(&key, &value));
    for (name, value) in url::form_urlencoded::parse(uri.query().unwrap_or_default().as_bytes()) {
        if matches!(&*name, "prefix" | "delimiter" | "max-keys" | "versionId") {
            context.add(&format!("s3:{name}"), &value);
        }
    }
    context
}

fn add_header(context: &mut Context, name: &str, value: &str, now: WallTime) {
    match name {
        "referer" => context.add("aws:Referer", value),
        "user-agent" => context.add("aws:UserAgent", value),
        "x-amz-object-lock-mode" => context.add("s3:object-lock-mode", value),
        "x-amz-object-lock-legal-hold" => context.add("s3:object-lock-legal-hold", value),
        "x-amz-object-lock-retain-until-date" => {
            if let Some(until) = parse_time(value) {
                add_retain_until(context, until, now);
            }
        }
        // One source has many spellings, and a `Deny` must match them all.
        "x-amz-copy-source" => {
            let source = percent_decode_str(value.split('?').next().unwrap_or_default()).decode_utf8_lossy();
            context.add("s3:x-amz-copy-source", source.strip_prefix('/').unwrap_or(&source));
        }
        "if-match" | "if-none-match" => context.add(&format!("s3:{name}"), value),
        _ if name.starts_with("x-amz-") => context.add(&format!("s3:{name}"), value),
        _ => {}
    }
}

/// Adds the keys of a retain-until date that the request sets.
pub(super) fn add_retain_until(context: &mut Context, until: WallTime, now: WallTime) {
    let days = until.0.saturating_sub(now.0).div_ceil(DAY_MS);
    context.add("s3:object-lock-retain-until-date", &(until.0 / 1000).to_string());
    context.add("s3:object-lock-remaining-retention-days", &days.to_string());
}

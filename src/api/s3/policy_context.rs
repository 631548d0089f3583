//! The condition keys that a request supplies to a bucket policy.

use std::net::IpAddr;

use http::{HeaderMap, Uri};
use percent_encoding::percent_decode_str;
use s3s::dto::{Timestamp, TimestampFormat};

use super::{metadata, time};
use ringmaster_domain::WallTime;
use ringmaster_domain::iam::{Action, ConditionContext};

const DAY_MS: u64 = 24 * 60 * 60 * 1000;

/// Collects the condition keys that come from the connection, the headers and the query. The caller adds the version
/// id, and the keys that come from the signature or the body.
///
/// A header or parameter that has no effect on `action` is left out, because a client could add it just to meet a
/// condition. `allowed` has already removed such headers from a write.
pub(super) fn context(
    action: Action,
    headers: &HeaderMap,
    uri: &Uri,
    source: Option<IpAddr>,
    secure: bool,
    now: WallTime,
) -> ConditionContext {
    let mut context = ConditionContext::default();
    // An unknown source is recorded as an empty value. That is not a valid address, so a condition on the address is
    // decided against the request.
    context.add("aws:SourceIp", &source.map(|address| address.to_canonical().to_string()).unwrap_or_default());
    context.add("aws:SecureTransport", if secure { "true" } else { "false" });
    for (name, value) in headers {
        if !action.is_read() || matches!(name.as_str(), "referer" | "user-agent" | "x-amz-content-sha256") {
            add_header(&mut context, name.as_str(), &String::from_utf8_lossy(value.as_bytes()), now);
        }
    }
    if action == Action::PutObject {
        let tags = sent_tags(headers);
        url::form_urlencoded::parse(tags.as_bytes()).for_each(|(key, value)| context.add_tag(&key, &value));
    }
    let parameters: &[&str] = match action {
        Action::ListBucket | Action::ListBucketVersions => &["prefix", "delimiter", "max-keys"],
        Action::ListBucketMultipartUploads => &["prefix", "delimiter"],
        _ => &[],
    };
    for (name, value) in url::form_urlencoded::parse(uri.query().unwrap_or_default().as_bytes()) {
        if parameters.contains(&&*name) {
            context.add(&format!("s3:{name}"), &value);
        }
    }
    context
}

/// The tags in the head of a write that will be stored, URL-encoded.
pub(super) fn sent_tags(headers: &HeaderMap) -> String {
    metadata::text(headers, "x-amz-tagging").unwrap_or_default()
}

fn add_header(context: &mut ConditionContext, name: &str, value: &str, now: WallTime) {
    match name {
        "referer" => context.add("aws:Referer", value),
        "user-agent" => context.add("aws:UserAgent", value),
        "x-amz-object-lock-mode" => context.add("s3:object-lock-mode", value),
        "x-amz-object-lock-legal-hold" => context.add("s3:object-lock-legal-hold", value),
        "x-amz-object-lock-retain-until-date" => {
            // This is the handler's parser, so every date that can be stored is also visible to the policy.
            if let Ok(until) = Timestamp::parse(TimestampFormat::DateTime, value) {
                add_retain_until(context, &until, now);
            }
        }
        // A client can write the same source with or without percent-encoding, a leading slash and a query. Normalize
        // it, so that a `Deny` statement matches every form.
        "x-amz-copy-source" => {
            let source = percent_decode_str(value.split('?').next().unwrap_or_default()).decode_utf8_lossy();
            context.add("s3:x-amz-copy-source", source.strip_prefix('/').unwrap_or(&source));
        }
        "if-match" => context.add("s3:if-match", value),
        // Policies require this header in order to forbid overwrites. Only `*` prevents an overwrite, and Amazon
        // accepts no other value, so only `*` counts.
        "if-none-match" if value == "*" => context.add("s3:if-none-match", value),
        _ if name.starts_with("x-amz-") => context.add(&format!("s3:{name}"), value),
        _ => {}
    }
}

/// Adds the keys of a retain-until date that the request sets.
pub(super) fn add_retain_until(context: &mut ConditionContext, until: &Timestamp, now: WallTime) {
    let until = WallTime(u64::try_from(time::seconds(until)).unwrap_or_default().saturating_mul(1000));
    let days = until.0.saturating_sub(now.0).div_ceil(DAY_MS);
    context.add("s3:object-lock-retain-until-date", &(until.0 / 1000).to_string());
    context.add("s3:object-lock-remaining-retention-days", &days.to_string());
}

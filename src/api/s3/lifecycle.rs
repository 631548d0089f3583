//! The lifecycle configuration of a bucket, and the header `x-amz-expiration`.

use s3s::dto::*;
use s3s::{S3Result, s3_error};

use super::session::S3Session;
use super::settings;
use super::time::timestamp;
use ringmaster_domain::attributes::NamedText;
use ringmaster_domain::response::Stat;
use ringmaster_domain::rows::{self, BucketChange, Lifecycle};
use ringmaster_domain::{Schema, WallTime};

pub(super) async fn get(session: &S3Session, bucket: String) -> S3Result<GetBucketLifecycleConfigurationOutput> {
    let not_set = || s3_error!(NoSuchLifecycleConfiguration, "the bucket has no lifecycle configuration");
    let lifecycle = settings::read(session, &bucket).await?.lifecycle.ok_or_else(not_set)?;
    let transition_default_minimum_object_size = Some(transition_minimum(lifecycle.transition_minimum_varies));
    let rules = Some(lifecycle.rules.into_iter().map(describe).collect());
    Ok(GetBucketLifecycleConfigurationOutput { rules, transition_default_minimum_object_size })
}

pub(super) async fn put(
    session: &S3Session,
    input: PutBucketLifecycleConfigurationInput,
) -> S3Result<PutBucketLifecycleConfigurationOutput> {
    let sent = input.lifecycle_configuration.ok_or_else(|| s3_error!(MalformedXML, "the request has no rules"))?;
    let rules = sent.rules.into_iter().map(parse).collect::<S3Result<_>>()?;
    let varies = input.transition_default_minimum_object_size == Some(transition_minimum(true))
        && session.has_schema(Schema::THIRD);
    let lifecycle = Lifecycle { rules, transition_minimum_varies: varies }.with_ids();
    settings::change(session, &input.bucket, BucketChange::Lifecycle { to: Some(lifecycle) }).await?;
    Ok(PutBucketLifecycleConfigurationOutput {
        transition_default_minimum_object_size: Some(transition_minimum(varies)),
    })
}

/// The value of `x-amz-transition-default-minimum-object-size`. Transitions are not supported, but Terraform polls a
/// new configuration until the response has this header.
fn transition_minimum(varies: bool) -> TransitionDefaultMinimumObjectSize {
    TransitionDefaultMinimumObjectSize::from_static(match varies {
        true => TransitionDefaultMinimumObjectSize::VARIES_BY_STORAGE_CLASS,
        false => TransitionDefaultMinimumObjectSize::ALL_STORAGE_CLASSES_128K,
    })
}

pub(super) async fn delete(session: &S3Session, bucket: String) -> S3Result<DeleteBucketLifecycleOutput> {
    settings::change(session, &bucket, BucketChange::Lifecycle { to: None }).await?;
    Ok(DeleteBucketLifecycleOutput::default())
}

/// The value of `x-amz-expiration` for a current version. It is left out if the rules cannot be read, because the
/// request itself has succeeded.
pub(super) async fn expiration(session: &S3Session, key: &str, stat: &Stat) -> Option<String> {
    let bucket = session.bucket().ok().filter(|bucket| bucket.settings.has_lifecycle)?.file_id;
    let lifecycle = session.caller.local_lifecycle(bucket).await.ok()??;
    let content = stat.content.as_ref();
    let tags = content.and_then(|content| content.attributes.as_ref()).map_or(&[][..], |attributes| &attributes.tags);
    let moved_at = session.caller.local_last_moved(stat.file_id).await.ok()?;
    let since = moved_at.map_or(stat.modified_at, |moved_at| moved_at.max(stat.modified_at));
    let (date, rule) = lifecycle.expiry(key, content.map_or(0, |content| content.size), tags, since)?;
    let mut text = Vec::new();
    timestamp(date).format(TimestampFormat::HttpDate, &mut text).ok()?;
    let rule: String = url::form_urlencoded::byte_serialize(rule.as_bytes()).collect();
    Some(format!("expiry-date=\"{}\", rule-id=\"{}\"", String::from_utf8(text).ok()?, rule.replace('+', "%20")))
}

fn parse(sent: LifecycleRule) -> S3Result<rows::LifecycleRule> {
    let enabled = match sent.status.as_str() {
        ExpirationStatus::ENABLED => true,
        ExpirationStatus::DISABLED => false,
        _ => return Err(s3_error!(MalformedXML, "the Status of a lifecycle rule must be Enabled or Disabled")),
    };
    let transitions = sent.transitions.unwrap_or_default();
    for transition in &transitions {
        transition.date.as_ref().map(midnight).transpose()?;
    }
    if !transitions.is_empty() {
        return Err(s3_error!(NotImplemented, "transitions are not implemented: there is only one storage class"));
    }
    let noncurrent = sent.noncurrent_version_expiration;
    let is_empty = sent.expiration.as_ref().is_some_and(|action| *action == LifecycleExpiration::default())
        || noncurrent.as_ref().is_some_and(|action| *action == NoncurrentVersionExpiration::default())
        || sent.abort_incomplete_multipart_upload.as_ref().is_some_and(|abort| abort.days_after_initiation.is_none());
    if is_empty {
        return Err(s3_error!(MalformedXML, "an action of a lifecycle rule is empty"));
    }
    let (expiration, noncurrent) = (sent.expiration.unwrap_or_default(), noncurrent.unwrap_or_default());
    let abort = sent.abort_incomplete_multipart_upload.and_then(|abort| abort.days_after_initiation);
    let mut rule = rows::LifecycleRule {
        id: sent.id.unwrap_or_default(),
        enabled,
        bare_prefix: sent.prefix.is_some() && sent.filter.is_none(),
        prefix: sent.prefix,
        expire_days: unsigned(expiration.days)?,
        expire_date: expiration.date.as_ref().map(midnight).transpose()?,
        expire_markers: expiration.expired_object_delete_marker,
        noncurrent_days: unsigned(noncurrent.noncurrent_days)?,
        newer_noncurrent: unsigned(noncurrent.newer_noncurrent_versions)?,
        abort_upload_days: unsigned(abort)?,
        ..rows::LifecycleRule::default()
    };
    // Amazon wants several conditions inside `And`; other servers accept them side by side. Either way all must hold.
    if let Some(LifecycleRuleFilter { and, object_size_greater_than, object_size_less_than, prefix, tag }) = sent.filter
    {
        let tags = tag.map(|tag| vec![tag]);
        narrow(&mut rule, LifecycleRuleAndOperator { object_size_greater_than, object_size_less_than, prefix, tags })?;
        narrow(&mut rule, and.unwrap_or_default())?;
    }
    Ok(rule)
}

/// Adds conditions to those that the rule has.
fn narrow(rule: &mut rows::LifecycleRule, conditions: LifecycleRuleAndOperator) -> S3Result<()> {
    rule.prefix = match (rule.prefix.take(), conditions.prefix) {
        (Some(one), Some(other)) if !one.starts_with(&other) && !other.starts_with(&one) => {
            return Err(s3_error!(MalformedXML, "a lifecycle rule has two prefixes that exclude each other"));
        }
        (one, other) => one.max(other),
    };
    rule.larger_than = rule.larger_than.max(unsigned(conditions.object_size_greater_than)?);
    rule.smaller_than = rule.smaller_than.into_iter().chain(unsigned(conditions.object_size_less_than)?).min();
    let named = |tag: Tag| NamedText { name: tag.key.unwrap_or_default(), value: tag.value.unwrap_or_default() };
    rule.tags.extend(conditions.tags.into_iter().flatten().map(named));
    Ok(())
}

fn unsigned<S, U: TryFrom<S>>(number: Option<S>) -> S3Result<Option<U>> {
    let negative = |_| s3_error!(InvalidArgument, "a number in a lifecycle rule is negative");
    number.map(U::try_from).transpose().map_err(negative)
}

fn midnight(date: &Timestamp) -> S3Result<WallTime> {
    let ms = u64::try_from(super::time::seconds(date)).ok().map(|seconds| WallTime(seconds * 1000));
    let exact = ms.filter(|at| at.0.is_multiple_of(rows::LifecycleDay::REAL.ms) && timestamp(*at) == *date);
    exact
        .ok_or_else(|| s3_error!(InvalidArgument, "a Date in a lifecycle rule must be a midnight in UTC, from 1970 on"))
}

fn describe(rule: rows::LifecycleRule) -> LifecycleRule {
    let count = |number: Option<u32>| number.and_then(|number| i32::try_from(number).ok());
    let expiration = LifecycleExpiration {
        date: rule.expire_date.map(timestamp),
        days: count(rule.expire_days),
        expired_object_delete_marker: rule.expire_markers,
    };
    let noncurrent = NoncurrentVersionExpiration {
        newer_noncurrent_versions: count(rule.newer_noncurrent),
        noncurrent_days: count(rule.noncurrent_days),
    };
    let status = if rule.enabled { ExpirationStatus::ENABLED } else { ExpirationStatus::DISABLED };
    LifecycleRule {
        abort_incomplete_multipart_upload: count(rule.abort_upload_days)
            .map(|days| AbortIncompleteMultipartUpload { days_after_initiation: Some(days) }),
        expiration: (expiration != LifecycleExpiration::default()).then_some(expiration),
        filter: (!rule.bare_prefix).then(|| filter(&rule)),
        id: Some(rule.id),
        noncurrent_version_expiration: (noncurrent != NoncurrentVersionExpiration::default()).then_some(noncurrent),
        noncurrent_version_transitions: None,
        prefix: rule.prefix.filter(|_| rule.bare_prefix),
        status: ExpirationStatus::from_static(status),
        transitions: None,
    }
}

/// Builds a rule's filter. Several conditions are wrapped in `And`.
fn filter(rule: &rows::LifecycleRule) -> LifecycleRuleFilter {
    let size = |bound: Option<u64>| bound.and_then(|bound| i64::try_from(bound).ok());
    let (object_size_greater_than, object_size_less_than) = (size(rule.larger_than), size(rule.smaller_than));
    let tag = |tag: &NamedText| Tag { key: Some(tag.name.clone()), value: Some(tag.value.clone()) };
    let (prefix, mut tags) = (rule.prefix.clone(), rule.tags.iter().map(tag).collect::<Vec<_>>());
    let others = [prefix.is_some(), rule.larger_than.is_some(), rule.smaller_than.is_some()];
    if tags.len() + others.into_iter().filter(|is_set| *is_set).count() <= 1 {
        let tag = tags.pop();
        return LifecycleRuleFilter { and: None, object_size_greater_than, object_size_less_than, prefix, tag };
    }
    let tags = (!tags.is_empty()).then_some(tags);
    let and = LifecycleRuleAndOperator { object_size_greater_than, object_size_less_than, prefix, tags };
    LifecycleRuleFilter { and: Some(and), ..LifecycleRuleFilter::default() }
}

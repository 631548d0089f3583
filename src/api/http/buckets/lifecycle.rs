//! Lifecycle rules in the JSON of `aws s3api put-bucket-lifecycle-configuration`, and their dry run.
//!
//! Unknown fields are refused. This rejects storage class transitions, which are not supported. It also rejects a
//! misspelt filter, which would otherwise apply its rule to the whole bucket.

use axum::Json as Body;
use serde::de::IgnoredAny;
use serde::{Deserialize, Serialize};

use super::json::parse;
use crate::error::HttpResult;
use crate::http::request::{Json, file_ref};
use ringmaster_directory::error::{ApiError, ApiResult};
use ringmaster_directory::service::caller::Caller;
use ringmaster_domain::WallTime;
use ringmaster_domain::attributes::NamedText;
use ringmaster_domain::query::DueLifecycleItem;
use ringmaster_domain::rows::{Lifecycle, LifecycleRule};
use ringmaster_protocol::api::{format_time, parse_time};
use ringmaster_protocol::buckets::{LifecycleDryRunRequest, LifecycleRemoval, LifecycleRemovalList};

pub(crate) async fn dry_run(
    caller: Caller,
    Json(body): Json<LifecycleDryRunRequest>,
) -> HttpResult<Body<LifecycleRemovalList>> {
    let bucket = file_ref(&body.bucket())?;
    let rules = parse(body.lifecycle.unwrap_or_default())?.map(row).transpose()?;
    let page = caller.lifecycle_dry_run(bucket, rules, body.cursor).await?;
    let to_json = |due: DueLifecycleItem| LifecycleRemoval {
        action: due.action.name().to_owned(),
        key: due.key,
        version_id: due.version.map(|id| id.to_string()),
        size: due.size,
        rule: due.rule,
    };
    Ok(Body(LifecycleRemovalList { removals: page.due.into_iter().map(to_json).collect(), next_cursor: page.next }))
}

/// Declares an object of optional fields, which are omitted when absent.
macro_rules! optional_fields {
    ($name:ident { $($field:ident: $type:ty),* $(,)? }) => {
        #[derive(Default, PartialEq, Serialize, Deserialize)]
        #[serde(deny_unknown_fields, rename_all = "PascalCase")]
        struct $name {
            $(#[serde(skip_serializing_if = "Option::is_none")] $field: Option<$type>,)*
        }
    };
}

optional_fields!(Filter {
    prefix: String,
    tag: LifecycleTagJson,
    object_size_greater_than: u64,
    object_size_less_than: u64,
    and: And,
});
optional_fields!(And { prefix: String, tags: Vec<LifecycleTagJson>, object_size_greater_than: u64, object_size_less_than: u64, });
optional_fields!(Expiration { days: u32, date: String, expired_object_delete_marker: bool });
optional_fields!(Noncurrent { noncurrent_days: u32, newer_noncurrent_versions: u32 });
optional_fields!(Abort { days_after_initiation: u32 });

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "PascalCase")]
pub(super) struct LifecycleJson {
    rules: Vec<LifecycleRuleJson>,
    /// The aws CLI prints this with the rules. It has no effect without transitions.
    #[serde(rename = "TransitionDefaultMinimumObjectSize", skip_serializing)]
    _minimum_size: Option<IgnoredAny>,
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "PascalCase")]
struct LifecycleRuleJson {
    #[serde(default, rename = "ID")]
    id: String,
    status: LifecycleStatusJson,
    #[serde(skip_serializing_if = "Option::is_none")]
    prefix: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    filter: Option<Filter>,
    #[serde(default, skip_serializing_if = "is_empty")]
    expiration: Expiration,
    #[serde(default, skip_serializing_if = "is_empty")]
    noncurrent_version_expiration: Noncurrent,
    #[serde(default, skip_serializing_if = "is_empty")]
    abort_incomplete_multipart_upload: Abort,
}

#[derive(PartialEq, Serialize, Deserialize)]
enum LifecycleStatusJson {
    Enabled,
    Disabled,
}

#[derive(PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "PascalCase")]
struct LifecycleTagJson {
    key: String,
    value: String,
}

fn is_empty<T: Default + PartialEq>(object: &T) -> bool {
    *object == T::default()
}

pub(super) fn row(document: LifecycleJson) -> ApiResult<Lifecycle> {
    Ok(Lifecycle { rules: document.rules.into_iter().map(rule_row).collect::<ApiResult<_>>()?, ..Default::default() }
        .with_ids())
}

fn rule_row(rule: LifecycleRuleJson) -> ApiResult<LifecycleRule> {
    let bare_prefix = rule.prefix.is_some();
    if bare_prefix && rule.filter.is_some() {
        return Err(ApiError::invalid("a lifecycle rule has either Prefix or Filter"));
    }
    let mut filter = rule.filter.unwrap_or_default();
    let all = match filter.and.take() {
        Some(all) if is_empty(&filter) => all,
        Some(_) => return Err(ApiError::invalid("a Filter with And must have all its conditions inside And")),
        None => And {
            prefix: filter.prefix.or(rule.prefix),
            tags: filter.tag.map(|tag| vec![tag]),
            object_size_greater_than: filter.object_size_greater_than,
            object_size_less_than: filter.object_size_less_than,
        },
    };
    Ok(LifecycleRule {
        id: rule.id,
        enabled: rule.status == LifecycleStatusJson::Enabled,
        prefix: all.prefix,
        bare_prefix,
        tags: all.tags.into_iter().flatten().map(|tag| NamedText { name: tag.key, value: tag.value }).collect(),
        larger_than: all.object_size_greater_than,
        smaller_than: all.object_size_less_than,
        expire_days: rule.expiration.days,
        expire_date: rule.expiration.date.as_deref().map(date).transpose()?,
        expire_markers: rule.expiration.expired_object_delete_marker,
        noncurrent_days: rule.noncurrent_version_expiration.noncurrent_days,
        newer_noncurrent: rule.noncurrent_version_expiration.newer_noncurrent_versions,
        abort_upload_days: rule.abort_incomplete_multipart_upload.days_after_initiation,
    })
}

fn date(text: &str) -> ApiResult<WallTime> {
    parse_time(text)
        .or_else(|| parse_time(&format!("{text}T00:00:00Z")))
        .ok_or_else(|| ApiError::invalid("Date must look like 2030-01-31 or 2030-01-31T00:00:00Z"))
}

pub(super) fn json(lifecycle: Lifecycle) -> LifecycleJson {
    LifecycleJson { rules: lifecycle.rules.into_iter().map(rule_json).collect(), _minimum_size: None }
}

fn rule_json(rule: LifecycleRule) -> LifecycleRuleJson {
    let mut tags: Vec<LifecycleTagJson> =
        rule.tags.into_iter().map(|tag| LifecycleTagJson { key: tag.name, value: tag.value }).collect();
    let (object_size_greater_than, object_size_less_than) = (rule.larger_than, rule.smaller_than);
    let others = [rule.prefix.is_some(), object_size_greater_than.is_some(), object_size_less_than.is_some()];
    let conditions = tags.len() + others.into_iter().filter(|is_set| *is_set).count();
    let (prefix, filter) = match (rule.prefix, conditions) {
        (prefix, _) if rule.bare_prefix => (prefix, None),
        (prefix, 0 | 1) => {
            (None, Some(Filter { prefix, tag: tags.pop(), object_size_greater_than, object_size_less_than, and: None }))
        }
        (prefix, _) => {
            let tags = (!tags.is_empty()).then_some(tags);
            let and = Some(And { prefix, tags, object_size_greater_than, object_size_less_than });
            (None, Some(Filter { and, ..Filter::default() }))
        }
    };
    LifecycleRuleJson {
        id: rule.id,
        status: if rule.enabled { LifecycleStatusJson::Enabled } else { LifecycleStatusJson::Disabled },
        prefix,
        filter,
        expiration: Expiration {
            days: rule.expire_days,
            date: rule.expire_date.map(format_time),
            expired_object_delete_marker: rule.expire_markers,
        },
        noncurrent_version_expiration: Noncurrent {
            noncurrent_days: rule.noncurrent_days,
            newer_noncurrent_versions: rule.newer_noncurrent,
        },
        abort_incomplete_multipart_upload: Abort { days_after_initiation: rule.abort_upload_days },
    }
}

//! The JSON value of each setting, in both directions. Names follow the documents of the aws CLI.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::json::parse;
use super::{acl, lifecycle};
use ringmaster_directory::error::{ApiError, ApiResult};
use ringmaster_directory::service::caller::Caller;
use ringmaster_domain::attributes::{NamedText, Tags};
use ringmaster_domain::query::{BucketSettingsStat, ResolvedBucket};
use ringmaster_domain::rows::{
    self, BucketChange, Cors, CorsRule, DefaultLock, ObjectLockMode, ObjectLockSettings, Ownership, Versioning,
};
use ringmaster_protocol::buckets::{BucketSettingName, PublicAccessBlockConfig};

/// The change that gives `setting` this value. Null removes it.
pub(super) async fn change(
    caller: &Caller,
    bucket: &ResolvedBucket,
    setting: BucketSettingName,
    value: Value,
) -> ApiResult<BucketChange> {
    Ok(match setting {
        BucketSettingName::Versioning => {
            let state = parse(value)?.ok_or_else(|| ApiError::invalid("versioning cannot be removed: suspend it"))?;
            BucketChange::Versioning(match state {
                VersioningJson::Enabled => Versioning::Enabled,
                VersioningJson::Suspended => Versioning::Suspended,
            })
        }
        BucketSettingName::ObjectLock => {
            let lock = parse(value)?.ok_or_else(|| ApiError::invalid("object lock cannot be turned off"))?;
            BucketChange::ObjectLock(lock_row(&lock)?)
        }
        BucketSettingName::Policy => match parse(value)? {
            Some(text) => BucketChange::Policy { to: Some(caller.compile_policy(&bucket.name, text).await?) },
            None => BucketChange::Policy { to: None },
        },
        BucketSettingName::Acl => BucketChange::Acl { to: acl::row(caller, bucket.owner_id, value).await? },
        BucketSettingName::Lifecycle => BucketChange::Lifecycle { to: parse(value)?.map(lifecycle::row).transpose()? },
        BucketSettingName::Ownership => {
            BucketChange::Ownership { to: parse(value)?.map(|OwnershipJson(ownership)| ownership) }
        }
        BucketSettingName::PublicAccessBlock => BucketChange::PublicAccessBlock { to: parse(value)?.map(block_row) },
        BucketSettingName::Cors => BucketChange::Cors { to: parse(value)?.map(cors_row) },
        BucketSettingName::Tags => {
            let tag = |(name, value)| NamedText { name, value };
            let tags: Option<BTreeMap<String, String>> = parse(value)?;
            BucketChange::Tags { to: tags.map(|tags| Tags(tags.into_iter().map(tag).collect())) }
        }
        BucketSettingName::Published if parse(value)? == Some(true) => BucketChange::Publish,
        BucketSettingName::Published => BucketChange::Unpublish,
    })
}

/// Returns every setting that has a value.
pub(super) async fn all(caller: &Caller, found: BucketSettingsStat) -> ApiResult<BTreeMap<BucketSettingName, Value>> {
    let row = found.bucket.settings;
    let acl = match &row.acl {
        Some(acl) => Some(acl::json(caller, acl).await?),
        None => None,
    };
    let values = [
        (BucketSettingName::Versioning, row.versioning.map(|state| versioning_name(state).into())),
        (BucketSettingName::ObjectLock, row.object_lock.map(|lock| json!(lock_json(lock)))),
        (BucketSettingName::Lifecycle, found.lifecycle.map(|rules| json!(lifecycle::json(rules)))),
        (BucketSettingName::Policy, found.policy.map(|policy| policy.text.into())),
        (BucketSettingName::Acl, acl),
        (BucketSettingName::Ownership, row.ownership.map(|ownership| json!(OwnershipJson(ownership)))),
        (BucketSettingName::PublicAccessBlock, row.public_access_block.map(|block| json!(block_json(block)))),
        (BucketSettingName::Cors, found.cors.map(|cors| json!(cors_json(cors)))),
        (BucketSettingName::Tags, found.tags.map(|tags| tags.0.into_iter().map(|tag| (tag.name, tag.value)).collect())),
        (BucketSettingName::Published, row.published.map(|_| true.into())),
    ];
    Ok(values.into_iter().filter_map(|(setting, value)| Some((setting, value?))).collect())
}

#[derive(Deserialize)]
enum VersioningJson {
    Enabled,
    Suspended,
}

pub(super) const fn versioning_name(state: Versioning) -> &'static str {
    match state {
        Versioning::Enabled => "Enabled",
        Versioning::Suspended => "Suspended",
    }
}

#[derive(Serialize, Deserialize)]
struct OwnershipJson(#[serde(with = "OwnershipNames")] Ownership);

#[derive(Serialize, Deserialize)]
#[serde(remote = "Ownership")]
enum OwnershipNames {
    BucketOwnerEnforced,
    BucketOwnerPreferred,
    ObjectWriter,
}

/// Amazon's `DefaultRetention`. Empty for object lock without a default.
#[derive(Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "PascalCase")]
struct ObjectLockJson {
    #[serde(skip_serializing_if = "Option::is_none")]
    mode: Option<ObjectLockModeJson>,
    #[serde(skip_serializing_if = "Option::is_none")]
    days: Option<u32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    years: Option<u32>,
}

#[derive(Serialize, Deserialize)]
struct ObjectLockModeJson(#[serde(with = "ObjectLockModeNames")] ObjectLockMode);

#[derive(Serialize, Deserialize)]
#[serde(remote = "ObjectLockMode", rename_all = "UPPERCASE")]
enum ObjectLockModeNames {
    Governance,
    Compliance,
}

fn lock_row(lock: &ObjectLockJson) -> ApiResult<ObjectLockSettings> {
    let default = match (&lock.mode, lock.days, lock.years) {
        (None, None, None) => None,
        (Some(mode), Some(days), None) => Some(DefaultLock { mode: mode.0, days, years: 0 }),
        (Some(mode), None, Some(years)) => Some(DefaultLock { mode: mode.0, days: 0, years }),
        _ => return Err(ApiError::invalid("a default for object lock needs Mode, and either Days or Years")),
    };
    Ok(ObjectLockSettings { default })
}

fn lock_json(lock: ObjectLockSettings) -> ObjectLockJson {
    let nonzero = |count| (count > 0).then_some(count);
    lock.default.map_or_else(ObjectLockJson::default, |DefaultLock { mode, days, years }| ObjectLockJson {
        mode: Some(ObjectLockModeJson(mode)),
        days: nonzero(days),
        years: nonzero(years),
    })
}

pub(super) const fn block_row(block: PublicAccessBlockConfig) -> rows::PublicAccessBlock {
    let PublicAccessBlockConfig { block_public_acls, ignore_public_acls, block_public_policy, restrict_public_buckets } =
        block;
    rows::PublicAccessBlock { block_public_acls, ignore_public_acls, block_public_policy, restrict_public_buckets }
}

pub(super) const fn block_json(row: rows::PublicAccessBlock) -> PublicAccessBlockConfig {
    let rows::PublicAccessBlock { block_public_acls, ignore_public_acls, block_public_policy, restrict_public_buckets } =
        row;
    PublicAccessBlockConfig { block_public_acls, ignore_public_acls, block_public_policy, restrict_public_buckets }
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct CorsJson {
    #[serde(rename = "CORSRules")]
    rules: Vec<CorsRuleJson>,
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "PascalCase")]
struct CorsRuleJson {
    #[serde(rename = "ID", skip_serializing_if = "Option::is_none")]
    id: Option<String>,
    allowed_origins: Vec<String>,
    allowed_methods: Vec<String>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    allowed_headers: Vec<String>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    expose_headers: Vec<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    max_age_seconds: Option<u32>,
}

fn cors_row(cors: CorsJson) -> Cors {
    let rule = |rule: CorsRuleJson| CorsRule {
        id: rule.id,
        origins: rule.allowed_origins,
        methods: rule.allowed_methods,
        allowed_headers: rule.allowed_headers,
        exposed_headers: rule.expose_headers,
        max_age_seconds: rule.max_age_seconds,
    };
    Cors { rules: cors.rules.into_iter().map(rule).collect() }
}

fn cors_json(cors: Cors) -> CorsJson {
    let rule = |rule: CorsRule| CorsRuleJson {
        id: rule.id,
        allowed_origins: rule.origins,
        allowed_methods: rule.methods,
        allowed_headers: rule.allowed_headers,
        expose_headers: rule.exposed_headers,
        max_age_seconds: rule.max_age_seconds,
    };
    CorsJson { rules: cors.rules.into_iter().map(rule).collect() }
}

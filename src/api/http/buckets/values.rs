//! The JSON value of each setting, in both directions. Names follow the documents of the aws CLI.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::json::parse;
use super::{acl, lifecycle};
use ringmaster_directory::error::{ApiError, ApiResult};
use ringmaster_directory::service::caller::Caller;
use ringmaster_domain::attributes::{NamedText, Tags};
use ringmaster_domain::query::{BucketSettings, ResolvedBucket};
use ringmaster_domain::rows::{
    self, BucketChange, Cors, CorsRule, DefaultLock, ObjectLockMode, ObjectLockSettings, Ownership, Versioning,
};
use ringmaster_protocol::buckets::{PublicAccessBlock, Setting};

/// The change that gives `setting` this value. Null removes it.
pub(super) async fn change(
    caller: &Caller,
    bucket: &ResolvedBucket,
    setting: Setting,
    value: Value,
) -> ApiResult<BucketChange> {
    Ok(match setting {
        Setting::Versioning => {
            let state = parse(value)?.ok_or_else(|| ApiError::invalid("versioning cannot be removed: suspend it"))?;
            BucketChange::Versioning(match state {
                VersioningJson::Enabled => Versioning::Enabled,
                VersioningJson::Suspended => Versioning::Suspended,
            })
        }
        Setting::ObjectLock => {
            let lock = parse(value)?.ok_or_else(|| ApiError::invalid("object lock cannot be turned off"))?;
            BucketChange::ObjectLock(lock_row(&lock)?)
        }
        Setting::Policy => match parse(value)? {
            Some(text) => BucketChange::Policy { to: Some(caller.compile_policy(&bucket.name, text).await?) },
            None => BucketChange::Policy { to: None },
        },
        Setting::Acl => BucketChange::Acl { to: acl::row(caller, bucket.owner_id, value).await? },
        Setting::Lifecycle => BucketChange::Lifecycle { to: parse(value)?.map(lifecycle::row).transpose()? },
        Setting::Ownership => BucketChange::Ownership { to: parse(value)?.map(|OwnershipJson(word)| word) },
        Setting::PublicAccessBlock => BucketChange::PublicAccessBlock { to: parse(value)?.map(block_row) },
        Setting::Cors => BucketChange::Cors { to: parse(value)?.map(cors_row) },
        Setting::Tags => {
            let tag = |(name, value)| NamedText { name, value };
            let tags: Option<BTreeMap<String, String>> = parse(value)?;
            BucketChange::Tags { to: tags.map(|tags| Tags(tags.into_iter().map(tag).collect())) }
        }
        Setting::Published if parse(value)? == Some(true) => BucketChange::Publish,
        Setting::Published => BucketChange::Unpublish,
    })
}

/// Returns every setting that has a value.
pub(super) async fn all(caller: &Caller, found: BucketSettings) -> ApiResult<BTreeMap<Setting, Value>> {
    let row = found.bucket.settings;
    let acl = match &row.acl {
        Some(acl) => Some(acl::json(caller, acl).await?),
        None => None,
    };
    let values = [
        (Setting::Versioning, row.versioning.map(|state| versioning_name(state).into())),
        (Setting::ObjectLock, row.object_lock.map(|lock| json!(lock_json(lock)))),
        (Setting::Lifecycle, found.lifecycle.map(|rules| json!(lifecycle::json(rules)))),
        (Setting::Policy, found.policy.map(|policy| policy.text.into())),
        (Setting::Acl, acl),
        (Setting::Ownership, row.ownership.map(|word| json!(OwnershipJson(word)))),
        (Setting::PublicAccessBlock, row.public_access_block.map(|block| json!(block_json(block)))),
        (Setting::Cors, found.cors.map(|cors| json!(cors_json(cors)))),
        (Setting::Tags, found.tags.map(|tags| tags.0.into_iter().map(|tag| (tag.name, tag.value)).collect())),
        (Setting::Published, row.published.map(|_| true.into())),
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
struct LockJson {
    #[serde(skip_serializing_if = "Option::is_none")]
    mode: Option<ModeJson>,
    #[serde(skip_serializing_if = "Option::is_none")]
    days: Option<u32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    years: Option<u32>,
}

#[derive(Serialize, Deserialize)]
struct ModeJson(#[serde(with = "ModeNames")] ObjectLockMode);

#[derive(Serialize, Deserialize)]
#[serde(remote = "ObjectLockMode", rename_all = "UPPERCASE")]
enum ModeNames {
    Governance,
    Compliance,
}

fn lock_row(lock: &LockJson) -> ApiResult<ObjectLockSettings> {
    let default = match (&lock.mode, lock.days, lock.years) {
        (None, None, None) => None,
        (Some(mode), Some(days), None) => Some(DefaultLock { mode: mode.0, days, years: 0 }),
        (Some(mode), None, Some(years)) => Some(DefaultLock { mode: mode.0, days: 0, years }),
        _ => return Err(ApiError::invalid("a default for object lock needs Mode, and either Days or Years")),
    };
    Ok(ObjectLockSettings { default })
}

fn lock_json(lock: ObjectLockSettings) -> LockJson {
    let given = |count| (count > 0).then_some(count);
    lock.default.map_or_else(LockJson::default, |DefaultLock { mode, days, years }| LockJson {
        mode: Some(ModeJson(mode)),
        days: given(days),
        years: given(years),
    })
}

pub(super) const fn block_row(block: PublicAccessBlock) -> rows::PublicAccessBlock {
    let PublicAccessBlock { block_public_acls, ignore_public_acls, block_public_policy, restrict_public_buckets } =
        block;
    rows::PublicAccessBlock { block_public_acls, ignore_public_acls, block_public_policy, restrict_public_buckets }
}

pub(super) const fn block_json(row: rows::PublicAccessBlock) -> PublicAccessBlock {
    let rows::PublicAccessBlock { block_public_acls, ignore_public_acls, block_public_policy, restrict_public_buckets } =
        row;
    PublicAccessBlock { block_public_acls, ignore_public_acls, block_public_policy, restrict_public_buckets }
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

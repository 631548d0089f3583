//! The POST policy: the signed JSON document that says which forms may upload, and until when.

use std::ops::RangeInclusive;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use s3s::{S3Error, S3Result, s3_error};
use serde_json::Value;

use super::parts::PostFormFields;

/// Form fields that are allowed without a condition in the policy. This includes checksums, which can make an upload
/// fail but cannot change what is stored.
const EXEMPT_FIELDS: [&str; 4] = ["awsaccesskeyid", "policy", "signature", "x-amz-signature"];
const EXEMPT_PREFIXES: [&str; 2] = ["x-ignore-", "x-amz-checksum-"];

#[derive(serde::Deserialize)]
#[serde(deny_unknown_fields)]
struct PostPolicyJson {
    expiration: String,
    conditions: Vec<Value>,
}

pub(super) struct PostPolicy {
    expiration: jiff::Timestamp,
    conditions: Vec<PostPolicyCondition>,
    sizes: RangeInclusive<u64>,
}

struct PostPolicyCondition {
    /// The field's name, in lower case.
    field: String,
    value: String,
    is_prefix: bool,
}

impl PostPolicy {
    /// `encoded` is the `policy` field, whose size the form's limit bounds.
    pub(super) fn parse(encoded: &str) -> S3Result<Self> {
        // Some encoders wrap their lines.
        let json = STANDARD.decode(encoded.split_ascii_whitespace().collect::<String>());
        let json = json.map_err(|_| invalid("it is not base64-encoded"))?;
        let document: PostPolicyJson = serde_json::from_slice(&json)
            .map_err(|_| invalid("it must be a JSON object with exactly the members expiration and conditions"))?;
        let expiration =
            Some(&document.expiration).filter(|text| text.contains('T')).and_then(|text| text.parse().ok());
        let expiration = expiration.ok_or_else(|| invalid("write its expiration like 2027-01-31T12:00:00Z"))?;
        let mut policy = Self { expiration, conditions: Vec::new(), sizes: 0..=u64::MAX };
        for condition in &document.conditions {
            policy.add(condition).ok_or_else(|| {
                invalid(
                    "a condition must be {\"field\": value}, [\"eq\" or \"starts-with\", \"$field\", value] or \
                     [\"content-length-range\", minimum, maximum]",
                )
            })?;
        }
        Ok(policy)
    }

    fn add(&mut self, condition: &Value) -> Option<()> {
        let (field, value, is_prefix) = match condition {
            Value::Object(members) if members.len() == 1 => {
                members.iter().next().map(|(field, value)| (field.as_str(), value, false))?
            }
            Value::Array(items) => {
                let [operator, first, second] = items.as_slice() else { return None };
                let field = || first.as_str()?.strip_prefix('$');
                match operator.as_str()?.to_ascii_lowercase().as_str() {
                    "eq" => (field()?, second, false),
                    "starts-with" => (field()?, second, true),
                    "content-length-range" => {
                        let (min, max): (u64, u64) = (text(first)?.parse().ok()?, text(second)?.parse().ok()?);
                        self.sizes = min.max(*self.sizes.start())..=max.min(*self.sizes.end());
                        return Some(());
                    }
                    _ => return None,
                }
            }
            _ => return None,
        };
        self.conditions.push(PostPolicyCondition { field: field.to_ascii_lowercase(), value: text(value)?, is_prefix });
        Some(())
    }

    /// Checks a form's fields, and returns the sizes that its file may have.
    pub(super) fn check(self, fields: &PostFormFields, now_ms: u64) -> S3Result<RangeInclusive<u64>> {
        if i128::from(self.expiration.as_millisecond()) <= i128::from(now_ms) {
            return Err(s3_error!(AccessDenied, "the form's policy has expired: request a new form"));
        }
        let denied = |field: &str, problem: &str| {
            Err(s3_error!(AccessDenied, "the field \"{}\" {problem} the form's policy", field.escape_debug()))
        };
        if let Some(failed) = self.conditions.iter().find(|condition| !condition.is_met(fields)) {
            return denied(&failed.field, "does not meet a condition of");
        }
        let is_covered = |field: &str| {
            EXEMPT_FIELDS.contains(&field)
                || EXEMPT_PREFIXES.iter().any(|prefix| field.starts_with(prefix))
                || self.conditions.iter().any(|condition| condition.field == field)
        };
        match fields.keys().find(|field| !is_covered(field)) {
            Some(field) => denied(field, "has no condition in"),
            None => Ok(self.sizes),
        }
    }
}

impl PostPolicyCondition {
    /// An absent field counts as empty.
    fn is_met(&self, fields: &PostFormFields) -> bool {
        let sent = fields.get(&self.field).map_or("", String::as_str);
        match (self.is_prefix, self.field.as_str()) {
            (false, _) => sent == self.value,
            // Browsers use the last type of a list, so `image/png, text/html` must not pass as an image.
            (true, "content-type") => sent.split(',').all(|item| item.trim_start().starts_with(&self.value)),
            (true, _) => sent.starts_with(&self.value),
        }
    }
}

fn text(value: &Value) -> Option<String> {
    match value {
        Value::String(text) => Some(text.clone()),
        Value::Number(number) => Some(number.to_string()),
        _ => None,
    }
}

fn invalid(problem: &str) -> S3Error {
    s3_error!(InvalidPolicyDocument, "the form's policy is invalid: {problem}")
}

//! The targets of S3 bucket notifications. Only the configuration names URLs, so users cannot choose what a node calls.

use std::path::PathBuf;

use serde::Deserialize;
use serde::de::{Deserializer, Error};
use url::Url;

use super::values;

const MAX_WEBHOOKS: usize = 100;
const MAX_NAME_BYTES: usize = 64;

#[derive(Clone, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct Webhook {
    /// The name in the ARN of a notification rule.
    pub name: String,
    #[serde(deserialize_with = "url")]
    pub url: Url,
    /// Holds the bearer token that is sent with each event.
    #[serde(default, deserialize_with = "values::optional_path")]
    pub token_file: Option<PathBuf>,
    /// A PEM file with CAs to trust in addition to the system's.
    #[serde(default, deserialize_with = "values::optional_path")]
    pub ca_file: Option<PathBuf>,
    /// The users whose buckets may use it; `None` for all.
    #[serde(default)]
    pub users: Option<Vec<String>>,
    #[serde(default)]
    pub format: WebhookFormat,
}

/// The structure of the messages that a webhook receives.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
#[non_exhaustive]
pub enum WebhookFormat {
    #[default]
    Amazon,
    Minio,
}

/// The URL is left out, because it can hold a secret.
impl std::fmt::Debug for Webhook {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Webhook").field("name", &self.name).finish_non_exhaustive()
    }
}

fn url<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Url, D::Error> {
    let is_valid =
        |url: &Url| matches!(url.scheme(), "http" | "https") && url.username().is_empty() && url.password().is_none();
    let url = Url::parse(&String::deserialize(deserializer)?).ok().filter(is_valid);
    url.ok_or_else(|| D::Error::custom("a webhook needs an http or https URL without a username or password"))
}

pub(super) fn list<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<Webhook>, D::Error> {
    let webhooks = Vec::<Webhook>::deserialize(deserializer)?;
    if webhooks.len() > MAX_WEBHOOKS {
        return Err(D::Error::custom(format!("there are more than {MAX_WEBHOOKS} webhooks")));
    }
    for (index, Webhook { name, .. }) in webhooks.iter().enumerate() {
        let is_plain = name.bytes().all(|byte| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_'));
        if !is_plain || !(1..=MAX_NAME_BYTES).contains(&name.len()) {
            let rule = format!("1 to {MAX_NAME_BYTES} letters, digits, dashes and underscores");
            return Err(D::Error::custom(format!("the name {name:?} must have {rule}")));
        }
        if webhooks[..index].iter().any(|earlier| earlier.name == *name) {
            return Err(D::Error::custom(format!("two webhooks are named {name:?}")));
        }
    }
    Ok(webhooks)
}

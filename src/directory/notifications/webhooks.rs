//! The configured webhooks, and one request to one of them.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, ensure};
use serde_json::Value;
use tokio::sync::Semaphore;

use ringmaster_config::{Webhook, WebhookFormat};
use ringmaster_platform::fs;
use ringmaster_telemetry::{Counter, EncodeLabelSet, Family, Metrics};
use ringmaster_trust::HttpClient;

/// The timeout of a request, including connecting.
const TIMEOUT: Duration = Duration::from_secs(10);
/// Requests in flight to one webhook, each for a different bucket.
const MAX_IN_FLIGHT: usize = 16;
const MAX_TOKEN_BYTES: usize = 4096;
/// A response body is read only to keep the connection, and only up to this size.
const MAX_BODY_BYTES: usize = 64 << 10;

#[derive(Clone, Copy)]
pub(super) enum DeliveryOutcome {
    Delivered,
    Failed,
    Lost,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct WebhookLabels {
    webhook: String,
    result: &'static str,
}

struct WebhookTarget {
    config: Webhook,
    token: Option<String>,
    http: HttpClient,
    in_flight: Semaphore,
}

pub(crate) struct Webhooks {
    targets: BTreeMap<String, WebhookTarget>,
    counts: Family<WebhookLabels, Counter>,
}

impl Webhooks {
    /// # Errors
    /// When a token file or a CA file is unusable.
    pub(crate) fn new(configured: &[Webhook], metrics: &Metrics) -> anyhow::Result<Self> {
        let counts = metrics.counters(
            "ringmaster_notifications_total",
            "Bucket notifications, by webhook and result: delivered, failed (attempts), lost (events that left the feed unread)",
        );
        let mut webhooks = Self { targets: BTreeMap::new(), counts };
        for config in configured {
            let target = WebhookTarget::new(config)
                .with_context(|| format!("the webhook `{}` in `s3.webhooks`", config.name))?;
            webhooks.targets.insert(config.name.clone(), target);
            for outcome in [DeliveryOutcome::Delivered, DeliveryOutcome::Failed, DeliveryOutcome::Lost] {
                webhooks.count(&config.name, outcome, 0);
            }
        }
        Ok(webhooks)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.targets.is_empty()
    }

    /// Whether the webhook exists and the buckets of `owner` may use it.
    pub(crate) fn allows(&self, name: &str, owner: &str) -> bool {
        self.find(name, owner).is_some()
    }

    pub(super) fn format(&self, name: &str) -> WebhookFormat {
        self.targets.get(name).map(|target| target.config.format).unwrap_or_default()
    }

    fn find(&self, name: &str, owner: &str) -> Option<&WebhookTarget> {
        let has_owner = |users: &Vec<String>| users.iter().any(|user| user == owner);
        self.targets.get(name).filter(|target| target.config.users.as_ref().is_none_or(has_owner))
    }

    /// # Errors
    /// The cause, without the URL, unless the webhook responds with a 2xx status.
    pub(super) async fn post(&self, name: &str, owner: &str, message: &Value) -> Result<(), String> {
        let result = match self.find(name, owner) {
            Some(target) => target.post(message).await,
            None => Err("`s3.webhooks` of this node has no such webhook for the bucket's owner".to_owned()),
        };
        self.count(name, if result.is_ok() { DeliveryOutcome::Delivered } else { DeliveryOutcome::Failed }, 1);
        result
    }

    pub(super) fn count(&self, name: &str, outcome: DeliveryOutcome, events: u64) {
        let result = match outcome {
            DeliveryOutcome::Delivered => "delivered",
            DeliveryOutcome::Failed => "failed",
            DeliveryOutcome::Lost => "lost",
        };
        self.counts.get_or_create(&WebhookLabels { webhook: name.to_owned(), result }).inc_by(events);
    }
}

impl WebhookTarget {
    fn new(config: &Webhook) -> anyhow::Result<Self> {
        let token = config.token_file.as_deref().map(read_token).transpose()?;
        // This client uses no proxy and follows no redirect.
        let http = ringmaster_trust::user_client_builder(config.ca_file.as_deref())?
            .user_agent(concat!("ringmaster/", env!("CARGO_PKG_VERSION")))
            .build()?;
        Ok(Self { config: config.clone(), token, http: http.into(), in_flight: Semaphore::new(MAX_IN_FLIGHT) })
    }

    async fn post(&self, message: &Value) -> Result<(), String> {
        let _permit = self.in_flight.acquire().await;
        let mut request = self.http.post(self.config.url.clone()).json(message).timeout(TIMEOUT);
        if let Some(token) = &self.token {
            request = request.bearer_auth(token);
        }
        let mut response = request.send().await.map_err(ringmaster_trust::HttpSendError::root_cause)?;
        if !response.status().is_success() {
            return Err(format!("it responded with {}", response.status()));
        }
        let mut read = 0;
        while read <= MAX_BODY_BYTES
            && let Ok(Some(chunk)) = response.chunk().await
        {
            read += chunk.len();
        }
        Ok(())
    }
}

fn read_token(file: &Path) -> anyhow::Result<String> {
    let text = fs::read_to_string(file).with_context(|| format!("cannot read its token_file {}", file.display()))?;
    let token = text.trim();
    ensure!(
        (1..=MAX_TOKEN_BYTES).contains(&token.len()) && token.bytes().all(|byte| byte.is_ascii_graphic()),
        "its token_file {} must contain 1 to {MAX_TOKEN_BYTES} letters, digits and symbols, without `Bearer`",
        file.display()
    );
    Ok(token.to_owned())
}

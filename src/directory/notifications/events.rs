//! Translates events of the change feed into Amazon's "Event message structure", or MinIO's variant of it.
//!
//! Only files are reported. A move is a removal and a copy, as an S3 client would perform it.

use serde_json::{Value, json};

use super::filter::KeyFilter;
use ringmaster_config::WebhookFormat;
use ringmaster_domain::FileId;
use ringmaster_domain::query::key_segment;
use ringmaster_domain::rows::{
    EventCause, EventFile, EventKind, EventLocation, FeedEvent, NotificationRule, VersionId,
};
use ringmaster_protocol::api;

const PUT: &str = "ObjectCreated:Put";
const COPY: &str = "ObjectCreated:Copy";
const MULTIPART: &str = "ObjectCreated:CompleteMultipartUpload";
const DELETE: &str = "ObjectRemoved:Delete";
const MARKER: &str = "ObjectRemoved:DeleteMarkerCreated";
const EXPIRED: &str = "LifecycleExpiration:Delete";
const EXPIRED_MARKER: &str = "LifecycleExpiration:DeleteMarkerCreated";
const NAMES: [&str; 7] = [PUT, COPY, MULTIPART, DELETE, MARKER, EXPIRED, EXPIRED_MARKER];

fn selects(pattern: &str, name: &str) -> bool {
    let Some((family, action)) = pattern.strip_prefix("s3:").and_then(|rest| rest.split_once(':')) else {
        return false;
    };
    name.split_once(':').is_some_and(|name| name.0 == family && (action == "*" || name.1 == action))
}

/// Refuses a rule that asks for events that would never be sent.
pub(crate) fn check_names(patterns: &[String]) -> Result<(), String> {
    if patterns.is_empty() {
        return Err("a notification rule needs at least one event".to_owned());
    }
    for pattern in patterns {
        if pattern == "s3:ObjectCreated:Post" {
            if !patterns.iter().any(|other| selects(other, PUT)) {
                return Err(format!("form uploads are reported as s3:{PUT}: add that event to the rule"));
            }
        } else if !NAMES.iter().any(|name| selects(pattern, name)) {
            return Err(format!(
                "the event `{pattern:.64}` is not supported: use s3:ObjectCreated:*, s3:ObjectRemoved:*, \
                 s3:LifecycleExpiration:* or one of their events (with mc: --event put,delete)"
            ));
        }
    }
    Ok(())
}

/// A bucket, with its rules for one target.
pub(super) struct NotificationSource<'a> {
    pub(super) bucket: FileId,
    pub(super) owner: &'a str,
    pub(super) epoch: u64,
    pub(super) rules: &'a [(&'a NotificationRule, KeyFilter)],
    pub(super) format: WebhookFormat,
}

impl NotificationSource<'_> {
    /// The name of an event in a message. MinIO reports an expiry as an ordinary removal.
    fn reported(&self, name: &'static str) -> &'static str {
        match (self.format, name) {
            (WebhookFormat::Minio, EXPIRED) => DELETE,
            (WebhookFormat::Minio, EXPIRED_MARKER) => MARKER,
            _ => name,
        }
    }
}

/// A change of one key, and the first rule that selects it.
pub(super) struct MatchedEvent<'a> {
    name: &'static str,
    bucket: &'a str,
    key: String,
    rule: &'a str,
    file: &'a EventFile,
}

fn name(event: &FeedEvent, file: &EventFile) -> Option<&'static str> {
    Some(match (event.kind, event.cause) {
        (EventKind::Attributes | EventKind::Grants, _) => return None,
        (_, Some(EventCause::DeletedVersion)) => DELETE,
        (_, Some(EventCause::Lifecycle)) if file.marker && event.removed.is_none() => EXPIRED_MARKER,
        (_, Some(EventCause::Lifecycle)) => EXPIRED,
        (EventKind::Deleted | EventKind::History, _) if file.marker => MARKER,
        (EventKind::Deleted, _) => DELETE,
        (EventKind::Moved, _) | (_, Some(EventCause::Copy)) => COPY,
        (_, Some(EventCause::Multipart)) => MULTIPART,
        _ => PUT,
    })
}

pub(super) fn matches<'a>(source: &NotificationSource<'a>, event: &'a FeedEvent) -> Vec<MatchedEvent<'a>> {
    let Some(file) = &event.file else { return Vec::new() };
    let select = |(place, name): (&'a EventLocation, &'static str)| {
        place.above.get(1).filter(|id| **id == source.bucket)?;
        let [bucket, directories @ .., last] = place.path.components() else { return None };
        let segments = directories.iter().map(|directory| key_segment(directory));
        let key = segments.chain([last.as_str()]).collect::<Vec<_>>().join("/");
        let reported = source.reported(name);
        let (rule, _) = source.rules.iter().find(|(rule, filter)| {
            rule.events.iter().any(|pattern| selects(pattern, name) || selects(pattern, reported))
                && filter.matches(&key)
        })?;
        Some(MatchedEvent { name: reported, bucket, key, rule: &rule.id, file })
    };
    let removal = event.from.as_ref().map(|from| (from, DELETE));
    removal.into_iter().chain(name(event, file).map(|name| (&event.place, name))).filter_map(select).collect()
}

/// The body of one request. The feed has no client addresses or request ids, so those fields hold placeholders.
pub(super) fn message(
    source: &NotificationSource<'_>,
    number: u64,
    event: &FeedEvent,
    found: &MatchedEvent<'_>,
    author: Option<&str>,
) -> Value {
    let (file, sequencer) = (found.file, format!("{:016X}{number:016X}", source.epoch));
    let key = encode(&found.key).replace("%2F", "/");
    let mut object = json!({"key": key, "sequencer": sequencer});
    if matches!(found.name, PUT | COPY | MULTIPART) {
        object["size"] = file.size.into();
        if let Some(imported) = event.metadata.as_ref().filter(|metadata| !metadata.etag.is_empty()) {
            object["eTag"] = imported.etag.as_str().into();
        } else if let Some(md5) = file.md5 {
            let parts = if file.parts == 0 { String::new() } else { format!("-{}", file.parts) };
            object["eTag"] = format!("{:032x}{parts}", md5.0).into();
        }
    }
    // Events from before schema 3 lack `removed`. If such a deletion uncovers an older version, `file` describes that
    // one.
    let uncovers = event.cause == Some(EventCause::DeletedVersion) && (event.kind != EventKind::Deleted || file.marker);
    if let Some(id) = event.removed.or((file.version_id != VersionId::Null && !uncovers).then_some(file.version_id)) {
        object["versionId"] = id.to_string().into();
    }
    let is_lifecycle = event.cause == Some(EventCause::Lifecycle);
    let record = json!({
        "eventVersion": if is_lifecycle { "2.3" } else { "2.1" },
        "eventSource": "aws:s3",
        "awsRegion": "us-east-1",
        "eventTime": api::format_time(event.at),
        "eventName": found.name,
        "userIdentity": {"principalId": if is_lifecycle { "s3.amazonaws.com" } else { author.unwrap_or("Anonymous") }},
        "requestParameters": {"sourceIPAddress": "0.0.0.0"},
        "responseElements": {"x-amz-request-id": sequencer, "x-amz-id-2": sequencer},
        "s3": {
            "s3SchemaVersion": "1.0",
            "configurationId": found.rule,
            "bucket": {
                "name": found.bucket,
                "ownerIdentity": {"principalId": source.owner},
                "arn": format!("arn:aws:s3:::{}", found.bucket),
            },
            "object": object,
        },
    });
    if source.format == WebhookFormat::Minio {
        minio_message(record, event, found)
    } else {
        json!({"Records": [record]})
    }
}

fn encode(key: &str) -> String {
    url::form_urlencoded::byte_serialize(key.as_bytes()).collect()
}

/// Turns a record in Amazon's format into the body that MinIO posts to a webhook.
fn minio_message(mut record: Value, event: &FeedEvent, found: &MatchedEvent<'_>) -> Value {
    let name = format!("s3:{}", found.name);
    record["eventVersion"] = "2.0".into();
    record["eventSource"] = "minio:s3".into();
    record["eventName"] = name.as_str().into();
    record["requestParameters"]["principalId"] = record["userIdentity"]["principalId"].clone();
    record["requestParameters"]["region"] = record["awsRegion"].clone();
    record["source"] = json!({"host": "0.0.0.0", "port": "", "userAgent": ""});
    let object = &mut record["s3"]["object"];
    object["key"] = encode(&found.key).into();
    if let Some(metadata) = event.metadata.as_ref().filter(|_| matches!(found.name, PUT | COPY | MULTIPART)) {
        object["contentType"] = metadata.content_type.as_str().into();
        object["userMetadata"] = json!({"content-type": metadata.content_type});
        for header in &metadata.headers {
            object["userMetadata"][minio_header_name(&header.name)] = header.value.as_str().into();
        }
    }
    json!({"EventName": name, "Key": format!("{}/{}", found.bucket, found.key), "Records": [record]})
}

/// MinIO capitalizes the words of user metadata, as in `X-Amz-Meta-Camera`, and leaves standard headers in lower case.
fn minio_header_name(name: &str) -> String {
    if !name.starts_with("x-amz-meta-") {
        return name.to_owned();
    }
    let previous = std::iter::once('-').chain(name.chars());
    previous
        .zip(name.chars())
        .map(|(previous, this)| if previous == '-' { this.to_ascii_uppercase() } else { this })
        .collect()
}

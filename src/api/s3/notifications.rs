//! The notification configuration of a bucket. Queues, topics and functions all stand for webhooks, named by their ARN.

use std::collections::BTreeSet;

use s3s::dto::*;
use s3s::{S3ErrorCode, S3Result, s3_error};

use super::error::{S3ResourceKind, to_s3};
use super::session::S3Session;
use super::{names, settings};
use ringmaster_domain::rows::NotificationRule;

pub(super) async fn get(session: &S3Session, bucket: String) -> S3Result<GetBucketNotificationConfigurationOutput> {
    let rules = session.caller.notification_rules(session.file_at(&names::bucket(&bucket)?)).await;
    let mut output = GetBucketNotificationConfigurationOutput::default();
    for rule in rules.map_err(|error| to_s3(error, S3ResourceKind::Bucket))? {
        let (filter, id, arn) = (describe_filter(&rule), Some(rule.id), rule.arn);
        let events = rule.events.into_iter().map(Event::from).collect();
        match arn.split(':').nth(2) {
            Some("sns") => {
                let topic = TopicConfiguration { events, filter, id, topic_arn: arn };
                output.topic_configurations.get_or_insert_default().push(topic);
            }
            Some("lambda") => {
                let function = LambdaFunctionConfiguration { events, filter, id, lambda_function_arn: arn };
                output.lambda_function_configurations.get_or_insert_default().push(function);
            }
            _ => {
                let queue = QueueConfiguration { events, filter, id, queue_arn: arn };
                output.queue_configurations.get_or_insert_default().push(queue);
            }
        }
    }
    Ok(output)
}

pub(super) async fn put(
    session: &S3Session,
    input: PutBucketNotificationConfigurationInput,
) -> S3Result<PutBucketNotificationConfigurationOutput> {
    let sent = input.notification_configuration;
    if sent.event_bridge_configuration.is_some() {
        return Err(s3_error!(NotImplemented, "EventBridge is not implemented: name a webhook as a queue"));
    }
    let id = |sent: Option<String>| {
        sent.filter(|id| !id.is_empty()).unwrap_or_else(|| hex::encode(session.caller.node().clock.random::<8>()))
    };
    let mut rules = Vec::new();
    for queue in sent.queue_configurations.unwrap_or_default() {
        rules.push(parse("sqs", id(queue.id), queue.queue_arn, queue.events, queue.filter)?);
    }
    for topic in sent.topic_configurations.unwrap_or_default() {
        rules.push(parse("sns", id(topic.id), topic.topic_arn, topic.events, topic.filter)?);
    }
    for function in sent.lambda_function_configurations.unwrap_or_default() {
        rules.push(parse("lambda", id(function.id), function.lambda_function_arn, function.events, function.filter)?);
    }
    if rules.iter().map(|rule| &rule.id).collect::<BTreeSet<_>>().len() < rules.len() {
        return Err(s3_error!(InvalidArgument, "two notification rules have the same Id"));
    }
    let set = session.caller.set_notification_rules(session.file_at(&names::bucket(&input.bucket)?), rules).await;
    set.map_err(|error| settings::setting_error(error, S3ErrorCode::InvalidArgument))?;
    Ok(PutBucketNotificationConfigurationOutput::default())
}

/// The webhook that an ARN of `service` names, in MinIO's form or in Amazon's. The region and the account are
/// arbitrary.
fn target<'a>(service: &str, arn: &'a str) -> Option<&'a str> {
    let parts: Vec<&str> = arn.splitn(8, ':').collect();
    let name = match parts[..] {
        ["arn", "minio" | "ringmaster", _, _, name, "webhook"]
        | ["arn", "aws", "sqs" | "sns", _, _, name]
        | ["arn", "aws", "lambda", _, _, "function", name] => name,
        _ => return None,
    };
    (parts[2] == service).then_some(name)
}

fn parse(
    service: &str,
    id: String,
    arn: String,
    events: EventList,
    filter: Option<NotificationConfigurationFilter>,
) -> S3Result<NotificationRule> {
    let Some(target) = target(service, &arn).map(str::to_owned) else {
        return Err(s3_error!(
            InvalidArgument,
            "the ARN does not name a webhook: use arn:minio:{service}::NAME:webhook"
        ));
    };
    let (mut prefix, mut suffix) = (None, None);
    for rule in filter.and_then(|filter| filter.key?.filter_rules).unwrap_or_default() {
        let field = match rule.name.map(|name| name.as_str().to_ascii_lowercase()).as_deref() {
            Some(FilterRuleName::PREFIX) => &mut prefix,
            Some(FilterRuleName::SUFFIX) => &mut suffix,
            _ => return Err(s3_error!(InvalidArgument, "the Name of a filter rule must be prefix or suffix")),
        };
        if field.replace(rule.value.unwrap_or_default()).is_some() {
            return Err(s3_error!(InvalidArgument, "a filter can have only one prefix and one suffix"));
        }
    }
    let (prefix, suffix) = (prefix.unwrap_or_default(), suffix.unwrap_or_default());
    Ok(NotificationRule { id, target, arn, events: events.into_iter().map(String::from).collect(), prefix, suffix })
}

fn describe_filter(rule: &NotificationRule) -> Option<NotificationConfigurationFilter> {
    let rules: Vec<_> = [(FilterRuleName::PREFIX, &rule.prefix), (FilterRuleName::SUFFIX, &rule.suffix)]
        .into_iter()
        .filter(|(_, value)| !value.is_empty())
        .map(|(name, value)| FilterRule { name: Some(FilterRuleName::from_static(name)), value: Some(value.clone()) })
        .collect();
    (!rules.is_empty())
        .then_some(NotificationConfigurationFilter { key: Some(S3KeyFilter { filter_rules: Some(rules) }) })
}

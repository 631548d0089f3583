//! Keeps one delivery task per bucket and target while this node leads.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio_util::task::AbortOnDropHandle;

use super::delivery::{self, DeliveryRoute};
use crate::node::SharedNode;
use crate::placement::allocator::is_leader;
use ringmaster_consensus::QueryKind;
use ringmaster_domain::query;
use ringmaster_platform::task;

/// How soon a new rule or a new leader starts to deliver.
const TICK: Duration = Duration::from_millis(500);
/// The polling interval of a node without configured webhooks. It is long because such a node can only report that it
/// cannot deliver the notifications.
const UNCONFIGURED_TICK: Duration = Duration::from_secs(60);

/// Runs until it is aborted.
pub(crate) async fn run(node: SharedNode) {
    let mut tasks: BTreeMap<DeliveryRoute, AbortOnDropHandle<()>> = BTreeMap::new();
    loop {
        tokio::time::sleep(if node.webhooks.is_empty() { UNCONFIGURED_TICK } else { TICK }).await;
        if !is_leader(node.handle()) {
            tasks.clear();
            continue;
        }
        tasks.retain(|_, task| !task.is_finished());
        let buckets = node.handle().read_local_as(QueryKind::Job, |store| query::notifying_buckets(store)).await;
        let buckets =
            buckets.inspect_err(|error| tracing::warn!(%error, "cannot read the notification rules; retrying"));
        for found in buckets.unwrap_or_default() {
            for stored in found.row.deliveries {
                let route = DeliveryRoute { owner: found.owner, bucket: found.bucket, target: stored.target };
                let start = |route: &DeliveryRoute| {
                    AbortOnDropHandle::new(task::spawn(delivery::run(node.clone(), route.clone())))
                };
                tasks.entry(route).or_insert_with_key(start);
            }
        }
    }
}

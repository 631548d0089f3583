//! The metrics endpoint of a directory node.

use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;

use crate::node::{DirectoryNode, SharedNode};
use ringmaster_consensus::QueryKind;
use ringmaster_domain::{query, safe_mode};
use ringmaster_listener::ListenerMetrics;
use ringmaster_listener::monitoring::{MetricsRenderer, MonitoringListener};
use ringmaster_platform::task;
use ringmaster_telemetry::Metrics;

/// The metrics listener, which stops when dropped.
pub(crate) struct MetricsEndpoint {
    stop: CancellationToken,
    _server: JoinHandle<()>,
}

impl MetricsEndpoint {
    pub(crate) fn start(monitoring: MonitoringListener, counts: ListenerMetrics, node: &SharedNode) -> Self {
        let (stop, node) = (CancellationToken::new(), node.clone());
        let page: MetricsRenderer = Box::new(move || {
            let node = node.clone();
            Box::pin(async move { Ok(page(&node).await.into()) })
        });
        let server = task::spawn(monitoring.serve(counts, page, stop.clone()));
        Self { stop, _server: server }
    }
}

impl Drop for MetricsEndpoint {
    fn drop(&mut self) {
        self.stop.cancel();
    }
}

async fn page(node: &DirectoryNode) -> String {
    let redundancy = node.redundancy().await;
    if let Ok(maintenance) = node.handle().read_local_as(QueryKind::Listing, |store| query::backlog(store)).await {
        node.counters.maintenance.set(&maintenance, &redundancy, node.handle().cluster_time());
    }
    if let Ok(on) = node.handle().read_local(|store| safe_mode::is_on(store)).await {
        node.counters.safe_mode.set(on.into());
    }
    match node.health_with(redundancy).await {
        Ok(health) => node.counters.health.set(&health),
        Err(_) => node.counters.health.set_unknown(),
    }
    node.counters.write_errors.set(&node.servers.write_errors());
    node.counters.step_downs.set(&node.handle().metrics());
    node.metrics.encode()
}

/// Registers the listeners' connection metrics.
pub(crate) fn connection_counts(metrics: &Metrics) -> ListenerMetrics {
    let counts = ListenerMetrics::default();
    metrics.keep_gauges(ListenerMetrics::OPEN.0, ListenerMetrics::OPEN.1, &counts.open());
    metrics.keep_counters(ListenerMetrics::CUT.0, ListenerMetrics::CUT.1, &counts.cut());
    metrics.keep_counters(ListenerMetrics::REFUSED.0, ListenerMetrics::REFUSED.1, &counts.refused());
    let allowed = i64::try_from(ringmaster_listener::descriptors::allowed()).unwrap_or(i64::MAX);
    metrics.observe_gauge("process_max_fds", "Maximum number of open files and connections", move || allowed);
    counts
}

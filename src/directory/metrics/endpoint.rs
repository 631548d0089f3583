//! The metrics endpoint of a directory node.

use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;

use crate::node::{App, Node};
use ringmaster_consensus::QueryKind;
use ringmaster_domain::{query, safe_mode};
use ringmaster_listener::Counts;
use ringmaster_listener::monitoring::{Monitoring, Page};
use ringmaster_platform::task;
use ringmaster_telemetry::Metrics;

/// The metrics listener, which stops when dropped.
pub(crate) struct Watch {
    stop: CancellationToken,
    _served: JoinHandle<()>,
}

impl Watch {
    pub(crate) fn start(monitoring: Monitoring, counts: Counts, node: &App) -> Self {
        let (stop, node) = (CancellationToken::new(), node.clone());
        let page: Page = Box::new(move || {
            let node = node.clone();
            Box::pin(async move { Ok(page(&node).await.into()) })
        });
        let served = task::spawn(monitoring.serve(counts, page, stop.clone()));
        Self { stop, _served: served }
    }
}

impl Drop for Watch {
    fn drop(&mut self) {
        self.stop.cancel();
    }
}

async fn page(node: &Node) -> String {
    let redundancy = node.redundancy().await;
    if let Ok(upkeep) = node.handle().read_local_as(QueryKind::Listing, |store| query::upkeep(store)).await {
        node.counters.upkeep.set(&upkeep, &redundancy, node.handle().cluster_time());
    }
    if let Ok(on) = node.handle().read_local(|store| safe_mode::is_on(store)).await {
        node.counters.safe_mode.set(on.into());
    }
    match node.health_with(redundancy).await {
        Ok(health) => node.counters.health.set(&health),
        Err(_) => node.counters.health.set_unknown(),
    }
    node.counters.refusals.set(&node.servers.refusals());
    node.counters.step_downs.set(&node.handle().metrics());
    node.metrics.encode()
}

/// Registers the listeners' connection metrics.
pub(crate) fn connection_counts(metrics: &Metrics) -> Counts {
    let counts = Counts::default();
    metrics.keep_gauges(Counts::OPEN.0, Counts::OPEN.1, &counts.open());
    metrics.keep_counters(Counts::CUT.0, Counts::CUT.1, &counts.cut());
    metrics.keep_counters(Counts::REFUSED.0, Counts::REFUSED.1, &counts.refused());
    let allowed = i64::try_from(ringmaster_listener::descriptors::allowed()).unwrap_or(i64::MAX);
    metrics.observe_gauge("process_max_fds", "Maximum number of open files and connections", move || allowed);
    counts
}

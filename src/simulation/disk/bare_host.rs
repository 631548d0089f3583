//! A process that has only a disk, so that code written against `platform::fs` can run on a disk of the simulator's
//! choice.

use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use tokio::task::AbortHandle;

use super::mount::DiskMount;
use crate::world;
use ringmaster_platform::clock::Clock;
use ringmaster_platform::fs;
use ringmaster_platform::host::{self, SimulatedHost};
use ringmaster_platform::network::HostNetwork;

pub(super) fn within<T>(mount: DiskMount, work: impl FnOnce() -> T) -> T {
    let wall_ms = mount.device.state().tree.now.as_millis() as u64;
    host::within(&(Arc::new(BareHost { mount, wall_ms }) as Arc<dyn SimulatedHost>), work)
}

struct BareHost {
    mount: DiskMount,
    wall_ms: u64,
}

impl SimulatedHost for BareHost {
    fn adopt(&self, task: AbortHandle) {
        task.abort();
    }

    fn poll_runnable(&self, _: &mut Context<'_>) -> Poll<()> {
        Poll::Pending
    }

    fn blocking_delays(&self) -> [Duration; 2] {
        [Duration::ZERO; 2]
    }

    fn clock(&self) -> Arc<dyn Clock> {
        Arc::new(StoppedClock { wall_ms: self.wall_ms })
    }

    fn disk(&self) -> &dyn fs::HostDisk {
        &self.mount
    }

    fn network(&self) -> &dyn HostNetwork {
        panic!("code that inspects a disk cannot use the network")
    }

    fn boot_id(&self) -> String {
        "inspection".to_owned()
    }

    fn isolate(self: Arc<Self>, _: &str) -> Arc<dyn SimulatedHost> {
        self
    }

    fn exit(&self) {}
}

/// Shows the time of the disk's last change, and has no randomness.
struct StoppedClock {
    wall_ms: u64,
}

impl Clock for StoppedClock {
    fn monotonic(&self) -> Duration {
        world::now()
    }

    fn wall_ms(&self) -> u64 {
        self.wall_ms
    }

    fn fill_random(&self, bytes: &mut [u8]) {
        bytes.fill(1);
    }
}

//! Faults of the network.

use std::sync::Arc;
use std::time::Duration;

use fastrand::Rng;

use super::FaultInjector;
use super::mix::Kind;
use crate::cluster::SimMember;
use crate::machine::SimMachine;
use crate::network::NetworkConditions;

impl FaultInjector {
    /// Loses, delays and duplicates messages.
    pub(super) async fn degrade_network(&self, time: Duration, mut random: Rng) -> Option<()> {
        let conditions = NetworkConditions::random(&mut random);
        self.begin(Kind::BadNetwork.name(), format_args!("{conditions:?}"));
        self.cluster.network.set_conditions(conditions);
        self.wait(time).await;
        self.cluster.network.set_conditions(self.baseline.0);
        Some(())
    }

    /// Separates a member from the others. Half of the time, clients still reach it.
    pub(super) async fn isolate(&self, member: &SimMember, random: &mut Rng) -> Option<()> {
        let others = if random.bool() { self.cluster.machines() } else { self.member_machines() };
        self.begin(Kind::Isolation.name(), &member.machine().name);
        self.separate(&[Arc::clone(member.machine())], &others, true, self.wait_fault_duration(random)).await;
        Some(())
    }

    pub(super) async fn partition(&self, kind: Kind, random: &mut Rng) -> Option<()> {
        let mut machines = if random.bool() { self.cluster.machines() } else { self.member_machines() };
        random.shuffle(&mut machines);
        let (from, to) = machines.split_at(random.usize(1..machines.len().max(2)));
        self.begin(kind.name(), format_args!("from {} to {}", MachineNames(from), MachineNames(to)));
        self.separate(from, to, kind == Kind::Partition, self.wait_fault_duration(random)).await;
        Some(())
    }

    /// Separates two members that both reach all others.
    pub(super) async fn cut_link(&self, member: &SimMember, random: &mut Rng) -> Option<()> {
        let other = random.choice(self.member_machines()).filter(|other| other.address != member.machine().address)?;
        self.begin(Kind::CutLink.name(), format_args!("{} and {}", member.machine().name, other.name));
        self.separate(&[Arc::clone(member.machine())], &[other], true, self.wait_fault_duration(random)).await;
        Some(())
    }

    pub(super) fn member_machines(&self) -> Vec<Arc<SimMachine>> {
        self.cluster.members().iter().map(|member| Arc::clone(member.machine())).collect()
    }

    /// Blocks messages until `period` ends.
    pub(super) async fn separate(
        &self,
        from: &[Arc<SimMachine>],
        to: &[Arc<SimMachine>],
        is_mutual: bool,
        period: impl Future<Output = ()>,
    ) {
        let mut links: Vec<_> = from.iter().flat_map(|from| to.iter().map(|to| (from.address, to.address))).collect();
        links.retain(|(from, to)| from != to);
        if is_mutual {
            links.extend(links.clone().into_iter().map(|(from, to)| (to, from)));
        }
        for &(from, to) in &links {
            *self.blocked.lock().entry((from, to)).or_default() += 1;
            self.cluster.network.block(from, to);
        }
        period.await;
        note!("fault", "ends: from {} to {}", MachineNames(from), MachineNames(to));
        for (from, to) in links {
            if *self.blocked.lock().entry((from, to)).and_modify(|faults| *faults -= 1).or_default() == 0 {
                self.cluster.network.unblock(from, to);
            }
        }
    }
}

struct MachineNames<'a>(&'a [Arc<SimMachine>]);

impl std::fmt::Display for MachineNames<'_> {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.write_str(&self.0.iter().map(|machine| machine.name.as_str()).collect::<Vec<_>>().join(", "))
    }
}

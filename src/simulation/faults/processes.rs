//! Faults of processes, clocks and the power supply. None of them may lose an acknowledged write.

use std::sync::Arc;

use fastrand::Rng;
use futures_util::future::join_all;

use super::FaultInjector;
use super::mix::Kind;
use super::supervisor::RestartInhibitor;
use crate::cluster::SimMember;
use crate::scenario::one_of;
use crate::world::millis;

const HOUR_MS: i64 = 3_600_000;

impl FaultInjector {
    pub(super) async fn pause(&self, member: &SimMember, random: &mut Rng) -> Option<()> {
        let process = member.machine().process().filter(|process| !process.is_paused())?;
        self.begin(Kind::Pause.name(), &member.machine().name);
        process.pause();
        self.wait_fault_duration(random).await;
        note!(member.machine().name, "resumes");
        process.resume();
        Some(())
    }

    /// Ends the process as `kind` says, and restarts it later.
    pub(super) async fn interrupt(&self, kind: Kind, member: &SimMember, random: &mut Rng) -> Option<()> {
        // The power can also fail after a crash, while the page cache still holds the unsynced writes.
        if kind != Kind::PowerCut && self.supervisor.is_held(member) {
            return None;
        }
        self.begin(kind.name(), &member.machine().name);
        let hold = self.end_process(kind, member).await;
        self.wait_fault_duration(random).await;
        self.restart(member, hold);
        Some(())
    }

    async fn end_process(&self, kind: Kind, member: &SimMember) -> RestartInhibitor<'_> {
        match kind {
            Kind::Restart => return self.supervisor.stop(member).await,
            Kind::Kill => member.machine().kill(),
            _ => member.machine().cut_power(),
        }
        self.supervisor.hold(member)
    }

    /// Ends the process in any way, for a fault that works on its disk. `None` if another fault keeps it off.
    pub(super) async fn switch_off(&self, member: &SimMember, random: &mut Rng) -> Option<RestartInhibitor<'_>> {
        if self.supervisor.is_held(member) || self.supervisor.has_disk_fault(member) {
            return None;
        }
        self.cluster.waivers.begin_faults();
        note!(member.machine().name, "is switched off");
        let hold = self.end_process(one_of(random, [Kind::Restart, Kind::Kill, Kind::PowerCut]), member).await;
        (!self.cluster.is_retired(member.drive())).then_some(hold)
    }

    pub(super) fn restart(&self, member: &SimMember, hold: RestartInhibitor<'_>) {
        drop(hold);
        self.supervisor.revive(member);
        self.focus_on(member);
    }

    /// Restarts a file server with another `store.pack_below`, so that it migrates its small copies.
    pub(super) async fn change_packing(&self, random: &mut Rng) -> Option<()> {
        let server = random.choice(self.cluster.servers())?;
        let (member, pack_below) = (SimMember::from(&server), one_of(random, [0, 1 << 10, 64 << 10]));
        let off = self.switch_off(&member, random).await?;
        self.begin(Kind::Repacking.name(), format_args!("{} {pack_below}", server.machine.name));
        server.config.lock().pack_below = pack_below;
        self.restart(&member, off);
        if random.bool() {
            self.interrupt_work(Kind::PowerCutInWork, &member, random).await;
        }
        Some(())
    }

    /// Interrupts several starts in a row, so that recovery itself is interrupted.
    pub(super) async fn crash_repeatedly(&self, member: &SimMember, random: &mut Rng) -> Option<()> {
        self.begin(Kind::CrashLoop.name(), &member.machine().name);
        for _ in 0..random.u32(2..=5) {
            if self.stop.is_cancelled() || self.supervisor.is_held(member) {
                break;
            }
            let hold = self.end_process(one_of(random, [Kind::Kill, Kind::PowerCut]), member).await;
            let is_in_work = random.bool();
            if is_in_work {
                member.drive().disk.cut_power_after(random.u64(0..80));
            }
            self.restart(member, hold);
            let max_ms = one_of(random, [5, 50, 1000]);
            self.wait(millis(random, 1..=max_ms)).await;
            if is_in_work {
                member.drive().disk.cancel_power_cut();
            }
        }
        Some(())
    }

    /// Cuts the power or kills the process between two of its disk operations.
    pub(super) async fn interrupt_work(&self, kind: Kind, member: &SimMember, random: &mut Rng) -> Option<()> {
        let (machine, process) = (Arc::clone(member.machine()), member.machine().process()?);
        self.cluster.waivers.begin_faults();
        let max_operations = one_of(random, [4, 12, 60]);
        let (disk, operations) = (&member.drive().disk, random.u64(0..max_operations));
        match kind {
            Kind::KillInWork => disk.interrupt_after(operations, Box::new(move || machine.kill())),
            _ => disk.cut_power_after(operations),
        }
        let ending = tokio::time::timeout(millis(random, 500..=2000), process.ended());
        let has_ended = self.stop.run_until_cancelled(ending).await;
        disk.cancel_power_cut();
        has_ended?.ok()?;
        self.begin(kind.name(), &member.machine().name);
        let hold = self.supervisor.hold(member);
        match random.bool() {
            true => self.wait_fault_duration(random).await,
            // Callers are still waiting, and repeat their requests to the new process.
            false => self.wait(millis(random, 0..=50)).await,
        }
        self.restart(member, hold);
        if kind == Kind::KillInWork && random.bool() {
            // The new process may rely on what the old one wrote and never synced.
            self.wait(millis(random, 0..=2000)).await;
            self.interrupt(Kind::PowerCut, member, random).await;
        }
        Some(())
    }

    /// Kills a file server within its first writes, which create its folders and segments, and restarts it while its
    /// callers still wait. The new process then finds files that nobody has synced.
    pub(super) async fn kill_in_first_writes(&self, mut random: Rng) -> Option<()> {
        let _active = self.calm.try_read().ok()?;
        let member = SimMember::Server(random.choice(self.cluster.servers())?);
        let (machine, process) = (Arc::clone(member.machine()), member.machine().process()?);
        self.cluster.waivers.begin_faults();
        member.drive().disk.interrupt_after(random.u64(0..12), Box::new(move || machine.kill()));
        let has_ended = self.stop.run_until_cancelled(process.ended()).await;
        member.drive().disk.cancel_power_cut();
        has_ended?;
        self.begin(Kind::KillInWork.name(), &member.machine().name);
        let hold = self.supervisor.hold(&member);
        self.wait(millis(&mut random, 0..=50)).await;
        self.restart(&member, hold);
        Some(())
    }

    /// Cuts the power of several machines at the same instant. They return one by one.
    pub(super) async fn black_out(&self, kind: Kind, random: &mut Rng) -> Option<()> {
        let mut members = self.cluster.members();
        if kind == Kind::PowerCutOfSeveral {
            random.shuffle(&mut members);
            members.truncate(random.usize(2..=members.len().max(2)));
        }
        self.begin(kind.name(), format_args!("{} machines", members.len()));
        let max_ms = one_of(random, [10, 300, 2500]);
        let outages = members.iter().map(|member| {
            member.machine().cut_power();
            let (hold, time) = (self.supervisor.hold(member), millis(random, 0..=max_ms));
            async move {
                self.wait(time).await;
                self.restart(member, hold);
            }
        });
        join_all(outages.collect::<Vec<_>>()).await;
        Some(())
    }

    /// `docs/develop/formats.md` lists the tolerated skews. The agreed time is the median of the nodes' clocks, so a
    /// node that is alone sets it, and stays within the day that certificates tolerate. A file server's clock is not
    /// used.
    pub(super) async fn shift_clock(&self, member: &SimMember, random: &mut Rng) -> Option<()> {
        let max_ms = match member {
            SimMember::Node(_) => one_of(random, [2000, 50_000, 10 * HOUR_MS]),
            SimMember::Server(_) => one_of(random, [2000, 10 * HOUR_MS, 400 * 24 * HOUR_MS]),
        };
        let offset_ms = random.i64(-max_ms..=max_ms);
        self.begin(Kind::ClockJump.name(), format_args!("{} by {offset_ms} ms", member.machine().name));
        member.machine().set_clock_offset(offset_ms);
        self.wait_fault_duration(random).await;
        note!(member.machine().name, "has the right time again");
        member.machine().set_clock_offset(0);
        Some(())
    }
}

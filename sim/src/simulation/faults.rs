//! Injects the scheduled faults, and heals them.

mod addresses;
mod wal_damage;

use std::time::Duration;

use highwater_core::planted::{self, Bug};

use super::store::ActiveFault;
use super::{Event, Simulation};
use crate::clock::SimTime;
use crate::disk::DiskFaults;
use crate::faults::{Death, Degradation, Fault, FaultClass, ScheduledFault, Target};
use crate::oracle::Place;
use crate::topology::{LinkSet, Node, Nodes};

impl Simulation {
    pub(super) fn begin_fault(&mut self, index: usize) {
        let targets = match self.options.faults[index].target {
            Target::Broker(broker) => vec![broker],
            Target::LeaderOf(topic, partition) => vec![self.oracle.leader(Place { topic, partition }).unwrap_or(0)],
            Target::LeaderOfSchemas => vec![self.oracle.leader_of_schemas().unwrap_or(0)],
            Target::Everybody => (0..self.brokers.len()).collect(),
            Target::Next(trigger) => return self.triggered_faults.lay(trigger, index),
        };
        self.inject_all(index, &targets);
    }

    /// Injects a scheduled fault into these brokers, within the fault budget.
    pub(super) fn inject_all(&mut self, index: usize, targets: &[usize]) {
        let now = self.queue.now();
        if self.budget.is_quiet(now) {
            return;
        }
        let scheduled = self.options.faults[index];
        let ScheduledFault { fault, .. } = scheduled;
        self.trace.event(now, "fault", index as u64);
        self.trace.log(now, "fault", || format!("injected: {scheduled}"));
        match fault {
            Fault::Death { death: Death::Wipe, .. } if !self.budget.may_wipe(targets, &self.brokers, &self.oracle) => {
                return;
            }
            // Deaths are counted when they happen, which one death in a row may do several times.
            Fault::Death { .. } if scheduled.class() != FaultClass::Blackout => {}
            // These are counted only if they find a target.
            Fault::Rot(_) | Fault::Wal(_) | Fault::LostDirectory(_) | Fault::OldCopy(..) | Fault::NewAddress { .. } => {
            }
            _ => self.outcome.fault(scheduled.class()),
        }
        targets.iter().for_each(|broker| self.inject(index, *broker, fault));
    }

    fn inject(&mut self, index: usize, broker: usize, fault: Fault) {
        let now = self.queue.now();
        self.trace.record(|recorder| recorder.fault((now, self.options.heal_at), broker, fault));
        match fault {
            Fault::Death { death, down, again, is_silent } => {
                self.brokers[broker].down = down;
                self.brokers[broker].goes_silently = is_silent;
                // A starting broker gets no controlled shutdown, but it may be killed or lose its power or disk at any
                // time.
                let again_by = if death == Death::Stop { Death::Kill } else { death };
                self.brokers[broker].dies_again = (again, Some(again_by));
                self.die(broker, death);
            }
            Fault::Stall(lasting) => {
                self.brokers[broker].stalled_until = now + lasting;
                self.put_off(broker);
            }
            Fault::Degraded(what, amount, lasting) => {
                self.degrade(broker, what, amount);
                self.queue.schedule(now + lasting, Event::FaultEnds { index, broker });
            }
            Fault::Resets => self.network.of_broker(broker).into_iter().for_each(|id| self.reset(id)),
            Fault::ClockStep(by) => self.brokers[broker].clock.wall_offset_ms += by,
            Fault::ClockLeap(by, lasting) => {
                self.set_clock_off(broker, by);
                self.queue.schedule(now + lasting, Event::FaultEnds { index, broker });
            }
            Fault::HungDisk(hang, lasting) => {
                let until = self.before_heal(now + lasting);
                self.brokers[broker].pace.hang(hang, until);
                self.begin_watch(broker);
            }
            Fault::Store(what, per_mille, lasting) => {
                let until = self.before_heal(now + lasting);
                self.store.faults.push(ActiveFault { broker, what, per_mille, until });
            }
            Fault::Rot(rot) => self.rot(broker, rot),
            Fault::Wal(damage) => self.damage_wal(broker, damage),
            Fault::LostDirectory(directory) => self.lose_directory(broker, directory),
            Fault::OldCopy(copied, after) => self.make_copy(broker, copied, after),
            Fault::NewAddress { down, is_reused } => self.change_address(broker, down, is_reused),
            Fault::Partition(links, lasting) | Fault::PartialPartition(links, lasting) => {
                self.network.clog(links, self.before_heal(now + lasting));
            }
            Fault::Isolation { hears, is_heard, lasting } => {
                self.isolate(broker, (hears, is_heard), self.before_heal(now + lasting));
            }
            Fault::Apart(lasting) => {
                let from = Nodes::of([Node::Broker(broker)]);
                let to = Nodes::all(self.brokers.len(), 0).without(from);
                self.network.clog(LinkSet { from, to, both_ways: true }, self.before_heal(now + lasting));
            }
            Fault::SlowLinks(links, times, lasting) => {
                self.network.slow_down(links, times, self.before_heal(now + lasting));
            }
        }
    }

    /// Sets a clock's error, and reports it to the oracle because it changes the valid responses.
    fn set_clock_off(&mut self, broker: usize, by_ms: i64) {
        self.brokers[broker].clock.leap_ms = by_ms;
        self.oracle.clock_set(broker, by_ms < 0, self.queue.now());
    }

    fn isolate(&mut self, broker: usize, (hears, is_heard): (bool, bool), until: SimTime) {
        let me = Nodes::of([Node::Broker(broker)]);
        let others = Nodes::all(self.brokers.len(), self.clients.len()).without(me);
        if !is_heard {
            self.network.clog(LinkSet { from: me, to: others, both_ways: false }, until);
        }
        if !hears {
            self.network.clog(LinkSet { from: others, to: me, both_ways: false }, until);
        }
    }

    /// Caps the end of a block or hang, which is fixed when it begins, at the time of the heal.
    pub(super) fn before_heal(&self, until: SimTime) -> SimTime {
        if until > self.options.heal_at && planted::is(Bug::HealLeftOut) {
            return until + Duration::from_hours(24);
        }
        until.min(self.options.heal_at)
    }

    /// Ends a fault that lasts.
    pub(super) fn end_fault(&mut self, index: usize, broker: usize) {
        let scheduled = self.options.faults[index];
        self.trace.event(self.queue.now(), "mended", index as u64);
        self.trace.log(self.queue.now(), "fault", || format!("ended: {}", scheduled.class()));
        match scheduled.fault {
            Fault::Degraded(what, ..) => self.restore(broker, what),
            Fault::ClockLeap(..) => self.set_clock_off(broker, 0),
            _ => unreachable!("it ends by itself"),
        }
    }

    fn degrade(&mut self, index: usize, what: Degradation, amount: u64) {
        let broker = &mut self.brokers[index];
        let (disk, times) = (broker.disk_faults, amount as u32);
        match what {
            Degradation::DiskErrors => broker.set_disk_faults(DiskFaults { error_per_mille: times, ..disk }),
            Degradation::SyncErrors => broker.set_disk_faults(DiskFaults { sync_error_per_mille: times, ..disk }),
            Degradation::DiskFull => {
                broker.disk.set_copy_on_write(self.options.space.is_some_and(|space| space.is_copy_on_write));
                broker.set_disk_faults(DiskFaults { room: Some(amount), ..disk });
            }
            Degradation::DiskRefusals => broker.set_disk_faults(DiskFaults { full_per_mille: times, ..disk }),
            Degradation::FewDescriptors => broker.set_disk_faults(DiskFaults { descriptors: Some(times), ..disk }),
            Degradation::SlowSync => broker.sync_slowness = times,
            Degradation::Noise => broker.noise_per_mille = times,
            Degradation::Echo => broker.echo_per_mille = times,
            Degradation::Repeat => self.duplicates.set_repeats_per_mille(times),
            Degradation::NarrowLink => broker.record_bytes_per_s = Some(amount),
            Degradation::SlowNetwork => self.network.slowness = times,
            Degradation::LostPackets => self.network.lost_per_mille = times,
        }
    }

    /// Ends a degradation. A disk with several faults loses all of them.
    fn restore(&mut self, index: usize, what: Degradation) {
        let broker = &mut self.brokers[index];
        match what {
            Degradation::DiskErrors
            | Degradation::SyncErrors
            | Degradation::DiskFull
            | Degradation::DiskRefusals
            | Degradation::FewDescriptors => {
                broker.set_disk_faults(DiskFaults::default());
            }
            Degradation::SlowSync => broker.sync_slowness = 1,
            Degradation::Noise => broker.noise_per_mille = 0,
            Degradation::Echo => broker.echo_per_mille = 0,
            Degradation::Repeat => self.duplicates.set_repeats_per_mille(0),
            Degradation::NarrowLink => broker.record_bytes_per_s = None,
            Degradation::SlowNetwork => self.network.slowness = 1,
            Degradation::LostPackets => self.network.lost_per_mille = 0,
        }
    }

    /// Ends all faults.
    pub(super) fn heal_everything(&mut self) {
        if planted::is(Bug::HealLeftOut) {
            return;
        }
        self.network.heal();
        self.duplicates.set_repeats_per_mille(0);
        for broker in &mut self.brokers {
            broker.limits.descriptors = None;
            broker.set_disk_faults(DiskFaults::default());
            broker.sync_slowness = 1;
            broker.noise_per_mille = 0;
            broker.echo_per_mille = 0;
            broker.record_bytes_per_s = None;
            broker.dies_again = (0, None);
            broker.stalled_until = SimTime::default();
        }
        (0..self.brokers.len()).for_each(|broker| self.set_clock_off(broker, 0));
        for index in 0..self.brokers.len() {
            if self.brokers[index].process.is_none() {
                self.queue.schedule(self.queue.now(), Event::Start { broker: index });
            }
        }
    }
}

//! Injects the scheduled faults, and heals them.

use std::time::Duration;

use highwater_core::planted::{self, Bug};

use super::budget::FaultBudget;
use super::connections::Connections;
use super::damage::flip_bit;
use super::disk_watch::begin_watch;
use super::duplicates::Duplicates;
use super::losses::Mistakes;
use super::store::{ActiveFault, Store};
use super::supervisor::Supervisor;
use super::triggered_faults::TriggeredFaults;
use super::wal_damage::WalFaults;
use super::{Environment, Event};
use crate::clock::SimTime;
use crate::disk::DiskFaults;
use crate::faults::{Death, Degradation, Fault, FaultClass, ScheduledFault, Target};
use crate::oracle::Place;
use crate::topology::{LinkSet, Node, Nodes};

/// Applies each fault to the part of the simulation that it affects.
pub(super) struct FaultInjector<'a> {
    pub env: &'a mut Environment,
    pub connections: &'a mut Connections,
    pub store: &'a mut Store,
    pub duplicates: &'a mut Duplicates,
    pub triggers: &'a mut TriggeredFaults,
    pub budget: &'a mut FaultBudget,
    pub client_count: usize,
}

impl FaultInjector<'_> {
    pub fn begin_fault(&mut self, index: usize) {
        let targets = match self.env.options.faults[index].target {
            Target::Broker(broker) => vec![broker],
            Target::LeaderOf(topic, partition) => vec![self.env.oracle.leader(Place { topic, partition }).unwrap_or(0)],
            Target::LeaderOfSchemas => vec![self.env.oracle.leader_of_schemas().unwrap_or(0)],
            Target::Everybody => (0..self.env.brokers.len()).collect(),
            Target::Next(trigger) => return self.triggers.lay(trigger, index),
        };
        self.inject_all(index, &targets);
    }

    /// Injects a scheduled fault into these brokers, within the fault budget.
    pub fn inject_all(&mut self, index: usize, targets: &[usize]) {
        let now = self.env.queue.now();
        if self.budget.is_quiet(now) {
            return;
        }
        let scheduled = self.env.options.faults[index];
        let ScheduledFault { fault, .. } = scheduled;
        self.env.trace.event(now, "fault", index as u64);
        self.env.trace.log(now, "fault", || format!("injected: {scheduled}"));
        match fault {
            Fault::Death { death: Death::Wipe, .. }
                if !self.budget.may_wipe(targets, &self.env.brokers, &self.env.oracle) =>
            {
                return;
            }
            // Deaths are counted when they happen, which one death in a row may do several times.
            Fault::Death { .. } if scheduled.class() != FaultClass::Blackout => {}
            // These are counted only if they find a target.
            Fault::Rot(_) | Fault::Wal(_) | Fault::LostDirectory(_) | Fault::OldCopy(..) | Fault::NewAddress { .. } => {
            }
            _ => self.env.outcome.fault(scheduled.class()),
        }

        for broker in targets {
            self.inject(index, *broker, fault);
        }
    }

    fn inject(&mut self, index: usize, broker: usize, fault: Fault) {
        let now = self.env.queue.now();
        self.env.trace.record(|recorder| recorder.fault((now, self.env.options.heal_at), broker, fault));
        match fault {
            Fault::Death { death, down, again, is_silent } => {
                self.env.brokers[broker].down = down;
                self.env.brokers[broker].goes_silently = is_silent;
                // A starting broker gets no controlled shutdown, but it may be killed or lose its power or disk at any
                // time.
                let again_by = if death == Death::Stop { Death::Kill } else { death };
                self.env.brokers[broker].dies_again = (again, Some(again_by));
                self.supervisor().die(broker, death);
            }
            Fault::Stall(lasting) => {
                self.env.brokers[broker].stalled_until = now + lasting;
                self.env.put_off(broker);
            }
            Fault::Degraded(what, amount, lasting) => {
                self.degrade(broker, what, amount);
                self.env.queue.schedule(now + lasting, Event::FaultEnds { index, broker });
            }
            Fault::Resets => self.connections.reset_all(self.env, broker),
            Fault::ClockStep(by) => self.env.brokers[broker].clock.wall_offset_ms += by,
            Fault::ClockLeap(by, lasting) => {
                self.set_clock_off(broker, by);
                self.env.queue.schedule(now + lasting, Event::FaultEnds { index, broker });
            }
            Fault::HungDisk(hang, lasting) => {
                let until = self.env.before_heal(now + lasting);
                self.env.brokers[broker].pace.hang(hang, until);
                begin_watch(self.env, broker);
            }
            Fault::Store(what, per_mille, lasting) => {
                let until = self.env.before_heal(now + lasting);
                self.store.faults.push(ActiveFault { broker, what, per_mille, until });
            }
            Fault::Rot(rot) => flip_bit(self.env, self.budget, broker, rot),
            Fault::Wal(damage) => self.wal_faults().damage_wal(broker, damage),
            Fault::LostDirectory(directory) => self.mistakes().lose_directory(broker, directory),
            Fault::OldCopy(copied, after) => self.mistakes().make_copy(broker, copied, after),
            Fault::NewAddress { down, is_reused } => self.change_address(broker, down, is_reused),
            Fault::Partition(links, lasting) | Fault::PartialPartition(links, lasting) => {
                self.connections.network.clog(links, self.env.before_heal(now + lasting));
            }
            Fault::Isolation { hears, is_heard, lasting } => {
                self.isolate(broker, (hears, is_heard), self.env.before_heal(now + lasting));
            }
            Fault::Apart(lasting) => {
                let from = Nodes::of([Node::Broker(broker)]);
                let to = Nodes::all(self.env.brokers.len(), 0).without(from);
                let links = LinkSet { from, to, both_ways: true };
                self.connections.network.clog(links, self.env.before_heal(now + lasting));
            }
            Fault::SlowLinks(links, times, lasting) => {
                self.connections.network.slow_down(links, times, self.env.before_heal(now + lasting));
            }
        }
    }

    /// Sets a clock's error, and reports it to the oracle because it changes the valid responses.
    fn set_clock_off(&mut self, broker: usize, by_ms: i64) {
        self.env.brokers[broker].clock.leap_ms = by_ms;
        self.env.oracle.clock_set(broker, by_ms < 0, self.env.queue.now());
    }

    fn isolate(&mut self, broker: usize, (hears, is_heard): (bool, bool), until: SimTime) {
        let me = Nodes::of([Node::Broker(broker)]);
        let others = Nodes::all(self.env.brokers.len(), self.client_count).without(me);
        if !is_heard {
            self.connections.network.clog(LinkSet { from: me, to: others, both_ways: false }, until);
        }
        if !hears {
            self.connections.network.clog(LinkSet { from: others, to: me, both_ways: false }, until);
        }
    }

    /// Kills a broker, which comes back on a host that is new or, with `is_reused`, one that another broker has left.
    ///
    /// Only the listener for other nodes moves: clients know brokers by names that follow them. The operator updates
    /// every configuration file at once, but a running broker does not read it.
    fn change_address(&mut self, index: usize, down: Duration, is_reused: bool) {
        let count = self.env.brokers.len();
        // The first node gets a list of the others, with which it would not bootstrap the cluster.
        if self.env.oracle.newest_image().is_none_or(|image| image.brokers().count() < count) {
            return;
        }
        let mut hosts: Vec<_> = self.env.brokers.iter().map(|broker| broker.host).collect();
        let fresh = hosts.iter().max().expect("a run has a broker") + 1;
        hosts[index] = (1..fresh).rev().find(|host| is_reused && !hosts.contains(host)).unwrap_or(fresh);
        self.env.trace.log(self.env.queue.now(), format_args!("broker {}", index + 1), || {
            format!("moves to the host broker-{}", hosts[index])
        });
        self.env.outcome.fault(FaultClass::NewAddress);
        for (index, broker) in self.env.brokers.iter_mut().enumerate() {
            broker.readdress(index, &self.env.options.brokers[index], &hosts);
        }
        if self.env.brokers[index].process.is_some() {
            self.env.brokers[index].down = down;
            self.supervisor().end_process(index, Death::Kill);
        }
    }

    /// Ends a fault that lasts.
    pub fn end_fault(&mut self, index: usize, broker: usize) {
        let scheduled = self.env.options.faults[index];
        self.env.trace.event(self.env.queue.now(), "mended", index as u64);
        self.env.trace.log(self.env.queue.now(), "fault", || format!("ended: {}", scheduled.class()));
        match scheduled.fault {
            Fault::Degraded(what, ..) => self.restore(broker, what),
            Fault::ClockLeap(..) => self.set_clock_off(broker, 0),
            _ => unreachable!("it ends by itself"),
        }
    }

    fn degrade(&mut self, index: usize, what: Degradation, amount: u64) {
        let broker = &mut self.env.brokers[index];
        let (disk, times) = (broker.disk_faults, amount as u32);
        match what {
            Degradation::DiskErrors => broker.set_disk_faults(DiskFaults { error_per_mille: times, ..disk }),
            Degradation::SyncErrors => broker.set_disk_faults(DiskFaults { sync_error_per_mille: times, ..disk }),
            Degradation::DiskFull => {
                broker.disk.set_copy_on_write(self.env.options.space.is_some_and(|space| space.is_copy_on_write));
                broker.set_disk_faults(DiskFaults { room: Some(amount), ..disk });
            }
            Degradation::DiskRefusals => broker.set_disk_faults(DiskFaults { full_per_mille: times, ..disk }),
            Degradation::FewDescriptors => broker.set_disk_faults(DiskFaults { descriptors: Some(times), ..disk }),
            Degradation::SlowSync => broker.sync_slowness = times,
            Degradation::Noise => broker.noise_per_mille = times,
            Degradation::Echo => broker.echo_per_mille = times,
            Degradation::Repeat => self.duplicates.set_repeats_per_mille(times),
            Degradation::NarrowLink => broker.record_bytes_per_s = Some(amount),
            Degradation::SlowNetwork => self.connections.network.slowness = times,
            Degradation::LostPackets => self.connections.network.lost_per_mille = times,
        }
    }

    /// Ends a degradation. A disk with several faults loses all of them.
    fn restore(&mut self, index: usize, what: Degradation) {
        let broker = &mut self.env.brokers[index];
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
            Degradation::SlowNetwork => self.connections.network.slowness = 1,
            Degradation::LostPackets => self.connections.network.lost_per_mille = 0,
        }
    }

    /// Ends all faults.
    pub fn heal_everything(&mut self) {
        if planted::is(Bug::HealLeftOut) {
            return;
        }
        self.connections.network.heal();
        self.duplicates.set_repeats_per_mille(0);
        for broker in &mut self.env.brokers {
            broker.limits.descriptors = None;
            broker.set_disk_faults(DiskFaults::default());
            broker.sync_slowness = 1;
            broker.noise_per_mille = 0;
            broker.echo_per_mille = 0;
            broker.record_bytes_per_s = None;
            broker.dies_again = (0, None);
            broker.stalled_until = SimTime::default();
        }
        (0..self.env.brokers.len()).for_each(|broker| self.set_clock_off(broker, 0));
        for index in 0..self.env.brokers.len() {
            if self.env.brokers[index].process.is_none() {
                self.env.queue.schedule(self.env.queue.now(), Event::Start { broker: index });
            }
        }
    }

    fn supervisor(&mut self) -> Supervisor<'_> {
        Supervisor { env: self.env, connections: self.connections, budget: self.budget }
    }

    fn wal_faults(&mut self) -> WalFaults<'_> {
        WalFaults { env: self.env, connections: self.connections, budget: self.budget }
    }

    pub fn mistakes(&mut self) -> Mistakes<'_> {
        Mistakes { env: self.env, connections: self.connections, budget: self.budget }
    }
}

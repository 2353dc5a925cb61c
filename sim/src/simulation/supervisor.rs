//! The life cycle of broker processes: starts, halts, crashes and controlled shutdowns.

use std::sync::Arc;
use std::time::Duration;

use highwater_core::Input;
use highwater_core::ids::ShardId;
use highwater_core::outbox::Halt;

use super::budget::{FaultBudget, Loss};
use super::checks::encryption::judge_encryption;
use super::checks::leftovers::judge_remains;
use super::connections::Connections;
use super::disk_watch::begin_watch;
use super::operator::Operator;
use super::starts::{is_of_the_disk, may_lack_master_key, note_reserved};
use super::{Environment, Event, Phase};
use crate::boot::boot;
use crate::broker::Process;
use crate::faults::{Death, FaultClass};
use crate::wal_writes::WalWrites;

/// How long after its start a broker that must die again does so at most.
const DIES_AGAIN_WITHIN: Duration = Duration::from_millis(20);

/// The same for one that loses its next disk too: it has joined the others by then, or is about to.
const LOSES_NEXT_DISK_WITHIN: Duration = Duration::from_secs(1);

/// The time within which other nodes contact a first node that restarts with an empty disk.
const FOUNDER_CALLED_WITHIN: Duration = Duration::from_secs(3);

/// The supervisor's restart delay, unless a fault sets another.
pub const RESTART_AFTER: Duration = Duration::from_millis(20);

/// Starts, ends and restarts processes.
pub(super) struct Supervisor<'a> {
    pub env: &'a mut Environment,
    pub connections: &'a mut Connections,
    pub budget: &'a mut FaultBudget,
}

impl Supervisor<'_> {
    /// A process starts on a machine.
    pub fn start(&mut self, index: usize) {
        let now = self.env.queue.now();
        self.env.trace.event(now, "start", index as u64);
        if self.env.brokers[index].process.is_some() || self.env.phase == Phase::Stopping {
            return;
        }

        self.operator().maybe_give_new_master_key(index);
        note_reserved(self.env, index);
        let broker = &mut self.env.brokers[index];
        if let Some(until) = broker.pace.hangs_until(now) {
            return self.env.queue.schedule(until, Event::Start { broker: index });
        }

        if !self.budget.is_quiet(now) && Arc::ptr_eq(&broker.config, &broker.config_forgotten) {
            broker.config = Arc::clone(&broker.config_after_loss);
        }
        broker.is_there = true;
        broker.started_at = now;
        broker.incarnation += 1;
        broker.wal_writes = WalWrites::default();

        let faults_at_start = broker.disk.faults_fired();
        let booted = boot(broker, now);
        let fired = broker.disk.faults_fired() != faults_at_start;
        match booted {
            Ok(machines) => {
                let process = Process::new(machines, faults_at_start);
                let shards = process.shard_ids();
                self.env.brokers[index].process = Some(process);
                self.env.trace.log(now, format_args!("broker {}", index + 1), || "starts".to_owned());
                self.env.trace.record(|recorder| recorder.started(now, index));
                for shard in shards {
                    self.env.wake(index, shard);
                }
                self.maybe_die_again(index);
                if self.env.brokers[index].limits.disk_bytes_per_s.is_some() {
                    begin_watch(self.env, index);
                }
            }
            Err(error) => {
                self.env.trace.log(now, format_args!("broker {}", index + 1), || format!("cannot start: {error}"));
                self.env.trace.record(|recorder| recorder.note_of_broker(now, index, format!("cannot start: {error}")));
                let excused = fired && is_of_the_disk(self.env, index, &error)
                    || self.operator().maybe_restore_wal(index, &error.to_string())
                    || self.operator().heed(index, &error.to_string());
                self.env
                    .oracle
                    .require(excused, "Starts", || format!("a broker with a healthy disk cannot start: {error}"));
                self.end_process(index, Death::Kill);
            }
        }
    }

    fn maybe_die_again(&mut self, index: usize) {
        let broker = &mut self.env.brokers[index];
        let (times, Some(death)) = broker.dies_again else { return };
        if times == 0 {
            return;
        }
        broker.dies_again = (times - 1, Some(death));
        let within = if death == Death::Wipe { LOSES_NEXT_DISK_WITHIN } else { DIES_AGAIN_WITHIN };
        let within = self.env.fault_rng.skewed(1_000, within.as_nanos() as u64);
        let at = self.env.queue.now() + Duration::from_nanos(within);
        self.env.queue.schedule(at, Event::Die { broker: index, incarnation: broker.incarnation, death });
    }

    /// Crashes a process that has just started. It keeps its disk if the fault budget does not allow the loss.
    pub fn die_again(&mut self, broker: usize, death: Death) {
        let is_allowed = death != Death::Wipe || self.budget.may_wipe(&[broker], &self.env.brokers, &self.env.oracle);
        self.die(broker, if is_allowed { death } else { Death::Kill });
    }

    /// A shard wants its broker to stop: a fault, the end of a stop, or a bug.
    pub fn halted(&mut self, index: usize, shard: ShardId, halt: &Halt) {
        let at = self.env.queue.now();
        self.env.trace.event(at, "halt", index as u64);
        self.env.trace.log(at, format_args!("broker {}/{shard}", index + 1), || format!("halts: {halt}"));
        self.env.trace.record(|recorder| recorder.note_of_broker(at, index, format!("halts: {halt}")));

        let broker = &mut self.env.brokers[index];
        let Some(process) = &mut broker.process else { return };
        if matches!(halt, Halt::Stopped) {
            process.stopped += 1;
            if process.stopped == process.shard_ids().count() {
                self.end_process(index, Death::Stop);
            }
            return;
        }

        let excused = match halt {
            Halt::Stopped => true,
            Halt::Damaged(reason) => self.operator().heed(index, reason),
            Halt::Refused(reason) => reason.contains("master key") && may_lack_master_key(self.env, index),
            Halt::Io { .. } => {
                broker.disk.faults_fired() != process.faults_at_start && is_of_the_disk(self.env, index, halt)
            }
        };
        self.env
            .oracle
            .require(excused, "NoHalt", || format!("shard {shard} of a broker with a healthy disk halts: {halt}"));
        self.env.oracle.note_instability(|| format!("broker {} halts: {halt}", index + 1));
        self.env.outcome.branch("halted on a fault");
        self.end_process(index, Death::Kill);
    }

    /// Crashes a process, or starts its controlled shutdown.
    pub fn die(&mut self, index: usize, death: Death) {
        let now = self.env.queue.now();
        self.env.trace.event(now, "die", death as u64);
        if death == Death::Stop {
            self.env.outcome.fault(FaultClass::Stop);
            self.env.trace.log(now, format_args!("broker {}", index + 1), || "is asked to stop".to_owned());
            self.env.brokers[index].leaves_since = now;
            return self.env.push_input(index, ShardId::CONTROLLER, Input::Leave);
        }
        self.env.outcome.fault(match death {
            Death::Kill | Death::Stop => FaultClass::Kill,
            Death::PowerLoss => FaultClass::PowerLoss,
            Death::Wipe => FaultClass::Wipe,
        });
        self.end_process(index, death);
    }

    /// Kills a broker's process, if it has one.
    pub fn stop_for_maintenance(&mut self, index: usize) {
        if self.env.brokers[index].process.is_some() {
            self.end_process(index, Death::Kill);
        }
    }

    /// Ends a process with its connections and open files, and schedules its restart.
    pub fn end_process(&mut self, index: usize, death: Death) {
        let now = self.env.queue.now();
        self.env.oracle.process_ended();
        let is_quiet = death == Death::Wipe && self.keeps_quiet(index);
        let broker = &mut self.env.brokers[index];
        broker.process = None;

        let unsynced = broker.disk.unsynced_bytes();
        let lost = match death {
            Death::PowerLoss => {
                broker.disk.lose_power();
                true
            }
            Death::Wipe => {
                broker.disk.wipe();
                let config = if is_quiet { &broker.config_forgotten } else { &broker.config_after_loss };
                broker.config = Arc::clone(config);
                broker.votes = false;
                self.env.oracle.disk_lost();
                self.budget.note_loss(index, Loss::Disk(self.env.oracle.directory_of(index)));
                true
            }
            Death::Kill | Death::Stop => broker.disk.kill(),
        };
        if matches!(death, Death::PowerLoss | Death::Wipe) {
            self.env.brokers[index].reboot();
        }
        if lost {
            // After a failed sync, the broker gives up what it had only in the page cache.
            self.env.oracle.power_lost(index);
        }

        self.env.trace.log(now, format_args!("broker {}", index + 1), || {
            format!("is down ({death:?}), {unsynced} bytes unsynced")
        });
        self.env.trace.record(|recorder| recorder.ended(now, index, death, unsynced));

        let down = std::mem::replace(&mut self.env.brokers[index].down, RESTART_AFTER);
        if self.env.phase != Phase::Stopping {
            self.env.queue.schedule(now + down, Event::Start { broker: index });
        }

        if std::mem::take(&mut self.env.brokers[index].goes_silently) {
            self.env.outcome.branch("machine lost silently");
            self.env.brokers[index].is_there = false;
        }
        if self.env.brokers[index].is_there {
            self.connections.hang_up(self.env, index);
        }
        self.maybe_over();
    }

    /// Whether a broker that lost its disk restarts with its old configuration, although it may be the first node. The
    /// other nodes must then be able to reach it, so no new fault is injected until they have.
    fn keeps_quiet(&mut self, index: usize) -> bool {
        let now = self.env.queue.now();
        let until = now + self.env.brokers[index].down + FOUNDER_CALLED_WITHIN;
        let are_others_well = self
            .env
            .brokers
            .iter()
            .enumerate()
            .all(|(other, broker)| other == index || broker.is_ready() && broker.is_sound(now));
        // With the long intervals of an ageing run, the others would contact the first node too late.
        let are_in_time = !self.env.options.is_ageing;
        let is_quiet = index == 0
            && are_in_time
            && are_others_well
            && self.connections.network.is_undisturbed(now)
            && !self.env.brokers[index].goes_silently;
        if is_quiet {
            self.budget.keep_quiet_until(until);
        }
        is_quiet
    }

    /// Ends the run and checks the disks, if the last process of the final shutdown has ended.
    fn maybe_over(&mut self) {
        if self.env.phase == Phase::Stopping && self.env.brokers.iter().all(|broker| broker.process.is_none()) {
            self.env.phase = Phase::Over;
            judge_remains(&self.env.brokers, &mut self.env.oracle);
            judge_encryption(&self.env.options, &self.env.brokers, &self.env.damage_rng, &mut self.env.oracle);
        }
    }

    fn operator(&mut self) -> Operator<'_> {
        Operator { env: self.env, budget: self.budget }
    }
}

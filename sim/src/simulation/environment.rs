//! The state that all parts of a simulation share.

use std::time::Duration;

use highwater_core::Input;
use highwater_core::ids::ShardId;
use highwater_core::planted::{self, Bug};

use super::{Event, Inside, Phase};
use crate::broker::Broker;
use crate::clock::SimTime;
use crate::options::Options;
use crate::oracle::Oracle;
use crate::queue::EventQueue;
use crate::report::Outcome;
use crate::rng::{Concern, Stream};
use crate::trace::{EventLog, Trace};

/// The simulation's own stream for corruption, after those of the schedule.
const DAMAGE_STREAM: u64 = u16::MAX as u64;

/// The machines, the event queue and the record of a run. It schedules shards, and calls no other part.
pub(super) struct Environment {
    pub seed: u64,
    pub options: Options,
    pub phase: Phase,
    pub queue: EventQueue<Event>,
    pub brokers: Vec<Broker>,
    pub oracle: Oracle,
    pub trace: Trace,
    pub outcome: Outcome,
    // Several parts draw from each of these streams, so the order of their calls affects the trace hash.
    pub process_rng: Stream,
    pub fault_rng: Stream,
    pub damage_rng: Stream,
}

impl Environment {
    pub fn new(seed: u64, options: Options, event_log: Option<EventLog>) -> Self {
        let brokers =
            options.brokers.iter().enumerate().map(|(index, drawn)| Broker::new(seed, index, drawn)).collect();
        Self {
            seed,
            phase: Phase::Chaos,
            queue: EventQueue::new(),
            brokers,
            oracle: Oracle::new(seed, &options),
            trace: Trace::new(event_log),
            outcome: Outcome::new(seed),
            process_rng: Stream::new(seed, Concern::Process, 0),
            fault_rng: Stream::new(seed, Concern::Faults, 1),
            // The first streams are those of the schedule.
            damage_rng: Stream::new(seed, Concern::Damage, DAMAGE_STREAM),
            options,
        }
    }

    /// Whether the process that an event is about still runs.
    pub fn is_running(&self, broker: usize, incarnation: u64) -> bool {
        self.brokers[broker].process.is_some() && self.brokers[broker].incarnation == incarnation
    }

    /// Caps the end of a block or hang, which is fixed when it begins, at the time of the heal.
    pub fn before_heal(&self, until: SimTime) -> SimTime {
        if until > self.options.heal_at && planted::is(Bug::HealLeftOut) {
            return until + Duration::from_hours(24);
        }
        until.min(self.options.heal_at)
    }

    /// Puts an input into a shard's inbox.
    pub fn push_input(&mut self, broker: usize, shard: ShardId, input: Input) {
        let Some(process) = &mut self.brokers[broker].process else { return };
        process.shard(shard).inbox.push_back(input);
        self.wake(broker, shard);
    }

    /// Lets a shard run soon.
    pub fn wake(&mut self, broker: usize, shard: ShardId) {
        let delay = self.options.scheduling.pick(&mut self.process_rng);
        self.wake_at(broker, shard, self.queue.now() + delay);
    }

    pub fn wake_at(&mut self, index: usize, shard: ShardId, at: SimTime) {
        let broker = &mut self.brokers[index];
        let at = at.max(broker.stalled_until);
        let Some(process) = &mut broker.process else { return };
        let hosted = process.shard(shard);
        let at = at.max(hosted.held.as_ref().map_or(at, |(returns, _)| *returns));
        if hosted.run_at(at) {
            let incarnation = broker.incarnation;
            self.queue.schedule(at, Event::Inside { broker: index, incarnation, shard, what: Inside::Run });
        }
    }

    /// Postpones the scheduled runs of a paused machine's shards.
    pub fn put_off(&mut self, index: usize) {
        let until = self.brokers[index].stalled_until;
        let Some(process) = &mut self.brokers[index].process else { return };
        for shard in process.shard_ids() {
            let hosted = self.brokers[index].process.as_mut().expect("the process still runs").shard(shard);
            if hosted.next_run < until {
                hosted.next_run = SimTime::NEVER;
                self.wake_at(index, shard, until);
            }
        }
    }

    /// The outcome of a run that has ended.
    pub fn finish(&mut self) -> Outcome {
        for broker in &self.brokers {
            let (errors, refusals) = broker.disk.faults_fired();
            self.outcome.disk_errors += errors;
            self.outcome.disk_refusals += refusals;
            for _ in 0..broker.disk.recycled() {
                self.outcome.branch("segment file recycled");
            }
            for _ in 0..broker.disk.descriptors_denied() {
                self.outcome.branch("limit reached: descriptors");
            }
            self.trace.number(broker.disk.digest());
        }

        self.outcome.branches.append(&mut self.oracle.take_counts());
        self.outcome.violation = self.oracle.take_violation();
        self.take_outcome()
    }

    /// The outcome so far, which is all there is after a panic.
    pub fn take_outcome(&mut self) -> Outcome {
        self.outcome.acked_records = self.oracle.acked_records();
        self.outcome.events = self.trace.events();
        self.outcome.simulated = self.queue.now().since(SimTime(0));
        self.outcome.trace_hash = self.trace.hash();
        std::mem::replace(&mut self.outcome, Outcome::new(self.seed))
    }
}

//! A group member that uses Highwater's own client, as `highwater consume --group` does. Its process crashes now and
//! then.
//!
//! Fetched records count as processed at its next wakeup, so a crash loses the records in progress.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use highwater_client_machine::{AutoCommit, Event, GroupConfig, Input, Operation, Position, TopicPartition, Topics};
use highwater_core::ids::Offset;
use highwater_core::time::Instant;

use super::process::Process;
use super::{Action, Client, ClientEvent, Context};
use crate::clock::SimTime;
use crate::options::{LibraryOptions, Range};
use crate::oracle::Place;
use crate::rng::{Concern, Stream};

/// The group that such members are in.
const GROUP: &str = "library";

/// Their first random stream, after those of other clients.
const FIRST_STREAM: u64 = 1000;

/// How soon a process starts again that has died or given up.
const RESTARTS_WITHIN_MS: u64 = 2_000;

/// How long a rebalance waits for a member, which is less than the session of one that has died.
const REBALANCE_TIMEOUT: Duration = Duration::from_millis(3_200);

/// How often it checks for unread records once producers have stopped.
const LOOKS_EVERY: Duration = Duration::from_millis(100);

/// A group member that runs on Highwater's own client.
#[derive(Debug)]
pub struct LibraryMember {
    name: String,
    think: Range,
    crash_per_mille: u32,
    brokers: usize,
    rng: Stream,
    process: Option<Incarnation>,
    /// When it starts, if it does not run.
    starts_at: SimTime,
    healed: bool,
    /// Whether producers have stopped.
    quiet: bool,
    is_over: bool,
}

/// One process of the member.
#[derive(Debug)]
struct Incarnation {
    library: Process,
    auto_commit: AutoCommit,
    /// Records that it has not processed yet.
    in_hand: BTreeMap<TopicPartition, Vec<Offset>>,
    /// The ends that it has met behind them.
    ends: BTreeMap<TopicPartition, Offset>,
    is_leaving: bool,
}

impl LibraryMember {
    /// A member whose process does not run yet. `number` is its own among the members of its group.
    pub fn new(number: usize, seed: u64, brokers: usize, options: &LibraryOptions) -> Self {
        Self {
            name: format!("library {number}"),
            think: options.think,
            crash_per_mille: options.crash_per_mille,
            brokers,
            rng: Stream::new(seed, Concern::Client, FIRST_STREAM + number as u64),
            process: None,
            starts_at: SimTime::default(),
            healed: false,
            quiet: false,
            is_over: false,
        }
    }

    fn woken(&mut self, context: &mut Context<'_>) {
        if self.is_over {
            return;
        }
        if self.process.is_none() {
            return match self.starts_at <= context.now {
                true => self.start(context),
                false => context.actions.push(Action::Wake(self.starts_at)),
            };
        }
        if !self.healed && self.rng.chance(self.crash_per_mille) {
            context.oracle.count("library member dies");
            return self.end("dies", context);
        }
        self.process_records(context);
        if self.quiet {
            context.wake_after(LOOKS_EVERY);
            self.maybe_leave(context);
        }
        self.give(Input::Timeout, context);
    }

    fn start(&mut self, context: &mut Context<'_>) {
        let config = Process::config(&self.name, self.brokers, &mut self.rng);
        self.process = Some(Incarnation {
            library: Process::start(&config),
            auto_commit: AutoCommit::default(),
            in_hand: BTreeMap::new(),
            ends: BTreeMap::new(),
            is_leaving: false,
        });
        let topics = context.oracle.topics().iter().map(|topic| topic.name.clone()).collect();
        let group =
            GroupConfig { rebalance_timeout: REBALANCE_TIMEOUT, ..GroupConfig::eager(GROUP, config.call_timeout) };
        self.give(Input::Operation(Operation::Subscribe { group, topics: Topics::Named(topics) }), context);
    }

    /// Ends its process, which loses the records in progress.
    fn end(&mut self, how: &str, context: &mut Context<'_>) {
        context.trace.log(context.now, &self.name, || how.to_owned());
        if let Some(process) = self.process.take() {
            process.library.end(context);
        }
        self.starts_at = context.now + Duration::from_millis(self.rng.skewed(1, RESTARTS_WITHIN_MS));
        context.actions.push(Action::Wake(self.starts_at));
    }

    /// Is done with all that it has in hand.
    fn process_records(&mut self, context: &mut Context<'_>) {
        let Some(process) = &mut self.process else { return };
        for (partition, offsets) in std::mem::take(&mut process.in_hand) {
            let place = place_of(&partition, context);
            let next = offsets.last().expect("only partitions with records are being processed").advanced(1);
            offsets.iter().for_each(|offset| context.oracle.library().processes(place, offset.0));
            process.auto_commit.store(partition, next);
        }
        for (partition, end) in std::mem::take(&mut process.ends) {
            let place = place_of(&partition, context);
            context.oracle.library().reaches(place, end.0);
        }
    }

    /// Leaves when its group has read everything.
    fn maybe_leave(&mut self, context: &mut Context<'_>) {
        let Some(process) = &mut self.process else { return };
        if !process.is_leaving && context.oracle.unread_by_library().is_none() {
            process.is_leaving = true;
            process.auto_commit.leave();
        }
    }

    /// Passes an input to the library, and then the operations that follow from it.
    fn give(&mut self, input: Input, context: &mut Context<'_>) {
        let mut inputs = VecDeque::from([input]);
        while let (Some(input), Some(process)) = (inputs.pop_front(), &mut self.process) {
            for event in process.library.give(input, |_, _| false, context) {
                self.take(event, &mut inputs, context);
            }

            let Some(process) = &mut self.process else { return };
            inputs.extend(process.auto_commit.poll_operation(Instant(context.now.0)).map(Input::Operation));
            context.actions.extend(process.auto_commit.poll_timeout().map(|at| Action::Wake(SimTime(at.0))));
        }
    }

    fn take(&mut self, event: Event, inputs: &mut VecDeque<Input>, context: &mut Context<'_>) {
        let Some(process) = &mut self.process else { return };
        match process.auto_commit.handle_event(event) {
            Event::Fetched { partition, records, .. } => {
                context.trace.log(context.now, &self.name, || {
                    format!("gets {} records of {partition} from offset {}", records.len(), records[0].offset)
                });
                let offsets = records.iter().map(|record| Offset(record.offset));
                process.in_hand.entry(partition).or_default().extend(offsets);
                context.wake_after(self.think.pick(&mut self.rng));
            }
            Event::ReachedEnd { partition, offset } => {
                process.ends.insert(partition, offset);
                context.wake_after(self.think.pick(&mut self.rng));
            }
            Event::Assigned { partitions } => {
                context.oracle.count("library member owns partitions");
                for (partition, committed) in partitions {
                    let from = committed.map_or(Position::Earliest, Position::Offset);
                    inputs.push_back(Input::Operation(Operation::Assign { partition, from }));
                }
            }
            Event::Revoking { .. } => {
                process.auto_commit.release();
                self.stop_processing(context);
            }
            Event::Lost { .. } => self.stop_processing(context),
            Event::Left(_) if process.is_leaving => {
                self.end("leaves", context);
                self.is_over = true;
            }
            Event::Left(outcome) => {
                context.oracle.count("library member removed from its group");
                self.end(&format!("is out of the group: {outcome:?}"), context);
            }
            Event::ConsumeFailed { partition, error } => self.end(&format!("stops at {partition}: {error}"), context),
            Event::Unreachable { .. } | Event::OffsetsCommitted { .. } => {}
            event => unreachable!("it only reads, but got {event:?}"),
        }
    }

    /// Finishes or drops the records in progress: their partition's next owner reads what is not committed.
    fn stop_processing(&mut self, context: &mut Context<'_>) {
        if self.rng.chance(500) {
            self.process_records(context);
        } else if let Some(process) = &mut self.process {
            process.in_hand.clear();
            process.ends.clear();
        }
    }
}

impl Client for LibraryMember {
    fn handle(&mut self, event: ClientEvent, context: &mut Context<'_>) {
        match event {
            ClientEvent::Woken => self.woken(context),
            ClientEvent::Connected(_) | ClientEvent::Frame(..) | ClientEvent::Closed(_) => {
                if let Some(input) = self.process.as_mut().and_then(|process| process.library.input_of(event)) {
                    self.give(input, context);
                }
            }
            ClientEvent::Healed => self.healed = true,
            ClientEvent::Quiet => {
                self.quiet = true;
                context.wake_after(LOOKS_EVERY);
            }
        }
    }

    fn is_done(&self) -> bool {
        self.healed && (self.is_over || !self.quiet)
    }

    fn describe(&self) -> String {
        let process = self.process.as_ref().map(|process| (&process.in_hand, process.is_leaving));
        format!("{} is processing or leaving: {process:?}", self.name)
    }
}

fn place_of(partition: &TopicPartition, context: &Context<'_>) -> Place {
    let topic = context.oracle.topic_named(&partition.topic).expect("it subscribes to simulated topics only");
    Place { topic, partition: partition.index.0 }
}

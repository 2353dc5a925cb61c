//! Writes the input.
//!
//! A burst is sent only when the one before it is acknowledged, so records reach the brokers in the order of their
//! bursts, across all partitions.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use highwater_client_machine::{Event, Operation, OutgoingRecord};
use highwater_core::ids::{CommandId, PartitionIndex};
use highwater_core::time::WallMs;
use highwater_sim::clock::SimTime;
use highwater_sim::tenant::Host;

use crate::link::{Link, Owner, PRODUCER};
use crate::scenario::{Burst, InputRecord, Scenario};

pub(crate) struct Producer {
    pub link: Link,
    /// How many more bursts it may send. The backlog is the first.
    pub allowance: usize,
    /// How many of the last bursts it holds back.
    pub reserve: usize,
    /// Whether it leaves out the pauses.
    pub is_hurried: bool,
    pub acknowledged: Vec<InputRecord>,
    unsent: VecDeque<Burst>,
    in_flight: BTreeMap<CommandId, InputRecord>,
    last_id: u64,
    completed_at: SimTime,
}

impl Producer {
    pub fn new(scenario: &Scenario) -> Self {
        let mut unsent = VecDeque::from(scenario.live.clone());
        unsent.push_front(Burst { pause: Duration::ZERO, records: scenario.backlog.clone() });
        Self {
            link: Link::new(Owner::Producer),
            allowance: 0,
            reserve: 0,
            is_hurried: false,
            acknowledged: Vec::new(),
            unsent,
            in_flight: BTreeMap::new(),
            last_id: 0,
            completed_at: SimTime(0),
        }
    }

    /// Whether it has written all that it may.
    pub fn is_idle(&self) -> bool {
        self.in_flight.is_empty() && self.due_at().is_none()
    }

    pub fn run(&mut self, host: &mut Host<'_>) {
        for event in self.link.poll(host) {
            if let Event::RecordProduced { id, outcome } = event {
                self.acknowledged.extend(self.in_flight.remove(&id).filter(|_| outcome.is_ok()));
                self.completed_at = host.now();
            }
        }
        if self.due_at().is_some_and(|at| at <= host.now()) {
            self.send(host);
        }
    }

    pub fn poll_timeout(&self) -> Option<SimTime> {
        self.link.poll_timeout().into_iter().chain(self.due_at()).min()
    }

    fn due_at(&self) -> Option<SimTime> {
        let may_send = self.allowance > 0 && self.unsent.len() > self.reserve;
        let next = self.unsent.front().filter(|_| may_send && self.in_flight.is_empty())?;
        Some(if self.is_hurried { self.completed_at } else { self.completed_at + next.pause })
    }

    fn send(&mut self, host: &mut Host<'_>) {
        let burst = self.unsent.pop_front().expect("a burst is due");
        self.allowance -= 1;

        let mut operations = Vec::new();
        for input in burst.records {
            let record = OutgoingRecord {
                topic: input.topic.as_str().into(),
                partition: Some(PartitionIndex(input.partition)),
                timestamp: Some(WallMs(input.record.timestamp)),
                key: input.record.key.clone(),
                value: input.record.value.clone(),
                headers: input.record.headers.clone(),
            };
            host.log(0, || {
                let InputRecord { topic, partition, record } = &input;
                format!("input {topic}-{partition} at {}: {:?} {:?}", record.timestamp, record.key, record.value)
            });

            self.last_id += 1;
            operations.push(Operation::ProduceRecord { producer: PRODUCER, id: CommandId(self.last_id), record });
            self.in_flight.insert(CommandId(self.last_id), input);
        }
        self.link.submit(operations, host);
    }
}

//! Reads the inputs and the committed outputs back, at the end of a run.

use std::collections::{BTreeMap, BTreeSet};

use highwater_client_machine::{Event, Operation, Position, TopicPartition};
use highwater_core::ids::PartitionIndex;
use highwater_sim::tenant::Host;
use highwater_streams_engine::RawRecord;

use crate::link::{Link, Owner};
use crate::scenario::{InputRecord, Scenario};

pub(crate) struct Consumer {
    pub link: Link,
    read: BTreeMap<TopicPartition, Vec<RawRecord>>,
    /// The partitions whose ends it has reached.
    finished: BTreeSet<TopicPartition>,
}

impl Consumer {
    pub fn new() -> Self {
        Self { link: Link::new(Owner::Consumer), read: BTreeMap::new(), finished: BTreeSet::new() }
    }

    pub fn start(&mut self, scenario: &Scenario, host: &mut Host<'_>) {
        for topic in scenario.inputs.iter().chain(scenario.outputs.keys()) {
            self.add_topic(topic, scenario.partitions, host);
        }
    }

    /// Starts to read the partitions of a topic that it does not read yet.
    pub fn add_topic(&mut self, topic: &str, partitions: i32, host: &mut Host<'_>) {
        let mut operations = Vec::new();
        for index in 0..partitions {
            let partition = TopicPartition::new(topic, PartitionIndex(index));
            if !self.read.contains_key(&partition) {
                self.read.insert(partition.clone(), Vec::new());
                operations.push(Operation::Assign { partition, from: Position::Earliest });
            }
        }
        if !operations.is_empty() {
            self.link.submit(operations, host);
        }
    }

    /// Also forgets what it has read.
    pub fn stop(&mut self, host: &mut Host<'_>) {
        self.link.reset(host);
        self.read.clear();
        self.finished.clear();
    }

    pub fn run(&mut self, host: &mut Host<'_>) {
        for event in self.link.poll(host) {
            match event {
                Event::Fetched { partition, records, .. } => self.read.entry(partition).or_default().extend(records),
                Event::ReachedEnd { partition, .. } => _ = self.finished.insert(partition),
                _ => {}
            }
        }
    }

    /// A partition that it has not read to its high watermark. An open transaction could hide records.
    pub fn unread(&self) -> Option<String> {
        let is_read = |partition| self.finished.contains(partition) && self.link.lag(partition) == Some(0);
        let (partition, records) = self.read.iter().find(|(partition, _)| !is_read(*partition))?;
        Some(format!("{partition} is read up to record {}, with the lag {:?}", records.len(), self.link.lag(partition)))
    }

    /// The records of a topic, partition by partition.
    pub fn records(&self, topic: &str) -> Vec<InputRecord> {
        let mut all = Vec::new();
        for (partition, records) in self.read.iter().filter(|(partition, _)| partition.topic == topic) {
            let placed = |record| InputRecord { topic: topic.to_owned(), partition: partition.index.0, record };
            all.extend(records.iter().cloned().map(placed));
        }
        all
    }
}

//! The names of topics and partitions on the timeline.

use std::collections::BTreeMap;

use highwater_core::event::Event as CoreEvent;
use highwater_core::ids::{PartitionId, PartitionIndex, TopicId};
use highwater_wire::Uuid;

/// Topic names by id, as far as brokers have reported them.
#[derive(Debug, Default)]
pub struct Names(BTreeMap<TopicId, String>);

impl Names {
    /// Takes note of a topic's name.
    pub fn add(&mut self, topic: TopicId, name: &str) {
        self.0.entry(topic).or_insert_with(|| name.to_owned());
    }

    /// Records the topic name in an event.
    pub fn learn(&mut self, event: &CoreEvent) {
        if let CoreEvent::LogRecovered { partition, topic, .. } | CoreEvent::ReplicaLost { partition, topic, .. } =
            event
        {
            self.add(partition.topic, topic);
        }
    }

    /// A partition, as in `topic-0/1`.
    pub fn partition(&self, id: PartitionId) -> String {
        match self.0.get(&id.topic) {
            Some(name) => partition(name, id.index.0),
            None => id.to_string(),
        }
    }

    /// A partition of a request, which names its topic or has its id.
    pub fn asked(&self, name: &str, id: Uuid, index: i32) -> String {
        match name.is_empty() {
            true => self.partition(PartitionId { topic: TopicId(id.0), index: PartitionIndex(index) }),
            false => partition(name, index),
        }
    }

    /// The partitions that a text names.
    pub fn all_partitions_in(&self, text: &str) -> Vec<String> {
        let begin_of = |name: &String| {
            text.match_indices(&format!("{name}/")).map(|(at, found)| at + found.len()).collect::<Vec<_>>()
        };
        let mut found = Vec::new();
        for name in self.0.values() {
            let indexes =
                begin_of(name).into_iter().map(|at| text[at..].split(|letter: char| !letter.is_ascii_digit()).next());
            found.extend(indexes.flatten().filter_map(|index| Some(partition(name, index.parse().ok()?))));
        }
        found.sort_unstable();
        found.dedup();
        found
    }

    /// A text in which the ids of topics are names.
    pub fn replace_ids(&self, text: &str) -> String {
        self.0.iter().fold(text.to_owned(), |text, (id, name)| match text.contains(&id.to_string()) {
            true => text.replace(&format!("{id}-"), &format!("{name}/")).replace(&id.to_string(), name),
            false => text,
        })
    }
}

/// A partition, as in `topic-0/1`.
pub fn partition(topic: &str, index: i32) -> String {
    format!("{topic}/{index}")
}

/// The client of a connection. A client with several connections appends the purpose of each to its name.
pub fn of_client(connection: &str) -> &str {
    connection.split_once(", ").map_or(connection, |(client, _)| client)
}

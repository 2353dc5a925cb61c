//! Orders a record among those of its topic's other partitions, whichever tasks have them.
//!
//! Most records concern one key, and so one partition. A migration or a change of a row's key does not.
//!
//! * A source stamps its records in the order of their changes, to the millisecond.
//! * A record waits only for older ones, so the oldest never waits.
//! * All progress is in the sink's offsets, so a crash or a replay needs no cleanup.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::{Duration, Instant};

use highwater_connect_api::{Origin, Record, Result, TopicLookup, TopicPartition};

use super::offsets::OffsetTable;
use super::queue::origin;
use crate::database::Connection;

/// What a task knows about other partitions.
#[derive(Default)]
pub struct Order {
    topics: Option<Rc<dyn TopicLookup>>,
    /// Whether each topic has several partitions.
    is_partitioned: BTreeMap<String, bool>,
    /// For each partition, the last record that has had to wait, and since when.
    waits: BTreeMap<TopicPartition, (i64, Instant)>,
}

impl Order {
    pub fn attach(&mut self, topics: Rc<dyn TopicLookup>) {
        self.topics = Some(topics);
    }

    /// Forgets the numbers of partitions, which can grow.
    pub fn forget_volatile(&mut self) {
        self.is_partitioned.clear();
    }

    pub fn close(&mut self, partitions: &[TopicPartition]) {
        self.waits.retain(|partition, _| !partitions.contains(partition));
    }

    pub async fn has_several_partitions(&mut self, topic: &str) -> Result<bool> {
        if let Some(known) = self.is_partitioned.get(topic) {
            return Ok(*known);
        }

        let is_partitioned = self.topics().partition_count(topic).await? > 1;
        self.is_partitioned.insert(topic.to_owned(), is_partitioned);
        Ok(is_partitioned)
    }

    /// Whether another partition has yet to commit records with an earlier timestamp than this one's.
    pub async fn has_older_records(
        &mut self,
        connection: &mut Connection,
        offsets: &OffsetTable,
        record: &Record,
    ) -> Result<bool> {
        let own = &*origin(record).partition;
        let Some(timestamp) = record.timestamp else { return Ok(false) };
        if !self.has_several_partitions(&own.topic).await? {
            return Ok(false);
        }

        let mut older = self.topics().offsets_before(&own.topic, timestamp).await?;
        older.remove(own);
        let committed = offsets.read_topic(connection, &own.topic, false).await?.offsets;
        Ok(older.iter().any(|(partition, range)| {
            let next = committed.get(partition).copied().unwrap_or(range.start);
            next < range.end && !range.is_empty()
        }))
    }

    /// For how long a record has held up its partition, counted from the first call for it.
    pub fn note_wait(&mut self, Origin { partition, offset }: &Origin) -> Duration {
        let new = (*offset, Instant::now());
        let wait = self.waits.entry(TopicPartition::clone(partition)).or_insert(new);
        if *offset > wait.0 {
            *wait = new;
        }

        // An earlier record is prepared a second time, and has done its waiting.
        if *offset < wait.0 { Duration::MAX } else { wait.1.elapsed() }
    }

    fn topics(&self) -> &dyn TopicLookup {
        self.topics.as_deref().expect("the worker attaches it before any record")
    }
}

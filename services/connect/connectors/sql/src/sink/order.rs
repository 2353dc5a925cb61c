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

use highwater_connect_api::{OffsetRanges, Origin, Record, Result, TopicLookup, TopicPartition};

use super::hints::Lineage;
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

/// What other partitions have written to a record's table, of the records that are newer than it.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Newer {
    Nothing,
    /// Only rows with the record's names and types of columns.
    SameColumns,
    OtherColumns,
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

    /// Whether another partition has yet to write records that are older than this one.
    pub async fn is_any_behind(
        &mut self,
        connection: &mut Connection,
        offsets: &OffsetTable,
        record: &Record,
    ) -> Result<bool> {
        let older = self.others_before(record, record.timestamp).await?;
        if older.is_empty() {
            return Ok(false);
        }

        let (committed, _) = offsets.read_topic(connection, &origin(record).partition.topic, false).await?;
        let mut ranges = older.iter().filter(|(_, range)| !range.is_empty());
        Ok(ranges.any(|(partition, range)| committed.get(partition).is_none_or(|next| *next < range.end)))
    }

    /// Reads the newer records that other partitions have passed. Their offsets alone do not tell, since those also
    /// pass the markers of transactions and the rows of other tables.
    pub async fn newer(
        &mut self,
        connection: &mut Connection,
        offsets: &OffsetTable,
        record: &Record,
        own: &Lineage,
    ) -> Result<Newer> {
        let not_newer = self.others_before(record, record.timestamp.map(|own| own.saturating_add(1))).await?;
        let (committed, _) = offsets.read_topic(connection, &origin(record).partition.topic, false).await?;

        let mut passed = OffsetRanges::new();
        for (partition, range) in not_newer {
            if let Some(next) = committed.get(&partition).filter(|next| **next > range.end) {
                passed.insert(partition, range.end..*next);
            }
        }

        let of_table = |header: &str| Lineage::parse(header).filter(|other| other.table == own.table);
        if !self.topics().has_row(&passed, &|header| of_table(header).is_some()).await? {
            return Ok(Newer::Nothing);
        }
        let differs =
            |header: &str| of_table(header).is_some_and(|other| other.ids != own.ids || other.types != own.types);
        Ok(if self.topics().has_row(&passed, &differs).await? { Newer::OtherColumns } else { Newer::SameColumns })
    }

    /// The offsets before a timestamp, in the other partitions of a record's topic.
    async fn others_before(&mut self, record: &Record, timestamp: Option<i64>) -> Result<OffsetRanges> {
        let own = &*origin(record).partition;
        let is_partitioned = self.has_several_partitions(&own.topic).await?;
        let Some(timestamp) = timestamp.filter(|_| is_partitioned) else { return Ok(OffsetRanges::new()) };

        let mut ranges = self.topics().offsets_before(&own.topic, timestamp).await?;
        ranges.remove(own);
        Ok(ranges)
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

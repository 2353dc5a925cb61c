//! Reads topics for a statement: their offsets, a sample, or all that arrives.

use std::ops::Range;

use highwater_client_machine::Position;
use highwater_sql_syntax::{Result, fail};
use highwater_streams_engine::RawRecord;

use crate::{Feed, Platform, Polled};

/// The records of a sample in each partition, its partitions, and the fetches that it may wait for.
const SAMPLE_RECORDS: i64 = 1000;
const SAMPLE_PARTITIONS: usize = 8;
const SAMPLE_POLLS_MAX: usize = 100;
/// How often a [`Subscription`] looks for new partitions.
const METADATA_INTERVAL_MS: u64 = 2000;

/// The end of a partition that a sample is taken from.
#[derive(Clone, Copy)]
pub(crate) enum Edge {
    Oldest,
    Newest,
}

/// Fetches all partitions of some topics, also those that are added later.
pub(crate) struct Subscription<'a> {
    platform: &'a dyn Platform,
    feed: Box<dyn Feed + 'a>,
    /// In the order of the indexes of [`Polled::Records`]. New ones are appended.
    pub partitions: Vec<Cursor<'a>>,
    checked_at_ms: i64,
}

/// A position in a partition.
pub(crate) struct Cursor<'a> {
    pub topic: &'a str,
    pub partition: i32,
    /// The offset that is fetched next.
    pub next: i64,
    is_paused: bool,
}

impl<'a> Subscription<'a> {
    /// `topics` has the first offset for each partition of each topic.
    pub fn new(platform: &'a dyn Platform, topics: Vec<(&'a str, Vec<i64>)>) -> Result<Self> {
        let mut partitions = Vec::new();
        for (topic, starts) in topics {
            partitions.extend(cursors(topic, starts));
        }

        let feed = open(platform, &partitions)?;
        Ok(Self { platform, feed, partitions, checked_at_ms: platform.services().environment.now_ms() })
    }

    /// Waits for records, for a fraction of a second at most.
    pub fn poll(&mut self) -> Result<Polled> {
        let now_ms = self.platform.services().environment.now_ms();
        if now_ms.abs_diff(self.checked_at_ms) >= METADATA_INTERVAL_MS {
            self.checked_at_ms = now_ms;
            self.add_new_partitions()?;
        }

        let polled = self.feed.poll()?;
        if let Polled::Records(index, _, next) = &polled {
            self.partitions[*index].next = *next;
        }
        Ok(polled)
    }

    pub fn pause(&mut self, index: usize, is_paused: bool) {
        if std::mem::replace(&mut self.partitions[index].is_paused, is_paused) != is_paused {
            self.feed.pause(index, is_paused);
        }
    }

    /// The present end of each partition, after a search for new ones.
    pub fn ends(&mut self) -> Result<Vec<i64>> {
        self.add_new_partitions()?;
        self.read_offsets(|topic, partitions| self.platform.offsets(topic, partitions, Position::Latest))
    }

    /// The end of each partition with the records of open transactions.
    pub fn high_watermarks(&self) -> Result<Vec<i64>> {
        self.read_offsets(|topic, partitions| self.platform.high_watermarks(topic, partitions))
    }

    fn read_offsets(&self, read: impl Fn(&str, &[i32]) -> Result<Vec<i64>>) -> Result<Vec<i64>> {
        let mut offsets = Vec::new();
        for cursors in self.partitions.chunk_by(|one, next| one.topic == next.topic) {
            let partitions: Vec<_> = cursors.iter().map(|cursor| cursor.partition).collect();
            offsets.extend(read(cursors[0].topic, &partitions)?);
        }
        Ok(offsets)
    }

    /// All records of a new partition are newer than the subscription, so it is read from its start.
    fn add_new_partitions(&mut self) -> Result<()> {
        let mut added = Vec::new();
        for &Cursor { topic, .. } in self.partitions.iter().filter(|cursor| cursor.partition == 0) {
            let known = self.partitions.iter().filter(|cursor| cursor.topic == topic).count();
            // Fetches outlast an outage of the brokers, and so must this.
            let Ok(mut found) = self.platform.topics(Some(topic)) else { continue };
            let Some(info) = found.remove(topic) else { fail!("the topic {topic} was deleted") };

            if info.partitions as usize > known {
                added.extend(cursors(topic, offsets(self.platform, topic, Position::Earliest)?).skip(known));
            }
        }

        if !added.is_empty() {
            self.partitions.extend(added);
            self.feed = open(self.platform, &self.partitions)?;
        }
        Ok(())
    }
}

fn cursors(topic: &str, starts: Vec<i64>) -> impl Iterator<Item = Cursor<'_>> {
    (0..).zip(starts).map(move |(partition, next)| Cursor { topic, partition, next, is_paused: false })
}

fn open<'a>(platform: &'a dyn Platform, cursors: &[Cursor<'_>]) -> Result<Box<dyn Feed + 'a>> {
    let starts: Vec<_> = cursors.iter().map(|cursor| (cursor.topic, cursor.partition, cursor.next)).collect();
    let mut feed = platform.consume(&starts)?;
    for (index, cursor) in cursors.iter().enumerate() {
        if cursor.is_paused {
            feed.pause(index, true);
        }
    }
    Ok(feed)
}

pub(crate) fn partition_count(platform: &dyn Platform, topic: &str) -> Result<i32> {
    match platform.topics(Some(topic))?.remove(topic) {
        Some(info) => Ok(info.partitions),
        None => fail!("the topic {topic} does not exist"),
    }
}

/// The offset of a position in each partition of a topic.
pub(crate) fn offsets(platform: &dyn Platform, topic: &str, at: Position) -> Result<Vec<i64>> {
    let partitions: Vec<_> = (0..partition_count(platform, topic)?).collect();
    platform.offsets(topic, &partitions, at)
}

/// The end of each partition of a topic, with the records of open transactions.
pub(crate) fn high_watermarks(platform: &dyn Platform, topic: &str) -> Result<Vec<i64>> {
    let partitions: Vec<_> = (0..partition_count(platform, topic)?).collect();
    platform.high_watermarks(topic, &partitions)
}

/// The partitions that are not empty, with their offsets.
pub(crate) fn filled_partitions(platform: &dyn Platform, topic: &str, count: i32) -> Result<Vec<(i32, Range<i64>)>> {
    let partitions: Vec<_> = (0..count).collect();
    let starts = platform.offsets(topic, &partitions, Position::Earliest)?;
    let ends = platform.offsets(topic, &partitions, Position::Latest)?;

    let ranges = starts.into_iter().zip(ends).map(|(start, end)| start..end);
    Ok((0..).zip(ranges).filter(|(_, offsets)| !offsets.is_empty()).collect())
}

/// Some records of a topic with `count` partitions, each with its partition.
pub(crate) fn sample(platform: &dyn Platform, topic: &str, count: i32, edge: Edge) -> Result<Vec<(i32, RawRecord)>> {
    let mut wanted = filled_partitions(platform, topic, count)?;
    wanted.truncate(SAMPLE_PARTITIONS);
    for (_, offsets) in &mut wanted {
        match edge {
            Edge::Oldest => offsets.end = offsets.end.min(offsets.start + SAMPLE_RECORDS),
            Edge::Newest => offsets.start = offsets.start.max(offsets.end - SAMPLE_RECORDS),
        }
    }

    let starts: Vec<_> = wanted.iter().map(|(partition, offsets)| (topic, *partition, offsets.start)).collect();
    let mut feed = platform.consume(&starts)?;
    let mut sample = Vec::new();
    for _ in 0..SAMPLE_POLLS_MAX {
        if wanted.iter().all(|(_, offsets)| offsets.is_empty()) {
            break;
        }
        let Polled::Records(index, records, next) = feed.poll()? else { continue };

        let (partition, offsets) = &mut wanted[index];
        sample.extend(records.into_iter().take(SAMPLE_RECORDS as usize).map(|record| (*partition, record)));
        offsets.start = next;
        feed.pause(index, offsets.is_empty());
    }

    // Inferred columns must not depend on which partition responds first.
    sample.sort_by_key(|(partition, _)| *partition);
    Ok(sample)
}

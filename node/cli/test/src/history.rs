//! What has happened in a round, for the story of a record and for the timeline.

use std::fmt;
use std::ops::Range;
use std::time::{Duration, Instant};

use bytes::Bytes;
use highwater_wire::ErrorCode;
use highwater_wire::records::BatchHeader;

use crate::Partition;

/// Later entries are dropped. No verdict depends on them.
const ENTRIES_MAX: usize = 500_000;

pub struct History {
    pub began: Instant,
    pub entries: Vec<Entry>,
}

pub struct Entry {
    pub at: Duration,
    pub actor: Actor,
    pub event: Event,
}

/// Brokers and instances count from 1.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Actor {
    Test,
    Broker(usize),
    Instance(usize),
}

pub enum Event {
    Fetch(Partition, Range<i64>),
    Write(Write, Fate),
    Fault(String),
    /// A process starts or ends.
    Lifecycle(String),
    Note(String),
}

/// One change that a request asks for.
pub enum Write {
    Produce(Partition, Bytes),
    Commit(Partition, i64),
    CommitInTransaction(Partition, i64),
    Acknowledge(Partition, Range<i64>),
    EndTransaction { commits: bool },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fate {
    Done,
    Rejected(ErrorCode),
    ResponseLost,
    Withheld,
    /// The broker has closed the connection, or the request has `acks=0`.
    Unknown,
}

impl History {
    pub fn add(&mut self, actor: Actor, event: Event) {
        if self.entries.len() < ENTRIES_MAX {
            self.entries.push(Entry { at: self.began.elapsed(), actor, event });
        }
    }
}

impl Default for History {
    fn default() -> Self {
        Self { began: Instant::now(), entries: Vec::new() }
    }
}

impl Write {
    /// The input records that it declares to be processed.
    pub fn finished(&self) -> Option<(&Partition, Range<i64>)> {
        match self {
            Self::Commit(partition, end) | Self::CommitInTransaction(partition, end) => Some((partition, 0..*end)),
            Self::Acknowledge(partition, offsets) => Some((partition, offsets.clone())),
            Self::Produce(..) | Self::EndTransaction { .. } => None,
        }
    }
}

impl Event {
    pub fn partition(&self) -> Option<&Partition> {
        match self {
            Self::Fetch(partition, _) | Self::Write(Write::Produce(partition, _), _) => Some(partition),
            Self::Write(write, _) => write.finished().map(|(partition, _)| partition),
            Self::Fault(_) | Self::Lifecycle(_) | Self::Note(_) => None,
        }
    }
}

impl fmt::Display for Actor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Test => f.write_str("the test"),
            Self::Broker(number) => write!(f, "broker {number}"),
            Self::Instance(number) => write!(f, "instance {number}"),
        }
    }
}

/// A sentence whose subject is the actor.
impl fmt::Display for Event {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Fetch(partition, offsets) => write!(f, "fetches {}", describe(partition, offsets)),
            Self::Write(write, fate) => write!(f, "{write}{fate}"),
            Self::Fault(text) | Self::Lifecycle(text) | Self::Note(text) => f.write_str(text),
        }
    }
}

impl fmt::Display for Write {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Produce((topic, index), batch) => {
                let count = BatchHeader::parse(batch).map_or(0, |header| header.record_count);
                write!(f, "sends a batch of {count} to {topic}-{index}")
            }
            Self::Commit((topic, index), end) => write!(f, "commits offset {end} of {topic}-{index}"),
            Self::CommitInTransaction((topic, index), end) => {
                write!(f, "adds offset {end} of {topic}-{index} to its transaction")
            }
            Self::Acknowledge(partition, offsets) => write!(f, "acknowledges {}", describe(partition, offsets)),
            Self::EndTransaction { commits: true } => f.write_str("commits its transaction"),
            Self::EndTransaction { commits: false } => f.write_str("aborts its transaction"),
        }
    }
}

/// The end of a sentence about a write.
impl fmt::Display for Fate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Done => Ok(()),
            Self::Rejected(code) => write!(f, ", which fails with {}", code.name()),
            Self::ResponseLost => f.write_str("; that succeeds, but the response is lost"),
            Self::Withheld => f.write_str(", but the request never reaches the broker"),
            Self::Unknown => f.write_str(", and gets no response"),
        }
    }
}

fn describe((topic, index): &Partition, offsets: &Range<i64>) -> String {
    match offsets.end - 1 {
        last if last == offsets.start => format!("offset {last} of {topic}-{index}"),
        last => format!("offsets {} to {last} of {topic}-{index}", offsets.start),
    }
}

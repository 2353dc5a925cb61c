//! One partition that a task reads: its fetched records, and its positions.

use std::collections::VecDeque;

use highwater_base::time::WallMs;
use highwater_client_machine::TopicPartition;
use highwater_wire::records::Record as Fetched;

use super::outliers::Outliers;
use super::partitioners::Placement;
use super::queue::Queue;
use crate::Result;
use crate::context::{Shared, TIME_MAX, catching};
use crate::error::fail;
use crate::layout::TaskId;
use crate::topology::{Decoded, Graph, NodeId, TopicId, TopicRole};

pub(crate) struct Input {
    pub topic: TopicId,
    pub partition: TopicPartition,
    /// `None` for ticks and progress.
    pub(super) source: Option<NodeId>,
    /// Whether it is a progress topic.
    pub is_progress: bool,
    /// Whether its records depend on the task's own sub-topology.
    pub(super) is_feedback: bool,
    /// Whether its records lead to such an input.
    pub(super) feeds_cycle: bool,
    queue: Queue,
    /// The first record of `queue`, once it was read.
    head: Option<Result<Decoded>>,
    /// The records after it that were read in search of one that is not ahead of the wall clock.
    successors: VecDeque<Result<Decoded>>,
    /// Whether the first record is ahead of the wall clock, once it was read.
    is_head_ahead: bool,
    pub outliers: Outliers,
    /// `None` if its keys are not checked.
    pub placement: Option<Placement>,
    /// The id of the last repair that the task has taken up.
    pub(super) last_repair: Option<i64>,
    /// The highest timestamp that was processed since the task has started, apart from outliers, or -1.
    pub time: i64,
    /// The offset after the records that were taken, once it is known.
    pub position: Option<i64>,
    /// The first record that was taken, and is needed again after a restart.
    pub retained: Option<i64>,
    /// The offset to fetch from, once it is known.
    pub fetched: Option<i64>,
    /// Whether the broker has no more than was fetched.
    pub is_at_end: bool,
    /// Whether fetching has stopped for lack of memory since it was last at the end.
    pub has_overflowed: bool,
    /// Whether it has stopped for that reason now.
    pub is_paused: bool,
    /// The offsets from `fetched` to the high watermark. `None` unless the last fetch has succeeded.
    pub lag: Option<u64>,
}

impl Input {
    pub(super) fn new(shared: Shared<'_>, task: TaskId, topic: TopicId, position: Option<i64>) -> Self {
        let graph = shared.graph;
        let part = &graph.parts[task.part];
        Self {
            topic,
            partition: shared.layout.partition(topic, task.partition),
            source: part.sources.iter().copied().find(|node| graph.source(*node).topic == topic),
            is_progress: part.progress.contains(&topic),
            is_feedback: graph.is_feedback(task.part, topic),
            feeds_cycle: graph.feeds_cycle(task.part, topic),
            queue: Queue::default(),
            head: None,
            successors: VecDeque::new(),
            is_head_ahead: false,
            outliers: Outliers::default(),
            placement: Placement::of(shared, topic),
            last_repair: None,
            time: -1,
            position,
            retained: None,
            fetched: position,
            is_at_end: false,
            has_overflowed: false,
            is_paused: false,
            lag: None,
        }
    }

    pub fn extend(&mut self, records: Vec<Fetched>) {
        self.position = self.position.or(records.first().map(|record| record.offset));
        self.fetched = records.last().map(|record| record.offset + 1).or(self.fetched);
        self.is_at_end = false;
        self.queue.extend(records);
    }

    /// Returns whether the position has moved, over transaction markers.
    pub fn reach_end(&mut self, offset: i64) -> bool {
        self.fetched = Some(offset);
        self.is_at_end = true;
        self.has_overflowed = false;
        self.queue.is_empty() && self.position.replace(offset) != Some(offset)
    }

    pub fn offset_to_commit(&self) -> Option<i64> {
        self.retained.or(self.position)
    }

    /// No record before this offset is left to take.
    #[inline]
    pub fn next_offset(&self) -> i64 {
        self.front().map(|record| record.offset).or(self.position).unwrap_or(0)
    }

    pub fn is_stream(&self, graph: &Graph) -> bool {
        self.source.is_some_and(|source| !graph.source(source).is_table)
    }

    pub fn buffered(&self) -> usize {
        self.queue.len()
    }

    /// Roughly the memory of the buffered records.
    pub fn bytes(&self) -> usize {
        self.queue.bytes()
    }

    /// That, plus the records already taken of a fetch that is still in memory.
    pub fn pinned_bytes(&self) -> usize {
        self.queue.pinned_bytes()
    }

    pub fn is_drained(&self) -> bool {
        self.queue.is_empty() && self.is_at_end && self.lag.is_some()
    }

    #[inline]
    pub fn front(&self) -> Option<&Fetched> {
        self.queue.front()
    }

    pub(super) fn back(&self) -> Option<&Fetched> {
        self.queue.back()
    }

    #[inline]
    pub fn pop(&mut self) -> Fetched {
        self.head = self.successors.pop_front();
        self.position = if self.queue.len() == 1 { self.fetched } else { Some(self.next_offset() + 1) };
        self.queue.pop().expect("it was chosen for its first record")
    }

    /// Keeps copies of its first records, at least one and otherwise `bytes_max`. If it gives any up, it returns the
    /// offset to fetch from again.
    pub fn truncate(&mut self, bytes_max: usize) -> Option<i64> {
        self.fetched = Some(self.queue.truncate(bytes_max)?);
        self.successors.truncate(self.queue.len() - 1);
        self.is_at_end = false;
        self.has_overflowed = true;
        self.fetched
    }

    /// Takes what [`first_time`](Self::first_time) has read of the first record.
    #[inline]
    pub(super) fn take_decoded(&mut self) -> Result<Decoded> {
        self.head.take().expect("its time was read")
    }

    /// The time of the first record. An unreadable one comes before all others.
    #[inline]
    pub fn first_time(&mut self, shared: Shared<'_>, wall: WallMs) -> Option<i64> {
        let record = self.queue.front().filter(|_| self.source.is_some())?;
        if self.head.is_none() {
            self.head = Some(self.decode(record, shared, wall));
        }
        let time = self.head.as_ref()?.as_ref().map_or(-1, |(time, _)| *time);
        self.is_head_ahead = time > shared.settings.time_max(wall);
        Some(time)
    }

    /// The time by which the first record is ordered against other inputs. If it is ahead of the wall clock, that is
    /// the time of the next one that is not, since it was written no later.
    #[inline]
    pub(super) fn order_time(&mut self, shared: Shared<'_>, wall: WallMs) -> Option<i64> {
        let own = self.first_time(shared, wall)?;
        if self.is_head_ahead { self.successor_time(shared, wall).or(Some(own)) } else { Some(own) }
    }

    #[cold]
    fn successor_time(&mut self, shared: Shared<'_>, wall: WallMs) -> Option<i64> {
        loop {
            if let Some(Ok((time, _))) = self.successors.back()
                && *time <= shared.settings.time_max(wall)
            {
                return Some(*time);
            }
            let next = self.queue.get(1 + self.successors.len())?;
            self.successors.push_back(self.decode(next, shared, wall));
        }
    }

    /// The lowest timestamp to expect of the records that are left, unless they are out of order.
    pub(super) fn next_time(&self) -> i64 {
        match &self.head {
            Some(Ok((time, _))) if !self.is_head_ahead => self.time.max(*time),
            Some(_) | None => self.time,
        }
    }

    pub(super) fn check(&self) {
        self.queue.check();
        assert!(self.head.is_none() || !self.queue.is_empty(), "the decoded record is the first of the queue");
    }

    pub(super) fn decode(&self, record: &Fetched, shared: Shared<'_>, wall: WallMs) -> Result<Decoded> {
        let source = shared.graph.source(self.source.expect("only the records of a source are decoded"));
        let (time, decoded) = catching(|| (source.decode)(self.partition.index.0, record))?;
        if time < 0 {
            fail!(Record, "its timestamp {time} is negative");
        }

        let is_external = shared.graph.topics[self.topic].role == TopicRole::External;
        if time > TIME_MAX || is_external && time.saturating_sub(wall.0) > shared.settings.timestamp_after_max_ms {
            fail!(Record, "its timestamp {time} is in the future, beyond timestamp.after.max.ms");
        }
        Ok((time, decoded))
    }
}

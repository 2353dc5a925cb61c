//! A registry's copy of the topic: the state, and how far it has been read.
//!
//! The topic is `_schemas`. API calls are numbered as they arrive. A call is *confirmed* once the state is known to
//! have every write acknowledged before it arrived. The state is *loaded* once it has first reached the end of the log.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use highwater_base::ids::{LeaderEpoch, Offset, PartitionIndex, TopicId};
use highwater_base::time::{Instant, WallMs};
use highwater_http::Response;
use highwater_metadata::Topic;
use highwater_wire::records::{BatchBuilder, Compression, Record};

use super::steps::Step;
use super::{Event, Outbox, RequestId};
use crate::state::State;

/// The header that marks a record as Highwater's. Its value identifies the append.
const APPEND_HEADER: &str = "highwater.append";

/// A registry that was cut off for less than this never reads the topic again, however soon tombstones expire.
const ABSENCE_MIN: Duration = Duration::from_secs(60);

/// A registry's copy of `_schemas`, and its position in that topic.
pub(super) struct Replica {
    topic: Option<TopicId>,
    /// A job shares it, so the first record that arrives during a job copies the indexes.
    state: Arc<State>,
    end: Offset,
    /// The leader epoch in which the leader's log was last known to have everything below `end`.
    pub(super) epoch: Option<LeaderEpoch>,
    /// An end of the log that is yet to be reached, and the number below which calls are confirmed by that.
    pub(super) goal: Option<(Offset, u64)>,
    /// Whether `end` is below the log start offset.
    pub(super) needs_start: bool,
    /// Whether the leader's epochs suggest that it lacks the last record.
    pub(super) doubts_last_append: bool,
    is_loaded: bool,
    /// The offset of the last record and the value of its [`APPEND_HEADER`], if it has one.
    last_append: Option<(Offset, Bytes)>,
    /// When it last had all records.
    caught_up_at: Instant,
    /// Appends of this registry since it last read a record of another.
    streak: u32,
    /// Random for each process, and then counted up.
    next_append: u128,
}

/// A batch that is appended only at one offset, so sending it again cannot duplicate it.
pub(super) struct Append {
    pub(super) request: RequestId,
    pub(super) response: Response,
    pub(super) base_offset: Offset,
    pub(super) records: Vec<Record>,
    /// Whether it was sent, and the log must be read to learn what is at its offset.
    pub(super) is_in_doubt: bool,
}

impl Replica {
    pub(super) fn new(seed: u64) -> Self {
        Self::of(None, Instant::default(), u128::from(seed) << 64)
    }

    fn of(topic: Option<TopicId>, now: Instant, next_append: u128) -> Self {
        Self {
            topic,
            state: Arc::default(),
            end: Offset(0),
            epoch: None,
            goal: None,
            needs_start: false,
            doubts_last_append: false,
            is_loaded: false,
            last_append: None,
            caught_up_at: now,
            streak: 0,
            next_append,
        }
    }

    pub(super) fn reset(&mut self, now: Instant, topic: Option<TopicId>) {
        *self = Self::of(topic, now, self.next_append);
    }

    pub(super) fn topic(&self) -> Option<TopicId> {
        self.topic
    }

    pub(super) fn state(&self) -> &State {
        &self.state
    }

    pub(super) fn snapshot(&self) -> Arc<State> {
        Arc::clone(&self.state)
    }

    pub(super) fn loaded_state(&self) -> Option<&State> {
        self.is_loaded.then_some(&self.state)
    }

    /// The next offset to read.
    pub(super) fn end(&self) -> Offset {
        self.end
    }

    pub(super) fn ends_with_own_record(&self) -> bool {
        self.last_append.is_some()
    }

    /// Whether this is the last record that was applied. If a leader has it, it has all earlier ones too.
    pub(super) fn is_last_append(&self, record: &Record) -> bool {
        self.last_append.is_some() && self.last_append == append_of(record)
    }

    /// What has to be read before the state can be used, if anything.
    pub(super) fn step_to_catch_up(&self, topic: &Topic) -> Option<Step> {
        let current = topic.partition(PartitionIndex(0))?.leader_epoch;
        match self.epoch {
            _ if self.needs_start => Some(Step::FindStart),
            _ if self.doubts_last_append => self.last_append.as_ref().map(|(offset, _)| Step::CheckLastAppend(*offset)),
            Some(epoch) if epoch != current => Some(Step::CheckEpoch(epoch)),
            Some(_) | None => self.goal.map(|_| Step::Fetch),
        }
    }

    /// Whether compaction may have removed tombstones that it has not read.
    pub(super) fn may_miss_tombstones(&self, now: Instant, topic: &Topic) -> bool {
        let safe = Duration::from_millis(topic.config.delete_retention_ms / 2).max(ABSENCE_MIN);
        self.is_loaded && now - self.caught_up_at > safe
    }

    /// Applies the records up to `end`.
    pub(super) fn apply(&mut self, records: &[Record], end: Offset, out: &mut Outbox) {
        for record in records {
            if let Err(reason) = Arc::make_mut(&mut self.state).apply(record.key.as_deref(), record.value.as_deref()) {
                out.events.push(Event::BadRecord { offset: Offset(record.offset), reason: reason.to_string() });
            }
        }
        if let Some(last) = records.last() {
            self.last_append = append_of(last);
        }
        self.end = end;
    }

    /// If the goal is reached, returns the number below which calls are confirmed.
    pub(super) fn take_reached_goal(&mut self, now: Instant, out: &mut Outbox) -> Option<u64> {
        let (_, calls) = self.goal.take_if(|(goal, _)| *goal <= self.end)?;
        self.caught_up_at = now;
        if !std::mem::replace(&mut self.is_loaded, true) {
            out.events.push(Event::Loaded { end: self.end });
        }
        Some(calls)
    }

    /// Counts an append that was acknowledged, or one that lost a race. Returns the number of wins in a row.
    pub(super) fn count_append(&mut self, has_won: bool) -> u32 {
        self.streak = if has_won { self.streak.wrapping_add(1) } else { 0 };
        self.streak
    }

    /// The append of a decision that was made on this state.
    pub(super) fn prepare(
        &mut self,
        request: RequestId,
        records: Vec<(Bytes, Option<Bytes>)>,
        response: Response,
        now: WallMs,
    ) -> Append {
        self.next_append += 1;
        let headers = vec![(APPEND_HEADER.to_owned(), Some(format!("{:032x}", self.next_append).into()))];
        let record = |((key, value), offset)| Record {
            offset,
            timestamp: now.0,
            key: Some(key),
            value,
            headers: headers.clone(),
        };
        let records = records.into_iter().zip(self.end.0..).map(record).collect();
        Append { request, response, base_offset: self.end, records, is_in_doubt: false }
    }
}

impl Append {
    pub(super) fn batch(&self) -> Bytes {
        let mut builder = BatchBuilder::new(Compression::None).base_offset(self.base_offset.0);
        for record in &self.records {
            builder.push(record);
        }
        builder.build()
    }

    /// The offset after its records.
    pub(super) fn end(&self) -> Offset {
        Offset(self.records.last().expect("an append has records").offset + 1)
    }

    /// Whether it is among the records that were read from its offset on.
    pub(super) fn is_among(&self, records: &[Record]) -> bool {
        records.first().is_some_and(|first| first.headers == self.records[0].headers)
    }
}

/// A record's offset and its `APPEND_HEADER`. The value is copied, or it would keep a whole fetch response in memory.
fn append_of(record: &Record) -> Option<(Offset, Bytes)> {
    let (_, value) = record.headers.iter().find(|(name, _)| name == APPEND_HEADER)?;
    Some((Offset(record.offset), Bytes::copy_from_slice(value.as_deref().unwrap_or_default())))
}

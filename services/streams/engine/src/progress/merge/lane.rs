//! What a reader knows of one lane: its waiting records, its time, and whether it is idle.
//!
//! A *lane* is the sequence of records that one upstream task has written to a partition. A *horizon* is a snapshot of
//! the offsets and timestamps that the reading task's inputs had reached. A *probe* asks the brokers for high
//! watermarks, to confirm that a partition has not grown.

use std::sync::Arc;
use std::time::Duration;

use highwater_base::time::Instant;
use serde::{Deserialize, Serialize};

use crate::progress::buffer::Buffer;
use crate::progress::report::LaneId;
use crate::progress::{Candidate, Horizon, Positions, Report};

/// A writer's id and its lane. `None` stands for the records that no report names.
pub(super) type LaneKey = Option<(u32, LaneId)>;

#[derive(Serialize, Deserialize)]
pub(super) struct Lane {
    pub key: LaneKey,
    pub buffer: Buffer,
    /// The highest of its reported times and of the timestamps that it has buffered, unless they were ahead of the wall
    /// clock; or -1.
    pub time: i64,
    /// If its first record is ahead of the wall clock: the time of the next one that is not.
    #[serde(skip)]
    pub successor_time: Option<i64>,
    /// The writer's source offsets, if its last report says that it has processed all input that it knows of.
    pub caught_up: Option<Positions>,
    /// Whether the last reported time is that of a result which the writer has yet to emit.
    pub is_held: bool,
    /// See [`Report::held_until`].
    pub held_until: Option<i64>,
    /// The highest [`Report::open_end`] so far.
    #[serde(skip)]
    pub open_end: Option<i64>,
    /// Whether the reader does not wait for those results.
    #[serde(skip)]
    is_waived: bool,
    /// Since when its sources may have ended at `caught_up`. `None` once they are known to have grown.
    #[serde(skip)]
    pub caught_up_at: Option<Instant>,
    /// Whether other lanes wait for it.
    #[serde(skip)]
    pub is_awaited: bool,
    /// The records within this horizon need not wait for the lane, whatever its time.
    #[serde(skip)]
    horizon: Option<Arc<Horizon>>,
}

impl Lane {
    pub fn new(key: LaneKey, buffer_id: u32) -> Self {
        let buffer = Buffer::new(buffer_id);
        Self {
            key,
            buffer,
            time: -1,
            successor_time: None,
            caught_up: None,
            is_held: false,
            held_until: None,
            open_end: None,
            is_waived: false,
            caught_up_at: None,
            is_awaited: false,
            horizon: None,
        }
    }

    pub fn writer(&self) -> Option<u32> {
        self.key.map(|(writer, _)| writer)
    }

    /// Takes a report whose records are buffered. If the writer has no backlog, what is `overdue` may pass.
    pub fn apply(&mut self, report: Report, overdue: Option<&Arc<Horizon>>, now: Instant) {
        self.time = self.time.max(report.time);
        self.is_held = report.is_held;
        self.held_until = report.held_until;
        self.open_end = self.open_end.max(report.open_end);
        if self.caught_up != report.caught_up || self.caught_up_at.is_none() {
            self.horizon = overdue.filter(|_| report.caught_up.is_some()).cloned();
            self.caught_up = report.caught_up;
            self.caught_up_at = Some(now);
        }
    }

    /// The time by which its first record is ordered. That record was written no later than its successor.
    #[inline]
    pub fn order_time(&self) -> Option<i64> {
        self.buffer.head().map(|record| self.successor_time.unwrap_or(record.timestamp))
    }

    /// Whether a record that is beyond its time must wait for it. After its records beyond `time_max`, earlier ones
    /// may still come.
    pub fn holds_back(&self, candidate: Candidate, time_max: i64) -> bool {
        let has_passed = |horizon: &Horizon| horizon.includes(candidate);
        let is_comparable = self.order_time().is_some_and(|time| time <= time_max || candidate.time > time_max);
        self.is_awaited && !is_comparable && !self.passable().is_some_and(has_passed)
    }

    /// The lowest timestamp to expect of its next record. `None` if nobody waits for one.
    pub fn next_time(&self, idle_time: impl Fn(&Horizon) -> i64, time_max: i64) -> Option<i64> {
        match self.order_time().filter(|time| *time <= time_max) {
            Some(time) => Some(time.min(self.time)),
            None => self.is_awaited.then(|| self.time.max(self.passable().map_or(-1, idle_time))),
        }
    }

    /// The time before which no window of its next records has ended. `None` if nobody waits for a record.
    pub fn next_window_end(&self) -> Option<i64> {
        let is_awaited = self.is_awaited && self.passable().is_none();
        self.order_time().or(is_awaited.then(|| self.time.max(self.open_end.unwrap_or(-1))))
    }

    /// Whether the reader waits for its pending results even while it is idle.
    pub fn has_hold(&self) -> bool {
        self.is_awaited && self.held_until.is_some() && !self.is_waived
    }

    /// A new waiver takes effect with the next probe, since the writer may have got input after the last.
    pub fn set_waived(&mut self, is_waived: bool) {
        if is_waived && self.has_hold() {
            self.horizon = None;
        }
        self.is_waived = is_waived;
    }

    /// The horizon of the records that need not wait for it.
    fn passable(&self) -> Option<&Horizon> {
        self.horizon.as_deref().filter(|_| !self.has_hold())
    }

    /// The writer's positions, if it has been caught up there for this long.
    pub fn unchanged_for(&self, idle: Duration, now: Instant) -> Option<&Positions> {
        self.caught_up.as_ref().filter(|_| self.caught_up_at.is_some_and(|at| at + idle <= now))
    }

    /// The horizon of the last probe, if that has found it idle.
    pub fn idle_horizon(&self) -> Option<&Horizon> {
        self.horizon.as_deref().filter(|horizon| self.caught_up_at.is_some_and(|at| at <= horizon.at))
    }

    pub fn handle_probe(&mut self, is_at_end: Option<bool>, horizon: &Arc<Horizon>) {
        match is_at_end {
            Some(true) => self.horizon = Some(Arc::clone(horizon)),
            Some(false) => {
                self.horizon = None;
                self.caught_up_at = None;
            }
            // Producers cannot reach the partition either, and need time to catch up when it is back.
            None => {
                self.horizon = None;
                self.caught_up_at = Some(horizon.at);
            }
        }
    }
}

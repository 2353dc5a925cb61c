//! The writer's side of a channel: what one task has written to it, and what it has reported.
//!
//! A *channel* is a topic whose writing tasks report their event time in a companion progress topic. A *lane* is the
//! sequence of records that one upstream task has written to a partition. A join's unmatched records may have a second,
//! *overtaken* lane, since later matches are emitted before them.

use std::sync::Arc;
use std::time::Duration;

use highwater_base::time::{Instant, Now};

use super::report::LaneId;
use super::{ChannelId, Ledger, Lineage, Positions, Report};
use crate::context::{Output, Shared};
use crate::topology::{Graph, NodeId};

/// An unchanged report is repeated, so that a new reader finds one within the progress topic's retention.
const REPEAT_INTERVAL: Duration = Duration::from_secs(600);
/// What a record takes in a reader's buffer besides its key and value.
const RECORD_OVERHEAD_BYTES: usize = 28;

pub(crate) struct Outlet {
    pub channel: ChannelId,
    task: u32,
    has_overtaken_lane: bool,
    /// The operator of which all its records are final results.
    pub final_results: Option<NodeId>,
    /// The highest timestamp that it has written and that was not ahead of the wall clock, or -1.
    pub written_time: i64,
    /// The highest timestamp after the last such record, or -1.
    pub ahead_time: i64,
    pub written_at: Instant,
    has_unreported_records: bool,
    reported: Vec<Report>,
    reported_at: Instant,
}

impl Outlet {
    pub fn new(channel: ChannelId, task: i32, shared: Shared<'_>, now: Instant) -> Self {
        let spec = &shared.graph.channels[channel];
        let has_overtaken = spec.writer.as_ref().is_some_and(|(_, it)| it.has_overtaken && !it.is_retimed);
        Self {
            channel,
            task: task.cast_unsigned(),
            has_overtaken_lane: has_overtaken && spec.is_parallel(shared),
            final_results: shared.graph.final_results_in(spec),
            written_time: -1,
            ahead_time: -1,
            written_at: now,
            has_unreported_records: false,
            reported: Vec::new(),
            reported_at: now,
        }
    }

    pub fn lineage<'a>(&self, graph: &'a Graph) -> &'a Lineage {
        &graph.channels[self.channel].writer.as_ref().expect("the task writes the channel").1
    }

    /// Notes the lanes of its records in the output, from the index `first` on. Returns their bytes.
    pub fn note_records(&mut self, first: usize, shared: Shared<'_>, out: &mut Output, now: Now) -> usize {
        let topic = &shared.layout.names[shared.graph.channels[self.channel].topic];
        let mut bytes = 0;
        for index in first..out.records.len() {
            let record = out.records.at(index);
            let Some(partition) = record.partition.filter(|_| Arc::ptr_eq(record.topic, topic)) else { continue };
            let is_overtaken = self.has_overtaken_lane && out.overtaken.iter().any(|range| range.contains(&index));
            out.authors.add(self.channel, partition.0, LaneId { task: self.task, is_overtaken });

            let time = record.timestamp.map_or(-1, |time| time.0);
            if time <= shared.settings.time_max(now.wall) {
                self.written_time = self.written_time.max(time);
                self.ahead_time = -1;
            } else {
                self.ahead_time = self.ahead_time.max(time);
            }
            self.written_at = now.mono;
            self.has_unreported_records = true;
            bytes += RECORD_OVERHEAD_BYTES
                + record.parts.key.map_or(0, <[u8]>::len)
                + record.parts.value.map_or(0, <[u8]>::len);
        }
        bytes
    }

    /// The reports of its lanes at a time.
    pub fn reports(
        &self,
        time: i64,
        caught_up: Option<Positions>,
        is_held: bool,
        held_until: Option<i64>,
        open_end: Option<i64>,
    ) -> Vec<Report> {
        let kinds: &[bool] = if self.has_overtaken_lane { &[false, true] } else { &[false] };
        let report = |&is_overtaken| Report {
            lane: LaneId { task: self.task, is_overtaken },
            time,
            caught_up: caught_up.clone(),
            is_held,
            held_until,
            open_end,
        };
        kinds.iter().map(report).collect()
    }

    /// Whether its last report has asked the readers to wait for pending results.
    pub fn has_reported_hold(&self) -> bool {
        self.reported.iter().any(|report| report.held_until.is_some())
    }

    /// Whether it has written nothing for `idle`, although the task had a record at `active_at`.
    pub fn is_silent(&self, active_at: Instant, idle: Duration) -> bool {
        self.written_at + idle < active_at
    }

    /// Whether the readers need these reports.
    pub fn is_news(&self, reports: &[Report], now: Instant) -> bool {
        self.has_unreported_records || self.reported != reports || self.reported_at + REPEAT_INTERVAL <= now
    }

    /// Adds reports to the transaction that is about to commit.
    pub fn publish(&mut self, reports: Vec<Report>, ledger: &mut Ledger, now: Instant) {
        if self.is_news(&reports, now) {
            ledger.add_reports(self.channel, &reports);
            self.reported = reports;
            self.reported_at = now;
            self.has_unreported_records = false;
        }
    }
}

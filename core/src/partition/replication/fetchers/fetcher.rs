//! One fetch loop: the partitions that a shard fetches from one leader.
//!
//! Invariants:
//! * The session's position for a partition is the one in the last request that named it.
//! * A paused partition is not in the session, or is about to be removed from it.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use highwater_wire::fetch::{FetchPartition, FetchRequest, FetchResponse, FetchTopic, ForgottenTopic, ReplicaState};
use highwater_wire::{ErrorCode, Records, Uuid};

use super::reports::SyncReports;
use super::unsynced::UnsyncedResponses;
use super::{FetchNumber, FetchedRow, Identity, Position};
use crate::config::FetcherConfig;
use crate::ids::{LeaderEpoch, PartitionId, PartitionIndex, TopicId};
use crate::message::SYNC_REPORT_SESSION_EPOCH;
use crate::time::Instant;

/// A loop stops fetching while one partition has so many times `replica.fetch.max.bytes` unsynced, or all together have
/// `replica.fetch.response.max.bytes`. That is enough to fill the next sync while others are in flight.
const FETCH_AHEAD_RESPONSES_MAX: usize = 4;

/// The most bytes that a replica asks for while it may be far behind, since that fetch is in the live lane.
const UNKNOWN_LAG_BYTES_MAX: i32 = 16 * 1024;

/// A fetch loop.
#[derive(Debug, Default)]
pub(super) struct Fetcher {
    session: Session,
    partitions: BTreeMap<PartitionId, Entry>,
    /// The paused partitions, each with the end of its pause unless that lasts until it is resumed.
    paused: BTreeMap<PartitionId, Option<Instant>>,
    /// Partitions whose position in the session may be out of date.
    changed: BTreeSet<PartitionId>,
    /// Partitions to take out of the session.
    forgotten: BTreeSet<PartitionId>,
    in_flight: Option<InFlight>,
    reports: SyncReports,
    /// No request is sent before this time.
    backoff_until: Instant,
    /// When the last response arrived.
    pub(super) responded_at: Option<Instant>,
}

#[derive(Clone, Copy, Debug, Default)]
struct Session {
    id: i32,
    /// The number of the next request; 0 opens a session.
    epoch: i32,
}

#[derive(Debug)]
struct Entry {
    leader_epoch: LeaderEpoch,
    /// The position last sent in the session.
    sent: Option<Position>,
    unsynced: UnsyncedResponses,
}

#[derive(Debug)]
struct InFlight {
    number: FetchNumber,
    is_full: bool,
}

impl Fetcher {
    pub(super) fn len(&self) -> usize {
        self.partitions.len()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.partitions.is_empty()
    }

    pub(super) fn assign(&mut self, partition: PartitionId, leader_epoch: LeaderEpoch) {
        let fresh = Entry { leader_epoch, sent: None, unsynced: UnsyncedResponses::default() };
        self.partitions.entry(partition).or_insert(fresh).leader_epoch = leader_epoch;
        self.resume(partition);
    }

    pub(super) fn remove(&mut self, partition: PartitionId) {
        self.changed.remove(&partition);
        self.paused.remove(&partition);
        if self.partitions.remove(&partition).is_some_and(|entry| entry.sent.is_some()) {
            self.forgotten.insert(partition);
        }
    }

    pub(super) fn pause(&mut self, partition: PartitionId, until: Option<Instant>) {
        let entry = self.partitions.get_mut(&partition).expect("only fetched partitions are paused");
        self.paused.insert(partition, until);
        self.changed.remove(&partition);
        if entry.sent.take().is_some() {
            self.forgotten.insert(partition);
        }
    }

    pub(super) fn resume(&mut self, partition: PartitionId) {
        self.paused.remove(&partition);
        self.changed.insert(partition);
    }

    pub(super) fn refresh(&mut self, partition: PartitionId) {
        self.changed.insert(partition);
    }

    pub(super) fn note_synced(&mut self) {
        self.reports.note_synced();
    }

    pub(super) fn is_fetching(&self) -> bool {
        self.in_flight.is_some()
    }

    /// When a pause or backoff of this loop ends.
    pub(super) fn resumes_at(&self) -> Option<Instant> {
        if self.in_flight.is_some() {
            return None;
        }
        let resumed = self.paused.values().flatten().min().copied();
        let backoff = Some(self.backoff_until).filter(|at| *at > Instant(0));
        match (resumed, backoff) {
            (Some(resumed), Some(backoff)) => Some(resumed.max(backoff)),
            (resumed, backoff) => backoff.or(resumed),
        }
    }

    /// The next sync report for the fetch in flight, if a sync has advanced one of its positions.
    pub(super) fn next_report(
        &mut self,
        number: FetchNumber,
        me: Identity,
        position: impl Fn(PartitionId) -> Option<Position>,
    ) -> Option<FetchRequest> {
        let current = |id| self.partitions.get(&id)?.sent_in_epoch().and_then(|_| position(id));
        let advanced = self.reports.next(number, current)?;
        Some(FetchRequest {
            replica_state: replica_state(me),
            max_bytes: 0,
            session_epoch: SYNC_REPORT_SESSION_EPOCH,
            topics: topics(advanced, 0),
            ..FetchRequest::default()
        })
    }

    /// The next fetch, if there is a partition to fetch and nothing to wait for.
    pub(super) fn next_fetch(
        &mut self,
        now: Instant,
        number: FetchNumber,
        config: &FetcherConfig,
        me: Identity,
        position: impl Fn(PartitionId) -> Option<Position>,
    ) -> Option<FetchRequest> {
        assert!(self.in_flight.is_none(), "a loop has one fetch in flight");
        if now < self.backoff_until {
            return None;
        }
        self.backoff_until = Instant(0);
        self.end_pauses(now);
        if self.paused.len() == self.partitions.len() {
            return None;
        }

        let is_full = self.session.epoch == 0;
        if is_full && self.changed.len() < self.partitions.len() {
            self.changed.extend(self.partitions.keys());
        }
        let mut named = self.positions_to_name(config, position)?;

        // Reports do not change the session, so the next fetch names these partitions again.
        let ahead: Vec<_> = named.iter().copied().filter(|(_, position)| position.is_ahead()).collect();
        self.changed = ahead.iter().map(|(id, _)| *id).collect();
        self.reports.begin_fetch(ahead);

        named.retain(|(id, position)| self.record_sent(*id, *position) || is_full);
        let forgotten = std::mem::take(&mut self.forgotten);
        self.in_flight = Some(InFlight { number, is_full });
        Some(FetchRequest {
            replica_state: replica_state(me),
            max_wait_ms: i32::try_from(config.wait_max.as_millis()).unwrap_or(i32::MAX),
            min_bytes: config.min_bytes,
            max_bytes: config.response_bytes_max,
            session_id: self.session.id,
            session_epoch: self.session.epoch,
            topics: topics(named, config.partition_bytes_max),
            // A new session has no partitions to forget.
            forgotten_topics_data: if is_full { Vec::new() } else { forgotten_topics(forgotten) },
            ..FetchRequest::default()
        })
    }

    /// The positions that the session may lack, sorted by partition. `None` if the fetch must wait for a sync.
    fn positions_to_name(
        &mut self,
        config: &FetcherConfig,
        position: impl Fn(PartitionId) -> Option<Position>,
    ) -> Option<Vec<(PartitionId, Position)>> {
        let partition_bytes_max = usize::try_from(config.partition_bytes_max).unwrap_or(0);
        let response_bytes_max = usize::try_from(config.response_bytes_max).unwrap_or(0);

        let mut named = Vec::new();
        let mut unsynced_bytes = 0;
        for &id in self.changed.iter().filter(|id| !self.paused.contains_key(id)) {
            let entry = self.partitions.get_mut(&id).expect("only what is fetched is named");

            // One partition that must wait for a sync delays the whole fetch.
            let position = position(id)?;
            entry.unsynced.release(&position);
            named.push((id, position));
            if !position.is_ahead() {
                continue;
            }

            // The first fetch in a leader epoch, or after a pause, must not be ahead: the logs may have diverged.
            entry.sent_in_epoch()?;
            unsynced_bytes += entry.unsynced.bytes();
            let may_fetch = entry.unsynced.bytes() < FETCH_AHEAD_RESPONSES_MAX * partition_bytes_max
                && unsynced_bytes < response_bytes_max;
            if !may_fetch {
                return None;
            }
        }
        Some(named)
    }

    fn end_pauses(&mut self, now: Instant) {
        let ended = self.paused.extract_if(.., |_, until| until.is_some_and(|at| at <= now));
        self.changed.extend(ended.map(|(id, _)| id));
    }

    /// Records the position sent for a partition. Returns false if the session already has it.
    fn record_sent(&mut self, id: PartitionId, position: Position) -> bool {
        // The leader applies forgotten partitions last, so a partition that is named must not be forgotten too.
        self.forgotten.remove(&id);
        let entry = self.partitions.get_mut(&id).expect("only what is fetched is named");
        entry.sent.replace(position) != Some(position)
    }

    /// Ends a sync report with this number. Returns whether it is that of the fetch in flight instead.
    pub(super) fn end_request(&mut self, number: FetchNumber) -> bool {
        self.reports.handle_end(number);
        self.in_flight.as_ref().is_some_and(|fetch| fetch.number == number)
    }

    /// Handles the response to the fetch in flight.
    pub(super) fn handle_response(
        &mut self,
        now: Instant,
        response: FetchResponse,
        backoff: Duration,
    ) -> Vec<FetchedRow> {
        let is_full = self.in_flight.take().is_some_and(|fetch| fetch.is_full);
        match ErrorCode::try_from(response.error_code).unwrap_or(ErrorCode::UnknownServerError) {
            ErrorCode::None => {}
            // The session is gone, which costs one full request.
            ErrorCode::FetchSessionIdNotFound
            | ErrorCode::InvalidFetchSessionEpoch
            | ErrorCode::FetchSessionTopicIdError
                if !is_full =>
            {
                self.reset_session();
                return Vec::new();
            }
            _ => {
                self.reset_session();
                self.backoff_until = now + backoff;
                return Vec::new();
            }
        }

        self.responded_at = Some(now);
        self.continue_session(is_full, response.session_id);

        let mut rows = Vec::new();
        for topic in response.responses {
            let topic_id = TopicId(topic.topic_id.0);
            for data in topic.partitions {
                let partition = PartitionId { topic: topic_id, index: PartitionIndex(data.partition_index) };
                let Some(entry) = self.partitions.get_mut(&partition) else { continue };
                let Some(sent) = entry.sent_in_epoch() else { continue };

                // Applying the response may change the partition's position, which the next fetch must then carry.
                self.changed.insert(partition);
                if let Records::Inline(records) = &data.records
                    && !records.is_empty()
                {
                    entry.unsynced.push(sent.offset, records.len());
                }
                rows.push(FetchedRow { partition, sent, data });
            }
        }
        rows
    }

    /// Handles the loss of the fetch in flight. The session's state on the leader is then unknown.
    pub(super) fn handle_failure(&mut self, now: Instant, backoff: Duration) {
        self.in_flight = None;
        self.reset_session();
        self.backoff_until = now + backoff;
    }

    fn continue_session(&mut self, is_full: bool, id: i32) {
        if is_full {
            // The id 0 means that the leader has created no session, so the next fetch is a full one again.
            self.session = Session { id, epoch: i32::from(id != 0) };
        } else if id == self.session.id {
            self.session.epoch = self.session.epoch.checked_add(1).unwrap_or(1);
        } else {
            self.session = Session::default();
        }
    }

    /// Makes the next request open a session that replaces this one.
    fn reset_session(&mut self) {
        self.session.epoch = 0;
        self.forgotten.clear();
    }

    pub(super) fn check(&self, is_mine: impl Fn(PartitionId) -> bool) {
        assert!(self.partitions.keys().all(|id| is_mine(*id)), "a loop fetches what its broker leads");
        assert!(self.changed.iter().all(|id| self.partitions.contains_key(id)), "only what is fetched is named");
        let sent = |id: &PartitionId| self.partitions.get(id).is_some_and(|entry| entry.sent.is_some());
        assert!(!self.forgotten.iter().any(sent), "a partition is named or forgotten");
        self.reports.check();
    }
}

impl Entry {
    /// The position last sent, if the partition is still followed in that leader epoch.
    fn sent_in_epoch(&self) -> Option<Position> {
        self.sent.filter(|sent| sent.leader_epoch == self.leader_epoch)
    }
}

fn replica_state(me: Identity) -> ReplicaState {
    ReplicaState { replica_id: me.broker.0, replica_epoch: me.broker_epoch, wall_ms: me.wall.0 }
}

/// Groups by topic. `named` must be sorted.
fn topics(named: Vec<(PartitionId, Position)>, bytes_max: i32) -> Vec<FetchTopic> {
    let mut topics: Vec<FetchTopic> = Vec::new();
    for (id, position) in named {
        let topic_id = Uuid(id.topic.0);
        if topics.last().is_none_or(|last| last.topic_id != topic_id) {
            topics.push(FetchTopic { topic_id, ..FetchTopic::default() });
        }

        let topic = topics.last_mut().expect("pushed above, if it was not there");
        topic.partitions.push(FetchPartition {
            partition: id.index.0,
            current_leader_epoch: position.leader_epoch.0,
            fetch_offset: position.offset.0,
            last_fetched_epoch: position.last_fetched_epoch.map_or(-1, |epoch| epoch.0),
            log_start_offset: position.log_start_offset.0,
            partition_max_bytes: if position.is_lag_unknown { bytes_max.min(UNKNOWN_LAG_BYTES_MAX) } else { bytes_max },
            high_watermark: position.high_watermark.0,
            damaged_in_epoch: position.damaged_in.map_or(-1, |epoch| epoch.0),
            synced_offset: if position.is_ahead() { position.counted.0 } else { -1 },
            ..FetchPartition::default()
        });
    }
    topics
}

fn forgotten_topics(forgotten: BTreeSet<PartitionId>) -> Vec<ForgottenTopic> {
    let mut topics: Vec<ForgottenTopic> = Vec::new();
    for id in forgotten {
        let topic_id = Uuid(id.topic.0);
        if topics.last().is_none_or(|last| last.topic_id != topic_id) {
            topics.push(ForgottenTopic { topic_id, ..ForgottenTopic::default() });
        }
        topics.last_mut().expect("pushed above, if it was not there").partitions.push(id.index.0);
    }
    topics
}

//! One fetch loop: the partitions that one shard follows one leader in.
//!
//! Invariants, asserted by [`Fetcher::check`]:
//! * What the session has been told of a partition is what the last request that named it said.
//! * A partition that is left alone is not in the session, or is about to be taken out of it.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use highwater_wire::fetch::{FetchPartition, FetchRequest, FetchResponse, FetchTopic, ForgottenTopic, ReplicaState};
use highwater_wire::{ErrorCode, Uuid};

use super::{FetchNumber, FetchedRow, Identity, Position};
use crate::config::FetcherConfig;
use crate::ids::{LeaderEpoch, PartitionId, PartitionIndex, TopicId};
use crate::time::Instant;

/// A fetch loop.
#[derive(Debug, Default)]
pub(super) struct Fetcher {
    session: Session,
    partitions: BTreeMap<PartitionId, Entry>,
    /// Partitions of which the session may have to be told something.
    changed: BTreeSet<PartitionId>,
    /// Partitions to take out of the session.
    forgotten: BTreeSet<PartitionId>,
    in_flight: Option<InFlight>,
    /// Nothing is asked before.
    quiet_until: Instant,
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
    /// What the session was told.
    told: Option<Position>,
    rest: Rest,
}

/// Whether a partition is left alone.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Rest {
    No,
    Until(Instant),
    UntilTold,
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
        let fresh = Entry { leader_epoch, told: None, rest: Rest::No };
        let entry = self.partitions.entry(partition).or_insert(fresh);
        (entry.leader_epoch, entry.rest) = (leader_epoch, Rest::No);
        self.changed.insert(partition);
    }

    pub(super) fn remove(&mut self, partition: PartitionId) {
        self.changed.remove(&partition);
        if self.partitions.remove(&partition).is_some_and(|entry| entry.told.is_some()) {
            self.forgotten.insert(partition);
        }
    }

    pub(super) fn pause(&mut self, partition: PartitionId, until: Option<Instant>) {
        let entry = self.partitions.get_mut(&partition).expect("only what is fetched is left alone");
        entry.rest = until.map_or(Rest::UntilTold, Rest::Until);
        self.changed.remove(&partition);
        if entry.told.take().is_some() {
            self.forgotten.insert(partition);
        }
    }

    pub(super) fn resume(&mut self, partition: PartitionId) {
        let entry = self.partitions.get_mut(&partition).expect("only what is fetched is left alone");
        entry.rest = Rest::No;
        self.changed.insert(partition);
    }

    /// When this loop can go on by itself.
    pub(super) fn resumes_at(&self) -> Option<Instant> {
        if self.in_flight.is_some() {
            return None;
        }
        let until = |entry: &Entry| match entry.rest {
            Rest::Until(at) => Some(at),
            Rest::No | Rest::UntilTold => None,
        };
        let rested = self.partitions.values().filter_map(until).min();
        let quiet = Some(self.quiet_until).filter(|at| *at > Instant(0));
        match (rested, quiet) {
            (Some(rested), Some(quiet)) => Some(rested.max(quiet)),
            (rested, quiet) => quiet.or(rested),
        }
    }

    /// The next request, if there is something to ask for and nothing to wait for.
    pub(super) fn next_request(
        &mut self,
        now: Instant,
        number: FetchNumber,
        config: &FetcherConfig,
        me: Identity,
        position: impl Fn(PartitionId) -> Option<Position>,
    ) -> Option<FetchRequest> {
        if self.in_flight.is_some() || now < self.quiet_until {
            return None;
        }
        self.quiet_until = Instant(0);
        self.end_rests(now);
        let is_full = self.session.epoch == 0;
        let mut named = Vec::new();
        for (&id, entry) in self.partitions.iter().filter(|(id, _)| is_full || self.changed.contains(id)) {
            if entry.rest == Rest::No {
                named.push((id, position(id)?));
            }
        }
        if self.partitions.values().all(|entry| entry.rest != Rest::No) {
            return None;
        }
        self.changed.clear();
        named.retain(|(id, position)| self.tell(*id, *position) || is_full);
        let forgotten = std::mem::take(&mut self.forgotten);
        self.in_flight = Some(InFlight { number, is_full });
        Some(FetchRequest {
            replica_state: ReplicaState { replica_id: me.broker.0, replica_epoch: me.broker_epoch, wall_ms: me.wall.0 },
            max_wait_ms: i32::try_from(config.wait_max.as_millis()).unwrap_or(i32::MAX),
            min_bytes: config.min_bytes,
            max_bytes: config.response_bytes_max,
            session_id: self.session.id,
            session_epoch: self.session.epoch,
            topics: topics(named, config.partition_bytes_max),
            // A session that is opened knows nothing yet.
            forgotten_topics_data: if is_full { Vec::new() } else { forgotten_topics(forgotten) },
            ..FetchRequest::default()
        })
    }

    fn end_rests(&mut self, now: Instant) {
        for (&id, entry) in &mut self.partitions {
            if matches!(entry.rest, Rest::Until(at) if at <= now) {
                entry.rest = Rest::No;
                self.changed.insert(id);
            }
        }
    }

    /// Takes note of what the session is told. False if it knows that already.
    fn tell(&mut self, id: PartitionId, position: Position) -> bool {
        // Named is stronger than forgotten, which the other side would do last.
        self.forgotten.remove(&id);
        let entry = self.partitions.get_mut(&id).expect("only what is fetched is named");
        entry.told.replace(position) != Some(position)
    }

    /// Takes the answer to the request under way.
    pub(super) fn handle_response(
        &mut self,
        now: Instant,
        number: FetchNumber,
        response: FetchResponse,
        backoff: Duration,
    ) -> Vec<FetchedRow> {
        let is_late = self.in_flight.as_ref().is_none_or(|fetch| fetch.number != number);
        if is_late {
            return Vec::new();
        }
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
                self.quiet_until = now + backoff;
                return Vec::new();
            }
        }
        self.continue_session(is_full, response.session_id);
        let mut rows = Vec::new();
        for topic in response.responses {
            let topic_id = TopicId(topic.topic_id.0);
            for data in topic.partitions {
                let partition = PartitionId { topic: topic_id, index: PartitionIndex(data.partition_index) };
                let Some(sent) = self.asked(partition) else { continue };
                self.changed.insert(partition);
                rows.push(FetchedRow { partition, sent, data });
            }
        }
        rows
    }

    /// Where a partition stood when it was asked for, if it is still followed in that leader epoch.
    fn asked(&self, partition: PartitionId) -> Option<Position> {
        let entry = self.partitions.get(&partition)?;
        entry.told.filter(|sent| sent.leader_epoch == entry.leader_epoch)
    }

    /// A request will not be answered: what the other side knows is unknown.
    pub(super) fn handle_failure(&mut self, now: Instant, number: FetchNumber, backoff: Duration) {
        if self.in_flight.take_if(|fetch| fetch.number == number).is_some() {
            self.reset_session();
            self.quiet_until = now + backoff;
        }
    }

    fn continue_session(&mut self, is_full: bool, id: i32) {
        if is_full {
            self.session = Session { id, epoch: i32::from(id != 0) };
        } else if id == self.session.id {
            self.session.epoch = self.session.epoch.checked_add(1).unwrap_or(1);
        } else {
            self.session = Session::default();
        }
    }

    /// Opens another session next time, in the place of this one.
    fn reset_session(&mut self) {
        self.session.epoch = 0;
        self.forgotten.clear();
    }

    pub(super) fn check(&self, is_mine: impl Fn(PartitionId) -> bool) {
        assert!(self.partitions.keys().all(|id| is_mine(*id)), "a loop fetches what its broker leads");
        assert!(self.changed.iter().all(|id| self.partitions.contains_key(id)), "only what is fetched is named");
        let told = |id: &PartitionId| self.partitions.get(id).is_some_and(|entry| entry.told.is_some());
        assert!(!self.forgotten.iter().any(told), "a partition is named or forgotten");
    }
}

/// Sorts by topic; `named` comes in order.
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
            partition_max_bytes: bytes_max,
            high_watermark: position.high_watermark.0,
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

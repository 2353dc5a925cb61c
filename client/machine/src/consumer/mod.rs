//! The consumer: resolves start positions, fetches from each partition's leader, and delivers records in order.
//!
//! Invariants:
//! * At most one fetch is in flight per broker, so a slow application limits how much is fetched.
//! * A record is delivered only if it is at the partition's position, which then moves past it.
//! * Responses for a replaced assignment are dropped, and so are those for a paused partition.
//! * A position belongs to a topic id. In another topic of the same name it is out of range.
//! * In a new leader epoch, nothing is fetched after records that were read until the leader has confirmed that it has
//!   them. After a restore of the cluster, that holds for any position.
//!
//! Sources: KIP-227 (sessions), KIP-320 (leader epochs in fetches), KIP-98 (aborted transactions).
//! Deliberately absent: reading from followers.

pub(crate) mod decode;
mod lookup;
mod session;
mod validation;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use highwater_base::ids::{BrokerId, LeaderEpoch, Offset, TopicId};
use highwater_base::time::Instant;
use highwater_wire::fetch::{FetchRequest, FetchResponse, PartitionData};
use highwater_wire::{AnyRequest, ApiKey, ErrorCode, Isolation, Records};

use self::session::{FetchSession, Want};
use self::validation::LastRead;
use super::answer::Answer;
use super::boundary::{ConsumeError, Outbox, Position, TopicPartition};
use super::config::{ClientConfig, ConsumerConfig, OutOfRange};
use super::error_of;
use super::event::Event;
use super::metadata::{Leader, Metadata};
use super::network::{Backoff, Lane, Network};
use super::purpose::Purpose;
use super::wake::Wake;

/// The last version of Fetch that names topics.
const FETCH_BY_NAME_VERSION_MAX: i16 = 12;

#[derive(Debug)]
pub(super) struct Consumer {
    config: ConsumerConfig,
    backoff: Backoff,
    partitions: BTreeMap<TopicPartition, Assigned>,
    /// The partitions that an error has ended, for the `Assign` that resumes them.
    interrupted: BTreeMap<TopicPartition, Interrupted>,
    brokers: BTreeMap<BrokerId, Fetching>,
    next_assignment: u64,
    /// Whether no further fetch is sent.
    pub is_paused: bool,
    /// The partitions that are not fetched.
    paused: BTreeSet<TopicPartition>,
    permit: Permit,
    /// Shortens the configured wait of a fetch.
    pub wait_limit: Option<Duration>,
    pub lane: Lane,
    pub decode: decode::Decode,
}

/// See [`Operation::AllowFetch`](crate::Operation::AllowFetch).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Permit {
    NotNeeded,
    Granted,
    Used,
}

/// A partition that is read.
#[derive(Debug)]
struct Assigned {
    assignment: u64,
    place: Place,
    /// The topic that `place` belongs to; `None` without metadata, or if the brokers have no topic ids.
    topic_id: Option<TopicId>,
    /// A leader epoch in which `place` is valid.
    epoch: Option<LeaderEpoch>,
    is_validating: bool,
    /// The last batch that was read, unless the position was moved beyond it.
    last_read: Option<LastRead>,
    /// The retriable error of the last fetch.
    fetch_error: Option<ErrorCode>,
    /// The start, if it has a meaning in any topic, until a fetch succeeds: `topic_id` may be from outdated metadata.
    portable_start: Option<Place>,
    failures: u32,
    retry_at: Instant,
    /// The end of the partition has been reported.
    at_end: bool,
    /// From the last response, with its sender; `None` before the first, and after a failure of that broker.
    high_watermark: Option<(BrokerId, Offset)>,
}

/// What the position of a failed partition belonged to.
#[derive(Debug, Default)]
struct Interrupted {
    topic_id: Option<TopicId>,
    epoch: Option<LeaderEpoch>,
    /// Where a restore or an unclean election has ended the log, if the position was beyond that.
    restored_end: Option<Offset>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Place {
    /// To be looked up.
    Unknown(Position),
    /// Being looked up.
    Asked(Position),
    /// Known.
    At(Offset),
}

/// The fetch state for one broker.
#[derive(Debug, Default)]
struct Fetching {
    session: FetchSession,
    in_flight: bool,
}

impl Consumer {
    pub fn new(config: &ClientConfig) -> Self {
        Self {
            config: config.consumer.clone(),
            backoff: Backoff::new(config, 4),
            partitions: BTreeMap::new(),
            interrupted: BTreeMap::new(),
            brokers: BTreeMap::new(),
            next_assignment: 0,
            is_paused: false,
            paused: BTreeSet::new(),
            permit: Permit::NotNeeded,
            wait_limit: None,
            lane: Lane::Main,
            decode: decode::decode,
        }
    }

    pub fn assign(&mut self, partition: TopicPartition, from: Position, out: &mut Outbox) {
        if !partition.has_valid_topic() {
            let error = ConsumeError::Refused(ErrorCode::InvalidTopicException);
            return out.events.push(Event::ConsumeFailed { partition, error });
        }
        let place = match from {
            Position::Offset(offset) => Place::At(offset),
            Position::Earliest | Position::Latest | Position::Timestamp(_) => Place::Unknown(from),
        };
        let interrupted = self.interrupted.remove(&partition).unwrap_or_default();
        let topic_id = interrupted.topic_id.or_else(|| self.topic_id(&partition));
        let epoch = interrupted.epoch.or_else(|| self.position_epoch(&partition));
        let last_read = self.partitions.get(&partition).and_then(|assigned| assigned.last_read);
        let is_portable = matches!(place, Place::Unknown(_) | Place::At(Offset(0)));

        let assignment = self.next_assignment;
        self.next_assignment += 1;
        let assigned = Assigned {
            assignment,
            place,
            topic_id,
            epoch,
            is_validating: false,
            last_read: last_read.filter(|read| matches!(place, Place::At(offset) if offset <= read.end)),
            fetch_error: None,
            portable_start: is_portable.then_some(place),
            failures: 0,
            retry_at: Instant::default(),
            at_end: false,
            high_watermark: None,
        };
        self.partitions.insert(partition, assigned);
    }

    pub fn unassign(&mut self, partition: &TopicPartition) {
        self.partitions.remove(partition);
        self.paused.remove(partition);
        self.interrupted.remove(partition);
    }

    pub fn pause(&mut self, partitions: Vec<TopicPartition>) {
        self.paused.extend(partitions);
    }

    pub fn resume(&mut self, partitions: &[TopicPartition]) {
        partitions.iter().for_each(|partition| _ = self.paused.remove(partition));
    }

    pub fn allow_fetch(&mut self) {
        self.permit = Permit::Granted;
    }

    pub fn topic_id(&self, partition: &TopicPartition) -> Option<TopicId> {
        self.partitions.get(partition)?.topic_id
    }

    pub fn position(&self, partition: &TopicPartition) -> Option<Offset> {
        let Place::At(position) = self.partitions.get(partition)?.place else { return None };
        Some(position)
    }

    pub fn lag(&self, partition: &TopicPartition) -> Option<u64> {
        let assigned = self.partitions.get(partition)?;
        let Place::At(position) = assigned.place else { return None };
        Some(u64::try_from(assigned.high_watermark?.1.0.saturating_sub(position.0)).unwrap_or(0))
    }

    pub fn maybe_send(
        &mut self,
        now: Instant,
        metadata: &mut Metadata,
        network: &mut Network<Purpose>,
        wake: &mut Wake,
        out: &mut Outbox,
    ) {
        let mut lookups: BTreeMap<BrokerId, Vec<(TopicPartition, Leader)>> = BTreeMap::new();
        let mut fetches: BTreeMap<BrokerId, BTreeMap<TopicPartition, Want>> = BTreeMap::new();
        let mut unconfirmed = Vec::new();
        let mut failed = Vec::new();
        for (partition, assigned) in &mut self.partitions {
            let leader = match metadata.leader_or_error(partition) {
                Ok(Some(leader)) => leader,
                Ok(None) => {
                    metadata.refresh();
                    continue;
                }
                Err(code) => {
                    failed.push((partition.clone(), ConsumeError::Refused(code)));
                    continue;
                }
            };
            if let Err(error) = assigned.bind(leader.topic_id, self.config.out_of_range, &mut self.next_assignment) {
                failed.push((partition.clone(), error));
                continue;
            }
            if assigned.retry_at > now {
                wake.at(assigned.retry_at);
                continue;
            }
            if !assigned.follow_epoch(leader.epoch) {
                unconfirmed.push((partition.clone(), leader));
                continue;
            }
            match assigned.place {
                Place::Unknown(_) => lookups.entry(leader.broker).or_default().push((partition.clone(), leader)),
                Place::Asked(_) => {}
                Place::At(_) if self.paused.contains(partition) => {}
                Place::At(offset) => {
                    let want = Want {
                        topic_id: leader.topic_id,
                        leader_epoch: leader.epoch,
                        offset,
                        assignment: assigned.assignment,
                    };
                    fetches.entry(leader.broker).or_default().insert(partition.clone(), want);
                }
            }
        }
        failed.into_iter().for_each(|(partition, error)| self.fail(&partition, error, out));
        for (partition, leader) in unconfirmed {
            self.maybe_validate(now, partition, leader, network, out);
        }
        for (broker, partitions) in lookups {
            self.look_up(now, broker, &partitions, network, out);
        }
        for (broker, wanted) in fetches {
            self.fetch(now, broker, wanted, network, out);
        }
    }

    /// Handles the response to a fetch.
    pub fn on_fetched(
        &mut self,
        now: Instant,
        broker: BrokerId,
        answer: &Answer,
        metadata: &mut Metadata,
        out: &mut Outbox,
    ) {
        let Ok(response) = answer.decode::<FetchRequest>() else { return self.on_fetch_lost(now, broker, metadata) };
        let Some(fetching) = self.brokers.get_mut(&broker) else { return };
        fetching.in_flight = false;
        if let Some(code) = error_of(response.error_code) {
            return self.on_fetch_rejected(now, broker, code, metadata);
        }
        fetching.session.on_answer(response.session_id);
        let first_event = out.events.len();
        for (partition, want, row) in self.rows(broker, response) {
            self.on_row(now, &partition, (broker, want), row, metadata, out);
        }

        let has_records = |event: &Event| matches!(event, Event::Fetched { .. });
        if self.permit == Permit::Granted && out.events[first_event..].iter().any(has_records) {
            self.permit = Permit::Used;
        }
    }

    /// Handles the loss of the connection during a fetch.
    pub fn on_fetch_lost(&mut self, now: Instant, broker: BrokerId, metadata: &mut Metadata) {
        metadata.refresh();
        self.forget_fetch(now, broker, false);
    }

    /// Asserts the invariants.
    pub fn check(&self) {
        for (partition, assigned) in &self.partitions {
            assert!(assigned.assignment < self.next_assignment, "{partition} has an assignment that was never made");
        }
    }

    fn fetch(
        &mut self,
        now: Instant,
        broker: BrokerId,
        wanted: BTreeMap<TopicPartition, Want>,
        network: &mut Network<Purpose>,
        out: &mut Outbox,
    ) {
        let fetching = self.brokers.entry(broker).or_default();
        if fetching.in_flight || self.is_paused || self.permit == Permit::Used {
            return;
        }
        let Some(connection) = network.ready_on(now, broker, self.lane, out) else { return };
        let version = match connection.version_for(ApiKey::Fetch) {
            Ok(version) => version,
            Err(unsupported) => {
                let error = ConsumeError::Unsupported(unsupported.to_string());
                return wanted.keys().for_each(|partition| self.fail(partition, error.clone(), out));
            }
        };
        let by_name = wanted.values().any(|want| want.topic_id.0 == 0);
        let version = if by_name { version.min(FETCH_BY_NAME_VERSION_MAX) } else { version };
        let wait = self.config.fetch_wait_max.min(self.wait_limit.unwrap_or(Duration::MAX));
        let mut request = FetchRequest {
            max_wait_ms: i32::try_from(wait.as_millis()).unwrap_or(i32::MAX),
            min_bytes: self.config.fetch_bytes_min,
            max_bytes: self.config.fetch_bytes_max,
            isolation_level: self.config.isolation.code(),
            ..Default::default()
        };
        // Sessions exist from version 7 on; before that the fields are not sent and everything is asked for each time.
        let sessions = self.config.fetch_sessions && version >= 7;
        fetching.session.ask(wanted, self.config.partition_bytes_max, sessions, &mut request);
        fetching.in_flight = true;
        let sent = connection.send(now, &AnyRequest::from(request), version, Purpose::Fetch(broker), out);
        sent.expect("every version can carry a consumer's fetch");
    }

    /// Pairs the partitions of a response with those of the request. Others are ignored.
    fn rows(&self, broker: BrokerId, response: FetchResponse) -> Vec<(TopicPartition, Want, PartitionData)> {
        let Some(fetching) = self.brokers.get(&broker) else { return Vec::new() };
        let topics = response.responses.into_iter();
        let rows = topics
            .flat_map(|topic| topic.partitions.into_iter().map(move |row| (topic.topic.clone(), topic.topic_id, row)));
        rows.filter_map(|(topic, topic_id, row)| {
            let (partition, want) = fetching.session.find(&topic, topic_id, row.partition_index)?;
            Some((partition.clone(), *want, row))
        })
        .collect()
    }

    fn on_row(
        &mut self,
        now: Instant,
        partition: &TopicPartition,
        (broker, want): (BrokerId, Want),
        row: PartitionData,
        metadata: &mut Metadata,
        out: &mut Outbox,
    ) {
        let asked = |assigned: &&mut Assigned| {
            assigned.assignment == want.assignment && assigned.place == Place::At(want.offset)
        };
        let Some(assigned) = self.partitions.get_mut(partition).filter(asked) else { return };
        if self.paused.contains(partition) {
            // As a new assignment, so that the session reports again what is dropped here.
            assigned.assignment = self.next_assignment;
            self.next_assignment += 1;
            return;
        }
        assigned.fetch_error = error_of(row.error_code).filter(|code| code.retriable());
        match error_of(row.error_code) {
            None => {
                assigned.failures = 0;
                if !assigned.awaits_missed_records(want.offset, &row) {
                    assigned.high_watermark = Some((broker, Offset(row.high_watermark)));
                }
                assigned.portable_start = None;
                if let Err(error) = assigned.take(partition, want.offset, row, self.config.isolation, self.decode, out)
                {
                    self.fail(partition, error, out);
                }
            }
            Some(ErrorCode::OffsetOutOfRange) => {
                if let Err(error) = assigned.reset(want.offset, self.config.out_of_range) {
                    self.fail(partition, error, out);
                }
            }
            Some(code) if code.retriable() => {
                metadata.refresh();
                assigned.fetch_has_failed(now, broker, &mut self.backoff);
            }
            Some(code) => self.fail(partition, ConsumeError::Refused(code), out),
        }
    }

    pub fn fetch_errors(&self) -> impl Iterator<Item = (&TopicPartition, ErrorCode)> {
        self.partitions.iter().filter_map(|(partition, assigned)| Some((partition, assigned.fetch_error?)))
    }

    /// Handles a top-level fetch error, usually an unknown session.
    fn on_fetch_rejected(&mut self, now: Instant, broker: BrokerId, code: ErrorCode, metadata: &mut Metadata) {
        match code {
            ErrorCode::FetchSessionIdNotFound => self.restart_session(broker, true),
            ErrorCode::InvalidFetchSessionEpoch => self.restart_session(broker, false),
            _ => {
                metadata.refresh();
                self.forget_fetch(now, broker, false);
            }
        }
    }

    fn forget_fetch(&mut self, now: Instant, broker: BrokerId, broker_forgot: bool) {
        let Some(fetching) = self.brokers.get_mut(&broker) else { return };
        fetching.in_flight = false;
        for partition in fetching.session.partitions() {
            if let Some(assigned) = self.partitions.get_mut(partition) {
                assigned.fetch_has_failed(now, broker, &mut self.backoff);
            }
        }
        self.restart_session(broker, broker_forgot);
    }

    fn restart_session(&mut self, broker: BrokerId, broker_forgot: bool) {
        if let Some(fetching) = self.brokers.get_mut(&broker) {
            fetching.session.restart(broker_forgot);
        }
    }

    fn fail(&mut self, partition: &TopicPartition, error: ConsumeError, out: &mut Outbox) {
        let Some(assigned) = self.partitions.remove(partition) else { return };
        let topic_id = assigned.topic_id.filter(|_| matches!(error, ConsumeError::Refused(_)));
        self.interrupted.insert(partition.clone(), Interrupted { topic_id, epoch: assigned.epoch, restored_end: None });
        out.events.push(Event::ConsumeFailed { partition: partition.clone(), error });
    }
}

impl Assigned {
    /// Ties the position to the topic in the metadata, and gives it up if it belongs to another.
    fn bind(&mut self, topic_id: TopicId, policy: OutOfRange, next_assignment: &mut u64) -> Result<(), ConsumeError> {
        if topic_id == TopicId::default() {
            return Ok(());
        }
        let former = self.topic_id.replace(topic_id);
        if former.is_none_or(|former| former == topic_id) {
            return Ok(());
        }

        // As a new assignment, so that responses about the former topic are dropped.
        self.assignment = *next_assignment;
        *next_assignment += 1;
        self.high_watermark = None;
        self.epoch = None;
        self.last_read = None;
        self.is_validating = false;

        match (self.portable_start, self.place) {
            (Some(start), _) => self.move_to(start),
            (None, Place::Unknown(position) | Place::Asked(position)) => self.move_to(Place::Unknown(position)),
            (None, Place::At(offset)) => self.reset(offset, policy)?,
        }
        Ok(())
    }

    /// Applies the policy to an offset that is out of range.
    fn reset(&mut self, offset: Offset, policy: OutOfRange) -> Result<(), ConsumeError> {
        let position = match policy {
            OutOfRange::Earliest => Position::Earliest,
            OutOfRange::Latest => Position::Latest,
            OutOfRange::Fail => return Err(ConsumeError::OutOfRange(offset)),
        };
        self.last_read = None;
        self.move_to(Place::Unknown(position));
        Ok(())
    }

    /// Whether records have followed the reported end during an outage, and the response has none yet, as while a tiered
    /// block is loaded. With a known lag, the application would rely on that end again.
    fn awaits_missed_records(&self, position: Offset, row: &PartitionData) -> bool {
        let has_records = matches!(&row.records, Records::Inline(bytes) if !bytes.is_empty());
        self.at_end && self.high_watermark.is_none() && !has_records && position.0 < row.last_stable_offset
    }

    /// Delivers fetched records and advances the position.
    fn take(
        &mut self,
        partition: &TopicPartition,
        from: Offset,
        row: PartitionData,
        isolation: Isolation,
        decode: decode::Decode,
        out: &mut Outbox,
    ) -> Result<(), ConsumeError> {
        let high_watermark = Offset(row.high_watermark);
        let end = match isolation {
            Isolation::ReadUncommitted => high_watermark,
            Isolation::ReadCommitted => Offset(row.last_stable_offset),
        };
        let bytes = match row.records {
            Records::Inline(bytes) => bytes,
            Records::Null | Records::Gap { .. } => bytes::Bytes::new(),
        };
        self.last_read = LastRead::of(&bytes).or(self.last_read);
        let decoded = decode(bytes, from, isolation, row.aborted_transactions.as_deref().unwrap_or_default())?;
        self.move_to(Place::At(decoded.next_offset));
        if !decoded.records.is_empty() {
            out.events.push(Event::Fetched { partition: partition.clone(), records: decoded.records, high_watermark });
        }
        if decoded.next_offset >= end && !self.at_end {
            self.at_end = true;
            out.events.push(Event::ReachedEnd { partition: partition.clone(), offset: decoded.next_offset });
        }
        Ok(())
    }

    /// Sets the position. If it changes, the end is reported again, even if no visible record lay in between.
    fn move_to(&mut self, place: Place) {
        self.at_end &= self.place == place;
        self.place = place;
    }

    /// A former leader may fail after the new one has responded, whose session would not report the partition again.
    fn fetch_has_failed(&mut self, now: Instant, broker: BrokerId, backoff: &mut Backoff) {
        self.high_watermark.take_if(|(sender, _)| *sender == broker);
        self.back_off(now, backoff);
    }

    fn back_off(&mut self, now: Instant, backoff: &mut Backoff) {
        self.failures = self.failures.saturating_add(1);
        self.retry_at = now + backoff.after(self.failures);
    }
}

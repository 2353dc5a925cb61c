//! The requests that a registry sends to brokers, and what it does with their responses.
//!
//! Every broker's registry writes to `_schemas`. The leader accepts an append only at its base offset, so registries
//! race for each offset. An append is *in doubt* from when it is sent until a response or a fetch shows its outcome.
//! The replica's *goal* is a log end to read up to. Reaching it *confirms* the calls that arrived before that end was
//! requested: the state is new enough for them.

use std::time::Duration;

use highwater_base::ids::{BrokerId, LeaderEpoch, Offset};
use highwater_base::time::Instant;
use highwater_client_machine::admin::offsets::EARLIEST;
use highwater_client_machine::{Answer, Decoded, admin, decode_fetched};
use highwater_metadata::Image;
use highwater_metadata::config::{SCHEMAS_TOPIC, SCHEMAS_TOPIC_CONFIGS};
use highwater_wire::create_topics::CreateTopicsRequest;
use highwater_wire::fetch::{FetchPartition, FetchRequest, FetchTopic};
use highwater_wire::list_groups::ListGroupsRequest;
use highwater_wire::list_offsets::{CONFIRMED_LATEST, ListOffsetsPartition, ListOffsetsRequest};
use highwater_wire::offset_for_leader_epoch::OffsetForLeaderEpochRequest;
use highwater_wire::produce::{ACKS_ALL_AT_BASE_OFFSET, PartitionProduceData, ProduceRequest, TopicProduceData};
use highwater_wire::{AnyRequest, ErrorCode, Isolation, Records, RequestMessage, Uuid};

use super::link::Reply;
use super::{NOT_PERMITTED, Outbox, REFRESH_INTERVAL, Registry, STORE_ERROR};
use crate::api;

/// How long a broker may take to replicate a batch or to create the topic, in milliseconds.
const COMMIT_WAIT_MS: i32 = 3000;
/// How long a fetch waits for the records that decide an append in doubt, in milliseconds.
const RECORDS_WAIT_MS: i32 = 100;
/// The size of a fetch. Requests are served between two of them.
const FETCH_BYTES_MAX: i32 = 1 << 20;
/// The protocol type of the group in which Confluent's registry and Karapace elect their writer.
const REGISTRY_PROTOCOL: &str = "sr";

const RECORDS_REMOVED: &str = "an unclean leader election has removed records";

/// The registry closest to the leader would win every race, so it pauses after this many appends in a row.
const STREAK_MAX: u32 = 16;
const PAUSE_MAX: Duration = Duration::from_millis(100);

/// One request. `calls` is the number of calls that had arrived when it was made.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Step {
    /// Asks the controller whether the topic exists, since this broker's metadata may lag.
    ConfirmAbsence {
        calls: u64,
    },
    Create,
    /// Asks a leader, which confirms that it still leads, where the log ends.
    ConfirmEnd {
        calls: u64,
    },
    FindStart,
    /// Asks a new leader whether it has all records that were read in an earlier epoch.
    CheckEpoch(LeaderEpoch),
    /// Reads the last record again, at this offset.
    CheckLastAppend(Offset),
    Fetch,
    /// A fetch that waits for records.
    AwaitRecords,
    /// Looks for the group of a running Confluent registry or Karapace, which makes this registry read-only.
    ListGroups(BrokerId),
    Append {
        calls: u64,
    },
}

/// Why a step is to be tried again.
#[derive(Debug, thiserror::Error)]
enum Failure {
    #[error("a broker returned {0}")]
    Code(ErrorCode),
    #[error("{0}")]
    Other(String),
}

impl Registry {
    pub(super) fn send(&mut self, now: Instant, step: Step) {
        let own = self.image.broker_config().node_id;
        let (to, request) = match (step, self.link.leader()) {
            (Step::ConfirmAbsence { .. }, _) => (own, create(&self.image, true)),
            (Step::Create, _) => (own, create(&self.image, false)),
            (Step::ListGroups(broker), _) => (broker, admin::groups::list().into()),
            (_, None) => return self.link.fail(now, "it has no leader".to_owned()),
            (Step::ConfirmEnd { .. }, Some((leader, epoch))) => (leader, list_offset(CONFIRMED_LATEST, epoch)),
            (Step::FindStart, Some((leader, epoch))) => (leader, list_offset(EARLIEST, epoch)),
            (Step::CheckEpoch(earlier), Some((leader, epoch))) => {
                (leader, admin::offsets::epoch_end(SCHEMAS_TOPIC, 0, earlier, epoch).into())
            }
            (Step::CheckLastAppend(offset), Some((leader, epoch))) => (leader, self.fetch(offset, 0, epoch)),
            (Step::Fetch, Some((leader, epoch))) => (leader, self.fetch(self.replica.end(), 0, epoch)),
            (Step::AwaitRecords, Some((leader, epoch))) => {
                (leader, self.fetch(self.replica.end(), RECORDS_WAIT_MS, epoch))
            }
            (Step::Append { .. }, Some((leader, _))) => (leader, self.produce()),
        };
        self.link.send(now, step, to, request);
    }

    pub(super) fn finish(&mut self, now: Instant, step: Step, reply: &Reply, out: &mut Outbox) {
        let answer = &reply.answer;
        let outcome = match step {
            Step::ConfirmAbsence { calls } => created(answer).map(|()| self.confirmed_calls = calls),
            // Success shows when the topic appears in the metadata.
            Step::Create => created(answer).and(Err(Failure::Other("it is being created".to_owned()))),
            Step::ConfirmEnd { calls } => listed(answer).map(|end| self.handle_end(now, end, calls, out)),
            Step::FindStart => listed(answer).map(|start| self.handle_start(now, start, out)),
            Step::CheckEpoch(_) => self.handle_epoch_end(now, answer, out),
            Step::CheckLastAppend(offset) => self.handle_last_append(now, offset, answer, out),
            Step::Fetch | Step::AwaitRecords => self.handle_fetched(answer, out),
            Step::ListGroups(broker) => self.handle_groups(broker, answer, out),
            Step::Append { calls } => self.handle_produced(now, calls, reply, out),
        };
        match outcome {
            Ok(()) => self.link.succeed(),
            Err(failure) => self.link.fail(now, failure.to_string()),
        }
        if let Some(calls) = self.replica.take_reached_goal(now, out) {
            self.confirmed_calls = self.confirmed_calls.max(calls);
            self.refresh_at = now + REFRESH_INTERVAL;
        }
    }

    fn topic_id(&self) -> Uuid {
        Uuid(self.replica.topic().expect("only a topic has a leader").0)
    }

    fn fetch(&self, offset: Offset, max_wait_ms: i32, epoch: LeaderEpoch) -> AnyRequest {
        let partition = FetchPartition {
            current_leader_epoch: epoch.0,
            fetch_offset: offset.0,
            partition_max_bytes: FETCH_BYTES_MAX,
            ..Default::default()
        };
        let topic = FetchTopic { topic: SCHEMAS_TOPIC.into(), topic_id: self.topic_id(), partitions: vec![partition] };
        let isolation_level = Isolation::ReadCommitted.code();
        FetchRequest { max_wait_ms, min_bytes: 1, isolation_level, topics: vec![topic], ..Default::default() }.into()
    }

    fn produce(&mut self) -> AnyRequest {
        let topic_id = self.topic_id();
        let append = self.append.as_mut().expect("the step is for this append");
        append.is_in_doubt = true;
        let partition_data = vec![PartitionProduceData { index: 0, records: Records::Inline(append.batch()) }];
        let topic_data = vec![TopicProduceData { name: SCHEMAS_TOPIC.into(), topic_id, partition_data }];
        ProduceRequest { acks: ACKS_ALL_AT_BASE_OFFSET, timeout_ms: COMMIT_WAIT_MS, topic_data, ..Default::default() }
            .into()
    }

    fn handle_end(&mut self, now: Instant, end: Offset, calls: u64, out: &mut Outbox) {
        let topic = self.topic().expect("a step ends with its topic");
        if end < self.replica.end() {
            self.restart(now, self.replica.topic(), "the topic has lost records", out);
        } else if end > self.replica.end() && self.replica.may_miss_tombstones(now, topic) {
            self.restart(now, self.replica.topic(), "tombstones may have expired while it was not reachable", out);
        }
        self.replica.goal = Some((end, calls));
    }

    fn handle_start(&mut self, now: Instant, start: Offset, out: &mut Outbox) {
        self.restart(now, self.replica.topic(), "the topic no longer has the next offset", out);
        self.replica.apply(&[], start, out);
    }

    fn handle_epoch_end(&mut self, now: Instant, answer: &Answer, out: &mut Outbox) -> Result<(), Failure> {
        let topics = decode::<OffsetForLeaderEpochRequest>(answer)?.topics;
        let row = only(topics.into_iter().flat_map(|topic| topic.partitions))?;
        check(row.error_code)?;
        if Offset(row.end_offset) >= self.replica.end() {
            self.note_epoch();
        } else if self.replica.ends_with_own_record() {
            // A produce request names no epoch, so an append may have been written in a later one than the image had.
            self.replica.doubts_last_append = true;
        } else {
            self.restart(now, self.replica.topic(), RECORDS_REMOVED, out);
        }
        Ok(())
    }

    fn handle_last_append(
        &mut self,
        now: Instant,
        offset: Offset,
        answer: &Answer,
        out: &mut Outbox,
    ) -> Result<(), Failure> {
        match fetched(answer, offset) {
            Ok(fetched) if fetched.records.first().is_some_and(|record| self.replica.is_last_append(record)) => {
                self.replica.doubts_last_append = false;
                self.note_epoch();
            }
            Ok(_) | Err(Failure::Code(ErrorCode::OffsetOutOfRange)) => {
                self.restart(now, self.replica.topic(), RECORDS_REMOVED, out)
            }
            Err(failure) => return Err(failure),
        }
        Ok(())
    }

    fn note_epoch(&mut self) {
        self.replica.epoch = self.link.leader().map(|(_, epoch)| epoch);
    }

    fn handle_fetched(&mut self, answer: &Answer, out: &mut Outbox) -> Result<(), Failure> {
        let fetched = fetched(answer, self.replica.end());
        self.replica.needs_start = matches!(fetched, Err(Failure::Code(ErrorCode::OffsetOutOfRange)));
        let fetched = fetched?;
        let has_advanced = fetched.next_offset > self.replica.end();
        if !has_advanced {
            // The batch may have been lost on its way, so it is sent again if anybody still waits for it.
            let waiting = self.head().map(|head| self.calls[head].id);
            self.append = self.append.take().filter(|append| Some(append.request) == waiting);
            if let Some(append) = &mut self.append {
                append.is_in_doubt = false;
            }
            return match self.replica.goal {
                Some(_) => Err(Failure::Other("its leader returns no records".to_owned())),
                None => Ok(()),
            };
        }
        self.replica.apply(&fetched.records, fetched.next_offset, out);
        self.replica.count_append(false);
        self.note_epoch();
        if let Some(append) = self.append.take().filter(|append| append.is_among(&fetched.records)) {
            self.respond(append.request, append.response, out);
        }
        Ok(())
    }

    fn handle_groups(&mut self, broker: BrokerId, answer: &Answer, out: &mut Outbox) -> Result<(), Failure> {
        let response = decode::<ListGroupsRequest>(answer)?;
        check(response.error_code)?;
        let mut groups = response.groups.iter().filter(|group| group.protocol_type == REGISTRY_PROTOCOL);
        let Some(group) = groups.find(|group| !matches!(group.group_state.as_str(), "Empty" | "Dead")) else {
            self.cleared_brokers.1.push(broker);
            return Ok(());
        };
        self.cleared_brokers.1.clear();
        let write = self.head().filter(|head| self.calls[*head].call.is_write());
        if let Some(pending) = write.and_then(|head| self.calls.remove(head)) {
            let message = format!(
                "This registry is read-only while another one keeps the topic {SCHEMAS_TOPIC}: the group {:?} has \
                 members. Send changes to that registry, or stop it",
                group.group_id
            );
            out.responses.push((pending.id, api::error(422, NOT_PERMITTED, &message)));
        }
        Ok(())
    }

    fn handle_produced(&mut self, now: Instant, calls: u64, reply: &Reply, out: &mut Outbox) -> Result<(), Failure> {
        let topics = decode::<ProduceRequest>(&reply.answer)?.responses;
        let row = only(topics.into_iter().flat_map(|topic| topic.partition_responses))?;
        match check(row.error_code) {
            Ok(()) => {}
            // Another batch has the offset, or an earlier attempt of this one. A fetch tells which.
            Err(Failure::Code(ErrorCode::OffsetOutOfRange)) => return Ok(()),
            Err(Failure::Code(code)) if !code.retriable() => {
                let append = self.append.take().expect("the step is for this append");
                let detail = row.error_message.map(|message| format!(": {message}")).unwrap_or_default();
                let advice = if code == ErrorCode::MessageTooLarge { size_advice() } else { String::new() };
                let message = format!("The topic {SCHEMAS_TOPIC} rejects the change with {code}{detail}{advice}");
                self.respond(append.request, api::error(500, STORE_ERROR, &message), out);
                return Ok(());
            }
            Err(failure) => return Err(failure),
        }
        let append = self.append.take().expect("the step is for this append");
        self.replica.apply(&append.records, append.end(), out);
        self.note_epoch();
        // The log ended with this batch at some time after it was sent, which confirms the state too.
        self.replica.goal = Some((append.end(), calls));
        self.respond(append.request, append.response, out);
        let is_alone = self.image.brokers().nth(1).is_none();
        if self.replica.count_append(true).is_multiple_of(STREAK_MAX) && !is_alone {
            self.link.pause(now + ((now - reply.began) * 2).min(PAUSE_MAX));
        }
        Ok(())
    }
}

/// The topic's own limit takes precedence, so this also helps if the brokers' default was lowered.
fn size_advice() -> String {
    let setting = SCHEMAS_TOPIC_CONFIGS.into_iter().find(|(key, _)| *key == "max.message.bytes");
    let (key, value) = setting.expect("the topic is created with a size limit");
    format!(
        ". Its {key}, which defaults to the brokers' message.max.bytes, is too low. An administrator can raise it \
         with `highwater topic alter {SCHEMAS_TOPIC} -c {key}={value}`"
    )
}

fn create(image: &Image, validate_only: bool) -> AnyRequest {
    let brokers = image.brokers().filter(|broker| image.is_active(broker.id) && !broker.is_drained).count();
    let wanted = usize::from(image.broker_config().http.schemas_replication_factor);
    let replication_factor = i16::try_from(brokers.clamp(1, wanted)).expect("the key is a short");

    let topic = admin::topics::new_topic(SCHEMAS_TOPIC, 1, replication_factor, SCHEMAS_TOPIC_CONFIGS);
    let mut request = admin::topics::create(vec![topic], COMMIT_WAIT_MS);
    request.validate_only = validate_only;
    request.into()
}

fn list_offset(timestamp: i64, epoch: LeaderEpoch) -> AnyRequest {
    let partitions = vec![ListOffsetsPartition { partition_index: 0, current_leader_epoch: epoch.0, timestamp }];
    admin::offsets::list([(SCHEMAS_TOPIC, partitions)], Isolation::ReadCommitted).into()
}

fn created(answer: &Answer) -> Result<(), Failure> {
    let topic = only(decode::<CreateTopicsRequest>(answer)?.topics)?;
    check(topic.error_code).map_err(|failure| topic.error_message.map_or(failure, Failure::Other))
}

fn fetched(answer: &Answer, from: Offset) -> Result<Decoded, Failure> {
    let response = decode::<FetchRequest>(answer)?;
    check(response.error_code)?;
    let row = only(response.responses.into_iter().flat_map(|topic| topic.partitions))?;
    check(row.error_code)?;
    let bytes = if let Records::Inline(bytes) = row.records { bytes } else { Default::default() };
    let aborted = row.aborted_transactions.unwrap_or_default();
    decode_fetched(bytes, from, Isolation::ReadCommitted, &aborted).map_err(|error| Failure::Other(error.to_string()))
}

fn listed(answer: &Answer) -> Result<Offset, Failure> {
    let row = only(decode::<ListOffsetsRequest>(answer)?.topics.into_iter().flat_map(|topic| topic.partitions))?;
    check(row.error_code).map(|()| Offset(row.offset))
}

fn decode<R: RequestMessage>(answer: &Answer) -> Result<R::Response, Failure> {
    answer.decode::<R>().map_err(|error| Failure::Other(format!("a broker's response is malformed: {error}")))
}

fn only<T>(rows: impl IntoIterator<Item = T>) -> Result<T, Failure> {
    rows.into_iter().next().ok_or_else(|| Failure::Other("a broker's response lacks the partition".to_owned()))
}

fn check(code: i16) -> Result<(), Failure> {
    match ErrorCode::try_from(code).unwrap_or(ErrorCode::UnknownServerError) {
        ErrorCode::None => Ok(()),
        code => Err(Failure::Code(code)),
    }
}

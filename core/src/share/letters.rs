//! Dead letters (KIP-1191).
//!
//! A record is stored as dead, then its letter is produced with `acks=all`, and then it is stored as finished. So no
//! letter is lost, whatever is wrong with the topic, and a failure between the last two steps writes one twice.
//! Without a topic, the record stays dead until a redrive, or until the group gets a topic.

use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;
use highwater_security::acl::Operation;
use highwater_wire::create_topics::{CreatableTopic, CreatableTopicConfig};
use highwater_wire::produce::{PartitionProduceData, TopicProduceData};
use highwater_wire::records::{BatchBuilder, BatchHeader, Compression, Record, records};
use highwater_wire::{AnyRequest, AnyResponse, CreateTopicsRequest, ErrorCode, ProduceRequest, Uuid};

use super::runs::{Cause, Run, State};
use super::{Host, Hosted, QueueId, SharePartitions};
use crate::config::{Configurer, DEAD_LETTERS_ENABLE, TopicConfig};
use crate::event::ShareWarning;
use crate::ids::{BrokerId, PartitionIndex};
use crate::metadata::{Topic, features};
use crate::planted::{self, Bug};
use crate::rpc::{BrokerRpc, RpcPurpose};
use crate::time::Instant;

/// The letters of one request. Their bytes are limited too, unless there is only one.
const LETTERS_MAX: usize = 500;
const BATCH_BYTES_MAX: usize = 256 << 10;

/// A longer range of removed records gets one letter. Its length has no bound, and its letters have no contents.
const REMOVED_LETTERS_MAX: i64 = 100_000;

const PRODUCE_TIMEOUT_MS: i32 = 5000;
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// Why the letter of a record that the log has lost has no copy.
const DELETED: &str = "The record was deleted from its topic.";

/// A queue's progress with its dead letters.
#[derive(Default)]
pub(super) struct Letters {
    /// The offsets of each letter of the request in flight.
    sent: Option<Vec<Range<i64>>>,
    pub retry_at: Option<Instant>,
    /// The record that must be read before its letter can be written.
    pub missing_record: Option<i64>,
    /// How often in a row the topic has refused the contents. The next letter then goes alone, and then without its
    /// copy.
    refusals: u8,
    /// Why the last letter could not be written.
    obstacle: Option<String>,
}

impl Letters {
    pub fn postpone(&mut self, now: Instant) {
        self.retry_at = Some(now + RETRY_INTERVAL);
        self.missing_record = None;
    }
}

impl SharePartitions {
    /// The groups whose letters cannot be written, and why.
    pub fn blocked_letters(&self) -> Vec<(String, String)> {
        let waiting = self.queues.values().filter(|hosted| hosted.queue.has_letters_to_write());
        waiting.filter_map(|hosted| Some((hosted.group.to_string(), hosted.letters.obstacle.clone()?))).collect()
    }

    pub(super) fn maybe_write_letters(&mut self, host: &Host<'_>, id: QueueId) {
        let hosted = self.hosted(id);
        let letters = &mut hosted.letters;
        letters.missing_record = None;
        letters.retry_at.take_if(|at| *at <= host.now.mono);
        if letters.sent.is_some() || letters.retry_at.is_some() || hosted.queue.runs.counts().dead == 0 {
            return;
        }

        let Some(name) = hosted.queue.config.dead_letter_topic.clone() else { return };
        match hosted.next_request(host, id, &name) {
            Ok(Some((to, request))) => self.rpcs.push(BrokerRpc { to, request, purpose: RpcPurpose::DeadLetters(id) }),
            Ok(None) => {}
            Err(reason) => hosted.block_letters(host.now.mono, reason),
        }
    }

    /// Handles the response to the letters of a queue, or to the creation of their topic. `None` if the request has
    /// failed.
    pub fn handle_letters_response(&mut self, now: Instant, id: QueueId, response: Option<&AnyResponse>) {
        if !self.queues.contains_key(&id) {
            return;
        }

        let hosted = self.touch(id);
        let sent = hosted.letters.sent.take().expect("a request gets one response");
        match response.and_then(error_of).unwrap_or(ErrorCode::NetworkException) {
            code if code == ErrorCode::None || planted::is(Bug::ShareLetterDropped) => {
                hosted.letters.refusals = 0;
                hosted.letters.obstacle = None;
                hosted.queue.counters.dead_letters += sent.len() as i64;
                for offsets in sent {
                    hosted.queue.archive(offsets);
                }
            }
            ErrorCode::TopicAlreadyExists => hosted.letters.postpone(now),
            ErrorCode::MessageTooLarge | ErrorCode::RecordListTooLarge | ErrorCode::InvalidRecord
                if hosted.letters.refusals < 2 =>
            {
                hosted.letters.refusals += 1;
            }
            code => hosted.block_letters(now, code.to_string()),
        }
    }
}

impl Hosted {
    /// Whether the dead records stay as they are, so that a redrive may take them.
    pub(super) fn keeps_letters(&self) -> bool {
        self.queue.config.dead_letter_topic.is_none() && self.letters.sent.is_none()
    }

    /// The request that writes the next letters or creates their topic; `None` while a record is being read.
    ///
    /// # Errors
    /// Why no letter can be written.
    fn next_request(
        &mut self,
        host: &Host<'_>,
        id: QueueId,
        name: &str,
    ) -> Result<Option<(BrokerId, AnyRequest)>, String> {
        let Some(topic) = destination(host, id, &self.group, name)? else {
            self.letters.sent = Some(Vec::new());
            return Ok(Some((host.image.broker_config().node_id, creation(name).into())));
        };
        let index = id.0.index.0 % topic.partition_count() as i32;
        let leader = topic.partition(PartitionIndex(index)).and_then(|partition| partition.leader);
        let leader = leader.ok_or_else(|| format!("its partition {index} has no leader"))?;
        let Some(batch) = self.next_batch(host, id, topic) else { return Ok(None) };

        let partition_data = vec![PartitionProduceData { index, records: batch.into() }];
        let topic_data = vec![TopicProduceData { name: name.to_owned(), topic_id: Uuid(topic.id.0), partition_data }];
        let request = ProduceRequest { acks: -1, timeout_ms: PRODUCE_TIMEOUT_MS, topic_data, ..Default::default() };
        Ok(Some((leader, request.into())))
    }

    fn next_batch(&mut self, host: &Host<'_>, id: QueueId, topic: &Topic) -> Option<Bytes> {
        let letters_max = if self.letters.refusals > 0 { 1 } else { LETTERS_MAX };
        let bytes_max = BATCH_BYTES_MAX.min(topic.config.max_message_bytes as usize);
        let dead = self.queue.dead_runs_from(0).flat_map(split_into_letters);

        let mut batch = BatchBuilder::new(Compression::None);
        let mut offsets = Vec::new();
        for (offset, run) in dead.take(letters_max).collect::<Vec<_>>() {
            let Some(letter) = self.letter(host, id, topic, offset, &run) else {
                self.letters.missing_record = Some(offset);
                break;
            };
            if !offsets.is_empty() && batch.size_in_bytes() + size_bound(&letter) > bytes_max {
                break;
            }
            batch.push(&letter);
            offsets.push(offset..run.end);
        }

        self.letters.sent = Some(offsets).filter(|offsets| !offsets.is_empty());
        self.letters.sent.is_some().then(|| batch.build())
    }

    /// The letter for the records from `offset` to the end of `run`; `None` if the record must be read first.
    fn letter(&mut self, host: &Host<'_>, id: QueueId, topic: &Topic, offset: i64, run: &Run) -> Option<Record> {
        let now_ms = host.now.wall.0;
        let mut letter = Record { timestamp: now_ms, ..Record::default() };
        let mut context = vec![
            ("topic", host.replicas.expect_leader(id.0).state().topic.to_string()),
            ("partition", id.0.index.0.to_string()),
            ("offset", offset.to_string()),
            ("group", self.group.to_string()),
            ("delivery.count", run.deliveries.to_string()),
            ("message", message_of(run).to_owned()),
            ("topic.id", Uuid(id.0.topic.0).to_string()),
        ];
        if run.end > offset + 1 {
            context.push(("offset.last", (run.end - 1).to_string()));
        }

        if self.queue.config.copies_dead_records {
            let is_removed = run.state == State::Dead(Cause::Removed);
            let copy = if is_removed { Err(DELETED) } else { self.copy(host, id, topic, offset)? };
            match copy {
                Ok(record) if admits_timestamp(&topic.config, now_ms, record.timestamp) => letter = record,
                Ok(record) => {
                    context.push(("timestamp", record.timestamp.to_string()));
                    letter = Record { timestamp: now_ms, ..record };
                }
                Err(reason) => context.push(("omitted", reason.to_owned())),
            }
        }
        letter
            .headers
            .extend(context.into_iter().map(|(name, text)| (format!("__dlq.errors.{name}"), Some(text.into()))));
        Some(letter)
    }

    /// A record, or why its letter has no copy of it; `None` if it must be read first.
    fn copy(
        &mut self,
        host: &Host<'_>,
        id: QueueId,
        topic: &Topic,
        offset: i64,
    ) -> Option<Result<Record, &'static str>> {
        let replica = &host.replicas.expect_leader(id.0).replica;
        if replica.log.keys().is_some() && topic.keys.is_none() {
            return Some(Err("The record is encrypted, and the dead-letter topic is not."));
        }
        if offset < replica.start_offset().0 {
            return Some(Err(DELETED));
        }

        let (offsets, batch) = self.queue.chunks.at(offset)?.front_of(offset..offset + 1);
        let Some(batch) = batch else { return Some(Err(DELETED)) };
        let index = batch.index()?;
        if self.letters.refusals > 1
            || BatchHeader::LEN + index.bytes_of(&offsets) > topic.config.max_message_bytes as usize
        {
            return Some(Err("The record is too large for the dead-letter topic."));
        }
        let record = records(&index.select(&[offsets]), u64::MAX).ok().and_then(|mut records| records.next()?.ok());
        Some(record.ok_or("The record is malformed."))
    }

    fn block_letters(&mut self, now: Instant, reason: String) {
        let topic = self.queue.config.dead_letter_topic.clone().unwrap_or_default();
        self.letters.obstacle = Some(format!("they wait for topic {topic}: {reason}"));
        self.queue.warnings.raise(now, ShareWarning::DeadLettersBlocked { topic, reason });
        self.letters.refusals = 0;
        self.letters.postpone(now);
    }
}

/// The dead-letter topic; `None` if it is to be created.
///
/// # Errors
/// Why it takes no letters.
fn destination<'a>(host: &Host<'a>, source: QueueId, group: &str, name: &str) -> Result<Option<&'a Topic>, String> {
    let settings = host.image.share_settings();
    let configurer = Configurer::of(&host.image.group_configs(group));
    settings.check_prefix(name, configurer.is_some())?;
    if let Some(configurer) = configurer {
        let has_copies = host.image.share_config(group).copies_dead_records;
        let on_source = if has_copies { Operation::Read } else { Operation::Describe };
        configurer.require(host.image, on_source, &host.replicas.expect_leader(source.0).state().topic)?;
        configurer.require(host.image, Operation::Write, name)?;
        if settings.creates_dead_letter_topics && host.image.topic(name).is_none() {
            configurer.require(host.image, Operation::Create, name)?;
        }
    }

    let reason = match host.image.topic(name) {
        _ if !features::has_dead_letters(host.image) => "dead letters need share.version 2",
        _ if let Some(obstacle) = host.image.obstacle_to_letters(name) => obstacle,
        Some(topic) if topic.id == source.0.topic => "the records come from that topic, so their letters would loop",
        topic => return Ok(topic),
    };
    Err(reason.to_owned())
}

fn creation(name: &str) -> CreateTopicsRequest {
    let topic = CreatableTopic {
        name: name.to_owned(),
        num_partitions: -1,
        replication_factor: -1,
        configs: vec![CreatableTopicConfig { name: DEAD_LETTERS_ENABLE.to_owned(), value: Some("true".to_owned()) }],
        ..Default::default()
    };
    CreateTopicsRequest { topics: vec![topic], ..Default::default() }
}

fn error_of(response: &AnyResponse) -> Option<ErrorCode> {
    let code = match response {
        AnyResponse::Produce(response) => response.responses.first()?.partition_responses.first()?.error_code,
        AnyResponse::CreateTopics(response) => response.topics.first()?.error_code,
        _ => return None,
    };
    ErrorCode::try_from(code).ok()
}

/// Divides a dead run into one run for each letter.
fn split_into_letters((first, run): (i64, Run)) -> impl Iterator<Item = (i64, Run)> {
    let is_one_letter = run.state == State::Dead(Cause::Removed) && run.end - first > REMOVED_LETTERS_MAX;
    let starts = if is_one_letter { first..first + 1 } else { first..run.end };
    starts.map(move |offset| (offset, if is_one_letter { run } else { Run { end: offset + 1, ..run } }))
}

/// Kafka's text where it has one, since the readers of letters may depend on it.
fn message_of(run: &Run) -> &'static str {
    if run.state == State::Dead(Cause::Rejected) {
        "Offset rejected by client."
    } else if run.state == State::Dead(Cause::Removed) {
        "Offset removed from the log before it was processed."
    } else {
        "Offset delivery count exceeded the threshold."
    }
}

fn admits_timestamp(config: &TopicConfig, now_ms: i64, timestamp: i64) -> bool {
    timestamp.saturating_sub(now_ms) <= config.message_timestamp_after_max_ms
        && now_ms.saturating_sub(timestamp) <= config.message_timestamp_before_max_ms
}

/// An upper bound of a record's size in a batch.
fn size_bound(record: &Record) -> usize {
    const FIELD_OVERHEAD: usize = 16;
    let size = |field: &Option<Bytes>| FIELD_OVERHEAD + field.as_ref().map_or(0, Bytes::len);
    let headers: usize = record.headers.iter().map(|(name, value)| name.len() + size(value)).sum();
    FIELD_OVERHEAD + size(&record.key) + size(&record.value) + headers
}

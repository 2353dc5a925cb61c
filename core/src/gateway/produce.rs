//! Produce: routes batches to the shards that own their partitions, and responds when all have reported.
//!
//! A request takes these steps, which `docs/contributing/requests.md` follows down to the disk:
//! 1. [`ProduceCall::begin`] resolves and authorizes each partition, and sends one message to each owning shard.
//! 2. The owner appends the batches, and parks its response until they are as durable as `acks` requires
//!    (`partition/commit.rs`).
//! 3. [`ProduceCall::place`] collects each owner's outcomes, and [`ProduceCall::end`] builds the response.
//!
//! Only [schema validation](super::validation) reads records here. The partition's owner validates the rest of a batch.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use highwater_security::acl::reserved::AUDIT_TOPIC;
use highwater_security::acl::{Operation, Resource};
use highwater_wire::produce::{
    ACKS_ALL_AT_BASE_OFFSET, BatchIndexAndErrorMessage, LeaderIdAndEpoch, NodeEndpoint, PartitionProduceData,
    PartitionProduceResponse, ProduceRequest, ProduceResponse, TopicProduceResponse,
};
use highwater_wire::records::{BatchHeader, Compression, verify_crc};
use highwater_wire::{ErrorCode, Records};

use super::call::{Completion, Context, Outcome};
use super::gather::{Gather, by_owner};
use super::new_leaders::NewLeaders;
use super::topics::TopicRef;
use super::validation;
use crate::ids::{ConnectionId, Offset, PartitionId, ShardId, Ticket};
use crate::limits;
use crate::log::{EarlierBatches, REJECTION_DOUBT, RecordError};
use crate::measure::ProduceLatency;
use crate::message::{Acks, InTransaction, PartitionRequest, ProduceOutcome, ProduceRejection, Produced};
use crate::metadata::validation::{ProducedBatch, ValidationRequest, Verdict};
use crate::metadata::{Image, Topic};
use crate::outbox::CloseReason;
use crate::time::Instant;

/// The first version that names topics by id (KIP-516).
const TOPIC_ID_VERSION: i16 = 13;

/// The first version that knows KAFKA_STORAGE_ERROR (KIP-112).
const STORAGE_ERROR_VERSION: i16 = 4;

/// The last version that kafkajs sends.
const KAFKAJS_VERSION_MAX: i16 = 7;

/// The first version that may carry batches compressed with zstd (KIP-110). An older client may have consumers that
/// cannot decompress them.
const ZSTD_VERSION: i16 = 7;

/// The first version that returns the current leader, and where that leader is (KIP-951).
const CURRENT_LEADER_VERSION: i16 = 10;

/// The first version that knows TRANSACTION_ABORTABLE.
const ABORTABLE_VERSION: i16 = 11;

/// The first version that makes its partitions part of its transaction (KIP-890).
const ADDS_PARTITIONS_VERSION: i16 = 12;

/// A produce request in progress.
pub(super) struct ProduceCall {
    /// Topics and partitions as the client named them.
    named: Vec<(TopicRef, Vec<i32>)>,
    acks: Acks,
    /// Whether the client has asked for the latency breakdown in the response.
    wants_latency: bool,
    gather: Gather<ProduceOutcome>,
    /// The batches, while they are held for schema validation.
    held: Option<Box<Unsent>>,
    /// The shard that has got all batches, if one has.
    sole_owner: Option<ShardId>,
}

/// The accepted batches of a request, before they go to their owners.
struct Unsent {
    /// In request order, each with its position in the request.
    batches: Vec<(usize, PartitionId, Bytes)>,
    /// How long they may wait for replication.
    timeout: Duration,
    transaction: Option<InTransaction>,
    /// Whether each batch is appended only if its base offset is the log end offset.
    is_conditional: bool,
    pending_verdicts: Option<PendingVerdicts>,
}

/// The batches that wait for a verdict of schema validation.
struct PendingVerdicts {
    ticket: Ticket,
    positions: Vec<usize>,
    deadline: Instant,
}

impl ProduceCall {
    /// Sends the batches to their owners. With an invalid `acks` nothing is sent, but unknown partitions still get
    /// their own error.
    pub(super) fn begin(context: &mut Context<'_>, request: ProduceRequest) -> Self {
        // Only nodes may append at an expected offset, as the schema registry does.
        let is_conditional = request.acks == ACKS_ALL_AT_BASE_OFFSET && context.caller.is_node();
        let (acks, is_acks_valid) = match request.acks {
            0 => (Acks::None, true),
            1 => (Acks::Leader, true),
            -1 => (Acks::All, true),
            _ if is_conditional => (Acks::All, request.transactional_id.is_none()),
            _ => (Acks::Leader, false),
        };
        let transaction_access = require_transaction(context, &request);

        let total = request.topic_data.iter().map(|topic| topic.partition_data.len()).sum();
        let named = Vec::with_capacity(request.topic_data.len());
        let mut call = Self {
            named,
            acks,
            wants_latency: request.wants_parts,
            gather: Gather::new(total),
            held: None,
            sole_owner: None,
        };

        // Partitions fail independently. `index` counts across topics, and puts the outcomes back in request order.
        let mut batches = Vec::with_capacity(total);
        let mut index = 0;
        for topic in request.topic_data {
            let reference = TopicRef::new(context.version >= TOPIC_ID_VERSION, topic.name, topic.topic_id);
            let mut named = Vec::with_capacity(topic.partition_data.len());
            for data in topic.partition_data {
                named.push(data.index);
                match transaction_access.map_err(Into::into).and_then(|()| batch_for(context, &reference, data)) {
                    Ok(_) if !is_acks_valid => call.gather.set(index, Err(ErrorCode::InvalidRequiredAcks.into())),
                    Ok((partition, batch)) => batches.push((index, partition, batch)),
                    Err(rejection) => call.gather.set(index, Err(rejection)),
                }
                index += 1;
            }
            call.named.push((reference, named));
        }

        let timeout = replication_timeout(request.timeout_ms);
        let adds_partition = context.version >= ADDS_PARTITIONS_VERSION;
        let transaction = request.transactional_id.map(|id| InTransaction { id: id.into(), adds_partition });
        let pending_verdicts = call.validate(context, &mut batches);
        let unsent = Unsent { batches, timeout, transaction, is_conditional, pending_verdicts };

        // A connection's batches must reach their partitions in order, so a request also waits behind a held one.
        let must_wait = |id: &ConnectionId| unsent.pending_verdicts.is_some() || context.validation.is_holding(*id);
        match context.caller.connection.filter(must_wait) {
            Some(connection) => {
                context.validation.hold(connection, context.call);
                call.held = Some(Box::new(unsent));
            }
            None => call.send(context, unsent),
        }
        call
    }

    /// Takes the requested verdicts. Batches beyond the last verdict fail with a retriable error.
    pub(super) fn handle_verdicts(&mut self, context: &mut Context<'_>, verdicts: Vec<Verdict>) {
        let held = self.held.as_mut().expect("a request is held until it has its verdicts");
        let PendingVerdicts { ticket, positions, .. } = held.pending_verdicts.take().expect("verdicts come once");
        context.tickets.redeem(ticket);

        let mut positions = positions.into_iter().peekable();
        let mut verdicts = verdicts.into_iter();
        held.batches.retain(|(index, _, bytes)| {
            let verdict = positions.next_if_eq(index).map(|_| verdicts.next().unwrap_or(Verdict::Unknown));
            apply_verdict(&mut self.gather, *index, verdict.unwrap_or(Verdict::Valid), bytes)
        });
    }

    /// Sends the batches that were held.
    pub(super) fn release(&mut self, context: &mut Context<'_>) {
        let held = self.held.take().expect("a request is released once");
        self.send(context, *held);
    }

    /// When the request stops waiting for verdicts. The partitions' owners enforce the timeout for replication.
    pub(super) fn deadline(&self) -> Option<Instant> {
        Some(self.held.as_ref()?.pending_verdicts.as_ref()?.deadline)
    }

    /// Removes the batches that fail schema validation, and requests the verdicts that this shard cannot give.
    fn validate(
        &mut self,
        context: &mut Context<'_>,
        batches: &mut Vec<(usize, PartitionId, Bytes)>,
    ) -> Option<PendingVerdicts> {
        let mut positions = Vec::new();
        let mut unknown = Vec::new();
        batches.retain(|(index, partition, bytes)| {
            let topic = context.image.topic_by_id(partition.topic).expect("the partition exists");
            let Some(rules) = topic.config.schema_validation else { return true };

            let batch = ProducedBatch { topic: Arc::clone(&topic.name), rules, bytes: bytes.clone() };
            let verdict = context.validation.validate(&batch);
            if verdict != Verdict::Unknown {
                return apply_verdict(&mut self.gather, *index, verdict, bytes);
            }

            positions.push(*index);
            unknown.push(batch);
            true
        });
        if unknown.is_empty() {
            return None;
        }

        let ticket = context.tickets.issue(context.call);
        context.out.validations.push(ValidationRequest { ticket, batches: unknown });
        Some(PendingVerdicts { ticket, positions, deadline: context.now.mono + limits::VALIDATION_WAIT_MAX })
    }

    /// Sends one message to each shard that owns some of the partitions.
    fn send(&mut self, context: &mut Context<'_>, unsent: Unsent) {
        let Unsent { batches, timeout, transaction, is_conditional, pending_verdicts } = unsent;
        let acks = self.acks;
        let deadline = context.now.mono + timeout;
        assert!(pending_verdicts.is_none(), "no batch is written without its verdict");
        let earlier = self.track_rejections(context, batches.len());

        let batches = batches.into_iter().map(|(index, partition, batch)| (index, partition, (partition, batch)));
        let owners = by_owner(batches, context.shards);
        if owners.len() == 1 {
            // A connection that keeps writing to one shard may be handed over to it.
            self.sole_owner = owners.keys().next().copied();
        }

        for (shard, (indexes, batches)) in owners {
            let request = match is_conditional {
                true => PartitionRequest::ProduceAt { deadline, batches: batches.into_iter().map(at_offset).collect() },
                false => {
                    PartitionRequest::Produce { acks, deadline, batches, transaction: transaction.clone(), earlier }
                }
            };
            self.gather.expect(context.ask(shard, request), indexes);
        }
    }

    /// Notes in the connection whether the gateway has rejected any batch of this request, of which it has `accepted`
    /// so many. Returns what the connection shows about the earlier requests.
    fn track_rejections(&self, context: &mut Context<'_>, accepted: usize) -> EarlierBatches {
        let total: usize = self.named.iter().map(|(_, partitions)| partitions.len()).sum();
        let now = context.now.mono;
        let Some(id) = context.caller.connection else { return EarlierBatches::Unknown };
        let Some(connection) = context.connections.get(&id) else { return EarlierBatches::Rejected };

        let follows_rejection = now < connection.follows_rejection_until;
        if accepted < total
            && let Some(connection) = context.connections.get_mut(&id)
        {
            connection.follows_rejection_until = now + REJECTION_DOUBT;
        }

        // After an error in one partition, kafkajs reuses the sequence numbers that it has written to the others, and
        // loses records. It does not pipeline. librdkafka does, but with one batch in each request.
        if context.version <= KAFKAJS_VERSION_MAX && total > 1 {
            EarlierBatches::Answered
        } else if follows_rejection {
            EarlierBatches::Rejected
        } else {
            EarlierBatches::Unknown
        }
    }

    /// The existing partitions that the request writes to.
    pub(super) fn partitions(&self, image: &Image) -> impl Iterator<Item = PartitionId> {
        let named = self.named.iter();
        named.flat_map(move |(topic, indexes)| indexes.iter().filter_map(move |at| topic.partition(image, *at).ok()))
    }

    /// Takes the outcomes of one shard.
    pub(super) fn place(&mut self, ticket: Ticket, outcomes: Vec<ProduceOutcome>) {
        self.gather.place(ticket, outcomes);
    }

    /// Whether every shard has responded.
    pub(super) fn is_complete(&self) -> bool {
        self.held.is_none() && self.gather.is_complete()
    }

    /// The outcome of a complete request. With `acks=0` a failure closes the connection, the only way to signal it.
    pub(super) fn end(self, context: &mut Context<'_>) -> Completion {
        let outcomes = self.gather.finish();
        note_written(context, &self.named, &outcomes);
        let latency = latency_breakdown(context, &outcomes);
        let throttle_time = outcomes.iter().flatten().map(|batch| batch.throttle_time).max().unwrap_or_default();
        let complete = |outcome| Completion { outcome, throttle_time, latency, sole_owner: self.sole_owner };

        let mut outcomes = outcomes.into_iter();
        if self.acks == Acks::None {
            let first_rejection = outcomes.find_map(Result::err);
            return complete(first_rejection.map_or(Outcome::Silent, |rejection| {
                Outcome::Close(CloseReason::UnansweredError(rejection.code.name().to_owned()))
            }));
        }

        let mut leaders = NewLeaders::default();
        let mut responses = Vec::with_capacity(self.named.len());
        for (topic, partitions) in self.named {
            let partition_responses = partitions
                .into_iter()
                .zip(outcomes.by_ref())
                .map(|(index, outcome)| partition_response(context, &mut leaders, &topic, index, outcome))
                .collect();
            let (name, topic_id) = topic.into_wire();
            responses.push(TopicProduceResponse { name, topic_id, partition_responses });
        }

        let endpoints = leaders.endpoints(context);
        let node_endpoints = endpoints.map(|(node_id, host, port, rack)| NodeEndpoint { node_id, host, port, rack });
        let durations = latency.filter(|_| self.wants_latency).into_iter().flat_map(ProduceLatency::times);
        let parts_us = durations.map(|duration| i32::try_from(duration.as_micros()).unwrap_or(i32::MAX)).collect();
        let node_endpoints = node_endpoints.collect();
        complete(ProduceResponse { responses, node_endpoints, parts_us, ..Default::default() }.into())
    }
}

/// The existing partitions that a request writes to.
pub(super) fn partitions(request: &ProduceRequest, version: i16, image: &Image) -> impl Iterator<Item = PartitionId> {
    request.topic_data.iter().flat_map(move |topic| {
        let reference = TopicRef::new(version >= TOPIC_ID_VERSION, topic.name.clone(), topic.topic_id);
        topic.partition_data.iter().filter_map(move |data| reference.partition(image, data.index).ok())
    })
}

/// Records the rejection of a batch whose verdict is not `Valid`. Returns whether the batch may be written.
fn apply_verdict(gather: &mut Gather<ProduceOutcome>, index: usize, verdict: Verdict, batch: &[u8]) -> bool {
    let Some(rejection) = validation::rejection(verdict, batch) else { return true };
    gather.set(index, Err(rejection));
    false
}

/// Counts the appended records towards the usage of the client.
fn note_written(context: &mut Context<'_>, named: &[(TopicRef, Vec<i32>)], outcomes: &[ProduceOutcome]) {
    let Some(usage) = context.usage.row_of(context.caller) else { return };
    let mut outcomes = outcomes.iter();
    for (topic, partitions) in named {
        let records = outcomes.by_ref().take(partitions.len()).flatten().map(|batch| batch.new_records).sum();
        if let Some(id) = topic.id(context.image).filter(|_| records > 0) {
            usage.note_written(id, records);
        }
    }
}

/// The latency breakdown of a request that ends now; `None` if it wrote nothing.
fn latency_breakdown(context: &Context<'_>, outcomes: &[ProduceOutcome]) -> Option<ProduceLatency> {
    // The response waits for all batches, so each stage ends with its slowest one.
    let last = |step: fn(&Produced) -> Instant| outcomes.iter().flatten().map(step).max();
    let taken_at = last(|batch| batch.taken_at)?;
    let written_at = last(|batch| batch.written_at)?;
    let counted_at = last(|batch| batch.counted_at)?.max(written_at);

    Some(ProduceLatency {
        read: context.caller.read,
        queue: taken_at - context.caller.began,
        log: written_at - taken_at,
        sync: counted_at - written_at,
        replication: context.now.mono - counted_at,
    })
}

/// How long the client lets a request wait.
fn replication_timeout(timeout_ms: i32) -> Duration {
    Duration::from_millis(u64::try_from(timeout_ms).unwrap_or(0)).min(limits::REPLICATION_WAIT_MAX)
}

/// A transactional batch needs permission on its transactional id, so the request must name one.
fn require_transaction(context: &mut Context<'_>, request: &ProduceRequest) -> Result<(), ErrorCode> {
    let mut batches = request.topic_data.iter().flat_map(|topic| &topic.partition_data);
    let is_transactional = |data: &PartitionProduceData| {
        let Records::Inline(batch) = &data.records else { return false };
        // Without an id, the flag may be a flipped bit. The partition rejects such a batch as corrupt.
        BatchHeader::parse(batch).is_ok_and(|header| header.is_transactional())
            && (request.transactional_id.is_some() || verify_crc(batch).is_ok())
    };
    if context.image.authorizer().is_none() || !batches.any(is_transactional) {
        return Ok(());
    }

    let id = request.transactional_id.as_deref().ok_or(ErrorCode::TransactionalIdAuthorizationFailed)?;
    context.require(Operation::Write, Resource::transactional_id(id))
}

/// Resolves a partition of the request, checks that the caller may write to it, and returns its batch.
fn batch_for(
    context: &mut Context<'_>,
    topic: &TopicRef,
    data: PartitionProduceData,
) -> Result<(PartitionId, Bytes), ProduceRejection> {
    let partition = topic.partition_to(Operation::Write, context, data.index)?;
    if let Some(internal) = context.image.topic_by_id(partition.topic).filter(|topic| topic.is_internal()) {
        require_audit_writer(context, internal)?;
    }

    match data.records {
        Records::Inline(batch) if context.version < ZSTD_VERSION && is_zstd(&batch) => {
            Err(ErrorCode::UnsupportedCompressionType.into())
        }
        Records::Inline(batch) => Ok((partition, batch)),
        Records::Null => {
            let message = Some("the batch is null".to_owned());
            Err(ProduceRejection { message, ..ErrorCode::InvalidRecord.into() })
        }
        Records::Gap { .. } => unreachable!("decoding makes no gaps"),
    }
}

/// Of the internal topics, only the audit topic takes produce requests, and only those of nodes.
fn require_audit_writer(context: &mut Context<'_>, internal: &Topic) -> Result<(), ErrorCode> {
    if *internal.name != *AUDIT_TOPIC {
        return Err(ErrorCode::InvalidTopicException);
    }
    context.protect_audit_topic(Operation::Write, AUDIT_TOPIC)
}

/// Takes the base offset out of a batch, since the log expects 0 from a producer.
fn at_offset((partition, batch): (PartitionId, Bytes)) -> (PartitionId, Bytes, Offset) {
    match batch.split_first_chunk() {
        Some((offset, rest)) => (partition, [&[0; 8], rest].concat().into(), Offset(i64::from_be_bytes(*offset))),
        None => (partition, batch, Offset(-1)),
    }
}

fn is_zstd(batch: &[u8]) -> bool {
    BatchHeader::parse(batch).is_ok_and(|header| header.compression() == Ok(Compression::Zstd))
}

/// One partition's part of the response, in the terms of the request's version.
fn partition_response(
    context: &Context<'_>,
    leaders: &mut NewLeaders,
    topic: &TopicRef,
    index: i32,
    outcome: ProduceOutcome,
) -> PartitionProduceResponse {
    let mut response = outcome_to_wire(index, outcome);
    if response.error_code == ErrorCode::TransactionAbortable.code() && context.version < ABORTABLE_VERSION {
        response.error_code = ErrorCode::InvalidTxnState.code();
    }
    if response.error_code == ErrorCode::KafkaStorageError.code() && context.version < STORAGE_ERROR_VERSION {
        response.error_code = ErrorCode::NotLeaderOrFollower.code();
    }

    // The hint saves the client a Metadata request after a failover.
    let is_moved = response.error_code == ErrorCode::NotLeaderOrFollower.code();
    if is_moved && context.version >= CURRENT_LEADER_VERSION {
        response.current_leader = current_leader(context, leaders, topic, index);
    }
    response
}

fn outcome_to_wire(index: i32, outcome: ProduceOutcome) -> PartitionProduceResponse {
    match outcome {
        Ok(produced) => PartitionProduceResponse {
            index,
            error_code: ErrorCode::None.code(),
            base_offset: produced.base_offset.0,
            log_append_time_ms: produced.log_append_time.map_or(-1, |time| time.0),
            log_start_offset: produced.log_start_offset.0,
            ..Default::default()
        },
        Err(rejection) => PartitionProduceResponse {
            index,
            error_code: rejection.code.code(),
            base_offset: -1,
            log_append_time_ms: -1,
            log_start_offset: rejection.log_start_offset.map_or(-1, |offset| offset.0),
            record_errors: rejection.records.into_iter().map(record_error).collect(),
            error_message: rejection.message,
            ..Default::default()
        },
    }
}

fn current_leader(context: &Context<'_>, leaders: &mut NewLeaders, topic: &TopicRef, index: i32) -> LeaderIdAndEpoch {
    // The topic may be gone by now.
    let Ok(partition) = topic.partition(context.image, index) else { return LeaderIdAndEpoch::default() };
    let (leader_id, leader_epoch) = leaders.name(context, partition);
    LeaderIdAndEpoch { leader_id, leader_epoch }
}

fn record_error(error: RecordError) -> BatchIndexAndErrorMessage {
    BatchIndexAndErrorMessage { batch_index: error.index, batch_index_error_message: Some(error.message) }
}

//! Builds produce requests, and extracts each batch's result from the response.

use std::time::Duration;

use bytes::Bytes;
use highwater_base::ids::Offset;
use highwater_base::latency::ProduceLatency;
use highwater_base::time::{Instant, WallMs};
use highwater_wire::api_versions::ApiVersionsRequest;
use highwater_wire::produce::{
    PartitionProduceData, PartitionProduceResponse, ProduceRequest, ProduceResponse, TopicProduceData,
};
use highwater_wire::{AnyRequest, ErrorCode, Records, Uuid};

use crate::boundary::Outbox;
use crate::config::{Acks, ProducerConfig};
use crate::connection::Connection;
use crate::error_of;
use crate::operation::ProducerHandle;
use crate::purpose::{ProducerPurpose, Purpose, SentBatch};

/// A batch on its way into a request.
#[derive(Debug)]
pub(super) struct Outgoing {
    pub sent: SentBatch,
    pub bytes: Bytes,
}

/// The broker's result for one batch.
#[derive(Debug)]
pub(super) struct PartitionResult {
    pub error: Option<ErrorCode>,
    pub message: String,
    pub base_offset: Option<Offset>,
    pub log_append_time: Option<WallMs>,
}

impl PartitionResult {
    /// The error code, with the broker's message if there is one.
    pub fn describe(&self, code: ErrorCode) -> String {
        if self.message.is_empty() { code.to_string() } else { format!("{code}: {}", self.message) }
    }
}

/// Sends batches, sorted by topic, in one request.
pub(super) fn send(
    now: Instant,
    handle: ProducerHandle,
    version: i16,
    batches: &[Outgoing],
    config: &ProducerConfig,
    connection: &mut Connection<Purpose>,
    out: &mut Outbox,
) {
    let request: AnyRequest = ProduceRequest {
        transactional_id: config.transactional.as_ref().map(|transactional| transactional.id.clone()),
        acks: config.acks.code(),
        timeout_ms: i32::try_from(config.ack_timeout.as_millis()).unwrap_or(i32::MAX),
        topic_data: batches.chunk_by(|a, b| a.sent.partition.topic == b.sent.partition.topic).map(topic_data).collect(),
        wants_parts: config.wants_parts,
    }
    .into();

    let batches = batches.iter().map(|batch| batch.sent.clone()).collect();
    let sent = if config.acks == Acks::None {
        // A program that exits while the request is in a buffer would lose it. Brokers respond in order, so the response
        // to another request shows that this one has arrived.
        let purpose = Purpose::Producer(handle, ProducerPurpose::Receipt(batches));
        connection
            .send_unanswered(&request, version, out)
            .and_then(|()| connection.send(now, &ApiVersionsRequest::default().into(), 0, purpose, out))
    } else {
        connection.send(now, &request, version, Purpose::Producer(handle, ProducerPurpose::Produce(batches)), out)
    };
    sent.expect("every version can carry a plain produce request");
}

/// What a response says about a batch, if anything.
pub(super) fn find_result(response: &ProduceResponse, batch: &SentBatch) -> Option<PartitionResult> {
    let mut topics = response.responses.iter();
    let topic = topics.find(|topic| {
        topic.name == batch.partition.topic || (topic.name.is_empty() && topic.topic_id.0 == batch.topic_id.0)
    })?;
    let row = topic.partition_responses.iter().find(|row| row.index == batch.partition.index.0)?;
    Some(result_of(row))
}

/// The request's latency breakdown, if the response has one.
pub(super) fn parts(response: &ProduceResponse) -> Option<ProduceLatency> {
    let micros = response.parts_us.first_chunk()?;
    Some(ProduceLatency::of(micros.map(|micros| Duration::from_micros(micros.unsigned_abs().into()))))
}

fn result_of(row: &PartitionProduceResponse) -> PartitionResult {
    let record_error = row.record_errors.first().and_then(|error| error.batch_index_error_message.clone());
    PartitionResult {
        error: error_of(row.error_code),
        message: record_error.or_else(|| row.error_message.clone()).unwrap_or_default(),
        base_offset: (row.base_offset >= 0).then_some(Offset(row.base_offset)),
        log_append_time: (row.log_append_time_ms >= 0).then_some(WallMs(row.log_append_time_ms)),
    }
}

fn topic_data(batches: &[Outgoing]) -> TopicProduceData {
    let first = &batches[0].sent;
    TopicProduceData {
        name: first.partition.topic.clone(),
        topic_id: Uuid(first.topic_id.0),
        partition_data: batches.iter().map(partition_data).collect(),
    }
}

fn partition_data(batch: &Outgoing) -> PartitionProduceData {
    PartitionProduceData { index: batch.sent.partition.index.0, records: Records::Inline(batch.bytes.clone()) }
}

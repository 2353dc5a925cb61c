//! The commands that write, acquire and acknowledge records.

use highwater_wire::create_topics::{CreatableTopic, CreatableTopicConfig};
use highwater_wire::delete_records::{DeleteRecordsPartition, DeleteRecordsTopic};
use highwater_wire::delete_topics::DeleteTopicState;
use highwater_wire::produce::{PartitionProduceData, TopicProduceData};
use highwater_wire::records::{BatchBuilder, Compression, Record};
use highwater_wire::share_acknowledge::{AcknowledgePartition, AcknowledgeTopic, AcknowledgementBatch};
use highwater_wire::share_fetch::{FetchPartition, FetchTopic, ForgottenTopic};
use highwater_wire::*;

use super::command::{Command, number};

pub(super) const TRANSACTIONAL_ID: &str = "bumps";
pub(super) const TIMEOUT_MS: i32 = 60_000;

/// The wait of a fetch that expects records. It ends as soon as they are there.
const LONG_WAIT_MS: i32 = 5000;
/// The wait of a fetch that expects none.
const SHORT_WAIT_MS: i32 = 150;

impl Command<'_> {
    pub(super) fn create_topic(&mut self) -> CreateTopicsRequest {
        let enabled = self.text("enable").map(|name| CreatableTopicConfig { name, value: Some("true".to_owned()) });
        let topic = CreatableTopic {
            name: self.topic.clone(),
            num_partitions: self.number("partitions", 1),
            replication_factor: 1,
            configs: enabled.into_iter().collect(),
            ..Default::default()
        };
        CreateTopicsRequest { topics: vec![topic], ..Default::default() }
    }

    pub(super) fn delete_topic(&self) -> DeleteTopicsRequest {
        let topics = vec![DeleteTopicState { name: Some(self.topic.clone()), ..Default::default() }];
        DeleteTopicsRequest { topics, timeout_ms: TIMEOUT_MS, ..Default::default() }
    }

    pub(super) fn delete_records(&mut self) -> DeleteRecordsRequest {
        let row = DeleteRecordsPartition { partition_index: self.partition, offset: self.number("offset", 0) };
        let topics = vec![DeleteRecordsTopic { name: self.topic.clone(), partitions: vec![row] }];
        DeleteRecordsRequest { topics, timeout_ms: TIMEOUT_MS }
    }

    pub(super) fn produce(&mut self) -> ProduceRequest {
        let mut batch = BatchBuilder::new(if self.flag("gzip") { Compression::Gzip } else { Compression::None });
        let transactional_id = self.flag("transactional").then(|| TRANSACTIONAL_ID.to_owned());
        if transactional_id.is_some() {
            let (id, epoch) = self.producer();
            batch = batch.producer(id, epoch, 0).transactional();
        }

        let first = self.model.partition(&self.topic, self.partition).map_or(0, |partition| partition.end);
        for number in first..first + self.number::<i64>("count", 1) {
            batch.push(&Record {
                timestamp: 1_600_000_000_000 + number,
                key: Some(format!("key-{}", number % 3).into()),
                value: Some(format!("job-{number}").into()),
                headers: vec![("trace".to_owned(), Some(number.to_string().into()))],
                ..Record::default()
            });
        }

        let partition_data = vec![PartitionProduceData { index: self.partition, records: batch.build().into() }];
        let topic_data = vec![TopicProduceData { topic_id: self.topic_id(), partition_data, ..Default::default() }];
        ProduceRequest { transactional_id, acks: -1, timeout_ms: TIMEOUT_MS, topic_data, ..Default::default() }
    }

    pub(super) fn read(&mut self) -> FetchRequest {
        let partitions = vec![fetch::FetchPartition {
            partition: self.partition,
            fetch_offset: self.number("offset", 0),
            partition_max_bytes: 1 << 20,
            ..Default::default()
        }];
        let topics = vec![fetch::FetchTopic { topic_id: self.topic_id(), partitions, ..Default::default() }];
        FetchRequest { max_wait_ms: LONG_WAIT_MS, min_bytes: 1, topics, ..Default::default() }
    }

    pub(super) fn init_producer() -> InitProducerIdRequest {
        let transactional_id = Some(TRANSACTIONAL_ID.to_owned());
        InitProducerIdRequest { transactional_id, transaction_timeout_ms: TIMEOUT_MS, ..Default::default() }
    }

    pub(super) fn end_transaction(&mut self) -> EndTxnRequest {
        let (producer_id, producer_epoch) = self.producer();
        let transactional_id = TRANSACTIONAL_ID.to_owned();
        EndTxnRequest { transactional_id, producer_id, producer_epoch, committed: !self.flag("abort") }
    }

    /// The producer id and epoch that the last `begin` has returned.
    pub(super) fn producer(&self) -> (i64, i16) {
        self.model.producers.last().map_or((0, 0), |producer| (producer.id, producer.epoch))
    }

    pub(super) fn share_fetch(&mut self) -> ShareFetchRequest {
        let mut request = ShareFetchRequest {
            group_id: nullable(&self.group),
            member_id: nullable(&self.member),
            share_session_epoch: self.session_epoch(),
            share_acquire_mode: self.flag("exact").into(),
            is_renew_ack: self.flag("renew"),
            max_bytes: 0,
            ..Default::default()
        };
        if !self.flag("zeros") {
            request.max_wait_ms = if self.flag("empty") { SHORT_WAIT_MS } else { LONG_WAIT_MS };
            request.min_bytes = 1;
            request.max_bytes = self.number("bytes", 1 << 20);
            request.max_records = self.number("max", 100);
            request.batch_size = request.max_records;
        }

        let topic_id = self.topic_id();
        if self.flag("forget") {
            request.forgotten_topics_data.push(ForgottenTopic { topic_id, partitions: vec![self.partition] });
        } else if !self.flag("unnamed") {
            let row = FetchPartition { partition_index: self.partition, acknowledgement_batches: self.ranges() };
            request.topics.push(FetchTopic { topic_id, partitions: vec![row] });
        }
        request
    }

    pub(super) fn share_acknowledge(&mut self) -> ShareAcknowledgeRequest {
        let row = AcknowledgePartition { partition_index: self.partition, acknowledgement_batches: self.ranges() };
        let topic = AcknowledgeTopic { topic_id: self.topic_id(), partitions: vec![row] };
        ShareAcknowledgeRequest {
            group_id: nullable(&self.group),
            member_id: nullable(&self.member),
            share_session_epoch: self.session_epoch(),
            is_renew_ack: self.flag("renew"),
            topics: if self.flag("unnamed") { Vec::new() } else { vec![topic] },
        }
    }

    fn session_epoch(&mut self) -> i32 {
        self.number("epoch", self.model.share.member(&self.member).next_session_epoch)
    }

    fn ranges(&mut self) -> Vec<AcknowledgementBatch> {
        self.list("ranges").iter().flatten().map(|range| parse_range(range)).collect()
    }
}

/// Parses `FIRST..LAST:TYPE+TYPE`.
fn parse_range(text: &str) -> AcknowledgementBatch {
    let (offsets, types) = text.split_once(':').expect("a range has types");
    let (first, last) = offsets.split_once("..").unwrap_or((offsets, offsets));
    let code = |name| match name {
        "gap" => 0,
        "accept" => 1,
        "release" => 2,
        "reject" => 3,
        "renew" => 4,
        other => number(other),
    };
    AcknowledgementBatch {
        first_offset: number(first),
        last_offset: number(last),
        acknowledge_types: types.split_terminator('+').map(code).collect(),
    }
}

fn nullable(text: &str) -> Option<String> {
    (text != "null").then(|| text.to_owned())
}

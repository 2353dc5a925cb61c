//! Sequences of transactions: a few producers of both protocols, whose requests come in any order and now and then with another epoch.

pub mod cases;
mod pending_commits;
mod script;

use std::collections::{BTreeMap, BTreeSet};
use std::io;

use highwater_wire::add_partitions_to_txn::{AddPartitionsToTxnTopic, AddPartitionsToTxnTransaction};
use highwater_wire::create_topics::CreatableTopic;
use highwater_wire::describe_producers::TopicRequest;
use highwater_wire::fetch::{FetchPartition, FetchTopic};
use highwater_wire::list_offsets::{ListOffsetsPartition, ListOffsetsTopic};
use highwater_wire::offset_fetch::OffsetFetchRequestTopic;
use highwater_wire::produce::{PartitionProduceData, TopicProduceData};
use highwater_wire::records::{BatchBuilder, BatchHeader, Compression, Record};
use highwater_wire::txn_offset_commit::{TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic};
use highwater_wire::write_txn_markers::{WritableTxnMarker, WritableTxnMarkerTopic};
use highwater_wire::*;

use self::pending_commits::PendingCommits;
use crate::compare::Difference;
use crate::dice::Dice;
use crate::ids::{Ids, Who};
use crate::model::Model;
use crate::side::Side;
use crate::step::Step;
use crate::world::poll;

const TOPIC: &str = "ledger";
const GROUP: &str = "copiers";

/// The length of the longest id. With the number of its sequence it is as long as a string may be.
const LONG_ID_BYTES: usize = i16::MAX as usize - 6;

/// Where a path begins that is about the batch that follows a resent one. See [`cases`].
const AFTER_A_RESENT_BATCH: &str = "(after a resent batch)";

/// Where a path begins that is about a partition whose pending offset commits are all superseded.
const AFTER_A_SUPERSEDED_COMMIT: &str = "(after a superseded commit)";

/// What Kafka has told the producers.
#[derive(Debug, Default)]
pub struct Producers {
    by_id: BTreeMap<String, Producer>,
    pending_commits: PendingCommits,
}

#[derive(Clone, Debug, Default)]
struct Producer {
    id: i64,
    epoch: i16,
    /// The next sequence of each partition.
    sequences: BTreeMap<i32, i32>,
    /// The partitions for which Kafka has rejected a batch below the next sequence, since it last accepted one.
    resent: BTreeSet<i32>,
}

/// One request in the making.
struct Draw<'a> {
    dice: &'a mut Dice,
    id: String,
    producer: Producer,
    /// Whether the producer speaks the protocol of KIP-890.
    bumps: bool,
}

impl Producers {
    /// Draws the next step of such a sequence.
    pub fn step(&self, dice: &mut Dice, model: &Model, number: u32) -> Step {
        let id = match dice.below(30) {
            0 => "x".repeat(LONG_ID_BYTES),
            1 => String::new(),
            drawn => ["keeps", "bumps"][drawn % 2].to_owned(),
        };
        let is_known = self.by_id.contains_key(&id);
        let mut producer = self.by_id.get(&id).cloned().unwrap_or(Producer { id: 1 << 50, ..Producer::default() });
        match dice.below(40) {
            0..3 => producer.epoch = (producer.epoch - 1).max(0),
            3 => producer.epoch += 1,
            4 => producer.epoch = i16::MAX,
            5 => producer.id = 1 << 50,
            _ => {}
        }
        let what = if is_known || dice.once_in(3) { dice.below(26) } else { 0 };
        let mut draw = Draw { dice, bumps: id == "bumps", id, producer };
        let (request, version) = match what {
            _ if number == 0 => create_topic(),
            0 => draw.init(),
            1..5 => draw.add_partitions(),
            5..11 => draw.produce(),
            11 => draw.add_offsets(),
            12..14 => draw.commit_offsets(model),
            14..18 => draw.end(),
            18 if is_known && draw.dice.once_in(3) => draw.abort_by_hand(&self.by_id[&draw.id]),
            18..22 => draw.read(),
            _ => draw.describe(),
        };
        Step { number, version, request, damage: None }
    }

    /// Follows an answer of Kafka's.
    pub fn learn(&mut self, request: &AnyRequest, response: &AnyResponse, ids: &Ids) {
        self.pending_commits.learn(request, response);
        let (id, producer_id, epoch) = match (request, response) {
            (
                AnyRequest::InitProducerId(InitProducerIdRequest { transactional_id: Some(id), .. }),
                AnyResponse::InitProducerId(given),
            ) => (id, given.producer_id, given.producer_epoch),
            (AnyRequest::EndTxn(end), AnyResponse::EndTxn(given)) => {
                (&end.transactional_id, given.producer_id, given.producer_epoch)
            }
            (AnyRequest::Produce(request), AnyResponse::Produce(response)) => {
                return self.learn_sequence(request, response);
            }
            _ => return,
        };
        if let Some(&name) = ids.producers.name(Who::Kafka, &producer_id) {
            self.by_id.insert(id.clone(), Producer { id: name, epoch, ..Producer::default() });
        }
    }

    fn learn_sequence(&mut self, request: &ProduceRequest, response: &ProduceResponse) {
        let Some((id, index, header)) = transactional_batch(request) else { return };
        let Some(producer) = self.by_id.get_mut(id) else { return };
        if response.responses[0].partition_responses[0].error_code == 0 {
            producer.sequences.insert(index, header.last_sequence() + 1);
            producer.resent.remove(&index);
        } else if header.base_sequence < producer.next_sequence(index) {
            producer.resent.insert(index);
        }
    }

    /// Marks the differences that belong to one of the [`cases`], so that a line of `differences.txt` can explain them
    /// and no other.
    pub fn mark_known_cases(&self, request: &AnyRequest, differences: &mut [Difference]) {
        match request {
            AnyRequest::Produce(request) => self.mark_after_resent_batch(request, differences),
            AnyRequest::OffsetFetch(_) => self.mark_after_superseded_commit(differences),
            _ => {}
        }
    }

    fn mark_after_superseded_commit(&self, differences: &mut [Difference]) {
        for partition in self.pending_commits.superseded_partitions() {
            let row = format!("topics[{TOPIC}].partitions[{partition}].");
            for difference in differences.iter_mut().filter(|it| it.path.starts_with(&row)) {
                difference.path = format!("{AFTER_A_SUPERSEDED_COMMIT}.{}", difference.path);
            }
        }
    }

    /// Only a batch with the right sequence is marked.
    fn mark_after_resent_batch(&self, request: &ProduceRequest, differences: &mut [Difference]) {
        let Some((id, index, header)) = transactional_batch(request) else { return };
        let Some(producer) = self.by_id.get(id) else { return };
        if !producer.resent.contains(&index) || header.base_sequence != producer.next_sequence(index) {
            return;
        }

        for difference in differences.iter_mut().filter(|it| it.kafka == "OUT_OF_ORDER_SEQUENCE_NUMBER") {
            difference.path = format!("{AFTER_A_RESENT_BATCH}.{}", difference.path);
        }
    }
}

impl Producer {
    fn next_sequence(&self, index: i32) -> i32 {
        self.sequences.get(&index).copied().unwrap_or(0)
    }

    /// Writes one record to a partition.
    fn produce(&self, transactional_id: &str, index: i32, sequence: i32) -> AnyRequest {
        let mut batch = BatchBuilder::new(Compression::None).producer(self.id, self.epoch, sequence).transactional();
        batch.push(&Record { timestamp: 1_600_000_000_000, value: Some("entry".into()), ..Record::default() });
        let partition_data = vec![PartitionProduceData { index, records: batch.build().into() }];
        let topic_data = vec![TopicProduceData { name: TOPIC.to_owned(), partition_data, ..Default::default() }];
        let request = ProduceRequest {
            transactional_id: Some(transactional_id.to_owned()),
            acks: -1,
            timeout_ms: 5_000,
            topic_data,
            ..Default::default()
        };
        request.into()
    }
}

/// The transactional id of a request, and the partition and header of its first batch.
fn transactional_batch(request: &ProduceRequest) -> Option<(&String, i32, BatchHeader)> {
    let id = request.transactional_id.as_ref()?;
    let data = request.topic_data.first()?.partition_data.first()?;
    let Records::Inline(batch) = &data.records else { return None };
    Some((id, data.index, BatchHeader::parse(batch).ok()?))
}

impl Draw<'_> {
    fn init(&mut self) -> (AnyRequest, i16) {
        let version = self.version(0, 5);
        let transaction_timeout_ms = if self.dice.once_in(6) { self.dice.pick(&[0, -1, 900_001]) } else { 900_000 };
        let mut request = InitProducerIdRequest {
            transactional_id: Some(self.id.clone()),
            transaction_timeout_ms,
            ..Default::default()
        };
        if version >= 3 && self.dice.once_in(2) {
            (request.producer_id, request.producer_epoch) = (self.producer.id, self.producer.epoch);
        }
        (request.into(), version)
    }

    fn add_partitions(&mut self) -> (AnyRequest, i16) {
        let (transactional_id, producer_id, producer_epoch) = self.who();
        let name = if self.dice.once_in(15) { "__consumer_offsets" } else { TOPIC }.to_owned();
        let topics = vec![AddPartitionsToTxnTopic { name, partitions: vec![self.partition(), self.partition()] }];
        if self.bumps || self.dice.once_in(5) {
            let verify_only = !self.bumps || self.dice.once_in(2);
            let transactions = vec![AddPartitionsToTxnTransaction {
                transactional_id,
                producer_id,
                producer_epoch,
                verify_only,
                topics,
            }];
            return (AddPartitionsToTxnRequest { transactions, ..Default::default() }.into(), self.version(4, 5));
        }
        let request = AddPartitionsToTxnRequest {
            v3_and_below_transactional_id: transactional_id,
            v3_and_below_producer_id: producer_id,
            v3_and_below_producer_epoch: producer_epoch,
            v3_and_below_topics: topics,
            ..Default::default()
        };
        (request.into(), self.version(0, 3))
    }

    fn produce(&mut self) -> (AnyRequest, i16) {
        let index = self.partition();
        let slip = if self.dice.once_in(8) { self.dice.pick(&[-1, 1]) } else { 0 };
        let sequence = (self.producer.next_sequence(index) + slip).max(0);
        (self.producer.produce(&self.id, index, sequence), if self.bumps { 12 } else { self.version(8, 11) })
    }

    fn add_offsets(&mut self) -> (AnyRequest, i16) {
        let (transactional_id, producer_id, producer_epoch) = self.who();
        (
            AddOffsetsToTxnRequest { transactional_id, producer_id, producer_epoch, group_id: GROUP.to_owned() }.into(),
            self.version(0, 4),
        )
    }

    fn commit_offsets(&mut self, model: &Model) -> (AnyRequest, i16) {
        let (transactional_id, producer_id, producer_epoch) = self.who();
        let version = if self.bumps { self.version(5, 6) } else { self.version(0, 4) };
        let topic_id = match self.dice.below(15) {
            0 => Uuid::ZERO,
            1 => Uuid(0xdead_beef),
            _ => model.topics.get(TOPIC).and_then(|topic| topic.id).unwrap_or_default(),
        };
        let row = TxnOffsetCommitRequestPartition {
            partition_index: self.partition(),
            committed_offset: self.dice.below(100) as i64,
            ..Default::default()
        };
        let request = TxnOffsetCommitRequest {
            transactional_id,
            group_id: GROUP.to_owned(),
            producer_id,
            producer_epoch,
            generation_id: if version >= 3 && self.dice.once_in(8) { 3 } else { -1 },
            topics: vec![TxnOffsetCommitRequestTopic { name: TOPIC.to_owned(), topic_id, partitions: vec![row] }],
            ..Default::default()
        };
        (request.into(), version)
    }

    fn end(&mut self) -> (AnyRequest, i16) {
        let (transactional_id, producer_id, producer_epoch) = self.who();
        let request = EndTxnRequest { transactional_id, producer_id, producer_epoch, committed: self.dice.once_in(2) };
        (request.into(), if self.bumps { 5 } else { self.version(0, 4) })
    }

    /// With no later epoch than the producer's, behind which Kafka's coordinator would wait for ever.
    fn abort_by_hand(&mut self, known: &Producer) -> (AnyRequest, i16) {
        let topic = WritableTxnMarkerTopic {
            name: TOPIC.to_owned(),
            partition_indexes: vec![self.partition()],
            ..Default::default()
        };
        let marker = WritableTxnMarker {
            producer_id: known.id,
            producer_epoch: known.epoch.min(self.producer.epoch),
            topics: vec![topic],
            coordinator_epoch: self.dice.pick(&[-1, 0, 0]),
            ..Default::default()
        };
        (WriteTxnMarkersRequest { markers: vec![marker] }.into(), self.version(1, 2))
    }

    fn read(&mut self) -> (AnyRequest, i16) {
        let (name, partition, isolation_level) =
            (TOPIC.to_owned(), self.dice.below(2) as i32, i8::from(!self.dice.once_in(4)));
        match self.dice.below(4) {
            0 => {
                let partitions = vec![ListOffsetsPartition {
                    partition_index: partition,
                    timestamp: self.dice.pick(&[-1, 0]),
                    ..Default::default()
                }];
                let topics = vec![ListOffsetsTopic { name, partitions }];
                (ListOffsetsRequest { replica_id: -1, isolation_level, topics, ..Default::default() }.into(), 7)
            }
            1 => {
                let topics = Some(vec![OffsetFetchRequestTopic { name, partition_indexes: vec![0, 1] }]);
                (
                    OffsetFetchRequest {
                        group_id: GROUP.to_owned(),
                        topics,
                        require_stable: isolation_level == 1,
                        ..Default::default()
                    }
                    .into(),
                    7,
                )
            }
            _ => {
                let partitions = vec![FetchPartition {
                    partition,
                    fetch_offset: self.dice.pick(&[0, 0, 2, 5]),
                    partition_max_bytes: 1 << 20,
                    ..Default::default()
                }];
                let topics = vec![FetchTopic { topic: name, partitions, ..Default::default() }];
                (FetchRequest { isolation_level, topics, ..Default::default() }.into(), self.version(4, 12))
            }
        }
    }

    fn describe(&mut self) -> (AnyRequest, i16) {
        match self.dice.below(3) {
            0 => (DescribeTransactionsRequest { transactional_ids: vec![self.id.clone()] }.into(), 0),
            1 => {
                let topics = vec![TopicRequest { name: TOPIC.to_owned(), partition_indexes: vec![self.partition()] }];
                (DescribeProducersRequest { topics }.into(), 0)
            }
            _ => {
                let request = ListTransactionsRequest {
                    state_filters: self
                        .dice
                        .pick(&[None, Some("Ongoing"), Some("Dead"), Some("open")])
                        .map(str::to_owned)
                        .into_iter()
                        .collect(),
                    producer_id_filters: vec![self.producer.id],
                    duration_filter: self.dice.pick(&[-1, -1, 600_000]),
                    transactional_id_pattern: self.dice.pick(&[None, Some("k.*"), Some("(")]).map(str::to_owned),
                    wants_coverage: false,
                };
                (request.into(), 2)
            }
        }
    }

    fn who(&self) -> (String, i64, i16) {
        (self.id.clone(), self.producer.id, self.producer.epoch)
    }

    fn partition(&mut self) -> i32 {
        if self.dice.once_in(25) { 7 } else { self.dice.below(2) as i32 }
    }

    fn version(&mut self, first: i16, last: i16) -> i16 {
        first + self.dice.below((last - first + 1) as usize) as i16
    }
}

fn create_topic() -> (AnyRequest, i16) {
    let topic =
        CreatableTopic { name: TOPIC.to_owned(), num_partitions: 2, replication_factor: 1, ..Default::default() };
    (CreateTopicsRequest { topics: vec![topic], ..Default::default() }.into(), 7)
}

/// Puts a broker's producer ids where our names stand. Transactional ids cannot be deleted, so each sequence has its own.
pub fn translate(request: &mut AnyRequest, who: Who, ids: &Ids) {
    let producer = |id: &mut i64| *id = ids.producers.id(who, id);
    let own = |id: &mut String| {
        if !id.is_empty() {
            *id += &format!("-{:05}", ids.sequence);
        }
    };
    let both = |id, producer_id| {
        own(id);
        producer(producer_id);
    };
    match request {
        AnyRequest::InitProducerId(InitProducerIdRequest { transactional_id: Some(id), .. })
        | AnyRequest::Produce(ProduceRequest { transactional_id: Some(id), .. }) => own(id),
        AnyRequest::AddPartitionsToTxn(add) => {
            both(&mut add.v3_and_below_transactional_id, &mut add.v3_and_below_producer_id);
            add.transactions.iter_mut().for_each(|add| both(&mut add.transactional_id, &mut add.producer_id));
        }
        AnyRequest::AddOffsetsToTxn(add) => both(&mut add.transactional_id, &mut add.producer_id),
        AnyRequest::TxnOffsetCommit(commit) => both(&mut commit.transactional_id, &mut commit.producer_id),
        AnyRequest::EndTxn(end) => both(&mut end.transactional_id, &mut end.producer_id),
        AnyRequest::WriteTxnMarkers(write) => {
            write.markers.iter_mut().for_each(|marker| producer(&mut marker.producer_id))
        }
        AnyRequest::DescribeTransactions(describe) => describe.transactional_ids.iter_mut().for_each(own),
        AnyRequest::ListTransactions(list) => list.producer_id_filters.iter_mut().for_each(producer),
        _ => {}
    }
}

/// Has a broker make the topic of transactions, and waits until it coordinates.
pub fn wait_for_coordinator(side: &mut Side) -> io::Result<()> {
    let find = FindCoordinatorRequest {
        key: "probe".to_owned(),
        key_type: FindCoordinatorRequest::TRANSACTIONS,
        ..Default::default()
    };
    let describe = DescribeTransactionsRequest { transactional_ids: vec![find.key.clone()] };
    poll("loading the coordinator of transactions", || {
        Ok(side.ask(&find, 3)?.error_code == 0
            && side.ask(&describe, 0)?.transaction_states[0].error_code == ErrorCode::TransactionalIdNotFound.code())
    })
}

/// Waits until every transaction that is decided has its markers.
pub fn wait_for_markers(side: &mut Side) -> io::Result<()> {
    poll("writing markers", || Ok(ids_in(side, &["PrepareCommit", "PrepareAbort"])?.is_empty()))
}

/// Aborts what the last sequence has left open.
pub fn abort_all(side: &mut Side) -> io::Result<()> {
    for id in ids_in(side, &["Ongoing"])? {
        side.ask(
            &InitProducerIdRequest { transactional_id: Some(id), transaction_timeout_ms: 1, ..Default::default() },
            4,
        )?;
    }
    wait_for_markers(side)
}

fn ids_in(side: &mut Side, states: &[&str]) -> io::Result<Vec<String>> {
    let request = ListTransactionsRequest {
        state_filters: states.iter().map(ToString::to_string).collect(),
        ..Default::default()
    };
    Ok(side.ask(&request, 0)?.transaction_states.into_iter().map(|row| row.transactional_id).collect())
}

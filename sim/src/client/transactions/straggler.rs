//! A producer from before KIP-890 that aborts without waiting for its batch, and never returns. Whichever request
//! arrives first, the batch must stay invisible and must not block readers.

use std::time::Duration;

use highwater_client_machine::{Event, Operation};
use highwater_core::ids::{BrokerId, Producer};
use highwater_core::metadata::TRANSACTIONS_TOPIC;
use highwater_wire::add_partitions_to_txn::AddPartitionsToTxnTopic;
use highwater_wire::produce::{PartitionProduceData, TopicProduceData};
use highwater_wire::records::{BatchBuilder, Compression, Record};
use highwater_wire::{AddPartitionsToTxnRequest, AnyRequest, EndTxnRequest, InitProducerIdRequest, ProduceRequest};

use super::{Program, Scene, Stage, call};
use crate::oracle::ledger::{Entry, LEDGER};

/// A version of each of its requests that such a producer has.
const VERSION: i16 = 3;

#[derive(Clone, Debug)]
pub enum Straggler {
    Idle,
    /// It has requested the producer id of a new transactional id.
    Starting(BrokerId, String),
}

impl Program for Straggler {
    fn transactional_id(&self) -> Option<String> {
        None
    }

    fn step(&mut self, scene: &mut Scene<'_>) -> Vec<Operation> {
        if !scene.rng.chance(300) {
            return Vec::new();
        }
        let id = format!("straggler-{}", scene.now.0);
        let coordinator = match scene.coordinator(TRANSACTIONS_TOPIC, &id) {
            Ok(broker) => broker,
            Err(find) => return find,
        };
        *self = Self::Starting(coordinator, id.clone());
        let transaction_timeout_ms = scene.options.timeout.as_millis() as i32;
        vec![call(
            coordinator,
            InitProducerIdRequest { transactional_id: Some(id), transaction_timeout_ms, ..Default::default() },
        )]
    }

    fn take(&mut self, event: Event, scene: &mut Scene<'_>) -> Result<(), String> {
        if let (Event::Answered { outcome: Ok(answer), .. }, Self::Starting(coordinator, id)) = (event, &*self)
            && let Ok(given) = answer.decode::<InitProducerIdRequest>()
            && given.error_code == 0
            && let Some(leader) =
                scene.oracle.newest_image().and_then(|image| image.partition_named((LEDGER, 0))?.1.leader)
        {
            let requests = requests(id, Producer::new(given.producer_id, given.producer_epoch), scene);
            let aborts_us = scene.rng.skewed(1_000, 50_000);
            let plan = [
                (*coordinator, 0),
                (leader, scene.rng.between(aborts_us / 2, aborts_us * 3)),
                (*coordinator, aborts_us),
            ];
            for (request, (broker, after_us)) in requests.into_iter().zip(plan) {
                let frame = request.encode_frame(VERSION, 0, None).expect("the version can encode it").bytes;
                scene.late.hold(scene.now + Duration::from_micros(after_us), broker.0 as usize - 1, frame);
            }
        }
        Ok(())
    }

    fn is_over(&self, scene: &Scene<'_>) -> bool {
        scene.stage > Stage::Chaos
    }
}

/// Add a partition, write to it, abort.
fn requests(id: &str, producer: Producer, scene: &mut Scene<'_>) -> [AnyRequest; 3] {
    let (producer_id, producer_epoch) = (producer.id.0, producer.epoch.0);
    let value = Some(Entry { transaction: scene.oracle.ledger.begin(1), index: 0 }.to_value());
    let mut batch = BatchBuilder::new(Compression::None).producer(producer_id, producer_epoch, 0).transactional();
    batch.push(&Record { timestamp: scene.now.wall_ms(), value, ..Record::default() });
    let partition_data = vec![PartitionProduceData { index: 0, records: batch.build().into() }];
    let topic_data = vec![TopicProduceData { name: LEDGER.to_owned(), partition_data, ..Default::default() }];
    let add = AddPartitionsToTxnRequest {
        v3_and_below_transactional_id: id.to_owned(),
        v3_and_below_producer_id: producer_id,
        v3_and_below_producer_epoch: producer_epoch,
        v3_and_below_topics: vec![AddPartitionsToTxnTopic { name: LEDGER.to_owned(), partitions: vec![0] }],
        ..Default::default()
    };
    let write = ProduceRequest {
        transactional_id: Some(id.to_owned()),
        acks: -1,
        timeout_ms: 1_000,
        topic_data,
        ..Default::default()
    };
    let abort = EndTxnRequest { transactional_id: id.to_owned(), producer_id, producer_epoch, committed: false };
    [add.into(), write.into(), abort.into()]
}

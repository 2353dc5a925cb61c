//! A scripted case: a producer resends a committed batch between two transactions, and then sends its next one.
//!
//! Both brokers reject the resent batch. Kafka then rejects the next one too, because it still waits for the sequence
//! that it failed to verify. Highwater accepts it, and its log has each record once.

use highwater_wire::add_partitions_to_txn::AddPartitionsToTxnTopic;
use highwater_wire::fetch::{FetchPartition, FetchTopic};
use highwater_wire::records::Batches;
use highwater_wire::{
    AddPartitionsToTxnRequest, AnyRequest, AnyResponse, EndTxnRequest, ErrorCode, FetchRequest, InitProducerIdRequest,
    Records,
};

use super::{Producer, TOPIC, create_topic};
use crate::Failure;
use crate::differences::Known;
use crate::model::Model;
use crate::run::{Brokers, Outcome, learn};
use crate::side::Answer;
use crate::step::Step;

const TRANSACTIONAL_ID: &str = "keeps";

/// The last version in which a producer adds partitions to its transaction itself.
const PRODUCE_VERSION: i16 = 11;

/// Plays the case on both brokers.
///
/// # Errors
/// A broker cannot be reached, or does not respond as the module describes.
pub fn play(brokers: &mut impl Brokers, known: &mut Known) -> Result<(), Failure> {
    brokers.reset()?;
    let mut case = Case { brokers, known, model: Model::default(), steps: 0 };
    let (request, version) = create_topic();
    case.ask(request, version)?;
    let producer = case.init_producer()?;

    case.add_partition(&producer)?;
    case.produce(&producer, 0, [ErrorCode::None; 2])?;
    case.commit(&producer)?;
    case.produce(&producer, 0, [ErrorCode::TransactionAbortable; 2])?;
    case.add_partition(&producer)?;
    case.produce(&producer, 1, [ErrorCode::OutOfOrderSequenceNumber, ErrorCode::None])?;
    case.commit(&producer)?;

    let sequences = case.sequences_in_highwater()?;
    if sequences != [0, 1] {
        return Err(format!("after a resent batch, Highwater's log has the sequences {sequences:?}").into());
    }
    Ok(())
}

struct Case<'a, B> {
    brokers: &'a mut B,
    known: &'a mut Known,
    model: Model,
    steps: u32,
}

impl<B: Brokers> Case<'_, B> {
    fn init_producer(&mut self) -> Result<Producer, Failure> {
        let request = InitProducerIdRequest {
            transactional_id: Some(TRANSACTIONAL_ID.to_owned()),
            transaction_timeout_ms: 900_000,
            ..Default::default()
        };
        self.ask(request.into(), 4)?;
        Ok(self.model.transactional.0.get(TRANSACTIONAL_ID).ok_or("Kafka gave no producer id")?.clone())
    }

    fn add_partition(&mut self, producer: &Producer) -> Result<Outcome, Failure> {
        let request = AddPartitionsToTxnRequest {
            v3_and_below_transactional_id: TRANSACTIONAL_ID.to_owned(),
            v3_and_below_producer_id: producer.id,
            v3_and_below_producer_epoch: producer.epoch,
            v3_and_below_topics: vec![AddPartitionsToTxnTopic { name: TOPIC.to_owned(), partitions: vec![0] }],
            ..Default::default()
        };
        self.ask(request.into(), 3)
    }

    /// `expected` has Kafka's error code, and then Highwater's.
    fn produce(&mut self, producer: &Producer, sequence: i32, expected: [ErrorCode; 2]) -> Result<(), Failure> {
        let outcome = self.ask(producer.produce(TRANSACTIONAL_ID, 0, sequence), PRODUCE_VERSION)?;
        for (answer, expected) in [outcome.kafka, outcome.highwater].iter().zip(expected) {
            let is_expected = matches!(answer, Answer::Response(AnyResponse::Produce(response))
                if response.responses[0].partition_responses[0].error_code == expected.code());
            if !is_expected {
                return Err(format!("sequence {sequence} around a resent batch: {answer:?}, not {expected:?}").into());
            }
        }
        Ok(())
    }

    fn commit(&mut self, producer: &Producer) -> Result<Outcome, Failure> {
        let request = EndTxnRequest {
            transactional_id: TRANSACTIONAL_ID.to_owned(),
            producer_id: producer.id,
            producer_epoch: producer.epoch,
            committed: true,
        };
        self.ask(request.into(), 4)
    }

    /// The first sequence of each batch that a `read_committed` consumer gets. Kafka's log differs by now.
    fn sequences_in_highwater(&mut self) -> Result<Vec<i32>, Failure> {
        let partitions = vec![FetchPartition { partition_max_bytes: 1 << 20, ..Default::default() }];
        let topics = vec![FetchTopic { topic: TOPIC.to_owned(), partitions, ..Default::default() }];
        let request = FetchRequest { isolation_level: 1, topics, ..Default::default() };
        let step = self.step(request.into(), 12);
        let Answer::Response(AnyResponse::Fetch(response)) = self.brokers.play(&step)?.highwater else {
            return Err("Highwater did not respond to a fetch".into());
        };
        let Records::Inline(bytes) = &response.responses[0].partitions[0].records else { return Ok(Vec::new()) };

        let mut sequences = Vec::new();
        for batch in Batches(bytes.clone()) {
            let (header, _) = batch?;
            if !header.is_control() {
                sequences.push(header.base_sequence);
            }
        }
        Ok(sequences)
    }

    /// Asks both brokers. Their responses may differ only as `differences.txt` says.
    fn ask(&mut self, request: AnyRequest, version: i16) -> Result<Outcome, Failure> {
        let step = self.step(request, version);
        let mut outcome = self.brokers.play(&step)?;
        self.model.transactional.mark_after_resent_batch(&step.request, &mut outcome.differences);
        for difference in &outcome.differences {
            if !self.known.explain(step.api(), version, difference) {
                return Err(format!("around a resent batch: {difference:?} at {step:?}").into());
            }
        }

        learn(&mut self.model, &step, &outcome, self.brokers.ids());
        Ok(outcome)
    }

    fn step(&mut self, request: AnyRequest, version: i16) -> Step {
        self.steps += 1;
        Step { number: self.steps, version, request, damage: None }
    }
}

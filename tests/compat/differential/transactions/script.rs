//! The requests of scripted cases, which show where the brokers' transactions differ on purpose.

use highwater_wire::add_partitions_to_txn::AddPartitionsToTxnTopic;
use highwater_wire::fetch::{FetchPartition, FetchTopic};
use highwater_wire::{
    AddPartitionsToTxnRequest, AnyRequest, AnyResponse, EndTxnRequest, ErrorCode, FetchRequest, InitProducerIdRequest,
};

use super::{Producer, TOPIC, create_topic};
use crate::Failure;
use crate::differences::Known;
use crate::model::Model;
use crate::run::{Brokers, Outcome, learn};
use crate::side::Answer;
use crate::step::Step;

/// The last version in which a producer adds partitions to its transaction itself.
const PRODUCE_VERSION: i16 = 11;

/// A case in progress. All its records go to partition 0.
pub struct Script<'a, B> {
    brokers: &'a mut B,
    known: &'a mut Known,
    model: Model,
    steps: u32,
}

impl<'a, B: Brokers> Script<'a, B> {
    /// Empties the brokers, creates the topic, and initialises a producer for each transactional id.
    pub fn begin(brokers: &'a mut B, known: &'a mut Known, ids: &[&str]) -> Result<Self, Failure> {
        brokers.reset()?;
        let mut script = Self { brokers, known, model: Model::default(), steps: 0 };
        let (request, version) = create_topic();
        script.ask(request, version)?;

        for &id in ids {
            let request = InitProducerIdRequest {
                transactional_id: Some(id.to_owned()),
                transaction_timeout_ms: 900_000,
                ..Default::default()
            };
            script.ask(request.into(), 4)?;
        }
        Ok(script)
    }

    pub(super) fn producer(&self, id: &str) -> Result<&Producer, Failure> {
        Ok(self.model.transactional.by_id.get(id).ok_or("Kafka gave no producer id")?)
    }

    pub fn add_partition(&mut self, id: &str) -> Result<Outcome, Failure> {
        let producer = self.producer(id)?;
        let request = AddPartitionsToTxnRequest {
            v3_and_below_transactional_id: id.to_owned(),
            v3_and_below_producer_id: producer.id,
            v3_and_below_producer_epoch: producer.epoch,
            v3_and_below_topics: vec![AddPartitionsToTxnTopic { name: TOPIC.to_owned(), partitions: vec![0] }],
            ..Default::default()
        };
        self.ask(request.into(), 3)
    }

    /// `expected` has Kafka's error code, and then Highwater's.
    pub fn produce(&mut self, id: &str, sequence: i32, expected: [ErrorCode; 2]) -> Result<(), Failure> {
        let outcome = self.ask(self.producer(id)?.produce(id, 0, sequence), PRODUCE_VERSION)?;
        for (answer, expected) in [outcome.kafka, outcome.highwater].iter().zip(expected) {
            let is_expected = matches!(answer, Answer::Response(AnyResponse::Produce(response))
                if response.responses[0].partition_responses[0].error_code == expected.code());
            if !is_expected {
                return Err(format!("sequence {sequence} of {id}: {answer:?}, not {expected:?}").into());
            }
        }
        Ok(())
    }

    pub fn commit(&mut self, id: &str) -> Result<Outcome, Failure> {
        self.end(id, true)
    }

    pub fn abort(&mut self, id: &str) -> Result<Outcome, Failure> {
        self.end(id, false)
    }

    fn end(&mut self, id: &str, committed: bool) -> Result<Outcome, Failure> {
        let producer = self.producer(id)?;
        let request = EndTxnRequest {
            transactional_id: id.to_owned(),
            producer_id: producer.id,
            producer_epoch: producer.epoch,
            committed,
        };
        self.ask(request.into(), 4)
    }

    /// Asks both brokers. Their responses may differ only as `differences.txt` says.
    pub fn ask(&mut self, request: AnyRequest, version: i16) -> Result<Outcome, Failure> {
        let step = self.step(request, version);
        let mut outcome = self.brokers.play(&step)?;
        self.model.transactional.mark_known_cases(&step.request, &mut outcome.differences);
        for difference in &outcome.differences {
            if !self.known.explain(step.api(), version, difference) {
                return Err(format!("in a scripted transaction: {difference:?} at {step:?}").into());
            }
        }

        learn(&mut self.model, &step, &outcome, self.brokers.ids());
        Ok(outcome)
    }

    /// Fetches as a `read_committed` consumer does. The caller judges the responses.
    pub fn fetch_committed(&mut self) -> Result<Outcome, Failure> {
        let partitions = vec![FetchPartition { partition_max_bytes: 1 << 20, ..Default::default() }];
        let topics = vec![FetchTopic { topic: TOPIC.to_owned(), partitions, ..Default::default() }];
        let request = FetchRequest { isolation_level: 1, topics, ..Default::default() };
        let step = self.step(request.into(), 12);
        Ok(self.brokers.play(&step)?)
    }

    fn step(&mut self, request: AnyRequest, version: i16) -> Step {
        self.steps += 1;
        Step { number: self.steps, version, request, damage: None }
    }
}

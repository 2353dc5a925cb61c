//! A single record that a client writes to see the broker's response.

use highwater_wire::produce::{PartitionProduceData, TopicProduceData};
use highwater_wire::records::BatchBuilder;
use highwater_wire::{ProduceRequest, ProduceResponse, Records, Uuid};

use super::Context;
use crate::clock::SimTime;
use crate::notes::Noted;
use crate::oracle::Place;
use crate::records::{RecordId, Sent};

/// The record, and where and when it was sent.
#[derive(Debug)]
pub struct Probe {
    pub place: Place,
    pub sent_at: SimTime,
    id: RecordId,
    era: u32,
    noted: Noted,
}

impl Probe {
    /// Creates a record for a writer that the oracle knows, and the request that carries it in `batch`. The topic is
    /// named by id.
    pub fn new(
        (name, writer): (&str, usize),
        place: Place,
        mut batch: BatchBuilder,
        context: &mut Context<'_>,
    ) -> (Self, ProduceRequest) {
        let topic = &context.oracle.topics()[place.topic];
        let topic_id = topic.id.unwrap_or(Uuid::ZERO);
        let sent = Sent { place, timestamp: context.now.wall_ms(), refused: false, compacted: topic.compact };
        let (id, record) = context.oracle.write(writer, sent);
        batch.push(&record);
        let partition_data =
            vec![PartitionProduceData { index: place.partition, records: Records::from(batch.build()) }];
        let topic_data = vec![TopicProduceData { topic_id, partition_data, ..TopicProduceData::default() }];
        let request = ProduceRequest { acks: -1, timeout_ms: 30_000, topic_data, ..ProduceRequest::default() };
        let noted = context.notes.sends(context.now, (name, None), place, &[id]);
        (Self { place, id, era: context.oracle.era(place), sent_at: context.now, noted }, request)
    }

    /// Reports a response to the oracle; returns whether the record was acknowledged.
    pub fn answered(&self, broker: usize, response: &ProduceResponse, context: &mut Context<'_>) -> bool {
        let answer = response.responses.first().and_then(|topic| topic.partition_responses.first());
        let Some(answer) = answer.filter(|answer| answer.error_code == 0) else { return false };
        context.notes.are_sent(context.now, self.noted, self.place, &[self.id], answer.base_offset);
        if context.oracle.may_be_believed(self.place, broker) {
            context.oracle.acked(self.place, self.era, &[self.id], answer.base_offset);
        }
        true
    }
}

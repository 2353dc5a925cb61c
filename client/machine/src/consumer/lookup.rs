//! Resolves a position to an offset with ListOffsets.

use highwater_base::ids::{BrokerId, Offset};
use highwater_base::time::Instant;
use highwater_wire::list_offsets::{
    ListOffsetsPartition, ListOffsetsPartitionResponse, ListOffsetsRequest, ListOffsetsResponse,
};
use highwater_wire::{AnyRequest, ApiKey};

use super::{Consumer, Place};
use crate::admin::offsets::{self, EARLIEST, LATEST};
use crate::answer::Answer;
use crate::boundary::{ConsumeError, Outbox, Position, TopicPartition};
use crate::error_of;
use crate::metadata::{Leader, Metadata};
use crate::network::Network;
use crate::purpose::Purpose;

impl Consumer {
    pub(super) fn look_up(
        &mut self,
        now: Instant,
        broker: BrokerId,
        partitions: &[(TopicPartition, Leader)],
        network: &mut Network<Purpose>,
        out: &mut Outbox,
    ) {
        let Some(connection) = network.ready(now, broker, out) else { return };
        let version = match connection.version_for(ApiKey::ListOffsets) {
            Ok(version) => version,
            Err(unsupported) => {
                let error = ConsumeError::Unsupported(unsupported.to_string());
                return partitions.iter().for_each(|(partition, _)| self.fail(partition, error.clone(), out));
            }
        };

        let topics = partitions.chunk_by(|a, b| a.0.topic == b.0.topic).map(|rows| {
            let queries = rows.iter().filter_map(|(partition, leader)| self.ask(partition, leader));
            (&rows[0].0.topic, queries.collect())
        });
        let request: AnyRequest = offsets::list(topics, self.config.isolation).into();
        let asked = partitions.iter().map(|(partition, _)| (partition.clone(), self.partitions[partition].assignment));
        let purpose = Purpose::ListOffsets(asked.collect());
        connection.send(now, &request, version, purpose, out).expect("every version can carry a consumer's look-up");

        for (partition, _) in partitions {
            if let Some(assigned) = self.partitions.get_mut(partition)
                && let Place::Unknown(position) = assigned.place
            {
                assigned.place = Place::Asked(position);
            }
        }
    }

    /// Handles the response to a lookup.
    pub fn on_offsets(
        &mut self,
        now: Instant,
        partitions: &[(TopicPartition, u64)],
        answer: &Answer,
        metadata: &mut Metadata,
        out: &mut Outbox,
    ) {
        let Ok(response) = answer.decode::<ListOffsetsRequest>() else {
            return self.on_offsets_lost(now, partitions, metadata);
        };
        for asked @ (partition, assignment) in partitions {
            match find_row(&response, partition) {
                Some(_) if !self.is_current(partition, *assignment) => {}
                Some(row) => self.on_offset(now, partition, row, metadata, out),
                None => self.on_offsets_lost(now, std::slice::from_ref(asked), metadata),
            }
        }
    }

    /// Handles the loss of the connection during a lookup.
    pub fn on_offsets_lost(&mut self, now: Instant, partitions: &[(TopicPartition, u64)], metadata: &mut Metadata) {
        metadata.refresh();
        for (partition, assignment) in partitions {
            if self.is_current(partition, *assignment) {
                self.ask_again(now, partition);
            }
        }
    }

    fn is_current(&self, partition: &TopicPartition, assignment: u64) -> bool {
        self.partitions.get(partition).is_some_and(|assigned| assigned.assignment == assignment)
    }

    fn on_offset(
        &mut self,
        now: Instant,
        partition: &TopicPartition,
        row: &ListOffsetsPartitionResponse,
        metadata: &mut Metadata,
        out: &mut Outbox,
    ) {
        let Some(assigned) = self.partitions.get_mut(partition) else { return };
        let Place::Asked(position) = assigned.place else { return };
        match error_of(row.error_code) {
            None => {
                assigned.failures = 0;
                assigned.place = match (position, row.offset) {
                    // All records are older than the timestamp, so start at the end.
                    (Position::Timestamp(_), ..0) => Place::Unknown(Position::Latest),
                    (_, offset) => Place::At(Offset(offset.max(0))),
                };
            }
            Some(code) if code.retriable() => {
                metadata.refresh();
                self.ask_again(now, partition);
            }
            Some(code) => self.fail(partition, ConsumeError::Refused(code), out),
        }
    }

    fn ask_again(&mut self, now: Instant, partition: &TopicPartition) {
        let Some(assigned) = self.partitions.get_mut(partition) else { return };
        if let Place::Asked(position) = assigned.place {
            assigned.place = Place::Unknown(position);
            assigned.back_off(now, &mut self.backoff);
        }
    }

    fn ask(&self, partition: &TopicPartition, leader: &Leader) -> Option<ListOffsetsPartition> {
        let Place::Unknown(position) = self.partitions.get(partition)?.place else { return None };
        let timestamp = match position {
            Position::Latest => LATEST,
            Position::Earliest => EARLIEST,
            Position::Timestamp(wall) => wall.0,
            Position::Offset(_) => return None,
        };
        let current_leader_epoch = leader.epoch.map_or(-1, |epoch| epoch.0);
        Some(ListOffsetsPartition { partition_index: partition.index.0, current_leader_epoch, timestamp })
    }
}

fn find_row<'a>(
    response: &'a ListOffsetsResponse,
    partition: &TopicPartition,
) -> Option<&'a ListOffsetsPartitionResponse> {
    let topic = response.topics.iter().find(|topic| topic.name == partition.topic)?;
    topic.partitions.iter().find(|row| row.partition_index == partition.index.0)
}

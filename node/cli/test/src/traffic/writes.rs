//! Finds the writes in a request, and their errors in its response.

use highwater_client_machine::Acks;
use highwater_client_machine::admin::{error_of, group_offsets};
use highwater_wire::records::BatchHeader;
use highwater_wire::share_acknowledge::{AcknowledgeType, AcknowledgementBatch};
use highwater_wire::{
    AnyRequest, AnyResponse, ErrorCode, OffsetCommitRequest, ProduceRequest, Records, TxnOffsetCommitRequest, Uuid,
};

use super::{Hazard, Traffic};
use crate::Partition;
use crate::history::{Actor, Event, Fate, Write};

impl Traffic {
    /// Adds writes to the history. Each has the error of the response, or else `fate`.
    pub fn record(&mut self, instance: usize, writes: Vec<Write>, response: Option<&AnyResponse>, fate: Fate) {
        for write in writes {
            let fate = response.and_then(|response| self.error_for(&write, response)).map_or(fate, Fate::Rejected);
            self.history.add(Actor::Instance(instance), Event::Write(write, fate));
        }
    }

    /// The error that a response has for one of its request's writes.
    pub fn error_for(&self, write: &Write, response: &AnyResponse) -> Option<ErrorCode> {
        match (response, write) {
            (AnyResponse::Produce(response), Write::Produce((name, index), _)) => {
                let topic =
                    response.responses.iter().find(|topic| self.name_of(&topic.name, topic.topic_id) == *name)?;
                error_of(topic.partition_responses.iter().find(|row| row.index == *index)?.error_code)
            }
            (AnyResponse::OffsetCommit(response), _) => group_offsets::commit_errors(response).next(),
            (AnyResponse::TxnOffsetCommit(response), _) => {
                response.topics.iter().flat_map(|topic| &topic.partitions).find_map(|row| error_of(row.error_code))
            }
            (AnyResponse::EndTxn(response), _) => error_of(response.error_code),
            (AnyResponse::ShareAcknowledge(response), _) => {
                let rows = response.responses.iter().flat_map(|topic| &topic.partitions);
                rows.map(|row| row.error_code).chain([response.error_code]).find_map(error_of)
            }
            (AnyResponse::ShareFetch(response), _) => {
                let rows = response.responses.iter().flat_map(|topic| &topic.partitions);
                rows.map(|row| row.acknowledge_error_code).chain([response.error_code]).find_map(error_of)
            }
            _ => None,
        }
    }

    pub(super) fn writes_of(&mut self, request: &AnyRequest) -> Vec<Write> {
        let mut writes = Vec::new();
        match request {
            AnyRequest::Produce(produce) => self.add_batches(produce, &mut writes),
            AnyRequest::OffsetCommit(commit) => self.add_commits(commit, &mut writes),
            AnyRequest::TxnOffsetCommit(commit) => self.add_transactional_commits(commit, &mut writes),
            AnyRequest::EndTxn(end) => writes.push(Write::EndTransaction { commits: end.committed }),
            AnyRequest::ShareAcknowledge(request) => {
                for topic in &request.topics {
                    for row in &topic.partitions {
                        self.add_acks(topic.topic_id, row.partition_index, &row.acknowledgement_batches, &mut writes);
                    }
                }
            }
            AnyRequest::ShareFetch(request) => {
                for topic in &request.topics {
                    for row in &topic.partitions {
                        self.add_acks(topic.topic_id, row.partition_index, &row.acknowledgement_batches, &mut writes);
                    }
                }
            }
            _ => {}
        }
        self.habits.commits |= writes.iter().any(|write| write.finished().is_some());
        writes
    }

    fn add_batches(&mut self, request: &ProduceRequest, writes: &mut Vec<Write>) {
        self.habits.has_transactions |= request.transactional_id.as_ref().is_some_and(|id| !id.is_empty());
        if request.acks != Acks::All.code() {
            self.note_hazard(Hazard::WeakAcks);
        }

        for topic in &request.topic_data {
            let name = self.name_of(&topic.name, topic.topic_id);
            for row in &topic.partition_data {
                let Records::Inline(batch) = &row.records else { continue };
                if BatchHeader::parse(batch).is_ok_and(|header| !header.has_producer_id()) {
                    self.note_hazard(Hazard::NotIdempotent);
                }
                self.written_bytes += batch.len();
                writes.push(Write::Produce((name.clone(), row.index), batch.clone()));
            }
            self.habits.written_topics.insert(name);
        }
    }

    fn add_commits(&mut self, request: &OffsetCommitRequest, writes: &mut Vec<Write>) {
        self.habits.has_plain_commits = true;
        for topic in &request.topics {
            for row in &topic.partitions {
                let partition = (self.name_of(&topic.name, topic.topic_id), row.partition_index);
                self.note_commit(&request.group_id, &partition, row.committed_offset);
                writes.push(Write::Commit(partition, row.committed_offset));
            }
        }
    }

    fn add_transactional_commits(&mut self, request: &TxnOffsetCommitRequest, writes: &mut Vec<Write>) {
        if request.generation_id < 0 && self.habits.joins {
            self.note_hazard(Hazard::NoGeneration);
        }

        for topic in &request.topics {
            for row in &topic.partitions {
                let partition = (self.name_of(&topic.name, topic.topic_id), row.partition_index);
                self.note_commit(&request.group_id, &partition, row.committed_offset);
                writes.push(Write::CommitInTransaction(partition, row.committed_offset));
            }
        }
    }

    fn note_commit(&mut self, group: &str, partition: &Partition, end: i64) {
        self.groups.subscribe(group, [partition.0.clone()]);
        if self.fetched.get(partition).is_some_and(|fetched| end > *fetched) {
            self.note_hazard(Hazard::CommitBeyondFetch);
        }
    }

    fn add_acks(&mut self, topic: Uuid, index: i32, batches: &[AcknowledgementBatch], writes: &mut Vec<Write>) {
        let partition = (self.name_of("", topic), index);
        let fetched_end = self.fetched.get(&partition).copied().unwrap_or(0);
        for batch in batches {
            let offsets = batch.first_offset.max(0)..batch.last_offset.saturating_add(1).min(fetched_end);
            // A single type applies to the whole range.
            for (offset, kind) in offsets.clone().zip(batch.acknowledge_types.iter().cycle()) {
                if *kind == AcknowledgeType::Reject as i8 {
                    self.rejections.insert((partition.clone(), offset));
                }
            }
            if batch.acknowledge_types.contains(&(AcknowledgeType::Accept as i8)) {
                writes.push(Write::Acknowledge(partition.clone(), offsets));
            }
        }
    }
}

//! Validates a position after a [restore](crate::restore), with OffsetForLeaderEpoch.

use highwater_base::ids::{LeaderEpoch, Offset};
use highwater_base::time::Instant;
use highwater_wire::offset_for_leader_epoch::OffsetForLeaderEpochRequest;
use highwater_wire::{ApiKey, ErrorCode};

use super::{Assigned, Consumer, Place};
use crate::answer::Answer;
use crate::boundary::{ConsumeError, Outbox, TopicPartition};
use crate::metadata::{Leader, Metadata};
use crate::network::Network;
use crate::purpose::{Purpose, Validation};
use crate::restore;

impl Consumer {
    pub fn position_epoch(&self, partition: &TopicPartition) -> Option<LeaderEpoch> {
        self.partitions.get(partition)?.epoch
    }

    pub fn set_position_epoch(&mut self, partition: &TopicPartition, epoch: LeaderEpoch) {
        if let Some(assigned) = self.partitions.get_mut(partition) {
            assigned.epoch = Some(epoch);
        }
    }

    pub fn restored_end(&self, partition: &TopicPartition) -> Option<Offset> {
        self.interrupted.get(partition)?.restored_end
    }

    pub(super) fn maybe_validate(
        &mut self,
        now: Instant,
        partition: TopicPartition,
        leader: Leader,
        network: &mut Network<Purpose>,
        out: &mut Outbox,
    ) {
        let Some(assigned) = self.partitions.get_mut(&partition).filter(|assigned| !assigned.is_validating) else {
            return;
        };
        let (earlier, epoch) = assigned.epoch.zip(leader.epoch).expect("a restore lies between them");
        let Some(connection) = network.ready(now, leader.broker, out) else { return };
        let version = match connection.version_for(ApiKey::OffsetForLeaderEpoch) {
            Ok(version) => version,
            Err(unsupported) => return self.fail(&partition, ConsumeError::Unsupported(unsupported.to_string()), out),
        };

        // As a new assignment, so that a late response of the lost cluster is dropped.
        assigned.assignment = self.next_assignment;
        self.next_assignment += 1;
        assigned.is_validating = true;
        assigned.high_watermark = None;

        let request = restore::end_request(&partition, earlier, epoch).into();
        let purpose = Purpose::Validate(Validation { partition, assignment: assigned.assignment, epoch });
        connection.send(now, &request, version, purpose, out).expect("every version can carry a consumer's query");
    }

    /// Handles the response to a validation, or its loss.
    pub fn on_validated(
        &mut self,
        now: Instant,
        Validation { partition, assignment, epoch }: Validation,
        answer: Option<&Answer>,
        metadata: &mut Metadata,
        out: &mut Outbox,
    ) {
        let Some(assigned) = self.partitions.get_mut(&partition).filter(|assigned| assigned.assignment == assignment)
        else {
            return;
        };
        assigned.is_validating = false;
        let Place::At(position) = assigned.place else { return };

        let response = answer.and_then(|answer| answer.decode::<OffsetForLeaderEpochRequest>().ok());
        match response.as_ref().map_or(Err(ErrorCode::NetworkException), restore::end_in) {
            Ok(end) if position <= end => assigned.epoch = Some(epoch),
            Ok(end) => self.fail_beyond(&partition, position, end, out),
            Err(code) if code.retriable() => {
                metadata.refresh();
                assigned.back_off(now, &mut self.backoff);
            }
            Err(code) => self.fail(&partition, ConsumeError::Refused(code), out),
        }
    }

    /// The policy for offsets out of range does not apply: either reset could skip records, or repeat all.
    fn fail_beyond(&mut self, partition: &TopicPartition, position: Offset, end: Offset, out: &mut Outbox) {
        let reason = format!(
            "the cluster was restored without those before the position {position}, and uses their offsets again; \
             continue at offset {end}"
        );
        self.fail(partition, ConsumeError::Damaged { offset: end, reason }, out);
        self.interrupted.get_mut(partition).expect("it has just failed").restored_end = Some(end);
    }
}

impl Assigned {
    /// Moves the position into the leader's epoch. Returns false if it must be validated first.
    pub(super) fn follow_epoch(&mut self, current: Option<LeaderEpoch>) -> bool {
        let is_restored = self.epoch.zip(current).is_some_and(|(own, current)| restore::is_between(own, current));
        if is_restored && matches!(self.place, Place::At(_)) {
            return false;
        }
        self.epoch = current.or(self.epoch);
        true
    }
}

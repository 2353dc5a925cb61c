//! Validates a position in a new leader epoch, with OffsetForLeaderEpoch (KIP-320).
//!
//! An unclean election or a [restore](crate::restore) truncates a log, and uses its offsets again. A consumer that went
//! on from its position would skip the new records below it.

use bytes::Bytes;
use highwater_base::ids::{LeaderEpoch, Offset};
use highwater_base::time::Instant;
use highwater_wire::offset_for_leader_epoch::OffsetForLeaderEpochRequest;
use highwater_wire::records::Batches;
use highwater_wire::{ApiKey, ErrorCode};

use super::{Assigned, Consumer, Place};
use crate::answer::Answer;
use crate::boundary::{ConsumeError, Outbox, TopicPartition};
use crate::config::OutOfRange;
use crate::metadata::{Leader, Metadata};
use crate::network::Network;
use crate::purpose::{Purpose, Validation};
use crate::{admin, restore};

/// The last batch that a consumer has read.
#[derive(Clone, Copy, Debug)]
pub(super) struct LastRead {
    epoch: LeaderEpoch,
    pub end: Offset,
}

impl LastRead {
    pub fn of(fetched: &Bytes) -> Option<Self> {
        let (header, _) = Batches(fetched.clone()).map_while(Result::ok).last()?;
        let epoch = LeaderEpoch(header.partition_leader_epoch);
        (epoch.0 >= 0).then_some(Self { epoch, end: Offset(header.next_offset()) })
    }
}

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
        let (earlier, epoch) = assigned.epoch.zip(leader.epoch).expect("the leader epoch has changed");
        let Some(connection) = network.ready(now, leader.broker, out) else { return };
        let version = match connection.version_for(ApiKey::OffsetForLeaderEpoch) {
            Ok(version) => version,
            Err(unsupported) => return self.fail(&partition, ConsumeError::Unsupported(unsupported.to_string()), out),
        };

        // As a new assignment, so that a late response of the former leader is dropped.
        assigned.assignment = self.next_assignment;
        self.next_assignment += 1;
        assigned.is_validating = true;
        assigned.high_watermark = None;

        let request = match assigned.last_read.filter(|_| !assigned.is_restored_in(epoch)) {
            Some(read) => admin::offsets::epoch_end(&partition.topic, partition.index.0, read.epoch, epoch).into(),
            None => restore::end_request(&partition, earlier, epoch).into(),
        };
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
            Ok(end) if assigned.is_restored_in(epoch) => {
                self.fail_beyond(&partition, end, restore_error(position, end), out);
            }
            Ok(end) if self.config.out_of_range == OutOfRange::Fail => {
                self.fail_beyond(&partition, end, ConsumeError::OutOfRange(position), out);
            }
            Ok(end) => {
                assigned.epoch = Some(epoch);
                assigned.move_to(Place::At(end));
            }
            Err(code) if code.retriable() => {
                metadata.refresh();
                assigned.back_off(now, &mut self.backoff);
            }
            Err(code) => self.fail(&partition, ConsumeError::Refused(code), out),
        }
    }

    fn fail_beyond(&mut self, partition: &TopicPartition, end: Offset, error: ConsumeError, out: &mut Outbox) {
        self.fail(partition, error, out);
        self.interrupted.get_mut(partition).expect("it has just failed").restored_end = Some(end);
    }
}

impl Assigned {
    /// Moves the position into the leader's epoch. Returns false if it must be validated first.
    pub(super) fn follow_epoch(&mut self, current: Option<LeaderEpoch>) -> bool {
        let is_restored = current.is_some_and(|current| self.is_restored_in(current));
        let may_be_truncated = self.last_read.is_some() && self.epoch.is_some() && current > self.epoch;
        if (is_restored || may_be_truncated) && matches!(self.place, Place::At(_)) {
            return false;
        }
        self.epoch = current.or(self.epoch);
        true
    }

    fn is_restored_in(&self, current: LeaderEpoch) -> bool {
        self.epoch.is_some_and(|own| restore::is_between(own, current))
    }
}

/// The policy for offsets out of range does not apply to a restore: either reset could skip records, or repeat all.
fn restore_error(position: Offset, end: Offset) -> ConsumeError {
    let reason = format!(
        "the cluster was restored without those before the position {position}, and uses their offsets again; \
         continue at offset {end}"
    );
    ConsumeError::Damaged { offset: end, reason }
}

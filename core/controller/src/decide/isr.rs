//! AlterPartition: a leader proposes a new ISR, or a replica reports its log for an election.
//!
//! Sources: KIP-497, KIP-841 (ineligible replicas), KIP-903 (broker epochs). Unlike Kafka, the controller rejects a
//! member without a broker epoch, so that check cannot be skipped.

mod repair;

use highwater_base::ids::{BrokerId, LeaderEpoch, Offset, PartitionIndex, TopicId};
use highwater_base::planted::{self, Bug, refuses};
use highwater_metadata::record::Record;
use highwater_metadata::{Image, Partition, ReportedLog};
use highwater_wire::ErrorCode;
use highwater_wire::alter_partition::{
    AlterPartitionRequest, AlterPartitionResponse, BrokerState, PartitionData, PartitionResult, TopicResult,
};

use self::repair::with_repair;
use super::draft::Draft;
use super::transition::Transition;
use crate::error::ApiError;

/// Decides an AlterPartition request. Each partition succeeds or fails independently.
pub(super) fn decide_alter(draft: &mut Draft, request: &AlterPartitionRequest) -> AlterPartitionResponse {
    let leader = BrokerId(request.broker_id);
    let is_current = draft.image().broker(leader).is_some_and(|broker| broker.epoch == request.broker_epoch);
    if refuses("AlterPartition with a stale broker epoch", !is_current) {
        return reject_alter(&ErrorCode::StaleBrokerEpoch.into());
    }

    let mut topics = Vec::new();
    for topic in &request.topics {
        let id = TopicId(topic.topic_id.0);
        let partitions = topic.partitions.iter().map(|proposal| {
            // A replica's report of its log uses the same request as a leader's proposal.
            let decide = if proposal.log.end_offset >= 0 { note_log } else { alter };
            let result = decide(draft, leader, id, proposal);
            result.unwrap_or_else(|code| PartitionResult {
                partition_index: proposal.partition_index,
                error_code: code.code(),
                ..Default::default()
            })
        });
        topics.push(TopicResult { topic_id: topic.topic_id, partitions: partitions.collect() });
    }
    AlterPartitionResponse { topics, ..Default::default() }
}

/// Rejects an AlterPartition request.
pub(super) fn reject_alter(error: &ApiError) -> AlterPartitionResponse {
    AlterPartitionResponse { error_code: error.code.code(), ..Default::default() }
}

fn alter(
    draft: &mut Draft,
    leader: BrokerId,
    id: TopicId,
    proposal: &PartitionData,
) -> Result<PartitionResult, ErrorCode> {
    let image = draft.image();
    let index = PartitionIndex(proposal.partition_index);
    let topic = image.topic_by_id(id).ok_or(ErrorCode::UnknownTopicId)?;
    let partition = topic.partition(index).ok_or(ErrorCode::UnknownTopicOrPartition)?;
    check_epochs(partition, leader, proposal)?;
    check_members(image, partition, leader, proposal)?;

    let isr = members(proposal).collect();
    let is_recovering = partition.is_recovering && proposal.leader_recovery_state != 0;
    let transition = Transition::new(image, topic, partition).with_isr(isr, is_recovering);
    let transition = with_repair(transition, proposal)?;
    let after = if proposal.is_synced { transition.synced() } else { transition }.finish();

    let result = outcome(index, leader, after.as_ref().unwrap_or(partition));
    if let Some(record) = after.map(|after| after.to_record(id, index)) {
        draft.push(Record::Partition(record));
    }
    Ok(result)
}

/// Records a replica's log, and elects a leader if that was the last one needed.
fn note_log(
    draft: &mut Draft,
    broker: BrokerId,
    id: TopicId,
    report: &PartitionData,
) -> Result<PartitionResult, ErrorCode> {
    let image = draft.image();
    let index = PartitionIndex(report.partition_index);
    let topic = image.topic_by_id(id).ok_or(ErrorCode::UnknownTopicId)?;
    let partition = topic.partition(index).ok_or(ErrorCode::UnknownTopicOrPartition)?;
    if report.leader_epoch != partition.leader_epoch.0 {
        return Err(ErrorCode::FencedLeaderEpoch);
    }

    if partition.awaits_log_of(broker) {
        let start = Offset(report.log.start_offset);
        let end = Offset(report.log.end_offset);
        let last_epoch = (report.log.last_epoch >= 0).then_some(LeaderEpoch(report.log.last_epoch));
        let transition = Transition::new(image, topic, partition);
        if let Some(after) = transition.with_log(ReportedLog { broker, start, end, last_epoch }).finish() {
            draft.push(Record::Partition(after.to_record(id, index)));
        }
    }
    Ok(PartitionResult { partition_index: index.0, ..Default::default() })
}

/// Checks that the proposal is based on the partition's current state.
fn check_epochs(partition: &Partition, leader: BrokerId, proposal: &PartitionData) -> Result<(), ErrorCode> {
    if proposal.leader_epoch > partition.leader_epoch.0 || proposal.partition_epoch > partition.partition_epoch.0 {
        // The leader has seen newer metadata than this controller, so another controller is active.
        return Err(ErrorCode::NotController);
    }
    if refuses("AlterPartition with a stale leader epoch", proposal.leader_epoch < partition.leader_epoch.0) {
        return Err(ErrorCode::FencedLeaderEpoch);
    }
    if refuses("AlterPartition from a non-leader", partition.leader != Some(leader)) {
        return Err(ErrorCode::InvalidRequest);
    }
    if proposal.partition_epoch < partition.partition_epoch.0 && !planted::is(Bug::StalePartitionEpoch) {
        return Err(ErrorCode::InvalidUpdateVersion);
    }
    Ok(())
}

/// Checks that the proposed members may be in the ISR.
fn check_members(
    image: &Image,
    partition: &Partition,
    leader: BrokerId,
    proposal: &PartitionData,
) -> Result<(), ErrorCode> {
    let isr: Vec<_> = members(proposal).collect();
    let has_duplicates = isr.iter().enumerate().any(|(at, member)| isr[..at].contains(member));
    let are_replicas = isr.iter().all(|member| partition.replicas.contains(member));
    let recovers = proposal.leader_recovery_state != 0;
    if has_duplicates
        || !are_replicas
        || !isr.contains(&leader)
        || recovers && (!partition.is_recovering || isr.len() > 1)
    {
        return Err(ErrorCode::InvalidRequest);
    }

    if proposal.is_synced && !partition.elr.is_empty() {
        // It is unknown what the ELR members have fsynced.
        return Err(ErrorCode::InvalidRequest);
    }

    let are_eligible = proposal.new_isr_with_epochs.iter().all(|member| is_eligible(image, partition, member));
    // In version 2, members come without their epochs.
    if are_eligible && proposal.new_isr.is_empty() { Ok(()) } else { Err(ErrorCode::IneligibleReplica) }
}

/// Whether a broker may be in the ISR. It must not have restarted since it caught up, and a new member must be neither
/// fenced nor shutting down.
fn is_eligible(image: &Image, partition: &Partition, member: &BrokerState) -> bool {
    let id = BrokerId(member.broker_id);
    let is_known = image.broker(id).is_some_and(|broker| broker.epoch == member.broker_epoch);
    (image.is_active(id) || partition.isr.contains(&id)) && (is_known || planted::is(Bug::StaleBrokerEpoch))
}

fn members(proposal: &PartitionData) -> impl Iterator<Item = BrokerId> {
    let with_epochs = proposal.new_isr_with_epochs.iter().map(|member| member.broker_id);
    with_epochs.chain(proposal.new_isr.iter().copied()).map(BrokerId)
}

/// The partition state for the response to the leader.
fn outcome(index: PartitionIndex, proposer: BrokerId, partition: &Partition) -> PartitionResult {
    let code = if partition.leader == Some(proposer) { ErrorCode::None } else { ErrorCode::NewLeaderElected };
    PartitionResult {
        partition_index: index.0,
        error_code: code.code(),
        leader_id: partition.leader.map_or(-1, |leader| leader.0),
        leader_epoch: partition.leader_epoch.0,
        isr: partition.isr.iter().map(|member| member.0).collect(),
        leader_recovery_state: i8::from(partition.is_recovering),
        partition_epoch: partition.partition_epoch.0,
    }
}

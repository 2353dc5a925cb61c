//! The transaction APIs that address partitions: WriteTxnMarkers and DescribeProducers.

use highwater_security::acl::{Operation, Resource};
use highwater_wire::describe_producers::{PartitionResponse, ProducerState, TopicResponse};
use highwater_wire::records::{ControlType, Marker};
use highwater_wire::write_txn_markers::{
    WritableTxnMarker, WritableTxnMarkerPartitionResult, WritableTxnMarkerResult, WritableTxnMarkerTopicResult,
};
use highwater_wire::{
    DescribeProducersRequest, DescribeProducersResponse, ErrorCode, WriteTxnMarkersRequest, WriteTxnMarkersResponse,
};

use crate::controller::check_topic_name;
use crate::gateway::call::Context;
use crate::gateway::gather::{Gather, by_owner};
use crate::gateway::repeated::merged_rows;
use crate::ids::{LeaderEpoch, Offset, PartitionId, Producer};
use crate::log::TransactionEnd;
use crate::message::{PartitionRequest, ProduceOutcome};
use crate::metadata::features::TRANSACTIONS_BUMP_EPOCHS;
use crate::txn::PartitionNames;

/// A WriteTxnMarkers request in progress.
pub(in crate::gateway) struct MarkersCall {
    markers: Vec<WritableTxnMarker>,
    pub outcomes: Gather<ProduceOutcome>,
}

/// A DescribeProducers request in progress.
pub(in crate::gateway) struct ProducersCall {
    partitions: PartitionNames,
    pub outcomes: Gather<Result<Vec<ProducerState>, ErrorCode>>,
}

impl MarkersCall {
    /// Sends the markers to the owners of their partitions.
    pub fn begin(context: &mut Context<'_>, WriteTxnMarkersRequest { markers }: WriteTxnMarkersRequest) -> Self {
        let allowed = match context.may(Operation::Alter, Resource::CLUSTER) {
            true => Ok(()),
            false => context.require(Operation::ClusterAction, Resource::CLUSTER),
        };
        let mut targets = Vec::new();
        for marker in &markers {
            let end = end_of(marker);
            for topic in &marker.topics {
                let allowed = allowed.and_then(|()| context.protect_audit_topic(Operation::Write, &topic.name));
                targets.extend(topic.partition_indexes.iter().enumerate().map(|(at, index)| {
                    let id = allowed.and_then(|()| find(context, (&topic.name, *index)))?;
                    Ok((id, (id, topic.leader_epochs.get(at).copied().map(LeaderEpoch), end?)))
                }));
            }
        }
        Self { outcomes: spread(context, targets, PartitionRequest::WriteMarkers), markers }
    }

    /// The response to a complete request.
    pub fn end(self) -> WriteTxnMarkersResponse {
        let mut codes = self
            .outcomes
            .finish()
            .into_iter()
            .map(|outcome| outcome.map_or_else(|rejection| rejection.code, |_| ErrorCode::None));

        let results = self.markers.into_iter().map(|marker| {
            let topics = marker.topics.into_iter().map(|topic| {
                let rows = topic.partition_indexes.into_iter().zip(codes.by_ref());
                let rows = rows.map(|(partition_index, code)| WritableTxnMarkerPartitionResult {
                    partition_index,
                    error_code: code.code(),
                });
                WritableTxnMarkerTopicResult { name: topic.name, partitions: rows.collect() }
            });
            WritableTxnMarkerResult { producer_id: marker.producer_id, topics: topics.collect() }
        });

        WriteTxnMarkersResponse {
            markers: merged_rows(results, |result| result.producer_id, |result| &mut result.topics),
        }
    }
}

impl ProducersCall {
    /// Asks the owners of the partitions, about each once.
    pub fn begin(context: &mut Context<'_>, request: &DescribeProducersRequest) -> Self {
        let partitions =
            PartitionNames::of_topics(request.topics.iter().map(|topic| (&topic.name, &topic.partition_indexes)));
        let targets = partitions.iter().map(|name| {
            check_topic_name(name.0).map_err(|_| ErrorCode::InvalidTopicException)?;
            context.require(Operation::Read, Resource::topic(name.0))?;
            find(context, name).map(|id| (id, id))
        });
        let targets = targets.collect();
        Self { outcomes: spread(context, targets, PartitionRequest::DescribeProducers), partitions }
    }

    /// The response to a complete request.
    pub fn end(self) -> DescribeProducersResponse {
        let mut outcomes = self.outcomes.finish().into_iter();
        let topics = self.partitions.topics().map(|(name, indexes)| {
            let rows = indexes.into_iter().zip(outcomes.by_ref()).map(|(partition_index, outcome)| match outcome {
                Ok(active_producers) => PartitionResponse { partition_index, active_producers, ..Default::default() },
                Err(code) => PartitionResponse { partition_index, error_code: code.code(), ..Default::default() },
            });
            TopicResponse { name, partitions: rows.collect() }
        });
        DescribeProducersResponse { topics: topics.collect(), ..Default::default() }
    }
}

fn end_of(marker: &WritableTxnMarker) -> Result<TransactionEnd, ErrorCode> {
    if marker.producer_id < 0 || marker.producer_epoch < 0 {
        return Err(ErrorCode::InvalidRequest);
    }
    Ok(TransactionEnd {
        producer: Producer::new(marker.producer_id, marker.producer_epoch),
        marker: Marker {
            control: ControlType::of(marker.transaction_result),
            coordinator_epoch: marker.coordinator_epoch,
        },
        bumps_epoch: i16::from(marker.transaction_version) >= TRANSACTIONS_BUMP_EPOCHS,
        decision: (marker.decision >= 0).then_some(Offset(marker.decision)),
    })
}

fn find(context: &Context<'_>, name: (&str, i32)) -> Result<PartitionId, ErrorCode> {
    context.image.partition_named(name).map(|(id, _)| id).ok_or(ErrorCode::UnknownTopicOrPartition)
}

/// Asks the owner of each target that is not rejected already.
fn spread<T, O, E: From<ErrorCode>>(
    context: &mut Context<'_>,
    targets: Vec<Result<(PartitionId, T), ErrorCode>>,
    request: fn(Vec<T>) -> PartitionRequest,
) -> Gather<Result<O, E>> {
    let mut outcomes = Gather::new(targets.len());
    let mut found = Vec::new();
    for (index, target) in targets.into_iter().enumerate() {
        match target {
            Ok((id, target)) => found.push((index, id, target)),
            Err(code) => outcomes.set(index, Err(code.into())),
        }
    }
    for (shard, (indexes, targets)) in by_owner(found, context.shards) {
        outcomes.expect(context.ask(shard, request(targets)), indexes);
    }
    outcomes
}

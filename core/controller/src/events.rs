//! The controller's events, for logs and metrics.

use highwater_base::ids::{BrokerId, KeyVersion, LeaderEpoch, Offset, PartitionId, PartitionIndex, TopicId};
use highwater_metadata::features::METADATA_FEATURE;
use highwater_metadata::record::{PartitionRecord, Record};
use highwater_metadata::replicated::Origin;
use highwater_metadata::{DataKeyRecord, Image};
use highwater_security::encryption::MasterKeyId;
use highwater_wire::ErrorCode;

use super::ControllerRequest;
use super::ControllerResponse;
use crate::quorum::QuorumEvent;

/// A decision of the active controller, or a request that it rejected.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ControllerEvent {
    /// A broker has registered. It leads no partition until it is unfenced.
    BrokerRegistered {
        /// The broker.
        broker: BrokerId,
        /// The broker epoch.
        broker_epoch: i64,
    },
    /// A broker may lead partitions and join ISRs.
    BrokerUnfenced {
        /// The broker.
        broker: BrokerId,
    },
    /// A broker is fenced: it leads no partition and is in no ISR.
    BrokerFenced {
        /// The broker.
        broker: BrokerId,
        /// Whether it had begun a controlled shutdown.
        was_stopping: bool,
    },
    /// A broker is unregistered.
    BrokerUnregistered {
        /// The broker.
        broker: BrokerId,
    },
    /// A leader was elected that may lack acknowledged records.
    UncleanLeaderElected {
        /// The partition.
        partition: PartitionId,
        /// The topic's name.
        topic: String,
        /// The new leader.
        leader: BrokerId,
        /// Its leader epoch.
        leader_epoch: LeaderEpoch,
    },
    /// A leader was replaced without having confirmed its successor, which may lack records written with `acks=1`.
    HandoverTimedOut {
        /// The partition.
        partition: PartitionId,
        /// The topic's name.
        topic: String,
    },
    /// A topic's new records are encrypted with a new data key.
    DataKeyAdded {
        /// The topic's name.
        topic: String,
        /// The key's version.
        version: KeyVersion,
    },
    /// An encrypted topic is deleted, and its keys are to be erased.
    DataKeysRetired {
        /// The topic's id.
        topic_id: TopicId,
        /// Its name.
        topic: String,
        /// The offset in the metadata log.
        offset: Offset,
    },
    /// The data keys are rewrapped with another master key. Their old wrapped forms are to be erased.
    MasterKeyChanged {
        /// The new master key.
        master_key: MasterKeyId,
        /// The offset in the metadata log.
        offset: Offset,
    },
    /// The cluster has reached the capability level of this version.
    UpgradeCompleted,
    /// A broker's registration was rejected.
    RegistrationRefused {
        /// The broker id in the request.
        broker: BrokerId,
        /// The reason.
        reason: ErrorCode,
    },
    /// A heartbeat with a stale broker epoch was rejected.
    StaleBrokerRefused {
        /// The broker.
        broker: BrokerId,
        /// The broker epoch.
        broker_epoch: i64,
    },
    /// A node's request to join the quorum was rejected.
    JoinRefused {
        /// The node id in the request.
        node: BrokerId,
        /// The reason.
        reason: String,
    },
}

/// What a [`QuorumHost`](crate::QuorumHost) reports.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum HostEvent {
    /// A decision was committed, or a request was rejected.
    Controller(ControllerEvent),
    /// The state of this node's member of the quorum has changed.
    Quorum(QuorumEvent),
    /// No file of this node still holds a wrapped key that was retired up to an offset.
    KeysErased {
        /// The offset in the metadata log.
        offset: Offset,
    },
}

/// The events to report once these records are committed.
pub(super) fn of_records(image: &Image, records: &[Record]) -> Vec<ControllerEvent> {
    let mut events: Vec<_> = records.iter().filter_map(|record| of_record(image, record)).collect();
    events.dedup();
    events
}

fn of_record(image: &Image, record: &Record) -> Option<ControllerEvent> {
    match record {
        Record::Broker(record) => Some(ControllerEvent::BrokerRegistered {
            broker: BrokerId(record.broker_id),
            broker_epoch: record.epoch.unwrap_or(image.offset().0),
        }),
        Record::BrokerChange(record) => {
            let broker = BrokerId(record.broker_id);
            let was_stopping = image.broker(broker).is_some_and(|known| known.stopping_since.is_some());
            record.is_fenced.map(|is_fenced| match is_fenced {
                true => ControllerEvent::BrokerFenced { broker, was_stopping },
                false => ControllerEvent::BrokerUnfenced { broker },
            })
        }
        Record::RemoveBroker(record) => {
            Some(ControllerEvent::BrokerUnregistered { broker: BrokerId(record.broker_id) })
        }
        Record::Partition(record) => unclean(image, record),
        Record::DataKey(record) => of_data_key(image, record),
        Record::RemoveTopic(record) => {
            let topic = image.topic_by_id(record.topic_id.into()).filter(|topic| topic.keys.is_some())?;
            let offset = image.offset().advanced(1);
            Some(ControllerEvent::DataKeysRetired { topic_id: topic.id, topic: topic.name.to_string(), offset })
        }
        Record::Feature(record) => {
            let is_bootstrap = image.cluster_id().is_empty();
            (record.name == METADATA_FEATURE && !is_bootstrap).then_some(ControllerEvent::UpgradeCompleted)
        }
        Record::Cluster(_)
        | Record::Topic(_)
        | Record::KeysRetired(_)
        | Record::Restore(_)
        | Record::Leaps(_)
        | Record::Config(_)
        | Record::Bucket(_)
        | Record::RemoteLog(_)
        | Record::ReplicationGoal(_)
        | Record::RetiredLog(_)
        | Record::ProducerIds(_)
        | Record::Roster(_)
        | Record::Credential(_)
        | Record::Acl(_)
        | Record::Token(_)
        | Record::Quota(_) => None,
    }
}

/// The event for a new or rewrapped data key of an existing topic.
fn of_data_key(image: &Image, record: &DataKeyRecord) -> Option<ControllerEvent> {
    let topic = image.topic_by_id(record.topic_id.into())?;
    let version = KeyVersion(record.version);
    if version > topic.keys.as_ref()?.newest() {
        return Some(ControllerEvent::DataKeyAdded { topic: topic.name.to_string(), version });
    }
    let master_key = MasterKeyId(record.master_key_id);
    Some(ControllerEvent::MasterKeyChanged { master_key, offset: image.offset().advanced(1) })
}

/// The event for an unclean election, if the record is one.
fn unclean(image: &Image, record: &PartitionRecord) -> Option<ControllerEvent> {
    let partition = PartitionId { topic: record.topic_id.into(), index: PartitionIndex(record.index) };
    let topic = image.topic_by_id(partition.topic)?;
    let before = topic.partition(partition.index)?;
    let leader = BrokerId(record.leader);
    let was_complete = before.isr.contains(&leader) || before.elr.contains(&leader);
    // The decision that completes a reassignment may add a new replica to the ISR and elect it. That leader is not
    // recovering.
    (record.leader >= 0 && record.is_recovering && !was_complete).then(|| ControllerEvent::UncleanLeaderElected {
        partition,
        topic: topic.name.to_string(),
        leader,
        leader_epoch: LeaderEpoch(record.leader_epoch),
    })
}

/// The event for a record of a timeout, if it replaces a leader that was handing over.
pub(super) fn of_late_handover(image: &Image, record: &Record) -> Option<ControllerEvent> {
    let Record::Partition(record) = record else { return None };
    let partition = PartitionId { topic: record.topic_id.into(), index: PartitionIndex(record.index) };
    let topic = image.topic_by_id(partition.topic)?;
    let before = topic.partition(partition.index)?;
    (before.successor.is_some() && before.leader != Some(BrokerId(record.leader)))
        .then(|| ControllerEvent::HandoverTimedOut { partition, topic: topic.name.to_string() })
}

/// The event for a rejected registration or heartbeat.
pub(super) fn of_rejection(
    request: &ControllerRequest,
    replies: &[(Origin, ControllerResponse)],
) -> Option<ControllerEvent> {
    let (_, response) = replies.first()?;
    match (request, response) {
        (ControllerRequest::BrokerRegistration(request), ControllerResponse::BrokerRegistration(response)) => {
            let reason = ErrorCode::try_from(response.error_code).unwrap_or(ErrorCode::UnknownServerError);
            let broker = BrokerId(request.broker_id);
            (reason != ErrorCode::None).then_some(ControllerEvent::RegistrationRefused { broker, reason })
        }
        (ControllerRequest::BrokerHeartbeat(request), ControllerResponse::BrokerHeartbeat(response)) => {
            let is_stale = response.error_code == ErrorCode::StaleBrokerEpoch.code();
            let broker = BrokerId(request.broker_id);
            let broker_epoch = request.broker_epoch;
            is_stale.then_some(ControllerEvent::StaleBrokerRefused { broker, broker_epoch })
        }
        _ => None,
    }
}

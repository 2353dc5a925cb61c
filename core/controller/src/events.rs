//! What people want to hear of the controller's decisions.

use highwater_base::ids::{BrokerId, KeyVersion, LeaderEpoch, Offset, PartitionId, PartitionIndex, TopicId};
use highwater_metadata::record::{PartitionRecord, Record};
use highwater_metadata::replicated::Origin;
use highwater_metadata::{DataKeyRecord, Image};
use highwater_security::encryption::MasterKeyId;
use highwater_wire::ErrorCode;

use super::ControllerRequest;
use super::ControllerResponse;
use crate::quorum::QuorumEvent;

/// Something that the active controller has decided, or refused.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ControllerEvent {
    /// A broker has started. It leads nothing before it is unfenced.
    BrokerRegistered {
        /// Which.
        broker: BrokerId,
        /// The epoch of this start.
        broker_epoch: i64,
    },
    /// A broker may lead, and be in sync.
    BrokerUnfenced {
        /// Which.
        broker: BrokerId,
    },
    /// A broker leads nothing and is in no ISR any more: it has fallen silent.
    BrokerFenced {
        /// Which.
        broker: BrokerId,
    },
    /// A broker is forgotten.
    BrokerUnregistered {
        /// Which.
        broker: BrokerId,
    },
    /// A leader was elected that may lack what was acknowledged.
    UncleanLeaderElected {
        /// Of which partition.
        partition: PartitionId,
        /// The topic's name.
        topic: String,
        /// Who.
        leader: BrokerId,
        /// In which epoch.
        leader_epoch: LeaderEpoch,
    },
    /// What is written to a topic is encrypted with a new data key.
    DataKeyAdded {
        /// The topic's name.
        topic: String,
        /// The key's.
        version: KeyVersion,
    },
    /// An encrypted topic is deleted, and its keys are to be erased.
    DataKeysRetired {
        /// Which.
        topic_id: TopicId,
        /// Its name.
        topic: String,
        /// Where in the metadata log.
        offset: Offset,
    },
    /// Data keys are wrapped by another master key; as they were wrapped before, they are to be erased.
    MasterKeyChanged {
        /// By which.
        master_key: MasterKeyId,
        /// Where in the metadata log.
        offset: Offset,
    },
    /// A process may not be a broker of this cluster.
    RegistrationRefused {
        /// Which broker it says that it is.
        broker: BrokerId,
        /// Why.
        reason: ErrorCode,
    },
    /// A process speaks for a start of its broker that is not the newest.
    StaleBrokerRefused {
        /// Which.
        broker: BrokerId,
        /// The epoch of its start.
        broker_epoch: i64,
    },
    /// A node may not be a member of this cluster's quorum.
    JoinRefused {
        /// Which node it says that it is.
        node: BrokerId,
        /// Why.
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
        /// In the metadata log.
        offset: Offset,
    },
}

/// What these records do to an image that people want to hear of, once they are committed.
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
            record.is_fenced.map(|is_fenced| match is_fenced {
                true => ControllerEvent::BrokerFenced { broker },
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
        Record::Cluster(_)
        | Record::Topic(_)
        | Record::KeysRetired(_)
        | Record::Config(_)
        | Record::ProducerIds(_)
        | Record::Roster(_)
        | Record::Feature(_)
        | Record::Credential(_)
        | Record::Acl(_)
        | Record::Token(_)
        | Record::Quota(_) => None,
    }
}

/// What becomes of the keys of a topic that is there.
fn of_data_key(image: &Image, record: &DataKeyRecord) -> Option<ControllerEvent> {
    let (topic, version) = (image.topic_by_id(record.topic_id.into())?, KeyVersion(record.version));
    if version > topic.keys.as_ref()?.newest() {
        return Some(ControllerEvent::DataKeyAdded { topic: topic.name.to_string(), version });
    }
    let master_key = MasterKeyId(record.master_key_id);
    Some(ControllerEvent::MasterKeyChanged { master_key, offset: image.offset().advanced(1) })
}

/// Whether the partition gets a leader that nobody knew to have everything.
fn unclean(image: &Image, record: &PartitionRecord) -> Option<ControllerEvent> {
    let partition = PartitionId { topic: record.topic_id.into(), index: PartitionIndex(record.index) };
    let topic = image.topic_by_id(partition.topic)?;
    let before = topic.partition(partition.index)?;
    let leader = BrokerId(record.leader);
    let was_complete = before.isr.contains(&leader) || before.elr.contains(&leader);
    // The decision that ends a move may take a new replica into the ISR and elect it: that one is not recovering.
    (record.leader >= 0 && record.is_recovering && !was_complete).then(|| ControllerEvent::UncleanLeaderElected {
        partition,
        topic: topic.name.to_string(),
        leader,
        leader_epoch: LeaderEpoch(record.leader_epoch),
    })
}

/// What was refused of a request, if people want to hear of that.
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
            let (broker, broker_epoch) = (BrokerId(request.broker_id), request.broker_epoch);
            is_stale.then_some(ControllerEvent::StaleBrokerRefused { broker, broker_epoch })
        }
        _ => None,
    }
}

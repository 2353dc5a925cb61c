//! Cluster bootstrap, broker registration and producer id allocation.

use std::collections::{BTreeMap, BTreeSet};

use highwater_base::ids::{BrokerId, Incarnation, Offset, PartitionId, PartitionIndex, RaftId, TopicId};
use highwater_base::limits::PRODUCER_IDS_PER_BLOCK;
use highwater_base::planted::{self, Bug, refuses};
use highwater_base::time::Instant;
use highwater_metadata::config::{BrokerConfig, Flush};
use highwater_metadata::features::{CapabilityLevel, SUPPORTED};
use highwater_metadata::record::{
    BrokerRecord, ClusterRecord, CredentialRecord, Endpoint, Id, ProducerIdsRecord, Record,
};
use highwater_metadata::{Broker, Image};
use highwater_security::encryption::{MasterKey, MasterKeyId};
use highwater_wire::broker_registration::{
    BrokerRegistrationRequest, BrokerRegistrationResponse, Feature, Listener, Replicas,
};
use highwater_wire::{AllocateProducerIdsRequest, AllocateProducerIdsResponse, ErrorCode, Uuid};

use super::draft::Draft;
use super::features;
use super::liveness::{Liveness, Soft, deadline};
use super::roster;
use super::transition::{Transition, transition_each};

/// A broker that has started.
#[derive(Clone, Debug, PartialEq)]
pub struct Registration {
    /// Its `node.id`.
    pub broker: BrokerId,
    /// The incarnation of its process.
    pub incarnation: Incarnation,
    /// Its data directory.
    pub directory_id: u128,
    /// `broker.rack`.
    pub rack: Option<String>,
    /// Where it can be reached, by the listener's name.
    pub endpoints: Vec<Endpoint>,
    /// Its broker epoch at its last clean shutdown, if it has lost no data from the page cache since.
    pub previous_epoch: Option<i64>,
    /// The replicas that have lost their logs.
    pub lost: BTreeSet<PartitionId>,
    /// If the data directory is not the registered one: the partitions in it that have no other replica.
    pub sole: BTreeSet<PartitionId>,
    /// Identifies the period in which its page cache has lost no data, if known.
    pub page_cache_id: Option<u128>,
    /// The capability level of its version.
    pub capability_level: CapabilityLevel,
    /// Its master keys, the preferred one first.
    pub master_keys: Vec<MasterKeyId>,
    /// The number of its data shards; 0 if it is not known.
    pub shards: u16,
    /// The starts that its data directory knows of.
    pub starts: Starts,
}

/// The numbers of a data directory's last two starts. They grow by random steps, so those of two copies differ.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Starts {
    /// The last one that the directory knows to be registered.
    pub confirmed: i64,
    /// The one with which it registers, until that is confirmed.
    pub current: i64,
}

impl Starts {
    /// Whether a registered start shows that the directory is an old copy.
    pub fn have_missed(self, registered: i64) -> bool {
        registered > self.confirmed && registered != self.current
    }
}

impl Registration {
    /// The registration of a broker that was started with this configuration.
    pub fn new(config: &BrokerConfig, incarnation: Incarnation, directory_id: u128) -> Self {
        let mut endpoints: Vec<Endpoint> = Vec::new();
        for listener in &config.listeners {
            if endpoints.iter().all(|endpoint| endpoint.listener != listener.name) {
                endpoints.push(Endpoint {
                    listener: listener.name.clone(),
                    host: listener.advertised_host.clone(),
                    port: listener.advertised_port.into(),
                    security_protocol: listener.protocol.code().into(),
                });
            }
        }

        Self {
            broker: config.node_id,
            incarnation,
            directory_id,
            rack: config.rack.clone(),
            endpoints,
            previous_epoch: None,
            lost: BTreeSet::new(),
            sole: BTreeSet::new(),
            page_cache_id: None,
            capability_level: CapabilityLevel::OWN,
            master_keys: config.encryption.master_keys.iter().map(MasterKey::id).collect(),
            shards: config.num_shards,
            starts: Starts::default(),
        }
    }

    /// Parses a BrokerRegistration request.
    ///
    /// # Errors
    /// The request does not name exactly one data directory.
    pub fn from_request(request: &BrokerRegistrationRequest) -> Result<Self, ErrorCode> {
        let [named] = request.log_dirs[..] else { return Err(ErrorCode::InvalidRegistration) };
        let directory_id = if request.directory_id == Uuid::ZERO { named } else { request.directory_id };

        let endpoint = |listener: &Listener| Endpoint {
            listener: listener.name.clone(),
            host: listener.host.clone(),
            port: listener.port.into(),
            security_protocol: listener.security_protocol.into(),
        };

        Ok(Self {
            broker: BrokerId(request.broker_id),
            incarnation: Incarnation(request.incarnation_id.0),
            directory_id: directory_id.0,
            rack: request.rack.clone(),
            endpoints: request.listeners.iter().map(endpoint).collect(),
            previous_epoch: Some(request.previous_broker_epoch).filter(|epoch| *epoch >= 0),
            lost: from_wire(&request.lost_replicas),
            sole: from_wire(&request.sole_replicas),
            page_cache_id: Some(request.page_cache_id.0).filter(|id| *id != 0),
            capability_level: CapabilityLevel(request.capability_level),
            master_keys: request.master_keys.iter().map(|id| MasterKeyId(id.cast_unsigned())).collect(),
            shards: request.shards,
            starts: Starts { confirmed: request.confirmed_start, current: request.start },
        })
    }

    /// Builds the BrokerRegistration request.
    pub fn to_request(&self, cluster_id: &str) -> BrokerRegistrationRequest {
        let listeners = self.endpoints.iter().map(|endpoint| Listener {
            name: endpoint.listener.clone(),
            host: endpoint.host.clone(),
            port: u16::try_from(endpoint.port).expect("it was a listener's"),
            security_protocol: i16::try_from(endpoint.security_protocol).expect("it was a listener's"),
        });

        BrokerRegistrationRequest {
            broker_id: self.broker.0,
            cluster_id: cluster_id.to_owned(),
            incarnation_id: Uuid(self.incarnation.0),
            listeners: listeners.collect(),
            features: SUPPORTED
                .map(|(name, levels)| Feature {
                    name: name.to_owned(),
                    min_supported_version: *levels.start(),
                    max_supported_version: *levels.end(),
                })
                .into(),
            rack: self.rack.clone(),
            log_dirs: vec![Uuid(self.directory_id)],
            previous_broker_epoch: self.previous_epoch.unwrap_or(-1),
            lost_replicas: to_wire(&self.lost),
            sole_replicas: to_wire(&self.sole),
            page_cache_id: Uuid(self.page_cache_id.unwrap_or(0)),
            capability_level: self.capability_level.0,
            master_keys: self.master_keys.iter().map(|id| id.0.cast_signed()).collect(),
            shards: self.shards,
            start: self.starts.current,
            confirmed_start: self.starts.confirmed,
            ..Default::default()
        }
    }
}

fn from_wire(replicas: &[Replicas]) -> BTreeSet<PartitionId> {
    let of_topic = |replicas: &Replicas| {
        let topic = TopicId(replicas.topic_id.0);
        replicas.partitions.clone().into_iter().map(move |index| PartitionId { topic, index: PartitionIndex(index) })
    };
    replicas.iter().flat_map(of_topic).collect()
}

fn to_wire(replicas: &BTreeSet<PartitionId>) -> Vec<Replicas> {
    let mut topics = BTreeMap::<_, Vec<i32>>::new();
    for replica in replicas {
        topics.entry(replica.topic).or_default().push(replica.index.0);
    }
    topics.into_iter().map(|(topic, partitions)| Replicas { topic_id: Uuid(topic.0), partitions }).collect()
}

/// Decides the first records of a new cluster.
pub(super) fn decide_bootstrap(draft: &mut Draft, cluster_id: &str, founder: Option<RaftId>) {
    assert!(draft.image().cluster_id().is_empty(), "a cluster is founded once");
    draft.push(Record::Cluster(ClusterRecord {
        cluster_id: cluster_id.to_owned(),
        founder: founder.map_or(0, |founder| founder.0),
    }));
    features::decide_own_level(draft);

    if let Some((user, credentials)) = draft.image().broker_config().access.administrator.clone() {
        for credential in &credentials {
            draft.push(Record::Credential(CredentialRecord::new(&user, credential, true)));
        }
    }
}

/// Decides a BrokerRegistration request.
pub(super) fn decide_request(
    draft: &mut Draft,
    liveness: &Liveness,
    now: Instant,
    request: &BrokerRegistrationRequest,
) -> BrokerRegistrationResponse {
    let registration = match request.cluster_id == draft.image().cluster_id() {
        true => Registration::from_request(request),
        false => Err(ErrorCode::InconsistentClusterId),
    };

    match registration {
        Ok(registration) if registration.capability_level < CapabilityLevel::required_by(draft.image()) => {
            reject_registration(ErrorCode::UnsupportedVersion)
        }
        Ok(registration) if roster::check_key(draft.image(), registration.broker).is_err() => {
            reject_registration(ErrorCode::ClusterAuthorizationFailed)
        }
        Ok(registration) if is_duplicate(draft.image(), liveness, now, &registration) => {
            reject_registration(ErrorCode::DuplicateBrokerRegistration)
        }
        Ok(registration) if is_rolled_back(draft.image(), &registration) => {
            reject_registration(ErrorCode::StaleBrokerEpoch)
        }
        Ok(registration) => {
            let broker_epoch = decide_registration(draft, &registration);
            BrokerRegistrationResponse { broker_epoch, ..Default::default() }
        }
        Err(code) => reject_registration(code),
    }
}

/// Whether another live process has the broker's id. Only one process can use a directory at a time, so a registration
/// with the same directory replaces its predecessor.
fn is_duplicate(image: &Image, liveness: &Liveness, now: Instant, registration: &Registration) -> bool {
    let Some(before) = image.broker(registration.broker) else { return false };
    // After a process pause all sessions look expired, and the controller fences no broker before it has read its
    // pending input.
    let awaits_fence = !before.is_fenced && before.id != image.broker_config().node_id;
    before.directory_id != registration.directory_id
        && (awaits_fence || liveness.is_alive(image, before.id, now))
        && !planted::is(Bug::RegistrationUnchecked)
}

/// Whether the directory has been registered in a start that it does not know of. Version 0.1.6 numbers no starts.
fn is_rolled_back(image: &Image, registration: &Registration) -> bool {
    let before = image.broker(registration.broker).filter(|before| before.directory_id == registration.directory_id);
    registration.capability_level >= CapabilityLevel::OWN
        && before.is_some_and(|before| registration.starts.have_missed(before.start))
}

/// Rejects a registration.
pub(super) fn reject_registration(code: ErrorCode) -> BrokerRegistrationResponse {
    BrokerRegistrationResponse { error_code: code.code(), ..Default::default() }
}

/// A successful registration starts the broker's session.
pub(super) fn contact(
    image: &Image,
    now: Instant,
    request: &BrokerRegistrationRequest,
    response: &BrokerRegistrationResponse,
) -> Option<Soft> {
    (response.error_code == 0).then(|| Soft::Heartbeat {
        broker: BrokerId(request.broker_id),
        epoch: response.broker_epoch,
        deadline: deadline(image, now),
        metadata_offset: Offset(-1),
    })
}

/// Decides a registration, and returns the broker epoch. Each partition that the broker led gets a new leader epoch,
/// because a new incarnation may have lost what it promised in the old one. The broker is fenced until it has caught up
/// with the metadata, unless it is the active controller.
pub(super) fn decide_registration(draft: &mut Draft, registration: &Registration) -> i64 {
    let id = registration.broker;
    let before = draft.image().broker(id).cloned();

    // A retried request gets the same epoch.
    if let Some(before) = before.as_ref().filter(|before| before.incarnation == registration.incarnation) {
        return before.epoch;
    }

    let epoch = draft.offset().0;
    draft.push(Record::Broker(BrokerRecord {
        broker_id: id.0,
        incarnation: registration.incarnation.into(),
        directory_id: Id::new(registration.directory_id),
        start: registration.starts.current,
        rack: registration.rack.clone(),
        endpoints: registration.endpoints.clone(),
        epoch: Some(epoch),
        is_fenced: id != draft.image().broker_config().node_id,
        stopping_since: None,
        is_disk_full: false,
        is_drained: before.as_ref().is_some_and(|before| before.is_drained),
        page_cache_id: registration.page_cache_id.map(Id::new),
        capability_level: registration.capability_level.0.into(),
        master_keys: registration.master_keys.iter().map(|id| id.0).collect(),
        shards: registration.shards.into(),
    }));

    let loss = Loss::of(registration, before.as_ref());
    let is_unverified = loss == Loss::PageCache && !planted::is(Bug::UnverifiedReplicaLeads);

    // A replica that may have lost acknowledged records must not be elected as if it were complete.
    transition_each(
        draft,
        |_, partition| partition.replicas.contains(&id),
        |partition, transition| {
            let is_leader = transition.before().leader == Some(id);
            let is_lost = loss.concerns(&transition, registration, partition);
            let transition = match is_lost {
                true => transition.without(id),
                false if is_unverified && transition.before().replicas.len() > 1 => transition.unverified(id),
                false => transition,
            };
            if is_leader && !planted::is(Bug::EpochResumed) { transition.in_new_leader_epoch() } else { transition }
        },
    );
    epoch
}

/// The acknowledged data that a broker may have lost, besides the replicas that it reports as lost. Affected replicas
/// no longer count as complete. Fsynced data is lost only with its directory: a broker that finds it corrupt does not
/// start.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Loss {
    Nothing,
    /// Data that was not fsynced, and the last write of a log if it was damaged.
    PageCache,
    Everything,
}

impl Loss {
    fn of(registration: &Registration, before: Option<&Broker>) -> Self {
        // An unregistered broker is in no ISR or ELR.
        let Some(before) = before else { return Self::Nothing };
        if registration.directory_id != before.directory_id {
            Self::Everything
        } else if registration.previous_epoch == Some(before.epoch)
            || registration.previous_epoch.is_some() && planted::is(Bug::CleanStopOfAnyStart)
            || has_kept_page_cache(registration, before)
        {
            Self::Nothing
        } else {
            Self::PageCache
        }
    }

    /// Whether the loss affects the replica of this partition. A sole replica that still has data stays eligible, since
    /// there is no better one to wait for.
    fn concerns(self, transition: &Transition<'_>, registration: &Registration, id: PartitionId) -> bool {
        let is_sole = transition.before().replicas.len() == 1;
        if registration.lost.contains(&id) && !planted::is(Bug::LostReplicaKept) {
            return true;
        }
        match self {
            Self::Nothing => false,
            Self::PageCache => {
                let is_cached = transition.before().is_cached && !planted::is(Bug::CachedRecordsForgotten);
                let is_concerned = transition.topic().config.flush == Flush::PageCache || is_cached;
                is_concerned && !is_sole && !planted::is(Bug::UncleanReplicaKept)
            }
            Self::Everything => !(is_sole && registration.sole.contains(&id)),
        }
    }
}

/// Whether only the broker's process has restarted since its last registration, and not its machine.
fn has_kept_page_cache(registration: &Registration, before: &Broker) -> bool {
    let is_same = registration.page_cache_id == before.page_cache_id;
    registration.page_cache_id.is_some() && is_same && !planted::is(Bug::KillCountsAsPowerLoss)
}

/// Allocates a block of producer ids to a broker.
pub(super) fn decide_producer_ids(
    draft: &mut Draft,
    request: &AllocateProducerIdsRequest,
) -> AllocateProducerIdsResponse {
    match allocate(draft, BrokerId(request.broker_id), request.broker_epoch) {
        Ok(producer_id_start) => AllocateProducerIdsResponse {
            producer_id_start,
            producer_id_len: PRODUCER_IDS_PER_BLOCK as i32,
            ..Default::default()
        },
        Err(error) => reject_producer_ids(error),
    }
}

/// Rejects an AllocateProducerIds request.
pub(super) fn reject_producer_ids(error: ErrorCode) -> AllocateProducerIdsResponse {
    AllocateProducerIdsResponse { error_code: error.code(), ..Default::default() }
}

fn allocate(draft: &mut Draft, id: BrokerId, epoch: i64) -> Result<i64, ErrorCode> {
    let broker = draft.image().broker(id).ok_or(ErrorCode::BrokerIdNotRegistered)?;
    if refuses("AllocateProducerIds with a stale broker epoch", broker.epoch != epoch) {
        return Err(ErrorCode::StaleBrokerEpoch);
    }
    let first = draft.image().next_producer_id();
    let next_producer_id = first.checked_add(PRODUCER_IDS_PER_BLOCK).ok_or(ErrorCode::UnknownServerError)?;
    if !planted::is(Bug::ProducerIdsGivenTwice) {
        draft.push(Record::ProducerIds(ProducerIdsRecord { broker_id: id.0, next_producer_id }));
    }
    Ok(first)
}

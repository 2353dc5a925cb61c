//! Turns the metadata of a restore point into that of a new cluster with one node.

use std::collections::BTreeMap;
use std::sync::Arc;

use highwater_security::encryption::{DataKey, Seed};
use rand_chacha::ChaCha12Rng;
use rand_chacha::rand_core::Rng as _;

use super::RestoreError;
use super::plan::{Plan, is_covered};
use crate::config::Configs;
use crate::controller::draw_id;
use crate::ids::{KeyVersion, Offset, RaftId, TopicId};
use crate::metadata::record::{
    ClusterRecord, ConfigOwner, ConfigRecord, CredentialRecord, Id, PartitionRecord, ProducerIdsRecord, Record,
    TopicRecord,
};
use crate::metadata::remote::{Bucket, RESTORE_EPOCH_STEP, RESTORE_PRODUCER_ID_STEP, RemoteLog, ReplicationGoal};
use crate::metadata::restore::{PRODUCER_IDS_PER_SECOND, Restore};
use crate::metadata::{DataKeyRecord, Image, Topic};
use crate::time::WallMs;

/// With more generations in a bucket, leader epochs could overflow.
const GENERATIONS_MAX: usize = 8192;

/// Builds the metadata of a new cluster with one node from that of a restore point.
pub(super) struct Rebuild<'a> {
    old: &'a Image,
    overrides: &'a BTreeMap<String, Configs>,
    /// The number of generations in the bucket. Each restore adds one, so it gives each a range of epochs and ids.
    generations: usize,
    restore: Restore,
    /// The new ids of the uncovered topics.
    new_ids: BTreeMap<Id, Id>,
    key_seed: Seed,
}

impl<'a> Rebuild<'a> {
    pub(super) fn new(plan: &'a Plan, generations: usize, now: WallMs, random: &mut ChaCha12Rng) -> Self {
        let Plan { image: old, point, overrides, .. } = plan;
        let uncovered = old.topics().filter(|topic| !is_covered(point, topic));
        let new_ids = uncovered.map(|topic| (topic.id.into(), Id::new(draw_id(random)))).collect();
        let mut key_seed = Seed::default();
        random.fill_bytes(&mut key_seed.0);
        let ends: BTreeMap<_, _> = point.logs.iter().map(|log| (log.partition(), Offset(log.end))).collect();
        let restore = Restore::of(old, &ends, now);
        Self { old, overrides, generations, restore, new_ids, key_seed }
    }

    /// The image before the node's first registration, which elects it everywhere.
    pub(super) fn run(&self, founder: RaftId, bucket: Bucket) -> Result<Image, RestoreError> {
        if self.generations > GENERATIONS_MAX {
            return Err(RestoreError::Refused(format!("the bucket has more than {GENERATIONS_MAX} generations")));
        }
        let config = self.old.broker_config();
        let cluster_id = config.cluster_id.clone().unwrap_or_else(|| self.old.cluster_id().to_owned());
        let next_producer_id =
            self.raised(self.old.next_producer_id(), RESTORE_PRODUCER_ID_STEP, PRODUCER_IDS_PER_SECOND);

        let mut records = vec![
            Record::Cluster(ClusterRecord { cluster_id, founder: founder.0 }),
            Record::ProducerIds(ProducerIdsRecord { broker_id: -1, next_producer_id }),
            Record::Bucket(bucket),
            Record::Restore(self.restore.clone()),
        ];
        records.extend(self.old.to_records().into_iter().filter_map(|record| self.convert(record, bucket.generation)));
        records.extend(self.old.topics().filter_map(|topic| self.goal(topic)).map(Record::ReplicationGoal));
        for topic in self.old.topics() {
            for (key, value) in self.overrides.get(&*topic.name).cloned().unwrap_or_default() {
                let owner = Some(ConfigOwner::Topic(self.id(topic.id.into())));
                records.push(Record::Config(ConfigRecord { owner, key, value: Some(value) }));
            }
        }
        if let Some((user, credentials)) = &config.access.administrator {
            for credential in credentials {
                records.push(Record::Credential(CredentialRecord::new(user, credential, true)));
            }
        }
        Ok(Image::from_snapshot(Arc::clone(config), Offset(0), &records))
    }

    fn convert(&self, record: Record, generation: u64) -> Option<Record> {
        match record {
            Record::Topic(topic) => Some(Record::Topic(TopicRecord { topic_id: self.id(topic.topic_id), ..topic })),
            Record::Partition(partition) => Some(Record::Partition(self.partition(&partition))),
            Record::DataKey(key) => Some(Record::DataKey(self.data_key(key))),
            Record::Config(config) => self.config(config).map(Record::Config),
            Record::RemoteLog(pointer) => self.pointer(pointer, generation).map(Record::RemoteLog),
            Record::Feature(_) | Record::Credential(_) | Record::Acl(_) | Record::Token(_) | Record::Quota(_) => {
                Some(record)
            }
            Record::Cluster(_)
            | Record::ProducerIds(_)
            | Record::Bucket(_)
            | Record::ReplicationGoal(_)
            | Record::Broker(_)
            | Record::BrokerChange(_)
            | Record::RemoveBroker(_)
            | Record::RemoveTopic(_)
            | Record::KeysRetired(_)
            | Record::Restore(_)
            | Record::Leaps(_)
            | Record::Roster(_)
            | Record::RetiredLog(_) => None,
        }
    }

    fn partition(&self, old: &PartitionRecord) -> PartitionRecord {
        let node = self.old.broker_config().node_id.0;
        let leader_epoch = self.raised(old.leader_epoch.into(), RESTORE_EPOCH_STEP.into(), 1);
        PartitionRecord {
            topic_id: self.id(old.topic_id),
            index: old.index,
            replicas: vec![node],
            elr: vec![node],
            leader: -1,
            leader_epoch: i32::try_from(leader_epoch).expect("no partition changes 2^30 times"),
            isr_min: 1,
            ..PartitionRecord::default()
        }
    }

    /// An uncovered topic gets new keys, so that its old records cannot be read with them.
    fn data_key(&self, old: DataKeyRecord) -> DataKeyRecord {
        let Some(topic) = self.new_ids.get(&old.topic_id).map(|id| TopicId::from(*id)) else { return old };
        let master = self.old.broker_config().encryption.master_keys.iter().next();
        let version = KeyVersion(old.version);
        let key = DataKey::new(&self.key_seed, &DataKeyRecord::name(topic, version));
        DataKeyRecord::wrap(master.expect("the node has the topic's master key"), topic, version, &key)
    }

    fn config(&self, old: ConfigRecord) -> Option<ConfigRecord> {
        let owner = match old.owner? {
            ConfigOwner::Broker(_) => return None,
            // The throttles of a reassignment would slow the new replicas down.
            ConfigOwner::Topic(_) if old.key.ends_with(".replication.throttled.replicas") => return None,
            ConfigOwner::Topic(id) => ConfigOwner::Topic(self.id(id)),
            owner @ (ConfigOwner::AllBrokers(_) | ConfigOwner::Group(_) | ConfigOwner::Rules(_)) => owner,
        };
        Some(ConfigRecord { owner: Some(owner), ..old })
    }

    fn pointer(&self, mut pointer: RemoteLog, generation: u64) -> Option<RemoteLog> {
        if let Some(root) = &mut pointer.manifest.root {
            root.generation = generation;
        }
        (!self.new_ids.contains_key(&pointer.id.topic_id)).then_some(pointer)
    }

    fn goal(&self, topic: &Topic) -> Option<ReplicationGoal> {
        let factors = topic.partitions().map(|(_, partition)| partition.replicas_after().count());
        let factor = factors.chain(self.old.replication_goal(topic.id)).max().filter(|factor| *factor > 1)?;
        Some(ReplicationGoal { topic_id: self.id(topic.id.into()), factor: u32::try_from(factor).ok() })
    }

    fn id(&self, old: Id) -> Id {
        self.new_ids.get(&old).copied().unwrap_or(old)
    }

    /// A counter's value that is a step beyond the lost cluster's, and beyond that of every earlier restore. Those from
    /// backups have advanced it by `per_second` of the clock.
    fn raised(&self, old: i64, step: i64, per_second: i64) -> i64 {
        (old + step).max(2 * step * self.generations as i64 + per_second * i64::from(self.restore.clock))
    }
}

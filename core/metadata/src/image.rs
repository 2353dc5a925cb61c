//! The cluster metadata at one offset of the metadata log.
//!
//! An image is immutable once it is shared, and shares all unchanged data with its predecessor. So the latest appended
//! image, which the controller decides on, and the latest committed image, which everything else reads, together cost
//! little more than one.
//!
//! Invariants, asserted by [`Image::check`]:
//! * A topic has a name, an id, and partitions numbered from 0 without a gap.
//! * An encrypted topic has the data key that its configuration names, and no newer one.
//! * No two topics have names that differ in `.` and `_` only.
//! * Each partition satisfies the invariants of [`Partition`].
//! * Every member of an ISR is registered and not fenced.

mod access;
mod broker;
mod changes;
mod flaws;
mod journal;
mod partition;
mod remote;
mod settings;
mod totals;

use std::collections::BTreeMap;
use std::sync::Arc;

pub use access::Access;
pub use broker::Broker;
pub use flaws::Flawed;
use highwater_base::ids::{BrokerId, Offset, PartitionId, PartitionIndex, RaftId, TopicId};
use highwater_security::acl::Authorizer;
use journal::{Journal, Touched};
pub use partition::{Partition, ReportedLog};
use rpds::RedBlackTreeMapSync as Map;
use settings::Settings;
use totals::Totals;

use super::record::{
    BrokerChangeRecord, BrokerRecord, ClusterRecord, ConfigOwner, ConfigRecord, FeatureRecord, PartitionRecord,
    ProducerIdsRecord, Record, RemoveTopicRecord, TopicRecord,
};
use super::{DataKeyRecord, KeysRetiredRecord, Roster, TopicKeys, is_internal};
use crate::config::{
    BrokerConfig, Configs, Layers, MemberTimes, ShareGroupConfig, TopicConfig, TopicDefaults, resolve_group,
};
use crate::leaps::Leaps;
use crate::remote::{Bucket, LogId, RemoteLog};
use crate::restore::Restore;
use crate::rules::Rules;

/// Brokers, topics, partitions and configuration as of one offset of the metadata log.
#[derive(Clone, Debug, PartialEq)]
pub struct Image {
    offset: Offset,
    cluster_id: Arc<str>,
    founder: Option<RaftId>,
    last_restore: Arc<Restore>,
    leaps: Arc<Leaps>,
    /// Not a persistent map, whose iterators allocate: brokers are few, change rarely, and are listed at every input.
    brokers: Arc<BTreeMap<BrokerId, Arc<Broker>>>,
    topics: Map<TopicId, Arc<Topic>>,
    ids: Map<Arc<str>, TopicId>,
    collision_keys: Map<Arc<str>, TopicId>,
    broker_configs: Map<Option<BrokerId>, Arc<Configs>>,
    /// Only the groups with overrides.
    group_configs: Map<Arc<str>, Arc<ConfiguredGroup>>,
    rules: Rules,
    features: Map<Arc<str>, i32>,
    next_producer_id: i64,
    access: Arc<Access>,
    roster: Arc<Roster>,
    bucket: Bucket,
    retired_logs: Map<LogId, Offset>,
    replication_goals: Map<TopicId, u32>,
    totals: Totals,
    journal: Journal,
    keys_retired_at: Option<Offset>,
    broker: Arc<BrokerConfig>,
    topic_defaults: Arc<TopicDefaults>,
    /// Those that differ on other brokers, by their dynamic configuration. `None` stands for all that have none.
    other_defaults: Arc<[(Option<BrokerId>, TopicDefaults)]>,
    settings: Settings,
}

/// A topic.
#[derive(Clone, Debug, PartialEq)]
pub struct Topic {
    /// Its id, which is never reused.
    pub id: TopicId,
    /// Its name.
    pub name: Arc<str>,
    /// Its configuration overrides.
    pub configs: Arc<Configs>,
    /// Its effective configuration on this broker.
    pub config: Arc<TopicConfig>,
    /// Its data keys, if it is encrypted.
    pub keys: Option<Arc<TopicKeys>>,
    partitions: Map<PartitionIndex, Arc<Partition>>,
    remote_logs: Map<PartitionIndex, Arc<RemoteLog>>,
}

/// A group with a configuration of its own.
#[derive(Clone, Debug, PartialEq)]
struct ConfiguredGroup {
    configs: Arc<Configs>,
    times: MemberTimes,
    share: Arc<ShareGroupConfig>,
}

impl Image {
    /// The image before the first record, as this broker sees it.
    pub fn new(broker: Arc<BrokerConfig>) -> Self {
        let topic_defaults = Arc::new(broker.topic_defaults());
        Self {
            offset: Offset(-1),
            cluster_id: "".into(),
            founder: None,
            last_restore: Arc::default(),
            leaps: Arc::default(),
            brokers: Arc::default(),
            topics: Map::new_sync(),
            ids: Map::new_sync(),
            collision_keys: Map::new_sync(),
            broker_configs: Map::new_sync(),
            group_configs: Map::new_sync(),
            rules: Rules::default(),
            features: Map::new_sync(),
            next_producer_id: 0,
            access: Arc::default(),
            roster: Arc::default(),
            bucket: Bucket::default(),
            retired_logs: Map::new_sync(),
            replication_goals: Map::new_sync(),
            totals: Totals::default(),
            journal: Journal::new(),
            keys_retired_at: None,
            settings: broker.with_layers(Settings::new),
            broker,
            topic_defaults,
            other_defaults: Arc::default(),
        }
    }

    /// The offset of the last record applied, -1 before the first.
    pub fn offset(&self) -> Offset {
        self.offset
    }

    /// The cluster id; empty before the cluster is bootstrapped.
    pub fn cluster_id(&self) -> &str {
        &self.cluster_id
    }

    /// The Raft id of the cluster's first node, if known. It distinguishes clusters with the same cluster id.
    pub fn founder(&self) -> Option<RaftId> {
        self.founder
    }

    /// The cluster's last restore from a backup or a bucket.
    pub fn last_restore(&self) -> &Restore {
        &self.last_restore
    }

    /// The leaps of the clock from the time when the cluster had a single broker.
    pub fn leaps(&self) -> &Arc<Leaps> {
        &self.leaps
    }

    /// Whether these leaps of a broker's clock would replace those of the image. Only a single broker has any of its own.
    pub fn takes_leaps(&self, leaps: &Leaps) -> bool {
        *self.leaps != *leaps && self.brokers.len() == 1 && crate::features::is_upgrade_complete(self)
    }

    /// The nodes' keys and the pending invitations.
    pub fn roster(&self) -> &Arc<Roster> {
        &self.roster
    }

    /// The offset at which wrapped keys were last removed from the metadata, if ever.
    pub fn keys_retired_at(&self) -> Option<Offset> {
        self.keys_retired_at
    }

    /// This broker's static configuration.
    pub fn broker_config(&self) -> &Arc<BrokerConfig> {
        &self.broker
    }

    /// All brokers, by id.
    pub fn brokers(&self) -> impl Iterator<Item = &Broker> {
        self.brokers.values().map(AsRef::as_ref)
    }

    /// One broker.
    pub fn broker(&self, id: BrokerId) -> Option<&Broker> {
        self.brokers.get(&id).map(AsRef::as_ref)
    }

    /// Whether a broker may be in an ISR.
    pub fn is_unfenced(&self, id: BrokerId) -> bool {
        self.broker(id).is_some_and(|broker| !broker.is_fenced)
    }

    /// Whether a broker can become a leader: it is neither fenced nor in controlled shutdown.
    pub fn is_active(&self, id: BrokerId) -> bool {
        self.broker(id).is_some_and(|broker| !broker.is_fenced && broker.stopping_since.is_none())
    }

    /// Whether a broker has reported a full disk. It then leads, and is in an ISR, only where it is needed.
    pub fn is_disk_full(&self, id: BrokerId) -> bool {
        self.broker(id).is_some_and(|broker| broker.is_disk_full)
    }

    /// Whether a broker is active and has disk space.
    pub fn takes_records(&self, id: BrokerId) -> bool {
        self.is_active(id) && !self.is_disk_full(id)
    }

    /// All topics, by name.
    pub fn topics(&self) -> impl Iterator<Item = &Topic> {
        self.ids.values().map(|id| self.known_topic(*id))
    }

    /// The topics from this name on, by name.
    pub fn topics_from(&self, name: &str) -> impl Iterator<Item = &Topic> {
        self.ids.range(Arc::<str>::from(name)..).map(|(_, id)| self.known_topic(*id))
    }

    /// A topic by its name.
    pub fn topic(&self, name: &str) -> Option<&Topic> {
        self.ids.get(name).map(|id| self.known_topic(*id))
    }

    /// A topic by its id.
    pub fn topic_by_id(&self, id: TopicId) -> Option<&Topic> {
        self.topics.get(&id).map(AsRef::as_ref)
    }

    /// The topic whose name differs from this one in `.` and `_` at most.
    pub fn colliding_topic(&self, name: &str) -> Option<&Topic> {
        self.collision_keys.get(collision_key(name).as_str()).map(|id| self.known_topic(*id))
    }

    /// A partition by its topic's id and its number.
    pub fn partition(&self, id: PartitionId) -> Option<&Partition> {
        self.topic_by_id(id.topic)?.partition(id.index)
    }

    /// All partitions, by the names of their topics.
    pub fn partitions(&self) -> impl Iterator<Item = (&Topic, PartitionIndex, &Partition)> {
        self.topics().flat_map(|topic| topic.partitions().map(move |(index, partition)| (topic, index, partition)))
    }

    /// How many partitions there are in all.
    pub fn partition_count(&self) -> usize {
        self.topics.values().map(|topic| topic.partitions.size()).sum()
    }

    /// This broker's defaults for topic keys.
    pub fn topic_defaults(&self) -> &TopicDefaults {
        &self.topic_defaults
    }

    /// The `min.insync.replicas` of a topic, if it was set anywhere.
    pub fn min_insync_replicas(&self, topic_configs: &Configs) -> Option<usize> {
        self.topic_defaults.min_insync_replicas(topic_configs)
    }

    /// The defaults for topic keys that differ from this broker's, each with a broker that has them. Other brokers'
    /// files are not known, and count as equal to this one's.
    pub(crate) fn other_defaults(&self) -> &[(Option<BrokerId>, TopicDefaults)] {
        &self.other_defaults
    }

    /// The dynamic configuration of one broker, or with `None` the cluster-wide defaults.
    pub fn dynamic_configs(&self, broker: Option<BrokerId>) -> Arc<Configs> {
        self.broker_configs.get(&broker).cloned().unwrap_or_default()
    }

    /// A group's overrides, whether or not the group exists.
    pub fn group_configs(&self, group: &str) -> Arc<Configs> {
        self.group_configs.get(group).map(|group| Arc::clone(&group.configs)).unwrap_or_default()
    }

    /// A consumer group's effective timeouts on this broker; `None` if the group has no overrides.
    pub fn member_times(&self, group: &str) -> Option<MemberTimes> {
        self.group_configs.get(group).map(|group| group.times)
    }

    /// A share group's effective settings on this broker.
    pub fn share_config(&self, group: &str) -> &Arc<ShareGroupConfig> {
        self.group_configs.get(group).map_or(&self.share_settings().defaults, |group| &group.share)
    }

    /// The groups that have overrides.
    pub fn configured_groups(&self) -> impl Iterator<Item = &str> {
        self.group_configs.keys().map(|group| &**group)
    }

    /// The rules for topics.
    pub fn rules(&self) -> &Rules {
        &self.rules
    }

    /// The level that a feature was set to.
    pub fn feature(&self, name: &str) -> Option<i32> {
        self.features.get(name).copied()
    }

    /// The partition with this topic's name and index.
    pub fn partition_named(&self, (topic, index): (&str, i32)) -> Option<(PartitionId, &Partition)> {
        let topic = self.topic(topic)?;
        let index = PartitionIndex(index);
        Some((PartitionId { topic: topic.id, index }, topic.partition(index)?))
    }

    /// The first producer id that is not allocated to a broker.
    pub fn next_producer_id(&self) -> i64 {
        self.next_producer_id
    }

    /// Users, ACLs and quotas.
    pub fn access(&self) -> &Access {
        &self.access
    }

    /// The authorizer for all requests to this broker; `None` if authorization is disabled.
    pub fn authorizer(&self) -> Option<Authorizer<'_>> {
        let policy = self.broker.access.policy.as_ref()?;
        Some(Authorizer { policy, administrator: self.access.administrator(), acls: self.access.acls() })
    }

    /// Calls `f` with this broker's configuration layers.
    pub fn with_layers<T>(&self, f: impl FnOnce(&Layers<'_>) -> T) -> T {
        let dynamic = self.dynamic_configs(Some(self.broker.node_id));
        let dynamic_default = self.dynamic_configs(None);
        f(&Layers { dynamic: &dynamic, dynamic_default: &dynamic_default, fixed: &self.broker.settings })
    }

    /// The records that rebuild this image from an empty one, except for its offset.
    pub fn to_records(&self) -> Vec<Record> {
        let mut records = Vec::new();
        if !self.cluster_id.is_empty() {
            records.push(Record::Cluster(ClusterRecord {
                cluster_id: self.cluster_id.to_string(),
                founder: self.founder.map_or(0, |founder| founder.0),
            }));
        }
        records.extend(
            self.features
                .iter()
                .map(|(name, level)| Record::Feature(FeatureRecord { name: name.to_string(), level: *level })),
        );

        records.extend(self.brokers().map(Broker::to_record));
        for (broker, configs) in &self.broker_configs {
            let owner = broker.map_or(ConfigOwner::AllBrokers(true), |id| ConfigOwner::Broker(id.0));
            records.extend(config_records(owner, configs));
        }
        for (group, configured) in &self.group_configs {
            records.extend(config_records(ConfigOwner::Group(group.to_string()), &configured.configs));
        }
        records.extend(self.rules.iter().map(|rule| {
            let owner = Some(ConfigOwner::Rules(rule.prefix.to_string()));
            Record::Config(ConfigRecord { owner, key: rule.key.to_owned(), value: Some(rule.value.to_string()) })
        }));

        for topic in self.topics() {
            records.push(Record::Topic(TopicRecord { topic_id: topic.id.into(), name: topic.name.to_string() }));
            let keys = topic.keys.iter().flat_map(|keys| keys.iter());
            records.extend(keys.map(|(record, _)| Record::DataKey(record.clone())));
            let partitions = topic.partitions().map(|(index, partition)| partition.to_record(topic.id, index));
            records.extend(partitions.map(Record::Partition));
            records.extend(config_records(ConfigOwner::Topic(topic.id.into()), &topic.configs));
        }

        records.extend(self.keys_retired_at.map(|offset| Record::KeysRetired(KeysRetiredRecord { offset: offset.0 })));
        if self.roster.version > 0 {
            records.push(Record::Roster(self.roster.as_ref().clone()));
        }
        if self.next_producer_id > 0 {
            let next_producer_id = self.next_producer_id;
            records.push(Record::ProducerIds(ProducerIdsRecord { broker_id: -1, next_producer_id }));
        }
        records.extend((self.last_restore.clock > 0).then(|| Record::Restore(self.last_restore().clone())));
        records.extend((!self.leaps.is_empty()).then(|| Record::Leaps(Leaps::clone(&self.leaps))));
        records.extend(self.remote_records());
        records.extend(self.access.to_records());
        records
    }

    /// Restores the image at `offset` from the output of [`Image::to_records`].
    pub fn from_snapshot(broker: Arc<BrokerConfig>, offset: Offset, records: &[Record]) -> Self {
        let mut image = Self { offset, ..Self::new(broker) };
        for record in records {
            image.apply_record(record);
        }
        image
    }

    /// Applies one record of the log. The records of one decision may share an offset.
    pub fn apply(&mut self, offset: Offset, record: &Record) {
        self.advance(offset);
        self.apply_record(record);
    }

    /// Advances the applied offset. Some log entries contain no records, and a decision is a single entry.
    pub fn advance(&mut self, offset: Offset) {
        assert!(offset >= self.offset, "entries are applied in order");
        self.offset = offset;
    }

    fn apply_record(&mut self, record: &Record) {
        match record {
            Record::Cluster(record) => {
                self.cluster_id = record.cluster_id.as_str().into();
                self.founder = Some(RaftId(record.founder)).filter(|founder| founder.0 != 0);
            }
            Record::Feature(record) => self.features.insert_mut(record.name.as_str().into(), record.level),
            Record::Broker(record) => self.apply_broker(record),
            Record::BrokerChange(record) => self.apply_broker_change(record),
            Record::RemoveBroker(record) => {
                Arc::make_mut(&mut self.brokers).remove(&BrokerId(record.broker_id));
            }
            Record::Topic(record) => self.apply_topic(record),
            Record::Partition(record) => self.apply_partition(record),
            Record::RemoveTopic(record) => self.apply_remove_topic(record),
            Record::Config(record) => self.apply_config(record),
            Record::DataKey(record) => self.apply_data_key(record),
            Record::KeysRetired(record) => self.keys_retired_at = Some(Offset(record.offset)),
            Record::Restore(restore) => self.last_restore = Arc::new(restore.clone()),
            Record::Leaps(leaps) => self.leaps = Arc::new(leaps.clone()),
            Record::Roster(roster) => self.roster = Arc::new(roster.clone()),
            Record::Bucket(bucket) => self.bucket = *bucket,
            Record::RemoteLog(log) => self.apply_remote_log(log),
            Record::RetiredLog(retired) => self.apply_retired_log(retired),
            Record::ReplicationGoal(goal) => self.apply_replication_goal(goal),
            Record::ProducerIds(record) => self.next_producer_id = record.next_producer_id,
            Record::Credential(record) => Arc::make_mut(&mut self.access).apply_credential(record),
            Record::Acl(record) => Arc::make_mut(&mut self.access).apply_acl(record),
            Record::Token(record) => Arc::make_mut(&mut self.access).apply_token(record),
            Record::Quota(record) => Arc::make_mut(&mut self.access).apply_quota(record),
        }
    }

    /// Asserts the invariants in the module documentation.
    pub fn check(&self) {
        assert_eq!(self.ids.size(), self.topics.size(), "every topic has one name");
        assert_eq!(self.collision_keys.size(), self.topics.size(), "no two topics collide");
        self.totals.check(self.topics());
        for topic in self.topics() {
            assert_eq!(self.ids.get(&topic.name), Some(&topic.id), "a name leads to its topic");
            assert!(topic.partition_count() > 0, "topic {} has partitions", topic.name);
            let newest = topic.keys.as_ref().map(|keys| keys.newest());
            assert_eq!(newest, topic.config.key_version, "topic {} has its configured key version", topic.name);
            for (expected, (index, partition)) in topic.partitions().enumerate() {
                assert_eq!(usize::try_from(index.0), Ok(expected), "partitions of {} have no gap", topic.name);
                partition.check();
                let is_unfenced = partition.isr.iter().all(|broker| self.is_unfenced(*broker));
                assert!(is_unfenced, "no fenced broker is in the ISR of {}-{index}: {partition:?}", topic.name);
            }
        }
    }

    fn apply_broker(&mut self, record: &BrokerRecord) {
        let broker = Broker::new(record, self.offset);
        let before = self.broker(broker.id).map(|before| before.epoch);
        assert!(before.is_none_or(|before| broker.epoch > before), "every registration has a higher epoch");
        Arc::make_mut(&mut self.brokers).insert(broker.id, Arc::new(broker));
    }

    fn apply_broker_change(&mut self, record: &BrokerChangeRecord) {
        let broker = self.broker(BrokerId(record.broker_id)).expect("a broker registers before it changes");
        let changed = broker.changed(record, self.offset);
        Arc::make_mut(&mut self.brokers).insert(changed.id, Arc::new(changed));
    }

    fn apply_topic(&mut self, record: &TopicRecord) {
        let id = TopicId::from(record.topic_id);
        let name = Arc::<str>::from(record.name.as_str());
        assert!(!self.topics.contains_key(&id), "topic id {id} is used once");
        assert!(self.colliding_topic(&name).is_none(), "topic name {name} collides with none");
        self.collision_keys.insert_mut(collision_key(&name).into(), id);
        self.ids.insert_mut(Arc::clone(&name), id);
        let config = Arc::clone(self.topic_defaults.config());
        let topic = Topic {
            id,
            name,
            configs: Arc::default(),
            config,
            keys: None,
            partitions: Map::new_sync(),
            remote_logs: Map::new_sync(),
        };
        self.put_topic(topic, Touched::Topic(id));
    }

    fn apply_partition(&mut self, record: &PartitionRecord) {
        let partition = Partition::from(record);
        let index = PartitionIndex(record.index);
        partition.check();
        let mut topic = self.known_topic(record.topic_id.into()).clone();
        if let Some(before) = topic.partition(index) {
            assert!(partition.leader_epoch >= before.leader_epoch, "leader epochs never go back");
            assert!(partition.partition_epoch > before.partition_epoch, "every change raises the partition epoch");
        }
        self.totals.replace_partition(topic.partition(index), &partition);
        topic.partitions.insert_mut(index, Arc::new(partition));
        let id = PartitionId { topic: topic.id, index };
        self.put_topic(topic, Touched::Partition(id));
    }

    fn apply_data_key(&mut self, record: &DataKeyRecord) {
        let mut topic = self.known_topic(record.topic_id.into()).clone();
        self.totals.set_keys(&topic, false);
        Arc::make_mut(topic.keys.get_or_insert_default()).apply(record, &self.broker.encryption.master_keys);
        self.totals.set_keys(&topic, true);
        self.put_topic(topic, Touched::Topic(record.topic_id.into()));
    }

    fn apply_remove_topic(&mut self, record: &RemoveTopicRecord) {
        let mut topic = self.known_topic(record.topic_id.into()).clone();
        self.retire_logs(&mut topic);
        self.replication_goals.remove_mut(&topic.id);
        self.totals.set_topic(&topic, false);
        self.journal.push(Touched::Topic(topic.id));
        self.topics.remove_mut(&topic.id);
        self.ids.remove_mut(&topic.name);
        self.collision_keys.remove_mut(collision_key(&topic.name).as_str());
    }

    fn apply_config(&mut self, record: &ConfigRecord) {
        match record.owner.as_ref().expect("decoding rejects a configuration without an owner") {
            ConfigOwner::Topic(id) => self.apply_topic_config((*id).into(), record),
            ConfigOwner::Broker(id) => self.apply_broker_config(Some(BrokerId(*id)), record),
            ConfigOwner::AllBrokers(_) => self.apply_broker_config(None, record),
            ConfigOwner::Group(id) => self.apply_group_config(id, record),
            ConfigOwner::Rules(prefix) => self.rules.set(prefix, &record.key, record.value.as_deref()),
        }
    }

    fn apply_topic_config(&mut self, id: TopicId, record: &ConfigRecord) {
        let mut topic = self.known_topic(id).clone();
        set(Arc::make_mut(&mut topic.configs), record);
        topic.config = self.topic_defaults.resolve(&topic.configs);
        if topic.config.tier.is_none() {
            self.retire_logs(&mut topic);
        }
        self.put_topic(topic, Touched::Topic(id));
    }

    fn apply_broker_config(&mut self, broker: Option<BrokerId>, record: &ConfigRecord) {
        let mut configs = self.dynamic_configs(broker);
        set(Arc::make_mut(&mut configs), record);
        if configs.is_empty() {
            self.broker_configs.remove_mut(&broker);
        } else {
            self.broker_configs.insert_mut(broker, configs);
        }
        self.resolve_all();
    }

    fn apply_group_config(&mut self, group: &str, record: &ConfigRecord) {
        let mut configs = self.group_configs(group);
        set(Arc::make_mut(&mut configs), record);
        if configs.is_empty() {
            self.group_configs.remove_mut(group);
            return;
        }
        // The broker keys that affect this are read-only, so the result stays valid.
        let times = self.with_layers(|layers| resolve_group(&configs, layers));
        let share = Arc::new(self.with_layers(|layers| ShareGroupConfig::resolve(&configs, layers)));
        self.group_configs.insert_mut(group.into(), Arc::new(ConfiguredGroup { configs, times, share }));
    }

    /// Recomputes every topic's effective configuration after a broker key has changed.
    fn resolve_all(&mut self) {
        self.topic_defaults = Arc::new(self.with_layers(TopicDefaults::new));
        self.other_defaults = self.resolve_other_defaults().into();
        self.settings = self.with_layers(Settings::new);
        self.journal = Journal::new();
        let topics: Vec<_> = self.topics.values().cloned().collect();
        for topic in topics {
            let config = self.topic_defaults.resolve(&topic.configs);
            self.topics.insert_mut(topic.id, Arc::new(Topic { config, ..Topic::clone(&topic) }));
        }
    }

    fn resolve_other_defaults(&self) -> Vec<(Option<BrokerId>, TopicDefaults)> {
        let none = Arc::default();
        let configured = self.broker_configs.iter().filter(|(broker, _)| broker.is_some());

        let mut distinct: Vec<(_, TopicDefaults)> = Vec::new();
        for (broker, dynamic) in [(&None, &none)].into_iter().chain(configured) {
            let defaults = self.with_layers(|layers| TopicDefaults::new(&Layers { dynamic, ..*layers }));
            if defaults != *self.topic_defaults && distinct.iter().all(|(_, known)| *known != defaults) {
                distinct.push((*broker, defaults));
            }
        }
        distinct
    }

    fn put_topic(&mut self, topic: Topic, touched: Touched) {
        self.topics.insert_mut(topic.id, Arc::new(topic));
        self.journal.push(touched);
    }

    fn known_topic(&self, id: TopicId) -> &Topic {
        self.topic_by_id(id).unwrap_or_else(|| panic!("topic {id} was created before it is named"))
    }
}

impl Topic {
    /// How many partitions it has.
    pub fn partition_count(&self) -> usize {
        self.partitions.size()
    }

    /// Its partitions, by number.
    pub fn partitions(&self) -> impl Iterator<Item = (PartitionIndex, &Partition)> {
        self.partitions.iter().map(|(index, partition)| (*index, partition.as_ref()))
    }

    /// The partitions from this number on.
    pub fn partitions_from(&self, index: PartitionIndex) -> impl Iterator<Item = (PartitionIndex, &Partition)> {
        self.partitions.range(index..).map(|(index, partition)| (*index, partition.as_ref()))
    }

    /// One partition.
    pub fn partition(&self, index: PartitionIndex) -> Option<&Partition> {
        self.partitions.get(&index).map(AsRef::as_ref)
    }

    /// The effective `min.insync.replicas` of its first partition.
    pub fn isr_min(&self) -> usize {
        self.partition(PartitionIndex(0)).map_or(1, |partition| partition.isr_min)
    }

    /// Whether only the broker itself may write to it.
    pub fn is_internal(&self) -> bool {
        is_internal(&self.name)
    }
}

/// Normalizes a name for collision checks: `.` and `_` are equivalent, as in metric names.
fn collision_key(name: &str) -> String {
    name.replace('.', "_")
}

fn set(configs: &mut Configs, record: &ConfigRecord) {
    match &record.value {
        Some(value) => configs.insert(record.key.clone(), value.clone()),
        None => configs.remove(&record.key),
    };
}

fn config_records(owner: ConfigOwner, configs: &Configs) -> impl Iterator<Item = Record> {
    configs.iter().map(move |(key, value)| {
        Record::Config(ConfigRecord { owner: Some(owner.clone()), key: key.clone(), value: Some(value.clone()) })
    })
}

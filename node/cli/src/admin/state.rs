//! Reads the state of a cluster: brokers, partitions, reassignments, disks and topic configuration.

use std::collections::{BTreeMap, BTreeSet};

use highwater_base::ids::{BrokerId, PartitionIndex};
use highwater_client::{Session, SessionError};
use highwater_client_machine::admin::configs::Resource;
use highwater_client_machine::{CallError, Target, TopicPartition, admin};
use highwater_security::acl::reserved::AUDIT_TOPIC;
use highwater_wire::ErrorCode;
use highwater_wire::describe_cluster::{DescribeClusterBroker, DescribeClusterResponse};
use highwater_wire::describe_configs::DescribeConfigsResourceResult;
use highwater_wire::describe_log_dirs::DescribeLogDirsResponse;
use highwater_wire::describe_log_dirs::RemoteStatus;

use super::Admin;
use crate::error::{CliError, check, error_of};

/// Topics in one DescribeConfigs request.
const DESCRIBED_TOPICS_MAX: usize = 1000;

/// A registered broker.
#[derive(Clone, Debug, Default)]
pub struct Broker {
    pub id: i32,
    pub host: String,
    pub port: i32,
    pub rack: Option<String>,
    /// Whether the controller has fenced it.
    pub is_down: bool,
}

/// A partition's assignment and state.
#[derive(Clone, Debug)]
pub struct Partition {
    pub leader: Option<i32>,
    pub replicas: Vec<i32>,
    pub isr: Vec<i32>,
}

/// A change of a partition's replicas.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Reassignment {
    pub partition: TopicPartition,
    pub from: Vec<i32>,
    pub to: Vec<i32>,
}

/// What a broker reports about its log directories.
#[derive(Clone, Debug, Default)]
pub struct Storage {
    /// The size of each replica, in bytes.
    pub replicas: BTreeMap<TopicPartition, u64>,
    /// The total and the free bytes of each directory's file system, where they are known.
    pub disks: Vec<(u64, u64)>,
    /// The disk space that the directories occupy. Only Highwater reports it.
    pub allocated_bytes: Option<u64>,
    /// Whether the broker rejects records for lack of space.
    pub is_full: bool,
    /// The state of tiered storage, if the broker has a store.
    pub remote: Option<RemoteStatus>,
    /// What the broker warns of, apart from tiered storage.
    pub warnings: Vec<String>,
    /// Whether the cluster has not reached the capability level of the broker's version yet.
    pub is_ahead_of_cluster: bool,
    /// Whether a directory is offline.
    pub has_failed: bool,
    /// Whether the broker takes no new replicas: it is drained, or in Kafka's terms cordoned.
    pub is_drained: bool,
}

impl Broker {
    /// Where to send a change of its configuration. Kafka accepts that only on the broker itself, Highwater on any.
    pub fn config_target(&self) -> Target {
        if self.is_down { Target::Any } else { Target::Broker(BrokerId(self.id)) }
    }
}

impl Reassignment {
    /// The brokers that gain a replica.
    pub fn adding(&self) -> impl Iterator<Item = i32> {
        self.to.iter().copied().filter(|broker| !self.from.contains(broker))
    }
}

impl Admin {
    /// The cluster's id and its registered brokers, by id.
    pub async fn cluster(&mut self) -> Result<(String, Vec<Broker>), CliError> {
        let request = admin::cluster::describe_with_fenced();
        let response = match self.call(Target::Any, request, |response| response.error_code).await {
            Err(SessionError::Call(CallError::Encode(_))) => describe_cluster(&mut self.session).await?,
            outcome => outcome?,
        };
        check("describe the cluster", response.error_code, &response.error_message)?;
        let broker = |DescribeClusterBroker { broker_id, host, port, rack, is_fenced }| Broker {
            id: broker_id,
            host,
            port,
            rack,
            is_down: is_fenced,
        };
        let mut brokers: Vec<Broker> = response.brokers.into_iter().map(broker).collect();
        brokers.sort_by_key(|broker| broker.id);
        Ok((response.cluster_id, brokers))
    }

    /// The registered brokers, by id.
    pub async fn brokers(&mut self) -> Result<Vec<Broker>, CliError> {
        Ok(self.cluster().await?.1)
    }

    /// The partitions of some topics, or of all. Topics that do not exist are left out.
    pub async fn partitions(
        &mut self,
        topics: Option<Vec<String>>,
    ) -> Result<BTreeMap<TopicPartition, Partition>, CliError> {
        let request = topics.map_or_else(admin::topics::describe_all, admin::topics::describe);
        let mut partitions = BTreeMap::new();
        for topic in self.call(Target::Any, request, |response| response.error_code).await?.topics {
            let name = topic.name.unwrap_or_default();
            if error_of(topic.error_code) != Some(ErrorCode::UnknownTopicOrPartition) {
                check(&format!("describe topic {name}"), topic.error_code, &None)?;
            }
            for row in topic.partitions {
                let leader = (row.leader_id >= 0).then_some(row.leader_id);
                let partition = Partition { leader, replicas: row.replica_nodes, isr: row.isr_nodes };
                partitions.insert(TopicPartition::new(&name, PartitionIndex(row.partition_index)), partition);
            }
        }
        Ok(partitions)
    }

    /// The reassignments in progress, by partition.
    pub async fn reassignments(&mut self) -> Result<Vec<Reassignment>, CliError> {
        let request = admin::partitions::list_reassignments(None, self.timeout_ms());
        let response = self.call(Target::Any, request, |response| response.error_code).await?;
        check("list the reassignments", response.error_code, &response.error_message)?;
        let mut reassignments = Vec::new();
        for topic in response.topics {
            for row in topic.partitions {
                let without = |others: &[i32]| row.replicas.iter().copied().filter(|id| !others.contains(id)).collect();
                reassignments.push(Reassignment {
                    partition: TopicPartition::new(&topic.name, PartitionIndex(row.partition_index)),
                    from: without(&row.adding_replicas),
                    to: without(&row.removing_replicas),
                });
            }
        }
        reassignments.sort_by(|a, b| a.partition.cmp(&b.partition));
        Ok(reassignments)
    }

    /// The storage of each of `brokers` that is not down, or why it did not respond. Lists the replicas of
    /// `partitions`, or all.
    pub async fn storage(
        &mut self,
        brokers: &[Broker],
        partitions: Option<&[&TopicPartition]>,
    ) -> Result<BTreeMap<i32, Result<Storage, String>>, CliError> {
        let topics = partitions
            .map(|partitions| admin::by_topic(partitions.iter().map(|partition| (*partition, partition.index.0))));
        let request = admin::cluster::describe_log_dirs(topics);
        let running = brokers.iter().filter(|broker| !broker.is_down);
        let requests: Vec<_> = running.map(|broker| (broker, request.clone())).collect();
        let mut storage = BTreeMap::new();
        for (broker, outcome) in self.call_each(&requests).await? {
            if let Ok(response) = &outcome {
                check(&format!("describe the log directories of broker {broker}"), response.error_code, &None)?;
            }
            storage.insert(broker, outcome.map(Storage::of));
        }
        Ok(storage)
    }

    /// Some configuration keys of each of `topics` that still exists.
    pub async fn topic_configs(
        &mut self,
        topics: &[String],
        keys: &[&str],
    ) -> Result<BTreeMap<String, Vec<DescribeConfigsResourceResult>>, CliError> {
        let mut configs = BTreeMap::new();
        for topics in topics.chunks(DESCRIBED_TOPICS_MAX) {
            let resources = topics.iter().map(|name| Resource::Topic(name));
            let request = admin::configs::describe(resources, Some(keys));
            for result in self.call(Target::Any, request, |_| 0).await?.results {
                // An operator who may read the audit log sees its topic, but has no wildcard that covers it.
                let error = error_of(result.error_code);
                let is_reserved =
                    result.resource_name == AUDIT_TOPIC && error == Some(ErrorCode::TopicAuthorizationFailed);
                if error != Some(ErrorCode::UnknownTopicOrPartition) && !is_reserved {
                    let what = format!("describe the configuration of topic {}", result.resource_name);
                    check(&what, result.error_code, &result.error_message)?;
                    configs.insert(result.resource_name, result.configs);
                }
            }
        }
        Ok(configs)
    }
}

impl Storage {
    fn of(response: DescribeLogDirsResponse) -> Self {
        let is_drained = !response.results.is_empty() && response.results.iter().all(|dir| dir.is_cordoned);
        let mut storage = Self { is_drained, ..Self::default() };
        for dir in response.results {
            storage.has_failed |= dir.error_code != 0;
            storage.is_full |= dir.is_full;
            storage.remote = dir.remote;
            storage.warnings = dir.warnings;
            storage.is_ahead_of_cluster = dir.is_ahead_of_cluster;
            storage.allocated_bytes = u64::try_from(dir.allocated_bytes).ok();
            if let (Ok(total @ 1..), Ok(free)) = (u64::try_from(dir.total_bytes), u64::try_from(dir.usable_bytes)) {
                storage.disks.push((total, free.min(total)));
            }
            for topic in dir.topics {
                for row in topic.partitions.iter().filter(|row| !row.is_future_key) {
                    let partition = TopicPartition::new(&topic.name, PartitionIndex(row.partition_index));
                    storage.replicas.insert(partition, u64::try_from(row.partition_size).unwrap_or(0));
                }
            }
        }
        storage
    }
}

/// Describes the cluster with its fenced brokers, or without them if the broker predates KIP-1073.
pub async fn describe_cluster(session: &mut Session) -> Result<DescribeClusterResponse, SessionError> {
    let request = admin::cluster::describe_with_fenced();
    match session.call(Target::Any, request).await {
        Err(SessionError::Call(CallError::Encode(_))) => session.call(Target::Any, admin::cluster::describe()).await,
        outcome => outcome,
    }
}

/// The size of each partition: that of its largest replica.
pub fn partition_sizes(storage: &BTreeMap<i32, Result<Storage, String>>) -> BTreeMap<TopicPartition, u64> {
    let mut sizes = BTreeMap::new();
    for (partition, bytes) in storage.values().flatten().flat_map(|storage| &storage.replicas) {
        let size = sizes.entry(partition.clone()).or_insert(0);
        *size = (*bytes).max(*size);
    }
    sizes
}

/// The distinct topics of some partitions.
pub fn topics_of<'a>(partitions: impl IntoIterator<Item = &'a TopicPartition>) -> Vec<String> {
    let topics: BTreeSet<&String> = partitions.into_iter().map(|partition| &partition.topic).collect();
    topics.into_iter().cloned().collect()
}

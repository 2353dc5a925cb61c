//! `kafka-topics --describe`.

use std::collections::BTreeMap;

use highwater_client_machine::admin::configs::Resource;
use highwater_client_machine::{Target, admin};
use highwater_program::terminal::sanitize::one_line;
use highwater_program::terminal::table::{list, print_line};
use highwater_wire::ErrorCode;
use highwater_wire::describe_configs::DescribeConfigsResourceResult;
use highwater_wire::describe_topic_partitions::{
    DescribeTopicPartitionsRequest, DescribeTopicPartitionsResponsePartition, TopicRequest,
};
use highwater_wire::list_partition_reassignments::OngoingPartitionReassignment;

use super::select;
use crate::cluster::Cluster;
use crate::error::{Result, check, single};
use crate::flags::Arguments;
use crate::java::{self, join, or_null};

/// The `config_source` of a key that is set nowhere.
const DEFAULT_SOURCE: i8 = 5;
const PAGE_PARTITIONS_MAX: i32 = 2000;

/// Whether a partition is printed, given its topic's `min.insync.replicas`.
type Filter = fn(&Partition, usize) -> bool;

const FILTERS: [(&str, Filter); 4] = [
    ("under-replicated-partitions", |partition, _| partition.state.isr_nodes.len() < partition.replication_factor()),
    ("unavailable-partitions", |partition, _| !partition.has_leader()),
    ("under-min-isr-partitions", |partition, min| !partition.has_leader() || partition.state.isr_nodes.len() < min),
    ("at-min-isr-partitions", |partition, min| partition.state.isr_nodes.len() == min),
];

type Reassignments = BTreeMap<(String, i32), OngoingPartitionReassignment>;

struct Partition {
    state: DescribeTopicPartitionsResponsePartition,
    reassignment: Option<OngoingPartitionReassignment>,
}

pub async fn run(arguments: &Arguments) -> Result<()> {
    let only_overrides = arguments.has("topics-with-overrides");
    let mut filters = Vec::new();
    for (flag, filter) in FILTERS {
        if arguments.at_most_one(&[flag, "topics-with-overrides"])? == Some(flag) {
            filters.push(filter);
        }
    }

    let mut cluster = Cluster::of(arguments).await?;
    let topics = select(&mut cluster, arguments).await?;
    let mut reassignments = reassignments(&mut cluster).await?;
    for (name, topic) in topics {
        let partitions = partitions(&mut cluster, &name, &mut reassignments).await?;
        let configs = cluster.configs(Resource::Topic(&name)).await?;
        let min_isr = configs.iter().find(|config| config.name == "min.insync.replicas");
        let min_isr = min_isr.and_then(|config| config.value.as_ref()?.parse().ok()).unwrap_or(1);
        let overrides = overrides(configs);

        if filters.is_empty() && !(only_overrides && overrides.is_empty()) {
            print_line(&format!(
                "Topic: {name}\tTopicId: {}\tPartitionCount: {}\tReplicationFactor: {}\tConfigs: {overrides}",
                topic.topic_id,
                partitions.len(),
                partitions.first().map_or(0, Partition::replication_factor),
            ))?;
        }
        if only_overrides {
            continue;
        }
        for partition in &partitions {
            if filters.is_empty() || filters.iter().any(|filter| filter(partition, min_isr)) {
                print_line(&partition.line(&name))?;
            }
        }
    }
    Ok(())
}

impl Partition {
    fn has_leader(&self) -> bool {
        self.state.leader_id >= 0
    }

    /// The number of replicas, without those that a reassignment is adding.
    fn replication_factor(&self) -> usize {
        let adding = self.reassignment.as_ref().map_or(&[][..], |reassignment| &reassignment.adding_replicas);
        self.state.replica_nodes.iter().filter(|replica| !adding.contains(replica)).count()
    }

    fn line(&self, topic: &str) -> String {
        let state = &self.state;
        let mut fields = vec![
            ("Topic", topic.to_owned()),
            ("Partition", state.partition_index.to_string()),
            ("Leader", if self.has_leader() { state.leader_id.to_string() } else { "none".to_owned() }),
            ("Replicas", list(&state.replica_nodes)),
            ("Isr", list(&state.isr_nodes)),
        ];
        if let Some(reassignment) = &self.reassignment {
            fields.push(("Adding Replicas", list(&reassignment.adding_replicas)));
            fields.push(("Removing Replicas", list(&reassignment.removing_replicas)));
        }
        for (label, replicas) in [("Elr", &state.eligible_leader_replicas), ("LastKnownElr", &state.last_known_elr)] {
            fields.push((label, replicas.as_deref().map_or("N/A".to_owned(), list)));
        }
        join(fields.iter().map(|(label, value)| format!("\t{label}: {value}")), "")
    }
}

fn overrides(mut configs: Vec<DescribeConfigsResourceResult>) -> String {
    java::sort_as_hash_map(&mut configs, java::DEFAULT_CAPACITY, |config| &config.name);
    configs.retain(|config| config.config_source != DEFAULT_SOURCE);
    one_line(&join(configs.iter().map(|config| format!("{}={}", config.name, or_null(&config.value))), ","))
}

async fn partitions(cluster: &mut Cluster, name: &str, reassignments: &mut Reassignments) -> Result<Vec<Partition>> {
    let mut partitions = BTreeMap::new();
    let mut cursor = None;
    loop {
        let topics = vec![TopicRequest { name: name.to_owned() }];
        let request = DescribeTopicPartitionsRequest { topics, response_partition_limit: PAGE_PARTITIONS_MAX, cursor };
        let page = cluster.call(Target::Any, request, |_| None).await?;
        let topic = single(page.topics)?;
        check(topic.error_code, &None)?;

        let count_before = partitions.len();
        for state in topic.partitions {
            let reassignment = reassignments.remove(&(name.to_owned(), state.partition_index));
            partitions.insert(state.partition_index, Partition { state, reassignment });
        }

        cursor = page.next_cursor;
        if cursor.is_none() || partitions.len() == count_before {
            return Ok(partitions.into_values().collect());
        }
    }
}

/// The reassignments in progress; none for a user who may not describe the cluster.
async fn reassignments(cluster: &mut Cluster) -> Result<Reassignments> {
    let request = admin::partitions::list_reassignments(None, cluster.timeout_ms());
    let response = cluster.call(Target::Any, request, |response| Some(response.error_code)).await?;
    if response.error_code != ErrorCode::ClusterAuthorizationFailed.code() {
        check(response.error_code, &response.error_message)?;
    }

    let mut reassignments = Reassignments::new();
    for topic in response.topics {
        reassignments.extend(topic.partitions.into_iter().map(|row| ((topic.name.clone(), row.partition_index), row)));
    }
    Ok(reassignments)
}

//! Judges an observation of a cluster. What is unknown never counts as healthy or safe.

use std::collections::BTreeMap;

use highwater_client_machine::TopicPartition;
use highwater_metadata::config::SCHEMAS_TOPIC;
use highwater_metadata::racks::RackRisks;
use highwater_program::terminal::table::{counted, list};
use serde::{Serialize, Serializer};

use super::observe::{Observation, PAYLOAD_VALIDATION, SCHEMAS_SETTINGS, VALUE_VALIDATION};
use super::tiered::{self, TieredRow};
use crate::admin::{Broker, Partition, Storage};

/// Partitions that one sentence names. The JSON form lists all.
const NAMED_PARTITIONS_MAX: usize = 5;

/// The topics that a full broker still writes to.
const COORDINATOR_TOPICS: [&str; 2] = ["__consumer_offsets", "__transaction_state"];

const NO_CONTROLLER: &str =
    "no active controller responds, so the metadata may be out of date; start a majority of the voters";

/// The health of a cluster.
#[derive(Debug, Serialize)]
pub struct Report {
    pub cluster_id: String,
    pub status: Status,
    pub problems: Vec<String>,
    /// What another failure would stop or lose. They do not affect the status, on which upgrades wait.
    pub warnings: Vec<String>,
    pub brokers: Vec<BrokerRow>,
    pub partitions: Partitions,
    pub quorum: Option<QuorumRow>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub tiered_storage: Option<TieredRow>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub can_stop: Option<Stop>,
}

/// The summary of a report.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Status {
    Healthy,
    /// Everything is served, but with less redundancy or space than it should have.
    Degraded,
    /// Some partition takes no writes with `acks=all`, or the metadata cannot change.
    Unavailable,
}

#[derive(Debug, Serialize)]
pub struct BrokerRow {
    pub id: i32,
    pub host: String,
    pub port: i32,
    pub rack: Option<String>,
    pub state: &'static str,
    pub replicas: usize,
    pub leaders: usize,
    pub bytes: Option<u64>,
    pub disk_used_percent: Option<u8>,
    pub allocated_bytes: Option<u64>,
    pub disk_free_bytes: Option<u64>,
    pub disk_full: bool,
}

/// The partitions in each state. One without a leader is also in the next two lists.
#[derive(Debug, Default, Serialize)]
pub struct Partitions {
    pub total: usize,
    pub reassigning: usize,
    pub leaderless: Vec<PartitionRow>,
    pub under_min_isr: Vec<PartitionRow>,
    pub under_replicated: Vec<PartitionRow>,
    /// Those that reject records because an in-sync replica has a full disk.
    pub disk_full: Vec<PartitionRow>,
}

#[derive(Clone, Debug, Serialize)]
pub struct PartitionRow {
    topic: String,
    partition: i32,
}

#[derive(Debug, Serialize)]
pub struct QuorumRow {
    pub leader: i32,
    pub voters: Vec<i32>,
    pub in_sync: Vec<i32>,
}

/// Whether some nodes can be stopped.
#[derive(Debug, Serialize)]
pub struct Stop {
    pub nodes: Vec<i32>,
    pub safe: bool,
    pub reasons: Vec<String>,
    /// The partitions that would be left below their minimum.
    pub partitions: Vec<PartitionRow>,
}

impl Report {
    /// The report on an observation.
    pub fn of(cluster: &Observation, disk_used_max_percent: u8) -> Self {
        let partitions = Partitions::of(cluster);
        let quorum = cluster.quorum.as_ref().map(|quorum| QuorumRow {
            leader: quorum.leader,
            voters: quorum.voters.clone(),
            in_sync: cluster.voters_in_sync(quorum),
        });
        let brokers = cluster.brokers.iter();
        let mut problems: Vec<_> =
            brokers.filter_map(|it| broker_problem(cluster, it, disk_used_max_percent)).collect();
        problems.extend(quorum_problems(quorum.as_ref()));
        problems.extend(name_partitions("without a leader", &partitions.leaderless));
        problems.extend(name_partitions("below min.insync.replicas", &partitions.under_min_isr));
        problems.extend(name_partitions("under-replicated", &partitions.under_replicated));
        problems.extend(name_partitions("rejecting records for lack of disk space", &partitions.disk_full));
        problems.extend(tiered::problems(cluster));
        problems.extend(schemas_problems(cluster));
        problems.extend(hidden_topics(cluster));
        let is_available = quorum.is_some()
            && partitions.leaderless.is_empty()
            && partitions.under_min_isr.is_empty()
            && partitions.disk_full.is_empty();
        let status = match (is_available, problems.is_empty()) {
            (false, _) => Status::Unavailable,
            (true, false) => Status::Degraded,
            (true, true) => Status::Healthy,
        };
        let (cluster_id, brokers) = (cluster.cluster_id.clone(), broker_rows(cluster));
        Self {
            cluster_id,
            status,
            problems,
            warnings: rack_warnings(cluster)
                .into_iter()
                .chain(tiered::warnings(cluster))
                .chain(broker_warnings(cluster))
                .chain(validation_warnings(cluster))
                .chain(upgrade_warning(cluster))
                .collect(),
            brokers,
            partitions,
            quorum,
            tiered_storage: TieredRow::of(cluster),
            can_stop: None,
        }
    }
}

impl Status {
    /// The word for it.
    pub fn name(self) -> &'static str {
        match self {
            Self::Healthy => "healthy",
            Self::Degraded => "degraded",
            Self::Unavailable => "unavailable",
        }
    }
}

impl Serialize for Status {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(self.name())
    }
}

impl Partitions {
    fn of(cluster: &Observation) -> Self {
        let (total, reassigning) = (cluster.partitions.len(), cluster.reassignments.len());
        let mut partitions = Self { total, reassigning, ..Self::default() };
        for (name, partition) in &cluster.partitions {
            let Redundancy { factor, minimum, in_sync } = Redundancy::of(cluster, name, partition);
            let row = |is_listed: bool| is_listed.then(|| PartitionRow::of(name));
            partitions.leaderless.extend(row(!partition.leader.is_some_and(|leader| cluster.is_up(leader))));
            partitions.under_min_isr.extend(row(in_sync.len() < minimum));
            partitions.under_replicated.extend(row(in_sync.len() < factor));

            let is_full = in_sync.iter().any(|broker| cluster.is_full(*broker));
            partitions.disk_full.extend(row(is_full && !COORDINATOR_TOPICS.contains(&name.topic.as_str())));
        }
        partitions
    }
}

impl PartitionRow {
    fn of(name: &TopicPartition) -> Self {
        Self { topic: name.topic.clone(), partition: name.index.0 }
    }
}

/// The replicas that a partition should have, needs, and has.
struct Redundancy {
    /// The replication factor, without replicas that a reassignment is adding.
    factor: usize,
    minimum: usize,
    in_sync: Vec<i32>,
}

impl Redundancy {
    fn of(cluster: &Observation, name: &TopicPartition, partition: &Partition) -> Self {
        let before = cluster.reassignments.get(name).map_or(usize::MAX, |reassignment| reassignment.from.len());
        let factor = partition.replicas.len().min(before);
        let minimum = cluster.min_isr.get(&name.topic).map_or(1, |minimum| factor.min(*minimum));
        let in_sync = partition.isr.iter().copied().filter(|broker| cluster.is_up(*broker)).collect();
        Self { factor, minimum, in_sync }
    }
}

/// Whether `nodes` can be stopped together without making a partition or the quorum unavailable.
pub fn can_stop(cluster: &Observation, nodes: &[i32], ignores_unreplicated: bool) -> Stop {
    let remaining = |members: &[i32]| members.iter().filter(|member| !nodes.contains(member)).count();
    let (mut waiting, mut unreplicated) = (Vec::new(), Vec::new());
    for (name, partition) in &cluster.partitions {
        let Redundancy { factor, minimum, in_sync } = Redundancy::of(cluster, name, partition);
        // A replica that is catching up counts too: the partition may need it to get back to its minimum.
        let is_affected = partition.replicas.iter().any(|broker| nodes.contains(broker) && cluster.is_up(*broker))
            || partition.isr.iter().any(|broker| nodes.contains(broker));
        if is_affected && remaining(&in_sync) < minimum {
            match (factor > minimum, ignores_unreplicated) {
                (true, _) => waiting.push(PartitionRow::of(name)),
                (false, false) => unreplicated.push(PartitionRow::of(name)),
                (false, true) => {}
            }
        }
    }
    let mut reasons = Vec::from_iter(name_partitions("would be below min.insync.replicas", &waiting));
    let never = "with no replica to spare would be unavailable (--ignore-unreplicated accepts that)";
    reasons.extend(name_partitions(never, &unreplicated));
    match &cluster.quorum {
        None => reasons.push(NO_CONTROLLER.to_owned()),
        Some(quorum) => {
            let (left, voters) = (remaining(&cluster.voters_in_sync(quorum)), quorum.voters.len());
            if 2 * left <= voters {
                reasons.push(format!("the quorum would have {left} of {} in sync", counted(voters, "voter")));
            }
        }
    }
    reasons.extend(hidden_topics(cluster));
    Stop { nodes: nodes.to_vec(), safe: reasons.is_empty(), reasons, partitions: [waiting, unreplicated].concat() }
}

fn broker_warnings(cluster: &Observation) -> Vec<String> {
    let mut warnings = Vec::new();
    for (id, storage) in &cluster.storage {
        let reported = storage.iter().flat_map(|storage| &storage.warnings);
        warnings.extend(reported.map(|warning| format!("broker {id}: {warning}")));
    }
    warnings
}

fn validation_warnings(cluster: &Observation) -> impl Iterator<Item = String> {
    let cause = format!("{PAYLOAD_VALIDATION} has no effect without {VALUE_VALIDATION}=true");
    cluster.unvalidated.iter().map(move |topic| format!("topic {topic} accepts any record: {cause}"))
}

fn upgrade_warning(cluster: &Observation) -> Option<String> {
    let awaited = awaited_nodes(cluster)?;
    let nodes = if awaited.len() == 1 { "node" } else { "nodes" };
    Some(format!("the upgrade is incomplete: it waits for {nodes} {} to run the new version", list(&awaited)))
}

/// The nodes for which an upgrade is known to wait; `None` if there is no sign of one.
fn awaited_nodes(cluster: &Observation) -> Option<Vec<i32>> {
    let quorum = cluster.quorum.as_ref()?;
    if !quorum.awaited.is_empty() {
        return Some(quorum.awaited.clone());
    }

    // The list is missing if the active controller, or the broker that has asked it, runs the old version.
    let is_ahead = |id: &i32| matches!(cluster.storage.get(id), Some(Ok(storage)) if storage.is_ahead_of_cluster);
    let (ahead, behind): (Vec<i32>, Vec<i32>) = cluster.brokers.iter().map(|broker| broker.id).partition(is_ahead);
    if ahead.is_empty() {
        return None;
    }
    Some(if behind.is_empty() { vec![quorum.leader] } else { behind })
}

fn rack_warnings(cluster: &Observation) -> Vec<String> {
    let mut risks = RackRisks::default();
    for broker in &cluster.brokers {
        let is_drained = matches!(cluster.storage.get(&broker.id), Some(Ok(storage)) if storage.is_drained);
        risks.add_broker(broker.id, broker.rack.as_deref(), is_drained);
    }

    if let Some(quorum) = &cluster.quorum {
        risks.add_voters(&quorum.voter_racks);
    }
    for (name, partition) in &cluster.partitions {
        let replicas = cluster.reassignments.get(name).map_or(&partition.replicas, |reassignment| &reassignment.from);
        risks.add_partition(&name.topic, name.index.0, replicas, Redundancy::of(cluster, name, partition).minimum);
    }
    risks.iter().map(|risk| risk.to_string()).collect()
}

fn broker_rows(cluster: &Observation) -> Vec<BrokerRow> {
    let (mut replicas, mut leaders) = (BTreeMap::new(), BTreeMap::new());
    for partition in cluster.partitions.values() {
        partition.replicas.iter().for_each(|broker| *replicas.entry(*broker).or_insert(0) += 1);
        partition.leader.iter().for_each(|broker| *leaders.entry(*broker).or_insert(0) += 1);
    }
    let row = |Broker { id, host, port, rack, .. }: &Broker| {
        let (state, storage) = match cluster.storage.get(id) {
            None => ("down", None),
            Some(Err(_)) => ("unreachable", None),
            Some(Ok(storage)) => (if storage.is_drained { "drained" } else { "up" }, Some(storage)),
        };
        BrokerRow {
            id: *id,
            host: host.clone(),
            port: *port,
            rack: rack.clone(),
            state,
            replicas: replicas.get(id).copied().unwrap_or(0),
            leaders: leaders.get(id).copied().unwrap_or(0),
            bytes: storage.map(|storage| storage.replicas.values().copied().fold(0, u64::saturating_add)),
            disk_used_percent: storage.and_then(disk_used_percent),
            allocated_bytes: storage.and_then(|storage| storage.allocated_bytes),
            disk_free_bytes: storage.and_then(|storage| storage.disks.iter().map(|(_, free)| *free).min()),
            disk_full: cluster.is_full(*id),
        }
    };
    cluster.brokers.iter().map(row).collect()
}

/// How much of a broker's fullest disk is not available to it, rounded up.
fn disk_used_percent(storage: &Storage) -> Option<u8> {
    let used = |&(total, free): &(u64, u64)| (u128::from(total - free) * 100).div_ceil(total.into()) as u8;
    storage.disks.iter().map(used).max()
}

fn broker_problem(cluster: &Observation, broker: &Broker, disk_used_max_percent: u8) -> Option<String> {
    let id = broker.id;
    match cluster.storage.get(&id) {
        None => {
            Some(format!("broker {id} is down; start it, or if it is gone for good run `highwater broker forget {id}`"))
        }
        Some(Err(reason)) => Some(format!("broker {id} does not respond: {reason}")),
        Some(Ok(storage)) if storage.has_failed => Some(format!("broker {id} has a log directory that is offline")),
        Some(Ok(storage)) if storage.is_full => {
            Some(format!("the disk of broker {id} is full; delete a topic, lower retention.ms or enlarge the disk"))
        }
        Some(Ok(storage)) => {
            let used = disk_used_percent(storage).filter(|used| *used > disk_used_max_percent)?;
            Some(format!("the disk of broker {id} is {used}% full; enlarge it, lower a retention or add a broker"))
        }
    }
}

fn quorum_problems(quorum: Option<&QuorumRow>) -> Option<String> {
    let Some(quorum) = quorum else { return Some(NO_CONTROLLER.to_owned()) };
    let behind: Vec<i32> = quorum.voters.iter().copied().filter(|voter| !quorum.in_sync.contains(voter)).collect();
    let count = counted(behind.len(), "voter");
    (!behind.is_empty()).then(|| format!("{count} of the quorum down or behind: {}", list(&behind)))
}

/// Brokers reject these states of `_schemas`, but an earlier version may have left them behind.
fn schemas_problems(cluster: &Observation) -> Vec<String> {
    let mut problems = Vec::new();
    let count = cluster.partitions.keys().filter(|partition| partition.topic == SCHEMAS_TOPIC).count();
    if count > 1 {
        problems.push(format!(
            "the topic {SCHEMAS_TOPIC} has {count} partitions, and the schema registry needs exactly one; save its \
             records, create it again and produce them back"
        ));
    }

    for (key, needed) in SCHEMAS_SETTINGS {
        if let Some(value) = cluster.schemas_settings.get(key).filter(|value| !value.eq_ignore_ascii_case(needed)) {
            problems.push(format!(
                "the topic {SCHEMAS_TOPIC} has {key}={value}, which can lose or reject schemas; run \
                 `highwater topic alter {SCHEMAS_TOPIC} -c {key}={needed}`"
            ));
        }
    }
    problems
}

fn hidden_topics(cluster: &Observation) -> Option<String> {
    let hidden = cluster.hidden_topics();
    (hidden > 0).then(|| format!("{} not checked; this user needs Describe on all topics", counted(hidden, "topic")))
}

/// A sentence about some partitions, unless there are none.
fn name_partitions(state: &str, rows: &[PartitionRow]) -> Option<String> {
    let named = rows.iter().take(NAMED_PARTITIONS_MAX).map(|row| format!("{}-{}", row.topic, row.partition));
    let named = named.collect::<Vec<_>>().join(", ");
    let more = match rows.len().saturating_sub(NAMED_PARTITIONS_MAX) {
        0 => String::new(),
        more => format!(" and {more} more"),
    };
    (!rows.is_empty()).then(|| format!("{} {state}: {named}{more}", counted(rows.len(), "partition")))
}

#[cfg(test)]
mod tests {
    use highwater_base::ids::PartitionIndex;

    use super::super::observe::Quorum;
    use super::*;
    use crate::admin::Reassignment;

    fn name() -> TopicPartition {
        TopicPartition::new("t", PartitionIndex(0))
    }

    /// Brokers 1 to 4 with half-full disks, voters 1 to 3, and one partition with `min.insync.replicas=2`.
    fn cluster(replicas: &[i32], isr: &[i32]) -> Observation {
        let partition = Partition { leader: isr.first().copied(), replicas: replicas.to_vec(), isr: isr.to_vec() };
        let storage = Storage { disks: vec![(100, 50)], ..Storage::default() };
        Observation {
            brokers: (1..=4).map(|id| Broker { id, ..Broker::default() }).collect(),
            storage: (1..=4).map(|id| (id, Ok(storage.clone()))).collect(),
            quorum: Some(Quorum { leader: 1, voters: vec![1, 2, 3], ..Quorum::default() }),
            partitions: [(name(), partition)].into(),
            min_isr: [("t".to_owned(), 2)].into(),
            ..Observation::default()
        }
    }

    /// Asserts the status, and which nodes can be stopped alone.
    #[track_caller]
    fn check(cluster: &Observation, status: Status, stoppable: &[i32]) {
        assert_eq!(Report::of(cluster, 90).status, status);
        assert_eq!((1..=4).filter(|node| can_stop(cluster, &[*node], false).safe).collect::<Vec<_>>(), stoppable);
    }

    #[test]
    fn a_node_can_be_stopped_while_its_partitions_keep_their_minimum() {
        check(&cluster(&[1, 2, 3], &[1, 2, 3]), Status::Healthy, &[1, 2, 3, 4]);
        check(&cluster(&[1, 2, 3], &[1, 2]), Status::Degraded, &[3, 4]);
        check(&cluster(&[1, 2, 3], &[1]), Status::Unavailable, &[4]);
        check(&cluster(&[1, 2, 3], &[]), Status::Unavailable, &[4]);
        assert!(!can_stop(&cluster(&[2, 3, 4], &[2, 3, 4]), &[3, 4], false).safe);
    }

    #[test]
    fn a_single_replica_is_healthy_but_its_broker_is_needed() {
        check(&cluster(&[4], &[4]), Status::Healthy, &[1, 2, 3]);
        assert!(can_stop(&cluster(&[4], &[4]), &[4], true).safe);
        assert!(!can_stop(&cluster(&[1, 2, 4], &[2, 4]), &[4], true).safe);
    }

    #[test]
    fn a_broker_that_has_failed_but_is_not_fenced_yet_is_not_in_sync() {
        let mut cluster = cluster(&[2, 3, 4], &[2, 3, 4]);
        cluster.storage.insert(3, Err("connection refused".to_owned()));
        check(&cluster, Status::Degraded, &[3]);
    }

    #[test]
    fn an_incomplete_upgrade_names_its_nodes_and_holds_up_no_restart() {
        let warnings = |ahead: &[i32], awaited: &[i32]| {
            let mut cluster = cluster(&[1, 2, 3], &[1, 2, 3]);
            cluster.quorum.as_mut().unwrap().leader = 9;
            cluster.quorum.as_mut().unwrap().awaited = awaited.to_vec();
            for id in ahead {
                cluster.storage.get_mut(id).unwrap().as_mut().unwrap().is_ahead_of_cluster = true;
            }
            check(&cluster, Status::Healthy, &[1, 2, 3, 4]);
            Report::of(&cluster, 90).warnings.concat()
        };
        let waits_for = |nodes| format!("the upgrade is incomplete: it waits for {nodes} to run the new version");

        assert_eq!(warnings(&[], &[]), "");
        assert_eq!(warnings(&[1, 2, 3], &[4, 8]), waits_for("nodes 4,8"));
        assert_eq!(warnings(&[1, 2], &[]), waits_for("nodes 3,4"));
        assert_eq!(warnings(&[1, 2, 3, 4], &[]), waits_for("node 9"));
    }

    #[test]
    fn the_quorum_must_keep_a_majority() {
        let mut cluster = cluster(&[1, 2, 3], &[1, 2, 3]);
        cluster.quorum.as_mut().unwrap().lagging = vec![2];
        check(&cluster, Status::Degraded, &[2, 4]);
        cluster.quorum = None;
        check(&cluster, Status::Unavailable, &[]);
    }

    #[test]
    fn a_replica_that_is_being_added_is_not_missing() {
        let mut cluster = cluster(&[1, 2, 4, 3], &[1, 2, 3]);
        cluster
            .reassignments
            .insert(name(), Reassignment { partition: name(), from: vec![1, 2, 3], to: vec![1, 2, 4] });
        check(&cluster, Status::Healthy, &[1, 2, 3, 4]);
    }

    #[test]
    fn a_partition_that_needs_a_full_broker_is_unavailable() {
        for (full, status) in [(3, Status::Degraded), (2, Status::Unavailable)] {
            let mut cluster = cluster(&[1, 2, 3], &[1, 2]);
            cluster.storage.insert(full, Ok(Storage { is_full: true, ..Storage::default() }));
            let report = Report::of(&cluster, 90);
            assert_eq!(report.status, status);
            assert!(report.problems[0].starts_with(&format!("the disk of broker {full} is full")));
        }
    }

    #[test]
    fn a_schemas_topic_that_the_registry_cannot_use_is_a_problem() {
        for (count, policy, status) in
            [(1, "compact", Status::Healthy), (2, "compact", Status::Degraded), (1, "compact,delete", Status::Degraded)]
        {
            let mut cluster = cluster(&[1, 2, 3], &[1, 2, 3]);
            for index in 0..count {
                let partition = Partition { leader: Some(1), replicas: vec![1, 2], isr: vec![1, 2] };
                cluster.partitions.insert(TopicPartition::new(SCHEMAS_TOPIC, PartitionIndex(index)), partition);
            }
            cluster.schemas_settings.insert("cleanup.policy".to_owned(), policy.to_owned());
            check(&cluster, status, &[1, 2, 3, 4]);
        }
    }

    #[test]
    fn full_disks_and_hidden_topics_are_problems() {
        let mut cluster = cluster(&[1, 2, 3], &[1, 2, 3]);
        assert!(Report::of(&cluster, 49).problems[0].contains("broker 1 is 50% full"));
        let secret = TopicPartition::new("secret", PartitionIndex(0));
        cluster.storage.insert(1, Ok(Storage { replicas: [(secret, 0)].into(), ..Storage::default() }));
        check(&cluster, Status::Degraded, &[]);
    }
}

//! Collects the facts that a health report is based on.

use std::collections::{BTreeMap, BTreeSet};

use highwater_client::SessionError;
use highwater_client_machine::admin::cluster::describe_quorum;
use highwater_client_machine::{CallError, Target, TopicPartition};
use highwater_metadata::config::SCHEMAS_TOPIC;
use highwater_metadata::racks::Voter;
use highwater_security::acl::reserved::AUDIT_TOPIC;
use highwater_wire::ErrorCode;
use highwater_wire::describe_quorum::{PartitionData, ReplicaState};

use crate::admin::{Admin, Broker, Partition, Reassignment, Storage, topics_of};
use crate::error::{CliError, check, error_of};

/// A voter that the active controller has not seen caught up for this long is out of sync.
const VOTER_LAG_MAX_MS: i64 = 5000;

const MIN_ISR_KEY: &str = "min.insync.replicas";
const KEY_VALIDATION: &str = "confluent.key.schema.validation";
pub const VALUE_VALIDATION: &str = "confluent.value.schema.validation";
pub const PAYLOAD_VALIDATION: &str = "schema.payload.validation";

/// The settings that a schema registry needs on `_schemas`.
pub const SCHEMAS_SETTINGS: [(&str, &str); 3] =
    [("cleanup.policy", "compact"), (KEY_VALIDATION, "false"), (VALUE_VALIDATION, "false")];

/// The state of a cluster at about one moment.
#[derive(Debug, Default)]
pub struct Observation {
    pub cluster_id: String,
    pub brokers: Vec<Broker>,
    /// For each broker that is not fenced, its storage or why it did not respond.
    pub storage: BTreeMap<i32, Result<Storage, String>>,
    /// `None` if no active controller responded.
    pub quorum: Option<Quorum>,
    pub partitions: BTreeMap<TopicPartition, Partition>,
    pub reassignments: BTreeMap<TopicPartition, Reassignment>,
    /// `min.insync.replicas` by topic.
    pub min_isr: BTreeMap<String, usize>,
    /// The topics that ask for valid payloads, but validate neither keys nor values.
    pub unvalidated: Vec<String>,
    /// The values that `_schemas` has for the keys of [`SCHEMAS_SETTINGS`].
    pub schemas_settings: BTreeMap<String, String>,
}

/// The controller quorum, as its leader sees it.
#[derive(Debug, Default)]
pub struct Quorum {
    pub leader: i32,
    pub voters: Vec<i32>,
    /// The same with their racks.
    pub voter_racks: Vec<Voter>,
    /// The voters that are silent or behind.
    pub lagging: Vec<i32>,
    pub learners: Vec<i32>,
    /// The nodes for which an upgrade waits. Version 0.1.6 neither reports nor forwards them.
    pub awaited: Vec<i32>,
}

impl Observation {
    pub async fn read(admin: &mut Admin) -> Result<Self, CliError> {
        let (cluster_id, brokers) = admin.cluster().await?;
        let mut quorum = Quorum::read(admin).await?;
        let storage = admin.storage(&brokers, None).await?;
        // Listed before and after, so that one which starts or ends meanwhile is not taken for a lost replica.
        let mut reassignments = list_reassignments(admin, &mut quorum).await;
        let partitions = admin.partitions(None).await?;
        reassignments.extend(list_reassignments(admin, &mut quorum).await);

        let keys = [MIN_ISR_KEY, KEY_VALIDATION, VALUE_VALIDATION, PAYLOAD_VALIDATION];
        let mut min_isr: BTreeMap<String, usize> = BTreeMap::new();
        let mut unvalidated = Vec::new();
        for (topic, rows) in admin.topic_configs(&topics_of(partitions.keys()), &keys).await? {
            let value = |key: &str| rows.iter().find(|row| row.name == key)?.value.as_deref();
            let is_on = |key: &str| value(key).is_some_and(|text| text.eq_ignore_ascii_case("true"));
            if is_on(PAYLOAD_VALIDATION) && !is_on(KEY_VALIDATION) && !is_on(VALUE_VALIDATION) {
                unvalidated.push(topic.clone());
            }
            if let Some(count) = value(MIN_ISR_KEY).and_then(|text| text.parse().ok()) {
                min_isr.insert(topic, count);
            }
        }

        let has_schemas = min_isr.contains_key(SCHEMAS_TOPIC);
        let schemas_settings = if has_schemas { read_schemas_settings(admin).await? } else { BTreeMap::new() };
        Ok(Self {
            cluster_id,
            brokers,
            storage,
            quorum,
            partitions,
            reassignments,
            min_isr,
            unvalidated,
            schemas_settings,
        })
    }

    /// Whether it is certain that no broker or controller has this id.
    pub fn lacks_node(&self, node: i32) -> bool {
        let lacks = |quorum: &Quorum| !quorum.voters.contains(&node) && !quorum.learners.contains(&node);
        self.brokers.iter().all(|broker| broker.id != node) && self.quorum.as_ref().is_some_and(lacks)
    }

    /// Whether a broker is unfenced and has responded. The metadata alone would miss one that has only just failed, and
    /// without an active controller nobody is fenced at all.
    pub fn is_up(&self, broker: i32) -> bool {
        matches!(self.storage.get(&broker), Some(Ok(_)))
    }

    /// Whether a broker rejects records for lack of disk space.
    pub fn is_full(&self, broker: i32) -> bool {
        matches!(self.storage.get(&broker), Some(Ok(storage)) if storage.is_full)
    }

    /// The voters that can acknowledge a metadata change now.
    pub fn voters_in_sync(&self, quorum: &Quorum) -> Vec<i32> {
        let has_failed = |node: i32| !self.is_up(node) && self.brokers.iter().any(|broker| broker.id == node);
        let is_in_sync = |node: &i32| *node == quorum.leader || !quorum.lagging.contains(node) && !has_failed(*node);
        quorum.voters.iter().copied().filter(is_in_sync).collect()
    }

    /// The number of topics that brokers store but the metadata omits, for lack of permission.
    pub fn hidden_topics(&self) -> usize {
        let stored = self.storage.values().flatten().flat_map(|storage| storage.replicas.keys());
        let hidden = stored.map(|partition| &partition.topic).filter(|topic| !self.min_isr.contains_key(*topic));
        hidden.filter(|topic| *topic != AUDIT_TOPIC).collect::<BTreeSet<_>>().len()
    }
}

async fn read_schemas_settings(admin: &mut Admin) -> Result<BTreeMap<String, String>, CliError> {
    let configs = admin.topic_configs(&[SCHEMAS_TOPIC.to_owned()], &SCHEMAS_SETTINGS.map(|(key, _)| key)).await?;
    Ok(configs.into_values().flatten().filter_map(|row| Some((row.name, row.value?))).collect())
}

/// The reassignments in progress. A controller that has just lost its majority still describes the quorum, but fails
/// this request; `quorum` is then cleared.
async fn list_reassignments(admin: &mut Admin, quorum: &mut Option<Quorum>) -> BTreeMap<TopicPartition, Reassignment> {
    if quorum.is_some()
        && let Ok(reassignments) = admin.reassignments().await
    {
        return reassignments.into_iter().map(|it| (it.partition.clone(), it)).collect();
    }
    *quorum = None;
    BTreeMap::new()
}

impl Quorum {
    async fn read(admin: &mut Admin) -> Result<Option<Self>, CliError> {
        let response = match admin.call(Target::Any, describe_quorum(), |response| response.error_code).await {
            Err(SessionError::Call(CallError::NotSent(_) | CallError::Unanswered(_))) => return Ok(None),
            outcome => outcome?,
        };
        if error_of(response.error_code) == Some(ErrorCode::ClusterAuthorizationFailed) {
            check("describe the quorum", response.error_code, &response.error_message)?;
        }
        let mut described = response.topics.iter().flat_map(|topic| &topic.partitions);
        Ok(described.find(|quorum| quorum.error_code == 0 && quorum.leader_id >= 0).map(Self::of))
    }

    fn of(quorum: &PartitionData) -> Self {
        // The leader's own timestamp is the current time on the clock that all these timestamps come from.
        let now = quorum.current_voters.iter().map(|voter| voter.last_caught_up_timestamp).max().unwrap_or(0);
        let is_recent = |timestamp: i64| timestamp >= 0 && now.saturating_sub(timestamp) <= VOTER_LAG_MAX_MS;
        let is_in_sync = |voter: &ReplicaState| {
            is_recent(voter.last_caught_up_timestamp)
                || is_recent(voter.last_fetch_timestamp) && voter.log_end_offset >= quorum.high_watermark
        };
        let voters = || quorum.current_voters.iter();
        Self {
            leader: quorum.leader_id,
            voters: voters().map(|voter| voter.replica_id).collect(),
            voter_racks: voters().map(Voter::from).collect(),
            lagging: voters().filter(|voter| !is_in_sync(voter)).map(|voter| voter.replica_id).collect(),
            learners: quorum.observers.iter().map(|learner| learner.replica_id).collect(),
            awaited: quorum.awaited_nodes.clone(),
        }
    }
}

//! The test's own client of the cluster. It bypasses the proxies.

use std::collections::BTreeMap;
use std::time::Duration;

use highwater_base::ids::{BrokerId, PartitionIndex};
use highwater_cli::error::{CliError, check};
use highwater_cli::{Election, election_request};
use highwater_client::Session;
use highwater_client_machine::admin::configs::{self, Resource};
use highwater_client_machine::admin::{
    coordinators, group_offsets, offsets, partitions, share_groups, topics, transactions,
};
use highwater_client_machine::{
    Address, ClientConfig, Event, Operation, OutgoingRecord, ProducerHandle, Target, TopicPartition,
};
use highwater_wire::leave_group::MemberIdentity;
use highwater_wire::{
    ConsumerGroupHeartbeatRequest, ErrorCode, FetchRequest, FetchResponse, FindCoordinatorRequest, Isolation,
    LeaveGroupRequest, MetadataResponse, ShareAcknowledgeRequest, ShareGroupHeartbeatRequest,
};

use crate::cluster::{BROKERS, FIRST_BROKER};
use crate::traffic::{Member, Protocol};
use crate::{Offsets, Partition, Result, Undecided};

/// The only producer of the session.
const PRODUCER: ProducerHandle = ProducerHandle(0);

const TIMEOUT_MS: i32 = 30_000;

/// The epoch with which a member leaves its group, or closes its share session.
const FINAL_EPOCH: i32 = -1;

/// A broker that is always up.
const STEADY: Target = Target::Broker(BrokerId(FIRST_BROKER as i32));

pub struct Admin(Session);

impl Admin {
    pub fn new(bootstrap: Vec<Address>) -> Self {
        let mut config = ClientConfig::new(bootstrap);
        config.retry_backoff = Duration::from_millis(20);
        let mut session = Session::new(&config);
        session.operate([Operation::AddProducer { producer: PRODUCER, config: config.producer }]);
        Self(session)
    }

    pub async fn metadata(&mut self) -> Result<MetadataResponse> {
        Ok(self.0.call(STEADY, topics::describe_all()).await?)
    }

    /// Whether all brokers serve, and all replicas are in sync.
    pub async fn is_healthy(&mut self) -> bool {
        let Ok(metadata) = self.metadata().await else { return false };
        let mut partitions = metadata.topics.iter().flat_map(|topic| &topic.partitions);
        metadata.brokers.len() == BROKERS && partitions.all(|row| row.isr_nodes.len() == row.replica_nodes.len())
    }

    /// Creates a topic unless it exists.
    pub async fn create_topic(&mut self, name: &str) -> Result<()> {
        let request = topics::create(vec![topics::new_topic(name, -1, -1, [])], TIMEOUT_MS);
        for row in self.0.call(Target::Controller, request).await?.topics {
            if row.error_code != ErrorCode::TopicAlreadyExists.code() {
                check(&format!("create the topic {name}"), row.error_code, &row.error_message)?;
            }
        }
        Ok(())
    }

    /// Whether groups have a coordinator. The first call creates it, for which a client would back off.
    pub async fn has_coordinator(&mut self) -> bool {
        self.coordinator(FindCoordinatorRequest::GROUPS, "any").await.is_ok()
    }

    pub async fn is_compacted(&mut self, topic: &str) -> Result<bool> {
        let request = configs::describe([Resource::Topic(topic)], Some(&["cleanup.policy"]));
        let results = self.0.call(STEADY, request).await?.results;
        Ok(results
            .iter()
            .flat_map(|row| &row.configs)
            .flat_map(|key| &key.value)
            .any(|value| value.contains("compact")))
    }

    /// Writes records, and returns their offsets in the same order.
    pub async fn produce(&mut self, records: &[OutgoingRecord]) -> Result<Vec<i64>> {
        let operations: Vec<_> = records
            .iter()
            .map(|record| Operation::ProduceRecord { producer: PRODUCER, id: self.0.next_id(), record: record.clone() })
            .collect();
        self.0.operate(operations);

        let mut offsets = BTreeMap::new();
        while offsets.len() < records.len() {
            if let Event::RecordProduced { id, outcome } = self.0.next_event().await? {
                let produced = outcome.map_err(|error| Undecided(CliError::produce("the input", &error)))?;
                let unknown = || Undecided("The offset of an input record is unknown.".to_owned());
                offsets.insert(id, produced.offset.ok_or_else(unknown)?.0);
            }
        }
        Ok(offsets.into_values().collect())
    }

    pub async fn fetch(&mut self, leader: i32, request: FetchRequest) -> Result<FetchResponse> {
        Ok(self.0.call(Target::Broker(BrokerId(leader)), request).await?)
    }

    pub async fn start_offset(&mut self, leader: i32, (topic, index): &Partition) -> Result<i64> {
        let request =
            offsets::list([(topic, vec![offsets::at(*index, offsets::EARLIEST)])], Isolation::ReadUncommitted);
        let response = self.0.call(Target::Broker(BrokerId(leader)), request).await?;
        let found = offsets::rows(&response).find(|(_, row)| row.error_code == 0).map(|(_, row)| row.offset);
        found.ok_or_else(|| Undecided(format!("{topic}-{index} has no leader.")))
    }

    /// The offsets below which a group has finished all records, or given up on them.
    pub async fn positions(&mut self, group: &str, is_share: bool, metadata: &MetadataResponse) -> Result<Offsets> {
        let coordinator = self.coordinator(FindCoordinatorRequest::GROUPS, group).await?;
        if is_share {
            let response = self.0.call(coordinator, share_groups::describe_offsets([group])).await?;
            let started = response.groups.iter().flat_map(share_groups::rows).filter(|(_, row)| row.active_offset >= 0);
            return Ok(started
                .map(|(topic, row)| ((topic.to_owned(), row.partition_index), row.active_offset))
                .collect());
        }

        let names = topics::names_by_id(&metadata.topics);
        let response = self.0.call(coordinator, group_offsets::fetch_all(group)).await?;
        Ok(response.groups.iter().flat_map(|row| group_offsets::committed(&row.topics, &names)).collect())
    }

    /// Leaves a group in a member's name. That stands for its session timeout, so clients can keep their defaults.
    pub async fn evict(&mut self, Member { group: group_id, id: member_id, protocol }: Member) -> Result<()> {
        let coordinator = self.coordinator(FindCoordinatorRequest::GROUPS, &group_id).await?;
        match protocol {
            Protocol::Classic(group_instance_id) => {
                let members = vec![MemberIdentity { member_id, group_instance_id, reason: None }];
                self.0.call(coordinator, LeaveGroupRequest { group_id, members, ..Default::default() }).await?;
            }
            Protocol::Consumer => {
                let leave = ConsumerGroupHeartbeatRequest {
                    group_id,
                    member_id,
                    member_epoch: FINAL_EPOCH,
                    ..Default::default()
                };
                self.0.call(coordinator, leave).await?;
            }
            Protocol::Share => {
                self.release_locks(&group_id, &member_id).await?;
                let leave =
                    ShareGroupHeartbeatRequest { group_id, member_id, member_epoch: FINAL_EPOCH, ..Default::default() };
                self.0.call(coordinator, leave).await?;
            }
        }
        Ok(())
    }

    /// Aborts a dead producer's transaction. That stands for its timeout.
    pub async fn fence(&mut self, transactional_id: String) -> Result<()> {
        let coordinator = self.coordinator(FindCoordinatorRequest::TRANSACTIONS, &transactional_id).await?;
        self.0.call(coordinator, transactions::init_producer(Some(transactional_id), TIMEOUT_MS)).await?;
        Ok(())
    }

    /// Makes each partition's next replica its leader. Returns whether any has a new one.
    pub async fn move_leaders(&mut self) -> Result<bool> {
        let mut targets = Vec::new();
        for topic in self.metadata().await?.topics {
            for row in &topic.partitions {
                let mut replicas = row.replica_nodes.clone();
                replicas.sort_by_key(|replica| (*replica <= row.leader_id, *replica));
                let index = PartitionIndex(row.partition_index);
                targets.push((TopicPartition { topic: topics::name_of(&topic).to_owned(), index }, replicas));
            }
        }
        let targets = targets.iter().map(|(partition, replicas)| (partition, Some(replicas.clone())));
        self.0.call(Target::Controller, partitions::reassign(targets, TIMEOUT_MS)).await?;

        let preferred = election_request(Election::Preferred, None, TIMEOUT_MS);
        let elected = self.0.call(Target::Controller, preferred).await?.replica_election_results;
        Ok(elected.iter().flat_map(|topic| &topic.partition_result).any(|row| row.error_code == 0))
    }

    /// Closes a member's share sessions. That stands for the timeout of its locks.
    async fn release_locks(&mut self, group: &str, member: &str) -> Result<()> {
        for broker in self.metadata().await?.brokers {
            let close = ShareAcknowledgeRequest {
                group_id: Some(group.to_owned()),
                member_id: Some(member.to_owned()),
                share_session_epoch: FINAL_EPOCH,
                ..Default::default()
            };
            self.0.call(Target::Broker(BrokerId(broker.node_id)), close).await?;
        }
        Ok(())
    }

    async fn coordinator(&mut self, key_type: i8, key: &str) -> Result<Target> {
        let found = coordinators::found(self.0.call(STEADY, coordinators::find(key_type, key)).await?);
        found.map(Target::Broker).map_err(|_| Undecided(format!("{key} has no coordinator.")))
    }
}

//! Scenarios of the controller's decisions about several brokers.

mod comparisons;
mod full_disks;
mod handovers;
mod leaps;
mod placement;
mod racks;
mod repairs;
mod spread;
mod upgrades;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use highwater_base::ids::{BrokerId, Incarnation, Offset, PartitionId, PartitionIndex, ShardId, Ticket};
use highwater_base::time::{Instant, Now, WallMs};
use highwater_metadata::Partition;
use highwater_metadata::config::BrokerConfig;
use highwater_metadata::features::CapabilityLevel;
use highwater_metadata::replicated::{Origin, StateMachine};
use highwater_wire::alter_partition::{AlterPartitionRequest, BrokerState, LogRange, PartitionData, TopicData};
use highwater_wire::alter_partition_reassignments::{
    AlterPartitionReassignmentsRequest, ReassignablePartition, ReassignableTopic,
};
use highwater_wire::broker_heartbeat::{BrokerHeartbeatRequest, BrokerHeartbeatResponse};
use highwater_wire::broker_registration::BrokerRegistrationRequest;
use highwater_wire::create_topics::{CreatableReplicaAssignment, CreatableTopic, CreateTopicsRequest};
use highwater_wire::drain_broker::{DrainBrokerRequest, DrainBrokerResponse};
use highwater_wire::elect_leaders::{ElectLeadersRequest, TopicPartitions};
use highwater_wire::incremental_alter_configs::{
    AlterConfigsResource, AlterableConfig, IncrementalAlterConfigsRequest,
};
use highwater_wire::list_partition_reassignments::ListPartitionReassignmentsRequest;
use highwater_wire::unregister_broker::UnregisterBrokerRequest;
use highwater_wire::{ErrorCode, Uuid};

use crate::*;

/// A controller that is no broker itself, and brokers 1, 2, … that run unless they are killed.
struct Cluster {
    controller: Controller,
    now: Instant,
    offset: i64,
    incarnations: u128,
    running: BTreeMap<i32, i64>,
    /// The capability level of the brokers that register or send heartbeats from now on.
    capability_level: CapabilityLevel,
    /// The data shards of the brokers that register from now on.
    shards: u16,
    /// The reported events.
    told: Vec<ControllerEvent>,
}

/// How a broker comes back.
#[derive(Clone, Copy, PartialEq)]
enum Start {
    Clean,
    /// Only its process has ended.
    Killed,
    Unclean,
    /// With this directory.
    Directory(u128),
}

impl Cluster {
    fn new(brokers: i32) -> Self {
        Self::with(brokers, &[])
    }

    fn with(brokers: i32, pairs: &[(&str, &str)]) -> Self {
        let pairs = pairs.iter().map(|(key, value)| (*key, *value, "the test"));
        let config = BrokerConfig::from_pairs(pairs.chain([("node.id", "0", "the test")])).unwrap();
        let controller = Controller::new(Arc::new(config));
        let mut cluster = Self {
            controller,
            now: Instant(0),
            offset: -1,
            incarnations: 0,
            running: BTreeMap::new(),
            capability_level: CapabilityLevel::OWN,
            shards: 1,
            told: Vec::new(),
        };
        cluster.decide(&Request::Bootstrap { cluster_id: "cluster".into(), founder: None });
        cluster.decide(&Request::BeginTerm { last_active: None });
        (1..=brokers).for_each(|broker| cluster.start(broker, Start::Clean));
        cluster
    }

    fn decide(&mut self, request: &Request) -> Vec<(Origin, ControllerResponse)> {
        let now = Now { mono: self.now, wall: WallMs(0) };
        let decision = self.controller.decide(now, request);
        self.told.extend(events::of_records(self.controller.image(), &decision.records));
        if let Request::Ask { request, .. } = request {
            self.told.extend(events::of_rejection(request, &decision.replies));
        }
        self.offset += i64::from(!decision.records.is_empty());
        decision.records.iter().for_each(|record| self.controller.apply(Offset(self.offset), record));
        decision.soft.into_iter().for_each(|soft| self.controller.absorb(soft));
        self.controller.image().check();
        decision.replies
    }

    fn ask(&mut self, request: ControllerRequest) -> ControllerResponse {
        let origin = Origin::client(ShardId(1), Ticket(1));
        let mut replies = self.decide(&Request::Ask { origin, entropy: 0, seed: Default::default(), request });
        replies.pop().unwrap().1
    }

    fn register(&mut self, broker: i32, start: Start, rack: Option<&str>) -> (ErrorCode, i64) {
        self.incarnations += 1;
        let epoch = self.controller.image().broker(BrokerId(broker)).map_or(-1, |broker| broker.epoch);
        let directory = match start {
            Start::Directory(id) => id,
            Start::Clean | Start::Killed | Start::Unclean => broker as u128,
        };
        let request = BrokerRegistrationRequest {
            broker_id: broker,
            cluster_id: "cluster".into(),
            incarnation_id: Uuid(self.incarnations),
            log_dirs: vec![Uuid(directory)],
            rack: rack.map(str::to_owned),
            previous_broker_epoch: if start == Start::Clean { epoch } else { -1 },
            page_cache_id: Uuid(if start == Start::Unclean { 1000 + self.incarnations } else { broker as u128 }),
            capability_level: self.capability_level.0,
            shards: self.shards,
            ..Default::default()
        };
        match self.ask(ControllerRequest::BrokerRegistration(request)) {
            ControllerResponse::BrokerRegistration(response) => {
                (ErrorCode::try_from(response.error_code).unwrap(), response.broker_epoch)
            }
            other => panic!("{other:?}"),
        }
    }

    /// Registers a broker and lets it catch up.
    fn start(&mut self, broker: i32, start: Start) {
        self.start_in(broker, start, None);
    }

    fn start_in(&mut self, broker: i32, start: Start, rack: Option<&str>) {
        let (code, epoch) = self.register(broker, start, rack);
        assert_eq!(code, ErrorCode::None);
        self.running.insert(broker, epoch);
        assert!(!self.beat(broker).is_fenced);
    }

    fn send(&mut self, broker: i32, request: BrokerHeartbeatRequest) -> BrokerHeartbeatResponse {
        let request = BrokerHeartbeatRequest {
            broker_id: broker,
            broker_epoch: self.running[&broker],
            capability_level: self.capability_level.0,
            ..request
        };
        match self.ask(ControllerRequest::BrokerHeartbeat(request)) {
            ControllerResponse::BrokerHeartbeat(response) => response,
            other => panic!("{other:?}"),
        }
    }

    fn beat(&mut self, broker: i32) -> BrokerHeartbeatResponse {
        let current_metadata_offset = self.offset;
        self.send(broker, BrokerHeartbeatRequest { current_metadata_offset, ..Default::default() })
    }

    fn stop(&mut self, broker: i32) -> BrokerHeartbeatResponse {
        let request =
            BrokerHeartbeatRequest { current_metadata_offset: self.offset, want_shut_down: true, ..Default::default() };
        self.send(broker, request)
    }

    /// Advances time. Running brokers send heartbeats.
    fn pass(&mut self, ms: u64) {
        self.now = self.now + Duration::from_millis(ms);
        let running: Vec<_> = self.running.keys().copied().collect();
        for broker in running {
            self.beat(broker);
        }
        if self.controller.poll_timeout().is_some_and(|(at, _)| at <= self.now) {
            self.decide(&Request::Timeout);
        }
    }

    /// Kills brokers, and waits until the controller notices.
    fn kill(&mut self, brokers: &[i32]) {
        self.running.retain(|broker, _| !brokers.contains(broker));
        self.pass(2000);
    }

    /// A topic with one partition, on these brokers.
    fn create(&mut self, name: &str, brokers: &[i32]) {
        let assignments = vec![CreatableReplicaAssignment { partition_index: 0, broker_ids: brokers.to_vec() }];
        let topic = CreatableTopic { assignments, ..wanted(name, -1, -1) };
        assert_eq!(self.create_topic(topic), (0, String::new()));
    }

    fn create_topic(&mut self, topic: CreatableTopic) -> (i16, String) {
        let request = CreateTopicsRequest { topics: vec![topic], ..Default::default() };
        match self.ask(ControllerRequest::CreateTopics(request)) {
            ControllerResponse::CreateTopics(response) => {
                let result = &response.topics[0];
                (result.error_code, result.error_message.clone().unwrap_or_default())
            }
            other => panic!("{other:?}"),
        }
    }

    fn set(&mut self, topic: &str, key: &str, value: Option<&str>) {
        let configs = vec![AlterableConfig {
            name: key.into(),
            config_operation: i8::from(value.is_none()),
            value: value.map(str::to_owned),
        }];
        let resource = AlterConfigsResource { resource_type: 2, resource_name: topic.into(), configs };
        let request = IncrementalAlterConfigsRequest { resources: vec![resource], validate_only: false };
        match self.ask(ControllerRequest::IncrementalAlterConfigs(request)) {
            ControllerResponse::IncrementalAlterConfigs(response) => assert_eq!(response.responses[0].error_code, 0),
            other => panic!("{other:?}"),
        }
    }

    fn partition(&self, name: &str) -> &Partition {
        self.controller.image().topic(name).unwrap().partition(PartitionIndex(0)).unwrap()
    }

    /// What the leader of a partition proposes as the ISR.
    fn proposal(&self, name: &str, isr: &[i32]) -> (i32, PartitionData) {
        let partition = self.partition(name);
        let member = |id: &i32| BrokerState {
            broker_id: *id,
            broker_epoch: self.controller.image().broker(BrokerId(*id)).map_or(-1, |broker| broker.epoch),
        };
        let data = PartitionData {
            leader_epoch: partition.leader_epoch.0,
            partition_epoch: partition.partition_epoch.0,
            new_isr_with_epochs: isr.iter().map(member).collect(),
            ..Default::default()
        };
        (partition.leader.unwrap().0, data)
    }

    fn propose(&mut self, name: &str, leader: i32, proposal: PartitionData) -> ErrorCode {
        let topic_id = Uuid(self.controller.image().topic(name).unwrap().id.0);
        let request = AlterPartitionRequest {
            broker_id: leader,
            broker_epoch: self.controller.image().broker(BrokerId(leader)).unwrap().epoch,
            topics: vec![TopicData { topic_id, partitions: vec![proposal] }],
        };
        match self.ask(ControllerRequest::AlterPartition(request)) {
            ControllerResponse::AlterPartition(response) => {
                ErrorCode::try_from(response.topics[0].partitions[0].error_code).unwrap()
            }
            other => panic!("{other:?}"),
        }
    }

    fn alter(&mut self, name: &str, isr: &[i32]) -> ErrorCode {
        let (leader, proposal) = self.proposal(name, isr);
        self.propose(name, leader, proposal)
    }

    /// The leader of a partition confirms the successor that the controller has named.
    #[track_caller]
    fn confirm(&mut self, name: &str) {
        let partition = self.partition(name);
        let successor = partition.successor.expect("a handover is pending").0;
        let isr: Vec<i32> = partition.isr.iter().map(|member| member.0).collect();
        let (leader, proposal) = self.proposal(name, &isr);
        assert_eq!(self.propose(name, leader, PartitionData { successor, ..proposal }), ErrorCode::NewLeaderElected);
    }

    /// A replica of a partition without a leader reports the end of its log.
    fn report(&mut self, name: &str, broker: i32, last_epoch: i32, end_offset: i64) -> ErrorCode {
        let leader_epoch = self.partition(name).leader_epoch.0;
        let log = LogRange { start_offset: 0, end_offset, last_epoch };
        self.propose(name, broker, PartitionData { leader_epoch, log, ..Default::default() })
    }

    fn reassign(&mut self, name: &str, replicas: Option<&[i32]>) -> ErrorCode {
        let partition = ReassignablePartition { partition_index: 0, replicas: replicas.map(<[i32]>::to_vec) };
        let topics = vec![ReassignableTopic { name: name.into(), partitions: vec![partition] }];
        let request = AlterPartitionReassignmentsRequest { topics, ..Default::default() };
        match self.ask(ControllerRequest::AlterPartitionReassignments(request)) {
            ControllerResponse::AlterPartitionReassignments(response) => {
                ErrorCode::try_from(response.responses[0].partitions[0].error_code).unwrap()
            }
            other => panic!("{other:?}"),
        }
    }

    fn elect(&mut self, election_type: i8, name: &str) -> ErrorCode {
        let topic_partitions = Some(vec![TopicPartitions { topic: name.into(), partitions: vec![0] }]);
        let request = ElectLeadersRequest { election_type, topic_partitions, ..Default::default() };
        match self.ask(ControllerRequest::ElectLeaders(request)) {
            ControllerResponse::ElectLeaders(response) => {
                ErrorCode::try_from(response.replica_election_results[0].partition_result[0].error_code).unwrap()
            }
            other => panic!("{other:?}"),
        }
    }

    fn drain(&mut self, broker: i32, is_drained: bool) {
        let request = DrainBrokerRequest { broker_id: broker, is_drained };
        let response = self.ask(ControllerRequest::DrainBroker(request));
        assert_eq!(response, ControllerResponse::DrainBroker(DrainBrokerResponse::default()));
    }

    #[track_caller]
    fn check(&self, name: &str, expected: &str) {
        assert_eq!(shown(self.partition(name)), expected);
    }
}

fn wanted(name: &str, num_partitions: i32, replication_factor: i16) -> CreatableTopic {
    CreatableTopic { name: name.into(), num_partitions, replication_factor, ..Default::default() }
}

/// A partition in one line: replicas, those in sync, who leads in which epoch; what is empty is left out.
fn shown(partition: &Partition) -> String {
    let list = |name: &str, brokers: &[BrokerId]| match brokers {
        [] => String::new(),
        brokers => format!(" {name} {}", brokers.iter().map(ToString::to_string).collect::<Vec<_>>().join(",")),
    };
    let leader = partition.leader.map_or("nobody".to_owned(), |leader| leader.to_string());
    [
        list("on", &partition.replicas),
        list("adding", &partition.adding),
        list("removing", &partition.removing),
        list("isr", &partition.isr),
        list("elr", &partition.elr),
        format!(" led by {leader} in {}", partition.leader_epoch),
        list("then", partition.successor.as_slice()),
        if partition.is_recovering { " recovering".into() } else { String::new() },
    ]
    .concat()
    .trim_start()
    .to_owned()
}

#[test]
fn a_silent_broker_leads_no_longer_and_comes_back_as_a_follower() {
    let mut cluster = Cluster::new(3);
    cluster.create("t", &[1, 2, 3]);
    cluster.check("t", "on 1,2,3 isr 1,2,3 led by 1 in 0");
    cluster.running.remove(&1);
    cluster.pass(1999);
    cluster.check("t", "on 1,2,3 isr 1,2,3 led by 1 in 0");
    cluster.pass(1);
    cluster.check("t", "on 1,2,3 isr 2,3 led by 2 in 1");
    cluster.start(1, Start::Unclean);
    cluster.check("t", "on 1,2,3 isr 2,3 led by 2 in 1");
    assert_eq!(cluster.alter("t", &[2, 3, 1]), ErrorCode::None);
    cluster.check("t", "on 1,2,3 isr 2,3,1 led by 2 in 1");
}

/// A hung disk must not block the partitions that its broker leads for as long as it hangs.
#[test]
fn a_broker_whose_disk_hangs_hands_over_and_is_taken_back() {
    let mut cluster = Cluster::new(3);
    cluster.create("t", &[1, 2, 3]);
    cluster.create("sole", &[1]);
    cluster.stop(1);
    cluster.confirm("t");
    cluster.check("t", "on 1,2,3 isr 2,3 led by 2 in 1");
    cluster.check("sole", "on 1 isr 1 led by 1 in 0");
    assert_eq!(cluster.alter("t", &[2, 3, 1]), ErrorCode::IneligibleReplica);
    cluster.beat(1);
    assert_eq!(cluster.alter("t", &[2, 3, 1]), ErrorCode::None);
}

#[test]
fn who_hands_over_stays_in_sync_where_the_others_are_too_few() {
    let mut cluster = Cluster::new(3);
    cluster.create("t", &[1, 2, 3]);
    cluster.kill(&[3]);
    cluster.stop(1);
    cluster.confirm("t");
    cluster.check("t", "on 1,2,3 isr 1,2 led by 2 in 1");
}

#[test]
fn a_broken_connection_shortens_the_wait_and_a_heartbeat_ends_it() {
    let mut cluster = Cluster::new(2);
    cluster.create("t", &[1, 2]);
    let lost = Request::ConnectionLost { broker: BrokerId(1), is_refused: false };
    cluster.decide(&lost);
    cluster.pass(750);
    cluster.check("t", "on 1,2 isr 1,2 led by 1 in 0");
    cluster.decide(&lost);
    cluster.running.remove(&1);
    cluster.pass(750);
    cluster.check("t", "on 1,2 isr 2 led by 2 in 1");
}

#[test]
fn a_broker_that_refuses_connections_is_fenced_at_once() {
    let mut cluster = Cluster::new(2);
    cluster.create("t", &[1, 2]);
    cluster.decide(&Request::ConnectionLost { broker: BrokerId(1), is_refused: true });
    cluster.running.remove(&1);
    cluster.pass(1);
    cluster.check("t", "on 1,2 isr 2 led by 2 in 1");
}

#[test]
fn a_new_controller_gives_everybody_a_fresh_period() {
    let mut cluster = Cluster::new(2);
    cluster.create("t", &[1, 2]);
    cluster.running.remove(&1);
    cluster.pass(1500);
    cluster.decide(&Request::BeginTerm { last_active: None });
    cluster.pass(1999);
    cluster.check("t", "on 1,2 isr 1,2 led by 1 in 0");
    cluster.pass(1);
    cluster.check("t", "on 1,2 isr 2 led by 2 in 1");
}

#[test]
fn a_new_controller_gives_the_last_one_a_short_period() {
    let mut cluster = Cluster::new(3);
    cluster.create("t", &[1, 2, 3]);
    cluster.create("u", &[2, 3, 1]);
    cluster.running.clear();
    cluster.decide(&Request::BeginTerm { last_active: Some(BrokerId(1)) });
    cluster.pass(749);
    cluster.check("t", "on 1,2,3 isr 1,2,3 led by 1 in 0");
    cluster.pass(1);
    cluster.check("t", "on 1,2,3 isr 2,3 led by 2 in 1");
    cluster.check("u", "on 2,3,1 isr 2,3 led by 2 in 0");
}

#[test]
fn registrations_are_checked() {
    let mut cluster = Cluster::new(2);
    use ErrorCode::*;
    assert_eq!(cluster.register(1, Start::Directory(9), Option::None).0, DuplicateBrokerRegistration);
    let foreign = BrokerRegistrationRequest { cluster_id: "other".into(), broker_id: 1, ..Default::default() };
    let response = cluster.ask(ControllerRequest::BrokerRegistration(foreign));
    let ControllerResponse::BrokerRegistration(response) = response else { panic!("{response:?}") };
    assert_eq!((response.error_code, response.broker_epoch), (InconsistentClusterId.code(), -1));

    // Only one process can use a directory, so the old one is gone, and its late requests are rejected.
    let (code, epoch) = cluster.register(1, Start::Unclean, Option::None);
    assert_eq!(code, None);
    assert!(epoch > cluster.running[&1]);
    assert_eq!(cluster.beat(1).error_code, StaleBrokerEpoch.code());
    cluster.running.remove(&1);
    cluster.pass(2000);
    assert_eq!(cluster.register(1, Start::Directory(9), Option::None).0, None);
}

/// A request may be retried because its response was lost.
#[test]
fn the_same_incarnation_registers_once() {
    let mut cluster = Cluster::new(1);
    let (_, epoch) = cluster.register(1, Start::Unclean, None);
    cluster.incarnations -= 1;
    assert_eq!(cluster.register(1, Start::Unclean, None), (ErrorCode::None, epoch));
}

#[test]
fn a_broker_is_fenced_until_it_has_caught_up() {
    let mut cluster = Cluster::new(2);
    cluster.create("t", &[1, 2]);
    let (_, epoch) = cluster.register(2, Start::Clean, None);
    cluster.running.insert(2, epoch);
    cluster.check("t", "on 1,2 isr 1 led by 1 in 0");
    let behind = BrokerHeartbeatRequest { current_metadata_offset: epoch - 1, ..Default::default() };
    let response = cluster.send(2, behind);
    assert_eq!((response.is_fenced, response.is_caught_up), (true, false));
    assert_eq!(cluster.alter("t", &[1, 2]), ErrorCode::IneligibleReplica);
    assert!(!cluster.beat(2).is_fenced);
    assert_eq!(cluster.alter("t", &[1, 2]), ErrorCode::None);
}

#[test]
fn the_last_in_sync_go_over_to_the_elr_and_lead_again() {
    let mut cluster = Cluster::new(3);
    cluster.create("t", &[1, 2, 3]);
    cluster.kill(&[1]);
    cluster.check("t", "on 1,2,3 isr 2,3 led by 2 in 1");
    cluster.kill(&[2]);
    cluster.check("t", "on 1,2,3 isr 3 elr 2 led by 3 in 2");
    cluster.kill(&[3]);
    cluster.check("t", "on 1,2,3 elr 2,3 led by nobody in 3");
    assert_eq!(cluster.partition("t").last_known_leader, Some(BrokerId(3)));
    cluster.start(1, Start::Unclean);
    cluster.check("t", "on 1,2,3 elr 2,3 led by nobody in 3");
    cluster.start(2, Start::Killed);
    cluster.check("t", "on 1,2,3 isr 2 elr 3 led by 2 in 4");
    assert_eq!(cluster.partition("t").last_known_leader, None);
    assert_eq!(cluster.alter("t", &[2, 1]), ErrorCode::None);
    cluster.check("t", "on 1,2,3 isr 2,1 led by 2 in 4");
}

/// Kafka 4.3.1 elects the wiped leader, and the others truncate what was acknowledged.
#[test]
fn a_wiped_last_leader_does_not_lead_again() {
    let mut cluster = Cluster::new(3);
    cluster.create("t", &[1, 2, 3]);
    cluster.kill(&[1, 2]);
    cluster.check("t", "on 1,2,3 isr 3 elr 1,2 led by 3 in 1");
    cluster.kill(&[3]);
    cluster.check("t", "on 1,2,3 elr 1,2,3 led by nobody in 2");
    cluster.start(3, Start::Directory(33));
    cluster.check("t", "on 1,2,3 elr 1,2 led by nobody in 2");
    cluster.start(1, Start::Unclean);
    cluster.start(2, Start::Unclean);
    cluster.report("t", 1, 0, 300);
    cluster.report("t", 2, 0, 299);
    cluster.check("t", "on 1,2,3 isr 1 elr 2 led by 1 in 3");
    cluster.kill(&[2]);

    cluster.create("u", &[1, 3]);
    cluster.kill(&[1]);
    cluster.start(1, Start::Directory(11));
    cluster.check("u", "on 1,3 isr 3 led by 3 in 1");
    cluster.check("t", "on 1,2,3 elr 2 led by nobody in 4");
}

/// A broker whose directory is the one that it was, but for the logs of these topics' first partitions.
fn without(cluster: &mut Cluster, broker: i32, lost: &[&str]) -> Registration {
    let image = Arc::clone(cluster.controller.image());
    let id = |name: &&str| PartitionId { topic: image.topic(name).unwrap().id, index: PartitionIndex(0) };
    cluster.incarnations += 1;
    Registration {
        broker: BrokerId(broker),
        incarnation: Incarnation(cluster.incarnations),
        directory_id: broker as u128,
        rack: None,
        endpoints: Vec::new(),
        previous_epoch: None,
        lost: lost.iter().map(id).collect(),
        sole: BTreeSet::new(),
        page_cache_id: None,
        capability_level: CapabilityLevel::OWN,
        master_keys: Vec::new(),
        shards: 1,
        starts: crate::Starts::default(),
    }
}

/// An operator removes a corrupt log, and then all brokers crash. The last leader must not be elected with its empty
/// log, or the complete replicas would be truncated to nothing.
#[test]
fn a_replica_that_has_lost_its_log_is_not_complete_and_the_others_stay() {
    let mut cluster = Cluster::new(3);
    cluster.create("damaged", &[3, 2, 1]);
    cluster.create("whole", &[3, 2, 1]);
    cluster.create("alone", &[3]);
    cluster.kill(&[1, 2]);
    cluster.kill(&[3]);
    cluster.check("damaged", "on 3,2,1 elr 2,1,3 led by nobody in 1");
    let registration = Registration { page_cache_id: Some(3), ..without(&mut cluster, 3, &["damaged", "alone"]) };
    let response = cluster.ask(ControllerRequest::BrokerRegistration(registration.to_request("cluster")));
    let ControllerResponse::BrokerRegistration(response) = response else { panic!("{response:?}") };
    cluster.running.insert(3, response.broker_epoch);
    cluster.beat(3);
    cluster.check("damaged", "on 3,2,1 elr 2,1 led by nobody in 1");
    cluster.check("whole", "on 3,2,1 isr 3 elr 2,1 led by 3 in 2");
    cluster.check("alone", "on 3 led by nobody in 1");
    assert_eq!(cluster.elect(1, "alone"), ErrorCode::None, "its records are given up");
    cluster.start(1, Start::Killed);
    cluster.check("damaged", "on 3,2,1 isr 1 elr 2 led by 1 in 2");
}

#[test]
fn a_registration_with_lost_replicas_is_read_in_both_forms() {
    let mut cluster = Cluster::new(1);
    cluster.create("damaged", &[1]);
    let registration = without(&mut cluster, 1, &["damaged"]);
    let request = registration.to_request("cluster");
    assert_eq!((&request.log_dirs[..], request.directory_id), (&[Uuid(1)][..], Uuid::ZERO));

    let of_0_1_6 =
        BrokerRegistrationRequest { log_dirs: vec![request.incarnation_id], directory_id: Uuid(1), ..request.clone() };
    assert_eq!(Registration::from_request(&request).unwrap(), registration);
    assert_eq!(Registration::from_request(&of_0_1_6).unwrap(), registration);
}

#[test]
fn a_broker_with_another_directory_id_goes_on_with_a_partition_that_no_other_has() {
    let mut cluster = Cluster::new(2);
    cluster.create("whole", &[1, 2]);
    cluster.create("alone", &[1]);
    cluster.kill(&[1]);
    let known = without(&mut cluster, 1, &["alone"]);
    let sole = Registration { directory_id: 5, sole: known.lost, lost: BTreeSet::new(), ..known };
    let response = cluster.ask(ControllerRequest::BrokerRegistration(sole.to_request("cluster")));
    let ControllerResponse::BrokerRegistration(response) = response else { panic!("{response:?}") };
    cluster.running.insert(1, response.broker_epoch);
    cluster.beat(1);
    cluster.check("whole", "on 1,2 isr 2 led by 2 in 1");
    assert_eq!(cluster.partition("alone").leader, Some(BrokerId(1)));
}

#[test]
fn an_unclean_restart_counts_as_loss_only_under_page_cache() {
    let mut cluster = Cluster::new(2);
    cluster.create("synced", &[1, 2]);
    cluster.create("cached", &[1, 2]);
    cluster.create("alone", &[1]);
    cluster.set("cached", "flush", Some("page-cache"));
    cluster.set("alone", "flush", Some("page-cache"));
    cluster.kill(&[2]);
    cluster.start(1, Start::Clean);
    cluster.check("cached", "on 1,2 isr 1 led by 1 in 2");
    cluster.start(1, Start::Unclean);
    cluster.check("synced", "on 1,2 isr 1 led by 1 in 4");
    cluster.check("cached", "on 1,2 led by nobody in 3");
    cluster.check("alone", "on 1 isr 1 led by 1 in 4");
}

/// A power loss can bring back the record of a clean shutdown that the following start had removed.
#[test]
fn a_clean_shutdown_counts_only_for_the_latest_broker_epoch() {
    let mut cluster = Cluster::new(2);
    cluster.create("t", &[1, 2]);
    cluster.set("t", "flush", Some("page-cache"));
    let first_epoch = cluster.running[&1];
    cluster.kill(&[2]);
    cluster.start(1, Start::Clean);
    cluster.check("t", "on 1,2 isr 1 led by 1 in 2");

    let registration = Registration { previous_epoch: Some(first_epoch), ..without(&mut cluster, 1, &[]) };
    cluster.ask(ControllerRequest::BrokerRegistration(registration.to_request("cluster")));
    cluster.check("t", "on 1,2 led by nobody in 3");
}

/// All replicas of a partition are killed, but no machine loses data. The partition must get a leader again.
#[test]
fn who_was_killed_has_lost_nothing_under_page_cache() {
    let mut cluster = Cluster::new(2);
    cluster.create("t", &[1, 2]);
    cluster.set("t", "flush", Some("page-cache"));
    cluster.kill(&[1, 2]);
    cluster.check("t", "on 1,2 elr 1,2 led by nobody in 1");
    cluster.start(2, Start::Killed);
    cluster.check("t", "on 1,2 isr 2 led by 2 in 2");
    cluster.kill(&[2]);
    cluster.start(2, Start::Unclean);
    cluster.check("t", "on 1,2 led by nobody in 3");
}

/// A topic switches to fsync, and all brokers lose power before their next sync. They must not count as complete.
#[test]
fn what_was_only_cached_may_be_lost_until_all_have_synced_it() {
    let mut cluster = Cluster::new(2);
    for topic in ["t", "u"] {
        cluster.create(topic, &[1, 2]);
        cluster.set(topic, "flush", Some("page-cache"));
        cluster.set(topic, "flush", Some("sync"));
        cluster.check(topic, "on 1,2 isr 1,2 led by 1 in 1");
    }
    let (leader, proposal) = cluster.proposal("u", &[1, 2]);
    assert_eq!(cluster.propose("u", leader, PartitionData { is_synced: true, ..proposal }), ErrorCode::None);
    cluster.kill(&[1, 2]);
    cluster.start(2, Start::Unclean);
    cluster.check("t", "on 1,2 elr 1 led by nobody in 2");
    cluster.check("u", "on 1,2 elr 1,2 led by nobody in 2");

    cluster.start(1, Start::Unclean);
    cluster.report("u", 1, 0, 299);
    cluster.report("u", 2, 0, 300);
    cluster.check("t", "on 1,2 led by nobody in 2");
    cluster.check("u", "on 1,2 isr 2 led by 2 in 3");
}

#[test]
fn the_controllers_own_broker_is_never_fenced_but_resumes_no_epoch() {
    let mut cluster = Cluster::with(2, &[]);
    let config = BrokerConfig::from_pairs([("node.id", "0", "the test")]).unwrap();
    let register = |incarnation| {
        Request::Register(Registration { page_cache_id: Some(1), ..Registration::new(&config, incarnation, 100) })
    };
    cluster.decide(&register(highwater_base::ids::Incarnation(1000)));
    cluster.create("t", &[0, 1, 2]);
    cluster.decide(&register(highwater_base::ids::Incarnation(1001)));
    cluster.check("t", "on 0,1,2 isr 0,1,2 led by 0 in 1");
    cluster.pass(5000);
    cluster.check("t", "on 0,1,2 isr 0,1,2 led by 0 in 1");
}

#[test]
fn proposals_of_an_isr_are_checked() {
    let mut cluster = Cluster::new(4);
    cluster.create("t", &[1, 2, 3]);
    assert_eq!(cluster.alter("t", &[1, 2]), ErrorCode::None);
    use ErrorCode::*;
    let mut check = |change: &dyn Fn(&mut PartitionData), leader: i32, expected| {
        let (_, mut proposal) = cluster.proposal("t", &[1, 2, 3]);
        change(&mut proposal);
        assert_eq!(cluster.propose("t", leader, proposal), expected);
    };
    check(&|p| p.leader_epoch += 1, 1, NotController);
    check(&|p| p.partition_epoch += 1, 1, NotController);
    check(&|p| p.leader_epoch -= 1, 1, FencedLeaderEpoch);
    check(&|p| p.partition_epoch -= 1, 1, InvalidUpdateVersion);
    check(&|p| p.partition_index = 1, 1, UnknownTopicOrPartition);
    check(&|_| {}, 2, InvalidRequest);
    check(&|p| p.new_isr_with_epochs[2].broker_id = 4, 1, InvalidRequest);
    check(&|p| p.new_isr_with_epochs[2].broker_id = 2, 1, InvalidRequest);
    check(&|p| _ = p.new_isr_with_epochs.remove(0), 1, InvalidRequest);
    check(&|p| p.leader_recovery_state = 1, 1, InvalidRequest);
    check(&|p| p.new_isr_with_epochs[2].broker_epoch -= 1, 1, IneligibleReplica);
    check(&|p| p.new_isr_with_epochs[2].broker_epoch = -1, 1, IneligibleReplica);
    check(&|_| {}, 1, None);
    let stale = AlterPartitionRequest { broker_id: 1, broker_epoch: 0, topics: Vec::new() };
    let response = cluster.ask(ControllerRequest::AlterPartition(stale));
    let ControllerResponse::AlterPartition(response) = response else { panic!("{response:?}") };
    assert_eq!(response.error_code, StaleBrokerEpoch.code());
}

#[test]
fn the_elr_ends_when_the_minimum_falls_to_the_isr() {
    let mut cluster = Cluster::new(3);
    cluster.create("t", &[1, 2, 3]);
    cluster.kill(&[2, 3]);
    cluster.check("t", "on 1,2,3 isr 1 elr 2,3 led by 1 in 0");
    cluster.set("t", "min.insync.replicas", Some("1"));
    cluster.check("t", "on 1,2,3 isr 1 led by 1 in 0");
    cluster.set("t", "min.insync.replicas", None);
    cluster.check("t", "on 1,2,3 isr 1 led by 1 in 0");
    assert_eq!(cluster.partition("t").isr_min, 2);
}

/// The only running replica loses its disk before another one has caught up. Nothing was acknowledged, so the partition
/// must get a leader again.
#[test]
fn a_partition_made_while_one_replica_ran_outlives_that_one() {
    let mut cluster = Cluster::new(3);
    cluster.kill(&[1, 2]);
    cluster.create("t", &[1, 2, 3]);
    cluster.check("t", "on 1,2,3 isr 3 elr 1,2 led by 3 in 0");
    cluster.kill(&[3]);
    cluster.start(3, Start::Directory(33));
    cluster.check("t", "on 1,2,3 elr 1,2 led by nobody in 1");
    cluster.start(2, Start::Killed);
    cluster.check("t", "on 1,2,3 isr 2 elr 1 led by 2 in 2");

    cluster.kill(&[2]);
    cluster.set("t", "min.insync.replicas", Some("1"));
    cluster.create("u", &[1, 2, 3]);
    cluster.check("u", "on 1,2,3 isr 3 elr 1,2 led by 3 in 0");
}

#[test]
fn an_unclean_election_happens_only_where_it_is_allowed() {
    let mut cluster = Cluster::new(3);
    cluster.create("t", &[1, 2]);
    cluster.create("u", &[1, 2]);
    cluster.kill(&[1]);
    cluster.kill(&[2]);
    cluster.start(1, Start::Unclean);
    cluster.check("t", "on 1,2 elr 2 led by nobody in 2");
    assert_eq!(cluster.elect(0, "t"), ErrorCode::PreferredLeaderNotAvailable);
    assert_eq!(cluster.elect(1, "t"), ErrorCode::None);
    cluster.check("t", "on 1,2 isr 1 led by 1 in 3 recovering");
    assert_eq!(cluster.elect(1, "t"), ErrorCode::ElectionNotNeeded);
    assert_eq!(cluster.alter("t", &[1]), ErrorCode::None);
    cluster.check("t", "on 1,2 isr 1 led by 1 in 3");
    cluster.check("u", "on 1,2 elr 2 led by nobody in 2");
    cluster.set("u", "unclean.leader.election.enable", Some("true"));
    cluster.check("u", "on 1,2 isr 1 led by 1 in 3 recovering");
}

#[test]
fn a_controlled_shutdown_leaves_no_partition_without_a_leader() {
    let mut cluster = Cluster::new(3);
    cluster.create("t", &[1, 2, 3]);
    cluster.create("alone", &[1]);
    assert!(!cluster.stop(1).should_shut_down);
    cluster.confirm("t");
    cluster.check("t", "on 1,2,3 isr 2,3 led by 2 in 1");
    cluster.check("alone", "on 1 isr 1 led by 1 in 0");
    assert_eq!(cluster.alter("t", &[2, 3, 1]), ErrorCode::IneligibleReplica);
    cluster.beat(2);
    assert!(!cluster.stop(1).should_shut_down);
    cluster.beat(3);
    assert!(cluster.stop(1).should_shut_down);
    cluster.kill(&[1]);
    cluster.check("alone", "on 1 elr 1 led by nobody in 1");
    cluster.start(1, Start::Clean);
    cluster.check("alone", "on 1 isr 1 led by 1 in 2");
}

#[test]
fn a_new_replica_that_leads_after_a_reassignment_is_not_reported_as_unclean() {
    let mut cluster = Cluster::new(2);
    cluster.create("t", &[1]);
    assert_eq!(cluster.reassign("t", Some(&[2])), ErrorCode::None);
    cluster.told.clear();
    assert_eq!(cluster.alter("t", &[1, 2]), ErrorCode::None);
    cluster.confirm("t");
    assert_eq!(cluster.told, []);
}

#[test]
fn a_controller_that_has_slept_gives_no_id_away_before_it_has_fenced_its_broker() {
    let mut cluster = Cluster::new(2);
    cluster.now = cluster.now + Duration::from_secs(10);
    assert_eq!(cluster.register(2, Start::Directory(77), None).0, ErrorCode::DuplicateBrokerRegistration);
    cluster.kill(&[2]);
    assert_eq!(cluster.register(2, Start::Directory(77), None).0, ErrorCode::None);
}

#[test]
fn the_end_of_a_controlled_shutdown_is_not_reported_as_a_failure() {
    let mut cluster = Cluster::new(2);
    cluster.stop(1);
    cluster.told.clear();
    cluster.kill(&[1]);
    assert_eq!(cluster.told, [ControllerEvent::BrokerFenced { broker: BrokerId(1), was_stopping: true }]);
}

#[test]
fn an_unclean_election_is_reported() {
    let mut cluster = Cluster::with(2, &[("unclean.leader.election.enable", "true")]);
    cluster.create("t", &[1, 2]);
    cluster.kill(&[2]);
    cluster.told.clear();
    cluster.kill(&[1]);
    assert_eq!(cluster.told, [ControllerEvent::BrokerFenced { broker: BrokerId(1), was_stopping: false }]);
    cluster.start(2, Start::Clean);
    let is_unclean = |event: &ControllerEvent| matches!(event, ControllerEvent::UncleanLeaderElected { leader: BrokerId(2), topic, .. } if topic == "t");
    assert!(cluster.told.iter().any(is_unclean), "{:?}", cluster.told);
    cluster.told.clear();
    cluster.start(1, Start::Clean);
    assert!(!cluster.told.iter().any(is_unclean));
}

#[test]
fn rejected_brokers_are_reported() {
    let mut cluster = Cluster::new(2);
    let old = cluster.running[&1];
    cluster.start(1, Start::Unclean);
    let new = std::mem::replace(cluster.running.get_mut(&1).unwrap(), old);
    cluster.told.clear();
    cluster.beat(1);
    let stale = ControllerEvent::StaleBrokerRefused { broker: BrokerId(1), broker_epoch: old };
    assert_eq!(std::mem::take(&mut cluster.told), [stale]);
    cluster.running.insert(1, new);
    let (refused, _) = cluster.register(1, Start::Directory(99), None);
    assert_eq!(refused, ErrorCode::DuplicateBrokerRegistration);
    let reason = ErrorCode::DuplicateBrokerRegistration;
    assert_eq!(cluster.told, [ControllerEvent::RegistrationRefused { broker: BrokerId(1), reason }]);
}

/// The directory was copied during start 10, and put back after start 20.
#[test]
fn a_directory_that_has_missed_a_start_is_not_registered() {
    let mut cluster = Cluster::new(1);
    let mut register = |confirmed, current, directory_id| {
        let starts = crate::Starts { confirmed, current };
        let registration = Registration { starts, directory_id, ..without(&mut cluster, 7, &[]) };
        let request = registration.to_request(cluster.controller.image().cluster_id());
        cluster.pass(60_000);
        let ControllerResponse::BrokerRegistration(response) =
            cluster.ask(ControllerRequest::BrokerRegistration(request))
        else {
            panic!("a registration has its own response")
        };
        ErrorCode::try_from(response.error_code).unwrap()
    };

    assert_eq!(register(0, 10, 1), ErrorCode::None);
    assert_eq!(register(10, 20, 1), ErrorCode::None);
    assert_eq!(register(10, 20, 1), ErrorCode::None, "it was killed before it saw its registration");
    assert_eq!(register(10, 15, 1), ErrorCode::StaleBrokerEpoch);
    assert_eq!(register(10, 25, 1), ErrorCode::StaleBrokerEpoch);
    assert_eq!(register(10, 15, 2), ErrorCode::None, "it has given up its replicas");
}

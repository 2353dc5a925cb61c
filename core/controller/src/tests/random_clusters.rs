//! Random clusters and requests: no decision may lose an acknowledged record.
//!
//! A model tracks which brokers have all acknowledged records of each partition. Leaders are assumed to acknowledge as
//! soon as they may: if enough replicas are in sync, all others have missed records. A broker that was wiped, or lost
//! its page cache under `flush=page-cache`, has none.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use highwater_base::ids::{BrokerId, Incarnation, Offset, PartitionId, ShardId, Ticket};
use highwater_base::time::{Instant, Now, WallMs};
use highwater_metadata::config::BrokerConfig;
use highwater_metadata::features::CapabilityLevel;
use highwater_metadata::replicated::{Origin, StateMachine};
use highwater_metadata::{Image, Partition};
use highwater_wire::Uuid;
use highwater_wire::alter_partition::{AlterPartitionRequest, BrokerState, PartitionData, TopicData};
use highwater_wire::alter_partition_reassignments::{
    AlterPartitionReassignmentsRequest, ReassignablePartition, ReassignableTopic,
};
use highwater_wire::broker_heartbeat::BrokerHeartbeatRequest;
use highwater_wire::create_topics::{CreatableTopic, CreatableTopicConfig, CreateTopicsRequest};
use highwater_wire::drain_broker::DrainBrokerRequest;
use highwater_wire::elect_leaders::ElectLeadersRequest;
use highwater_wire::incremental_alter_configs::{
    AlterConfigsResource, AlterableConfig, IncrementalAlterConfigsRequest,
};
use highwater_wire::unregister_broker::UnregisterBrokerRequest;
use proptest::prelude::*;

use crate::*;

/// The controller's own broker.
const OWN: i32 = 1;
const BROKERS: i32 = 5;

#[derive(Clone, Copy, Debug, PartialEq)]
enum Restart {
    Clean,
    Unclean,
    /// Some logs are gone.
    Damaged,
    /// The directory cannot be trusted.
    Suspected,
    Wiped,
}

#[derive(Clone, Debug)]
enum Step {
    Create {
        partitions: i32,
        factor: i16,
        minimum: Option<u8>,
        cached: bool,
    },
    Restart {
        broker: i32,
        how: Restart,
    },
    /// A second process with the same id and a directory of its own.
    Rival {
        broker: i32,
    },
    Beat {
        broker: i32,
        stops: bool,
    },
    Pass {
        ms: u64,
        silent: i32,
    },
    Doubt {
        broker: i32,
    },
    /// The leader of a partition proposes an ISR; the request may come later than others.
    Propose {
        partition: usize,
        members: u8,
        is_late: bool,
    },
    /// A late request comes after all.
    Deliver,
    Reassign {
        partition: usize,
        replicas: Vec<i32>,
    },
    Cancel {
        partition: usize,
    },
    Elect,
    Minimum {
        topic: usize,
        value: Option<u8>,
    },
    Drain {
        broker: i32,
        is_drained: bool,
    },
    Unregister {
        broker: i32,
    },
}

fn step() -> impl Strategy<Value = Step> {
    let broker = || 1..=BROKERS;
    let restart = prop_oneof![
        Just(Restart::Clean),
        Just(Restart::Unclean),
        Just(Restart::Damaged),
        Just(Restart::Suspected),
        Just(Restart::Wiped)
    ];
    let minimum = || prop::option::of(1..4u8);
    prop_oneof![
        1 => (1..4i32, -1..4i16, minimum(), any::<bool>())
            .prop_map(|(partitions, factor, minimum, cached)| Step::Create { partitions, factor, minimum, cached }),
        6 => (broker(), restart).prop_map(|(broker, how)| Step::Restart { broker, how }),
        1 => broker().prop_map(|broker| Step::Rival { broker }),
        8 => (broker(), prop::bool::weighted(0.1)).prop_map(|(broker, stops)| Step::Beat { broker, stops }),
        4 => (0..2500u64, 0..=BROKERS).prop_map(|(ms, silent)| Step::Pass { ms, silent }),
        1 => broker().prop_map(|broker| Step::Doubt { broker }),
        12 => (0..8usize, any::<u8>(), prop::bool::weighted(0.3))
            .prop_map(|(partition, members, is_late)| Step::Propose { partition, members, is_late }),
        4 => Just(Step::Deliver),
        3 => (0..8usize, prop::collection::vec(broker(), 1..4))
            .prop_map(|(partition, replicas)| Step::Reassign { partition, replicas }),
        1 => (0..8usize).prop_map(|partition| Step::Cancel { partition }),
        1 => Just(Step::Elect),
        1 => (0..4usize, minimum()).prop_map(|(topic, value)| Step::Minimum { topic, value }),
        1 => (broker(), any::<bool>()).prop_map(|(broker, is_drained)| Step::Drain { broker, is_drained }),
        1 => broker().prop_map(|broker| Step::Unregister { broker }),
    ]
}

/// A proposal on its way.
#[derive(Clone, Debug)]
struct Proposal {
    leader: i32,
    leader_broker_epoch: i64,
    id: PartitionId,
    data: PartitionData,
}

struct World {
    controller: Controller,
    now: Instant,
    offset: i64,
    topics: i32,
    incarnations: u128,
    directories: BTreeMap<i32, u128>,
    late: Vec<Proposal>,
    /// The brokers that have all acknowledged records.
    complete: BTreeMap<PartitionId, BTreeSet<BrokerId>>,
}

impl World {
    fn new() -> Self {
        let config = BrokerConfig { node_id: BrokerId(OWN), ..BrokerConfig::default() };
        let mut world = Self {
            controller: Controller::new(Arc::new(config)),
            now: Instant(0),
            offset: -1,
            topics: 0,
            incarnations: 0,
            directories: (1..=BROKERS).map(|broker| (broker, broker as u128)).collect(),
            late: Vec::new(),
            complete: BTreeMap::new(),
        };
        world.decide(&Request::Bootstrap { cluster_id: "cluster".into(), founder: None });
        world.restart(OWN, Restart::Clean);
        world.decide(&Request::BeginTerm { last_active: None });
        for broker in 2..=BROKERS {
            world.restart(broker, Restart::Clean);
            world.beat(broker, false);
        }
        world
    }

    fn image(&self) -> Arc<Image> {
        Arc::clone(self.controller.image())
    }

    /// Decides a request and looks at what has become of every partition.
    fn decide(&mut self, request: &Request) -> Option<ControllerResponse> {
        let before = self.image();
        let now = Now { mono: self.now, wall: WallMs(0) };
        let decision = self.controller.decide(now, request);
        self.offset += i64::from(!decision.records.is_empty());
        decision.records.iter().for_each(|record| self.controller.apply(Offset(self.offset), record));
        decision.soft.into_iter().for_each(|soft| self.controller.absorb(soft));
        self.look(&before);
        decision.replies.into_iter().next().map(|(_, response)| response)
    }

    fn ask(&mut self, request: ControllerRequest) -> ControllerResponse {
        let origin = Origin::client(ShardId(1), Ticket(1));
        self.decide(&Request::Ask { origin, entropy: self.offset as u128, seed: Default::default(), request }).unwrap()
    }

    fn look(&mut self, before: &Image) {
        let image = self.image();
        image.check();
        for (topic, index, partition) in image.partitions() {
            let id = PartitionId { topic: topic.id, index };
            let complete = self.complete.entry(id).or_insert_with(|| at_first(partition));
            if let Some(before) = before.partition(id) {
                check_step(before, partition);
                // What leaves a broker is deleted there.
                complete.retain(|broker| partition.replicas.contains(broker) || !before.replicas.contains(broker));
            }
            for member in partition.isr.iter().chain(&partition.elr) {
                assert!(complete.contains(member), "{member} may lack what was acknowledged: {partition:?}");
            }
            if partition.isr.len() >= partition.isr_min {
                *complete = partition.isr.iter().copied().collect();
            }
        }
        let restored = Image::from_snapshot(Arc::clone(image.broker_config()), image.offset(), &image.to_records());
        assert!(restored == *image, "a snapshot is the whole image");
    }

    fn restart(&mut self, broker: i32, how: Restart) {
        self.incarnations += 1;
        if matches!(how, Restart::Wiped | Restart::Suspected) {
            self.directories.insert(broker, 1000 + self.incarnations);
            // A wiped broker has its predecessor's id, and can register once that one is fenced.
            self.pass(2000, broker);
        }
        let before = self.image();
        let previous = before.broker(BrokerId(broker));
        let placed = before.partitions().filter(|(_, _, row)| row.replicas.contains(&BrokerId(broker)));
        let (mut lost, mut sole) = (BTreeSet::new(), BTreeSet::new());
        for (topic, index, row) in placed {
            let id = PartitionId { topic: topic.id, index };
            if how == Restart::Damaged && (index.0 as u128 + self.incarnations).is_multiple_of(2) {
                lost.insert(id);
            }
            if how == Restart::Suspected && row.replicas.len() == 1 {
                sole.insert(id);
            }
        }
        self.lose(BrokerId(broker), how, previous.is_some(), &lost);
        let registration = Registration {
            broker: BrokerId(broker),
            incarnation: Incarnation(self.incarnations),
            directory_id: self.directories[&broker],
            rack: Some((broker % 2).to_string()),
            endpoints: Vec::new(),
            previous_epoch: previous.map(|broker| broker.epoch).filter(|_| how == Restart::Clean),
            lost,
            sole,
            page_cache_id: None,
            capability_level: CapabilityLevel::OWN,
            master_keys: Vec::new(),
            shards: 1,
            starts: crate::Starts::default(),
        };
        if broker == OWN {
            self.decide(&Request::Register(registration));
        } else {
            let response = self.register(&registration);
            assert_eq!(response, 0, "nobody else has its id");
        }
        let image = self.image();
        for (topic, index, partition) in before.partitions() {
            let after = image.partition(PartitionId { topic: topic.id, index }).unwrap();
            let is_new_term = after.leader_epoch > partition.leader_epoch;
            assert!(partition.leader != Some(BrokerId(broker)) || is_new_term, "no epoch is resumed: {partition:?}");
        }
    }

    fn register(&mut self, registration: &Registration) -> i16 {
        match self.ask(ControllerRequest::BrokerRegistration(registration.to_request("cluster"))) {
            ControllerResponse::BrokerRegistration(response) => response.error_code,
            other => panic!("{other:?}"),
        }
    }

    /// Updates the model for a broker that restarts.
    fn lose(&mut self, broker: BrokerId, how: Restart, is_known: bool, lost: &BTreeSet<PartitionId>) {
        let image = self.image();
        for (id, complete) in &mut self.complete {
            let Some(partition) = image.partition(*id) else { continue };
            let is_cached = image.topic_by_id(id.topic).unwrap().configs.contains_key("flush");
            let has_lost = match how {
                Restart::Clean => !is_known,
                Restart::Unclean | Restart::Damaged | Restart::Suspected => {
                    !is_known || lost.contains(id) || is_cached && partition.replicas.len() > 1
                }
                Restart::Wiped => true,
            };
            if has_lost {
                complete.remove(&broker);
            }
        }
    }

    fn beat(&mut self, broker: i32, stops: bool) {
        let Some(epoch) = self.image().broker(BrokerId(broker)).map(|broker| broker.epoch) else { return };
        let request = BrokerHeartbeatRequest {
            broker_id: broker,
            broker_epoch: epoch,
            current_metadata_offset: self.offset,
            want_shut_down: stops,
            capability_level: CapabilityLevel::OWN.0,
            ..Default::default()
        };
        self.ask(ControllerRequest::BrokerHeartbeat(request));
    }

    fn nth(&self, at: usize) -> Option<(String, PartitionId)> {
        let image = self.image();
        let at = at.checked_rem(image.partition_count())?;
        let (topic, index, _) = image.partitions().nth(at)?;
        Some((topic.name.to_string(), PartitionId { topic: topic.id, index }))
    }

    /// A leader's proposal: itself, and the replicas that it claims have caught up.
    fn propose(&mut self, at: usize, members: u8, is_late: bool) {
        let image = self.image();
        let Some((_, id)) = self.nth(at) else { return };
        let partition = image.partition(id).unwrap();
        let Some(leader) = partition.leader else { return };
        let epoch = |id: BrokerId| image.broker(id).map_or(-1, |broker| broker.epoch);
        let is_member = |broker: &&BrokerId| **broker == leader || members & 1 << broker.0 != 0;
        let member = |broker: &BrokerId| BrokerState { broker_id: broker.0, broker_epoch: epoch(*broker) };
        let data = PartitionData {
            partition_index: id.index.0,
            leader_epoch: partition.leader_epoch.0,
            partition_epoch: partition.partition_epoch.0,
            new_isr_with_epochs: partition.replicas.iter().filter(is_member).map(member).collect(),
            ..Default::default()
        };
        let proposal = Proposal { leader: leader.0, leader_broker_epoch: epoch(leader), id, data };
        if is_late { self.late.push(proposal) } else { self.deliver(proposal) }
    }

    fn deliver(&mut self, proposal: Proposal) {
        let image = self.image();
        let Proposal { leader, leader_broker_epoch, id, data } = proposal;
        if let Some(partition) = image.partition(id) {
            let caught_up = data.new_isr_with_epochs.iter().filter(|member| {
                // Who is neither what the leader has seen nor in the state that it knew has caught up with nothing.
                let is_same = image.broker(BrokerId(member.broker_id)).is_some_and(|b| b.epoch == member.broker_epoch);
                is_same && partition.partition_epoch.0 == data.partition_epoch
            });
            let complete = self.complete.get_mut(&id).unwrap();
            let leader_is_complete = complete.contains(&BrokerId(leader));
            complete.extend(caught_up.filter(|_| leader_is_complete).map(|member| BrokerId(member.broker_id)));
        }
        let topics = vec![TopicData { topic_id: Uuid(id.topic.0), partitions: vec![data] }];
        let request = AlterPartitionRequest { broker_id: leader, broker_epoch: leader_broker_epoch, topics };
        self.ask(ControllerRequest::AlterPartition(request));
    }

    fn reassign(&mut self, at: usize, replicas: Option<Vec<i32>>) {
        let Some((name, id)) = self.nth(at) else { return };
        let partitions = vec![ReassignablePartition { partition_index: id.index.0, replicas }];
        let topics = vec![ReassignableTopic { name, partitions }];
        let request = AlterPartitionReassignmentsRequest { topics, ..Default::default() };
        self.ask(ControllerRequest::AlterPartitionReassignments(request));
    }

    fn create(&mut self, partitions: i32, factor: i16, minimum: Option<u8>, cached: bool) {
        if self.topics == 4 {
            return;
        }
        self.topics += 1;
        let config = |name: &str, value: String| CreatableTopicConfig { name: name.into(), value: Some(value) };
        let minimum = minimum.map(|value| config("min.insync.replicas", value.to_string()));
        let flush = cached.then(|| config("flush", "page-cache".into()));
        let topic = CreatableTopic {
            name: format!("t{}", self.topics),
            num_partitions: partitions,
            replication_factor: if factor == 0 { 3 } else { factor },
            configs: minimum.into_iter().chain(flush).collect(),
            ..Default::default()
        };
        self.ask(ControllerRequest::CreateTopics(CreateTopicsRequest { topics: vec![topic], ..Default::default() }));
    }

    fn set_minimum(&mut self, topic: usize, value: Option<u8>) {
        let configs = vec![AlterableConfig {
            name: "min.insync.replicas".into(),
            config_operation: i8::from(value.is_none()),
            value: value.map(|value| value.to_string()),
        }];
        let resource = AlterConfigsResource { resource_type: 2, resource_name: format!("t{topic}"), configs };
        let request = IncrementalAlterConfigsRequest { resources: vec![resource], validate_only: false };
        self.ask(ControllerRequest::IncrementalAlterConfigs(request));
    }

    fn rival(&mut self, broker: i32) {
        if broker == OWN || self.image().broker(BrokerId(broker)).is_none() {
            return;
        }
        self.beat(broker, false);
        self.incarnations += 1;
        let registration = Registration {
            broker: BrokerId(broker),
            incarnation: Incarnation(self.incarnations),
            directory_id: 5000,
            rack: None,
            endpoints: Vec::new(),
            previous_epoch: None,
            lost: BTreeSet::new(),
            sole: BTreeSet::new(),
            page_cache_id: None,
            capability_level: CapabilityLevel::OWN,
            master_keys: Vec::new(),
            shards: 1,
            starts: crate::Starts::default(),
        };
        assert_ne!(self.register(&registration), 0, "a living broker has no rival");
    }

    fn pass(&mut self, ms: u64, silent: i32) {
        self.now = self.now + Duration::from_millis(ms);
        (2..=BROKERS).filter(|broker| *broker != silent).for_each(|broker| self.beat(broker, false));
        while self.controller.poll_timeout().is_some_and(|(at, _)| at <= self.now) {
            self.decide(&Request::Timeout);
        }
    }

    fn play(&mut self, step: Step) {
        match step {
            Step::Create { partitions, factor, minimum, cached } => self.create(partitions, factor, minimum, cached),
            Step::Restart { broker, how } => self.restart(broker, how),
            Step::Rival { broker } => self.rival(broker),
            Step::Beat { broker, stops } => self.beat(broker, stops),
            Step::Pass { ms, silent } => self.pass(ms, silent),
            Step::Doubt { broker } => {
                drop(self.decide(&Request::ConnectionLost { broker: BrokerId(broker), is_refused: false }))
            }
            Step::Propose { partition, members, is_late } => self.propose(partition, members, is_late),
            Step::Deliver => {
                if let Some(proposal) = self.late.pop() {
                    self.deliver(proposal);
                }
            }
            Step::Reassign { partition, replicas } => self.reassign(partition, Some(replicas)),
            Step::Cancel { partition } => self.reassign(partition, None),
            Step::Elect => drop(self.ask(ControllerRequest::ElectLeaders(ElectLeadersRequest::default()))),
            Step::Minimum { topic, value } => self.set_minimum(topic, value),
            Step::Drain { broker, is_drained } => {
                let request = DrainBrokerRequest { broker_id: broker, is_drained };
                self.ask(ControllerRequest::DrainBroker(request));
            }
            Step::Unregister { broker } => {
                let request = UnregisterBrokerRequest { broker_id: broker };
                self.ask(ControllerRequest::UnregisterBroker(request));
            }
        }
    }
}

/// What must hold between two states of a partition.
fn check_step(before: &Partition, after: &Partition) {
    if before == after {
        return;
    }
    assert!(after.leader == before.leader || after.leader_epoch > before.leader_epoch, "a new leader has a new epoch");
    assert!(!after.is_recovering, "nobody has asked for an unclean election: {after:?}");
    let is_complete = before.is_reassigning() && !after.is_reassigning();
    let is_target = after.replicas.iter().all(|replica| before.replicas_after().any(|target| target == *replica));
    if is_complete && is_target && after.replicas.len() == before.replicas_after().count() {
        // The leader from a replaced reassignment is both added and removed until it hands over, and is no target.
        let mut new_replicas = before.adding.iter().filter(|replica| !before.removing.contains(replica));
        let added = new_replicas.all(|replica| after.isr.contains(replica));
        assert!(added, "a reassignment ends when its new replicas are in sync: {before:?} {after:?}");
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(if cfg!(planted) { 3000 } else { 300 }))]

    #[test]
    fn no_decision_loses_what_was_acknowledged(steps in prop::collection::vec(step(), 1..120)) {
        let mut world = World::new();
        world.create(2, 3, None, false);
        world.create(2, 3, None, true);
        steps.into_iter().for_each(|step| world.play(step));
    }
}

/// Every planted bug of the controller is one that the random clusters find.
#[cfg(planted)]
#[test]
#[allow(clippy::disallowed_macros, reason = "prints which planted bugs were found")]
fn planted_bugs_are_found() {
    use highwater_base::planted::{Bug, plant};
    use proptest::test_runner::{Config, TestRunner};

    let bugs = [
        Bug::StalePartitionEpoch,
        Bug::StaleBrokerEpoch,
        Bug::EpochResumed,
        Bug::ElrKept,
        Bug::ReassignmentCompletedEarly,
        Bug::UncleanElection,
        Bug::RegistrationUnchecked,
        Bug::UncleanReplicaKept,
        Bug::LostReplicaKept,
    ];
    std::panic::set_hook(Box::new(|_| {}));
    let mut missed = Vec::new();
    for bug in bugs {
        plant(Some(bug));
        let cases = std::cell::Cell::new(0);
        let config = Config { cases: 20_000, max_shrink_iters: 0, failure_persistence: None, ..Config::default() };
        let result = TestRunner::new(config).run(&prop::collection::vec(step(), 1..120), |steps| {
            cases.set(cases.get() + 1);
            let mut world = World::new();
            world.create(2, 3, None, false);
            world.create(2, 3, None, true);
            steps.into_iter().for_each(|step| world.play(step));
            Ok(())
        });
        let what = result.as_ref().err().map(ToString::to_string).unwrap_or_default();
        println!("{bug:<32?} {} clusters: {}", cases.get(), what.lines().next().unwrap_or("missed"));
        missed.extend(result.is_ok().then_some(bug));
    }
    plant(None);
    let _ = std::panic::take_hook();
    assert!(missed.is_empty(), "{missed:?}");
}

/// The complete replicas of a new partition: all of them, as long as nothing can be acknowledged.
fn at_first(partition: &Partition) -> BTreeSet<BrokerId> {
    let can_acknowledge = partition.isr.len() >= partition.isr_min;
    if can_acknowledge { partition.isr.iter() } else { partition.replicas.iter() }.copied().collect()
}

//! Three controllers: how a leader change affects decisions and pending requests.

use std::sync::Arc;
use std::time::Duration;

use highwater_base::ids::{BrokerId, Incarnation, Offset, RaftId, ShardId, Ticket};
use highwater_base::time::Instant;
use highwater_base::time::Now;
use highwater_metadata::config::BrokerConfig;
use highwater_metadata::features::{CapabilityLevel, METADATA_FEATURE};
use highwater_metadata::record::{ClusterRecord, FeatureRecord, Id, Record};
use highwater_metadata::replicated::Origin;
use highwater_storage::disk::LogPath;
use highwater_storage::disk::memory::MemoryDisk;
use highwater_wire::ErrorCode;
use highwater_wire::broker_heartbeat::BrokerHeartbeatRequest;
use highwater_wire::create_topics::{CreatableTopic, CreateTopicsRequest};

use crate::quorum::{Member, MemberChange, QuorumConfig};
use crate::*;

/// For how long a voter may be silent.
const SILENCE_MS: &str = "10000";

/// A broker that is no controller.
const ANOTHER: BrokerId = BrokerId(7);

/// Controllers with instant syncs and instant message delivery, except for partitioned nodes.
pub(super) struct Hosts {
    pub now: Now,
    pub hosts: Vec<(MemoryDisk, QuorumHost)>,
    pub cut_off: Vec<usize>,
    tickets: u64,
}

fn open(disk: &mut MemoryDisk, node: usize, now: Now, silence_ms: &str) -> QuorumHost {
    let broker =
        BrokerConfig::from_pairs([("controller.quorum.voter.silence.max.ms", silence_ms, "the test")]).unwrap();
    let (dir, broker) = (LogPath::root().join("log"), Arc::new(broker));
    let fresh_id = RaftId(100 + node as u64);
    let config = QuorumConfig { election_timeout: Duration::from_secs(1), seed: node as u64, fresh_id };
    QuorumHost::open(disk, dir, broker, &config, Offset(0), now).unwrap().0
}

pub(super) fn member(node: usize, id: RaftId) -> Member {
    let node_id = i32::try_from(node).unwrap();
    Member { raft_id: id.0, node_id, directory_id: Id::new(1), host: "h".into(), port: 1, ..Member::default() }
}

impl Hosts {
    /// A cluster with a broker and three voters, the first of which decides.
    pub fn new() -> Self {
        Self::with_silence(SILENCE_MS)
    }

    /// The same, as an earlier version has bootstrapped it.
    pub fn of_previous_version() -> Self {
        let cluster = ClusterRecord { cluster_id: "c".into(), founder: 0 };
        let feature = FeatureRecord { name: METADATA_FEATURE.into(), level: 1 };
        Self::build(SILENCE_MS, &[Record::Cluster(cluster), Record::Feature(feature)])
    }

    fn with_silence(silence_ms: &str) -> Self {
        Self::build(silence_ms, &[])
    }

    fn build(silence_ms: &str, first_records: &[Record]) -> Self {
        let mut hosts = Self { now: Now::default(), hosts: Vec::new(), cut_off: Vec::new(), tickets: 0 };
        for node in 0..3 {
            let mut disk = MemoryDisk::new();
            let host = open(&mut disk, node, hosts.now, silence_ms);
            hosts.hosts.push((disk, host));
        }
        let now = hosts.now;
        hosts.with(0, |disk, host| {
            host.bootstrap_with(disk, now, member(0, host.quorum().id()), first_records).unwrap()
        });
        if first_records.is_empty() {
            hosts.ask(0, Request::Bootstrap { cluster_id: "c".into(), founder: None });
        }
        let config = BrokerConfig::default();
        hosts.ask(0, Request::Register(Registration::new(&config, Incarnation(1), 1)));
        for node in 1..3 {
            let id = hosts.hosts[node].1.quorum().id();
            hosts.change(0, MemberChange::AddLearner(member(node, id)));
            hosts.pass(1000);
            hosts.change(0, MemberChange::Promote(id));
            hosts.pass(500);
        }
        assert_eq!(hosts.hosts[2].1.quorum().members().voters().count(), 3);
        hosts
    }

    /// Adds one more node as a learner.
    pub fn join(&mut self) {
        let (mut disk, node) = (MemoryDisk::new(), self.hosts.len());
        let host = open(&mut disk, node, self.now, SILENCE_MS);
        let id = host.quorum().id();
        self.hosts.push((disk, host));
        self.change(0, MemberChange::AddLearner(member(node, id)));
        self.pass(1000);
    }

    pub fn with<T>(&mut self, node: usize, act: impl FnOnce(&mut MemoryDisk, &mut QuorumHost) -> T) -> T {
        let (disk, host) = &mut self.hosts[node];
        let done = act(disk, host);
        self.exchange();
        done
    }

    pub fn ask(&mut self, node: usize, request: Request) {
        let now = self.now;
        self.with(node, |disk, host| host.handle(disk, now, request).unwrap());
    }

    pub fn change(&mut self, node: usize, change: MemberChange) {
        let now = self.now;
        self.with(node, |disk, host| host.propose_members(disk, now, &[change]).unwrap().unwrap());
    }

    pub fn create(&mut self, node: usize, name: &str) {
        self.tickets += 1;
        let topic =
            CreatableTopic { name: name.into(), num_partitions: 1, replication_factor: 1, ..Default::default() };
        let request = CreateTopicsRequest { topics: vec![topic], ..Default::default() };
        let origin = Origin::client(ShardId(1), Ticket(self.tickets));
        let entropy = self.tickets.into();
        self.ask(
            node,
            Request::Ask {
                origin,
                entropy,
                seed: Default::default(),
                request: ControllerRequest::CreateTopics(request),
            },
        );
    }

    /// A second broker registers; returns its epoch.
    pub fn register_another(&mut self) -> i64 {
        let mut other = Registration::new(&BrokerConfig::default(), Incarnation(2), 2);
        other.broker = ANOTHER;
        self.ask(0, Request::Register(other));
        self.hosts[0].1.machine().image().broker(ANOTHER).unwrap().epoch
    }

    /// The second broker lives.
    fn beat(&mut self, broker_epoch: i64) {
        let heartbeat = BrokerHeartbeatRequest {
            broker_id: ANOTHER.0,
            broker_epoch,
            current_metadata_offset: broker_epoch,
            capability_level: CapabilityLevel::OWN.0,
            ..Default::default()
        };
        let origin = Origin::client(ShardId(1), Ticket(1));
        self.ask(
            0,
            Request::Ask {
                origin,
                entropy: 0,
                seed: Default::default(),
                request: ControllerRequest::BrokerHeartbeat(heartbeat),
            },
        );
    }

    fn answers(&mut self, node: usize) -> Vec<ErrorCode> {
        let code = |(_, response)| match response {
            ControllerResponse::CreateTopics(response) => ErrorCode::try_from(response.topics[0].error_code).unwrap(),
            other => panic!("{other:?}"),
        };
        self.hosts[node].1.take_released().into_iter().map(code).collect()
    }

    pub fn topics(&self, node: usize) -> Vec<String> {
        self.hosts[node].1.view().topics().map(|topic| topic.name.to_string()).collect()
    }

    /// Syncs and delivers until nothing is left to do.
    fn exchange(&mut self) {
        let now = self.now;
        loop {
            let mut sent = Vec::new();
            for (node, (disk, host)) in self.hosts.iter_mut().enumerate() {
                while host.needs_sync() {
                    if host.dirty(disk).is_some() {
                        host.handle_synced(disk, now).unwrap();
                    }
                }
                host.check();
                let from = host.quorum().id();
                let messages = host.take_messages();
                let arrives = !self.cut_off.contains(&node);
                sent.extend(messages.into_iter().filter(|_| arrives).map(|(to, bytes)| (from, to, bytes)));
            }
            if sent.is_empty() {
                return;
            }
            for (from, to, bytes) in sent {
                let found = self.hosts.iter_mut().enumerate().find(|(_, (_, host))| host.quorum().id() == to);
                let Some((_, (disk, host))) = found.filter(|(node, _)| !self.cut_off.contains(node)) else { continue };
                host.step(disk, now, from, bytes).unwrap();
            }
        }
    }

    pub fn pass(&mut self, ms: u64) {
        for _ in 0..ms / 100 {
            self.now.mono = Instant(self.now.mono.0 + 100_000_000);
            let now = self.now;
            for node in 0..self.hosts.len() {
                self.with(node, |disk, host| host.handle_timeout(disk, now).unwrap());
            }
        }
    }

    pub fn decides(&self) -> Vec<usize> {
        (0..3).filter(|node| self.hosts[*node].1.is_active_controller() && !self.cut_off.contains(node)).collect()
    }
}

#[test]
fn a_decision_is_shown_and_answered_once_a_quorum_has_it() {
    let mut hosts = Hosts::new();
    hosts.cut_off = vec![1, 2];
    hosts.create(0, "t");
    assert_eq!((hosts.answers(0), hosts.topics(0)), (vec![], vec![]));
    hosts.cut_off = vec![2];
    hosts.pass(500);
    assert_eq!(hosts.answers(0), [ErrorCode::None]);
    assert_eq!(hosts.topics(0), ["t"]);
    hosts.cut_off.clear();
    hosts.pass(500);
    for node in 1..3 {
        assert_eq!(hosts.topics(node), ["t"]);
        assert_eq!(hosts.hosts[node].1.view(), hosts.hosts[0].1.view(), "the same state at the same offset");
    }
}

#[test]
fn what_was_decided_is_told_once_it_is_committed() {
    let mut hosts = Hosts::new();
    hosts.hosts[0].1.take_events();
    hosts.cut_off = vec![1, 2];
    hosts.register_another();
    let registered = |event: &HostEvent| {
        matches!(event, HostEvent::Controller(ControllerEvent::BrokerRegistered { broker: ANOTHER, .. }))
    };
    assert!(!hosts.hosts[0].1.take_events().iter().any(registered));
    hosts.cut_off.clear();
    hosts.pass(500);
    assert!(hosts.hosts[0].1.take_events().iter().any(registered));
}

#[test]
fn who_does_not_lead_refuses() {
    let mut hosts = Hosts::new();
    hosts.create(1, "t");
    assert_eq!(hosts.answers(1), [ErrorCode::NotController]);
}

#[test]
fn a_controller_that_loses_the_lead_takes_back_what_nobody_has_seen() {
    let mut hosts = Hosts::new();
    hosts.cut_off = vec![0];
    hosts.create(0, "lost");
    hosts.pass(4000);
    let new = hosts.decides();
    assert_eq!(new.len(), 1, "another one decides");
    hosts.create(new[0], "kept");
    hosts.cut_off.clear();
    hosts.pass(1000);
    assert_eq!(hosts.answers(0), [ErrorCode::NotController]);
    assert_eq!(hosts.answers(new[0]), [ErrorCode::None]);
    for node in 0..3 {
        assert_eq!(hosts.topics(node), ["kept"]);
    }
}

#[test]
fn a_new_controller_decides_on_all_that_its_log_holds() {
    let mut hosts = Hosts::new();
    // The entry reaches another member, whose response is lost.
    let now = hosts.now;
    let ask = |name: &str| {
        let topic =
            CreatableTopic { name: name.into(), num_partitions: 1, replication_factor: 1, ..Default::default() };
        let request =
            ControllerRequest::CreateTopics(CreateTopicsRequest { topics: vec![topic], ..Default::default() });
        Request::Ask { origin: Origin::client(ShardId(1), Ticket(1)), entropy: 1, seed: Default::default(), request }
    };
    let (disk, host) = &mut hosts.hosts[0];
    host.handle(disk, now, ask("t")).unwrap();
    let from = host.quorum().id();
    for (to, bytes) in host.take_messages() {
        let (disk, host) = hosts.hosts.iter_mut().find(|(_, host)| host.quorum().id() == to).unwrap();
        host.step(disk, now, from, bytes).unwrap();
    }
    hosts.cut_off = vec![0];
    hosts.pass(4000);
    let new = hosts.decides();
    assert_eq!(new.len(), 1);
    hosts.create(new[0], "t");
    assert_eq!(hosts.answers(new[0]), [ErrorCode::TopicAlreadyExists]);
}

/// A silence limit below the heartbeat interval must not make a healthy cluster replace its voters endlessly.
#[test]
fn a_voter_is_not_silent_between_two_heartbeats() {
    let hosts = Hosts::with_silence("100");
    let voter = hosts.hosts[1].1.quorum().id();
    let is_silent_after = |ms| {
        let later = Now { mono: hosts.now.mono + Duration::from_millis(ms), ..hosts.now };
        hosts.hosts[0].1.is_silent(voter, later)
    };
    assert_eq!([300, 1100].map(is_silent_after), [false, true]);
}

/// A broker has one heartbeat in flight. If heartbeats waited for a quorum, every healthy broker would be fenced after
/// an outage.
#[test]
fn a_heartbeat_is_answered_whatever_waits_for_a_quorum() {
    let mut hosts = Hosts::new();
    let epoch = hosts.register_another();
    hosts.beat(epoch);
    hosts.hosts[0].1.take_released();
    hosts.cut_off = vec![1, 2];
    hosts.create(0, "t");
    hosts.beat(epoch);
    let released = hosts.hosts[0].1.take_released();
    assert!(matches!(&released[..], [(_, ControllerResponse::BrokerHeartbeat(_))]), "{released:?}");
}

/// After a process pause of several seconds, the controller must read pending heartbeats before it fences brokers.
#[test]
fn a_controller_that_stood_still_listens_before_it_fences() {
    let mut hosts = Hosts::new();
    let epoch = hosts.register_another();
    hosts.beat(epoch);
    let is_fenced = |hosts: &Hosts| hosts.hosts[0].1.view().broker(ANOTHER).unwrap().is_fenced;
    let stand_still = |hosts: &mut Hosts| {
        hosts.now.mono = hosts.now.mono + Duration::from_secs(5);
        let now = hosts.now;
        hosts.with(0, |disk, host| host.handle_timeout(disk, now).unwrap());
    };
    stand_still(&mut hosts);
    hosts.beat(epoch);
    hosts.pass(1000);
    assert!(!is_fenced(&hosts), "its heartbeat was there");
    stand_still(&mut hosts);
    assert!(!is_fenced(&hosts));
    hosts.pass(1000);
    assert!(is_fenced(&hosts), "it is silent indeed");
}

/// A controller with a full disk cannot fence a broker, and must not retry in a busy loop.
#[test]
fn a_rejected_timeout_is_retried_after_a_delay() {
    let mut hosts = Hosts::new();
    let epoch = hosts.register_another();
    hosts.beat(epoch);
    let is_fenced = |hosts: &Hosts| hosts.hosts[0].1.view().broker(ANOTHER).unwrap().is_fenced;
    assert!(!is_fenced(&hosts));
    let disk = &mut hosts.hosts[0].0;
    disk.set_capacity(disk.used());
    hosts.pass(3000);
    assert!(!is_fenced(&hosts), "there is no room to write that down");
    assert!(hosts.hosts[0].1.poll_timeout().unwrap() > hosts.now.mono);
    hosts.hosts[0].0.set_capacity(u64::MAX);
    hosts.pass(200);
    assert!(is_fenced(&hosts));
}

#[test]
fn a_survivor_can_be_made_the_only_voter() {
    let mut hosts = Hosts::new();
    hosts.create(0, "t");
    hosts.pass(500);
    let now = hosts.now;
    let (mut disk, mut host) = hosts.hosts.remove(1);
    let (lost, uncertain) = host.force_single_voter(&mut disk, now, highwater_metadata::Image::to_records).unwrap();
    assert_eq!((lost.len(), uncertain), (2, 0));
    drop(host);
    let mut host = open(&mut disk, 1, now, SILENCE_MS);
    assert!(host.is_active_controller());
    while host.needs_sync() {
        host.dirty(&disk).unwrap();
        host.handle_synced(&mut disk, now).unwrap();
    }
    assert_eq!(host.view().topics().map(|topic| topic.name.to_string()).collect::<Vec<_>>(), ["t"]);
    assert_eq!(host.quorum().members().iter().count(), 1);
}

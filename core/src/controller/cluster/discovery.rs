//! How a node looks for its cluster, and reports what it waits for.
//!
//! A node that is no member, or has lost contact with the leader, probes the configured addresses and those of the
//! voters. A probe tells each side where the other is, and its response names further addresses to try. So members that
//! have all moved find each other if their configurations connect them in any way. For the same reason a leader that
//! misses a member probes the configured addresses that it cannot account for.
//!
//! Invariants:
//! * A probe changes a member's address only if it comes from that member: a second node with the same `node.id` must
//!   not divert its messages.
//! * A node that has seen its cluster never calls itself new again, until it restarts.

use std::collections::BTreeSet;
use std::time::Duration;

use highwater_client_machine::Address;
use highwater_wire::probe_node::{NodeAddress, NodeState};
use highwater_wire::{ProbeNodeRequest, ProbeNodeResponse, Uuid};

use super::addresses::{at_address, is_stored_at};
use super::formation;
use super::probes::Probes;
use super::{Cluster, Sender};
use crate::config::{BrokerConfig, ListedNode};
use crate::controller::QuorumHost;
use crate::controller::quorum::{Member, MemberChange, Quorum};
use crate::event::{Event, Wait};
use crate::ids::{BrokerId, RaftId};
use crate::limits::QUORUM_MEMBERS_MAX;
use crate::outbox::Outbox;
use crate::peer::PeersConfig;
use crate::time::{Instant, Now};

/// Probes of each address per election timeout.
const PROBES_PER_TIMEOUT: u32 = 4;

/// The time until the first warning about a wait, and between two of them.
const WARN_AFTER: Duration = Duration::from_secs(5);
const WARN_INTERVAL: Duration = Duration::from_secs(15);

/// The state of a node's search for its cluster.
pub struct Discovery {
    pub probes: Probes,
    listed: Vec<ListedNode>,
    /// The configured addresses of other nodes.
    servers: Vec<Address>,
    is_controller: bool,
    only_joins: bool,
    /// The time without a leader after which a member starts to probe.
    election_timeout: Duration,
    is_searching: bool,
    /// Whether this node knows that its cluster has been bootstrapped.
    has_seen_cluster: bool,
    /// The cluster of a node that has made contact, while this one has no cluster id.
    contacted_by: Option<String>,
    /// The end of `controller.quorum.founding.delay.ms`, until it has passed.
    delay_until: Option<Instant>,
    /// Since when this node has been waiting, and when the next warning is due.
    waiting: Option<(Instant, Instant)>,
}

impl Discovery {
    pub fn new(config: &BrokerConfig, peers: PeersConfig, now: Instant) -> Self {
        let election_timeout = config.controller_quorum_election_timeout;
        Self {
            probes: Probes::new(peers, election_timeout / PROBES_PER_TIMEOUT),
            listed: config.controller_quorum_nodes.clone(),
            servers: config.controller_quorum_bootstrap_servers.clone(),
            is_controller: config.is_controller,
            only_joins: config.only_joins,
            election_timeout,
            is_searching: false,
            has_seen_cluster: false,
            contacted_by: None,
            delay_until: Some(now + config.controller_quorum_founding_delay),
            waiting: None,
        }
    }
}

impl Cluster {
    /// The cluster's id; empty until a node that has none configured learns it.
    pub fn cluster_id(&self) -> &str {
        &self.cluster_id
    }

    /// Sets the cluster's id, which was unknown.
    pub fn set_cluster_id(&mut self, cluster_id: &str) {
        cluster_id.clone_into(&mut self.cluster_id);
        self.lifecycle.set_cluster_id(cluster_id);
        if let Some(joining) = &mut self.joining {
            joining.set_cluster_id(cluster_id);
        }
    }

    /// Records that this node's data directory has been part of a cluster, so that no listed node bootstraps another.
    pub fn note_lost_membership(&mut self) {
        self.discovery.has_seen_cluster = true;
    }

    /// The id of the cluster that this node is to bootstrap now; empty if it has to draw one.
    pub fn due_bootstrap(&self, now: Now, host: &QuorumHost) -> Option<String> {
        let Discovery { delay_until, is_searching, .. } = &self.discovery;
        let is_due = *is_searching && !host.quorum().is_member() && delay_until.is_none_or(|until| until <= now.mono);
        is_due.then(|| self.decide_bootstrap(host).ok())?
    }

    /// Handles another node's probe.
    pub fn handle_probe(&mut self, host: &QuorumHost, request: &ProbeNodeRequest) -> ProbeNodeResponse {
        if request.sender.has_cluster {
            self.maybe_adopt_from_contact(&request.sender.cluster_id);
        }
        if self.is_of_own_cluster(&request.sender) {
            self.note_contact(host.quorum(), sender_of(&request.sender));
        }

        let registered = host.view().broker(BrokerId(request.sender.node_id));
        ProbeNodeResponse {
            sender_directory_id: Uuid(registered.map_or(0, |broker| broker.directory_id)),
            sender_start: registered.map_or(0, |broker| broker.start),
            ..self.probe_response(host)
        }
    }

    /// Takes over the cluster id of a member that has made contact, if there are no other nodes to ask for it.
    pub(super) fn maybe_adopt_from_contact(&mut self, cluster_id: &str) {
        if !self.cluster_id.is_empty() || cluster_id.is_empty() {
            return;
        }
        if self.discovery.servers.is_empty() {
            self.set_cluster_id(cluster_id);
        } else {
            self.discovery.contacted_by = Some(cluster_id.to_owned());
        }
    }

    /// Adopts the cluster id of a member that has made contact, once all listed nodes have turned out to be new: they
    /// have lost their disks, and others have not.
    fn maybe_adopt_instead_of_bootstrap(&mut self, host: &QuorumHost) {
        if let Some(cluster_id) = self.discovery.contacted_by.clone().filter(|_| self.cluster_id.is_empty())
            && self.decide_bootstrap(host).is_ok_and(|configured| configured.is_empty())
        {
            self.set_cluster_id(&cluster_id);
            self.discovery.has_seen_cluster = true;
        }
    }

    /// Handles a request from a member of this node's cluster that was not addressed to this node's Raft id.
    pub(super) fn note_contact(&mut self, quorum: &Quorum, sender: Sender) {
        self.note_address(quorum, &sender);
        if !quorum.is_member() {
            self.last_sender = Some(sender);
        }
    }

    /// The next change of a stored address, on the leader.
    pub(super) fn address_change(&self, now: Now, host: &QuorumHost) -> Option<MemberChange> {
        let quorum = host.quorum();
        let others = || self.moved.to_store(quorum.members()).find(|member| host.is_reachable(member.id(), now));
        self.own_move(quorum).or_else(others).map(MemberChange::AddLearner)
    }

    /// This member at its address, if the metadata log has another.
    pub(super) fn own_move(&self, quorum: &Quorum) -> Option<Member> {
        let (own, address) = quorum.members().member(quorum.id()).zip(self.address.as_ref())?;
        (!is_stored_at(own, address)).then(|| at_address(own, address))
    }

    /// Handles the responses to probes, and sends the probes that are due.
    pub(super) fn discover(&mut self, clocks: Now, host: &QuorumHost, out: &mut Outbox) {
        let now = clocks.mono;
        for (address, response) in self.discovery.probes.take_responses() {
            self.handle_probed(now, host, &address, &response);
        }
        self.discovery.delay_until.take_if(|until| *until <= now || host.quorum().is_member());
        self.discovery.is_searching = self.search_at(host.quorum()).is_some_and(|at| at <= now);
        let targets = match self.discovery.is_searching {
            true => self.targets(host.quorum()),
            false => self.targets_of_leader(clocks, host),
        };
        let sender = (!targets.is_empty()).then(|| self.state(host));
        self.discovery.probes.set_targets(now, targets, out);
        if let Some(sender) = sender {
            self.discovery.probes.maybe_send(now, &ProbeNodeRequest { sender }, out);
        }
        self.maybe_adopt_instead_of_bootstrap(host);
        self.maybe_warn(now, host, out);
    }

    /// When [`discover`](Self::discover) is due.
    pub(super) fn discovery_due(&self, host: &QuorumHost) -> Option<Instant> {
        let Discovery { probes, is_searching, delay_until, waiting, .. } = &self.discovery;
        let search = self.search_at(host.quorum()).filter(|_| !is_searching);
        let delay = delay_until.filter(|_| !host.quorum().is_member());
        [probes.poll_timeout(), search, delay, waiting.map(|(_, warn_at)| warn_at)].into_iter().flatten().min()
    }

    /// From when on this node probes, unless a leader makes contact.
    fn search_at(&self, quorum: &Quorum) -> Option<Instant> {
        if self.address.is_none() || quorum.leading_term().is_some() {
            return None;
        }
        if !quorum.is_member() || self.last_sender.is_none() && self.own_move(quorum).is_some() {
            return Some(Instant::default());
        }
        self.leaderless_since.map(|since| since + self.discovery.election_timeout)
    }

    fn targets(&self, quorum: &Quorum) -> BTreeSet<Address> {
        let outcomes = self.discovery.probes.outcomes();
        let responses = outcomes.values().filter_map(|outcome| outcome.as_ref().ok());
        let of_members = responses.filter(|response| self.is_of_own_cluster(&response.node));
        let hearsay = of_members.flat_map(|response| &response.voters).filter_map(address_of);
        let voters = quorum.members().voters().filter(|voter| voter.id() != quorum.id());
        let known = voters.map(|voter| self.moved.address_of(voter)).chain(self.moved.addresses().cloned());
        let sender = self.last_sender.as_ref().and_then(|sender| sender.address.clone());
        let found = known.chain(sender).chain(hearsay).filter(|it| it.port > 0 && Some(it) != self.address.as_ref());
        self.discovery.servers.iter().cloned().chain(found.take(QUORUM_MEMBERS_MAX)).collect()
    }

    fn targets_of_leader(&self, now: Now, host: &QuorumHost) -> BTreeSet<Address> {
        let quorum = host.quorum();
        let members = host.quorum().members();
        if quorum.leading_term().is_none() || members.iter().all(|member| host.is_reachable(member.id(), now)) {
            return BTreeSet::new();
        }
        let known: Vec<_> = members.iter().map(|member| self.host_and_port(quorum, member)).collect();
        self.discovery.servers.iter().filter(|server| !known.contains(&(&server.host, server.port))).cloned().collect()
    }

    fn handle_probed(&mut self, now: Instant, host: &QuorumHost, address: &Address, response: &ProbeNodeResponse) {
        if self.cluster_id.is_empty() && response.node.has_cluster && self.discovery.servers.contains(address) {
            self.set_cluster_id(&response.node.cluster_id);
        }
        if !self.is_of_own_cluster(&response.node) {
            return;
        }

        self.discovery.has_seen_cluster = true;
        let sender = sender_of(&response.node);
        self.note_address(host.quorum(), &sender);

        let is_wanted = response.is_leader && sender.broker != self.node && self.wants_to_join(host);
        let Some(address) = sender.address.filter(|_| is_wanted) else { return };
        let is_new_leader = self.leader_hint.as_ref().is_none_or(|(known, _)| *known != sender.broker);
        if let Some(joining) = &mut self.joining {
            joining.redirect(sender.broker, is_new_leader.then_some(now));
        }
        self.note_leader(host.quorum(), sender.broker, address);
    }

    fn note_address(&mut self, quorum: &Quorum, sender: &Sender) {
        let is_known = sender.member != quorum.id() && quorum.members().member(sender.member).is_some();
        if let Some(address) = sender.address.as_ref().filter(|_| is_known) {
            self.moved.note(quorum.members(), sender.broker, Some(sender.member), address);
        }
    }

    fn is_of_own_cluster(&self, node: &NodeState) -> bool {
        node.has_cluster && node.cluster_id == self.cluster_id
    }

    pub(super) fn state(&self, host: &QuorumHost) -> NodeState {
        let knows_cluster = self.discovery.has_seen_cluster || self.last_sender.is_some();
        NodeState {
            cluster_id: self.cluster_id.clone(),
            node_id: self.node.0,
            raft_id: host.quorum().id().0 as i64,
            address: self.address.clone().map(to_wire).unwrap_or_default(),
            is_new: !host.quorum().is_member() && !knows_cluster,
            // An uncommitted bootstrap may be lost with the power, and must not keep others from forming a cluster.
            has_cluster: !host.view().cluster_id().is_empty(),
        }
    }

    fn probe_response(&self, host: &QuorumHost) -> ProbeNodeResponse {
        let quorum = host.quorum();
        ProbeNodeResponse {
            node: self.state(host),
            is_controller: self.discovery.is_controller,
            is_leader: quorum.leading_term().is_some(),
            listed: formation::list_of(&self.discovery.listed),
            voters: quorum.members().voters().map(|voter| to_wire(self.address_of(quorum, voter))).collect(),
            ..Default::default()
        }
    }

    fn maybe_warn(&mut self, now: Instant, host: &QuorumHost, out: &mut Outbox) {
        if !self.discovery.is_searching && self.lifecycle.is_registered(host.view()) {
            self.discovery.waiting = None;
            return;
        }
        let (since, warn_at) = *self.discovery.waiting.get_or_insert((now, now + WARN_AFTER));
        if warn_at <= now {
            self.discovery.waiting = Some((since, now + WARN_INTERVAL));
            out.events.extend(self.wait(host).map(|wait| Event::Waiting { wait, waited: now.since(since) }));
        }
    }

    /// What this node waits for; `None` if that is only the delay before it bootstraps a cluster.
    fn wait(&self, host: &QuorumHost) -> Option<Wait> {
        if !self.discovery.is_searching {
            return Some(Wait::Registration(self.lifecycle.last_rejection()));
        }
        let outcomes = self.discovery.probes.outcomes();
        let responses = outcomes.values().filter_map(|outcome| outcome.as_ref().ok());
        let members: Vec<_> = responses.filter(|response| self.is_of_own_cluster(&response.node)).collect();
        if let Some((leader, own)) = members.iter().find(|member| member.is_leader).zip(self.address.clone()) {
            return Some(Wait::Contact { leader: BrokerId(leader.node.node_id), own });
        }
        if host.quorum().is_member() || !members.is_empty() {
            return Some(Wait::Leader(formation::failures(&outcomes)));
        }
        self.decide_bootstrap(host).err()
    }

    fn decide_bootstrap(&self, host: &QuorumHost) -> Result<String, Wait> {
        let Discovery { probes, listed, only_joins, .. } = &self.discovery;
        let cluster_id = formation::decide_bootstrap(&self.probe_response(host), listed, &probes.outcomes())?;
        if *only_joins { Err(Wait::Authentication) } else { Ok(cluster_id) }
    }
}

fn sender_of(node: &NodeState) -> Sender {
    Sender { member: RaftId(node.raft_id as u64), broker: BrokerId(node.node_id), address: address_of(&node.address) }
}

fn address_of(address: &NodeAddress) -> Option<Address> {
    (address.port > 0).then(|| Address { host: address.host.clone(), port: address.port })
}

fn to_wire(Address { host, port }: Address) -> NodeAddress {
    NodeAddress { host, port }
}

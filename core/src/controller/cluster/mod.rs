//! Shard 0's communication with other nodes: finding and joining the quorum, Raft messages, broker heartbeats, and
//! forwarding to the active controller.
//!
//! Invariants:
//! * Every request gets exactly one response: from this node, from a remote active controller, or an error.
//! * A forwarded request is never forwarded again. If this node is not the active controller, the sender gets an error.

mod addresses;
mod clocks;
mod discovery;
mod formation;
mod forward;
mod joining;
mod lease;
mod lifecycle;
mod probes;
mod racks;
mod raft_transport;
mod start_check;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use highwater_client_machine::Address;
use highwater_controller::membership::{decide_join, decide_voters};
use highwater_security::encryption::Seed;
use highwater_wire::{
    ErrorCode, JoinQuorumRequest, JoinQuorumResponse, RaftMessagesRequest, RaftMessagesResponse, Uuid,
};
use rand_chacha::ChaCha12Rng;
use rand_chacha::rand_core::Rng;

use self::addresses::MovedMembers;
use self::clocks::ClockReports;
use self::discovery::Discovery;
use self::forward::{ForwardEvent, Forwarder};
use self::joining::{Hint, Joining};
use self::lifecycle::Lifecycle;
use self::racks::ControllerRacks;
use self::raft_transport::{RaftTransport, TransportEvents};
use super::QuorumHost;
use super::Request;
use super::quorum::{Member, MemberChange, Quorum};
use super::{ControllerEvent, ControllerRequest, ControllerResponse, Registration, identity};
use crate::config::BrokerConfig;
use crate::disk::reserve::DiskWithReserve;
use crate::disk::space::SpaceLevel;
use crate::event::Event;
use crate::ids::{BrokerId, ConnectionId, Offset, RaftId, ShardId};
use crate::leaps::Leaps;
use crate::limits::SPACE_CHECK_INTERVAL;
use crate::metadata::Image;
use crate::metadata::features::CapabilityLevel;
use crate::outbox::{Halt, Outbox, PeerInput};
use crate::peer::{Peer, PeersConfig};
use crate::planted::{self, Bug};
use crate::replicated::{Asker, Origin, Refusal};
use crate::time::{Instant, Now, WallMs};

/// How often the leader checks for members to promote or demote.
const PROMOTION_INTERVAL: Duration = Duration::from_millis(200);

/// The timeout of a request to the active controller, which may have to wait for a commit.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);

/// The timeout of a request with Raft messages, which gets its response as soon as it is read.
const RAFT_TIMEOUT: Duration = Duration::from_secs(2);

/// For how many times [`silence_max`] a joining node assumes that its id is held by its own previous incarnation.
const DUPLICATE_ID_SESSIONS_MAX: u32 = 2;

/// After how many times [`silence_max`] without a leader a node sends a join request, in case it was removed.
const REJOIN_SESSIONS: u32 = 4;

/// The first connection id for forwarded requests. Raft connections have lower ids.
const FIRST_REQUEST_CONNECTION: ConnectionId = ConnectionId(1 << 32);

/// The first connection id for probes, which have the highest ids.
const FIRST_PROBE_CONNECTION: ConnectionId = ConnectionId(2 << 32);

/// Where this node's own requests come from.
const OWN: Origin = Origin { shard: ShardId::CONTROLLER, asker: Asker::Node };

/// The parts of shard 0 that local decisions need.
pub struct Local<'a> {
    /// The member of the quorum.
    pub host: &'a mut QuorumHost,
    /// Its disk.
    pub disk: &'a mut DiskWithReserve,
    /// Randomness for ids and placement.
    pub random: &'a mut ChaCha12Rng,
    /// Randomness for keys, whose output is never revealed.
    pub secrets: &'a mut ChaCha12Rng,
}

/// This node's communication with the others: discovery, Raft messages, heartbeats and forwarded requests.
pub struct Cluster {
    node: BrokerId,
    /// The address of the inter-node listener, if there is one.
    address: Option<Address>,
    /// Empty until a node that has none configured learns it.
    cluster_id: String,
    discovery: Discovery,
    moved: MovedMembers,
    racks: ControllerRacks,
    clocks: ClockReports,
    raft: RaftTransport,
    forwarder: Forwarder,
    lifecycle: Lifecycle,
    joining: Option<Joining>,
    /// Whether bootstrap servers are configured.
    has_bootstrap: bool,
    /// Whether the last Raft request addressed this node by another Raft id. If the leader does that, a delayed join
    /// request of an earlier incarnation has replaced this member.
    is_displaced: bool,
    /// When the last Raft request arrived.
    contacted_at: Instant,
    /// Since when a voter has known no leader, or a learner has received no Raft request.
    leaderless_since: Option<Instant>,
    /// Whether that has lasted so long that this node may have been removed from the quorum.
    may_be_removed: bool,
    /// The time after which `may_be_removed` is set.
    rejoin_after: Duration,
    /// The number of join requests sent.
    join_requests_sent: usize,
    addresses: BTreeMap<BrokerId, Address>,
    /// The leader named in the response to a join request or a probe.
    leader_hint: Option<(BrokerId, Address)>,
    /// Whether the node that received the last join request knows no leader.
    needs_other_peer: bool,
    /// The sender of the last Raft request. This is the only source of the leader's address for a node that has just
    /// joined, or whose log ends before the leader became a member.
    last_sender: Option<Sender>,
    responses: Vec<ForwardedResponse>,
    promotion_at: Instant,
    /// `controller.quorum.voter.count`.
    voters_wanted: usize,
    /// How long this node keeps leading the quorum while its disk is hung.
    disk_wait_max: Duration,
    /// The earliest time at which a full disk makes this node give up the leadership of the quorum again.
    full_disk_transfer_at: Instant,
}

/// Nodes that are only controllers do not know of each other's full disks, and would pass leadership back and forth.
const FULL_DISK_TRANSFER_INTERVAL: Duration = Duration::from_secs(10);

/// The sender of a Raft request.
#[derive(Clone)]
struct Sender {
    member: RaftId,
    broker: BrokerId,
    address: Option<Address>,
}

/// A remote controller's response, for a shard of this broker.
#[derive(Debug)]
pub struct ForwardedResponse {
    /// The requester.
    pub origin: Origin,
    /// The response.
    pub response: ControllerResponse,
    /// The offset of the first image that reflects the response, if the requester must wait for it.
    pub image_offset: Option<Offset>,
}

impl Cluster {
    /// The node that registers as `registration`, a member of the quorum or not.
    pub fn new(
        config: &BrokerConfig,
        cluster_id: &str,
        registration: &Registration,
        raft_id: RaftId,
        seed: u64,
        now: Instant,
    ) -> Self {
        let peers = |request_timeout, first_connection, bootstrap| PeersConfig {
            client_id: format!("broker-{}", config.node_id),
            bootstrap,
            login: config.access.node_login.clone(),
            request_timeout,
            seed,
            first_connection,
        };

        let bootstrap = config.controller_quorum_bootstrap_servers.clone();
        let has_bootstrap = !bootstrap.is_empty();
        let joining = join_request(config, cluster_id, registration, raft_id)
            .map(|request| Joining::new(request, silence_max(config) * DUPLICATE_ID_SESSIONS_MAX, now));

        Self {
            node: config.node_id,
            address: config
                .internal_listener()
                .map(|listener| Address { host: listener.advertised_host.clone(), port: listener.advertised_port }),
            cluster_id: cluster_id.to_owned(),
            discovery: Discovery::new(config, peers(RAFT_TIMEOUT, FIRST_PROBE_CONNECTION, Vec::new()), now),
            moved: MovedMembers::default(),
            racks: ControllerRacks::new(config),
            clocks: ClockReports::default(),
            raft: RaftTransport::new(peers(RAFT_TIMEOUT, ConnectionId(0), Vec::new())),
            forwarder: Forwarder::new(peers(REQUEST_TIMEOUT, FIRST_REQUEST_CONNECTION, bootstrap)),
            lifecycle: Lifecycle::new(registration.to_request(cluster_id), config, now),
            joining,
            has_bootstrap,
            is_displaced: false,
            contacted_at: now,
            leaderless_since: None,
            may_be_removed: false,
            rejoin_after: silence_max(config) * REJOIN_SESSIONS,
            join_requests_sent: 0,
            addresses: BTreeMap::new(),
            leader_hint: None,
            needs_other_peer: false,
            last_sender: None,
            responses: Vec::new(),
            promotion_at: now,
            full_disk_transfer_at: now,
            voters_wanted: config.controller_quorum_voter_count,
            disk_wait_max: config.broker_session_timeout / 2,
        }
    }

    /// Decides a request from a shard of this broker, or forwards it.
    ///
    /// # Errors
    /// The log cannot be written.
    pub fn ask(
        &mut self,
        now: Now,
        local: &mut Local<'_>,
        origin: Origin,
        request: ControllerRequest,
        out: &mut Outbox,
    ) -> Result<(), Halt> {
        if local.host.is_active_controller() {
            return decide(now, local, origin, request);
        }
        let events = self.forwarder.forward(now.mono, origin, request, out);
        self.handle_forwarded(now, local, events)
    }

    /// Handles Raft messages from another member. The response carries the messages that are ready for that member.
    ///
    /// # Errors
    /// The log cannot be written.
    pub fn handle_raft_messages(
        &mut self,
        now: Now,
        local: &mut Local<'_>,
        request: RaftMessagesRequest,
        out: &mut Outbox,
    ) -> Result<RaftMessagesResponse, Halt> {
        let is_own_node = request.recipient_node_id < 0 || request.recipient_node_id == self.node.0;
        if is_own_node {
            self.maybe_adopt_from_contact(&request.cluster_id);
        }

        let is_own_cluster = request.cluster_id == self.cluster_id && !self.cluster_id.is_empty();
        let is_own_id = RaftId(request.recipient_raft_id as u64) == local.host.quorum().id();
        let from = RaftId(request.sender_raft_id as u64);
        let port = u16::try_from(request.sender_port).ok().filter(|port| *port > 0);
        let address = port.map(|port| Address { host: request.sender_host, port });
        let sender = Sender { member: from, broker: BrokerId(request.sender_node_id), address };

        if is_own_cluster && !is_own_node {
            // This node has the recipient's former address.
            self.note_contact(local.host.quorum(), sender);
            return Ok(RaftMessagesResponse::default());
        }

        // Messages for another cluster, or for an earlier incarnation of this member, must not reach Raft.
        self.is_displaced = is_own_cluster && !is_own_id;
        if !is_own_cluster || !is_own_id {
            if self.is_displaced && request.recipient_node_id == self.node.0 {
                self.handle_unknown_sender(local, sender)?;
            }
            let node = BrokerId(request.sender_node_id);
            out.events.push(Event::ForeignNodeRejected { node, cluster_id: request.cluster_id });
            return Ok(RaftMessagesResponse::default());
        }

        // A leader knows all members. To any other node, an unknown sender may be one that has replaced a known one.
        let quorum = local.host.quorum();
        let is_trusted = quorum.leading_term().is_none() || quorum.members().member(from).is_some();
        if let Some(address) = sender.address.as_ref().filter(|_| is_trusted) {
            self.moved.note(quorum.members(), sender.broker, Some(from), address);
        }

        self.clocks.record(now.mono, sender.broker, request.wall_ms);
        self.last_sender = Some(sender);
        self.contacted_at = now.mono;
        self.lifecycle.lease.note_contact(now.mono);
        for message in request.messages {
            local.host.step(local.disk, now, from, message)?;
        }

        let rack = self.racks.report(local.host.quorum());
        let messages = local.host.take_messages_for(from);
        Ok(RaftMessagesResponse { messages, rack, capability_level: CapabilityLevel::OWN.0, wall_ms: now.wall.0 })
    }

    /// Handles a sender that knows this node by another Raft id. A node without a log joins the sender's cluster. The
    /// first node of a cluster never changes its Raft id, so an unknown sender belongs to a cluster that it was part of
    /// before it lost its data.
    fn handle_unknown_sender(&mut self, local: &mut Local<'_>, sender: Sender) -> Result<(), Halt> {
        let quorum = local.host.quorum();
        let is_first_node = local.host.machine().image().founder() == Some(quorum.id());
        if !quorum.is_member() {
            self.last_sender = Some(sender);
        } else if is_first_node && quorum.members().member(sender.member).is_none() {
            let reason = second_bootstrap_message(&self.cluster_id, &sender);
            if !planted::is(Bug::SecondClusterFounded) {
                identity::abandon(local.disk, &reason);
                return Err(Halt::Refused(reason));
            }
        }
        Ok(())
    }

    /// Handles a node's request to join the quorum.
    ///
    /// # Errors
    /// The log cannot be written.
    pub fn handle_join(
        &mut self,
        now: Now,
        local: &mut Local<'_>,
        request: &JoinQuorumRequest,
        out: &mut Outbox,
    ) -> Result<JoinQuorumResponse, Halt> {
        let mut response = JoinQuorumResponse { error_code: ErrorCode::NotController.code(), ..Default::default() };
        if local.host.is_active_controller() {
            let host = &*local.host;
            // Uses the uncommitted image: without a quorum, committing a fence can take longer than the joining node
            // waits.
            let (decided, changes) =
                decide_join(host.quorum(), host.machine().image(), request, |member| host.is_reachable(member, now));
            if !changes.is_empty() {
                // The node retries if the change cannot be proposed now.
                let _ = local.host.propose_members(local.disk, now, &changes)?;
            }

            let is_refused = decided.error_code != ErrorCode::NotController.code();
            if let Some(reason) = decided.error_message.clone().filter(|_| is_refused) {
                let node = BrokerId(request.node_id);
                out.events.push(Event::Controller(ControllerEvent::JoinRefused { node, reason }));
            }
            response = decided;
        }

        if let Some((leader, address)) = self.leader(local.host) {
            response.leader_id = leader.0;
            response.leader_host.clone_from(&address.host);
            response.leader_port = address.port.into();
        }
        Ok(response)
    }

    /// Handles an input from a connection.
    ///
    /// # Errors
    /// The log cannot be written, or the cluster has rejected this node.
    pub fn handle_peer(
        &mut self,
        now: Now,
        local: &mut Local<'_>,
        id: ConnectionId,
        input: PeerInput,
        out: &mut Outbox,
    ) -> Result<(), Halt> {
        if id >= FIRST_PROBE_CONNECTION {
            self.discovery.probes.handle(now.mono, id, input, out);
            return Ok(());
        }

        if id < FIRST_REQUEST_CONNECTION {
            let mut events = self.raft.handle(now.mono, id, input, out);
            self.racks.handle_reports(std::mem::take(&mut events.racks));
            for (node, wall_ms) in std::mem::take(&mut events.clocks) {
                self.clocks.record(now.mono, node, wall_ms);
            }
            return handle_transport(now, local, events);
        }

        let events = self.forwarder.handle(now.mono, id, input, out);
        self.handle_forwarded(now, local, events)?;
        if std::mem::take(&mut self.needs_other_peer) {
            let events = self.forwarder.look_elsewhere(now.mono, out);
            self.handle_forwarded(now, local, events)?;
        }
        Ok(())
    }

    /// Handles expired deadlines.
    ///
    /// # Errors
    /// As [`handle_peer`](Self::handle_peer).
    pub fn handle_timeout(&mut self, now: Now, local: &mut Local<'_>, out: &mut Outbox) -> Result<(), Halt> {
        let events = self.raft.handle_timeout(now.mono, out);
        handle_transport(now, local, events)?;
        let events = self.forwarder.handle_timeout(now.mono, out);
        self.handle_forwarded(now, local, events)?;
        self.discovery.probes.handle_timeout(now.mono, out);

        if local.host.is_active_controller() && self.promotion_at <= now.mono {
            self.promotion_at = now.mono + PROMOTION_INTERVAL;
            let host = &*local.host;
            let is_reachable = |member| host.is_reachable(member, now);
            let is_silent = |member| host.is_silent(member, now);
            let rack_change = self.racks.take_changed(host.quorum()).map(MemberChange::AddLearner);
            let changes = match self.address_change(now, host).or(rack_change) {
                Some(change) => vec![change],
                None => decide_voters(host.quorum(), host.view(), self.voters_wanted, is_reachable, is_silent),
            };

            if !changes.is_empty() {
                // A change that cannot be proposed now is decided again later.
                let _ = local.host.propose_members(local.disk, now, &changes)?;
            }
        }
        Ok(())
    }

    /// When [`handle_timeout`](Self::handle_timeout) or [`drive`](Self::drive) is due.
    pub fn poll_timeout(&self, host: &QuorumHost) -> Option<Instant> {
        let is_alone = host.quorum().members().iter().nth(1).is_none();
        let may_change = !is_alone || self.own_move(host.quorum()).is_some();
        let promotion = (host.is_active_controller() && may_change).then_some(self.promotion_at);
        let lifecycle = self.lifecycle.poll_timeout(host.view(), host.is_active_controller());
        let joining = self.joining.as_ref().filter(|_| self.wants_to_join(host));
        let joining = joining.and_then(|joining| joining.poll_timeout(self.fallback_peer()));
        let rejoin = self.leaderless_since.filter(|_| !self.may_be_removed).map(|since| since + self.rejoin_after);
        let discovery = self.discovery_due(host);

        [self.raft.poll_timeout(), self.forwarder.poll_timeout(), promotion, lifecycle, joining, rejoin, discovery]
            .into_iter()
            .flatten()
            .min()
    }

    /// Advances all work that an input may have unblocked. Call it after every input.
    ///
    /// # Errors
    /// As [`handle_peer`](Self::handle_peer).
    pub fn drive(&mut self, now: Now, local: &mut Local<'_>, out: &mut Outbox) -> Result<(), Halt> {
        if let Some(successor) = self.lifecycle.successor(local.host.view()) {
            let reason = format!("another process has registered as broker {} (epoch {successor})", self.node);
            return Err(Halt::Refused(reason));
        }

        self.review_older_nodes(local.host, out)?;
        local.host.maybe_complete_upgrade(local.disk, now)?;

        self.watch_leader(now.mono, local.host.quorum());
        self.moved.prune(local.host.quorum().members());
        self.discover(now, local.host, out);
        self.follow_quorum(now, local, out)?;
        self.join(now, local, out)?;

        if let Some(request) =
            self.lifecycle.next_request(now.mono, local.host.view(), local.host.is_active_controller())
        {
            self.ask(now, local, OWN, request, out)?;
        }
        if self.lifecycle.take_gone(now.mono) {
            out.events.push(Event::Left);
        }

        // Last, because the steps above may have produced Raft messages.
        self.send_raft(now, local, out)
    }

    /// Handles the response to this node's registration or heartbeat.
    ///
    /// # Errors
    /// The cluster has rejected this node.
    pub fn handle_own_response(&mut self, now: Now, response: &ControllerResponse) -> Result<(), Halt> {
        self.lifecycle.handle_response(now.mono, response).map_err(Halt::Refused)
    }

    /// Begins a controlled shutdown.
    pub fn leave(&mut self, now: Now, host: &QuorumHost) {
        self.lifecycle.leave(now.mono, host.view());
    }

    /// Records the leaps of this broker's clock, which its heartbeats report.
    pub fn note_leaps(&mut self, leaps: Arc<Leaps>) {
        self.lifecycle.note_leaps(leaps);
    }

    /// Records how long a disk operation has been pending, and hands over leadership if the disk is hung. The quorum's
    /// leadership moves first, because a blocked controller would consider the other brokers dead.
    ///
    /// # Errors
    /// The log cannot be written.
    pub fn note_disk_wait(
        &mut self,
        now: Now,
        local: &mut Local<'_>,
        wait: Duration,
        out: &mut Outbox,
    ) -> Result<(), Halt> {
        if wait >= self.disk_wait_max && planted::is(Bug::HungDiskIgnored) {
            return Ok(());
        }

        if self.lifecycle.note_disk_wait(now.mono, wait) {
            let has_others = local.host.view().brokers().nth(1).is_some();
            let hangs = self.lifecycle.is_disk_hung();
            out.events.push(if hangs { Event::DiskHangs { has_others } } else { Event::DiskResponsive });
        }

        let quorum = local.host.quorum();
        let may_transfer = quorum.leading_term().is_some() && !quorum.is_transferring();
        let is_follower = |member: &Member| member.id() != quorum.id() && local.host.is_reachable(member.id(), now);
        if wait >= self.disk_wait_max && may_transfer && quorum.members().voters().any(is_follower) {
            return local.host.transfer(local.disk, now);
        }
        Ok(())
    }

    /// Records whether the disk is full. An active controller could then create no topic, so a voter with space takes
    /// over.
    ///
    /// # Errors
    /// The log cannot be written.
    pub fn note_disk_space(&mut self, now: Now, local: &mut Local<'_>) -> Result<(), Halt> {
        let is_full = local.disk.level() == SpaceLevel::Full;
        let is_blocked = local.disk.is_sync_blocked() || local.host.quorum().is_out_of_space();
        self.lifecycle.note_metadata_blocked(now.mono, is_full && is_blocked);

        // The handover of the partitions is more urgent, and would have to wait for the transfer.
        if self.lifecycle.note_disk_space(now.mono, is_full) {
            self.full_disk_transfer_at = now.mono + SPACE_CHECK_INTERVAL;
        }
        if !is_full || !local.host.is_active_controller() || now.mono < self.full_disk_transfer_at {
            return Ok(());
        }

        let host = &*local.host;
        let can_take_over = |voter: &Member| {
            voter.broker() != self.node
                && host.is_reachable(voter.id(), now)
                && !host.view().is_disk_full(voter.broker())
        };
        if !host.quorum().members().voters().any(can_take_over) {
            return Ok(());
        }
        self.full_disk_transfer_at = now.mono + FULL_DISK_TRANSFER_INTERVAL;
        local.host.transfer(local.disk, now)
    }

    /// Whether other brokers have taken over because of a hung disk, and `image` does not show it.
    pub fn is_stale(&self, image: &Image) -> bool {
        self.lifecycle.is_stale(image)
    }

    /// Whether this broker has had no contact with the controller for so long that others may have taken over.
    pub fn is_lease_expired(&self) -> bool {
        self.lifecycle.lease.is_expired()
    }

    /// The wall clock times of other nodes that the data shards have not received yet.
    pub fn take_clocks(&mut self) -> Vec<(BrokerId, WallMs)> {
        self.clocks.take()
    }

    /// The responses of a remote controller, for shards of this broker.
    pub fn take_responses(&mut self) -> Vec<ForwardedResponse> {
        std::mem::take(&mut self.responses)
    }

    /// Updates connections and forwarding after a change of the quorum's members or leader.
    fn follow_quorum(&mut self, now: Now, local: &mut Local<'_>, out: &mut Outbox) -> Result<(), Halt> {
        let leader = self.leader_id(local.host).filter(|leader| *leader != self.node);
        let changed = self.changed_addresses(local.host.quorum());
        if let Some(addresses) = &changed {
            self.addresses.clone_from(addresses);
            let events = self.raft.set_addresses(now.mono, addresses, out);
            handle_transport(now, local, events)?;
        }

        let events = self.forwarder.set_active(now.mono, leader, changed.as_ref(), out);
        self.handle_forwarded(now, local, events)?;

        // Requests that were waiting for a controller are decided here, now that this node is the active one.
        if local.host.is_active_controller() {
            let events = self.forwarder.abandon(now.mono, out);
            self.handle_forwarded(now, local, events)?;
            for (origin, request) in self.forwarder.take_held() {
                decide(now, local, origin, request)?;
            }
        }
        Ok(())
    }

    /// The other nodes' addresses, if they differ from those in use. This runs at every input, so it copies nothing
    /// before it has found a difference.
    fn changed_addresses(&self, quorum: &Quorum) -> Option<BTreeMap<BrokerId, Address>> {
        // Later sources take precedence.
        let mut known = BTreeMap::new();
        if let Some((leader, address)) = &self.leader_hint {
            known.insert(*leader, (address.host.as_str(), address.port));
        }
        if let Some(sender) = self.last_sender.as_ref().filter(|sender| sender.broker != self.node)
            && let Some(address) = &sender.address
        {
            known.insert(sender.broker, (address.host.as_str(), address.port));
        }
        for member in quorum.members().iter().filter(|member| member.broker() != self.node) {
            known.insert(member.broker(), self.moved.host_and_port(member));
        }

        let in_use = self.addresses.iter().map(|(id, address)| (id, (address.host.as_str(), address.port)));
        if known.iter().map(|(id, address)| (id, *address)).eq(in_use) {
            return None;
        }
        Some(known.into_iter().map(|(id, (host, port))| (id, Address { host: host.to_owned(), port })).collect())
    }

    fn wants_to_join(&self, host: &QuorumHost) -> bool {
        let quorum = host.quorum();
        let leads = quorum.leading_term().is_some();
        // A node that is removed while it runs may have applied its own removal, and received nothing since.
        let is_removed = quorum.members().member(quorum.id()).is_none();
        let is_outside = !quorum.is_member() || (self.is_displaced || self.may_be_removed || is_removed) && !leads;
        is_outside && !self.cluster_id.is_empty()
    }

    /// The recipient of a join request if no leader is known: the bootstrap servers, or else the known nodes in turn.
    fn fallback_peer(&self) -> Option<Peer> {
        let known =
            self.join_requests_sent.checked_rem(self.addresses.len()).and_then(|turn| self.addresses.keys().nth(turn));
        if self.has_bootstrap { Some(Peer::Anyone) } else { known.copied().map(Peer::Broker) }
    }

    /// Tracks how long this node has been without a leader. A node that was removed while it was down receives no
    /// messages. A learner holds no elections, so it keeps its last known leader however long that one is silent.
    fn watch_leader(&mut self, now: Instant, quorum: &Quorum) {
        let is_led = quorum.standing().leader.is_some();
        self.leaderless_since = match quorum.members().is_voter(quorum.id()) {
            _ if !quorum.is_member() => None,
            true => self.leaderless_since.or(Some(now)).filter(|_| !is_led),
            false => Some(self.contacted_at),
        };
        self.may_be_removed = self.leaderless_since.is_some_and(|since| now >= since + self.rejoin_after);
    }

    fn join(&mut self, now: Now, local: &mut Local<'_>, out: &mut Outbox) -> Result<(), Halt> {
        let wants_to_join = self.wants_to_join(local.host);
        let fallback = self.fallback_peer();
        let founder = local.host.view().founder();
        let joining = self.joining.as_mut().filter(|_| wants_to_join);
        let next = joining.and_then(|joining| joining.next(now.mono, fallback, founder));
        let Some((recipient, request)) = next else { return Ok(()) };

        self.join_requests_sent = self.join_requests_sent.wrapping_add(1);
        let events = self.forwarder.join(now.mono, recipient, request, out);
        self.handle_forwarded(now, local, events)
    }

    fn send_raft(&mut self, now: Now, local: &mut Local<'_>, out: &mut Outbox) -> Result<(), Halt> {
        let messages = local.host.take_messages();
        if messages.is_empty() {
            return Ok(());
        }

        let quorum = local.host.quorum();
        let envelope = RaftMessagesRequest {
            cluster_id: self.cluster_id.clone(),
            sender_node_id: self.node.0,
            sender_raft_id: quorum.id().0 as i64,
            sender_host: self.address.as_ref().map_or_else(String::new, |address| address.host.clone()),
            sender_port: self.address.as_ref().map_or(0, |address| address.port.into()),
            wall_ms: now.wall.0,
            ..Default::default()
        };

        let sender = self.last_sender.as_ref();
        let broker_of = |id| {
            let member = quorum.members().member(id).map(|member| member.broker());
            member.or_else(|| sender.filter(|sender| sender.member == id).map(|sender| sender.broker))
        };
        let events = self.raft.send(now.mono, broker_of, &envelope, messages, out);
        handle_transport(now, local, events)
    }

    fn handle_forwarded(&mut self, now: Now, local: &mut Local<'_>, events: Vec<ForwardEvent>) -> Result<(), Halt> {
        for event in events {
            match event {
                ForwardEvent::Responded { origin: OWN, response, .. } => self.handle_own_response(now, &response)?,
                ForwardEvent::Responded { origin, response, image_offset } => {
                    self.responses.push(ForwardedResponse { origin, response, image_offset });
                }
                ForwardEvent::Failed { origin: OWN, .. } => self.lifecycle.handle_lost(),
                ForwardEvent::Failed { origin, request } => {
                    let request = Request::Ask { origin, entropy: 0, seed: Seed::default(), request };
                    local.host.refuse(&request, Refusal::Deposed);
                }
                ForwardEvent::Joined(response) => self.handle_joined(now, local.host, response.as_ref())?,
            }
        }
        Ok(())
    }

    fn handle_joined(
        &mut self,
        now: Now,
        host: &QuorumHost,
        response: Option<&JoinQuorumResponse>,
    ) -> Result<(), Halt> {
        let wants_to_join = self.wants_to_join(host);
        let Some(joining) = &mut self.joining else { return Ok(()) };
        match joining.handle_response(now.mono, response) {
            // A later join request goes to this leader first.
            Ok(Hint::Leader(broker, address)) => self.note_leader(host.quorum(), broker, address),
            Ok(Hint::Elsewhere) if wants_to_join => self.needs_other_peer = true,
            Err(refusal) if wants_to_join => return Err(Halt::Refused(refusal)),
            Ok(Hint::None | Hint::Elsewhere) | Err(_) => {}
        }
        Ok(())
    }

    /// Records the recipient of join requests. A node that was removed may have an outdated address for it.
    fn note_leader(&mut self, quorum: &Quorum, leader: BrokerId, address: Address) {
        if self.may_be_removed {
            self.moved.note(quorum.members(), leader, None, &address);
        }
        self.leader_hint = Some((leader, address));
    }

    fn leader_id(&self, host: &QuorumHost) -> Option<BrokerId> {
        let quorum = host.quorum();
        let leader = quorum.standing().leader?;
        quorum.members().member(leader).map(|member| member.broker())
    }

    fn leader(&self, host: &QuorumHost) -> Option<(BrokerId, Address)> {
        let quorum = host.quorum();
        let member = quorum.members().member(quorum.standing().leader?)?;
        Some((member.broker(), self.address_of(quorum, member)))
    }

    /// The best known address of a member, which may be this node.
    fn address_of(&self, quorum: &Quorum, member: &Member) -> Address {
        let (host, port) = self.host_and_port(quorum, member);
        Address { host: host.to_owned(), port }
    }

    fn host_and_port<'a>(&'a self, quorum: &Quorum, member: &'a Member) -> (&'a str, u16) {
        match &self.address {
            Some(own) if member.id() == quorum.id() => (&own.host, own.port),
            _ => self.moved.host_and_port(member),
        }
    }
}

fn decide(now: Now, local: &mut Local<'_>, origin: Origin, request: ControllerRequest) -> Result<(), Halt> {
    let entropy = u128::from(local.random.next_u64()) << 64 | u128::from(local.random.next_u64());
    let mut seed = Seed::default();
    local.secrets.fill_bytes(&mut seed.0);

    let purpose = request.purpose();
    let request = Request::Ask { origin, entropy, seed, request };
    local.disk.for_purpose(purpose, |disk| local.host.handle(disk, now, request))
}

fn handle_transport(now: Now, local: &mut Local<'_>, events: TransportEvents) -> Result<(), Halt> {
    for (member, level) in events.levels {
        local.host.note_level(member, level);
    }
    for (member, message) in events.responses {
        local.host.step(local.disk, now, member, message)?;
    }
    for member in events.unreached {
        local.host.report_unreachable(local.disk, now, member)?;
    }
    for broker in events.broken {
        local.host.report_broken(local.disk, now, broker)?;
    }
    if local.host.is_active_controller() {
        for broker in events.refusing {
            local.host.handle(local.disk, now, Request::ConnectionLost { broker, is_refused: true })?;
        }
    }
    Ok(())
}

/// The error for a node that has bootstrapped its cluster a second time.
fn second_bootstrap_message(cluster_id: &str, sender: &Sender) -> String {
    let address = sender.address.as_ref().map_or_else(|| "HOST:PORT".to_owned(), ToString::to_string);
    format!(
        "it has bootstrapped a second cluster with the id {cluster_id}. It was a node of the original cluster before it lost its \
         data, and node {} still knows it. Move its data directory away, set controller.quorum.bootstrap.servers to {address}, and \
         start it again to rejoin and fetch its replicas. Records that it accepted alone exist only in the old directory",
        sender.broker
    )
}

/// The time without contact after which a node counts as failed, both as a broker and as a quorum member.
fn silence_max(config: &BrokerConfig) -> Duration {
    config.broker_session_timeout.max(config.controller_quorum_election_timeout)
}

/// This node's join request; `None` if it has no inter-node listener.
fn join_request(
    config: &BrokerConfig,
    cluster_id: &str,
    registration: &Registration,
    raft_id: RaftId,
) -> Option<JoinQuorumRequest> {
    let listener = config.internal_listener()?;
    Some(JoinQuorumRequest {
        cluster_id: cluster_id.to_owned(),
        node_id: config.node_id.0,
        raft_id: raft_id.0 as i64,
        directory_id: Uuid(registration.directory_id),
        host: listener.advertised_host.clone(),
        port: listener.advertised_port.into(),
        is_controller: config.is_controller,
        replaced_raft_id: 0,
        founder_raft_id: 0,
        capability_level: CapabilityLevel::OWN.0,
    })
}

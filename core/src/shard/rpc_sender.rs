//! Sends the [`BrokerRpc`]s of a shard: to other brokers over connections, and to this broker through the
//! shard's gateway.
//!
//! The connections are multiplexed: a request waits for replication or for markers, and must not delay the requests of
//! unrelated transactions or groups.

use std::collections::BTreeMap;

use highwater_wire::{
    AddPartitionsToTxnRequest, AnyResponse, DescribeBacklogRequest, InitProducerIdRequest, ListShareProgressRequest,
    MetadataRequest, ProduceRequest, StartSharePartitionsRequest, TakeRestorePointRequest, UpdateShareStateRequest,
    WriteTxnMarkersRequest,
};

use crate::gateway::Gateway;
use crate::ids::{BrokerId, ConnectionId, Ticket};
use crate::limits::TRANSACTION_WRITE_WAIT_MAX;
use crate::metadata::{Image, Memoized};
use crate::outbox::{Outbox, PeerInput};
use crate::peer::{Peer, PeerEvent, Peers, PeersConfig};
use crate::rpc::{BrokerRpc, RpcPurpose};
use crate::time::{Instant, Now};

/// The number of connection ids for each kind of a shard's connections. Those to leaders have the first range.
const CONNECTION_IDS: u64 = 1 << 32;

/// Sends a shard's inter-broker requests, and returns each response with the purpose of its request.
pub(super) struct RpcSender {
    own: BrokerId,
    /// One each for verifications, markers, share groups and dead letters. A verification may wait for markers, so they
    /// must not queue behind it at a broker that responds in request order. Letters are subject to back-pressure.
    lanes: Memoized<[Peers<RpcPurpose>; 4], Option<Instant>>,
    at_gateway: BTreeMap<Ticket, RpcPurpose>,
    next_ticket: Ticket,
    events: Vec<PeerEvent<RpcPurpose>>,
}

impl RpcSender {
    pub(super) fn new(own: BrokerId, config: &PeersConfig) -> Self {
        let lane = |number| {
            Peers::multiplexed(PeersConfig {
                first_connection: ConnectionId(number * CONNECTION_IDS),
                request_timeout: TRANSACTION_WRITE_WAIT_MAX * 2,
                ..config.clone()
            })
        };
        Self {
            own,
            lanes: Memoized::new([1, 2, 3, 4].map(lane)),
            at_gateway: BTreeMap::new(),
            next_ticket: Ticket(0),
            events: Vec::new(),
        }
    }

    pub(super) fn send(
        &mut self,
        now: Now,
        BrokerRpc { to, request, purpose }: BrokerRpc,
        gateway: &mut Gateway,
        out: &mut Outbox,
    ) {
        if to == self.own {
            self.next_ticket.0 += 1;
            self.at_gateway.insert(self.next_ticket, purpose);
            return gateway.handle_own(now, self.next_ticket, request, out);
        }

        let lane = match purpose {
            // A start waits for requests of the lane of share groups, as a verification does for markers.
            RpcPurpose::Verification(_) | RpcPurpose::ShareStart(_) => 0,
            RpcPurpose::Markers(_) => 1,
            RpcPurpose::ShareState(..)
            | RpcPurpose::ShareProgress
            | RpcPurpose::Backlog(_)
            | RpcPurpose::RestorePoint(_)
            | RpcPurpose::LeaderSurvey(_)
            | RpcPurpose::ProducerIds => 2,
            RpcPurpose::DeadLetters(_) => 3,
        };
        self.events.extend(self.lanes[lane].send(now.mono, Peer::Broker(to), request, purpose, out));
    }

    /// Whether a connection belongs to this sender.
    pub(super) fn owns(id: ConnectionId) -> bool {
        id.0 >= CONNECTION_IDS
    }

    /// Handles an input of such a connection.
    pub(super) fn handle(&mut self, now: Instant, id: ConnectionId, input: PeerInput, out: &mut Outbox) {
        self.events.extend(self.lanes[(id.0 / CONNECTION_IDS) as usize - 1].handle(now, id, input, out));
    }

    /// Applies `step` to all lanes.
    pub(super) fn each(&mut self, step: impl FnMut(&mut Peers<RpcPurpose>) -> Vec<PeerEvent<RpcPurpose>>) {
        self.events.extend(self.lanes.iter_mut().flat_map(step));
    }

    /// Fails the requests to brokers that were fenced or handed over their partitions between two images, so that their
    /// successors are tried without waiting for a timeout.
    pub(super) fn abandon_replaced(&mut self, now: Instant, before: &Image, after: &Image, out: &mut Outbox) {
        let standing = |image: &Image, id| (image.is_unfenced(id), image.is_active(id));
        for id in after.brokers().map(|broker| broker.id).filter(|id| standing(after, *id) < standing(before, *id)) {
            self.each(|lane| lane.abandon(now, id, out));
        }
    }

    pub(super) fn poll_timeout(&self) -> Option<Instant> {
        self.lanes.memoized(|lanes| lanes.iter().filter_map(Peers::poll_timeout).min())
    }

    pub(super) fn handle_timeout(&mut self, now: Instant, out: &mut Outbox) {
        if self.poll_timeout().is_some_and(|due| due <= now) {
            self.each(|lane| lane.handle_timeout(now, out));
        }
    }

    /// Takes a completed request, with its response unless it has failed.
    pub(super) fn take_completed(&mut self, gateway: &mut Gateway) -> Option<(RpcPurpose, Option<AnyResponse>)> {
        if let Some((ticket, response)) = gateway.take_own_answer() {
            return Some((self.at_gateway.remove(&ticket).expect("a request gets one response"), Some(response)));
        }

        std::iter::from_fn(|| self.events.pop()).find_map(|event| match event {
            PeerEvent::Answered(purpose, answer) => {
                let response = match purpose {
                    RpcPurpose::Verification(_) => answer.decode::<AddPartitionsToTxnRequest>().map(Into::into),
                    RpcPurpose::Markers(_) => answer.decode::<WriteTxnMarkersRequest>().map(Into::into),
                    RpcPurpose::ShareState(..) => answer.decode::<UpdateShareStateRequest>().map(Into::into),
                    RpcPurpose::ShareProgress => answer.decode::<ListShareProgressRequest>().map(Into::into),
                    RpcPurpose::ShareStart(_) => answer.decode::<StartSharePartitionsRequest>().map(Into::into),
                    RpcPurpose::DeadLetters(_) => answer.decode::<ProduceRequest>().map(Into::into),
                    RpcPurpose::RestorePoint(_) => answer.decode::<TakeRestorePointRequest>().map(Into::into),
                    RpcPurpose::Backlog(_) => answer.decode::<DescribeBacklogRequest>().map(Into::into),
                    RpcPurpose::LeaderSurvey(_) => answer.decode::<MetadataRequest>().map(Into::into),
                    RpcPurpose::ProducerIds => answer.decode::<InitProducerIdRequest>().map(Into::into),
                };
                Some((purpose, response.ok()))
            }
            PeerEvent::Lost { purpose, .. } => Some((purpose, None)),
            PeerEvent::Broken(_) => None,
        })
    }
}

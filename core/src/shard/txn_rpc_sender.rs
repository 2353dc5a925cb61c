//! Carries the [errands](Errand) of a shard's partitions: to other brokers over connections, to this one through the shard's gateway.

use std::collections::BTreeMap;

use highwater_wire::{AddPartitionsToTxnRequest, AnyResponse, WriteTxnMarkersRequest};

use crate::gateway::Gateway;
use crate::ids::{BrokerId, ConnectionId, Ticket};
use crate::limits::TRANSACTION_WRITE_WAIT_MAX;
use crate::metadata::Image;
use crate::outbox::{Outbox, PeerInput};
use crate::partition::{Errand, Purpose};
use crate::peer::{Peer, PeerEvent, Peers, PeersConfig};
use crate::time::{Instant, Now};

/// Each kind of a shard's connections has so many names; those to leaders have the first.
const NAMES: u64 = 1 << 32;

/// See the [module](self).
pub(super) struct Couriers {
    own: BrokerId,
    /// For verifications and for markers. A verification may wait for markers, so these must not queue behind it.
    lanes: [Peers<Purpose>; 2],
    at_gateway: BTreeMap<Ticket, Purpose>,
    next_ticket: Ticket,
    events: Vec<PeerEvent<Purpose>>,
}

impl Couriers {
    pub(super) fn new(own: BrokerId, config: &PeersConfig) -> Self {
        let lane = |number| {
            Peers::new(PeersConfig {
                first_connection: ConnectionId(number * NAMES),
                request_timeout: TRANSACTION_WRITE_WAIT_MAX * 2,
                ..config.clone()
            })
        };
        Self { own, lanes: [1, 2].map(lane), at_gateway: BTreeMap::new(), next_ticket: Ticket(0), events: Vec::new() }
    }

    pub(super) fn send(
        &mut self,
        now: Now,
        Errand { to, request, purpose }: Errand,
        gateway: &mut Gateway,
        out: &mut Outbox,
    ) {
        if to == self.own {
            self.next_ticket.0 += 1;
            self.at_gateway.insert(self.next_ticket, purpose);
            return gateway.handle_own(now, self.next_ticket, request, out);
        }
        let lane = usize::from(matches!(purpose, Purpose::Markers(_)));
        self.events.extend(self.lanes[lane].send(now.mono, Peer::Broker(to), request, purpose, out));
    }

    /// Whether a connection is one of these.
    pub(super) fn has(id: ConnectionId) -> bool {
        id.0 >= NAMES
    }

    /// Takes what happened on such a connection.
    pub(super) fn handle(&mut self, now: Instant, id: ConnectionId, input: PeerInput, out: &mut Outbox) {
        self.events.extend(self.lanes[usize::from(id.0 >= 2 * NAMES)].handle(now, id, input, out));
    }

    /// Has all lanes take a step.
    pub(super) fn each(&mut self, step: impl FnMut(&mut Peers<Purpose>) -> Vec<PeerEvent<Purpose>>) {
        self.events.extend(self.lanes.iter_mut().flat_map(step));
    }

    /// Gives up on the brokers that were fenced between two images: others lead now, and no time-out has to pass before they are asked.
    pub(super) fn abandon_fenced(&mut self, now: Instant, before: &Image, after: &Image, out: &mut Outbox) {
        for broker in after.brokers().filter(|broker| broker.is_fenced && before.is_unfenced(broker.id)) {
            self.each(|lane| lane.abandon(now, broker.id, out));
        }
    }

    pub(super) fn poll_timeout(&self) -> Option<Instant> {
        self.lanes.iter().filter_map(Peers::poll_timeout).min()
    }

    /// An errand that has ended, with its answer unless that is lost.
    pub(super) fn take_ended(&mut self, gateway: &mut Gateway) -> Option<(Purpose, Option<AnyResponse>)> {
        if let Some((ticket, response)) = gateway.take_own_answer() {
            return Some((self.at_gateway.remove(&ticket).expect("a request is answered once"), Some(response)));
        }
        std::iter::from_fn(|| self.events.pop()).find_map(|event| match event {
            PeerEvent::Answered(purpose @ Purpose::Verification(_), answer) => {
                Some((purpose, answer.decode::<AddPartitionsToTxnRequest>().ok().map(Into::into)))
            }
            PeerEvent::Answered(purpose @ Purpose::Markers(_), answer) => {
                Some((purpose, answer.decode::<WriteTxnMarkersRequest>().ok().map(Into::into)))
            }
            PeerEvent::Lost { purpose, .. } => Some((purpose, None)),
            PeerEvent::Broken(_) => None,
        })
    }
}

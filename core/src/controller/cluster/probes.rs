//! Probes a set of addresses at an interval, and keeps the last outcome for each.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use highwater_client_machine::Address;
use highwater_wire::{ProbeNodeRequest, ProbeNodeResponse};

use crate::ids::{BrokerId, ConnectionId};
use crate::outbox::{Outbox, PeerInput};
use crate::peer::{OlderNode, Peer, PeerEvent, Peers, PeersConfig};
use crate::time::Instant;

/// The last response from an address, or why there is none.
pub type Outcome = Result<ProbeNodeResponse, String>;

/// The connections for probes.
pub struct Probes {
    peers: Peers<Address>,
    targets: BTreeMap<Address, Target>,
    /// The effects of `peers`. Its events are dropped: the warning about the wait names the failures.
    out: Outbox,
    /// The responses that were not taken yet.
    responses: Vec<(Address, ProbeNodeResponse)>,
    next_slot: i32,
    interval: Duration,
    next_at: Instant,
}

struct Target {
    /// The address's name in [`Peers`]. It is no `node.id`, which is what a probe finds out.
    slot: BrokerId,
    is_waiting: bool,
    /// Whether a probe has been answered or has failed.
    is_probed: bool,
    outcome: Outcome,
}

impl Probes {
    /// No targets yet.
    pub fn new(config: PeersConfig, interval: Duration) -> Self {
        Self {
            peers: Peers::new(config),
            targets: BTreeMap::new(),
            out: Outbox::default(),
            responses: Vec::new(),
            next_slot: 0,
            interval,
            next_at: Instant::default(),
        }
    }

    /// Sets the addresses to probe, and closes the connections to all others.
    pub fn set_targets(&mut self, now: Instant, addresses: BTreeSet<Address>, out: &mut Outbox) {
        if self.targets.keys().eq(&addresses) {
            return;
        }

        self.targets.retain(|address, _| addresses.contains(address));
        for address in addresses {
            self.targets.entry(address).or_insert_with(|| {
                self.next_slot = self.next_slot.wrapping_add(1);
                self.next_at = now;
                Target {
                    slot: BrokerId(self.next_slot),
                    is_waiting: false,
                    is_probed: false,
                    outcome: Err("no response".into()),
                }
            });
        }

        let slots = self.targets.iter().map(|(address, target)| (target.slot, address.clone())).collect();
        let events = self.peers.set_brokers(now, &slots, &mut self.out);
        self.absorb(events, out);
    }

    /// Probes every target that has no probe in flight, if the interval has passed.
    pub fn maybe_send(&mut self, now: Instant, request: &ProbeNodeRequest, out: &mut Outbox) {
        if self.targets.is_empty() || now < self.next_at {
            return;
        }
        self.next_at = now + self.interval;

        let mut events = Vec::new();
        for (address, target) in self.targets.iter_mut().filter(|(_, target)| !target.is_waiting) {
            target.is_waiting = true;
            let to = Peer::Broker(target.slot);
            events.extend(self.peers.send(now, to, request.clone().into(), address.clone(), &mut self.out));
        }
        self.absorb(events, out);
    }

    /// Handles an input from a connection.
    pub fn handle(&mut self, now: Instant, id: ConnectionId, input: PeerInput, out: &mut Outbox) {
        let events = self.peers.handle(now, id, input, &mut self.out);
        self.absorb(events, out);
    }

    /// Fails the probes that have timed out.
    pub fn handle_timeout(&mut self, now: Instant, out: &mut Outbox) {
        let events = self.peers.handle_timeout(now, &mut self.out);
        self.absorb(events, out);
    }

    /// When [`handle_timeout`](Self::handle_timeout) or [`maybe_send`](Self::maybe_send) is due.
    pub fn poll_timeout(&self) -> Option<Instant> {
        let round = (!self.targets.is_empty()).then_some(self.next_at);
        self.peers.poll_timeout().into_iter().chain(round).min()
    }

    /// The responses since the last call, with the addresses that they came from.
    pub fn take_responses(&mut self) -> Vec<(Address, ProbeNodeResponse)> {
        std::mem::take(&mut self.responses)
    }

    /// See [`Peers::older`].
    pub fn older(&self) -> Option<&OlderNode> {
        self.peers.older()
    }

    /// See [`Peers::take_older`].
    pub fn take_older(&mut self) -> Option<OlderNode> {
        self.peers.take_older()
    }

    /// Whether a probe of every target has been answered or has failed.
    pub fn are_all_probed(&self) -> bool {
        self.targets.values().all(|target| target.is_probed)
    }

    /// The last outcome for each target.
    pub fn outcomes(&self) -> BTreeMap<&Address, &Outcome> {
        self.targets.iter().map(|(address, target)| (address, &target.outcome)).collect()
    }

    fn absorb(&mut self, events: Vec<PeerEvent<Address>>, out: &mut Outbox) {
        out.peers.append(&mut self.out.peers);
        self.out.events.clear();

        for event in events {
            let (address, outcome) = match event {
                PeerEvent::Answered(address, answer) => {
                    (address, answer.decode::<ProbeNodeRequest>().map_err(|error| error.to_string()))
                }
                PeerEvent::Lost { purpose, reason } => {
                    let reason = reason.trim_start_matches(&format!("{purpose}: ")).to_owned();
                    (purpose, Err(reason))
                }
                PeerEvent::Broken(_) => continue,
            };

            let Some(target) = self.targets.get_mut(&address) else { continue };
            self.responses.extend(outcome.as_ref().ok().map(|response| (address, response.clone())));
            target.is_waiting = false;
            target.is_probed = true;
            target.outcome = outcome;
        }
    }
}

//! Forwards requests to the active controller on another node.
//!
//! A client's request travels in an Envelope, whose response names the image that the client must wait for. A broker's
//! own requests are sent as they are. While no active controller is known, requests are held for a limited time.
//!
//! Invariants:
//! * Every request ends in exactly one event, in bounded time.
//! * Requests in flight to a controller fail as soon as another one is known to be active.
//!
//! Source: KIP-590.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use bytes::Bytes;
use highwater_client_machine::{Address, Answer};
use highwater_wire::delete_topics::DeleteTopicState;
use highwater_wire::{AnyRequest, EnvelopeRequest, ErrorCode, JoinQuorumRequest, JoinQuorumResponse};

use crate::controller::{ControllerRequest, ControllerResponse};
use crate::ids::{BrokerId, ConnectionId, Offset};
use crate::limits::FORWARDED_REQUESTS_MAX;
use crate::outbox::{Outbox, PeerInput};
use crate::peer::{OlderNode, Peer, PeerEvent, Peers, PeersConfig};
use crate::replicated::Origin;
use crate::time::Instant;

/// How long a request may wait for an active controller.
const HOLD_MAX: Duration = Duration::from_secs(10);

/// This broker's requests to a remote active controller.
pub struct Forwarder {
    peers: Peers<Sent>,
    held: VecDeque<Forwarded>,
    active: Option<BrokerId>,
    /// The controller that requests were last sent to.
    asked: Option<BrokerId>,
}

/// A request that is held or in flight.
#[derive(Debug)]
struct Forwarded {
    origin: Origin,
    request: ControllerRequest,
    deadline: Instant,
}

/// The purpose of a request in flight.
#[derive(Debug)]
enum Sent {
    Request(Box<Forwarded>),
    Join,
}

/// The outcome of a request.
#[derive(Debug)]
pub enum ForwardEvent {
    /// The active controller has responded.
    Responded {
        /// The requester.
        origin: Origin,
        /// The response.
        response: ControllerResponse,
        /// The offset of the first image that reflects the response, if the requester must wait for it.
        image_offset: Option<Offset>,
    },
    /// No response arrived in time. The request may still have been decided.
    Failed {
        /// The requester.
        origin: Origin,
        /// The request.
        request: ControllerRequest,
    },
    /// The response to [`Forwarder::join`]; `None` if the request failed.
    Joined(Option<JoinQuorumResponse>),
}

impl Forwarder {
    /// A forwarder with no connections and no known active controller.
    pub fn new(config: PeersConfig) -> Self {
        Self { peers: Peers::new(config), held: VecDeque::new(), active: None, asked: None }
    }

    /// Updates the brokers' addresses and the remote active controller.
    pub fn set_active(
        &mut self,
        now: Instant,
        active: Option<BrokerId>,
        addresses: Option<&BTreeMap<BrokerId, Address>>,
        out: &mut Outbox,
    ) -> Vec<ForwardEvent> {
        let events = addresses.map_or(Vec::new(), |addresses| self.peers.set_brokers(now, addresses, out));
        let mut events = self.events_of(now, events);
        if active.is_some() && active != self.asked {
            events.extend(self.abandon(now, out));
        }
        self.active = active;
        events.extend(self.send_held(now, out));
        events
    }

    /// Fails the requests in flight to a controller that is no longer active.
    pub fn abandon(&mut self, now: Instant, out: &mut Outbox) -> Vec<ForwardEvent> {
        let Some(asked) = self.asked.take() else { return Vec::new() };
        let events = self.peers.abandon(now, asked, out);
        self.events_of(now, events)
    }

    /// Returns the held requests, when this broker has become the active controller.
    pub fn take_held(&mut self) -> Vec<(Origin, ControllerRequest)> {
        std::mem::take(&mut self.held).into_iter().map(|held| (held.origin, held.request)).collect()
    }

    /// Forwards a request, or holds it until an active controller is known.
    pub fn forward(
        &mut self,
        now: Instant,
        origin: Origin,
        request: ControllerRequest,
        out: &mut Outbox,
    ) -> Vec<ForwardEvent> {
        if self.held.len() >= FORWARDED_REQUESTS_MAX {
            return vec![ForwardEvent::Failed { origin, request }];
        }
        self.held.push_back(Forwarded { origin, request, deadline: now + HOLD_MAX });
        self.send_held(now, out)
    }

    /// Sends a join request to a specific node, or to any bootstrap server.
    pub fn join(
        &mut self,
        now: Instant,
        whom: Peer,
        request: JoinQuorumRequest,
        out: &mut Outbox,
    ) -> Vec<ForwardEvent> {
        let events = self.peers.send(now, whom, request.into(), Sent::Join, out);
        self.events_of(now, events)
    }

    /// Switches to another node, because the last one could not help.
    pub fn look_elsewhere(&mut self, now: Instant, out: &mut Outbox) -> Vec<ForwardEvent> {
        let events = self.peers.look_elsewhere(now, out);
        self.events_of(now, events)
    }

    /// Handles an input from a connection.
    pub fn handle(&mut self, now: Instant, id: ConnectionId, input: PeerInput, out: &mut Outbox) -> Vec<ForwardEvent> {
        let events = self.peers.handle(now, id, input, out);
        self.events_of(now, events)
    }

    /// When [`handle_timeout`](Self::handle_timeout) is due.
    pub fn poll_timeout(&self) -> Option<Instant> {
        self.peers.poll_timeout().into_iter().chain(self.held.iter().map(|held| held.deadline)).min()
    }

    /// Fails the requests that have timed out.
    pub fn handle_timeout(&mut self, now: Instant, out: &mut Outbox) -> Vec<ForwardEvent> {
        let events = self.peers.handle_timeout(now, out);
        let mut events = self.events_of(now, events);
        let (late, held) = std::mem::take(&mut self.held).into_iter().partition(|held| held.deadline <= now);
        self.held = held;
        let late: VecDeque<Forwarded> = late;
        events.extend(late.into_iter().map(Forwarded::failed));
        events
    }

    /// See [`Peers::take_older`].
    pub fn take_older(&mut self) -> Option<OlderNode> {
        self.peers.take_older()
    }

    fn send_held(&mut self, now: Instant, out: &mut Outbox) -> Vec<ForwardEvent> {
        let Some(active) = self.active.filter(|_| !self.held.is_empty()) else { return Vec::new() };
        self.asked = Some(active);
        let mut events = Vec::new();
        for forwarded in std::mem::take(&mut self.held) {
            let request = forwarded.to_wire();
            events.extend(self.peers.send(now, Peer::Broker(active), request, Sent::Request(Box::new(forwarded)), out));
        }
        self.events_of(now, events)
    }

    fn events_of(&mut self, now: Instant, events: Vec<PeerEvent<Sent>>) -> Vec<ForwardEvent> {
        events.into_iter().filter_map(|event| self.event_of(now, event)).collect()
    }

    fn event_of(&mut self, now: Instant, event: PeerEvent<Sent>) -> Option<ForwardEvent> {
        match event {
            PeerEvent::Answered(Sent::Join, answer) => {
                Some(ForwardEvent::Joined(answer.decode::<JoinQuorumRequest>().ok()))
            }
            PeerEvent::Lost { purpose: Sent::Join, .. } => Some(ForwardEvent::Joined(None)),
            PeerEvent::Answered(Sent::Request(forwarded), answer) => self.handle_response(now, *forwarded, &answer),
            PeerEvent::Lost { purpose: Sent::Request(forwarded), .. } => Some(forwarded.failed()),
            // The Raft connections detect this sooner.
            PeerEvent::Broken(_) => None,
        }
    }

    fn handle_response(&mut self, now: Instant, forwarded: Forwarded, answer: &Answer) -> Option<ForwardEvent> {
        match forwarded.read(answer) {
            Read::Response(response, image_offset) => {
                Some(ForwardEvent::Responded { origin: forwarded.origin, response: *response, image_offset })
            }
            // The request was not decided, so it can be forwarded again once the active controller is known.
            Read::NotActive if forwarded.deadline > now => {
                self.active = None;
                self.held.push_back(forwarded);
                None
            }
            Read::NotActive | Read::Malformed => Some(forwarded.failed()),
        }
    }
}

/// A decoded response.
enum Read {
    Response(Box<ControllerResponse>, Option<Offset>),
    NotActive,
    Malformed,
}

impl Forwarded {
    fn failed(self) -> ForwardEvent {
        ForwardEvent::Failed { origin: self.origin, request: self.request }
    }

    fn version(&self) -> i16 {
        *self.request.api().versions().end()
    }

    fn to_wire(&self) -> AnyRequest {
        let request = AnyRequest::from(self.request.clone());
        if !self.request.is_client_api() {
            return request;
        }
        let frame = to_newest_version(request).encode_frame(self.version(), 0, None);
        let frame: Bytes = frame.expect("the newest version can carry what any version can").into_bytes();
        EnvelopeRequest { request_data: frame.slice(size_of::<u32>()..), ..Default::default() }.into()
    }

    fn read(&self, answer: &Answer) -> Read {
        if !self.request.is_client_api() {
            return match self.request.decode_response(answer.frame(), answer.version()) {
                Ok(response) => Read::Response(response.into(), None),
                Err(_) => Read::Malformed,
            };
        }
        let Ok(envelope) = answer.decode::<EnvelopeRequest>() else { return Read::Malformed };
        if envelope.error_code == ErrorCode::NotController.code() {
            return Read::NotActive;
        }
        let response = envelope.response_data.map(|frame| self.request.decode_response(&frame, self.version()));
        match response {
            Some(Ok(response)) => Read::Response(response.into(), Some(Offset(envelope.image_offset))),
            Some(Err(_)) | None => Read::Malformed,
        }
    }
}

/// Converts the fields that the request's newest version no longer has.
fn to_newest_version(request: AnyRequest) -> AnyRequest {
    match request {
        AnyRequest::DeleteTopics(mut request) => {
            let names = std::mem::take(&mut request.topic_names);
            let by_name = names.into_iter().map(|name| DeleteTopicState { name: Some(name), ..Default::default() });
            request.topics.extend(by_name);
            request.into()
        }
        other => other,
    }
}

#[cfg(test)]
mod tests {
    use highwater_wire::DeleteTopicsRequest;

    use super::*;

    /// DeleteTopics version 4 names its topics in a field that the newest version lacks. Forwarding must not drop them.
    #[test]
    fn what_old_versions_say_in_other_fields_is_passed_on_too() {
        let request = DeleteTopicsRequest { topic_names: vec!["a".into(), "b".into()], ..Default::default() };
        let AnyRequest::DeleteTopics(passed_on) = to_newest_version(request.into()) else {
            panic!("it is the same API")
        };
        let names: Vec<_> = passed_on.topics.iter().map(|topic| topic.name.as_deref()).collect();
        assert_eq!((names, passed_on.topic_names.len()), (vec![Some("a"), Some("b")], 0));
    }
}

//! Passes requests on to the active controller, where that is another broker.
//!
//! A client's request travels in an envelope, whose answer says which image the client must wait for; a broker's own goes
//! as it is. While nobody is known to be active, requests are held for a while.
//!
//! Invariants:
//! * Every request ends in one event, in bounded time.
//! * Nobody waits for a controller that another one has followed: what it was asked ends unanswered.
//!
//! Source: KIP-590.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use bytes::Bytes;
use highwater_wire::delete_topics::DeleteTopicState;
use highwater_wire::{AnyRequest, EnvelopeRequest, ErrorCode, JoinQuorumRequest, JoinQuorumResponse};

use crate::client::{Address, Answer};
use crate::controller::{ControllerRequest, ControllerResponse};
use crate::ids::{BrokerId, ConnectionId, Offset};
use crate::limits::FORWARDED_REQUESTS_MAX;
use crate::outbox::{Outbox, PeerInput};
use crate::peer::{Peer, PeerEvent, Peers, PeersConfig};
use crate::replicated::Origin;
use crate::time::Instant;

/// How long a request may wait for somebody to be active.
const HOLD_MAX: Duration = Duration::from_secs(10);

/// The requests of this broker for another one that is the active controller.
pub struct Forwarder {
    peers: Peers<Sent>,
    held: VecDeque<Forwarded>,
    active: Option<BrokerId>,
    /// Who was asked last.
    asked: Option<BrokerId>,
}

/// A request on its way.
#[derive(Debug)]
struct Forwarded {
    origin: Origin,
    request: ControllerRequest,
    deadline: Instant,
}

/// What something was sent for.
#[derive(Debug)]
enum Sent {
    Request(Box<Forwarded>),
    Join,
}

/// What has become of something.
#[derive(Debug)]
pub enum ForwardEvent {
    /// The active controller has answered.
    Responded {
        /// Who asked.
        origin: Origin,
        /// The answer.
        response: ControllerResponse,
        /// The image from which on it is true, if that matters.
        image_offset: Option<Offset>,
    },
    /// Nobody has answered in time; the request may have been decided all the same.
    Failed {
        /// Who asked.
        origin: Origin,
        /// What.
        request: ControllerRequest,
    },
    /// The answer to [`Forwarder::join`]; none if there is none.
    Joined(Option<JoinQuorumResponse>),
}

impl Forwarder {
    /// No connections yet, and nobody is active.
    pub fn new(config: PeersConfig) -> Self {
        Self { peers: Peers::new(config), held: VecDeque::new(), active: None, asked: None }
    }

    /// Takes over where the brokers are, and which of the others is active.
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

    /// Gives up what somebody was asked who is not active any more.
    pub fn abandon(&mut self, now: Instant, out: &mut Outbox) -> Vec<ForwardEvent> {
        let Some(asked) = self.asked.take() else { return Vec::new() };
        let events = self.peers.abandon(now, asked, out);
        self.events_of(now, events)
    }

    /// Takes back what waits for somebody to be active: this broker is.
    pub fn take_held(&mut self) -> Vec<(Origin, ControllerRequest)> {
        std::mem::take(&mut self.held).into_iter().map(|held| (held.origin, held.request)).collect()
    }

    /// Passes a request on, or holds it until somebody is active.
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

    /// Asks to become a member of the quorum: somebody certain, or whoever answers.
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

    /// Whoever was asked cannot help: others are asked next.
    pub fn look_elsewhere(&mut self, now: Instant, out: &mut Outbox) -> Vec<ForwardEvent> {
        let events = self.peers.look_elsewhere(now, out);
        self.events_of(now, events)
    }

    /// Takes what happened on a connection.
    pub fn handle(&mut self, now: Instant, id: ConnectionId, input: PeerInput, out: &mut Outbox) -> Vec<ForwardEvent> {
        let events = self.peers.handle(now, id, input, out);
        self.events_of(now, events)
    }

    /// When [`handle_timeout`](Self::handle_timeout) is due.
    pub fn poll_timeout(&self) -> Option<Instant> {
        self.peers.poll_timeout().into_iter().chain(self.held.iter().map(|held| held.deadline)).min()
    }

    /// Gives up what has run out of time.
    pub fn handle_timeout(&mut self, now: Instant, out: &mut Outbox) -> Vec<ForwardEvent> {
        let events = self.peers.handle_timeout(now, out);
        let mut events = self.events_of(now, events);
        let (late, held) = std::mem::take(&mut self.held).into_iter().partition(|held| held.deadline <= now);
        self.held = held;
        let late: VecDeque<Forwarded> = late;
        events.extend(late.into_iter().map(Forwarded::failed));
        events
    }

    fn send_held(&mut self, now: Instant, out: &mut Outbox) -> Vec<ForwardEvent> {
        let Some(active) = self.active else { return Vec::new() };
        let mut events = Vec::new();
        if !self.held.is_empty() {
            self.asked = Some(active);
        }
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
            // Raft's own connections tell it sooner.
            PeerEvent::Broken(_) => None,
        }
    }

    fn handle_response(&mut self, now: Instant, forwarded: Forwarded, answer: &Answer) -> Option<ForwardEvent> {
        match forwarded.read(answer) {
            Read::Response(response, image_offset) => {
                Some(ForwardEvent::Responded { origin: forwarded.origin, response: *response, image_offset })
            }
            // It was not decided, so it may be passed on again once it is known to whom.
            Read::NotActive if forwarded.deadline > now => {
                self.active = None;
                self.held.push_back(forwarded);
                None
            }
            Read::NotActive | Read::Malformed => Some(forwarded.failed()),
        }
    }
}

/// What an answer says.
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

/// The same request without the fields that its newest version has no more.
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

    /// A client of version 4 deleted a topic through a broker that was not active, and was told of no topic at all.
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

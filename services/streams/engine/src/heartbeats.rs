//! Keeps the sessions of a thread's members alive while the application's code blocks that thread.
//!
//! It runs elsewhere, on connections of its own, and reports nothing to the members: each learns of a rebalance or of
//! its removal from its own next heartbeat.
//!
//! Source: KIP-62.

use std::time::Duration;

use highwater_base::ids::{BrokerId, CommandId};
use highwater_base::time::{Instant, Now};
use highwater_client_machine::{
    Answer, Client, ClientConfig, Event, Input as ClientInput, Operation, Outbox as ClientOutbox, Target, admin,
};
use highwater_wire::{AnyRequest, ErrorCode, FindCoordinatorRequest, HeartbeatRequest};

use crate::{Input, Level, Outbox};

/// Sends heartbeats in place of blocked members, for `max.poll.interval.ms` at most.
pub struct Heartbeats {
    client: Client,
    /// A session's index is also the id of its request.
    sessions: Vec<Session>,
}

/// A member's identity in its group.
#[derive(Clone, Debug)]
pub struct Membership {
    /// The time between its heartbeats.
    pub heartbeat_interval: Duration,
    pub(crate) poll_interval_max: Duration,
    pub(crate) group: String,
    pub(crate) member_id: String,
    pub(crate) generation: i32,
}

struct Session {
    membership: Membership,
    coordinator: Option<BrokerId>,
    /// Whether it tries the next generation, which a JoinGroup in flight may have started.
    is_ahead: bool,
    /// `None` while a request is in flight, and after `ends_at`.
    due: Option<Instant>,
    ends_at: Instant,
}

impl Heartbeats {
    /// The first timeout is due at once.
    pub fn new(config: &ClientConfig, memberships: Vec<Membership>, blocked_since: Instant) -> Self {
        let sessions = memberships.into_iter().map(|membership| Session::new(membership, blocked_since)).collect();
        Self { client: Client::new(config), sessions }
    }

    /// Handles an event of a connection, or a timeout.
    pub fn handle(&mut self, now: Now, input: Input, out: &mut Outbox) {
        let mut received = ClientOutbox::default();
        let input = match input {
            Input::Connection(id, input) => input.on(id),
            Input::Flushed(_) | Input::Stop | Input::Timeout => ClientInput::Timeout,
        };
        self.client.handle(now, input, &mut received);

        for (id, session) in (0..).map(CommandId).zip(&mut self.sessions) {
            if let Some((target, request)) = session.take_request(now.mono, out) {
                let call = Operation::Call { id, target, request: Box::new(request) };
                self.client.operate(now, [call], &mut received);
            }
        }

        for event in received.events {
            if let Event::Answered { id, outcome } = event {
                self.sessions[id.0 as usize].handle_response(now.mono, outcome.ok());
            }
        }
        out.effects.append(&mut received.effects);
    }

    /// When [`Input::Timeout`] is due.
    pub fn poll_timeout(&self) -> Instant {
        let requests = self.sessions.iter().filter_map(|session| session.due);
        requests.chain(self.client.poll_timeout()).min().unwrap_or(Instant(u64::MAX))
    }
}

impl Session {
    fn new(membership: Membership, blocked_since: Instant) -> Self {
        let ends_at = blocked_since + membership.poll_interval_max;
        Self { membership, coordinator: None, is_ahead: false, due: Some(blocked_since), ends_at }
    }

    fn take_request(&mut self, now: Instant, out: &mut Outbox) -> Option<(Target, AnyRequest)> {
        self.due.take_if(|due| *due <= now)?;
        let group = self.membership.group.clone();
        if self.ends_at <= now {
            let line = format!("the thread is blocked beyond max.poll.interval.ms, and gives up its tasks of {group}");
            out.lines.push((Level::Warn, line));
            return None;
        }

        let Some(coordinator) = self.coordinator else {
            let request = admin::coordinators::of_group(&group);
            return Some((Target::Any, request.into()));
        };
        let request = HeartbeatRequest {
            group_id: group,
            generation_id: self.membership.generation.saturating_add(self.is_ahead.into()),
            member_id: self.membership.member_id.clone(),
            group_instance_id: None,
        };
        Some((Target::Broker(coordinator), request.into()))
    }

    fn handle_response(&mut self, now: Instant, answer: Option<Answer>) {
        self.due = Some(now + self.membership.heartbeat_interval / 2);
        if self.coordinator.is_some() {
            let response = answer.and_then(|answer| answer.decode::<HeartbeatRequest>().ok());
            return self.handle_heartbeat(response.and_then(|response| response.error_code.try_into().ok()));
        }

        let found = answer.and_then(|answer| answer.decode::<FindCoordinatorRequest>().ok()?.coordinators.pop());
        if let Some(found) = found.filter(|found| found.error_code == 0) {
            self.coordinator = Some(BrokerId(found.node_id));
            self.due = Some(now);
        }
    }

    fn handle_heartbeat(&mut self, code: Option<ErrorCode>) {
        match code {
            Some(ErrorCode::None | ErrorCode::RebalanceInProgress) => {}
            Some(ErrorCode::IllegalGeneration) => self.is_ahead = !self.is_ahead,
            Some(_) | None => self.coordinator = None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const BOUND: Duration = Duration::from_secs(300);

    fn session() -> Session {
        let membership = Membership {
            heartbeat_interval: Duration::from_secs(1),
            poll_interval_max: BOUND,
            group: "app".to_owned(),
            member_id: "member".to_owned(),
            generation: 7,
        };
        Session { coordinator: Some(BrokerId(1)), ..Session::new(membership, Instant(0)) }
    }

    #[test]
    fn the_next_generation_is_tried_after_a_join_that_was_in_flight() {
        let mut session = session();
        session.handle_heartbeat(Some(ErrorCode::IllegalGeneration));
        let (_, request) = session.take_request(Instant(0), &mut Outbox::default()).unwrap();
        assert!(matches!(request, AnyRequest::Heartbeat(heartbeat) if heartbeat.generation_id == 8));
    }

    #[test]
    fn heartbeats_end_at_the_poll_interval_with_one_warning() {
        let mut session = session();
        let mut out = Outbox::default();
        for _ in 0..2 {
            assert!(session.take_request(Instant(0) + BOUND, &mut out).is_none());
        }
        assert_eq!(out.lines.len(), 1);
    }
}

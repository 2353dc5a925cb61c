//! The heartbeats of a share group's member.
//!
//! Every heartbeat names the topics. The coordinator then returns the whole assignment, so a lost response needs no
//! repair. The member keeps its assignment while it rejoins, since partitions are not exclusive.

use std::collections::BTreeSet;
use std::time::Duration;

use highwater_base::ids::{BrokerId, PartitionId};
use highwater_base::time::Instant;
use highwater_wire::{ErrorCode, FindCoordinatorRequest, ShareGroupHeartbeatRequest};

use super::{Context, Identity, ShareError, partition_id, transmit};
use crate::admin::coordinators::{self, FindError};
use crate::answer::Answer;
use crate::network::Backoff;
use crate::purpose::Ticket;
use crate::wake::Wake;

const JOINING: i32 = 0;
const LEAVING: i32 = -1;

/// The longest interval without partitions. A coordinator assigns a new topic only after it has stored its state.
const UNASSIGNED_INTERVAL_MAX: Duration = Duration::from_millis(500);

#[derive(Debug)]
pub(super) struct Membership {
    pub identity: Identity,
    pub topics: BTreeSet<String>,
    pub assignment: BTreeSet<PartitionId>,
    pub coordinator: Option<BrokerId>,
    /// `None` if the coordinator certainly does not know the member.
    epoch: Option<i32>,
    is_wanted: bool,
    /// Whether the next heartbeat has a change that does not wait for the interval.
    has_change: bool,
    in_flight: Option<(Ticket, Request)>,
    send_at: Instant,
    failures: u32,
    backoff: Backoff,
}

#[derive(Clone, Copy, Debug)]
enum Request {
    FindCoordinator,
    Heartbeat,
    Leave,
}

impl Membership {
    pub fn new(identity: Identity, backoff: Backoff) -> Self {
        Self {
            identity,
            topics: BTreeSet::new(),
            assignment: BTreeSet::new(),
            coordinator: None,
            epoch: None,
            is_wanted: true,
            has_change: false,
            in_flight: None,
            send_at: Instant::default(),
            failures: 0,
            backoff,
        }
    }

    pub fn subscribe(&mut self, topics: Vec<String>) {
        self.topics = topics.into_iter().collect();
        self.has_change = true;
    }

    /// Chooses between being in the group and leaving it.
    pub fn set_wanted(&mut self, is_wanted: bool) {
        self.has_change |= self.is_wanted != is_wanted;
        self.is_wanted = is_wanted;
    }

    pub fn has_left(&self) -> bool {
        !self.is_wanted && self.epoch.is_none()
    }

    pub fn awaits(&self, ticket: Ticket) -> bool {
        self.in_flight.is_some_and(|(awaited, _)| awaited == ticket)
    }

    pub fn leave_request(&self) -> ShareGroupHeartbeatRequest {
        self.request(LEAVING)
    }

    pub fn maybe_send(&mut self, wake: &mut Wake, context: &mut Context<'_>) -> Result<(), ShareError> {
        if self.in_flight.is_some() || self.has_left() {
            return Ok(());
        }
        if std::mem::take(&mut self.has_change) {
            self.send_at = context.now;
        }

        let sent = if self.send_at <= context.now { self.send(context) } else { Ok(()) };
        if sent.is_err() {
            self.back_off(context.now);
        }
        wake.at(self.send_at);
        sent
    }

    pub fn handle_response(&mut self, now: Instant, answer: Result<&Answer, ShareError>) -> Result<(), ShareError> {
        let (_, request) = self.in_flight.take().expect("the response is awaited");
        let outcome = answer.and_then(|answer| match request {
            Request::FindCoordinator => self.handle_coordinator(answer),
            Request::Heartbeat => self.handle_heartbeat(now, answer),
            Request::Leave => self.handle_leave(answer),
        });
        if outcome.is_err() {
            self.coordinator = None;
            self.back_off(now);
        }
        outcome
    }

    fn send(&mut self, context: &mut Context<'_>) -> Result<(), ShareError> {
        let Context { now, metadata, network, out, .. } = context;
        let ticket = network.ticket();
        let Some(coordinator) = self.coordinator else {
            if let Some(connection) = network.any_ready(*now, out) {
                transmit(*now, connection, ticket, coordinators::of_group(&self.identity.group), out)?;
                self.in_flight = Some((ticket, Request::FindCoordinator));
            }
            return Ok(());
        };

        metadata.want_broker(coordinator);
        let Some(connection) = network.ready(*now, coordinator, out) else { return Ok(()) };
        let (request, epoch) = if self.is_wanted {
            (Request::Heartbeat, self.epoch.unwrap_or(JOINING))
        } else {
            (Request::Leave, LEAVING)
        };
        transmit(*now, connection, ticket, self.request(epoch), out)?;
        self.epoch.get_or_insert(JOINING);
        self.in_flight = Some((ticket, request));
        Ok(())
    }

    fn request(&self, member_epoch: i32) -> ShareGroupHeartbeatRequest {
        ShareGroupHeartbeatRequest {
            group_id: self.identity.group.clone(),
            member_id: self.identity.member_id.clone(),
            member_epoch,
            rack_id: None,
            subscribed_topic_names: (member_epoch != LEAVING).then(|| self.topics.iter().cloned().collect()),
        }
    }

    fn handle_coordinator(&mut self, answer: &Answer) -> Result<(), ShareError> {
        let response = answer.decode::<FindCoordinatorRequest>().map_err(ShareError::protocol)?;
        let found = coordinators::found(response).map_err(|error| match error {
            FindError::Rejected(code, message) => ShareError::Rejected(code, message),
            FindError::Omitted => ShareError::protocol(error),
        });
        self.coordinator = Some(found?);
        Ok(())
    }

    fn handle_heartbeat(&mut self, now: Instant, answer: &Answer) -> Result<(), ShareError> {
        use ErrorCode::{FencedMemberEpoch, GroupIdNotFound, UnknownMemberId};

        let response = answer.decode::<ShareGroupHeartbeatRequest>().map_err(ShareError::protocol)?;
        match ShareError::check(response.error_code, response.error_message) {
            Err(ShareError::Rejected(FencedMemberEpoch | GroupIdNotFound | UnknownMemberId, _))
                if self.epoch != Some(JOINING) =>
            {
                self.epoch = Some(JOINING);
                return Ok(());
            }
            outcome => outcome?,
        }

        self.epoch = Some(response.member_epoch);
        self.failures = 0;
        if let Some(assignment) = response.assignment {
            self.assignment.clear();
            for topic in assignment.topic_partitions {
                self.assignment.extend(topic.partitions.iter().map(|index| partition_id(topic.topic_id, *index)));
            }
        }

        let interval = Duration::from_millis(response.heartbeat_interval_ms.max(1).unsigned_abs().into());
        self.send_at = now + if self.assignment.is_empty() { interval.min(UNASSIGNED_INTERVAL_MAX) } else { interval };
        Ok(())
    }

    fn handle_leave(&mut self, answer: &Answer) -> Result<(), ShareError> {
        let response = answer.decode::<ShareGroupHeartbeatRequest>().map_err(ShareError::protocol)?;
        match ShareError::check(response.error_code, None) {
            Err(error) if error.is_transient() => return Err(error),
            Ok(()) | Err(_) => self.epoch = None,
        }
        self.assignment.clear();
        Ok(())
    }

    fn back_off(&mut self, now: Instant) {
        self.failures = self.failures.saturating_add(1);
        self.send_at = now + self.backoff.after(self.failures);
    }
}

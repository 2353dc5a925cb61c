//! A share consumer's heartbeats and its assignment.

use std::time::Duration;

use highwater_core::metadata::Image;
use highwater_wire::{AnyResponse, ErrorCode, ShareGroupHeartbeatRequest, ShareGroupHeartbeatResponse};

use super::coordinator_of;
use super::worker::Profile;
use crate::client::link::Link;
use crate::client::{ClientEvent, Context};
use crate::clock::SimTime;
use crate::oracle::shares::JOBS;

const JOINING: i32 = 0;
const LEAVING: i32 = -1;

const RETRY_AFTER: Duration = Duration::from_millis(60);

/// A share consumer's membership of its group.
#[derive(Debug)]
pub struct Membership {
    pub link: Link<()>,
    pub assigned: Vec<i32>,
    epoch: i32,
    /// Whether the last heartbeat has succeeded, so that the next need not repeat the subscription.
    is_current: bool,
    due: SimTime,
}

impl Membership {
    pub fn new(name: String) -> Self {
        Self { link: Link::new(name), assigned: Vec::new(), epoch: JOINING, is_current: false, due: SimTime(0) }
    }

    pub fn maybe_heartbeat(&mut self, profile: &Profile, image: &Image, context: &mut Context<'_>) {
        let Some(coordinator) = coordinator_of(image, &profile.group_name) else { return };
        if self.link.broker() != Some(coordinator) || self.link.is_overdue(profile.patience(), context.now) {
            self.link.hang_up(None, context);
        }
        if !self.link.is_connected() {
            self.link.dial(coordinator, context);
        } else if self.link.in_flight() == 0 && self.due <= context.now {
            self.send(profile, self.epoch, context);
        }
    }

    pub fn leave(&mut self, profile: &Profile, context: &mut Context<'_>) {
        if self.link.is_connected() {
            self.send(profile, LEAVING, context);
        }
    }

    /// Handles an event if it belongs to the coordinator's connection.
    pub fn handle(&mut self, event: &ClientEvent, context: &mut Context<'_>) {
        match event {
            ClientEvent::Connected(id) => _ = self.link.connected(*id),
            ClientEvent::Frame(id, frame) => {
                if let Some(((), AnyResponse::ShareGroupHeartbeat(response))) = self.link.answer(*id, frame, context) {
                    self.handle_response(response, context);
                }
            }
            ClientEvent::Closed(id) => drop(self.link.closed(*id)),
            ClientEvent::Woken | ClientEvent::Healed | ClientEvent::Quiet => {}
        }
    }

    fn send(&mut self, profile: &Profile, member_epoch: i32, context: &mut Context<'_>) {
        let request = ShareGroupHeartbeatRequest {
            group_id: profile.group_name.clone(),
            member_id: profile.member_id(),
            member_epoch,
            rack_id: None,
            subscribed_topic_names: (!self.is_current).then(|| vec![JOBS.to_owned()]),
        };
        self.is_current = false;
        self.due = context.now + RETRY_AFTER;
        self.link.ask(request, 1, (), context);
    }

    fn handle_response(&mut self, response: ShareGroupHeartbeatResponse, context: &mut Context<'_>) {
        match ErrorCode::try_from(response.error_code) {
            Ok(ErrorCode::None) => {
                self.is_current = true;
                self.epoch = response.member_epoch;
                self.due = context.now + Duration::from_millis(response.heartbeat_interval_ms as u64);
                if let Some(assignment) = response.assignment {
                    self.assigned =
                        assignment.topic_partitions.into_iter().flat_map(|topic| topic.partitions).collect();
                    context.trace.log(context.now, self.link.name(), || format!("is assigned {:?}", self.assigned));
                }
            }
            Ok(ErrorCode::UnknownMemberId | ErrorCode::FencedMemberEpoch) => self.epoch = JOINING,
            // A member may leave before it has joined.
            Ok(ErrorCode::GroupIdNotFound) if self.epoch == JOINING => {}
            error => {
                let is_retriable = error.is_ok_and(|error| error.retriable());
                context.oracle.require(is_retriable, "Answers", || format!("a heartbeat failed: {response:?}"));
            }
        }
    }
}

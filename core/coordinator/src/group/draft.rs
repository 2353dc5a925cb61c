//! A decision under construction.

use std::sync::Arc;
use std::time::Duration;

use highwater_base::ids::{Offset, TopicId};
use highwater_base::limits::REBALANCE_REASON_BYTES_MAX;
use highwater_base::time::{Instant, Now, WallMs};
use highwater_metadata::Image;
use highwater_metadata::config::GroupConfig;
use highwater_metadata::replicated::{Decision, Origin};
use highwater_wire::GroupRecord;

use super::classic::ClassicGroup;
use super::event::GroupEvent;
use super::machine::Rebalance;
use super::request::GroupResponse;
use super::timers::{GroupTimer, Sweep, TimerKey};
use super::{GroupCoordinator, GroupId};

/// A change that is not in the log.
#[derive(Clone, Debug)]
pub enum Soft {
    /// The state of a classic group has changed.
    Classic(GroupId, Box<ClassicGroup>),
    /// Sets a deadline, replacing any with the same key.
    SetTimer(TimerKey, Instant),
    /// Cancels a deadline.
    CancelTimer(TimerKey),
    /// The cluster's metadata has changed.
    Image(Arc<Image>),
    /// The whole log has been applied.
    Loaded(Now),
    /// The group at which a sweep resumes; `None` if it has finished or must restart.
    SweptUpTo(Sweep, Option<GroupId>),
    /// A consumer group's subscriptions were checked against this metadata.
    Seen(GroupId, Seen),
    /// A consumer group has lost a member, maybe its last.
    Left(GroupId, WallMs),
    /// A group has lost its last member, and has no offset in these topics of its subscription.
    AbsenceBegan(GroupId, Arc<[TopicId]>),
    /// Those topics are no longer remembered.
    AbsenceExpired(GroupId),
    /// A rebalance has begun.
    Rebalanced(GroupId, Rebalance),
    /// An event to report.
    Event(GroupEvent),
}

/// The metadata that a consumer group's subscriptions were last checked against.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Seen {
    /// The image's offset.
    pub image: Offset,
    /// When that was.
    pub at: Instant,
}

/// The records, responses and soft changes of one request.
pub(super) struct Draft<'a> {
    /// The coordinator's state before the request.
    pub coordinator: &'a GroupCoordinator,
    pub now: Now,
    decision: Decision<GroupCoordinator>,
}

impl<'a> Draft<'a> {
    pub fn new(coordinator: &'a GroupCoordinator, now: Now) -> Self {
        let decision = Decision { records: Vec::new(), replies: Vec::new(), soft: Vec::new() };
        Self { coordinator, now, decision }
    }

    pub fn config(&self) -> &'a GroupConfig {
        self.coordinator.config()
    }

    pub fn record(&mut self, record: GroupRecord) {
        self.decision.records.push(record);
    }

    /// Drops all changes, because the request is rejected.
    pub fn discard(&mut self) {
        self.decision = Decision { records: Vec::new(), replies: Vec::new(), soft: Vec::new() };
    }

    pub fn reply(&mut self, origin: Origin, response: GroupResponse) {
        self.decision.replies.push((origin, response));
    }

    pub fn soft(&mut self, soft: Soft) {
        self.decision.soft.push(soft);
    }

    pub fn event(&mut self, event: GroupEvent) {
        self.soft(Soft::Event(event));
    }

    /// A rebalance begins; `generation` is the one before it.
    pub fn rebalancing(&mut self, group: &GroupId, generation: i32, reason: &str) {
        let reason = &reason[..reason.floor_char_boundary(REBALANCE_REASON_BYTES_MAX)];
        let rebalance = Rebalance { began: self.now.wall, reason: reason.into() };
        self.soft(Soft::Rebalanced(GroupId::clone(group), rebalance));
        self.event(GroupEvent::Rebalancing { group: GroupId::clone(group), generation, reason: reason.into() });
    }

    pub fn set_classic(&mut self, id: GroupId, group: ClassicGroup) {
        self.soft(Soft::Classic(id, Box::new(group)));
    }

    pub fn set_timer(&mut self, group: &GroupId, timer: GroupTimer, delay: Duration) {
        let key = TimerKey::Group(GroupId::clone(group), timer);
        self.soft(Soft::SetTimer(key, self.now.mono + delay));
    }

    pub fn cancel_timer(&mut self, group: &GroupId, timer: GroupTimer) {
        self.soft(Soft::CancelTimer(TimerKey::Group(GroupId::clone(group), timer)));
    }

    pub fn into_decision(self) -> Decision<GroupCoordinator> {
        self.decision
    }
}

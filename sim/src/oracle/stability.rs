//! Load alone must not look like a failure.
//!
//! Property:
//! * **StableUnderLoad**: in an overloaded run without faults, no broker is fenced, halts or reports a hung disk, no
//!   partition changes its leader or loses an in-sync replica, no group rebalances once all its members have their
//!   partitions, and no request of a burst times out. It applies until the audit restarts the brokers.

use highwater_core::controller::ControllerEvent;
use highwater_core::controller::quorum::{QuorumEvent, Role};
use highwater_core::event::Event;
use highwater_core::group::GroupEvent;
use highwater_core::ids::PartitionId;
use highwater_core::metadata::Image;

use super::Oracle;

impl Oracle {
    /// Reports something that only a fault excuses.
    pub fn note_instability(&mut self, what: impl FnOnce() -> String) {
        self.require(!self.expects_stability, "StableUnderLoad", || format!("without a fault, {}", what()));
    }

    /// Ends the check, because the brokers are about to be restarted.
    pub fn allow_instability(&mut self) {
        if std::mem::take(&mut self.expects_stability) {
            self.count("overload without faults completed");
        }
    }

    /// Checks an event of a broker.
    pub fn judge_stability_of_event(&mut self, broker: usize, event: &Event) {
        if !self.expects_stability {
            return;
        }
        let is_unstable = match event {
            Event::Controller(ControllerEvent::BrokerFenced { .. }) | Event::DiskHangs { .. } => true,
            // The first controller is elected before any topic exists.
            Event::Quorum(QuorumEvent::Standing(standing)) => {
                standing.role == Role::Leader && !self.places().is_empty()
            }
            Event::Group(GroupEvent::Rebalancing { group, .. }) => self.is_needless_rebalance(group),
            _ => false,
        };
        if is_unstable {
            self.note_instability(|| format!("broker {} reports {event:?}", broker + 1));
        }
    }

    /// Compares an image with the newest one so far.
    pub(super) fn judge_stability_of_image(&mut self, image: &Image) {
        let older = self.images.newest().filter(|newest| self.expects_stability && newest.offset() < image.offset());
        let Some(older) = older.cloned() else { return };
        for (topic, index, before) in older.partitions() {
            let Some(after) = image.partition(PartitionId { topic: topic.id, index }) else { continue };

            // An internal topic moves a replica to a rack whose first broker has joined late.
            let is_assigned = |broker| after.replicas.contains(&broker) || !topic.is_internal();
            let has_moved = before.leader.is_some_and(is_assigned) && before.leader != after.leader;
            let has_shrunk = before.isr.iter().any(|member| is_assigned(*member) && !after.isr.contains(member));
            if has_moved || has_shrunk {
                self.note_instability(|| format!("{}/{index} changes from {before:?} to {after:?}", topic.name));
            }
        }
    }

    fn is_needless_rebalance(&mut self, group: &str) -> bool {
        let places = self.places();
        let topics_exist = self.topics.iter().all(|topic| topic.id.is_some());
        let Some(group) = self.group_named(group) else { return false };
        let is_requested = std::mem::take(&mut group.has_new_subscription);
        topics_exist && !is_requested && !group.has_finished_member && group.is_assigned(&places)
    }
}

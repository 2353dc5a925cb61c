//! A member in a rebalance: leading it, taking an assignment, and losing one.
//!
//! A member stops when it meets one of a lower [`VERSION`]: as the leader in a subscription, and otherwise in its
//! assignment.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use highwater_base::time::Now;
use highwater_client_machine::{Event, Operation};

use super::group::encoded_assignments;
use super::protocol::{self, Assignment, Routes, Subscription, VERSION};
use super::replica::Replica;
use super::{Level, Member, Outbox, shared_of};
use crate::Result;
use crate::layout::TaskId;

impl Member {
    /// Who has which part of the stores.
    pub fn routes(&self) -> &Arc<Routes> {
        self.group.routes()
    }

    pub(super) fn handle_group_event(&mut self, now: Now, event: Event, out: &mut Outbox) -> Result<()> {
        match event {
            Event::RebalanceNeeded => self.group.request_rejoin(),
            Event::Elected { generation, members } => self.lead(generation, members)?,
            Event::Synced { generation, assignment, .. } if self.group.is_joining() => {
                let empty = Assignment { version: VERSION, ..Assignment::default() };
                self.take_assignment(now, generation, protocol::decode(&assignment, true).unwrap_or(empty), out)?;
            }
            Event::Lost { reason } => {
                out.lines.push((Level::Warn, format!("has lost its tasks: {reason}")));
                self.group.drop_assignment();
                self.abandon(now);
            }
            Event::Left(outcome) => self.group.handle_left(outcome, &self.settings)?,
            _ => {}
        }
        Ok(())
    }

    /// Joins again or leaves, once no task is left to give up.
    pub(super) fn review_group(&mut self) {
        if self.replicas.has_revoked() {
            return;
        }

        if !self.shutdown.has_begun() {
            let shared = shared_of(&self.topology, self.layout.as_ref(), &self.settings);
            self.group.review(shared, &self.replicas, &self.client, &mut self.requests);
        } else if self.group.is_outside() {
            let is_flushing = self.replicas.values().any(Replica::is_flushing);
            self.shutdown.set_complete(!is_flushing);
        } else if self.writer.is_settled() {
            self.group.maybe_leave(&mut self.requests);
        }
    }

    fn lead(&mut self, generation: i32, members: Vec<(String, Bytes)>) -> Result<()> {
        let subscriptions: Vec<Subscription> =
            members.iter().map(|(_, bytes)| protocol::decode(bytes, false).unwrap_or_default()).collect();
        for subscription in &subscriptions {
            protocol::check_version(subscription.version)?;
        }

        let shared = shared_of(&self.topology, self.layout.as_ref(), &self.settings);
        let shares = encoded_assignments(&subscriptions, shared);
        let assignments = members.into_iter().map(|(id, _)| id).zip(shares).collect();
        self.requests.operations.push(Operation::Sync { generation, assignments });
        Ok(())
    }

    fn take_assignment(
        &mut self,
        now: Now,
        generation: i32,
        mut assignment: Assignment,
        out: &mut Outbox,
    ) -> Result<()> {
        protocol::check_version(assignment.version)?;
        let shared = shared_of(&self.topology, self.layout.as_ref(), &self.settings);

        // The leader may have seen new partitions first. This member joins again when it does too.
        let known: BTreeSet<_> = shared.layout.tasks(shared.graph).collect();
        assignment.active.retain(|task| known.contains(task));
        assignment.standbys.retain(|task| known.contains(task));

        let active = list(&assignment.active);
        let standbys = list(&assignment.standbys);
        out.lines.push((Level::Info, format!("generation {generation}: tasks [{active}], standbys [{standbys}]")));
        self.stats.rebalances += 1;

        // Members with another topology may have run meanwhile.
        if self.group.assignment().active.is_empty() {
            self.leftovers.restart(now.mono, &mut self.requests);
        }

        self.group.handle_synced(std::mem::take(&mut assignment.owners), self.client.coordinator(), shared);
        if !self.shutdown.has_begun() {
            self.assign_roles(now, &assignment, out)?;
        }
        self.group.set_assignment(assignment);
        Ok(())
    }

    fn assign_roles(&mut self, now: Now, assignment: &Assignment, out: &mut Outbox) -> Result<()> {
        for task in assignment.active.union(&assignment.standbys) {
            self.open(now, *task, out)?;
        }

        if self.replicas.assign_roles(now.mono, assignment, &mut self.requests) {
            self.group.request_rejoin();
        }
        Ok(())
    }
}

fn list(tasks: &BTreeSet<TaskId>) -> String {
    tasks.iter().map(TaskId::to_string).collect::<Vec<_>>().join(" ")
}

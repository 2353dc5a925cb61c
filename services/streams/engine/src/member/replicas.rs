//! All replicas of a member. A *replica* is a member's local copy of one task's state.

use std::collections::BTreeMap;
use std::collections::btree_map::{Iter, IterMut, Values, ValuesMut};

use highwater_base::time::{Instant, Now};

use super::protocol::Assignment;
use super::replica::{Replica, Role};
use super::{GLOBALS, Requests};
use crate::context::{Output, Shared};
use crate::layout::TaskId;
use crate::state::State;
use crate::task::Task;
use crate::{Result, Settings};

/// The replicas by task, and under [`GLOBALS`] the one with the global tables.
#[derive(Default)]
pub(super) struct Replicas(BTreeMap<TaskId, Replica>);

impl Replicas {
    pub fn len(&self) -> usize {
        self.0.len()
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn contains(&self, task: &TaskId) -> bool {
        self.0.contains_key(task)
    }

    pub fn get(&self, task: &TaskId) -> Option<&Replica> {
        self.0.get(task)
    }

    pub fn get_mut(&mut self, task: &TaskId) -> Option<&mut Replica> {
        self.0.get_mut(task)
    }

    pub fn insert(&mut self, task: TaskId, replica: Replica) {
        self.0.insert(task, replica);
    }

    pub fn remove(&mut self, task: &TaskId) -> Option<Replica> {
        self.0.remove(task)
    }

    pub fn iter(&self) -> Iter<'_, TaskId, Replica> {
        self.0.iter()
    }

    pub fn iter_mut(&mut self) -> IterMut<'_, TaskId, Replica> {
        self.0.iter_mut()
    }

    pub fn values(&self) -> Values<'_, TaskId, Replica> {
        self.0.values()
    }

    pub fn values_mut(&mut self) -> ValuesMut<'_, TaskId, Replica> {
        self.0.values_mut()
    }

    /// The tasks that run and are not revoked, with their state.
    pub fn running(&mut self) -> impl Iterator<Item = (&mut Task, &mut State)> {
        self.values_mut().filter(|replica| !replica.is_revoked).filter_map(|replica| {
            let Role::Running(task) = &mut replica.role else { return None };
            Some((&mut **task, &mut replica.state))
        })
    }

    pub fn has_revoked(&self) -> bool {
        self.values().any(|replica| replica.is_revoked)
    }

    /// Whether the global tables are loaded, if there are any.
    pub fn has_globals(&self) -> bool {
        self.get(&GLOBALS).is_none_or(Replica::is_loaded)
    }

    /// The memory of the state's changes, by layer: open, committing, committed, and being flushed.
    pub fn state_bytes(&self) -> [usize; 4] {
        let add = |sums: [usize; 4], bytes: [usize; 4]| std::array::from_fn(|layer| sums[layer] + bytes[layer]);
        self.values().map(|replica| replica.state.bytes()).fold([0; 4], add)
    }

    /// Larger flushes need less compaction. Changes may take half of the budget: an eighth for two transactions, and
    /// the rest for one flush under way and the next.
    pub fn has_much_to_flush(&self, settings: &Settings) -> bool {
        let ready = self.values().filter(|replica| !replica.is_flushing());
        let committed_bytes: usize = ready.map(|replica| replica.state.bytes()[2]).sum();
        committed_bytes > settings.memory_bytes / 16 * 3
    }

    pub fn revoke_all(&mut self) {
        for replica in self.values_mut() {
            replica.is_revoked = replica.is_active();
        }
    }

    /// Gives each replica its role in an assignment. Returns whether a task must be given up.
    pub fn assign_roles(&mut self, now: Instant, assignment: &Assignment, requests: &mut Requests) -> bool {
        let mut has_revoked = false;
        for (task, replica) in self.iter_mut().filter(|(task, _)| **task != GLOBALS) {
            if replica.is_active() {
                // It keeps its role until its work is committed.
                replica.is_revoked |= !assignment.active.contains(task);
                has_revoked |= replica.is_revoked;
            } else if assignment.active.contains(task) {
                replica.take_role(Role::Pending, now, requests);
            } else if assignment.standbys.contains(task) {
                replica.take_role(Role::Standby, now, requests);
            } else {
                replica.take_role(Role::Dormant, now, requests);
            }
        }
        has_revoked
    }

    /// Takes the global tables out during `run`, so that tasks can read them while their own replicas change.
    pub fn with_globals<T>(&mut self, run: impl FnOnce(&mut Self, Option<&State>) -> T) -> T {
        let globals = self.0.remove(&GLOBALS);
        let outcome = run(self, globals.as_ref().map(|replica| &replica.state));
        self.0.extend(globals.map(|replica| (GLOBALS, replica)));
        outcome
    }

    pub fn flush_caches(&mut self, now: Now, shared: Shared<'_>, output: &mut Output) -> Result<()> {
        for (id, replica) in self.iter_mut().filter(|(_, replica)| !replica.state.caches.is_empty()) {
            let Role::Running(task) = &mut replica.role else { unreachable!("a task ends with a commit or an abort") };
            shared.settings.driver.enter_task(&shared.settings.application, id);
            task.flush(shared, &mut replica.state, output, now)?;
        }
        Ok(())
    }
}

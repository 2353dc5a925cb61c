//! The review of a member's replicas: starts those that are restored, and replaces those that cannot be trusted.
//!
//! A *replica* is a member's local copy of one task's state. A *feed* is a partition of a changelog or global table
//! that a replica is restored from.

use highwater_base::time::Now;

use super::local::unusable;
use super::{Feed, Replica, Role, feeds_of};
use crate::Result;
use crate::context::Shared;
use crate::layout::TaskId;
use crate::member::topics::Topics;
use crate::member::{GLOBALS, Level, Member, Outbox};
use crate::topology::Graph;

impl Member {
    /// Opens the global tables, or adds the partitions that their topics have got since.
    pub(in crate::member) fn open_globals(&mut self, now: Now, out: &mut Outbox) -> Result<()> {
        if self.topology.0.global_stores().next().is_none() {
            return Ok(());
        }
        self.open(now, GLOBALS, out)?;

        let layout = self.layout.as_ref().expect("it was adopted");
        let globals = self.replicas.get_mut(&GLOBALS).expect("it was just opened");
        for feed in feeds_of(&self.topology.0, layout, GLOBALS) {
            if !globals.feeds.iter().any(|known| known.partition == feed.partition) {
                globals.feeds.push(feed);
            }
        }
        globals.take_role(Role::Standby, now.mono, &mut self.requests);
        Ok(())
    }

    pub(in crate::member) fn review_replicas(&mut self, now: Now, out: &mut Outbox) -> Result<()> {
        // After a failure, the review must go on so that the member can leave its group.
        if self.ending.as_ref().is_none_or(|(_, outcome)| outcome.is_ok()) {
            self.topics.check_epochs(&self.client)?;
            self.topics.check_ids(&self.client, &self.topology.0, &self.settings)?;
        }

        let unusable = self.replicas.iter().filter(|(_, replica)| self.is_unusable(replica, now));
        for task in unusable.map(|(task, _)| *task).collect::<Vec<_>>() {
            self.discard_replica(now, task, out)?;
        }
        self.start_restored(now, out)?;

        let graph = &*self.topology.0;
        let layout = self.layout.as_ref().expect("it was adopted");
        let shared = Shared { graph, layout, settings: &self.settings, globals: None };
        let share = self.settings.memory_bytes / 8;
        let must_flush = self.has_much_to_flush() || self.ending.is_some();

        // Progress topics are small. A share for them would pause the others early.
        let inputs = self.replicas.values().filter_map(Replica::task).flat_map(|task| &task.inputs);
        let input_share = share / inputs.filter(|input| !input.is_progress).count().max(1);

        for replica in self.replicas.values_mut() {
            if replica.task().is_some() || replica.lag(&self.client).is_some() || replica.position() == 0 {
                replica.current_at = now.wall.0;
            }

            // An old copy reads nothing before the checkpoint shows whether it has missed anything.
            let is_pending = matches!(replica.role, Role::Pending);
            if !is_pending || replica.old_feeds(now, graph, &self.topics).next().is_none() {
                replica.review_partitions(now.mono, shared, input_share, &mut self.requests);
            }

            replica.maybe_flush(now.mono, must_flush || matches!(replica.role, Role::Dormant), &self.settings, out);
            if cfg!(debug_assertions) {
                replica.check(graph);
            }
        }
        Ok(())
    }

    /// Larger flushes need less compaction. Changes may take half of the budget: an eighth for two transactions, and
    /// the rest for one flush under way and the next.
    fn has_much_to_flush(&self) -> bool {
        let ready = self.replicas.values().filter(|replica| !replica.is_flushing());
        let committed_bytes: usize = ready.map(|replica| replica.state.bytes()[2]).sum();
        committed_bytes > self.settings.memory_bytes / 16 * 3
    }

    fn start_restored(&mut self, now: Now, out: &mut Outbox) -> Result<()> {
        let graph = &*self.topology.0;
        let layout = self.layout.as_ref().expect("it was adopted");
        let shared = Shared { graph, layout, settings: &self.settings, globals: None };

        for (task, replica) in &mut self.replicas {
            if !matches!(replica.role, Role::Restoring) || replica.is_revoked {
                continue;
            }
            if !replica.feeds.iter().all(|feed| replica.is_restored(feed, graph, &self.client)) {
                replica.check_changelog_ends(now.mono, graph, &self.client)?;
                continue;
            }

            match replica.start(*task, shared, now, &mut self.requests, out) {
                // The next review rebuilds it.
                Err(_) if replica.state.is_damaged.get() => {}
                outcome => outcome?,
            }
            self.work_at = Some(now.mono);
        }
        Ok(())
    }

    /// Whether a copy is damaged, too old to catch up, or no longer needed.
    fn is_unusable(&self, replica: &Replica, now: Now) -> bool {
        if replica.state.is_damaged.get() {
            return true;
        }

        let graph = &self.topology.0;
        let mut old_feeds = replica.old_feeds(now, graph, &self.topics);
        match replica.role {
            // An upgraded instance needs its files when the last older one has gone.
            Role::Dormant if self.stats.waits_for_older_instances => false,
            Role::Dormant => replica.role_since + self.settings.cleanup_delay <= now.mono,
            Role::Standby => old_feeds.next().is_some(),
            Role::Restoring => old_feeds.any(|feed| !replica.is_restored(feed, graph, &self.client)),
            Role::Pending | Role::Running(_) => false,
        }
    }

    /// Deletes a copy. One that has a role starts over.
    fn discard_replica(&mut self, now: Now, task: TaskId, out: &mut Outbox) -> Result<()> {
        if self.replicas[&task].task().is_some() {
            self.roll_back(now);
        }
        let mut old = self.replicas.remove(&task).expect("it was just listed");
        old.unassign_all(&mut self.requests);
        let Some(file) = &old.local else { return Ok(()) };
        self.directory.remove(&file.name).map_err(unusable)?;
        if matches!(old.role, Role::Dormant) {
            return Ok(());
        }

        self.stats.rebuilds += 1;
        out.lines
            .push((Level::Warn, format!("the local state of {} is damaged or outdated, and is rebuilt", file.name)));
        self.open(now, task, out)?;

        let new = self.replicas.get_mut(&task).expect("it was just opened");
        new.role = old.role;
        new.is_revoked = old.is_revoked;
        new.committed = old.committed;
        new.retry_at = old.retry_at;
        Ok(())
    }
}

impl Replica {
    /// The feeds in which the brokers may have removed a tombstone that this copy has not read.
    fn old_feeds(&self, now: Now, graph: &Graph, topics: &Topics) -> impl Iterator<Item = &Feed> {
        let age_ms = now.wall.0.saturating_sub(self.current_at);
        self.feeds
            .iter()
            .filter(move |feed| feed.position > 0 && age_ms > topics.copy_age_max_ms(graph.stores[feed.store].topic))
    }
}

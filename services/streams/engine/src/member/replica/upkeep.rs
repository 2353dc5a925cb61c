//! Opens a member's replicas, starts those that are restored, and replaces those that cannot be trusted.
//!
//! A *replica* is a member's local copy of one task's state. A *feed* is a partition of a changelog or global table
//! that a replica is restored from.

use std::collections::BTreeMap;

use highwater_base::time::{Instant, Now};

use super::local::{FILE_SUFFIX, Flushed, file_names, unusable};
use super::{Feed, Replica, Role, feeds_of};
use crate::Result;
use crate::context::Shared;
use crate::layout::TaskId;
use crate::member::topics::Topics;
use crate::member::{GLOBALS, Level, Member, Outbox, shared_of};
use crate::state::DiskError;
use crate::topology::Graph;

impl Member {
    /// Opens the files of this topology's tasks, so that the leader learns of them, and deletes those of others.
    pub(in crate::member) fn open_local_state(&mut self, now: Now, out: &mut Outbox) -> Result<()> {
        let graph = &self.topology.0;
        let layout = self.layout.as_ref().expect("it was just adopted");
        let mut tasks = BTreeMap::new();
        for task in layout.tasks(graph).chain([GLOBALS]) {
            tasks.extend(file_names(graph, task).map(|name| (name, task)));
        }

        for name in self.folder.list()?.iter().filter(|name| name.ends_with(FILE_SUFFIX)) {
            match tasks.get(name).filter(|task| !self.replicas.contains(task)) {
                Some(task) => self.open_file(now, *task, name, out)?,
                None => self.folder.remove(name)?,
            }
        }
        self.open_globals(now, out)
    }

    /// Makes sure that a task has a replica.
    pub(in crate::member) fn open(&mut self, now: Now, task: TaskId, out: &mut Outbox) -> Result<()> {
        if self.replicas.contains(&task) {
            return Ok(());
        }
        let name = file_names(&self.topology.0, task).next();
        if let Some(name) = name {
            return self.open_file(now, task, &name, out);
        }

        let layout = self.layout.as_ref().expect("it has tasks");
        self.replicas.insert(task, Replica::new(&self.topology.0, layout, task, now));
        Ok(())
    }

    pub(in crate::member) fn handle_flushed(&mut self, now: Now, flushed: Flushed, out: &mut Outbox) -> Result<()> {
        // No replica exists during a conversion, and so no other flush.
        if self.converter.is_converting() {
            let layout = self.converter.finish(flushed.into_error(), &self.folder, &mut self.stats, out)?;
            return self.adopt(now, layout, out);
        }

        let Some(replica) = self.replicas.values_mut().find(|replica| replica.has_file_of(&flushed)) else {
            return Ok(());
        };

        // The tasks may have waited for the memory.
        self.scheduler.wake(Instant(0));
        replica.handle_flushed(flushed, &mut self.stats, out)
    }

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
        if !self.shutdown.has_failed() {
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
        let must_flush = self.replicas.has_much_to_flush(&self.settings) || self.shutdown.has_begun();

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

    /// Adds a replica with what a file has. A file that does not fit the task is replaced by an empty one.
    fn open_file(&mut self, now: Now, task: TaskId, name: &str, out: &mut Outbox) -> Result<()> {
        let shared = shared_of(&self.topology, self.layout.as_ref(), &self.settings);
        let mut load = || self.folder.load(now, task, name, shared, &self.topics, &mut self.requests);

        let loaded = load();
        if let Err(DiskError::Damaged(reason)) = &loaded {
            self.stats.note_rebuild(name, reason, out);
            self.folder.remove(name)?;
        }

        let loaded = loaded.or_else(|_| load());
        let replica = loaded.map_err(unusable)?;
        self.replicas.insert(task, replica);
        Ok(())
    }

    fn start_restored(&mut self, now: Now, out: &mut Outbox) -> Result<()> {
        let graph = &*self.topology.0;
        let layout = self.layout.as_ref().expect("it was adopted");
        let shared = Shared { graph, layout, settings: &self.settings, globals: None };

        for (task, replica) in self.replicas.iter_mut() {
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
            self.scheduler.wake(now.mono);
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
            Role::Dormant => replica.role_since + self.settings.cleanup_delay <= now.mono,
            Role::Standby => old_feeds.next().is_some(),
            Role::Restoring => old_feeds.any(|feed| !replica.is_restored(feed, graph, &self.client)),
            Role::Pending | Role::Running(_) => false,
        }
    }

    /// Deletes a copy. One that has a role starts over.
    fn discard_replica(&mut self, now: Now, task: TaskId, out: &mut Outbox) -> Result<()> {
        if self.replicas.get(&task).and_then(Replica::task).is_some() {
            self.roll_back(now);
        }
        let mut old = self.replicas.remove(&task).expect("it was just listed");
        old.unassign_all(&mut self.requests);
        let Some(file) = &old.local else { return Ok(()) };
        self.folder.remove(&file.name)?;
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

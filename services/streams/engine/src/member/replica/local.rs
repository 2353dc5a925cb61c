//! A replica's file in the state folder: finding it, loading it, and flushing to it.
//!
//! A *replica* is a member's local copy of one task's state. The file's *marks* say which changelog topics and offsets
//! its entries correspond to, and in which leader epochs.

use std::collections::BTreeMap;

use highwater_base::ids::{CommandId, LeaderEpoch};
use highwater_base::time::{Instant, Now};
use highwater_client_machine::restore;

use super::{Replica, stores_of};
use crate::layout::TaskId;
use crate::member::{GLOBALS, Level, Member, Outbox};
use crate::state::{Changes, Conversion, Disk, DiskError, DiskOptions, Marks};
use crate::topology::Graph;
use crate::{Error, ErrorKind, Result, Settings};

pub(super) const FILE_SUFFIX: &str = ".state";

pub(super) struct LocalFile {
    pub name: String,
    /// Tells it from an earlier file of its name.
    id: CommandId,
    disk: Disk,
    marks: Marks,
    flush_at: Instant,
    is_flushing: bool,
}

/// Writes committed state to the local disk.
pub struct Flush {
    /// For whoever has several members. It comes back in [`Flushed`].
    pub owner: u64,
    id: CommandId,
    work: Work,
}

pub(super) enum Work {
    Write { disk: Disk, changes: Vec<Changes>, marks: Marks },
    Convert(Conversion),
}

/// The outcome of a [`Flush`].
pub struct Flushed {
    /// The `owner` of the [`Flush`].
    pub owner: u64,
    id: CommandId,
    outcome: Result<Disk, DiskError>,
}

impl Flush {
    pub(super) fn new(id: CommandId, work: Work) -> Self {
        Self { owner: 0, id, work }
    }

    /// Blocks until it is done.
    pub fn run(self) -> Flushed {
        let outcome = match self.work {
            Work::Write { disk, changes, marks } => disk.write(&changes, marks),
            Work::Convert(conversion) => conversion.run(),
        };
        Flushed { owner: self.owner, id: self.id, outcome }
    }
}

impl Replica {
    pub fn is_flushing(&self) -> bool {
        self.local.as_ref().is_some_and(|local| local.is_flushing)
    }

    pub(super) fn maybe_flush(&mut self, now: Instant, is_urgent: bool, settings: &Settings, out: &mut Outbox) {
        let Some(local) = &mut self.local else { return };
        if local.is_flushing || !is_urgent && now < local.flush_at {
            return;
        }
        let [_, _, committed_bytes, _] = self.state.bytes();
        let is_compaction_due = !is_urgent && local.disk.is_compacting();
        if committed_bytes == 0 && !is_compaction_due {
            return;
        }

        local.marks.offsets.extend(self.feeds.iter().map(|feed| (feed.partition.to_string(), feed.position)));
        local.marks.current_at = self.current_at;
        local.is_flushing = true;
        local.flush_at = now + settings.flush_interval;

        let changes = self.state.begin_flush();
        let work = Work::Write { disk: local.disk.clone(), changes, marks: local.marks.clone() };
        out.flushes.push(Flush::new(local.id, work));
    }
}

impl Member {
    /// Opens the files of this topology's tasks, so that the leader learns of them, and deletes those of others.
    pub(in crate::member) fn open_local_state(&mut self, now: Now, out: &mut Outbox) -> Result<()> {
        let graph = &self.topology.0;
        let layout = self.layout.as_ref().expect("it was just adopted");
        let mut tasks = BTreeMap::new();
        for task in layout.tasks(graph).chain([GLOBALS]) {
            tasks.extend(file_names(graph, task).map(|name| (name, task)));
        }

        for name in self.directory.list().map_err(unusable)?.iter().filter(|name| name.ends_with(FILE_SUFFIX)) {
            match tasks.get(name).filter(|task| !self.replicas.contains_key(task)) {
                Some(task) => self.open_file(now, *task, name, out)?,
                None => self.directory.remove(name).map_err(unusable)?,
            }
        }
        self.open_globals(now, out)
    }

    /// Makes sure that a task has a replica.
    pub(in crate::member) fn open(&mut self, now: Now, task: TaskId, out: &mut Outbox) -> Result<()> {
        if self.replicas.contains_key(&task) {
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
        if let Some(converted) = self.converting.take() {
            return self.handle_converted(now, converted, flushed.outcome.err(), out);
        }

        let has_file = |replica: &&mut Replica| replica.local.as_ref().is_some_and(|local| local.id == flushed.id);
        let Some(replica) = self.replicas.values_mut().find(has_file) else { return Ok(()) };
        let local = replica.local.as_mut().expect("the replica was found by its file");

        // The tasks may have waited for the memory.
        self.work_at = Some(Instant(0));
        match flushed.outcome {
            Ok(disk) => {
                replica.state.read_from(&disk);
                self.stats.partial_compactions += u64::from(disk.is_compacting());
                local.disk = disk;
                local.is_flushing = false;
            }
            Err(DiskError::Damaged(reason)) => {
                out.lines.push((Level::Warn, format!("cannot write the local state: {reason}")));
                replica.state.is_damaged.set(true);
            }
            Err(DiskError::Failed(reason)) => {
                replica.local = None;
                return Err(unusable(reason));
            }
        }
        Ok(())
    }

    pub(super) fn note_rebuild(&mut self, name: &str, reason: &str, out: &mut Outbox) {
        self.stats.rebuilds += 1;
        out.lines.push((Level::Warn, format!("the local state in {name} is rebuilt from its changelog: {reason}")));
    }

    /// Adds a replica with what a file has. A file that does not fit the task is replaced by an empty one.
    fn open_file(&mut self, now: Now, task: TaskId, name: &str, out: &mut Outbox) -> Result<()> {
        let loaded = self.load(now, task, name);
        if let Err(DiskError::Damaged(reason)) = &loaded {
            self.note_rebuild(name, reason, out);
            self.directory.remove(name).map_err(unusable)?;
        }

        let loaded = loaded.or_else(|_| self.load(now, task, name));
        let replica = loaded.map_err(unusable)?;
        self.replicas.insert(task, replica);
        Ok(())
    }

    fn load(&mut self, now: Now, task: TaskId, name: &str) -> Result<Replica, DiskError> {
        let graph = &*self.topology.0;
        let layout = self.layout.as_ref().expect("it has tasks");

        // A member may get every task, and a cache cannot shrink.
        let files = layout.tasks(graph).chain([GLOBALS]).filter(|task| !stores_of(graph, *task).is_empty()).count();
        let cache_bytes = self.settings.memory_bytes / 4 / files;
        let file = self.directory.open(name).map_err(|error| DiskError::Failed(error.to_string()))?;
        let disk = Disk::open(file, DiskOptions::new(&self.settings))?;
        let mut marks = disk.marks().cloned().unwrap_or(Marks { current_at: now.wall.0, ..Marks::default() });

        // A store that the task has gained starts empty in the same file.
        let specs = stores_of(graph, task).into_iter().map(|store| &graph.stores[store]);
        let topics: BTreeMap<_, _> = specs.clone().map(|spec| (spec.name.clone(), layout.ids[spec.topic])).collect();
        if marks.topics.iter().any(|(store, id)| topics.get(store) != Some(id)) {
            return Err(DiskError::Damaged("it is of other stores or topics".to_owned()));
        }
        for spec in specs {
            follow_epoch(&mut marks, &spec.name, self.topics.leader_epoch(spec.topic))?;
        }
        marks.topics = topics;

        let mut replica = Replica::new(graph, layout, task, now);
        replica.state.attach(&disk, cache_bytes);
        replica.current_at = marks.current_at;
        for feed in &mut replica.feeds {
            feed.position = marks.offsets.get(&feed.partition.to_string()).copied().unwrap_or(0);
        }

        let id = self.requests.next_id();
        let flush_at = now.mono + self.settings.flush_interval;
        replica.local = Some(LocalFile { name: name.to_owned(), id, disk, marks, flush_at, is_flushing: false });
        Ok(replica)
    }
}

/// Notes the leader epoch of a store's changelog. Fails if the store may have entries that a restore has lost since.
fn follow_epoch(marks: &mut Marks, store: &str, current: LeaderEpoch) -> Result<(), DiskError> {
    // No partition prints with a space. A file of an earlier release has no epoch, and is older than any restore.
    let stored = marks.offsets.insert(format!("epoch of {store}"), current.0.into());
    let stored = LeaderEpoch(stored.and_then(|epoch| epoch.try_into().ok()).unwrap_or(0));
    if marks.topics.contains_key(store) && restore::is_between(stored, current) {
        return Err(DiskError::Damaged("the cluster was restored after it was written".to_owned()));
    }
    Ok(())
}

/// The names that a task's file may have; a new file gets the first. They are those of its stores, which stay when
/// sub-topologies get other numbers.
fn file_names(graph: &Graph, task: TaskId) -> impl Iterator<Item = String> {
    stores_of(graph, task).into_iter().map(move |store| {
        if task == GLOBALS {
            format!("global{FILE_SUFFIX}")
        } else {
            format!("{}-{}{FILE_SUFFIX}", graph.stores[store].name, task.partition)
        }
    })
}

pub(super) fn unusable(reason: impl std::fmt::Display) -> Error {
    Error::new(ErrorKind::State, format_args!("cannot use state.dir: {reason}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_store_from_before_a_restore_is_rebuilt() {
        let is_kept = |store, stored: Option<i32>, current| {
            let mut marks = Marks::default();
            if let Some(stored) = stored {
                follow_epoch(&mut marks, store, LeaderEpoch(stored)).unwrap();
            }
            marks.topics.insert("counts".to_owned(), 1);
            follow_epoch(&mut marks, store, LeaderEpoch(current)).is_ok()
        };
        assert!(is_kept("counts", None, 12));
        assert!(is_kept("counts", Some(65_540), 65_550));
        assert!(is_kept("gained", None, 65_536));
        assert!(!is_kept("counts", None, 65_536));
        assert!(!is_kept("counts", Some(9), 65_540));
        assert!(!is_kept("counts", Some(65_540), 131_076));
    }
}

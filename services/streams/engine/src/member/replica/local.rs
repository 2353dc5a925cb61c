//! A replica's file in the state folder: finding it, loading it, and flushing to it.
//!
//! A *replica* is a member's local copy of one task's state. The file's *marks* say which changelog topics and offsets
//! its entries correspond to, and in which leader epochs.

use std::collections::BTreeMap;
use std::sync::Arc;

use highwater_base::ids::{CommandId, LeaderEpoch};
use highwater_base::time::{Instant, Now};
use highwater_client_machine::restore;

use super::{Replica, stores_of};
use crate::context::Shared;
use crate::layout::TaskId;
use crate::member::topics::Topics;
use crate::member::{GLOBALS, Level, Outbox, Requests, Stats};
use crate::state::{Changes, Conversion, Disk, DiskError, DiskOptions, Marks};
use crate::topology::Graph;
use crate::{Directory, Error, ErrorKind, File, Result, Settings};

pub(super) const FILE_SUFFIX: &str = ".state";

/// The folder with the state files of one member.
pub(in crate::member) struct StateFolder {
    directory: Box<dyn Directory>,
}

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

impl StateFolder {
    pub fn new(directory: Box<dyn Directory>) -> Self {
        Self { directory }
    }

    pub(super) fn list(&self) -> Result<Vec<String>> {
        self.directory.list().map_err(unusable)
    }

    pub(super) fn open(&self, name: &str) -> Result<Arc<dyn File>> {
        self.directory.open(name).map_err(unusable)
    }

    pub(super) fn remove(&self, name: &str) -> Result<()> {
        self.directory.remove(name).map_err(unusable)
    }

    /// A replica with the state in a file, which is created if it is missing.
    pub(super) fn load(
        &self,
        now: Now,
        task: TaskId,
        name: &str,
        shared: Shared<'_>,
        metadata: &Topics,
        requests: &mut Requests,
    ) -> Result<Replica, DiskError> {
        let graph = shared.graph;
        let layout = shared.layout;

        // A member may get every task, and a cache cannot shrink.
        let files = layout.tasks(graph).chain([GLOBALS]).filter(|task| !stores_of(graph, *task).is_empty()).count();
        let cache_bytes = shared.settings.memory_bytes / 4 / files;
        let file = self.directory.open(name).map_err(|error| DiskError::Failed(error.to_string()))?;
        let disk = Disk::open(file, DiskOptions::new(shared.settings))?;
        let mut marks = disk.marks().cloned().unwrap_or(Marks { current_at: now.wall.0, ..Marks::default() });

        // A store that the task has gained starts empty in the same file.
        let specs = stores_of(graph, task).into_iter().map(|store| &graph.stores[store]);
        let topics: BTreeMap<_, _> = specs.clone().map(|spec| (spec.name.clone(), layout.ids[spec.topic])).collect();
        if marks.topics.iter().any(|(store, id)| topics.get(store) != Some(id)) {
            return Err(DiskError::Damaged("it is of other stores or topics".to_owned()));
        }
        for spec in specs {
            follow_epoch(&mut marks, &spec.name, metadata.leader_epoch(spec.topic))?;
        }
        marks.topics = topics;

        let mut replica = Replica::new(graph, layout, task, now);
        replica.state.attach(&disk, cache_bytes);
        replica.current_at = marks.current_at;
        for feed in &mut replica.feeds {
            feed.position = marks.offsets.get(&feed.partition.to_string()).copied().unwrap_or(0);
        }

        let id = requests.next_id();
        let flush_at = now.mono + shared.settings.flush_interval;
        replica.local = Some(LocalFile { name: name.to_owned(), id, disk, marks, flush_at, is_flushing: false });
        Ok(replica)
    }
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

impl Flushed {
    pub(super) fn into_error(self) -> Option<DiskError> {
        self.outcome.err()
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

    pub(super) fn has_file_of(&self, flushed: &Flushed) -> bool {
        self.local.as_ref().is_some_and(|local| local.id == flushed.id)
    }

    pub(super) fn handle_flushed(&mut self, flushed: Flushed, stats: &mut Stats, out: &mut Outbox) -> Result<()> {
        let local = self.local.as_mut().expect("the replica was found by its file");
        match flushed.outcome {
            Ok(disk) => {
                self.state.read_from(&disk);
                stats.partial_compactions += u64::from(disk.is_compacting());
                local.disk = disk;
                local.is_flushing = false;
            }
            Err(DiskError::Damaged(reason)) => {
                out.lines.push((Level::Warn, format!("cannot write the local state: {reason}")));
                self.state.is_damaged.set(true);
            }
            Err(DiskError::Failed(reason)) => {
                self.local = None;
                return Err(unusable(reason));
            }
        }
        Ok(())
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
pub(super) fn file_names(graph: &Graph, task: TaskId) -> impl Iterator<Item = String> {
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

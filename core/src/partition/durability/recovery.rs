//! Opens and recovers logs, and reconciles the data directory with the metadata at startup.

use std::collections::{BTreeMap, BTreeSet};

use super::Durability;
use crate::disk::space::Purpose;
use crate::disk::{Disk, LogPath};
use crate::event::Event;
use crate::ids::{Offset, PartitionId, ShardId};
use crate::log::{Log, LogStart, OpenLogError, RecoveryPoints, RecoveryPointsError};
use crate::metadata::{METADATA_PARTITION, is_internal};
use crate::outbox::{Halt, Outbox};
use crate::partition::replicas::Replicas;
use crate::partition::{Assignment, PartitionsConfig, directory, halt_of};
use crate::planted::{self, Bug};
use crate::time::Now;

impl Durability {
    /// Opens or creates a log. `None` if the log is missing although it has a recovery point.
    pub(in crate::partition) fn open_log(
        &mut self,
        now: Now,
        id: PartitionId,
        assignment: &Assignment,
        at: &LogStart,
        replicas: &mut Replicas,
        out: &mut Outbox,
    ) -> Result<Option<Log>, OpenLogError> {
        let topic = &assignment.state.topic;
        let path = directory::path_of(topic, id);
        #[cfg(planted)]
        crate::partition::planted::maybe_inherit(&path, &mut replicas.disk);

        let recovery_point = self.recovery_points.get(id).unwrap_or(Offset(0));
        let io = |error| OpenLogError::Io { dir: path.clone(), error };
        if !replicas.exists(&path).map_err(io)? {
            // The recovery point describes the lost log, so it must be durably reset before a new log is created.
            if recovery_point > Offset(0) {
                return Ok(None);
            }

            let config = assignment.log.clone();
            let purpose = if is_internal(topic) { Purpose::Coordination } else { Purpose::Records };
            return replicas
                .disk
                .for_purpose(purpose, |disk| Log::create_from(disk, path.clone(), config, at))
                .map(Some)
                .map_err(io);
        }

        let (log, recovery) = Log::open(&mut replicas.disk, path.clone(), assignment.log.clone(), recovery_point, now)?;
        self.portions.count(&log, recovery);
        out.events.push(Event::LogRecovered {
            partition: id,
            topic: topic.to_string(),
            bytes_read: recovery.bytes_read,
            bytes_truncated: recovery.bytes_truncated,
            log_end_offset: log.end_offset(),
        });
        Ok(Some(log))
    }

    /// Finishes the removals that a crash interrupted or that were decided while this broker was down, reports unknown
    /// directories, and drops the recovery points of logs that no longer exist.
    pub(in crate::partition) fn reconcile_directories(
        &mut self,
        assigned: &BTreeMap<PartitionId, Assignment>,
        config: &PartitionsConfig,
        replicas: &mut Replicas,
        out: &mut Outbox,
    ) -> Result<(), Halt> {
        let root = LogPath::root().join(directory::PARTITIONS);
        let entries = replicas.disk.list(&root).map_err(|error| halt_of("cannot list", root.as_str(), error))?;
        let is_owned = |id: PartitionId| ShardId::owner_of(id, config.shards) == config.shard;
        let on_disk: BTreeSet<PartitionId> = entries.iter().filter_map(|entry| directory::parse(&entry.name)).collect();

        // The controller manages the recovery point of the metadata log.
        let is_here = |id: PartitionId| is_owned(id) || on_disk.contains(&id);
        self.recovery_points.retain(|id| id != METADATA_PARTITION && is_here(id));

        let mut renamed = BTreeMap::<_, Vec<_>>::new();
        let mut kept = BTreeMap::new();
        for entry in entries {
            let Some(id) = directory::parse(&entry.name).filter(|id| is_owned(*id)) else { continue };
            let path = root.join(&entry.name);
            if directory::is_deleted(&entry.name) {
                renamed.entry(id).or_default().push(path);
            } else {
                kept.insert(id, path);
            }
        }

        // A renamed directory is left from a removal that did not finish.
        for (id, renamed) in renamed {
            // The recovery point may still describe the renamed log, so it is reset first.
            if self.recovery_points.get(id).is_some() && !kept.contains_key(&id) {
                self.truncations.begin_removal(id, assigned.get(&id).cloned(), renamed, &mut replicas.syncs);
                continue;
            }
            for path in renamed {
                replicas.remove_directory(&path).map_err(|error| halt_of("cannot remove", path.as_str(), error))?;
            }
        }

        // A recovery point without a log must be reset, or it would apply to a new log if the partition returned.
        for id in self.recovery_points.claimed().collect::<Vec<_>>() {
            let is_gone = !kept.contains_key(&id) && !assigned.contains_key(&id) && !self.truncations.is_removing(id);
            if is_gone && is_owned(id) {
                self.truncations.begin_removal(id, None, Vec::new(), &mut replicas.syncs);
            }
        }

        kept.retain(|id, _| !assigned.contains_key(id));
        self.remove_unassigned(kept, config, replicas, out)
    }

    /// Removes the directories of partitions that left this broker while it was down. Only metadata that continues the
    /// history in which the partition was here proves that: it must include this start's registration, and come from
    /// the same quorum member's log. Any other directory may be the last replica of a topic, and is kept.
    fn remove_unassigned(
        &mut self,
        directories: BTreeMap<PartitionId, LogPath>,
        config: &PartitionsConfig,
        replicas: &mut Replicas,
        out: &mut Outbox,
    ) -> Result<(), Halt> {
        if directories.is_empty() {
            return Ok(());
        }

        let since = match RecoveryPoints::member_since(&mut replicas.disk) {
            Ok(since) => since.filter(|_| config.is_broker),
            Err(RecoveryPointsError::Io(error)) => return Err(halt_of("cannot read", "the recovery points", error)),
            Err(error @ RecoveryPointsError::Damaged(_)) => return Err(Halt::Damaged(error.to_string())),
        };

        for (id, directory) in directories {
            let path = directory.as_str().to_owned();
            let has_left = since.is_some_and(|since| self.recovery_points.is_recorded_since(id, since));
            if has_left && !planted::is(Bug::OldDirectoryKept) {
                self.truncations.retire_directory(id, &directory, replicas, out);
                out.events.push(Event::OldDirectoryRemoved { path });
            } else {
                out.events.push(Event::StrayDirectory { path });
            }
        }
        Ok(())
    }
}

//! The open replicas of a shard, their disk, and the record of which of them need an fsync.
//!
//! Every part that works on logs borrows this store. It looks up a replica together with the disk, and decides whether
//! a disk error is temporary, damages one replica, or halts the broker.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::ops::Range;

use highwater_wire::ErrorCode;
use rand_chacha::ChaCha12Rng;
use rand_chacha::rand_core::Rng as _;

use super::damage::WHOLE_LOG;
use super::durability::SyncQueue;
use super::follower::Follower;
use super::leader::Leader;
use super::replica::{PartitionState, Replica};
use super::tracked_map::{Tracked, TrackedMap};
use super::{Assignment, halt_of};
use crate::disk::reserve::DiskWithReserve;
use crate::disk::space::{Purpose, SpaceLevel};
use crate::disk::{Disk, LogPath, is_corruption, is_resource_exhausted};
use crate::encryption::{Encryptor, PartitionKeys};
use crate::event::Event;
use crate::ids::{BrokerId, Offset, PartitionId};
use crate::log::{Log, LogConfig};
use crate::outbox::{Halt, Outbox};
use crate::planted::{self, Bug};
use crate::remote::cache::Cache;
use crate::time::Now;

/// A shard's open replicas, with their disk and the changes that wait for an fsync.
pub(super) struct Replicas {
    pub(super) disk: DiskWithReserve,
    /// What was read from tiered storage.
    pub(super) cache: Cache,
    pub(super) leaders: TrackedMap<Leader>,
    pub(super) followers: TrackedMap<Follower>,
    /// Partitions whose logs could not be opened for lack of disk space or file descriptors.
    pub(super) unopened: BTreeMap<PartitionId, Assignment>,
    pub(super) syncs: SyncQueue,
    /// The offsets that are to be scrubbed at once.
    pub(super) suspects: BTreeMap<PartitionId, Range<Offset>>,
    /// The replicas whose next fetch must report that damage was found, or is gone.
    pub(super) damage_changed: BTreeSet<PartitionId>,
    /// The other brokers whose disks are full.
    pub(super) full_peers: Vec<BrokerId>,
    /// How many offsets followers have truncated to match their leaders.
    pub(super) truncated_records: u64,
    /// How often the ISR of a leader has lost members.
    pub(super) isr_shrinks: u64,
    /// How often it has gained members.
    pub(super) isr_expands: u64,
    /// Whether the next sync must release the space that logs have beyond their records.
    is_release_due: bool,
    /// The source of the first serial number for each encrypted log.
    serials: ChaCha12Rng,
    /// The error of the last write, if it failed for lack of space or descriptors.
    shortage: Option<io::ErrorKind>,
}

impl Replicas {
    /// Creates a store with no open replica.
    pub(super) fn new(disk: DiskWithReserve, cache: Cache, serials: ChaCha12Rng) -> Self {
        Self {
            disk,
            cache,
            leaders: TrackedMap::new(),
            followers: TrackedMap::new(),
            unopened: BTreeMap::new(),
            syncs: SyncQueue::default(),
            suspects: BTreeMap::new(),
            damage_changed: BTreeSet::new(),
            full_peers: Vec::new(),
            truncated_records: 0,
            isr_shrinks: 0,
            isr_expands: 0,
            is_release_due: false,
            serials,
            shortage: None,
        }
    }

    /// All replicas, the leaders first.
    pub(super) fn iter(&self) -> impl Iterator<Item = (PartitionId, &Replica)> {
        let led = self.leaders.iter().map(|(&id, leader)| (id, &leader.replica));
        led.chain(self.followers.iter().map(|(&id, follower)| (id, &follower.replica)))
    }

    /// The partitions that have an open replica.
    pub(super) fn ids(&self) -> Vec<PartitionId> {
        self.iter().map(|(id, _)| id).collect()
    }

    /// A partition's replica, leader or follower.
    pub(super) fn get(&self, id: PartitionId) -> Option<&Replica> {
        let led = self.leaders.get(&id).map(|leader| &leader.replica);
        led.or_else(|| Some(&self.followers.get(&id)?.replica))
    }

    /// A partition's replica, for a change. Its idle readers are compared with it again afterwards.
    pub(super) fn get_mut(&mut self, id: PartitionId) -> Option<&mut Replica> {
        self.on_disk(id).map(|(replica, _)| replica)
    }

    /// A partition's replica, together with the disk.
    pub(super) fn on_disk(&mut self, id: PartitionId) -> Option<(&mut Replica, &mut DiskWithReserve)> {
        let replica = match self.leaders.get_mut(&id) {
            Some(leader) => &mut leader.replica,
            None => &mut self.followers.get_mut(&id)?.replica,
        };
        Some((replica, &mut self.disk))
    }

    /// Makes [`Self::take_accessed`] return a partition once its replica may have changed.
    pub(super) fn report_next_access(&mut self, id: PartitionId) {
        self.leaders.report_next_access(id);
        self.followers.report_next_access(id);
    }

    pub(super) fn take_accessed(&mut self) -> impl Iterator<Item = PartitionId> + use<> {
        self.leaders.take_accessed().into_iter().chain(self.followers.take_accessed())
    }

    /// The leader of a partition.
    ///
    /// # Errors
    /// The partition is not led here, or its leader is [unconfirmed](crate::unconfirmed).
    pub(super) fn leader(&self, id: PartitionId) -> Result<&Leader, ErrorCode> {
        self.leaders.get(&id).filter(|leader| !leader.is_unconfirmed).ok_or_else(|| self.error_for_absent(id))
    }

    /// The error for a request that needs a leader or replica which is not here.
    pub(super) fn error_for_absent(&self, id: PartitionId) -> ErrorCode {
        if self.unopened.contains_key(&id) { ErrorCode::KafkaStorageError } else { ErrorCode::NotLeaderOrFollower }
    }

    /// The state of an open replica.
    pub(super) fn state_of(&self, id: PartitionId) -> &PartitionState {
        let led = self.leaders.get(&id).map(Leader::state);
        led.unwrap_or_else(|| &self.followers[&id].replica.state)
    }

    /// The partitions led here whose ISR may change: those that have other replicas, or are recovering.
    pub(super) fn replicated(&self) -> Vec<PartitionId> {
        self.leaders.keys().copied().filter(|id| self.is_replicated(*id)).collect()
    }

    /// Whether a partition is led here, and its ISR may change.
    pub(super) fn is_replicated(&self, id: PartitionId) -> bool {
        self.leaders.get(&id).is_some_and(|leader| leader.state().replicas.len() > 1 || leader.state().is_recovering)
    }

    /// Applies a topic's configuration and encryption keys to an open log.
    pub(super) fn reconfigure(&mut self, id: PartitionId, config: LogConfig, keys: Option<PartitionKeys>) {
        let replica = match self.leaders.get_mut(&id) {
            Some(leader) => &mut leader.replica,
            None => &mut self.followers.get_mut(&id).expect("checked by the caller").replica,
        };
        set_keys(&mut replica.log, keys, &mut self.serials);
        if *replica.log.config() != config {
            replica.log.set_config(config);
            self.syncs.mark_dirty(id);
        }
    }

    /// Makes a newly opened log encrypt with its topic's keys, if the topic has any.
    pub(super) fn set_keys(&mut self, log: &mut Log, keys: Option<PartitionKeys>) {
        set_keys(log, keys, &mut self.serials);
    }

    /// Checkpoints an open log. The next fsync covers the log even if the checkpoint fails: shutdown relies on that
    /// when it deletes the WAL.
    pub(super) fn checkpoint(&mut self, now: Now, id: PartitionId, out: &mut Outbox) {
        let uses_reserve = self.disk.measured_level() == SpaceLevel::Full && planted::is(Bug::CheckpointsUseReserve);
        let purpose = if uses_reserve { Purpose::Essential } else { Purpose::Maintenance };
        self.checkpoint_for(purpose, now, id, out);
    }

    /// Checkpoints an open log with the disk space that `purpose` may use, for when freeing space depends on it.
    pub(super) fn checkpoint_for(&mut self, purpose: Purpose, now: Now, id: PartitionId, out: &mut Outbox) {
        self.syncs.mark_dirty(id);
        let (replica, disk) = self.on_disk(id).expect("only open logs are checkpointed");
        if let Err(error) = disk.for_purpose(purpose, |disk| replica.checkpoint(disk, now)) {
            self.handle_io_error(id, "cannot write the checkpoint of", error, out);
        }
    }

    /// Reports a full disk, which is temporary. Any other error goes to [`Self::handle_log_error`].
    pub(super) fn handle_io_error(
        &mut self,
        id: PartitionId,
        action: &'static str,
        error: io::Error,
        out: &mut Outbox,
    ) {
        if is_resource_exhausted(&error) {
            self.report_shortage(id, &error, out);
        } else {
            self.handle_log_error(id, action, error, out);
        }
    }

    /// Reports that space or descriptors have run out, unless that is already known.
    pub(super) fn report_shortage(&mut self, partition: PartitionId, error: &io::Error, out: &mut Outbox) {
        // The controller's shard reports a shortage that shows in the free space, once for the whole broker.
        let is_measured = self.disk.level().max(self.disk.measured_level()) > SpaceLevel::Ample;
        if is_measured && error.kind() == io::ErrorKind::StorageFull {
            return;
        }
        if self.shortage.replace(error.kind()) != Some(error.kind()) {
            let reason = error.to_string();
            out.events.push(match error.kind() {
                io::ErrorKind::QuotaExceeded => Event::OutOfDescriptors { partition, reason },
                _ => Event::DiskFull { partition, reason },
            });
            self.release_unused_space();
        }
    }

    /// Makes the next sync release all preallocated space and spare files.
    pub(super) fn release_unused_space(&mut self) {
        let releasing = self.iter().filter(|(_, replica)| replica.log.has_unused_space());
        for id in releasing.map(|(id, _)| id).collect::<Vec<_>>() {
            self.syncs.mark_dirty(id);
            self.is_release_due = true;
        }
    }

    /// Whether the sync that is being prepared must release preallocated space and spare files.
    pub(super) fn take_release_due(&mut self) -> bool {
        std::mem::take(&mut self.is_release_due) || self.shortage.is_some()
    }

    /// Reports that the disk has space again, after a successful write.
    pub(super) fn clear_shortage(&mut self, out: &mut Outbox) {
        if self.shortage.take() == Some(io::ErrorKind::StorageFull) {
            out.events.push(Event::DiskSpaceAvailable);
        }
    }

    /// Marks the replica as damaged if the error is corruption in its log. Any other error halts the broker.
    pub(super) fn handle_log_error(
        &mut self,
        id: PartitionId,
        action: &'static str,
        error: io::Error,
        out: &mut Outbox,
    ) {
        match self.get_mut(id).filter(|_| is_corruption(&error)) {
            Some(replica) => {
                let reason = format!("{action} {}: {error}", replica.log.dir());
                self.mark_damaged(id, None, reason, out);
            }
            None => out.halt(self.halt_of_log(action, id, error)),
        }
    }

    /// Handles a failed read for a client, and returns the client's error. The log may have been replaced since, so a
    /// scrub decides whether it is damaged.
    pub(super) fn handle_read_error(&mut self, id: PartitionId, error: io::Error, out: &mut Outbox) -> ErrorCode {
        if !is_corruption(&error) {
            self.handle_log_error(id, "cannot read", error, out);
        } else if self.get_mut(id).is_some_and(|replica| replica.damage().is_none()) {
            self.suspect(id, WHOLE_LOG);
        }
        ErrorCode::KafkaStorageError
    }

    /// The halt for an I/O error in a partition's log.
    pub(super) fn halt_of_log(&mut self, action: &'static str, id: PartitionId, error: io::Error) -> Halt {
        match self.get_mut(id) {
            Some(replica) => halt_of(action, replica.log.dir().as_str(), error),
            None => halt_of(action, &format!("partition {id}"), error),
        }
    }

    /// Whether a directory exists.
    ///
    /// # Errors
    /// An I/O error.
    pub(super) fn exists(&self, path: &LogPath) -> io::Result<bool> {
        match self.disk.list(path) {
            Ok(_) => Ok(true),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(false),
            Err(error) => Err(error),
        }
    }

    /// Deletes a directory and its files.
    ///
    /// # Errors
    /// An I/O error.
    pub(super) fn remove_directory(&mut self, path: &LogPath) -> io::Result<()> {
        for entry in self.disk.list(path)? {
            self.disk.remove(&path.join(&entry.name))?;
        }
        self.disk.remove(path)
    }
}

impl Tracked for Leader {
    fn is_reported(&mut self) -> &mut bool {
        &mut self.replica.watchers.has_idle
    }
}

impl Tracked for Follower {
    fn is_reported(&mut self) -> &mut bool {
        &mut self.replica.watchers.has_idle
    }
}

fn set_keys(log: &mut Log, keys: Option<PartitionKeys>, serials: &mut ChaCha12Rng) {
    if let Some(keys) = keys.filter(|keys| log.keys() != Some(keys)) {
        log.encrypt_with(Encryptor::new(keys, u128::from(serials.next_u64()) << 64 | u128::from(serials.next_u64())));
    }
}

//! The copies of partitions that a shard has open, led or followed, on its disk, and what of them is not durable yet.
//!
//! Whatever works on logs borrows this store: it finds a copy together with the disk that the copy lies on, and says what a
//! failure of that disk means.

use std::collections::BTreeMap;
use std::io;

use super::follower::Follower;
use super::halt_of;
use super::leader::Leader;
use super::replica::Replica;
use super::sync::SyncLane;
use crate::disk::reserve::DiskWithReserve;
use crate::disk::{Disk, LogPath, is_refusal};
use crate::event::Event;
use crate::ids::PartitionId;
use crate::log;
use crate::outbox::{Halt, Outbox};
use crate::time::Now;

/// See the [module](self).
pub(super) struct Replicas {
    pub(super) disk: DiskWithReserve,
    pub(super) leaders: BTreeMap<PartitionId, Leader>,
    pub(super) followers: BTreeMap<PartitionId, Follower>,
    pub(super) lane: SyncLane,
    /// Whether the disk had no room when something was last to be written.
    disk_is_full: bool,
}

impl Replicas {
    /// None is open yet.
    pub(super) fn new(disk: DiskWithReserve) -> Self {
        let (leaders, followers, lane) = (BTreeMap::new(), BTreeMap::new(), SyncLane::default());
        Self { disk, leaders, followers, lane, disk_is_full: false }
    }

    /// All of them.
    pub(super) fn iter(&self) -> impl Iterator<Item = (PartitionId, &Replica)> {
        let led = self.leaders.iter().map(|(&id, leader)| (id, &leader.replica));
        led.chain(self.followers.iter().map(|(&id, follower)| (id, &follower.replica)))
    }

    /// The partitions that have one.
    pub(super) fn ids(&self) -> Vec<PartitionId> {
        self.iter().map(|(id, _)| id).collect()
    }

    /// A partition's copy, whoever leads it.
    pub(super) fn get_mut(&mut self, id: PartitionId) -> Option<&mut Replica> {
        self.on_disk(id).map(|(replica, _)| replica)
    }

    /// A partition's copy, and the disk that it lies on.
    pub(super) fn on_disk(&mut self, id: PartitionId) -> Option<(&mut Replica, &mut DiskWithReserve)> {
        let replica = match self.leaders.get_mut(&id) {
            Some(leader) => &mut leader.replica,
            None => &mut self.followers.get_mut(&id)?.replica,
        };
        Some((replica, &mut self.disk))
    }

    /// Saves what recovery would otherwise have to read again of a log that is open. The next sync covers the log even where that is
    /// refused: a stop relies on it, and removes the ring.
    pub(super) fn checkpoint(&mut self, now: Now, id: PartitionId, out: &mut Outbox) {
        self.lane.mark_dirty(id);
        let (replica, disk) = self.on_disk(id).expect("only open logs are checkpointed");
        if let Err(error) = replica.checkpoint(disk, now) {
            self.note_failure(id, "cannot write the checkpoint of", error, out);
        }
    }

    /// A full disk is waited out; anything else the disk fails with stops the broker.
    pub(super) fn note_failure(&mut self, id: PartitionId, action: &'static str, error: io::Error, out: &mut Outbox) {
        if is_refusal(&error) {
            self.note_disk_full(id, &error, out);
        } else {
            out.halt(self.halt_of_log(action, id, error));
        }
    }

    /// There was no room for something of a partition's.
    pub(super) fn note_disk_full(&mut self, partition: PartitionId, error: &io::Error, out: &mut Outbox) {
        if !std::mem::replace(&mut self.disk_is_full, true) {
            out.events.push(Event::DiskFull { partition, reason: error.to_string() });
        }
    }

    /// Something found room.
    pub(super) fn note_room(&mut self, out: &mut Outbox) {
        if std::mem::take(&mut self.disk_is_full) {
            out.events.push(Event::DiskHasRoom);
        }
    }

    /// Why the broker stops that cannot use a partition's log. Others may have what is damaged here, and lead instead.
    pub(super) fn halt_of_log(&mut self, action: &'static str, id: PartitionId, error: io::Error) -> Halt {
        let Some(dir) = self.get_mut(id).map(|replica| replica.log.dir().clone()) else {
            return halt_of(action, &format!("partition {id}"), error);
        };
        match error.kind() {
            io::ErrorKind::InvalidData | io::ErrorKind::UnexpectedEof => {
                Halt::Damaged(format!("{action} {dir}: {error}; {}", log::remedy(&dir)))
            }
            _ => halt_of(action, dir.as_str(), error),
        }
    }

    /// Whether a directory is there.
    ///
    /// # Errors
    /// What the disk fails with.
    pub(super) fn exists(&self, path: &LogPath) -> io::Result<bool> {
        match self.disk.list(path) {
            Ok(_) => Ok(true),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(false),
            Err(error) => Err(error),
        }
    }

    /// Removes a directory and what is in it.
    ///
    /// # Errors
    /// What the disk fails with.
    pub(super) fn remove_directory(&mut self, path: &LogPath) -> io::Result<()> {
        for entry in self.disk.list(path)? {
            self.disk.remove(&path.join(&entry.name))?;
        }
        self.disk.remove(path)
    }
}

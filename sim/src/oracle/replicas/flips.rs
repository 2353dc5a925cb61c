//! The replicas in which bits have flipped, and what their brokers make of that.
//!
//! Properties:
//! * **NoFalseDamage**: a broker takes a replica for damaged only if a bit has flipped in its directory.
//!
//! A replica whose damage is known, or that a frequent scrub must find, has to be replaced after the heal without an
//! operator. Otherwise the run violates Liveness.

use std::any::Any;
use std::collections::BTreeSet;

use highwater_core::ids::PartitionId;
use highwater_core::partition::{Partitions, ReplicaView};

use super::Failure;
use crate::disk::{SimDisk, is_flipped};

/// The replicas with flipped bits, each named by its broker's index and its partition.
#[derive(Debug, Default)]
pub struct Flips {
    ever: BTreeSet<(usize, PartitionId)>,
    /// Those that a scrub must find, until their batches are intact again.
    scrubbed: BTreeSet<(usize, PartitionId)>,
}

impl Flips {
    /// A bit has flipped in a replica's directory.
    pub fn note(&mut self, replica: (usize, PartitionId), is_scrubbed: bool) {
        self.ever.insert(replica);
        self.scrubbed.extend(is_scrubbed.then_some(replica));
    }

    /// Checks a replica's current state.
    ///
    /// # Errors
    /// It is reported as damaged without a cause.
    pub fn look(&mut self, broker: usize, view: &ReplicaView<'_>, partitions: &Partitions) -> Result<(), Failure> {
        let replica = (broker, view.partition);
        if self.scrubbed.contains(&replica) && !has_flipped_batches(view, partitions) {
            self.scrubbed.remove(&replica);
        }
        match view.is_damaged && !self.ever.contains(&replica) {
            true => Err(("NoFalseDamage", "it is reported as damaged, but no bit has flipped in it".to_owned())),
            false => Ok(()),
        }
    }

    /// Whether any replica of a broker has corrupt batches that a scrub must find.
    pub fn awaits_any_scrub(&self, broker: usize) -> bool {
        self.scrubbed.iter().any(|(index, _)| *index == broker)
    }

    /// Whether a replica has corrupt batches that a scrub must find.
    pub fn awaits_scrub(&self, replica: (usize, PartitionId)) -> bool {
        self.scrubbed.contains(&replica)
    }
}

fn has_flipped_batches(view: &ReplicaView<'_>, partitions: &Partitions) -> bool {
    let disk: &SimDisk = (partitions.disk() as &dyn Any).downcast_ref().expect("brokers get simulated disks");
    let (start, end) = (view.log.start_offset(), view.log.end_offset());
    let read = disk.undisturbed(|disk| view.log.read(disk, start, end, u64::MAX, true));
    read.is_ok_and(|read| read.slices.iter().any(is_flipped))
}

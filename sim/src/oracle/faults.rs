//! The injected faults that change what clients may observe: late clocks, crashes, power loss and corruption.

use std::collections::BTreeSet;

use highwater_core::ids::PartitionId;

use super::{Oracle, Place};
use crate::clock::SimTime;

impl Oracle {
    /// A partition's era, which grows with each legitimate loss. Observations of earlier eras do not apply.
    pub fn era(&self, place: Place) -> u32 {
        self.partitions.get(&place).map_or(0, |partition| partition.era)
    }

    /// A broker's clock has been set hours late, or corrected.
    pub fn clock_set(&mut self, broker: usize, is_late: bool, now: SimTime) {
        if is_late {
            self.clocks_late.insert(broker, SimTime::NEVER);
        } else if let Some(until) = self.clocks_late.get_mut(&broker) {
            *until = now.min(*until);
        }
    }

    /// Whether a broker's late clock may have rejected a timestamp from `sent_at` as being in the future.
    pub fn was_late(&self, broker: usize, sent_at: SimTime) -> bool {
        self.clocks_late.get(&broker).is_some_and(|until| sent_at <= *until)
    }

    /// A broker's process has ended, possibly losing its coordinators' latest decisions. Its log start offsets may
    /// revert to where they were before a deletion or retention.
    pub fn process_ended(&mut self) {
        self.coordinators_died();
        for (place, partition) in &mut self.partitions {
            let start_at_most = if self.topics[place.topic].retention { i64::MAX } else { partition.delete_asked };
            partition.lookups.iter_mut().for_each(|lookup| lookup.start_at_most = start_at_most);
        }
    }

    /// A broker has lost power. Partitions with `flush=page-cache` may have lost anything unless another replica is
    /// complete; no other partition may lose a committed record.
    pub fn power_lost(&mut self, broker: usize) {
        let newest = self.images.newest().cloned();
        let lost = newest.map(|newest| self.replicas.power_lost(broker, &newest)).unwrap_or_default();
        self.begin_eras(&lost);
    }

    /// These partitions have no complete replica left, so what was known about them no longer applies.
    pub(super) fn begin_eras(&mut self, lost: &[PartitionId]) {
        if lost.is_empty() {
            return;
        }
        let places = self.places().into_iter();
        let is_lost = |place: &Place| self.partition_id(*place).is_some_and(|id| lost.contains(&id));
        let lost: BTreeSet<Place> = places.filter(is_lost).collect();
        // Also those without a history: their first acknowledgements may still be on their way.
        lost.into_iter().for_each(|place| self.partitions.entry(place).or_default().begin_era());
    }

    /// A broker's last WAL write is damaged, which nobody can tell from a torn write.
    pub fn last_write_damaged(&mut self, broker: usize) {
        self.replicas.last_write_damaged(broker);
    }

    /// A bit has flipped in a replica's directory. `is_scrubbed` says that its broker must find a corrupt batch soon.
    pub fn bit_flipped(&mut self, broker: usize, partition: PartitionId, is_scrubbed: bool) {
        self.replicas.flips.note((broker, partition), is_scrubbed);
    }

    /// Sets whether the next response is corrupt, which the client must detect.
    pub fn set_answer_damaged(&mut self, is_damaged: bool) {
        self.is_answer_damaged = is_damaged;
    }

    /// Whether the response being read is corrupt.
    pub fn is_answer_damaged(&self) -> bool {
        self.is_answer_damaged
    }

    /// A message is damaged on its way.
    pub fn note_noise(&mut self, now: SimTime) {
        self.noisy_at = Some(now);
    }

    /// Whether a message sent at `sent_at` may have arrived corrupt.
    pub fn may_be_damaged(&self, sent_at: SimTime) -> bool {
        self.noisy_at.is_some_and(|at| at >= sent_at)
    }
}

//! When a leader can do without a follower's fetches.

use super::Leader;
use crate::ids::Offset;
use crate::message::FetchingReplica;
use crate::metadata::Image;
use crate::partition::replica::Counting;
use crate::planted::{self, Bug};
use crate::time::Instant;

impl Leader {
    /// Whether a follower is in sync, and nothing waits for its next fetch or is retried by it.
    pub(in crate::partition) fn may_be_idle_for(&self, follower: &FetchingReplica, image: &Image) -> bool {
        let state = self.state();
        let is_in_sync = state.isr.contains(&follower.broker)
            && self.followers.broker_epoch_of(follower.broker) == Some(follower.broker_epoch)
            && self.followers.end_of(follower.broker) == Some(self.high_watermark())
            && self.followers.log_start_of(follower.broker) == Some(follower.log_start_offset);

        let awaits_check = self.leadership_checks.awaits(follower.broker) && !planted::is(Bug::IdleMissesCheck);
        let awaits_repair = follower.damaged_in.is_some()
            || self.repairs.is_damaged(follower.broker)
            || self.replica.damage().is_some();
        let awaits_handover = state.has_successor || image.is_disk_full(self.me);
        let awaits_sync = state.is_cached && state.counting == Counting::Synced;
        is_in_sync && !(awaits_check || awaits_repair || awaits_handover || awaits_sync)
    }

    /// Records that a follower has fetched from `offset` while the partition was idle in its session.
    pub(in crate::partition) fn note_idle_fetch(&mut self, follower: &FetchingReplica, offset: Offset, at: Instant) {
        self.followers.note_idle_fetch(follower, offset, at);
    }
}

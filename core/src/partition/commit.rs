//! The path from an append on a leader to its commit: making it durable, advancing the high watermark, and releasing
//! the fetches and produce requests that wait for it.
//!
//! A batch with `acks=all` takes these steps, over several inputs:
//! 1. [`Leader::append`] appends it and parks its response. [`CommitPath::after_append`] schedules the next step.
//! 2. The shard's timeout submits a WAL write or a sync (`durability`). The followers' waiting fetches get the batch
//!    without waiting for that.
//! 3. Each follower appends the batch and makes it durable. Unlike in Kafka, its fetch offset may be ahead of what it
//!    acknowledges: it names its synced offset in a fetch or a sync report (`replication::fetchers`).
//! 4. Each completion on the leader's disk, each fetch and each report leads to [`CommitPath::advance`]. The one that
//!    takes the high watermark past the batch releases its response.
//!
//! Bytes *count* towards the high watermark once they are durable or, with `flush=page-cache`, written ([`Counting`]).
//!
//! Producers' batches and the coordinators' records share this path. Coordinators also wait for commits and may append
//! again when released, so they are not called from here: the caller runs `Hooks::handle_commit` afterwards.

use super::durability::Wal;
use super::leader::Leader;
use super::replica::Counting;
use super::replicas::Replicas;
use super::requests::{Produces, Watches};
use crate::ids::PartitionId;
use crate::limits::CHECKPOINT_BYTES;
use crate::outbox::Outbox;
use crate::time::Now;

/// The parts of a shard that a leader's append needs until it is committed and acknowledged.
pub(super) struct CommitPath<'a> {
    wal: &'a mut Wal,
    watches: &'a mut Watches,
    produces: &'a mut Produces,
}

impl<'a> CommitPath<'a> {
    pub(super) fn new(wal: &'a mut Wal, watches: &'a mut Watches, produces: &'a mut Produces) -> Self {
        Self { wal, watches, produces }
    }

    /// Wakes the followers after an append of `bytes`, and schedules a WAL write or an fsync. If written bytes count
    /// without either, [advances](Self::advance) the leader instead, and returns true.
    #[must_use]
    pub(super) fn after_append(
        &mut self,
        now: Now,
        id: PartitionId,
        bytes: u64,
        replicas: &mut Replicas,
        out: &mut Outbox,
    ) -> bool {
        replicas.clear_shortage(out);

        // Followers fetch the batch before it is durable here, so that their syncs overlap with the leader's.
        let leader = replicas.leaders.get(&id).expect("it has just appended");
        self.wake_followers(leader);

        if leader.replica.bytes_since_checkpoint >= CHECKPOINT_BYTES {
            replicas.checkpoint(now, id, out);
        }

        let counting = replicas.leaders[&id].replica.counting();
        match counting {
            Counting::Synced => self.wal.schedule_produced(now.mono, id, bytes, replicas),
            Counting::Written => self.advance(now, id, replicas, out),
        }
        counting == Counting::Written
    }

    /// Advances a leader's high watermark, wakes its fetches, and acknowledges the batches that are now complete.
    pub(super) fn advance(&mut self, now: Now, id: PartitionId, replicas: &mut Replicas, out: &mut Outbox) {
        let leader = replicas.leaders.get_mut(&id).expect("only leaders advance the high watermark");
        let before = leader.high_watermark();
        let released = leader.handle_progress(now.mono);
        if leader.high_watermark() != before {
            self.watches.mark_changed(&leader.replica.watchers);
        }
        self.produces.release(released, out);
    }

    /// Wakes the waiting fetches of a leader's followers.
    fn wake_followers(&mut self, leader: &Leader) {
        self.watches.mark_appended(&leader.replica.watchers);
    }
}

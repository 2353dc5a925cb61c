//! How much disk work a shard may do at once. Each further write or sync needs a thread or a descriptor, so the shards
//! divide what the broker has. With less, their writes and syncs wait for each other.

use highwater_core::disk::TailSlot;
use highwater_core::wal::WRITES_IN_FLIGHT_MAX;

use super::Descriptors;

/// The threads that help the syncs of all shards.
const HELPERS_MAX: usize = 1024;

/// The helpers of one sync that can fsync files, and those that can write directly without io_uring.
const FSYNC_HELPERS_MAX: usize = 3;
const WRITE_HELPERS_MAX: usize = 16;

/// The io_urings of the WAL and of the full sync, and an eventfd.
const FIXED_DESCRIPTORS: u64 = 3;

/// A WAL write has its file open for io_uring and for a thread, and a tail sync has an io_uring.
const DESCRIPTORS_PER_OVERLAP: u64 = 3;

/// The limits of one shard.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Concurrency {
    pub wal_writes: usize,
    pub tail_syncs: usize,
    /// For each sync.
    pub helpers: Helpers,
}

/// The threads that one sync may start.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Helpers {
    pub for_fsyncs: usize,
    pub for_writes: usize,
}

impl Concurrency {
    pub fn new(data_shards: u16, descriptors: Descriptors) -> Self {
        let overlaps = descriptors.for_each_shard().saturating_sub(FIXED_DESCRIPTORS) / DESCRIPTORS_PER_OVERLAP;
        let overlaps = (overlaps as usize).max(1);
        let tail_syncs = overlaps.min(TailSlot::COUNT);

        let syncs = (usize::from(data_shards) + 1) * (tail_syncs + 1);
        let helpers = HELPERS_MAX / syncs;
        let for_fsyncs = helpers.div_ceil(2).min(FSYNC_HELPERS_MAX);
        let for_writes = (helpers - for_fsyncs).min(WRITE_HELPERS_MAX);
        Self { wal_writes: overlaps.min(WRITES_IN_FLIGHT_MAX), tail_syncs, helpers: Helpers { for_fsyncs, for_writes } }
    }

    /// Whether the WAL can spare the descriptors of an io_uring.
    pub fn has_wal_ring(self) -> bool {
        self.wal_writes > 1
    }
}

impl Helpers {
    /// For the only sync of a process, or one of a few.
    pub const ALL: Self = Self { for_fsyncs: FSYNC_HELPERS_MAX, for_writes: WRITE_HELPERS_MAX };
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each shard could start 95 helpers, and opened more descriptors with a higher limit, however many shards shared it.
    #[test]
    fn helpers_and_descriptors_are_bounded_for_any_number_of_shards() {
        for shards in 1..=128 {
            for max in [256 * u64::from(shards), 65_536, 1 << 20] {
                let descriptors = Descriptors::up_to(max).for_broker(shards, true);
                let concurrency = Concurrency::new(shards, descriptors);
                let syncs = concurrency.tail_syncs + 1;

                let helpers = concurrency.helpers.for_fsyncs + concurrency.helpers.for_writes;
                assert!(helpers >= 1 && helpers * syncs * (usize::from(shards) + 1) <= HELPERS_MAX, "{shards} shards");

                let of_ring = if concurrency.has_wal_ring() { concurrency.wal_writes + 2 } else { 0 };
                let opened = concurrency.wal_writes + of_ring + syncs;
                assert!(opened as u64 <= descriptors.for_each_shard(), "{shards} shards, a limit of {max}");
            }
        }
    }

    #[test]
    fn a_few_shards_are_not_limited() {
        let concurrency = Concurrency::new(8, Descriptors::up_to(4096).for_broker(8, true));
        let unlimited =
            Concurrency { wal_writes: WRITES_IN_FLIGHT_MAX, tail_syncs: TailSlot::COUNT, helpers: Helpers::ALL };
        assert_eq!(concurrency, unlimited);
    }
}

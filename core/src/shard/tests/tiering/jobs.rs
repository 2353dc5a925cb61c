//! The default retention of a tiered topic that a share group reads.

use highwater_wire::alter_share_group_offsets::{
    AlterShareGroupOffsetsRequestPartition, AlterShareGroupOffsetsRequestTopic,
};
use highwater_wire::{AlterShareGroupOffsetsRequest, FindCoordinatorRequest};

use super::*;

const RETENTION_MS: u32 = 7 * 24 * 3_600_000;
const SURVEY_INTERVAL_MS: u32 = 300_000;

impl Tiered {
    /// With a share group that starts at this offset.
    fn with_share_group(start_offset: i64) -> Self {
        let mut tiered = Self::new();
        ask!(tiered.world, FindCoordinator, FindCoordinatorRequest { key: "g".into(), ..Default::default() }, 2);
        tiered.reset_share_group(start_offset);
        tiered
    }

    fn reset_share_group(&mut self, start_offset: i64) {
        let partitions = vec![AlterShareGroupOffsetsRequestPartition { partition_index: 0, start_offset }];
        let topics = vec![AlterShareGroupOffsetsRequestTopic { topic_name: "t".into(), partitions }];
        let request = AlterShareGroupOffsetsRequest { group_id: "g".into(), topics };
        assert_eq!(ask!(self.world, AlterShareGroupOffsets, request, 0).error_code, 0);
    }

    /// Moves both clocks, and then lets the broker work.
    fn skip_ms(&mut self, millis: u32) {
        self.world.now.wall.0 += i64::from(millis);
        self.world.advance(Duration::from_millis(millis.into()));
        self.wait_s(5);
    }
}

/// A survey's result had stayed in force until the next one, so records that expired after a reset were deleted.
#[test]
fn a_tiered_record_that_is_there_at_a_reset_stays() {
    let mut tiered = Tiered::with_share_group(20);
    tiered.skip_ms(RETENTION_MS - 60_000);
    assert_eq!(tiered.offset_at(EARLIEST), 0);

    tiered.reset_share_group(0);
    tiered.skip_ms(120_000);
    assert_eq!(tiered.offset_at(EARLIEST), 0);
    tiered.skip_ms(SURVEY_INTERVAL_MS);
    assert_eq!(tiered.offset_at(EARLIEST), 0);
}

#[test]
fn finished_tiered_records_expire_although_their_manifest_is_not_in_memory() {
    let mut tiered = Tiered::with_share_group(20).restart();
    tiered.wait_s(5);
    tiered.skip_ms(RETENTION_MS + 60_000);
    assert!(tiered.offset_at(EARLIEST) > 0);

    for _ in 0..10 {
        tiered.skip_ms(SURVEY_INTERVAL_MS);
    }
    assert_eq!(tiered.offset_at(EARLIEST), 20);
    assert_eq!(tiered.log_objects(), 0);
}

//! The history of a partition's high watermark. Times between samples are interpolated linearly.

use highwater_core::ids::Offset;
use tokio::time::Instant;

/// Maximum samples per partition. Beyond it, every second sample of the older half is dropped.
const SAMPLES_MAX: usize = 64;

/// Samples of a partition's high watermark, oldest first. Offsets never decrease.
#[derive(Default)]
pub(super) struct Samples(Vec<(Instant, Offset)>);

impl Samples {
    pub fn add(&mut self, now: Instant, end: Offset) {
        // An unclean election may have truncated the log.
        self.0.retain(|(_, noted)| *noted <= end);
        // An idle period needs only its first and last sample.
        if matches!(self.0[..], [.., (_, before), _] if before == end) {
            self.0.pop();
        }
        self.0.push((now, end));
        if self.0.len() > SAMPLES_MAX {
            let mut numbers = 0..;
            self.0.retain(|_| numbers.next().is_some_and(|number| number % 2 == 0 || number >= SAMPLES_MAX / 2));
        }
    }

    /// Whether the record at `offset` was readable at the first sample, so that its age is unknown.
    pub fn begin_after(&self, offset: Offset) -> bool {
        self.0.first().is_some_and(|(_, end)| *end > offset)
    }

    /// When the record at `offset` became readable, but no earlier than the first sample; `None` if it is not readable
    /// yet.
    pub fn passed(&self, offset: Offset) -> Option<Instant> {
        let next = self.0.partition_point(|(_, end)| *end <= offset);
        let (after, reached) = *self.0.get(next)?;
        let Some((before, lacking)) = next.checked_sub(1).map(|last| self.0[last]) else { return Some(after) };
        let share = (offset.0 + 1 - lacking.0) as f64 / (reached.0 - lacking.0) as f64;
        Some(before + (after - before).mul_f64(share))
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn a_record_is_as_old_as_the_notes_around_it_say() {
        let start = Instant::now();
        let mut samples = Samples::default();
        for (second, end) in [(0, 100), (10, 200), (20, 200), (30, 200), (40, 201)] {
            samples.add(start + Duration::from_secs(second), Offset(end));
        }
        let passed = |offset| samples.passed(Offset(offset)).map(|passed| (passed - start).as_secs());
        assert_eq!([5, 149, 199, 200, 201].map(passed), [Some(0), Some(5), Some(10), Some(40), None]);
    }

    #[test]
    fn a_group_that_has_stood_still_for_days_is_known_to_have() {
        let start = Instant::now();
        let mut samples = Samples::default();
        for second in 0..100_000 {
            samples.add(start + Duration::from_secs(second), Offset(10 * second.cast_signed()));
        }
        assert!(samples.0.len() <= SAMPLES_MAX);
        assert_eq!(samples.passed(Offset(5_004)).map(|passed| (passed - start).as_secs()), Some(500));
    }
}

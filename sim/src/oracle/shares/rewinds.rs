//! Resets of a group, and unclean elections. After either, a group gets offsets again that it has finished.
//!
//! A reset to the beginning counts as a redrive of every record. After an unclean election an offset names several
//! records, so the histories of that partition are no longer judged.
//!
//! Property:
//! * **ShareFinished**: a group that has drained such a partition has got each record of the surviving log.

use super::{Job, Outcome, ShareGroupOracle};
use crate::clock::SimTime;
use crate::oracle::Violation;

/// The group that an operator may reset.
pub const RESET_GROUP: usize = 0;

impl ShareGroupOracle {
    /// The request for the reset is sent.
    pub fn begin_reset(&mut self, now: SimTime) {
        self.reset = Some(now..SimTime::NEVER);
        self.apply_reset();
    }

    /// That request has got its response.
    pub fn end_reset(&mut self, outcome: Outcome) {
        match outcome {
            Outcome::Unknown => {}
            Outcome::Refused => self.reset = None,
            Outcome::Confirmed(at) => {
                self.reset = self.reset.take().map(|reset| reset.start..at);
                for partition in 0..self.logs.len() as i32 {
                    self.queue(RESET_GROUP, partition).start = 0;
                }
            }
        }
        self.apply_reset();
    }

    /// Checks a group whose start offset is the final end of its partition.
    ///
    /// # Errors
    /// The violated property.
    pub fn judge_drained(&self, end: Job) -> Result<(), Violation> {
        let log = self.log(end);
        let queue = &self.queues[&(end.group, end.partition)];
        let may_be_exhausted_unseen = queue.blind_fetches.len() >= self.groups[end.group].deliveries_max as usize;
        if !log.has_diverged() || may_be_exhausted_unseen {
            return Ok(());
        }

        for (&offset, entry) in log.entries.range(log.revived_below..).take_while(|(offset, _)| **offset < end.offset) {
            if !entry.record.value.as_ref().is_some_and(|value| queue.delivered.contains(value)) {
                let what = "the record that has this offset after an unclean election was never delivered".to_owned();
                return Err(self.violation(Job { offset, ..end }, ("ShareFinished", what)));
            }
        }
        Ok(())
    }

    /// A reset without a response may still take effect, also for a record that is newer than its request.
    pub(super) fn note_open_reset(&mut self, job: Job) {
        if job.group == RESET_GROUP && self.reset.as_ref().is_some_and(|reset| reset.end == SimTime::NEVER) {
            self.histories.entry(job).or_default().redrive.clone_from(&self.reset);
        }
    }

    fn apply_reset(&mut self) {
        for (partition, log) in (0..).zip(&self.logs) {
            for offset in 0..log.end {
                let job = Job { group: RESET_GROUP, partition, offset };
                self.histories.entry(job).or_default().redrive.clone_from(&self.reset);
            }
        }
    }
}

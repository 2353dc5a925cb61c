//! Notices a source partition that gets only skipped records or aborted transactions. It has no time and is never at
//! rest, so it would hold its readers back for good.

use std::time::Duration;

use highwater_base::time::Instant;

/// For how long a task must have read without processing a record. Its readers then pass it without asking the brokers,
/// so a few bad records must not suffice. It is less than the time after which rejected results cause another rollback.
const DURATION_MIN: Duration = Duration::from_secs(7);

#[derive(Default)]
pub(crate) struct Skipping {
    /// The sum of the positions in the inputs, and the number of their records that were processed.
    position: i64,
    processed: u64,
    /// When the position has first and last moved without such a record.
    period: Option<(Instant, Instant)>,
}

impl Skipping {
    /// A pause of more than twice the idle time ends the period, since the partition then becomes idle as any other.
    pub fn observe(&mut self, position: i64, processed: u64, idle: Duration, now: Instant) {
        self.period.take_if(|(_, last)| *last + 2 * idle < now);
        if processed != self.processed {
            self.period = None;
        } else if position != self.position {
            self.period.get_or_insert((now, now)).1 = now;
        }
        self.position = position;
        self.processed = processed;
    }

    pub fn is_lasting(&self) -> bool {
        self.period.is_some_and(|(first, last)| first + DURATION_MIN <= last)
    }
}

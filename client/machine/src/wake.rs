//! The client's next deadline.

use highwater_base::time::Instant;

/// Collects deadlines. Past ones are ignored: their work was tried already, and waits for an input instead.
#[derive(Debug)]
pub struct Wake {
    now: Instant,
    earliest: Option<Instant>,
}

impl Wake {
    /// No deadlines yet.
    pub fn new(now: Instant) -> Self {
        Self { now, earliest: None }
    }

    /// Adds a deadline.
    pub fn at(&mut self, deadline: Instant) {
        if deadline > self.now {
            self.earliest = Some(self.earliest.map_or(deadline, |earliest| earliest.min(deadline)));
        }
    }

    /// The earliest deadline that is still ahead.
    pub fn earliest(&self) -> Option<Instant> {
        self.earliest
    }
}

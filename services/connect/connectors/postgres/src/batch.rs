//! The records of one poll, and the limits that end it.

use std::time::Duration;

use highwater_connect_api::{Error, ErrorKind, Record, Result};
use tokio::time::Instant;

const BATCH_RECORDS_MAX: usize = 1024;
const BATCH_BYTES_MAX: usize = 1 << 20;
/// How many times its limits a batch may have, so that equal rows of a table without a key are committed together.
const OVERFULL_FACTOR: usize = 16;
/// How long a poll waits for more records once it has one.
const BATCH_AGE_MAX: Duration = Duration::from_millis(50);

/// The records of one poll.
pub struct Batch {
    pub records: Vec<Record>,
    /// The bytes that were received for the records.
    pub bytes: usize,
    /// The errors of the rows that have no record.
    pub unreadable: Vec<Error>,
    deadline: Instant,
}

impl Batch {
    /// An empty batch that waits for its first record until `deadline`.
    pub fn new(deadline: Instant) -> Self {
        Self { records: Vec::new(), bytes: 0, unreadable: Vec::new(), deadline }
    }

    /// Leaves a row that has no record to `errors.tolerance`. Any other error is returned.
    pub fn reject(&mut self, error: Error) -> Result<()> {
        if error.kind != ErrorKind::Data {
            return Err(error);
        }
        self.unreadable.push(error);
        Ok(())
    }

    pub fn is_full(&self) -> bool {
        self.records.len() >= BATCH_RECORDS_MAX || self.bytes >= BATCH_BYTES_MAX
    }

    pub fn is_overfull(&self) -> bool {
        self.records.len() >= OVERFULL_FACTOR * BATCH_RECORDS_MAX || self.bytes >= OVERFULL_FACTOR * BATCH_BYTES_MAX
    }

    /// Until when to wait for more. It comes nearer once there is a record.
    pub fn deadline(&mut self) -> Instant {
        if !self.records.is_empty() {
            self.deadline = self.deadline.min(Instant::now() + BATCH_AGE_MAX);
        }
        self.deadline
    }
}

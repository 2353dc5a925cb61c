//! The records of one poll, and the limits that end the poll.

use std::time::Duration;

use highwater_connect_api::{Error, ErrorKind, Record, Result};
use tokio::time::Instant;

const BATCH_RECORDS_MAX: usize = 1024;
const BATCH_BYTES_MAX: usize = 1 << 20;
/// The factor by which a batch may exceed these limits before it is [overfull](Batch::is_overfull).
const OVERFULL_FACTOR: usize = 16;
/// How long a poll waits for more records once it has one.
const BATCH_AGE_MAX: Duration = Duration::from_millis(50);

/// The records of one poll.
pub struct Batch {
    /// The records, in order.
    pub records: Vec<Record>,
    /// The bytes that were received for the records.
    pub bytes: usize,
    /// The errors of the rows that could not be converted to records.
    pub unreadable: Vec<Error>,
    deadline: Instant,
}

impl Batch {
    /// An empty batch that waits for its first record until `deadline`.
    pub fn new(deadline: Instant) -> Self {
        Self { records: Vec::new(), bytes: 0, unreadable: Vec::new(), deadline }
    }

    /// Keeps an error in a row's data, so that `errors.tolerance` decides about it. Any other error is returned.
    pub fn reject(&mut self, error: Error) -> Result<()> {
        if error.kind != ErrorKind::Data {
            return Err(error);
        }
        self.unreadable.push(error);
        Ok(())
    }

    /// Whether the poll should end.
    pub fn is_full(&self) -> bool {
        self.records.len() >= BATCH_RECORDS_MAX || self.bytes >= BATCH_BYTES_MAX
    }

    /// Whether the batch must end even within a run of equal rows.
    ///
    /// A table without a key can have equal rows, and the offset of a snapshot cannot point between them. A snapshot
    /// therefore continues a full batch to the end of such a run, up to this limit.
    pub fn is_overfull(&self) -> bool {
        self.records.len() >= OVERFULL_FACTOR * BATCH_RECORDS_MAX || self.bytes >= OVERFULL_FACTOR * BATCH_BYTES_MAX
    }

    /// Until when to wait for more records. The first call that finds a record in the batch brings the deadline
    /// forward, to at most `BATCH_AGE_MAX` from then.
    pub fn deadline(&mut self) -> Instant {
        if !self.records.is_empty() {
            self.deadline = self.deadline.min(Instant::now() + BATCH_AGE_MAX);
        }
        self.deadline
    }
}

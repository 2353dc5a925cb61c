//! The record that a task would take next, and the snapshot of its inputs that lets that record pass an idle partition.
//!
//! That snapshot is a *horizon*. A *lane* is the sequence of records that one upstream task has written to a partition.

use highwater_base::time::Instant;

/// A record that a task could take next.
#[derive(Clone, Copy)]
pub(crate) struct Candidate {
    pub time: i64,
    pub input: usize,
    pub offset: i64,
    /// Its lane, if its input is merged.
    pub lane: Option<usize>,
}

/// How far a task's inputs reached at some moment. A lane that was idle afterwards does not hold back what came before.
pub(crate) struct Horizon {
    pub at: Instant,
    /// By input: the end of what was fetched, all of which is committed.
    pub fetched: Vec<i64>,
    /// By input: the high watermark.
    pub log_ends: Vec<i64>,
    /// By input: the highest timestamp.
    pub times: Vec<i64>,
}

impl Candidate {
    /// The time that an input must have reached before it. An earlier input wins a tie, as a table does against a stream.
    pub fn time_needed_of(self, input: usize) -> i64 {
        self.time.saturating_add((input < self.input).into())
    }
}

impl Horizon {
    /// Whether a record had been written by then.
    pub fn includes(&self, candidate: Candidate) -> bool {
        candidate.offset < self.log_ends[candidate.input]
    }

    /// Whether the inputs have got no further at a later horizon.
    pub fn covers(&self, later: &Self) -> bool {
        let reaches = |own: &[i64], other: &[i64]| own.iter().zip(other).all(|(own, other)| own >= other);
        reaches(&self.log_ends, &later.log_ends) && reaches(&self.times, &later.times)
    }
}

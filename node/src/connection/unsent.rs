//! The memory of the responses that clients have not read yet, with one budget for all shards.
//!
//! Nobody waits for this budget, since its holders may never read. When it is exceeded, the connections that have gone
//! longest without finishing a response are closed. Records in files take no memory, and do not count.
//!
//! Invariants:
//! * The holders have at most the capacity together, unless there is only one.
//! * A connection with at most [`UNCOUNTED_BYTES_MAX`] is no holder, and takes no lock.

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Mutex, MutexGuard};
use std::task::Waker;

use highwater_core::outbox::{Part, Reply};

/// The capacity of a broker's budget.
const BUDGET_BYTES: usize = 512 * 1024 * 1024;

/// What each connection may hold outside the budget.
const UNCOUNTED_BYTES_MAX: usize = 64 * 1024;

/// The budget of a broker. A clone is another handle to it.
#[derive(Clone, Debug)]
pub struct ResponseBudget(Arc<Mutex<Holders>>);

#[derive(Debug, Default)]
struct Holders {
    capacity: usize,
    bytes: usize,
    next_rank: u64,
    /// The bytes and the task of each holder. The lowest rank is evicted first.
    by_rank: BTreeMap<u64, (usize, Waker)>,
}

/// The unsent responses of one connection.
#[derive(Debug)]
pub(super) struct UnsentResponses {
    budget: ResponseBudget,
    /// The length of all responses so far.
    pushed: u64,
    /// The memory of each response, with the value of `pushed` at its end.
    responses: VecDeque<(u64, usize)>,
    bytes: usize,
    /// Its rank among the holders, which it keeps after an eviction.
    rank: Option<u64>,
}

impl ResponseBudget {
    fn with_capacity(capacity: usize) -> Self {
        Self(Arc::new(Mutex::new(Holders { capacity, ..Holders::default() })))
    }

    fn lock(&self) -> MutexGuard<'_, Holders> {
        self.0.lock().expect("a panic on a shard ends the process")
    }
}

impl Default for ResponseBudget {
    fn default() -> Self {
        Self::with_capacity(BUDGET_BYTES)
    }
}

impl Holders {
    fn new_rank(&mut self) -> u64 {
        self.next_rank += 1;
        self.next_rank
    }

    fn insert(&mut self, rank: u64, bytes: usize, task: Waker) {
        self.bytes += bytes;
        self.by_rank.insert(rank, (bytes, task));

        while self.bytes > self.capacity
            && self.by_rank.len() > 1
            && let Some((_, (bytes, evicted))) = self.by_rank.pop_first()
        {
            self.bytes -= bytes;
            evicted.wake();
        }
    }

    /// Returns the holder's task, unless it was evicted.
    fn remove(&mut self, rank: u64) -> Option<Waker> {
        let (bytes, task) = self.by_rank.remove(&rank)?;
        self.bytes -= bytes;
        Some(task)
    }
}

impl UnsentResponses {
    pub(super) fn new(budget: ResponseBudget) -> Self {
        Self { budget, pushed: 0, responses: VecDeque::new(), bytes: 0, rank: None }
    }

    /// Counts a response. `task` is woken if the connection is evicted.
    pub(super) fn push(&mut self, reply: &Reply, task: &Waker) {
        let bytes = memory_of(reply);
        self.pushed += reply.parts.iter().map(Part::len).sum::<u64>();
        self.responses.push_back((self.pushed, bytes));
        self.bytes += bytes;
        if self.bytes <= UNCOUNTED_BYTES_MAX {
            return;
        }

        let mut holders = self.budget.lock();
        if self.rank.is_none_or(|rank| holders.remove(rank).is_some()) {
            let rank = *self.rank.get_or_insert_with(|| holders.new_rank());
            holders.insert(rank, self.bytes, task.clone());
        }
    }

    /// Releases the responses that are sent completely, given the length of what is still queued.
    pub(super) fn release_sent(&mut self, queued: u64) {
        let bytes_before = self.bytes;
        let sent = self.pushed.saturating_sub(queued);
        while let Some((_, bytes)) = self.responses.pop_front_if(|(end, _)| *end <= sent) {
            self.bytes -= bytes;
        }
        let Some(rank) = self.rank.filter(|_| self.bytes < bytes_before) else { return };

        let mut holders = self.budget.lock();
        let task = holders.remove(rank);
        if self.bytes <= UNCOUNTED_BYTES_MAX {
            self.rank = None;
        } else if let Some(task) = task {
            let rank = *self.rank.insert(holders.new_rank());
            holders.insert(rank, self.bytes, task);
        }
    }

    /// Whether the connection must close, because others need its memory.
    pub(super) fn is_evicted(&self) -> bool {
        self.rank.is_some_and(|rank| !self.budget.lock().by_rank.contains_key(&rank))
    }
}

impl Drop for UnsentResponses {
    fn drop(&mut self) {
        if let Some(rank) = self.rank {
            self.budget.lock().remove(rank);
        }
    }
}

/// The memory that a response holds until it is sent.
pub fn memory_of(reply: &Reply) -> usize {
    let of_part = |part: &Part| match part {
        Part::Bytes(bytes) => size_of::<Part>() + bytes.len(),
        Part::File(_) => size_of::<Part>(),
    };
    reply.parts.iter().map(of_part).sum()
}

#[cfg(test)]
mod tests {
    use super::*;

    const LARGE: usize = 2 * UNCOUNTED_BYTES_MAX;

    fn push(connection: &mut UnsentResponses, len: usize) {
        connection.push(&vec![Part::Bytes(vec![0; len].into())].into(), Waker::noop());
    }

    /// Four connections, and a budget for three large responses.
    fn connections() -> [UnsentResponses; 4] {
        let budget = ResponseBudget::with_capacity(3 * LARGE + UNCOUNTED_BYTES_MAX);
        std::array::from_fn(|_| UnsentResponses::new(budget.clone()))
    }

    #[test]
    fn a_client_that_stops_reading_is_evicted_before_one_that_reads() {
        let mut all = connections();
        let [small, reading, stalled, new] = &mut all;
        push(small, 100);
        push(reading, LARGE);
        push(reading, LARGE);
        push(stalled, LARGE);
        reading.release_sent(LARGE as u64);
        stalled.release_sent(LARGE as u64 - 1);

        push(new, 2 * LARGE);
        assert_eq!(all.each_ref().map(UnsentResponses::is_evicted), [false, false, true, false]);
    }

    #[test]
    fn a_response_above_the_budget_is_sent_and_its_memory_returns() {
        let [mut sent, mut closed, idle, _] = connections();
        push(&mut sent, 4 * LARGE);
        assert!(!sent.is_evicted());

        sent.release_sent(0);
        push(&mut closed, LARGE);
        drop(closed);
        assert_eq!(idle.budget.lock().bytes, 0);
    }
}

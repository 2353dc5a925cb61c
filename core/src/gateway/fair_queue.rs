//! A queue that gives each waiting connection an equal share of the bytes.
//!
//! Requests of one size leave in order of arrival. A small request overtakes a large one, until its connection has
//! been served as many bytes as the large one has. With plain FIFO, a Java producer (16 KiB per batch) would get a
//! sixtieth of the throughput of a librdkafka producer (1 MB).
//!
//! The algorithm is self-clocked fair queueing.

use std::collections::BTreeMap;

/// The fixed cost of a request, so that tiny ones cannot overtake without end.
const REQUEST_COST_BYTES: u64 = 1024;

/// The queue. It is fair if each connection has at most one entry at a time.
#[derive(Debug)]
pub struct FairQueue<T> {
    entries: BTreeMap<QueuePosition, T>,
    /// The virtual time: the finish tag of the entry that was served last.
    served: u64,
    arrivals: u64,
}

/// Identifies an entry of a [`FairQueue`], and orders it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct QueuePosition {
    finish: u64,
    arrival: u64,
}

impl<T> FairQueue<T> {
    /// Adds an entry for a request of `bytes` bytes.
    pub fn push(&mut self, bytes: usize, entry: T) -> QueuePosition {
        self.arrivals += 1;
        let finish = self.served + REQUEST_COST_BYTES + bytes as u64;
        let position = QueuePosition { finish, arrival: self.arrivals };
        self.entries.insert(position, entry);
        position
    }

    /// The entry that is served next.
    pub fn first(&self) -> Option<&T> {
        self.entries.values().next()
    }

    /// Serves the first entry.
    pub fn pop(&mut self) -> Option<T> {
        let (position, entry) = self.entries.pop_first()?;
        self.served = position.finish;
        Some(entry)
    }

    /// Removes an entry without serving it. Returns `None` if it has left the queue already.
    pub fn remove(&mut self, position: QueuePosition) -> Option<T> {
        self.entries.remove(&position)
    }

    /// Whether an entry is still waiting.
    pub fn contains(&self, position: QueuePosition) -> bool {
        self.entries.contains_key(&position)
    }

    /// The number of entries.
    pub fn len(&self) -> usize {
        self.entries.len()
    }

    /// Whether nothing waits.
    pub fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }
}

impl<T> Default for FairQueue<T> {
    fn default() -> Self {
        Self { entries: BTreeMap::new(), served: 0, arrivals: 0 }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn busy_connections_are_served_equal_bytes_whatever_the_size_of_their_requests() {
        let sizes = [99 * 1024, 9 * 1024, 0];
        let mut queue = FairQueue::default();
        for (connection, size) in sizes.into_iter().enumerate() {
            queue.push(size, connection);
        }

        let mut served = [0; 3];
        for _ in 0..333 {
            let connection = queue.pop().unwrap();
            served[connection] += 1;
            queue.push(sizes[connection], connection);
        }
        assert_eq!(served, [3, 30, 300]);
    }
}

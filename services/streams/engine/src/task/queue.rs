//! The fetched records of one input. Each fetch stays in the vector in which it came, so no record is moved twice.

use std::collections::VecDeque;
use std::vec::IntoIter;

use bytes::{Bytes, BytesMut};
use highwater_wire::records::Record as Fetched;

/// Roughly the memory of a header besides its name and value.
const HEADER_BYTES: usize = 64;
/// Records that total fewer bytes are copied, since they would keep their whole fetch response in memory.
const SHARED_BYTES_MIN: usize = 512 << 10;

#[derive(Default)]
pub(super) struct Queue {
    /// It has no record only if the whole queue has none.
    first: Fetch,
    later: VecDeque<Fetch>,
    len: usize,
    bytes: usize,
    pinned_bytes: usize,
}

#[derive(Default)]
struct Fetch {
    records: IntoIter<Fetched>,
    /// Including the records already taken.
    bytes: usize,
}

impl Queue {
    pub fn len(&self) -> usize {
        self.len
    }

    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// Roughly the memory of its records.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// That, plus the records already taken, whose fetch stays in memory until its last record goes.
    pub fn pinned_bytes(&self) -> usize {
        self.pinned_bytes
    }

    #[inline]
    pub fn front(&self) -> Option<&Fetched> {
        self.first.records.as_slice().first()
    }

    pub fn back(&self) -> Option<&Fetched> {
        self.later.back().unwrap_or(&self.first).records.as_slice().last()
    }

    pub fn get(&self, index: usize) -> Option<&Fetched> {
        [&self.first].into_iter().chain(&self.later).flat_map(|fetch| fetch.records.as_slice()).nth(index)
    }

    pub fn extend(&mut self, mut records: Vec<Fetched>) {
        let bytes = records.iter().map(memory_of).sum();
        if bytes < SHARED_BYTES_MIN {
            detach(&mut records);
        }
        self.add_fetch(records, bytes);
    }

    #[inline]
    pub fn pop(&mut self) -> Option<Fetched> {
        self.bytes -= memory_of(self.front()?);
        self.len -= 1;
        if self.first.records.len() == 1 { self.pop_last_of_fetch() } else { self.first.records.next() }
    }

    /// Keeps copies of its first records, at least one and otherwise `bytes_max`. Returns the first offset given up.
    pub fn truncate(&mut self, bytes_max: usize) -> Option<i64> {
        let mut rest = std::mem::take(self);
        let mut kept = Vec::new();
        let mut bytes = 0;
        while let Some(next) = rest.front().filter(|next| bytes == 0 || bytes + memory_of(next) <= bytes_max) {
            bytes += memory_of(next);
            kept.extend(rest.pop());
        }

        detach(&mut kept);
        self.add_fetch(kept, bytes);
        rest.front().map(|record| record.offset)
    }

    pub fn check(&self) {
        assert_eq!(self.is_empty(), self.front().is_none(), "a fetch goes with its last record");
        assert_eq!(self.is_empty(), self.bytes == 0, "only queued records take memory");
        assert_eq!(self.is_empty(), self.pinned_bytes == 0, "only queued records keep a fetch in memory");
    }

    fn add_fetch(&mut self, records: Vec<Fetched>, bytes: usize) {
        if records.is_empty() {
            return;
        }
        self.len += records.len();
        self.bytes += bytes;
        self.pinned_bytes += bytes;

        let fetch = Fetch { records: records.into_iter(), bytes };
        if self.front().is_none() { self.first = fetch } else { self.later.push_back(fetch) }
    }

    #[cold]
    fn pop_last_of_fetch(&mut self) -> Option<Fetched> {
        let mut ended = std::mem::replace(&mut self.first, self.later.pop_front().unwrap_or_default());
        self.pinned_bytes -= ended.bytes;
        ended.records.next()
    }
}

/// Copies the bytes of records out of their fetch.
fn detach(records: &mut Vec<Fetched>) {
    fn parts(record: &mut Fetched) -> impl Iterator<Item = &mut Bytes> {
        let headers = record.headers.iter_mut().map(|(_, value)| value);
        [&mut record.key, &mut record.value].into_iter().chain(headers).flatten()
    }

    records.shrink_to_fit();
    let mut copy = BytesMut::with_capacity(records.iter_mut().flat_map(parts).map(|part| part.len()).sum());
    for part in records.iter_mut().flat_map(parts) {
        copy.extend_from_slice(part);
        *part = copy.split().freeze();
    }
}

#[inline]
pub(crate) fn memory_of(record: &Fetched) -> usize {
    let len = |bytes: &Option<Bytes>| bytes.as_ref().map_or(0, Bytes::len);
    let headers: usize = record.headers.iter().map(|(name, value)| HEADER_BYTES + name.len() + len(value)).sum();
    size_of::<Fetched>() + len(&record.key) + len(&record.value) + headers
}

#[cfg(test)]
mod tests {
    use super::*;

    const RECORD_BYTES: usize = size_of::<Fetched>();

    fn three_fetches() -> Queue {
        let mut queue = Queue::default();
        for offsets in [0..2, 2..2, 2..5, 5..6] {
            queue.extend(offsets.map(|offset| Fetched { offset, ..Fetched::default() }).collect());
        }
        queue
    }

    #[test]
    fn a_fetch_is_pinned_until_its_own_last_record_is_taken() {
        let mut queue = three_fetches();
        for (offset, pinned) in (0..).zip([6, 4, 4, 4, 1, 0]) {
            assert_eq!(queue.pop().unwrap().offset, offset);
            assert_eq!(queue.pinned_bytes(), pinned * RECORD_BYTES);
            queue.check();
        }
    }

    #[test]
    fn truncation_keeps_at_least_one_record() {
        for (room, last, given_up) in [(0, 0, Some(1)), (3, 2, Some(3)), (6, 5, None)] {
            let mut queue = three_fetches();
            assert_eq!(queue.truncate(room * RECORD_BYTES), given_up);
            assert_eq!(queue.back().unwrap().offset, last);
            assert_eq!(queue.pinned_bytes(), queue.len() * RECORD_BYTES);
        }
    }
}

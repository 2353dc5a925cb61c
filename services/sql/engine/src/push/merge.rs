//! Merges the partitions of a push query by event time, each in its own order.
//!
//! A *reading* asks the brokers for the end offsets of all partitions. A record is *held* while it waits for readings,
//! which show whether a partition with an empty queue has records that could be older.
//!
//! A record that is *ahead* of the wall clock says nothing about the time of its partition. As in a task of Streams, it
//! is ordered by its *successor*, the next record that is not ahead. A queue without one counts as empty for the others.
//!
//! Invariants:
//! * No record is taken while a partition with an empty queue is known to have more, or its writers are behind it.
//! * If order matters, a record is taken only when every partition has one, or when the partitions' ends were read at
//!   least [`HOLD_MS`] after it was written. An older record that is written later than that may be late.
//! * If order matters, a record waits for the open transaction of a partition that has not passed its time.
//! * With an idle time, a record also waits until every partition has reached its time, or has not grown for that long.

use std::collections::VecDeque;

use highwater_streams_engine::RawRecord;

/// The least time between two readings of the partitions' ends.
const HOLD_MS: u64 = 500;

pub(super) struct Merge {
    inputs: Vec<Input>,
    /// Whether the result depends on the order between partitions, as with windows and joins.
    is_ordered: bool,
    /// For how long a partition that has stopped growing still holds back later records of the others.
    idle_ms: Option<u32>,
    ends_read_at_ms: Option<i64>,
    /// Records beyond this are ahead.
    time_max: i64,
}

#[derive(Default)]
struct Input {
    /// With their event times as timestamps.
    queue: VecDeque<RawRecord>,
    /// How many records at the front of the queue are ahead.
    ahead: usize,
    /// The offset that is fetched next.
    next: i64,
    /// The partition's end at the last reading.
    end: i64,
    /// The same with the records of open transactions, or 0 if order does not matter.
    high_watermark: i64,
    /// Its end at the reading before. The records from here on are held.
    held_from: i64,
    /// The records before this only fill a table. They come first, and show no rows.
    shown_from: i64,
    /// The lowest timestamp to expect after the queue, if its writers report their progress.
    next_time: Option<i64>,
    /// The highest timestamp that was taken, and was not ahead.
    time: Option<i64>,
    /// The time of the last reading that found it longer, or else that of the first.
    grown_at_ms: Option<i64>,
}

/// The next record.
pub(super) struct Taken {
    pub index: usize,
    pub record: RawRecord,
    pub is_shown: bool,
}

impl Merge {
    pub fn new(is_ordered: bool) -> Self {
        Self { inputs: Vec::new(), is_ordered, idle_ms: None, ends_read_at_ms: None, time_max: i64::MAX }
    }

    pub fn is_ordered(&self) -> bool {
        self.is_ordered
    }

    /// Sets the time beyond which a record is ahead.
    pub fn set_time_max(&mut self, time_max: i64) {
        self.time_max = time_max;
        for input in &mut self.inputs {
            input.ahead = 0;
            input.find_successor(time_max);
        }
    }

    pub fn set_idle_time(&mut self, idle_ms: Option<u32>) {
        self.idle_ms = idle_ms;
    }

    /// Lets the held records pass, since no others will come.
    pub fn stop_holding(&mut self) {
        self.is_ordered = false;
    }

    /// Adds a partition. The earlier one wins a tie of times.
    pub fn add_input(&mut self, next: i64, end: i64, shown_from: i64) {
        self.inputs.push(Input { next, end, held_from: end, shown_from, ..Input::default() });
    }

    pub fn input_count(&self) -> usize {
        self.inputs.len()
    }

    pub fn handle_records(&mut self, index: usize, records: Vec<RawRecord>, next: i64) {
        let input = &mut self.inputs[index];
        input.queue.extend(records);
        input.next = next;
        input.find_successor(self.time_max);
        self.check();
    }

    pub fn set_next_time(&mut self, index: usize, time: Option<i64>) {
        self.inputs[index].next_time = time;
    }

    pub fn handle_ends(&mut self, ends: &[i64], now_ms: i64) {
        assert_eq!(ends.len(), self.inputs.len(), "the ends of all partitions are read together");
        for (input, end) in self.inputs.iter_mut().zip(ends) {
            if *end > input.end || input.grown_at_ms.is_none() {
                input.grown_at_ms = Some(now_ms);
            }
            input.held_from = input.end;
            input.end = input.end.max(*end);
        }
        self.ends_read_at_ms = Some(now_ms);
        self.check();
    }

    pub fn handle_high_watermarks(&mut self, high_watermarks: &[i64]) {
        for (input, high_watermark) in self.inputs.iter_mut().zip(high_watermarks) {
            input.high_watermark = *high_watermark;
        }
    }

    /// Whether [`handle_ends`](Self::handle_ends) is due, because records are held.
    pub fn needs_ends(&self, now_ms: i64) -> bool {
        self.may_read_ends(now_ms) && (0..self.inputs.len()).any(|index| self.is_held(index))
    }

    pub fn may_read_ends(&self, now_ms: i64) -> bool {
        self.ends_read_at_ms.is_none_or(|read_at| now_ms.abs_diff(read_at) >= HOLD_MS)
    }

    pub fn is_empty(&self) -> bool {
        self.inputs.iter().all(|input| input.queue.is_empty())
    }

    pub fn has_queued(&self, index: usize) -> bool {
        !self.inputs[index].queue.is_empty()
    }

    /// Whether the results of a record are shown. Otherwise it only fills a table.
    pub fn is_shown(&self, index: usize, offset: i64) -> bool {
        offset >= self.inputs[index].shown_from
    }

    pub fn is_fetched(&self, index: usize) -> bool {
        self.inputs[index].next >= self.inputs[index].end
    }

    /// Whether every partition is fetched up to the end that was last read.
    pub fn is_at_end(&self) -> bool {
        self.inputs.iter().all(|input| input.next >= input.end)
    }

    /// Whether all records were taken, and the readings show that no partition has grown for this long.
    pub fn is_quiet_for(&self, period_ms: u32) -> bool {
        // Records beyond the end have come after the last reading.
        let is_quiet =
            |input: &Input| input.next == input.end && !input.has_unfetched() && self.has_rested(input, period_ms);
        self.is_empty() && self.inputs.iter().all(is_quiet)
    }

    /// The lowest timestamp to expect of the records that are known and not taken yet.
    pub fn next_time(&self) -> i64 {
        let next_time = |input: &Input| {
            let unfetched = input.has_unfetched().then(|| input.time.unwrap_or(-1));
            input.order_time().or(unfetched).or(input.next_time)
        };
        self.inputs.iter().filter_map(next_time).min().unwrap_or(i64::MAX)
    }

    pub fn take(&mut self) -> Option<Taken> {
        let index = self.choose()?;
        let input = &mut self.inputs[index];
        let record = input.queue.pop_front()?;

        if input.ahead == 0 {
            input.time = input.time.max(Some(record.timestamp));
        }
        input.ahead = input.ahead.saturating_sub(1);
        input.find_successor(self.time_max);
        Some(Taken { index, is_shown: record.offset >= input.shown_from, record })
    }

    /// The partition whose first record comes next, unless that must wait.
    fn choose(&self) -> Option<usize> {
        if self.inputs.iter().any(|input| input.queue.is_empty() && input.next < input.end) {
            return None;
        }

        let heads = self.inputs.iter().enumerate().filter_map(|(index, input)| {
            let head = input.queue.front()?;
            Some((head.offset >= input.shown_from, input.order_time().unwrap_or(head.timestamp), index))
        });
        let (is_shown, _, first) = heads.clone().min()?;
        if !is_shown || self.may_take(first) {
            return Some(first);
        }

        // A partition is fetched only when its queue is empty, so records without a successor cannot wait for one.
        let (.., ahead) = heads.filter(|(.., index)| self.inputs[*index].order_time().is_none()).min()?;
        self.may_take(ahead).then_some(ahead)
    }

    fn may_take(&self, index: usize) -> bool {
        let expects_earlier = self.inputs[index].order_time().is_some_and(|time| self.expects_earlier(time, index));
        !expects_earlier && !self.is_held(index)
    }

    /// Whether another partition is known to have more, or its writers have yet to reach a record of this one.
    fn expects_earlier(&self, time: i64, index: usize) -> bool {
        self.exhausted_besides(index).any(|(other, input)| {
            input.next < input.end || input.next_time.is_some_and(|next_time| (next_time, other) < (time, index))
        })
    }

    fn is_held(&self, index: usize) -> bool {
        let input = &self.inputs[index];
        let Some(head) = input.queue.front().filter(|head| self.is_ordered && head.offset >= input.shown_from) else {
            return false;
        };

        let time = input.order_time();
        self.exhausted_besides(index).any(|(_, other)| {
            // Records without a successor would wait for each other, since their partitions are not fetched.
            let is_in_transaction = other.has_unfetched() && (time.is_some() || other.queue.is_empty());
            head.offset >= input.held_from
                || is_in_transaction && other.time.is_none_or(|reached| reached <= time.unwrap_or(head.timestamp))
                || time.is_some_and(|time| self.may_have_paused(other, time))
        })
    }

    /// The other partitions whose queues do not show which time comes next.
    fn exhausted_besides(&self, index: usize) -> impl Iterator<Item = (usize, &Input)> {
        self.inputs.iter().enumerate().filter(move |(other, input)| *other != index && input.order_time().is_none())
    }

    /// Whether a partition is behind a time and not idle yet, while no writer reports how far it has got.
    fn may_have_paused(&self, input: &Input, time: i64) -> bool {
        let is_behind = input.next_time.is_none() && input.time < Some(time);
        is_behind && self.idle_ms.is_some_and(|idle_ms| !self.has_rested(input, idle_ms))
    }

    fn has_rested(&self, input: &Input, period_ms: u32) -> bool {
        let readings = self.ends_read_at_ms.zip(input.grown_at_ms);
        readings.is_some_and(|(read_at, grown_at)| read_at.abs_diff(grown_at) >= u64::from(period_ms))
    }

    fn check(&self) {
        for input in &self.inputs {
            assert!(input.held_from <= input.end, "a record is released only after a reading of the ends has seen it");
            assert!(input.shown_from <= input.held_from, "the records that fill a table are never held");
        }
    }
}

impl Input {
    /// The time by which the first record is ordered: its own, or its successor's.
    fn order_time(&self) -> Option<i64> {
        self.queue.get(self.ahead).map(|record| record.timestamp)
    }

    fn find_successor(&mut self, time_max: i64) {
        while self.order_time().is_some_and(|time| time > time_max) {
            self.ahead += 1;
        }
    }

    /// Whether the last reading has found records that are not fetched, be they committed or not.
    fn has_unfetched(&self) -> bool {
        self.next < self.end.max(self.high_watermark)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn with_ends(is_ordered: bool, ends: &[i64]) -> Merge {
        let mut merge = Merge::new(is_ordered);
        for end in ends {
            merge.add_input(0, *end, 0);
        }
        merge
    }

    fn fetch(merge: &mut Merge, index: usize, times: &[i64]) {
        let records =
            (0..).zip(times).map(|(offset, time)| RawRecord { offset, timestamp: *time, ..Default::default() });
        merge.handle_records(index, records.collect(), times.len() as i64);
    }

    fn times(merge: &mut Merge) -> Vec<i64> {
        std::iter::from_fn(|| merge.take()).map(|taken| taken.record.timestamp).collect()
    }

    #[test]
    fn a_backlog_waits_for_its_slowest_partition_but_not_for_an_empty_one() {
        let mut merge = with_ends(true, &[2, 2, 0]);
        fetch(&mut merge, 0, &[20, 40]);
        assert!(merge.take().is_none());

        fetch(&mut merge, 1, &[10, 30]);
        assert_eq!(times(&mut merge), [10, 20, 30, 40]);
    }

    #[test]
    fn a_new_record_waits_for_older_ones_that_are_written_just_after_it() {
        let mut merge = with_ends(true, &[0, 0, 0]);
        fetch(&mut merge, 0, &[20]);
        assert!(merge.needs_ends(0));
        merge.handle_ends(&[1, 0, 0], 0);
        assert!(merge.take().is_none() && !merge.needs_ends(499));

        merge.handle_ends(&[1, 1, 0], 500);
        assert!(merge.take().is_none());
        fetch(&mut merge, 1, &[10]);
        merge.handle_ends(&[1, 1, 0], 1000);
        assert_eq!(times(&mut merge), [10, 20]);
        assert!(!merge.needs_ends(9000));
    }

    #[test]
    fn a_paused_producer_is_waited_for_until_its_partition_is_idle() {
        let mut merge = with_ends(true, &[1, 0]);
        merge.set_idle_time(Some(5000));
        fetch(&mut merge, 0, &[20]);
        for now_ms in [0, 500, 4000] {
            assert!(merge.take().is_none() && merge.needs_ends(now_ms));
            merge.handle_ends(&[1, 0], now_ms);
        }

        fetch(&mut merge, 1, &[10]);
        merge.handle_ends(&[1, 1], 4500);
        merge.handle_ends(&[1, 1], 9000);
        assert_eq!(times(&mut merge), [10]);
        merge.handle_ends(&[1, 1], 9500);
        assert_eq!(times(&mut merge), [20]);
    }

    #[test]
    fn a_record_that_is_ahead_is_ordered_by_its_successor_or_makes_way_for_the_next_fetch() {
        let mut merge = with_ends(true, &[4, 3]);
        merge.set_time_max(100);
        fetch(&mut merge, 0, &[900, 20, 901]);
        fetch(&mut merge, 1, &[10, 15, 30]);
        assert_eq!(times(&mut merge), [10, 15, 900, 20, 901]);
    }

    #[test]
    fn only_a_reading_shows_that_the_input_is_quiet() {
        let mut merge = with_ends(true, &[0]);
        merge.handle_ends(&[0], 0);
        merge.handle_ends(&[0], 10_000);
        assert!(merge.is_quiet_for(10_000));

        fetch(&mut merge, 0, &[20]);
        assert_eq!(times(&mut merge), [20]);
        for now_ms in [10_500, 20_000, 20_500] {
            assert!(!merge.is_quiet_for(10_000));
            merge.handle_ends(&[1], now_ms);
        }
        assert!(merge.is_quiet_for(10_000));
    }

    #[test]
    fn nothing_is_held_with_one_partition_or_if_order_does_not_matter() {
        for mut merge in [with_ends(true, &[0]), with_ends(false, &[0, 0])] {
            fetch(&mut merge, 0, &[20, 10]);
            assert_eq!(times(&mut merge), [20, 10]);
        }
    }
}

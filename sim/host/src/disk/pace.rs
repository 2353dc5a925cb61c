//! The latency of the disk calls that block a shard's thread, the disk's write rate, and the periods in which it hangs.

use std::time::Duration;

use crate::clock::SimTime;

/// The bytes that a device writes for one thread before it serves the next.
const PORTION_BYTES: u64 = 8 * 1024;

/// Counts of disk calls.
#[derive(Clone, Copy, Debug, Default)]
pub struct Calls {
    /// Read-only calls.
    pub reads: u64,
    /// Calls that change files or directories.
    pub changes: u64,
    /// Calls that wait for the device, as a sync does. The `Disk` contract allows none.
    pub syncs: u64,
}

/// The calls that a hung disk blocks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Hang {
    /// Syncs.
    Syncs,
    /// Syncs, and all calls that change something.
    Changes,
    /// All calls.
    All,
}

/// A disk's current latency, and how long it hangs.
#[derive(Clone, Copy, Debug)]
pub struct Pace {
    /// The latency of a call that changes something. If it is zero, all calls return at once.
    pub call: Duration,
    hang: Hang,
    hangs_until: SimTime,
    /// When the device has written what it was given.
    busy_until: SimTime,
}

impl Calls {
    /// The calls since an earlier count.
    pub fn since(self, earlier: Self) -> Self {
        Self {
            reads: self.reads - earlier.reads,
            changes: self.changes - earlier.changes,
            syncs: self.syncs - earlier.syncs,
        }
    }

    fn meet(self, hang: Hang) -> bool {
        match hang {
            Hang::Syncs => self.syncs > 0,
            Hang::Changes => self.changes > 0,
            Hang::All => self.changes + self.reads > 0,
        }
    }
}

impl Pace {
    /// A disk that does not hang.
    pub fn new(call: Duration) -> Self {
        Self { call, hang: Hang::Syncs, hangs_until: SimTime::default(), busy_until: SimTime::default() }
    }

    /// Queues the next portion of `bytes` on a device of this rate, and subtracts it. Returns when it is written.
    pub fn write_portion(&mut self, bytes: &mut u64, bytes_per_s: u64, now: SimTime) -> SimTime {
        let portion = PORTION_BYTES.min(*bytes);
        *bytes -= portion;
        self.busy_until = self.busy_until.max(now) + Duration::from_micros(portion * 1_000_000 / bytes_per_s);
        self.busy_until
    }

    /// Whether a write has to queue behind another.
    pub fn is_busy(&self, now: SimTime) -> bool {
        self.busy_until > now
    }

    /// Hangs the disk until the given time.
    pub fn hang(&mut self, hang: Hang, until: SimTime) {
        (self.hang, self.hangs_until) = (hang, until);
    }

    /// When a sync due now completes, if the disk hangs.
    pub fn hangs_until(&self, now: SimTime) -> Option<SimTime> {
        Some(self.hangs_until).filter(|until| *until > now)
    }

    /// Whether more hangs than syncs.
    pub fn calls_hang(&self, now: SimTime) -> bool {
        self.hang != Hang::Syncs && self.hangs_until(now).is_some()
    }

    /// When a read due now completes, if reads hang.
    pub fn reads_hang_until(&self, now: SimTime) -> Option<SimTime> {
        self.hangs_until(now).filter(|_| self.hang == Hang::All)
    }

    /// When calls issued now return; `None` if they return at once.
    pub fn returns(&self, calls: Calls, now: SimTime) -> Option<SimTime> {
        let begins = self.hangs_until(now).filter(|_| calls.meet(self.hang));
        let takes = self.call * calls.changes as u32;
        match begins {
            None if takes.is_zero() => None,
            _ => Some(begins.unwrap_or(now) + takes),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_small_write_waits_for_one_portion_of_a_large_one() {
        let mut pace = Pace::new(Duration::ZERO);
        let mut large = 3 * PORTION_BYTES;
        let mut small = PORTION_BYTES / 2;
        assert_eq!(pace.write_portion(&mut large, PORTION_BYTES, SimTime(0)), SimTime(1_000_000_000));
        assert_eq!(pace.write_portion(&mut small, PORTION_BYTES, SimTime(0)), SimTime(1_500_000_000));
        assert_eq!((large, small), (2 * PORTION_BYTES, 0));
    }

    #[test]
    fn a_disk_that_hangs_keeps_whom_it_concerns_waiting() {
        const NOW: SimTime = SimTime(5);
        let (read, change) = (Calls { reads: 1, changes: 0, syncs: 0 }, Calls { reads: 0, changes: 1, syncs: 0 });
        let returns = |hang, calls| {
            let mut pace = Pace::new(Duration::ZERO);
            pace.hang(hang, SimTime(9));
            pace.returns(calls, NOW).is_some()
        };
        assert_eq!([read, change].map(|calls| returns(Hang::Syncs, calls)), [false, false]);
        assert_eq!([read, change].map(|calls| returns(Hang::Changes, calls)), [false, true]);
        assert_eq!([read, change].map(|calls| returns(Hang::All, calls)), [true, true]);
    }

    #[test]
    fn calls_take_time_where_any_does() {
        let returns =
            |call| Pace::new(Duration::from_nanos(call)).returns(Calls { reads: 7, changes: 3, syncs: 0 }, SimTime(1));
        assert_eq!(returns(0), None);
        assert_eq!(returns(10), Some(SimTime(31)));
    }
}

//! Makes a task wait that is far ahead of its peers, since the readers must buffer all that it writes meanwhile.
//!
//! Peers are the tasks of one sub-topology. Each commits its *pace* with its offsets: its time, if it has work that
//! waits for no other task. The task with the lowest pace therefore can always go on, also in a cycle.

use std::collections::VecDeque;

/// Beyond this many, a commit replaces the last mark.
const MARKS_MAX: usize = 1024;

pub(crate) struct Throttle {
    /// How many bytes the task may write beyond the time of its slowest peer.
    quota: u64,
    written: u64,
    /// Of those, the bytes that no peer holds back.
    released: u64,
    /// The time and `written` at each commit that a peer has yet to reach.
    marks: VecDeque<(i64, u64)>,
    /// The lowest pace of the peers when they were last asked.
    slowest: i64,
}

impl Throttle {
    pub fn new(quota: usize) -> Self {
        Self { quota: quota as u64, written: 0, released: 0, marks: VecDeque::new(), slowest: -1 }
    }

    pub fn note_written(&mut self, bytes: usize) {
        self.written += bytes as u64;
    }

    /// The task commits at a time.
    pub fn mark(&mut self, time: i64) {
        if self.marks.len() == MARKS_MAX {
            self.marks.pop_back();
        }
        self.marks.push_back((time, self.written));
        self.release_up_to(self.slowest);
    }

    /// Takes the lowest pace of the peers, if any has one.
    pub fn handle_pace(&mut self, slowest: Option<i64>) {
        self.slowest = slowest.unwrap_or(-1);
        if slowest.is_none() {
            self.marks.clear();
            self.released = self.written;
        }
        self.release_up_to(self.slowest);
    }

    /// Whether the peers should be asked, so that the task need not wait.
    pub fn needs_pace(&self) -> bool {
        self.written - self.released > self.quota / 4
    }

    pub fn must_wait(&self) -> bool {
        self.written - self.released > self.quota
    }

    fn release_up_to(&mut self, time: i64) {
        while let Some((_, written)) = self.marks.pop_front_if(|(marked, _)| *marked <= time) {
            self.released = written;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// It has written 60 bytes by each of the times 10, 20 and 30.
    fn ahead() -> Throttle {
        let mut throttle = Throttle::new(100);
        for time in [10, 20, 30] {
            throttle.note_written(60);
            throttle.mark(time);
        }
        throttle
    }

    #[test]
    fn a_task_waits_until_its_slowest_peer_is_within_the_quota() {
        let mut throttle = ahead();
        throttle.handle_pace(Some(19));
        assert!(throttle.must_wait());
        throttle.handle_pace(Some(20));
        assert!(!throttle.must_wait());
    }

    #[test]
    fn peers_without_work_hold_nobody_back() {
        let mut throttle = ahead();
        throttle.handle_pace(None);
        assert!(!throttle.must_wait() && !throttle.needs_pace());
    }
}

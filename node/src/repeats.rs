//! Rate-limits repeated log lines.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::time::Duration;

use tokio::time::Instant;

/// For how long a line is not written again.
const PERIOD: Duration = Duration::from_secs(10);
/// How many different lines are written in that time.
const LINES_MAX: usize = 16;

/// The lines of one kind that one thread has written lately.
#[derive(Debug, Default)]
pub struct Repeats(RefCell<Period>);

#[derive(Debug, Default)]
struct Period {
    since: Option<Instant>,
    written: BTreeSet<String>,
    left_out: u64,
}

impl Repeats {
    /// Counts a line. If it is to be written, returns how many were left out since the last one that was.
    pub fn count(&self, now: Instant, line: String) -> Option<u64> {
        let period = &mut *self.0.borrow_mut();
        if period.since.is_none_or(|since| now.duration_since(since) >= PERIOD) {
            period.since = Some(now);
            period.written.clear();
        }
        if period.written.len() < LINES_MAX && period.written.insert(line) {
            return Some(std::mem::take(&mut period.left_out));
        }
        period.left_out += 1;
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_repeated_line_hides_no_other_and_a_flood_is_counted() {
        let (repeats, now) = (Repeats::default(), Instant::now());
        let count = |line: &str| repeats.count(now, line.to_owned());
        assert_eq!([count("a"), count("a"), count("b")], [Some(0), None, Some(1)]);
        assert_eq!((0..100).filter_map(|number| count(&number.to_string())).count(), LINES_MAX - 2);
        assert_eq!(repeats.count(now + PERIOD, "a".to_owned()), Some(102 - LINES_MAX as u64));
    }
}

//! Divides time into *panes*, at each start and each end of a window. The records of a pane are in the same windows.

use crate::Windows;

/// The panes of tumbling or hopping windows.
#[derive(Clone, Copy)]
pub(super) struct Panes {
    size: i64,
    advance: i64,
    grace: i64,
    /// How long after the start of a window an earlier one ends.
    end_offset: i64,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct Pane {
    pub start: i64,
    /// The stream time at which the first of its windows closes.
    pub late_from: i64,
}

impl Panes {
    pub fn of(Windows { size, advance, grace, .. }: Windows) -> Self {
        // The builder reports sliding windows and those that do not advance.
        let advance = advance.unwrap_or(size).max(1);
        Self { size, advance, grace, end_offset: size % advance }
    }

    /// The most windows that one pane is in.
    pub fn overlap(self) -> usize {
        (self.size as usize).div_ceil(self.advance as usize)
    }

    #[inline]
    pub fn at(self, time: i64) -> Pane {
        let window_start = time - time % self.advance;
        let window_end = window_start + self.end_offset;
        let (start, next_end) =
            if time < window_end { (window_start, window_end) } else { (window_end, window_end + self.advance) };

        // No window starts before the epoch.
        Pane { start, late_from: next_end.max(self.size) + self.grace }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn a_pane_ends_wherever_a_window_starts_or_ends() {
        let ms = Duration::from_millis;
        let panes = Panes::of(Windows::hopping(ms(25), ms(10)).grace(ms(1)));
        for (time, start, late_from) in [(0, 0, 26), (30, 30, 36), (34, 30, 36), (35, 35, 46), (40, 40, 46)] {
            assert_eq!(panes.at(time), Pane { start, late_from }, "at {time}");
        }
    }
}

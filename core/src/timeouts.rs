//! Combines the timeouts of a state machine's parts.

use crate::time::{Instant, Reason};

/// The earliest timeout; of equal ones, the first.
///
/// Drivers poll after every turn. Inlined, this loop compares integers in registers, whereas `min` over the pairs copies
/// each of them through memory and compares their texts.
#[inline(always)]
pub(crate) fn earliest<const N: usize>(timeouts: &[Option<(Instant, Reason)>; N]) -> Option<(Instant, Reason)> {
    let mut found: Option<(Instant, Reason)> = None;
    for timeout in timeouts {
        if timeout.is_some_and(|(at, _)| found.is_none_or(|(first, _)| at < first)) {
            found = *timeout;
        }
    }
    found
}

//! The simulated time that closures take.
//!
//! A run has one thread, and one program runs at a time. Its closures add to a counter, and its process is then blocked
//! for that long.

use std::cell::Cell;
use std::time::Duration;

thread_local! {
    static SPENT: Cell<Duration> = const { Cell::new(Duration::ZERO) };
}

/// Lets simulated time pass inside a closure.
pub fn spend(duration: Duration) {
    SPENT.set(SPENT.get() + duration);
}

/// The time that all closures on this thread have spent. Only differences have a meaning.
pub(crate) fn spent() -> Duration {
    SPENT.get()
}

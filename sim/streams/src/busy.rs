//! The simulated time that closures take.
//!
//! A run has one thread, and one program runs at a time. Its closures add to a counter, and its process is then blocked
//! for that long.

use std::cell::Cell;
use std::sync::Mutex;
use std::time::Duration;

use highwater_sim::rng::{Concern, Stream};
use highwater_streams_engine::Driver;

const CALL_LATENCY_MS_MAX: u64 = 30;

thread_local! {
    static SPENT: Cell<Duration> = const { Cell::new(Duration::ZERO) };
}

/// Shows a program the time that its closures have spent, and draws that of its asynchronous calls.
pub(crate) struct SimDriver(Mutex<Stream>);

impl SimDriver {
    pub fn new(seed: u64) -> Self {
        Self(Mutex::new(Stream::new(seed, Concern::Client, 0)))
    }
}

impl Driver for SimDriver {
    fn elapsed(&self) -> Duration {
        spent()
    }

    fn call_latency(&self) -> Duration {
        Duration::from_millis(self.0.lock().expect("a draw does not panic").between(0, CALL_LATENCY_MS_MAX))
    }
}

/// Lets simulated time pass inside a closure.
pub fn spend(duration: Duration) {
    SPENT.set(SPENT.get() + duration);
}

/// The time that all closures on this thread have spent. Only differences have a meaning.
pub(crate) fn spent() -> Duration {
    SPENT.get()
}

//! The retry loop of admin requests. Callers supply the clock, and decide which outcomes are transient.

use std::time::Duration;

use highwater_base::time::Instant;

use crate::Runtime;

/// For how long, and how often, a request is repeated.
#[derive(Clone, Copy, Debug)]
pub struct Retry<B = Duration> {
    /// Counts from the start of the first attempt. No pause begins after it, and it interrupts no attempt.
    pub timeout: Duration,
    /// The pauses between attempts.
    pub backoff: B,
}

/// A [`Retry`] that has started.
#[derive(Debug)]
pub struct Attempts<B> {
    deadline: Instant,
    backoff: B,
}

/// The pauses of a [`Retry`]: a fixed duration, or a function that returns each one.
pub trait Backoff {
    /// The pause before the next attempt.
    fn next_pause(&mut self) -> Duration;
}

/// The clock of a [`Retry`]. Unlike those of a [`Runtime`], its futures may be `Send`.
pub trait Timer {
    /// Reads the monotonic clock.
    fn instant(&self) -> Instant;

    /// Completes after a duration.
    fn sleep(&self, duration: Duration) -> impl Future<Output = ()>;
}

impl Retry {
    /// Retries whose last pause ends before `timeout`.
    pub const fn within(timeout: Duration, backoff: Duration) -> Self {
        Self { timeout: timeout.saturating_sub(backoff), backoff }
    }
}

impl<B: Backoff> Retry<B> {
    /// Returns the first outcome that is not transient, or the last one after the timeout.
    ///
    /// The compiler cannot prove this future `Send` if `attempt` borrows. [`start`](Self::start) has no such limit.
    pub async fn run<T>(
        self,
        timer: &(impl Timer + ?Sized),
        mut attempt: impl AsyncFnMut() -> T,
        is_transient: impl Fn(&T) -> bool,
    ) -> T {
        let mut attempts = self.start(timer);
        loop {
            let outcome = attempt().await;
            if !is_transient(&outcome) || !attempts.back_off(timer).await {
                return outcome;
            }
        }
    }

    /// Starts the timeout, for a caller that makes the attempts itself.
    pub fn start(self, timer: &(impl Timer + ?Sized)) -> Attempts<B> {
        Attempts { deadline: timer.instant() + self.timeout, backoff: self.backoff }
    }
}

impl<B: Backoff> Attempts<B> {
    /// Waits for the next attempt. After the timeout it returns false at once.
    pub async fn back_off(&mut self, timer: &(impl Timer + ?Sized)) -> bool {
        let Some(pause) = self.next_pause(timer) else { return false };
        timer.sleep(pause).await;
        true
    }

    /// The pause before the next attempt, for a caller that blocks its thread. `None` after the timeout.
    pub fn next_pause(&mut self, timer: &(impl Timer + ?Sized)) -> Option<Duration> {
        (timer.instant() < self.deadline).then(|| self.backoff.next_pause())
    }
}

impl Backoff for Duration {
    fn next_pause(&mut self) -> Duration {
        *self
    }
}

impl<F: FnMut() -> Duration> Backoff for F {
    fn next_pause(&mut self) -> Duration {
        self()
    }
}

impl<R: Runtime + ?Sized> Timer for R {
    fn instant(&self) -> Instant {
        self.now().mono
    }

    fn sleep(&self, duration: Duration) -> impl Future<Output = ()> {
        self.sleep_until(self.instant() + duration)
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;
    use std::pin::pin;
    use std::task::{Context, Poll, Waker};

    use super::*;

    /// A clock that skips each pause.
    struct Skipping(Cell<Instant>);

    impl Timer for Skipping {
        fn instant(&self) -> Instant {
            self.0.get()
        }

        async fn sleep(&self, duration: Duration) {
            self.0.update(|now| now + duration);
        }
    }

    #[test]
    fn attempts_end_with_a_final_outcome_or_the_timeout() {
        let check = |retry: Retry, transient_until_ns: u64, last_attempt_ns: u64| {
            let timer = Skipping(Cell::default());
            let run = retry.run(&timer, async || timer.instant().0, |at_ns| *at_ns < transient_until_ns);
            assert_eq!(pin!(run).poll(&mut Context::from_waker(Waker::noop())), Poll::Ready(last_attempt_ns));
        };
        let timeout = Duration::from_nanos(25);
        let backoff = Duration::from_nanos(10);

        check(Retry { timeout, backoff }, 0, 0);
        check(Retry { timeout, backoff }, 5, 10);
        check(Retry { timeout, backoff }, 99, 30);
        check(Retry::within(timeout, backoff), 99, 20);
    }
}

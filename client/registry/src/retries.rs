//! Retries for callers that may block for long, and have no retries of their own.
//!
//! SQL also consults the registry where it can do without, so one that is absent or stays down must fail at once.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use highwater_http::Response;

/// How long an attempt may take, and for how long new ones begin. The brokers' registry gives most calls 10 s.
pub(crate) const RETRY_TIMEOUT: Duration = Duration::from_secs(15);
const RETRY_PAUSE: Duration = Duration::from_millis(250);

/// What earlier requests have shown about a registry.
#[derive(Default)]
pub(crate) struct Retries {
    has_responded: AtomicBool,
    /// Whether the last request has ended with a transient failure.
    is_down: AtomicBool,
}

impl Retries {
    pub(crate) fn run(&self, mut attempt: impl FnMut() -> Result<Response, String>) -> Result<Response, String> {
        let began = Instant::now();
        loop {
            let outcome = attempt();
            self.has_responded.fetch_or(outcome.is_ok(), Ordering::Relaxed);

            let is_transient = matches!(outcome, Err(_) | Ok(Response { status: 408 | 429 | 500 | 502..=504, .. }));
            let may_recover = self.has_responded.load(Ordering::Relaxed) && !self.is_down.load(Ordering::Relaxed);
            if !is_transient || !may_recover || began.elapsed() >= RETRY_TIMEOUT {
                self.is_down.store(is_transient, Ordering::Relaxed);
                return outcome;
            }
            std::thread::sleep(RETRY_PAUSE);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The final status, given that of each attempt. `None` is no response.
    fn status_after(attempts: &[Option<u16>]) -> Option<u16> {
        let mut attempts = attempts.iter().copied();
        let outcome = Retries::default().run(|| attempts.next().unwrap().map(Response::empty).ok_or_else(String::new));
        outcome.ok().map(|response| response.status)
    }

    #[test]
    fn only_transient_failures_of_a_registry_that_exists_are_retried() {
        assert_eq!(status_after(&[Some(503), None, Some(200)]), Some(200));
        assert_eq!(status_after(&[Some(409), Some(200)]), Some(409));
        assert_eq!(status_after(&[None, Some(200)]), None);
    }
}

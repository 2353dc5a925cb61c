//! Whether a member is stopping, why, and until when it waits.

use std::time::Duration;

use highwater_base::time::Instant;

use crate::{Error, Result};

/// How long a member that stops waits for its last commit and its group.
const STOP_TIMEOUT: Duration = Duration::from_secs(15);

/// The progress of a member's shutdown.
#[derive(Default)]
pub(super) struct Shutdown {
    /// Once it has begun: its deadline, and why the member stops.
    begun: Option<(Instant, Result<()>)>,
    /// What an orderly shutdown ends with, if its cause is a record that fails.
    orderly_outcome: Option<Result<()>>,
    is_complete: bool,
}

impl Shutdown {
    pub fn has_begun(&self) -> bool {
        self.begun.is_some()
    }

    /// Whether the member stops because of an error.
    pub fn has_failed(&self) -> bool {
        matches!(self.begun, Some((_, Err(_))))
    }

    pub fn is_overdue(&self, now: Instant) -> bool {
        self.begun.as_ref().is_some_and(|(deadline, _)| *deadline <= now)
    }

    pub fn is_complete(&self) -> bool {
        self.is_complete
    }

    /// Why the member has stopped. `None` until the shutdown is complete.
    pub fn outcome(&self) -> Option<&Result<()>> {
        let (_, outcome) = self.begun.as_ref().filter(|_| self.is_complete)?;
        self.orderly_outcome.as_ref().filter(|_| outcome.is_ok()).or(Some(outcome))
    }

    /// Lets the shutdown commit as usual, and then report an error.
    pub fn end_with(&mut self, error: Error) {
        self.orderly_outcome = Some(Err(error));
    }

    /// Begins the shutdown, or replaces its outcome and deadline.
    pub fn begin(&mut self, now: Instant, outcome: Result<()>) {
        self.begun = Some((now + STOP_TIMEOUT, outcome));
    }

    pub fn set_complete(&mut self, is_complete: bool) {
        self.is_complete = is_complete;
    }
}

//! Ends the planning of a statement when it is cancelled or has timed out.
//!
//! Planning blocks the session's thread on the brokers, also from inside DataFusion, which passes no context on. So
//! the conditions belong to that thread. The scans of open cursors have other threads, and are not affected.

use std::cell::RefCell;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Instant;

use super::Session;
use crate::error::contain;
use crate::{Error, Result, SqlState};

thread_local! {
    static PLANNING: RefCell<Option<Planning>> = const { RefCell::new(None) };
}

struct Planning {
    is_cancelled: Arc<AtomicBool>,
    deadline: Option<Instant>,
}

impl Session {
    pub(super) fn interruptibly<T>(&mut self, plan: impl FnOnce(&mut Self) -> Result<T>) -> Result<T> {
        let deadline = self.settings.statement_timeout().map(|timeout| Instant::now() + timeout);
        PLANNING.set(Some(Planning { is_cancelled: Arc::clone(&self.is_cancelled), deadline }));
        let outcome = contain(|| plan(self));

        // The catalog takes a failed sample for a topic without columns, so a success does not count either.
        let interruption = check_planning();
        if interruption.is_err() {
            self.is_cancelled.store(false, Ordering::Relaxed);
        }
        PLANNING.set(None);
        interruption.and(outcome)
    }
}

/// A platform calls this several times a second while it blocks.
///
/// # Errors
/// This thread plans a statement that is cancelled or has timed out.
pub fn check_planning() -> Result<()> {
    PLANNING.with_borrow(|planning| match planning {
        Some(planning) if planning.is_cancelled.load(Ordering::Relaxed) => Err(Error::cancelled()),
        Some(planning) => check_deadline(planning.deadline),
        None => Ok(()),
    })
}

pub(super) fn check_deadline(deadline: Option<Instant>) -> Result<()> {
    if deadline.is_some_and(|deadline| Instant::now() >= deadline) {
        return Err(SqlState::QUERY_CANCELED.error("canceling statement due to statement timeout"));
    }
    Ok(())
}

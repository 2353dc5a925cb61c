//! The timer of a shard's loop. It stays registered between batches, because a new timer costs two system calls.

use std::pin::Pin;

use tokio::time::{Instant, Sleep};

/// A reusable timer for a shard's loop.
#[derive(Default)]
pub struct Alarm(Option<(Instant, Pin<Box<Sleep>>)>);

impl Alarm {
    /// Waits until `deadline`, or until an earlier one of a call that was cancelled. Without either it waits for ever.
    pub async fn wait(&mut self, deadline: Option<Instant>) {
        if let Some(deadline) = deadline
            && self.0.as_ref().is_none_or(|(set, _)| deadline < *set)
        {
            self.0 = Some((deadline, Box::pin(tokio::time::sleep_until(deadline))));
        }

        match &mut self.0 {
            Some((_, sleep)) => sleep.await,
            None => std::future::pending().await,
        }
        self.0 = None;
    }
}

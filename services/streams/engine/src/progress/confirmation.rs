//! Confirms that an input without a progress topic is at its end, before the records of another input pass it.
//!
//! Its last fetch does not show that. The response may be old, or have had no space left, or the partition may have an
//! open transaction.

use std::sync::Arc;

use super::{Candidate, Horizon, LogEnds};
use crate::task::Input;

pub(crate) struct Confirmation {
    /// The input's place in its task.
    pub input: usize,
    /// All that the input had after this horizon is fetched.
    confirmed: Option<Arc<Horizon>>,
    /// A later horizon, and the offset that must be fetched for it.
    pending: Option<(Arc<Horizon>, i64)>,
}

impl Confirmation {
    pub fn new(input: usize) -> Self {
        Self { input, confirmed: None, pending: None }
    }

    /// Whether the input cannot have an unread record that comes before this one, and was written before it.
    pub fn allows(&self, candidate: Candidate, input: &Input) -> bool {
        input.front().is_some()
            || input.time >= candidate.time_needed_of(self.input)
            || self.horizon(input).is_some_and(|horizon| horizon.includes(candidate))
    }

    /// The latest horizon that is confirmed.
    pub fn horizon(&self, input: &Input) -> Option<&Arc<Horizon>> {
        match &self.pending {
            Some((horizon, end)) if input.fetched >= Some(*end) => Some(horizon),
            Some(_) | None => self.confirmed.as_ref(),
        }
    }

    /// Whether the last probe has found records that are not fetched yet. A later end would only move the goal.
    pub fn is_pending(&self, input: &Input) -> bool {
        self.pending.as_ref().is_some_and(|(_, end)| input.fetched < Some(*end))
    }

    pub fn handle_log_ends(&mut self, input: &Input, ends: &LogEnds, horizon: &Arc<Horizon>) {
        if let Some(end) = ends.of(&input.partition.topic, Some(input.partition.index.0))
            && !self.is_pending(input)
        {
            self.confirmed = self.horizon(input).cloned();
            self.pending = Some((Arc::clone(horizon), end));
        }
    }
}

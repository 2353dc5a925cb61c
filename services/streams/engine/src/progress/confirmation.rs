//! Confirms that an input partition is really at its end, before its task goes on with the records of other inputs.
//!
//! A task takes the records of its inputs in timestamp order. An input with an empty buffer may still have an earlier
//! record on the broker. Its last fetch does not rule that out: the response may be old, or have had no space left, or
//! the partition may have an open transaction. So the task *probes*:
//! 1. It notes a [`Horizon`]: the high watermarks that it knows for all its inputs.
//! 2. It then asks the brokers for the log end of the empty input.
//! 3. Once it has fetched up to that end, the horizon is *confirmed*: the task has all that was written to this input
//!    before the horizon. Records of other inputs below those high watermarks need not wait for it any longer.
//!
//! An input whose writers report their event time in a progress topic does not use this module.

use std::sync::Arc;

use super::{Candidate, Horizon, LogEnds};
use crate::task::Input;

/// The state of the probes for one input. The methods must be given that input.
pub(crate) struct Confirmation {
    /// The index of the input among those of its task.
    pub input: usize,
    /// The horizon that was confirmed before the last probe.
    confirmed: Option<Arc<Horizon>>,
    last_probe: Option<Probe>,
}

/// A horizon, and the log end of the input that the brokers reported after it.
struct Probe {
    horizon: Arc<Horizon>,
    log_end: i64,
}

impl Confirmation {
    pub fn new(input: usize) -> Self {
        Self { input, confirmed: None, last_probe: None }
    }

    /// Whether the task may take `candidate`, the record that it has chosen next, without waiting for this input.
    ///
    /// One of these is enough:
    /// * This input has a buffered record, so the task can compare the timestamps.
    /// * This input has been processed up to the candidate's timestamp, or beyond it if this input would win a tie.
    /// * The candidate was written before a confirmed horizon.
    pub fn allows(&self, candidate: Candidate, input: &Input) -> bool {
        input.front().is_some()
            || input.time >= candidate.time_needed_of(self.input)
            || self.horizon(input).is_some_and(|horizon| horizon.includes(candidate))
    }

    /// The latest horizon that is confirmed.
    pub fn horizon(&self, input: &Input) -> Option<&Arc<Horizon>> {
        match &self.last_probe {
            Some(probe) if probe.is_fetched(input) => Some(&probe.horizon),
            Some(_) | None => self.confirmed.as_ref(),
        }
    }

    /// Whether the last probe has found records that are not fetched yet.
    pub fn is_pending(&self, input: &Input) -> bool {
        self.last_probe.as_ref().is_some_and(|probe| !probe.is_fetched(input))
    }

    /// Takes the brokers' response to the probe that began at `horizon`.
    ///
    /// A pending probe is not replaced, or the fetches might never catch up with the end of a growing log.
    pub fn handle_log_ends(&mut self, input: &Input, ends: &LogEnds, horizon: &Arc<Horizon>) {
        if let Some(log_end) = ends.of(&input.partition.topic, Some(input.partition.index.0))
            && !self.is_pending(input)
        {
            self.confirmed = self.horizon(input).cloned();
            self.last_probe = Some(Probe { horizon: Arc::clone(horizon), log_end });
        }
    }
}

impl Probe {
    fn is_fetched(&self, input: &Input) -> bool {
        input.fetched.is_some_and(|fetched| fetched >= self.log_end)
    }
}

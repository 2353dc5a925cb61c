//! Slow calls, which the driver decides on another thread from a snapshot of the state.
//!
//! Invariants:
//! * At most one job is out, so at most one snapshot exists.
//! * A job has no effect of its own. Its records are appended only if the call still waits and the state is unchanged.

use std::sync::{Arc, Weak};

use highwater_base::ids::Offset;
use highwater_base::time::{Instant, Now};
use highwater_metadata::Image;

use super::pending::{Pending, Stage};
use super::{Outbox, Registry, RequestId, context};
use crate::api::{Cache, Call, Compatibility, Decision};
use crate::state::State;

/// A call with all that is needed to decide it.
#[derive(Debug)]
pub struct Job {
    request: RequestId,
    call: Call,
    state: Arc<State>,
    end: Offset,
    image: Arc<Image>,
    default_compatibility: Compatibility,
    now: Now,
    cache: Cache,
    /// The machine drops the other end when the call is cancelled or times out.
    running: Weak<Instant>,
}

/// The result of a [`Job`], for [`Input::JobDone`](super::Input::JobDone).
#[derive(Debug)]
pub struct JobOutcome {
    request: RequestId,
    end: Offset,
    decision: Option<Decision>,
    cache: Cache,
}

impl Job {
    /// The request that it decides.
    pub fn request(&self) -> RequestId {
        self.request
    }

    /// Decides the call, which may take seconds. It stops before the next schema once nobody waits for it.
    pub fn run(mut self) -> Box<JobOutcome> {
        let context = context(&self.image, self.default_compatibility, self.now);
        let is_wanted = |_| self.running.strong_count() > 0;
        let decision = self.call.try_decide(&self.state, &mut self.cache, &context, &is_wanted);
        Box::new(JobOutcome { request: self.request, end: self.end, decision, cache: self.cache })
    }
}

impl Registry {
    /// Starts the oldest queued call for which the state is new enough, of another user than the last if it can.
    pub(super) fn maybe_start_job(&mut self, now: Now, out: &mut Outbox) {
        let is_ready = |pending: &&mut Pending| {
            matches!(pending.stage, Stage::Queued) && (pending.is_early || pending.number < self.confirmed_calls)
        };
        let ready = self.calls.iter_mut().filter(is_ready);
        let Some(pending) = ready.min_by_key(|pending| Some(pending.user()) == self.job_user.as_ref()) else { return };
        let Some(cache) = self.job_cache.take() else { return };

        let running = Arc::new(now.mono);
        out.job = Some(Job {
            request: pending.id,
            call: pending.call.clone(),
            state: self.replica.snapshot(),
            end: self.replica.end(),
            image: Arc::clone(&self.image),
            default_compatibility: self.default_compatibility,
            now,
            cache,
            running: Arc::downgrade(&running),
        });
        pending.stage = Stage::Running(running);
        self.job_user = Some(pending.user().clone());
    }

    pub(super) fn handle_job_done(&mut self, now: Instant, outcome: JobOutcome, out: &mut Outbox) {
        self.job_cache = Some(outcome.cache);
        let Some(pending) = self.calls.iter_mut().find(|pending| pending.id == outcome.request) else { return };
        // The job's state may have been discarded meanwhile.
        let Stage::Running(since) = &pending.stage else { return };
        pending.job_time += now - **since;

        let decision = outcome.decision.expect("a job is not interrupted while its call is running");
        if decision.records.is_empty() {
            self.respond(outcome.request, decision.response, out);
        } else {
            pending.stage = Stage::Decided(outcome.end, Box::new(decision));
        }
    }
}

//! A call that has no response yet.
//!
//! The registry's state machine decides a call inline if that takes little parsing, and otherwise in a *job* on another
//! thread. A state is *confirmed* for a call if it is known to have every write acknowledged before the call arrived.

use std::sync::Arc;
use std::time::Duration;

use highwater_base::ids::Offset;
use highwater_base::time::Instant;
use highwater_fair_pool::Share;
use highwater_security::Principal;

use super::replica::Replica;
use super::{CALL_TIMEOUT, RequestId};
use crate::api::{Cache, Call, Context, Decision};

/// The most schema text that the machine parses or compares for a call. A call that needs more becomes a job.
const INLINE_TEXT_BYTES_MAX: usize = 32 << 10;
/// How long a call may take, including its jobs.
const SLOW_CALL_TIMEOUT: Duration = Duration::from_secs(60);

/// An API call that waits for its response.
pub(super) struct Pending {
    pub(super) id: RequestId,
    /// The call's position in the order of arrival.
    pub(super) number: u64,
    /// Its position in the order of service. Each user has at most one call in a turn.
    pub(super) turn: u64,
    pub(super) share: Share,
    pub(super) call: Call,
    pub(super) arrived_at: Instant,
    /// How long its jobs have run, which does not count towards [`CALL_TIMEOUT`].
    pub(super) job_time: Duration,
    /// Whether it is a write that needs records, for all that is known.
    pub(super) may_append: bool,
    /// Whether a state that is not confirmed may answer it.
    pub(super) is_early: bool,
    pub(super) stage: Stage,
}

/// How a call gets its decision.
pub(super) enum Stage {
    /// The machine tries to decide it.
    Inline,
    /// It waits for a job.
    Queued,
    /// Its job has run since this time. The job holds a weak reference, so dropping the `Arc` interrupts it.
    Running(Arc<Instant>),
    /// A job has decided it on the state up to this offset, and has records to append.
    Decided(Offset, Box<Decision>),
}

impl Pending {
    pub(super) fn user(&self) -> &Principal {
        &self.share.holder().principal
    }

    pub(super) fn deadline(&self) -> Instant {
        let is_running = matches!(self.stage, Stage::Running(_));
        let timeout = if is_running { SLOW_CALL_TIMEOUT } else { CALL_TIMEOUT + self.job_time };
        self.arrived_at + timeout.min(SLOW_CALL_TIMEOUT)
    }

    pub(super) fn awaits_job(&self) -> bool {
        matches!(self.stage, Stage::Queued | Stage::Running(_))
    }

    /// The decision on the replica's state, or `None` if a job has to make it.
    pub(super) fn decide(&mut self, replica: &Replica, cache: &mut Cache, context: &Context<'_>) -> Option<Decision> {
        let decision = match &self.stage {
            Stage::Inline => self.call.try_decide(replica.state(), cache, context, &is_quick),
            Stage::Queued | Stage::Running(_) => return None,
            Stage::Decided(end, decision) => (*end == replica.end()).then(|| Decision::clone(decision)),
        };
        if decision.is_none() {
            self.stage = Stage::Queued;
        }
        decision
    }
}

/// Whether the machine itself works on so much schema text.
pub(super) fn is_quick(text_bytes: usize) -> bool {
    text_bytes <= INLINE_TEXT_BYTES_MAX
}

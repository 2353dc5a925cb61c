//! The batches that shards could not judge, until the state is new enough to do it.
//!
//! A broker's shards check produced batches against a copy of the *validator*, the schemas accepted so far, and pass on
//! the batches that they cannot decide. A schema is rejected as missing only by a *confirmed* state: one known to have
//! every write acknowledged before the batch arrived.

use std::collections::VecDeque;
use std::sync::Arc;

use highwater_base::ids::{Offset, TopicId};
use highwater_base::time::Instant;
use highwater_metadata::validation::{ProducedBatch, Verdict};

use super::{CALL_TIMEOUT, Outbox, REFRESH_INTERVAL, Registry, RequestId};
use crate::validation::Validator;

/// The most bytes of waiting batches. Their producers may have disconnected, so the shards' limits do not bound them.
const WAITING_BYTES_MAX: usize = 256 << 20;
/// What a waiting batch takes beside its own bytes, roughly.
const OVERHEAD_BYTES: usize = 1024;

/// The produced batches that wait for the registry to validate them.
#[derive(Default)]
pub(super) struct Validations {
    /// Oldest first, and numbered together with the calls.
    waiting: VecDeque<Waiting>,
    waiting_bytes: usize,
    validator: Validator,
    basis: Basis,
}

/// The topic and its end when the validator was last empty, and that time.
#[derive(Default)]
struct Basis {
    topic: Option<TopicId>,
    end: Offset,
    since: Instant,
}

struct Waiting {
    id: RequestId,
    number: u64,
    deadline: Instant,
    batches: Vec<ProducedBatch>,
}

impl Validations {
    pub(super) fn deadline(&self) -> Option<Instant> {
        self.waiting.front().map(|waiting| waiting.deadline)
    }
}

impl Registry {
    /// Responds at once if the state suffices, as it does for every schema that it has.
    pub(super) fn accept_validation(
        &mut self,
        now: Instant,
        id: RequestId,
        batches: Vec<ProducedBatch>,
        out: &mut Outbox,
    ) {
        let verdicts = self.judge(&batches, false, out);
        let waiting_bytes = self.validations.waiting_bytes + bytes_of(&batches);
        if !verdicts.contains(&Verdict::Unknown) || waiting_bytes > WAITING_BYTES_MAX {
            return out.verdicts.push((id, verdicts));
        }

        self.validations.waiting.push_back(Waiting {
            id,
            number: self.next_call,
            deadline: now + CALL_TIMEOUT,
            batches,
        });
        self.validations.waiting_bytes = waiting_bytes;
        self.next_call += 1;
    }

    pub(super) fn respond_to_validations(&mut self, now: Instant, out: &mut Outbox) {
        self.maybe_forget_schemas(now, out);
        let confirmed_calls = self.confirmed_calls;
        let is_due = |waiting: &mut Waiting| waiting.number < confirmed_calls || waiting.deadline <= now;
        while let Some(Waiting { id, number, batches, .. }) = self.validations.waiting.pop_front_if(is_due) {
            self.validations.waiting_bytes -= bytes_of(&batches);
            let verdicts = self.judge(&batches, number < confirmed_calls, out);
            out.verdicts.push((id, verdicts));
        }
    }

    /// Any new record may have deleted an accepted schema. The delay keeps a burst of writes from slowing producers.
    fn maybe_forget_schemas(&mut self, now: Instant, out: &mut Outbox) {
        let Validations { validator, basis, .. } = &mut self.validations;
        let is_other_topic = basis.topic != self.replica.topic();
        let is_refresh_due = || basis.end != self.replica.end() && now >= basis.since + REFRESH_INTERVAL;
        if (is_other_topic || is_refresh_due()) && validator.len() > 0 {
            *validator = Validator::default();
            out.validator = Some(Arc::default());
        }

        if validator.len() == 0 {
            *basis = Basis { topic: self.replica.topic(), end: self.replica.end(), since: now };
        }
    }

    fn judge(&mut self, batches: &[ProducedBatch], is_confirmed: bool, out: &mut Outbox) -> Vec<Verdict> {
        // A state that is still loading may have a schema whose deletion it has not read yet.
        let Some(state) = self.replica.loaded_state().or(is_confirmed.then(|| self.replica.state())) else {
            return vec![Verdict::Unknown; batches.len()];
        };

        let validator = &mut self.validations.validator;
        let before = validator.len();
        let verdicts =
            batches.iter().map(|batch| validator.learn(batch, state, &mut self.cache, is_confirmed)).collect();
        if validator.len() != before {
            out.validator = Some(Arc::new(validator.clone()));
        }
        verdicts
    }
}

fn bytes_of(batches: &[ProducedBatch]) -> usize {
    batches.iter().map(|batch| batch.bytes.len() + OVERHEAD_BYTES).sum()
}

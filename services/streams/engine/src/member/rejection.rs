//! What a rejected batch or a missing topic does to a member's transaction.

use highwater_base::ids::CommandId;
use highwater_base::time::{Instant, Now};
use highwater_client_machine::{Answer, ProduceError};
use highwater_wire::ErrorCode;

use super::writer::Phase;
use super::{Member, Outbox, shared_of};
use crate::Result;
use crate::error::fail;

impl Member {
    pub(super) fn steps_left_in_transaction(&self) -> usize {
        self.diagnosis.steps_left_in_transaction(&self.writer, &self.output.rejections)
    }

    pub(super) fn handle_rejection(
        &mut self,
        now: Now,
        code: ErrorCode,
        error: &ProduceError,
        out: &mut Outbox,
    ) -> Result<()> {
        if self.diagnosis.is_searching() {
            self.writer.discard(now.mono, &mut self.requests);

            let shared = shared_of(&self.topology, self.layout.as_ref(), &self.settings);
            let compression = self.writer.config.compression;
            let rejections = &mut self.output.rejections;
            let requests = &mut self.requests;
            return self.diagnosis.handle_trial_rejected(code, error, shared, compression, rejections, requests);
        }
        if matches!(self.writer.phase, Phase::Committing(_)) {
            if code != ErrorCode::InvalidRecord {
                fail!(Topic, "the brokers reject the application's records for a progress topic: {error}");
            }
            // The commit fails, and the next check of the topics' configurations names the cause.
            self.stats.note_retry(
                now.mono,
                "rejection",
                &format_args!("a progress topic rejects records: {error}"),
                out,
            );
            return Ok(());
        }

        self.diagnosis.maybe_begin_search(code, &mut self.writer.transaction);
        self.stats.note_retry(now.mono, "rejection", &format_args!("the brokers have rejected a batch: {error}"), out);
        self.roll_back(now);
        self.diagnosis.trace(now.mono, &self.topology.0, &mut self.output.rejections);
        Ok(())
    }

    pub(super) fn review_diagnosis(&mut self, now: Now) {
        let is_interrupted =
            self.diagnosis.is_searching() && (self.shutdown.has_begun() || self.replicas.has_revoked());
        if is_interrupted || self.diagnosis.is_search_over() {
            self.end_search(now);
        } else {
            self.diagnosis.review(now.mono, &mut self.writer, &mut self.output.rejections, &mut self.requests);
        }
    }

    pub(super) fn review_destinations(&mut self, now: Instant) {
        let shared = shared_of(&self.topology, self.layout.as_ref(), &self.settings);
        self.destinations.review(now, shared, &self.writer.transaction, &self.output.rejections, &mut self.requests);
    }

    pub(super) fn handle_destinations(&mut self, now: Now, id: CommandId, answer: Option<&Answer>, out: &mut Outbox) {
        let rejections = &mut self.output.rejections;
        let missing = self.destinations.handle_response(now.mono, id, answer, rejections, &mut self.requests, out);

        if let Some(name) = missing {
            self.stats.note_retry(now.mono, "rejection", &format_args!("topic {name} does not exist"), out);
            self.end_search(now);
            self.roll_back(now);
        }
    }

    /// Ends the search, if there is one, and aborts the trials that were accepted.
    fn end_search(&mut self, now: Now) {
        if self.diagnosis.is_searching() {
            self.writer.discard(now.mono, &mut self.requests);
            self.diagnosis.end_search(now.mono, &self.topology.0, &mut self.output.rejections);
            self.scheduler.wake(now.mono);
        }
    }
}

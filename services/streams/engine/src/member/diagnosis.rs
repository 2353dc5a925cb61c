//! Turns a broker's rejection into an error of the record that has caused it.
//!
//! 1. The work is repeated in small transactions, of which the writer keeps copies. Usually it keeps none.
//! 2. When one of them is rejected, a [`Search`] sends its parts in transactions that are never committed.
//! 3. Each record at fault joins the [`Rejections`](crate::rejections::Rejections), with the rule of its topic's
//!    configuration that it breaks, so that records of the same kind need no search.
//! 4. The work is repeated again. Now the record fails in its step, and goes to the handler.
//!
//! None of this is stored: the commit that follows moves the offsets past the record.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use highwater_base::ids::CommandId;
use highwater_base::time::{Instant, Now};
use highwater_client_machine::admin::configs::Resource;
use highwater_client_machine::{Answer, OutgoingRecord, ProduceError, Target, admin};
use highwater_wire::ErrorCode;
use highwater_wire::describe_configs::DescribeConfigsRequest;
use highwater_wire::records::Compression;

use super::search::Search;
use super::writer::Phase;
use super::{Member, Outbox};
use crate::context::payload_bytes;
use crate::error::fail;
use crate::rejections::{Cause, Rule};
use crate::topology::{Graph, TopicRole};
use crate::{Result, Schedule};

/// The steps of the first transaction after a rejection. Each commit doubles them.
const STEPS_MIN: usize = 64;
/// The most records that one search finds.
const CULPRITS_MAX: usize = 256;
/// How long findings hold, besides the time for which a topology delays results.
const FINDINGS_LIFETIME: Duration = Duration::from_secs(10);

#[derive(Default)]
pub(super) struct Diagnosis {
    investigation: Option<Investigation>,
    /// The most steps of a transaction while rejections are traced.
    steps_max: usize,
    trace_until: Instant,
    forget_at: Option<Instant>,
    /// The cause of the first record that the last search has found.
    first_cause: Option<Cause>,
}

struct Investigation {
    search: Search<OutgoingRecord>,
    destinations: BTreeSet<Arc<str>>,
    last_code: ErrorCode,
    culprits: usize,
    /// Whether the last search has begun with the same cause, so that its results differ each time.
    is_recurring: bool,
    /// The topics and codes whose rules were requested.
    described: BTreeSet<(Arc<str>, i16)>,
    /// The request for the rule that a record breaks.
    describing: Option<(CommandId, OutgoingRecord)>,
}

impl Diagnosis {
    pub fn is_searching(&self) -> bool {
        self.investigation.is_some()
    }

    pub fn waits_for(&self, id: CommandId) -> bool {
        let describing = self.investigation.as_ref().and_then(|investigation| investigation.describing.as_ref());
        describing.is_some_and(|(asked, _)| *asked == id)
    }
}

impl Member {
    pub(super) fn steps_left_in_transaction(&self) -> usize {
        if self.diagnosis.is_searching() {
            0
        } else if self.output.rejections.is_tracing {
            self.diagnosis.steps_max.saturating_sub(self.writer.steps)
        } else {
            usize::MAX
        }
    }

    pub(super) fn handle_rejection(
        &mut self,
        now: Now,
        code: ErrorCode,
        error: &ProduceError,
        out: &mut Outbox,
    ) -> Result<()> {
        if let Some(investigation) = &mut self.diagnosis.investigation {
            investigation.last_code = code;
            self.writer.discard(now.mono, &mut self.requests);
            let culprit = investigation.search.handle_rejected();
            return culprit.map_or(Ok(()), |culprit| self.handle_culprit(culprit, code, error.to_string()));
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

        let copies = std::mem::take(&mut self.writer.transaction.copies);
        self.diagnosis.investigation = (!copies.is_empty()).then(|| Investigation {
            search: Search::new(copies),
            destinations: std::mem::take(&mut self.writer.transaction.destinations),
            last_code: code,
            culprits: 0,
            is_recurring: false,
            described: BTreeSet::new(),
            describing: None,
        });
        self.stats.note_retry(now.mono, "rejection", &format_args!("the brokers have rejected a batch: {error}"), out);
        self.roll_back(now);
        self.trace(now.mono);
        Ok(())
    }

    pub(super) fn handle_trial_accepted(&mut self) {
        let Some(investigation) = &mut self.diagnosis.investigation else { return };
        // Each part was accepted by itself, so the batch was too large and no record is at fault.
        if investigation.search.handle_accepted() && is_about_size(investigation.last_code) {
            self.writer.config.batch_bytes = self.writer.config.batch_bytes.div_ceil(2);
            investigation.search.remove(|_| true);
        }
    }

    /// Adds the rule that the last record at fault has broken. Without the permission to describe its topic, each
    /// record needs a search.
    pub(super) fn handle_topic_config(&mut self, answer: Option<&Answer>) {
        let Some(investigation) = &mut self.diagnosis.investigation else { return };
        let Some((_, culprit)) = investigation.describing.take() else { return };
        let code = investigation.last_code;

        let result = answer.and_then(|answer| answer.decode::<DescribeConfigsRequest>().ok()?.results.pop());
        for config in result.into_iter().flat_map(|result| result.configs) {
            if let Some(rule) = Rule::of_config(&config.name, config.value.as_deref().unwrap_or_default(), code) {
                self.output.rejections.add_rule(rule, &culprit, code);
            }
        }
        investigation.search.remove(|record| self.output.rejections.violation(record).is_some());
    }

    /// Sends the next trial, or ends the search.
    pub(super) fn review_diagnosis(&mut self, now: Now) {
        let Some(investigation) = &self.diagnosis.investigation else {
            if self.writer.is_idle() && self.writer.steps == 0 {
                self.maybe_forget(now.mono);
            }
            return;
        };
        let is_interrupted = self.ending.is_some() || self.replicas.values().any(|replica| replica.is_revoked);
        if investigation.describing.is_some() && !is_interrupted {
            return;
        }

        if is_interrupted || investigation.search.is_over() || investigation.culprits == CULPRITS_MAX {
            self.end_search(now);
        } else if self.writer.is_settled() {
            self.writer.transaction.destinations.clone_from(&investigation.destinations);
            self.writer.produce(investigation.search.trial().cloned().collect(), &mut self.requests);
        }
    }

    /// Ends the search, if there is one, and aborts the trials that were accepted.
    pub(super) fn end_search(&mut self, now: Now) {
        if self.diagnosis.investigation.take().is_some() {
            self.writer.discard(now.mono, &mut self.requests);
            self.trace(now.mono);
            self.diagnosis.forget_at.get_or_insert(self.diagnosis.trace_until);
            self.work_at = Some(now.mono);
        }
    }

    /// Follows a commit that has made progress.
    pub(super) fn relax_diagnosis(&mut self, now: Instant) {
        self.diagnosis.steps_max = self.diagnosis.steps_max.saturating_mul(2);
        self.output.rejections.trim();
        self.maybe_forget(now);
    }

    fn trace(&mut self, now: Instant) {
        self.output.rejections.is_tracing = true;
        self.diagnosis.steps_max = STEPS_MIN;
        self.diagnosis.trace_until = now + FINDINGS_LIFETIME + result_delay_max(&self.topology.0);
    }

    fn maybe_forget(&mut self, now: Instant) {
        // The work that is repeated first after a search still needs its findings.
        let is_repeating = self.diagnosis.steps_max == STEPS_MIN && now < self.diagnosis.trace_until;
        if self.diagnosis.forget_at.take_if(|at| *at <= now && !is_repeating).is_some() {
            self.output.rejections.forget();
            self.diagnosis.first_cause = None;
        }
        self.output.rejections.is_tracing &= now < self.diagnosis.trace_until;
    }

    fn handle_culprit(&mut self, culprit: OutgoingRecord, code: ErrorCode, why: String) -> Result<()> {
        let rule = self.decide_rule(&culprit, code, &why)?;
        let investigation = self.diagnosis.investigation.as_mut().expect("its search has found the record");
        let rejections = &mut self.output.rejections;
        if let Some(rule) = rule {
            rejections.add_rule(rule, &culprit, code);
            investigation.search.remove(|record| rejections.violation(record).is_some());
        }

        let cause = rejections.add_record(&culprit, code, why.clone());
        if investigation.culprits == 0 {
            let previous = std::mem::replace(&mut self.diagnosis.first_cause, cause);
            investigation.is_recurring = cause.is_some() && previous == cause;
        }
        if let Some(cause) = cause.filter(|_| investigation.is_recurring) {
            rejections.add_cause(cause, why);
        }
        investigation.culprits += 1;

        // A topic's limit is for compressed bytes.
        let has_rule = !is_about_size(code) || self.writer.config.compression == Compression::None;
        if has_rule && investigation.described.insert((Arc::clone(&culprit.topic), code.code())) {
            let request = admin::configs::describe([Resource::Topic(&culprit.topic)], None);
            let id = self.requests.call(Target::Any, request);
            investigation.describing = Some((id, culprit));
        }
        Ok(())
    }

    /// The rule that follows from a rejection itself. Fails if the fault is not the record's but the setup's, where
    /// skipping would lose good records.
    fn decide_rule(&self, culprit: &OutgoingRecord, code: ErrorCode, why: &str) -> Result<Option<Rule>> {
        let graph = &self.topology.0;
        let names = &self.layout.as_ref().expect("it has sent records").names;
        let topic = names.iter().position(|name| *name == culprit.topic);
        let role = topic.and_then(|topic| graph.topics.get(topic)).map(|spec| spec.role);
        let store = graph.stores.iter().position(|store| Some(store.topic) == topic);

        // Only the records for computed and dead-letter topics lack a partition.
        let is_destination = culprit.partition.is_none();
        if is_about_topic(code) {
            if is_destination && self.settings.dead_letter_topic() != Some(&culprit.topic) {
                return Ok(Some(Rule::Unwritable));
            }
        } else if is_destination || role == Some(TopicRole::External) {
            return Ok(None);
        } else if is_about_size(code) {
            if matches!(role, Some(TopicRole::Repartition(_))) {
                return Ok(None);
            }
            if store.is_some_and(|store| !graph.is_buffer(store)) {
                return Ok(Some(Rule::BytesMax(payload_bytes(culprit).saturating_sub(1))));
            }
        }
        fail!(Topic, "the brokers reject the application's records for topic {}: {why}", culprit.topic)
    }
}

/// Whether a search can find the record or the topic that a rejection is about.
pub(super) fn is_searchable(code: ErrorCode) -> bool {
    is_about_size(code)
        || is_about_topic(code)
        || matches!(code, ErrorCode::InvalidRecord | ErrorCode::InvalidTimestamp | ErrorCode::PolicyViolation)
}

fn is_about_size(code: ErrorCode) -> bool {
    matches!(code, ErrorCode::MessageTooLarge | ErrorCode::RecordListTooLarge)
}

fn is_about_topic(code: ErrorCode) -> bool {
    matches!(code, ErrorCode::TopicAuthorizationFailed | ErrorCode::InvalidTopicException)
}

/// How long a task that starts over may need to emit a result again: by a tick, a punctuation or a call.
fn result_delay_max(graph: &Graph) -> Duration {
    let mut delay = Duration::from_millis(graph.idle_ms.unwrap_or(0).cast_unsigned());
    for node in &graph.nodes {
        if let Some((Schedule::WallClock(interval), _)) = node.punctuation {
            delay = delay.max(interval);
        }
        if let Some(calls) = &node.timing.calls {
            delay = delay.max(calls.executor.timeout());
        }
    }
    delay
}

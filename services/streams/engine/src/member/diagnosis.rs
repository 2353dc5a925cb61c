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
use highwater_base::time::Instant;
use highwater_client_machine::admin::configs::Resource;
use highwater_client_machine::{Answer, OutgoingRecord, ProduceError, Target, admin};
use highwater_wire::ErrorCode;
use highwater_wire::describe_configs::DescribeConfigsRequest;
use highwater_wire::records::Compression;

use super::Requests;
use super::search::Search;
use super::writer::{Transaction, Writer};
use crate::context::{Shared, payload_bytes};
use crate::error::fail;
use crate::rejections::{Cause, Rejections, Rule};
use crate::topology::{Graph, TopicRole};
use crate::{Result, Schedule};

/// The steps of the first transaction after a rejection. Each commit doubles them.
const STEPS_MIN: usize = 64;
/// The most records that one search finds.
const CULPRITS_MAX: usize = 256;
/// How long findings hold, besides the time for which a topology delays results.
const FINDINGS_LIFETIME: Duration = Duration::from_secs(10);

/// Traces rejections and searches for the records that cause them.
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

    pub fn steps_left_in_transaction(&self, writer: &Writer, rejections: &Rejections) -> usize {
        if self.is_searching() {
            0
        } else if rejections.is_tracing {
            self.steps_max.saturating_sub(writer.steps)
        } else {
            usize::MAX
        }
    }

    /// Begins to search a rejected transaction, if the writer has kept copies of its records.
    pub fn maybe_begin_search(&mut self, code: ErrorCode, transaction: &mut Transaction) {
        let copies = std::mem::take(&mut transaction.copies);
        self.investigation = (!copies.is_empty()).then(|| Investigation {
            search: Search::new(copies),
            destinations: std::mem::take(&mut transaction.destinations),
            last_code: code,
            culprits: 0,
            is_recurring: false,
            described: BTreeSet::new(),
            describing: None,
        });
    }

    pub fn handle_trial_accepted(&mut self, writer: &mut Writer) {
        let Some(investigation) = &mut self.investigation else { return };
        // Each part was accepted by itself, so the batch was too large and no record is at fault.
        if investigation.search.handle_accepted() && is_about_size(investigation.last_code) {
            writer.config.batch_bytes = writer.config.batch_bytes.div_ceil(2);
            investigation.search.remove(|_| true);
        }
    }

    /// Narrows the search. Fails if it finds that the setup is at fault, and not a record.
    pub fn handle_trial_rejected(
        &mut self,
        code: ErrorCode,
        error: &ProduceError,
        shared: Shared<'_>,
        compression: Compression,
        rejections: &mut Rejections,
        requests: &mut Requests,
    ) -> Result<()> {
        let investigation = self.investigation.as_mut().expect("only a search sends trials");
        investigation.last_code = code;
        let Some(culprit) = investigation.search.handle_rejected() else { return Ok(()) };

        let why = error.to_string();
        let rule = decide_rule(shared, &culprit, code, &why)?;
        self.note_culprit(&culprit, rule, code, why, rejections);

        // A topic's limit is for compressed bytes.
        if !is_about_size(code) || compression == Compression::None {
            self.maybe_describe_topic(culprit, code, requests);
        }
        Ok(())
    }

    /// Adds the rule that the last record at fault has broken. Without the permission to describe its topic, each
    /// record needs a search.
    pub fn handle_topic_config(&mut self, answer: Option<&Answer>, rejections: &mut Rejections) {
        let Some(investigation) = &mut self.investigation else { return };
        let Some((_, culprit)) = investigation.describing.take() else { return };
        let code = investigation.last_code;

        let result = answer.and_then(|answer| answer.decode::<DescribeConfigsRequest>().ok()?.results.pop());
        for config in result.into_iter().flat_map(|result| result.configs) {
            if let Some(rule) = Rule::of_config(&config.name, config.value.as_deref().unwrap_or_default(), code) {
                rejections.add_rule(rule, &culprit, code);
            }
        }
        investigation.search.remove(|record| rejections.violation(record).is_some());
    }

    /// Whether there is a search, and it has nothing more to try or to wait for.
    pub fn is_search_over(&self) -> bool {
        let Some(investigation) = &self.investigation else { return false };
        investigation.describing.is_none() && (investigation.search.is_over() || investigation.culprits == CULPRITS_MAX)
    }

    /// Sends the next trial. Without a search, lets the findings of an idle member expire.
    pub fn review(&mut self, now: Instant, writer: &mut Writer, rejections: &mut Rejections, requests: &mut Requests) {
        let Some(investigation) = &self.investigation else {
            if writer.is_idle() && writer.steps == 0 {
                self.maybe_forget(now, rejections);
            }
            return;
        };

        if investigation.describing.is_none() && writer.is_settled() {
            writer.transaction.destinations.clone_from(&investigation.destinations);
            writer.produce(investigation.search.trial().cloned().collect(), requests);
        }
    }

    /// Ends the search. Its findings stay for the work that is repeated next.
    pub fn end_search(&mut self, now: Instant, graph: &Graph, rejections: &mut Rejections) {
        self.investigation = None;
        self.trace(now, graph, rejections);
        self.forget_at.get_or_insert(self.trace_until);
    }

    /// Follows a commit that has made progress.
    pub fn relax(&mut self, now: Instant, rejections: &mut Rejections) {
        self.steps_max = self.steps_max.saturating_mul(2);
        rejections.trim();
        self.maybe_forget(now, rejections);
    }

    /// Makes the next transactions small, and the writer keep copies of their records.
    pub fn trace(&mut self, now: Instant, graph: &Graph, rejections: &mut Rejections) {
        rejections.is_tracing = true;
        self.steps_max = STEPS_MIN;
        self.trace_until = now + FINDINGS_LIFETIME + result_delay_max(graph);
    }

    fn maybe_forget(&mut self, now: Instant, rejections: &mut Rejections) {
        // The work that is repeated first after a search still needs its findings.
        let is_repeating = self.steps_max == STEPS_MIN && now < self.trace_until;
        if self.forget_at.take_if(|at| *at <= now && !is_repeating).is_some() {
            rejections.forget();
            self.first_cause = None;
        }
        rejections.is_tracing &= now < self.trace_until;
    }

    fn note_culprit(
        &mut self,
        culprit: &OutgoingRecord,
        rule: Option<Rule>,
        code: ErrorCode,
        why: String,
        rejections: &mut Rejections,
    ) {
        let investigation = self.investigation.as_mut().expect("its search has found the record");
        if let Some(rule) = rule {
            rejections.add_rule(rule, culprit, code);
            investigation.search.remove(|record| rejections.violation(record).is_some());
        }

        let cause = rejections.add_record(culprit, code, why.clone());
        if investigation.culprits == 0 {
            let previous = std::mem::replace(&mut self.first_cause, cause);
            investigation.is_recurring = cause.is_some() && previous == cause;
        }
        if let Some(cause) = cause.filter(|_| investigation.is_recurring) {
            rejections.add_cause(cause, why);
        }
        investigation.culprits += 1;
    }

    fn maybe_describe_topic(&mut self, culprit: OutgoingRecord, code: ErrorCode, requests: &mut Requests) {
        let investigation = self.investigation.as_mut().expect("its search has found the record");
        if investigation.described.insert((Arc::clone(&culprit.topic), code.code())) {
            let request = admin::configs::describe([Resource::Topic(&culprit.topic)], None);
            let id = requests.call(Target::Any, request);
            investigation.describing = Some((id, culprit));
        }
    }
}

/// Whether a search can find the record or the topic that a rejection is about.
pub(super) fn is_searchable(code: ErrorCode) -> bool {
    is_about_size(code)
        || is_about_topic(code)
        || matches!(code, ErrorCode::InvalidRecord | ErrorCode::InvalidTimestamp | ErrorCode::PolicyViolation)
}

/// The rule that follows from a rejection itself. Fails if the fault is not the record's but the setup's, where
/// skipping would lose good records.
fn decide_rule(shared: Shared<'_>, culprit: &OutgoingRecord, code: ErrorCode, why: &str) -> Result<Option<Rule>> {
    let graph = shared.graph;
    let names = &shared.layout.names;
    let topic = names.iter().position(|name| *name == culprit.topic);
    let role = topic.and_then(|topic| graph.topics.get(topic)).map(|spec| spec.role);
    let store = graph.stores.iter().position(|store| Some(store.topic) == topic);

    // Only the records for computed and dead-letter topics lack a partition.
    let is_destination = culprit.partition.is_none();
    if is_about_topic(code) {
        if is_destination && shared.settings.dead_letter_topic.as_deref() != Some(&*culprit.topic) {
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

//! Finds out whether the outputs exist that the topology does not name: computed topics, and that for dead letters.
//!
//! The producer creates no topic, since it would bring a deleted changelog back with the brokers' defaults. It waits for
//! a missing one. So the member asks about the topics of records that are not acknowledged promptly, which lets the
//! brokers auto-create them. The dead-letter topic is created in any case, and with limits of its own.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use highwater_base::ids::CommandId;
use highwater_base::time::Instant;
use highwater_client_machine::{Answer, Target, admin};
use highwater_wire::ErrorCode;
use highwater_wire::create_topics::CreateTopicsRequest;
use highwater_wire::metadata::MetadataRequest;

use super::writer::Transaction;
use super::{Level, Outbox, Requests};
use crate::Settings;
use crate::context::Shared;
use crate::rejections::Rejections;

/// How long records wait before the first request, and the time between requests.
const FIRST_DELAY: Duration = Duration::from_millis(100);
const REQUEST_INTERVAL: Duration = Duration::from_millis(500);
/// How long a topic may be unknown, since a broker's metadata can be behind.
const MISSING_TIMEOUT: Duration = Duration::from_secs(3);
const CREATE_TIMEOUT_MS: i32 = 10_000;
/// An input's limit is for compressed bytes, so its records can be far larger. This size is within the brokers' default
/// for a request. A broker whose clock is behind must not reject a letter either.
const LETTER_LIMITS: [(&str, &str); 2] =
    [("max.message.bytes", "67108864"), ("message.timestamp.after.max.ms", "9223372036854775807")];

/// Checks that the computed and dead-letter topics exist.
#[derive(Default)]
pub(super) struct Destinations {
    /// The client's `allow.auto.create.topics`.
    may_auto_create: bool,
    dead_letter_topic: Option<Arc<str>>,
    replication_factor: i16,
    ask_at: Option<Instant>,
    describing: Option<CommandId>,
    creating: Option<CommandId>,
    /// Why the dead-letter topic cannot be created.
    creation_error: Option<ErrorCode>,
    /// Whether the brokers have refused [`LETTER_LIMITS`]. The topic then gets their defaults.
    is_limit_refused: bool,
    unknown_since: BTreeMap<Arc<str>, Instant>,
}

impl Destinations {
    pub fn new(may_auto_create: bool, settings: &Settings) -> Self {
        Self {
            may_auto_create,
            dead_letter_topic: settings.dead_letter_topic.clone(),
            replication_factor: settings.replication_factor,
            ..Self::default()
        }
    }

    pub fn waits_for(&self, id: CommandId) -> bool {
        self.describing == Some(id) || self.creating == Some(id)
    }

    /// Asks about the topics that records wait for, and about the missing ones, which may have been created since.
    pub fn review(
        &mut self,
        now: Instant,
        shared: Shared<'_>,
        transaction: &Transaction,
        rejections: &Rejections,
        requests: &mut Requests,
    ) {
        let missing = &rejections.missing;
        if (transaction.in_flight.is_empty() || transaction.destinations.is_empty()) && missing.is_empty() {
            self.ask_at = None;
            self.unknown_since.clear();
            return;
        }
        if *self.ask_at.get_or_insert(now + FIRST_DELAY) > now || self.describing.is_some() {
            return;
        }
        self.ask_at = Some(now + REQUEST_INTERVAL);

        let declared = &shared.layout.names;
        let in_use = transaction.destinations.iter().filter(|topic| !declared.contains(topic));
        let topics: Vec<_> = in_use.chain(missing.keys()).collect();

        // The brokers would create the dead-letter topic with their default limit.
        let has_computed = topics.iter().any(|topic| Some(*topic) != self.dead_letter_topic.as_ref());
        let mut request = admin::topics::describe(topics);
        request.allow_auto_topic_creation = self.may_auto_create && (has_computed || self.creation_error.is_some());
        self.describing = Some(requests.call(Target::Any, request));
    }

    /// Returns a topic that has just been declared missing. The transaction that waits for it must be rolled back.
    pub fn handle_response(
        &mut self,
        now: Instant,
        id: CommandId,
        answer: Option<&Answer>,
        rejections: &mut Rejections,
        requests: &mut Requests,
        out: &mut Outbox,
    ) -> Option<Arc<str>> {
        if self.creating.take_if(|asked| *asked == id).is_some() {
            self.handle_letters_created(answer, out);
            return None;
        }
        self.describing = None;
        let metadata = answer?.decode::<MetadataRequest>().ok()?;

        let earlier = std::mem::take(&mut self.unknown_since);
        let mut found_missing = None;
        for topic in metadata.topics {
            let name: Arc<str> = topic.name.unwrap_or_default().into();
            if topic.error_code != ErrorCode::UnknownTopicOrPartition.code() {
                rejections.missing.remove(&name);
                continue;
            }

            let since = earlier.get(&name).copied().unwrap_or(now);
            self.unknown_since.insert(Arc::clone(&name), since);
            if let Some(why) = self.handle_unknown(&name, requests).filter(|_| since + MISSING_TIMEOUT <= now)
                && rejections.missing.insert(Arc::clone(&name), why).is_none()
            {
                found_missing = Some(name);
            }
        }

        found_missing
    }

    /// Returns the error for the topic's records, unless the topic is about to be created.
    fn handle_unknown(&mut self, topic: &str, requests: &mut Requests) -> Option<String> {
        if self.dead_letter_topic.as_deref() != Some(topic) {
            return Some("the topic does not exist".to_owned());
        }
        if self.creating.is_none() {
            let limits = LETTER_LIMITS.into_iter().filter(|_| !self.is_limit_refused);
            let topics = vec![admin::topics::new_topic(topic, -1, self.replication_factor, limits)];
            let request = admin::topics::create(topics, CREATE_TIMEOUT_MS);
            self.creating = Some(requests.call(Target::Controller, request));
        }
        self.creation_error.map(|code| format!("the topic does not exist, and cannot be created: {code}"))
    }

    fn handle_letters_created(&mut self, answer: Option<&Answer>, out: &mut Outbox) {
        let result = answer.and_then(|answer| answer.decode::<CreateTopicsRequest>().ok()?.topics.pop());
        let Some(result) = result else { return };
        let code = ErrorCode::try_from(result.error_code).unwrap_or(ErrorCode::UnknownServerError);
        if code == ErrorCode::None {
            out.lines.push((Level::Info, format!("created topic {}", result.name)));
        }

        if matches!(code, ErrorCode::PolicyViolation | ErrorCode::InvalidConfig) && !self.is_limit_refused {
            self.is_limit_refused = true;
            return;
        }

        // Another member has been faster, or brokers are down.
        let may_pass = matches!(code, ErrorCode::TopicAlreadyExists | ErrorCode::InvalidReplicationFactor);
        self.creation_error = (code != ErrorCode::None && !may_pass && !code.retriable()).then_some(code);
    }
}

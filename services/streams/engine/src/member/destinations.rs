//! Finds out whether the outputs exist that the topology does not name: computed topics, and that for dead letters.
//!
//! The producer creates no topic, since it would bring a deleted changelog back with the brokers' defaults. It waits for
//! a missing one. So the member asks about the topics of records that are not acknowledged promptly, which lets the
//! brokers auto-create them. The dead-letter topic is created in any case, like other outputs.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use highwater_base::ids::CommandId;
use highwater_base::time::{Instant, Now};
use highwater_client_machine::{Answer, Target, admin};
use highwater_wire::ErrorCode;
use highwater_wire::create_topics::CreateTopicsRequest;
use highwater_wire::metadata::MetadataRequest;

use super::{Level, Member, Outbox};

/// How long records wait before the first request, and the time between requests.
const FIRST_DELAY: Duration = Duration::from_millis(100);
const REQUEST_INTERVAL: Duration = Duration::from_millis(500);
/// How long a topic may be unknown, since a broker's metadata can be behind.
const MISSING_TIMEOUT: Duration = Duration::from_secs(3);
const CREATE_TIMEOUT_MS: i32 = 10_000;

#[derive(Default)]
pub(super) struct Destinations {
    /// The client's `allow.auto.create.topics`.
    may_auto_create: bool,
    ask_at: Option<Instant>,
    describing: Option<CommandId>,
    creating: Option<CommandId>,
    /// Why the dead-letter topic cannot be created.
    creation_error: Option<ErrorCode>,
    unknown_since: BTreeMap<Arc<str>, Instant>,
}

impl Destinations {
    pub fn new(may_auto_create: bool) -> Self {
        Self { may_auto_create, ..Self::default() }
    }

    pub fn waits_for(&self, id: CommandId) -> bool {
        self.describing == Some(id) || self.creating == Some(id)
    }
}

impl Member {
    /// Asks about the topics that records wait for, and about the missing ones, which may have been created since.
    pub(super) fn review_destinations(&mut self, now: Instant) {
        let own = &mut self.destinations;
        let transaction = &self.writer.transaction;
        let missing = &self.output.rejections.missing;
        if (transaction.in_flight.is_empty() || transaction.destinations.is_empty()) && missing.is_empty() {
            own.ask_at = None;
            own.unknown_since.clear();
            return;
        }
        if *own.ask_at.get_or_insert(now + FIRST_DELAY) > now || own.describing.is_some() {
            return;
        }
        own.ask_at = Some(now + REQUEST_INTERVAL);

        let declared = &self.layout.as_ref().expect("it has sent records").names;
        let in_use = transaction.destinations.iter().filter(|topic| !declared.contains(topic));
        let mut request = admin::topics::describe(in_use.chain(missing.keys()));
        request.allow_auto_topic_creation = own.may_auto_create;
        own.describing = Some(self.requests.call(Target::Any, request));
    }

    pub(super) fn handle_destinations(&mut self, now: Now, id: CommandId, answer: Option<&Answer>, out: &mut Outbox) {
        if self.destinations.creating.take_if(|asked| *asked == id).is_some() {
            return self.handle_letters_created(answer, out);
        }
        self.destinations.describing = None;
        let Some(metadata) = answer.and_then(|answer| answer.decode::<MetadataRequest>().ok()) else { return };

        let earlier = std::mem::take(&mut self.destinations.unknown_since);
        let mut found_missing = None;
        for topic in metadata.topics {
            let name: Arc<str> = topic.name.unwrap_or_default().into();
            if topic.error_code != ErrorCode::UnknownTopicOrPartition.code() {
                self.output.rejections.missing.remove(&name);
                continue;
            }

            let since = earlier.get(&name).copied().unwrap_or(now.mono);
            self.destinations.unknown_since.insert(Arc::clone(&name), since);
            if let Some(why) = self.handle_unknown(&name).filter(|_| since + MISSING_TIMEOUT <= now.mono)
                && self.output.rejections.missing.insert(Arc::clone(&name), why).is_none()
            {
                found_missing = Some(name);
            }
        }

        if let Some(name) = found_missing {
            self.stats.note_retry(now.mono, "rejection", &format_args!("topic {name} does not exist"), out);
            self.end_search(now);
            self.roll_back(now);
        }
    }

    /// Returns the error for the topic's records, unless the topic is about to be created.
    fn handle_unknown(&mut self, topic: &str) -> Option<String> {
        if self.settings.dead_letter_topic() != Some(topic) {
            return Some("the topic does not exist".to_owned());
        }
        if self.destinations.creating.is_none() {
            let topics = vec![admin::topics::new_topic(topic, -1, -1, [])];
            let request = admin::topics::create(topics, CREATE_TIMEOUT_MS);
            self.destinations.creating = Some(self.requests.call(Target::Controller, request));
        }
        self.destinations.creation_error.map(|code| format!("the topic does not exist, and cannot be created: {code}"))
    }

    fn handle_letters_created(&mut self, answer: Option<&Answer>, out: &mut Outbox) {
        let result = answer.and_then(|answer| answer.decode::<CreateTopicsRequest>().ok()?.topics.pop());
        let Some(result) = result else { return };
        let code = ErrorCode::try_from(result.error_code).unwrap_or(ErrorCode::UnknownServerError);
        if code == ErrorCode::None {
            out.lines.push((Level::Info, format!("created topic {}", result.name)));
        }

        // Another member has been faster, or brokers are down.
        let may_pass = matches!(code, ErrorCode::TopicAlreadyExists | ErrorCode::InvalidReplicationFactor);
        self.destinations.creation_error = (code != ErrorCode::None && !may_pass && !code.retriable()).then_some(code);
    }
}

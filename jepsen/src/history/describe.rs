//! Operations as sentences.

use serde::Serialize;

use super::{
    Detail, Entry, History, KeyId, MessageId, NEVER, Operation, OperationId, Outcome, Owned, ShareOperation, ShareRow,
    ShareVerb, Topic, TopicOperation, Verb,
};

/// A readable description of an operation, with its lines in the file.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct OperationSummary {
    /// The lines of its invocation and, if there is one, its completion.
    pub lines: Vec<u32>,
    /// The process that invoked it.
    pub process: String,
    /// How it ended: `ok`, `fail` or `info`.
    pub outcome: &'static str,
    /// What it did.
    pub what: String,
}

/// How many records or keys of one operation are named.
const NAMED_MAX: usize = 6;

impl History {
    /// Describes an operation. Of its records, those in `relevant` are named if there are any.
    pub(crate) fn describe(&self, id: OperationId, relevant: &[MessageId]) -> OperationSummary {
        let operation = &self[id];
        let lines = [operation.invoked, operation.completed];
        OperationSummary {
            lines: lines.into_iter().filter(|line| *line != NEVER).collect(),
            process: self.process(operation.process).to_owned(),
            outcome: operation.outcome.name(),
            what: self.what(id, relevant),
        }
    }

    fn what(&self, id: OperationId, relevant: &[MessageId]) -> String {
        let operation = &self[id];
        match operation.detail {
            Detail::Messages { .. } => self.describe_messages(operation, relevant),
            Detail::Assign { keys, from_beginning } => {
                let from = if from_beginning { " from their beginning" } else { "" };
                format!("is assigned {}{from}", self.describe_keys(self.keys_in(keys)))
            }
            Detail::Subscribe { keys } => format!("subscribes to {}", self.describe_keys(self.keys_in(keys))),
            Detail::Crash => "crashes".to_owned(),
            Detail::Commit(offsets) => format!("commits {}", self.describe_offsets(offsets)),
            Detail::FetchOffsets(offsets) => format!("fetches {}", self.describe_offsets(offsets)),
            Detail::Own(at) => self.describe_ownership(self.ownership(at)),
            Detail::Topic(at) => describe_topic_operation(self.topic(at)),
            Detail::Share(at) => self.describe_share(id, self.share(at), relevant),
        }
    }

    fn describe_messages(&self, operation: &Operation, relevant: &[MessageId]) -> String {
        let (sends, reads) = (self.sends_of(operation), self.reads_of(operation));
        let polls =
            if reads.is_empty() { "polls nothing".to_owned() } else { self.describe_entries("polls", reads, relevant) };
        match (sends.is_empty(), reads.is_empty()) {
            (true, _) => polls,
            (false, true) => self.describe_entries("sends", sends, relevant),
            (false, false) => format!("{}; {polls}", self.describe_entries("sends", sends, relevant)),
        }
    }

    fn describe_share(&self, operation: OperationId, share: &ShareOperation, relevant: &[MessageId]) -> String {
        let group = self.key(share.group);
        let verb = match share.verb {
            ShareVerb::Configure => return format!("configures share group {group}"),
            ShareVerb::Drained => return format!("has drained share group {group}"),
            ShareVerb::Acquire => "acquires",
            ShareVerb::Accept => "accepts",
            ShareVerb::Release => "releases",
            ShareVerb::Reject => "rejects",
            ShareVerb::DeadLetters => "reads dead letters",
        };
        let entry = |row: &ShareRow| Entry { offset: row.offset, message: row.message, operation };
        let entries: Vec<Entry> = share.rows.iter().map(entry).collect();
        format!("{} in {group}", self.describe_entries(verb, &entries, relevant))
    }

    /// Such as `sends 7 to orders-0 at 3`.
    fn describe_entries(&self, verb: &str, entries: &[Entry], relevant: &[MessageId]) -> String {
        let is_relevant = |entry: &&Entry| relevant.contains(&entry.message);
        let mut named: Vec<&Entry> = entries.iter().filter(is_relevant).take(NAMED_MAX).collect();
        if named.is_empty() {
            named = entries.iter().take(NAMED_MAX).collect();
        }
        let mut text = verb.to_owned();
        let mut key = None;
        for (at, entry) in named.iter().enumerate() {
            let of = self.key_of(entry.message);
            let comma = if at > 0 { "," } else { "" };
            let partition = if key == Some(of) { String::new() } else { format!(" {}:", self.key(of)) };
            let offset = entry.offset().map(|offset| format!(" at {offset}")).unwrap_or_default();
            text += &format!("{comma}{partition} {}{offset}", self.value(entry.message));
            key = Some(of);
        }
        text + &more(entries.len() - named.len())
    }

    fn describe_keys(&self, keys: &[KeyId]) -> String {
        if keys.is_empty() {
            return "nothing".to_owned();
        }
        let named: Vec<&str> = keys.iter().take(NAMED_MAX).map(|key| self.key(*key)).collect();
        named.join(", ") + &more(keys.len().saturating_sub(NAMED_MAX))
    }

    fn describe_offsets(&self, offsets: super::Span) -> String {
        let offsets = self.offsets_in(offsets);
        let Some(first) = offsets.first() else { return "no offsets".to_owned() };
        let text = offsets.iter().take(NAMED_MAX).map(|committed| {
            let offset = committed.offset.map_or("none".to_owned(), |offset| offset.to_string());
            format!("{}: {offset}", self.key(committed.key))
        });
        let text: Vec<String> = text.collect();
        format!("{} of {}{}", text.join(", "), self.key(first.group), more(offsets.len().saturating_sub(NAMED_MAX)))
    }

    fn describe_ownership(&self, owned: &Owned) -> String {
        format!(
            "is {} of {} in epoch {}, had {}, has {}",
            self.key(owned.member),
            self.key(owned.group),
            owned.epoch,
            self.describe_keys(self.keys_in(owned.request)),
            self.describe_keys(self.keys_in(owned.response)),
        )
    }
}

impl Outcome {
    /// The outcome's name in a file.
    pub fn name(self) -> &'static str {
        match self {
            Outcome::Ok => "ok",
            Outcome::Fail => "fail",
            Outcome::Info => "info",
        }
    }
}

fn describe_topic_operation(topic: &TopicOperation) -> String {
    let request = if topic.verb == Verb::Describe { String::new() } else { describe_topic(&topic.request) };
    let response =
        topic.response.as_ref().map(describe_topic).filter(|response| *response != request).unwrap_or_default();
    let text = match (request.is_empty(), response.is_empty()) {
        (true, true) => String::new(),
        (false, true) => format!(": {request}"),
        (true, false) => format!(": {response}"),
        (false, false) => format!(": {request}; response: {response}"),
    };
    format!("{}s topic {}{text}", topic.verb.function(), topic.request.name)
}

fn describe_topic(topic: &Topic<'_>) -> String {
    let exists = topic.exists.map(|exists| if exists { "it exists" } else { "it does not exist" });
    let partitions = topic.partitions.map(|partitions| format!("{partitions} partitions"));
    let config = topic.config.iter().map(|(key, value)| match value {
        Some(value) => format!("{key}={value}"),
        None => format!("no {key}"),
    });
    let text: Vec<String> = exists.map(str::to_owned).into_iter().chain(partitions).chain(config).collect();
    text.join(", ")
}

fn more(count: usize) -> String {
    if count == 0 { String::new() } else { format!(" and {count} more") }
}

impl std::fmt::Display for OperationSummary {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let lines: Vec<String> = self.lines.iter().map(u32::to_string).collect();
        let word = if lines.len() > 1 { "lines" } else { "line" };
        write!(out, "{word} {:<9} process {} {} ({})", lines.join("-"), self.process, self.what, self.outcome)
    }
}

//! The records that the brokers are known to reject.
//!
//! A rejection arrives long after the step that has caused it, and aborts the transaction. When the work is repeated,
//! the sinks look their records up here, so that the same record fails within its step, where it can be skipped.

use std::collections::BTreeMap;
use std::sync::Arc;

use highwater_client_machine::OutgoingRecord;
use highwater_wire::ErrorCode;

use crate::context::payload_bytes;
use crate::topology::TopicId;

/// A timestamp this close to a topic's limit is left to the brokers, whose clocks may differ.
const CLOCK_MARGIN_MS: i64 = 60_000;
/// The most entries of each table that are kept beyond a commit.
const ENTRIES_MAX: usize = 16_384;

#[derive(Default)]
pub(crate) struct Rejections {
    /// Whether the brokers have rejected a record lately.
    pub is_tracing: bool,
    /// The wall clock at the start of the slice.
    pub wall_ms: i64,
    /// The computed and dead-letter topics that do not exist, each with the reason to give.
    pub missing: BTreeMap<Arc<str>, String>,
    rules: BTreeMap<Arc<str>, Vec<(Rule, ErrorCode)>>,
    records: BTreeMap<Identity, String>,
    /// The causes of recent records, by their fingerprints.
    causes: BTreeMap<u128, Cause>,
    /// The number of records in the current step so far.
    emitted: u32,
}

/// The topic, partition and offset of an input record, and the number of one of its results.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Cause((TopicId, i32, i64), u32);

/// How a record is recognized when it is computed again.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Identity {
    /// By its fingerprint, and by its timestamp if that is at fault.
    Content(u128, Option<i64>),
    /// For a function that returns something else each time.
    Cause(Cause),
}

/// What a topic requires of all records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Rule {
    BytesMax(usize),
    AheadMsMax(i64),
    BehindMsMax(i64),
    NeedsKey,
    Unwritable,
}

impl Rejections {
    /// Whether records need to be [screened](Self::screen).
    #[inline]
    pub fn is_active(&self) -> bool {
        self.is_tracing || !self.missing.is_empty()
    }

    /// Why the brokers would reject a record, if they are known to. `origin` is the input record that has caused it.
    pub fn screen(&mut self, record: &OutgoingRecord, origin: Option<(TopicId, i32, i64)>) -> Option<String> {
        self.emitted = self.emitted.wrapping_add(1);
        let violation = self.violation(record);
        if violation.is_some() || !self.is_tracing {
            return violation;
        }

        let content = fingerprint(record);
        let cause = origin.map(|origin| Cause(origin, self.emitted));
        self.causes.extend(cause.map(|cause| (content, cause)));

        let by_content = [None, record.timestamp].map(|time| Identity::Content(content, time.map(|time| time.0)));
        by_content.into_iter().chain(cause.map(Identity::Cause)).find_map(|known| self.records.get(&known).cloned())
    }

    /// Why a record's topic rejects all records of its kind, if it does.
    pub fn violation(&self, record: &OutgoingRecord) -> Option<String> {
        if let Some(why) = self.missing.get(&record.topic) {
            return Some(why.clone());
        }
        let mut rules = self.rules.get(&record.topic)?.iter();
        let (rule, code) = rules.find(|(rule, _)| rule.is_violated_by(record, self.wall_ms))?;
        Some(format!("{code}: {}", rule.describe()))
    }

    pub fn is_too_large(&self, topic: &str, bytes: usize) -> bool {
        let mut rules = self.rules.get(topic).into_iter().flatten();
        rules.any(|(rule, _)| matches!(rule, Rule::BytesMax(max) if bytes > *max))
    }

    /// Adds a record that was rejected by itself. Returns its cause, if that is known.
    pub fn add_record(&mut self, record: &OutgoingRecord, code: ErrorCode, why: String) -> Option<Cause> {
        let content = fingerprint(record);
        let time = record.timestamp.filter(|_| code == ErrorCode::InvalidTimestamp);
        self.records.insert(Identity::Content(content, time.map(|time| time.0)), why);
        self.causes.get(&content).copied()
    }

    pub fn add_cause(&mut self, cause: Cause, why: String) {
        self.records.insert(Identity::Cause(cause), why);
    }

    /// Adds a rule if it explains the rejection of a record. So no rule applies that a broker has not enforced.
    pub fn add_rule(&mut self, rule: Rule, rejected: &OutgoingRecord, code: ErrorCode) {
        if rule.is_violated_by(rejected, self.wall_ms) {
            self.rules.entry(Arc::clone(&rejected.topic)).or_default().push((rule, code));
        }
    }

    #[inline]
    pub fn end_step(&mut self) {
        self.emitted = 0;
    }

    /// Forgets all records and rules, since a topic's configuration or schemas may have changed.
    pub fn forget(&mut self) {
        self.rules.clear();
        self.records.clear();
        self.causes.clear();
    }

    /// Bounds the tables. Only a commit may do that: one transaction may need any number of entries.
    pub fn trim(&mut self) {
        if self.causes.len() > ENTRIES_MAX {
            self.causes.clear();
        }
        if self.records.len() + self.missing.len() > ENTRIES_MAX {
            self.forget();
            self.missing.clear();
        }
    }
}

impl Rule {
    /// The rule of a key of a topic's configuration, if the brokers enforce it with this code.
    pub fn of_config(key: &str, value: &str, code: ErrorCode) -> Option<Self> {
        match (code, key) {
            (ErrorCode::MessageTooLarge, "max.message.bytes") | (ErrorCode::RecordListTooLarge, "segment.bytes") => {
                value.parse().ok().map(Self::BytesMax)
            }
            (ErrorCode::InvalidTimestamp, "message.timestamp.after.max.ms") => value.parse().ok().map(Self::AheadMsMax),
            (ErrorCode::InvalidTimestamp, "message.timestamp.before.max.ms") => {
                value.parse().ok().map(Self::BehindMsMax)
            }
            (ErrorCode::InvalidRecord, "cleanup.policy") => {
                value.split(',').any(|policy| policy.trim() == "compact").then_some(Self::NeedsKey)
            }
            _ => None,
        }
    }

    fn is_violated_by(self, record: &OutgoingRecord, wall_ms: i64) -> bool {
        let ahead_ms = record.timestamp.map_or(0, |time| time.0 - wall_ms);
        match self {
            Self::BytesMax(max) => payload_bytes(record) > max,
            Self::AheadMsMax(max) => ahead_ms - CLOCK_MARGIN_MS > max,
            Self::BehindMsMax(max) => -ahead_ms - CLOCK_MARGIN_MS > max,
            Self::NeedsKey => record.key.is_none(),
            Self::Unwritable => true,
        }
    }

    fn describe(self) -> String {
        match self {
            Self::BytesMax(max) => format!("the record has more than {max} bytes"),
            Self::AheadMsMax(max) => format!("the timestamp is beyond message.timestamp.after.max.ms={max}"),
            Self::BehindMsMax(max) => format!("the timestamp is beyond message.timestamp.before.max.ms={max}"),
            Self::NeedsKey => "a compacted topic needs a key".to_owned(),
            Self::Unwritable => "the application may not write to the topic".to_owned(),
        }
    }
}

/// Covers the topic, the key, the value and the headers. A dead letter's message may differ between two attempts.
fn fingerprint(record: &OutgoingRecord) -> u128 {
    let headers = record.headers.iter().filter(|(name, _)| name != "__streams.errors.message");
    let headers = headers.flat_map(|(name, value)| [Some(name.as_bytes()), value.as_deref()]);
    let parts = [Some(record.topic.as_bytes()), record.key.as_deref(), record.value.as_deref()];

    let mut bytes = Vec::new();
    for part in parts.into_iter().chain(headers) {
        bytes.extend(part.map_or(u64::MAX, |part| part.len() as u64).to_be_bytes());
        bytes.extend(part.unwrap_or_default());
    }
    murmur3::murmur3_x64_128(&mut &bytes[..], 0).expect("a slice can be read")
}

#[cfg(test)]
mod tests {
    use highwater_base::time::WallMs;

    use super::*;

    fn record(value: &'static str, time: i64) -> OutgoingRecord {
        let timestamp = Some(WallMs(time));
        OutgoingRecord { topic: "out".into(), value: Some(value.into()), timestamp, ..OutgoingRecord::default() }
    }

    fn tracing() -> Rejections {
        Rejections { is_tracing: true, ..Rejections::default() }
    }

    #[test]
    fn the_timestamp_identifies_a_record_only_if_it_is_at_fault() {
        let mut known = tracing();
        known.add_record(&record("early", 1), ErrorCode::InvalidTimestamp, String::new());
        known.add_record(&record("invalid", 1), ErrorCode::InvalidRecord, String::new());

        for (value, time, is_rejected) in
            [("early", 1, true), ("early", 2, false), ("invalid", 2, true), ("", 1, false)]
        {
            assert_eq!(known.screen(&record(value, time), None).is_some(), is_rejected, "{value} at {time}");
        }
    }

    #[test]
    fn a_cause_names_one_result_of_one_record() {
        let mut known = tracing();
        known.screen(&record("first attempt", 0), Some((0, 0, 5)));
        let cause = known.add_record(&record("first attempt", 0), ErrorCode::InvalidRecord, String::new());
        known.add_cause(cause.unwrap(), String::new());

        known.end_step();
        assert!(known.screen(&record("second attempt", 0), Some((0, 0, 5))).is_some());
        assert!(known.screen(&record("next result", 0), Some((0, 0, 5))).is_none());
    }

    #[test]
    fn a_rule_applies_only_once_it_has_explained_a_rejection() {
        let mut known = tracing();
        known.add_rule(Rule::AheadMsMax(1000), &record("", 500), ErrorCode::InvalidTimestamp);
        assert!(known.violation(&record("", 900_000)).is_none());

        known.add_rule(Rule::AheadMsMax(1000), &record("", 500_000), ErrorCode::InvalidTimestamp);
        assert!(known.violation(&record("", 900_000)).is_some());
        assert!(known.violation(&record("", 2000)).is_none(), "the broker's clock decides near the limit");
    }
}

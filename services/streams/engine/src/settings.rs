//! An application's configuration keys.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use highwater_base::time::WallMs;
use highwater_keys::KeyType::{Choice, Integer};
use highwater_keys::{Config, INT_MAX, Key, KeyType, SHORT_MAX, with_prefix};
use highwater_serdes::Form;
use serde::{Deserialize, Serialize};

use crate::error::fail;
use crate::{Bug, Driver, Error, ErrorKind, Neighbours, RecordPlace, Result, Untimed};

const DAY_MS: i64 = 86_400_000;
const MIB: i64 = 1 << 20;

const DEAD_LETTER_TOPIC: &str = "errors.dead.letter.queue.topic.name";

const TEXT: KeyType = KeyType::String;
const POSITIVE: KeyType = Integer(1, INT_MAX);
const HANDLER: KeyType = Choice(&["fail", "skip", "dead-letter"]);

/// The keys of an application.
const KEYS: &[Key] = &[
    Key::new(
        "application.id",
        TEXT,
        "Required. The group's id, and the prefix of internal topics and transactional ids.",
    ),
    Key::new("num.stream.threads", Integer(1, 1024), "The threads of this process. Each is a member of the group.")
        .default("1"),
    Key::new("state.dir", TEXT, "The folder for local state. Each process needs its own.").default("streams-state"),
    Key::new(
        "state.memory.bytes",
        Integer(MIB, 1 << 46),
        "The memory of the process for state, caches and buffered records.",
    )
    .default("67108864"),
    Key::new("state.flush.interval.ms", POSITIVE, "How often committed state is written to the local disk.")
        .default("5000"),
    Key::new(
        "state.cleanup.delay.ms",
        Integer(0, INT_MAX),
        "How long the state of a task that has moved away is kept.",
    )
    .default("600000"),
    Key::new("commit.interval.ms", Integer(0, INT_MAX), "How long a transaction collects records.").default("100"),
    Key::new("transaction.timeout.ms", POSITIVE, "When the brokers abort the transaction of a dead instance.")
        .default("10000"),
    Key::new("session.timeout.ms", POSITIVE, "The time without a heartbeat after which an instance loses its tasks.")
        .default("10000"),
    Key::new("heartbeat.interval.ms", POSITIVE, "The time between heartbeats.").default("1000"),
    Key::new(
        "max.poll.interval.ms",
        POSITIVE,
        "How long one record may block a thread before the thread loses its tasks.",
    )
    .default("300000"),
    Key::new("task.stall.timeout.ms", POSITIVE, "After how long without progress a task that has work is reported.")
        .default("15000"),
    Key::new(
        "state.key.format",
        Choice(&["auto", "0.1.0"]),
        "`0.1.0` forces the bytes that this version has given JSON keys. `auto` follows the checkpoints.",
    )
    .default("auto"),
    Key::new(
        "check.keys",
        KeyType::Boolean,
        "Whether to stop at keys that would miss their state: those of a second partitioner, or of a changed type.",
    )
    .default("true"),
    Key::new("num.standby.replicas", Integer(0, 16), "How many other processes keep a copy of each task's state.")
        .default("0"),
    Key::new(
        "acceptable.recovery.lag",
        Integer(0, i64::MAX),
        "The changelog records that a copy may lack to take a task over.",
    )
    .default("10000"),
    Key::new(
        "max.task.idle.ms",
        Integer(-1, INT_MAX),
        "How long a task waits for an input that is at its end. With -1 it waits for no input.",
    )
    .default("0"),
    Key::new(
        "partition.idle.ms",
        Integer(-1, INT_MAX),
        "How long a partition at its end holds the others back behind a repartition; -1 for no order.",
    )
    .default("1000"),
    Key::new(
        "auto.offset.reset",
        Choice(&["earliest", "latest"]),
        "Where a new application starts in its streams: `earliest` or `latest`.",
    )
    .default("earliest"),
    Key::new(
        "timestamp.after.max.ms",
        Integer(0, i64::MAX),
        "A record that is further ahead of the clock counts as unreadable.",
    )
    .default("86400000"),
    Key::new(
        "stream.time.ahead.max.ms",
        Integer(0, i64::MAX),
        "A record that is further ahead of the clock does not advance stream time.",
    )
    .default("1000"),
    Key::new(
        "stream.time.filtered.ms",
        Integer(0, INT_MAX),
        "For how long a partition gets only filtered records before they advance its time.",
    )
    .default("1000"),
    Key::new(
        "max.record.bytes",
        POSITIVE,
        "The largest record or store entry. A larger one is an error of its input record.",
    )
    .default("1000000"),
    Key::new(
        "deserialization.exception.handler",
        HANDLER,
        "For an unreadable record: `fail`, `skip` or `dead-letter`.",
    )
    .default("fail"),
    Key::new(
        "processing.exception.handler",
        HANDLER,
        "For an operator's error or panic, or a rejected result: the same.",
    )
    .default("fail"),
    Key::new("late.record.handler", HANDLER, "For a record that comes too late for an operator: the same.")
        .default("dead-letter"),
    Key::new(DEAD_LETTER_TOPIC, TEXT, "The topic for `dead-letter`; by default `APPLICATION-dead-letters`."),
    Key::new(
        "replication.factor",
        Integer(-1, SHORT_MAX),
        "Of internal topics; -1 for the brokers' default. `topic.*` keys configure them too.",
    )
    .default("-1"),
    Key::new("application.server", TEXT, "`HOST:PORT` on which to serve metrics, and the queries of other instances."),
    Key::new(
        "application.server.secret",
        TEXT,
        "What instances present to each other. Required for an address beyond loopback.",
    ),
];

/// The parsed keys.
#[derive(Clone)]
#[expect(missing_docs, reason = "the table describes them")]
pub struct Settings {
    pub application: String,
    pub threads: usize,
    pub state_dir: String,
    /// One thread's share of `state.memory.bytes`.
    pub memory_bytes: usize,
    pub flush_interval: Duration,
    /// The size of a table in a state file. The simulator lowers it, so that a few records fill several.
    pub table_bytes: usize,
    pub cleanup_delay: Duration,
    pub commit_interval: Duration,
    pub transaction_timeout: Duration,
    pub session_timeout: Duration,
    pub heartbeat_interval: Duration,
    pub poll_interval_max: Duration,
    pub stall_timeout: Duration,
    /// Whether JSON keys have the bytes of version 0.1.0. A member also sets it when the checkpoints say so.
    pub has_legacy_keys: bool,
    pub checks_keys: bool,
    pub standbys: usize,
    pub acceptable_lag: u64,
    /// `None` if a task never waits.
    pub task_idle: Option<Duration>,
    /// `None` if records do not wait for the progress of other partitions.
    pub partition_idle: Option<Duration>,
    pub neighbours: Neighbours,
    /// The linked inputs with `LogAppendTime`, as the brokers have last described them.
    pub append_time_topics: BTreeSet<usize>,
    pub starts_at_end: bool,
    /// For SQL: where the application starts in these topics, whatever `starts_at_end` says.
    pub start_offsets: BTreeMap<String, StartOffsets>,
    /// With `starts_at_end`: the partitions that each topic had at the application's first start.
    pub first_partitions: BTreeMap<String, i32>,
    /// For SQL: a hash of what the state means. The application does not continue from state with another.
    pub state_hash: Option<u32>,
    /// For SQL: a hash of how the rows of its table are computed. It does not continue from rows with another.
    pub result_hash: Option<u32>,
    pub timestamp_after_max_ms: i64,
    pub time_ahead_max_ms: i64,
    pub time_filtered: Duration,
    pub record_bytes_max: usize,
    pub on_unreadable: Policy,
    pub on_failure: Policy,
    pub on_late: Policy,
    /// `None` in a push query of SQL, which therefore fails at a late record.
    pub dead_letter_topic: Option<Arc<str>>,
    /// Whether the letter of a failed record is truncated if the brokers reject the whole. Otherwise the member stops.
    pub truncates_letters: bool,
    /// For SQL: whether a record is skipped if its result is too large or rejected, although `on_failure` is to fail.
    pub skips_unwritable: bool,
    /// For SQL: the records that are skipped if they fail, although their policy is to fail.
    pub skipped_records: Vec<RecordPlace>,
    /// For SQL: whether a member commits the work before a record that fails, and only then stops.
    pub commits_before_failure: bool,
    pub replication_factor: i16,
    pub topic_configs: BTreeMap<String, String>,
    pub server: String,
    pub secret: String,
    /// The most steps of one task between two looks at the network, and the pause after them. The simulator slows
    /// tasks down with these.
    pub slice: (usize, Duration),
    pub driver: Arc<dyn Driver>,
    /// The planted bug. It has an effect only in a build with `--cfg planted`.
    pub bug: Option<Bug>,
}

/// Where a topic ended when an application was created.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StartOffsets {
    /// The low bits of the topic's id, if it is known. Another topic of its name is read from its start.
    pub topic_id: Option<u32>,
    /// By partition. A later partition is read from its start.
    pub offsets: Vec<i64>,
}

/// What happens to a record that fails or is late.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Policy {
    /// The application stops.
    Fail,
    /// The record is undone and counted.
    Skip,
    /// It is also written to the dead-letter topic.
    DeadLetter,
}

impl Settings {
    /// Parses the keys that it knows.
    ///
    /// # Errors
    /// A key is missing or invalid.
    pub fn parse(keys: &BTreeMap<String, String>) -> Result<Self> {
        let topic_configs = with_prefix(keys, "topic.");
        let keys = &Config::new(keys.clone(), KEYS).map_err(|problems| Error::new(ErrorKind::Config, &problems[0]))?;
        let text = |key| keys.optional(key).unwrap_or_default().to_owned();
        let ms = |key| Duration::from_millis(keys.integer(key));
        let optional_ms = |key| u64::try_from(keys.integer::<i64>(key)).ok().map(Duration::from_millis);

        let application = application_id(keys)?;
        let threads: i64 = keys.integer("num.stream.threads");
        let memory_bytes = keys.integer::<i64>("state.memory.bytes") / threads;
        if memory_bytes < MIB {
            fail!(Config, "state.memory.bytes: must be at least {} for {threads} threads", threads * MIB);
        }

        Ok(Self {
            application: application.to_owned(),
            threads: threads as usize,
            state_dir: text("state.dir"),
            memory_bytes: memory_bytes as usize,
            flush_interval: ms("state.flush.interval.ms"),
            table_bytes: crate::state::TABLE_BYTES,
            cleanup_delay: ms("state.cleanup.delay.ms"),
            commit_interval: ms("commit.interval.ms"),
            transaction_timeout: ms("transaction.timeout.ms"),
            session_timeout: ms("session.timeout.ms"),
            heartbeat_interval: ms("heartbeat.interval.ms"),
            poll_interval_max: ms("max.poll.interval.ms"),
            stall_timeout: ms("task.stall.timeout.ms"),
            has_legacy_keys: keys.string("state.key.format") == "0.1.0",
            checks_keys: keys.boolean("check.keys"),
            standbys: keys.integer("num.standby.replicas"),
            acceptable_lag: keys.integer("acceptable.recovery.lag"),
            task_idle: optional_ms("max.task.idle.ms"),
            partition_idle: optional_ms("partition.idle.ms"),
            neighbours: Neighbours::default(),
            append_time_topics: BTreeSet::new(),
            starts_at_end: keys.string("auto.offset.reset") == "latest",
            start_offsets: BTreeMap::new(),
            first_partitions: BTreeMap::new(),
            state_hash: None,
            result_hash: None,
            timestamp_after_max_ms: keys.integer("timestamp.after.max.ms"),
            time_ahead_max_ms: keys.integer("stream.time.ahead.max.ms"),
            time_filtered: ms("stream.time.filtered.ms"),
            record_bytes_max: keys.integer("max.record.bytes"),
            on_unreadable: policy(keys, "deserialization.exception.handler"),
            on_failure: policy(keys, "processing.exception.handler"),
            on_late: policy(keys, "late.record.handler"),
            dead_letter_topic: Some(dead_letter_topic(keys, application)?),
            truncates_letters: true,
            skips_unwritable: false,
            skipped_records: Vec::new(),
            commits_before_failure: false,
            replication_factor: keys.integer("replication.factor"),
            topic_configs,
            server: text("application.server"),
            secret: text("application.server.secret"),
            slice: (1000, Duration::ZERO),
            driver: Arc::new(Untimed),
            bug: None,
        })
    }

    /// Local state that is older may lack a deletion whose tombstone the brokers have removed since.
    pub(crate) fn state_age_max_ms(&self) -> i64 {
        let retention = self.topic_configs.get("delete.retention.ms").and_then(|ms| ms.trim().parse().ok());
        retention.unwrap_or(DAY_MS) / 2
    }

    /// Whether an operator's work on a record may have to be undone.
    #[inline]
    pub(crate) fn may_skip(&self) -> bool {
        self.on_failure != Policy::Fail || self.skips_unwritable || !self.skipped_records.is_empty()
    }

    /// Fails for a global table's row without a key, unless failures are handled. Every instance reads it, outside any
    /// transaction, so it gets no dead letter.
    pub(crate) fn check_keyless_global(&self, place: &str) -> Result<()> {
        if self.on_failure == Policy::Fail {
            fail!(Record, "{place}: a global table's row has no key. To go on, set processing.exception.handler=skip");
        }
        Ok(())
    }

    /// The highest timestamp that advances stream time.
    #[inline]
    pub(crate) fn time_max(&self, wall: WallMs) -> i64 {
        if self.has(Bug::FollowsFastClock) { i64::MAX } else { wall.0.saturating_add(self.time_ahead_max_ms) }
    }

    #[inline]
    pub(crate) fn filtered_period(&self) -> Duration {
        if self.has(Bug::FilteredMovesTime) { Duration::ZERO } else { self.time_filtered }
    }

    /// The form of keys in stores and topics.
    pub(crate) fn key_form(&self) -> Form {
        if self.has_legacy_keys { Form::LegacyKey } else { Form::Key }
    }

    /// Whether the time of a slice has passed since the driver's clock showed `start`.
    #[inline]
    pub(crate) fn is_slice_over(&self, start: Duration) -> bool {
        self.driver.elapsed() >= start + crate::SLICE_TIME && !self.has(Bug::UnboundedSlice)
    }

    #[inline]
    pub(crate) fn has(&self, bug: Bug) -> bool {
        cfg!(planted) && self.bug == Some(bug)
    }
}

fn application_id(keys: &Config) -> Result<&str> {
    let id = keys.optional("application.id").unwrap_or_default();
    if !is_topic_name(id) || id.starts_with('.') || id.len() > 100 {
        fail!(Config, "application.id must have 1 to 100 letters, digits, '.', '_' and '-', and not start with '.'");
    }
    Ok(id)
}

fn policy(keys: &Config, key: &str) -> Policy {
    match keys.string(key) {
        "fail" => Policy::Fail,
        "skip" => Policy::Skip,
        _ => Policy::DeadLetter,
    }
}

fn dead_letter_topic(keys: &Config, application: &str) -> Result<Arc<str>> {
    let Some(topic) = keys.optional(DEAD_LETTER_TOPIC).filter(|topic| !topic.is_empty()) else {
        return Ok(format!("{application}-dead-letters").into());
    };
    if !is_topic_name(topic) {
        fail!(Config, "{DEAD_LETTER_TOPIC} is no valid name for a topic");
    }
    Ok(topic.into())
}

/// Whether Kafka allows this name for a topic.
pub fn is_topic_name(name: &str) -> bool {
    let is_valid = |character: char| character.is_ascii_alphanumeric() || "._-".contains(character);
    (1..=249).contains(&name.len()) && name.chars().all(is_valid) && !matches!(name, "." | "..")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_manual_has_every_key() {
        let page = include_str!("../../../../docs/streams/operation.md");
        let rows = highwater_keys::manual::rows(KEYS);
        assert!(page.contains(&rows), "the page must have these rows:\n{rows}");
    }
}

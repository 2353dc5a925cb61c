//! An application's configuration keys.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use highwater_base::time::WallMs;
use highwater_keys::{Key, ReadError, Reader, with_prefix};
use highwater_serdes::Form;
use serde::{Deserialize, Serialize};

use crate::error::fail;
use crate::{Bug, Driver, Error, ErrorKind, Neighbours, Result, Untimed};

const DAY_MS: i64 = 86_400_000;
const INT_MAX: i64 = i32::MAX as i64;

/// Each key with its default and its meaning.
pub const KEYS: &[(&str, &str, &str)] = &[
    ("application.id", "", "Required. The group's id, and the prefix of internal topics and transactional ids."),
    ("num.stream.threads", "1", "The threads of this process. Each is a member of the group."),
    ("state.dir", "streams-state", "The folder for local state. Each process needs its own."),
    ("state.memory.bytes", "67108864", "The memory of the process for state, caches and buffered records."),
    ("state.flush.interval.ms", "5000", "How often committed state is written to the local disk."),
    ("state.cleanup.delay.ms", "600000", "How long the state of a task that has moved away is kept."),
    ("commit.interval.ms", "100", "How long a transaction collects records."),
    ("transaction.timeout.ms", "10000", "When the brokers abort the transaction of a dead instance."),
    ("session.timeout.ms", "10000", "The time without a heartbeat after which an instance loses its tasks."),
    ("heartbeat.interval.ms", "1000", "The time between heartbeats."),
    ("max.poll.interval.ms", "300000", "How long one record may block a thread before the thread loses its tasks."),
    ("task.stall.timeout.ms", "15000", "After how long without progress a task that has work is reported."),
    (
        "state.key.format",
        "auto",
        "`0.1.0` forces the bytes that this version has given JSON keys. `auto` follows the checkpoints.",
    ),
    ("num.standby.replicas", "0", "How many other processes keep a copy of each task's state."),
    ("acceptable.recovery.lag", "10000", "The changelog records that a copy may lack to take a task over."),
    ("max.task.idle.ms", "0", "How long a task waits for an input that is at its end. With -1 it waits for no input."),
    (
        "partition.idle.ms",
        "1000",
        "How long a partition at its end holds the others back behind a repartition; -1 for no order.",
    ),
    ("auto.offset.reset", "earliest", "Where a new application starts in its streams: `earliest` or `latest`."),
    ("timestamp.after.max.ms", "86400000", "A record that is further ahead of the clock counts as unreadable."),
    ("stream.time.ahead.max.ms", "1000", "A record that is further ahead of the clock does not advance stream time."),
    (
        "stream.time.filtered.ms",
        "1000",
        "For how long a partition gets only filtered records before they advance its time.",
    ),
    ("max.record.bytes", "1000000", "The largest record or store entry. A larger one is an error of its input record."),
    ("deserialization.exception.handler", "fail", "For an unreadable record: `fail`, `skip` or `dead-letter`."),
    ("processing.exception.handler", "fail", "For an operator's error or panic, or a rejected result: the same."),
    ("errors.dead.letter.queue.topic.name", "", "The topic for `dead-letter`."),
    ("replication.factor", "-1", "Of internal topics; -1 for the brokers' default. `topic.*` keys configure them too."),
    ("application.server", "", "`HOST:PORT` on which to serve metrics, and the queries of other instances."),
    ("application.server.secret", "", "What instances present to each other. Required for an address beyond loopback."),
];

/// [`KEYS`], whose type is part of the released API, as the table that a [`Reader`] takes.
const TABLE: &[Key] = &{
    let mut table = [Key::text("", "", ""); KEYS.len()];
    let mut row = 0;
    while row < KEYS.len() {
        let (name, default, meaning) = KEYS[row];
        table[row] = Key::text(name, default, meaning);
        row += 1;
    }
    table
};

/// The parsed [`KEYS`].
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
    pub timestamp_after_max_ms: i64,
    pub time_ahead_max_ms: i64,
    pub time_filtered: Duration,
    pub record_bytes_max: usize,
    pub on_unreadable: Policy,
    pub on_failure: Policy,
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

/// What happens to a record that fails.
#[derive(Clone, PartialEq, Eq)]
pub enum Policy {
    Fail,
    Skip,
    DeadLetter(Arc<str>),
}

impl Settings {
    /// Parses the keys that it knows.
    ///
    /// # Errors
    /// A key is missing or invalid.
    pub fn parse(keys: &BTreeMap<String, String>) -> Result<Self> {
        let topic_configs = with_prefix(keys, "topic.");
        let keys = Reader::new(keys, TABLE);
        let integer = |key, range| keys.integer(key, range).map_err(invalid);
        let ms = |key, min| integer(key, min..=INT_MAX).map(|ms| Duration::from_millis(ms.cast_unsigned()));

        let application = application_id(keys)?;
        let threads = integer("num.stream.threads", 1..=1024)?;
        let idle_ms = integer("max.task.idle.ms", -1..=INT_MAX)?;
        let partition_idle_ms = integer("partition.idle.ms", -1..=INT_MAX)?;

        Ok(Self {
            application: application.to_owned(),
            threads: threads as usize,
            state_dir: keys.text("state.dir").to_owned(),
            memory_bytes: (integer("state.memory.bytes", threads << 20..=1 << 46)? / threads) as usize,
            flush_interval: ms("state.flush.interval.ms", 1)?,
            table_bytes: crate::state::TABLE_BYTES,
            cleanup_delay: ms("state.cleanup.delay.ms", 0)?,
            commit_interval: ms("commit.interval.ms", 0)?,
            transaction_timeout: ms("transaction.timeout.ms", 1)?,
            session_timeout: ms("session.timeout.ms", 1)?,
            heartbeat_interval: ms("heartbeat.interval.ms", 1)?,
            poll_interval_max: ms("max.poll.interval.ms", 1)?,
            stall_timeout: ms("task.stall.timeout.ms", 1)?,
            has_legacy_keys: keys.choice("state.key.format", &["auto", "0.1.0"]).map_err(invalid)? == "0.1.0",
            standbys: integer("num.standby.replicas", 0..=16)? as usize,
            acceptable_lag: integer("acceptable.recovery.lag", 0..=i64::MAX)?.cast_unsigned(),
            task_idle: u64::try_from(idle_ms).ok().map(Duration::from_millis),
            partition_idle: u64::try_from(partition_idle_ms).ok().map(Duration::from_millis),
            neighbours: Neighbours::default(),
            append_time_topics: BTreeSet::new(),
            starts_at_end: keys.choice("auto.offset.reset", &["earliest", "latest"]).map_err(invalid)? == "latest",
            start_offsets: BTreeMap::new(),
            first_partitions: BTreeMap::new(),
            state_hash: None,
            timestamp_after_max_ms: integer("timestamp.after.max.ms", 0..=i64::MAX)?,
            time_ahead_max_ms: integer("stream.time.ahead.max.ms", 0..=i64::MAX)?,
            time_filtered: ms("stream.time.filtered.ms", 0)?,
            record_bytes_max: integer("max.record.bytes", 1..=INT_MAX)? as usize,
            on_unreadable: policy(keys, "deserialization.exception.handler")?,
            on_failure: policy(keys, "processing.exception.handler")?,
            replication_factor: integer("replication.factor", -1..=i16::MAX.into())? as i16,
            topic_configs,
            server: keys.text("application.server").to_owned(),
            secret: keys.text("application.server.secret").to_owned(),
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

    /// The topic for dead letters, if a handler writes any.
    pub(crate) fn dead_letter_topic(&self) -> Option<&str> {
        [&self.on_unreadable, &self.on_failure].into_iter().find_map(|policy| match policy {
            Policy::DeadLetter(topic) => Some(&**topic),
            Policy::Fail | Policy::Skip => None,
        })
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

fn application_id(keys: Reader<'_>) -> Result<&str> {
    let id = keys.text("application.id");
    if !is_topic_name(id) || id.starts_with('.') || id.len() > 100 {
        fail!(Config, "application.id must have 1 to 100 letters, digits, '.', '_' and '-', and not start with '.'");
    }
    Ok(id)
}

fn policy(keys: Reader<'_>, key: &str) -> Result<Policy> {
    const TOPIC: &str = "errors.dead.letter.queue.topic.name";
    Ok(match keys.choice(key, &["fail", "skip", "dead-letter"]).map_err(invalid)? {
        "fail" => Policy::Fail,
        "skip" => Policy::Skip,
        _ if keys.text(TOPIC).is_empty() => fail!(Config, "{key}=dead-letter needs {TOPIC}"),
        _ if !is_topic_name(keys.text(TOPIC)) => fail!(Config, "{TOPIC} is no valid name for a topic"),
        _ => Policy::DeadLetter(keys.text(TOPIC).into()),
    })
}

fn invalid(error: ReadError) -> Error {
    Error::new(ErrorKind::Config, error)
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
        let rows = highwater_keys::manual::rows(TABLE);
        assert!(page.contains(&rows), "the page must have these rows:\n{rows}");
    }
}

//! What a running query counts, and its entries for the processing log. Neither is part of a transaction.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use highwater_base::time::Instant;
use highwater_streams_engine::{DropReason, Stats};
use serde_json::json;

/// The most entries that wait to be taken. Further errors are only counted.
const ENTRIES_MAX: usize = 100;
/// How often dropped records are summed up.
const SUMMARY_INTERVAL: Duration = Duration::from_secs(1);
const MESSAGE_CHARS_MAX: usize = 500;
pub(crate) const LOG_COLUMNS: [(&str, &str); 4] = [
    ("LOGGER", "STRING"),
    ("LEVEL", "STRING"),
    ("TIME", "BIGINT"),
    (
        "MESSAGE",
        "STRUCT<type INT,
            deserializationError STRUCT<target STRING, errorMessage STRING, recordB64 STRING, cause ARRAY<STRING>, `topic` STRING>,
            recordProcessingError STRUCT<errorMessage STRING, record STRING, cause ARRAY<STRING>>,
            productionError STRUCT<errorMessage STRING>,
            serializationError STRUCT<target STRING, errorMessage STRING, record STRING, cause ARRAY<STRING>, `topic` STRING>,
            kafkaStreamsThreadError STRUCT<errorMessage STRING, threadName STRING, cause ARRAY<STRING>>>",
    ),
];

/// Is shared by the operators of one query.
pub struct Observer {
    query: String,
    /// By step: the rows that have left it, and its errors.
    steps: Vec<[AtomicU64; 2]>,
    entries: Mutex<Vec<LogEntry>>,
    summaries: Mutex<Summaries>,
}

/// The dropped records that the processing log has.
#[derive(Default)]
struct Summaries {
    logged: BTreeMap<(String, DropReason), u64>,
    next_at: Option<Instant>,
}

/// The counts of a query's steps.
#[derive(Clone, Debug, Default)]
pub struct Counts {
    pub(crate) steps: Vec<[u64; 2]>,
    /// By operator of Streams.
    pub(crate) dropped: BTreeMap<(String, DropReason), u64>,
}

/// A record of the processing log. It never has the content of a record, beyond the value that an error is about.
#[derive(Clone, Debug)]
pub struct LogEntry {
    query: String,
    stage: Stage,
    /// What has happened.
    pub message: String,
}

#[derive(Clone, Debug)]
pub(crate) enum Stage {
    /// With the topic.
    Reading(String),
    Processing,
    Writing(String),
    /// The query as a whole has failed.
    Running,
}

impl Observer {
    pub(crate) fn new(query: &str, steps: usize) -> Self {
        // The sink comes after the last step.
        Self {
            query: query.to_owned(),
            steps: (0..=steps).map(|_| Default::default()).collect(),
            entries: Mutex::default(),
            summaries: Mutex::default(),
        }
    }

    /// The entries since the last call.
    pub fn take_entries(&self) -> Vec<LogEntry> {
        std::mem::take(&mut self.entries.lock().unwrap_or_else(PoisonError::into_inner))
    }

    /// Adds an entry for each operator and reason with newly dropped records, at most once a second.
    pub fn note_drops(&self, now: Instant, stats: impl FnOnce() -> Stats) {
        let mut summaries = self.summaries.lock().unwrap_or_else(PoisonError::into_inner);
        if summaries.next_at.is_some_and(|next_at| now < next_at) {
            return;
        }
        summaries.next_at = Some(now + SUMMARY_INTERVAL);

        for ((operator, reason), total) in stats().dropped {
            let logged = summaries.logged.insert((operator.clone(), reason), total).unwrap_or(0);
            if total > logged && reason != DropReason::Unreadable {
                let message = format!("{operator} has dropped {} records: {reason:?}", total - logged);
                let entry = LogEntry { query: self.query.clone(), stage: Stage::Processing, message };
                self.entries.lock().unwrap_or_else(PoisonError::into_inner).push(entry);
            }
        }
    }

    /// Its own counts, and those of Streams.
    pub fn counts(&self, stats: &Stats) -> Counts {
        Counts {
            steps: self.steps.iter().map(|it| it.each_ref().map(|it| it.load(Relaxed))).collect(),
            dropped: stats.dropped.clone(),
        }
    }

    #[inline]
    pub(crate) fn count(&self, step: usize) {
        self.steps[step][0].fetch_add(1, Relaxed);
    }

    pub(crate) fn report(&self, step: usize, stage: Stage, error: &dyn std::fmt::Display) {
        self.steps[step][1].fetch_add(1, Relaxed);
        let mut entries = self.entries.lock().unwrap_or_else(PoisonError::into_inner);
        if entries.len() < ENTRIES_MAX {
            entries.push(LogEntry {
                query: self.query.clone(),
                stage,
                message: format!("{:.MESSAGE_CHARS_MAX$}", error.to_string()),
            });
        }
    }
}

impl Counts {
    /// Adds those of another thread.
    pub fn add(&mut self, other: &Self) {
        self.steps.resize(self.steps.len().max(other.steps.len()), [0; 2]);
        self.steps.iter_mut().flatten().zip(other.steps.iter().flatten()).for_each(|(own, more)| *own += more);
        other.dropped.iter().for_each(|(key, count)| *self.dropped.entry(key.clone()).or_default() += count);
    }

    /// The rows that have reached the sink, and the errors of all steps.
    pub fn totals(&self) -> [u64; 2] {
        [self.steps.last().map_or(0, |[rows, _]| *rows), self.steps.iter().map(|[_, errors]| errors).sum()]
    }
}

impl LogEntry {
    /// For a query that has failed as a whole.
    pub fn failure(query: &str, message: &str) -> Self {
        Self { query: query.to_owned(), stage: Stage::Running, message: message.to_owned() }
    }

    /// The value of its record.
    pub fn to_json(&self, time_ms: i64) -> Vec<u8> {
        let (number, name, topic) = match &self.stage {
            Stage::Reading(topic) => (0, "deserializationError", Some(topic)),
            Stage::Processing => (1, "recordProcessingError", None),
            Stage::Writing(topic) => (3, "serializationError", Some(topic)),
            Stage::Running => (4, "kafkaStreamsThreadError", None),
        };
        let target = ["key", "value"].into_iter().find(|it| self.message.contains(&format!("the {it}:")));
        let details = json!({"errorMessage": self.message, "cause": [self.message], "target": target, "topic": topic});
        let logger = format!("processing.{}", self.query);
        json!({"logger": logger, "level": "ERROR", "time": time_ms, "message": {"type": number, name: details}})
            .to_string()
            .into_bytes()
    }
}

//! The records of the processing log, in the shape of ksqlDB's.

use bytes::Bytes;
use serde_json::json;

use crate::Owner;
use crate::source::Part;

pub(crate) const LOG_COLUMNS: [(&str, &str); 4] = [
    ("LOGGER", "STRING"),
    ("LEVEL", "STRING"),
    ("TIME", "BIGINT"),
    (
        "MESSAGE",
        "STRUCT<type INT,
            deserializationError STRUCT<target STRING, errorMessage STRING, recordB64 STRING,
                cause ARRAY<STRING>, `topic` STRING>,
            recordProcessingError STRUCT<errorMessage STRING, record STRING, cause ARRAY<STRING>>,
            productionError STRUCT<errorMessage STRING>,
            serializationError STRUCT<target STRING, errorMessage STRING, record STRING,
                cause ARRAY<STRING>, `topic` STRING>,
            kafkaStreamsThreadError STRUCT<errorMessage STRING, threadName STRING, cause ARRAY<STRING>>>",
    ),
];

/// A record of the processing log. It never has the content of a record, beyond the value that an error is about.
#[derive(Clone, Debug)]
pub struct LogEntry {
    /// The id of its query.
    pub query: String,
    /// The owner of its persistent query, or the caller of another query.
    pub owner: Option<Owner>,
    pub(super) stage: Stage,
    /// What has happened.
    pub message: String,
}

/// Where something has gone wrong.
#[derive(Clone, Debug)]
pub(crate) enum Stage {
    /// With the topic, and the part of the record if the error is about one.
    Reading(String, Option<Part>),
    Processing,
    Writing(String, Option<Part>),
    /// The query as a whole has failed.
    Running,
}

impl LogEntry {
    pub(super) fn new(query: &str, stage: Stage, message: String) -> Self {
        Self { query: query.to_owned(), owner: None, stage, message }
    }

    /// For a query that has failed as a whole.
    pub fn failure(query: &str, message: &str) -> Self {
        Self::new(query, Stage::Running, message.to_owned())
    }

    /// For errors that were too many to get an entry each.
    pub fn omitted(query: &str, count: u64) -> Self {
        let message = format!("{count} further errors are not listed");
        Self::new(query, Stage::Processing, message)
    }

    /// The same entry for an owner.
    #[must_use]
    pub fn owned_by(self, owner: Option<&Owner>) -> Self {
        Self { owner: owner.cloned(), ..self }
    }

    /// The header that marks the records of an owner.
    pub fn header(owner: &Owner) -> (String, Option<Bytes>) {
        let key = if owner.is_first_administrator { "owner.administrator" } else { "owner" };
        (key.to_owned(), Some(owner.to_string().into()))
    }

    /// The value of its record.
    pub fn to_json(&self, time_ms: i64) -> Vec<u8> {
        let (number, name, topic, part) = match &self.stage {
            Stage::Reading(topic, part) => (0, "deserializationError", Some(topic), *part),
            Stage::Processing => (1, "recordProcessingError", None, None),
            Stage::Writing(topic, part) => (3, "serializationError", Some(topic), *part),
            Stage::Running => (4, "kafkaStreamsThreadError", None, None),
        };

        let target = part.map(Part::name);
        let details = json!({"errorMessage": self.message, "cause": [self.message], "target": target, "topic": topic});
        let message = json!({"type": number, name: details});
        let logger = format!("processing.{}", self.query);
        json!({"logger": logger, "level": "ERROR", "time": time_ms, "message": message}).to_string().into_bytes()
    }
}

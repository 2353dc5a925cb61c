//! The records of the input files.

use std::path::Path;
use std::time::UNIX_EPOCH;

use highwater_base::time::WallMs;
use highwater_client_machine::partition_of_key;
use highwater_text::{Comments, text_file};

use crate::{Args, Partition, Result, Undecided};

/// A round needs records before, during and after its faults.
const RECORDS_MIN: usize = 20;
const RECORDS_MAX: usize = 100_000;
const FILE_BYTES_MAX: u64 = 16 << 20;
/// A little below the default of `max.message.bytes`.
const LINE_BYTES_MAX: usize = 1_000_000;

pub struct InputRecord {
    pub partition: Partition,
    pub key: Option<String>,
    pub value: String,
    /// The same for all records and rounds, so that no fault moves a record into another window.
    pub timestamp: WallMs,
    /// `FILE:LINE`.
    pub place: String,
}

/// Reads all inputs, and interleaves them so that each lasts for a whole round.
pub fn read(args: &Args) -> Result<Vec<InputRecord>> {
    if let Some((topic, _)) = args.schema.iter().find(|(topic, _)| !args.is_input(topic)) {
        return Err(Undecided(format!("--schema names the topic {topic}, which no --input has")));
    }

    let timestamp = WallMs(UNIX_EPOCH.elapsed()?.as_millis().try_into()?);
    let mut ranked = Vec::new();
    for (topic, path) in &args.input {
        let records = read_file(args, topic, path, timestamp)?;
        let count = records.len();
        ranked.extend(records.into_iter().enumerate().map(|(index, record)| (index * RECORDS_MAX / count, record)));
    }
    if ranked.len() < RECORDS_MIN {
        let count = ranked.len();
        return Err(Undecided(format!("the input has {count} records; it needs {RECORDS_MIN}, and 200 are better")));
    }

    ranked.sort_by_key(|(rank, _)| *rank);
    Ok(ranked.into_iter().map(|(_, record)| record).collect())
}

fn read_file(args: &Args, topic: &str, path: &str, timestamp: WallMs) -> Result<Vec<InputRecord>> {
    let text = text_file::read(Path::new(path), FILE_BYTES_MAX, Comments::None)
        .map_err(|error| Undecided(format!("cannot read {path}: {error}")))?;
    let is_json = args.key.is_some() || [".jsonl", ".ndjson", ".json"].iter().any(|ending| path.ends_with(ending));
    let partitions = usize::from(args.partitions);

    let mut records = Vec::new();
    for (number, line) in (1..).zip(text.lines()).filter(|(_, line)| !line.trim().is_empty()) {
        let place = format!("{path}:{number}");
        if records.len() == RECORDS_MAX || line.len() > LINE_BYTES_MAX {
            return Err(Undecided(format!("{place}: a file may have {RECORDS_MAX} records of {LINE_BYTES_MAX} bytes")));
        }

        let key = if is_json { key_of_json(args, line, &place)? } else { None };
        let index = key.as_ref().map_or(records.len() % partitions, |key| partition_of_key(key.as_bytes(), partitions));
        records.push(InputRecord {
            partition: (topic.to_owned(), index as i32),
            key,
            value: line.to_owned(),
            timestamp,
            place,
        });
    }
    if records.is_empty() { Err(Undecided(format!("{path} has no records"))) } else { Ok(records) }
}

fn key_of_json(args: &Args, line: &str, place: &str) -> Result<Option<String>> {
    let value = serde_json::from_str(line).map_err(|error: serde_json::Error| {
        Undecided(format!("{place}: invalid JSON at column {}; each line must be one whole value", error.column()))
    })?;
    let missing = || Undecided(format!("{place}: the record lacks the field that --key names"));
    args.key.as_ref().map(|path| path.text_in(&value).ok_or_else(missing)).transpose()
}

//! The JSON files of Kafka's tools, which have one row for each partition.

use std::collections::BTreeMap;
use std::path::Path;

use highwater_base::ids::PartitionIndex;
use highwater_client_machine::TopicPartition;
use highwater_text::{Comments, text_file};
use serde::Deserialize;
use serde::de::DeserializeOwned;

use crate::error::CliError;
use crate::options::usage;

/// The largest file: about a million partitions.
const FILE_BYTES_MAX: u64 = 128 * 1024 * 1024;

#[derive(Deserialize)]
struct File<T> {
    version: Option<u32>,
    partitions: Vec<Row<T>>,
}

#[derive(Deserialize)]
struct Row<T> {
    topic: String,
    partition: i32,
    #[serde(flatten)]
    rest: T,
}

/// Reads `{"version": 1, "partitions": [{"topic": ..., "partition": ..., ...}]}`, where `T` has the other fields of a
/// row. The path `-` is standard input.
pub fn read<T: DeserializeOwned>(path: &Path) -> Result<BTreeMap<TopicPartition, T>, CliError> {
    let text = text_file::read_or_stdin(path, FILE_BYTES_MAX, Comments::None).map_err(|error| error.to_string());
    text.and_then(|text| parse(&text)).map_err(|reason| usage(format!("cannot read {}: {reason}", path.display())))
}

fn parse<T: DeserializeOwned>(text: &str) -> Result<BTreeMap<TopicPartition, T>, String> {
    let file: File<T> = serde_json::from_str(text).map_err(|error| error.to_string())?;
    if let Some(version) = file.version.filter(|version| *version != 1) {
        return Err(format!("version {version} is not supported, only version 1"));
    }
    let mut rows = BTreeMap::new();
    for Row { topic, partition, rest } in file.partitions {
        if rows.insert(TopicPartition::new(&topic, PartitionIndex(partition)), rest).is_some() {
            return Err(format!("partition {topic}-{partition} is listed twice"));
        }
    }
    Ok(rows)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(Debug, Deserialize)]
    struct Rest {
        offset: i64,
    }

    #[test]
    fn a_file_has_one_complete_row_for_each_partition() {
        let row = r#"{"topic": "t", "partition": 0, "offset": 7, "other": 1}"#;
        let rows = parse::<Rest>(&format!(r#"{{"partitions": [{row}]}}"#)).unwrap();
        assert_eq!(rows[&TopicPartition::new("t", PartitionIndex(0))].offset, 7);
        let check = |text: &str, expected: &str| {
            let error = parse::<Rest>(text).unwrap_err();
            assert!(error.contains(expected), "{error}");
        };
        check(&format!(r#"{{"partitions": [{row}, {row}]}}"#), "t-0 is listed twice");
        check(r#"{"version": 2, "partitions": []}"#, "version 2");
        check(r#"{"partitions": [{"topic": "t", "partition": 0}]}"#, "missing field `offset`");
        check(r#"{"topics": []}"#, "missing field `partitions`");
    }
}

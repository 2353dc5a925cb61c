//! The connector's offset: Debezium's `file`, `pos` and `gtids`, and fields of our own that hold JSON as text.
//!
//! Debezium's `event` and `row` are not used, since replicas divide a transaction into other events. The transaction
//! that such an offset points into is read from its start.

use std::collections::BTreeMap;
use std::fmt;

use highwater_connect_api::{Error, Object, Result};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::gtid::{Gtid, GtidSet};
use crate::snapshot::Progress;

/// Where the first event of a binlog file starts.
pub const FIRST_EVENT_POS: u64 = 4;

/// Determines the next record, together with the table definitions.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Offset {
    /// The end of the last complete transaction.
    pub resume: Checkpoint,
    /// What is sent of incomplete transactions, by their ids. Only a failover can lead to more than one.
    pub sent: BTreeMap<String, Sent>,
    /// Where each prepared XA transaction starts, by its XID.
    pub prepared: BTreeMap<String, Checkpoint>,
    pub snapshot: Option<Progress>,
    /// Whether Debezium was interrupted in its snapshot.
    pub has_foreign_snapshot: bool,
}

/// The start of a transaction. Rows are counted by table, so that a change of the filters does not shift the counts.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Sent {
    pub rows: BTreeMap<String, u64>,
    pub statements: u64,
}

/// A place between two transactions, from which the binlog can be requested.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Checkpoint {
    #[serde(flatten)]
    pub position: Position,
    /// Takes precedence over the position, unless it is empty.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub gtids: Option<GtidSet>,
    /// The UUID or id of the server whose binlog has the position.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub binlog_server: Option<String>,
    /// When the position's file was created, in seconds. After a reset, another file has its name.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub file_created: Option<u32>,
}

/// A place in one server's binlog.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Position {
    pub file: String,
    pub pos: u64,
}

impl Offset {
    pub fn parse(object: &Object) -> Result<Self> {
        let is_set = |name| object.get(name).is_some_and(|value| value != false && value != "false");
        let progress: Option<Progress> = nested(object, "snapshot_progress")?;
        Ok(Self {
            resume: serde_json::from_value(Value::Object(object.clone())).map_err(invalid)?,
            sent: nested(object, "sent")?,
            prepared: nested(object, "prepared")?,
            has_foreign_snapshot: progress.is_none() && is_set("snapshot") && !is_set("snapshot_completed"),
            snapshot: progress,
        })
    }

    pub fn print(&self) -> Object {
        let mut object = json!(self.resume).as_object().cloned().expect("a checkpoint is a struct");
        if !self.sent.is_empty() {
            object.insert("sent".into(), json!(self.sent).to_string().into());
        }
        if !self.prepared.is_empty() {
            object.insert("prepared".into(), json!(self.prepared).to_string().into());
        }
        if let Some(progress) = &self.snapshot {
            object.insert("snapshot".into(), "INITIAL".into());
            object.insert("snapshot_progress".into(), json!(progress).to_string().into());
        }
        object
    }
}

impl Checkpoint {
    /// Whether it includes a transaction. `position` is after that transaction's first event.
    pub fn includes(&self, gtid: Option<&Gtid>, position: &Position) -> bool {
        match self.gtids.as_ref().zip(gtid) {
            Some((gtids, gtid)) => gtids.contains(gtid),
            None => self.position.has_reached(position),
        }
    }

    pub fn usable_gtids(&self) -> Option<&GtidSet> {
        self.gtids.as_ref().filter(|gtids| !gtids.is_empty())
    }
}

impl Position {
    pub fn has_reached(&self, other: &Self) -> bool {
        (self.file_number(), self.pos) >= (other.file_number(), other.pos)
    }

    fn file_number(&self) -> Option<u64> {
        self.file.rsplit_once('.')?.1.parse().ok()
    }
}

impl fmt::Display for Position {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.file, self.pos)
    }
}

/// Parses a field that holds JSON as text, because an offset must be flat.
pub fn nested<T: DeserializeOwned + Default>(object: &Object, name: &str) -> Result<T> {
    let Some(value) = object.get(name) else { return Ok(T::default()) };
    serde_json::from_str(value.as_str().unwrap_or_default()).map_err(|error| invalid(error).about(name))
}

fn invalid(error: serde_json::Error) -> Error {
    Error::config(format_args!("the offset is invalid: {error}"))
        .with_remedy("Stop the connector, and correct or reset its offsets.")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(value: &Value) -> Result<Offset> {
        Offset::parse(value.as_object().unwrap())
    }

    #[test]
    fn only_an_incomplete_snapshot_of_debezium_is_repeated() {
        for (snapshot, is_complete) in [(json!("INITIAL"), false), (json!(true), false), (json!("INITIAL"), true)] {
            let stored = json!({"file": "b.1", "pos": 4, "snapshot": snapshot, "snapshot_completed": is_complete});
            assert_eq!(parse(&stored).unwrap().has_foreign_snapshot, !is_complete);
        }
    }

    #[test]
    fn an_offset_needs_a_position() {
        assert!(parse(&json!({"file": "b.1"})).is_err());
        assert!(parse(&json!({"file": "b.1", "pos": -1})).is_err());
    }

    #[test]
    fn files_are_ordered_by_their_numbers() {
        let earlier = Position { file: "b.999999".into(), pos: 900 };
        let later = Position { file: "b.1000000".into(), pos: 4 };
        assert!(later.has_reached(&earlier) && !earlier.has_reached(&later));
    }
}

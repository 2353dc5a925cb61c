//! The connector's offset, and how Debezium's is taken over.
//!
//! Transactions arrive in the order of their commits, and the rows of one COPY share an LSN. A position inside a
//! transaction is therefore its commit's LSN and a count of changes.

use highwater_connect_api::{Error, Object, Result};
use serde_json::{Value, json};

use crate::landmark::Landmark;
use crate::pgoutput::Lsn;
use crate::snapshot::Progress;
use crate::timeline::Timeline;

/// How far the stream and the snapshot are delivered.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Offset {
    /// Every transaction that has committed before this position is delivered.
    pub resume: Lsn,
    pub partial: Option<Partial>,
    /// The snapshot's progress, kept until the snapshot is complete and the stream has passed it.
    pub snapshot: Option<Progress>,
    /// A hash of the filters by which the history's tables were chosen. `None` if there is no history yet.
    pub filters: Option<String>,
    /// The history that the positions belong to. The offsets of Debezium and of earlier versions have none.
    pub timeline: Option<Timeline>,
    pub landmark: Option<Landmark>,
    /// The [epoch](crate::missed_writes) of the statistics from which the history has its counts of writes.
    pub statistics_epoch: Option<String>,
    /// Whether the stream has reached a change for which a publication did not exist, and cannot go on from here.
    pub is_unpublished: bool,
}

/// What is delivered of a transaction after [`Offset::resume`].
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Partial {
    /// The first changes.
    Counted { commit: Lsn, changes: u64 },
    /// Debezium's form: the changes before `lsn`, and the first `changes` of those at it.
    Inherited { xid: u32, lsn: Lsn, changes: u64 },
}

impl Offset {
    /// Reads our offset or Debezium's. `resume` is zero if Debezium had seen no commit; the slot then has the position.
    pub fn parse(fields: &Object) -> Result<Self> {
        let invalid = |name: &str| Error::config(format_args!("the offset has no valid '{name}'"));
        let number = |name: &str| fields.get(name).and_then(Value::as_u64);
        let text = |name: &str| fields.get(name).and_then(Value::as_str);
        let is = |name: &str, value: bool| fields.get(name) == Some(&Value::Bool(value));

        let lsn = Lsn(number("lsn").ok_or_else(|| invalid("lsn"))?);
        let mut offset = Self { resume: lsn, filters: text("table_filters").map(str::to_owned), ..Self::default() };
        if let Some(commit) = number("partial_commit_lsn") {
            let changes = number("partial_changes").ok_or_else(|| invalid("partial_changes"))?;
            offset.partial = Some(Partial::Counted { commit: Lsn(commit), changes });
        }
        if let Some(progress) = text("snapshot_progress") {
            offset.snapshot = Some(serde_json::from_str(progress).map_err(|_| invalid("snapshot_progress"))?);
        }
        if let Some(system_id) = text("system_id") {
            let system_id = system_id.parse().map_err(|_| invalid("system_id"))?;
            let number = number("timeline").and_then(|number| number.try_into().ok());
            offset.timeline = Some(Timeline { system_id, number: number.ok_or_else(|| invalid("timeline"))? });
        }
        if let Some(lsn) = number("landmark_lsn") {
            let micros = |name: &str| fields.get(name).and_then(Value::as_i64);
            let server_start_us = micros("server_start_us").ok_or_else(|| invalid("server_start_us"))?;
            offset.landmark = Some(Landmark { lsn: Lsn(lsn), commit_us: micros("landmark_us"), server_start_us });
        }
        offset.statistics_epoch = text("statistics_epoch").map(str::to_owned);
        offset.is_unpublished = is("unpublished", true);

        // Debezium has its own fields for a position in its snapshot, and for one inside a transaction.
        if fields.contains_key("snapshot") && !is("snapshot", false) {
            let is_complete = is("snapshot_completed", true) || is("last_snapshot_record", true);
            offset.snapshot = (!is_complete).then(Progress::repeating);
        } else if number("lsn_proc").is_some() && number("lsn_commit") != Some(lsn.0) {
            offset.resume = Lsn(number("lsn_commit").unwrap_or(0));
            let is_change = matches!(text("messageType"), Some("INSERT" | "UPDATE" | "DELETE" | "TRUNCATE"));
            let changes = if is_change { number("lsn_events_processed").unwrap_or(1) } else { 0 };
            offset.partial = number("txId").map(|xid| Partial::Inherited { xid: xid as u32, lsn, changes });
        }
        Ok(offset)
    }

    /// Notes that every transaction that has committed before `lsn` is delivered.
    pub fn advance(&mut self, lsn: Lsn) {
        self.resume = self.resume.max(lsn);
        if matches!(self.partial, Some(Partial::Counted { commit, .. }) if commit < lsn) {
            self.partial = None;
        }

        if let Some(progress) = &mut self.snapshot {
            progress.pass(lsn);
            if progress.is_read() && progress.open_slices() == 0 {
                self.snapshot = None;
            }
        }
    }

    /// A position after every commit of which a change or a row is delivered.
    pub fn horizon(&self) -> Lsn {
        let after_partial = match self.partial {
            Some(Partial::Counted { commit: lsn, .. } | Partial::Inherited { lsn, .. }) => Lsn(lsn.0.saturating_add(1)),
            None => Lsn(0),
        };
        let after_rows = self.snapshot.as_ref().and_then(Progress::last_view).map_or(Lsn(0), |view| view.lsn);
        self.resume.max(after_partial).max(after_rows)
    }

    pub fn print(&self) -> Object {
        let mut fields =
            Object::from_iter(["lsn", "lsn_proc", "lsn_commit"].map(|name| (name.into(), json!(self.resume))));
        let partial = match self.partial {
            Some(Partial::Counted { commit, changes }) => {
                json!({"partial_commit_lsn": commit, "partial_changes": changes})
            }
            Some(Partial::Inherited { xid, lsn, changes }) => {
                json!({"lsn": lsn, "txId": xid, "lsn_events_processed": changes, "messageType": "INSERT"})
            }
            None => json!({}),
        };
        fields.extend(partial.as_object().cloned().unwrap_or_default());

        if let Some(progress) = &self.snapshot {
            fields.insert("snapshot_progress".into(), json!(progress).to_string().into());
        }
        if let Some(filters) = &self.filters {
            fields.insert("table_filters".into(), json!(filters));
        }
        if let Some(timeline) = self.timeline {
            // JavaScript and jq would round it as a number.
            fields.insert("system_id".into(), timeline.system_id.to_string().into());
            fields.insert("timeline".into(), timeline.number.into());
        }
        if let Some(landmark) = self.landmark {
            fields.insert("landmark_lsn".into(), json!(landmark.lsn));
            fields.extend(landmark.commit_us.map(|micros| ("landmark_us".into(), micros.into())));
            fields.insert("server_start_us".into(), landmark.server_start_us.into());
        }
        if let Some(epoch) = &self.statistics_epoch {
            fields.insert("statistics_epoch".into(), json!(epoch));
        }
        if self.is_unpublished {
            fields.insert("unpublished".into(), true.into());
        }
        fields
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(fields: &Value) -> Offset {
        Offset::parse(fields.as_object().unwrap()).unwrap()
    }

    #[test]
    fn an_offset_survives_printing() {
        let partial = Some(Partial::Counted { commit: Lsn(9), changes: 3 });
        let offset = Offset {
            resume: Lsn(5),
            partial,
            snapshot: Some(Progress::default()),
            filters: Some("a1".into()),
            timeline: Some(Timeline { system_id: u64::MAX, number: 2 }),
            landmark: Some(Landmark { lsn: Lsn(9), commit_us: Some(7), server_start_us: 6 }),
            statistics_epoch: Some("off".into()),
            is_unpublished: true,
        };
        assert_eq!(offset.horizon(), Lsn(10));
        assert_eq!(Offset::parse(&offset.print()), Ok(offset));
    }

    #[test]
    fn debeziums_offsets_resume_at_their_last_commit() {
        let inside = json!({"lsn": 7, "lsn_proc": 7, "lsn_commit": 8, "txId": 3, "messageType": "INSERT"});
        let partial = Some(Partial::Inherited { xid: 3, lsn: Lsn(7), changes: 1 });
        assert_eq!(parse(&inside), Offset { resume: Lsn(8), partial, ..Offset::default() });
        assert_eq!(Offset::parse(&parse(&inside).print()), Ok(parse(&inside)));
        let between = json!({"lsn": 8, "lsn_proc": 8, "lsn_commit": 8, "txId": 3, "messageType": "COMMIT"});
        assert_eq!(parse(&between), Offset { resume: Lsn(8), ..Offset::default() });
        let interrupted = json!({"lsn": 8, "snapshot": "INITIAL", "snapshot_completed": false});
        assert_eq!(parse(&interrupted).snapshot, Some(Progress::repeating()));
    }
}

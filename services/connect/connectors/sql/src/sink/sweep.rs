//! Applies a [repair](highwater_connect_api::repair): deletes the rows of a table that it has not written again.
//!
//! * The records below the committed offsets are read again, so each finds the row that it has written.
//! * If a [conflict](super::conflicts) keeps the sink from the repair's end, an earlier pass reads up to there. The
//!   rows that are yet to be written again then stay too.
//! * The last of them are read while the offsets of all partitions are locked, so no task can add a row unseen.
//! * The deletion and the repair's id are committed together. Until then a crash only repeats the work.
//! * If a row would be deleted that the sink cannot account for, the task fails and deletes none.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::{Duration, Instant};

use highwater_base::ids::PartitionIndex;
use highwater_connect_api::model::Value;
use highwater_connect_api::repair::{Progress, Repair, Rewritten};
use highwater_connect_api::{Error, ErrorKind, Record, Result, SinkOffsets, TopicPartition};

use super::change::{Change, Extras};
use super::claims::Claims;
use super::constraints;
use super::datum::Datum;
use super::offsets::{OffsetTable, TopicProgress};
use super::seen::SeenRows;
use super::settings::{Action, Settings};
use super::tables::Table;
use super::write::Write;
use crate::database::Connection;
use crate::dialect::TableName;

/// How long a task reads a repair before it writes other records again.
const TURN: Duration = Duration::from_secs(1);

/// What a task keeps between its turns.
#[derive(Default)]
pub struct Sweeps {
    current: Option<Sweep>,
    /// By topic, since when foreign keys have prevented a deletion.
    blocked_since: BTreeMap<String, Instant>,
}

/// One turn at a repair.
pub struct Sweeper<'a> {
    pub connection: &'a mut Connection,
    pub settings: &'a Settings,
    pub offsets: &'a OffsetTable,
    pub claims: &'a Claims,
    pub repair: &'a Repair,
    pub rows: &'a mut dyn Rewritten,
}

struct Sweep {
    topic: String,
    table: TableName,
    seen: SeenRows,
    /// Whether a record has a row that the sink cannot find by its key.
    has_gaps: bool,
    /// Whether it is in the pass that reads ahead of the sink.
    is_ahead: bool,
}

impl Sweeps {
    pub async fn advance(&mut self, mut sweeper: Sweeper<'_>) -> Result<Progress> {
        let Repair { topic, id, begins, ends, .. } = sweeper.repair;
        let current = self.current.take();
        let TopicProgress { offsets: committed, repair: applied, has_conflict } =
            sweeper.offsets.read_topic(sweeper.connection, topic, false).await?;
        if applied == Some(*id) {
            return Ok(Progress::Done);
        }

        let is_below =
            |marks: &SinkOffsets| marks.iter().any(|(partition, mark)| committed.get(partition) < Some(mark));
        if is_below(if has_conflict { begins } else { ends }) {
            return Ok(Progress::Waiting);
        }

        let mut sweep = match current {
            Some(sweep) => sweep,
            None => match sweeper.begin(is_below(ends)).await? {
                Some(sweep) => sweep,
                None => return Ok(Progress::Done),
            },
        };
        if !sweeper.take_turn(&mut sweep, &committed).await? {
            self.current = Some(sweep);
            return Ok(Progress::Working);
        }

        let outcome = sweeper.finish(&mut sweep).await;
        self.await_foreign_keys(outcome, &mut sweeper).await
    }

    pub fn close(&mut self, partitions: &[TopicPartition]) {
        self.current.take_if(|sweep| partitions.contains(&first_partition(&sweep.topic)));
    }

    /// The rows that refer to a stale one may be stale too, and be deleted by the repair of their own topic.
    async fn await_foreign_keys(&mut self, outcome: Result<Progress>, sweeper: &mut Sweeper<'_>) -> Result<Progress> {
        let topic = &sweeper.repair.topic;
        let since = self.blocked_since.remove(topic).unwrap_or_else(Instant::now);
        match outcome {
            Err(error) if error.kind == ErrorKind::Data && sweeper.connection.has_violated_foreign_key() => {
                if since.elapsed() >= sweeper.settings.foreign_key_wait {
                    return Err(Error::config(format_args!("a repair of {topic} cannot delete rows: {}", error.cause))
                        .with_remedy("If the source enforces this foreign key, set foreign.key.checks=false."));
                }
                sweeper.abandon().await?;
                self.blocked_since.insert(topic.clone(), since);
                Ok(Progress::Waiting)
            }
            outcome => outcome,
        }
    }
}

impl Sweeper<'_> {
    /// `None` if the table has no rows, which ends the repair.
    async fn begin(&mut self, is_ahead: bool) -> Result<Option<Sweep>> {
        let Repair { topic, id, routed_topic, provenance, .. } = self.repair;
        let field = |(name, value): (&String, &serde_json::Value)| {
            Some((Value::String(name.clone()), Value::String(value.as_str()?.to_owned())))
        };
        let source = Value::Map(provenance.source.iter().filter_map(field).collect());
        let name = self.settings.table(routed_topic, Some(Datum::schemaless(&source)))?;

        let table = match self.describe(&name).await? {
            Some(table) if self.connection.exists(&format!("SELECT 1 FROM {}", table.name)).await? => table,
            Some(_) | None => {
                self.lock().await?;
                return self.offsets.commit_repair(self.connection, topic, *id).await.map(|()| None);
            }
        };

        let owner = self.offsets.query_of_topic(topic);
        let seen = SeenRows::open(self.connection, self.settings, Rc::new(table), &owner, *id).await?;
        Ok(Some(Sweep { topic: topic.clone(), table: name, seen, has_gaps: false, is_ahead }))
    }

    /// Reads for one turn. Returns whether the sweep has reached the committed offsets.
    async fn take_turn(&mut self, sweep: &mut Sweep, committed: &SinkOffsets) -> Result<bool> {
        let deadline = Some(Instant::now() + TURN);
        if sweep.is_ahead {
            if !self.read(sweep, &self.repair.ends, deadline).await? {
                return Ok(false);
            }

            // A record that was ahead may have added its row by now.
            sweep.is_ahead = false;
            sweep.has_gaps |= self.rows.has_gaps();
            self.rows.rewind();
        }
        self.read(sweep, committed, deadline).await
    }

    /// Notes the rows of the records below `ends`. Returns false if the deadline has come first.
    async fn read(&mut self, sweep: &mut Sweep, ends: &SinkOffsets, deadline: Option<Instant>) -> Result<bool> {
        while let Some(records) = self.rows.read(ends).await? {
            let conditions: Vec<_> = records.iter().filter_map(|record| sweep.find(record, self.settings)).collect();
            sweep.seen.add(self.connection, &conditions).await?;
            if deadline.is_some_and(|deadline| Instant::now() >= deadline) {
                return Ok(false);
            }
        }
        Ok(true)
    }

    async fn finish(&mut self, sweep: &mut Sweep) -> Result<Progress> {
        let Repair { topic, id, .. } = self.repair;
        self.lock().await?;
        let committed = self.offsets.read_topic(self.connection, topic, true).await?.offsets;

        // The query holds off migrations until the transaction ends.
        self.connection.exists(&format!("SELECT 1 FROM {}", sweep.seen.table.name)).await?;
        if !self.describe(&sweep.table).await?.is_some_and(|table| sweep.seen.fits(&table)) {
            return self.abandon().await;
        }
        self.read(sweep, &committed, None).await?;

        let others = sweep.seen.others();
        if let Some(obstacle) = self.obstacle(sweep).await? {
            if self.connection.exists(&format!("SELECT 1 {others}")).await? {
                return Err(obstacle);
            }
        } else {
            constraints::relax(self.connection, self.settings).await?;
            self.connection.execute(&format!("DELETE {others}")).await?;

            // No lock keeps out the task of a new partition, or a sink of another topic.
            let now = self.offsets.read_topic(self.connection, topic, false).await?.offsets;
            if now != committed || self.obstacle(sweep).await?.is_some() {
                return self.abandon().await;
            }
        }

        self.connection.execute(&sweep.seen.clear()).await?;
        self.offsets.commit_repair(self.connection, topic, *id).await?;
        constraints::restore(self.connection, self.settings).await?;
        Ok(Progress::Done)
    }

    /// Why the rows that are not seen must not be deleted.
    async fn obstacle(&mut self, sweep: &Sweep) -> Result<Option<Error>> {
        let Repair { topic, provenance, .. } = self.repair;
        let settings = self.settings;
        let table = sweep.table.unquoted();
        let is_confirmed = settings.repair_deletes == Some(true);

        let (reason, remedy) = if sweep.has_gaps || self.rows.has_gaps() {
            let remedy = "Run `highwater connect snapshot SOURCE TABLE --repair`".to_owned();
            ("some of the repair's records are gone, or do not lead to their rows", remedy)
        } else if !(settings.deletes || settings.truncates || is_confirmed) {
            ("delete.enabled is not set", "To delete them, set delete.enabled=true".to_owned())
        } else if !settings.is_exclusive(&sweep.table)
            && !self.claims.holds(self.connection, &sweep.table, topic).await?
        {
            let remedy = format!("If only this topic writes to it, add {table} to exclusive.tables");
            ("other topics or an application may have written them", remedy)
        } else if let Some(doubt) = provenance.doubt.as_deref().filter(|_| !is_confirmed) {
            (doubt, "To delete them all the same, set repair.delete.enabled=true".to_owned())
        } else {
            return Ok(None);
        };

        let cause = format!("{table} has rows that a repair of {topic} has not written again, but {reason}");
        Ok(Some(
            Error::config(cause).with_remedy(format_args!("{remedy}. To keep them, set repair.delete.enabled=false.")),
        ))
    }

    /// Begins a transaction, if the task still has partition 0.
    async fn lock(&mut self) -> Result<()> {
        self.offsets.begin_for(self.connection, &BTreeMap::from([(first_partition(&self.repair.topic), ())])).await
    }

    /// Ends the transaction, so that the repair starts over.
    async fn abandon(&mut self) -> Result<Progress> {
        self.offsets.roll_back(self.connection).await?;
        constraints::restore(self.connection, self.settings).await?;
        Ok(Progress::Waiting)
    }

    async fn describe(&mut self, name: &TableName) -> Result<Option<Table>> {
        let columns = self.connection.describe_table(name).await?;
        Ok(columns.map(|columns| Table::new(self.settings.dialect, name, columns)))
    }
}

impl Sweep {
    /// The condition for the row that a record has written, if any. A record that the sink rejects has written none.
    fn find(&mut self, record: &Record, settings: &Settings) -> Option<String> {
        let extras = Extras::new(record, settings).ok()?;
        let mut change = Change::new(record, &extras, settings).ok()??;
        if matches!(change.action, Action::Delete | Action::Truncate) {
            return None;
        }

        self.seen.table.drop_router_field(&mut change);
        if change.table != self.table || !self.seen.table.can_find(&change) {
            self.has_gaps = true;
            return None;
        }
        Write::lookup(Rc::clone(&self.seen.table), &change, settings).ok()
    }
}

fn first_partition(topic: &str) -> TopicPartition {
    TopicPartition::new(topic, PartitionIndex(0))
}

//! Applies a replacement: a truncation that its source has sent to every partition of a topic, ahead of all rows.
//!
//! The table must be emptied once, after all older records and before any newer one, whichever tasks have them:
//!
//! * Each partition stops at its truncation, and notes that record's offset in a table of the sink.
//! * Partition 0 empties the table once the committed offsets of all others are at their truncations.
//! * The others continue once the committed offset of partition 0 is past its truncation.
//!
//! The notes are facts about the topic, and all progress is in the offsets. So a crash or a replay needs no cleanup.

use std::time::Duration;

use highwater_connect_api::{Origin, Result};
use ring::digest::{SHA256, digest};

use super::hints::Replacement;
use super::offsets::OffsetTable;
use super::settings::{Action, Settings};
use super::tables::{self, denial, unless_denied};
use crate::database::Connection;
use crate::dialect::{Dialect, TableName};

/// The table of notes is named after the offsets table. The settings leave space for a suffix of this length.
const SUFFIX: &str = "_marks";
const DEFINITION: &str =
    "id char(64), partition_id integer, record_offset bigint NOT NULL, PRIMARY KEY (id, partition_id)";
/// Retention may have deleted the truncation of another partition, so the wait for it has to end.
const WAIT_MAX: Duration = Duration::from_secs(900);
const OUT_OF_STEP: &str = "the topic's partitions have not reached the truncation together. Let the sink catch up";

/// One partition's truncation.
pub struct Barrier<'a> {
    pub settings: &'a Settings,
    pub offsets: &'a OffsetTable,
    pub replacement: &'a Replacement,
    pub origin: &'a Origin,
    pub table: &'a TableName,
    /// How long the task has had the record.
    pub age: Duration,
}

/// What a partition does with its truncation.
pub enum Verdict {
    Truncate,
    Wait,
    /// Partition 0 has dealt with it.
    Skip,
    /// It is not applied. The text has the cause and the remedy.
    Reject(String),
}

impl Barrier<'_> {
    pub async fn decide(&self, connection: &mut Connection) -> Result<Verdict> {
        if let Some(obstacle) = self.obstacle(connection).await? {
            return Ok(Verdict::Reject(obstacle));
        }
        if self.replacement.partitions == 1 {
            return Ok(Verdict::Truncate);
        }

        let Some(distances) = unless_denied(self.distances(connection).await)? else {
            return Ok(Verdict::Reject(denial(self.settings.dialect, &self.notes_table(), DEFINITION)));
        };
        if self.origin.partition.index.0 == 0 {
            let others = || distances.iter().filter(|(partition, _)| *partition != 0).map(|(_, distance)| *distance);
            if others().any(|distance| distance > 0) {
                return Ok(Verdict::Reject(OUT_OF_STEP.to_owned()));
            }
            if others().filter(|distance| *distance == 0).count() + 1 == self.replacement.partitions {
                return Ok(Verdict::Truncate);
            }
        } else if distances.iter().any(|(partition, distance)| *partition == 0 && *distance > 0) {
            return Ok(Verdict::Skip);
        }
        Ok(if self.age < WAIT_MAX { Verdict::Wait } else { Verdict::Reject(OUT_OF_STEP.to_owned()) })
    }

    /// Why the snapshot would not restore all that the truncation removes.
    async fn obstacle(&self, connection: &mut Connection) -> Result<Option<String>> {
        let Self { settings, table, .. } = *self;
        if settings.action != Action::Upsert {
            return Ok(Some("the sink could not refill it. Set insert.mode=upsert".to_owned()));
        }
        if settings.checks_foreign_keys && self.is_referenced(connection).await? {
            return Ok(Some("foreign keys refer to it. Set foreign.key.checks=false".to_owned()));
        }
        if !settings.is_exclusive(table) {
            return Ok(Some(format!(
                "other topics or an application may write to it too. If so, delete this topic's rows yourself, take a \
                 plain snapshot, and acknowledge this warning. If not, add {} to exclusive.tables",
                table.unquoted()
            )));
        }
        Ok(None)
    }

    async fn is_referenced(&self, connection: &mut Connection) -> Result<bool> {
        let dialect = self.settings.dialect;
        let query = match dialect {
            Dialect::Postgres => {
                let table = dialect.text(&dialect.table(self.table));
                format!("SELECT 1 FROM pg_constraint WHERE confrelid = to_regclass({table})")
            }
            Dialect::MySql => format!(
                "SELECT 1 FROM information_schema.key_column_usage \
                 WHERE referenced_table_schema = {} AND referenced_table_name = {}",
                self.table.schema.as_ref().map_or_else(|| "DATABASE()".to_owned(), |schema| dialect.text(schema)),
                dialect.text(&self.table.name)
            ),
        };
        connection.exists(&query).await
    }

    fn notes_table(&self) -> TableName {
        let TableName { schema, name } = &self.settings.offsets_table;
        TableName { schema: schema.clone(), name: format!("{name}{SUFFIX}") }
    }

    /// Notes this truncation. Returns each noted partition, and how far its committed offset is past its truncation.
    async fn distances(&self, connection: &mut Connection) -> Result<Vec<(i64, i64)>> {
        let Origin { partition, offset } = self.origin;
        let dialect = self.settings.dialect;
        let notes = tables::ensure(connection, &self.notes_table(), DEFINITION).await?.name.clone();

        // The query names the connector and the topic, which makes the id unique among all that share the table.
        let committed = self.offsets.query_of_topic(&partition.topic);
        let id = hex::encode(digest(&SHA256, format!("{committed}\0{}", self.replacement.id).as_bytes()));
        let upsert = dialect.on_conflict(&["id", "partition_id"], &["record_offset"], false);
        connection
            .execute(&format!("INSERT INTO {notes} VALUES ('{id}', {}, {offset}){upsert}", partition.index.0))
            .await?;

        let query = format!(
            "SELECT partition_id, next_offset - record_offset FROM {notes} JOIN ({committed}) AS progress \
             USING (partition_id) WHERE id = '{id}'"
        );
        let rows = connection.query(&query).await?;
        Ok(rows.iter().filter_map(|row| row.integer(0).zip(row.integer(1))).collect())
    }
}

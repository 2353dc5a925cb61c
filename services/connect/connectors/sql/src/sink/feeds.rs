//! Which topics feed which tables, so that one topic's truncation does not silently remove the rows of another.
//!
//! The settings do not show that if a transform or `${source.table}` chooses the table, or if several connectors write
//! to it. So sinks with `truncate.enabled` note each pair in a table of the target, before they write its first row.

use std::collections::{BTreeMap, BTreeSet};

use highwater_connect_api::{Result, SinkOffsets};
use ring::digest::{SHA256, digest};

use super::offsets::OffsetTable;
use super::settings::Settings;
use super::tables::{self, denial, unless_denied};
use crate::database::Connection;
use crate::dialect::{TableName, hex};

/// The table of notes is named after the offsets table. The settings leave space for a suffix of this length.
const SUFFIX: &str = "_feeds";
const DEFINITION: &str = "id char(64) PRIMARY KEY, topic text NOT NULL, table_name text NOT NULL";

/// The topics that a task has noted, by table.
#[derive(Default)]
pub struct Feeds(BTreeMap<TableName, BTreeSet<String>>);

/// Whether a table has the rows of another topic.
pub enum Sharing {
    Exclusive,
    With(String),
    /// A sink has read this topic without noting its tables.
    PossiblyWith(String),
    /// Only the notes could tell, and the sink may not use them.
    Unknown,
}

impl Feeds {
    /// Notes the tables that the settings show for topics with offsets. Their rows may be older than the notes.
    pub async fn note_written(
        &mut self,
        connection: &mut Connection,
        settings: &Settings,
        stored: &SinkOffsets,
    ) -> Result<()> {
        for partition in stored.keys() {
            if !settings.has_router
                && let Ok(table) = settings.table(&partition.topic, None)
            {
                self.note(connection, settings, &partition.topic, &table).await?;
            }
        }
        Ok(())
    }

    /// Notes that a record of `topic` goes to `table`.
    pub async fn note(
        &mut self,
        connection: &mut Connection,
        settings: &Settings,
        topic: &str,
        table: &TableName,
    ) -> Result<()> {
        if !settings.truncates || self.0.get(table).is_some_and(|topics| topics.contains(topic)) {
            return Ok(());
        }

        unless_denied(insert(connection, settings, topic, table).await)?;
        self.0.entry(table.clone()).or_default().insert(topic.to_owned());
        Ok(())
    }
}

impl Sharing {
    /// Looks for a topic other than `own` that feeds `table`.
    pub async fn find(
        connection: &mut Connection,
        settings: &Settings,
        offsets: &OffsetTable,
        own: &str,
        table: &TableName,
    ) -> Result<Self> {
        let notes = unless_denied(read(connection, settings).await)?;
        let quoted = settings.dialect.table(table);
        if let Some((topic, _)) = notes.iter().flatten().find(|(topic, fed)| topic != own && *fed == quoted) {
            return Ok(Self::With(topic.clone()));
        }

        let is_noted = |topic: &str| notes.iter().flatten().any(|(noted, _)| noted == topic);
        let uncertain = |topic| if notes.is_some() { Self::PossiblyWith(topic) } else { Self::Unknown };
        for topic in offsets.written_topics(connection).await? {
            if topic == own {
                continue;
            }
            if settings.table(&topic, None).is_ok_and(|other| other == *table) {
                return Ok(Self::With(topic));
            }
            let is_routed = settings.has_router || settings.needs_source(&topic);
            if is_routed && !is_noted(&topic) {
                return Ok(uncertain(topic));
            }
        }

        // The settings of other connectors are unknown, but a captured topic ends with the name of its table.
        for topic in offsets.foreign_topics(connection).await? {
            let is_namesake = topic.rsplit('.').next() == own.rsplit('.').next();
            if topic != own && !is_noted(&topic) && (is_namesake || notes.is_none()) {
                return Ok(uncertain(topic));
            }
        }
        Ok(Self::Exclusive)
    }

    /// Why the table must not be emptied, and the remedy.
    pub fn obstacle(&self, settings: &Settings) -> Option<String> {
        let notes = settings.dialect.table(&notes_table(settings));
        match self {
            Self::Exclusive => None,
            Self::With(topic) => Some(format!(
                "it has rows of topic {topic} too. Empty it yourself, take a plain snapshot of each of its sources, \
                 and acknowledge this warning. Or give each topic its own table, delete this table's rows in {notes}"
            )),
            Self::PossiblyWith(topic) => Some(format!(
                "{notes} does not say whether it has rows of topic {topic} too. If it has none, insert the row \
                 (md5('{topic}'), '{topic}', '') there. If no table at all merges topics, run `INSERT INTO {notes} \
                 SELECT DISTINCT md5(topic), topic, '' FROM {}{}` instead",
                settings.dialect.table(&settings.offsets_table),
                settings.dialect.on_conflict(&["id"], &[], false)
            )),
            Self::Unknown => Some(denial(settings.dialect, &notes_table(settings), DEFINITION)),
        }
    }
}

async fn insert(connection: &mut Connection, settings: &Settings, topic: &str, table: &TableName) -> Result<()> {
    let dialect = settings.dialect;
    let notes = tables::ensure(connection, &notes_table(settings), DEFINITION).await?;
    let pair = format!("{}, {}", dialect.text(topic), dialect.text(&dialect.table(table)));
    let id = hex(digest(&SHA256, pair.as_bytes()).as_ref());
    let upsert = dialect.on_conflict(&["id"], &[], false);
    connection.execute(&format!("INSERT INTO {} VALUES ('{id}', {pair}){upsert}", notes.name)).await?;
    Ok(())
}

/// Each noted topic, with a quoted table.
async fn read(connection: &mut Connection, settings: &Settings) -> Result<Vec<(String, String)>> {
    let notes = tables::ensure(connection, &notes_table(settings), DEFINITION).await?;
    let rows = connection.query(&format!("SELECT topic, table_name FROM {}", notes.name)).await?;
    Ok(rows.iter().filter_map(|row| Some((row.text(0)?.to_owned(), row.text(1)?.to_owned()))).collect())
}

fn notes_table(settings: &Settings) -> TableName {
    let TableName { schema, name } = &settings.offsets_table;
    TableName { schema: schema.clone(), name: format!("{name}{SUFFIX}") }
}

//! Which tables hold only the rows of one topic.
//!
//! A table that the sink creates gets a *claim*: a comment that names the topic. Any sink removes it before it writes
//! another topic's rows there. The claim lasts as long as the table, whichever connector reads the topic.

use std::collections::{BTreeMap, BTreeSet};

use highwater_connect_api::{Result, TopicIds};

use super::migration::comment_clause;
use crate::database::Connection;
use crate::dialect::{Dialect, TableName};

const PREFIX: &str = "highwater: only rows of topic ";
/// The most tables whose checks are remembered. Records can name any number.
const TABLES_MAX: usize = 10_000;

/// The claims as one task knows them.
#[derive(Default)]
pub struct Claims {
    topic_ids: TopicIds,
    /// For each table, the topics that may write to it without a look at its comment.
    admitted: BTreeMap<TableName, BTreeSet<String>>,
}

impl Claims {
    /// Notes the ids of topics, which tell namesakes in other clusters apart.
    pub fn open(&mut self, topic_ids: &TopicIds) {
        self.topic_ids.extend(topic_ids.clone());
        self.admitted.clear();
    }

    /// What follows `CREATE TABLE`, so that the table is created with a claim.
    pub fn clause(&self, dialect: Dialect, table: &TableName, topic: &str) -> String {
        let claim = self.claim(topic);
        match dialect {
            Dialect::Postgres => format!("; COMMENT ON TABLE {} IS {}", dialect.table(table), dialect.text(&claim)),
            Dialect::MySql => comment_clause(&claim),
        }
    }

    /// Removes another topic's claim, before `topic` writes to a table.
    pub async fn admit(&mut self, connection: &mut Connection, table: &TableName, topic: &str) -> Result<()> {
        if self.admitted.get(table).is_some_and(|topics| topics.contains(topic)) {
            return Ok(());
        }

        let comment = comment(connection, table).await?;
        if comment.starts_with(PREFIX) && comment != self.claim(topic) {
            let name = connection.dialect().table(table);
            let statement = match connection.dialect() {
                Dialect::Postgres => format!("COMMENT ON TABLE {name} IS NULL"),
                Dialect::MySql => format!("ALTER TABLE {name} COMMENT ''"),
            };
            connection.execute(&statement).await.map_err(|error| {
                let error = error.about(format_args!("a repair of another topic would delete the new rows of {name}"));
                error.with_remedy(format_args!("As the table's owner, run {statement}."))
            })?;
        }

        if self.admitted.len() >= TABLES_MAX {
            self.admitted.clear();
        }
        self.admitted.entry(table.clone()).or_default().insert(topic.to_owned());
        Ok(())
    }

    /// Whether a table has the claim of `topic` now.
    pub async fn holds(&self, connection: &mut Connection, table: &TableName, topic: &str) -> Result<bool> {
        Ok(comment(connection, table).await? == self.claim(topic))
    }

    fn claim(&self, topic: &str) -> String {
        format!("{PREFIX}{topic} ({})", self.topic_ids.get(topic).map_or("", String::as_str))
    }
}

async fn comment(connection: &mut Connection, table: &TableName) -> Result<String> {
    let dialect = connection.dialect();
    let query = match dialect {
        Dialect::Postgres => {
            format!("SELECT obj_description(to_regclass({}), 'pg_class')", dialect.text(&dialect.table(table)))
        }
        Dialect::MySql => format!(
            "SELECT table_comment FROM information_schema.tables WHERE table_schema = {} AND table_name = {}",
            table.schema.as_ref().map_or_else(|| "DATABASE()".to_owned(), |schema| dialect.text(schema)),
            dialect.text(&table.name)
        ),
    };
    let rows = connection.query(&query).await?;
    Ok(rows.first().and_then(|row| row.text(0)).unwrap_or_default().to_owned())
}

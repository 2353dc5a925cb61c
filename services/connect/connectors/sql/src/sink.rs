//! The sink.
//!
//! A record becomes a `Change`, for which its table is created or migrated, then a `Write` of literals, and with its
//! neighbours a script of statements. One transaction holds the scripts of a batch and its offsets.

mod change;
mod claims;
mod column_type;
mod conflicts;
mod constraints;
mod datum;
mod definition;
mod divergence;
mod hints;
mod isolation;
mod literal;
mod migration;
mod moved;
mod offsets;
mod order;
mod outdated;
mod queue;
mod replacement;
mod script;
mod seen;
mod settings;
mod sweep;
mod tables;
mod task;
#[cfg(test)]
mod tests;
mod write;

use highwater_connect_api::{
    Access, Config, Connector, Context, Delivery, Description, Direction, OffsetChange, Pending, Problem, Result,
    SourceOffsets, Task,
};

use self::offsets::OffsetTable;
pub use self::settings::OFFSETS_TABLE;
use self::settings::{KEYS, Settings};
use self::task::SinkTask;
use crate::database::{Connection, Purpose};

/// The sink under one vendor's class. They take each other's keys, and differ in how they name tables and columns.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SqlSink {
    Confluent,
    Debezium,
}

impl Connector for SqlSink {
    fn description(&self) -> &Description {
        match self {
            Self::Confluent => &Description {
                classes: &["io.confluent.connect.jdbc.JdbcSinkConnector", "io.aiven.connect.jdbc.JdbcSinkConnector"],
                summary: "Writes records to tables of PostgreSQL, MySQL or MariaDB, exactly once.",
                keys: KEYS,
            },
            Self::Debezium => &Description {
                classes: &["io.debezium.connector.jdbc.JdbcSinkConnector"],
                summary: "The SQL sink with Debezium's names: a topic's dots become underscores, and PostgreSQL's \
                          names are in lower case.",
                keys: KEYS,
            },
        }
    }

    fn direction(&self) -> Direction {
        Direction::Sink
    }

    fn delivery(&self, _: &Config) -> Delivery {
        Delivery::ExactlyOnce
    }

    fn check(&self, config: &Config, access: &Access) -> Vec<Problem> {
        Settings::new(*self, config, access).err().into_iter().collect()
    }

    fn start(&self, context: Context, _: SourceOffsets) -> Pending<'_, Result<Task>> {
        Box::pin(async move {
            let settings = Settings::new(*self, &context.config, &context.access)?;
            let connection = Connection::open(&context, Purpose::Write).await?;
            let offsets = OffsetTable::new(&context, &settings);
            Ok(Task::Sink(Box::new(SinkTask::new(connection, settings, offsets, context.warnings))))
        })
    }

    fn alter_offsets<'a>(&'a self, context: &'a Context, change: &'a OffsetChange) -> Pending<'a, Result<()>> {
        Box::pin(async move {
            let settings = Settings::new(*self, &context.config, &context.access)?;
            let mut connection = Connection::open(context, Purpose::Write).await?;
            OffsetTable::new(context, &settings).alter(&mut connection, change).await
        })
    }
}

//! Change data capture from MySQL and MariaDB, with Debezium's keys, topics, envelopes and offsets.
//!
//! Invariants:
//! * The committed offsets alone determine the next record, also inside a transaction and inside the snapshot.
//! * A row is decoded with its table's definition as of that place in the binlog: see `history`.
//! * A change is either contained in a row of the snapshot or sent as an event: see `snapshot`.
//!
//! Deliberately absent: a topic for the schema history, since the definitions are committed with the offsets.

#![cfg_attr(test, allow(clippy::unwrap_used))]

mod binlog;
mod cascades;
mod chunks;
mod connection;
mod coverage;
mod ddl;
mod definitions;
mod drift;
mod envelope;
mod exclusions;
mod gtid;
mod history;
mod labels;
mod offset;
mod online_migration;
mod schema;
mod server;
mod settings;
mod shared;
mod snapshot;
mod start;
mod stream;
mod table;
mod table_changes;
mod task;
mod types;
mod xa;

use std::sync::Arc;

use highwater_connect_api::{
    Access, Config, Connector, Context, Delivery, Description, Direction, Error, OffsetChange, Pending, Problem,
    Result, SourceOffset, SourceOffsets, Task,
};
use highwater_connect_capture::{Namesakes, StreamedRows, incremental};

use self::history::History;
use self::offset::Offset;
use self::settings::{KEYS, Settings};
use self::task::Capture;

/// The connectors under Debezium's class names. Each of them reads both servers.
pub fn connectors() -> Vec<Arc<dyn Connector>> {
    let mysql = Description {
        classes: &["io.debezium.connector.mysql.MySqlConnector"],
        summary: "Captures the rows and the changes of MySQL's tables.",
        keys: KEYS,
    };
    let mariadb = Description {
        classes: &["io.debezium.connector.mariadb.MariaDbConnector"],
        summary: "Captures the rows and the changes of MariaDB's tables.",
        keys: KEYS,
    };
    vec![
        Arc::new(BinlogConnector { name: "mysql", description: mysql }),
        Arc::new(BinlogConnector { name: "mariadb", description: mariadb }),
    ]
}

struct BinlogConnector {
    /// `source.connector`, which is also part of the names of schemas.
    name: &'static str,
    description: Description,
}

impl Connector for BinlogConnector {
    fn description(&self) -> &Description {
        &self.description
    }

    fn direction(&self) -> Direction {
        Direction::Source
    }

    fn delivery(&self, _: &Config) -> Delivery {
        Delivery::ExactlyOnce
    }

    fn check(&self, config: &Config, access: &Access) -> Vec<Problem> {
        Settings::new(config, access).err().into_iter().collect()
    }

    fn start(&self, context: Context, offsets: SourceOffsets) -> Pending<'_, Result<Task>> {
        Box::pin(async move { Ok(Task::Source(Box::new(Capture::start(self.name, context, &offsets).await?))) })
    }

    fn alter_offsets<'a>(&'a self, context: &'a Context, change: &'a OffsetChange) -> Pending<'a, Result<()>> {
        Box::pin(async move {
            let OffsetChange::Source(offsets) = change else { return Ok(()) };
            let settings = Settings::new(&context.config, &context.access)?;
            let common = &settings.common;
            let own = common.partition();
            if offsets.iter().any(|altered| altered.partition == own && altered.offset.is_none()) {
                exclusions::check_reset(&settings, &context.access).await?;
                Namesakes::check_reset(common, offsets)?;
                incremental::note_reset(context);
            }

            let mut history = History::new(&common.prefix);
            for SourceOffset { partition, offset } in offsets {
                let Some(offset) = offset else { continue };
                if *partition == own {
                    Offset::parse(offset)?;
                } else if !StreamedRows::owns(&common.prefix, partition)
                    && !Namesakes::owns(&common.prefix, partition)
                    && !incremental::check_offset(common, partition, offset)?
                    && !history.load(partition, offset)?
                {
                    return Err(Error::config(format_args!("the partition must be {own}, not {partition}")));
                }
            }
            Ok(())
        })
    }
}

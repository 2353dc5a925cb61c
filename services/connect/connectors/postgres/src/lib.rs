//! Change data capture from PostgreSQL, with Debezium's keys, topics, envelopes and offsets.
//!
//! Invariants:
//! * The committed offset alone determines the next record, also inside a transaction and inside the snapshot.
//! * The slot is told only positions that are committed in the log.
//! * No row of the initial snapshot and no change is sent twice. In a table without a key, a change is either contained
//!   in such a row or sent as an event, never both.
//! * A record's key and columns are those of its table as of the change: see `history`.
//!
//! Source: PostgreSQL's "Streaming Replication Protocol" and "Logical Replication Message Formats".
//! Deliberately absent: other output plug-ins than `pgoutput`, and standbys.

#![cfg_attr(test, allow(clippy::unwrap_used))]

mod catalog;
mod changes;
mod clearance;
mod connection;
mod envelope;
mod exclusions;
mod history;
mod interruption;
mod landmark;
mod missed_writes;
mod offset;
mod pgoutput;
mod publication;
mod rewrite;
mod settings;
mod shape;
mod slot;
mod snapshot;
mod stream;
mod survey;
mod table;
mod task;
mod timeline;
mod trigger;
mod types;

use std::sync::Arc;

use highwater_connect_api::{
    Access, Config, Connector, Context, Delivery, Description, Direction, Error, OffsetChange, Pending, Problem,
    Result, SourceOffsets, Task,
};
use highwater_connect_capture::{Namesakes, StreamedRows, incremental};

use self::history::{Entry, History};
use self::offset::Offset;
use self::settings::{KEYS, Settings};
use self::task::Capture;

/// The connector under Debezium's class name.
pub fn connectors() -> Vec<Arc<dyn Connector>> {
    vec![Arc::new(PostgresConnector)]
}

struct PostgresConnector;

impl Connector for PostgresConnector {
    fn description(&self) -> &Description {
        &Description {
            classes: &["io.debezium.connector.postgresql.PostgresConnector"],
            summary: "Captures the rows and the changes of PostgreSQL's tables.",
            keys: KEYS,
        }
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
        Box::pin(async move { Ok(Task::Source(Box::new(Capture::start(context, &offsets).await?))) })
    }

    fn alter_offsets<'a>(&'a self, context: &'a Context, change: &'a OffsetChange) -> Pending<'a, Result<()>> {
        Box::pin(async move {
            let OffsetChange::Source(offsets) = change else { return Ok(()) };
            let settings = Settings::new(&context.config, &context.access)?;
            let own = settings.common.partition();
            if offsets.iter().any(|altered| altered.partition == own && altered.offset.is_none()) {
                exclusions::check_reset(&settings, context).await?;
                Namesakes::check_reset(&settings.common, offsets)?;
                incremental::note_reset(context);
            }

            for altered in offsets {
                let Some(offset) = &altered.offset else { continue };
                let partition = &altered.partition;
                if History::owns(&settings.common.prefix, partition) {
                    Entry::parse(offset)?;
                    continue;
                }
                if StreamedRows::owns(&settings.common.prefix, partition)
                    || Namesakes::owns(&settings.common.prefix, partition)
                    || incremental::check_offset(&settings.common, partition, offset)?
                {
                    continue;
                }
                if *partition != own {
                    return Err(Error::config(format_args!("the partition must be {own}, not {partition}")));
                }
                Offset::parse(offset)?;
            }
            Ok(())
        })
    }
}

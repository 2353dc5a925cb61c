//! The source, which polls tables or a query.

mod cursor;
mod decode;
mod horizon;
mod keyless;
mod reader;
mod recent;
mod sent;
mod settings;
mod tables;
mod uncommitted;
mod volatile;
mod zone;

use std::time::Duration;

use highwater_connect_api::{
    Access, Config, Connector, Context, Delivery, Description, Direction, Error, OffsetChange, Pending, Problem,
    Properties, Result, Source, SourceBatch, SourceOffsets, Task,
};
use tokio::sync::mpsc;

use self::cursor::Position;
use self::reader::Reader;
use self::settings::{KEYS, Settings};
use crate::database::{Connection, Purpose};
use crate::dialect::Dialect;

/// How long a poll waits for rows.
const POLL_WAIT: Duration = Duration::from_secs(1);

/// The source under Confluent's and Aiven's classes.
pub struct SqlSource;

/// Takes the batches of a [`Reader`], which runs only while a poll waits for it.
struct SourceTask {
    reader: Pending<'static, Error>,
    batches: mpsc::Receiver<SourceBatch>,
}

impl Connector for SqlSource {
    fn description(&self) -> &Description {
        &Description {
            classes: &["io.confluent.connect.jdbc.JdbcSourceConnector", "io.aiven.connect.jdbc.JdbcSourceConnector"],
            summary: "Polls tables or a query of PostgreSQL, MySQL or MariaDB for new and changed rows.",
            keys: KEYS,
        }
    }

    fn direction(&self) -> Direction {
        Direction::Source
    }

    /// A bulk copy has no offsets, and only PostgreSQL shows every open transaction.
    fn delivery(&self, config: &Config) -> Delivery {
        match Settings::new(config, &Access::OPERATOR) {
            Ok(settings)
                if settings.dialect == Dialect::Postgres && settings.awaits_transactions && !settings.is_bulk() =>
            {
                Delivery::ExactlyOnce
            }
            _ => Delivery::AtLeastOnce,
        }
    }

    fn check(&self, config: &Config, access: &Access) -> Vec<Problem> {
        Settings::new(config, access).err().into_iter().collect()
    }

    fn plan<'a>(&'a self, context: &'a Context, tasks_max: usize) -> Pending<'a, Result<Vec<Properties>>> {
        Box::pin(async move {
            let settings = Settings::new(&context.config, &context.access)?;
            if settings.query.is_some() {
                return Ok(vec![Properties::new()]);
            }
            let mut connection = Connection::open(context, Purpose::Read).await?;
            let selected = tables::select(&mut connection, &settings, &context.warnings).await?;
            Ok(tables::split(&selected, tasks_max))
        })
    }

    fn start(&self, context: Context, offsets: SourceOffsets) -> Pending<'_, Result<Task>> {
        Box::pin(async move {
            let (sender, batches) = mpsc::channel(1);
            let reader = Reader::open(&context, &offsets, sender).await?;
            Ok(Task::Source(Box::new(SourceTask { reader: Box::pin(reader.run()), batches })))
        })
    }

    fn alter_offsets<'a>(&'a self, _: &'a Context, change: &'a OffsetChange) -> Pending<'a, Result<()>> {
        Box::pin(async move {
            let OffsetChange::Source(offsets) = change else { return Ok(()) };
            for altered in offsets {
                let Some(offset) = &altered.offset else { continue };
                let partition = &altered.partition;
                if !["table", "query", sent::INPUT_FIELD].iter().any(|name| partition.fields().contains_key(*name)) {
                    return Err(Error::config(format_args!(
                        "the partition {partition} names neither a table nor a query"
                    )));
                }
                Position::parse(offset)?;
            }
            Ok(())
        })
    }
}

impl Source for SourceTask {
    fn poll(&mut self) -> Pending<'_, Result<SourceBatch>> {
        Box::pin(async move {
            tokio::select! {
                biased;
                Some(batch) = self.batches.recv() => Ok(batch),
                error = &mut self.reader => Err(error),
                () = tokio::time::sleep(POLL_WAIT) => Ok(SourceBatch::default()),
            }
        })
    }
}

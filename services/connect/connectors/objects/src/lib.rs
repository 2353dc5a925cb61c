//! A sink for S3 and local folders, under the class name and keys of Confluent's `S3SinkConnector`.
//!
//! `partitioner` chooses a record's folder, `row` adds Kafka's columns, and `format` buffers and encodes it. `sink`
//! decides when objects are complete, and `commit` puts them into a `store` so that each offset appears once.
//!
//! Source: the public documentation of that connector.

#![cfg_attr(test, allow(clippy::unwrap_used))]

mod budget;
mod commit;
mod format;
mod keys;
mod names;
mod partitioner;
mod row;
mod sink;
mod store;

use std::sync::Arc;

use highwater_connect_api::{
    Access, Config, Connector, Context, Delivery, Description, Direction, Error, OffsetChange, Pending, Problem,
    Result, SourceOffsets, Task,
};

use self::budget::Budget;
use self::commit::Ledger;
use self::sink::{ObjectSink, Settings};
use self::store::Location;

/// `S3SinkConnector`. All its tasks share one memory budget.
pub fn connectors() -> Vec<Arc<dyn Connector>> {
    vec![Arc::new(S3Sink { budget: Arc::default() })]
}

const DESCRIPTION: Description = Description {
    classes: &["io.confluent.connect.s3.S3SinkConnector"],
    summary: "Writes topics to S3 or a local folder as JSON lines, Avro, Parquet or raw bytes, each offset once.",
    keys: keys::KEYS,
};

struct S3Sink {
    budget: Arc<Budget>,
}

impl Connector for S3Sink {
    fn description(&self) -> &Description {
        &DESCRIPTION
    }

    fn direction(&self) -> Direction {
        Direction::Sink
    }

    fn delivery(&self, config: &Config) -> Delivery {
        if config.boolean("s3.conditional.writes") { Delivery::ExactlyOnce } else { Delivery::AtLeastOnce }
    }

    fn check(&self, config: &Config, access: &Access) -> Vec<Problem> {
        let problems = [Settings::new(config).err(), Location::new(config, access).err()];
        keys::unsupported(config).chain(problems.into_iter().flatten()).collect()
    }

    fn start(&self, context: Context, _offsets: SourceOffsets) -> Pending<'_, Result<Task>> {
        Box::pin(async move {
            if let Some(problem) = keys::unsupported(&context.config).next() {
                return Err(problem.into());
            }
            let settings = Settings::new(&context.config)?;
            let share = self.budget.join(context.config.integer("buffer.bytes.max"));
            let clock = Box::new(|| jiff::Timestamp::now().as_millisecond());
            let ledger = ledger(&context).await?;
            Ok(Task::Sink(Box::new(ObjectSink::new(settings, ledger, share, clock, context.warnings))))
        })
    }

    fn alter_offsets<'a>(&'a self, context: &'a Context, change: &'a OffsetChange) -> Pending<'a, Result<()>> {
        Box::pin(async move {
            match change {
                OffsetChange::Source(_) => Err(Error::config("a sink has no source offsets")),
                OffsetChange::Sink(offsets) => ledger(context).await?.set_offsets(offsets).await,
                OffsetChange::SinkReset => ledger(context).await?.reset_offsets().await,
            }
        })
    }
}

/// Opens the store, and returns a new writer of the connector's offsets and staged objects in it.
async fn ledger(context: &Context) -> Result<Ledger> {
    if context.is_trial {
        return Err(Error::config("this sink cannot run without writing to its store"));
    }
    let folder = names::ledger_folder(&names::root(&context.config)?, &context.connector);
    let store = Location::new(&context.config, &context.access)?.open(context, &format!("{folder}/probe")).await?;
    Ok(Ledger::new(store, folder, u64::from_le_bytes(random())))
}

fn random<const N: usize>() -> [u8; N]
where
    [u8; N]: ring::rand::RandomlyConstructable,
{
    ring::rand::generate(&ring::rand::SystemRandom::new()).expect("the kernel has random numbers").expose()
}

/// Runs file or CPU work on another thread, since the task's heartbeats share this one.
async fn unblock<T: Send + 'static>(work: impl FnOnce() -> Result<T> + Send + 'static) -> Result<T> {
    tokio::task::spawn_blocking(work).await.map_err(Error::failed)?
}

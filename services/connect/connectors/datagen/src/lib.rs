//! A source of generated records, with the class and keys of Confluent's Datagen.
//!
//! A record depends only on the seed, the task and its own number, so a restarted task continues the same sequence.

#![cfg_attr(test, allow(clippy::unwrap_used))]

mod annotations;
mod generator;
mod numbers;
mod quickstarts;
mod random;
mod rule;
mod task;
#[cfg(test)]
mod tests;
mod text;

use std::sync::Arc;

use highwater_connect_api::{
    Access, Config, Connector, Context, Delivery, Description, Direction, Key, KeyType, OffsetChange, Pending, Problem,
    Properties, Result, SourceOffsets, Task,
};

use self::generator::Generator;
use self::task::{DatagenTask, Position};

const KEYS: &[Key] = &[
    Key::new("kafka.topic", KeyType::String, "The topic to write to.").required(),
    Key::new("quickstart", KeyType::String, "A built-in schema, such as `users`, `pageviews` or `orders`."),
    Key::new("schema.string", KeyType::String, "The Avro schema of a record, with `arg.properties`."),
    Key::new("schema.filename", KeyType::String, "A file with such a schema."),
    Key::new("schema.keyfield", KeyType::String, "The field that is also the key. Each quickstart has a default."),
    Key::new(
        "max.interval",
        KeyType::Integer(i64::MIN, i32::MAX as i64),
        "The longest random pause between a task's records, in milliseconds; 0 for none.",
    )
    .default("500"),
    Key::new("iterations", KeyType::Integer(i64::MIN, i64::MAX), "The records of each task; below 1 for no limit.")
        .default("-1"),
    Key::new("random.seed", KeyType::Integer(i64::MIN, i64::MAX), "Makes the records the same in every run."),
];

const DESCRIPTION: Description = Description {
    classes: &["io.confluent.kafka.connect.datagen.DatagenConnector"],
    summary: "Generates records for tutorials and tests.",
    keys: KEYS,
};

/// `DatagenConnector`.
pub fn connectors() -> Vec<Arc<dyn Connector>> {
    vec![Arc::new(Datagen)]
}

struct Datagen;

impl Connector for Datagen {
    fn description(&self) -> &Description {
        &DESCRIPTION
    }

    fn direction(&self) -> Direction {
        Direction::Source
    }

    fn delivery(&self, _config: &Config) -> Delivery {
        Delivery::ExactlyOnce
    }

    fn check(&self, config: &Config, access: &Access) -> Vec<Problem> {
        Generator::new(config, access).err().into_iter().collect()
    }

    fn topics(&self, config: &Config) -> Vec<String> {
        vec![config.string("kafka.topic").to_owned()]
    }

    fn plan<'a>(&'a self, _context: &'a Context, tasks_max: usize) -> Pending<'a, Result<Vec<Properties>>> {
        Box::pin(async move { Ok(vec![Properties::new(); tasks_max]) })
    }

    fn start(&self, context: Context, offsets: SourceOffsets) -> Pending<'_, Result<Task>> {
        Box::pin(async move { Ok(Task::Source(Box::new(DatagenTask::new(&context, &offsets)?))) })
    }

    fn alter_offsets<'a>(&'a self, _context: &'a Context, change: &'a OffsetChange) -> Pending<'a, Result<()>> {
        Box::pin(async move {
            let OffsetChange::Source(changes) = change else { return Ok(()) };
            for offset in changes.iter().filter_map(|change| change.offset.as_ref()) {
                Position::parse(offset)?;
            }
            Ok(())
        })
    }
}

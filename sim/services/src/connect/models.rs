//! The plug-ins of the simulated workers. They keep the contracts of `Source` and `Sink`, and rely on nothing more.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use highwater_connect_api::model::Value;
use highwater_connect_api::{
    Committed, Config, Connector, Context, Converter, Data, Delivery, Description, Direction, Error, Flush,
    HeaderConverter, Pending, Plugin, Plugins, Properties, Record, Rejections, Result, Sink, SinkBatch, SinkOffsets,
    Source, SourceBatch, SourceOffset, SourceOffsets, SourcePartition, Task, TopicIds, TopicPartition,
};

use super::world::{Change, Destination, TABLES, World, is_poisoned};

/// The topic that the source writes to.
pub(super) const TOPIC: &str = "changes";

pub(super) fn plugins(world: &World) -> Plugins {
    let connector = |classes, direction| -> Arc<dyn Connector> {
        Arc::new(Model { description: describe(classes), direction, world: world.clone() })
    };
    let any =
        &["org.apache.kafka.connect.json.JsonConverter", "org.apache.kafka.connect.storage.SimpleHeaderConverter"];
    Plugins {
        connectors: vec![connector(&["Source"], Direction::Source), connector(&["Sink"], Direction::Sink)],
        converters: vec![
            Plugin { description: describe(any), create: |_| Ok(Box::new(Raw { is_strict: false })) },
            Plugin { description: describe(&["Strict"]), create: |_| Ok(Box::new(Raw { is_strict: true })) },
        ],
        header_converters: vec![Plugin {
            description: describe(any),
            create: |_| Ok(Box::new(Raw { is_strict: false })),
        }],
        ..Plugins::default()
    }
}

fn describe(classes: &'static [&'static str]) -> Description {
    Description { classes, summary: "A model.", keys: &[] }
}

struct Model {
    description: Description,
    direction: Direction,
    world: World,
}

impl Connector for Model {
    fn description(&self) -> &Description {
        &self.description
    }

    fn direction(&self) -> Direction {
        self.direction
    }

    fn delivery(&self, _: &Config) -> Delivery {
        Delivery::ExactlyOnce
    }

    fn plan<'a>(&'a self, _: &'a Context, tasks_max: usize) -> Pending<'a, Result<Vec<Properties>>> {
        Box::pin(async move {
            self.world.call().await?;
            let layout = if self.direction == Direction::Source { self.world.lock().layout as usize } else { 0 };
            let tables_of = |task| (0..TABLES).filter(move |table| (table + layout) % tasks_max == task);
            let additions =
                |task| [("tables".to_owned(), tables_of(task).map(|table| table.to_string()).collect())].into();
            Ok((0..tasks_max).map(additions).collect())
        })
    }

    fn start(&self, context: Context, offsets: SourceOffsets) -> Pending<'_, Result<Task>> {
        Box::pin(async move {
            let world = self.world.clone();
            world.lock().note_start(&context.connector, context.task);
            world.call().await?;
            if let Some(target) = Destination::ALL.into_iter().find(|target| target.name() == context.connector) {
                return Ok(Task::Sink(Box::new(Writer { world, target, partitions: BTreeMap::new() })));
            }

            // `plan` has written one digit for each table.
            let tables = context.config.properties()["tables"].bytes().map(|digit| usize::from(digit - b'0'));
            let position =
                |table| offsets.get(&partition_of(table)).and_then(|offset| offset["next"].as_u64()).unwrap_or(0);
            let reader = Reader { world, positions: tables.map(|table| (table, position(table))).collect() };
            reader.discard(&offsets);
            Ok(Task::Source(Box::new(reader)))
        })
    }
}

/// Reads a change log. Like PostgreSQL, that silently skips what has been confirmed.
struct Reader {
    world: World,
    positions: BTreeMap<usize, u64>,
}

fn partition_of(table: usize) -> SourcePartition {
    SourcePartition::new([("table", table)])
}

impl Reader {
    fn discard(&self, committed: &SourceOffsets) {
        let mut systems = self.world.lock();
        for table in self.positions.keys() {
            let next = committed.get(&partition_of(*table)).and_then(|offset| offset["next"].as_u64());
            systems.discarded[*table] = systems.discarded[*table].max(next.unwrap_or(0));
        }
    }

    fn read(&mut self) -> SourceBatch {
        let mut systems = self.world.lock();
        let mut batch = SourceBatch::default();
        for (table, position) in &mut self.positions {
            let first = (*position).max(systems.discarded[*table]);
            *position = systems.written[*table].min(first + systems.rng.between(1, 10));

            let record = |number: u64| {
                let bytes = |bytes: Vec<u8>| Data::schemaless(Value::Bytes(bytes.into()));
                let value = [&[*table as u8], &number.to_be_bytes()[..]].concat();
                Record::new(TOPIC.into(), bytes(vec![*table as u8]), bytes(value))
            };
            batch.records.extend((first..*position).map(record));

            if first < *position {
                let offset = Some([("next".to_owned(), (*position).into())].into_iter().collect());
                batch.offsets.push(SourceOffset { partition: partition_of(*table), offset });
            }
            batch.has_more |= *position < systems.written[*table];
        }

        batch.is_partial = batch.has_more && systems.rng.chance(500);
        batch
    }
}

impl Source for Reader {
    fn poll(&mut self) -> Pending<'_, Result<SourceBatch>> {
        Box::pin(async {
            self.world.call().await?;
            let batch = self.read();
            if batch.records.is_empty() {
                self.world.delay(400).await;
            }
            Ok(batch)
        })
    }

    fn confirm<'a>(&'a mut self, committed: &'a Committed) -> Pending<'a, Result<()>> {
        Box::pin(async {
            self.world.call().await?;
            self.discard(&committed.offsets);
            Ok(())
        })
    }
}

/// Buffers changes, and stores them when it is flushed.
struct Writer {
    world: World,
    target: Destination,
    partitions: BTreeMap<TopicPartition, Buffer>,
}

#[derive(Default)]
struct Buffer {
    changes: Vec<Change>,
    end: Option<i64>,
    /// The offset in the target, unless another task has written since.
    stored: Option<i64>,
}

impl Sink for Writer {
    fn open<'a>(
        &'a mut self,
        partitions: &'a [TopicPartition],
        _: &'a SinkOffsets,
        _: &'a TopicIds,
    ) -> Pending<'a, Result<SinkOffsets>> {
        Box::pin(async move {
            self.world.call().await?;
            let stored =
                if self.target == Destination::Table { self.world.lock().stored_offsets.clone() } else { [].into() };
            let buffer =
                |it: &TopicPartition| (it.clone(), Buffer { stored: stored.get(it).copied(), ..Buffer::default() });
            self.partitions.extend(partitions.iter().map(buffer));
            Ok(stored)
        })
    }

    fn put<'a>(&'a mut self, batch: SinkBatch, _: &'a mut dyn Rejections) -> Pending<'a, Result<()>> {
        for record in batch.records {
            let (Value::Bytes(value), Some(origin)) = (&record.value.value, &record.origin) else { unreachable!() };
            self.partitions.get_mut(&origin.partition).expect("it is open").changes.push(change_in(value));
        }
        for (partition, end) in batch.ends {
            self.partitions.get_mut(&partition).expect("it is open").end = Some(end);
        }
        Box::pin(self.world.call())
    }

    fn flush(&mut self, flush: Flush) -> Pending<'_, Result<SinkOffsets>> {
        Box::pin(async move {
            if flush == Flush::Due && self.world.lock().rng.chance(300) {
                return Ok(SinkOffsets::new());
            }
            self.world.call().await?;
            let durable = self.store()?;
            // The response may be lost although the changes are stored.
            self.world.call().await.map(|()| durable)
        })
    }

    fn close(&mut self, partitions: &[TopicPartition]) {
        for partition in partitions {
            self.partitions.remove(partition);
        }
    }
}

impl Writer {
    fn store(&mut self) -> Result<SinkOffsets> {
        let mut systems = self.world.lock();
        let mut durable = SinkOffsets::new();
        for (partition, buffer) in &mut self.partitions {
            let Some(end) = buffer.end.take() else { continue };
            if self.target == Destination::Table {
                if systems.stored_offsets.get(partition) != buffer.stored.as_ref() {
                    systems.count("connect: a sink's target fences a task");
                    return Err(Error::unavailable("another task has written this partition"));
                }
                buffer.stored = Some(end);
                systems.stored_offsets.insert(partition.clone(), end);
            }
            systems.store(self.target, buffer.changes.drain(..));
            durable.insert(partition.clone(), end);
        }
        Ok(durable)
    }
}

fn change_in(value: &[u8]) -> Change {
    (usize::from(value[0]), u64::from_be_bytes(value[1..].try_into().expect("a change has nine bytes")))
}

/// Passes bytes on. If it is strict, it rejects poisoned changes.
struct Raw {
    is_strict: bool,
}

impl HeaderConverter for Raw {
    fn encode(&mut self, data: &Data) -> Result<Option<Bytes>> {
        Ok(if let Value::Bytes(bytes) = &data.value { Some(bytes.clone()) } else { None })
    }

    fn decode(&mut self, bytes: Option<&Bytes>) -> Result<Data> {
        match bytes {
            Some(bytes) if self.is_strict && is_poisoned(change_in(bytes).1) => Err(Error::data("it is poisoned")),
            _ => Ok(Data::schemaless(bytes.cloned().map_or(Value::Null, Value::Bytes))),
        }
    }
}

impl Converter for Raw {
    fn encode<'a>(&'a mut self, _: &'a str, data: &'a Data) -> Pending<'a, Result<Option<Bytes>>> {
        Box::pin(async { HeaderConverter::encode(self, data) })
    }

    fn decode<'a>(&'a mut self, _: &'a str, bytes: Option<&'a Bytes>) -> Pending<'a, Result<Data>> {
        Box::pin(async move { HeaderConverter::decode(self, bytes) })
    }
}

//! A sink's requests: `open`, `put`, `flush` and `close`.
//!
//! A program can acknowledge only what it was sent: an offset beyond that would skip records for good.

use std::collections::BTreeSet;
use std::mem;

use highwater_base::ids::PartitionIndex;
use highwater_connect_api::{
    Data, Error, Flush, Origin, Pending, Record, Rejections, Result, Sink, SinkBatch, SinkOffsets, TopicIds,
    TopicPartition,
};
use highwater_connect_converters::json::{Options, Writer};
use serde::{Deserialize, Serialize};
use serde_json::value::{RawValue, to_raw_value};
use serde_json::{Value, json};

use crate::manifest::Manifest;
use crate::process::{Nothing, Process};

/// A `put` ends with the record that crosses this mark.
const PUT_BYTES: usize = 1 << 20;

/// A program's sink task.
pub(crate) struct ProgramSink {
    process: Process,
    writer: Writer,
    has_schemas: bool,
    /// For each open partition, the offset after what the program was sent or has said it has.
    positions: SinkOffsets,
    /// The partitions that were given up since the last request.
    closed: BTreeSet<TopicPartition>,
}

#[derive(Serialize)]
struct Delivered<'a> {
    topic: &'a str,
    partition: Option<i32>,
    timestamp: Option<i64>,
    key: Box<RawValue>,
    value: Box<RawValue>,
    headers: Vec<(&'a str, Box<RawValue>)>,
    origin: Value,
}

/// The parameters of `put`.
#[derive(Default, Serialize)]
struct Put<'a> {
    records: Vec<Box<RawValue>>,
    #[serde(skip)]
    origins: Vec<&'a Origin>,
    #[serde(skip)]
    bytes: usize,
}

/// The result of `put`.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Taken {
    #[serde(default)]
    rejected: Vec<Rejected>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Rejected {
    index: usize,
    message: String,
}

/// The result of `open` and of `flush`.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Durable {
    #[serde(default)]
    offsets: Vec<Position>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Position {
    topic: String,
    partition: i32,
    offset: i64,
}

impl ProgramSink {
    pub fn new(process: Process, manifest: &Manifest) -> Self {
        let writer = Writer::new(Options { replaces_null_with_default: false, ..Options::default() });
        Self { process, writer, has_schemas: manifest.schemas, positions: SinkOffsets::new(), closed: BTreeSet::new() }
    }

    /// [`Sink::close`] cannot wait, so its request goes before the next one.
    async fn send_closed(&mut self) -> Result<()> {
        if self.closed.is_empty() {
            return Ok(());
        }
        let partitions: Vec<_> = mem::take(&mut self.closed).iter().map(|it| position(it, None)).collect();
        self.process.call("close", json!({ "partitions": partitions })).await.map(|Nothing {}| ())
    }

    /// Calls a method that returns offsets. `highest` has the partitions that may have one, with their bounds.
    async fn offsets(&mut self, method: &str, params: Value, highest: &SinkOffsets) -> Result<SinkOffsets> {
        self.send_closed().await?;
        let mut offsets = SinkOffsets::new();
        for Position { topic, partition, offset } in self.process.call::<Durable>(method, params).await?.offsets {
            let partition = TopicPartition::new(topic, PartitionIndex(partition));
            if !highest.get(&partition).is_some_and(|highest| (0..=*highest).contains(&offset)) {
                let why = format!("it has offset {offset} of {partition}, which it was not given");
                return Err(self.process.refuse(method, why).await);
            }
            offsets.insert(partition, offset);
        }
        Ok(offsets)
    }

    fn encode(&mut self, record: &Record, origin: &Origin) -> Result<Box<RawValue>> {
        let mut data = |data: &Data| {
            let mut text = Vec::new();
            let write = if self.has_schemas && *data != Data::NULL { Writer::write_envelope } else { Writer::write };
            write(&mut self.writer, data, &mut text)?;
            serde_json::from_slice(&text).map_err(Error::data)
        };
        let delivered = Delivered {
            topic: &record.topic,
            partition: record.partition,
            timestamp: record.timestamp,
            key: data(&record.key)?,
            value: data(&record.value)?,
            headers: record.headers.iter().map(|it| Ok((it.key.as_str(), data(&it.data)?))).collect::<Result<_>>()?,
            origin: position(&origin.partition, Some(origin.offset)),
        };
        to_raw_value(&delivered).map_err(Error::data)
    }

    async fn send(&mut self, put: Put<'_>, rejections: &mut dyn Rejections) -> Result<()> {
        if put.records.is_empty() {
            return Ok(());
        }
        let mut next = 0;
        for Rejected { index, message } in self.process.call::<Taken>("put", &put).await?.rejected {
            let Some(origin) = put.origins.get(index).filter(|_| index >= next) else {
                return Err(self
                    .process
                    .refuse("put", format!("the index {index} is out of range or out of order"))
                    .await);
            };
            rejections.reject(origin, Error::data(self.process.message(&message))).await?;
            next = index + 1;
        }
        Ok(())
    }
}

impl Sink for ProgramSink {
    fn open<'a>(
        &'a mut self,
        partitions: &'a [TopicPartition],
        committed: &'a SinkOffsets,
        _: &'a TopicIds,
    ) -> Pending<'a, Result<SinkOffsets>> {
        Box::pin(async {
            let opened: Vec<_> = partitions.iter().map(|it| position(it, committed.get(it).copied())).collect();
            let any = partitions.iter().map(|partition| (partition.clone(), i64::MAX)).collect();
            let stored = self.offsets("open", json!({ "partitions": opened }), &any).await?;
            self.positions.extend(committed.clone().into_iter().chain(stored.clone()));
            Ok(stored)
        })
    }

    fn put<'a>(&'a mut self, batch: SinkBatch, rejections: &'a mut dyn Rejections) -> Pending<'a, Result<()>> {
        Box::pin(async move {
            self.send_closed().await?;
            let mut put = Put::default();
            for record in &batch.records {
                let origin = record.origin.as_ref().expect("a sink's record has an origin");
                match self.encode(record, origin) {
                    Ok(text) => {
                        put.bytes += text.get().len();
                        put.records.push(text);
                        put.origins.push(origin);
                    }
                    Err(error) => rejections.reject(origin, error).await?,
                }
                if put.bytes >= PUT_BYTES {
                    self.send(mem::take(&mut put), rejections).await?;
                }
            }
            self.send(put, rejections).await?;
            self.positions.extend(batch.ends);
            Ok(())
        })
    }

    fn flush(&mut self, flush: Flush) -> Pending<'_, Result<SinkOffsets>> {
        Box::pin(async move {
            let sent = self.positions.clone();
            let offsets: Vec<_> = sent.iter().map(|(partition, offset)| position(partition, Some(*offset))).collect();
            self.offsets("flush", json!({ "all": flush == Flush::All, "offsets": offsets }), &sent).await
        })
    }

    fn close(&mut self, partitions: &[TopicPartition]) {
        self.positions.retain(|partition, _| !partitions.contains(partition));
        self.closed.extend(partitions.iter().cloned());
    }
}

fn position(partition: &TopicPartition, offset: Option<i64>) -> Value {
    json!({ "topic": partition.topic, "partition": partition.index.0, "offset": offset })
}

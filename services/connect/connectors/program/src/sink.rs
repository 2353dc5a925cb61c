//! A sink's requests: `open`, `put`, `flush` and `close`.
//!
//! A program can acknowledge only what it was sent: an offset beyond that would skip records for good.
//!
//! The positions in requests have no topic id. Programs echo them, which would pass the current id off as a stored one.

use std::collections::{BTreeMap, BTreeSet};
use std::mem;

use highwater_base::ids::PartitionIndex;
use highwater_connect_api::{
    Data, Error, Flush, Origin, Pending, Record, Rejections, Result, Sink, SinkBatch, SinkOffsets, TopicIds,
    TopicPartition, WarningKind, Warnings,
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
    warnings: Warnings,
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
    /// The topic id that the program has stored with the offset.
    topic_id: Option<String>,
}

impl ProgramSink {
    pub fn new(process: Process, manifest: &Manifest, warnings: Warnings) -> Self {
        let writer = Writer::new(Options { replaces_null_with_default: false, ..Options::default() });
        Self {
            process,
            writer,
            has_schemas: manifest.schemas,
            positions: SinkOffsets::new(),
            closed: BTreeSet::new(),
            warnings,
        }
    }

    /// [`Sink::close`] cannot wait, so its request goes before the next one.
    async fn send_closed(&mut self) -> Result<()> {
        if self.closed.is_empty() {
            return Ok(());
        }
        let partitions: Vec<_> =
            mem::take(&mut self.closed).iter().map(|partition| position(partition, None)).collect();
        let Nothing {} = self.process.call("close", json!({ "partitions": partitions })).await?;
        Ok(())
    }

    /// Calls a method that returns offsets. `highest` has the partitions that may have one, with their bounds.
    async fn offsets(
        &mut self,
        method: &str,
        params: Value,
        highest: &SinkOffsets,
    ) -> Result<BTreeMap<TopicPartition, Position>> {
        self.send_closed().await?;

        let mut offsets = BTreeMap::new();
        for position in self.process.call::<Durable>(method, params).await?.offsets {
            let partition = TopicPartition::new(&position.topic, PartitionIndex(position.partition));
            let offset = position.offset;
            if !highest.get(&partition).is_some_and(|highest| (0..=*highest).contains(&offset)) {
                let why = format!("it has offset {offset} of {partition}, which it was not given");
                return Err(self.process.refuse(method, why).await);
            }
            offsets.insert(partition, position);
        }
        Ok(offsets)
    }

    /// The offset at which a partition resumes, given the position that the program has stored.
    fn resume(
        &self,
        partition: &TopicPartition,
        stored: &Position,
        committed: &SinkOffsets,
        topic_ids: &TopicIds,
    ) -> i64 {
        let offset = stored.offset;
        let warn = |message: String| self.warnings.raise(WarningKind::LostInput, &partition.to_string(), message);
        match (&stored.topic_id, topic_ids.get(&partition.topic)) {
            (Some(stored_id), Some(current_id)) if stored_id != current_id => {
                warn(format!(
                    "{partition} was deleted and created again, and is delivered from its start. The deleted topic \
                     was delivered only below offset {offset}."
                ));
                0
            }
            // Brokers delete a group's offsets with the topic, but also when they expire.
            (None, _) if offset > 0 && !committed.contains_key(partition) => {
                warn(format!(
                    "{partition} resumes at offset {offset}, which has no topic id and is unknown to the consumer \
                     group. If the topic was created again, set the offset in the program's target to 0."
                ));
                offset
            }
            _ => offset,
        }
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
            headers: record
                .headers
                .iter()
                .map(|header| Ok((header.key.as_str(), data(&header.data)?)))
                .collect::<Result<_>>()?,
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
                let why = format!("the index {index} is out of range or out of order");
                return Err(self.process.refuse("put", why).await);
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
        topic_ids: &'a TopicIds,
    ) -> Pending<'a, Result<SinkOffsets>> {
        Box::pin(async move {
            let opened: Vec<_> =
                partitions.iter().map(|partition| position(partition, committed.get(partition).copied())).collect();
            let any = partitions.iter().map(|partition| (partition.clone(), i64::MAX)).collect();
            let params = json!({ "partitions": opened, "topic_ids": topic_ids });

            let mut stored = SinkOffsets::new();
            for (partition, position) in self.offsets("open", params, &any).await? {
                let offset = self.resume(&partition, &position, committed, topic_ids);
                stored.insert(partition, offset);
            }

            // The program's own offsets take precedence over the group's.
            self.positions.extend(committed.clone());
            self.positions.extend(stored.clone());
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
            let params = json!({ "all": flush == Flush::All, "offsets": offsets });
            let durable = self.offsets("flush", params, &sent).await?;
            Ok(durable.into_iter().map(|(partition, position)| (partition, position.offset)).collect())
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

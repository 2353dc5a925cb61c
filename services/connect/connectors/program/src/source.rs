//! A source's requests: `poll` and `confirm`.
//!
//! Each `poll` gives the connector program a credit: the records and bytes that it may return. `confirm` reports the
//! offsets that the worker has committed.

use std::time::Duration;

use highwater_connect_api::{
    Committed, Data, Error, Header, Lag, Object, Pending, Record, Result, Source, SourceBatch, SourceOffset,
    SourceOffsets, SourcePartition,
};
use highwater_connect_converters::json::{self, Options, Reader};
use serde::Deserialize;
use serde_json::value::RawValue;
use serde_json::{Value, json};
use tokio::time::{Instant, sleep_until};

use crate::manifest::Manifest;
use crate::process::{LINE_BYTES_MAX, Nothing, Process};

/// The most records, and the most offsets, in one result.
const CREDIT_RECORDS: usize = 2000;
/// After so many bytes a program should end its batch. The rest of a line is for the record that crosses this mark.
const CREDIT_BYTES: usize = LINE_BYTES_MAX / 2;
/// The largest source partition with its offset, as JSON.
const POSITION_BYTES_MAX: usize = 16 << 10;
/// The least time between polls that find no records, so that a program need not wait itself.
const IDLE_INTERVAL: Duration = Duration::from_millis(100);

/// A program's source task.
pub(crate) struct ProgramSource {
    process: Process,
    /// For a program whose data have schemas.
    envelopes: Option<Reader>,
    is_exactly_once: bool,
}

/// The result of `poll`.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Batch {
    #[serde(default)]
    records: Vec<Emitted>,
    #[serde(default)]
    offsets: Vec<Position>,
    #[serde(default)]
    unreadable: Vec<String>,
    #[serde(default)]
    more: bool,
    #[serde(default)]
    partial: bool,
    lag_records: Option<u64>,
    lag_bytes: Option<u64>,
    lag_ms: Option<u64>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Emitted {
    topic: String,
    partition: Option<i32>,
    timestamp: Option<i64>,
    key: Option<Box<RawValue>>,
    value: Option<Box<RawValue>>,
    #[serde(default)]
    headers: Vec<(String, Option<Box<RawValue>>)>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Position {
    partition: Object,
    /// Null deletes the offset, so it must not be the result of leaving the field out.
    #[serde(deserialize_with = "Option::deserialize")]
    offset: Option<Object>,
}

impl ProgramSource {
    pub fn new(process: Process, manifest: &Manifest) -> Self {
        let reader = || Reader::new(Options { replaces_null_with_default: false, ..Options::default() });
        Self { process, envelopes: manifest.schemas.then(reader), is_exactly_once: manifest.exactly_once }
    }

    fn accept(&mut self, batch: Batch) -> Result<SourceBatch> {
        if batch.records.len().max(batch.offsets.len()).max(batch.unreadable.len()) > CREDIT_RECORDS {
            return Err(Error::failed(format_args!(
                "it has more records or offsets than its credit of {CREDIT_RECORDS}"
            )));
        }
        if self.is_exactly_once && !batch.records.is_empty() && batch.offsets.is_empty() {
            return Err(Error::failed("it has records but no offsets, so they would be repeated after a restart"));
        }

        let record =
            |(index, emitted)| self.record(emitted).map_err(|error| error.about(format_args!("record {index}")));
        Ok(SourceBatch {
            records: batch.records.into_iter().enumerate().map(record).collect::<Result<_>>()?,
            offsets: batch.offsets.into_iter().map(Position::checked).collect::<Result<_>>()?,
            unreadable: batch.unreadable.iter().map(|why| Error::data(self.process.message(why))).collect(),
            has_more: batch.more,
            is_partial: batch.partial,
            lag: Lag { records: batch.lag_records, bytes: batch.lag_bytes, ms: batch.lag_ms },
        })
    }

    fn record(&mut self, Emitted { topic, partition, timestamp, key, value, headers }: Emitted) -> Result<Record> {
        if partition.is_some_and(i32::is_negative) || timestamp.is_some_and(i64::is_negative) {
            return Err(Error::failed("its partition or timestamp is negative"));
        }

        let mut data = |raw: Option<Box<RawValue>>| match (raw, &mut self.envelopes) {
            (None, _) => Ok(Data::NULL),
            (Some(raw), Some(reader)) => reader.read_envelope(raw.get().as_bytes()),
            (Some(raw), None) => json::read(raw.get().as_bytes()).map(Data::schemaless),
        };
        let headers =
            headers.into_iter().map(|(key, raw)| Ok(Header { key, data: data(raw)? })).collect::<Result<_>>()?;
        Ok(Record { partition, timestamp, headers, ..Record::new(topic.into(), data(key)?, data(value)?) })
    }
}

impl Source for ProgramSource {
    fn poll(&mut self) -> Pending<'_, Result<SourceBatch>> {
        Box::pin(async {
            let started = Instant::now();
            let credit = json!({ "credit": { "records": CREDIT_RECORDS, "bytes": CREDIT_BYTES } });
            let batch: Batch = self.process.call("poll", credit).await?;
            if batch.records.is_empty() {
                sleep_until(started + IDLE_INTERVAL).await;
            }

            match self.accept(batch) {
                Ok(batch) => Ok(batch),
                Err(error) => Err(self.process.refuse("poll", error.cause).await),
            }
        })
    }

    fn confirm<'a>(&'a mut self, committed: &'a Committed) -> Pending<'a, Result<()>> {
        Box::pin(async {
            let Nothing {} = self.process.call("confirm", json!({ "offsets": positions(&committed.offsets) })).await?;
            Ok(())
        })
    }
}

impl Position {
    fn checked(self) -> Result<SourceOffset> {
        let fields = || self.partition.iter().chain(self.offset.iter().flatten());
        let is_flat = fields().all(|(_, value)| !value.is_array() && !value.is_object());
        if !is_flat || json!([self.partition, self.offset]).to_string().len() > POSITION_BYTES_MAX {
            let why =
                format_args!("a partition and its offset must be flat objects of at most {POSITION_BYTES_MAX} bytes");
            return Err(Error::failed(why));
        }
        Ok(SourceOffset { partition: SourcePartition::new(self.partition), offset: self.offset })
    }
}

/// Offsets as the protocol has them.
pub(crate) fn positions(offsets: &SourceOffsets) -> Value {
    offsets.iter().map(|(partition, offset)| json!({ "partition": partition.fields(), "offset": offset })).collect()
}

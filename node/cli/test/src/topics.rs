//! Reads a round's topics as a consumer with `read_committed` would, but also past an open transaction.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use highwater_cli::SchemaCodec;
use highwater_cli::error::check;
use highwater_client_machine::admin::topics::{name_of, names_by_id};
use highwater_wire::fetch::{FetchPartition, FetchTopic};
use highwater_wire::records::{Batches, ControlType, Marker, Record, records};
use highwater_wire::{ErrorCode, FetchRequest, MetadataResponse, Records};
use serde_json::Value;

use crate::admin::Admin;
use crate::judge::OutputRecord;
use crate::{Args, Partition, Result};

/// What the application may write in one round, both compressed and as text.
pub const BYTES_MAX: usize = 256 << 20;
/// Counted for each record, beside its text.
const RECORD_OVERHEAD_BYTES: usize = 200;
const FETCH_BYTES: i32 = 1 << 20;

/// The first byte of Confluent's wire format, and the length of its header.
const MAGIC: u8 = 0;
const FRAMING_BYTES: usize = 5;

pub struct Topics<'a> {
    pub partitions: BTreeMap<Partition, PartitionLog>,
    pub decoder: RecordDecoder<'a>,
    pub bytes: usize,
}

#[derive(Default)]
pub struct PartitionLog {
    /// The committed records, by offset.
    pub records: BTreeMap<i64, OutputRecord>,
    /// The records of open transactions, by producer id.
    pub open: BTreeMap<i64, Vec<(i64, OutputRecord)>>,
    next_offset: i64,
}

/// Turns records into the text by which they are compared.
pub struct RecordDecoder<'a> {
    args: &'a Args,
    codec: SchemaCodec,
    /// The beginnings of payloads that only look as if they named a schema, as 64-bit integers do.
    without_schema: BTreeSet<Vec<u8>>,
}

impl<'a> Topics<'a> {
    pub fn new(args: &'a Args, codec: SchemaCodec) -> Self {
        let decoder = RecordDecoder { args, codec, without_schema: BTreeSet::new() };
        Self { partitions: BTreeMap::new(), decoder, bytes: 0 }
    }

    /// Reads more of some topics. Returns whether it has reached all their high watermarks.
    pub async fn read(
        &mut self,
        admin: &mut Admin,
        metadata: &MetadataResponse,
        wanted: &BTreeSet<String>,
    ) -> Result<bool> {
        let names = names_by_id(&metadata.topics);
        let mut is_at_end = true;
        for (leader, topics) in self.fetches(metadata, wanted) {
            let response = admin.fetch(leader, FetchRequest { topics, ..Default::default() }).await?;
            check("read the output", response.error_code, &None)?;
            for topic in response.responses {
                for row in topic.partitions {
                    let partition = (names[&topic.topic_id].clone(), row.partition_index);
                    // Kafka Streams deletes the repartitioned records that it has committed.
                    if row.error_code == ErrorCode::OffsetOutOfRange.code() && partition.0.ends_with("-repartition") {
                        let start = admin.start_offset(leader, &partition).await?;
                        self.partitions.insert(partition, PartitionLog { next_offset: start, ..Default::default() });
                        is_at_end = false;
                        continue;
                    }

                    check("read the output", row.error_code, &None)?;
                    let Records::Inline(batches) = row.records else { continue };
                    is_at_end &= self.append(&partition, batches)? >= row.high_watermark;
                }
            }
        }
        Ok(is_at_end)
    }

    /// What to ask each leader for.
    fn fetches(&self, metadata: &MetadataResponse, wanted: &BTreeSet<String>) -> BTreeMap<i32, Vec<FetchTopic>> {
        let mut by_leader: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for topic in metadata.topics.iter().filter(|topic| wanted.contains(name_of(topic))) {
            for row in &topic.partitions {
                let log = self.partitions.get(&(name_of(topic).to_owned(), row.partition_index));
                let partition = FetchPartition {
                    partition: row.partition_index,
                    fetch_offset: log.map_or(0, |log| log.next_offset),
                    partition_max_bytes: FETCH_BYTES,
                    ..Default::default()
                };
                let fetch = FetchTopic { topic_id: topic.topic_id, partitions: vec![partition], ..Default::default() };
                by_leader.entry(row.leader_id).or_default().push(fetch);
            }
        }
        by_leader
    }

    /// Returns the offset after the batches.
    fn append(&mut self, partition: &Partition, batches: Bytes) -> Result<i64> {
        let log = self.partitions.entry(partition.clone()).or_default();
        for (header, batch) in Batches(batches).map_while(std::result::Result::ok) {
            if let Some(marker) = Marker::of(&header, &batch) {
                let ended = log.open.remove(&header.producer_id).filter(|_| marker.control == ControlType::Commit);
                log.records.extend(ended.into_iter().flatten());
            } else if self.bytes <= BYTES_MAX {
                let decoded = self.decoder.decode_batch(partition, &batch)?;
                self.bytes +=
                    decoded.iter().map(|(_, record)| record.text.len() + RECORD_OVERHEAD_BYTES).sum::<usize>();
                if header.is_transactional() {
                    log.open.entry(header.producer_id).or_default().extend(decoded);
                } else {
                    log.records.extend(decoded);
                }
            }
            log.next_offset = header.next_offset();
        }
        Ok(log.next_offset)
    }
}

impl RecordDecoder<'_> {
    /// The records of a batch, with their offsets.
    pub fn decode_batch(&mut self, partition: &Partition, batch: &Bytes) -> Result<Vec<(i64, OutputRecord)>> {
        let mut decoded = Vec::new();
        for record in records(batch, BYTES_MAX as u64)? {
            let record = record?;
            decoded.push((record.offset, self.decode(partition, &record)));
        }
        Ok(decoded)
    }

    fn decode(&mut self, (topic, index): &Partition, record: &Record) -> OutputRecord {
        let key = record.key.as_ref().map(|key| self.text_of(&format!("{topic}-key"), key));
        let mut text =
            record.value.as_ref().map_or("null".into(), |value| self.text_of(&format!("{topic}-value"), value));

        let mut id = None;
        if let Ok(mut json) = serde_json::from_str::<Value>(&text) {
            for path in &self.args.ignore {
                path.erase_in(&mut json);
            }
            json.sort_all_objects();
            id = self.args.id.as_ref().and_then(|path| path.text_in(&json));
            text = json.to_string();
        }

        let text = match (id, &key) {
            (Some(id), _) => id,
            (None, Some(key)) => format!("{text} (key {key})"),
            (None, None) => text,
        };
        OutputRecord { partition: *index, key, text, is_tombstone: record.value.is_none() }
    }

    /// A schema's id may differ between rounds, so such payloads are compared as JSON.
    fn text_of(&mut self, subject: &str, payload: &[u8]) -> String {
        if let Some(framing @ [MAGIC, ..]) = payload.get(..FRAMING_BYTES)
            && !self.without_schema.contains(framing)
        {
            if let Some(json) = self.codec.decode(subject, payload) {
                return json;
            }
            self.without_schema.insert(framing.to_vec());
        }

        let text = str::from_utf8(payload).ok().filter(|text| !text.contains('\0'));
        text.map_or_else(|| payload.escape_ascii().to_string(), str::to_owned)
    }
}

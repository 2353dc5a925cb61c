//! Finds out which records a log still has, and replaces the others with the copies in their letters.

use std::collections::BTreeSet;

use highwater_base::limits::DECOMPRESSED_BATCH_BYTES_MAX;
use highwater_base::time::WallMs;
use highwater_client_machine::admin::offsets::{EARLIEST, LATEST};
use highwater_client_machine::admin::topics;
use highwater_wire::fetch::{FetchPartition, FetchTopic};
use highwater_wire::metadata::MetadataResponseTopic;
use highwater_wire::produce::{PartitionProduceData, TopicProduceData};
use highwater_wire::records::{BatchBuilder, BatchError, Batches, Compression, Record, records};
use highwater_wire::{ErrorCode, FetchRequest, ProduceRequest, Records};

use crate::cluster::{self, check, leader, only};
use crate::letters::is_context;
use crate::{Cause, Driver};

/// Letters may be far apart, so a fetch reads little beyond the batch that it is for.
const FETCH_BYTES_MAX: i32 = 64 << 10;
const WAIT_MS_MAX: i32 = 5000;

/// A batch of several copies has at most this size.
const BATCH_BYTES_MAX: usize = 16 << 10;

/// One partition, with the metadata of its topic.
#[derive(Clone, Copy)]
pub(crate) struct Log<'a> {
    pub topic: &'a MetadataResponseTopic,
    pub index: i32,
}

impl Log<'_> {
    /// Those of the offsets whose records retention, compaction or a truncation has removed.
    pub async fn missing(self, driver: &mut impl Driver, mut offsets: BTreeSet<i64>) -> Result<BTreeSet<i64>, Cause> {
        let mut unread = cluster::offset(driver, self.topic, self.index, EARLIEST).await?;
        let end = cluster::offset(driver, self.topic, self.index, LATEST).await?;

        // Only compaction leaves gaps. A caller who may not read the configuration has to look for them.
        if cluster::is_compacted(driver, topics::name_of(self.topic)).await == Ok(false) {
            offsets.retain(|offset| !(unread..end).contains(offset));
        }
        while let Some(&next) = offsets.range(unread.min(end)..end).next() {
            for (header, batch) in self.fetch(driver, next).await?.map_while(Result::ok) {
                unread = header.next_offset().max(next + 1);
                let spanned = header.base_offset..header.next_offset();
                if i64::from(header.record_count) == spanned.end - spanned.start {
                    offsets.retain(|offset| *offset < next || !spanned.contains(offset));
                    continue;
                }
                for record in records(&batch, DECOMPRESSED_BATCH_BYTES_MAX).map_err(malformed)? {
                    let offset = record.map_err(malformed)?.offset;
                    if offset >= next {
                        offsets.remove(&offset);
                    }
                }
            }
        }
        Ok(offsets)
    }

    /// The copies in the first of the letters at these ascending offsets: at least one, and as many as fit a batch.
    pub async fn copies(
        self,
        driver: &mut impl Driver,
        offsets: &[i64],
        timestamp: WallMs,
    ) -> Result<Vec<Record>, Cause> {
        let mut copies = Vec::new();
        let mut sized = BatchBuilder::new(Compression::None);
        for (_, batch) in self.fetch(driver, offsets[0]).await?.map_while(Result::ok) {
            for letter in records(&batch, DECOMPRESSED_BATCH_BYTES_MAX).map_err(malformed)? {
                let mut letter = letter.map_err(malformed)?;
                if offsets.get(copies.len()) != Some(&letter.offset) {
                    continue;
                }

                // With the record's own timestamp, retention would delete it again.
                letter.timestamp = timestamp.0;
                letter.headers.retain(|(name, _)| !is_context(name));
                sized.push(&letter);
                if !copies.is_empty() && sized.size_in_bytes() > BATCH_BYTES_MAX {
                    return Ok(copies);
                }
                copies.push(letter);
            }
        }
        if copies.is_empty() { Err(Cause::Other("the letter has just been deleted".to_owned())) } else { Ok(copies) }
    }

    pub async fn produce(self, driver: &mut impl Driver, records: &[Record]) -> Result<(), Cause> {
        let mut batch = BatchBuilder::new(Compression::None);
        for record in records {
            batch.push(record);
        }

        let partition_data = vec![PartitionProduceData { index: self.index, records: batch.build().into() }];
        let name = topics::name_of(self.topic).to_owned();
        let topic_data = vec![TopicProduceData { name, topic_id: self.topic.topic_id, partition_data }];
        let request = ProduceRequest { acks: -1, timeout_ms: WAIT_MS_MAX, topic_data, ..Default::default() };
        let response = driver.call(leader(self.topic, self.index)?, request).await?;
        check(only(only(response.responses)?.partition_responses)?.error_code)
    }

    /// At least one batch, from an offset below the high watermark.
    async fn fetch(self, driver: &mut impl Driver, fetch_offset: i64) -> Result<Batches, Cause> {
        let partition = FetchPartition {
            partition: self.index,
            fetch_offset,
            partition_max_bytes: FETCH_BYTES_MAX,
            ..Default::default()
        };
        let name = topics::name_of(self.topic).to_owned();
        let topics = vec![FetchTopic { topic: name, topic_id: self.topic.topic_id, partitions: vec![partition] }];
        let request = FetchRequest { max_wait_ms: WAIT_MS_MAX, min_bytes: 1, topics, ..Default::default() };
        let response = driver.call(leader(self.topic, self.index)?, request).await?;
        check(response.error_code)?;

        // A quota or a slow object store leaves the response empty.
        let not_yet = || Cause::Rejected(ErrorCode::RequestTimedOut);
        let row = response.responses.into_iter().flat_map(|topic| topic.partitions).next().ok_or_else(not_yet)?;
        check(row.error_code)?;
        match row.records {
            Records::Inline(bytes) if Batches(bytes.clone()).next().is_some_and(|batch| batch.is_ok()) => {
                Ok(Batches(bytes))
            }
            _ => Err(not_yet()),
        }
    }
}

fn malformed(error: BatchError) -> Cause {
    Cause::Other(error.to_string())
}

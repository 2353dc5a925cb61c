//! Checks the responses to requests for uploaded records, from whichever tier they come.

use std::collections::BTreeSet;

use highwater_core::metadata::remote::{LogId, RemoteLog};
use highwater_wire::fetch::PartitionData;
use highwater_wire::records::Batches;
use highwater_wire::{ErrorCode, Records};

use super::journal::{Batch, outcomes};
use super::uploaded::UploadedLog;
use super::{Tiers, violation};
use crate::oracle::Oracle;
use crate::oracle::replicas::Failure;

impl Tiers {
    /// The newest pointers that lead to records.
    pub fn readable(&self) -> Vec<&RemoteLog> {
        self.live_logs().map(|log| &*log.pointer).filter(|pointer| pointer.has_records()).collect()
    }

    /// The largest timestamp in the uploaded batch that holds an offset.
    pub fn timestamp_at(&self, log: LogId, offset: i64) -> Option<i64> {
        self.logs[&log].batches.range(offset..).next().map(|(_, (header, _))| header.max_timestamp)
    }

    fn live_log(&self, id: LogId) -> Option<&UploadedLog> {
        self.logs.get(&id).filter(|log| log.retired_at.is_none())
    }

    /// Returns the offset after the response's batches.
    fn judge_records(&self, log: &UploadedLog, offset: i64, row: &PartitionData) -> Result<i64, Failure> {
        let batches = batches_in(row)?;

        // A deposed leader may have other batches than those that its successor has uploaded since.
        let journal = &self.journals[&log.pointer.id.partition()];
        let mut next = offset;
        for batch @ (header, bytes) in &batches {
            let is_uploaded = || log.batches.get(&header.last_offset()).is_some_and(|(_, known)| known == bytes);
            let is_known = if next == offset { is_uploaded() } else { journal.has_committed(batch) };
            if !is_known || !(header.base_offset..header.next_offset()).contains(&next) {
                return Err(("TiersAgree", format!("a fetch of {offset} has a wrong batch at {next}: {header:?}")));
            }
            next = header.next_offset();
        }

        for (header, is_dropped) in outcomes(&batches, aborted_in(row)) {
            journal.judge_outcome(&header, is_dropped)?;
        }
        Ok(next)
    }
}

impl Oracle {
    /// Checks the response to a `read_committed` fetch of an uploaded offset in the newest leader epoch. Returns the
    /// offset at which to go on, unless the fetch has failed.
    pub fn judge_tiered_fetch(&mut self, id: LogId, offset: i64, row: &PartitionData) -> Option<i64> {
        let log = self.tiers.live_log(id).filter(|_| !self.is_answer_damaged)?;
        let failure = match ErrorCode::try_from(row.error_code) {
            Ok(ErrorCode::None) => match self.tiers.judge_records(log, offset, row) {
                Ok(next) => return Some(next),
                Err(failure) => failure,
            },
            Ok(ErrorCode::OffsetOutOfRange) if offset < log.pointer.start => return None,
            Ok(ErrorCode::OffsetOutOfRange) => {
                ("InRangeServed", format!("offset {offset} is reported as out of range: {:?}", log.pointer))
            }
            Ok(error) if error.retriable() => return None,
            Ok(_) | Err(_) => ("Answers", format!("a fetch of {offset} failed: {row:?}")),
        };
        self.violate(violation(id, failure));
        None
    }

    /// Checks the lookup of a timestamp that the uploaded batch at `offset` reaches. `found` is a timestamp and an offset.
    pub fn judge_tiered_lookup(&mut self, id: LogId, (timestamp, offset): (i64, i64), found: Option<(i64, i64)>) {
        let Some(log) = self.tiers.live_log(id) else { return };
        let start = log.pointer.start;

        // The leader's start may have been lower than it is now.
        if found.is_some_and(|(_, offset)| offset < start) {
            return;
        }
        let batches = log.batches.range(start..).map(|(_, batch)| batch.clone());
        let batches = batches.take_while(|(header, _)| header.base_offset <= offset);
        let candidates: Vec<Batch> = batches.filter(|(header, _)| header.max_timestamp >= timestamp).take(2).collect();
        let mut records = candidates.iter().flat_map(|(_, bytes)| self.records_of(bytes));
        let Some(first) = records.find(|record| record.offset >= start && record.timestamp >= timestamp) else {
            return;
        };

        self.count("tier: timestamp looked up");
        if found != Some((first.timestamp, first.offset)) {
            let what = format!("the lookup of {timestamp} gives {found:?}, not {:?}", (first.timestamp, first.offset));
            self.violate(violation(id, ("TimestampLookup", what)));
        }
    }
}

/// The batches of a response.
pub(super) fn batches_in(row: &PartitionData) -> Result<Vec<Batch>, Failure> {
    let Records::Inline(bytes) = &row.records else { return Err(("Answers", "records are null".to_owned())) };
    let batches: Result<_, _> = Batches(bytes.clone()).collect();
    batches.map_err(|error| ("TiersAgree", format!("a fetch returns a malformed batch: {error}")))
}

/// The first offset and the producer of each aborted transaction in a response.
pub(super) fn aborted_in(row: &PartitionData) -> BTreeSet<(i64, i64)> {
    row.aborted_transactions.iter().flatten().map(|entry| (entry.first_offset, entry.producer_id)).collect()
}

//! The transactions that are unfinished at the cut, from the copy of `__transaction_state`.

use std::collections::BTreeMap;

use highwater_core::disk::LogPath;
use highwater_core::encryption::{Encryptor, PartitionKeys};
use highwater_core::ids::{Offset, ProducerId};
use highwater_core::limits::DECOMPRESSED_BATCH_BYTES_MAX;
use highwater_core::log::cut::Unfinished;
use highwater_core::log::inspect::{self, Found, FoundBatch, SegmentReader};
use highwater_core::log::{Log, LogConfig};
use highwater_core::replicated::LogRecord as _;
use highwater_core::time::WallMs;
use highwater_core::txn::{PartitionNames, Status, TransactionalId, TxnRecord, TxnState};
use highwater_core::{Disk, Now};
use highwater_wire::records::{BatchBuilder, Compression, Record, records};

use super::Failure;

/// One partition of `__transaction_state`, up to its cut.
pub struct TransactionLog {
    dir: LogPath,
    end: Offset,
    keys: Option<PartitionKeys>,
    unfinished: BTreeMap<TransactionalId, (TxnState, Unfinished)>,
}

impl TransactionLog {
    /// Reads the records below `end`.
    pub fn read(disk: &mut dyn Disk, dir: &LogPath, end: Offset, keys: Option<PartitionKeys>) -> Result<Self, Failure> {
        let damaged = |reason: String| Failure::damaged(format!("{dir} is damaged: {reason}"));
        let mut log = Self { dir: dir.clone(), end, keys, unfinished: BTreeMap::new() };
        for path in inspect::segment_files(disk, dir)? {
            let mut segment = SegmentReader::open(disk, &path, log.keys.clone())?;
            loop {
                match segment.next(disk)? {
                    Found::Batch(batch) if batch.header.base_offset < end.0 => log.apply(&batch).map_err(damaged)?,
                    Found::Batch(_) | Found::End => break,
                    Found::Bad(finding) => return Err(damaged(finding.reason)),
                }
            }
            segment.close(disk);
        }
        Ok(log)
    }

    /// The unfinished transactions with their partitions, by producer.
    pub fn unfinished(&self) -> impl Iterator<Item = (ProducerId, (&PartitionNames, Unfinished))> {
        self.unfinished.values().map(|(state, unfinished)| (state.producer.id, (&state.partitions, *unfinished)))
    }

    /// Appends an abort for each open transaction to the log, which ends at its cut, and returns their number. A
    /// producer that outlives the restore could otherwise commit one that lacks its later records.
    pub fn abort_open(mut self, disk: &mut dyn Disk, now: Now) -> Result<usize, Failure> {
        self.unfinished.retain(|_, (_, unfinished)| *unfinished == Unfinished::Ongoing);
        if self.unfinished.is_empty() {
            return Ok(0);
        }

        let (mut log, _) = Log::open(disk, self.dir, LogConfig::default(), self.end, now).map_err(Failure::failed)?;
        if let Some(keys) = self.keys {
            log.encrypt_with(Encryptor::new(keys, u128::from_be_bytes(highwater_os::seed()?)));
        }
        let epoch = log.latest_epoch().expect("the log has the record of an open transaction");

        for (id, (state, _)) in &self.unfinished {
            let (key, value) = TxnRecord::abort(id.clone(), state, now.wall).to_key_value();
            let mut batch = BatchBuilder::new(Compression::None);
            batch.push(&Record { timestamp: now.wall.0, key, value, ..Record::default() });
            log.append_internal(disk, epoch, &batch.build(), now).map_err(Failure::failed)?;
        }
        log.close(disk);
        Ok(self.unfinished.len())
    }

    fn apply(&mut self, batch: &FoundBatch) -> Result<(), String> {
        for record in records(&batch.bytes, DECOMPRESSED_BATCH_BYTES_MAX).map_err(|error| error.to_string())? {
            let Record { key, value, timestamp, .. } = record.map_err(|error| error.to_string())?;
            let Some(record) = TxnRecord::from_key_value(key, value).map_err(|error| error.to_string())? else {
                continue;
            };

            let (id, state) = record.into_parts();
            let unfinished = state.as_ref().and_then(|state| as_unfinished(state, WallMs(timestamp)));
            match state.zip(unfinished) {
                Some(transaction) => self.unfinished.insert(id, transaction),
                None => self.unfinished.remove(&id),
            };
        }
        Ok(())
    }
}

fn as_unfinished(state: &TxnState, written: WallMs) -> Option<Unfinished> {
    match state.status {
        Status::Empty | Status::Complete(_) => None,
        Status::Ongoing => Some(Unfinished::Ongoing),
        Status::Prepared(_) if state.bumps_epoch => Some(Unfinished::DecidedBefore(state.producer.epoch)),
        Status::Prepared(_) => Some(Unfinished::Decided { began: state.began, decided: written }),
    }
}

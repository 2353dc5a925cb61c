//! Writes records of a few bytes in transactions to a topic that is compacted and trimmed.
//!
//! Tombstones are frequent and keys rarely repeat, so a compaction adds about as many bytes in delete horizons as it
//! removes. No client reads the topic: the oracle checks what one would get from each replica.

use std::ops::Range;

use bytes::Bytes;
use highwater_client_machine::{Event, Operation, OutgoingRecord, TransactionError, TransactionStep};
use highwater_core::ids::{CommandId, PartitionIndex};
use highwater_wire::DeleteRecordsRequest;
use highwater_wire::delete_records::{DeleteRecordsPartition, DeleteRecordsTopic};

use super::{Program, Scene, Stage, call, produce, transact};

/// The topic. Only its first partition is written.
pub const JOURNAL: &str = "journal";

/// Records of one committed transaction at most.
const RECORDS_MAX: u64 = 40;

/// A trimmer has one transaction in each period, and rests for longer than its marker stays.
const PERIOD_MS: u64 = 4_000;

/// When in a period a trimmer begins its transaction, and when the others begin none, so that the log stays empty.
const TRIMMING_MS: Range<u64> = 1_000..1_300;
const SILENCE_MS: Range<u64> = 700..1_600;

#[derive(Clone, Debug)]
pub struct Journalist {
    number: usize,
    /// Whether it deletes all records of the partition during each of its transactions.
    trims: bool,
    /// The period of its last deletion.
    trimmed_in: Option<u64>,
    next: Next,
}

#[derive(Clone, Copy, Debug)]
enum Next {
    Write,
    /// Records are added to the open transaction.
    WriteMore,
    /// The transaction's records have yet to be acknowledged.
    Wait {
        records: u64,
        commits: bool,
    },
    End {
        commits: bool,
    },
}

impl Journalist {
    pub fn new(number: usize, trims: bool) -> Self {
        Self { number, trims, trimmed_in: None, next: Next::Write }
    }

    fn write(&mut self, scene: &mut Scene<'_>) -> Vec<Operation> {
        // A marker goes only after the records of its transaction, so soonest if that has aborted.
        let commits = scene.rng.chance(if self.trims { 300 } else { 650 });
        let records = scene.rng.between(1, if commits && !self.trims { RECORDS_MAX } else { 3 });
        self.next = Next::Wait { records, commits };
        (0..records).map(|_| produce(CommandId(0), record(scene))).collect()
    }
}

impl Program for Journalist {
    fn transactional_id(&self) -> Option<String> {
        Some(format!("journalist-{}", self.number))
    }

    fn step(&mut self, scene: &mut Scene<'_>) -> Vec<Operation> {
        let now_ms = scene.now.0 / 1_000_000;
        let (period, within_ms) = (now_ms / PERIOD_MS, now_ms % PERIOD_MS);
        let is_trim_due = self.trims && self.trimmed_in != Some(period);
        let may_begin =
            if self.trims { is_trim_due && TRIMMING_MS.contains(&within_ms) } else { !SILENCE_MS.contains(&within_ms) };
        match self.next {
            Next::Write if may_begin => self.write(scene),
            Next::WriteMore => self.write(scene),
            Next::Write | Next::Wait { .. } => Vec::new(),
            Next::End { .. } if is_trim_due => {
                // It writes again, since a marker that is the first batch of a log is never removed.
                (self.trimmed_in, self.next) = (Some(period), Next::WriteMore);
                trim(scene).into_iter().collect()
            }
            Next::End { commits: true } => vec![transact(TransactionStep::Commit(None))],
            Next::End { commits: false } => vec![transact(TransactionStep::Abort)],
        }
    }

    fn take(&mut self, event: Event, _: &mut Scene<'_>) -> Result<(), String> {
        self.next = match (event, self.next) {
            (Event::Transacted { outcome: Err(TransactionError::Failed(why)), .. }, _) => return Err(why),
            (Event::Transacted { .. }, _) => Next::Write,
            (Event::RecordProduced { .. }, Next::Wait { records: 1, commits }) => Next::End { commits },
            (Event::RecordProduced { .. }, Next::Wait { records, commits }) => {
                Next::Wait { records: records - 1, commits }
            }
            (_, next) => next,
        };
        Ok(())
    }

    fn is_over(&self, scene: &Scene<'_>) -> bool {
        scene.stage > Stage::Chaos && matches!(self.next, Next::Write)
    }
}

fn record(scene: &mut Scene<'_>) -> OutgoingRecord {
    let (key_len, value_len) = (scene.rng.between(1, 3), scene.rng.below(4));
    let mut bytes = |len: u64| Bytes::copy_from_slice(&scene.rng.bits().to_le_bytes()[..len as usize]);
    let (key, value) = (Some(bytes(key_len)), bytes(value_len));
    let value = scene.rng.chance(800).then_some(value);
    OutgoingRecord {
        topic: JOURNAL.into(),
        partition: Some(PartitionIndex(0)),
        key,
        value,
        ..OutgoingRecord::default()
    }
}

/// Deletes all records below the high watermark.
fn trim(scene: &Scene<'_>) -> Option<Operation> {
    let leader = scene.oracle.newest_image()?.partition_named((JOURNAL, 0))?.1.leader?;
    let partitions = vec![DeleteRecordsPartition { partition_index: 0, offset: -1 }];
    let topics = vec![DeleteRecordsTopic { name: JOURNAL.to_owned(), partitions }];
    Some(call(leader, DeleteRecordsRequest { topics, timeout_ms: 100 }))
}

//! Writes records of a few bytes in transactions to a topic that is compacted and trimmed.
//!
//! Tombstones are frequent and keys rarely repeat, so a compaction adds about as many bytes in delete horizons as it
//! removes. No client reads the topic: the oracle checks what one would get from each replica.

use std::time::Duration;

use bytes::Bytes;
use highwater_core::client::{Command, Completion, NewRecord, TransactionError, TransactionStep};
use highwater_core::ids::{CommandId, PartitionIndex};
use highwater_wire::DeleteRecordsRequest;
use highwater_wire::delete_records::{DeleteRecordsPartition, DeleteRecordsTopic};

use super::{Program, Scene, Stage, call};
use crate::clock::SimTime;

/// The topic. Only its first partition is written.
pub const JOURNAL: &str = "journal";

/// Records of one committed transaction at most.
const RECORDS_MAX: u64 = 40;

/// How long a trimmer rests after a transaction: at times longer than its marker stays.
const RESTS_MS: (u64, u64) = (200, 6_000);

#[derive(Clone, Debug)]
pub struct Journalist {
    number: usize,
    /// Whether it deletes all records of the partition during each of its transactions, and rests after it.
    trims: bool,
    next: Next,
}

#[derive(Clone, Copy, Debug)]
enum Next {
    Write {
        at: SimTime,
    },
    /// The transaction's records have yet to be acknowledged.
    Wait {
        records: u64,
        commits: bool,
    },
    Trim {
        commits: bool,
    },
    End {
        commits: bool,
    },
}

impl Journalist {
    pub fn new(number: usize, trims: bool) -> Self {
        Self { number, trims, next: Next::Write { at: SimTime(0) } }
    }

    fn write(&mut self, scene: &mut Scene<'_>) -> Vec<Command> {
        let commits = scene.rng.chance(650);
        let records = scene.rng.between(1, if commits && !self.trims { RECORDS_MAX } else { 3 });
        self.next = Next::Wait { records, commits };
        (0..records).map(|_| Command::Produce { id: CommandId(0), record: record(scene) }).collect()
    }
}

impl Program for Journalist {
    fn transactional_id(&self) -> Option<String> {
        Some(format!("journalist-{}", self.number))
    }

    fn step(&mut self, scene: &mut Scene<'_>) -> Vec<Command> {
        match self.next {
            Next::Write { at } if at <= scene.now => self.write(scene),
            Next::Write { .. } | Next::Wait { .. } => Vec::new(),
            Next::Trim { commits } => {
                self.next = Next::End { commits };
                trim(scene).into_iter().collect()
            }
            Next::End { commits: true } => vec![Command::Transact(TransactionStep::Commit(None))],
            Next::End { commits: false } => vec![Command::Transact(TransactionStep::Abort)],
        }
    }

    fn take(&mut self, completion: Completion, scene: &mut Scene<'_>) -> Result<(), String> {
        self.next = match (completion, self.next) {
            (Completion::Transacted(Err(TransactionError::Failed(why))), _) => return Err(why),
            (Completion::Transacted(_), _) if self.trims => {
                Next::Write { at: scene.now + Duration::from_millis(scene.rng.between(RESTS_MS.0, RESTS_MS.1)) }
            }
            (Completion::Transacted(_), _) => Next::Write { at: scene.now },
            (Completion::Produced { .. }, Next::Wait { records: 1, commits }) if self.trims => Next::Trim { commits },
            (Completion::Produced { .. }, Next::Wait { records: 1, commits }) => Next::End { commits },
            (Completion::Produced { .. }, Next::Wait { records, commits }) => {
                Next::Wait { records: records - 1, commits }
            }
            (_, next) => next,
        };
        Ok(())
    }

    fn is_over(&self, scene: &Scene<'_>) -> bool {
        scene.stage > Stage::Chaos && matches!(self.next, Next::Write { .. })
    }
}

fn record(scene: &mut Scene<'_>) -> NewRecord {
    let (key_len, value_len) = (scene.rng.between(1, 3), scene.rng.below(4));
    let mut bytes = |len: u64| Bytes::copy_from_slice(&scene.rng.bits().to_le_bytes()[..len as usize]);
    let (key, value) = (Some(bytes(key_len)), bytes(value_len));
    let value = scene.rng.chance(800).then_some(value);
    NewRecord { topic: JOURNAL.to_owned(), partition: Some(PartitionIndex(0)), key, value, ..NewRecord::default() }
}

/// Deletes all records below the high watermark.
fn trim(scene: &Scene<'_>) -> Option<Command> {
    let leader = scene.oracle.newest_image()?.partition_named((JOURNAL, 0))?.1.leader?;
    let partitions = vec![DeleteRecordsPartition { partition_index: 0, offset: -1 }];
    let topics = vec![DeleteRecordsTopic { name: JOURNAL.to_owned(), partitions }];
    Some(call(leader, DeleteRecordsRequest { topics, timeout_ms: 100 }))
}

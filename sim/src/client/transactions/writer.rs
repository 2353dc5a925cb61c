//! Writes entries and a balance, then commits or aborts.

use bytes::Bytes;
use highwater_core::client::{Command, Completion, NewRecord, Produced, TransactionError, TransactionStep};
use highwater_core::ids::{CommandId, PartitionIndex};

use super::{Program, Scene, Stage};
use crate::oracle::ledger::{BALANCES, Entry, Fate, LEDGER};

/// How many keys the balances have. A balance's command has its key for a name.
const KEYS: u64 = 8;

#[derive(Clone, Debug)]
pub struct Writer {
    id: u64,
    /// The transaction that is open, and whether it is to be committed.
    open: Option<(usize, bool)>,
}

impl Writer {
    pub fn new(id: u64) -> Self {
        Self { id, open: None }
    }
}

impl Program for Writer {
    fn transactional_id(&self) -> Option<String> {
        Some(format!("writer-{}", self.id))
    }

    fn step(&mut self, scene: &mut Scene<'_>) -> Vec<Command> {
        match self.open {
            Some((transaction, true)) => {
                scene.learn(transaction, Fate::Undecided);
                vec![Command::Transact(TransactionStep::Commit(None))]
            }
            Some((_, false)) => vec![Command::Transact(TransactionStep::Abort)],
            None => {
                let entries = scene.rng.between(1, 4) as usize;
                let transaction = scene.oracle.ledger.begin(entries);
                self.open = Some((transaction, scene.rng.chance(700)));
                records(transaction, entries, scene)
            }
        }
    }

    fn take(&mut self, completion: Completion, scene: &mut Scene<'_>) -> Result<(), String> {
        match (completion, self.open) {
            (Completion::Transacted(Err(TransactionError::Failed(why))), _) => return Err(why),
            (Completion::Transacted(outcome), Some((transaction, commits))) => {
                let (fate, what) = match commits && outcome.is_ok() {
                    true => (Fate::Committed, "transaction committed"),
                    false => (Fate::Aborted, "transaction aborted"),
                };
                scene.learn(transaction, fate);
                scene.oracle.count(what);
                self.open = None;
            }
            (
                Completion::Produced {
                    id: CommandId(key @ ..KEYS),
                    outcome: Ok(Produced { offset: Some(offset), .. }),
                },
                Some((transaction, _)),
            ) => scene.oracle.ledger.note_balance(transaction, key as u8, offset.0),
            _ => {}
        }
        Ok(())
    }

    fn is_over(&self, scene: &Scene<'_>) -> bool {
        scene.stage > Stage::Chaos && self.open.is_none()
    }
}

fn records(transaction: usize, entries: usize, scene: &mut Scene<'_>) -> Vec<Command> {
    let record = |topic: &str, index| NewRecord {
        topic: topic.to_owned(),
        value: Some(Entry { transaction, index }.to_value()),
        ..NewRecord::default()
    };
    let key = scene.rng.below(KEYS);
    let balance = NewRecord { key: Some(Bytes::from(vec![key as u8])), ..record(BALANCES, 0) };
    let entries = (0..entries).map(|index| {
        let partition = Some(PartitionIndex(scene.rng.below(scene.options.partitions as u64) as i32));
        Command::Produce { id: CommandId(KEYS), record: NewRecord { partition, ..record(LEDGER, index) } }
    });
    entries.chain([Command::Produce { id: CommandId(key), record: balance }]).collect()
}

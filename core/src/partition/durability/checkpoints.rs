//! Spreads the periodic checkpoints of a shard's logs over the checkpoint interval.

use crate::ids::PartitionId;
use crate::limits::{CHECKPOINT_INTERVAL, CHECKPOINT_TURNS};
use crate::time::Instant;

/// When a shard's next periodic checkpoints are due, and which of its logs they cover.
pub(super) struct CheckpointSchedule {
    due: Instant,
    /// Which of the [`CHECKPOINT_TURNS`] is next.
    turn: usize,
}

impl CheckpointSchedule {
    pub(super) fn new(now: Instant) -> Self {
        Self { due: now + CHECKPOINT_INTERVAL / CHECKPOINT_TURNS, turn: 0 }
    }

    pub(super) fn due(&self) -> Instant {
        self.due
    }

    /// Whether a turn is due. If so, the next one is scheduled.
    pub(super) fn take_due(&mut self, now: Instant) -> bool {
        let is_due = now >= self.due;
        if is_due {
            self.due = now + CHECKPOINT_INTERVAL / CHECKPOINT_TURNS;
        }
        is_due
    }

    /// Whether the next turn begins a checkpoint interval.
    pub(super) fn is_first_turn(&self) -> bool {
        self.turn == 0
    }

    /// The share of `logs` to checkpoint in this turn.
    pub(super) fn take_turn<'a>(&mut self, logs: &'a [PartitionId]) -> &'a [PartitionId] {
        let turns = CHECKPOINT_TURNS as usize;
        let from = |turn| logs.len() * turn / turns;
        let share = from(self.turn)..from(self.turn + 1);
        self.turn = (self.turn + 1) % turns;
        &logs[share]
    }
}

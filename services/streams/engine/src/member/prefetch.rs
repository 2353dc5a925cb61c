//! Bounds the fetched records of the tasks that wait.
//!
//! A broker returns whole batches, so each input of each waiting task could keep a megabyte or more. Beyond their share
//! of the memory, records are given up and fetched again later.

use highwater_base::ids::Offset;
use highwater_client_machine::{Command, Position};

use super::Member;
use super::progress::running;

impl Member {
    pub(super) fn limit_prefetch(&mut self) {
        let waiting: Vec<_> = running(&mut self.replicas).filter(|(task, _)| task.is_blocked()).collect();
        // A single task needs its records next, however large they are.
        if waiting.len() < 2 {
            return;
        }
        let inputs = waiting.into_iter().flat_map(|(task, _)| &mut task.inputs);
        let mut inputs: Vec<_> = inputs.filter(|input| input.buffered() > 0).collect();
        inputs.sort_by_key(|input| input.pinned_bytes);

        let budget = self.settings.memory_bytes / 4;
        let share = budget / inputs.len().max(1);
        let mut total: usize = inputs.iter().map(|input| input.pinned_bytes).sum();
        while total > budget
            && let Some(largest) = inputs.pop()
        {
            total -= largest.pinned_bytes;
            if let Some(offset) = largest.truncate(share) {
                let from = Position::Offset(Offset(offset));
                self.requests.command(Command::Assign { partition: largest.partition.clone(), from });
            }
            total += largest.pinned_bytes;
        }
    }
}

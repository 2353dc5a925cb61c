//! Applies the repairs of captured tables, which delete the rows that their source has not sent again.
//!
//! No record of the topic announces a repair, so a task asks for them before each record, and while it is idle. A repair
//! takes its turn like a record that follows the repair's own. It may be applied any number of times, so an interrupted
//! sweep simply starts over.

use std::task::Poll;

use super::Task;
use crate::context::{Context, Shared};
use crate::dsl::{Repair, SourcePosition};
use crate::progress::Candidate;
use crate::{Error, Fault, Remedy, Result};

/// A pass over the rows of one input.
pub(super) struct Sweep {
    input: usize,
    repair: Repair,
    /// The key at which it continues.
    from: Option<Vec<u8>>,
}

impl Task {
    /// Starts a sweep if one of its inputs has a new repair. For a task without a record that could precede that.
    pub fn review_repairs(&mut self, shared: Shared<'_>) -> Result<()> {
        if self.sweep.is_none() {
            self.maybe_begin_sweep(shared, None)?;
        }
        Ok(())
    }

    /// Starts a sweep for a new repair that precedes the `next` record. Returns whether that record has to wait.
    pub(super) fn maybe_begin_sweep(&mut self, shared: Shared<'_>, next: Option<Candidate>) -> Result<bool> {
        for (index, input) in self.inputs.iter_mut().enumerate() {
            let Some(find) = input.source.and_then(|source| shared.graph.source(source).find_repair.as_ref()) else {
                continue;
            };
            let position = SourcePosition {
                topic_id: shared.layout.ids[input.topic],
                partition: self.id.partition,
                next_offset: input.next_offset(),
            };
            let Poll::Ready(found) = find(position) else { return Ok(true) };

            let is_due = |repair: &Repair| {
                input.last_repair != Some(repair.id)
                    && next.is_none_or(|next| next.input == index || next.time >= repair.time)
            };
            if let Some(repair) = found.map_err(blocked)?.filter(is_due) {
                input.last_repair = Some(repair.id);
                self.sweep = Some(Sweep { input: index, repair, from: None });
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Deletes the next stale rows.
    pub(super) fn continue_sweep(&mut self, cx: &mut Context<'_>) -> Result<()> {
        let mut sweep = self.sweep.take().expect("a sweep has begun");
        let source = cx.shared.graph.source(self.inputs[sweep.input].source.expect("only a source has repairs"));
        let delete_stale = source.delete_stale.as_ref().expect("only a source with stored rows has repairs");

        sweep.from = delete_stale(cx, &sweep.repair, sweep.from.as_deref())?;
        self.has_backlog |= cx.has_backlog;
        self.has_advanced = true;
        self.sweep = sweep.from.is_some().then_some(sweep);
        Ok(())
    }
}

impl Repair {
    /// Fails if it has an objection to deleting rows.
    pub(crate) fn check_consent(&self) -> Result<()> {
        self.objection.clone().map_or(Ok(()), |objection| Err(blocked(objection)))
    }
}

fn blocked(reason: String) -> Error {
    Error::diagnosed(Fault::RepairBlocked, Remedy::Restart, reason)
}

//! Makes a part of a step undoable by itself.
//!
//! A *step* is a task's unit of work, such as processing one record. The *journal* is its undo log: the stores' clocks,
//! and the previous value of each changed entry.

use super::{Journal, State};

/// The journal of the enclosing work, if that is undoable.
#[must_use]
pub(crate) struct Savepoint(Option<Journal>);

impl State {
    pub fn savepoint(&mut self) -> Savepoint {
        let outer = self.journal.take();
        self.mark();
        Savepoint(outer)
    }

    /// Keeps the changes since a savepoint. They are undone if the enclosing work is.
    pub fn release(&mut self, Savepoint(outer): Savepoint) {
        let inner = std::mem::replace(&mut self.journal, outer).expect("the savepoint has started a journal");
        if let Some(outer) = &mut self.journal {
            outer.entries.extend(inner.entries);
        }
    }

    pub fn undo_to(&mut self, Savepoint(outer): Savepoint) {
        self.undo();
        self.journal = outer;
    }

    /// Stops the journal of the last record, which would otherwise grow until the next one.
    pub fn unmark(&mut self) {
        self.journal = None;
    }
}

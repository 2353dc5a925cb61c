//! The kinds of run, each with its own way of drawing faults.

use std::fmt;

use clap::ValueEnum;

use super::Options;

/// A kind of run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Kind {
    /// Faults are injected at random times.
    Plain,
    /// One component fails permanently, and the other brokers must stay available.
    Lasting,
    /// Tombstones expire quickly, and brokers stay down for longer than that.
    Forgetting,
    /// A machine behind a bad network is replaced several times.
    Replaced,
    /// Faults are triggered by broker events, such as becoming leader.
    Ambushed,
    /// Records are deleted and markers compacted during transactions, while followers come and go.
    Trimmed,
    /// Bits flip on the disks of running brokers, directories vanish, and old copies are restored.
    Decaying,
}

impl Options {
    /// Converts a plain run to a kind if that kind is requested, or drawn when none is. Returns whether it did.
    pub(super) fn becomes(&mut self, kind: Kind, wanted: Option<Kind>, is_drawn: bool) -> bool {
        let becomes = self.kind == Kind::Plain && !self.is_ageing && wanted.map_or(is_drawn, |wanted| wanted == kind);
        if becomes {
            self.kind = kind;
        }
        becomes
    }
}

/// As on the command line.
impl fmt::Display for Kind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.to_possible_value().expect("no kind is hidden").get_name())
    }
}

//! The kinds of worlds, each with its own way to draw faults.

use std::fmt;

use clap::ValueEnum;

use super::Options;

/// One of them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Kind {
    /// Faults strike at drawn times.
    Plain,
    /// One thing breaks for good, and the others must go on.
    Lasting,
    /// Compacted topics forget quickly, and brokers are away for longer.
    Forgetting,
    /// A machine behind a bad network is replaced several times.
    Replaced,
    /// Faults wait for the moments in which they do most harm.
    Ambushed,
}

impl Options {
    /// Makes a plain world one of a kind, if that kind is wanted, or drawn where none is. Tells whether it has.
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

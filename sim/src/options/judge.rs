//! The choice of checkers for a run.

use std::fmt;

use clap::ValueEnum;

/// The checkers that judge a run.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, ValueEnum)]
pub enum Judge {
    /// The oracle, which sees the brokers' internal state.
    #[default]
    Oracle,
    /// The oracle, and the black-box checkers of the clients' history.
    Both,
    /// The history checkers alone; the oracle checks only liveness.
    History,
}

impl Judge {
    /// Whether clients must record a history.
    pub fn reads_history(self) -> bool {
        self != Self::Oracle
    }
}

/// As on the command line.
impl fmt::Display for Judge {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Oracle => "oracle",
            Self::Both => "both",
            Self::History => "history",
        })
    }
}

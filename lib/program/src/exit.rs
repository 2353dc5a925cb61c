//! Exit codes that scripts can use, the same for every subcommand.

use std::process::ExitCode;

/// How the process ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Exit {
    /// Success.
    Ok = 0,
    /// Failure; the cause is on standard error.
    Failed = 1,
    /// The command line or the configuration is wrong; nothing was tried.
    Usage = 2,
    /// Stored data is corrupt.
    Damaged = 3,
    /// The named resource does not exist.
    NotFound = 4,
}

/// The table of exit codes, for `--help`.
pub const HELP: &str =
    "Exit codes: 0 success, 1 failure, 2 invalid usage or configuration, 3 corrupt data, 4 not found";

impl From<Exit> for ExitCode {
    fn from(exit: Exit) -> Self {
        Self::from(exit as u8)
    }
}

//! The reasons for which a broker stops.

use std::io;

use crate::log::RecoveryPointsError;

/// Why a broker stops.
#[derive(Debug, thiserror::Error)]
pub enum Halt {
    /// A clean shutdown: everything accepted is durable.
    #[error("stopped on request")]
    Stopped,
    /// A file is corrupt.
    #[error("{0}")]
    Damaged(String),
    /// The cluster has rejected this node.
    #[error("this node cannot be part of the cluster: {0}")]
    Refused(String),
    /// An I/O error in the data directory. The state of the page cache is unknown.
    #[error("{action} {path}: {error}")]
    Io {
        /// What was tried, as in "cannot append to".
        action: &'static str,
        /// Where, relative to the data directory.
        path: String,
        /// The operating system's error.
        error: io::Error,
    },
}

impl From<RecoveryPointsError> for Halt {
    fn from(error: RecoveryPointsError) -> Self {
        match error {
            RecoveryPointsError::Io(error) => Self::Io { action: "cannot read", path: "recovery-points".into(), error },
            error @ RecoveryPointsError::Damaged(_) => Self::Damaged(error.to_string()),
        }
    }
}

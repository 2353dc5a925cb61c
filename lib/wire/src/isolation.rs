//! What a reader wants to see of transactions.

/// Which records a reader sees (`isolation.level`).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Isolation {
    /// All below the high watermark.
    #[default]
    ReadUncommitted,
    /// Those below the last stable offset that no transaction has aborted.
    ReadCommitted,
}

impl Isolation {
    /// Its number in requests.
    pub const fn code(self) -> i8 {
        match self {
            Self::ReadUncommitted => 0,
            Self::ReadCommitted => 1,
        }
    }

    /// What a number in a request asks for.
    pub const fn from_code(code: i8) -> Self {
        if code == Self::ReadCommitted.code() { Self::ReadCommitted } else { Self::ReadUncommitted }
    }
}

//! Why a pattern, a replacement or a match is refused.

/// A result whose error is [`Error`].
pub type Result<T> = std::result::Result<T, Error>;

/// Why a pattern, a replacement or a match is refused.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// The original refuses the pattern too.
    #[error("invalid regular expression: {0}")]
    Invalid(String),
    /// The original may accept this construct, and would match it differently.
    #[error("the regular expression has {0}, which is not supported")]
    Unsupported(String),
    /// The pattern exceeds a limit on nesting or memory.
    #[error("the regular expression is too large")]
    TooLarge,
    /// The replacement is malformed.
    #[error("invalid replacement: {0}")]
    Replacement(&'static str),
    /// The pattern has no group of this number or name.
    #[error("the regular expression has no group {0}")]
    NoSuchGroup(String),
    /// Java may report another text for this group than the one that it matched last.
    #[error("group {0} cannot be read, because Java may fill it differently {1}")]
    UnreadableGroup(usize, &'static str),
    /// Matching exceeds the limit on backtracking.
    #[error("the regular expression needs too much backtracking")]
    TooMuchWork,
}

impl Error {
    pub(crate) fn invalid(what: impl ToString) -> Self {
        Self::Invalid(what.to_string())
    }

    pub(crate) fn unsupported(what: impl ToString) -> Self {
        Self::Unsupported(what.to_string())
    }

    pub(crate) fn from_library(error: fancy_regex::Error) -> Self {
        use fancy_regex::{CompileError, Error as Library, ParseError};

        match error {
            Library::RuntimeError(_) => Self::TooMuchWork,
            Library::ParseError(_, ParseError::RecursionExceeded) => Self::TooLarge,
            Library::ParseError(_, error) => Self::invalid(error),
            Library::CompileError(error) => match *error {
                CompileError::InnerError(error) if error.size_limit().is_some() => Self::TooLarge,
                error => Self::invalid(error),
            },
            error => Self::invalid(error),
        }
    }
}

//! The error of every plug-in.

use std::fmt::{self, Display};

use highwater_formats::model::CodecError;
use highwater_keys::{Config, Problem};

/// The result of a plug-in's operation.
pub type Result<T> = std::result::Result<T, Error>;

/// What went wrong, and what to do about it. It appears in a task's status, so it must not contain a secret.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub struct Error {
    /// Decides what the worker does next.
    pub kind: ErrorKind,
    /// What happened, and to what.
    pub cause: String,
    /// What an operator can do, as a sentence in the imperative.
    pub remedy: Option<String>,
}

/// How the worker treats an [`Error`]. A task that fails is restarted with backoff, whatever the kind.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ErrorKind {
    /// The configuration, or the setup of the other system, has to change.
    Config,
    /// One record cannot be processed. `errors.tolerance` applies.
    Data,
    /// The other system cannot be reached or is overloaded. `errors.retry.timeout` applies, and no record is skipped.
    Unavailable,
    /// Anything else.
    Failed,
}

impl Error {
    /// An error of [`ErrorKind::Config`].
    pub fn config(cause: impl Display) -> Self {
        Self::new(ErrorKind::Config, cause)
    }

    /// An error of [`ErrorKind::Data`].
    pub fn data(cause: impl Display) -> Self {
        Self::new(ErrorKind::Data, cause)
    }

    /// An error of [`ErrorKind::Unavailable`].
    pub fn unavailable(cause: impl Display) -> Self {
        Self::new(ErrorKind::Unavailable, cause)
    }

    /// An error of [`ErrorKind::Failed`].
    pub fn failed(cause: impl Display) -> Self {
        Self::new(ErrorKind::Failed, cause)
    }

    /// The same error with a remedy.
    #[must_use]
    pub fn with_remedy(self, remedy: impl Display) -> Self {
        Self { remedy: Some(remedy.to_string()), ..self }
    }

    /// The same error, with the object or the step that it concerns in front of its cause.
    #[must_use]
    pub fn about(self, subject: impl Display) -> Self {
        Self { cause: format!("{subject}: {}", self.cause), ..self }
    }

    fn new(kind: ErrorKind, cause: impl Display) -> Self {
        Self { kind, cause: cause.to_string(), remedy: None }
    }
}

impl Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.remedy {
            Some(remedy) => write!(f, "{}. {remedy}", self.cause.trim_end_matches('.')),
            None => f.write_str(&self.cause),
        }
    }
}

impl From<CodecError> for Error {
    fn from(error: CodecError) -> Self {
        Self::data(error)
    }
}

impl From<Problem> for Error {
    fn from(problem: Problem) -> Self {
        Self::config(problem)
    }
}

impl From<Vec<Problem>> for Error {
    fn from(problems: Vec<Problem>) -> Self {
        Self::config(Problem::joined(&problems))
    }
}

/// Whether `errors.tolerance` lets the worker skip a record with an error of the kind [`ErrorKind::Data`].
pub fn tolerates_errors(config: &Config) -> bool {
    config.properties().get("errors.tolerance").is_some_and(|value| value.trim().eq_ignore_ascii_case("all"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn several_problems_become_one_error_that_names_every_key() {
        let problems = vec![Problem::new("user", "is required"), Problem::new("host", "is required")];
        assert_eq!(Error::from(problems), Error::config("user: is required; host: is required"));
    }
}

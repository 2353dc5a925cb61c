//! Why a tool fails, and how that is reported.

use std::fmt::Display;
use std::io::{self, Write as _};
use std::process::ExitCode;

use highwater_cli::error::{CliError, error_of};
use highwater_client::SessionError;
use highwater_client_machine::CallError;
use highwater_program::terminal::sanitize::one_line;
use highwater_wire::ErrorCode;

use crate::java;

pub type Result<T> = std::result::Result<T, ToolError>;

/// Why a tool fails.
#[derive(Debug, thiserror::Error)]
pub enum ToolError {
    /// The command line or a file is invalid.
    #[error("{0}; see --help")]
    Usage(String),
    /// A broker has returned an error code.
    #[error("{1}")]
    Rejected(ErrorCode, String),
    /// The broker does not have an API.
    #[error("{0}")]
    Unsupported(String),
    #[error("{0}")]
    Failed(String),
    /// The signal of this number has arrived.
    #[error("interrupted by signal {0}")]
    Interrupted(u8),
    #[error("cannot write to standard output: {0}")]
    Output(#[from] io::Error),
}

impl ToolError {
    /// A rejection without a message from the broker.
    pub fn of(code: ErrorCode) -> Self {
        Self::Rejected(code, java::default_message(code).to_owned())
    }

    /// The message after the name of Java's exception, which scripts search for.
    pub fn with_class(&self) -> String {
        let Self::Rejected(code, message) = self else { return one_line(&self.to_string()) };
        format!("{}: {}", java::exception_class(*code), one_line(message))
    }

    /// Prints the error, and returns the exit code.
    pub fn report(&self, tool: &str) -> ExitCode {
        match self {
            Self::Interrupted(signal) => ExitCode::from(128 + signal),
            // The reader closed the pipe, as `grep -q` does.
            Self::Output(error) if error.kind() == io::ErrorKind::BrokenPipe => ExitCode::SUCCESS,
            Self::Usage(_) | Self::Rejected(..) | Self::Unsupported(_) | Self::Failed(_) | Self::Output(_) => {
                note(format_args!("{tool}: {}", self.with_class()));
                ExitCode::FAILURE
            }
        }
    }
}

impl From<SessionError> for ToolError {
    fn from(error: SessionError) -> Self {
        match error {
            SessionError::Call(CallError::Unsupported(_)) => Self::Unsupported(error.to_string()),
            SessionError::Refused(_) => Self::Failed(format!("{error}; check the TLS and SASL settings")),
            error => Self::Failed(error.to_string()),
        }
    }
}

impl From<highwater_client::Error> for ToolError {
    fn from(error: highwater_client::Error) -> Self {
        Self::Failed(error.to_string())
    }
}

impl From<CliError> for ToolError {
    fn from(error: CliError) -> Self {
        Self::Failed(error.message())
    }
}

pub fn usage(message: impl Display) -> ToolError {
    ToolError::Usage(message.to_string())
}

pub fn failed(message: impl Display) -> ToolError {
    ToolError::Failed(message.to_string())
}

/// Fails if a response has an error code.
pub fn check(code: i16, message: &Option<String>) -> Result<()> {
    let Some(code) = error_of(code) else { return Ok(()) };
    match message {
        Some(message) if !message.is_empty() => Err(ToolError::Rejected(code, message.clone())),
        _ => Err(ToolError::of(code)),
    }
}

/// The result in the response to a request about one thing.
pub fn single<T>(results: Vec<T>) -> Result<T> {
    results.into_iter().next().ok_or_else(|| failed("the broker's response has no result"))
}

/// Prints a line on standard error. Unlike `eprintln!` it does not panic if that is closed.
pub fn note(message: impl Display) {
    _ = writeln!(io::stderr(), "{}", one_line(&message.to_string()));
}

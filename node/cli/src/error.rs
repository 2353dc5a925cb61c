//! Why a subcommand fails, in words and as an exit code.

use std::io;

use highwater_client::{HUNG_UP, SessionError};
pub use highwater_client_machine::admin::error_of;
use highwater_client_machine::{CallError, ConsumeError, MemberError, ProduceError, ProduceErrorReason};
use highwater_program::exit::Exit;
use highwater_wire::ErrorCode;

/// The longest word that a message repeats in full.
const WORD_CHARS_MAX: usize = 1000;

/// Why a subcommand fails.
#[derive(Debug, thiserror::Error)]
pub enum CliError {
    /// The command line is invalid in a way that the parser cannot detect.
    #[error("{0}")]
    Usage(String),
    /// The named resource does not exist.
    #[error("{0}")]
    NotFound(String),
    /// Stored data is corrupt.
    #[error("{0}")]
    Damaged(String),
    /// A check had a negative result, which has already been printed.
    #[error("no")]
    No,
    /// Anything else.
    #[error("{0}")]
    Failed(String),
    /// Standard output cannot be written.
    #[error("cannot write to standard output: {0}")]
    Output(#[from] io::Error),
}

impl CliError {
    /// The exit code.
    pub fn exit(&self) -> Exit {
        match self {
            Self::Usage(_) => Exit::Usage,
            Self::NotFound(_) => Exit::NotFound,
            Self::Damaged(_) => Exit::Damaged,
            Self::No | Self::Failed(_) | Self::Output(_) => Exit::Failed,
        }
    }

    /// The message, with overlong names abbreviated so that they do not bury the reason.
    pub fn message(&self) -> String {
        let abbreviate = |word: &str| match word.chars().nth(WORD_CHARS_MAX) {
            Some(_) => word.chars().take(40).chain("...".chars()).collect(),
            None => word.to_owned(),
        };
        self.to_string().split(' ').map(abbreviate).collect::<Vec<String>>().join(" ")
    }

    /// The same error, with `context` before its message.
    pub(crate) fn within(mut self, context: &str) -> Self {
        if let Self::Usage(message) | Self::NotFound(message) | Self::Damaged(message) | Self::Failed(message) =
            &mut self
        {
            *message = format!("{context}: {message}");
        }
        self
    }

    /// A broker's rejection of `what`, with the broker's message if it sent one.
    pub fn rejected(what: &str, code: ErrorCode, message: Option<&str>) -> Self {
        if let ErrorCode::UnknownTopicOrPartition | ErrorCode::UnknownTopicId = code {
            let hint = "see `highwater topic list`";
            return Self::NotFound(format!("cannot {what}: there is no such topic ({}); {hint}", code.name()));
        }
        let why = match message.filter(|message| !message.is_empty()) {
            Some(message) => format!("{message} ({})", code.name()),
            None => explain(code),
        };
        Self::Failed(format!("cannot {what}: {why}"))
    }

    /// A record that was not written.
    pub fn produce(topic: &str, error: &ProduceError) -> String {
        let reason = match &error.reason {
            ProduceErrorReason::Refused { code, message } if message.is_empty() => explain(*code),
            reason => reason.to_string(),
        };
        let caveat = if error.maybe_written { "; an earlier attempt may have been written" } else { "" };
        format!("cannot write to {topic}: {reason}{caveat}")
    }

    /// A partition that cannot be read.
    pub fn consume(what: &str, error: &ConsumeError) -> Self {
        match error {
            ConsumeError::Refused(code) => Self::rejected(&format!("read {what}"), *code, None),
            ConsumeError::OutOfRange(_) => Self::NotFound(format!(
                "cannot read {what}: {error}; use `--from earliest` to start at the first available record"
            )),
            ConsumeError::Damaged { .. } => Self::Damaged(format!("cannot read {what}: {error}")),
            ConsumeError::Unsupported(_) => Self::Failed(format!("cannot read {what}: {error}")),
        }
    }

    /// A group that this client is no longer in.
    pub fn member(group: &str, error: &MemberError) -> Self {
        match error {
            MemberError::Refused(code) => Self::rejected(&format!("stay in group {group}"), *code, None),
            error => Self::Failed(format!("group {group}: {error}")),
        }
    }
}

impl From<SessionError> for CliError {
    fn from(error: SessionError) -> Self {
        match error {
            SessionError::Call(CallError::NoTarget(code)) => Self::rejected("find the partition's leader", code, None),
            SessionError::NoBroker(_) => {
                let hint = "is a broker running there? (use --bootstrap HOST:PORT for another address)";
                Self::Failed(format!("{error}; {hint}"))
            }
            SessionError::Refused(_) => Self::Failed(format!("{error}; pass TLS and SASL settings with --config FILE")),
            SessionError::Call(CallError::NotSent(ref reason) | CallError::Unanswered(ref reason))
                if reason.ends_with(HUNG_UP) =>
            {
                Self::Failed(format!("{error}; the listener may require SASL authentication (--config FILE)"))
            }
            error => Self::Failed(error.to_string()),
        }
    }
}

/// Fails if the broker rejected `what`.
pub fn check(what: &str, code: i16, message: &Option<String>) -> Result<(), CliError> {
    error_of(code).map_or(Ok(()), |code| Err(CliError::rejected(what, code, message.as_deref())))
}

/// An error code's description, followed by its name.
pub fn explain(code: ErrorCode) -> String {
    format!("{} ({})", code.description(), code.name())
}

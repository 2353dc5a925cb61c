//! What can go wrong.

mod culprit;
mod fault;

use std::fmt;

use highwater_serdes::SerdeError;
use serde::{Deserialize, Serialize};

pub use self::culprit::{Culprit, RecordPlace};
pub use self::fault::{Fault, Remedy};

/// A result with an [`Error`].
pub type Result<T, E = Error> = std::result::Result<T, E>;

/// An error, with a message that names what it is about.
///
/// # Examples
/// ```
/// # use highwater_streams_engine::{Error, ErrorKind};
/// // A handler may skip this record.
/// let invalid = Error::record("the amount is negative");
/// assert_eq!(invalid.kind(), ErrorKind::Record);
///
/// // This record is processed again.
/// let outage = Error::new(ErrorKind::Unavailable, "the database is down");
/// assert_eq!(outage.to_string(), "the database is down");
/// ```
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Error {
    kind: ErrorKind,
    message: Box<str>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    diagnosis: Option<Box<Diagnosis>>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    culprit: Option<Box<Culprit>>,
}

#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
struct Diagnosis {
    fault: Fault,
    remedy: Remedy,
    /// The `application.id` for the remedy's commands.
    application: String,
}

/// What an [`Error`] is about.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum ErrorKind {
    /// A mistake in the topology, or a change of it that does not fit the application's state.
    Topology,
    /// A configuration key, or the argument of a query.
    Config,
    /// A topic is missing, has the wrong partitions, or rejects the application.
    Topic,
    /// One record cannot be read or processed. Only these errors can be skipped.
    Record,
    /// The state cannot be read or written.
    State,
    /// Another attempt may succeed.
    Unavailable,
}

impl Error {
    /// An error of one record, for processors and [`try_map_values`](crate::Stream::try_map_values).
    pub fn record(message: impl fmt::Display) -> Self {
        Self::new(ErrorKind::Record, message)
    }

    /// An error of any kind. With [`ErrorKind::Unavailable`], the record is processed again after a pause.
    pub fn new(kind: ErrorKind, message: impl fmt::Display) -> Self {
        Self { kind, message: message.to_string().into(), diagnosis: None, culprit: None }
    }

    /// What it is about.
    pub fn kind(&self) -> ErrorKind {
        self.kind
    }

    /// The change of topics, offsets or topology that has stopped the application, if that is the cause.
    pub fn fault(&self) -> Option<Fault> {
        self.diagnosis.as_ref().map(|diagnosis| diagnosis.fault)
    }

    /// What lets the application continue after its [`fault`](Self::fault).
    pub fn remedy(&self) -> Option<&Remedy> {
        self.diagnosis.as_ref().map(|diagnosis| &diagnosis.remedy)
    }

    /// The message without the advice of its [`remedy`](Self::remedy).
    pub fn problem(&self) -> &str {
        &self.message
    }

    /// For SQL: the record or the result that has stopped the application, if that is the cause.
    #[doc(hidden)]
    pub fn culprit(&self) -> Option<&Culprit> {
        self.culprit.as_deref()
    }

    pub(crate) fn caused_by(self, culprit: Culprit) -> Self {
        Self { culprit: Some(Box::new(culprit)), ..self }
    }

    pub(crate) fn with_kind(self, kind: ErrorKind) -> Self {
        Self { kind, ..self }
    }

    pub(crate) fn diagnosed(fault: Fault, remedy: Remedy, problem: impl fmt::Display) -> Self {
        let diagnosis = Diagnosis { fault, remedy, application: "APPLICATION".to_owned() };
        Self { diagnosis: Some(Box::new(diagnosis)), ..Self::new(fault.kind(), problem) }
    }

    /// Names the application in the advice.
    pub(crate) fn in_application(mut self, application: &str) -> Self {
        if let Some(diagnosis) = &mut self.diagnosis {
            application.clone_into(&mut diagnosis.application);
        }
        self
    }

    pub(crate) fn about(self, subject: impl fmt::Display) -> Self {
        Self { message: format!("{subject}: {}", self.message).into(), ..self }
    }
}

impl From<SerdeError> for Error {
    fn from(error: SerdeError) -> Self {
        Self::new(if error.is_transient() { ErrorKind::Unavailable } else { ErrorKind::Record }, error)
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)?;
        match self.diagnosis.as_deref() {
            Some(Diagnosis { fault, remedy, application }) => write!(f, ": {}", remedy.advice(*fault, application)),
            None => Ok(()),
        }
    }
}

/// It is what `main` and `unwrap` print.
impl fmt::Debug for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{self} ({:?})", self.kind)
    }
}

impl std::error::Error for Error {}

/// Returns an error of a kind, with a formatted message.
macro_rules! fail {
    ($kind:ident, $($message:tt)*) => {
        return Err($crate::Error::new($crate::ErrorKind::$kind, format_args!($($message)*)))
    };
}
pub(crate) use fail;

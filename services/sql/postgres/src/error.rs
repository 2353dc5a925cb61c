//! Errors with PostgreSQL's codes. One that is raised inside DataFusion keeps its code on the way out.
//!
//! Source: the appendix "PostgreSQL Error Codes" of PostgreSQL's manual.

use std::fmt::Display;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};

use datafusion::arrow::error::ArrowError;
use datafusion::common::{DataFusionError, SchemaError};
use datafusion::sql::sqlparser::parser::ParserError;
use highwater_sql_syntax::ErrorKind;

/// A result with an [`Error`].
pub type Result<T, E = Error> = std::result::Result<T, E>;

/// Why a statement has failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct Error {
    /// What clients decide by.
    pub state: SqlState,
    /// What has happened.
    pub message: String,
}

/// An error code of five characters.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SqlState(pub &'static str);

#[expect(missing_docs, reason = "PostgreSQL's manual defines them under these names")]
impl SqlState {
    pub const CONNECTION_FAILURE: Self = Self("08006");
    pub const PROTOCOL_VIOLATION: Self = Self("08P01");
    pub const FEATURE_NOT_SUPPORTED: Self = Self("0A000");
    pub const CARDINALITY_VIOLATION: Self = Self("21000");
    pub const DATA_EXCEPTION: Self = Self("22000");
    pub const NUMERIC_VALUE_OUT_OF_RANGE: Self = Self("22003");
    pub const NULL_VALUE_NOT_ALLOWED: Self = Self("22004");
    pub const INVALID_DATETIME_FORMAT: Self = Self("22007");
    pub const DATETIME_FIELD_OVERFLOW: Self = Self("22008");
    pub const SUBSTRING_ERROR: Self = Self("22011");
    pub const DIVISION_BY_ZERO: Self = Self("22012");
    pub const INVALID_PRECEDING_OR_FOLLOWING_SIZE: Self = Self("22013");
    pub const INVALID_REGULAR_EXPRESSION: Self = Self("2201B");
    pub const INVALID_ARGUMENT_FOR_LOGARITHM: Self = Self("2201E");
    pub const INVALID_ARGUMENT_FOR_POWER_FUNCTION: Self = Self("2201F");
    pub const INVALID_ARGUMENT_FOR_WIDTH_BUCKET_FUNCTION: Self = Self("2201G");
    pub const INVALID_ROW_COUNT_IN_LIMIT_CLAUSE: Self = Self("2201W");
    pub const INVALID_ROW_COUNT_IN_RESULT_OFFSET_CLAUSE: Self = Self("2201X");
    pub const CHARACTER_NOT_IN_REPERTOIRE: Self = Self("22021");
    pub const INVALID_PARAMETER_VALUE: Self = Self("22023");
    pub const INVALID_ESCAPE_SEQUENCE: Self = Self("22025");
    pub const INVALID_TEXT_REPRESENTATION: Self = Self("22P02");
    pub const INVALID_BINARY_REPRESENTATION: Self = Self("22P03");
    pub const UNTRANSLATABLE_CHARACTER: Self = Self("22P05");
    pub const ACTIVE_SQL_TRANSACTION: Self = Self("25001");
    pub const READ_ONLY_SQL_TRANSACTION: Self = Self("25006");
    pub const NO_ACTIVE_SQL_TRANSACTION: Self = Self("25P01");
    pub const IN_FAILED_SQL_TRANSACTION: Self = Self("25P02");
    pub const INVALID_SQL_STATEMENT_NAME: Self = Self("26000");
    pub const INVALID_AUTHORIZATION_SPECIFICATION: Self = Self("28000");
    pub const INVALID_CURSOR_NAME: Self = Self("34000");
    pub const INVALID_SAVEPOINT_SPECIFICATION: Self = Self("3B001");
    pub const INVALID_SCHEMA_NAME: Self = Self("3F000");
    pub const SYNTAX_ERROR_OR_ACCESS_RULE_VIOLATION: Self = Self("42000");
    pub const INSUFFICIENT_PRIVILEGE: Self = Self("42501");
    pub const SYNTAX_ERROR: Self = Self("42601");
    pub const DUPLICATE_COLUMN: Self = Self("42701");
    pub const AMBIGUOUS_COLUMN: Self = Self("42702");
    pub const UNDEFINED_COLUMN: Self = Self("42703");
    pub const UNDEFINED_OBJECT: Self = Self("42704");
    pub const DUPLICATE_ALIAS: Self = Self("42712");
    pub const GROUPING_ERROR: Self = Self("42803");
    pub const DATATYPE_MISMATCH: Self = Self("42804");
    pub const WRONG_OBJECT_TYPE: Self = Self("42809");
    pub const CANNOT_COERCE: Self = Self("42846");
    pub const UNDEFINED_FUNCTION: Self = Self("42883");
    pub const UNDEFINED_TABLE: Self = Self("42P01");
    pub const UNDEFINED_PARAMETER: Self = Self("42P02");
    pub const DUPLICATE_CURSOR: Self = Self("42P03");
    pub const DUPLICATE_PREPARED_STATEMENT: Self = Self("42P05");
    pub const INVALID_COLUMN_REFERENCE: Self = Self("42P10");
    pub const INDETERMINATE_DATATYPE: Self = Self("42P18");
    pub const WINDOWING_ERROR: Self = Self("42P20");
    pub const INSUFFICIENT_RESOURCES: Self = Self("53000");
    pub const DISK_FULL: Self = Self("53100");
    pub const OUT_OF_MEMORY: Self = Self("53200");
    pub const CONFIGURATION_LIMIT_EXCEEDED: Self = Self("53400");
    pub const PROGRAM_LIMIT_EXCEEDED: Self = Self("54000");
    pub const STATEMENT_TOO_COMPLEX: Self = Self("54001");
    pub const CANT_CHANGE_RUNTIME_PARAM: Self = Self("55P02");
    pub const QUERY_CANCELED: Self = Self("57014");
    pub const SYSTEM_ERROR: Self = Self("58000");
    pub const IO_ERROR: Self = Self("58030");
    pub const INTERNAL_ERROR: Self = Self("XX000");
}

impl SqlState {
    /// An error with this code.
    pub fn error(self, message: impl Display) -> Error {
        Error { state: self, message: message.to_string() }
    }
}

impl Error {
    /// The error of a statement that its client has cancelled or left.
    pub fn cancelled() -> Self {
        SqlState::QUERY_CANCELED.error("canceling statement due to user request")
    }
}

impl From<highwater_sql_syntax::Error> for Error {
    fn from(error: highwater_sql_syntax::Error) -> Self {
        let state = match error.kind {
            ErrorKind::Unreadable => {
                let advice = "To leave such records out, run SET skip_unreadable_records = on";
                return SqlState::DATA_EXCEPTION.error(format_args!("{}. {advice}", error.message));
            }
            ErrorKind::Denied => SqlState::INSUFFICIENT_PRIVILEGE,
            ErrorKind::Unauthenticated => SqlState::INVALID_AUTHORIZATION_SPECIFICATION,
            ErrorKind::OutputClosed => SqlState::CONNECTION_FAILURE,
            ErrorKind::Failed | ErrorKind::Undecided => SqlState::SYSTEM_ERROR,
        };
        state.error(error.message)
    }
}

impl From<ParserError> for Error {
    fn from(error: ParserError) -> Self {
        match error {
            ParserError::RecursionLimitExceeded => crate::syntax::too_deep(),
            ParserError::TokenizerError(message) | ParserError::ParserError(message) => {
                SqlState::SYNTAX_ERROR.error(format_args!("syntax error: {message}"))
            }
        }
    }
}

impl From<ArrowError> for Error {
    fn from(error: ArrowError) -> Self {
        DataFusionError::from(error).into()
    }
}

impl From<DataFusionError> for Error {
    fn from(error: DataFusionError) -> Self {
        if let Some(own) = own_cause(&error) {
            return own.clone();
        }

        let root = error.find_root();
        let state = match root {
            DataFusionError::SQL(error, _) => return ParserError::clone(error).into(),
            DataFusionError::ArrowError(error, _) => return of_arrow(error),
            DataFusionError::SchemaError(error, _) => match **error {
                SchemaError::FieldNotFound { .. } => SqlState::UNDEFINED_COLUMN,
                SchemaError::AmbiguousReference { .. } => SqlState::AMBIGUOUS_COLUMN,
                _ => SqlState::DUPLICATE_COLUMN,
            },
            DataFusionError::NotImplemented(_) => SqlState::FEATURE_NOT_SUPPORTED,
            DataFusionError::Plan(_) => SqlState::SYNTAX_ERROR_OR_ACCESS_RULE_VIOLATION,
            DataFusionError::Execution(_) | DataFusionError::External(_) => SqlState::DATA_EXCEPTION,
            DataFusionError::ResourcesExhausted(_) => SqlState::OUT_OF_MEMORY,
            DataFusionError::IoError(_) => SqlState::IO_ERROR,
            DataFusionError::Internal(message) => return SqlState::INTERNAL_ERROR.error(message),
            _ => SqlState::INTERNAL_ERROR,
        };
        state.error(root.message())
    }
}

impl From<Error> for DataFusionError {
    fn from(error: Error) -> Self {
        Self::External(Box::new(error))
    }
}

/// Turns a panic into an error. The caller must then drop what `work` has used.
pub(crate) fn contain<T>(work: impl FnOnce() -> Result<T>) -> Result<T> {
    catch_unwind(AssertUnwindSafe(work)).unwrap_or_else(|panic| {
        if let Some(error) = panic.downcast_ref::<Error>() {
            return Err(error.clone());
        }
        let message = panic.downcast_ref::<String>().map(String::as_str).or(panic.downcast_ref::<&str>().copied());
        Err(SqlState::INTERNAL_ERROR.error(format_args!("internal error: {}", message.unwrap_or("a panic"))))
    })
}

/// Fails the enclosing [`contain`] from a callback that cannot return an error.
pub(crate) fn unwind(error: Error) -> ! {
    resume_unwind(Box::new(error))
}

fn own_cause<'a>(error: &'a (dyn std::error::Error + 'static)) -> Option<&'a Error> {
    std::iter::successors(Some(error), |error| error.source()).find_map(|cause| {
        // The source of an I/O error skips the error that it wraps.
        match cause.downcast_ref::<std::io::Error>() {
            Some(wrapper) => wrapper.get_ref()?.downcast_ref(),
            None => cause.downcast_ref(),
        }
    })
}

fn of_arrow(error: &ArrowError) -> Error {
    match error {
        ArrowError::DivideByZero => SqlState::DIVISION_BY_ZERO.error("division by zero"),
        ArrowError::ArithmeticOverflow(message) => SqlState::NUMERIC_VALUE_OUT_OF_RANGE.error(message),
        ArrowError::CastError(message) | ArrowError::ParseError(message) => {
            SqlState::INVALID_TEXT_REPRESENTATION.error(message)
        }
        ArrowError::NotYetImplemented(message) => SqlState::FEATURE_NOT_SUPPORTED.error(message),
        _ => SqlState::DATA_EXCEPTION.error(error),
    }
}

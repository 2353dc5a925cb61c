//! Interprets the server's responses and the driver's errors.
//!
//! The server also reports a shutdown or a step-down as the error of one statement. So only the codes that are known
//! to concern a document let a record be skipped.

use highwater_connect_api::{Error, Result};
use mongodb::bson::{Bson, Document};
use mongodb::error::ErrorKind as DriverError;

const UNAUTHORIZED: i32 = 13;
/// How the condition of a [lease](crate::lease) fails. No statement converts anything.
const CONVERSION_FAILURE: i32 = 241;
const STATE_CHANGE_CODES: &[i32] = &[
    91,    // ShutdownInProgress
    189,   // PrimarySteppedDown
    10107, // NotWritablePrimary
    11600, // InterruptedAtShutdown
    11601, // Interrupted
    11602, // InterruptedDueToReplStateChange
    13436, // NotPrimaryOrSecondary
];
const DOCUMENT_CODES: &[i32] = &[
    2,     // BadValue
    14,    // TypeMismatch
    15,    // Overflow
    28,    // PathNotViable
    40,    // ConflictingUpdateOperators
    52,    // DollarPrefixedFieldName
    53,    // InvalidIdField
    54,    // NotSingleValueField
    55,    // InvalidDBRef
    56,    // EmptyFieldName
    57,    // DottedFieldName
    66,    // ImmutableField
    121,   // DocumentValidationFailure
    171,   // CannotIndexParallelArrays
    10334, // BSONObjectTooLarge
    11000, // DuplicateKey
    16755, // Invalid geometry for a geospatial index
    16766, // An array in a hashed index
    17261, // A language that is not a string, in a text index
    17262, // An unknown language in a text index
    17419, // Too large after an update
    17420, // Too large after an upsert
];

/// The statement at which an ordered command has stopped. Those before it are durable.
#[derive(Debug)]
pub(crate) struct Stop {
    pub index: usize,
    pub error: Error,
    /// Whether the lease had expired when its turn came.
    pub is_late: bool,
}

/// Reads the response to a command with `count` statements. `None` means that all are durable.
pub(crate) fn read(response: &Document, count: usize) -> Result<Option<Stop>> {
    if let Ok(failure) = response.get_document("writeConcernError") {
        return Err(Error::unavailable(format_args!("the write is not confirmed as durable: {}", describe(failure)))
            .with_remedy("Check the replica set's members, and w and wtimeoutMS in connection.uri."));
    }
    let Some(failures) = response.get("writeErrors") else { return Ok(None) };

    let malformed = || Error::failed("MongoDB has reported a write error for no statement of the command");
    let failure = failures.as_array().and_then(|all| all.first()).and_then(Bson::as_document).ok_or_else(malformed)?;
    let index = failure.get_i32("index").ok().and_then(|index| usize::try_from(index).ok());
    let index = index.filter(|index| *index < count).ok_or_else(malformed)?;

    let code = failure.get_i32("code").unwrap_or_default();
    let error = match code {
        code if DOCUMENT_CODES.contains(&code) => Error::data(describe(failure))
            .with_remedy("Check the collection's indexes and validator, or skip with errors.tolerance=all."),
        // A server that is shutting down or deposed may not have waited for the earlier statements.
        code if STATE_CHANGE_CODES.contains(&code) => return Err(Error::unavailable(describe(failure))),
        code => command_error(code, describe(failure)),
    };
    Ok(Some(Stop { index, error, is_late: code == CONVERSION_FAILURE }))
}

/// The cause and the remedy of a failed command. No record is skipped for it.
pub(crate) fn driver_error(error: &mongodb::error::Error) -> Error {
    match &*error.kind {
        DriverError::Authentication { message, .. } => Error::config(format_args!("authentication failed: {message}"))
            .with_remedy("Check the user, the password and authSource in connection.uri."),
        DriverError::Command(failure) => {
            command_error(failure.code, format!("{:.500} (code {})", failure.message, failure.code))
        }
        other => Error::unavailable(format_args!("{:.500}", other.to_string()))
            .with_remedy("Check that MongoDB runs there, and whether it needs tls=true in connection.uri."),
    }
}

fn command_error(code: i32, cause: String) -> Error {
    if code == UNAUTHORIZED {
        // The server's message repeats the command.
        return Error::config("the user is not authorized to write")
            .with_remedy("Name a user in connection.uri, and grant it the role readWrite on the database.");
    }
    Error::failed(cause).with_remedy("If the error persists after the task has restarted, see the server's log.")
}

fn describe(failure: &Document) -> String {
    let message = failure.get_str("errmsg").unwrap_or_default();
    let code = failure.get_i32("code").unwrap_or_default();
    let details = failure.get("errInfo").map(|details| format!(" {details}")).unwrap_or_default();
    format!("{message:.500} (code {code}){details:.500}")
}

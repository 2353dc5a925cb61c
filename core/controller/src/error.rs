//! What a part of a request is refused with.

use highwater_metadata::config::Refusal;
use highwater_wire::ErrorCode;

/// Kafka's code and our words.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ApiError {
    /// Kafka's code.
    pub code: ErrorCode,
    /// What exactly is wrong, for a person.
    pub message: String,
}

impl ApiError {
    /// An error with words of its own.
    pub fn new(code: ErrorCode, message: impl Into<String>) -> Self {
        Self { code, message: message.into() }
    }

    /// The code and the message of a row that has this error, or none.
    pub fn on_wire(error: Option<&Self>) -> (i16, Option<String>) {
        error.map_or((ErrorCode::None.code(), None), |error| (error.code.code(), Some(error.message.clone())))
    }
}

impl From<ErrorCode> for ApiError {
    fn from(code: ErrorCode) -> Self {
        Self::new(code, code.description())
    }
}

impl From<Refusal> for ApiError {
    fn from(refusal: Refusal) -> Self {
        Self::new(ErrorCode::InvalidConfig, refusal.to_string())
    }
}

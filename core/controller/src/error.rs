//! The error for one part of a request.

use highwater_metadata::config::Refusal;
use highwater_wire::ErrorCode;

/// A Kafka error code with a message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ApiError {
    /// The Kafka error code.
    pub code: ErrorCode,
    /// A human-readable description.
    pub message: String,
}

impl ApiError {
    /// An error with a custom message.
    pub fn new(code: ErrorCode, message: impl Into<String>) -> Self {
        Self { code, message: message.into() }
    }

    /// The error code and message fields of a response entry, for an error or for success.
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

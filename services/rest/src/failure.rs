//! Error responses.

use std::fmt;

use highwater_client_machine::CallError;
use highwater_http::Response;
use highwater_wire::ErrorCode;
use serde_json::json;

use crate::routes::JSON;

/// A request, or one record of it, that has failed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Failure {
    /// The HTTP status.
    pub status: u16,
    /// Confluent's code: the status, often followed by two digits.
    pub error_code: u32,
    /// For the caller.
    pub message: String,
}

impl Failure {
    /// `error_code` is a status, or a status followed by two digits.
    pub fn new(error_code: u32, message: impl fmt::Display) -> Self {
        let status = if error_code < 1000 { error_code } else { error_code / 100 };
        Self {
            status: status.try_into().expect("a code begins with its status"),
            error_code,
            message: message.to_string(),
        }
    }

    /// The failure for a broker's error, with the broker's message if it has sent one.
    pub fn of_kafka(code: ErrorCode, message: Option<&str>) -> Self {
        let error_code: u32 = match code {
            ErrorCode::TopicAuthorizationFailed
            | ErrorCode::GroupAuthorizationFailed
            | ErrorCode::ClusterAuthorizationFailed => 40301,
            ErrorCode::UnknownTopicOrPartition | ErrorCode::UnknownTopicId => 40403,
            ErrorCode::GroupIdNotFound => 404,
            ErrorCode::MessageTooLarge | ErrorCode::RecordListTooLarge => 413,
            ErrorCode::ThrottlingQuotaExceeded => 429,
            ErrorCode::UnknownServerError => 50002,
            _ if code.retriable() => 503,
            _ => 40002,
        };
        match message.filter(|message| !message.is_empty()) {
            Some(message) => Self::new(error_code, format_args!("{code}: {message}")),
            None => Self::new(error_code, code),
        }
    }

    /// Turns an error code of a broker's response into a result.
    pub fn check(code: i16, message: Option<&str>) -> Result<(), Self> {
        match ErrorCode::try_from(code).unwrap_or(ErrorCode::UnknownServerError) {
            ErrorCode::None => Ok(()),
            code => Err(Self::of_kafka(code, message)),
        }
    }

    /// Its JSON form.
    pub fn into_response(self) -> Response {
        Response::json(self.status, JSON, &json!({"error_code": self.error_code, "message": self.message}))
    }
}

impl From<CallError> for Failure {
    fn from(error: CallError) -> Self {
        match error {
            CallError::NoTarget(code) => Self::of_kafka(code, None),
            CallError::Encode(error) => Self::new(400, error),
            CallError::TooMany | CallError::Unsupported(_) | CallError::NotSent(_) | CallError::Unanswered(_) => {
                Self::new(503, error)
            }
        }
    }
}

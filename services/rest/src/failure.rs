//! Error responses.

use std::fmt;
use std::time::Duration;

use highwater_client_machine::admin::coordinators::FindError;
use highwater_client_machine::admin::error_of;
use highwater_client_machine::{CallError, ConsumeError, TopicPartition};
use highwater_client_session::{PoolExhausted, RequestError, Retry, Timer};
use highwater_http::Response;
use highwater_wire::ErrorCode;
use serde_json::json;

use crate::routes::JSON;

/// How long transient errors are retried.
const RETRY: Retry = Retry { timeout: Duration::from_secs(10), backoff: Duration::from_millis(50) };

/// A request, or one record of it, that has failed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Failure {
    /// The HTTP status.
    pub status: u16,
    /// Confluent's code: the status, often followed by two digits.
    pub error_code: u32,
    /// For the caller.
    pub message: String,
    /// Whether a pool is exhausted, so that the caller should try again soon.
    pub is_busy: bool,
}

impl Failure {
    /// `error_code` is a status, or a status followed by two digits.
    pub fn new(error_code: u32, message: impl fmt::Display) -> Self {
        let status = if error_code < 1000 { error_code } else { error_code / 100 };
        Self {
            status: status.try_into().expect("a code begins with its status"),
            error_code,
            message: message.to_string(),
            is_busy: false,
        }
    }

    /// The failure for a caller who has exhausted its share of the memory or the workers.
    pub(crate) fn busy(message: impl fmt::Display) -> Self {
        Self { is_busy: true, ..Self::new(503, message) }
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
        // Some messages only repeat the code.
        match message.filter(|message| !message.is_empty() && *message != code.to_string()) {
            Some(message) => Self::new(error_code, format_args!("{code}: {message}")),
            None => Self::new(error_code, code),
        }
    }

    /// The failure for a partition that cannot be fetched.
    pub fn of_fetch(partition: &TopicPartition, error: &ConsumeError) -> Self {
        let error_code = match error {
            ConsumeError::Refused(code) => Self::of_topic(&partition.topic, *code).error_code,
            ConsumeError::OutOfRange(_) => 416,
            ConsumeError::Damaged { .. } | ConsumeError::Unsupported(_) => 50002,
        };
        let TopicPartition { topic, index } = partition;
        Self::new(error_code, format_args!("Cannot read topic {topic}, partition {index}: {error}"))
    }

    /// The failure for a consumed topic. A missing one is 40401, since in v2 40403 means that the instance is gone.
    pub(crate) fn of_topic(name: &str, code: ErrorCode) -> Self {
        match code {
            ErrorCode::UnknownTopicOrPartition | ErrorCode::UnknownTopicId => {
                Self::new(40401, format_args!("Topic {name} not found."))
            }
            code => Self::of_kafka(code, Some(&format!("topic {name}"))),
        }
    }

    /// Turns an error code of a broker's response into a result.
    pub fn check(code: i16, message: Option<&str>) -> Result<(), Self> {
        match error_of(code) {
            None => Ok(()),
            Some(code) => Err(Self::of_kafka(code, message)),
        }
    }

    /// Adds a record's position to the reason why it cannot be decoded.
    pub fn at_record(self, partition: &TopicPartition, offset: i64) -> Self {
        let TopicPartition { topic, index } = partition;
        let reason = &self.message;
        let message =
            format!("Cannot decode the record at topic {topic}, partition {index}, offset {offset}: {reason}");

        // A schema that is not found must not look like an instance or a topic that is not found.
        if self.status == 404 { Self::new(422, message) } else { Self { message, ..self } }
    }

    /// The HTTP response, with the code and the message as JSON.
    pub fn into_response(self) -> Response {
        let response =
            Response::json(self.status, JSON, &json!({"error_code": self.error_code, "message": self.message}));
        if self.is_busy { response.with_header("retry-after", "1") } else { response }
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

impl From<RequestError> for Failure {
    fn from(error: RequestError) -> Self {
        match error {
            RequestError::Call(error) => error.into(),
            RequestError::Malformed(error) => Self::new(500, format_args!("A broker's response is malformed: {error}")),
        }
    }
}

impl From<FindError> for Failure {
    fn from(error: FindError) -> Self {
        match error {
            FindError::Omitted => Self::new(500, "A broker names no coordinator."),
            FindError::Rejected(code, message) => Self::of_kafka(code, message.as_deref()),
        }
    }
}

impl From<PoolExhausted> for Failure {
    fn from(error: PoolExhausted) -> Self {
        Self::new(429, error)
    }
}

/// Repeats an attempt while it fails with status 503, until a timeout.
pub(crate) async fn retry_unavailable<T>(
    timer: &(impl Timer + ?Sized),
    attempt: impl AsyncFnMut() -> Result<T, Failure>,
) -> Result<T, Failure> {
    RETRY.run(timer, attempt, |outcome| outcome.as_ref().is_err_and(|failure| failure.status == 503)).await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_message_that_only_repeats_the_code_is_left_out() {
        let message_for = |text| Failure::of_kafka(ErrorCode::CoordinatorNotAvailable, Some(text)).message;
        assert_eq!(message_for("COORDINATOR_NOT_AVAILABLE"), "COORDINATOR_NOT_AVAILABLE");
        assert_eq!(message_for("it is loading"), "COORDINATOR_NOT_AVAILABLE: it is loading");
    }
}

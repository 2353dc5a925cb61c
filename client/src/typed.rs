//! [`Producer`], [`Consumer`] and [`Admin`]: typed clients with `async` methods, configured by Kafka's keys.

mod aborts;
mod admin;
mod config;
mod consumer;
mod producer;
mod share;
mod shutdown;
mod spellings;

use std::fmt;

use highwater_serdes::SerdeError;
use highwater_wire::ErrorCode;

pub use self::admin::{Admin, NewTopic};
pub use self::config::Config;
pub use self::consumer::{Consumer, ConsumerEvent, Message, SeekTo};
pub use self::producer::{Delivery, Producer, ProducerRecord, RecordMetadata};
pub use self::share::{ShareCommit, ShareConsumer, ShareMessage};
use crate::SessionError;

/// Why a call of a [`Producer`], [`Consumer`] or [`Admin`] has failed.
///
/// # Examples
/// ```no_run
/// # use highwater_client::{Admin, Error};
/// # async fn example(admin: &mut Admin) -> Result<(), Box<dyn std::error::Error>> {
/// match admin.delete_topic("orders").await {
///     Ok(()) | Err(Error::Rejected { code: "UNKNOWN_TOPIC_OR_PARTITION", .. }) => println!("the topic is gone"),
///     Err(Error::Unavailable(reason)) => println!("the topic may still exist: {reason}"),
///     Err(error) => println!("the topic was not deleted: {error}"),
/// }
/// # Ok(())
/// # }
/// ```
#[derive(Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// A configuration key is missing or invalid, or the call does not fit the configuration.
    #[error("{0}")]
    Config(String),
    /// A key or a value cannot be converted.
    #[error(transparent)]
    Serde(#[from] SerdeError),
    /// A broker has rejected the request, which had no effect.
    #[error("{message} ({code})")]
    Rejected {
        /// Kafka's name of the error, such as `TOPIC_ALREADY_EXISTS`.
        code: &'static str,
        /// What it is about.
        message: String,
    },
    /// The transaction was aborted instead. The producer can go on with the next one.
    #[error("the transaction was aborted: {0}")]
    Aborted(String),
    /// The group has not assigned this partition to the consumer, or has moved it since.
    #[error("{topic}-{partition} is not assigned to this consumer")]
    NotAssigned {
        /// The topic.
        topic: String,
        /// The partition.
        partition: i32,
    },
    /// There was no response, or the client cannot go on. The request may have had its effect.
    #[error("{0}")]
    Unavailable(String),
}

/// It is what `main` and `unwrap` print.
impl fmt::Debug for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl From<SessionError> for Error {
    fn from(error: SessionError) -> Self {
        Self::Unavailable(error.to_string())
    }
}

impl Error {
    fn rejected(code: ErrorCode, about: impl fmt::Display, message: Option<&str>) -> Self {
        let reason = message.filter(|it| !it.is_empty()).unwrap_or(code.description());
        Self::Rejected { code: code.name(), message: format!("{about}: {reason}") }
    }
}

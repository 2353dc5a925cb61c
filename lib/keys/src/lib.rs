//! Tables of configuration keys, for the broker, Connect, SQL and Streams.
//!
//! A table is a constant slice of [`Key`]. Validation, defaults, [`warnings`] and the [`manual`] are derived from it.
//! * A broker takes each value from several layers. It validates them with [`Key::parse`], which is as strict as Kafka,
//!   and reads the effective ones through a [`Reader`].
//! * A service has one set of [`Properties`]. [`Config`] checks them at once and reports every problem, as Connect's
//!   REST API must. Its messages contain no value, since any may be a secret.
//!
//! An unknown key gets a warning, but a removed one is an error: see [`reject_removed`].
//!
//! Deliberately absent: files and the environment.

#![cfg_attr(test, allow(clippy::unwrap_used))]

mod amount;
mod config;
mod error;
mod key;
pub mod manual;
mod properties;
mod protective;
mod reader;
mod removed;
pub mod secrets;
mod unknown;
mod value;

pub use self::config::{Config, Problem};
pub use self::error::{ConfigError, ConfigErrors, Refusal, invalid, nearest};
pub use self::key::{Check, Importance, Key, Presence, Synonym};
pub use self::properties::{Properties, list_items, with_prefix};
pub use self::protective::{asks_for_protection, is_protective};
pub use self::reader::{Reader, known};
pub use self::removed::{RemovedKey, reject_removed};
pub use self::unknown::{did_you_mean, nearest_in_sections, warnings};
pub use self::value::{INT_MAX, KafkaType, KeyType, SHORT_MAX, Value, check_word};

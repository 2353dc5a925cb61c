//! Tables of configuration keys, for Connect, SQL and Streams.
//!
//! A table is a constant slice of [`Key`]. Validation, defaults, [`warnings`] and the [`manual`] are derived from it.
//! There are two ways to read a user's [`Properties`] by a table:
//! * [`Config`] checks all values at once and reports every problem, as Connect's REST API must.
//! * [`Reader`] checks a value when it is read, so its bounds may depend on another value.
//!
//! An unknown key gets a warning, but a removed one is an error: see [`reject_removed`].
//!
//! Invariant: no message contains a user's value, since it may be a secret.
//!
//! Deliberately absent: files and the environment; the broker's keys, whose types are in `highwater-base`.

mod config;
mod key;
pub mod manual;
mod properties;
mod protective;
mod reader;
mod removed;
mod unknown;

pub use self::config::{Config, Problem};
pub use self::key::{Importance, Key, KeyType, Presence};
pub use self::properties::{Properties, list_items, with_prefix};
pub use self::protective::{asks_for_protection, is_protective};
pub use self::reader::{ReadError, Reader};
pub use self::removed::{RemovedKey, reject_removed};
pub use self::unknown::{did_you_mean, nearest_in_sections, warnings};

//! The schema registry as a state machine without input or output.
//!
//! [`state`] is what the topic `_schemas` says, [`api`] decides calls on it, and [`Registry`] connects the two to a
//! cluster. It is driven like the broker: every input goes to [`Registry::handle`], and effects collect in an
//! [`Outbox`].

pub mod api;
mod machine;
pub mod state;
mod validation;

pub use self::machine::{CALL_TIMEOUT, Event, Input, Job, JobOutcome, Outbox, Registry, RequestId};
pub use self::validation::Validator;

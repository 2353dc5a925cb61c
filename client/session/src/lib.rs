//! The sans-IO Kafka client with `async` methods, for services that bring their own runtime.
//!
//! Clocks and tasks come from a [`Runtime`], and connections from a [`Transport`]. The same code therefore runs on
//! Tokio, inside a broker and in the simulator. Everything stays on one thread.
//!
//! | type | is driven by | suits |
//! |---|---|---|
//! | [`Session`] | whoever awaits it | requests, which lease one from a [`Pool`], and readers with a memory budget |
//! | [`SharedSession`] | a background task | group members, whose heartbeats must go on during other work |

mod driver;
mod pool;
mod retry;
mod runtime;
mod session;
mod shared;

pub use self::driver::RequestError;
pub use self::pool::{Lease, Pool, PoolExhausted};
pub use self::retry::{Attempts, Backoff, Retry, Timer};
pub use self::runtime::{Runtime, Task, Transport};
pub use self::session::Session;
pub use self::shared::SharedSession;

#[cfg(test)]
mod tests;

//! Histories as files of JSON lines: one event each, close to those of Jepsen's Kafka workload. `docs/contributing/histories.md` describes them.

mod line;
mod read;
mod value;
mod write;

pub use read::{Unreadable, join, read};
pub use write::write;

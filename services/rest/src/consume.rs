//! Consuming records: the consumer instances of v2, and reads of one partition that need no instance.
//!
//! A handler in [`consumers`] parses a request and queues it in [`instances`]. The task of an [`instance`] serves it
//! from its [`feed`]. [`partition`] has the reads without an instance.

mod api;
mod cluster;
mod consumers;
mod feed;
mod instance;
mod instances;
mod partition;
mod settings;

pub(crate) use self::api::{ROUTES, SCHEMAS};
pub use self::cluster::{Cluster, coordinator, fetch_failure};
pub(crate) use self::instances::Instances;
pub use self::settings::format_name;

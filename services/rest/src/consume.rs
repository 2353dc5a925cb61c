//! Consuming records: the consumer instances of v2, and reads of one partition that need no instance.
//!
//! A handler in [`consumers`] parses a request and queues it in [`instances`]. The task of an [`instance`] serves it
//! from its [`feed`]. [`partition`] has the reads without an instance.
//! Both get a [`backlog`] from a [`fetcher`].

mod api;
mod backlog;
mod cluster;
mod consumers;
mod feed;
mod fetcher;
mod handover;
mod history;
mod instance;
mod instances;
mod page;
mod partition;
mod settings;
mod slots;

pub(crate) use self::api::{ROUTES, SCHEMAS};
pub use self::backlog::Backlog;
pub use self::cluster::Cluster;
pub use self::fetcher::{FetchEvent, Fetcher};
pub(crate) use self::instances::Instances;

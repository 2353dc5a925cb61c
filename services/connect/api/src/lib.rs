//! What connectors, transforms and converters implement, and what the worker gives them.
//!
//! A [`Connector`] describes its keys, splits its input into tasks, and starts each task as a [`Source`] or a [`Sink`].
//! A task only talks to the outside system: the worker produces, consumes, converts and commits. All futures of a task
//! run on one thread of its own, so they need not be `Send`.
//!
//! A program that links its own connectors adds them to the [`Plugins`] of `highwater-connect`.

#![cfg_attr(test, allow(clippy::unwrap_used))]

mod access;
mod cache;
mod connector;
mod error;
mod pattern;
mod permit;
mod plugin;
mod record;
mod redaction;
pub mod repair;
mod sink;
mod source;
mod warning;

use std::pin::Pin;

pub use highwater_client_machine::{TopicPartition, restore};
pub use highwater_formats::model;
pub use highwater_keys::{
    Config, Importance, Key, KeyType, Presence, Problem, Properties, asks_for_protection, is_protective, with_prefix,
};
pub use highwater_security::acl::{Operation as AclOperation, ResourceType};

pub use self::access::{Access, Hosts};
pub use self::cache::SchemaCache;
pub use self::connector::{Connector, Context, Delivery, Direction, OffsetChange, Task};
pub use self::error::{Error, ErrorKind, Result, tolerates_errors};
pub use self::pattern::Pattern;
pub use self::permit::{Authority, Need, Permit};
pub use self::plugin::{
    Converter, Description, HeaderConverter, Plugin, Plugins, Predicate, Setup, Side, Transform, find_plugin,
};
pub use self::record::{Data, Header, Origin, Record};
pub use self::redaction::replace_secrets;
pub use self::sink::{
    Backlog, Flush, LeaderEpochs, OffsetRanges, Rejections, Sink, SinkBatch, SinkOffsets, TopicIds, TopicLookup,
};
pub use self::source::{Committed, Lag, Source, SourceBatch, SourceOffset, SourceOffsets, SourcePartition};
pub use self::warning::{Warning, WarningChanges, WarningKind, Warnings};

/// A future that stays on its task's thread.
pub type Pending<'a, T> = Pin<Box<dyn Future<Output = T> + 'a>>;

/// A JSON object.
pub type Object = serde_json::Map<String, serde_json::Value>;

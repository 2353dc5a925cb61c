//! What tiered storage keeps in a bucket, and the requests by which it gets there.
//!
//! A partition's records are in [extents](extent), which a [manifest] lists. The metadata has one
//! [pointer](highwater_metadata::remote::RemoteLog) to the manifest's root. These objects are immutable, and their
//! [names] are never reused. Only a [lease] needs a conditional write of the [store].
//!
//! Deliberately absent: when to upload, read and delete. The partitions of a shard decide that.

#![cfg_attr(test, allow(clippy::unwrap_used))]

mod block;
pub mod cache;
pub mod extent;
pub mod framing;
pub mod lease;
pub mod manifest;
pub mod names;
pub mod pacer;
pub mod point;
mod pool;
pub mod store;

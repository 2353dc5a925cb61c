//! The inputs of a shard's data plane.

use std::io;
use std::sync::Arc;

use highwater_controller::ControllerResponse;
use highwater_wire::AnyResponse;
use highwater_wire::fetch::FetchResponse;

use crate::disk::space::SpaceLevel;
use crate::group::GroupClientRequest;
use crate::ids::{BrokerId, JobId, PartitionId, ShardId, SyncToken, Ticket};
use crate::leaps::Leaps;
use crate::message::PartitionRequest;
use crate::metadata::Image;
use crate::outbox::JobOutput;
use crate::partition::FetchNumber;
use crate::remote::store::{StoreId, StoreResult};
use crate::replicated::Origin;
use crate::rpc::RpcPurpose;
use crate::time::WallMs;
use crate::txn::{TransactionalId, TxnCall};

/// An input of [`DataPlane::handle`](super::DataPlane::handle).
#[allow(clippy::large_enum_variant, reason = "an input is passed to one call, and never stored")]
pub(crate) enum DataInput {
    /// A request from the gateway on this shard or another, with that gateway's ticket.
    Request(ShardId, Ticket, PartitionRequest),
    /// A client's request to the group coordinator of a partition.
    GroupRequest(Origin, PartitionId, GroupClientRequest),
    /// A request to the transaction coordinator of a partition.
    TxnRequest(Origin, PartitionId, (TransactionalId, TxnCall)),

    /// A leader's response to a follower's fetch request. `None` if the request has failed.
    Fetched(BrokerId, FetchNumber, Option<FetchResponse>),
    /// The response to an inter-broker request. `None` if the request has failed.
    RpcResponse(RpcPurpose, Option<AnyResponse>),
    /// The controller's response to AlterPartition or AlterRemoteStorage.
    ControllerResponse(Ticket, ControllerResponse),

    /// An fsync has completed.
    Synced(SyncToken, io::Result<()>),
    /// The WAL write at this position has completed.
    WalWritten(u64, io::Result<()>),
    /// A background job has completed.
    JobDone(JobId, JobOutput),
    /// A request to the object store has completed.
    Stored(StoreId, StoreResult),

    /// A new metadata image. The first one recovers the shard's logs.
    Image(Arc<Image>),
    /// The broker's lease from the controller has expired (true), or was renewed.
    LeaseExpired(bool),
    /// The wall clock time of another node.
    Clock(BrokerId, WallMs),
    /// The leaps of this broker's clock that retention ignores.
    Leaps(Arc<Leaps>),
    /// The level of free disk space that the controller's shard has decided.
    SpaceLevel(SpaceLevel),
    /// Another shard has begun (true) or ceased to read from the bucket.
    ReadsBucket(ShardId, bool),

    /// The shard's timeout is due.
    Timeout,
    /// The broker is shutting down.
    Stop,
}

//! The transaction coordinator's requests and responses. The gateway handles wire versions.

use highwater_base::ids::{Offset, Producer, ProducerId};
use highwater_metadata::replicated::Origin;
use highwater_wire::ErrorCode;
use highwater_wire::records::ControlType;

use super::{KnownTransactions, PartitionNames, TransactionalId};

/// An input of the coordinator.
#[derive(Clone, Debug)]
pub enum TxnRequest {
    /// A request from a client or a broker about a transactional id.
    Call(Origin, TransactionalId, TxnCall),
    /// Every partition has the marker of the decision at this offset.
    MarkersWritten(Offset),
    /// The deadline from [`poll_timeout`](highwater_metadata::replicated::StateMachine::poll_timeout) has passed.
    Timeout,
    /// The whole log has been applied.
    Loaded,
}

/// An operation on a transactional id.
#[derive(Clone, Debug)]
pub enum TxnCall {
    /// Gives a producer an epoch that fences all others.
    Init {
        /// How long its transactions may be open.
        timeout_ms: i32,
        /// The producer's current id and epoch, unless it has just started.
        current: Option<Producer>,
        /// An unused id, in case one is needed.
        spare: ProducerId,
    },
    /// Makes partitions part of the transaction, which begins with the first.
    Add {
        /// The producer.
        producer: Producer,
        /// The partitions.
        partitions: PartitionNames,
        /// Whether the producer bumps its epoch for each transaction. The partition's leader then sends this call.
        bumps_epoch: bool,
    },
    /// Returns those of the partitions that are not in the open transaction.
    Verify {
        /// The producer that a partition's leader is verifying.
        producer: Producer,
        /// The partitions.
        partitions: PartitionNames,
    },
    /// Commits or aborts.
    End {
        /// The producer.
        producer: Producer,
        /// Which of the two.
        control: ControlType,
        /// Whether the producer wants a new epoch.
        bumps_epoch: bool,
        /// An unused id, if the producer has no epochs left.
        spare: Option<ProducerId>,
    },
    /// Returns the state of all ids.
    Look,
}

/// The result of a call.
pub type TxnResponse = Result<TxnReply, ErrorCode>;

/// The response to a successful call.
#[derive(Clone, Debug)]
pub enum TxnReply {
    /// To `Init` and `End`: the producer's id and epoch from now on.
    Producer(Producer),
    /// To a new producer's `Init`: it has aborted its predecessor's open transaction, and must be sent again.
    Aborting,
    /// To `Add` and `Verify`: the partitions that the transaction lacks.
    Lacks(PartitionNames),
    /// To `Look`.
    Known(KnownTransactions),
}

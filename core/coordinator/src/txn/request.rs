//! What a coordinator of transactions can be asked, and what it answers. The gateway knows the versions of the wire.

use highwater_base::ids::{Offset, Producer, ProducerId};
use highwater_metadata::replicated::Origin;
use highwater_wire::ErrorCode;
use highwater_wire::records::ControlType;

use super::{KnownTransactions, PartitionNames, TransactionalId};

/// What a coordinator decides about.
#[derive(Clone, Debug)]
pub enum TxnRequest {
    /// A client or a broker asks about a transactional id.
    Call(Origin, TransactionalId, TxnCall),
    /// Every partition has the marker of the decision at this offset.
    MarkersWritten(Offset),
    /// The time of [`poll_timeout`](highwater_metadata::replicated::StateMachine::poll_timeout) has come.
    Timeout,
    /// The whole log has been applied.
    Loaded,
}

/// What is asked about a transactional id.
#[derive(Clone, Debug)]
pub enum TxnCall {
    /// Gives a producer an epoch that fences all others.
    Init {
        /// How long its transactions may be open.
        timeout_ms: i32,
        /// What the producer was until now, if it has not just started.
        current: Option<Producer>,
        /// An unused id, in case one is needed.
        spare: ProducerId,
    },
    /// Makes partitions part of the transaction, which begins with the first.
    Add {
        /// Who asks.
        producer: Producer,
        /// The partitions.
        partitions: PartitionNames,
        /// Whether the producer has an epoch for each transaction: then a partition's leader asks for it.
        bumps_epoch: bool,
    },
    /// Says which of some partitions the open transaction lacks.
    Verify {
        /// For whom a partition's leader asks.
        producer: Producer,
        /// The partitions.
        partitions: PartitionNames,
    },
    /// Commits or aborts.
    End {
        /// Who asks.
        producer: Producer,
        /// Which of the two.
        control: ControlType,
        /// Whether the producer wants a new epoch.
        bumps_epoch: bool,
        /// An unused id, if the producer has no epochs left.
        spare: Option<ProducerId>,
    },
    /// Shows all that the coordinator knows, of any id.
    Look,
}

/// What a call comes to.
pub type TxnResponse = Result<TxnAnswer, ErrorCode>;

/// The answer to a call that is not refused.
#[derive(Clone, Debug)]
pub enum TxnAnswer {
    /// To `Init` and `End`: what the producer is from now on.
    Producer(Producer),
    /// To `Add` and `Verify`: the partitions that the transaction lacks.
    Lacks(PartitionNames),
    /// To `Look`.
    Known(KnownTransactions),
}

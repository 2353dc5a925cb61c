//! Transaction markers in a replicated partition.

use highwater_wire::records::{ControlType, Marker};

use super::*;
use crate::ids::{Producer, ProducerEpoch, ProducerId};
use crate::log::TransactionEnd;

/// The coordinator never resends an acknowledged marker, so a new leader without it would keep the transaction open.
#[test]
fn a_marker_is_acknowledged_when_the_whole_isr_has_it() {
    let mut cluster = Cluster::new(2, 2);
    let now = cluster.now;
    let end = TransactionEnd {
        producer: Producer { id: ProducerId(5), epoch: ProducerEpoch(0) },
        marker: Marker { control: ControlType::Commit, coordinator_epoch: 0 },
        bumps_epoch: false,
        decision: Some(Offset(0)),
    };

    cluster.partitioned = vec![2];
    cluster.node(1).write_marker(now, end);
    cluster.settle();
    assert_eq!(cluster.node(1).replica().log.synced_offset(), Offset(1));
    assert!(cluster.acknowledged().is_empty(), "only the leader has the marker");

    cluster.partitioned.clear();
    cluster.settle();
    assert_eq!(cluster.acknowledged(), ["marker"]);
}

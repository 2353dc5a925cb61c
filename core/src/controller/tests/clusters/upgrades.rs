//! Brokers that serve transactions, among brokers that do not. Those of these stories register as the first release does.

use super::*;
use crate::metadata::TRANSACTIONS_TOPIC;
use crate::metadata::features::has_transactions;

fn upgrade(cluster: &mut Cluster, broker: i32) {
    let current_metadata_offset = cluster.offset;
    cluster.send(
        broker,
        BrokerHeartbeatRequest { current_metadata_offset, knows_transactions: true, ..Default::default() },
    );
}

#[test]
fn transactions_are_served_when_the_last_broker_knows_them() {
    let mut cluster = Cluster::new(2);
    upgrade(&mut cluster, 1);
    assert!(!has_transactions(cluster.controller.image()));
    upgrade(&mut cluster, 2);
    assert!(has_transactions(cluster.controller.image()));
}

#[test]
fn an_older_broker_may_come_back_until_transactions_are_used() {
    let mut cluster = Cluster::new(1);
    upgrade(&mut cluster, 1);
    cluster.start(1, Start::Clean);
    assert!(!has_transactions(cluster.controller.image()));
    upgrade(&mut cluster, 1);
    cluster.create(TRANSACTIONS_TOPIC, &[1]);
    assert_eq!(cluster.register(1, Start::Clean, None).0, ErrorCode::UnsupportedVersion);
}

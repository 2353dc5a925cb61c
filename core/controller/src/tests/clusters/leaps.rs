//! The leaps of a broker's clock, where another node is the controller.

use super::*;

#[test]
fn only_a_single_broker_reports_leaps() {
    for (brokers, expected) in [(1, "5 9\n"), (2, "")] {
        let mut cluster = Cluster::new(brokers);
        cluster.send(1, BrokerHeartbeatRequest { clock_leaps: Some("5 9\n".into()), ..Default::default() });
        cluster.start(3, Start::Clean);

        assert_eq!(cluster.controller.image().leaps().to_string(), expected, "{brokers} brokers");
    }
}

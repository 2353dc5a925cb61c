//! A broker key that Kafka lacks shows up as a difference in DescribeConfigs, so the differential suite needs a line for
//! it. That suite needs a JVM and runs only in the long tier; this check reports a missing line in `cargo test`.

use highwater_core::config::{ACCESS_KEYS, BROKER_KEYS, COORDINATOR_KEYS, ENCRYPTION_KEYS, LOG_KEYS, TLS_KEYS};

const DIFFERENCES: &str = include_str!("../../compat/differential/differences.txt");

#[test]
fn every_broker_key_that_kafka_lacks_is_a_known_difference() {
    let keys = [BROKER_KEYS, LOG_KEYS, COORDINATOR_KEYS, TLS_KEYS, ACCESS_KEYS, ENCRYPTION_KEYS].concat();
    let own: Vec<_> =
        keys.iter().filter(|key| !key.internal && key.documentation().contains("Highwater's own")).collect();
    assert!(!own.is_empty(), "the documentation of such keys marks them");
    for key in own {
        let start = format!("DescribeConfigs | 1-4 | results[4:1].configs[{}] | absent | present | ", key.name);
        assert!(DIFFERENCES.lines().any(|line| line.starts_with(&start)), "differences.txt lacks a line `{start}...`");
    }
}

//! A broker key or an API that Kafka lacks shows up as a difference, so the differential suite needs a line for it.
//! That suite needs a JVM, and only some of its seeds find the difference. These checks report a missing line in
//! `cargo test`.

use highwater_core::config::{ACCESS_KEYS, BROKER_KEYS, COORDINATOR_KEYS, ENCRYPTION_KEYS, LOG_KEYS, TLS_KEYS};
use highwater_wire::api::{ApiKey, Asker};

const DIFFERENCES: &str = include_str!("../../compat/differential/differences.txt");

#[test]
fn every_broker_key_that_kafka_lacks_is_a_known_difference() {
    let keys = [BROKER_KEYS, LOG_KEYS, COORDINATOR_KEYS, TLS_KEYS, ACCESS_KEYS, ENCRYPTION_KEYS].concat();
    let own: Vec<_> =
        keys.iter().filter(|key| !key.is_internal && key.documentation().contains("Highwater's own")).collect();
    assert!(!own.is_empty(), "the documentation of such keys marks them");
    for key in own {
        assert_known(&format!("DescribeConfigs | 1-4 | results[4:1].configs[{}]", key.name));
    }
}

#[test]
fn every_client_api_that_kafka_lacks_is_a_known_difference() {
    let own: Vec<_> = ApiKey::ALL.iter().filter(|api| api.is_private() && api.asker() == Asker::Clients).collect();
    assert!(!own.is_empty());
    for &api in own {
        assert_known(&format!("ApiVersions | 3-5 | api_keys[{}]", api as i16));
    }
}

fn assert_known(field: &str) {
    let start = format!("{field} | absent | present | ");
    assert!(DIFFERENCES.lines().any(|line| line.starts_with(&start)), "differences.txt lacks a line `{start}...`");
}

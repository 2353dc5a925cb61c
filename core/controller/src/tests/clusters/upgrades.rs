//! Which versions of brokers a cluster admits, before and after it has the capability level of this version.

use highwater_metadata::features::{METADATA_FEATURE, is_upgrade_complete};
use highwater_metadata::record::{BrokerChangeRecord, FeatureRecord, Record};

use super::*;

/// The level of version 0.1.5.
const TOO_OLD: CapabilityLevel = CapabilityLevel(9);

/// A cluster that an earlier version has bootstrapped, with brokers of version 0.1.6.
fn of_previous_version(brokers: i32) -> Cluster {
    let mut cluster = Cluster::new(0);
    let feature = FeatureRecord { name: METADATA_FEATURE.into(), level: 1 };
    cluster.controller.apply(Offset(cluster.offset), &Record::Feature(feature));

    cluster.capability_level = CapabilityLevel::PREVIOUS;
    for broker in 1..=brokers {
        cluster.start(broker, Start::Clean);
    }
    cluster
}

fn register_at(cluster: &mut Cluster, level: CapabilityLevel) -> ErrorCode {
    cluster.capability_level = level;
    cluster.register(7, Start::Clean, None).0
}

#[test]
fn a_new_cluster_has_the_level_from_the_start_and_reports_no_upgrade() {
    let mut cluster = Cluster::new(0);
    assert!(is_upgrade_complete(cluster.controller.image()));
    assert_eq!(cluster.told, []);
    assert_eq!(register_at(&mut cluster, CapabilityLevel::PREVIOUS), ErrorCode::UnsupportedVersion);
}

#[test]
fn the_previous_version_may_register_until_the_upgrade_is_complete() {
    let mut cluster = of_previous_version(0);
    assert_eq!(register_at(&mut cluster, TOO_OLD), ErrorCode::UnsupportedVersion);
    assert_eq!(register_at(&mut cluster, CapabilityLevel::OWN), ErrorCode::None);
    assert_eq!(register_at(&mut cluster, CapabilityLevel::PREVIOUS), ErrorCode::None);

    cluster.told.clear();
    cluster.decide(&Request::CompleteUpgrade);
    assert_eq!(cluster.told, [ControllerEvent::UpgradeCompleted]);
    assert_eq!(register_at(&mut cluster, CapabilityLevel::PREVIOUS), ErrorCode::UnsupportedVersion);
    assert_eq!(register_at(&mut cluster, CapabilityLevel::OWN), ErrorCode::None);
}

/// An operator has overlooked a broker when stopping all nodes. Its registration is still valid.
#[test]
fn the_heartbeats_of_a_broker_that_is_too_old_do_not_keep_it_alive() {
    let mut cluster = of_previous_version(1);
    cluster.capability_level = TOO_OLD;
    assert_eq!(cluster.beat(1).error_code, ErrorCode::StaleBrokerEpoch.code());
    cluster.pass(2000);
    assert!(!cluster.controller.image().is_unfenced(BrokerId(1)));
}

#[test]
fn the_stored_level_of_a_broker_that_is_down_switches_no_safeguard_off() {
    let mut cluster = of_previous_version(3);
    cluster.create("t", &[1, 2]);
    cluster.kill(&[3]);
    let first_release = BrokerChangeRecord { broker_id: 3, capability_level: Some(0), ..Default::default() };
    cluster.controller.apply(Offset(cluster.offset), &Record::BrokerChange(first_release));

    cluster.stop(1);
    cluster.check("t", "on 1,2 isr 1,2 led by 1 in 0 then 2");
}

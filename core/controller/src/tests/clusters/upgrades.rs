//! Brokers of this version among older ones, which register as the first release does.

use highwater_metadata::TRANSACTIONS_TOPIC;
use highwater_metadata::features::has_transactions;
use highwater_wire::CreateAclsRequest;
use highwater_wire::create_acls::AclCreation;

use super::*;

fn upgrade(cluster: &mut Cluster, broker: i32) {
    let current_metadata_offset = cluster.offset;
    cluster.send(
        broker,
        BrokerHeartbeatRequest {
            current_metadata_offset,
            knowledge: CapabilityLevel::OWN.code(),
            ..Default::default()
        },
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

#[test]
fn acls_wait_for_the_last_upgrade_and_then_lock_out_older_brokers() {
    let create = |cluster: &mut Cluster| {
        let (resource_name, principal, host) = ("t".into(), "User:a".into(), "*".into());
        let rule = AclCreation {
            resource_type: 2,
            resource_name,
            principal,
            host,
            operation: 3,
            permission_type: 3,
            ..Default::default()
        };
        let answer = cluster.ask(ControllerRequest::CreateAcls(CreateAclsRequest { creations: vec![rule] }));
        let ControllerResponse::CreateAcls(answer) = answer else { panic!("{answer:?}") };
        answer.results[0].error_code
    };
    let mut cluster = Cluster::new(2);
    upgrade(&mut cluster, 1);
    assert_eq!(create(&mut cluster), ErrorCode::UnsupportedVersion.code());
    upgrade(&mut cluster, 2);
    assert_eq!(create(&mut cluster), ErrorCode::None.code());
    assert_eq!(cluster.register(2, Start::Clean, None).0, ErrorCode::UnsupportedVersion);
}

//! Planned changes of leader wait for the leader, which alone knows who has the records of `acks=1`.

use super::*;

fn cluster() -> Cluster {
    let mut cluster = Cluster::new(5);
    cluster.create("t", &[1, 2, 3]);
    cluster
}

#[test]
fn a_broker_stops_after_all_others_know_that_it_has_handed_over() {
    let mut cluster = cluster();
    let may_stop_later = |cluster: &mut Cluster| {
        assert!(!cluster.stop(1).should_shut_down);
        for other in 2..=5 {
            cluster.beat(other);
        }
        cluster.stop(1).should_shut_down
    };
    assert!(!may_stop_later(&mut cluster));
    cluster.check("t", "on 1,2,3 isr 1,2,3 led by 1 in 0 then 2");

    cluster.confirm("t");
    cluster.check("t", "on 1,2,3 isr 2,3 led by 2 in 1");
    assert!(may_stop_later(&mut cluster));
}

#[test]
fn a_leader_with_a_hung_disk_is_not_waited_for() {
    let mut cluster = cluster();
    cluster.send(
        1,
        BrokerHeartbeatRequest { want_shut_down: true, offline_log_dirs: vec![Uuid(1)], ..Default::default() },
    );
    cluster.check("t", "on 1,2,3 isr 2,3 led by 2 in 1");
}

#[test]
fn a_reassignment_replaces_a_failed_successor_and_ends_at_the_time_limit() {
    let mut cluster = cluster();
    cluster.reassign("t", Some(&[2, 3, 4]));
    cluster.alter("t", &[1, 2, 3, 4]);
    cluster.check("t", "on 2,3,4,1 adding 4 removing 1 isr 1,2,3,4 led by 1 in 0 then 2");

    cluster.kill(&[2]);
    cluster.pass(2999);
    cluster.check("t", "on 2,3,4,1 adding 4 removing 1 isr 1,3,4 led by 1 in 0 then 3");
    cluster.pass(1);
    cluster.check("t", "on 2,3,4 isr 3,4 led by 3 in 1");
}

#[test]
fn a_preferred_election_is_given_up_at_the_time_limit_also_by_a_new_controller() {
    let mut cluster = cluster();
    cluster.reassign("t", Some(&[3, 1, 2]));
    assert_eq!(cluster.elect(0, "t"), ErrorCode::None);
    cluster.alter("t", &[1, 3]);
    cluster.check("t", "on 3,1,2 isr 1,3 led by 1 in 0 then 3");

    cluster.controller = Controller::at(cluster.controller.view());
    cluster.decide(&Request::BeginTerm { last_active: None });
    cluster.pass(5000);
    cluster.check("t", "on 3,1,2 isr 1,3 led by 1 in 0");
}

#[test]
fn a_leader_whose_addition_is_cancelled_stays_until_it_has_handed_over() {
    let mut cluster = cluster();
    cluster.reassign("t", Some(&[4, 5, 3]));
    cluster.alter("t", &[1, 2, 4]);
    cluster.elect(0, "t");
    cluster.confirm("t");
    assert_eq!(cluster.reassign("t", None), ErrorCode::None);
    cluster.check("t", "on 3,1,2,4 adding 4 removing 4 isr 1,2,4 led by 4 in 2 then 1");

    cluster.alter("t", &[4]);
    cluster.pass(5000);
    cluster.check("t", "on 3,1,2,4 adding 4 removing 4 isr 4 elr 1,2 led by 4 in 2");

    cluster.alter("t", &[1, 2, 4]);
    cluster.confirm("t");
    cluster.check("t", "on 3,1,2 isr 1,2 led by 1 in 3");
}

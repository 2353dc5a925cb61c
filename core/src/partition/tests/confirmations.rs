//! Lookups of the latest offset that wait for a leadership check.

use super::*;
use crate::limits::CONFIRMATION_WAIT_MAX;

/// Asks broker 1, and returns its responses so far.
fn confirm(cluster: &mut Cluster) -> Vec<Result<i64, ErrorCode>> {
    let now = cluster.now;
    cluster.node(1).confirm_latest(now);
    cluster.settle();
    std::mem::take(&mut cluster.node(1).confirmed)
}

#[test]
fn a_leader_confirms_its_end_without_waiting_for_the_fetches_of_its_followers_to_time_out() {
    let mut cluster = Cluster::new(3, 2);
    cluster.produce("a");
    cluster.pass(Duration::from_secs(1));
    assert_eq!(confirm(&mut cluster), [Ok(1)]);
}

#[test]
fn a_deposed_leader_does_not_confirm_its_end() {
    let mut cluster = Cluster::new(3, 2);
    (cluster.partitioned, cluster.uninformed) = (vec![1], vec![1]);
    cluster.fence(1);
    cluster.settle();
    assert_eq!(confirm(&mut cluster), []);
    cluster.pass(CONFIRMATION_WAIT_MAX);
    assert_eq!(cluster.node(1).confirmed, [Err(ErrorCode::RequestTimedOut)]);
}

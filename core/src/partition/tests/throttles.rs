//! Replication throttles.

use super::*;

#[test]
fn a_replica_outside_of_the_isr_catches_up_no_faster_than_the_throttle_of_either_side_allows() {
    for side in ["leader", "follower"] {
        let mut cluster = Cluster::new(3, 1);
        cluster.partitioned = vec![3];
        // Enough for two responses.
        for record in 0..15 {
            cluster.produce(&format!("{record} {}", "x".repeat(100_000)));
        }
        cluster.pass(3 * LAG_MAX);
        assert_eq!((cluster.isr(), cluster.acknowledged().len()), (vec![1, 2], 15));
        cluster.controller.throttle(side, 100_000);
        cluster.publish();
        cluster.partitioned.clear();
        cluster.pass(Duration::from_secs(5));
        assert!(
            (1..15).contains(&cluster.log(3).len()),
            "one answer came, and used up ten seconds of the {side}'s rate"
        );
        cluster.produce("new");
        cluster.settle();
        assert_eq!(cluster.acknowledged().len(), 16, "who is in sync does not wait");
        cluster.pass(Duration::from_secs(12));
        assert_eq!(cluster.isr(), [1, 2, 3]);
        cluster.check_converged();
    }
}

/// Regression: one response brought a restarted follower up to date, and it then paused for that response's size. The
/// high watermark waited for it all that time.
#[test]
fn writes_do_not_wait_for_the_throttle_of_a_replica_that_is_about_to_join() {
    for side in ["leader", "follower"] {
        let mut cluster = Cluster::new(3, 1);
        cluster.partitioned = vec![3];
        cluster.fence(3);
        (0..5).for_each(|record| cluster.produce(&format!("{record} {}", "x".repeat(100_000))));
        cluster.controller.throttle(side, 10_000);
        cluster.publish();
        cluster.pass(3 * LAG_MAX);
        cluster.partitioned.clear();
        cluster.pass(Duration::from_secs(2));
        assert_eq!(cluster.log(3).len(), 5);
        cluster.produce("while it is fenced");
        cluster.settle();
        cluster.controller.unfence(3);
        cluster.publish();
        for value in ["first", "second"] {
            cluster.produce(value);
            cluster.pass(Duration::from_secs(1));
        }
        assert_eq!(cluster.acknowledged().len(), 8, "{side}");
    }
}

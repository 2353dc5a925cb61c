//! The lag of a group that has left without a commit.

use super::*;

/// The steps by which a member joins and leaves, in each protocol.
const PROTOCOLS: [(&str, &str); 2] =
    [("join NAME v=3 topics=events", "leave NAME"), ("beat NAME topics=events", "bye NAME")];

/// A coordinator that sweeps often, so that no group survives by chance.
fn runner() -> script::Runner {
    let config = GroupConfig { offsets_retention_check_interval: Duration::from_secs(10), ..GroupConfig::default() };
    let mut world = World::new(config);
    world.create_topic("events", 2);
    script::Runner { world, clients: BTreeMap::new(), asked: BTreeMap::new(), names: BTreeMap::new() }
}

fn has_lag(runner: &script::Runner) -> bool {
    runner.world.coordinator.known().uncommitted().next().is_some()
}

/// Consumers crashed before their first commit, and the lag ended with each of them. So its alert never fired.
#[test]
fn a_crash_loop_keeps_its_lag_until_it_ends() {
    for (join, leave) in PROTOCOLS {
        let mut runner = runner();
        runner.run(&join.replace("NAME", "a"));
        runner.run(&leave.replace("NAME", "a"));
        runner.run("wait 330");

        for name in ["b", "c", "d"] {
            runner.run(&join.replace("NAME", name));
            runner.run(&leave.replace("NAME", name));
            assert!(has_lag(&runner), "{join}: when {name} has left");
            runner.run("wait 330");
            assert!(has_lag(&runner), "{join}: after the backoff of {name}");
        }

        runner.run("wait 110");
        assert!(!has_lag(&runner), "{join}");
        assert!(runner.world.coordinator.groups().is_empty(), "{join}");
    }
}

#[test]
fn a_member_that_is_there_when_the_absence_expires_counts_as_a_return() {
    for (join, leave) in PROTOCOLS {
        let mut runner = runner();
        runner.run(&join.replace("NAME", "a"));
        runner.run(&leave.replace("NAME", "a"));
        runner.run("wait 419");

        // This one is killed, so its session expires.
        runner.run(&join.replace("NAME", "b"));
        runner.run("wait 330");
        assert!(!runner.world.coordinator.group("g").unwrap().has_members(), "{join}");
        assert!(has_lag(&runner), "{join}");
    }
}

#[test]
fn the_lag_of_a_consumer_that_runs_now_and_then_ends_when_it_leaves() {
    for (join, leave) in PROTOCOLS {
        let mut runner = runner();
        for name in ["a", "b"] {
            runner.run(&join.replace("NAME", name));
            assert!(has_lag(&runner), "{join}: {name}");
            runner.run(&leave.replace("NAME", name));
            assert!(!has_lag(&runner), "{join}: {name}");
            runner.run("wait 421");
        }
    }
}

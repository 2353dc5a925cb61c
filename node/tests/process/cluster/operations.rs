//! An operator's daily work on a local cluster: health checks, rebalancing, reassignments and elections.

use std::io::{BufRead as _, BufReader};
use std::process::{Command, Stdio};

use rustix::process::{Pid, Signal, kill_process};
use serde_json::{Value, json};

use super::Fixture;
use crate::broker::highwater;
use crate::cli::{Done, assert_fails, finish};

/// The disk of the machine that runs the tests may be nearly full.
const HEALTH: &str = "cluster health --disk-used-max 100";

/// Runs commands through broker 1, which no test here stops.
struct Operator {
    bootstrap: String,
}

impl Operator {
    fn of(fixture: &Fixture) -> Self {
        Self { bootstrap: fixture.bootstrap().split(',').next().unwrap().to_owned() }
    }

    fn command(&self, line: &str) -> Command {
        let mut command = highwater();
        command.args(line.split(' ')).args(["--bootstrap-server", &self.bootstrap]);
        command
    }

    fn run(&self, line: &str, input: &str) -> Done {
        finish(self.command(line), input)
    }

    /// The JSON lines of a command that must exit with `code`.
    #[track_caller]
    fn json(&self, line: &str, code: i32) -> Vec<Value> {
        let done = self.run(&format!("{line} --json"), "");
        assert_eq!(done.code, code, "{line}: {done:?}");
        done.stdout.lines().map(|line| serde_json::from_str(line).unwrap()).collect()
    }

    /// Creates a topic with a record of 20 kB in each partition, `records` times.
    fn fill(&self, topic: &str, partitions: usize, records: usize) {
        self.json(&format!("topic create {topic} --partitions {partitions}"), 0);
        let record = "x".repeat(20_000) + "\n";
        for partition in (0..partitions).cycle().take(partitions * records) {
            let done = self.run(&format!("produce {topic} --partition {partition}"), &record);
            assert_eq!(done.code, 0, "{done:?}");
        }
    }

    /// Whether a topic or a broker has a throttle key.
    fn is_throttled(&self) -> bool {
        let rows = [self.json("topic describe", 0), self.json("broker describe", 0)].concat();
        rows.iter().any(|row| row.to_string().contains("throttled"))
    }
}

#[test]
fn a_dead_broker_is_reported_and_no_second_one_may_be_stopped() {
    let fixture = Fixture::new();
    fixture.start(&["--nodes", "3", "--port", "0"]);
    let operator = Operator::of(&fixture);
    operator.json("topic create orders --partitions 3", 0);
    assert_eq!(operator.json(&format!("{HEALTH} --wait 60"), 0)[0]["status"], "healthy");
    operator.json("cluster health --can-stop 2", 0);
    operator.json("cluster health --can-stop 2,3", 1);
    assert_fails(&operator.run("cluster health --can-stop 9", ""), 4, "there is no node 9");

    fixture.kill(3);
    operator.json("cluster health --can-stop 2", 1);
    let status = loop {
        let status = operator.json("status", 0).remove(0);
        if status["down_brokers"] != json!([]) {
            break status;
        }
    };
    assert_eq!((&status["ready"], &status["down_brokers"][0]["id"]), (&json!(true), &json!(3)));
    let cluster = operator.json("cluster describe", 0).remove(0);
    assert_eq!((cluster["brokers"].as_array().unwrap().len(), &cluster["down_brokers"][0]["id"]), (2, &json!(3)));
    let health = operator.json(HEALTH, 1).remove(0);
    assert_eq!((&health["status"], &health["brokers"][2]["state"]), (&json!("degraded"), &json!("down")));
    assert_eq!(health["partitions"]["under_replicated"].as_array().unwrap().len(), 3);
    assert_eq!(health["quorum"]["in_sync"], json!([1, 2]));
    assert_fails(&operator.run("cluster rebalance", ""), 1, "broker 3 is down");
    assert_fails(&operator.run("topic elect-leaders orders", ""), 1, "PREFERRED_LEADER_NOT_AVAILABLE");

    fixture.start(&["--only", "3"]);
    operator.json(&format!("{HEALTH} --wait 60"), 0);
    operator.json("topic elect-leaders --all", 0);
    for partition in operator.json("topic describe orders", 0)[0]["partitions"].as_array().unwrap() {
        assert_eq!(partition["leader"], partition["replicas"][0]);
    }

    // Without a majority nobody is fenced, so the metadata still lists all three.
    fixture.kill(2);
    fixture.kill(3);
    // There is no report if even the running broker does not respond within that second.
    let health = (0..10).find_map(|_| operator.json("cluster health --timeout 1", 1).pop()).unwrap();
    assert_eq!((&health["status"], &health["quorum"]), (&json!("unavailable"), &Value::Null));
    while operator.json("status", 0)[0]["controller_responds"] == true {}
}

#[test]
fn a_new_broker_gets_its_share_although_the_rebalance_was_killed() {
    // A fetch returns one batch, so that the lowest throttle holds a reassignment for as long as the test needs.
    let settings = ["--port", "0", "--set", "replica.fetch.max.bytes=1024", "--set", "num.shards=1"];
    let fixture = Fixture::new();
    fixture.start(&[&["--nodes", "3"], &settings[..]].concat());
    let operator = Operator::of(&fixture);
    operator.fill("orders", 4, 4);
    fixture.start(&[&["--nodes", "4"], &settings[..]].concat());

    operator.json("broker drain 4", 0);
    while operator.json("cluster rebalance --dry-run", 0)[0]["brokers"][3]["excluded"] == false {}
    operator.json("broker drain 4 --undo", 0);
    while operator.json("cluster rebalance --dry-run", 0)[0]["bytes"] == 0 {}
    assert!(operator.json("reassignment list", 0).is_empty() && !operator.is_throttled());

    let mut slow = operator.command("cluster rebalance --throttle 1kB --batch-size 2 --json");
    let mut slow = slow.stdout(Stdio::piped()).spawn().unwrap();
    let mut lines = BufReader::new(slow.stdout.take().unwrap()).lines();
    assert!(lines.nth(1).unwrap().unwrap().contains(r#""partitions_done":0"#));
    kill_process(Pid::from_child(&slow), Signal::KILL).unwrap();
    slow.wait().unwrap();
    assert!(operator.json("reassignment list", 0).len() == 2 && operator.is_throttled());

    operator.json("cluster rebalance", 0);
    assert!(!operator.is_throttled());
    assert_eq!(operator.json("cluster rebalance --dry-run", 0)[0]["partitions"], json!([]));
    for broker in operator.json(&format!("{HEALTH} --wait 60"), 0)[0]["brokers"].as_array().unwrap() {
        assert_eq!((&broker["replicas"], &broker["leaders"]), (&json!(3), &json!(1)), "{broker}");
    }
    assert_eq!(operator.run("consume orders --exit-at-end", "").stdout.len(), 16 * 20_001);

    let replicas = || operator.json("topic describe orders", 0)[0]["partitions"][0]["replicas"].clone();
    let before = replicas();
    operator.json("reassignment start orders --partition 0 --replicas 1,2,3,4 --throttle 1kB --no-wait", 0);
    assert_eq!(operator.json("reassignment cancel --all", 0).len(), 1);
    assert!(replicas().as_array().unwrap().len() == before.as_array().unwrap().len() && !operator.is_throttled());
    let file = |replicas| {
        format!("\u{feff}{}", json!({"partitions": [{"topic": "orders", "partition": 0, "replicas": replicas}]}))
    };
    assert_fails(&operator.run("reassignment start --file -", &file(json!([1, 9]))), 4, "there is no broker 9");
    assert_eq!(operator.run("reassignment start --file -", &file(json!([4, 3, 2, 1]))).code, 0);
    assert!(replicas() == json!([4, 3, 2, 1]) && !operator.is_throttled());
}

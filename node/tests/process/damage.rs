//! A bit flips in an old batch: the broker goes on, and other replicas restore the damaged one.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Stdio;

use crate::broker::{Broker, free_port, highwater};
use crate::cli::{Fixture, finish};

const MASTER_KEY: &str = "encryption.master.keys=AQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQE=";

/// Where a batch has the last byte of its length, and a byte of its first record.
const LENGTH: usize = 11;
const RECORD: usize = 68;

fn segment(data: &Path) -> PathBuf {
    let all = fs::read_dir(data.join("partitions")).unwrap().map(|entry| entry.unwrap().path());
    let log = all.into_iter().find(|path| path.file_name().unwrap().to_str().unwrap().starts_with("t-0."));
    log.unwrap().join("00000000000000000000.log")
}

/// Flips a bit in the first batch of the topic `t`.
fn flip(data: &Path, at: usize) {
    let mut bytes = fs::read(segment(data)).unwrap();
    bytes[at] ^= 1;
    fs::write(segment(data), bytes).unwrap();
}

/// Regression: one fetch stopped the whole broker, at every start.
#[test]
fn a_fetch_of_a_damaged_batch_takes_only_its_partition_offline() {
    let flags = ["--set", MASTER_KEY, "--set", "log.scrub.bytes.per.second=0"];
    // The broker meets a wrong length when it looks for a batch, and a wrong record when it sends one: from memory if
    // it is small, and otherwise with `sendfile`.
    for (encryption, at, record_len) in [
        ("encryption=off", LENGTH, 8),
        ("encryption=on", RECORD, 8),
        ("encryption=off", RECORD, 8),
        ("encryption=off", RECORD, 300_000),
    ] {
        let fixture = Fixture::over(tempfile::tempdir().unwrap(), &flags);
        fixture.lines(&["topic", "create", "t", "-c", encryption]);
        (0..3).for_each(|_| fixture.produce(&"x".repeat(record_len), &["t"]));
        let data = fixture.stop();
        flip(data.path(), at);
        let fixture = Fixture::over(data, &flags);
        let from = if at == LENGTH { "1" } else { "0" };
        let mut consumer = highwater();
        consumer.args(["consume", "t", "--from", from, "--bootstrap", &fixture.broker.address().to_string()]);
        let mut consumer = consumer.stdout(Stdio::null()).stderr(Stdio::null()).spawn().unwrap();
        assert_eq!(fixture.broker.wait_for_log("replica is offline")["topic"], "t");
        consumer.kill().unwrap();
        consumer.wait().unwrap();
        fixture.lines(&["topic", "create", "other"]);
        fixture.produce("served\n", &["other"]);
        assert_eq!(fixture.lines(&["consume", "other", "--from", "earliest", "--exit-at-end"]), ["served"]);
        fixture.stop();
    }
}

#[test]
fn the_scrub_finds_a_damaged_leader_and_it_is_fetched_again() {
    let ports = [free_port(), free_port()];
    let start = |node: usize, data| {
        let settings = [
            format!("node.id={}", node + 1),
            "cluster.id=highwaterExample00000w".to_owned(),
            format!("listeners=PLAINTEXT://127.0.0.1:0,INTERNAL://127.0.0.1:{}", ports[node]),
            format!("controller.quorum.bootstrap.servers={}", ["", &format!("127.0.0.1:{}", ports[0])][node]),
            "log.scrub.interval.ms=200".to_owned(),
        ];
        let mut flags = vec!["--data", data, "--set", "log.format=json", "--set", "metrics.listener="];
        flags.extend(settings.iter().flat_map(|setting| ["--set", setting]));
        Broker::start_from(&flags)
    };
    let data = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let brokers = [0, 1].map(|node| start(node, data[node].path().to_str().unwrap()));
    let client = |args: &[&str], input: &str| {
        let mut command = highwater();
        command.args(args).args(["--bootstrap", &brokers[0].address().to_string()]);
        let done = finish(command, input);
        assert_eq!(done.code, 0, "{args:?}: {done:?}");
        done.stdout
    };
    client(&["topic", "create", "t", "-r", "2"], "");
    client(&["produce", "t"], "a record\n");
    let described: serde_json::Value =
        serde_json::from_str(&client(&["topic", "describe", "t", "--json"], "")).unwrap();
    let leader = usize::try_from(described["partitions"][0]["leader"].as_u64().unwrap()).unwrap() - 1;
    let sound = fs::read(segment(data[leader].path())).unwrap();
    flip(data[leader].path(), RECORD);
    brokers[leader].wait_for_log("log is damaged");
    brokers[leader].wait_for_log("log emptied");
    while brokers[1 - leader].wait_for_log("ISR changed")["isr"].as_str().is_none_or(|isr| !isr.contains(',')) {}
    assert_eq!(fs::read(segment(data[leader].path())).unwrap(), sound);
}

//! `highwater serve` as operators use it: the configurations that it rejects, and how it stops.

use std::fs;
use std::net::TcpListener;
use std::path::Path;

use highwater::data_dir::DataDir;
use rustix::process::Signal;
use serde_json::Value;

use crate::broker::{self, Broker, Ended, highwater, refused};

const OK: Option<i32> = Some(0);
const FAILED: Option<i32> = Some(1);
const USAGE: Option<i32> = Some(2);

fn assert_says(ended: &Ended, code: Option<i32>, expected: &str) {
    assert_eq!(ended.code, code, "{ended:?}");
    assert!(ended.stderr.contains(expected), "{ended:?} does not say {expected:?}");
    assert_eq!(ended.stderr.trim_end().lines().count(), 1, "one clear line: {}", ended.stderr);
}

#[test]
fn an_unknown_key_is_refused_with_its_nearest_name_and_where_it_was_set() {
    let root = tempfile::tempdir().unwrap();
    let data = root.path().join("data");
    assert_says(
        &refused(&data, &["--set", "log.retention.mss=1"]),
        USAGE,
        "unknown key log.retention.mss: did you mean log.retention.ms? (set by --set)",
    );

    let mut command = broker::serve(&data, &[]);
    command.env("HIGHWATER_NUM_PARTITION", "1");
    assert_says(&broker::run(command), USAGE, "(set by environment variable HIGHWATER_NUM_PARTITION)");

    let file = root.path().join("highwater.toml");
    fs::write(&file, "[log.cleaner]\nmin.compaction.lag.ms = 10\nmax.compaction.lag.ms = 5\n").unwrap();
    let ended = refused(&data, &["--config", file.to_str().unwrap()]);
    assert_says(
        &ended,
        USAGE,
        "log.cleaner.min.compaction.lag.ms and log.cleaner.max.compaction.lag.ms contradict each other",
    );
    assert!(ended.stderr.contains(file.to_str().unwrap()), "{ended:?}");
    assert!(!data.exists(), "a refused configuration touches nothing");
}

#[test]
fn a_flag_is_stronger_than_the_environment_and_that_than_the_file() {
    let root = tempfile::tempdir().unwrap();
    let file = root.path().join("highwater.toml");
    let refusal = |in_file: &str, in_environment: Option<&str>, flags: &[&str]| {
        fs::write(&file, format!("num.partitions = \"{in_file}\"\n")).unwrap();
        let flags = [&["--config", file.to_str().unwrap()], flags].concat();
        let mut command = broker::serve(&root.path().join("data"), &flags);
        in_environment.map(|value| command.env("HIGHWATER_NUM_PARTITIONS", value));
        broker::run(command)
    };
    // Each value is wrong in its own way: the message shows which one counts.
    assert_says(&refusal("file", None, &[]), USAGE, "\"file\" for num.partitions");
    assert_says(&refusal("1", Some("environment"), &[]), USAGE, "\"environment\" for num.partitions");
    assert_says(&refusal("1", Some("1"), &["--set", "num.partitions=flag"]), USAGE, "\"flag\" for num.partitions");
}

#[test]
fn a_data_directory_has_one_owner() {
    let root = tempfile::tempdir().unwrap();
    let _owned = DataDir::open(root.path()).unwrap();
    let expected = format!("is in use by process {}", std::process::id());
    assert_says(&refused(root.path(), &[]), FAILED, &expected);
}

#[test]
fn a_path_that_cannot_be_a_data_directory_is_refused() {
    let root = tempfile::tempdir().unwrap();
    let file = root.path().join("file");
    fs::write(&file, "").unwrap();
    assert_says(&refused(&file, &[]), FAILED, "cannot create it");
}

#[test]
fn a_port_in_use_is_refused() {
    let root = tempfile::tempdir().unwrap();
    let taken = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = taken.local_addr().unwrap().to_string();
    let ended = refused(root.path(), &["--listen", &address]);
    assert_says(&ended, FAILED, &format!("cannot listen on {address}: the port is in use"));
}

#[test]
fn sigterm_stops_a_broker_which_then_starts_again() {
    let root = tempfile::tempdir().unwrap();
    for _ in 0..2 {
        let broker = Broker::start(root.path());
        assert_eq!(status(&broker.address().to_string()).0, OK);
        assert_eq!(broker.terminate().code(), OK);
    }
}

#[test]
fn sigint_stops_a_broker_too() {
    let root = tempfile::tempdir().unwrap();
    let mut broker = Broker::start(root.path());
    broker.signal(Signal::INT);
    assert_eq!(broker.wait().code(), OK);
}

/// `timeout` and some supervisors signal a process and then its group, of which it is part.
#[test]
fn two_signals_at_once_are_one_wish_to_stop() {
    let root = tempfile::tempdir().unwrap();
    let broker = Broker::start(root.path());
    broker.signal(Signal::TERM);
    assert_eq!(broker.terminate().code(), OK);
}

/// The settings of `config/server.properties` as Kafka 4 ships it, but for ports and the directory.
#[test]
fn the_configuration_file_that_comes_with_kafka_starts_a_broker() {
    const SETTINGS: &str = "\
        process.roles=broker,controller\n\
        node.id=1\n\
        controller.quorum.bootstrap.servers=localhost:{controller}\n\
        listeners=PLAINTEXT://:{clients},CONTROLLER://:{controller}\n\
        inter.broker.listener.name=PLAINTEXT\n\
        advertised.listeners=PLAINTEXT://localhost:{clients},CONTROLLER://localhost:{controller}\n\
        controller.listener.names=CONTROLLER\n\
        listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,SSL:SSL,SASL_SSL:SASL_SSL\n\
        num.network.threads=3\n\
        num.io.threads=8\n\
        socket.send.buffer.bytes=102400\n\
        socket.receive.buffer.bytes=102400\n\
        socket.request.max.bytes=104857600\n\
        log.dirs={data}\n\
        num.partitions=1\n\
        num.recovery.threads.per.data.dir=1\n\
        offsets.topic.replication.factor=1\n\
        share.coordinator.state.topic.replication.factor=1\n\
        share.coordinator.state.topic.min.isr=1\n\
        transaction.state.log.replication.factor=1\n\
        transaction.state.log.min.isr=1\n\
        log.retention.hours=168\n\
        log.segment.bytes=1073741824\n\
        log.retention.check.interval.ms=300000\n";
    let root = tempfile::tempdir().unwrap();
    let free = [0; 2].map(|_| TcpListener::bind("[::]:0").unwrap());
    let [clients, controller] = free.each_ref().map(|socket| socket.local_addr().unwrap().port().to_string());
    drop(free);
    let text = SETTINGS.replace("{clients}", &clients).replace("{controller}", &controller);
    let file = root.path().join("server.properties");
    fs::write(&file, text.replace("{data}", root.path().join("data").to_str().unwrap())).unwrap();
    let broker = Broker::start_from(&["--set", "log.format=json", "--config", file.to_str().unwrap()]);
    // The listener between nodes has been narrowed to 127.0.0.1 and ::1.
    TcpListener::bind(format!("127.0.0.2:{controller}")).unwrap();
    assert_eq!(status(&format!("localhost:{clients}")).0, OK);
    assert_eq!(broker.terminate().code(), OK);
}

#[test]
fn status_tells_whether_a_broker_serves() {
    let root = tempfile::tempdir().unwrap();
    let broker = Broker::start(root.path());
    let address = broker.address().to_string();
    let (code, answer) = status(&address);
    assert_eq!((code, &answer["ready"]), (OK, &Value::Bool(true)));
    assert_eq!(answer["brokers"][0]["port"], broker.address().port());
    broker.kill();
    let (code, answer) = status(&address);
    assert_eq!((code, &answer["ready"]), (FAILED, &Value::Bool(false)));
    assert!(answer["reason"].as_str().unwrap().contains("no connection"), "{answer}");
}

fn status(bootstrap: &str) -> (Option<i32>, Value) {
    let output = highwater().args(["status", "--json", "--bootstrap", bootstrap]).output().unwrap();
    (output.status.code(), serde_json::from_slice(&output.stdout).unwrap())
}

#[test]
fn the_lock_ends_with_its_process_however_that_ends() {
    let root = tempfile::tempdir().unwrap();
    Broker::start(root.path()).kill();
    assert!(Path::exists(&root.path().join(".lock")));
    Broker::start(root.path()).terminate();
}

#[cfg(debug_assertions)]
#[test]
fn a_quick_build_says_at_its_start_how_to_get_a_release_build() {
    let root = tempfile::tempdir().unwrap();
    let broker = Broker::launch(broker::serve(root.path(), &[]));
    let note = broker.wait_for_log("this is a quick build");
    assert!(note["msg"].as_str().unwrap().contains("`cargo build --release`"), "{note}");
    broker.wait_for_log("serving on");
}

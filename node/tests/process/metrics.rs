//! `/metrics`, `/ready` and `/health`, and the load generator that gives them something to count.

use std::io::{Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::time::Instant;

use crate::broker::{Broker, highwater};
use crate::cli::Fixture;
use crate::top::wait_for;
use crate::transactions::{runtime, write_one_of_each};

pub const ANY_PORT: &[&str] = &["--set", "metrics.listener=127.0.0.1:0"];

fn exchange(address: SocketAddr, request: &[u8]) -> String {
    let (mut stream, mut answer) = (TcpStream::connect(address).unwrap(), String::new());
    stream.write_all(request).unwrap();
    stream.read_to_string(&mut answer).unwrap();
    answer
}

pub fn get(address: SocketAddr, target: &str) -> String {
    exchange(address, format!("GET {target} HTTP/1.1\r\nHost: localhost\r\n\r\n").as_bytes())
}

pub fn sample(scrape: &str, series: &str) -> Option<f64> {
    scrape.lines().find_map(|line| line.strip_prefix(series)?.strip_prefix(' ')?.parse().ok())
}

#[test]
fn a_scrape_counts_what_was_written_and_read_and_what_a_group_has_not() {
    let fixture = Fixture::over(tempfile::tempdir().unwrap(), ANY_PORT);
    let address = fixture.broker.metrics();
    fixture.lines(&["topic", "create", "t", "--partitions", "2"]);
    let write = ["bench", "write", "t", "--rate", "100", "--seconds", "1", "--warm-up", "0", "--producers", "2"];
    let written = &fixture.json(&write)[0];
    assert_eq!(written["records_in_all"], 100);
    let spent = |part: &str| written["in_broker"]["mean_ms"][part].as_f64().unwrap();
    assert!(["read", "log", "sync"].into_iter().all(|part| spent(part) > 0.0), "{written}");
    fixture.lines(&["consume", "t", "--group", "bill\"ing", "--from", "earliest", "--exit-at-end"]);
    fixture.produce("a\nb\nc\n", &["t", "--partition", "1"]);
    assert_eq!(fixture.json(&["bench", "read", "t"])[0]["bytes_in_all"], 100 * 1024 + 3);

    let scrape = get(address, "/metrics");
    let of_t = |name: &str| sample(&scrape, &format!("{name}{{topic=\"t\"}}")).unwrap();
    assert_eq!(of_t("kafka_server_brokertopicmetrics_messagesin_total"), 103.0);
    assert_eq!(of_t("kafka_server_brokertopicmetrics_bytesin_total"), of_t("highwater_topic_size_bytes"));
    assert!(of_t("kafka_server_brokertopicmetrics_bytesout_total") > 2.0 * 100.0 * 1024.0);
    assert_eq!(sample(&scrape, r#"highwater_group_lag_records{group="bill\"ing",topic="t"}"#), Some(3.0));
    let produces = sample(&scrape, r#"highwater_request_seconds_count{request="Produce"}"#).unwrap();
    assert_eq!(sample(&scrape, r#"highwater_produce_part_seconds_count{part="sync"}"#), Some(produces));
    assert_eq!(sample(&scrape, r#"highwater_request_send_seconds_count{request="Produce"}"#), Some(produces));
    assert!(!scrape.contains("partition=\""), "partitions are there only where they are asked for");

    let scrape = get(address, "/metrics?partitions=true");
    assert_eq!(sample(&scrape, r#"kafka_log_log_logendoffset{topic="t",partition="1"}"#), Some(53.0));
    assert!(sample(&scrape, r#"highwater_group_lag_seconds{group="bill\"ing",topic="t"}"#).unwrap() > 0.0);
}

#[test]
fn a_partition_without_a_commit_counts_from_its_start() {
    let fixture = Fixture::over(tempfile::tempdir().unwrap(), ANY_PORT);
    let of_group = |name| {
        let scrape = get(fixture.broker.metrics(), "/metrics");
        sample(&scrape, &format!(r#"highwater_group_{name}{{group="g",topic="t"}}"#))
    };
    fixture.lines(&["topic", "create", "t", "--partitions", "1"]);
    fixture.produce("a\n", &["t"]);
    fixture.lines(&["consume", "t", "--group", "g", "--from", "earliest", "--exit-at-end"]);
    assert_eq!(["partitions_without_offset", "lag_records"].map(of_group), [Some(0.0); 2]);

    fixture.lines(&["topic", "alter", "t", "--partitions", "3"]);
    fixture.produce("b\nc\nd\n", &["t", "--partition", "2"]);
    fixture.lines(&["consume", "t", "--from", "earliest", "--exit-at-end"]);
    assert_eq!(["partitions_without_offset", "lag_records"].map(of_group), [Some(2.0), Some(3.0)]);
    assert!(fixture.lines(&["group", "describe", "g"])[0].ends_with("lag 3)"));
}

#[test]
fn lag_in_seconds_does_not_start_again_with_the_coordinator() {
    let fixture = Fixture::over(tempfile::tempdir().unwrap(), ANY_PORT);
    fixture.produce("a\nb\n", &["t"]);
    let written = Instant::now();
    fixture.lines(&["group", "reset-offsets", "g", "--topic", "t", "--to", "earliest"]);

    let fixture = Fixture::over(fixture.stop(), ANY_PORT);
    fixture.lines(&["group", "describe", "g"]);
    let unread_for = written.elapsed().as_millis() as f64 / 1000.0;
    let scrape = get(fixture.broker.metrics(), "/metrics");
    let seconds = sample(&scrape, r#"highwater_group_lag_seconds{group="g",topic="t"}"#).unwrap();
    assert!((unread_for..unread_for + 60.0).contains(&seconds), "{seconds} s, but unread for {unread_for} s");
}

#[test]
fn an_open_transaction_is_counted_and_ages_until_it_ends() {
    let fixture = Fixture::over(tempfile::tempdir().unwrap(), ANY_PORT);
    let of_t = |name| sample(&get(fixture.broker.metrics(), "/metrics"), &format!(r#"highwater_{name}{{topic="t"}}"#));
    fixture.lines(&["topic", "create", "t", "--partitions", "1"]);

    runtime().block_on(async {
        let producer = write_one_of_each(&fixture).await;
        assert_eq!(of_t("open_transactions"), Some(1.0));
        wait_for(|| of_t("oldest_open_transaction_seconds"), |age| *age >= Some(1.0));

        producer.commit().await.unwrap();
        wait_for(|| ["open_transactions", "oldest_open_transaction_seconds"].map(of_t), |both| *both == [None; 2]);
    });
}

#[test]
fn the_compaction_backlog_is_what_closed_segments_have_until_it_is_compacted() {
    let settings = [ANY_PORT, &["--set", "log.cleaner.backoff.ms=100"]].concat();
    let fixture = Fixture::over(tempfile::tempdir().unwrap(), &settings);
    let backlog =
        || sample(&get(fixture.broker.metrics(), "/metrics"), r#"highwater_compaction_backlog_bytes{topic="t"}"#);
    let create = "topic create t --partitions 1 --config cleanup.policy=compact --config segment.ms=1 \
                  --config min.compaction.lag.ms=3600000";
    fixture.lines(&create.split_whitespace().collect::<Vec<_>>());

    let after_a_record = || {
        fixture.produce(&format!("key:{}\n", "x".repeat(1000)), &["t", "--key-separator", ":"]);
        backlog()
    };
    wait_for(after_a_record, |bytes| *bytes > Some(2000.0));

    fixture.lines(&["topic", "alter", "t", "--config", "min.compaction.lag.ms=0"]);
    wait_for(backlog, |bytes| *bytes == Some(0.0));
}

#[test]
fn what_is_no_scrape_is_refused_and_harms_nothing() {
    let data = tempfile::tempdir().unwrap();
    let broker = Broker::start_with(data.path(), ANY_PORT);
    let address = broker.metrics();
    let endless = [&b"GET /"[..], &[b'a'; 16 * 1024 - 5]].concat();
    for (request, status) in [(&b"\0\0\0\x0a\0\x12"[..], 400), (b"PUT /metrics HTTP/1.1\r\n\r\n", 501), (&endless, 431)]
    {
        assert!(exchange(address, request).starts_with(&format!("HTTP/1.1 {status}")), "{status}");
    }
    for (target, status) in [("/", 404), ("/health", 200), ("/ready", 200)] {
        assert!(get(address, target).starts_with(&format!("HTTP/1.1 {status}")), "{target}");
    }
}

#[test]
fn a_broker_that_waits_for_its_cluster_lives_and_is_not_ready() {
    let (data, silent) = (tempfile::tempdir().unwrap(), std::net::TcpListener::bind("127.0.0.1:0").unwrap());
    let joins = format!("controller.quorum.bootstrap.servers={}", silent.local_addr().unwrap());
    let listeners = "listeners=PLAINTEXT://127.0.0.1:0,INTERNAL://127.0.0.1:0";
    let mut command = highwater();
    command.arg("serve").arg("--data").arg(data.path()).args(ANY_PORT);
    command.args([
        "--set",
        "log.format=json",
        "--set",
        &joins,
        "--set",
        listeners,
        "--set",
        "cluster.id=highwaterExample00000w",
    ]);
    let broker = Broker::launch(command);
    broker.wait_for_log("metrics on");
    let address = broker.metrics();
    assert!(get(address, "/health").starts_with("HTTP/1.1 200"));
    assert!(get(address, "/ready").ends_with("\r\n\r\nthe broker is starting or stopping\n"));
}

#[test]
fn the_rejections_of_the_rest_proxy_start_at_zero() {
    let fixture = Fixture::over(tempfile::tempdir().unwrap(), ANY_PORT);
    let scrape = get(fixture.broker.metrics(), "/metrics");
    assert_eq!(sample(&scrape, r#"highwater_rest_rejections_total{resource="produced"}"#), Some(0.0));
}

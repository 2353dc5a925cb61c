//! The audit records of changes while their topic is unavailable.

use std::path::Path;
use std::time::{Duration, Instant};

use highwater_core::config::AUTHORIZER;

use crate::broker::{Broker, highwater};
use crate::cli::{Done, finish};

fn start(data: &Path, free_bytes_min: u64) -> Broker {
    let settings = [
        "log.format=json".to_owned(),
        "num.shards=1".to_owned(),
        "listeners=SASL_PLAINTEXT://127.0.0.1:0".to_owned(),
        "http.listeners=127.0.0.1:0".to_owned(),
        format!("authorizer.class.name={AUTHORIZER}"),
        format!("log.disk.min.free.bytes={free_bytes_min}"),
    ];
    let sets = settings.iter().flat_map(|setting| ["--set", setting]);
    Broker::start_from(&sets.chain(["--data", data.to_str().unwrap()]).collect::<Vec<_>>())
}

fn administer(broker: &Broker, data: &Path, line: &str) -> Done {
    let mut command = highwater();
    command.args(line.split(' ')).args(["--bootstrap", &broker.address().to_string()]);
    command.arg("--config").arg(data.join("admin.properties"));
    finish(command, "")
}

#[test]
fn a_change_on_a_full_disk_is_made_and_its_record_survives_a_crash() {
    let data = tempfile::tempdir().unwrap();
    let broker = start(data.path(), 1 << 60);
    let created = administer(&broker, data.path(), "user create mallory");
    assert_eq!(created.code, 0, "{created:?}");
    broker.kill();

    let broker = start(data.path(), 1 << 20);
    let deadline = Instant::now() + Duration::from_secs(30);
    let records = loop {
        let found = administer(&broker, data.path(), "audit --resource mallory --json");
        if !found.stdout.is_empty() {
            break found.stdout;
        }
        assert!(Instant::now() < deadline, "the record is lost: {found:?}");
    };
    assert_eq!(records.lines().count(), 1, "{records}");
    assert!(records.contains(r#""outcome":"succeeded""#), "{records}");
}

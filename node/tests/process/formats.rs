//! Data directories of the formats 1 and 2: each opens, whole. [`releases`] has all that each release has stored.

mod releases;
mod written;

use std::path::Path;
use std::process::Command;

use crate::cli::{DAMAGED, Fixture, assert_fails, log_command};
use crate::encryption::partition_directory;

/// The directories get older every day.
const KEEP_OFFSETS: &[&str] = &["--set", "offsets.retention.minutes=100000000"];

/// The master key of those with encrypted topics.
const KEY: &str = "encryption.master.keys=AQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQE=";

fn read(fixture: &Fixture, topic: &str, format: &str) -> Vec<String> {
    fixture.lines(&["consume", topic, "--from", "earliest", "--exit-at-end", "--format", &format!("{format}\n")])
}

/// Written by f4ed7a7, which was stopped once and killed once.
#[test]
fn a_data_directory_of_format_1_opens_whole_and_goes_on() {
    opens_whole_and_goes_on("1", KEEP_OFFSETS);
}

/// Written in the same way with `encryption.new.topics=true`, by the first version that had that.
#[test]
fn one_of_encrypted_topics_does_too() {
    opens_whole_and_goes_on("1-encrypted", &[KEEP_OFFSETS, &["--set", KEY]].concat());
}

/// Written in both ways by 4bc98ba.
#[test]
fn data_directories_of_format_2_open_whole_and_go_on() {
    opens_whole_and_goes_on("2", KEEP_OFFSETS);
    opens_whole_and_goes_on("2-encrypted", &[KEEP_OFFSETS, &["--set", KEY]].concat());
}

/// As after a loss of power, the segment has only the records that were synced in it.
#[test]
fn one_of_format_2_gets_its_last_records_back_from_its_wal() {
    for (name, flags) in [("2-written-ahead", &[][..]), ("2-encrypted-written-ahead", &["--set", KEY])] {
        let fixture = Fixture::over(copy_of(name), flags);
        let orders: Vec<_> = (0..5).map(|offset| format!("{offset} order {offset}")).collect();
        assert_eq!(read(&fixture, "orders", "%o %v"), orders);
        assert_eq!(std::fs::read_dir(fixture.stop().path().join("write-ahead")).unwrap().count(), 0);
    }
}

/// The batches of 4bc98ba expose the checksum of their plaintext.
#[test]
fn reencryption_replaces_every_old_batch_and_keeps_the_records() {
    let key = format!("echo {}", KEY.split_once('=').unwrap().1);
    let (key, flags) = (["--keys-command", &key], ["--set", KEY]);
    let has_old_batches = |data: &Path| log_command("verify", data, &key).stdout.contains("log reencrypt");

    let crashed = copy_of("2-encrypted-written-ahead");
    assert_fails(&log_command("reencrypt", crashed.path(), &key), 1, "did not shut down cleanly");
    let fixture = Fixture::over(crashed, &flags);
    fixture.produce("order 5\n", &["orders"]);
    let data = fixture.stop();
    assert!(has_old_batches(data.path()));
    for expected in ["Re-encrypted 1 segments", "Re-encrypted 0 segments"] {
        let done = log_command("reencrypt", data.path(), &key);
        assert!(done.code == 0 && done.stdout.contains(expected) && !has_old_batches(data.path()), "{done:?}");
    }
    let orders: Vec<_> = (0..6).map(|offset| format!("{offset} order {offset}")).collect();
    assert_eq!(read(&Fixture::over(data, &flags), "orders", "%o %v"), orders);

    // Before this version has ever started on it, and with a segment that a power loss has torn.
    let data = copy_of("2-encrypted");
    let torn = partition_directory(data.path(), "orders").join("00000000000000000004.log");
    std::fs::write(&torn, [std::fs::read(&torn).unwrap(), vec![0; 9]].concat()).unwrap();
    assert_fails(&log_command("reencrypt", data.path(), &key), DAMAGED, "1 segments were left as they are");
    assert!(std::fs::read_to_string(data.path().join("highwater.meta")).unwrap().starts_with("format=4\n"));
    let data = Fixture::over(data, &[KEEP_OFFSETS, &flags].concat()).stop();
    assert!(log_command("reencrypt", data.path(), &key).code == 0 && !has_old_batches(data.path()));
    goes_on(data, &[KEEP_OFFSETS, &flags].concat());
}

pub fn copy_of(name: &str) -> tempfile::TempDir {
    let data = tempfile::tempdir().unwrap();
    let kept = Path::new(env!("CARGO_MANIFEST_DIR")).join(format!("tests/formats/{name}/."));
    assert!(Command::new("cp").arg("-R").arg(kept).arg(data.path()).status().unwrap().success());
    data
}

fn opens_whole_and_goes_on(name: &str, flags: &[&str]) {
    goes_on(copy_of(name), flags);
}

fn goes_on(data: tempfile::TempDir, flags: &[&str]) {
    let fixture = Fixture::over(data, flags);
    let topics: Vec<_> = fixture.json(&["topic", "list"]).iter().map(|row| row["topic"].clone()).collect();
    assert_eq!(topics, ["orders", "prices"]);
    assert_eq!(fixture.json(&["topic", "describe", "prices"])[0]["config"]["cleanup.policy"], "compact");
    fixture.produce("new:order\n", &["orders", "-K", ":", "-H", "source=test"]);

    // The second start reads what this version has made of the files.
    let data = fixture.stop();
    assert!(std::fs::read_to_string(data.path().join("highwater.meta")).unwrap().starts_with("format=4\n"));
    let fixture = Fixture::over(data, flags);
    let keys = ["none", "gzip", "snappy", "lz4", "zstd", "last", "new"].iter().enumerate();
    let orders: Vec<_> = keys.map(|(offset, key)| format!("{offset} {key} order source=test")).collect();
    assert_eq!(read(&fixture, "orders", "%o %k %v %h"), orders);
    assert_eq!(read(&fixture, "prices", "%o %k %v"), ["6 tea 4", "7 rum 4", "8 tea 5", "9 rum 5"]);
    assert_eq!(fixture.json(&["group", "describe", "billing"])[0]["partitions"][0]["committed_offset"], 3);
}

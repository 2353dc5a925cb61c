//! The command line against a real broker, as scripts use it: standard output, exit codes, and clear errors.

use std::fs::{self, OpenOptions};
use std::io::{BufRead as _, BufReader, Write as _};
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use serde_json::{Value, json};

use crate::broker::{Broker, await_output, highwater};

const OK: i32 = 0;
pub const FAILED: i32 = 1;
pub const USAGE: i32 = 2;
pub const DAMAGED: i32 = 3;
pub const NOT_FOUND: i32 = 4;

/// A broker with a data directory of its own.
pub struct Fixture {
    pub broker: Broker,
    data: tempfile::TempDir,
}

/// What a command has left behind.
#[derive(Debug)]
pub struct Done {
    pub code: i32,
    pub stdout: String,
    pub stderr: String,
}

impl Fixture {
    fn new() -> Self {
        Self::over(tempfile::tempdir().unwrap(), &[])
    }

    pub fn over(data: tempfile::TempDir, flags: &[&str]) -> Self {
        Self { broker: Broker::start_with(data.path(), flags), data }
    }

    /// A subcommand that asks this broker. By name: `localhost` may be an IPv6 address, the broker listens on IPv4.
    fn command(&self, args: &[&str]) -> Command {
        let mut command = highwater();
        command.args(args).env("HIGHWATER_BOOTSTRAP", format!("localhost:{}", self.broker.address().port()));
        command
    }

    pub fn run(&self, args: &[&str]) -> Done {
        self.run_with(args, "")
    }

    pub fn run_with(&self, args: &[&str], input: &str) -> Done {
        finish(self.command(args), input)
    }

    /// Runs a subcommand that must succeed; its lines.
    pub fn lines(&self, args: &[&str]) -> Vec<String> {
        let done = self.run(args);
        assert_eq!(done.code, OK, "{args:?}: {done:?}");
        done.stdout.lines().map(str::to_owned).collect()
    }

    /// The same with `--json`.
    pub fn json(&self, args: &[&str]) -> Vec<Value> {
        let args = [args, &["--json"]].concat();
        self.lines(&args).iter().map(|line| serde_json::from_str(line).unwrap()).collect()
    }

    pub fn produce(&self, input: &str, args: &[&str]) {
        let done = finish(self.command(&[&["produce"], args].concat()), input);
        assert_eq!(done.code, OK, "{args:?}: {done:?}");
    }

    /// Stops the broker and leaves its files.
    pub fn stop(self) -> tempfile::TempDir {
        assert!(self.broker.terminate().success());
        self.data
    }

    /// The same by `kill -9`.
    pub fn kill(self) -> tempfile::TempDir {
        self.broker.kill();
        self.data
    }
}

pub fn finish(mut command: Command, input: &str) -> Done {
    let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    // A command that fails early does not read its input.
    let _ = child.stdin.take().unwrap().write_all(input.as_bytes());
    let output = await_output(child);
    Done {
        code: output.status.code().unwrap_or_else(|| panic!("{command:?} was killed: {output:?}")),
        stdout: String::from_utf8(output.stdout).unwrap(),
        stderr: String::from_utf8(output.stderr).unwrap(),
    }
}

pub fn log_command(subcommand: &str, path: &Path, flags: &[&str]) -> Done {
    let mut command = highwater();
    command.args(["log", subcommand]).arg(path).args(flags);
    finish(command, "")
}

pub fn assert_fails(done: &Done, code: i32, expected: &str) {
    assert_eq!(done.code, code, "{done:?}");
    assert!(done.stderr.contains(expected), "{done:?} does not say {expected:?}");
}

#[test]
fn a_topic_is_created_described_altered_and_deleted() {
    let fixture = Fixture::new();
    let created = fixture.json(&["topic", "create", "orders", "-p", "3", "-c", "retention.ms=86400000"]);
    assert_eq!((&created[0]["created"], &created[0]["partitions"]), (&json!(true), &json!(3)));
    assert_fails(&fixture.run(&["topic", "create", "orders"]), FAILED, "TOPIC_ALREADY_EXISTS");
    assert_eq!(fixture.json(&["topic", "create", "orders", "--if-not-exists"])[0]["created"], json!(false));
    assert_eq!(fixture.json(&["topic", "create", "planned", "--dry-run"])[0]["created"], json!(false));

    let listed = fixture.json(&["topic", "list"]);
    assert_eq!(listed.iter().map(|row| &row["topic"]).collect::<Vec<_>>(), ["orders"]);

    fixture.lines(&[
        "topic",
        "alter",
        "orders",
        "-p",
        "5",
        "-c",
        "retention.bytes=1000",
        "--delete-config",
        "retention.ms",
    ]);
    let described = &fixture.json(&["topic", "describe", "orders"])[0];
    assert_eq!(described["config"], json!({ "retention.bytes": "1000" }));
    assert_eq!(described["partitions"].as_array().unwrap().len(), 5);
    let partition = &described["partitions"][4];
    assert_eq!((&partition["start_offset"], &partition["end_offset"]), (&json!(0), &json!(0)));

    let text = fixture.lines(&["topic", "describe"]);
    assert!(text[0].starts_with("Topic orders (5 partitions, id "), "{text:?}");

    assert_eq!(fixture.json(&["topic", "delete", "orders"]), [json!({ "topic": "orders", "deleted": true })]);
    assert_fails(&fixture.run(&["topic", "delete", "orders"]), NOT_FOUND, "there is no such topic");
    assert_eq!(fixture.json(&["topic", "delete", "orders", "--if-exists"])[0]["deleted"], json!(false));
}

#[test]
fn what_is_produced_is_consumed_with_keys_headers_and_nulls() {
    let fixture = Fixture::new();
    fixture.lines(&["topic", "create", "t", "-p", "2"]);
    fixture.produce("k1:v1\nk2:\nno key\n", &["t", "-K", ":", "-Z", "-H", "a=1", "-H", "b=", "-p", "1"]);
    let rows = fixture.json(&["consume", "t", "-e", "-p", "1"]);
    let keys_and_values: Vec<_> = rows.iter().map(|row| (row["key"].clone(), row["value"].clone())).collect();
    assert_eq!(
        keys_and_values,
        [(json!("k1"), json!("v1")), (json!("k2"), Value::Null), (Value::Null, json!("no key"))]
    );
    assert_eq!(rows[0]["headers"], json!([{ "name": "a", "value": "1" }, { "name": "b", "value": "" }]));
    let formatted = fixture.lines(&["consume", "t", "-e", "--format", "%t/%p@%o %k(%K)=%v(%V) %h%%\\n"]);
    assert_eq!(formatted, ["t/1@0 k1(2)=v1(2) a=1,b=%", "t/1@1 k2(2)=(-1) a=1,b=%", "t/1@2 (-1)=no key(6) a=1,b=%"]);
}

#[test]
fn every_codec_carries_every_byte_and_whole_files_are_records() {
    let fixture = Fixture::new();
    fixture.lines(&["topic", "create", "bytes"]);
    let every_byte: Vec<u8> = (0..=255).cycle().take(100_000).collect();
    let file = fixture.data.path().join("every-byte");
    fs::write(&file, &every_byte).unwrap();
    let codecs = ["none", "gzip", "snappy", "lz4", "zstd"];
    for codec in codecs {
        fixture.produce("", &["bytes", file.to_str().unwrap(), "--whole-files", "-z", codec]);
    }
    let mut consume = fixture.command(&["consume", "bytes", "-e", "--format", "%v"]);
    let output = consume.output().unwrap();
    assert!(output.stdout == every_byte.repeat(codecs.len()), "{} bytes came back", output.stdout.len());
    assert_eq!(fixture.json(&["consume", "bytes", "-c", "1"])[0]["value"]["base64"].as_str().unwrap().len(), 133_336);
}

#[test]
fn reading_begins_where_it_is_told_and_ends_when_it_is_told() {
    let fixture = Fixture::new();
    fixture.produce("a\nb\nc\n", &["t"]);
    let last = &fixture.json(&["consume", "t", "-e"])[2];
    assert_eq!(fixture.lines(&["consume", "t", "--from", "1", "-e"]), ["b", "c"]);
    assert_eq!(fixture.lines(&["consume", "t", "--count", "2"]), ["a", "b"]);
    assert_eq!(fixture.lines(&["consume", "t", "--from", "latest", "-e"]), [""; 0]);
    assert_eq!(fixture.lines(&["consume", "t", "--from", "@0", "-e"]), ["a", "b", "c"]);
    let after = format!("@{}", last["timestamp"].as_i64().unwrap() + 1);
    assert_eq!(fixture.lines(&["consume", "t", "--from", &after, "-e"]), [""; 0]);
    assert_fails(&fixture.run(&["consume", "t", "--from", "9", "-e"]), NOT_FOUND, "offset 9 is out of range");
    assert_fails(&fixture.run(&["consume", "t", "-p", "7"]), NOT_FOUND, "topic t has no partition 7");
}

#[test]
fn several_topics_are_read_from_before_their_end() {
    let fixture = Fixture::new();
    assert_eq!(fixture.json(&["topic", "create", "a", "b"]).len(), 2);
    fixture.produce("1\n2\n3\n", &["a"]);
    fixture.produce("4\n", &["b"]);
    let read = |flags: &[&str]| {
        let mut lines = fixture.lines(&[&["consume", "a", "b", "--exit-at-end"], flags].concat());
        lines.sort();
        lines.concat()
    };
    assert_eq!(read(&["--from", "-2"]), "234");
    assert_eq!(read(&["--from-beginning", "--group", "g"]), "1234");
    assert_fails(&fixture.run(&["consume", "a", "--from", "-2", "--group", "g"]), USAGE, "reset-offsets");
}

#[test]
fn records_are_deleted_only_after_every_offset_was_checked() {
    let fixture = Fixture::new();
    fixture.lines(&["topic", "create", "t", "--partitions", "2"]);
    fixture.produce("1\n2\n3\n", &["t", "--partition", "0"]);
    let delete = |flags: &[&str]| fixture.run(&[&["topic", "delete-records", "t", "--before"], flags].concat());
    let left = || fixture.lines(&["consume", "t", "--exit-at-end"]).concat();
    assert_fails(&delete(&["1"]), USAGE, "--partition");
    assert_fails(&delete(&["1", "--partition", "0,1"]), FAILED, "t-1 ends at offset 0");
    assert_eq!((delete(&["latest", "--dry-run"]).code, delete(&["@0"]).code, left().as_str()), (OK, OK, "123"));
    assert_eq!((delete(&["1", "--partition", "0"]).code, left().as_str()), (OK, "23"));
    let file = r#"{"version": 1, "partitions": [{"topic": "t", "partition": 0, "offset": -1}]}"#;
    assert_eq!(finish(fixture.command(&["topic", "delete-records", "--file", "-"]), file).code, OK);
    assert_eq!(left(), "");
}

#[test]
fn brokers_and_features_are_configured_without_a_restart() {
    let fixture = Fixture::new();
    let id = fixture.json(&["cluster", "describe"])[0]["controller"].to_string();
    let retention = || {
        let row = fixture.json(&["broker", "describe", "--key", "log.retention.bytes"]).remove(0);
        format!("{} {}", row["source"].as_str().unwrap(), row["value"].as_str().unwrap())
    };
    fixture.lines(&["broker", "alter", "--all", "--config", "log.retention.bytes=5000000"]);
    fixture.lines(&["broker", "alter", &id, "--config", "log.retention.bytes=7000000"]);
    assert_eq!(retention(), "broker 7000000");
    fixture.lines(&["broker", "alter", &id, "--delete-config", "log.retention.bytes"]);
    assert_eq!(retention(), "cluster 5000000");
    assert_fails(&fixture.run(&["broker", "alter", &id, "--config", "node.id=5"]), FAILED, "read at startup");
    assert_fails(&fixture.run(&["broker", "describe", "77"]), NOT_FOUND, "there is no broker 77");

    fixture.lines(&["feature", "set", "transaction.version", "1"]);
    let features = fixture.json(&["feature", "list"]);
    assert!(features.iter().any(|row| row["feature"] == "transaction.version" && row["level"] == 1), "{features:?}");
}

#[test]
fn a_reader_goes_on_when_its_broker_was_killed_and_comes_back() {
    let data = tempfile::tempdir().unwrap();
    let fixture = Fixture { broker: Broker::start(data.path()), data };
    fixture.produce("before\n", &["t"]);
    let mut consumer = fixture
        .command(&["consume", "t", "--count", "2"])
        .stdout(Stdio::piped())
        .stderr(Stdio::null())
        .spawn()
        .unwrap();
    let mut lines = BufReader::new(consumer.stdout.take().unwrap()).lines();
    assert_eq!(lines.next().unwrap().unwrap(), "before");

    let Fixture { broker, data } = fixture;
    let address = broker.address().to_string();
    broker.kill();
    let fixture = Fixture { broker: Broker::start_with(data.path(), &["--listen", &address]), data };
    fixture.produce("after\n", &["t"]);
    assert_eq!(lines.next().unwrap().unwrap(), "after");
    assert!(consumer.wait().unwrap().success());
}

#[test]
fn a_group_goes_on_where_it_stopped_and_where_it_is_sent() {
    let fixture = Fixture::new();
    fixture.lines(&["topic", "create", "orders", "-p", "2"]);
    fixture.produce("1\n2\n3\n4\n5\n", &["orders", "-p", "0"]);
    assert_eq!(fixture.lines(&["consume", "orders", "-g", "billing", "-c", "2"]), ["1", "2"]);

    let described = &fixture.json(&["group", "describe", "billing"])[0];
    assert_eq!((&described["state"], &described["type"]), (&json!("Empty"), &json!("classic")));
    let partition = &described["partitions"][0];
    assert_eq!((&partition["committed_offset"], &partition["lag"]), (&json!(2), &json!(3)));
    assert!(described["partitions"][1]["committed_offset"].is_null(), "what was not read is not committed");

    assert_eq!(fixture.lines(&["consume", "orders", "-g", "billing", "-e"]), ["3", "4", "5"]);
    let planned = fixture.json(&["group", "reset-offsets", "billing", "-t", "orders:0", "--to", "1", "--dry-run"]);
    assert_eq!((&planned[0]["old_offset"], &planned[0]["new_offset"]), (&json!(5), &json!(1)));
    assert_eq!(fixture.lines(&["consume", "orders", "-g", "billing", "-e"]), [""; 0], "a plan changes nothing");
    fixture.lines(&["group", "reset-offsets", "billing", "-t", "orders:0", "--to", "1"]);
    assert_eq!(fixture.lines(&["consume", "orders", "-g", "billing", "-e"]), ["2", "3", "4", "5"]);

    fixture.lines(&["group", "alter", "billing", "-c", "consumer.session.timeout.ms=50000"]);
    let config = json!({ "consumer.session.timeout.ms": "50000" });
    assert_eq!(fixture.json(&["group", "describe", "billing"])[0]["config"], config);
    let beyond = ["group", "alter", "billing", "-c", "consumer.session.timeout.ms=1"];
    assert_fails(&fixture.run(&beyond), FAILED, "it must be between 45000 and 60000");
    assert_fails(&fixture.run(&["group", "alter", "billing"]), USAGE, "nothing to change");

    assert_eq!(fixture.json(&["group", "list"])[0]["group"], json!("billing"));
    assert_eq!(fixture.json(&["group", "delete", "billing"])[0]["deleted"], json!(true));
    assert_fails(&fixture.run(&["group", "delete", "billing"]), NOT_FOUND, "there is no such group");
    assert_eq!(fixture.json(&["group", "delete", "billing", "--if-exists"])[0]["deleted"], json!(false));
    assert_fails(&fixture.run(&["group", "describe", "billing"]), NOT_FOUND, "highwater group list");
    let nowhere = ["group", "reset-offsets", "billing", "-t", "orders:7", "--to", "1"];
    assert_fails(&fixture.run(&nowhere), NOT_FOUND, "its partitions are 0 to 1");
}

#[test]
fn the_members_of_a_group_share_a_topic_and_cannot_be_moved() {
    let fixture = Fixture::new();
    fixture.lines(&["topic", "create", "orders", "-p", "4"]);
    let join = || fixture.command(&["consume", "orders", "-g", "billing"]).stdout(Stdio::null()).spawn().unwrap();
    let mut members = [join(), join()];
    let owned =
        |row: &Value| row["partitions"].as_array().unwrap().iter().filter(|row| !row["member"].is_null()).count();
    let shares = loop {
        let Done { code: OK, stdout, .. } = fixture.run(&["group", "describe", "billing", "--json"]) else { continue };
        let row: Value = serde_json::from_str(&stdout).unwrap();
        if row["state"] == json!("Stable") && row["members"].as_array().unwrap().len() == 2 && owned(&row) == 4 {
            let why = row["last_rebalance"]["reason"].as_str().unwrap();
            assert!(why.contains(" joins"), "{why}");
            break row["members"].clone();
        }
    };
    let share = |member: &Value| member["assignment"]["orders"].as_array().unwrap().len();
    assert_eq!(shares.as_array().unwrap().iter().map(share).collect::<Vec<_>>(), [2, 2]);
    let moved = fixture.run(&["group", "reset-offsets", "billing", "-t", "orders", "--to", "earliest"]);
    assert_fails(&moved, FAILED, "the group has active members");
    assert_fails(&fixture.run(&["group", "delete", "billing"]), FAILED, "the group has active members");
    for member in &mut members {
        member.kill().unwrap();
        member.wait().unwrap();
    }
}

#[test]
fn a_member_commits_while_it_waits_and_fails_when_its_topic_is_deleted() {
    let fixture = Fixture::new();
    fixture.produce("one\ntwo\n", &["orders"]);
    let mut member = fixture.command(&["consume", "orders", "-g", "billing"]).stdout(Stdio::null()).spawn().unwrap();
    loop {
        assert_eq!(member.try_wait().unwrap(), None);
        let Done { code: OK, stdout, .. } = fixture.run(&["group", "describe", "billing", "--json"]) else { continue };
        let row: Value = serde_json::from_str(&stdout).unwrap();
        if row["partitions"][0]["committed_offset"] == json!(2) {
            break;
        }
    }

    fixture.lines(&["topic", "delete", "orders"]);
    assert_eq!(member.wait().unwrap().code(), Some(NOT_FOUND));
}

/// Its commits named the topic, so offsets of the old one could reach the new one.
#[test]
fn a_member_commits_nothing_to_a_topic_that_was_created_again() {
    let fixture = Fixture::new();
    fixture.produce(&format!("{}\n", "x".repeat(500_000)), &["orders"]);
    let mut command = fixture.command(&["consume", "orders", "-g", "billing", "--count", "1"]);
    let mut member = command.stdout(Stdio::piped()).spawn().unwrap();

    // The full pipe holds the member back before its commit.
    let mut output = BufReader::new(member.stdout.take().unwrap());
    output.fill_buf().unwrap();
    fixture.lines(&["topic", "delete", "orders"]);
    fixture.produce("new\n", &["orders"]);
    output.read_line(&mut String::new()).unwrap();

    assert_eq!(member.wait().unwrap().code(), Some(NOT_FOUND));
    assert_eq!(fixture.lines(&["consume", "orders", "-g", "billing", "--exit-at-end"]), ["new"]);
}

/// A partition without a commit began at its end again after each rebalance, which skipped the records since the start.
#[test]
fn a_member_that_starts_at_the_end_commits_that_offset() {
    let fixture = Fixture::new();
    fixture.produce("one\ntwo\n", &["orders"]);
    let consume = ["consume", "orders", "-g", "billing", "--from", "latest", "--exit-at-end"];
    assert_eq!(fixture.lines(&consume), [""; 0]);

    fixture.produce("three\n", &["orders"]);
    assert_eq!(fixture.lines(&consume), ["three"]);
}

#[test]
fn errors_say_what_happened_to_what_and_what_to_do() {
    let fixture = Fixture::new();
    fixture.produce("one\n", &["read"]);
    let long = fixture.run(&["consume", "read", "--group", &"g".repeat(40_000)]);
    assert_fails(&long, FAILED, "g... cannot encode");
    assert_fails(&fixture.run(&["consume", "nope"]), NOT_FOUND, "`highwater topic list`");
    assert_fails(&fixture.run(&["topic", "describe", "nope"]), NOT_FOUND, "cannot find topic nope");
    assert_fails(&fixture.run(&["topic", "create", "a/b"]), FAILED, "cannot create topic a/b");
    assert_fails(&fixture.run(&["topic", "create", "t", "-c", "retention.ms=soon"]), FAILED, "retention.ms");
    assert_fails(&fixture.run(&["topic", "create", "t", "-p", "0"]), USAGE, "--partitions");
    assert_fails(&fixture.run(&["consume", "t", "--from", "yesterday"]), USAGE, "earliest");
    assert_fails(&fixture.run(&["consume", "t", "--format", "%q"]), USAGE, "%q");
    assert_fails(&fixture.run(&["topic", "alter", "t"]), USAGE, "nothing to change");
    fixture.lines(&["topic", "create", "small", "-c", "max.message.bytes=100"]);
    let done = finish(fixture.command(&["produce", "small"]), &"x".repeat(1000));
    assert_fails(&done, FAILED, "MESSAGE_TOO_LARGE");
    assert_fails(&done, FAILED, "1 of 1 records were not written");
}

#[test]
fn a_broker_that_is_not_there_is_named_at_once() {
    // Nothing listens on a port that was free a moment ago; port 1 never is in use by a broker.
    let mut command = highwater();
    command.args(["topic", "list", "--bootstrap", "localhost:1"]);
    assert_fails(&finish(command, ""), FAILED, "cannot connect to localhost:1");
}

#[test]
fn a_closed_pipe_is_no_error() {
    let fixture = Fixture::new();
    fixture.produce(&"line\n".repeat(200_000), &["t"]);
    let mut consumer =
        fixture.command(&["consume", "t"]).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    let mut first = String::new();
    BufReader::new(consumer.stdout.take().unwrap()).read_line(&mut first).unwrap();
    let output = consumer.wait_with_output().unwrap();
    assert_eq!((output.status.code(), output.stderr.as_slice()), (Some(OK), &b""[..]));
}

#[test]
fn the_cluster_describes_itself() {
    let fixture = Fixture::new();
    let cluster = &fixture.json(&["cluster", "describe"])[0];
    assert_eq!(cluster["cluster_id"].as_str().unwrap().len(), 22);
    assert_eq!(cluster["controller"], cluster["brokers"][0]["id"]);
    assert_eq!(cluster["brokers"][0]["port"], json!(fixture.broker.address().port()));
}

/// The only segment of the only partition.
fn segment(data: &Path) -> PathBuf {
    let partition = fs::read_dir(data.join("partitions")).unwrap().next().unwrap().unwrap().path();
    partition.join("00000000000000000000.log")
}

#[test]
fn logs_are_dumped_and_verified_without_a_broker() {
    let fixture = Fixture::new();
    fixture.produce("k:v\n", &["t", "-K", ":"]);
    fixture.produce("second\n", &["t", "-z", "zstd"]);
    let data = fixture.stop();
    let file = segment(data.path());

    let sound = log_command("verify", data.path(), &[]);
    assert_eq!(sound.code, OK, "{sound:?}");
    assert!(sound.stdout.contains(": ok, 2 records in 2 batches"), "{sound:?}");
    let dumped = log_command("dump", &file, &["--records", "--json"]);
    let rows: Vec<Value> = dumped.stdout.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
    assert_eq!(rows.len(), 4, "two batches and two records: {rows:?}");
    assert_eq!((&rows[1]["key"], &rows[1]["value"]), (&json!("k"), &json!("v")));
    assert_eq!((&rows[2]["compression"], &rows[2]["base_offset"]), (&json!("zstd"), &json!(1)));

    let bytes = fs::read(&file).unwrap();
    OpenOptions::new().write(true).open(&file).unwrap().write_all_at(&[bytes[62] ^ 1], 62).unwrap();
    let damaged = log_command("verify", data.path(), &[]);
    assert_fails(&damaged, DAMAGED, "1 of 2 logs damaged");
    assert!(damaged.stdout.contains("00000000000000000000.log is damaged at byte 0, offset 0"), "{damaged:?}");
    assert_fails(&log_command("dump", &file, &[]), DAMAGED, "checksum");

    fs::write(&file, &bytes).unwrap();
    OpenOptions::new().append(true).open(&file).unwrap().write_all(&bytes[..40]).unwrap();
    let torn = log_command("verify", data.path(), &["--json"]);
    assert_eq!(torn.code, OK, "a crash may leave that: {torn:?}");
    assert!(torn.stdout.contains(r#""damaged":false"#), "{torn:?}");
    assert_fails(&log_command("verify", Path::new("/nonexistent"), &[]), NOT_FOUND, "/nonexistent");
}

#[test]
fn the_help_uses_no_retired_term() {
    let texts = highwater_tests::words::check_help(env!("CARGO_BIN_EXE_highwater"));
    assert!(texts > 40, "the subcommands are found: {texts}");
}

#[test]
fn bench_writes_the_value_of_a_file_that_fits_a_record() {
    let (fixture, file) = (Fixture::new(), tempfile::NamedTempFile::new().unwrap());
    fixture.lines(&["topic", "create", "t"]);
    let path = file.path().to_str().unwrap();
    let write = ["bench", "write", "t", "--rate", "3", "--seconds", "1", "--warm-up", "0", "--value-file", path];
    for len in [0, 1_000_001] {
        fs::write(path, vec![0; len]).unwrap();
        assert_fails(&fixture.run(&write), USAGE, "must have from 1 to 1000000 bytes");
    }
    fs::write(path, "same").unwrap();
    assert_eq!(fixture.json(&write)[0]["bytes_in_all"], 12);
    assert_eq!(fixture.lines(&["consume", "t", "--from", "earliest", "--exit-at-end"]), ["same"; 3]);
}

#[test]
fn a_restore_stores_the_time_of_its_backup_as_that_of_the_last_run() {
    let data = Fixture::new().stop();
    let work = tempfile::tempdir().unwrap();
    let stdout_of = |args: &[&str]| {
        let mut command = highwater();
        command.args(args).current_dir(work.path());
        let done = finish(command, "");
        assert_eq!(done.code, OK, "{args:?}: {done:?}");
        done.stdout
    };
    stdout_of(&["backup", "monday", "--data", data.path().to_str().unwrap()]);
    stdout_of(&["restore", "monday", "--check"]);

    let restored = stdout_of(&["restore", "monday", "--data", "restored", "--json"]);
    let restored: serde_json::Value = serde_json::from_str(&restored).unwrap();
    let clock = std::fs::read_to_string(work.path().join("restored/clock")).unwrap();
    assert_eq!(clock, format!("{}\n", restored["timestamp"]));
}

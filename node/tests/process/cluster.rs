//! `highwater cluster`: a whole cluster of real processes in one directory.

mod operations;

use std::fs;
use std::io::{Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::process::{Command, Output, Stdio};

use rustix::process::{Pid, Signal, kill_process, test_kill_process};
use serde_json::{Value, json};

use crate::broker::highwater;

/// A cluster that ends with the test, however that ends.
struct Fixture {
    dir: tempfile::TempDir,
}

impl Fixture {
    fn new() -> Self {
        Self { dir: tempfile::tempdir().unwrap() }
    }

    fn command(&self, subcommand: &str, flags: &[&str]) -> Command {
        let mut command = highwater();
        command.args(["cluster", subcommand, "--dir"]).arg(self.dir.path()).args(flags);
        command
    }

    /// Runs a subcommand to its end: its exit code and what it has said.
    fn run(&self, subcommand: &str, flags: &[&str]) -> (i32, String) {
        said(&self.command(subcommand, flags).output().unwrap())
    }

    /// Starts brokers that go on alone.
    fn start(&self, flags: &[&str]) {
        let (code, said) = self.run("start", &[&["--detach"], flags].concat());
        assert_eq!(code, 0, "{said}");
    }

    fn status(&self) -> (i32, Vec<Value>) {
        let output = self.command("status", &["--json"]).output().unwrap();
        let rows = String::from_utf8(output.stdout).unwrap();
        let rows = rows.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
        (output.status.code().unwrap(), rows)
    }

    fn states(&self) -> Vec<String> {
        self.status().1.iter().map(|row| row["state"].as_str().unwrap().to_owned()).collect()
    }

    fn bootstrap(&self) -> String {
        let addresses: Vec<_> = self.status().1.iter().map(|row| row["address"].as_str().unwrap().to_owned()).collect();
        addresses.join(",")
    }

    fn pid(&self, broker: usize) -> Option<Pid> {
        let pid = fs::read_to_string(self.dir.path().join(broker.to_string()).join("pid")).ok()?;
        Pid::from_raw(pid.trim().parse().unwrap())
    }

    /// `kill -9`.
    fn kill(&self, broker: usize) {
        kill_process(self.pid(broker).unwrap(), Signal::KILL).unwrap();
        while self.states()[broker - 1] != "down" {}
    }

    /// Runs a client's subcommand that must succeed.
    fn client(&self, args: &[&str], input: &str) -> String {
        let mut command = highwater();
        command.args(args).env("HIGHWATER_BOOTSTRAP", self.bootstrap());
        let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
        child.stdin.take().unwrap().write_all(input.as_bytes()).unwrap();
        let (code, said) = said(&child.wait_with_output().unwrap());
        assert_eq!(code, 0, "{args:?}: {said}");
        said
    }
}

impl Drop for Fixture {
    fn drop(&mut self) {
        for broker in 1..=4 {
            let running = self.pid(broker).filter(|pid| test_kill_process(*pid).is_ok());
            running.map(|pid| kill_process(pid, Signal::KILL));
        }
    }
}

fn said(output: &Output) -> (i32, String) {
    let text = [&output.stdout[..], &output.stderr[..]].concat();
    (output.status.code().unwrap(), String::from_utf8(text).unwrap())
}

#[test]
fn three_brokers_start_with_one_command_survive_one_and_stop_with_another() {
    let fixture = Fixture::new();
    fixture.start(&["--nodes", "3", "--port", "0"]);
    let (code, rows) = fixture.status();
    assert_eq!((code, rows.len()), (0, 3));
    for (row, broker) in rows.iter().zip(1..) {
        assert_eq!((&row["broker"], &row["state"]), (&json!(broker), &json!("serving")));
        assert_eq!(row["pid"], json!(fixture.pid(broker).unwrap().as_raw_nonzero().get()));
        let mut metrics = TcpStream::connect(row["metrics"].as_str().unwrap()).unwrap();
        metrics.write_all(b"GET /health HTTP/1.1\r\nHost: localhost\r\n\r\n").unwrap();
        let mut status_line = [0; 12];
        metrics.read_exact(&mut status_line).unwrap();
        assert_eq!(&status_line, b"HTTP/1.1 200", "every broker serves metrics");
    }
    fixture.client(&["topic", "create", "orders"], "");
    fixture.client(&["produce", "orders"], "one\ntwo\n");

    let ports = fixture.bootstrap();
    fixture.kill(2);
    assert_eq!((fixture.status().0, fixture.states()[1].as_str()), (1, "down"));
    assert!(fixture.client(&["consume", "orders", "--exit-at-end"], "").contains("two"));

    fixture.start(&["--only", "2"]);
    assert_eq!(fixture.states(), ["serving"; 3]);
    assert_eq!(fixture.bootstrap(), ports, "ports are remembered");
    let before = fixture.pid(1);
    fixture.start(&["--nodes", "3"]);
    assert_eq!(fixture.pid(1), before, "who runs is left alone");

    let (code, said) = fixture.run("stop", &[]);
    assert_eq!(code, 0, "{said}");
    assert!(said.contains("stopped 3 brokers"), "{said}");
    assert_eq!(fixture.states(), ["down"; 3]);
}

/// The command waited for the dead broker until its timeout, although the others had taken over.
#[test]
fn groups_are_listed_right_after_the_death_of_the_controller() {
    let fixture = Fixture::new();
    fixture.start(&["--nodes", "3", "--port", "0"]);
    // The others can elect a controller only once they are voters.
    while fixture.client(&["quorum", "status"], "").contains("learner") {}
    fixture.client(&["topic", "create", "orders"], "");
    let (_, rows) = fixture.status();
    let controller = rows.iter().position(|row| row["controller"] == true).unwrap();
    let survivor = rows[(controller + 1) % 3]["address"].as_str().unwrap();

    kill_process(fixture.pid(controller + 1).unwrap(), Signal::KILL).unwrap();
    let (code, said) = said(&highwater().args(["group", "list", "--bootstrap", survivor]).output().unwrap());
    assert_eq!(code, 0, "{said}");
}

/// The command listed the groups of the other coordinators, and exited 0.
#[test]
fn a_list_of_groups_fails_while_a_coordinator_has_no_leader() {
    let fixture = Fixture::new();
    fixture.start(&["--nodes", "3", "--port", "0", "--set", "offsets.topic.replication.factor=1"]);
    while fixture.client(&["quorum", "status"], "").contains("learner") {}
    fixture.client(&["topic", "create", "orders"], "");
    fixture.client(&["group", "reset-offsets", "billing", "--topic", "orders", "--to", "earliest"], "");
    assert!(fixture.client(&["group", "list"], "").contains("billing"));

    let (_, rows) = fixture.status();
    let controller = rows.iter().position(|row| row["controller"] == true).unwrap();
    let victim = (controller + 1) % 3;
    let survivor = rows[controller]["address"].as_str().unwrap();
    let run = |args: &[&str]| said(&highwater().args(args).args(["--bootstrap", survivor]).output().unwrap());
    fixture.kill(victim + 1);
    while !run(&["cluster", "describe", "--json"]).1.contains(r#""fenced":true"#) {}

    let (code, said) = run(&["group", "list", "--timeout", "2"]);
    assert_eq!(code, 1, "{said}");
    assert!(said.contains("the list would be incomplete"), "{said}");

    fixture.start(&["--only", &(victim + 1).to_string()]);
    assert!(fixture.client(&["group", "list"], "").contains("billing"));
}

#[test]
fn a_broker_whose_directory_was_removed_comes_back_as_itself() {
    let fixture = Fixture::new();
    fixture.start(&["--nodes", "3", "--port", "0"]);
    fixture.client(&["topic", "create", "orders"], "");
    fixture.client(&["produce", "orders"], "kept\n");
    fixture.kill(1);
    fs::remove_dir_all(fixture.dir.path().join("1")).unwrap();
    fixture.start(&[]);
    assert_eq!(fixture.states(), ["serving"; 3]);
    assert!(fixture.client(&["consume", "orders", "--exit-at-end"], "").contains("kept"));
}

#[test]
fn ctrl_c_stops_a_cluster_that_was_not_detached() {
    let fixture = Fixture::new();
    let mut child = fixture.command("start", &["--nodes", "1", "--port", "0"]).stdout(Stdio::null()).spawn().unwrap();
    while !fs::exists(fixture.dir.path().join("cluster.json")).unwrap() || fixture.states() != ["serving"] {
        assert_eq!(child.try_wait().unwrap(), None, "it goes on until it is stopped");
    }
    kill_process(Pid::from_child(&child), Signal::INT).unwrap();
    assert_eq!(child.wait().unwrap().code(), Some(0));
    assert_eq!(fixture.states(), ["down"]);
}

#[test]
fn what_cannot_be_is_refused() {
    let fixture = Fixture::new();
    let check = |subcommand, flags: &[&str], code: i32, expected: &str| {
        let (ended, said) = fixture.run(subcommand, flags);
        assert_eq!(ended, code, "{said}");
        assert!(said.contains(expected), "{said:?} does not say {expected:?}");
    };
    check("stop", &[], 4, "there is no cluster in");
    check("status", &[], 4, "there is no cluster in");
    check("start", &["--nodes", "0"], 2, "0 is not in 1..=99");
    check(
        "start",
        &["--nodes", "1", "--port", "0", "--detach", "--set", "no.such.key=1"],
        1,
        "unknown key no.such.key",
    );
    check("start", &["--only", "2", "--detach"], 4, "there is no broker 2");
}

#[test]
fn a_start_that_cannot_reach_a_broker_names_the_listener_that_it_needs() {
    let secured = "listener.security.protocol.map=PLAINTEXT:SASL_PLAINTEXT,INTERNAL:PLAINTEXT";
    let flags = ["--nodes", "1", "--port", "0", "--detach", "--timeout", "10", "--set", secured];
    let (code, said) = Fixture::new().run("start", &flags);
    assert_eq!(code, 1, "{said}");
    assert!(said.contains("did not serve clients without TLS or SASL on "), "{said}");
}

#[test]
fn ports_that_were_taken_may_be_chosen_anew_until_a_broker_has_served() {
    let fixture = Fixture::new();
    let start = |port: u16| fixture.run("start", &["--nodes", "1", "--detach", "--port", &port.to_string()]);
    let taken = TcpListener::bind("127.0.0.1:0").unwrap();
    let (code, said) = start(taken.local_addr().unwrap().port());
    assert_eq!(code, 1, "{said}");
    assert!(said.contains("the port is in use"), "{said}");

    let free = TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap().port();
    let (code, said) = start(free);
    assert_eq!(code, 0, "{said}");
    let (code, said) = start(1);
    assert_eq!(code, 2, "{said}");
    assert!(said.contains("already uses ports starting at"), "{said}");
}

//! The command, as scripts use it.

#![allow(clippy::unwrap_used)]

use std::io::Write;
use std::path::PathBuf;
use std::process::{Command, Output, Stdio};

fn history(name: &str) -> PathBuf {
    PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("../tests/histories").join(name)
}

fn jepsen(arguments: &[&str], input: &[u8]) -> Output {
    let mut command = Command::new(env!("CARGO_BIN_EXE_jepsen"));
    command.args(arguments).stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut child = command.spawn().unwrap();
    // A command that does not read its input may have exited already.
    let _ = child.stdin.take().unwrap().write_all(input);
    child.wait_with_output().unwrap()
}

fn text(bytes: &[u8]) -> &str {
    std::str::from_utf8(bytes).unwrap()
}

#[test]
fn only_brokers_of_this_machine_are_put_under_load() {
    let output = jepsen(&["run", "--bootstrap", "broker.example:9092"], b"");
    assert_eq!(output.status.code(), Some(2));
    assert!(text(&output.stderr).contains("only brokers of this machine"), "{}", text(&output.stderr));
}

#[test]
fn the_exit_code_gives_the_verdict() {
    let (good, bad) = (history("lost-write.not.jsonl"), history("lost-write.jsonl"));
    let (good, bad) = (good.to_str().unwrap(), bad.to_str().unwrap());
    let cases: [(&[&str], i32, &str); 6] = [
        (&["check", good], 0, "valid: 3 operations"),
        (&["check", bad], 1, "1 lost-write"),
        (&["check", good, bad], 1, "NOT VALID"),
        (&["check", "--allow", "lost-write", bad], 0, "1 lost-write (--allow)"),
        (&["check", good, "no such file"], 2, "valid"),
        (&["check"], 2, ""),
    ];
    for (arguments, code, says) in cases {
        let output = jepsen(arguments, b"");
        assert_eq!(output.status.code(), Some(code), "{arguments:?}: {output:?}");
        assert!(text(&output.stdout).contains(says), "{arguments:?}: {output:?}");
    }
}

#[test]
fn a_broken_line_is_named() {
    let output = jepsen(&["check", "-"], b"{\"process\":0,\"type\":\"invoke\",\"f\":\"crash\"}\n{\"process\":0,");
    assert_eq!(output.status.code(), Some(2));
    assert!(text(&output.stderr).starts_with("jepsen: -: line 2: not a JSON object"), "{output:?}");
}

#[test]
fn programs_get_one_json_object() {
    let bad = history("duplicate.jsonl");
    let output = jepsen(&["check", "--json", bad.to_str().unwrap(), "no such file"], b"");
    assert_eq!(output.status.code(), Some(1));
    let report: serde_json::Value = serde_json::from_slice(&output.stdout).unwrap();
    assert_eq!(report["valid"], false);
    assert_eq!(report["histories"][0]["anomalies"][0]["anomaly"], "duplicate");
    assert!(report["histories"][0]["anomalies"][0]["examples"][0]["operations"][0]["lines"].is_array());
    assert!(report["histories"][1]["unreadable"].is_string());
}

#[test]
fn what_is_generated_is_valid() {
    for seed in ["0", "1", "2", "3"] {
        let made = jepsen(&["generate", "--operations", "3000", "--seed", seed], b"");
        let output = jepsen(&["check", "-"], &made.stdout);
        assert_eq!(output.status.code(), Some(0), "seed {seed}: {}", text(&output.stdout));
    }
}

#[test]
fn the_help_uses_no_retired_term() {
    let texts = highwater_tests::words::check_help(env!("CARGO_BIN_EXE_jepsen"));
    assert!(texts > 2, "the subcommands are found: {texts}");
}

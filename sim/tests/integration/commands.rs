//! The `sim` program, run as a process.

use std::process::Command;

/// Runs `sim` in the crate's directory, and returns its exit code and stdout.
fn sim(arguments: &[&str]) -> (Option<i32>, String) {
    let mut sim = Command::new(env!("CARGO_BIN_EXE_sim"));
    let output = sim.args(arguments).current_dir(env!("CARGO_MANIFEST_DIR")).output().unwrap();
    (output.status.code(), String::from_utf8(output.stdout).unwrap())
}

const CASE: &str = "tests/integration/last-leader-wiped.case";

#[test]
fn a_replay_prints_the_faults_the_end_of_the_run_and_the_verdict() {
    let (code, text) = sim(&["replay", CASE]);
    assert_eq!(code, Some(0), "{text}");
    assert!(text.lines().count() < 60, "{text}");
    assert!(
        text.starts_with("seed 3 --story last-leader-wiped --direct-io false --write-ahead false: 3 brokers, "),
        "{text}"
    );
    assert!(text.contains("\n2 faults scheduled before the end of the run, all healed at 5s\n"), "{text}");
    assert!(text.contains("\n  1s everybody Kill down=2s\n"), "{text}");
    assert!(text.ends_with(&format!("\n{CASE} holds\n")), "{text}");
    assert!(!text.contains("Options {"), "{text}");
}

#[test]
fn a_full_replay_prints_the_options_and_every_line_of_the_same_run() {
    let ((_, short), (code, full)) = (sim(&["replay", CASE]), sim(&["replay", CASE, "--full"]));
    assert_eq!(code, Some(0));
    assert!(full.starts_with("Options {\n"));
    assert!(full.lines().count() > 1000);
    // Only the short form has an empty line before the trace hash and the verdict.
    let end = |text: &str| text.lines().rev().filter(|line| !line.is_empty()).take(3).collect::<Vec<_>>().join("\n");
    assert_eq!(end(&short), end(&full));
}

#[cfg(planted)]
#[test]
fn the_demo_writes_a_case_whose_replay_fails() {
    let out = concat!(env!("CARGO_TARGET_TMPDIR"), "/demo");
    let (code, text) = sim(&["demo", "--plant", "ack-on-local-append", "--out", out]);
    assert_eq!(code, Some(0), "{text}");
    assert!(std::fs::read_to_string(format!("{out}/ack-on-local-append.html")).unwrap().contains("is violated"));
    let (code, text) = sim(&["replay", &format!("{out}/ack-on-local-append.case")]);
    assert_eq!(code, Some(1), "{text}");
    assert!(text.contains(".case violates "), "{text}");
}

#[test]
fn the_help_uses_no_retired_term() {
    let texts = highwater_tests::words::check_help(env!("CARGO_BIN_EXE_sim"));
    assert!(texts > 5, "the subcommands are found: {texts}");
}

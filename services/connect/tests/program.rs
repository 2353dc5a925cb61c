//! The program without a broker. `cargo test --workspace` builds it for this test, and the gate's suites then run it.

#![allow(clippy::unwrap_used)]

use std::process::Command;

#[test]
fn a_faulty_file_is_rejected_with_its_name_and_the_cause() {
    let folder = tempfile::tempdir().unwrap();
    for (name, text, cause) in [
        ("class.properties", "connector.class=Absent", "no connector has this class"),
        ("key.properties", "connector.class=FileStreamSource\nfile=a", "topic"),
        ("broken.json", "{\"name\": ", "line 1"),
    ] {
        std::fs::write(folder.path().join(name), text).unwrap();
        let mut command = Command::new(std::env::var_os("CARGO_BIN_EXE_highwater-connect").unwrap());
        let output = command.current_dir(&folder).args(["try", name]).output().unwrap();
        let message = String::from_utf8(output.stderr).unwrap();
        assert!(output.status.code() == Some(2) && message.contains(name) && message.contains(cause), "{message}");
    }
}

#[test]
fn a_removed_flag_or_variable_is_rejected_with_its_step() {
    let program = || Command::new(std::env::var_os("CARGO_BIN_EXE_highwater-connect").unwrap());
    let with_flag = program().args(["list", "--help", "--no-owners"]).output();
    let with_variable = program().args(["list", "--help"]).env("HIGHWATER_NO_OWNERS", "true").output();

    for (name, output) in [("--no-owners", with_flag.unwrap()), ("HIGHWATER_NO_OWNERS", with_variable.unwrap())] {
        let message = String::from_utf8(output.stderr).unwrap();
        assert_eq!(output.status.code(), Some(2), "{message}");
        assert!(message.contains(name) && message.contains("find columns by their names"), "{message}");
    }
}

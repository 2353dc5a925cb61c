//! The program without a broker. `cargo test --workspace` builds it for these tests, and the gate's suites then run it.

#![allow(clippy::unwrap_used)]

use std::process::Command;

const SCRIPT: &str = "CREATE STREAM a (n INT) WITH (KAFKA_TOPIC='a', VALUE_FORMAT='JSON', PARTITIONS=1);
CREATE STREAM b AS SELECT n * 2 AS n FROM a;
";

/// The exit code and the output of `test`, in a folder with these files.
fn test(files: &[(&str, &str)], args: &[&str]) -> (Option<i32>, String) {
    let folder = tempfile::tempdir().unwrap();
    files.iter().for_each(|(name, text)| std::fs::write(folder.path().join(name), text).unwrap());
    let mut command = Command::new(std::env::var_os("CARGO_BIN_EXE_highwater-sql").unwrap());
    let output = command.current_dir(&folder).arg("test").args(args).output().unwrap();
    (output.status.code(), String::from_utf8([output.stdout, output.stderr].concat()).unwrap())
}

#[test]
fn records_are_compared_with_the_expected_ones() {
    for (expected, code) in [(r#"{"N": 6}"#, 0), (r#"{"N": 7}"#, 1)] {
        let outputs = format!(r#"{{"outputs": [{{"topic": "B", "value": {expected}}}]}}"#);
        let files = [("s", SCRIPT), ("i", r#"{"inputs": [{"topic": "a", "value": {"n": 3}}]}"#), ("o", &outputs)];
        let (found, output) = test(&files, &["-s", "s", "-i", "i", "-o", "o"]);
        assert_eq!(found, Some(code), "{output}");
    }
}

#[test]
fn a_script_with_other_output_fails_with_the_line() {
    let script = format!("{SCRIPT}INSERT INTO a VALUES (3);\nSELECT n FROM b;\n--> 7\n");
    let (code, output) = test(&[("s.sql", &script)], &["s.sql"]);
    assert!(code == Some(1) && output.contains("line 5 differs"), "{output}");
}
